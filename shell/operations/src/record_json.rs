//! Converts records to and from the JSON lines of `consume --json` and `produce --from-json`.

use crate::error::suggestion;
use crate::session::Frontend;
use base64ct::{Base64, Base64Unpadded, Encoding};
use serde_json::{Map, Value, json};
use std::io::Write;
use vltava_client::{Bytes, ConsumedRecord, PartitionIndex, ProducerRecord, Text, Timestamp, TopicPartition};

/// Appends a record as one line of JSON.
pub fn json_line(partition: &TopicPartition, record: &ConsumedRecord, out: &mut Vec<u8>) {
    // Writing to a vector cannot fail.
    let _ = writeln!(out, "{}", json(partition, record));
}

/// A record as a JSON object. Bytes that are not UTF-8 are in base64, in a field whose name ends with `_base64`.
pub fn json((topic, partition): &TopicPartition, record: &ConsumedRecord) -> Value {
    let (offset, timestamp) = (record.offset.0, record.timestamp.0);
    let mut line =
        json!({ "topic": topic.as_str(), "partition": partition.0, "offset": offset, "timestamp": timestamp });
    put_bytes(&mut line, "key", record.key.as_deref());
    put_bytes(&mut line, "value", record.value.as_deref());
    let header = |(name, value): &(vltava_client::Text, Option<Bytes>)| {
        let mut header = json!({ "name": name.as_str() });
        put_bytes(&mut header, "value", value.as_deref());
        header
    };
    line["headers"] = record.headers.iter().map(header).collect();
    line
}

fn put_bytes(line: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(std::str::from_utf8) {
        None => line[name] = Value::Null,
        Some(Ok(text)) => line[name] = json!(text),
        Some(Err(_)) => line[format!("{name}_base64")] = json!(Base64::encode_string(bytes.unwrap_or_default())),
    }
}

/// The fields that `consume --json` prints. The last three describe the source, and are ignored on input.
const FIELDS: [&str; 10] = [
    "key",
    "key_base64",
    "value",
    "value_base64",
    "headers",
    "partition",
    "timestamp",
    "topic",
    "offset",
    "delivery_count",
];

/// Parses what `json_line` prints. Omitted fields keep their values from `record`.
pub fn from_json(line: &[u8], mut record: ProducerRecord, frontend: Frontend) -> Result<ProducerRecord, String> {
    let (as_value, as_line) = match frontend {
        Frontend::CommandLine => {
            ("; --from-json=value sends any JSON as a value", " Use --from-json=value to send whole lines as values")
        }
        Frontend::Console => (": put it in the field `value`", ""),
    };
    let read = serde_json::from_slice(line).map_err(|error| match std::str::from_utf8(line) {
        Ok(_) => syntax_error(&error),
        Err(_) => {
            "JSON input must be UTF-8: convert it first, for example with `iconv -f WINDOWS-1252 -t UTF-8`".to_owned()
        }
    });
    let not_object = |found| format!("expected a JSON object, found {found}{as_value}");
    let fields = match read? {
        Value::Object(fields) => fields,
        Value::Array(_) => return Err(not_object("an array")),
        Value::String(_) => return Err(not_object("a string")),
        Value::Number(_) => return Err(not_object("a number")),
        Value::Bool(_) => return Err(not_object("a boolean")),
        Value::Null => return Err(not_object("null")),
    };
    if let Some(other) = fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
        let hint = suggestion(other, FIELDS.into_iter(), "expected key, value, headers, partition or timestamp.");
        return Err(format!("unknown field `{other}`: {hint}{as_line}"));
    }
    for name in ["key", "value"] {
        let encoded = format!("{name}_base64");
        if fields.contains_key(name) && fields.contains_key(&encoded) {
            return Err(format!("fields `{name}` and `{encoded}` are mutually exclusive"));
        }
    }
    let number = |name: &str| match fields.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => value.as_i64().map(Some).ok_or_else(|| format!("field `{name}` must be a 64-bit integer")),
    };
    if fields.contains_key("key") || fields.contains_key("key_base64") {
        record.key = take_bytes(&fields, "key")?;
    }
    record.value = take_bytes(&fields, "value")?;
    record.timestamp = number("timestamp")?.map(Timestamp).or(record.timestamp);
    if record.partition.is_none()
        && let Some(partition) = number("partition")?
    {
        let partition = i32::try_from(partition).map_err(|_| "field `partition` is out of range")?;
        record.partition = Some(PartitionIndex(partition));
    }
    let headers = match fields.get("headers") {
        None | Some(Value::Null) => &[],
        Some(Value::Array(headers)) => headers.as_slice(),
        Some(_) => return Err("field `headers` must be an array of objects with a name and a value".to_owned()),
    };
    for (index, header) in headers.iter().enumerate() {
        record.headers.push(parse_header(header).map_err(|why| format!("headers[{index}]: {why}"))?);
    }
    Ok(record)
}

