//! The leader role: replicates the metadata log, and decides when a record is committed.
//!
//! A committed record must survive the loss of any minority of the voters, and every later leader must have it. The
//! followers pull the log. A follower fetches from an offset only once everything below it is fsynced, so its fetch is
//! also its acknowledgement. The high watermark, below which records are committed, is the highest offset that a
//! majority of the voters has synced.
//!
//! A majority is not enough for a record of an earlier epoch, because a voter whose log ends in a later epoch could
//! still win an election and replace it. So a new leader first appends a `LeaderChange` record, and moves the high
//! watermark only when a majority has that too. Only then does it emit `BecameLeader` and accept appends.
//!
//! A leader that a majority has not fetched from for one and a half fetch timeouts resigns, because the others may have
//! elected a new one.
//!
//! # Example
//!
//! Voter 2 of three wins epoch 6 with a log that ends at offset 100, and appends its `LeaderChange` there.
//!
//! | Fetch | Result |
//! |---|---|
//! | Voter 3 at 98, last epoch 5 | It gets the records from 98 on. |
//! | Voter 3 at 100, last epoch 5 | A majority has offset 99, but that is of epoch 5, so nothing is committed yet. |
//! | Voter 3 at 101, last epoch 6 | The high watermark becomes 101, once the leader's own fsync has finished. |
//! | Voter 1 at 103, last epoch 5 | Epoch 5 ends at 100 here. The fetch counts for nothing, and 1 truncates to 100. |

use crate::control::{self, Control};
use crate::interface::{AppendError, Output};
use crate::message::{
    BeginQuorumEpoch, Call, EndQuorumEpoch, Fetch, FetchResponse, FetchSnapshot, ReplicaKey, Response,
};
use crate::quorum::{Purpose, Quorum};
use crate::role::{LeaderState, Parked, Progress, Role, Waiting};
use crate::storage::{Fit, StorageError};
use crate::voters::Voter;
use bytes::Bytes;
use record::{Builder, Template};
use types::limits::{METADATA_FETCHES_PARKED_MAX, METADATA_OBSERVERS_MAX};
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, Timestamp, Uuid};

/// An observer that has not fetched for this long is dropped.
const OBSERVER_MS: u64 = 300_000;

impl LeaderState {
    /// A voter's progress. Only the directory id in the voter set counts; if that is not known yet, the one that
    /// fetched last.
    pub fn progress_of(&self, voter: &Voter) -> Option<(ReplicaKey, &Progress)> {
        let id = voter.id;
        let all = ReplicaKey { id, directory: Uuid::ZERO }..=ReplicaKey { id, directory: Uuid([0xff; 16]) };
        let own =
            self.progress.range(all).filter(|(key, _)| voter.directory.is_zero() || voter.directory == key.directory);
        own.max_by_key(|(_, progress)| progress.fetched_at).map(|(key, progress)| (*key, progress))
    }

    pub fn fetched_at(&self, voter: &Voter) -> Instant {
        self.progress_of(voter).map_or(self.since, |(_, progress)| progress.fetched_at)
    }
}

impl Quorum {
    pub(crate) fn leading(&mut self) -> Option<&mut LeaderState> {
        let Role::Leader(leading) = &mut self.role else { return None };
        Some(leading)
    }

