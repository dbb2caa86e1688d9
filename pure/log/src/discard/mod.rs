//! The gate through which records leave a log. This file lists every reason, and what each permits.
//!
//! | Reason | May remove | Quarantined |
//! |---|---|---|
//! | `Retention` | a committed prefix, unless paused | no |
//! | `LocalRetention` | the local copy of a committed, synced and uploaded prefix, unless paused | no |
//! | `Compaction` | superseded committed records, unless paused | no |
//! | `DeleteRecords` | a committed prefix | no |
//! | `RemoteDisabled` | the records that are only remote | no |
//! | `LeaderStart` | a committed prefix; everything, if no record is at or above the new start | no |
//! | `RemoteStart` | any prefix, because only committed records are uploaded | no |
//! | `Uploaded` | everything, if no record is at or above the end of the remote records | no |
//! | `Unverified` | everything, for a restart behind remote records that are not shown to include them | yes |
//! | `Snapshot` | any prefix; everything, if no committed record is at or above the snapshot's end | no |
//! | `Diverged` | an uncommitted suffix; a committed one only after an unclean election | yes |
//! | `QuorumDiverged`, `FailedAppend` | an uncommitted suffix, which was never acknowledged | no |
//! | `Crash` | during recovery, what follows the records that must exist | yes |
//! | `AcceptedLoss` | during recovery, whatever is damaged | yes |
//! | `Stale` | during recovery, a segment that the log had removed before | yes |
//! | `Repair` | from a damaged log, whatever another replica replaces | yes |
//! | `Move` | any part of a copy whose original remains | no |
//!
//! The functions that unlink, rename or truncate a segment take a [`Permit`], and only `Log::authorize` creates one.
//! A truncation or restart is durable when it returns. A new log start offset is persisted by the checkpoint that the
//! owner of the log writes after [`Log::take_discards`], and its segments are deleted after [`Log::set_checkpointed_start`].

mod quarantine;
pub(crate) mod resume;
mod truncate;

use crate::error::Error;
use crate::log::Log;
use crate::state::gate::Discard;
use std::fmt;
use types::{ErrorCode, Instant, LeaderEpoch, Now, Offset};

/// The records to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    /// Those below the offset, which becomes the log start offset. Their segments are deleted at a later tick.
    Before(Offset),
    /// Every batch that reaches the offset or beyond. The log ends there or, where a batch spans it, before.
    From(Offset),
    /// All of them. The next record gets this offset.
    All { restart_at: Offset },
}

/// Why records are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// `retention.ms` or `retention.bytes`.
    Retention,
    /// `local.retention.ms` or `local.retention.bytes`.
    LocalRetention,
    Compaction,
    DeleteRecords,
    /// `remote.log.delete.on.disable`.
    RemoteDisabled,
    /// The leader has deleted them.
    LeaderStart,
    /// A leader has deleted them from remote storage.
    RemoteStart,
    /// Remote storage has them, and the log restarts behind it.
    Uploaded,
    /// The log restarts behind remote storage, which may lack them or have them damaged.
    Unverified,
    /// A snapshot of the metadata log replaces them.
    Snapshot,
    /// The leader or remote storage has other records there, or none. They may have been acknowledged with `acks=1`.
    Diverged,
    /// The quorum leader has other records there. The quorum acknowledges only committed records.
    QuorumDiverged,
    /// They were written, but could not be indexed.
    FailedAppend,
    /// A crash has torn or lost records before them. Those below `required_end` are known to have survived it.
    Crash {
        required_end: Offset,
    },
    /// They are damaged, and the operator has accepted their loss.
    AcceptedLoss,
    /// Retention or compaction had removed their segment, and a copy of the directory has brought it back.
    Stale,
    /// They are damaged or cannot be joined with the repaired ones, and another replica has them.
    Repair,
    /// The log is a copy for a move between log directories, or from remote storage.
    Move,
}

impl Reason {
    fn is_routine(self) -> bool {
        use Reason::{Compaction, LeaderStart, LocalRetention, Move, RemoteStart, Retention, Snapshot};
        matches!(self, Retention | LocalRetention | Compaction | LeaderStart | RemoteStart | Snapshot | Move)
    }

