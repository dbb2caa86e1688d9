//! Topics and partitions in the image.

use crate::generated::{PartitionChangeRecord, PartitionRecord};
use std::sync::Arc;
use types::{LeaderEpoch, NodeId, PartitionIndex, Text, TopicId, Uuid};

/// The directory that Kafka's controller gives a new replica until its broker reports one (KIP-858).
pub(crate) const UNASSIGNED: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
/// The directory of an offline replica.
pub const LOST: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2]);
/// The directory of a partition's only replica, if its broker cannot find it. Kafka takes it for an offline
/// directory, because no broker registers it. It is one of the ids that Kafka reserves.
pub const MISSING: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 99]);
/// The directory of a damaged replica that an operator's unclean election has chosen. Its broker gives up the damaged records,
/// and then reports the real directory.
pub const GIVEN_UP: Uuid = Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 98]);
/// The `leader` of a `PartitionChangeRecord` that does not change the leader.
pub(crate) const LEADER_STAYS: i32 = -2;

/// A topic. Its partitions are numbered from 0 without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Text,
    pub partitions: Vec<Arc<Partition>>,
}

impl Topic {
    #[must_use]
    pub fn partition(&self, index: PartitionIndex) -> Option<&Partition> {
        self.partitions.get(usize::try_from(index.0).ok()?).map(AsRef::as_ref)
    }

    /// The number of partitions, as the wire protocol's `i32`.
    #[must_use]
    pub fn partition_count(&self) -> i32 {
        i32::try_from(self.partitions.len()).expect("partition numbers are i32")
    }
}

/// One partition's replicas and leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The first is the preferred leader.
    pub replicas: Vec<NodeId>,
    /// The directory of each replica; `Uuid::ZERO` until its broker reports one.
    pub directories: Vec<Uuid>,
    pub isr: Vec<NodeId>,
    pub removing_replicas: Vec<NodeId>,
    pub adding_replicas: Vec<NodeId>,
    /// Replicas outside the ISR that have all committed records (KIP-966).
    pub eligible_leader_replicas: Vec<NodeId>,
    /// While the partition is leaderless: its last leader and, where logs are compared, the replicas that left the ISR or
    /// the ELR because they may have lost records. Despite Kafka's name, it is not an earlier value of the ELR.
    pub last_known_elr: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// The leader was elected uncleanly and has not recovered yet.
    pub recovering: bool,
    /// The last epoch with an uncleanly elected leader, or -1. Records committed in older epochs may be truncated to
    /// match it.
    pub unclean_epoch: LeaderEpoch,
    pub leader_epoch: LeaderEpoch,
    /// Incremented by every change.
    pub partition_epoch: i32,
}

impl Partition {
    /// Whether a reassignment is in progress.
    #[must_use]
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The replicas that remain once a reassignment is complete. Their number is the replication factor.
    pub fn target_replicas(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().copied().filter(|node| !self.removing_replicas.contains(node))
    }

    /// Whether it is being reassigned, and all adding replicas and at least one target replica are in sync. If that lowers
    /// the replication factor, all target replicas must be, or it would remove some of the few up-to-date copies.
    pub(crate) fn is_ready_to_complete(&self) -> bool {
        let reduces = self.adding_replicas.len() < self.removing_replicas.len();
        let mut awaited = self.target_replicas().filter(|node| reduces || self.adding_replicas.contains(node));
        self.is_reassigning()
            && self.target_replicas().any(|node| self.isr.contains(&node))
            && awaited.all(|node| self.isr.contains(&node))
    }

    /// Whether removing these replicas would leave committed records with fewer copies than `min.insync.replicas`.
    ///
    /// Example, with a minimum of 2: while 4 is down, a move from [5, 4] to [4, 2] commits records on 5 and 2. Without 5, a power
    /// loss on 2 would lose them. A replica that is down is needed only for a second copy, or it could never be replaced.
    pub(crate) fn needs_any_of(&self, removed: &[NodeId], min_isr: usize) -> bool {
        let remaining = |nodes: &[NodeId]| nodes.iter().filter(|node| !removed.contains(node)).count();
        !removed.is_empty() && remaining(&self.isr) < min_isr.min(remaining(&self.replicas)).min(self.isr.len().max(2))
    }

    /// Whether `node` is in the ISR or the ELR, so that elections rely on it to have all committed records. Its broker
    /// may be down.
    #[must_use]
    pub fn counts_on(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.eligible_leader_replicas.contains(&node)
    }

    /// Whether the node has a replica, and not only one that a reassignment is still adding.
    #[must_use]
    pub fn has_copy_on(&self, node: NodeId) -> bool {
        self.replicas.contains(&node) && (!self.adding_replicas.contains(&node) || self.counts_on(node))
    }

    /// The directory of a node's replica.
    #[must_use]
    pub fn directory(&self, node: NodeId) -> Option<Uuid> {
        let position = self.replicas.iter().position(|replica| *replica == node)?;
        self.directories.get(position).copied()
    }

    /// Whether its records need the `directories` field, which an old `metadata.version` lacks.
    pub(crate) fn names_directories(&self) -> bool {
        self.directories.iter().any(|directory| !directory.is_zero())
    }

    pub(crate) fn merge(&mut self, record: &PartitionChangeRecord) {
        let take = |field: &mut Vec<NodeId>, change: &Option<Vec<i32>>| {
            if let Some(change) = change {
                *field = nodes(change);
            }
        };
        take(&mut self.isr, &record.isr);
        take(&mut self.replicas, &record.replicas);
        take(&mut self.removing_replicas, &record.removing_replicas);
        take(&mut self.adding_replicas, &record.adding_replicas);
        take(&mut self.eligible_leader_replicas, &record.eligible_leader_replicas);
        take(&mut self.last_known_elr, &record.last_known_elr);
        if let Some(directories) = &record.directories {
            self.directories.clone_from(directories);
        }
        self.directories.resize(self.replicas.len(), Uuid::ZERO);
        if record.leader != LEADER_STAYS {
            self.leader = leader(record.leader);
            self.leader_epoch = LeaderEpoch(self.leader_epoch.0.saturating_add(1));
        }
        if record.leader_recovery_state >= 0 {
            self.recovering = record.leader_recovery_state > 0;
        }
        if self.recovering {
            self.unclean_epoch = self.leader_epoch;
        }
        self.partition_epoch = self.partition_epoch.saturating_add(1);
    }
}

impl From<&PartitionRecord> for Partition {
    fn from(record: &PartitionRecord) -> Partition {
        let recovering = record.leader_recovery_state != 0;
        let mut directories = record.directories.clone();
        // Records from before KIP-858 have no directories, so all replicas are unassigned.
        directories.resize(record.replicas.len(), Uuid::ZERO);
        Partition {
            replicas: nodes(&record.replicas),
            directories,
            isr: nodes(&record.isr),
            removing_replicas: nodes(&record.removing_replicas),
            adding_replicas: nodes(&record.adding_replicas),
            eligible_leader_replicas: nodes(record.eligible_leader_replicas.as_deref().unwrap_or_default()),
            last_known_elr: nodes(record.last_known_elr.as_deref().unwrap_or_default()),
            leader: leader(record.leader),
            recovering,
            unclean_epoch: if recovering { LeaderEpoch(record.leader_epoch) } else { LeaderEpoch::NONE },
            leader_epoch: LeaderEpoch(record.leader_epoch),
            partition_epoch: record.partition_epoch,
        }
    }
}

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn leader(id: i32) -> Option<NodeId> {
    (id >= 0).then_some(NodeId(id))
}
