//! The state of one quorum node, event dispatch and role transitions.

use crate::config::Config;
use crate::damage;
use crate::interface::{Input, Output, Peer};
use crate::lineage::BatchId;
use crate::message::{Call, Endpoint, LeaderView, ReplicaKey, Request, Response};
use crate::older_copy::OlderCopies;
use crate::peers;
use crate::relocation::Relocation;
use crate::role::{FollowerState, Role, Waiting};
use crate::state_file::{self, ElectionState};
use crate::storage::{Storage, StorageError};
use crate::voters::Voter;
use log::{Disk, DynDisk, JobDone, Trust};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, Rng};

/// The purpose of an outgoing request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Vote {
        pre_vote: bool,
    },
    Begin,
    End,
    Fetch,
    Snapshot,
    /// A fetch of a node that looks for the leader, or that waits for its fsync.
    Probe,
    Update,
    /// A fetch in place of a pre-vote, to a voter that has none (Kafka 3.9).
    PreVoteFetch,
    /// A pre-vote to this voter's own former address.
    DuplicateCheck,
}

impl Purpose {
    fn matches_response(self, response: &Response) -> bool {
        match self {
            Purpose::Vote { .. } | Purpose::DuplicateCheck => matches!(response, Response::Vote(_)),
            Purpose::Begin => matches!(response, Response::BeginQuorumEpoch(_)),
            Purpose::End => matches!(response, Response::EndQuorumEpoch(_)),
            Purpose::Fetch | Purpose::Probe | Purpose::PreVoteFetch => matches!(response, Response::Fetch(_)),
            Purpose::Snapshot => matches!(response, Response::FetchSnapshot(_)),
            Purpose::Update => matches!(response, Response::UpdateVoter(_)),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    pub node: Option<NodeId>,
    pub purpose: Purpose,
    /// The epoch in which it was sent.
    pub epoch: LeaderEpoch,
    pub deadline: Instant,
}

/// One node of the metadata quorum.
pub struct Quorum {
    pub(crate) config: Config,
    pub(crate) disk: DynDisk,
    pub(crate) storage: Storage,
    pub(crate) rng: Rng,
    pub(crate) epoch: LeaderEpoch,
    /// The candidate that this node voted for in this epoch.
    pub(crate) voted: Option<ReplicaKey>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_endpoint: Option<Endpoint>,
    pub(crate) role: Role,
    pub(crate) high_watermark: Offset,
    /// Everything below was delivered.
    pub(crate) applied: Offset,
    pub(crate) sent: BTreeMap<u64, Sent>,
    next_token: u64,
    pub(crate) outputs: Vec<Output>,
    tick_at: Instant,
    /// A fatal error has stopped the node.
    pub(crate) failed: bool,
    /// The epoch whose leader is known only from `quorum-state`, which has no checksum.
    unconfirmed_epoch: Option<LeaderEpoch>,
    /// Elections lost in a row.
    pub(crate) lost_elections: u32,
    /// How often it will still let a better log go first. 0 once it has had a leader.
    pub(crate) deferrals_left: u8,
    /// When this node last started a pre-vote against a leader that it was following.
    pub(crate) suspected_at: Option<Instant>,
    /// The last leader that this node was told to follow, and since when no leader has responded to it.
    pub(crate) unreached_leader: Option<(NodeId, Instant)>,
    /// The last epoch whose leader has told this voter that it resigned.
    pub(crate) resigned_epoch: LeaderEpoch,
    /// A pre-vote of the current election was granted without a comparison of logs.
    pub(crate) has_unchecked_pre_vote: bool,
    /// The voters whose last response granted a pre-vote to this node's empty log.
    pub(crate) empty_voters: BTreeSet<NodeId>,
    /// Selects the next address to probe for the leader.
    pub(crate) probes: usize,
    pub(crate) relocation: Relocation,
    pub(crate) standing: Standing,
    pub(crate) older_copies: OlderCopies,
    /// As last stored.
    peers: Vec<Endpoint>,
    /// A committed batch that no leader has confirmed since the start.
    pub(crate) unverified: Option<BatchId>,
    announced: (Option<NodeId>, LeaderEpoch),
    /// Records appended as the leader, and as a follower, since the start.
    pub(crate) appended_records: u64,
    pub(crate) fetched_records: u64,
}

/// Whether this node has every record that it may have acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Complete,
    /// The marker `CATCHING_UP` exists.
    Joining,
    /// It has lost its log, but not its directory id. `damage::REPAIRING` exists.
    Repairing,
}

/// Marks an empty directory that joined an existing cluster and has not yet replicated the whole metadata log. A static quorum
/// does not know its voters' directories, so only the node itself knows that it may have lost votes and records.
pub const CATCHING_UP: &str = ".vltava_catching_up";

/// The maximum jitter after a closed connection, so that a leader's followers do not all start an election at once.
pub(crate) const HINT_JITTER_MS: u64 = 40;
/// The delay before a starting node's first pre-vote. It disrupts nobody, because voters with a leader reject it.
const START_MS: u64 = 20;
const START_JITTER_MS: u64 = 200;
/// Bounded, because the voter with the best log may be unable to reach a majority.
const DEFERRALS: u8 = 3;
const TICK_MS: u64 = 1000;
const STEPS_MAX: usize = 8;

impl Quorum {
    /// Opens the stored log and state. The only voter becomes the leader at once, and commits and delivers its log.
    pub fn open(disk: DynDisk, mut config: Config, now: Now, trust: Trust, rng: Rng) -> Result<Quorum, String> {
        let mut opened = Storage::open(disk.clone(), &config, now, trust)?;
        opened.notes.extend(damage::set_aside_vote(&disk, &config)?);
        let mut storage = opened.storage;
        let mut saved = state_file::load(&disk)?;
        if saved.epoch < storage.last_epoch() {
            saved = ElectionState { epoch: storage.last_epoch(), ..ElectionState::NEW };
        }
        if storage.is_static() && !storage.is_new() {
            refuse_lone_static_voter(&disk, &config, saved)?;
        }
        let peers = peers::load(&disk);
        let standing = if disk.exists(damage::REPAIRING) {
            config.bootstrap.extend(peers.iter().cloned());
            Standing::Repairing
        } else if disk.exists(CATCHING_UP) {
            Standing::Joining
        } else {
            Standing::Complete
        };
        let start = storage.start();
        let mut quorum = Quorum {
            relocation: Relocation::detect(&config, storage.voters())?,
            unverified: storage.last_committed(),
            standing,
            older_copies: OlderCopies::default(),
            peers,
            config,
            disk,
            storage,
            rng,
            epoch: saved.epoch,
            voted: saved.voted,
            leader: None,
            leader_endpoint: None,
            role: Role::Unattached(Waiting { deadline: now.at, probe_at: now.at }),
            high_watermark: start,
            applied: start,
            sent: BTreeMap::new(),
            next_token: 0,
            outputs: opened.notes.into_iter().map(Output::Note).collect(),
            tick_at: now.at.plus_ms(TICK_MS),
            failed: false,
            unconfirmed_epoch: None,
            lost_elections: 0,
            deferrals_left: DEFERRALS,
            suspected_at: None,
            unreached_leader: None,
            resigned_epoch: LeaderEpoch::NONE,
            has_unchecked_pre_vote: false,
            empty_voters: BTreeSet::new(),
            probes: 0,
            announced: (None, LeaderEpoch::NONE),
            appended_records: 0,
            fetched_records: 0,
        };
        quorum
            .outputs
            .extend(opened.snapshot.map(|content| Output::LoadSnapshot { id: content.end, records: content.records }));
        quorum.load_acknowledged();
        quorum.begin(now, saved);
        Ok(quorum)
    }

