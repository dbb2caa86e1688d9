//! Applies the controller's leader and follower transitions.

use crate::leader::LeaderState;
use crate::{Completeness, Replica};
use log::Log;
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionEpoch};

/// The controller's state of a partition that this broker leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// All replicas, including those being added.
    pub replicas: Vec<NodeId>,
    /// The ISR, which includes this replica.
    pub isr: Vec<NodeId>,
}

impl Leadership {
    /// A partition with one replica.
    #[must_use]
    pub fn alone(me: NodeId, leader_epoch: LeaderEpoch) -> Leadership {
        Leadership { leader_epoch, partition_epoch: PartitionEpoch(0), replicas: vec![me], isr: vec![me] }
    }
}

types::with_defaults! {
    /// The controller's state of a partition that has another leader, or none.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Following {
        pub leader: Option<NodeId> = None,
        pub leader_epoch: LeaderEpoch = LeaderEpoch::NONE,
        pub partition_epoch: PartitionEpoch = PartitionEpoch::NONE,
        /// The epoch of the last unclean leader election, which the operator allowed, or -1. Committed records of older
        /// epochs are truncated if the leader lacks them. Any other loss of committed records violates an invariant.
        pub unclean_epoch: LeaderEpoch = LeaderEpoch::NONE,
    }
}

pub(crate) enum Role {
    Leader(Box<LeaderState>),
    Follower(Following),
}

impl Replica {
    /// Becomes the leader, or applies a new ISR or replica set as the leader. Returns false if the state is not newer.
    ///
    /// While the ELR has members, they must have every committed record. So nothing is committed until the
    /// controller has accepted an ISR proposal, which clears the ELR unless the ISR is below `min.insync.replicas`.
    pub fn become_leader(&mut self, now: Instant, leadership: &Leadership, elr: &[NodeId]) -> bool {
        if !self.is_newer(leadership.leader_epoch, leadership.partition_epoch) {
            return false;
        }
        (self.has_served, self.completeness) = (true, Completeness::Verified);
        let is_same_epoch = leadership.leader_epoch == self.leader_epoch;
        (self.leader_epoch, self.led_epoch) = (leadership.leader_epoch, leadership.leader_epoch);
        self.partition_epoch = leadership.partition_epoch;
        match &mut self.role {
            Role::Leader(leading) if is_same_epoch => leading.update(self.me, now, leadership),
            Role::Leader(_) | Role::Follower(_) => {
                let end = self.log.as_ref().map_or(Offset::ZERO, Log::end_offset);
                let was_follower = matches!(self.role, Role::Follower(it) if it.leader_epoch != LeaderEpoch::NONE);
                self.role = Role::Leader(Box::new(LeaderState::new(self.me, now, leadership, end, was_follower)));
                if let Ok(log) = &mut self.log {
                    log.cancel_verifications();
                    log.set_follows(false);
                    // An unclean election can choose an unfinished copy.
                    log.set_purged_offset(log.purged_offset().min(end));
                }
                self.waiters.change();
            }
        }
        if let Ok(log) = &mut self.log {
            log.set_replicated(leadership.replicas.len() > 1);
        }
        let has_eligible = !elr.is_empty() && !self.has_too_few_in_sync();
        if let Role::Leader(leading) = &mut self.role {
            leading.has_eligible = has_eligible;
        }
        if has_eligible {
            self.propose_unchanged_isr();
        }
        self.advance();
        true
    }

    /// Follows another leader, or waits for one. Returns false if the state is not newer.
    pub fn become_follower(&mut self, following: Following) -> bool {
        if !self.is_newer(following.leader_epoch, following.partition_epoch) {
            return false;
        }
        self.leader_epoch = following.leader_epoch;
        self.partition_epoch = following.partition_epoch;
        let has_other_leader = self.leader() != following.leader;
        self.role = Role::Follower(following);
        self.set_unclean_epoch(following.unclean_epoch);
        if let Ok(log) = &mut self.log {
            log.set_follows(true);
            log.set_replicated(true);
            if has_other_leader {
                // An unfinished copy may have values whose tombstones its source still had, and the new leader has removed.
                log.set_purged_offset(log.purged_offset().min(log.end_offset()));
            }
        }
        self.sends_high_watermark = false;
        // The next leader determines whether their records are committed.
        self.waiters.fail(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        true
    }

    /// See [`Following::unclean_epoch`]. An elected replica needs it before it catches up from remote storage.
    pub fn set_unclean_epoch(&mut self, epoch: LeaderEpoch) {
        if let Ok(log) = &mut self.log {
            log.set_unclean_epoch(epoch);
        }
    }

    /// The metadata that a broker replays after a restart may be older than its log.
    fn is_newer(&self, leader_epoch: LeaderEpoch, partition_epoch: PartitionEpoch) -> bool {
        let latest = self.log.as_ref().ok().and_then(Log::latest_epoch);
        let newest = (leader_epoch, partition_epoch) > (self.leader_epoch, self.partition_epoch);
        newest && latest.is_none_or(|latest| leader_epoch >= latest)
    }

    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// When this replica became the leader of the current epoch.
    pub fn leader_since(&self) -> Option<Instant> {
        match &self.role {
            Role::Leader(leading) => Some(leading.since),
            Role::Follower(_) => None,
        }
    }

    /// The leader as this replica knows it.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(_) => Some(self.me),
            Role::Follower(following) => following.leader,
        }
    }
}
