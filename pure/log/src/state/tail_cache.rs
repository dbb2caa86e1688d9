//! The positions of the active segment's newest batches, so that a fetch at the tail needs no disk read.

use std::collections::VecDeque;
use types::Offset;

const BATCHES_MAX: usize = 256;

#[derive(Clone, Copy, Debug)]
struct Batch {
    last: Offset,
    position: u32,
}

#[derive(Debug, Default)]
pub(crate) struct TailCache {
    batches: VecDeque<Batch>,
}

impl TailCache {
    #[inline]
    pub(crate) fn push(&mut self, last: Offset, position: u32) {
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(Batch { last, position });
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
