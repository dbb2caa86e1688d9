//! What the bucket must hold, as recorded in each metadata backup. Without it, a missing partition would look like an empty one.
//!
//! | Line | Meaning |
//! |---|---|
//! | `uploaded TOPIC_ID PARTITION MANIFEST_ID START END` | The bucket must have this manifest or a later one. |
//! | `excluded TOPIC_ID` | The topic's uploads are disabled. |
//! | `pending TOPIC_ID PARTITION` | No report shows that it has caught up. Without `complete`, it may lack anything. |
//! | `backlog TOPIC_ID PARTITION HIGH_WATERMARK OPEN` | See [`Backlog`]. `OPEN` is `true` or `false`. |
//! | `complete TIME` | The restore point |

use crate::document::{Decoded, Fields, Writer, ensure};
use crate::{ManifestId, View};
use std::collections::{BTreeMap, BTreeSet};
use types::{Offset, PartitionIndex, Timestamp, TopicId, TopicPartition};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    pub partitions: BTreeMap<TopicPartition, Uploaded>,
    /// The restore point. Every record until then is uploaded, and so are the markers of the transactions decided by then.
    pub complete_at: Option<Timestamp>,
    /// The topics whose uploads are disabled on a leader.
    pub excluded: BTreeSet<TopicId>,
    /// The partitions whose uploads are not known to have caught up at any time, so that `complete_at` cannot advance.
    pub pending: BTreeSet<TopicPartition>,
    pub backlogs: BTreeMap<TopicPartition, Backlog>,
}

/// Committed records that a leader has not uploaded yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    pub high_watermark: Offset,
    /// They have waited for a transaction for longer than the upload interval.
    pub has_open_transaction: bool,
}

/// A confirmed manifest, and its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Uploaded {
    pub manifest: ManifestId,
    pub start: Offset,
    pub end: Offset,
}

impl Uploaded {
    pub(crate) fn of(view: &View) -> Option<Uploaded> {
        Some(Uploaded { manifest: view.id?, start: view.manifest.start, end: view.manifest.next_offset() })
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Decoded<Uploaded> {
        let (manifest, start, end) = (fields.next()?, Offset(fields.next()?), Offset(fields.next()?));
        ensure(Offset::ZERO <= start && start <= end, "the offsets are invalid")?;
        Ok(Uploaded { manifest, start, end })
    }
}

impl Inventory {
    /// The offsets of one topic.
    #[must_use]
    pub fn of_topic(&self, topic: TopicId) -> Inventory {
        let [first, last] = [0, i32::MAX].map(|index| TopicPartition { topic, partition: PartitionIndex(index) });
        Inventory {
            partitions: self.partitions.range(first..=last).map(|(partition, it)| (*partition, *it)).collect(),
            backlogs: self.backlogs.range(first..=last).map(|(partition, it)| (*partition, *it)).collect(),
            ..Inventory::default()
        }
    }

    pub(crate) fn encode(&self, out: &mut Writer) {
        self.complete_at.iter().for_each(|at| out.line(format_args!("complete {}", at.0)));
        self.excluded.iter().for_each(|topic| out.line(format_args!("excluded {topic}")));
        self.pending.iter().for_each(|it| out.line(format_args!("pending {} {}", it.topic, it.partition)));
        for (TopicPartition { topic, partition }, Uploaded { manifest, start, end }) in &self.partitions {
            out.line(format_args!("uploaded {topic} {partition} {manifest} {start} {end}"));
        }
        for (TopicPartition { topic, partition }, Backlog { high_watermark, has_open_transaction }) in &self.backlogs {
            out.line(format_args!("backlog {topic} {partition} {high_watermark} {has_open_transaction}"));
        }
    }

    /// Ignores the other entries of a backup.
    pub(crate) fn decode(&mut self, name: &str, fields: &mut Fields<'_>) -> Decoded<()> {
        if name == "complete" {
            self.complete_at = Some(Timestamp(fields.next()?));
        } else if name == "excluded" {
            self.excluded.insert(TopicId::parse(&fields.next::<String>()?).ok_or("a topic id is invalid")?);
        } else if name == "pending" {
            self.pending.insert(decode_partition(fields)?);
        } else if name == "backlog" {
            let (partition, high_watermark) = (decode_partition(fields)?, Offset(fields.next()?));
            self.backlogs.insert(partition, Backlog { high_watermark, has_open_transaction: fields.next()? });
        } else if name == "uploaded" {
            self.partitions.insert(decode_partition(fields)?, Uploaded::decode(fields)?);
        }
        Ok(())
    }
}

fn decode_partition(fields: &mut Fields<'_>) -> Decoded<TopicPartition> {
    let topic = TopicId::parse(&fields.next::<String>()?).ok_or("a topic id is invalid")?;
    Ok(TopicPartition { topic, partition: PartitionIndex(fields.next()?) })
}
