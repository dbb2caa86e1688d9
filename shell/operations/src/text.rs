//! Formats names, counts and sizes for messages.

use vltava_client::TopicPartition;

/// A value that another client chose, such as a group id, on one line and without control characters.
pub fn printable(text: &str) -> String {
    vltava_client::text::escape_controls(text, &[])
}

/// As `printable`, for text that is already laid out with newlines and tabs. JSON keeps its meaning.
pub fn printable_lines(text: &str) -> String {
    vltava_client::text::escape_controls(text, &['\n', '\t'])
}

/// As `1 topic`, `2 topics`.
pub fn count(number: usize, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// A size in the unit in which it is easiest to read.
pub fn size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut tenths = u128::from(bytes) * 10;
    let mut unit = None;
    for next in units {
        if tenths < 10_240 {
            break;
        }
        tenths /= 1024;
        unit = Some(next);
    }
    match unit {
        None => format!("{bytes} B"),
        Some(unit) => format!("{}.{} {unit}", tenths / 10, tenths % 10),
    }
}

/// As `topic-3`.
pub fn name(partition: &TopicPartition) -> String {
    format!("{}-{}", partition.0, partition.1)
}

/// The first few, and how many more there are.
pub fn some(names: impl ExactSizeIterator<Item = String>) -> String {
    const SHOWN: usize = 5;
    let count = names.len();
    let shown: Vec<String> = names.take(SHOWN).collect();
    match count.saturating_sub(SHOWN) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
