//! The follower role: fetches the log, truncates a diverging tail and downloads snapshots. A fetch acknowledges that
//! everything below its offset is durable, so it waits for the fsync.

use crate::damage;
use crate::interface::{Output, Peer};
use crate::lineage::ADVICE;
use crate::message::{
    Call, EpochEnd, Fetch, FetchResponse, FetchSnapshot, FetchSnapshotResponse, LeaderView, SnapshotId, UpdateVoter,
};
use crate::quorum::{CATCHING_UP, HINT_JITTER_MS, Purpose, Quorum, Sent, Standing};
use crate::role::{Download, FollowerState, Role};
use crate::snapshot;
use crate::storage::StorageError;
use log::Disk;
use types::{ErrorCode, Instant, NodeId, Now, Offset};

/// The minimum interval between suspicions of the leader after closed connections.
const HINT_PAUSE_MS: u64 = 300;
/// How often a voter with a new endpoint sends UpdateRaftVoter.
const UPDATE_MS: u64 = 1000;
/// The leader may have a shorter fetch timeout than this node, as while that setting is being raised.
const KEEPALIVE_MS_MAX: u64 = 1000;

impl Quorum {
    fn following(&mut self) -> Option<&mut FollowerState> {
        let Role::Follower(following) = &mut self.role else { return None };
        Some(following)
    }

    pub(crate) fn drive_follower(&mut self, now: Now) {
        if self.failed {
            return;
        }
        // Fetched records are acknowledged only once they are durable.
        if !self.storage.is_synced() {
            return self.keep_alive(now);
        }
        let endpoint = self.view().endpoint;
        let (Some(following), Some(endpoint)) = (self.following(), endpoint) else { return };
        if following.fetching.is_some() || following.fetch_at > now.at {
            return;
        }
        let to = Peer { node: Some(following.leader), endpoint };
        let download = following.download.as_ref().map(|download| (download.id, download.bytes.len() as u64));
        let (call, purpose) = match download {
            Some((snapshot, position)) => (
                Call::FetchSnapshot(FetchSnapshot {
                    replica: self.key(),
                    current_epoch: self.epoch,
                    snapshot,
                    position,
                    max_bytes: self.config.fetch_bytes_max,
                }),
                Purpose::Snapshot,
            ),
            None => (Call::Fetch(self.verifying_fetch().unwrap_or_else(|| self.next_fetch())), Purpose::Fetch),
        };
        // A failed fetch starts a pre-vote, so silence must not fail it before the fetch timeout.
        let timeout_ms =
            (self.config.fetch_max_wait_ms + self.config.request_timeout_ms).max(self.config.fetch_timeout_ms);
        let keepalive = match &call {
            Call::Fetch(fetch) if self.unverified.is_none() => {
                Some((self.next_keepalive(now), Fetch { max_wait_ms: 0, max_bytes: 1, ..fetch.clone() }))
            }
            _ => None,
        };
        let token = self.send(now, to.clone(), call, purpose, timeout_ms);
        if let Some(following) = self.following() {
            (following.fetching, following.keepalive) = (Some(token), keepalive);
        }
        self.update_voter(now, to);
    }

    /// Repeats the last fetch, which acknowledges nothing new. Without fetches the leader would resign during a slow fsync, and
    /// an election needs the same disks.
    fn keep_alive(&mut self, now: Now) {
        let (endpoint, next) = (self.view().endpoint, self.next_keepalive(now));
        let Some(following) = self.following() else { return };
        let Some((at, fetch)) = following.keepalive.as_mut().filter(|(at, _)| *at <= now.at) else { return };
        *at = next;
        let (call, node) = (Call::Fetch(fetch.clone()), Some(following.leader));
        if let Some(endpoint) = endpoint {
            self.send(now, Peer { node, endpoint }, call, Purpose::Probe, self.config.request_timeout_ms);
        }
    }

    fn next_keepalive(&self, now: Now) -> Instant {
        now.at.plus_ms(self.config.fetch_timeout_ms.div_ceil(2).clamp(1, KEEPALIVE_MS_MAX))
    }

    /// The response to a fetch whose records are not used.
    pub(crate) fn on_probed(&mut self, now: Now, sent: Sent, fetched: &FetchResponse) {
        self.observe(now, &fetched.leader);
        let is_from_leader = fetched.error.is_ok() && sent.epoch == self.epoch;
        if let Some(following) =
            self.following().filter(|following| is_from_leader && sent.node == Some(following.leader))
        {
            following.last_response_at = following.last_response_at.and(Some(now.at));
        }
    }

