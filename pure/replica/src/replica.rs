//! The state of a replica: its log or offline reason, role, high watermark and waiters.

use crate::leader::LeaderState;
use crate::role::Role;
use crate::sync::Journaling;
use crate::waiters::{Fired, Waiters};
use crate::{Following, Isolation, Leadership};
use log::{Config, Discard, Error, Log, SegmentList, Summary};
use std::sync::Arc;
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionEpoch};

/// The reason why a replica is offline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offline {
    /// Names the file and the remedy.
    pub reason: String,
    /// The disk itself failed.
    pub is_of_disk: bool,
}

/// The offsets of a log that the checkpoint files of its log directory hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckpointOffsets {
    pub recovery_point: Offset,
    pub log_start_offset: Offset,
    pub cleaned_to: Offset,
}

impl CheckpointOffsets {
    pub fn of(log: &Log) -> CheckpointOffsets {
        CheckpointOffsets {
            recovery_point: log.synced_offset(),
            log_start_offset: log.start_offset(),
            cleaned_to: log.cleaned_synced(),
        }
    }
}

/// The state of a log that outlives it.
struct Remains {
    segments: SegmentList,
    offsets: CheckpointOffsets,
    summary: Summary,
    discards: Vec<Discard>,
    /// It went offline because its files are corrupt.
    is_damaged: bool,
}

/// What is known about the completeness of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completeness {
    /// It was loaded without a finding.
    Unverified,
    /// It started empty, and its earlier records are gone with their disk.
    Replaced,
    /// It has led, or reached its leader's high watermark, since it was opened. Or its partition was created during this run.
    Verified,
}

/// A failed operation on a replica, with its Kafka error code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: ErrorCode,
    pub message: String,
}

impl Failure {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure { code, message: message.into() }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

pub struct Replica {
    pub(crate) log: Result<Log, Offline>,
    /// What the log left when it went offline.
    remains: Option<Box<Remains>>,
    pub(crate) me: NodeId,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The last epoch in which it was the leader. Its Fetch responses of that epoch may still be unsent, and refer to positions in a
    /// file. If it truncates that file and appends to it, the responses send the new batches instead. A follower rejects those only
    /// if their epoch is later, so batches of an earlier epoch go to a new file.
    pub(crate) led_epoch: LeaderEpoch,
    pub(crate) partition_epoch: PartitionEpoch,
    pub(crate) role: Role,
    pub(crate) high_watermark: Offset,
    /// As a follower, it includes its high watermark in fetches.
    pub(crate) sends_high_watermark: bool,
    /// A checkpoint of the log start offset is under way.
    pub(crate) awaits_start_checkpoint: bool,
    /// The log start offset in the last fetch response. This replica's own may be higher.
    pub(crate) leader_start_offset: Offset,
    /// See `sync_before_fetching` and `sync_before_joining`.
    pub(crate) required_sync: Offset,
    pub(crate) has_caught_up: bool,
    /// See `take_new_evidence`.
    pub(crate) evidence: [Offset; 4],
    pub(crate) waiters: Waiters,
    /// When the oldest unsynced append happened.
    pub(crate) unsynced_since: Option<Instant>,
    pub(crate) syncing: bool,
    pub(crate) is_sync_requested: bool,
    /// The log end offset at the last tick. Without `flush.messages`, the records below must become durable now.
    pub(crate) ticked_end: Offset,
    pub(crate) journaling: Journaling,
    /// When an append last failed on a full disk, unless one has succeeded since. The ISR should continue without it.
    /// Boxed, because most replicas never have one.
    pub(crate) full_at: Option<Box<Instant>>,
    /// It has led or fetched since it was opened.
    pub(crate) has_served: bool,
    pub(crate) completeness: Completeness,
}

/// How long a follower waits before it retries on a full disk.
const FULL_MS: u64 = 10_000;

impl Replica {
    /// A replica without a known leader. `high_watermark` is the checkpointed one, or 0.
    pub fn open(mut log: Log, me: NodeId, high_watermark: Offset) -> Replica {
        let high_watermark = high_watermark.clamp(log.committed_offset(), log.end_offset());
        log.set_high_watermark(high_watermark);
        log.set_follows(true);
        Replica::new(Ok(log), me, high_watermark)
    }

