//! Recognizes a node that has returned to an older copy of its directory, such as a VM snapshot.
//!
//! Such a directory shows no damage, so the other voters remember how far each node has synced the committed log. A node that lacks
//! any of that is an older copy: no crash, power loss or truncation removes those records. It may have lost later ones that only an
//! absent voter has too. So until it has caught up with a leader, its vote counts only in an election from which no voter is absent.
//! A cluster that is restored from copies of different ages therefore still elects its best log.
//!
//! Its replicas leave the ISR and the ELR, like those on a new disk, but their logs still take part in comparisons. Elections also
//! distrust a node whose directories are from different runs, or from a clean shutdown before its last run.
//!
//! Responses to Vote and Fetch carry a progress report: the responder's log end, whether it is an older copy, and what it remembers.
//! Kafka and earlier releases send none, and their votes always count.

use crate::acknowledged::{Acknowledged, decode_entry, encode_entry};
use crate::interface::Output;
use crate::message::{Call, Fetch, ReplicaKey, Response};
use crate::quorum::{Purpose, Quorum, Standing};
use crate::role::Role;
use bytes::{Buf, Bytes};
use std::collections::BTreeSet;
use types::{ErrorCode, NodeId, Offset};

#[derive(Debug, PartialEq, Eq)]
pub struct ProgressReport {
    is_older_copy: bool,
    key: ReplicaKey,
    end: Offset,
    acknowledged: Acknowledged,
}

impl ProgressReport {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = vec![u8::from(self.is_older_copy)];
        encode_entry(&mut bytes, self.key, self.end);
        self.acknowledged.encode(&mut bytes);
        bytes.into()
    }

    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<ProgressReport> {
        let (is_older_copy, (key, end)) = (bytes.try_get_u8().ok()? != 0, decode_entry(&mut bytes)?);
        Some(ProgressReport { is_older_copy, key, end, acknowledged: Acknowledged::decode(&mut bytes)? })
    }
}

#[derive(Default)]
pub(crate) struct OlderCopies {
    acknowledged: Acknowledged,
    stored: Acknowledged,
    /// The nodes that were found to be older copies, which may include this one.
    pub nodes: BTreeSet<NodeId>,
    /// This node is one, and its caller does not know yet.
    is_unreported: bool,
    has_leader_report: bool,
}

impl Quorum {
    /// Whether the response to this call should carry the responder's `progress_report`.
    #[must_use]
    pub fn wants_progress_report(&self, call: &Call) -> bool {
        matches!(call, Call::Vote(_) | Call::Fetch(_))
            && (self.may_be_candidate() || !self.older_copies.has_leader_report)
    }

    #[must_use]
    pub fn progress_report(&self) -> Bytes {
        let (is_older_copy, acknowledged) =
            (self.older_copies.nodes.contains(&self.config.node), self.older_copies.acknowledged.clone());
        ProgressReport { is_older_copy, key: self.key(), end: self.storage.end(), acknowledged }.encode()
    }

    /// Precedes the `Input::Response` that the report came with. A malformed report is ignored.
    pub fn note_progress_report(&mut self, token: u64, response: &Response, report: &[u8]) {
        let Some(sent) = self.sent.get(&token).copied() else { return };
        let Some(ProgressReport { is_older_copy, key, end, acknowledged: theirs }) = ProgressReport::decode(report)
        else {
            return;
        };
        if response.error() == ErrorCode::INCONSISTENT_CLUSTER_ID || key.id == self.config.node {
            return;
        }
        let copies = &mut self.older_copies;
        copies.acknowledged.merge(&theirs);
        if matches!(self.role, Role::Leader(_)) {
            copies.acknowledged.limit_to(self.storage.end());
        } else if sent.purpose == Purpose::Fetch && response.error().is_ok() {
            copies.acknowledged.limit_to(end);
            copies.has_leader_report = true;
        } else if matches!(response, Response::Vote(vote) if vote.granted) && sent.node == Some(key.id) {
            if !is_older_copy && end >= copies.acknowledged.of(key) {
                copies.nodes.remove(&key.id);
            } else if copies.nodes.insert(key.id) {
                self.push(Output::Warning(format!(
                    "voter {} runs on an older copy of its directory, so its vote counts only if all voters are \
                     running. If one is lost for good, run `vltava cluster recover` on the most recent voter",
                    key.id
                )));
            }
        }
        self.check_own_progress();
    }

    /// Whether this node has turned out to be an older copy since the last call. Its other logs are then outdated too.
    pub fn take_older_copy(&mut self) -> bool {
        std::mem::take(&mut self.older_copies.is_unreported)
    }

    fn check_own_progress(&mut self) {
        let (end, acknowledged) = (self.storage.end(), self.older_copies.acknowledged.of(self.key()));
        if end < acknowledged && self.standing == Standing::Complete && self.older_copies.nodes.insert(self.config.node)
        {
            self.older_copies.is_unreported = true;
            self.push(Output::Warning(format!(
                "this node runs on an older copy of its directory: its metadata log ends at offset {end}, but it had \
                 acknowledged offset {acknowledged}. Its vote and its replicas are not trusted until they have caught up. \
                 Partitions without another replica have lost the records since that copy, and stay offline until an \
                 unclean election"
            )));
        }
    }

    /// As the leader, after a fetch that matches its log.
    pub(crate) fn note_acknowledged(&mut self, fetch: &Fetch) {
        if fetch.replica.id != self.config.node {
            for (key, synced) in [(fetch.replica, fetch.offset), (self.key(), self.storage.synced())] {
                self.older_copies.acknowledged.raise(key, synced.min(self.high_watermark));
            }
        }
    }

    /// This node has won an election, or has all of its leader's log.
    pub(crate) fn note_caught_up(&mut self) {
        self.older_copies.nodes.clear();
        self.older_copies.acknowledged.limit_to(self.storage.end());
    }

    pub(crate) fn load_acknowledged(&mut self) {
        let stored = Acknowledged::load(&self.disk);
        self.older_copies = OlderCopies { acknowledged: stored.clone(), stored, ..OlderCopies::default() };
        self.check_own_progress();
    }

    /// A failed write is retried at the next call.
    pub(crate) fn store_acknowledged(&mut self) {
        let OlderCopies { acknowledged, stored, .. } = &mut self.older_copies;
        if acknowledged != stored && acknowledged.store(&self.disk).is_ok() {
            stored.clone_from(acknowledged);
        }
    }

    /// Whether the current ballot is won.
    pub(crate) fn has_won(&self) -> bool {
        let (Role::Prospective(ballot) | Role::Candidate(ballot)) = &self.role else { return false };
        let voters = self.storage.voters();
        match ballot.granted.union(&ballot.abstained).count() >= voters.len() {
            true => ballot.granted.len() >= voters.majority(),
            false => ballot.granted.difference(&self.older_copies.nodes).count() >= voters.majority(),
        }
    }
}