    /// Becomes the leader. The epoch starts with a LeaderChange record, and with the voter set if the log has none yet
    /// and the quorum is not static.
    pub(crate) fn lead(&mut self, now: Now) {
        let Role::Candidate(ballot) = &self.role else { return };
        let granting = ballot.granted.clone();
        self.leader = Some(self.config.node);
        self.leader_endpoint = None;
        (self.lost_elections, self.deferrals_left) = (0, 0);
        self.unverified = None;
        self.note_caught_up();
        // A Kafka node that later runs on this directory exits if others report that it led an epoch unknown to it.
        self.persist();
        let leading = LeaderState { epoch_start: self.storage.end(), since: now.at, ..LeaderState::default() };
        self.role = Role::Leader(Box::new(leading));
        self.announce();
        let keys: Vec<ReplicaKey> = self.storage.voters().iter().map(Voter::key).collect();
        let granting = keys.iter().copied().filter(|key| granting.contains(&key.id)).collect();
        let mut records = vec![Control::LeaderChange { leader: self.config.node, voters: keys, granting }];
        if self.storage.voters_unwritten() && !self.is_static() {
            let mut voters = self.storage.voters().clone();
            if let Some(own) = voters.get(self.config.node).cloned() {
                let (directory, endpoint) = (self.config.directory, self.config.endpoint.clone());
                voters = voters.with(Voter { directory, endpoint, ..own });
            }
            records.extend([Control::KRaftVersion, Control::Voters(voters)]);
        }
        if let Err(failure) = self.append_control(now, &records)
            && !self.on_storage_error(failure)
        {
            self.resign(now);
        }
    }

    pub(crate) fn append_control(&mut self, now: Now, records: &[Control]) -> Result<(), StorageError> {
        let batch = control::batch(Template::default(), now.wall, records);
        self.append_batch(now, batch, records.len())
    }

    fn append_batch(&mut self, now: Now, batch: Bytes, records: usize) -> Result<(), StorageError> {
        self.storage.append(now, batch, self.epoch)?;
        self.appended_records += records as u64;
        self.serve_parked(now);
        self.sync();
        Ok(())
    }

    /// Appends the controller's records as one batch, so that they are committed atomically. `epoch` is that of
    /// `BecameLeader`. Returns their end offset; they are committed when `Committed` reaches it.
    pub fn append(&mut self, now: Now, epoch: LeaderEpoch, records: &[Bytes]) -> Result<Offset, AppendError> {
        if self.failed || epoch != self.epoch || !self.leading().is_some_and(|leading| leading.confirmed) {
            return Err(AppendError::NotLeader);
        }
        let mut builder = Builder::new(Template::default());
        for record in records {
            builder.append(now.wall, None, Some(record), &[]);
        }
        if builder.is_empty() {
            return Ok(self.storage.end());
        }
        match self.append_batch(now, builder.finish(), records.len()) {
            Ok(()) => Ok(self.storage.end()),
            Err(StorageError::Retriable(why)) => Err(AppendError::Refused(why)),
            Err(fatal @ StorageError::Fatal(_)) => {
                self.on_storage_error(fatal);
                Err(AppendError::NotLeader)
            }
        }
    }

    pub(crate) fn on_fetch(&mut self, now: Now, token: u64, fetch: Fetch) {
        let error = self.check_epoch(fetch.current_epoch);
        if !error.is_ok() {
            let leader = self.live_leader_view(now);
            self.reply_fetch(token, FetchResponse { error, leader, ..self.empty_fetch() });
            return;
        }
        match self.storage.fit(fetch.offset, fetch.last_epoch) {
            Fit::Diverging(end) => {
                self.reply_fetch(token, FetchResponse { diverging: Some(end), ..self.empty_fetch() })
            }
            Fit::Snapshot(id) => self.reply_fetch(token, FetchResponse { snapshot: Some(id), ..self.empty_fetch() }),
            Fit::Valid => {
                self.note_fetch(now, fetch.replica, Some(fetch.offset));
                self.advance(now);
                self.note_acknowledged(&fetch);
                self.learn_directories(now);
                self.respond_or_park(now, token, fetch);
            }
        }
    }

    /// Checks that this node is the leader of the request's epoch.
    pub(crate) fn check_epoch(&mut self, requested: LeaderEpoch) -> ErrorCode {
        if requested < self.epoch {
            ErrorCode::FENCED_LEADER_EPOCH
        } else if requested > self.epoch {
            ErrorCode::UNKNOWN_LEADER_EPOCH
        } else if self.leading().is_none() {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        } else {
            ErrorCode::NONE
        }
    }

