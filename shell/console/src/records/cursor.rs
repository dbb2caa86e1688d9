//! The position of a search or tail in each partition, as text: `0:1200,1:1187`. The client sends it back to continue.

use std::collections::BTreeMap;

pub type Cursor = BTreeMap<i32, i64>;

pub fn parse(text: &str) -> Option<Cursor> {
    let mut cursor = Cursor::new();
    for entry in text.split(',') {
        let (partition, offset) = entry.split_once(':')?;
        let (partition, offset): (i32, i64) = (partition.parse().ok()?, offset.parse().ok()?);
        if partition < 0 || offset < 0 || cursor.insert(partition, offset).is_some() {
            return None;
        }
    }
    Some(cursor)
}

/// `None` if no partition is left.
pub fn format(cursor: &Cursor) -> Option<String> {
    let entries: Vec<String> = cursor.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
    (!entries.is_empty()).then(|| entries.join(","))
}
