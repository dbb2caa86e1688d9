//! Reads ranges of offsets with a consumer whose buffers are bounded.

use super::selection::Ranges;
use crate::call::Call;
use crate::error::{ApiError, Doing};
use std::time::{Duration, Instant};
use vltava_client::{
    AutoOffsetReset, ConsumedRecord, Consumer, ConsumerOptions, Error, Offset, PartitionRecords, TopicPartition,
};

/// The ranges that are read at once. Each call to a consumer takes time in proportion to its partitions, so pausing
/// thousands one by one would block the thread for many seconds.
const ASSIGNED_MAX: usize = 256;
const POLL_WAIT: Duration = Duration::from_millis(100);
const STALL_LIMIT: Duration = Duration::from_secs(10);

pub struct Reader {
    pub consumer: Consumer,
    /// What is left to read.
    pub ranges: Ranges,
    /// How many of the first `ranges` the consumer is reading.
    assigned: usize,
    progress_at: Instant,
    /// The last poll returned records. The time that the caller took for them is not a stall.
    has_returned: bool,
}

impl Reader {
    /// `fetch_wait_ms` should be short for bounded ranges: a fetch that waits at the end of a log delays the next one.
    pub fn new(call: &Call, partitions: usize, fetch_wait_ms: i32) -> Reader {
        Reader::with_isolation(call, partitions, fetch_wait_ms, false)
    }

    pub fn with_isolation(call: &Call, partitions: usize, fetch_wait_ms: i32, read_committed: bool) -> Reader {
        let to_i32 = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
        // Shared among the partitions. A broker still returns one whole batch, however large.
        let fetch_bytes = call.console.share().fetch_bytes;
        Reader::of(call.client().consumer(ConsumerOptions {
            read_committed,
            reset: AutoOffsetReset::Earliest,
            fetch_wait_ms,
            fetch_bytes_max: to_i32(fetch_bytes / 2),
            partition_bytes_max: to_i32((fetch_bytes / partitions.max(1)).clamp(16 << 10, 1 << 20)),
            poll_records_max: 2000,
            // Short reads would evict other consumers' sessions from the broker's cache.
            sessions: false,
            ..ConsumerOptions::default()
        }))
    }

    pub fn of(consumer: Consumer) -> Reader {
        Reader { consumer, ranges: Ranges::new(), assigned: 0, progress_at: Instant::now(), has_returned: false }
    }

    pub async fn assign(&mut self, mut ranges: Ranges) -> Result<(), ApiError> {
        ranges.retain(|_, range| !range.is_empty());
        self.ranges = ranges;
        self.assign_first(ASSIGNED_MAX).await
    }

    /// Reads all partitions at once from the start of their ranges, without an end.
    pub async fn follow(&mut self, ranges: Ranges) -> Result<(), ApiError> {
        self.ranges =
            ranges.into_iter().map(|(topic_partition, range)| (topic_partition, range.start..i64::MAX)).collect();
        self.assign_first(usize::MAX).await
    }

    async fn assign_first(&mut self, count: usize) -> Result<(), ApiError> {
        let starts = self
            .ranges
            .iter()
            .take(count)
            .map(|(topic_partition, range)| (topic_partition.clone(), Some(Offset(range.start))));
        self.consumer.assign(starts).await.doing("reading records")?;
        (self.assigned, self.progress_at) = (self.ranges.len().min(count), Instant::now());
        Ok(())
    }

    /// The next records within the ranges, possibly none. `None` once all are read; fails if reading stalls.
    pub async fn next(&mut self) -> Result<Option<Vec<PartitionRecords>>, ApiError> {
        if self.ranges.is_empty() {
            return Ok(None);
        }
        if self.assigned == 0 {
            self.assign_first(ASSIGNED_MAX).await?;
        }
        if self.has_returned {
            self.progress_at = Instant::now();
        }
        let (polled, wait) = (self.poll().await?, self.progress_at.elapsed());
        self.has_returned = polled.iter().any(|consumed| !consumed.records.is_empty());
        if wait > STALL_LIMIT {
            return Err(Error::TimedOut { problem: self.consumer.last_error() }).doing("reading records");
        }
        Ok(Some(polled))
    }

    /// As `next`, for ranges without an end.
    pub async fn poll(&mut self) -> Result<Vec<PartitionRecords>, ApiError> {
        // A poll with buffered records never waits, so without this other calls would not get the thread.
        tokio::task::yield_now().await;
        let mut polled: Vec<PartitionRecords> =
            self.consumer.poll(POLL_WAIT).await.doing("reading records")?.into_iter().collect();
        for consumed in &mut polled {
            let range = self.ranges.get(&consumed.spot).cloned().unwrap_or_default();
            let index = |offset| consumed.records.partition_point(|record| record.offset.0 < offset);
            let (first, end) = (index(range.start), index(range.end));
            consumed.records.truncate(end);
            consumed.records.drain(..first);
        }
        // The position also moves past transaction markers and compacted gaps, without any record.
        let positions = match polled.is_empty() {
            true => self.consumer.positions().await.doing("reading records")?,
            false => polled.iter().map(|consumed| (consumed.spot.clone(), consumed.position)).collect(),
        };
        positions.into_iter().try_for_each(|(topic_partition, position)| self.advance(topic_partition, position))?;
        Ok(polled)
    }

    fn advance(&mut self, topic_partition: TopicPartition, position: Offset) -> Result<(), ApiError> {
        let Some(range) = self.ranges.get_mut(&topic_partition) else { return Ok(()) };
        if position.0 > range.start {
            (range.start, self.progress_at) = (position.0, Instant::now());
        }
        if range.is_empty() { self.finish(topic_partition) } else { Ok(()) }
    }

    fn finish(&mut self, topic_partition: TopicPartition) -> Result<(), ApiError> {
        if self.ranges.remove(&topic_partition).is_some() {
            self.assigned -= 1;
            self.consumer.pause([topic_partition]).doing("reading records")?;
        }
        Ok(())
    }

    /// Passes the first record of each range to `found`.
    pub async fn first_records(
        &mut self,
        ranges: Ranges,
        mut found: impl FnMut(TopicPartition, ConsumedRecord),
    ) -> Result<(), ApiError> {
        self.assign(ranges).await?;
        let mut seen = std::collections::BTreeSet::new();
        while let Some(polled) = self.next().await? {
            for PartitionRecords { spot: topic_partition, records, .. } in polled {
                let Some(record) = records.into_iter().next().filter(|_| seen.insert(topic_partition.clone())) else {
                    continue;
                };
                self.finish(topic_partition.clone())?;
                found(topic_partition, record);
            }
        }
        Ok(())
    }
}