    /// Unknown until this leader has committed its epoch: an earlier leader may have sent a higher one, and a Kafka follower
    /// exits if it decreases.
    fn announced_high_watermark(&self) -> Offset {
        match &self.role {
            Role::Leader(leading) if self.high_watermark > leading.epoch_start => self.high_watermark,
            _ => Offset::NONE,
        }
    }

    fn empty_fetch(&self) -> FetchResponse {
        FetchResponse {
            high_watermark: self.announced_high_watermark(),
            log_start_offset: self.storage.start(),
            ..FetchResponse::empty(ErrorCode::NONE, self.view())
        }
    }

    fn reply_fetch(&mut self, token: u64, response: FetchResponse) {
        self.push(Output::Reply { token, response: Response::Fetch(response) });
    }

    /// Records a replica's fetch, which acknowledges everything below `offset`.
    fn note_fetch(&mut self, now: Now, replica: ReplicaKey, offset: Option<Offset>) {
        let end = self.storage.end();
        let voter = self.storage.voters().contains(replica);
        let me = self.config.node;
        let Some(leading) = self.leading().filter(|_| replica.id != me && replica.id >= NodeId(0)) else { return };
        if !leading.progress.contains_key(&replica) && !voter && leading.progress.len() >= METADATA_OBSERVERS_MAX {
            return;
        }
        let new = Progress {
            offset: Offset::NONE,
            fetched_at: now.at,
            fetched_wall: now.wall,
            caught_up_at: None,
            caught_up_wall: Timestamp::NONE,
            leader_end: end,
            sent_high_watermark: Offset::NONE,
        };
        let progress = leading.progress.entry(replica).or_insert(new);
        if let Some(offset) = offset {
            if offset >= end {
                (progress.caught_up_at, progress.caught_up_wall) = (Some(now.at), now.wall);
            } else if offset >= progress.leader_end && progress.offset != Offset::NONE {
                (progress.caught_up_at, progress.caught_up_wall) = (Some(progress.fetched_at), progress.fetched_wall);
            }
            // An older fetch may arrive late, and does not undo a newer acknowledgement.
            progress.offset = progress.offset.max(offset);
            progress.leader_end = end;
        }
        (progress.fetched_at, progress.fetched_wall) = (now.at, now.wall);
    }

    fn respond_or_park(&mut self, now: Now, token: u64, fetch: Fetch) {
        let has_data = self.has_new_data(&fetch);
        let wait_ms = fetch.max_wait_ms.min(self.config.fetch_wait_ms());
        match self.leading() {
            Some(leading) if !has_data && wait_ms > 0 && leading.parked.len() < METADATA_FETCHES_PARKED_MAX => {
                leading.parked.push(Parked { token, fetch, until: now.at.plus_ms(wait_ms) });
            }
            Some(_) => self.respond_to_fetch(token, &fetch),
            None => {
                let error = ErrorCode::NOT_LEADER_OR_FOLLOWER;
                self.reply_fetch(token, FetchResponse { error, ..self.empty_fetch() });
            }
        }
    }

    fn has_new_data(&self, fetch: &Fetch) -> bool {
        // Before Fetch 18, a follower does not say which high watermark it knows.
        let known = match &self.role {
            Role::Leader(leading) if fetch.high_watermark == Offset(i64::MAX) => leading
                .progress
                .get(&fetch.replica)
                .map_or(fetch.high_watermark, |progress| progress.sent_high_watermark),
            _ => fetch.high_watermark,
        };
        self.storage.end() > fetch.offset || self.announced_high_watermark() > known
    }

    fn respond_to_fetch(&mut self, token: u64, fetch: &Fetch) {
        let mut response = self.empty_fetch();
        if let Some(progress) = self.leading().and_then(|leading| leading.progress.get_mut(&fetch.replica)) {
            progress.sent_high_watermark = response.high_watermark;
        }
        let max_bytes = fetch.max_bytes.min(self.config.fetch_bytes_max);
        if max_bytes > 0 {
            match self.storage.serve(fetch.offset, max_bytes) {
                Ok((records, is_damaged)) => {
                    response.records = records;
                    self.note_damage(is_damaged, "log");
                }
                Err(failure) => {
                    self.on_storage_error(failure);
                    response.error = ErrorCode::KAFKA_STORAGE_ERROR;
                }
            }
        }
        self.reply_fetch(token, response);
    }

