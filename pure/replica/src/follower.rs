//! The follower role: the fetch position, appending fetched batches and truncating a diverging tail.
//!
//! After an election, a follower may have uncommitted records that the new leader lacks, at offsets that the leader has
//! used for others. Offsets cannot reveal that, but leader epochs can. Each batch carries the epoch in which it was
//! written, and an epoch has one leader, so two logs with the same epoch at an offset are equal up to there.
//!
//! Each fetch therefore names the epoch of the follower's last record. If the leader's log does not have that epoch up
//! to the fetch offset, it sends no records, and the fetch acknowledges nothing. It returns its latest epoch that is
//! not newer, and where that ends. The follower truncates to the end of that epoch in either log, whichever comes
//! first, and fetches again.
//!
//! # Example
//!
//! ```text
//! offsets     0..8       8..10      10..12     12..15
//! leader      epoch 3    epoch 3    epoch 5    epoch 5
//! follower    epoch 3    epoch 4    epoch 4
//! ```
//!
//! The follower fetches at offset 12 with epoch 4. The leader has no epoch 4, and responds that epoch 3 ends at 10. In
//! the follower's log it ends at 8, so the follower truncates to 8. Its next fetch, at 8 with epoch 3, matches.
//!
//! # Committed records
//!
//! A follower removes committed records only after an unclean election. If its high watermark had been 9 in the
//! example, it would have kept its log, and sent that high watermark with its next fetch. The leader can then tell
//! whether compaction has only removed those offsets from its own log. If it reports the divergence again, it has lost
//! data, and the follower goes offline to preserve what may be the only copy.

use crate::role::Role;
use crate::{Completeness, Failure, Following, Replica};
use log::{Arrival, Error, Log, Reason, Span};
use record::Header;
use types::{ErrorCode, LeaderEpoch, NodeId, Now, Offset};

/// The parameters of a follower's next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    /// The log end offset, which acknowledges all earlier records.
    pub offset: Offset,
    /// The epoch of the last record, or -1.
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    /// Sent only after the leader's response would have truncated committed records. The leader can then determine
    /// whether it has different records there, or none because they were compacted.
    pub high_watermark: Option<Offset>,
    /// The disk is full, so the fetch acknowledges nothing.
    pub is_full: bool,
}

/// The leader's fetch response.
#[derive(Clone, Copy, Debug)]
pub struct Fetched<'a> {
    /// The leader epoch and offset of the request.
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    /// Batches; the last may be partial.
    pub records: &'a [u8],
    /// The leader's offsets.
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

/// The leader's diverging epoch: its largest epoch at or below the follower's last fetched epoch, and that epoch's end
/// offset. The logs differ from there on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The leader epoch of the request.
    pub leader_epoch: LeaderEpoch,
    pub epoch: LeaderEpoch,
    pub end_offset: Offset,
}

/// The leader's log start and end offsets, when it has nothing at the follower's fetch offset or of its epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfRange {
    /// The leader epoch of the request.
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Offset,
    pub end_offset: Offset,
}

impl Replica {
    /// The next fetch. `None` without a leader, or if the fetch would acknowledge something that is not persisted:
    /// unsynced records with `flush.messages=1` or of a new replica, or a log start offset that a full disk has delayed.
    #[must_use]
    pub fn fetch_position(&self) -> Option<FetchPosition> {
        let (Ok(log), Role::Follower(Following { leader: Some(leader), .. })) = (&self.log, &self.role) else {
            return None;
        };
        let is_full = self.full_at.is_some();
        if !is_full && (self.owes_sync() || !log.is_start_written()) {
            return None;
        }
        types::mark!(
            "log-start-awaits-checkpoint",
            self.awaits_start_checkpoint && log.checkpointed_start() < Some(log.start_offset())
        );
        Some(FetchPosition {
            leader: *leader,
            leader_epoch: self.leader_epoch,
            offset: log.end_offset(),
            last_fetched_epoch: log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
            log_start_offset: log
                .checkpointed_start()
                .filter(|_| self.awaits_start_checkpoint)
                .map_or(log.start_offset(), |start| start.min(log.start_offset())),
            high_watermark: self.sends_high_watermark.then_some(self.high_watermark),
            is_full,
        })
    }

    /// Whether the next fetch must wait for a sync of the appended records or of the epoch history.
    #[must_use]
    pub fn owes_sync(&self) -> bool {
        match (&self.log, &self.role) {
            (Ok(log), Role::Follower(Following { leader: Some(_), .. })) => {
                let is_required = log.config().flush_messages == Some(1) || log.synced_offset() < self.required_sync;
                is_required && log.synced_offset() < log.end_offset() || log.awaits_history()
            }
            (Ok(_) | Err(_), Role::Follower(_) | Role::Leader(_)) => false,
        }
    }

