//! Elects the leader of the metadata quorum, which becomes the active controller (KIP-595, KIP-996). The leaders of
//! partitions are not elected by votes: the controller chooses them, in `metadata::controller::partition_change`.
//!
//! When the leader fails, the other voters must agree on a successor that has every committed record, although none of
//! them knows for certain which records those are. Two rules achieve that:
//!
//! - A voter casts one vote per epoch, and persists it before it responds. A candidate needs a majority, and any two
//!   majorities share a voter, so an epoch has at most one leader.
//! - A voter votes only for a log that is at least as recent as its own: the epoch of the last record is compared
//!   first, and then the end offset. A committed record is on a majority, so a candidate that lacks it cannot win.
//!
//! # The steps
//!
//! 1. A follower suspects its leader when the fetch timeout passes without a response, or when a fetch fails or its
//!    connection closes. A leader that resigns tells the voters, and names the order in which they should stand.
//! 2. The voter becomes *prospective*, and requests pre-votes. They raise no epoch and bind nobody, and a voter that is
//!    in contact with a leader rejects them. A node that was merely cut off therefore deposes nobody.
//! 3. With a majority of pre-votes it becomes a *candidate*: it starts the next epoch, votes for itself, and requests
//!    votes. A ballot that is lost or times out leads back to step 2, after a random delay.
//! 4. With a majority of votes it is the leader, and `leader` takes over.
//!
//! # Example
//!
//! Voters 1, 2 and 3 are in epoch 5, and their leader 1 is killed. The log of 2 ends at offset 100, and that of 3
//! at 98. Voter 3 requests pre-votes first, and 2 rejects it for its shorter log, so the epoch stays 5. Then 2 requests
//! pre-votes and gets that of 3. It starts epoch 6, gets the vote of 3, and leads. Offsets 98 and 99, which 1 and 2 may
//! have committed, survive.
//!
//! # Disks that have lost data
//!
//! Both rules assume that a disk keeps what was synced. These cases cover disks that did not:
//!
//! - A voter on a new disk has another directory id, and one with a damaged log is repairing it (`damage`). Neither
//!   votes or stands for election.
//! - A voter that has returned to a VM snapshot counts only if no voter is absent (`older_copy`). That is not always
//!   recognized, so a node that has just started also gives way, up to three times, to any voter that rejects its
//!   pre-vote.
//! - A node with an empty log becomes a candidate only with the pre-vote of every voter, which shows that all are
//!   empty. If it was formatted for a new cluster, it is enough that no reachable voter objects.
//!
//! # Kafka's voters
//!
//! They keep naming a leader that has resigned or died, so a candidate ignores that name in a granted pre-vote, and
//! after a resignation. Kafka 3.9 has no pre-votes: a fetch that finds such a voter without a leader counts as one.

use crate::interface::{Output, Peer};
use crate::message::{
    BeginQuorumEpoch, Call, EndQuorumEpoch, EpochResponse, Fetch, LeaderView, ReplicaKey, Response, Vote, VoteResponse,
};
use crate::quorum::{Purpose, Quorum, Sent, Standing};
use crate::role::{Ballot, Role};
use std::collections::BTreeSet;
use types::{ErrorCode, NodeId, Now, Offset};

/// How often a node without a leader probes for one.
const PROBE_MS: u64 = 200;
/// The delay between a resigning leader's preferred successors; the first starts its election at once.
const SUCCESSION_MS: u64 = 60;
/// How long a node that has just started waits for the last pre-votes once it has a majority.
const OBJECTION_MS: u64 = 100;

impl Quorum {
    pub(crate) fn on_vote(&mut self, now: Now, token: u64, vote: &Vote) {
        let error = self.check_vote(now, vote);
        let granted = error.is_ok() && if vote.pre_vote { self.would_grant(now, vote) } else { self.grant(now, vote) };
        let response = Response::Vote(VoteResponse { error, leader: self.live_leader_view(now), granted });
        self.push(Output::Reply { token, response });
    }

    fn check_vote(&mut self, now: Now, vote: &Vote) -> ErrorCode {
        let may_have_voted =
            self.is_repairing() || self.standing == Standing::Joining && vote.voter.directory.is_zero();
        if !self.is_me(vote.voter) || may_have_voted || self.is_own_duplicate_check(vote) {
            return ErrorCode::INVALID_VOTER_KEY;
        }
        if vote.epoch < self.epoch {
            return ErrorCode::FENCED_LEADER_EPOCH;
        }
        if vote.epoch > self.epoch {
            self.observe(now, &LeaderView { leader: None, epoch: vote.epoch, endpoint: None });
        }
        ErrorCode::NONE
    }

