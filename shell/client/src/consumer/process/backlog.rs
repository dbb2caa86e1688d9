//! One partition's unfinished records: which may start, and which offset is safe to commit.
//!
//! A key has one record ready or running, and its later records wait behind that. With the keys `a a b c` at offsets 0
//! to 3, offsets 0, 2 and 3 run at once. If 2 and 3 finish first, the committed offset stays 0; it becomes 1 after the
//! first `a`, and 4 after the second.
//!
//! A drain finishes every record below the highest that has started, as far as time allows, and starts none above. Then
//! the offset alone covers the handled records, for a next owner that does not read the commit's metadata.

use super::finished::Finished;
use bytes::Bytes;
use client::{ConsumedRecord, Offset};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};

/// The memory that tracking an unfinished record takes.
const TRACKING_BYTES: usize = 160;

/// Records are numbered in the order of their arrival, because a seek or a truncation can repeat offsets.
#[derive(Default)]
pub(super) struct Backlog {
    last_number: u64,
    highest_started: u64,
    /// How many records have each offset.
    unfinished: BTreeMap<Offset, usize>,
    ready: BTreeMap<u64, ConsumedRecord>,
    running_batches: usize,
    /// Has each key with a record that is ready, running or has failed.
    keys: HashMap<Bytes, Key>,
    pub(super) bytes: usize,
}

#[derive(Default)]
struct Key {
    /// The records in the same batch as the key's first.
    followers: usize,
    behind: VecDeque<(u64, ConsumedRecord)>,
}

impl Backlog {
    pub(super) fn push(&mut self, record: &ConsumedRecord) {
        // It would otherwise keep its whole fetch response in memory.
        let record = record.detached();
        self.last_number += 1;
        self.bytes += size_bytes(&record);
        *self.unfinished.entry(record.offset).or_default() += 1;
        if let Some(key) = &record.key {
            if let Some(key) = self.keys.get_mut(key) {
                return key.behind.push_back((self.last_number, record));
            }
            self.keys.insert(key.clone(), Key::default());
        }
        self.ready.insert(self.last_number, record);
    }

    /// Whether a commit's metadata could still name all unfinished records, whichever finish first.
    pub(super) fn fits_metadata(&self, position: impl FnOnce() -> Option<Offset>) -> bool {
        let span = || Some(position()?.minus(self.first_unfinished()?));
        Finished::fits(self.unfinished.len() + 1, || span().unwrap_or(0))
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Whether a ready record precedes one that has started.
    pub(super) fn has_gap(&self) -> bool {
        self.ready.first_key_value().is_some_and(|(number, _)| *number < self.highest_started)
    }

    pub(super) fn is_running(&self) -> bool {
        self.running_batches > 0
    }

    /// Starts the oldest ready records, and those behind them, in the order of their arrival. Returns the number of the
    /// first.
    pub(super) fn start(&mut self, records_max: usize, is_draining: bool) -> Option<(u64, Vec<ConsumedRecord>)> {
        let number_max = if is_draining { self.highest_started } else { u64::MAX };
        let mut batch = Vec::with_capacity(records_max.min(self.unfinished.len()));
        while batch.len() < records_max
            && let Some(first) = self.ready.first_entry().filter(|first| *first.key() <= number_max)
        {
            let (number, record) = first.remove_entry();
            let key = record.key.as_ref().filter(|_| records_max > 1).and_then(|key| self.keys.get_mut(key));
            batch.push((number, record));
            let Some(key) = key else { continue };
            while let Some(next) = key.behind.pop_front_if(|next| batch.len() < records_max && next.0 <= number_max) {
                key.followers += 1;
                batch.push(next);
            }
        }
        batch.sort_unstable_by_key(|(number, _)| *number);
        let (first, last) = (batch.first()?.0, batch.last()?.0);
        self.highest_started = self.highest_started.max(last);
        self.running_batches += 1;
        Some((first, batch.into_iter().map(|(_, record)| record).collect()))
    }

    /// Ends a batch. Its records that are not in `finished` stay unfinished, and block their keys.
    pub(super) fn end(&mut self, finished: &[ConsumedRecord]) {
        self.running_batches -= 1;
        for record in finished {
            self.bytes -= size_bytes(record);
            if let Entry::Occupied(mut count) = self.unfinished.entry(record.offset) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
            record.key.iter().for_each(|key| self.release(key));
        }
    }

    fn release(&mut self, name: &Bytes) {
        let Some(Key { followers, behind }) = self.keys.get_mut(name) else { return };
        if *followers > 0 {
            *followers -= 1;
        } else if let Some((number, next)) = behind.pop_front() {
            behind.shrink_to(if behind.len() * 4 < behind.capacity() { behind.len() * 2 } else { usize::MAX });
            self.ready.insert(number, next);
        } else {
            self.keys.remove(name);
        }
    }

    pub(super) fn first_unfinished(&self) -> Option<Offset> {
        self.unfinished().next()
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = Offset> {
        self.unfinished.keys().copied()
    }
}

pub(crate) fn size_bytes(record: &ConsumedRecord) -> usize {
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
        for (seed, records_max) in (0..600).zip([1, 1, 3, 50].into_iter().cycle()) {
            let (mut rng, mut backlog) = (Rng::new(seed), Backlog::default());
            let (mut unfinished, mut running, mut finished) = (Vec::<ConsumedRecord>::new(), Vec::new(), Vec::new());
            for step in 0.. {
                let is_draining = step >= 200;
                match rng.below(3) {
                    _ if is_draining && !backlog.is_running() && !backlog.has_gap() => break,
                    0 if !is_draining => {
                        let new = record(step, rng.below(5));
                        backlog.push(&new);
                        unfinished.push(new);
                    }
                    1 if let Some((_, batch)) = backlog.start(records_max, is_draining) => {
                        assert!(batch.len() <= records_max && batch.is_sorted_by_key(|it| it.offset), "seed {seed}");
                        for started in batch.iter().filter(|it| it.key.is_some()) {
                            let mut earlier = unfinished.iter().filter(|it| it.offset < started.offset);
                            assert!(earlier.all(|it| it.key != started.key || batch.contains(it)), "seed {seed}");
                        }
                        running.push(batch);
                    }
                    2 if !running.is_empty() => {
                        let at = usize::try_from(rng.below(running.len() as u64)).expect("it is an index");
                        let batch = running.swap_remove(at);
                        backlog.end(&batch);
                        unfinished.retain(|it| !batch.contains(it));
                        finished.extend(batch.iter().map(|it| it.offset));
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