    /// Whether the leader has removed tombstones or markers that this log needs. It keeps them for a replica that is out of
    /// sync, but cannot know that a disk will return to an older state.
    #[must_use]
    pub fn is_outdated(&self, leader_purged: Offset) -> bool {
        let with_records = self.log().filter(|log| log.start_offset() < log.end_offset());
        with_records.is_some_and(|log| leader_purged > log.end_offset().max(log.purged_offset()))
    }

    /// Whether the leader continues this log, as it was loaded, with an earlier epoch than that of its last batch. The leader has
    /// verified its own batch or has just written it (F17), so the epoch in this log, which had no epoch history, is damaged. The divergence check misses
    /// that if the partition has had the wrong epoch, and no fetch could ever succeed.
    #[must_use]
    pub fn is_contradicted(&self, fetched: &[u8]) -> bool {
        let as_loaded =
            self.log().filter(|log| log.appended_bytes() == 0 && log.local_start_offset() < log.end_offset());
        as_loaded.is_some_and(|log| {
            let next = Header::parse(fetched).ok().filter(|next| next.base_offset >= log.end_offset());
            next.is_some_and(|next| Some(next.leader_epoch) < log.latest_epoch())
        })
    }

    /// Whether a new epoch has committed its first record, or records or tombstones were removed, since the last call. After a crash, only a
    /// checkpoint of those tells this log from a damaged one or an older copy.
    pub fn take_new_evidence(&mut self) -> bool {
        let Some(log) = self.log() else { return false };
        let first_commit = log.epochs().iter().map(|(_, start)| start.next()).rfind(|end| *end <= self.high_watermark);
        let start = log.start_offset();
        // Retention has its own, paced checkpoint, and moves the cleaned offset along with the start.
        let is_start_covered = self.awaits_start_checkpoint || log.checkpointed_start() == Some(start);
        let [last_commit, _, last_start, last_cleaned] = self.evidence;
        let evidence = [
            first_commit.unwrap_or(last_commit),
            log.purged_offset(),
            if is_start_covered { last_start } else { start },
            if is_start_covered && log.cleaned_offset() <= start { last_cleaned } else { log.cleaned_offset() },
        ];
        std::mem::replace(&mut self.evidence, evidence) != evidence
    }

    /// Before it wins an election: an earlier leader has deleted the records below `start`, which were therefore committed.
    pub fn adopt_start_offset(&mut self, now: Now, start: Offset) -> Result<(), Failure> {
        let start = start.min(self.online()?.end_offset());
        self.raise_high_watermark(start);
        self.raise_start_offset(now, start, Reason::LeaderStart)
    }

    /// Keeps reporting the checkpointed log start offset, or else `previous`, because the leader confirms DeleteRecords by those reports.
    pub fn await_start_checkpoint(&mut self, previous: Offset) {
        self.log.iter_mut().for_each(|log| log.set_checkpointed_start(log.checkpointed_start().unwrap_or(previous)));
        self.awaits_start_checkpoint = true;
    }

    /// Returns the log start offset if it needs a checkpoint, and none is under way.
    pub fn request_start_checkpoint(&mut self) -> Option<Offset> {
        let log = self.log().filter(|_| !self.awaits_start_checkpoint())?;
        let start = Some(log.start_offset()).filter(|start| log.durable_start_offset() < *start)?;
        self.awaits_start_checkpoint = true;
        Some(start)
    }

    #[must_use]
    pub fn awaits_start_checkpoint(&self) -> bool {
        self.awaits_start_checkpoint
    }

    /// A checkpoint has this log start offset. Returns a later one that still needs its own.
    pub fn start_checkpointed(&mut self, start: Offset) -> Option<Offset> {
        // If a truncation has lowered it meanwhile, the checkpoint may have any earlier value.
        self.log.iter_mut().filter(|log| log.start_offset() >= start).for_each(|log| log.set_checkpointed_start(start));
        self.waiters.change();
        let later = self.log().map(log::Log::start_offset).filter(|current| *current != start);
        self.awaits_start_checkpoint = later.is_some();
        later
    }

    /// For a log that copies one with this purged offset.
    pub fn adopt_purged_offset(&mut self, leader_purged: Offset) {
        self.log.iter_mut().for_each(|log| log.set_purged_offset(log.purged_offset().max(leader_purged)));
    }

    /// Empties an outdated log that no election counts on, to copy the leader's from its log start offset.
    pub fn restart_outdated(&mut self, now: Now, restart_at: Offset) -> Result<Offset, Failure> {
        let restarted = self.log_for_discard()?.discard(now, Span::All { restart_at }, Reason::Move);
        self.truncated(restarted)?;
        self.high_watermark = restart_at;
        Ok(restart_at)
    }