    pub(crate) fn next_fetch(&self) -> Fetch {
        Fetch {
            replica: self.key(),
            current_epoch: self.epoch,
            offset: self.storage.end(),
            last_epoch: self.storage.last_epoch(),
            high_watermark: self.high_watermark,
            max_wait_ms: self.config.fetch_wait_ms(),
            max_bytes: self.config.fetch_bytes_max,
        }
    }

    /// Sends this voter's endpoint to the leader, if it differs from the one in the log.
    fn update_voter(&mut self, now: Now, leader: Peer) {
        let key = self.key();
        let moved = |voter: &crate::Voter| voter.directory == key.directory && voter.endpoint != self.config.endpoint;
        if self.storage.is_static() || !self.storage.voters().get(key.id).is_some_and(moved) {
            return;
        }
        let Some(following) = self.following() else { return };
        if following.update_at > now.at || following.last_response_at.is_none() {
            return;
        }
        following.update_at = now.at.plus_ms(UPDATE_MS);
        let call = Call::UpdateVoter(UpdateVoter {
            current_epoch: self.epoch,
            voter: key,
            endpoint: self.config.endpoint.clone(),
        });
        self.send(now, leader, call, Purpose::Update, self.config.request_timeout_ms);
    }

    pub(crate) fn on_fetched(&mut self, now: Now, token: u64, sent: Sent, fetched: &FetchResponse) {
        self.observe(now, &fetched.leader);
        if !self.accept_response(now, token, sent, fetched.error, &fetched.leader) {
            return;
        }
        if let Some(own) = self.unverified.take() {
            return self.verify(own, fetched);
        }
        let result = match (fetched.diverging, fetched.snapshot) {
            (Some(theirs), _) => self.truncate_diverging(now, theirs),
            (None, Some(id)) => {
                self.begin_download(id);
                Ok(())
            }
            // Only here are the logs known to match up to this log's end, so that the leader's high watermark applies.
            (None, None) => self.storage.append_fetched(now, &fetched.records, self.epoch).map(|records| {
                self.fetched_records += records;
                self.learn_high_watermark(now, fetched.high_watermark);
                if fetched.records.is_empty() {
                    self.end_catch_up();
                }
            }),
        };
        if let Err(failure) = result {
            self.retry_fetch(now);
            self.on_storage_error(failure);
        }
    }

    /// After a failure, the next empty fetch tries again.
    fn end_catch_up(&mut self) {
        self.note_caught_up();
        if self.standing == Standing::Complete {
            return;
        }
        let removed = self.disk.remove(CATCHING_UP).and_then(|()| self.disk.sync_folder(""));
        let Ok(kept) = removed.and_then(|()| damage::end_repair(&self.disk, self.storage.end())) else { return };
        self.standing = Standing::Complete;
        if let Some(kept) = kept {
            self.push(Output::Note(format!("the metadata log is repaired; the damaged files are in {kept}")));
        }
    }

    /// Whether this is a successful response to the pending fetch. Any other response is fully handled here.
    fn accept_response(&mut self, now: Now, token: u64, sent: Sent, error: ErrorCode, leader: &LeaderView) -> bool {
        let epoch = self.epoch;
        let deadline = now.at.plus_ms(self.config.fetch_timeout_ms);
        let Some(following) = self.following().filter(|following| following.fetching == Some(token)) else {
            return false;
        };
        following.fetching = None;
        following.fetch_at = now.at;
        if sent.epoch != epoch {
            return false;
        }
        if error.is_ok() {
            following.last_response_at = Some(now.at);
            following.deadline = deadline;
            (self.lost_elections, self.deferrals_left, self.unreached_leader) = (0, 0, None);
            return true;
        }
        following.download = None;
        if error == ErrorCode::NOT_LEADER_OR_FOLLOWER && leader.epoch == epoch && leader.leader.is_none() {
            // The leader resigned, and its EndQuorumEpoch was lost.
            if self.is_voter() {
                self.resigned_epoch = epoch;
            }
            let wait_ms = self.rng.below(HINT_JITTER_MS);
            self.wait(now, wait_ms);
            return false;
        }
        if error == ErrorCode::INCONSISTENT_CLUSTER_ID {
            let cluster = self.config.cluster_id.clone();
            self.push(Output::Note(format!(
                "the quorum leader belongs to a different cluster than this node ({cluster}); check the voter \
                 addresses"
            )));
        }
        self.retry_fetch(now);
        false
    }

