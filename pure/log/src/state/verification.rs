//! The progress of the one-time checksum verification after a process crash.

use std::ops::Range;
use types::Offset;

#[derive(Debug, Default)]
pub(crate) enum Verification {
    #[default]
    Done,
    /// The previous run left these offsets unsynced.
    Pending(Range<Offset>),
    /// No segment may be replaced.
    Running,
}

impl Verification {
    pub(crate) fn of(offsets: Range<Offset>) -> Verification {
        if offsets.is_empty() { Verification::Done } else { Verification::Pending(offsets) }
    }

    pub(crate) fn is_pending(&self) -> bool {
        matches!(self, Verification::Pending(_))
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self, Verification::Running)
    }

    /// The offsets to verify, if any are pending.
    pub(crate) fn start(&mut self) -> Option<Range<Offset>> {
        let Verification::Pending(offsets) = self else { return None };
        let offsets = offsets.clone();
        *self = Verification::Running;
        Some(offsets)
    }
}