    /// Ends a log that has no record of `epoch` at `end`, because the unclean election of that epoch has given up the rest.
    /// Returns whether it was longer. Apply the role of that epoch next.
    pub fn rewind(&mut self, now: Now, epoch: LeaderEpoch, end: Offset) -> bool {
        let Ok(log) = &mut self.log else { return false };
        if log.end_offset() <= end || log.latest_epoch().is_none_or(|latest| latest >= epoch) {
            return false;
        }
        log.set_unclean_epoch(epoch);
        log.evict_all_chunks();
        let truncated = log.discard(now, Span::From(end), Reason::Diverged);
        self.high_watermark = self.high_watermark.min(log.end_offset());
        if self.is_leader() {
            self.await_leadership();
        }
        // A failure takes the replica offline.
        let _ = self.truncated(truncated);
        true
    }

    /// For a replica that a reassignment adds, once it has caught up. The old replicas are deleted when it reports that, so a
    /// power loss must not take the records that they had on disk. Only the first call counts, or it might never join the ISR.
    pub fn sync_before_joining(&mut self) {
        if !std::mem::replace(&mut self.has_caught_up, true) {
            self.sync_before_fetching();
        }
    }

    /// For a replica that a reassignment adds, when it begins to follow. It may have caught up before a restart.
    pub fn sync_before_fetching(&mut self) {
        self.required_sync = self.log().map_or(Offset::ZERO, Log::end_offset);
    }

    /// Appends the fetched batches, with the arrivals in their response, and returns the number of bytes appended.
    pub fn append_fetched(&mut self, now: Now, fetched: &Fetched, arrivals: &[Arrival]) -> Result<usize, Failure> {
        let (log, _) = self.following(fetched.leader_epoch)?;
        if fetched.offset != log.end_offset() {
            let message = format!(
                "stale fetch response for offset {}: the log end offset is {}",
                fetched.offset,
                log.end_offset()
            );
            return Err(Failure::new(ErrorCode::OFFSET_OUT_OF_RANGE, message));
        }
        let starts_below = log.start_offset() < fetched.offset;
        self.leader_start_offset = fetched.log_start_offset;
        if spans(fetched) && starts_below && fetched.log_start_offset >= fetched.offset {
            // The leader has deleted all these offsets, and the logs diverged: one of its batches spans this log's end.
            self.restart(now, fetched.offset)?;
            self.raise_high_watermark(fetched.offset);
        }
        let led_epoch = self.led_epoch;
        let log = self.online()?;
        let is_older = log.latest_epoch() < Some(led_epoch)
            && Header::parse(fetched.records).is_ok_and(|first| first.leader_epoch < led_epoch);
        let rolled = if is_older { log.roll_if_truncated(now) } else { Ok(()) };
        let appended = rolled.and_then(|()| log.append_fetched(now, fetched.records, fetched.leader_epoch, arrivals));
        let (start, end) = (log.start_offset(), log.end_offset());
        if end != fetched.offset {
            self.sends_high_watermark = false;
            self.unsynced_since.get_or_insert(now.at);
            self.waiters.grow();
        }
        if end != fetched.offset || appended.is_err() {
            self.track_disk_full(now.at, &appended);
        }
        if matches!(appended, Err(log::Error::Full(_))) {
            // Following the leader's log start offset may be the only way to free space.
            self.raise_start_offset(now, fetched.log_start_offset, Reason::LeaderStart)?;
            self.waiters.change();
        }
        let bytes = appended.map_err(|error| self.failure(error))?;
        self.has_served = true;
        if end >= fetched.high_watermark {
            self.completeness = Completeness::Verified;
        }
        self.raise_high_watermark(fetched.high_watermark.min(end));
        self.raise_start_offset(now, fetched.log_start_offset, Reason::LeaderStart)?;
        if self.online()?.start_offset() != start {
            self.waiters.change();
        }
        Ok(bytes)
    }

    /// Truncates the diverging tail and returns the new log end offset. Records after the largest common epoch were
    /// never committed (KIP-279). If committed records would be truncated, nothing is removed and the next fetch
    /// carries the high watermark. Only a leader that then reports the divergence again really lacks records.
    pub fn diverged(&mut self, now: Now, divergence: &Divergence) -> Result<Offset, Failure> {
        let (log, _) = self.following(divergence.leader_epoch)?;
        let own = log.epoch_end_offset(divergence.epoch).map_or(log.end_offset(), |(_, end)| end);
        if own == log.end_offset() && own == log.start_offset() && log.latest_epoch() > Some(divergence.epoch) {
            // The diverging records are all deleted, so no truncation would remove their epoch, and the fetch would repeat.
            self.restart(now, own)?;
        }
        self.truncate(now, own.min(divergence.end_offset))
    }

