//! Reads the error headers of a dead letter (KIP-1191), and restores the record that failed.

use vltava_client::{Bytes, ConsumedRecord, Offset, PartitionIndex, Text, TopicId, TopicPartition};

const PREFIX: &str = "__dlq.errors.";
/// Kafka does not write this header, nor did earlier releases of Vltava.
const TOPIC_ID: &str = "__vltava.dlq.topic.id";

/// What the broker recorded about a failed record.
#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    pub source: TopicPartition,
    pub offset: Offset,
    pub delivery_count: Option<i64>,
    pub message: Option<String>,
}

pub fn is_of_group(letter: &ConsumedRecord, group: &str) -> bool {
    header(letter, "group") == Some(group)
}

impl Failure {
    /// `None` unless the headers name a source topic, partition and offset.
    pub fn read(letter: &ConsumedRecord) -> Option<Failure> {
        let number = |name| header(letter, name)?.parse::<i64>().ok().filter(|number| *number >= 0);
        let topic = header(letter, "topic").filter(|topic| !topic.is_empty())?;
        Some(Failure {
            source: (Text::from(topic), PartitionIndex(number("partition")?.try_into().ok()?)),
            offset: Offset(number("offset")?),
            delivery_count: number("delivery.count"),
            message: header(letter, "message").map(ToOwned::to_owned),
        })
    }
}

/// The last one counts: a producer can put headers of the same names before the broker's.
fn header<'a>(letter: &'a ConsumedRecord, name: &str) -> Option<&'a str> {
    let (_, value) = letter.headers.iter().rfind(|(key, _)| key.strip_prefix(PREFIX) == Some(name))?;
    std::str::from_utf8(value.as_deref()?).ok()
}

/// Whether the letter names another source than the topic with this id. Without both ids, that is not known.
pub fn is_of_other_topic(letter: &ConsumedRecord, id: TopicId) -> bool {
    let named =
        letter.headers.iter().rfind(|(key, _)| key.as_str() == TOPIC_ID).and_then(|(_, value)| value.as_deref());
    !id.is_zero() && named.is_some_and(|named| named != id.to_string().as_bytes())
}

/// Whether the letter was written with `errors.deadletterqueue.copy.record.enable`.
pub fn is_copy(letter: &ConsumedRecord) -> bool {
    letter.key.is_some() || letter.value.is_some()
}

pub fn without_error_headers(record: &ConsumedRecord) -> Vec<(Text, Option<Bytes>)> {
    record.headers.iter().filter(|(key, _)| !key.starts_with(PREFIX) && key.as_str() != TOPIC_ID).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `NAME=VALUE` pairs, where a leading dot stands for the prefix.
    fn letter(headers: &str) -> ConsumedRecord {
        let header = |pair: &str| {
            let (name, value) = pair.split_once('=').map_or((pair, None), |(name, value)| (name, Some(value)));
            let name = name.strip_prefix('.').map_or(name.to_owned(), |name| format!("{PREFIX}{name}"));
            (Text::from(name), value.map(|value| Bytes::from(value.to_owned())))
        };
        ConsumedRecord { headers: headers.split(' ').map(header).collect(), ..crate::record_json::tests::record(b"") }
    }

    #[test]
    fn the_brokers_headers_override_the_producers() {
        let letter = letter(".topic=other .group=other trace=1 .topic=jobs .partition=2 .offset=7 .group=workers");
        let source = (Text::from("jobs"), PartitionIndex(2));
        let failure = Failure { source, offset: Offset(7), delivery_count: None, message: None };
        assert_eq!(Failure::read(&letter), Some(failure));
        assert!(is_of_group(&letter, "workers") && !is_of_group(&letter, "other"));
        assert_eq!(without_error_headers(&letter), [("trace".into(), Some("1".into()))]);
    }

    #[test]
    fn random_headers_of_the_producer_change_neither_the_source_nor_its_own_headers() {
        const NAMES: [&str; 7] = [".topic", ".partition", ".offset", ".group", ".", "topic", "__dlq.errors"];
        const VALUES: [&str; 7] = ["", "=", "=-1", "=3", "=99999999999999999999", "=ž", "=a=b"];
        for seed in 0..2_000 {
            let mut rng = types::Rng::new(seed);
            let mut pick = |items: [&'static str; 7]| items[usize::try_from(rng.below(7)).expect("small")];
            let own: Vec<String> = (0..5).map(|_| format!("{}{}", pick(NAMES), pick(VALUES))).collect();
            let forged = Failure::read(&letter(&own.join(" ")));
            assert!(forged.is_none_or(|failure| failure.source.1.0 >= 0 && failure.offset.0 >= 0), "seed {seed}");
            let letter = letter(&format!("{} .topic=jobs .partition=2 .offset=7 .group=workers", own.join(" ")));
            let read = Failure::read(&letter).map(|failure| (failure.source, failure.offset));
            assert_eq!(read, Some(((Text::from("jobs"), PartitionIndex(2)), Offset(7))), "seed {seed}");
            let unprefixed = own.iter().filter(|header| !header.starts_with('.')).count();
            assert_eq!(without_error_headers(&letter).len(), unprefixed, "seed {seed}");
        }
    }

    #[test]
    fn only_a_different_id_shows_another_topic() {
        let (old, new) = (types::Uuid([1; 16]), types::Uuid([2; 16]));
        let with_id = letter(&format!("{TOPIC_ID}={new} .topic=jobs {TOPIC_ID}={old}"));
        assert_eq!([old, new, TopicId::ZERO].map(|id| is_of_other_topic(&with_id, id)), [false, true, false]);
        assert!(!is_of_other_topic(&letter(".topic=jobs"), new));
        assert_eq!(without_error_headers(&with_id), []);
    }

    #[test]
    fn an_invalid_source_is_rejected() {
        for invalid in [".topic=", ".topic", ".partition=-1", ".partition=2147483648", ".offset=x", ".offset=-1"] {
            assert_eq!(
                Failure::read(&letter(&format!(".topic=jobs .partition=0 .offset=0 {invalid}"))),
                None,
                "{invalid}"
            );
        }
    }
}
