//! Kafka's text formats for checkpoint files (a version, a count and one line per entry) and for `partition.metadata`,
//! which holds the topic id.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use types::{Offset, PartitionIndex, Text, Uuid};

/// Offsets by topic name and partition, as stored in a log directory's checkpoint files.
pub type Offsets = BTreeMap<(Text, PartitionIndex), Offset>;

/// The usual size of a field from `push_hex_field`.
pub(crate) const HEX_FIELD_BYTES: usize = 8;

pub(crate) fn encode<T>(entries: impl ExactSizeIterator<Item = T>, line: fn(&mut String, T) -> fmt::Result) -> Vec<u8> {
    let mut text = format!("0\n{}\n", entries.len());
    entries.for_each(|entry| line(&mut text, entry).expect("a string accepts every write"));
    text.into_bytes()
}

/// As `{separator}{field:x}`. A checkpoint has dozens of these for each replica, and `write!` would take most of its time.
pub(crate) fn push_hex_field(text: &mut String, separator: char, field: u64) {
    text.push(separator);
    for digit in (0..=field.checked_ilog2().unwrap_or(0) / 4).rev() {
        text.push(char::from(b"0123456789abcdef"[(field >> (4 * digit) & 0xf) as usize]));
    }
}

/// The entry lines of a checkpoint, if its version and count are valid.
pub(crate) fn decode(bytes: &[u8]) -> Option<Vec<&str>> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    if lines.next()? != "0" {
        return None;
    }
    let count: usize = lines.next()?.trim().parse().ok()?;
    let lines: Vec<&str> = lines.filter(|line| !line.is_empty()).collect();
    (lines.len() == count).then_some(lines)
}

/// The format of `recovery-point-offset-checkpoint` and similar files: `topic partition offset` on each line.
#[must_use]
pub fn encode_offsets(offsets: &Offsets) -> Vec<u8> {
    encode(offsets.iter(), |text, ((topic, partition), offset)| writeln!(text, "{topic} {partition} {offset}"))
}

#[must_use]
pub fn decode_offsets(bytes: &[u8]) -> Option<Offsets> {
    let mut out = Offsets::new();
    for line in decode(bytes)? {
        let mut words = line.split(' ');
        let topic = Text::from(words.next()?);
        let partition = PartitionIndex(words.next()?.parse().ok()?);
        out.insert((topic, partition), Offset(words.next()?.parse().ok()?));
    }
    Some(out)
}

#[must_use]
pub fn encode_partition_metadata(topic: Uuid) -> Vec<u8> {
    format!("version: 0\ntopic_id: {topic}\n").into_bytes()
}

/// The topic id in a `partition.metadata` file.
#[must_use]
pub fn decode_partition_metadata(bytes: &[u8]) -> Option<Uuid> {
    let mut lines = std::str::from_utf8(bytes).ok()?.lines();
    lines.next()?.strip_prefix("version: 0")?;
    Uuid::parse(lines.next()?.strip_prefix("topic_id: ")?)
}

/// The id in `partition.metadata`, unless the file is damaged. Ids are random, so one that differs from `expected` in a single
/// character is a damaged copy of it.
pub(crate) fn intact_topic_id(bytes: &[u8], expected: Uuid) -> Option<Uuid> {
    let differences =
        |found: &Uuid| found.to_string().bytes().zip(expected.to_string().bytes()).filter(|(a, b)| a != b).count();
    decode_partition_metadata(bytes).filter(|found| differences(found) != 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_fields_equal_the_standard_format() {
        for field in (0..64).flat_map(|bits| [(1 << bits) - 1, 1 << bits, 0xfedc_ba98_7654_3210 >> bits]) {
            let mut text = String::new();
            push_hex_field(&mut text, ':', field);
            assert_eq!(text, format!(":{field:x}"));
        }
    }

    #[test]
    fn offset_checkpoints_use_kafkas_format() {
        let mut offsets = Offsets::new();
        offsets.insert((Text::from("b"), PartitionIndex(0)), Offset(7));
        offsets.insert((Text::from("a"), PartitionIndex(11)), Offset(42));
        let text = encode_offsets(&offsets);
        assert_eq!(text, b"0\n2\na 11 42\nb 0 7\n");
        assert_eq!(decode_offsets(&text), Some(offsets));
        assert_eq!(decode_offsets(b"0\n1\na 11\n"), None);
    }

    #[test]
    fn partition_metadata_uses_kafkas_format() {
        let text = encode_partition_metadata(Uuid([1; 16]));
        assert_eq!(text, b"version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ\n");
        assert_eq!(decode_partition_metadata(&text), Some(Uuid([1; 16])));
    }
}
