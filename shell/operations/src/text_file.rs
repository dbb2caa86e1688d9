//! Reads schema files and manifests as editors save them.

use crate::text::size;
use schema::Format;
use schema::limits::SCHEMA_BYTES_MAX;
use serde_json::Value;
use std::io::Read;
use std::path::Path;

/// The largest schema in UTF-16 with CRLF line endings.
pub const SCHEMA_FILE_BYTES_MAX: u64 = 4 * SCHEMA_BYTES_MAX as u64;

/// `-` is standard input.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, String> {
    let input: Box<dyn Read> = match path.as_os_str() == "-" {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(path).map_err(|error| error.to_string())?),
    };
    let mut bytes = Vec::new();
    input.take(bytes_max + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > bytes_max {
        Err(format!("the file is larger than {}", size(bytes_max)))
    } else {
        text(&bytes)
    }
}

/// Decodes UTF-8 or UTF-16, without a byte-order mark and with `\n` line endings.
fn text(bytes: &[u8]) -> Result<String, String> {
    let invalid_utf16 = |_| "the file is binary or invalid UTF-16: save it as UTF-8".to_owned();
    let text = match bytes {
        [b'O', b'b', b'j', 1, ..] => return Err("this is an Avro data file: use its schema, an .avsc file".to_owned()),
        // Every schema or manifest starts with an ASCII character.
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => String::from_utf16le(bytes).map_err(invalid_utf16)?,
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => String::from_utf16be(bytes).map_err(invalid_utf16)?,
        _ => String::from_utf8(bytes.to_vec()).map_err(|error| {
            let line = 1 + bytes[..error.utf8_error().valid_up_to()].iter().filter(|byte| **byte == b'\n').count();
            format!("line {line} is not UTF-8: save the file as UTF-8")
        })?,
    };
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    match text.trim() {
        "" => Err("the file is empty".to_owned()),
        _ if text.contains('\0') => Err("the file is UTF-32 or binary: save it as UTF-8".to_owned()),
        _ => Ok(text),
    }
}

/// The format of a schema. `option` is how the user can name another, such as `--format`.
pub fn format_of(path: &Path, text: &str, option: &str) -> Result<Format, String> {
    let extension = path.extension().map(|extension| extension.to_string_lossy().to_lowercase());
    match extension.as_deref() {
        Some("avsc") => Ok(Format::Avro),
        Some("proto") => Ok(Format::Protobuf),
        Some("json") => check_json_schema(text, option).map(|()| Format::Json),
        Some("avdl") => Err("Avro IDL is not supported: convert it with `avro-tools idl2schemata`".to_owned()),
        Some(_) | None => {
            Err(format!("the name does not end in .avsc, .proto or .json: give the format with {option}"))
        }
    }
}

/// JSON Schema ignores unknown keywords, so other documents could be registered as a schema that allows everything.
fn check_json_schema(text: &str, option: &str) -> Result<(), String> {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    if document.is_array() || matches!(document["type"].as_str(), Some("record" | "enum" | "fixed")) {
        return Err(format!("a .json file is read as JSON Schema, but this looks like Avro: add {option} avro"));
    }
    if document["schema"].is_string() && document["type"].is_null() {
        return Err("this is a request or response of the REST API: save the text of its field `schema`".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings_and_line_endings_do_not_change_the_text() {
        let expected = "{\n\"doc\": \"Čertovka 🌊\"\n}\n";
        for (mark, ending) in [("", "\n"), ("\u{feff}", "\r\n"), ("", "\r")] {
            let saved = format!("{mark}{}", expected.replace('\n', ending));
            let wide = |put: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(put).collect();
            for bytes in [saved.as_bytes().to_vec(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(text(&bytes).as_deref(), Ok(expected), "{bytes:?}");
                // Any truncation gives a text or an error.
                (0..bytes.len()).for_each(|end| drop(text(&bytes[..end])));
            }
        }
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        for (bytes, why) in [
            (&b"{\n\"doc\":\"\xe8\"}"[..], "line 2 is not UTF-8"),
            (b"\xff\xfe\0\0{\0\0\0", "UTF-32"),
            (b"\xff\xfe{\0}", "invalid UTF-16"),
            (b"\xef\xbb\xbf \r\n", "empty"),
            (b"Obj\x01\x04", "Avro data file"),
        ] {
            assert!(text(bytes).expect_err(why).contains(why), "{why}");
        }
        for (name, text, why) in [
            ("a.json", r#"{"type":"record"}"#, "--format avro"),
            ("a.json", r#"{"schema":"{}"}"#, "REST API"),
            ("a.avdl", "", "IDL"),
            ("-", "", "--format"),
        ] {
            assert!(format_of(Path::new(name), text, "--format").expect_err(why).contains(why), "{why}");
        }
        assert_eq!(format_of(Path::new("A.AVSC"), "", "--format"), Ok(Format::Avro));
    }
}
