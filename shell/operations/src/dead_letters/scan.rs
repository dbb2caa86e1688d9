//! Scans a dead-letter topic for one group's letters without changing anything.

use super::letter::{Failure, is_of_group};
use super::originals::{Original, Originals};
use super::{POLL_WAIT, Queue, location};
use crate::error::OperationError;
use crate::session::AdminSession;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Instant;
use vltava_client::{AutoOffsetReset, ConsumedRecord, Consumer, ConsumerOptions, Error, Offset, TopicPartition};

/// A dead letter and the record that it stands for.
pub struct Entry {
    /// The topic and partition of the dead letter.
    pub partition: TopicPartition,
    pub letter: ConsumedRecord,
    /// `None` if the error headers are invalid.
    pub failure: Option<Failure>,
    /// `None` if the record is gone too.
    pub original: Option<ConsumedRecord>,
    /// The original is missing only because its transaction has not ended.
    pub is_undecided: bool,
}

impl Entry {
    pub(super) async fn read(
        topic_partition: TopicPartition,
        letter: ConsumedRecord,
        originals: &mut Originals<'_>,
    ) -> Result<Entry, OperationError> {
        let failure = Failure::read(&letter);
        let original = match &failure {
            Some(failure) => originals.of(&letter, failure).await?,
            None => Original::Gone,
        };
        let is_undecided = matches!(original, Original::Undecided);
        let original = if let Original::Found(record) = original { Some(record) } else { None };
        Ok(Entry { partition: topic_partition, letter, failure, original, is_undecided })
    }

    /// `processed`, `invalid`, `undecided`, `gone` or `pending`.
    pub fn status(&self, pending: &BTreeMap<TopicPartition, Range<Offset>>) -> &'static str {
        match self {
            _ if pending.get(&self.partition).is_none_or(|range| self.letter.offset < range.start) => "processed",
            Entry { failure: None, .. } => "invalid",
            Entry { is_undecided: true, .. } => "undecided",
            Entry { original: None, .. } => "gone",
            Entry { .. } => "pending",
        }
    }
}

/// Yields a group's letters in these ranges, one partition after another.
pub struct Scan<'a> {
    session: &'a dyn AdminSession,
    queue: &'a Queue<'a>,
    consumer: Consumer,
    originals: Originals<'a>,
    /// What has not been polled yet.
    ranges: BTreeMap<TopicPartition, Range<Offset>>,
    polled: VecDeque<(TopicPartition, ConsumedRecord)>,
}

impl<'a> Scan<'a> {
    pub fn new(
        session: &'a dyn AdminSession,
        queue: &'a Queue<'a>,
        mut ranges: BTreeMap<TopicPartition, Range<Offset>>,
    ) -> Scan<'a> {
        ranges.retain(|_, range| !range.is_empty());
        // The ranges end at high watermarks.
        let options = ConsumerOptions {
            read_committed: false,
            reset: AutoOffsetReset::Earliest,
            fetch_wait_ms: 10,
            ..ConsumerOptions::default()
        };
        let (consumer, originals) = (session.client().consumer(options), Originals::new(session));
        Scan { session, queue, consumer, originals, ranges, polled: VecDeque::new() }
    }

    pub async fn next(&mut self) -> Result<Option<Entry>, OperationError> {
        loop {
            if let Some((partition, letter)) = self.polled.pop_front() {
                return Entry::read(partition, letter, &mut self.originals).await.map(Some);
            }
            let Some((partition, range)) = self.ranges.pop_first() else { return Ok(None) };
            let failed = self.session.context(format!("reading {}", location(&partition, range.start)));
            let position = self.poll(&partition, &range).await.map_err(failed)?;
            if position < range.end {
                self.ranges.insert(partition, position..range.end);
            }
        }
    }

    /// Polls until the position advances, and returns it.
    async fn poll(&mut self, partition: &TopicPartition, range: &Range<Offset>) -> Result<Offset, Error> {
        if !self.consumer.assignment()?.contains(partition) {
            self.consumer.assign([(partition.clone(), Some(range.start))]).await?;
        }
        let started = Instant::now();
        while started.elapsed() < self.session.stall_limit() {
            let records = self.consumer.poll(POLL_WAIT).await?;
            let letters =
                records.iter().filter(|(_, record)| record.offset < range.end && is_of_group(record, self.queue.group));
            self.polled.extend(letters.map(|(partition, record)| (partition.clone(), record.clone())));
            if let Some(position) = self.consumer.position(partition)?.filter(|position| *position > range.start) {
                return Ok(position);
            }
        }
        Err(Error::TimedOut { problem: self.consumer.last_error() })
    }
}