    /// Whether the records may have been acknowledged, and nobody has requested their removal.
    fn quarantines(self) -> bool {
        use Reason::{AcceptedLoss, Crash, Diverged, Repair, Stale, Unverified};
        matches!(self, Unverified | Diverged | Crash { .. } | AcceptedLoss | Repair | Stale)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::Retention => "retention",
            Reason::LocalRetention => "local retention",
            Reason::Compaction => "compaction",
            Reason::DeleteRecords => "a DeleteRecords request",
            Reason::RemoteDisabled => "remote.log.delete.on.disable",
            Reason::LeaderStart => "the leader's log start offset",
            Reason::RemoteStart => "the log start offset in remote storage",
            Reason::Uploaded => "a restart behind the records in remote storage",
            Reason::Unverified => "a restart behind remote storage, whose copy of its records is not verified",
            Reason::Snapshot => "a snapshot",
            Reason::Diverged => "divergence from the leader's log",
            Reason::QuorumDiverged => "divergence from the quorum leader's log",
            Reason::FailedAppend => "a failed append",
            Reason::Crash { .. } => "crash recovery",
            Reason::AcceptedLoss => "a loss that the operator accepted",
            Reason::Stale => "its absence from the segment list",
            Reason::Repair => "a repair from another copy",
            Reason::Move => "a change of the log that it copies",
        })
    }
}

/// Proof that a removal was checked and recorded.
#[derive(Debug)]
pub(crate) struct Permit {
    quarantines: bool,
}

impl Log {
    /// Removes records. Fails with [`Error::Refused`], and changes nothing, if `reason` does not permit it.
    pub fn discard(&mut self, now: Now, span: Span, reason: Reason) -> Result<(), Error> {
        let span = match span {
            Span::Before(offset) if offset.min(self.end) <= self.start => return Ok(()),
            Span::From(offset) if offset >= self.end => return Ok(()),
            Span::Before(offset) => Span::Before(offset.min(self.end)),
            Span::From(_) | Span::All { .. } => span,
        };
        use Reason::{AcceptedLoss, Compaction, Crash, LocalRetention, Repair, Stale};
        if matches!(reason, LocalRetention | Compaction | Crash { .. } | AcceptedLoss | Repair | Stale) {
            // Only the log's own maintenance and recovery know which files these remove.
            return Err(self.refusal(span, reason));
        }
        let permit = self.authorize(now, span, reason)?;
        self.remove(now, span, &permit)
    }

    /// Whether `reason` permits the removal of `span`. It may read the log, but changes nothing.
    pub fn may_discard(&mut self, now: Now, span: Span, reason: Reason) -> Result<bool, Error> {
        let is_paused = now.at < self.gate.paused_until;
        let is_committed = |offset: Offset| offset <= self.committed_offset();
        let has_none_from = |offset: Offset| self.local_start_offset().max(offset) >= self.end;
        Ok(match (reason, span) {
            (Reason::Retention | Reason::Compaction, Span::Before(offset)) => is_committed(offset) && !is_paused,
            (Reason::LocalRetention, Span::Before(offset)) => {
                is_committed(offset) && offset <= self.uploaded_offset().min(self.synced_offset()) && !is_paused
            }
            (Reason::DeleteRecords | Reason::LeaderStart, Span::Before(offset)) => is_committed(offset),
            (Reason::RemoteDisabled, Span::Before(offset)) => offset <= self.local_start_offset(),
            (Reason::RemoteStart | Reason::Snapshot, Span::Before(_)) => true,
            (Reason::LeaderStart | Reason::Uploaded, Span::All { restart_at }) => has_none_from(restart_at),
            (Reason::Unverified, Span::All { .. }) => true,
            (Reason::Snapshot, Span::All { restart_at }) => !self.has_committed_from(restart_at.max(self.start))?,
            (Reason::Diverged, Span::From(offset)) => {
                self.latest_epoch() < Some(self.gate.unclean_epoch) || !self.has_committed_from(offset)?
            }
            (Reason::QuorumDiverged | Reason::FailedAppend, Span::From(offset)) => !self.has_committed_from(offset)?,
            (Reason::Crash { required_end }, Span::From(offset) | Span::All { restart_at: offset }) => {
                offset >= required_end
            }
            (Reason::AcceptedLoss | Reason::Repair | Reason::Stale | Reason::Move, _) => true,
            // A reason permits nothing that is not listed above.
            (_, Span::Before(_) | Span::From(_) | Span::All { .. }) => false,
        })
    }

    /// Checks a removal and records it, for a caller that then changes the files.
    pub(crate) fn authorize(&mut self, now: Now, span: Span, reason: Reason) -> Result<Permit, Error> {
        if !self.may_discard(now, span, reason)? {
            return Err(self.refusal(span, reason));
        }
        // A restart that drops records means that this replica has fallen far behind.
        let is_minor = reason == Reason::Move || matches!(span, Span::Before(_)) || self.start == self.end;
        let is_routine = reason.is_routine() && is_minor;
        let line = format!("{} because of {reason}", self.describe_removal(span, reason));
        self.gate.discards.push(Discard { line, is_routine, is_requested: reason == Reason::DeleteRecords });
        Ok(Permit { quarantines: reason.quarantines() })
    }

