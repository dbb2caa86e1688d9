//! Seeking, pausing, positions and offset lookups.

use super::Consumer;
use super::state::ConsumerState;
use crate::error::Error;
use client::admin::OffsetSpec;
use client::{AutoOffsetReset, Now, Offset, OffsetAndMetadata, Position, Timestamp, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

impl Consumer {
    /// Sets the position of an assigned partition. A seek into the last poll's records, or into those that are already
    /// fetched, needs no new fetch.
    ///
    /// The records that a seek skips count as processed, and may be committed at once, also with stored offsets. Finish
    /// with a record, as by writing its dead letter, before you seek past it.
    ///
    /// # Errors
    /// [`Error::NotAssigned`] if the partition is not assigned. The other seek methods, `pause` and `resume` fail
    /// likewise.
    pub async fn seek(&self, partition: TopicPartition, to: impl Into<OffsetAndMetadata>) -> Result<(), Error> {
        self.seek_to([partition], Ok(Position::from(&to.into())))
    }

    /// Seeks to the log start offset of each partition.
    pub async fn seek_to_beginning(&self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<(), Error> {
        self.seek_to(partitions, Err(AutoOffsetReset::Earliest))
    }

    /// Seeks to the end of each partition. The offsets are looked up in the background.
    pub async fn seek_to_end(&self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<(), Error> {
        self.seek_to(partitions, Err(AutoOffsetReset::Latest))
    }

    /// Takes back polled records. It cannot fail halfway: a partition that was lost meanwhile, like all of a closed
    /// consumer, resumes at its committed offset.
    pub(crate) fn rewind(&self, offsets: &BTreeMap<TopicPartition, Offset>) {
        let _ = self.shared.with(|state, now| {
            for (partition, offset) in offsets {
                state.engine.seek(now, partition, Ok((*offset).into()));
                // An error at a later position would tell the application to seek past these records. It recurs after them.
                state.on_seek(partition);
            }
        });
    }

    fn seek_to(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        to: Result<Position, AutoOffsetReset>,
    ) -> Result<(), Error> {
        let moved = self.each(partitions, |state, now, partition| {
            state.on_seek(partition);
            state.engine.seek(now, partition, to)
        });
        self.wakeup.notify_waiters();
        moved
    }

    /// Stops returning records from these partitions. They stay assigned.
    pub fn pause(&self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<(), Error> {
        self.each(partitions, |state, now, partition| state.engine.pause(now, partition, true))
    }

    /// Resumes paused partitions.
    pub fn resume(&self, partitions: impl IntoIterator<Item = TopicPartition>) -> Result<(), Error> {
        let resumed = self.each(partitions, |state, now, partition| state.engine.pause(now, partition, false));
        self.wakeup.notify_waiters();
        self.shared.with(|state, _| state.wake_streams()).and(resumed)
    }

    fn each(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        act: impl Fn(&mut ConsumerState, Now, &TopicPartition) -> bool,
    ) -> Result<(), Error> {
        for topic_partition in partitions {
            if !self.shared.with(|state, now| act(state, now, &topic_partition))? {
                return Err(Error::NotAssigned { partition: topic_partition });
            }
        }
        Ok(())
    }

    /// Returns the assigned partitions, including those whose position is not known yet.
    pub fn assignment(&self) -> Result<BTreeSet<TopicPartition>, Error> {
        self.shared.with(|state, _| state.engine.owned())
    }

    /// Returns the paused partitions.
    pub fn paused(&self) -> Result<BTreeSet<TopicPartition>, Error> {
        self.shared.with(|state, _| state.engine.paused())
    }

    /// Returns the offset of the next record to consume, or `None` if it is not known yet.
    pub fn position(&self, partition: &TopicPartition) -> Result<Option<Offset>, Error> {
        self.shared.with(|state, _| state.engine.position(partition))
    }

    /// Returns all known positions.
    pub async fn positions(&self) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        self.shared.with(|state, _| state.engine.positions())
    }

    /// Returns a partition's consumer lag as of the last fetch response.
    pub fn current_lag(&self, partition: &TopicPartition) -> Result<Option<i64>, Error> {
        self.shared.with(|state, _| state.engine.current_lag(partition))
    }

    /// Returns each partition's first offset with a timestamp at or after the given one, or `None` if there is none.
    pub async fn offsets_for_times(
        &self,
        times: BTreeMap<TopicPartition, Timestamp>,
    ) -> Result<BTreeMap<TopicPartition, Option<Offset>>, Error> {
        let mut found = BTreeMap::new();
        for time in times.values().collect::<BTreeSet<_>>() {
            let partitions = times.iter().filter(|(_, of)| *of == time).map(|(partition, _)| partition.clone());
            found.extend(self.client.list_offsets_for(partitions, OffsetSpec::Time(*time), self.read_committed).await?);
        }
        Ok(found)
    }

    /// Returns the log start offsets.
    pub async fn beginning_offsets(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        self.ends(partitions, OffsetSpec::Earliest).await
    }

    /// Returns the high watermarks, or the last stable offsets with `isolation.level=read_committed`.
    pub async fn end_offsets(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        self.ends(partitions, OffsetSpec::Latest).await
    }

    async fn ends(
        &self,
        partitions: Vec<TopicPartition>,
        at: OffsetSpec,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let found = self.client.list_offsets_for(partitions, at, self.read_committed).await?;
        Ok(found.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
    }

    /// Returns the group's committed offsets. Partitions without one are omitted.
    pub async fn committed(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        let commits = self.committed_with_metadata(partitions).await?;
        Ok(commits.into_iter().map(|(partition, commit)| (partition, commit.offset)).collect())
    }

    /// Like [`Consumer::committed`], with the leader epoch and the metadata of each commit.
    pub async fn committed_with_metadata(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, Error> {
        self.check_group()?;
        let mut all = self.client.commits_of(self.group.clone().unwrap_or_default(), true).await?;
        Ok(partitions.into_iter().filter_map(|partition| all.remove_entry(&partition)).collect())
    }
}