    /// The leader and only replica of a partition. Its records are committed as soon as they are durable enough.
    pub fn lead(log: Log, me: NodeId, leader_epoch: LeaderEpoch) -> Replica {
        let mut replica = Replica::open(log, me, Offset::ZERO);
        replica.become_leader(Instant::default(), &Leadership::alone(me, leader_epoch), &[]);
        replica
    }

    /// A partition whose log cannot be used.
    pub fn offline(reason: String, me: NodeId) -> Replica {
        Replica::new(Err(Offline { reason, is_of_disk: false }), me, Offset::ZERO)
    }

    fn new(log: Result<Log, Offline>, me: NodeId, high_watermark: Offset) -> Replica {
        Replica {
            log,
            remains: None,
            me,
            leader_epoch: LeaderEpoch::NONE,
            partition_epoch: PartitionEpoch::NONE,
            role: Role::Follower(Following::default()),
            high_watermark,
            sends_high_watermark: false,
            awaits_start_checkpoint: false,
            led_epoch: LeaderEpoch::NONE,
            leader_start_offset: Offset::NONE,
            required_sync: Offset::ZERO,
            has_caught_up: false,
            evidence: Default::default(),
            waiters: Waiters::default(),
            unsynced_since: None,
            syncing: false,
            is_sync_requested: false,
            ticked_end: Offset::ZERO,
            journaling: Journaling::Idle,
            full_at: None,
            has_served: false,
            completeness: Completeness::Unverified,
        }
    }

    #[must_use]
    pub fn completeness(&self) -> Completeness {
        self.completeness
    }

    /// Its partition was created during this run, so no restart can have lost a record of it.
    pub fn set_new(&mut self) {
        self.completeness = Completeness::Verified;
    }

    /// See [`Completeness::Replaced`].
    pub fn set_replaced(&mut self) {
        self.completeness = Completeness::Replaced;
    }

    /// Whether it went offline because its files are corrupt.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.remains.as_ref().is_some_and(|remains| remains.is_damaged)
    }

    /// Records whether an append failed on a full disk.
    pub(crate) fn track_disk_full<T>(&mut self, now: Instant, appended: &Result<T, Error>) {
        match appended {
            Ok(_) => self.full_at = None,
            Err(Error::Full(_)) => self.full_at = Some(Box::new(now)),
            Err(_) => {}
        }
    }

    /// Whether an append recently failed on a full disk.
    pub fn is_full(&mut self, now: Instant) -> bool {
        types::mark!(
            "follower-no-longer-full",
            !self.is_leader() && self.full_at.is_some() && !self.was_full_recently(now)
        );
        self.full_at.take_if(|at| now.ms_since(**at) >= FULL_MS);
        self.full_at.is_some()
    }

    /// As `is_full`, for health checks: changes nothing.
    #[must_use]
    pub fn was_full_recently(&self, now: Instant) -> bool {
        self.full_at.as_deref().is_some_and(|at| now.ms_since(*at) < FULL_MS)
    }

    /// Why the partition is offline, if it is.
    #[must_use]
    pub fn offline_reason(&self) -> Option<&str> {
        self.log.as_ref().err().map(|offline| offline.reason.as_str())
    }

    /// Whether it is offline because its disk failed, rather than because its files are corrupt.
    #[must_use]
    pub fn has_disk_failed(&self) -> bool {
        self.log.as_ref().is_err_and(|offline| offline.is_of_disk)
    }

    /// The log, if the partition is online, for reading its sizes, producers and offsets.
    #[must_use]
    pub fn log(&self) -> Option<&Log> {
        self.log.as_ref().ok()
    }

