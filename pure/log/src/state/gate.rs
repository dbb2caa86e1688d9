//! What restricts the removal of records, and what removals have left behind: log lines and quarantined files.

use std::fmt;
use types::{Instant, LeaderEpoch, Offset};

const DISCARDS_MAX: usize = 64;
/// The limits per partition. The latest removal alone may exceed them.
const QUARANTINE_BYTES_MAX: u64 = 1 << 30;
const QUARANTINE_FILES_MAX: usize = 16;

types::with_defaults! {
    /// What restricts a log's removals, and what they have left behind.
    #[derive(Debug)]
    pub(crate) struct Gate {
        pub paused_until: Instant = Instant(0),
        pub unclean_epoch: LeaderEpoch = LeaderEpoch::NONE,
        /// See `Log::set_checkpointed_start`.
        pub checkpointed_start: Option<Offset> = None,
        pub peers: Peers = Peers::default(),
        pub discards: Discards = Discards::default(),
        pub quarantine: Quarantine = Quarantine::default(),
    }
}

/// What the other replicas of the partition mean for retention, compaction and the epoch history.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Peers {
    pub is_replicated: bool,
    /// Only the leader's clock expires records. Otherwise a follower with a wrong clock would delete them, and then lead.
    pub has_other_leader: bool,
    /// A replica that is out of sync may have a key or an aborted record, and still lack its tombstone or marker.
    pub is_any_behind: bool,
}

impl Gate {
    /// Continues the restrictions and the unreported discards of a log that this one replaces.
    pub(crate) fn inherit(&mut self, original: &Gate) {
        (self.paused_until, self.unclean_epoch) = (original.paused_until, original.unclean_epoch);
        self.checkpointed_start = original.checkpointed_start;
        (self.peers, self.discards) = (original.peers, original.discards.clone());
    }
}

/// Records that were removed from a log. Displays as one log line, without the partition's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discard {
    pub(crate) line: String,
    pub(crate) is_routine: bool,
    pub(crate) is_requested: bool,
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
pub(crate) struct Discards {
    entries: Vec<Discard>,
    omitted: u32,
}

impl Discards {
    /// When it is full, the oldest routine entry makes room, or else the newest, so that the first cause is kept.
    pub(crate) fn push(&mut self, discard: Discard) {
        if self.entries.len() == DISCARDS_MAX {
            self.omitted = self.omitted.saturating_add(1);
            match self.entries.iter().position(Discard::is_routine) {
                Some(at) => drop(self.entries.remove(at)),
                None if discard.is_routine => return,
                None => drop(self.entries.pop()),
            }
        }
        self.entries.push(discard);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn take(&mut self) -> Vec<Discard> {
        let Discards { mut entries, omitted } = std::mem::take(self);
        if omitted > 0 {
            let is_routine = entries.iter().any(Discard::is_routine);
            let line = format!("{omitted} more removals are not listed");
            entries.push(Discard { line, is_routine, is_requested: false });
        }
        entries
    }
}

#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    /// The name and size of each file, oldest first.
    pub files: Vec<(String, u64)>,
    /// How many of the newest files belong to the removal in progress.
    pub latest: usize,
    pub space_checked_at: Instant,
}

impl Quarantine {
    pub(crate) fn add(&mut self, name: String, bytes: u64) {
        self.files.push((name, bytes));
        self.latest += 1;
    }

    pub(crate) fn has_excess(&self) -> bool {
        let bytes: u64 = self.files.iter().map(|(_, bytes)| bytes).sum();
        self.files.len() > self.latest && (self.files.len() > QUARANTINE_FILES_MAX || bytes > QUARANTINE_BYTES_MAX)
    }
}
