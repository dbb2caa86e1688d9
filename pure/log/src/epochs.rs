//! The leader epoch cache (the start offset of each epoch) and its `leader-epoch-checkpoint` file.

use crate::digest::add_to_digest;
use record::Header;
use std::fmt::Write;
use std::ops::Range;
use types::{LeaderEpoch, Offset};

/// Epochs in ascending order with the offset of their first record, both strictly rising.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs {
    entries: Vec<(LeaderEpoch, Offset)>,
    /// During recovery, the checkpointed entries that still need confirmation from the batches.
    unconfirmed: Vec<(LeaderEpoch, Offset)>,
}

impl Epochs {
    pub(crate) fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    /// Records that `epoch` starts at `start`. Returns whether the cache changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch < LeaderEpoch(0) || self.latest().is_some_and(|latest| latest >= epoch) {
            return false;
        }
        // An epoch without records is replaced by one that starts at the same offset.
        while self.entries.last().is_some_and(|(_, known)| *known >= start) {
            self.entries.pop();
        }
        self.entries.push((epoch, start));
        true
    }

    /// Records the epoch of a batch at `base`, whose predecessor ended at `after`. Compaction may have removed the
    /// epoch's first batches, so it starts at `base` at the latest: at its unconfirmed entry if there is one, otherwise
    /// at `after`. Too late a start would let a stale follower keep uncommitted records; too early a start only makes
    /// it fetch some again. Confirming an entry also confirms the earlier epochs checkpointed with it, even if none of
    /// their records remain.
    pub(crate) fn observe(&mut self, epoch: LeaderEpoch, after: Offset, base: Offset) -> bool {
        let after = after.min(base);
        let fits = |(known, start): &&(LeaderEpoch, Offset)| *known <= epoch && (after..=base).contains(start);
        let confirmed: Vec<_> = self.unconfirmed.iter().filter(fits).copied().collect();
        match confirmed.last() {
            Some((known, _)) if *known == epoch => {
                confirmed.into_iter().fold(false, |changed, (known, start)| self.assign(known, start) || changed)
            }
            Some(_) | None => self.assign(epoch, after),
        }
    }

    /// Marks the entries from `end` on as unconfirmed, because the log may have been truncated since the checkpoint.
    pub(crate) fn mark_unconfirmed(&mut self, end: Offset) {
        self.unconfirmed = self.entries.split_off(self.entries.partition_point(|(_, start)| *start < end));
    }

    pub(crate) fn drop_unconfirmed(&mut self) {
        self.unconfirmed = Vec::new();
    }

    /// The largest epoch at or below `requested` and its end offset, as in an OffsetForLeaderEpoch response. `end` is
    /// the log end offset.
    pub(crate) fn end_offset(&self, requested: LeaderEpoch, end: Offset) -> Option<(LeaderEpoch, Offset)> {
        if requested < LeaderEpoch(0) {
            return None;
        }
        if self.latest() == Some(requested) {
            return Some((requested, end));
        }
        let next = self.entries.partition_point(|(epoch, _)| *epoch <= requested);
        let (_, next_start) = self.entries.get(next)?;
        // An epoch older than all known ones ended where the oldest known one starts.
        let epoch = next.checked_sub(1).map_or(requested, |at| self.entries[at].0);
        Some((epoch, *next_start))
    }

    /// The epoch of the record at `offset`.
    pub(crate) fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = self.entries.partition_point(|(_, start)| *start <= offset);
        above.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// Whether the record at `offset` has another epoch than `epoch`. A batch for which that holds is damaged, unless it also
    /// holds for a neighbor with the same epoch.
    pub(crate) fn contradicts(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        self.at(offset).is_some_and(|expected| expected != epoch)
    }

    /// See [`KnownEpochs::check`], for epochs that are known from `from` on.
    pub(crate) fn check_known(&self, from: Offset, header: &Header) -> Result<(), String> {
        let Header { base_offset, leader_epoch, .. } = *header;
        match base_offset >= from && self.contradicts(base_offset, leader_epoch) {
            true => Err(unexpected_epoch(base_offset, leader_epoch)),
            false => Ok(()),
        }
    }

    /// Takes in a verified batch that fills a hole. `observe` may have started an epoch too early within a gap, and damage
    /// can have moved its start either way. Returns whether the cache changed.
    pub(crate) fn correct(&mut self, header: &Header) -> bool {
        let (epoch, base, next) = (header.leader_epoch, header.base_offset, header.next_offset());
        let is_wrong = self.contradicts(base, epoch);
        if is_wrong {
            let (earlier, later) = self.entries.split_at(self.entries.partition_point(|(known, _)| *known <= epoch));
            let earlier = earlier.iter().copied().filter(|(_, start)| *start <= base);
            let later = later.iter().map(|(known, start)| (*known, next.max(*start)));
            *self = Epochs::from_entries(earlier.chain([(epoch, base)]).chain(later));
        }
        is_wrong
    }

    /// Removes the epochs that start at or after `end`. Returns whether there were any.
    pub(crate) fn truncate_end(&mut self, end: Offset) -> bool {
        let kept = self.entries.partition_point(|(_, start)| *start < end);
        let changed = kept < self.entries.len();
        self.entries.truncate(kept);
        changed
    }

    /// Removes the epochs that ended at or before `start`. Returns whether there were any.
    pub(crate) fn truncate_start(&mut self, start: Offset) -> bool {
        let removed = self.entries.partition_point(|(_, known)| *known <= start).saturating_sub(1);
        self.entries.drain(..removed).len() > 0
    }

    /// Whether `truncate_start` would remove an epoch.
    pub(crate) fn has_ended_before(&self, start: Offset) -> bool {
        self.entries.get(1).is_some_and(|(_, known)| *known <= start)
    }

    /// A digest of the epoch at each of `offsets`.
    pub(crate) fn digest(&self, offsets: Range<Offset>) -> u32 {
        let first = self.at(offsets.start).filter(|_| !offsets.is_empty()).map(|epoch| (epoch, offsets.start));
        let later = self.entries.iter().copied().filter(|(_, start)| *start > offsets.start && *start < offsets.end);
        first
            .into_iter()
            .chain(later)
            .fold(0, |digest, (epoch, start)| add_to_digest(digest, &[epoch.0.into(), start.0]))
    }

    pub(crate) fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    pub(crate) fn from_entries(entries: impl IntoIterator<Item = (LeaderEpoch, Offset)>) -> Epochs {
        let mut epochs = Epochs::default();
        for (epoch, start) in entries {
            epochs.assign(epoch, start);
        }
        epochs
    }

    /// The entries that `other` lacks.
    pub(crate) fn without(&self, other: &Epochs) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.entries.iter().copied().filter(|entry| other.entries.binary_search(entry).is_err())
    }

    /// With the epochs of batches that fill a hole among those that these epochs were taken from.
    pub(crate) fn including(&self, batches: &[Header]) -> Epochs {
        let mut entries = Vec::from_iter(batches.iter().map(|it| (it.leader_epoch, it.base_offset)));
        entries.extend(&self.entries);
        entries.sort_by_key(|(_, start)| *start);
        Epochs::from_entries(entries)
    }

    pub(crate) fn clear(&mut self) {
        self.entries.clear();
    }

    /// The checkpoint's text: a version, a count, and a line for each epoch.
    pub(crate) fn encode(&self) -> Vec<u8> {
        crate::checkpoint::encode(self.entries.iter(), |text, (epoch, start)| writeln!(text, "{epoch} {start}"))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Epochs> {
        let mut epochs = Epochs::default();
        for line in crate::checkpoint::decode(bytes)? {
            let (epoch, start) = line.split_once(' ')?;
            epochs.assign(LeaderEpoch(epoch.parse().ok()?), Offset(start.parse().ok()?));
        }
        Some(epochs)
    }
}

