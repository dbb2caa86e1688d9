//! Formats records for a download: as the JSON lines of `vltava consume --json`, or as CSV for spreadsheets.

use operations::record_json;
use serde_json::Value;
use vltava_client::text::escape_controls;
use vltava_client::{ConsumedRecord, TopicPartition};

pub const CSV_HEADER: &str = "partition,offset,timestamp,key,value,headers,key_base64,value_base64\r\n";

pub fn csv_line(topic_partition: &TopicPartition, record: &ConsumedRecord, out: &mut Vec<u8>) {
    let json = record_json::json(topic_partition, record);
    let text = |name: &str| json.get(name).and_then(Value::as_str).map(cell).unwrap_or_default();
    let cells =
        [text("key"), text("value"), cell(&json["headers"].to_string()), text("key_base64"), text("value_base64")];
    out.extend(
        format!("{},{},{},{}\r\n", topic_partition.1.0, record.offset.0, record.timestamp.0, cells.join(",")).bytes(),
    );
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
