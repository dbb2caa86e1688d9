//! The removals that the owner of a log has not logged yet.

use std::fmt;

const ENTRIES_MAX: usize = 64;

/// Records that were removed from a log. Displays as one log line, without the partition's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discard {
    pub(super) line: String,
    pub(super) is_routine: bool,
    pub(super) is_requested: bool,
}

impl Discard {
    /// Whether it is part of normal operation, such as retention, compaction or following the leader's log start offset.
    #[must_use]
    pub fn is_routine(&self) -> bool {
        self.is_routine
    }

    /// Whether DeleteRecords has raised the log start offset.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.is_requested
    }
}

impl fmt::Display for Discard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.line)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    entries: Vec<Discard>,
    omitted: u32,
}

impl Journal {
    /// When it is full, the oldest routine entry makes room, or else the newest, so that the first cause is kept.
    pub(super) fn push(&mut self, discard: Discard) {
        if self.entries.len() == ENTRIES_MAX {
            self.omitted = self.omitted.saturating_add(1);
            match self.entries.iter().position(Discard::is_routine) {
                Some(at) => drop(self.entries.remove(at)),
                None if discard.is_routine => return,
                None => drop(self.entries.pop()),
            }
        }
        self.entries.push(discard);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn take(&mut self) -> Vec<Discard> {
        let Journal { mut entries, omitted } = std::mem::take(self);
        if omitted > 0 {
            let is_routine = entries.iter().any(Discard::is_routine);
            let line = format!("{omitted} more removals are not listed");
            entries.push(Discard { line, is_routine, is_requested: false });
        }
        entries
    }
}
