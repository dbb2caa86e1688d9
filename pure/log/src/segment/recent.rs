//! Which bytes of a segment may be sent without verification: those that this process has written recently.
//!
//! That bytes are in the page cache proves nothing, because readahead or another process may have loaded them from the disk. So
//! bytes that were written before the log was opened are never recent, and once a page is found missing, no earlier write is.
//! The age limit covers the evictions that go unnoticed.

use crate::disk::DiskFile;
use crate::disk::dyn_disk::DynFile;
use types::Instant;

/// A write is assumed to be in the page cache, without a system call, for one to two times this long.
const NEW_MS: u64 = 50;
/// A write that is in the page cache needs no verification for one to two times this long.
const RECENT_MS: u64 = 300_000;

#[derive(Debug, Default)]
pub(crate) struct RecentWrites {
    new: Window<NEW_MS>,
    recent: Window<RECENT_MS>,
}

impl RecentWrites {
    /// Call it before an append at `position`.
    #[inline]
    pub(crate) fn note(&mut self, now: Instant, file: &DynFile, position: u32) {
        // The append loads the last page again if that was evicted during a pause.
        if position > 0 && !self.is_new(now, position) {
            self.probe(file, position - 1, position);
        }
        self.new.note(now, position);
        self.recent.note(now, position);
    }

    /// Whether the bytes from `position` on have just been written.
    #[inline]
    pub(crate) fn is_new(&self, now: Instant, position: u32) -> bool {
        self.new.covers(now, position)
    }

    /// Whether the bytes from `position` on need no verification, provided that they are in the page cache.
    #[inline]
    pub(crate) fn covers(&self, now: Instant, position: u32) -> bool {
        self.recent.covers(now, position) || self.is_new(now, position)
    }

    /// Call it before reading at `position` of a segment of `bytes`, because that read would hide an eviction.
    pub(crate) fn probe(&mut self, file: &DynFile, position: u32, bytes: u32) {
        let first = self.recent.first().max(position);
        if first < bytes && !file.is_cached(first.into(), 1) {
            self.note_eviction(file, bytes);
        }
    }

    /// New writes are kept, so that a reader of old records costs the readers of the tail no job.
    pub(crate) fn note_eviction(&mut self, file: &DynFile, bytes: u32) {
        self.recent.forget_below(bytes);
        if file.is_in_doubt() {
            self.new.forget_below(bytes);
        }
    }
}

/// The position and the time of the first write in each of the last two periods, the older first.
#[derive(Debug)]
struct Window<const PERIOD_MS: u64> {
    positions: [u32; 2],
    times: [Instant; 2],
}

const NO_WRITE: u32 = u32::MAX;

impl<const PERIOD_MS: u64> Default for Window<PERIOD_MS> {
    fn default() -> Self {
        Window { positions: [NO_WRITE; 2], times: [Instant(0); 2] }
    }
}

impl<const PERIOD_MS: u64> Window<PERIOD_MS> {
    fn note(&mut self, now: Instant, position: u32) {
        // The position is lower for the first write, and after a truncation.
        if position < self.positions[1] || now.ms_since(self.times[1]) >= PERIOD_MS {
            (self.positions, self.times) = ([self.positions[1], position], [self.times[1], now]);
        }
    }

    fn covers(&self, now: Instant, position: u32) -> bool {
        (0..2).any(|at| self.positions[at] <= position && now.ms_since(self.times[at]) < 2 * PERIOD_MS)
    }

    fn first(&self) -> u32 {
        self.positions[0].min(self.positions[1])
    }

    fn forget_below(&mut self, position: u32) {
        self.positions = self.positions.map(|first| first.max(position));
    }
}