fn parse_header(header: &Value) -> Result<(Text, Option<Bytes>), String> {
    let header = header.as_object().ok_or("expected an object with a name and a value")?;
    let name = header.get("name").and_then(Value::as_str).ok_or("field `name` must be a string")?;
    Ok((Text::from(name), take_bytes(header, "value")?))
}

/// Describes a syntax error without the parser's line number, which is always 1.
pub fn syntax_error(error: &serde_json::Error) -> String {
    format!("invalid JSON: {error}").replace(" at line 1 column ", " at column ")
}

fn take_bytes(fields: &Map<String, Value>, name: &str) -> Result<Option<Bytes>, String> {
    let encoded = format!("{name}_base64");
    let base64 = match fields.get(&encoded) {
        None | Some(Value::Null) => None,
        Some(value) => Some(value.as_str().ok_or_else(|| format!("field `{encoded}` must be a string"))?),
    };
    match (fields.get(name), base64) {
        (_, Some(text)) => match Base64Unpadded::decode_vec(text.trim_end_matches('=')) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(_) => Err(format!("field `{encoded}` is not valid base64")),
        },
        (None | Some(Value::Null), None) => Ok(None),
        (Some(Value::String(text)), None) => Ok(Some(text.clone().into())),
        // A value that is itself JSON needs no quotes.
        (Some(other), None) => Ok(Some(other.to_string().into())),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use vltava_client::{LeaderEpoch, Offset, TimestampType};

    pub fn record(value: &'static [u8]) -> ConsumedRecord {
        ConsumedRecord {
            offset: Offset(7),
            timestamp: Timestamp(9),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: None,
            value: Some(value.into()),
            headers: vec![("a".into(), Some("b".into())), ("c".into(), None)],
        }
    }

    fn parse(line: &[u8]) -> Result<ProducerRecord, String> {
        from_json(line, ProducerRecord::default(), Frontend::CommandLine)
    }

    #[test]
    fn json_preserves_binary_data() {
        for (value, shown) in [(&b"x"[..], r#""value":"x""#), (b"\xff\xfe", r#""value_base64":"//4=""#)] {
            let mut out = Vec::new();
            json_line(&("t".into(), PartitionIndex(1)), &record(value), &mut out);
            let line = String::from_utf8(out).expect("JSON is text");
            assert!(line.contains(shown) && line.contains(r#""key":null"#), "{line}");
        }
        let read = parse(br#"{"key_base64":"//4=","value":{"a":1},"headers":[{"name":"h","value":null}]}"#);
        let read = read.expect("it is well-formed");
        assert_eq!((read.key, read.value), (Some(b"\xff\xfe"[..].into()), Some(r#"{"a":1}"#.into())));
        assert_eq!(read.headers, [("h".into(), None)]);
        for (bad, why) in [
            (r"[]", "found an array; --from-json=value"),
            (r#"{"headers":[{"name":"a"},{"value":"b"}]}"#, "headers[1]: field `name` must be a string"),
            (r#"{"id":1,"name":"x"}"#, "unknown field `id`"),
            (r#"{"key":"k","val":"v"}"#, "did you mean `value`?"),
            (r#"{"Key":"k"}"#, "did you mean `key`?"),
            (r#"{"value":"v","value_base64":"Zg=="}"#, "`value` and `value_base64` are mutually exclusive"),
            (r#"{"value_base64":5}"#, "`value_base64` must be a string"),
            (r#"{"value":1,"headers":{"a":"b"}}"#, "`headers` must be an array"),
            (r#"{"value":1"#, "invalid JSON"),
        ] {
            let refused = parse(bad.as_bytes()).expect_err(bad);
            assert!(refused.contains(why), "{bad}: {refused}");
        }
        let refused = parse(b"{\"value\":\"\xe8\"}").expect_err("no UTF-8");
        assert!(refused.contains("UTF-8"), "{refused}");
        for (plain, text) in [("", ""), ("f", "Zg=="), ("fo", "Zm8="), ("foo", "Zm9v"), ("foob", "Zm9vYg==")] {
            for text in [text, text.trim_end_matches('=')] {
                let line = format!(r#"{{"key_base64":"{text}"}}"#);
                let read = parse(line.as_bytes()).expect("it is well-formed");
                assert_eq!(read.key, Some(plain.into()));
            }
        }
    }
}
