//! The positions of the active segment's newest batches, so that a fetch at the tail needs no disk read.

use std::collections::VecDeque;
use types::{Instant, Offset};

const BATCHES_MAX: usize = 256;
/// A batch counts as just written for up to twice this long.
const RECENT_MS: u64 = 10;

#[derive(Clone, Copy, Debug)]
struct Batch {
    last: Offset,
    position: u32,
}

#[derive(Debug, Default)]
pub(crate) struct TailCache {
    batches: VecDeque<Batch>,
    /// The batches from this offset on were written since then.
    recent: Option<(Offset, Instant)>,
}

impl TailCache {
    #[inline]
    pub(crate) fn push(&mut self, last: Offset, position: u32) {
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(Batch { last, position });
    }

    #[inline]
    pub(crate) fn note_write(&mut self, now: Instant, offset: Offset) {
        if self.recent.is_none_or(|(_, since)| now.ms_since(since) >= RECENT_MS) {
            self.recent = Some((offset, now));
        }
    }

    /// Whether the batch at `offset` has just been written, so that it is read from memory and not from the disk.
    #[inline]
    pub(crate) fn is_recent(&self, now: Instant, offset: Offset) -> bool {
        self.recent.is_some_and(|(first, since)| first <= offset && now.ms_since(since) < 2 * RECENT_MS)
    }

    pub(crate) fn clear(&mut self) {
        self.batches.clear();
    }

    /// The position of the first batch that ends at or after `offset`, and where it ends.
    #[inline]
    pub(crate) fn locate(&self, offset: Offset, segment_bytes: u32) -> Option<(u32, u32)> {
        let at = self.batches.partition_point(|batch| batch.last < offset);
        // An earlier batch that is not cached may also match.
        if at == 0 && self.batches.front()?.position > 0 {
            return None;
        }
        let position = self.batches.get(at)?.position;
        Some((position, self.batches.get(at + 1).map_or(segment_bytes, |next| next.position)))
    }

    /// Whether every batch from `position` on is cached.
    #[inline]
    pub(crate) fn covers(&self, position: u32) -> bool {
        self.batches.front().is_some_and(|first| first.position <= position)
    }

    /// The position of the last batch that begins at or before `position`.
    #[inline]
    pub(crate) fn floor(&self, position: u32) -> Option<u32> {
        let after = self.batches.partition_point(|batch| batch.position <= position);
        after.checked_sub(1).map(|at| self.batches[at].position)
    }
}