    fn begin(&mut self, now: Now, saved: ElectionState) {
        let alone = self.is_voter() && self.may_be_candidate() && self.storage.voters().len() == 1;
        if alone {
            self.start_election(now);
            if let Some(at) = self.outputs.iter().position(|output| matches!(output, Output::Job(_)))
                && let Output::Job(job) = self.outputs.remove(at)
            {
                self.job_done(now, job.run());
            }
            return;
        }
        if self.begin_relocation(now, saved) {
            return;
        }
        let wait_ms = START_MS + self.rng.below(START_JITTER_MS);
        let waiting = Waiting { deadline: now.at.plus_ms(wait_ms), probe_at: now.at };
        self.unconfirmed_epoch = saved.leader.map(|_| self.epoch);
        match saved.leader {
            Some(leader) if leader == self.config.node => self.role = Role::Resigned(waiting),
            Some(leader) => {
                self.leader = Some(leader);
                self.role = Role::Follower(FollowerState::new(leader, now.at, self.config.fetch_timeout_ms));
            }
            None => self.role = Role::Unattached(waiting),
        }
        self.announce();
    }

    /// Handles an event. `take_outputs` returns the resulting actions.
    pub fn handle(&mut self, now: Now, input: Input) {
        if self.failed {
            return;
        }
        match input {
            Input::Request { token, request } => self.on_request(now, token, request),
            Input::Response { token, response } => self.on_response(now, token, response),
            Input::Failed { token } => {
                if let Some(sent) = self.sent.remove(&token) {
                    self.on_failed(now, token, sent);
                }
            }
            Input::Unsupported { token } => match self.sent.remove(&token) {
                Some(sent) if sent.purpose == (Purpose::Vote { pre_vote: true }) => self.pre_vote_by_fetch(now, sent),
                Some(sent) => self.on_failed(now, token, sent),
                None => {}
            },
            Input::LinkClosed { node } => self.on_link_closed(now, node),
            Input::JobDone(done) => self.job_done(now, done),
            Input::Wake => {}
        }
        self.drive(now);
    }

    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    fn on_request(&mut self, now: Now, token: u64, request: Request) {
        if request.cluster_id.is_some_and(|id| id != self.config.cluster_id) {
            let response = self.wrong_cluster_response(&request.call);
            self.push(Output::Reply { token, response });
            return;
        }
        match request.call {
            Call::Vote(vote) => self.on_vote(now, token, &vote),
            Call::BeginQuorumEpoch(begin) => self.on_begin(now, token, begin),
            Call::EndQuorumEpoch(end) => self.on_end(now, token, &end),
            Call::Fetch(fetch) => self.on_fetch(now, token, fetch),
            Call::FetchSnapshot(fetch) => self.on_fetch_snapshot(now, token, &fetch),
            Call::AddVoter(add) => self.on_add_voter(now, token, &add),
            Call::RemoveVoter(remove) => self.on_remove_voter(now, token, &remove),
            Call::UpdateVoter(update) => self.on_update_voter(now, token, &update),
        }
    }

