//! The producers of a partition by id, in sorted chunks that are copied on write.
//!
//! A clone shares its chunks, so a job gets a consistent view of any number of producers at almost no cost to the shard.

use crate::on_demand::Empty;
use crate::producers::{BATCHES_KEPT, BatchMetadata, Producer};
use std::sync::Arc;
use types::ProducerId;

const CHUNK_PRODUCERS_MAX: usize = 128;
/// An entry with its part of the chunk's spare capacity.
const ENTRY_BYTES: usize = size_of::<Entry>() * 9 / 8;
/// The allocation of a producer that has several batches.
const BATCHES_BYTES: usize = BATCHES_KEPT * size_of::<BatchMetadata>() + 8;

type Entry = (ProducerId, Producer);

#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerTable {
    /// Ascending, and none is empty.
    chunks: Vec<Chunk>,
    totals: Totals,
    /// The entries that were copied since `forget_copies`. A clone holds their originals.
    copied: usize,
}

#[derive(Clone, Debug)]
struct Chunk {
    last_id: ProducerId,
    entries: Arc<Vec<Entry>>,
}

/// What would otherwise need a pass over all producers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub producers: usize,
    /// The entries of a snapshot: one for each retained batch, and one for a producer without any.
    pub entries: usize,
    with_several_batches: usize,
    pub with_ended_transaction: usize,
}

impl Totals {
    fn apply(&mut self, producer: &Producer, operation: impl Fn(usize, usize) -> usize) {
        let batches = producer.batches.len();
        self.producers = operation(self.producers, 1);
        self.entries = operation(self.entries, batches.max(1));
        self.with_several_batches = operation(self.with_several_batches, usize::from(batches > 1));
        self.with_ended_transaction =
            operation(self.with_ended_transaction, usize::from(producer.coordinator_epoch >= 0));
    }

    fn add(&mut self, producer: &Producer) {
        self.apply(producer, usize::wrapping_add);
    }

    fn subtract(&mut self, producer: &Producer) {
        self.apply(producer, usize::wrapping_sub);
    }
}

impl Empty for ProducerTable {
    fn empty() -> &'static ProducerTable {
        const TOTALS: Totals = Totals { producers: 0, entries: 0, with_several_batches: 0, with_ended_transaction: 0 };
        static EMPTY: ProducerTable = ProducerTable { chunks: Vec::new(), totals: TOTALS, copied: 0 };
        &EMPTY
    }
}

impl ProducerTable {
    pub(crate) fn totals(&self) -> Totals {
        self.totals
    }

    /// Including what a clone keeps alive.
    pub(crate) fn memory_bytes(&self) -> usize {
        let Totals { producers, with_several_batches, .. } = self.totals;
        let own = producers * ENTRY_BYTES + with_several_batches * BATCHES_BYTES;
        if self.copied == 0 { own } else { own + own / producers.max(1) * self.copied }
    }

    /// Call it when the earlier clones are dropped.
    pub(crate) fn forget_copies(&mut self) {
        self.copied = 0;
    }

