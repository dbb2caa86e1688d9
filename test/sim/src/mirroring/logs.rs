//! Partitions as consumers read them, and the comparison of a copy with its original.

use super::workload::{COMPACTED, EXPIRING, SCHEMA_PREFIX};
use client::TopicPartition;
use record::{Batches, EndTransaction};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use types::{ProducerId, Timestamp, TopicId};
use wire::Records;
use wire::fetch_response::PartitionData;

pub type Entries = BTreeMap<i64, Entry>;

#[derive(Clone, Debug)]
pub struct Entry {
    pub content: Content,
    timestamp: Timestamp,
    pub batch_offset: i64,
    /// The only field that a copy may change.
    pub producer: ProducerId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// The label is the value of its header, which a tombstone has too.
    Record {
        key: String,
        value: Option<String>,
        label: String,
    },
    Commit,
    Abort,
}

#[derive(Clone)]
pub struct Log {
    pub name: TopicPartition,
    pub topic_id: TopicId,
    pub start: i64,
    pub stable: i64,
    pub end: i64,
    /// Under `read_uncommitted`, with the markers.
    pub all: Entries,
    pub committed: Entries,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.content == other.content && self.timestamp == other.timestamp
    }
}

impl Entry {
    pub fn schema(&self) -> Option<u8> {
        let Content::Record { value: Some(value), .. } = &self.content else { return None };
        value.strip_prefix(SCHEMA_PREFIX)?.bytes().next()
    }

    pub fn label(&self) -> &str {
        if let Content::Record { label, .. } = &self.content { label } else { "" }
    }
}

impl Log {
    pub fn is_compacted(&self) -> bool {
        [COMPACTED, EXPIRING].contains(&self.name.0.as_str())
    }

    /// Checks that it has the original's records at these offsets, as far as neither has deleted or compacted them.
    pub fn check_against(&self, original: &Log, offsets: Range<i64>) {
        let start = offsets.start.max(self.start).max(original.start);
        let levels = [
            ("read_uncommitted", &self.all, &original.all, offsets.end),
            ("read_committed", &self.committed, &original.committed, self.stable.min(original.stable)),
        ];
        for (level, copied, expected, end) in levels {
            for offset in start..end.min(offsets.end) {
                let (here, there) = (copied.get(&offset), expected.get(&offset));
                let is_removed = match (here, there) {
                    (None, Some(_)) => self.may_have_removed(offset, original, offsets.end),
                    (Some(_), None) => original.may_have_removed(offset, self, i64::MAX),
                    _ => false,
                };
                assert!(
                    here == there || is_removed,
                    "{level} has {here:?} at {offset} of {self}, instead of {there:?} of {original}"
                );
            }
        }
    }

    /// Whether compaction explains that it lacks an entry that another log has. The source's replicas compact independently, so a
    /// copy may have read from one that had already replaced the entry with a record from `uncopied` on.
    fn may_have_removed(&self, offset: i64, other: &Log, uncopied: i64) -> bool {
        if !self.is_compacted() || offset >= self.end || self.all.contains_key(&offset) {
            return false;
        }
        let Some(Entry { content: Content::Record { key, .. }, .. }) = other.committed.get(&offset) else {
            return true;
        };
        let replaces = |it: &Entry| matches!(&it.content, Content::Record { key: later, .. } if later == key);
        let mut later = self.all.range(offset..).chain(other.committed.range(uncopied..));
        self.name.0 == EXPIRING || later.any(|(_, it)| replaces(it))
    }

    /// The latest committed value of each key below an offset.
    pub fn table(&self, end: i64) -> BTreeMap<&str, &str> {
        let mut table = BTreeMap::new();
        for (_, entry) in self.committed.range(..end) {
            match &entry.content {
                Content::Record { key, value: Some(value), .. } => drop(table.insert(key.as_str(), value.as_str())),
                Content::Record { key, value: None, .. } => drop(table.remove(key.as_str())),
                Content::Commit | Content::Abort => {}
            }
        }
        table
    }

    pub fn producers(&self, offsets: Range<i64>) -> BTreeSet<ProducerId> {
        self.all.range(offsets).map(|(_, it)| it.producer).filter(|it| *it != ProducerId::NONE).collect()
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{} ({}..{}, stable at {})", self.name.0, self.name.1, self.start, self.end, self.stable)
    }
}

/// Adds a response's entries from an offset on, filtered as Kafka's consumer does. Returns the offset of the next fetch.
pub fn decode(data: &PartitionData, from: i64, is_committed: bool, entries: &mut Entries) -> i64 {
    let Some(Records::Bytes(bytes)) = &data.records else { return from };
    let (mut next, mut aborting) = (from, BTreeSet::new());
    let mut aborted = data.aborted_transactions.clone().unwrap_or_default();
    let text = |bytes: Option<&[u8]>| bytes.map(|it| String::from_utf8_lossy(it).into_owned());
    for (header, batch) in Batches::new(bytes).flatten() {
        assert!(record::crc_matches(batch), "a consumer receives a corrupt batch: {header:?}");
        let (producer, is_control) = (header.producer_id, header.attributes.is_control());
        next = header.next_offset().0;
        aborting.extend(aborted.extract_if(.., |it| it.first_offset < next).map(|it| it.producer_id));
        let is_hidden = is_control || header.attributes.is_transactional() && aborting.contains(&producer.0);
        let mut records = record::records(batch, 1 << 20).expect("the batch is valid");
        while let Some(mut record) = records.next_record().expect("the batch is valid") {
            let content = match is_control.then(|| EndTransaction::of(&record).expect("it is a marker").commit) {
                Some(true) => Content::Commit,
                Some(false) => {
                    aborting.remove(&producer.0);
                    Content::Abort
                }
                None => Content::Record {
                    key: text(record.key).unwrap_or_default(),
                    value: text(record.value),
                    label: text(record.headers.next().and_then(|(_, value)| value)).unwrap_or_default(),
                },
            };
            if record.offset.0 >= from && !(is_committed && is_hidden) {
                entries.insert(
                    record.offset.0,
                    Entry { content, batch_offset: header.base_offset.0, timestamp: record.timestamp, producer },
                );
            }
        }
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each character is a record's key, and `-` a gap.
    fn log(keys: &str) -> Log {
        let entry = |(offset, key): (i64, char)| {
            let content = Content::Record { key: key.into(), value: None, label: String::new() };
            (offset, Entry { content, timestamp: Timestamp(0), batch_offset: offset, producer: ProducerId(0) })
        };
        let all = Entries::from_iter((0..).zip(keys.chars()).filter(|(_, key)| *key != '-').map(entry));
        let (name, end) = ((COMPACTED.into(), types::PartitionIndex(0)), keys.len().try_into().expect("it is short"));
        Log { name, topic_id: TopicId::ZERO, start: 0, stable: end, end, committed: all.clone(), all }
    }

    #[test]
    fn a_copy_may_lack_a_record_that_an_uncopied_one_replaces() {
        let may_lack_first = |copy, source| log(copy).may_have_removed(0, &log(source), 2);
        assert!(may_lack_first("-b", "aba"));
        assert!(!may_lack_first("-b", "abc"));
        assert!(!may_lack_first("--", "aac"), "the replacement should have been copied");
    }
}