    fn retry_fetch(&mut self, now: Now) {
        let fetch_at = now.at.plus_ms(self.config.retry_backoff_ms);
        if let Some(following) = self.following() {
            following.fetch_at = fetch_at;
        }
    }

    /// Truncates the diverging tail, which was never committed.
    fn truncate_diverging(&mut self, now: Now, theirs: EpochEnd) -> Result<(), StorageError> {
        let end = self.storage.common_end(theirs);
        let committed = self.high_watermark.max(self.storage.committed());
        if end < committed {
            return Err(StorageError::Fatal(format!(
                "the leader's log differs from this one at offset {end}, below the committed offset {committed}. {ADVICE}"
            )));
        }
        if end == self.storage.end() {
            return Err(StorageError::Retriable(format!(
                "the quorum leader reported a diverging epoch, but there is nothing to truncate below the log end \
                 offset {end}"
            )));
        }
        self.storage.truncate(now, end)
    }

    fn learn_high_watermark(&mut self, now: Now, leaders: Offset) {
        let known = leaders.min(self.storage.end());
        if known > self.high_watermark {
            self.high_watermark = known;
            self.storage.set_high_watermark(known);
            self.deliver(now);
        }
    }

    pub(crate) fn fetch_failed(&mut self, now: Now, token: u64) {
        if let Some(following) = self.following()
            && following.fetching == Some(token)
        {
            following.fetching = None;
            self.retry_fetch(now);
            self.suspect_leader(now);
        }
    }

    pub(crate) fn on_link_closed(&mut self, now: Now, node: NodeId) {
        if self.following().is_some_and(|following| following.leader == node) {
            self.suspect_leader(now);
        }
    }

    /// The leader may be down. Starting a pre-vote is harmless: voters in contact with the leader reject it.
    fn suspect_leader(&mut self, now: Now) {
        let jitter = self.rng.below(HINT_JITTER_MS);
        let earliest = self.suspected_at.map_or(now.at, |at| at.plus_ms(HINT_PAUSE_MS)).max(now.at);
        if let Some(following) = self.following() {
            following.last_response_at = None;
            following.deadline = following.deadline.min(earliest.plus_ms(jitter));
        }
    }

    /// A sync has finished, so the next fetch may acknowledge it. Its duration does not count towards the fetch
    /// timeout.
    pub(crate) fn synced(&mut self, now: Now) {
        let deadline = now.at.plus_ms(self.config.fetch_timeout_ms);
        if let Some(following) = self.following()
            && following.last_response_at.is_some()
            && following.fetching.is_none()
        {
            following.deadline = following.deadline.max(deadline);
        }
    }

    fn begin_download(&mut self, id: SnapshotId) {
        if let Some(following) = self.following() {
            following.download = Some(Download { id, bytes: Vec::new() });
        }
    }

    pub(crate) fn on_snapshot_chunk(&mut self, now: Now, token: u64, sent: Sent, piece: &FetchSnapshotResponse) {
        self.observe(now, &piece.leader);
        if !self.accept_response(now, token, sent, piece.error, &piece.leader) {
            return;
        }
        let Some(following) = self.following() else { return };
        let Some(download) = &mut following.download else { return };
        let fits = piece.snapshot == download.id
            && piece.position == download.bytes.len() as u64
            && !piece.bytes.is_empty()
            && piece.size <= snapshot::BYTES_MAX as u64;
        if !fits {
            following.download = None;
            self.retry_fetch(now);
            return;
        }
        download.bytes.extend_from_slice(&piece.bytes);
        if download.bytes.len() as u64 >= piece.size
            && let Some(whole) = following.download.take()
            && let Err(failure) = self.install(now, &whole)
        {
            self.retry_fetch(now);
            self.on_storage_error(failure);
        }
    }

    fn install(&mut self, now: Now, download: &Download) -> Result<(), StorageError> {
        let id = download.id;
        let content = snapshot::decode(id, &download.bytes, self.config.listener.as_ref()).map_err(|why| {
            StorageError::Retriable(format!("failed to decode the snapshot from the quorum leader: {why}"))
        })?;
        if id.end_offset < self.high_watermark {
            return Err(StorageError::Retriable(format!(
                "the leader sent a snapshot that ends at {}, below the high watermark {}",
                id.end_offset, self.high_watermark
            )));
        }
        self.check_snapshot(content.voters.as_ref())?;
        self.storage.install(now, &content, &download.bytes)?;
        self.high_watermark = id.end_offset;
        self.applied = id.end_offset;
        self.storage.set_high_watermark(id.end_offset);
        self.push(Output::LoadSnapshot { id, records: content.records });
        Ok(())
    }
}