    fn note_damage(&mut self, is_damaged: bool, what: &str) {
        if is_damaged {
            self.push(Output::Note(format!(
                "the metadata {what} is damaged on disk; replacing it with a new snapshot"
            )));
        }
    }

    /// Completes the parked fetches that have new data or have timed out.
    pub(crate) fn serve_parked(&mut self, now: Now) {
        let Some(leading) = self.leading() else { return };
        for parked in std::mem::take(&mut leading.parked) {
            if parked.until <= now.at || self.has_new_data(&parked.fetch) {
                self.respond_to_fetch(parked.token, &parked.fetch);
            } else if let Some(leading) = self.leading() {
                leading.parked.push(parked);
            }
        }
    }

    pub(crate) fn on_fetch_snapshot(&mut self, now: Now, token: u64, fetch: &FetchSnapshot) {
        let mut response = fetch.empty_response(self.check_epoch(fetch.current_epoch), self.view());
        if response.error.is_ok() {
            self.note_fetch(now, fetch.replica, None);
            let is_damaged = fetch.position == 0 && self.storage.verify_snapshot();
            self.note_damage(is_damaged, "snapshot");
            let max_bytes = fetch.max_bytes.min(self.config.fetch_bytes_max);
            match self.storage.snapshot_chunk(fetch.snapshot, fetch.position, max_bytes) {
                Ok(Some((size, bytes))) => {
                    (response.size, response.bytes) = (size, bytes);
                    if fetch.position >= size {
                        response.error = ErrorCode::POSITION_OUT_OF_RANGE;
                    }
                }
                Ok(None) => response.error = ErrorCode::SNAPSHOT_NOT_FOUND,
                Err(failure) => {
                    self.on_storage_error(failure);
                    response.error = ErrorCode::KAFKA_STORAGE_ERROR;
                }
            }
        }
        self.push(Output::Reply { token, response: Response::FetchSnapshot(response) });
    }

    /// Advances the high watermark to the offset that a majority of the voters has synced, but only once that is within
    /// this leader's epoch: earlier records could still be replaced by a leader that lacks them.
    pub(crate) fn advance(&mut self, now: Now) {
        let (me, synced, end) = (self.key(), self.storage.synced(), self.storage.end());
        let Role::Leader(leading) = &self.role else { return };
        let voters = self.storage.voters();
        let mut held: Vec<Offset> = voters
            .iter()
            .map(|voter| match voter.id == me.id && voters.contains(me) {
                true => synced,
                false => leading.progress_of(voter).map_or(Offset::NONE, |(_, progress)| progress.offset),
            })
            .collect();
        held.sort_by(|a, b| b.cmp(a));
        let Some(common) = held.get(voters.majority() - 1).map(|offset| (*offset).min(end)) else { return };
        if common > leading.epoch_start && common > self.high_watermark {
            self.high_watermark = common;
            self.storage.set_high_watermark(common);
            self.deliver(now);
            self.serve_parked(now);
        }
    }

    /// Delivers the newly committed records.
    pub(crate) fn deliver(&mut self, now: Now) {
        while self.applied < self.high_watermark && !self.failed {
            match self.storage.entries(self.applied, self.high_watermark) {
                Ok((entries, end_offset)) => {
                    self.applied = end_offset;
                    self.push(Output::Committed { entries, end_offset });
                }
                Err(StorageError::Fatal(why) | StorageError::Retriable(why)) => {
                    self.fatal(format!("failed to read the metadata log: {why}"));
                }
            }
        }
        let (epoch, high_watermark) = (self.epoch, self.high_watermark);
        if let Some(leading) = self.leading()
            && !leading.confirmed
            && high_watermark > leading.epoch_start
        {
            leading.confirmed = true;
            self.unreached_leader = None;
            self.push(Output::BecameLeader { epoch });
        }
        self.settle_voters(now);
    }

