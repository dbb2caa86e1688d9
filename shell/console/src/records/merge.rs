//! Finds a page of matching records across partitions, newest or oldest first.
//!
//! A log can be read only forwards, so each partition is read in windows that grow away from the start. Matches are
//! merged by timestamp, in offset order within a partition. Nothing is returned while a partition could still have an
//! earlier entry. A filter may match nothing in a partition, so a match waits only until the others are read up to its time.

use super::cursor::Cursor;
use super::reader::Reader;
use super::scanner::Scanner;
use super::selection::Ranges;
use crate::error::ApiError;
use crate::reply::Sink;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};
use vltava_client::{ConsumedRecord, TopicPartition};

/// The previews that wait to be merged, over all partitions. Each has at most about 4 KiB.
const CANDIDATES_MAX: usize = 4096;
/// What a round aims to read. Fetches beyond a window's end are wasted, so it should be many fetches.
const ROUND_BYTES: u64 = 256 << 20;
/// Decoding is much slower than reading, and a round that outlasts its stream is read again.
const DECODED_ROUND_BYTES: u64 = 8 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

pub struct Merge {
    partitions: BTreeMap<TopicPartition, Partition>,
    is_backward: bool,
    pub scanner: Scanner,
    /// The records that the page still takes.
    room: usize,
    scanned: Scanned,
}

#[derive(Clone, Copy, Default)]
struct Scanned {
    records: u64,
    bytes: u64,
}

struct Partition {
    unread: Range<i64>,
    /// Matches in the order of the page.
    candidates: VecDeque<Candidate>,
    window: i64,
    /// The timestamp of the record that was read last, in the order of the page.
    reached: Option<i64>,
}

struct Candidate {
    offset: i64,
    timestamp: i64,
    line: String,
}

impl Merge {
    pub fn new(ranges: Ranges, is_backward: bool, scanner: Scanner, limit: usize) -> Merge {
        let window = i64::try_from((2 * limit / ranges.len().max(1)).max(4).min(limit)).unwrap_or(1);
        let partitions = ranges
            .into_iter()
            .map(|(topic_partition, unread)| {
                (topic_partition, Partition { unread, candidates: VecDeque::new(), window, reached: None })
            })
            .collect();
        Merge { partitions, is_backward, scanner, room: limit, scanned: Scanned::default() }
    }

    /// Runs until the page is full or the ranges are read. If it is cancelled, `cursor` is still valid.
    pub async fn run(&mut self, reader: &mut Reader, sink: &Sink) -> Result<(), ApiError> {
        sink.event(self.progress(0)).await;
        while self.room > 0 && !self.cursor().is_empty() {
            self.read_round(reader, sink).await?;
            while let Some(topic_partition) = self.next_partition() {
                let partition = self.partitions.get_mut(&topic_partition).expect("it was just found");
                sink.bytes(partition.candidates[0].line.clone()).await;
                partition.candidates.pop_front();
                self.room -= 1;
            }
        }
        Ok(())
    }

    /// Where to continue in the partitions that have more.
    pub fn cursor(&self) -> Cursor {
        let position = |partition: &Partition| match (partition.candidates.front(), self.is_backward) {
            (Some(next), _) => Some(next.offset + i64::from(self.is_backward)),
            (None, _) if partition.unread.is_empty() => None,
            (None, true) => Some(partition.unread.end),
            (None, false) => Some(partition.unread.start),
        };
        self.partitions
            .iter()
            .filter_map(|(topic_partition, partition)| Some((topic_partition.1.0, position(partition)?)))
            .collect()
    }

    /// `in_round` is the number of offsets that the current round has covered.
    pub fn progress(&self, in_round: i64) -> Value {
        let remaining = length(self.partitions.values().map(|partition| &partition.unread)) - in_round;
        json!({ "type": "progress", "records": self.scanned.records, "bytes": self.scanned.bytes, "remaining": remaining })
    }

    /// The partition of the page's next record, if that is known.
    fn next_partition(&self) -> Option<TopicPartition> {
        if self.room == 0 {
            return None;
        }
        let heads = self.partitions.iter().filter_map(|(topic_partition, partition)| {
            Some((partition.candidates.front()?.timestamp, topic_partition))
        });
        let (timestamp, topic_partition) = if self.is_backward { heads.max() } else { heads.min() }?;
        let is_past = |reached| if self.is_backward { reached <= timestamp } else { reached >= timestamp };
        let mut drained = self.partitions.values().filter(|partition| partition.is_drained());
        drained
            .all(|partition| !self.scanner.filter.is_empty() && partition.reached.is_some_and(is_past))
            .then(|| topic_partition.clone())
    }

