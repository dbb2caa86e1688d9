//! One partition's unfinished records: which may start, and which offset is safe to commit.
//!
//! A key has one record ready or running, and its later records wait behind that. With the keys `a a b c` at offsets 0
//! to 3, offsets 0, 2 and 3 run at once. If 2 and 3 finish first, the committed offset stays 0; it becomes 1 after the
//! first `a`, and 4 after the second.
//!
//! A drain therefore finishes every record below the highest that has started, and starts none above. Then the commit
//! covers exactly the handled records, and the partition's next owner repeats none.

use bytes::Bytes;
use client::{ConsumedRecord, Offset};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

/// The memory that tracking an unfinished record takes.
const TRACKING_BYTES: usize = 160;

/// Records are numbered in the order of their arrival, because a seek or a truncation can repeat offsets.
#[derive(Default)]
pub(super) struct Backlog {
    last_number: u64,
    highest_started: u64,
    unfinished: BTreeSet<(Offset, u64)>,
    ready: BTreeMap<u64, ConsumedRecord>,
    running: HashMap<u64, ConsumedRecord>,
    /// Has each key with a record that is ready, running or has failed.
    behind: HashMap<Bytes, VecDeque<(u64, ConsumedRecord)>>,
    pub(super) bytes: usize,
}

impl Backlog {
    pub(super) fn push(&mut self, record: &ConsumedRecord) {
        // It would otherwise keep its whole fetch response in memory.
        let record = record.detached();
        self.last_number += 1;
        self.bytes += size_bytes(&record);
        self.unfinished.insert((record.offset, self.last_number));
        if let Some(key) = &record.key {
            if let Some(behind) = self.behind.get_mut(key) {
                return behind.push_back((self.last_number, record));
            }
            self.behind.insert(key.clone(), VecDeque::new());
        }
        self.ready.insert(self.last_number, record);
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Whether a ready record precedes one that has started.
    pub(super) fn has_gap(&self) -> bool {
        self.ready.first_key_value().is_some_and(|(number, _)| *number < self.highest_started)
    }

    pub(super) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Starts the oldest ready record.
    pub(super) fn start(&mut self) -> Option<(u64, ConsumedRecord)> {
        let (number, record) = self.ready.pop_first()?;
        self.highest_started = self.highest_started.max(number);
        self.running.insert(number, record.clone());
        Some((number, record))
    }

    pub(super) fn finish(&mut self, number: u64) {
        let Some(record) = self.running.remove(&number) else { return };
        self.bytes -= size_bytes(&record);
        self.unfinished.remove(&(record.offset, number));
        let Some(key) = record.key else { return };
        let Some(behind) = self.behind.get_mut(&key) else { return };
        match behind.pop_front() {
            Some((number, next)) => {
                behind.shrink_to(if behind.len() * 4 < behind.capacity() { behind.len() * 2 } else { usize::MAX });
                self.ready.insert(number, next);
            }
            None => drop(self.behind.remove(&key)),
        }
    }

    /// The record stays unfinished, and blocks its key.
    pub(super) fn fail(&mut self, number: u64) {
        self.running.remove(&number);
    }

    pub(super) fn first_unfinished(&self) -> Option<Offset> {
        self.unfinished.first().map(|(offset, _)| *offset)
    }
}

fn size_bytes(record: &ConsumedRecord) -> usize {
    record.size_bytes() + TRACKING_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{LeaderEpoch, Timestamp, TimestampType};
    use types::Rng;

    fn record(offset: i64, key: u64) -> ConsumedRecord {
        ConsumedRecord {
            offset: Offset(offset),
            timestamp: Timestamp(0),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch::NONE,
            key: (key > 0).then(|| key.to_string().into()),
            value: None,
            headers: Vec::new(),
        }
    }

    #[test]
    fn keys_stay_in_order_and_a_drain_leaves_no_gap() {
        for seed in 0..300 {
            let (mut rng, mut backlog) = (Rng::new(seed), Backlog::default());
            let (mut unfinished, mut running, mut finished) = (Vec::new(), Vec::new(), Vec::new());
            for step in 0.. {
                let is_draining = step >= 200;
                match rng.below(3) {
                    _ if is_draining && !backlog.is_running() && !backlog.has_gap() => break,
                    0 if !is_draining => {
                        let new = record(step, rng.below(5));
                        backlog.push(&new);
                        unfinished.push(new);
                    }
                    1 if (!is_draining || backlog.has_gap())
                        && let Some((number, started)) = backlog.start() =>
                    {
                        let first = unfinished.iter().find(|it| it.key == started.key);
                        assert!(started.key.is_none() || first == Some(&started), "seed {seed}");
                        running.push((number, started.offset));
                    }
                    2 if !running.is_empty() => {
                        let at = usize::try_from(rng.below(running.len() as u64)).expect("it is an index");
                        let (number, offset) = running.swap_remove(at);
                        backlog.finish(number);
                        unfinished.retain(|it| it.offset != offset);
                        finished.push(offset);
                    }
                    _ => {}
                }
                assert_eq!(backlog.first_unfinished(), unfinished.first().map(|it| it.offset), "seed {seed}");
                assert_eq!(backlog.bytes, unfinished.iter().map(size_bytes).sum::<usize>(), "seed {seed}");
            }
            let committed = backlog.first_unfinished().unwrap_or(Offset(i64::MAX));
            assert!(finished.iter().all(|offset| *offset < committed), "seed {seed}");
        }
    }
}