    /// Resigns, and names the voters with the longest logs as preferred successors.
    pub fn resign(&mut self, now: Now) {
        self.resign_for(now, &|_| true);
    }

    /// Resigns if the other voters can elect one that `is_fit` at once, and returns whether it did. It does not touch the disk,
    /// which may be why it resigns. For the last `blocked_ms`, this node may have kept their fetches from arriving.
    pub fn hand_over(&mut self, now: Now, blocked_ms: u64, is_fit: &dyn Fn(NodeId) -> bool) -> bool {
        let Role::Leader(leading) = &self.role else { return false };
        let (voters, silence_max_ms) = (self.storage.voters(), 2 * self.config.fetch_wait_ms() + blocked_ms);
        let running: Vec<(ReplicaKey, &Progress)> = self
            .other_voters()
            .filter_map(|voter| leading.progress_of(voter))
            .filter(|(_, progress)| now.at.ms_since(progress.fetched_at) <= silence_max_ms)
            .collect();
        let has_successor = running.len() >= voters.majority()
            && running.iter().any(|(key, progress)| is_fit(key.id) && progress.offset >= self.high_watermark);
        types::mark!(
            "handover-to-blocked-voter",
            has_successor && running.iter().any(|(_, it)| now.at.ms_since(it.fetched_at) > silence_max_ms - blocked_ms)
        );
        if has_successor {
            self.resign_for(now, is_fit);
        }
        has_successor
    }

    fn resign_for(&mut self, now: Now, is_fit: &dyn Fn(NodeId) -> bool) {
        if let Some(leading) = self.step_down(now) {
            self.send_end_quorum_epoch(now, &leading, is_fit);
            self.announce();
        }
    }

    /// Ends the leadership, if any, without notifying the voters.
    pub(crate) fn step_down(&mut self, now: Now) -> Option<Box<LeaderState>> {
        self.leading()?;
        let wait_ms = self.election_wait_ms();
        let deadline = now.at.plus_ms(wait_ms);
        let next = Role::Resigned(Waiting { deadline, probe_at: deadline });
        let Role::Leader(leading) = std::mem::replace(&mut self.role, next) else { return None };
        self.leader = None;
        if leading.confirmed {
            let epoch = self.epoch;
            self.push(Output::Resigned { epoch });
        }
        let error = ErrorCode::NOT_LEADER_OR_FOLLOWER;
        for parked in &leading.parked {
            self.reply_fetch(parked.token, FetchResponse { error, ..self.empty_fetch() });
        }
        if let Some(change) = leading.change {
            let message = "the quorum leader changed; the voter change may still be committed";
            self.reply_change(change.token, change.respond, error, message);
        }
        Some(leading)
    }

    fn send_end_quorum_epoch(&mut self, now: Now, leading: &LeaderState, is_fit: &dyn Fn(NodeId) -> bool) {
        let others: Vec<Voter> = self.other_voters().cloned().collect();
        let held = |voter: &Voter| leading.progress_of(voter).map_or(Offset::NONE, |(_, progress)| progress.offset);
        let key = |voter: &Voter| leading.progress_of(voter).map_or(voter.key(), |(key, _)| key);
        let mut best: Vec<&Voter> = others.iter().collect();
        best.sort_by_key(|voter| std::cmp::Reverse((is_fit(voter.id), held(voter))));
        let end = EndQuorumEpoch {
            leader: self.config.node,
            epoch: self.epoch,
            preferred: best.into_iter().map(key).collect(),
            endpoint: Some(self.config.endpoint.clone()),
        };
        for voter in others {
            self.send_to_voter(now, voter, Call::EndQuorumEpoch(end.clone()), Purpose::End);
        }
    }