    fn on_response(&mut self, now: Now, token: u64, mut response: Response) {
        let Some(sent) = self.sent.remove(&token) else { return };
        if !sent.purpose.matches_response(&response) {
            self.on_failed(now, token, sent);
            return;
        }
        // The leader and epoch of another cluster mean nothing in this one.
        if response.error() == ErrorCode::INCONSISTENT_CLUSTER_ID {
            *response.leader_mut() = LeaderView { leader: None, epoch: LeaderEpoch::NONE, endpoint: None };
        }
        if self.names_former_leader(sent, &mut response) {
            let view = response.leader_mut();
            (view.leader, view.endpoint) = (None, None);
        }
        match response {
            Response::Fetch(fetched) if sent.purpose == Purpose::PreVoteFetch => {
                self.on_pre_vote_fetched(now, sent, fetched.error, fetched.leader);
            }
            Response::Vote(vote) if sent.purpose == Purpose::DuplicateCheck => {
                self.end_duplicate_check(now, Some(&vote))
            }
            Response::Vote(vote) => self.on_voted(now, sent, &vote),
            Response::BeginQuorumEpoch(epoch_response) | Response::EndQuorumEpoch(epoch_response) => {
                self.observe(now, &epoch_response.leader)
            }
            // A node that looks for the leader follows the one in the response, and then fetches from it.
            Response::Fetch(fetched) if sent.purpose == Purpose::Probe => self.on_probed(now, sent, &fetched),
            Response::Fetch(fetched) => self.on_fetched(now, token, sent, &fetched),
            Response::FetchSnapshot(piece) => self.on_snapshot_chunk(now, token, sent, &piece),
            Response::UpdateVoter(changed) | Response::AddVoter(changed) | Response::RemoveVoter(changed) => {
                self.observe(now, &changed.leader);
            }
        }
    }

