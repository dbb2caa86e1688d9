//! Read-only views of the quorum, for DescribeQuorum, metrics and simulation checks.

use crate::message::{Endpoint, LeaderView, SnapshotId};
use crate::quorum::Quorum;
use crate::role::{Progress, Role};
use crate::voters::{Voter, VoterSet};
use types::{LeaderEpoch, NodeId, Now, Offset, Text, Timestamp, Uuid};

/// The progress of one replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaView {
    pub id: NodeId,
    pub directory: Uuid,
    pub log_end_offset: Offset,
    pub last_fetch: Timestamp,
    pub last_caught_up: Timestamp,
}

/// The content of a DescribeQuorum response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    pub leader: NodeId,
    pub epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub voters: Vec<ReplicaView>,
    pub observers: Vec<ReplicaView>,
    /// The voters' endpoints.
    pub nodes: Vec<(NodeId, Endpoint)>,
    /// The listener name of these endpoints.
    pub listener: Text,
}

/// This node's place in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metrics {
    /// The role, by Kafka's name for it.
    pub state: &'static str,
    pub is_voter: bool,
    pub leader: Option<NodeId>,
    pub voted: Option<NodeId>,
    pub epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub log_end_offset: Offset,
    /// Records appended as the leader, and as a follower, since the start.
    pub appended_records: u64,
    pub fetched_records: u64,
}

fn replica(id: NodeId, directory: Uuid, progress: Option<&Progress>) -> ReplicaView {
    ReplicaView {
        id,
        directory,
        log_end_offset: progress.map_or(Offset::NONE, |progress| progress.offset),
        last_fetch: progress.map_or(Timestamp::NONE, |progress| progress.fetched_wall),
        last_caught_up: progress.map_or(Timestamp::NONE, |progress| progress.caught_up_wall),
    }
}

impl Quorum {
    /// Describes all replicas. Any node but the leader returns its view of the leader instead.
    pub fn describe(&self, now: Now) -> Result<Description, LeaderView> {
        let Role::Leader(leading) = &self.role else { return Err(self.view()) };
        let me = self.key();
        let own = ReplicaView {
            id: me.id,
            directory: me.directory,
            log_end_offset: self.storage.end(),
            last_fetch: now.wall,
            last_caught_up: now.wall,
        };
        let of_voter = |voter: &Voter| match voter.id == me.id {
            true if self.is_static() => ReplicaView { directory: Uuid::ZERO, ..own.clone() },
            true => own.clone(),
            false => {
                let progress = leading.progress_of(voter).map(|(_, progress)| progress);
                replica(voter.id, voter.directory, progress)
            }
        };
        let set = self.storage.voters();
        let observers = leading.progress.iter().filter(|(key, _)| !set.contains(**key));
        let mut observers: Vec<ReplicaView> =
            observers.map(|(key, progress)| replica(key.id, key.directory, Some(progress))).collect();
        if !self.is_voter() {
            observers.push(own.clone());
        }
        Ok(Description {
            leader: me.id,
            epoch: self.epoch,
            high_watermark: self.high_watermark,
            voters: set.iter().map(of_voter).collect(),
            observers,
            listener: set.listener().clone(),
            nodes: set.iter().map(|voter| (voter.id, voter.endpoint.clone())).collect(),
        })
    }

    /// The voters that have not fetched for longer than the fetch timeout. Only the leader knows any.
    #[must_use]
    pub fn silent_voters(&self, now: Now) -> Vec<NodeId> {
        let Role::Leader(leading) = &self.role else { return Vec::new() };
        let limit_ms = self.config.fetch_timeout_ms + self.config.fetch_max_wait_ms;
        let is_silent = |voter: &&Voter| now.at.ms_since(leading.fetched_at(voter)) > limit_ms;
        self.other_voters().filter(is_silent).map(|voter| voter.id).collect()
    }

    /// The last elected leader, if no leader has responded to this node for longer than the fetch timeout.
    ///
    /// A voter behind a firewall can win elections, because its own requests arrive. Nobody can fetch from it, so it resigns and
    /// wins again. The others know a leader most of that time, but none that works.
    #[must_use]
    pub fn unreached_leader(&self, now: Now) -> Option<&Voter> {
        let (leader, since) = self.unreached_leader?;
        // This node does not fetch while it waits for its own disk.
        let has_asked = self.storage.is_synced();
        self.storage.voters().get(leader).filter(|_| has_asked && now.at.ms_since(since) > self.config.fetch_timeout_ms)
    }

    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The epoch that this node leads and may append in.
    #[must_use]
    pub fn leading_epoch(&self) -> Option<LeaderEpoch> {
        let confirmed = matches!(&self.role, Role::Leader(leading) if leading.confirmed);
        confirmed.then_some(self.epoch)
    }

    /// Kafka's name of the node's state, in lower case.
    #[must_use]
    pub fn state(&self) -> &'static str {
        if self.is_voter() || matches!(self.role, Role::Leader(_)) { self.role.name() } else { "observer" }
    }

    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Everything below was delivered in `Committed` or `LoadSnapshot`.
    #[must_use]
    pub fn applied(&self) -> Offset {
        self.applied
    }

    #[must_use]
    pub fn log_start_offset(&self) -> Offset {
        self.storage.start()
    }

    /// The newest snapshot.
    #[must_use]
    pub fn snapshot_id(&self) -> Option<SnapshotId> {
        self.storage.snapshot()
    }

    #[must_use]
    pub fn log_end_offset(&self) -> Offset {
        self.storage.end()
    }

    /// The epoch of the last record.
    #[must_use]
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.storage.last_epoch()
    }

    #[must_use]
    pub fn metrics(&self) -> Metrics {
        let state = match (&self.role, self.voted) {
            (Role::Leader(_), _) => "leader",
            (Role::Follower(_), _) if self.is_voter() => "follower",
            (Role::Follower(_), _) => "observer",
            (Role::Candidate(_), _) => "candidate",
            (Role::Prospective(_), None) => "prospective",
            (Role::Prospective(_), Some(_)) => "prospective-voted",
            (Role::Unattached(_), Some(_)) => "unattached-voted",
            (Role::Unattached(_), None) | (Role::Resigned(_), _) => "unattached",
        };
        Metrics {
            state,
            is_voter: self.is_voter(),
            leader: self.leader,
            voted: self.voted.map(|key| key.id),
            epoch: self.epoch,
            high_watermark: self.high_watermark,
            log_end_offset: self.storage.end(),
            appended_records: self.appended_records,
            fetched_records: self.fetched_records,
        }
    }

    /// The newest voter set in the log, committed or not.
    #[must_use]
    pub fn voters(&self) -> &VoterSet {
        self.storage.voters()
    }
}
