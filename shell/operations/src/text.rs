//! Formats names, counts and sizes for messages and JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use vltava_client::{NodeId, PartitionIndex, TopicPartition};

pub use metadata::config::java_float;
pub use vltava_client::text::shortened;

/// A value that another client chose, such as a group id, on one line and without control characters.
pub fn printable(text: &str) -> String {
    vltava_client::text::escape_controls(text, &[])
}

/// As `printable`, for text that is already laid out with newlines and tabs. JSON keeps its meaning.
pub fn printable_lines(text: &str) -> String {
    vltava_client::text::escape_controls(text, &['\n', '\t'])
}

/// As `1 topic`, `2 topics`.
pub fn count(number: impl Display, thing: &str) -> String {
    count_as(number, [thing, &format!("{thing}s")])
}

/// As `1 topic is`, `2 topics are`.
pub fn count_as(number: impl Display, [singular, plural]: [&str; 2]) -> String {
    let number = number.to_string();
    format!("{number} {}", if number == "1" { singular } else { plural })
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

pub fn duration(seconds: u64) -> String {
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{} h {} min", seconds / 3600, seconds % 3600 / 60),
    }
}

/// Formats a duration that may be unknown.
pub fn seconds(ms: Option<u64>) -> String {
    match ms {
        None => "unknown".to_owned(),
        Some(ms @ ..10_000) => format!("{}.{} s", ms / 1000, ms % 1000 / 100),
        Some(ms) => duration(ms / 1000),
    }
}

/// As `topic-3`.
pub fn name(partition: &TopicPartition) -> String {
    format!("{}-{}", partition.0, partition.1)
}

pub fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

/// Task ids as Kafka Streams logs them: `SUBTOPOLOGY_PARTITION`.
pub fn task_ids(tasks: &BTreeMap<String, BTreeSet<PartitionIndex>>) -> Vec<String> {
    tasks.iter().flat_map(|(id, partitions)| partitions.iter().map(move |index| format!("{id}_{index}"))).collect()
}

pub fn joined<T: Display>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// The first few, and how many more there are.
pub fn some(names: impl ExactSizeIterator<Item = String>) -> String {
    const SHOWN: usize = 5;
    let count = names.len();
    let shown = joined(names.take(SHOWN), ", ");
    if count > SHOWN { format!("{shown} and {} more", count - SHOWN) } else { shown }
}

/// As `some`, or `None` if there is no item.
pub fn listed(items: impl IntoIterator<Item = impl ToString>) -> Option<String> {
    let items: Vec<_> = items.into_iter().collect();
    (!items.is_empty()).then(|| some(items.iter().map(ToString::to_string)))
}

/// Quotes a command line for the shell.
pub fn shell_words(words: &[String], more: &[&str]) -> String {
    let is_plain = |word: &str| {
        !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || "-_./:=,@%+".contains(letter))
    };
    let quoted =
        |word: &str| if is_plain(word) { word.to_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) };
    let program = words.first().map(|word| word.rsplit('/').next().unwrap_or(word));
    let rest = words.iter().skip(1).map(String::as_str);
    program.into_iter().chain(rest).chain(more.iter().copied()).map(quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!(
            [count(0, "topic"), count(1, "topic"), count("1,001", "topic")],
            ["0 topics", "1 topic", "1,001 topics"]
        );
        assert_eq!([1, 2].map(|number| count_as(number, ["ACL has", "ACLs have"])), ["1 ACL has", "2 ACLs have"]);
    }

    #[test]
    fn arguments_are_quoted_for_the_shell() {
        let words = ["/usr/bin/vltava", "produce", "my rivers", "-K", "it's"].map(ToOwned::to_owned);
        assert_eq!(
            shell_words(&words, &["--from-line", "5"]),
            r"vltava produce 'my rivers' -K 'it'\''s' --from-line 5"
        );
    }
}
