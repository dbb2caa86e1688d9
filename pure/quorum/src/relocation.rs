//! Starting at other addresses than the metadata log records: a moved voter, or a restored copy of the whole cluster.
//!
//! The recorded addresses normally win, because a voter list in a configuration goes stale. They must not win for a copy: the
//! original may still run there, with the same cluster, node and directory ids.

use crate::config::Config;
use crate::interface::{Output, Peer};
use crate::message::{Call, Endpoint, Vote, VoteResponse};
use crate::quorum::{Purpose, Quorum};
use crate::role::{Role, Waiting};
use crate::state_file::ElectionState;
use crate::voters::{Voter, VoterSet};
use std::collections::BTreeMap;
use types::{ErrorCode, LeaderEpoch, NodeId, Now, Offset};

#[derive(Debug, Default)]
pub(crate) struct Relocation {
    /// The recorded address of this voter, if it has another one now.
    former: Option<Endpoint>,
    /// The recorded and the configured address of the other voters that moved.
    others: BTreeMap<NodeId, (Endpoint, Endpoint)>,
    /// This node has appended the new addresses. Doing so again would undo what the voters have reported since.
    pub is_recorded: bool,
}

impl Relocation {
    /// The configured addresses apply if the configuration is evidently newer than the log: for a voter when its own address has
    /// changed, for an observer when its own and every voter's have.
    pub fn detect(config: &Config, recorded: &VoterSet) -> Result<Relocation, String> {
        let own = recorded.get(config.node).filter(|voter| voter.directory == config.directory);
        let former = own.map(|voter| voter.endpoint.clone()).filter(|endpoint| *endpoint != config.endpoint);
        let (mut others, mut unlisted, mut unchanged) = (BTreeMap::new(), Vec::new(), 0);
        for voter in recorded.iter().filter(|voter| voter.id != config.node) {
            match config.voters.iter().find(|listed| listed.id == voter.id) {
                None => unlisted.push(voter.id.to_string()),
                Some(listed) if listed.endpoint == voter.endpoint => unchanged += 1,
                Some(listed) => drop(others.insert(voter.id, (voter.endpoint.clone(), listed.endpoint.clone()))),
            }
        }
        let applies =
            if own.is_some() { former.is_some() } else { config.has_moved && unchanged == 0 && unlisted.is_empty() };
        if !applies {
            return Ok(Relocation::default());
        }
        if !others.is_empty() && unchanged == 0 && !unlisted.is_empty() {
            return Err(format!(
                "--voters (controller.quorum.voters) moves the quorum to new addresses but omits voter {}, which would be contacted \
                 at its old address. List every voter",
                unlisted.join(", ")
            ));
        }
        Ok(Relocation { former, others, is_recorded: false })
    }

    /// The address to use in place of a recorded one.
    pub fn resolve(&self, node: Option<NodeId>, endpoint: Endpoint) -> Endpoint {
        let moved = node.and_then(|node| self.others.get(&node)).filter(|(recorded, _)| *recorded == endpoint);
        moved.map_or(endpoint, |(_, configured)| configured.clone())
    }

    /// The voter as a leader should record it.
    pub fn apply(&self, voter: Voter) -> Voter {
        if self.is_recorded { voter } else { Voter { endpoint: self.resolve(Some(voter.id), voter.endpoint), ..voter } }
    }
}

impl Quorum {
    /// Whether this voter started at another address than the log records for it, and still does.
    #[must_use]
    pub fn has_moved(&self) -> bool {
        let sets =
            [Some(self.storage.voters()), self.storage.voters_before().filter(|_| self.has_uncommitted_voters())];
        let mut own = sets.into_iter().flatten().filter_map(|voters| voters.get(self.config.node));
        own.any(|voter| Some(&voter.endpoint) == self.relocation.former.as_ref())
    }

    /// The voters, with the addresses at which this node contacts them.
    pub fn voter_endpoints(&self) -> impl Iterator<Item = (NodeId, Endpoint)> {
        self.storage.voters().iter().map(|it| (it.id, self.relocation.resolve(Some(it.id), it.endpoint.clone())))
    }

    /// A voter that moved alone first checks that it is not still running at its former address. Returns whether it waits for that.
    pub(crate) fn begin_relocation(&mut self, now: Now, saved: ElectionState) -> bool {
        for (node, (recorded, configured)) in self.relocation.others.clone() {
            self.push(Output::Note(format!(
                "using the configured address {configured} for voter {node} instead of {recorded}"
            )));
        }
        let Some(endpoint) = self.relocation.former.clone().filter(|_| self.relocation.others.is_empty()) else {
            return false;
        };
        // No epoch is that old: the request changes nothing, and only the voter with this key responds that it is fenced.
        let (key, epoch) = (self.key(), LeaderEpoch::NONE);
        let vote =
            Vote { voter: key, candidate: key, epoch, last_epoch: epoch, last_offset: Offset::ZERO, pre_vote: true };
        let timeout_ms = 2 * self.config.request_timeout_ms;
        self.send(now, Peer { node: Some(key.id), endpoint }, Call::Vote(vote), Purpose::DuplicateCheck, timeout_ms);
        let deadline = now.at.plus_ms(timeout_ms);
        let waiting = Waiting { deadline, probe_at: deadline };
        self.role = if saved.leader == Some(key.id) { Role::Resigned(waiting) } else { Role::Unattached(waiting) };
        self.announce();
        true
    }

    /// The former address may be another name of this very process.
    pub(crate) fn is_own_duplicate_check(&self, vote: &Vote) -> bool {
        vote.candidate == self.key() && self.sent.values().any(|sent| sent.purpose == Purpose::DuplicateCheck)
    }

    pub(crate) fn end_duplicate_check(&mut self, now: Now, response: Option<&VoteResponse>) {
        if response.is_some_and(|response| response.error == ErrorCode::FENCED_LEADER_EPOCH)
            && let Some(former) = &self.relocation.former
        {
            self.fatal(format!(
                "this data directory is a copy of node {}, which is running at {former}. To run the copy as a separate cluster, list \
                 the new address of every voter in --voters (controller.quorum.voters). To move the node, stop the original first",
                self.config.node
            ));
        } else if let Role::Unattached(waiting) | Role::Resigned(waiting) = &mut self.role {
            *waiting = Waiting { deadline: now.at, probe_at: now.at };
        }
    }
}