    /// Kafka's voters name an epoch's leader even after it has resigned or stopped responding. Following it again would abandon
    /// every election that this node starts.
    fn names_former_leader(&self, sent: Sent, response: &mut Response) -> bool {
        let LeaderView { leader, epoch, .. } = *response.leader_mut();
        match response {
            Response::Fetch(fetched) if fetched.error.is_ok() => false,
            Response::Vote(vote) if vote.granted => true,
            _ if response.error() == ErrorCode::NOT_LEADER_OR_FOLLOWER && leader == sent.node => true,
            _ => epoch == self.resigned_epoch,
        }
    }

    fn on_failed(&mut self, now: Now, token: u64, sent: Sent) {
        match sent.purpose {
            Purpose::Vote { pre_vote } => self.vote_failed(now, sent, pre_vote),
            Purpose::PreVoteFetch => self.vote_failed(now, sent, true),
            Purpose::Fetch | Purpose::Snapshot => self.fetch_failed(now, token),
            Purpose::DuplicateCheck => self.end_duplicate_check(now, None),
            Purpose::Begin | Purpose::End | Purpose::Probe | Purpose::Update => {}
        }
    }

    fn job_done(&mut self, now: Now, done: JobDone) {
        let mut jobs = Vec::new();
        if let Err(failure) = self.storage.job_done(now, done, &mut jobs) {
            self.on_storage_error(failure);
        }
        self.outputs.extend(jobs.into_iter().map(Output::Job));
        self.advance(now);
        self.synced(now);
    }

    /// Runs the timers that are due, after every input.
    fn drive(&mut self, now: Now) {
        let late: Vec<_> = self.sent.extract_if(.., |_, sent| sent.deadline <= now.at).collect();
        for (token, sent) in late {
            self.on_failed(now, token, sent);
        }
        if now.at >= self.tick_at && !self.failed {
            self.tick_at = now.at.plus_ms(TICK_MS);
            self.checkpoint();
            let mut jobs = Vec::new();
            if let Err(failure) = self.storage.tick(now, &mut jobs) {
                self.on_storage_error(failure);
            }
            self.outputs.extend(jobs.into_iter().map(Output::Job));
            self.outputs.extend(self.storage.take_discards().map(Output::Note));
        }
        // One step may make another one due, such as the fetch of a node that just found its leader.
        for _ in 0..STEPS_MAX {
            self.drive_election(now);
            self.drive_follower(now);
            self.drive_leader(now);
            if self.role_wake().is_none_or(|at| at > now.at) {
                break;
            }
        }
        self.sync();
    }

    /// A failed write is retried at the next call.
    fn checkpoint(&mut self) {
        self.storage.checkpoint(self.high_watermark);
        self.store_acknowledged();
        let peers: Vec<Endpoint> = self.other_voters().map(|voter| voter.endpoint.clone()).collect();
        if self.standing == Standing::Complete && peers != self.peers && peers::store(&self.disk, &peers).is_ok() {
            self.peers = peers;
        }
    }

    /// When `Wake` is due.
    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        if self.failed {
            return None;
        }
        let sent = self.sent.values().map(|sent| sent.deadline).min();
        [Some(self.tick_at), sent, self.role_wake()].into_iter().flatten().min()
    }