    /// Whether the key matches this node and directory. A node that lost its disk lost its votes, and must not vote
    /// again.
    fn is_me(&self, key: ReplicaKey) -> bool {
        key.id == self.config.node && (key.directory.is_zero() || key.directory == self.config.directory)
    }

    fn is_up_to_date(&self, vote: &Vote) -> bool {
        (vote.last_epoch, vote.last_offset) >= (self.storage.last_epoch(), self.storage.end())
    }

    /// Whether to grant a pre-vote: never while this node is in contact with a leader.
    fn would_grant(&self, now: Now, vote: &Vote) -> bool {
        !self.has_live_leader(now) && self.is_up_to_date(vote)
    }

    fn has_live_leader(&self, now: Now) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(following) => {
                following.last_response_at.is_some_and(|at| now.at.ms_since(at) < self.config.fetch_timeout_ms)
            }
            Role::Unattached(_) | Role::Prospective(_) | Role::Candidate(_) | Role::Resigned(_) => false,
        }
    }

    /// The leader to report to nodes that look for one. An unresponsive leader is omitted.
    pub(crate) fn live_leader_view(&self, now: Now) -> LeaderView {
        match self.has_live_leader(now) {
            true => self.view(),
            false => LeaderView { leader: None, epoch: self.epoch, endpoint: None },
        }
    }

    /// Casts the one vote of this epoch, and persists it before the response is sent.
    fn grant(&mut self, now: Now, vote: &Vote) -> bool {
        match &self.role {
            Role::Unattached(_) | Role::Prospective(_) => {}
            Role::Candidate(_) | Role::Follower(_) | Role::Leader(_) | Role::Resigned(_) => return false,
        }
        if let Some(voted) = self.voted {
            return voted == vote.candidate;
        }
        if !self.is_up_to_date(vote) {
            return false;
        }
        self.voted = Some(vote.candidate);
        self.persist();
        // Give the candidate time to win.
        let wait_ms = self.election_wait_ms();
        self.wait(now, wait_ms);
        true
    }

    /// Becomes prospective and requests pre-votes.
    pub(crate) fn start_pre_vote(&mut self, now: Now) {
        self.step_down(now);
        self.has_unchecked_pre_vote = false;
        if self.leader.is_some() {
            self.suspected_at = Some(now.at);
        }
        self.leader = None;
        self.leader_endpoint = None;
        let ballot = self.ballot(now);
        self.role = Role::Prospective(ballot);
        self.announce();
        if self.has_won() {
            self.start_election(now);
        }
    }

    /// Starts a new epoch as a candidate and requests votes.
    pub(crate) fn start_election(&mut self, now: Now) {
        let epoch = self.epoch.0.checked_add(1).expect("an epoch for each second of 68 years");
        self.epoch = types::LeaderEpoch(epoch);
        self.voted = Some(self.key());
        self.leader = None;
        self.leader_endpoint = None;
        self.persist();
        let ballot = Ballot { unreachable: self.silent_in_pre_vote(), ..self.ballot(now) };
        self.role = Role::Candidate(ballot);
        self.announce();
        if self.has_won() {
            self.lead(now);
        }
    }

    /// The voters that did not respond to the pre-vote, which count as unreachable in the vote. The followers of a hung
    /// leader time out together and often split the vote, and must not then wait for that leader to break the tie.
    fn silent_in_pre_vote(&self) -> BTreeSet<NodeId> {
        let Role::Prospective(ballot) = &self.role else { return BTreeSet::new() };
        let is_silent = |id: &NodeId| !ballot.granted.contains(id) && !ballot.rejected.contains(id);
        self.other_voters().map(|voter| voter.id).filter(is_silent).collect()
    }

    fn ballot(&mut self, now: Now) -> Ballot {
        let wait_ms = self.election_wait_ms();
        let own = self.is_voter().then_some(self.config.node);
        Ballot {
            granted: own.into_iter().collect(),
            due: self.other_voters().map(|voter| (voter.id, now.at)).collect(),
            deadline: now.at.plus_ms(wait_ms),
            ..Ballot::default()
        }
    }

    /// The current ballot, if it is of the given kind.
    fn ballot_of(&mut self, pre_vote: bool) -> Option<&mut Ballot> {
        match &mut self.role {
            Role::Prospective(ballot) if pre_vote => Some(ballot),
            Role::Candidate(ballot) if !pre_vote => Some(ballot),
            Role::Prospective(_)
            | Role::Candidate(_)
            | Role::Unattached(_)
            | Role::Follower(_)
            | Role::Leader(_)
            | Role::Resigned(_) => None,
        }
    }

    pub(crate) fn on_voted(&mut self, now: Now, sent: Sent, vote: &VoteResponse) {
        let pre_vote = sent.purpose == Purpose::Vote { pre_vote: true };
        self.observe(now, &vote.leader);
        if sent.epoch != self.epoch {
            return;
        }
        let (voters, majority) = (self.storage.voters().len(), self.storage.voters().majority());
        let Some(node) = sent.node else { return };
        let founds = self.founds_cluster(pre_vote);
        if founds && vote.granted && vote.error.is_ok() {
            self.empty_voters.insert(node);
        } else {
            self.empty_voters.remove(&node);
        }
        let may_defer = pre_vote && !founds && self.deferrals_left > 0;
        if may_defer && !vote.granted && vote.error.is_ok() && self.ballot_of(true).is_some() {
            return self.defer(now);
        }
        let Some(ballot) = self.ballot_of(pre_vote) else { return };
        ballot.unreachable.remove(&node);
        if vote.granted && vote.error.is_ok() {
            ballot.granted.insert(node);
        } else {
            ballot.rejected.insert(node);
            ballot.abstained.extend((vote.error == ErrorCode::INVALID_VOTER_KEY).then_some(node));
        }
        let (has_won, is_formatted) = (self.has_won(), self.config.is_formatted);
        let Some(ballot) = self.ballot_of(pre_vote) else { return };
        let won = has_won && (!founds || ballot.may_found(voters, is_formatted));
        if won && may_defer && ballot.granted.len() + ballot.rejected.len() + ballot.unreachable.len() < voters {
            ballot.deadline = ballot.deadline.min(now.at.plus_ms(OBJECTION_MS));
            return;
        }
        let lost = ballot.is_lost(voters, majority) || founds && !ballot.rejected.is_empty();
        if vote.error == ErrorCode::INCONSISTENT_CLUSTER_ID {
            self.push(Output::Note(format!(
                "voter {node} belongs to a different cluster than this node ({}); check the voter addresses",
                self.config.cluster_id
            )));
        }
        match (won, pre_vote) {
            (true, true) => self.start_election(now),
            (true, false) => self.lead(now),
            (false, _) if lost => self.lost(now),
            (false, _) => {}
        }
    }

    /// Lets a voter with a better log lead. After a restart, a majority proves less: one of its disks may have returned to an older state.
    fn defer(&mut self, now: Now) {
        self.deferrals_left -= 1;
        let wait_ms = self.election_wait_ms();
        self.wait(now, wait_ms);
    }

    /// A voter without pre-votes still tells, in a fetch response, whether it has a leader.
    pub(crate) fn pre_vote_by_fetch(&mut self, now: Now, sent: Sent) {
        let voter = sent.node.and_then(|node| self.storage.voters().get(node));
        // A fetch acknowledges the log up to its offset.
        match voter.filter(|_| sent.epoch == self.epoch && self.storage.is_synced()) {
            Some(voter) => {
                self.send_probe(now, Peer { node: sent.node, endpoint: voter.endpoint.clone() }, Purpose::PreVoteFetch)
            }
            None => self.vote_failed(now, sent, true),
        }
    }

    pub(crate) fn on_pre_vote_fetched(&mut self, now: Now, sent: Sent, error: ErrorCode, leader: LeaderView) {
        let has_no_leader = leader.leader.is_none_or(|id| id == self.config.node) || leader.epoch < self.epoch;
        // Without a log of its own, this node cannot tell whether the voter holds metadata that it lacks.
        let granted = has_no_leader && !self.founds_cluster(true);
        self.has_unchecked_pre_vote |= granted;
        let error = match error {
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::UNKNOWN_LEADER_EPOCH => ErrorCode::NONE,
            other => other,
        };
        let sent = Sent { purpose: Purpose::Vote { pre_vote: true }, ..sent };
        self.on_voted(now, sent, &VoteResponse { error, leader, granted });
    }

    /// A node with an empty log needs more than a majority (`Ballot::may_found`). Otherwise voters whose disks were
    /// replaced would start an empty cluster beside the survivor that holds the metadata.
    fn founds_cluster(&self, pre_vote: bool) -> bool {
        pre_vote && self.storage.end() == Offset::ZERO
    }

    /// The voters that keep this node from founding a cluster, because they are not known to be empty too.
    #[must_use]
    pub fn unconfirmed_voters(&self) -> Vec<NodeId> {
        let is_waiting = self.founds_cluster(true) && self.may_be_candidate() && !self.config.is_formatted;
        let others = self.other_voters().map(|voter| voter.id);
        others.filter(|id| is_waiting && !self.empty_voters.contains(id)).collect()
    }

    /// A majority is no longer possible, so the node retries with exponential backoff.
    fn lost(&mut self, now: Now) {
        // A pre-vote by fetch compares no logs, so this node's may be behind. Each quick retry would start an epoch,
        // and postpone the election of a voter that can win.
        if self.has_unchecked_pre_vote && matches!(self.role, Role::Candidate(_)) {
            return;
        }
        let backoff_max_ms = self.config.election_backoff_max_ms.min(50 << self.lost_elections.min(10));
        let wait_ms = 10 + self.rng.below(backoff_max_ms);
        self.lost_elections = self.lost_elections.saturating_add(1);
        if let Role::Prospective(ballot) | Role::Candidate(ballot) = &mut self.role {
            ballot.deadline = ballot.deadline.min(now.at.plus_ms(wait_ms));
        }
    }

    pub(crate) fn vote_failed(&mut self, now: Now, sent: Sent, pre_vote: bool) {
        let retry_at = now.at.plus_ms(self.config.retry_backoff_ms);
        let Some(node) = sent.node.filter(|_| sent.epoch == self.epoch) else { return };
        let (voters, majority) = (self.storage.voters().len(), self.storage.voters().majority());
        let (founds, has_won, is_formatted) = (self.founds_cluster(pre_vote), self.has_won(), self.config.is_formatted);
        self.empty_voters.remove(&node);
        if let Some(ballot) = self.ballot_of(pre_vote)
            && !ballot.granted.contains(&node)
            && !ballot.rejected.contains(&node)
        {
            ballot.due.insert(node, retry_at);
            if ballot.unreachable.insert(node) && ballot.is_lost(voters, majority) {
                self.lost(now);
            } else if founds && has_won && ballot.may_found(voters, is_formatted) {
                self.start_election(now);
            }
        }
    }

    /// Whether this node may become the leader: as a voter, or if its removal is not known to be committed and others
    /// could need its log. In that case its own vote does not count.
    pub(crate) fn may_be_candidate(&self) -> bool {
        if self.is_repairing() || self.standing == Standing::Joining && self.storage.is_static() {
            return false;
        }
        let key = self.key();
        let was_voter = || self.storage.voters_before().is_some_and(|voters| voters.contains(key));
        self.is_voter() || self.has_uncommitted_voters() && was_voter() && !self.storage.voters().is_empty()
    }

    pub(crate) fn drive_election(&mut self, now: Now) {
        let may_be_candidate = self.may_be_candidate();
        let (has_won, founds) = (self.has_won(), self.founds_cluster(true));
        match &mut self.role {
            Role::Unattached(waiting) | Role::Resigned(waiting) => {
                if waiting.deadline <= now.at && may_be_candidate {
                    self.start_pre_vote(now);
                } else if waiting.probe_at <= now.at {
                    waiting.probe_at = now.at.plus_ms(PROBE_MS);
                    self.probe(now);
                }
            }
            Role::Prospective(ballot) if ballot.deadline <= now.at && has_won && !founds => self.start_election(now),
            Role::Prospective(ballot) | Role::Candidate(ballot) if ballot.deadline <= now.at => {
                self.start_pre_vote(now);
            }
            // This node does not fetch until its last fetch is durable, so the leader's silence means nothing until
            // then.
            Role::Follower(following) if following.deadline <= now.at && self.storage.is_synced() => {
                if may_be_candidate {
                    self.start_pre_vote(now);
                } else {
                    self.wait(now, 0);
                }
            }
            Role::Prospective(_) | Role::Candidate(_) | Role::Follower(_) | Role::Leader(_) => {}
        }
        self.send_votes(now);
    }

    fn send_votes(&mut self, now: Now) {
        let (pre_vote, ballot) = match &mut self.role {
            Role::Prospective(ballot) => (true, ballot),
            Role::Candidate(ballot) => (false, ballot),
            Role::Unattached(_) | Role::Follower(_) | Role::Leader(_) | Role::Resigned(_) => return,
        };
        let due: Vec<NodeId> = ballot.due.extract_if(.., |_, at| *at <= now.at).map(|(node, _)| node).collect();
        for node in due {
            let Some(voter) = self.storage.voters().get(node).cloned() else { continue };
            let vote = Vote {
                voter: voter.key(),
                candidate: self.key(),
                epoch: self.epoch,
                last_epoch: self.storage.last_epoch(),
                last_offset: self.storage.end(),
                pre_vote,
            };
            self.send_to_voter(now, voter, Call::Vote(vote), Purpose::Vote { pre_vote });
        }
    }

    /// Asks the next known address for the leader.
    fn probe(&mut self, now: Now) {
        if !self.storage.is_synced() {
            return;
        }
        let mut known: Vec<Peer> =
            self.other_voters().map(|voter| Peer { node: Some(voter.id), endpoint: voter.endpoint.clone() }).collect();
        // An observer cannot tell whether the recorded or the configured addresses are stale.
        let is_unrecorded =
            |endpoint: &&_| !self.is_voter() && self.storage.voters().iter().all(|voter| voter.endpoint != **endpoint);
        let listed = self.config.voters.iter().map(|voter| &voter.endpoint).filter(is_unrecorded);
        let configured =
            self.config.bootstrap.iter().chain(listed).filter(|endpoint| **endpoint != self.config.endpoint);
        known.extend(configured.map(|endpoint| Peer { node: None, endpoint: endpoint.clone() }));
        if known.is_empty() {
            return;
        }
        let to = known.swap_remove(self.probes % known.len());
        self.probes = self.probes.wrapping_add(1);
        self.send_probe(now, to, Purpose::Probe);
    }

    fn send_probe(&mut self, now: Now, to: Peer, purpose: Purpose) {
        let call = Call::Fetch(Fetch { max_wait_ms: 0, max_bytes: 0, ..self.next_fetch() });
        self.send(now, to, call, purpose, self.config.request_timeout_ms);
    }

    pub(crate) fn on_begin(&mut self, now: Now, token: u64, begin: BeginQuorumEpoch) {
        let error = if !self.is_me(begin.voter) {
            ErrorCode::INVALID_VOTER_KEY
        } else if begin.epoch < self.epoch {
            ErrorCode::FENCED_LEADER_EPOCH
        } else {
            let view = LeaderView { leader: Some(begin.leader), epoch: begin.epoch, endpoint: begin.endpoint };
            self.observe(now, &view);
            ErrorCode::NONE
        };
        let response = Response::BeginQuorumEpoch(EpochResponse { error, leader: self.view() });
        self.push(Output::Reply { token, response });
    }

    pub(crate) fn on_end(&mut self, now: Now, token: u64, end: &EndQuorumEpoch) {
        let mut error = ErrorCode::NONE;
        if end.epoch < self.epoch {
            error = ErrorCode::FENCED_LEADER_EPOCH;
        } else if end.leader != self.config.node {
            self.resigned_epoch = end.epoch;
            self.observe(now, &LeaderView { leader: None, epoch: end.epoch, endpoint: None });
            if let Role::Follower(_) | Role::Unattached(_) = &self.role {
                let me = self.key();
                let rank = end.preferred.iter().position(|key| *key == me).unwrap_or(end.preferred.len());
                let delay_ms = u64::try_from(rank).unwrap_or(u64::MAX).saturating_mul(SUCCESSION_MS);
                let jitter = if rank == 0 { 0 } else { self.rng.below(SUCCESSION_MS) };
                self.wait(now, delay_ms.saturating_add(jitter));
            }
        }
        let response = Response::EndQuorumEpoch(EpochResponse { error, leader: self.view() });
        self.push(Output::Reply { token, response });
    }
}
