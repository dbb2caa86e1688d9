//! Keeps the text of a key, value or header that is given as JSON. Parsing and printing it would sort its keys and round
//! its numbers.

use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// Replaces such parts of `record` with strings of their text. `body` is the request in which it is the member `record`.
pub fn keep_as_sent(record: &mut Value, body: &str) {
    let Some(text) = member(body, "record") else { return };
    quote(record, text, "key");
    quote(record, text, "value");
    if let (Some(Value::Array(headers)), Some(text)) = (record.get_mut("headers"), member(text, "headers")) {
        let texts: Vec<&RawValue> = serde_json::from_str(text).unwrap_or_default();
        for (header, text) in headers.iter_mut().zip(texts) {
            quote(header, text.get(), "value");
        }
    }
}

fn quote(object: &mut Value, text: &str, name: &str) {
    if let Some(value) = object.get_mut(name).filter(|value| !value.is_string() && !value.is_null())
        && let Some(text) = member(text, name)
    {
        *value = text.into();
    }
}

/// Of duplicates the last one counts, as in the parsed object.
fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    let mut members: BTreeMap<String, &'a RawValue> = serde_json::from_str(object).ok()?;
    members.remove(name).map(RawValue::get)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn check(record: &str, expected: &Value) {
        let body = format!(r#" {{ "topic": "record", "record" : {record} }} "#);
        let mut record: Value = serde_json::from_str(record).expect("valid JSON");
        keep_as_sent(&mut record, &body);
        assert_eq!(&record, expected);
    }

    #[test]
    fn json_parts_keep_their_text() {
        for text in [r#"{"z": 1.10, "value":"}\",ž", "a":[]}"#, "123456789012345678901234567890", "1E2", "[ ]", "true"]
        {
            check(
                &format!(r#"{{"value":0,"key":{text},"headers":[{{}}, {{"value":{text}}}],"v\u0061lue":{text} }}"#),
                &json!({ "key": text, "headers": [{}, { "value": text }], "value": text }),
            );
        }
    }

    #[test]
    fn everything_else_is_unchanged() {
        for text in [r#"{"key":null,"value":"\n","partition":1,"headers":{"value":1}}"#, r#"["value",1]"#, "{}", "7"] {
            check(text, &serde_json::from_str(text).expect("valid JSON"));
        }
    }
}
