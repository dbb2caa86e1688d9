//! Processing that is independent of polls: stored offsets, and partitions that are read separately.

use super::{ConsumedRecord, Consumer, Mode, OffsetAndMetadata, TopicPartition};
use std::collections::BTreeMap;
use types::{Now, Offset, Text};

impl Consumer {
    /// From now on, it commits the stored offsets instead of the positions, also between polls. The records of earlier
    /// polls count as processed.
    pub fn use_stored_offsets(&mut self) {
        self.fetcher.set_mode(Mode::Stored);
    }

    /// As `use_stored_offsets`, and records come only from `next_record_of`.
    pub fn split(&mut self) {
        self.fetcher.set_mode(Mode::Split);
    }

    /// Undoes `split`: polls return records again, and mark them as processed unless it `stores_offsets`.
    pub fn unsplit(&mut self, now: Now, stores_offsets: bool) {
        self.fetcher.unsplit(if stores_offsets { Mode::Stored } else { Mode::Polled });
        self.drive(now);
    }

    #[must_use]
    pub fn is_split(&self) -> bool {
        self.fetcher.mode == Mode::Split
    }

    /// Returns false if the partition is not assigned.
    pub fn store_offset(&mut self, partition: &TopicPartition, offset: Offset) -> bool {
        self.fetcher.store(partition, offset)
    }

    /// What an automatic commit would commit now.
    #[must_use]
    pub fn processed(&self) -> BTreeMap<TopicPartition, Offset> {
        self.fetcher.processed()
    }

    /// As `processed`, with the `commit_metadata` of these offsets.
    #[must_use]
    pub fn processed_with_metadata(&self) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
        self.fetcher.processed_with_metadata()
    }

    /// The metadata of a partition's commit, and the offset that it belongs to. At first it is the commit that the
    /// assignment started from, and then that of the latest `commit` or `store_metadata`. `None` if it is empty, and
    /// after a seek, a reset or a truncation.
    #[must_use]
    pub fn commit_metadata(&self, partition: &TopicPartition) -> Option<(Offset, Text)> {
        self.fetcher.metadata(partition)
    }

    /// Sets the metadata that automatic commits of exactly this offset carry.
    pub fn store_metadata(&mut self, partition: &TopicPartition, offset: Offset, metadata: Text) {
        self.fetcher.store_metadata(partition, offset, metadata);
    }

    /// A number that is higher for each later assignment. `None` from the beginning of the partition's revocation.
    #[must_use]
    pub fn assignment_of(&self, partition: &TopicPartition) -> Option<u64> {
        self.fetcher.assignment(partition).filter(|_| !self.group.as_ref().is_some_and(|it| it.is_revoked(partition)))
    }

    #[must_use]
    pub fn has_records_of(&self, partition: &TopicPartition) -> bool {
        self.fetcher.has_records(partition)
    }

    /// As `next_record`, after `split`.
    pub fn next_record_of(&mut self, now: Now, partition: &TopicPartition) -> (Option<ConsumedRecord>, bool) {
        self.fetcher.select(partition);
        let (next, needs_wake) = self.take_record(now);
        // A stalled reader would keep the whole batch alive after its turn.
        let is_oversized = self.fetcher.is_oversized(partition);
        (next.map(|(_, record)| if is_oversized { record.detached() } else { record }), needs_wake)
    }
}