    /// Truncates to the leader's log end offset, or restarts at its log start offset. Returns the new log end offset.
    pub fn out_of_range(&mut self, now: Now, leader: &OutOfRange) -> Result<Offset, Failure> {
        let (log, _) = self.following(leader.leader_epoch)?;
        types::mark!(
            "restarted-follower-out-of-range-again",
            log.start_offset() == log.end_offset() && (Offset(1)..leader.start_offset).contains(&log.end_offset())
        );
        if log.end_offset() > leader.end_offset {
            return self.truncate(now, leader.end_offset);
        }
        // The leader has deleted either all of these offsets or all of these epochs. In the latter case, the records
        // below its log start offset may have diverged too.
        let end = self.truncate(now, leader.start_offset)?;
        if end > leader.start_offset {
            // The records from there on are committed, so the next fetch decides.
            return Ok(end);
        }
        self.restart(now, leader.start_offset)?;
        self.raise_high_watermark(leader.start_offset);
        Ok(leader.start_offset)
    }

    /// As `out_of_range`, if the leader has remote records before `start_offset`. It only truncates: the log must restart with the
    /// leader's log start offset and producer state, which come from remote storage.
    pub fn truncate_for_remote(&mut self, now: Now, leader: &OutOfRange) -> Result<Offset, Failure> {
        let (log, _) = self.following(leader.leader_epoch)?;
        let to = if log.end_offset() > leader.end_offset { leader.end_offset } else { leader.start_offset };
        self.truncate(now, to)
    }

    fn truncate(&mut self, now: Now, to: Offset) -> Result<Offset, Failure> {
        let high_watermark = self.high_watermark;
        self.following(self.leader_epoch)?;
        let log = self.log_for_discard()?;
        let (end, is_permitted) = (log.end_offset(), log.may_discard(now, Span::From(to), Reason::Diverged));
        if !is_permitted.map_err(|error| self.failure(error))? {
            if std::mem::replace(&mut self.sends_high_watermark, true) {
                return Err(self.refuse_to_lose(to, high_watermark));
            }
            return Ok(end);
        }
        let truncated = self.online()?.discard(now, Span::From(to), Reason::Diverged);
        self.truncated(truncated)?;
        let end = self.online()?.end_offset();
        self.high_watermark = self.high_watermark.min(end);
        Ok(end)
    }

    /// Empties a log whose records the leader has all deleted.
    fn restart(&mut self, now: Now, restart_at: Offset) -> Result<(), Failure> {
        let restarted = self.log_for_discard()?.discard(now, Span::All { restart_at }, Reason::LeaderStart);
        self.truncated(restarted)
    }

    /// Raises the log start offset to `to`, but not above the high watermark.
    pub(crate) fn raise_start_offset(&mut self, now: Now, to: Offset, reason: Reason) -> Result<(), Failure> {
        let to = to.min(self.high_watermark);
        if to <= self.online()?.start_offset() {
            return Ok(());
        }
        let raised = self.log_for_discard()?.discard(now, Span::Before(to), reason);
        raised.map_err(|error| self.failure(error))
    }

    /// The log decides by its own high watermark, which a failed append may have lowered by restarting the log.
    fn log_for_discard(&mut self) -> Result<&mut Log, Failure> {
        let high_watermark = self.high_watermark;
        let log = self.online()?;
        log.set_high_watermark(high_watermark.min(log.end_offset()));
        Ok(log)
    }

    fn refuse_to_lose(&mut self, from: Offset, to: Offset) -> Failure {
        let message = format!(
            "{}: refusing to truncate, because the leader (node {}) lacks the committed records from offset \
             {from} to {to}. Keep this directory, which may be their only copy, and see \"Recover from an \
             incomplete leader\" in docs/disks.md",
            self.log.as_ref().map_or_else(|offline| offline.reason.clone(), Log::describe),
            self.leader().unwrap_or(NodeId(-1)),
        );
        self.go_offline(message.clone());
        Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, message)
    }

    fn truncated(&mut self, result: Result<(), Error>) -> Result<(), Failure> {
        self.waiters.change();
        match result {
            Ok(()) => Ok(()),
            // The truncation may be partial, so the state of the files is unknown.
            Err(error) => {
                self.go_offline_for(&error);
                Err(self.failure(error))
            }
        }
    }

    /// The log and the follower state, if this replica is an online follower in epoch `requested`.
    fn following(&mut self, requested: LeaderEpoch) -> Result<(&mut Log, Following), Failure> {
        self.check_epoch(requested)?;
        match (&mut self.log, &self.role) {
            (Err(offline), _) => Err(Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, offline.reason.clone())),
            (Ok(log), Role::Follower(following)) => Ok((log, *following)),
            (Ok(_), Role::Leader(_)) => {
                Err(Failure::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "this replica is the leader, not a follower"))
            }
        }
    }
}

/// Whether the first batch starts before the fetch offset.
fn spans(fetched: &Fetched) -> bool {
    Header::parse(fetched.records).is_ok_and(|header| header.base_offset < fetched.offset)
}