    /// This node's controller endpoint.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.config.endpoint
    }

    /// Whether this node, with its directory id, is a voter.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.storage.voters().contains(self.key())
    }

    /// Whether this node fetches a log that it has lost, and takes no part in elections meanwhile.
    #[must_use]
    pub fn is_repairing(&self) -> bool {
        self.standing == Standing::Repairing
    }

    pub(crate) fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.config.node, directory: self.config.directory }
    }

    pub(crate) fn other_voters(&self) -> impl Iterator<Item = &Voter> {
        self.storage.voters().iter().filter(|voter| voter.id != self.config.node)
    }

    pub(crate) fn push(&mut self, output: Output) {
        // State that could not be persisted must not be revealed.
        if !self.failed {
            self.outputs.push(output);
        }
    }

    pub(crate) fn send(&mut self, now: Now, to: Peer, call: Call, purpose: Purpose, timeout_ms: u64) -> u64 {
        let token = self.next_token;
        self.next_token += 1;
        let deadline = now.at.plus_ms(timeout_ms);
        self.sent.insert(token, Sent { node: to.node, purpose, epoch: self.epoch, deadline });
        let request = Request { cluster_id: Some(self.config.cluster_id.clone()), call };
        let to = Peer { endpoint: self.relocation.resolve(to.node, to.endpoint), ..to };
        self.push(Output::Send { to, request, token });
        token
    }

    pub(crate) fn send_to_voter(&mut self, now: Now, voter: Voter, call: Call, purpose: Purpose) {
        let to = Peer { node: Some(voter.id), endpoint: voter.endpoint };
        self.send(now, to, call, purpose, self.config.request_timeout_ms);
    }

    pub(crate) fn fatal(&mut self, reason: String) {
        self.push(Output::Fatal { reason });
        self.failed = true;
    }

    /// Returns whether the error was fatal.
    pub(crate) fn on_storage_error(&mut self, failure: StorageError) -> bool {
        match failure {
            StorageError::Fatal(reason) => {
                self.fatal(format!("the metadata log cannot be used: {reason}"));
                true
            }
            StorageError::Retriable(why) => {
                self.push(Output::Note(why));
                false
            }
        }
    }

    /// Durably writes the epoch, vote and leader. Blocks on the disk.
    pub(crate) fn persist(&mut self) {
        let saved = ElectionState { epoch: self.epoch, voted: self.voted, leader: self.leader };
        let disk = &self.disk;
        let voters = self.is_static().then(|| self.storage.voters().clone());
        if let Err(error) = self.storage.reserve.retry_when_full(|| state_file::store(disk, &saved, voters.as_ref())) {
            self.fatal(format!("failed to persist the quorum state: {error}"));
        }
    }

    pub(crate) fn sync(&mut self) {
        if let Some(job) = self.storage.start_sync() {
            self.push(Output::Job(job));
        }
    }

    /// Notifies the caller of a new leader or epoch.
    pub(crate) fn announce(&mut self) {
        if self.announced != (self.leader, self.epoch) {
            self.announced = (self.leader, self.epoch);
            let view = self.view();
            self.push(Output::Leader(view));
        }
    }

    /// This node's view of the leader.
    #[must_use]
    pub fn view(&self) -> LeaderView {
        let of_voter =
            |id| self.storage.voters().get(id).map(|voter| self.relocation.resolve(Some(id), voter.endpoint.clone()));
        let endpoint = match self.leader {
            Some(id) if id == self.config.node => Some(self.config.endpoint.clone()),
            Some(id) => self.leader_endpoint.clone().or_else(|| of_voter(id)),
            None => None,
        };
        LeaderView { leader: self.leader, epoch: self.epoch, endpoint }
    }

    /// Applies another node's view of the leader.
    pub(crate) fn observe(&mut self, now: Now, view: &LeaderView) {
        let leader = view.leader.filter(|leader| *leader != self.config.node);
        if view.epoch > self.epoch {
            self.step_down(now);
            self.epoch = view.epoch;
            self.voted = None;
            match leader {
                Some(leader) => self.follow(now, leader, view.endpoint.clone()),
                None => {
                    // Only a granted vote restarts the timer, or candidates that cannot win would hold back the one that can.
                    let wait_ms = match self.role {
                        Role::Unattached(waiting) if waiting.deadline > now.at => waiting.deadline.ms_since(now.at),
                        _ => self.election_wait_ms(),
                    };
                    self.wait(now, wait_ms);
                }
            }
            self.persist();
        } else if view.epoch == self.epoch
            && let Some(leader) = leader
        {
            let is_confirmed = self.unconfirmed_epoch.take() != Some(self.epoch);
            match &self.role {
                Role::Follower(following) if following.leader == leader => {
                    if view.endpoint.is_some() {
                        self.leader_endpoint.clone_from(&view.endpoint);
                    }
                }
                Role::Follower(_) | Role::Leader(_) | Role::Resigned(_) if is_confirmed => {
                    let (epoch, own) = (self.epoch, self.leader.unwrap_or(self.config.node));
                    self.fatal(format!("nodes {own} and {leader} both claim to be the quorum leader in epoch {epoch}"));
                }
                Role::Follower(_)
                | Role::Leader(_)
                | Role::Resigned(_)
                | Role::Unattached(_)
                | Role::Prospective(_)
                | Role::Candidate(_) => {
                    let is_retry = matches!(self.role, Role::Unattached(_)) && !self.is_voter();
                    self.follow(now, leader, view.endpoint.clone());
                    // The voters may be about to replace the leader that this observer has given up on, and will not tell it.
                    if let (true, Role::Follower(following)) = (is_retry, &mut self.role) {
                        types::mark!("observer-returns-to-silent-leader");
                        following.deadline =
                            following.deadline.min(now.at.plus_ms(self.config.fetch_wait_ms() * 3 / 2));
                    }
                    self.persist();
                }
            }
        }
    }

    pub(crate) fn follow(&mut self, now: Now, leader: NodeId, endpoint: Option<Endpoint>) {
        self.step_down(now);
        self.leader = Some(leader);
        self.leader_endpoint = endpoint;
        self.unreached_leader = Some((leader, self.unreached_leader.map_or(now.at, |(_, since)| since)));
        self.role = Role::Follower(FollowerState::new(leader, now.at, self.config.fetch_timeout_ms));
        self.announce();
    }

    /// Becomes unattached, and starts an election after `wait_ms` unless a leader appears.
    pub(crate) fn wait(&mut self, now: Now, wait_ms: u64) {
        self.step_down(now);
        self.leader = None;
        self.leader_endpoint = None;
        self.role = Role::Unattached(Waiting { deadline: now.at.plus_ms(wait_ms), probe_at: now.at });
        self.announce();
    }

    pub(crate) fn election_wait_ms(&mut self) -> u64 {
        self.config.election_timeout_ms + self.rng.below(self.config.election_timeout_ms)
    }

    /// Shuts down cleanly; a leader resigns. Send the outputs of `take_outputs` before exiting.
    pub fn stop(&mut self, now: Now) {
        if self.failed {
            return;
        }
        self.resign(now);
        self.checkpoint();
        if let Err(failure) = self.storage.stop() {
            self.on_storage_error(failure);
        }
    }
}

/// A member of a static quorum that starts without its voter list would elect itself and split the cluster.
fn refuse_lone_static_voter(disk: &DynDisk, config: &Config, saved: ElectionState) -> Result<(), String> {
    let is_alone = matches!(&config.voters[..], [only] if only.id == config.node);
    let mut known = state_file::static_voters(disk)?.into_iter().chain(saved.leader);
    match known.find(|id| is_alone && *id != config.node) {
        None => Ok(()),
        Some(other) => Err(format!(
            "the metadata log belongs to a static quorum in which node {other} is a voter, but this node is \
             configured as the only voter. List all voters in --voters (controller.quorum.voters). If the \
             others are permanently lost, run `vltava cluster recover`"
        )),
    }
}