    fn remove(&mut self, now: Now, span: Span, permit: &Permit) -> Result<(), Error> {
        match span {
            Span::Before(offset) => self.start = self.start.max(offset.min(self.end)),
            Span::From(offset) => self.truncate(now, offset, permit)?,
            Span::All { restart_at } => self.truncate_fully(now, restart_at, permit)?,
        }
        // A truncation or a restart can lower the log start offset, and later checkpoints have the lower one.
        self.gate.checkpointed_start = self.gate.checkpointed_start.map(|start| start.min(self.start));
        Ok(())
    }

    /// Everything below is committed.
    #[must_use]
    pub fn committed_offset(&self) -> Offset {
        self.high_watermark.max(self.local_start_offset()).min(self.end)
    }

    /// Compaction may have left nothing between `offset` and the high watermark.
    fn has_committed_from(&mut self, offset: Offset) -> Result<bool, Error> {
        let committed = self.high_watermark.min(self.end);
        Ok(offset < committed && self.next_batch(offset)? < committed)
    }

    fn describe_removal(&self, span: Span, reason: Reason) -> String {
        let (start, end) = (self.start, self.end);
        match (span, reason) {
            (Span::Before(offset), Reason::Compaction) => format!("removed superseded records below offset {offset}"),
            (Span::Before(offset), Reason::LocalRetention) => {
                format!("removed the local segments below offset {offset}")
            }
            (Span::Before(offset), _) => format!("raised the log start offset from {start} to {offset}"),
            (Span::From(offset), Reason::Crash { .. } | Reason::AcceptedLoss) => {
                format!("truncated a segment at offset {offset}")
            }
            (Span::From(offset), Reason::Repair) => format!("replaced damaged records from offset {offset} on"),
            (Span::From(offset), Reason::Stale) => format!("removed the outdated segment at offset {offset}"),
            (Span::From(offset), _) => format!("truncated the log from end offset {end} to {offset}"),
            (Span::All { restart_at }, _) => {
                format!("restarted the log (start offset {start}, end offset {end}) at offset {restart_at}")
            }
        }
    }

    fn refusal(&self, span: Span, reason: Reason) -> Error {
        let records = match span {
            Span::Before(offset) => format!("the records below offset {offset}"),
            Span::From(offset) => format!("the records from offset {offset} on"),
            Span::All { restart_at } => format!("all records and restart at offset {restart_at}"),
        };
        let message = format!(
            "{}: refusing to remove {records} because of {reason}; the high watermark is {} and the log end offset is {}",
            self.describe(),
            self.high_watermark,
            self.end
        );
        Error::refused(ErrorCode::KAFKA_STORAGE_ERROR, message)
    }

    /// Sets the epoch of the last unclean leader election, or -1. The operator has given up the committed records of
    /// older epochs that its leader lacks.
    pub fn set_unclean_epoch(&mut self, epoch: LeaderEpoch) {
        self.gate.unclean_epoch = epoch;
    }

    /// A follower deletes expired records only once they are below the log start offset, which it takes from its leader.
    pub fn set_follows(&mut self, follows: bool) {
        self.gate.peers.has_other_leader = follows;
    }

    pub(crate) fn follows(&self) -> bool {
        self.gate.peers.has_other_leader
    }

    /// While set, compaction keeps all tombstones and transaction markers.
    pub fn set_replicas_behind(&mut self, is_any_behind: bool) {
        self.gate.peers.is_any_behind = is_any_behind;
    }

    /// Suspends retention and compaction until `until`, which replaces any earlier value. `Instant(u64::MAX)` is until
    /// further notice. Segments below the log start offset are still deleted.
    pub fn pause_retention_until(&mut self, until: Instant) {
        self.gate.paused_until = until;
    }

    /// The instant before which retention and compaction remove nothing.
    #[must_use]
    pub fn retention_paused_until(&self) -> Instant {
        self.gate.paused_until
    }

    pub(crate) fn warn(&mut self, line: String) {
        self.gate.discards.push(Discard { line, is_routine: false, is_requested: false });
    }

    /// The discards since the last call, oldest first.
    pub fn take_discards(&mut self) -> Vec<Discard> {
        self.gate.discards.take()
    }

    #[must_use]
    pub fn has_discards(&self) -> bool {
        !self.gate.discards.is_empty()
    }

    /// The permit for segments whose records are all below the log start offset, and so were discarded before.
    pub(crate) fn permit_below_start(&self, end: Offset) -> Option<Permit> {
        (end <= self.start).then_some(Permit { quarantines: false })
    }
}
