//! The result of a poll.

use client::{ConsumedRecord, Offset, PartitionRecords, TopicPartition};

/// The records of one poll, in offset order within each partition. Keys, values and headers share the fetch buffer.
#[derive(Clone, Debug, Default)]
pub struct ConsumerRecords {
    pub(super) runs: Vec<PartitionRecords>,
    pub(super) ends: Vec<(TopicPartition, Offset)>,
}

impl ConsumerRecords {
    /// Returns whether there are no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count() == 0
    }

    /// Returns the total number of records.
    #[must_use]
    pub fn count(&self) -> usize {
        self.runs.iter().map(|consumed| consumed.records.len()).sum()
    }

    /// Returns the records in runs of one partition each. A partition can have several runs, and a run can be empty.
    #[must_use]
    pub fn partitions(&self) -> &[PartitionRecords] {
        &self.runs
    }

    /// Returns the partitions whose end this poll has reached, with their positions. It is empty without
    /// [`report_partition_ends`](crate::ConsumerConfig::report_partition_ends).
    #[must_use]
    pub fn partition_ends(&self) -> &[(TopicPartition, Offset)] {
        &self.ends
    }

    /// Iterates over all records with their partitions.
    pub fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &ConsumedRecord)> {
        self.runs.iter().flat_map(|consumed| consumed.records.iter().map(move |record| (&consumed.spot, record)))
    }
}

impl IntoIterator for ConsumerRecords {
    type Item = PartitionRecords;
    type IntoIter = std::vec::IntoIter<PartitionRecords>;

    fn into_iter(self) -> Self::IntoIter {
        self.runs.into_iter()
    }
}