    /// In ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter()).map(|(id, producer)| (*id, producer))
    }

    pub(crate) fn get(&self, id: ProducerId) -> Option<&Producer> {
        let (chunk, at) = self.find(id);
        at.ok().map(|at| &self.chunks[chunk].entries[at].1)
    }

    /// Changes a producer. An unknown one is inserted as `new` first.
    pub(crate) fn update<T>(
        &mut self,
        id: ProducerId,
        new: impl FnOnce() -> Producer,
        change: impl FnOnce(&mut Producer) -> T,
    ) -> T {
        let (chunk, at) = match self.find(id) {
            (chunk, Ok(at)) => (chunk, at),
            (chunk, Err(at)) => self.insert(chunk, at, (id, new())),
        };
        let producer = &mut self.chunks[chunk].unshare(&mut self.copied)[at].1;
        self.totals.subtract(producer);
        let result = change(producer);
        self.totals.add(producer);
        result
    }

    /// Removes the matching producers from up to `chunks_max` chunks, beginning with that of `from`. Returns where to continue.
    pub(crate) fn remove_where(
        &mut self,
        from: ProducerId,
        chunks_max: usize,
        matches: impl Fn(&Producer) -> bool,
    ) -> Option<ProducerId> {
        let first = self.chunks.partition_point(|chunk| chunk.last_id < from);
        let end = first.saturating_add(chunks_max).min(self.chunks.len());
        let next = self.chunks.get(end).map(|chunk| chunk.entries[0].0);
        let mut kept: Vec<Chunk> = Vec::new();
        for mut chunk in self.chunks.drain(first..end) {
            if chunk.entries.iter().any(|(_, producer)| matches(producer)) {
                let removed = chunk.entries.iter().filter(|(_, producer)| matches(producer));
                removed.for_each(|(_, producer)| self.totals.subtract(producer));
                let rest = Vec::from_iter(chunk.entries.iter().filter(|(_, producer)| !matches(producer)).cloned());
                let Some(rest) = Chunk::of(rest) else { continue };
                chunk = rest;
            }
            match kept.last_mut().filter(|last| last.entries.len() + chunk.entries.len() <= CHUNK_PRODUCERS_MAX) {
                Some(last) => {
                    *last = Chunk::of([&last.entries[..], &chunk.entries].concat()).expect("neither is empty")
                }
                None => kept.push(chunk),
            }
        }
        self.chunks.splice(first..first, kept);
        next
    }

    /// The chunk of a producer, and its position there, or where it belongs.
    fn find(&self, id: ProducerId) -> (usize, Result<usize, usize>) {
        let chunk = self.chunks.partition_point(|chunk| chunk.last_id < id).min(self.chunks.len().saturating_sub(1));
        (chunk, self.chunks.get(chunk).map_or(Err(0), |it| it.entries.binary_search_by_key(&id, |(id, _)| *id)))
    }

    /// Returns the chunk and the position of the new entry.
    fn insert(&mut self, chunk: usize, at: usize, entry: Entry) -> (usize, usize) {
        self.totals.add(&entry.1);
        // Ids mostly ascend, and splitting the last chunk would leave all of them half empty.
        if self.chunks.is_empty() || at == CHUNK_PRODUCERS_MAX {
            self.chunks.extend(Chunk::of(vec![entry]));
            return (self.chunks.len() - 1, 0);
        }
        let (mut chunk, mut at, half) = (chunk, at, CHUNK_PRODUCERS_MAX / 2);
        if self.chunks[chunk].entries.len() == CHUNK_PRODUCERS_MAX {
            let mut lower = std::mem::take(self.chunks[chunk].unshare(&mut self.copied));
            let upper = lower.split_off(half);
            self.chunks.splice(chunk..=chunk, [lower, upper].into_iter().filter_map(Chunk::of));
            if at >= half {
                (chunk, at) = (chunk + 1, at - half);
            }
        }
        let target = &mut self.chunks[chunk];
        target.last_id = target.last_id.max(entry.0);
        let entries = target.unshare(&mut self.copied);
        if entries.len() == entries.capacity() {
            entries.reserve_exact((entries.len() / 8 + 1).min(CHUNK_PRODUCERS_MAX - entries.len()));
        }
        entries.insert(at, entry);
        (chunk, at)
    }
}

impl Chunk {
    fn of(mut entries: Vec<Entry>) -> Option<Chunk> {
        entries.shrink_to_fit();
        Some(Chunk { last_id: entries.last()?.0, entries: Arc::new(entries) })
    }

    fn unshare(&mut self, copied: &mut usize) -> &mut Vec<Entry> {
        if Arc::strong_count(&self.entries) > 1 {
            *copied += self.entries.len();
        }
        Arc::make_mut(&mut self.entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use types::{ProducerEpoch, Rng, Timestamp};

    fn set(table: &mut ProducerTable, id: i64, time: i64) {
        table.update(ProducerId(id), || Producer::new(ProducerEpoch(0)), |it| it.last_timestamp = Timestamp(time));
    }

    fn times(table: &ProducerTable) -> Vec<(i64, i64)> {
        table.iter().map(|(id, producer)| (id.0, producer.last_timestamp.0)).collect()
    }

    #[test]
    fn it_behaves_like_a_map_and_its_clones_never_change() {
        let mut rng = Rng::new(1);
        let mut below = |end: u64| i64::try_from(rng.next_u64() % end).expect("it is small");
        let (mut table, mut model) = (ProducerTable::default(), BTreeMap::new());
        for round in 0..20 {
            let (clone, before) = (table.clone(), times(&table));
            for step in 0..600 {
                let (id, time) = (if round % 3 == 0 { round * 600 + step } else { below(12_000) }, below(100));
                set(&mut table, id, time);
                model.insert(id, time);
            }
            let (oldest, mut from) = (below(if round % 5 == 4 { 100 } else { 10 }), Some(ProducerId(0)));
            while let Some(id) = from {
                from = table.remove_where(id, 3, |producer| producer.last_timestamp.0 < oldest);
            }
            model.retain(|_, time| *time >= oldest);
            assert_eq!((times(&table), times(&clone)), (Vec::from_iter(model.clone()), before));
            assert_eq!(table.totals().producers, model.len());
            assert!((0..12_000).all(|id| table.get(ProducerId(id)).is_some() == model.contains_key(&id)));
            let slots: usize = table.chunks.iter().map(|chunk| chunk.entries.capacity()).sum();
            assert!(slots * size_of::<Entry>() <= table.memory_bytes() + size_of::<Entry>(), "{slots}");
        }
    }

    #[test]
    fn a_producer_takes_81_bytes_and_a_change_copies_one_chunk() {
        let mut table = ProducerTable::default();
        (0..10_000).for_each(|id| set(&mut table, id, 0));
        assert!(table.memory_bytes() <= 10_000 * 81);
        let _clone = table.clone();
        (0..2).for_each(|id| set(&mut table, id, 1));
        assert_eq!(table.copied, CHUNK_PRODUCERS_MAX);
    }
}
