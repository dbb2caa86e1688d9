//! Formats a record for a page. Long keys, values and headers are cut, so that its size is bounded.

use crate::schemas::decoding::{Content, Contents};
use base64ct::{Base64, Encoding};
use operations::schemas::Part;
use serde_json::{Value, json};
use vltava_client::{ConsumedRecord, PartitionIndex};

/// How many bytes of each part are included.
pub struct Limits {
    key: usize,
    value: usize,
    header: usize,
    headers: usize,
}

/// For a row of a table.
pub const PREVIEW: Limits = Limits { key: 128, value: 384, header: 0, headers: 0 };
/// For a record on its own.
pub const DETAIL: Limits = Limits { key: 64 << 10, value: 1 << 20, header: 4 << 10, headers: 200 };

pub fn record(partition: PartitionIndex, record: &ConsumedRecord, limits: &Limits) -> Value {
    let headers = record.headers.iter().take(limits.headers).map(|(name, value)| {
        json!({ "name": &name[..name.floor_char_boundary(limits.header)], "value": bytes(value.as_deref(), limits.header) })
    });
    json!({
        "partition": partition.0, "offset": record.offset.0, "timestamp": record.timestamp.0,
        "key": bytes(record.key.as_deref(), limits.key), "value": bytes(record.value.as_deref(), limits.value),
        "header_count": record.headers.len(), "headers": headers.collect::<Value>(),
    })
}

/// As `record`, with the JSON of the key and value or the reason why there is none.
pub fn decoded(partition: PartitionIndex, stored: &ConsumedRecord, contents: &Contents, limits: &Limits) -> Value {
    let mut view = record(partition, stored, limits);
    for part in Part::ALL {
        let shown = &mut view[part.name()];
        match part.select(&contents.key, &contents.value) {
            Content::Plain => {}
            Content::Decoded(decoded) => {
                shown["schema_id"] = decoded.id_json();
                shown["decoded"] = bytes(Some(decoded.json.as_bytes()), part.select(limits.key, limits.value));
            }
            Content::Failed(reason) => shown["decode_error"] = reason.as_str().into(),
        }
    }
    view
}

/// Null, or the whole size with the first bytes: as `text` if they are UTF-8, and otherwise as `base64`.
fn bytes(bytes: Option<&[u8]>, bytes_max: usize) -> Value {
    let Some(bytes) = bytes else { return Value::Null };
    let (shown, is_truncated) = (&bytes[..bytes.len().min(bytes_max)], bytes.len() > bytes_max);
    let text = match std::str::from_utf8(shown) {
        // The cut may have split the last character.
        Err(error) if is_truncated && error.error_len().is_none() => std::str::from_utf8(&shown[..error.valid_up_to()]),
        result => result,
    };
    match text {
        Ok(text) => json!({ "size": bytes.len(), "truncated": is_truncated, "text": text }),
        Err(_) => json!({ "size": bytes.len(), "truncated": is_truncated, "base64": Base64::encode_string(shown) }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_does_not_turn_text_into_binary() {
        assert_eq!(bytes(Some("až".as_bytes()), 2), json!({ "size": 3, "truncated": true, "text": "a" }));
        assert_eq!(bytes(Some(b"a\xc5"), 2), json!({ "size": 2, "truncated": false, "base64": "YcU=" }));
        assert_eq!(bytes(Some(b""), 2), json!({ "size": 0, "truncated": false, "text": "" }));
        assert_eq!(bytes(None, 2), Value::Null);
    }
}