    /// Reads the next window of each partition that has no candidates.
    async fn read_round(&mut self, reader: &mut Reader, sink: &Sink) -> Result<(), ApiError> {
        let drained = self.partitions.iter().filter(|(_, partition)| partition.is_drained());
        let windows: Ranges = drained
            .map(|(topic_partition, partition)| (topic_partition.clone(), partition.next_window(self.is_backward)))
            .collect();
        let keep = self.room.min(CANDIDATES_MAX / self.partitions.len()).max(1);
        let mut found: BTreeMap<TopicPartition, VecDeque<Candidate>> = BTreeMap::new();
        let mut reached: BTreeMap<TopicPartition, i64> = BTreeMap::new();
        let mut reported_at = Instant::now();
        reader.assign(windows.clone()).await?;
        while let Some(polled) = reader.next().await? {
            for consumed in &polled {
                let matches = self.scanner.matches(&consumed.spot, &consumed.records).await?;
                self.scanned.add(&consumed.records);
                if let (Some(first), Some(last)) = (consumed.records.first(), consumed.records.last()) {
                    let timestamp = reached.entry(consumed.spot.clone()).or_insert(first.timestamp.0);
                    if !self.is_backward {
                        *timestamp = last.timestamp.0;
                    }
                }
                let found = found.entry(consumed.spot.clone()).or_default();
                let kept = match self.is_backward {
                    true => &matches[matches.len().saturating_sub(keep)..],
                    false => &matches[..matches.len().min(keep - found.len())],
                };
                let lines = self.scanner.lines(&consumed.spot, kept).await?;
                found.extend(kept.iter().zip(lines).map(|(record, line)| Candidate::new(record, line)));
                found.drain(..found.len().saturating_sub(keep));
            }
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                sink.event(self.progress(length(windows.values()) - length(reader.ranges.values()))).await;
                self.scanner.report(sink).await;
                reported_at = Instant::now();
            }
        }
        let record_bytes = (self.scanned.bytes / self.scanned.records.max(1)).max(64);
        let round_bytes = if self.scanner.has_decoded() { DECODED_ROUND_BYTES } else { ROUND_BYTES };
        let window_max = i64::try_from(round_bytes / record_bytes / windows.len().max(1) as u64).unwrap_or(1).max(1);
        for (topic_partition, window) in windows {
            let found = found.remove(&topic_partition).unwrap_or_default();
            let partition = self.partitions.get_mut(&topic_partition).expect("the windows are of these partitions");
            if found.len() < keep {
                partition.window = partition.window.saturating_mul(4).min(window_max);
            }
            partition.reached = reached.remove(&topic_partition).or(partition.reached);
            partition.take(window, found, keep, self.is_backward);
        }
        Ok(())
    }
}

impl Partition {
    fn is_drained(&self) -> bool {
        self.candidates.is_empty() && !self.unread.is_empty()
    }

    fn next_window(&self, is_backward: bool) -> Range<i64> {
        let Range { start, end } = self.unread;
        if is_backward { start.max(end - self.window)..end } else { start..end.min(start.saturating_add(self.window)) }
    }

    /// `found` is in offset order. If it is full, matches beyond it may have been dropped, and that part stays unread.
    fn take(&mut self, window: Range<i64>, found: VecDeque<Candidate>, keep: usize, is_backward: bool) {
        let is_full = found.len() >= keep;
        if is_backward {
            self.unread.end = found.front().filter(|_| is_full).map_or(window.start, |oldest| oldest.offset);
            self.candidates = found.into_iter().rev().collect();
        } else {
            self.unread.start = found.back().filter(|_| is_full).map_or(window.end, |newest| newest.offset + 1);
            self.candidates = found;
        }
        if is_full {
            self.reached = self.candidates.back().map(|last| last.timestamp);
        }
    }
}

impl Candidate {
    fn new(record: &ConsumedRecord, line: String) -> Candidate {
        Candidate { offset: record.offset.0, timestamp: record.timestamp.0, line }
    }
}

impl Scanned {
    fn add(&mut self, records: &[ConsumedRecord]) {
        self.records += records.len() as u64;
        for record in records {
            self.bytes += (record.key.as_ref().map_or(0, |key| key.len())
                + record.value.as_ref().map_or(0, |value| value.len())) as u64;
        }
    }
}

fn length<'a>(ranges: impl Iterator<Item = &'a Range<i64>>) -> i64 {
    ranges.map(|range| (range.end - range.start).max(0)).fold(0, i64::saturating_add)
}