/// The leader epochs that a log's batches are known to have, for a job that reads them.
#[derive(Clone, Debug, Default)]
pub struct KnownEpochs {
    pub(crate) all: Epochs,
    /// Elsewhere, the checkpoint may be what is wrong.
    pub(crate) offsets: Range<Offset>,
}

impl KnownEpochs {
    /// Fails for a batch with another epoch, even if its neighbors share that. A lost write can bring back truncated batches.
    pub(crate) fn check(&self, header: &Header) -> Result<(), String> {
        if header.base_offset < self.offsets.end { self.all.check_known(self.offsets.start, header) } else { Ok(()) }
    }
}

pub(crate) fn unexpected_epoch(offset: Offset, epoch: LeaderEpoch) -> String {
    format!("the batch at offset {offset} has the unexpected leader epoch {epoch}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> Epochs {
        let mut out = Epochs::default();
        for (epoch, start) in entries {
            out.assign(LeaderEpoch(*epoch), Offset(*start));
        }
        out
    }

    #[test]
    fn end_offsets_of_past_and_future_epochs() {
        let known = epochs(&[(2, 0), (4, 10), (7, 25)]);
        let lookup = |epoch| known.end_offset(LeaderEpoch(epoch), Offset(40)).map(|(epoch, end)| (epoch.0, end.0));
        assert_eq!(lookup(-1), None);
        assert_eq!(lookup(1), Some((1, 0)));
        assert_eq!(lookup(2), Some((2, 10)));
        assert_eq!(lookup(3), Some((2, 10)));
        assert_eq!(lookup(6), Some((4, 25)));
        assert_eq!(lookup(7), Some((7, 40)));
        assert_eq!(lookup(8), None);
        assert_eq!(Epochs::default().end_offset(LeaderEpoch(0), Offset(9)), None);
    }

    #[test]
    fn the_checkpoint_uses_kafkas_format() {
        let known = epochs(&[(2, 0), (4, 10)]);
        assert_eq!(known.encode(), b"0\n2\n2 0\n4 10\n");
        assert_eq!(Epochs::decode(b"0\n2\n2 0\n4 10\n"), Some(known));
        assert_eq!(Epochs::decode(b"0\n2\n2 0\n"), None);
        assert_eq!(Epochs::decode(b"1\n0\n"), None);
    }

    #[test]
    fn truncation_keeps_the_epoch_that_spans_the_cut() {
        let mut known = epochs(&[(2, 0), (4, 10), (7, 25)]);
        assert!(known.truncate_start(Offset(12)));
        assert_eq!(known, epochs(&[(4, 10), (7, 25)]));
        assert!(known.truncate_end(Offset(25)));
        assert_eq!(known, epochs(&[(4, 10)]));
        assert!(!known.truncate_start(Offset(12)));
        assert_eq!(known.at(Offset(13)), Some(LeaderEpoch(4)));
        assert_eq!(known.at(Offset(3)), None);
    }

    #[test]
    fn an_epoch_without_records_is_replaced() {
        assert_eq!(epochs(&[(1, 5), (2, 5)]), epochs(&[(2, 5)]));
        assert_eq!(epochs(&[(3, 5), (2, 9)]), epochs(&[(3, 5)]));
    }
}
