//! Formats records for a download: as the JSON lines of `vltava consume --json`, or as CSV for spreadsheets.

use super::filter::{Filter, Verdict};
use crate::schemas::decoding::{Content, Contents};
use operations::record_json;
use operations::schemas::Part;
use serde_json::Value;
use std::sync::Arc;
use vltava_client::text::escape_controls;
use vltava_client::{ConsumedRecord, TopicPartition};

const CSV_HEADER: &str = "partition,offset,timestamp,key,value,headers,key_base64,value_base64";
/// The further columns of decoded records.
const SCHEMA_COLUMNS: [&str; 4] = ["key_schema_id", "value_schema_id", "key_error", "value_error"];

/// Which records a file has, and in what form.
#[derive(Clone)]
pub struct Layout {
    pub filter: Arc<Filter>,
    pub is_csv: bool,
    /// Otherwise keys and values are written as they are stored, even if the filter has decoded them.
    pub is_decoded: bool,
}

impl Layout {
    pub fn header(&self) -> String {
        match self.is_csv {
            true => {
                self.schema_columns().iter().fold(CSV_HEADER.to_owned(), |header, name| header + "," + name) + "\r\n"
            }
            false => String::new(),
        }
    }

    /// The parts whose contents `line` needs.
    pub fn parts(&self) -> &'static [Part] {
        if self.is_decoded { &Part::ALL } else { self.filter.parts() }
    }

    /// `None` if the filter leaves the record out. One that might match if it could be decoded is kept.
    pub fn line(&self, partition: &TopicPartition, record: &ConsumedRecord, contents: Contents) -> Option<String> {
        match self.filter.judge(record, &contents) {
            Verdict::Mismatch | Verdict::NotJson => return None,
            Verdict::Match | Verdict::Undecoded(_) => {}
        }
        let mut json = record_json::json(partition, record);
        if self.is_decoded {
            put(&mut json, Part::Key, contents.key);
            put(&mut json, Part::Value, contents.value);
        }
        Some(if self.is_csv { self.csv_line(&json) } else { json_line(&json) })
    }

    fn schema_columns(&self) -> &'static [&'static str] {
        if self.is_decoded { &SCHEMA_COLUMNS } else { &[] }
    }

    fn csv_line(&self, json: &Value) -> String {
        let text = |name: &str| match &json[name] {
            Value::Null => String::new(),
            Value::String(text) => cell(text),
            Value::Number(number) => number.to_string(),
            other => cell(&other.to_string()),
        };
        Vec::from_iter(CSV_HEADER.split(',').chain(self.schema_columns().iter().copied()).map(text)).join(",") + "\r\n"
    }
}

/// Adds the fields of `vltava consume --decode --json`. The JSON of a decoded part is a string until `json_line`.
fn put(json: &mut Value, part: Part, content: Content) {
    let name = |suffix| format!("{}_{suffix}", part.name());
    match content {
        Content::Plain => {}
        Content::Failed(reason) => json[name("error")] = reason.into(),
        Content::Decoded(decoded) => {
            json.as_object_mut().map(|fields| fields.remove(&name("base64")));
            json[name("schema_id")] = decoded.id_json();
            json[part.name()] = decoded.json.into();
            if let Some(message) = decoded.message {
                json[name("message")] = message.into();
            }
        }
    }
}

/// Copies decoded JSON into the line, which keeps the order of its fields and the digits of its numbers.
fn json_line(json: &Value) -> String {
    if SCHEMA_COLUMNS.iter().all(|name| json.get(name).is_none()) {
        return format!("{json}\n");
    }
    let is_decoded = |name: &str| json.get(format!("{name}_schema_id")).is_some();
    let member = |(name, value): (&String, &Value)| match value.as_str().filter(|_| is_decoded(name)) {
        Some(decoded) => format!("\"{name}\":{decoded}"),
        None => format!("\"{name}\":{value}"),
    };
    format!("{{{}}}\n", Vec::from_iter(json.as_object().into_iter().flatten().map(member)).join(","))
}

/// A quoted cell. An apostrophe keeps a spreadsheet from running it as a formula. A spreadsheet whose separator is the
/// semicolon begins a cell after each one, despite the quotes.
fn cell(text: &str) -> String {
    let marked = |part: &str| {
        let is_formula =
            part.trim_start_matches(|c: char| c.is_whitespace() || c == '"').starts_with(['=', '+', '-', '@']);
        format!("{}{}", if is_formula { "'" } else { "" }, part.replace('"', "\"\""))
    };
    format!("\"{}\"", Vec::from_iter(escape_controls(text, &[]).split(';').map(marked)).join(";"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_is_never_a_formula() {
        assert_eq!(
            [" =1+1", "@a", "\t=1", "a,\"b\"\n"].map(cell),
            [r#""' =1+1""#, r#""'@a""#, r#""\t=1""#, r#""a,""b""\n""#]
        );
        assert_eq!(cell("a;=1+1;b"), r#""a;'=1+1;b""#);
    }
}