    #[must_use]
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    #[must_use]
    pub fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// The upper bound for `read_committed` consumers.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        let unstable = self.log.as_ref().ok().and_then(Log::first_unstable_offset);
        unstable.map_or(self.high_watermark, |first| first.min(self.high_watermark))
    }

    pub fn set_config(&mut self, config: Arc<Config>) {
        if let Ok(log) = &mut self.log {
            log.set_config(config);
        }
        self.advance();
    }

    /// Switches to a future log, which has been renamed to the current log's directory.
    pub fn replace_log(&mut self, now: Instant, mut copy: Log, directory: &str) {
        let Ok(log) = &self.log else { return };
        if copy.end_offset() != log.end_offset() {
            let (end, wanted) = (copy.end_offset(), log.end_offset());
            return self.go_offline(format!(
                "{}: the future replica ends at offset {end}, expected {wanted}",
                copy.describe()
            ));
        }
        copy.take_over(log, directory);
        copy.set_high_watermark(self.high_watermark);
        self.unsynced_since = (copy.synced_offset() < copy.end_offset()).then_some(now);
        (self.syncing, self.journaling) = (false, Journaling::Idle);
        self.log = Ok(copy);
        self.advance();
    }

    /// For acks=all: fires when the high watermark reaches `offset`, or at once if it already has.
    pub fn wait_committed(&mut self, offset: Offset, waiter: u64) {
        match self.refuses_waiters() {
            Some(code) => self.waiters.fire(Fired::Failed { waiter, code }),
            None if offset > self.high_watermark => self.waiters.wait_committed(offset, waiter),
            // The records are committed, but the ISR has since fallen below `min.insync.replicas`.
            None if self.has_too_few_in_sync() => {
                self.waiters.fire(Fired::Failed { waiter, code: ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND });
            }
            None => self.waiters.fire(Fired::Committed { waiter }),
        }
    }

    /// For acks=1: fires when the leader itself holds everything below `offset`, durably with `flush.messages=1`.
    pub fn wait_stored(&mut self, offset: Offset, waiter: u64) {
        let stored = self.log.as_ref().is_ok_and(|log| offset <= own_end(log));
        match self.refuses_waiters() {
            Some(code) => self.waiters.fire(Fired::Failed { waiter, code }),
            None if stored => self.waiters.fire(Fired::Committed { waiter }),
            None => self.waiters.wait_stored(offset, waiter),
        }
    }

    fn refuses_waiters(&self) -> Option<ErrorCode> {
        match (&self.log, &self.role) {
            (Err(_), _) => Some(ErrorCode::KAFKA_STORAGE_ERROR),
            (Ok(_), Role::Follower(_)) => Some(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            (Ok(_), Role::Leader(_)) => None,
        }
    }

    /// Fires once at the next change of what a reader with this isolation could see.
    pub fn watch(&mut self, isolation: Isolation, watcher: u64) {
        match isolation {
            Isolation::HighWatermark | Isolation::Committed => self.waiters.watch(watcher),
            Isolation::LogEnd => self.waiters.watch_end(watcher),
        }
    }

    /// Removes a waiter or watcher that has not fired.
    pub fn cancel(&mut self, waiter: u64) {
        self.waiters.cancel(waiter);
    }

    pub fn take_fired(&mut self, into: &mut Vec<Fired>) {
        self.waiters.take(into);
    }

    /// Whether `take_fired` would return any.
    #[must_use]
    pub fn has_fired(&self) -> bool {
        self.waiters.has_fired()
    }

    /// Fails all waiters with `code`, because the partition is deleted or reassigned.
    pub fn resign(&mut self, code: ErrorCode) {
        self.waiters.fail(code);
    }

    /// Takes the partition offline if the error is fatal.
    pub fn fail(&mut self, error: &Error) {
        if let (Ok(log), Role::Leader(_), true) = (&mut self.log, &self.role, error.is_damage()) {
            // If this fails, recovery replays the producers, and refuses if the damage prevents that.
            drop(log.save_producers());
            log.save_blocks();
        }
        if error.is_fatal() {
            self.go_offline_for(error);
        }
    }

    /// As `fail`, for an operation that may have left the producer state incomplete.
    pub(crate) fn go_offline_for(&mut self, error: &Error) {
        self.end(
            Offline { reason: error.to_string(), is_of_disk: error.is_of_disk() },
            Some(error).filter(|error| error.is_damage()),
        );
    }

    /// Takes the partition offline.
    pub fn go_offline(&mut self, reason: String) {
        self.end(Offline { reason, is_of_disk: false }, None);
    }

    /// `None` if the log could not be opened.
    #[must_use]
    pub fn checkpoint_offsets(&self) -> Option<CheckpointOffsets> {
        self.log.as_ref().ok().map(CheckpointOffsets::of).or(self.remains.as_ref().map(|remains| remains.offsets))
    }

    /// `None` if the log could not be opened.
    #[must_use]
    pub fn summary(&self) -> Option<Summary> {
        self.log.as_ref().ok().map(Log::summary).or_else(|| self.remains.as_ref().map(|remains| remains.summary))
    }

    /// Empty if the log could not be opened.
    #[must_use]
    pub fn segment_list(&self) -> SegmentList {
        let remaining = || self.remains.as_ref().map(|remains| remains.segments.clone()).unwrap_or_default();
        self.log.as_ref().map_or_else(|_| remaining(), Log::segment_list)
    }

    /// See [`Log::adopt_digest`].
    pub fn adopt_digest(&mut self, scrubbed: &log::repair::Scrubbed) {
        self.log.iter_mut().for_each(|log| log.adopt_digest(scrubbed));
    }

    /// See [`Log::take_discards`]. Includes those from just before the replica went offline.
    pub fn take_discards(&mut self) -> Vec<Discard> {
        match (&mut self.log, &mut self.remains) {
            (Ok(log), _) => log.take_discards(),
            (Err(_), Some(remains)) => std::mem::take(&mut remains.discards),
            (Err(_), None) => Vec::new(),
        }
    }

    #[must_use]
    pub fn has_discards(&self) -> bool {
        match &self.log {
            Ok(log) => log.has_discards(),
            Err(_) => self.remains.as_ref().is_some_and(|remains| !remains.discards.is_empty()),
        }
    }

    /// See [`Log::pause_retention_until`].
    pub fn pause_retention_until(&mut self, until: Instant) {
        if let Ok(log) = &mut self.log {
            log.pause_retention_until(until);
        }
    }

    fn end(&mut self, offline: Offline, damage: Option<&Error>) {
        if let Ok(log) = &mut self.log {
            let (offsets, summary) = (CheckpointOffsets::of(log), log.summary().interrupted());
            self.remains = Some(Box::new(Remains {
                segments: damage.map_or_else(|| log.segment_list(), |error| log.segment_list_after(error)),
                offsets,
                summary,
                discards: log.take_discards(),
                is_damaged: damage.is_some(),
            }));
            self.log = Err(offline);
            self.waiters.fail(ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }

    /// Checks a request's current leader epoch against this replica's.
    pub(crate) fn check_epoch(&self, requested: LeaderEpoch) -> Result<(), Failure> {
        if requested == LeaderEpoch::NONE || requested == self.leader_epoch {
            return Ok(());
        }
        let (code, relation) = match requested < self.leader_epoch {
            true => (ErrorCode::FENCED_LEADER_EPOCH, "older"),
            false => (ErrorCode::UNKNOWN_LEADER_EPOCH, "newer"),
        };
        Err(Failure::new(
            code,
            format!("leader epoch {requested} is {relation} than the current epoch {}", self.leader_epoch),
        ))
    }

    pub(crate) fn online(&mut self) -> Result<&mut Log, Failure> {
        self.log.as_mut().map_err(|offline| Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, offline.reason.clone()))
    }

    /// The log and the leader state, if this replica is online and the leader.
    pub(crate) fn leading(&mut self) -> Result<(&mut Log, &mut LeaderState), Failure> {
        match (&mut self.log, &mut self.role) {
            (Err(offline), _) => Err(Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, offline.reason.clone())),
            (Ok(log), Role::Leader(leading)) => Ok((log, leading)),
            (Ok(_), Role::Follower(following)) => {
                let message = match following.leader {
                    Some(leader) => format!("the partition leader is node {leader}, not node {}", self.me),
                    None => format!("the partition leader is unknown to node {}", self.me),
                };
                Err(Failure::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message))
            }
        }
    }

    /// Maps a log error to a Kafka error code. A fatal one takes the partition offline.
    pub(crate) fn failure(&mut self, error: Error) -> Failure {
        self.fail(&error);
        let message = error.to_string();
        match error {
            Error::Refused { code, message } => Failure { code, message },
            // Kafka uses this code too, and no client takes it for its own fault.
            Error::Unreadable { .. } => Failure::new(ErrorCode::UNKNOWN_SERVER_ERROR, message),
            Error::OutOfRange { .. } => Failure::new(ErrorCode::OFFSET_OUT_OF_RANGE, message),
            Error::Remote { .. } => Failure::new(ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE, message),
            Error::Full(_) | Error::Failed(_) | Error::Corrupt { .. } => {
                Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, message)
            }
        }
    }
}

/// The end offset that this replica has stored: in the page cache, or on disk with `flush.messages=1`.
pub(crate) fn own_end(log: &Log) -> Offset {
    if log.config().flush_messages == Some(1) { log.synced_offset() } else { log.end_offset() }
}