    pub(crate) fn drive_leader(&mut self, now: Now) {
        if self.quorum_deadline().is_some_and(|deadline| deadline <= now.at) {
            self.push(Output::Note(
                "resigning as quorum leader: no fetch from a majority of the voters within the timeout".to_owned(),
            ));
            self.resign(now);
        }
        self.begin_epochs(now);
        let Some(leading) = self.leading() else { return };
        if leading.parked.iter().any(|parked| parked.until <= now.at) {
            self.serve_parked(now);
        }
        self.expire_change(now);
        let voters = self.storage.voters().clone();
        if let Some(leading) = self.leading() {
            let is_expired = |progress: &Progress| now.at.ms_since(progress.fetched_at) > OBSERVER_MS;
            leading.progress.retain(|key, progress| voters.contains(*key) || !is_expired(progress));
        }
    }

    /// When the leader resigns unless more voters fetch. The others elect a new leader meanwhile.
    fn quorum_deadline(&self) -> Option<Instant> {
        let Role::Leader(leading) = &self.role else { return None };
        let own = usize::from(self.is_voter());
        let mut fetched: Vec<Instant> = self.other_voters().map(|voter| leading.fetched_at(voter)).collect();
        fetched.sort_by(|a, b| b.cmp(a));
        let needed = self.storage.voters().majority() - own;
        let oldest = fetched.get(needed.checked_sub(1)?)?;
        Some(oldest.plus_ms(self.config.fetch_timeout_ms * 3 / 2))
    }

    /// Sends BeginQuorumEpoch to the voters that are not fetching.
    fn begin_epochs(&mut self, now: Now) {
        let interval_ms = self.config.fetch_timeout_ms / 2;
        let (me, epoch, own) = (self.config.node, self.epoch, self.config.endpoint.clone());
        let voters: Vec<Voter> = self.other_voters().cloned().collect();
        for voter in voters {
            let Some(leading) = self.leading() else { return };
            if leading.begin_at.get(&voter.id).is_some_and(|at| *at > now.at) {
                continue;
            }
            let fetched = leading.progress_of(&voter).map(|(_, progress)| progress.fetched_at.plus_ms(interval_ms));
            if let Some(next) = fetched.filter(|next| *next > now.at) {
                leading.begin_at.insert(voter.id, next);
                continue;
            }
            leading.begin_at.insert(voter.id, now.at.plus_ms(interval_ms));
            let begin = BeginQuorumEpoch { voter: voter.key(), leader: me, epoch, endpoint: Some(own.clone()) };
            self.send_to_voter(now, voter, Call::BeginQuorumEpoch(begin), Purpose::Begin);
        }
    }

    /// The next deadline of the current role.
    pub(crate) fn role_wake(&self) -> Option<Instant> {
        match &self.role {
            Role::Unattached(waiting) | Role::Resigned(waiting) => match self.may_be_candidate() {
                true => Some(waiting.deadline.min(waiting.probe_at)),
                false => Some(waiting.probe_at),
            },
            Role::Prospective(ballot) | Role::Candidate(ballot) => {
                ballot.due.values().copied().chain([ballot.deadline]).min()
            }
            Role::Follower(following) => {
                let durable = self.storage.is_synced();
                let may_fetch = following.fetching.is_none() && durable;
                let fetch_at = (may_fetch && self.view().endpoint.is_some()).then_some(following.fetch_at);
                let keepalive_at = following.keepalive.as_ref().map(|(at, _)| *at);
                fetch_at.into_iter().chain(if durable { Some(following.deadline) } else { keepalive_at }).min()
            }
            Role::Leader(leading) => {
                let others = self.other_voters();
                let begin = others.map(|voter| leading.begin_at.get(&voter.id).copied().unwrap_or(leading.since)).min();
                let parked = leading.parked.iter().map(|parked| parked.until).min();
                let change = leading.change.map(|change| change.until);
                [begin, parked, change, self.quorum_deadline()].into_iter().flatten().min()
            }
        }
    }
}
