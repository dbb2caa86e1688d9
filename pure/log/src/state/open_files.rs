//! Decides when a log's files are closed: the sealed segments beyond a few, and all of them when the log is idle.

use std::collections::VecDeque;
use types::{Instant, Offset};

/// The maximum number of sealed segments with an open file.
const SEALED_MAX: usize = 4;
/// Files are closed after being unused for this long.
const IDLE_MS: u64 = 60_000;

#[derive(Debug)]
pub(crate) struct OpenFiles {
    /// Sealed segments whose file is open, by base offset, in the order of opening.
    sealed: VecDeque<Offset>,
    used_at: Instant,
    /// The log end offset at the last tick.
    ticked_end: Offset,
    /// The files are to be closed as soon as the log is fully synced.
    is_closing: bool,
}

impl OpenFiles {
    pub(crate) fn new(now: Instant) -> OpenFiles {
        OpenFiles { sealed: VecDeque::new(), used_at: now, ticked_end: Offset::ZERO, is_closing: false }
    }

    /// The time of the last append or read.
    pub(crate) fn used_at(&self) -> Instant {
        self.used_at
    }

    pub(crate) fn idle_at(&self) -> Instant {
        self.used_at.plus_ms(IDLE_MS)
    }

    pub(crate) fn touch(&mut self, now: Instant) {
        (self.used_at, self.is_closing) = (now, false);
    }

    /// Whether the log end offset has changed since the last tick.
    pub(crate) fn has_grown(&self, end: Offset) -> bool {
        end != self.ticked_end
    }

    pub(crate) fn tick(&mut self, now: Instant, end: Offset) {
        if self.has_grown(end) {
            (self.ticked_end, self.used_at) = (end, now);
        }
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_closing
    }

    pub(crate) fn close_after_sync(&mut self) {
        self.is_closing = true;
    }

    pub(crate) fn all_closed(&mut self) {
        (self.sealed, self.is_closing) = (VecDeque::new(), false);
    }

    /// Tracks a sealed segment's open file. Above the limit, returns the oldest one that `may_close`.
    pub(crate) fn opened(&mut self, base: Offset, may_close: impl Fn(Offset) -> bool) -> Option<Offset> {
        self.sealed.push_back(base);
        if self.sealed.len() <= SEALED_MAX {
            return None;
        }
        let at = self.sealed.iter().position(|base| may_close(*base))?;
        self.sealed.remove(at)
    }

    pub(crate) fn forget(&mut self, bases: &[Offset]) {
        self.sealed.retain(|base| !bases.contains(base));
    }

    pub(crate) fn forget_all(&mut self) {
        self.sealed.clear();
    }
}
