//! The removal of records.

use crate::{Disk, Log};
use std::fmt;

/// Records that were removed from a log. Displays as one log line, without the partition's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discard {
    line: String,
    is_routine: bool,
}

impl Discard {
    /// Whether retention, compaction or the leader's log start offset caused it.
    #[must_use]
    pub fn is_routine(&self) -> bool {
        self.is_routine
    }
}

impl fmt::Display for Discard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.line)
    }
}

impl<D: Disk> Log<D> {
    /// The discards since the last call, oldest first.
    pub fn take_discards(&mut self) -> Vec<Discard> {
        std::mem::take(&mut self.discards)
    }

    #[must_use]
    pub fn has_discards(&self) -> bool {
        !self.discards.is_empty()
    }

    /// Suspends retention and compaction until `until`, which replaces any earlier value.
    pub fn pause_retention_until(&mut self, until: types::Instant) {
        self.clean_after = until;
    }
}
