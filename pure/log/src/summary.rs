//! What a log directory's state file keeps about a log, so that recovery can detect damage.

use crate::{Disk, Log};
use types::Offset;

/// A description of a log's files at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    end: Offset,
}

impl Summary {
    /// Printable ASCII without spaces.
    #[must_use]
    pub fn encode(&self) -> String {
        format!("0:{}", self.end)
    }

    /// `None` if the text is invalid or of an unknown version.
    #[must_use]
    pub fn decode(text: &str) -> Option<Summary> {
        Some(Summary { end: Offset(text.strip_prefix("0:")?.parse().ok()?) })
    }
}

/// What the log directory knows about a log, besides Kafka's checkpoints.
#[derive(Clone, Copy, Debug, Default)]
pub struct Evidence {
    /// Kafka ran on the directory last, and not all of its logs are recovered yet.
    pub is_takeover: bool,
    /// `None` after Kafka or an older release.
    pub summary: Option<Summary>,
    /// The summary and the checkpoints were written at a clean shutdown, after everything was synced. Otherwise
    /// appends, truncations, retention and compaction may have followed.
    pub is_final: bool,
    /// No leader truncates this log, and missing records cannot be fetched again.
    pub is_only_replica: bool,
}

impl<D: Disk> Log<D> {
    /// Reads no file.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary { end: self.end }
    }
}
