//! Decides which replicas the controller moves by itself: to decommission brokers, to heal and to balance.
//!
//! Moves restore lost copies and even out the load, but each one copies a whole replica. A balancer that reacts to
//! every change would copy for ever, or make an outage worse. These rules prevent that:
//!
//! - A move is an ordinary reassignment of one replica, so the old copy stays until the new one is in sync.
//!   `unclean.leader.election.enable` never elects the unfinished copy.
//! - A plan follows from the image and the brokers' load reports alone, so a new controller continues where the last
//!   one stopped. The broker's `balancer` module times the absences and starts the moves, a few at a time.
//! - Moves are planned in the order of [`Reason`]. The load is evened out only while all brokers are sound, nothing
//!   else is moving, and the reports are from well after the last move or restart.
//! - Every move makes progress by a measure that no other undoes (`planner`), so under constant load the moves end.
//!
//! [`Assignment`] plans by the same rules when an operator requests a drain or a balance.
//!
//! # Example
//!
//! Three brokers hold 400 GB each, and an empty fourth one joins. The mean is 300 GB, and a deviation of more than a
//! tenth of that, 30 GB, counts as an imbalance. Once racks and the replica counts of each topic are even, replicas
//! move from brokers above the mean to brokers below it, until the deviations are within 15 GB or no move would help.
//! The gap between 15 and 30 keeps a small change of the load from starting more moves.
//!
//! If one of the four then stays down for `vltava.healing.delay.ms`, its replicas are restored on the others, beginning
//! with the partitions that have the fewest copies left. If two are down, that is more than 40 % of the brokers. It
//! suggests an outage that will end, so nothing is healed.

mod directories;
mod layout;
mod leaders;
pub(crate) mod lost_racks;
mod planner;
mod policy;
mod requested;
pub mod started;
mod successors;
#[cfg(test)]
pub(crate) mod tests;
mod topics;

pub use directories::next_directory_move;
pub use leaders::Leaders;
pub use planner::{Plan, Situation, absence, titles};
pub use policy::{DECOMMISSIONED, Mode, Policy, RATE, TOPIC_SETTING, is_decommissioned};
pub(crate) use policy::{advise_record, decommissioned, is_pinned, pin_record};
pub use requested::{Assigned, Assignment, Replacement};
pub use successors::Successors;

use layout::HEALING_PERCENT_MAX;
use std::collections::BTreeMap;
use types::{NodeId, TopicPartition, Uuid};

/// What a broker reports about its disks and replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Load {
    pub directories: Vec<DirectoryLoad>,
    /// Without the empty ones.
    pub replicas: BTreeMap<TopicPartition, ReplicaLoad>,
}

impl Load {
    /// The bytes that fit until `percent` of the fullest directory are used, because the broker may put a new replica into any.
    #[must_use]
    pub fn room(&self, percent: u64) -> i128 {
        let open = self.directories.iter().filter(|directory| directory.takes_replicas);
        open.map(|directory| directory.room(percent)).min().unwrap_or(-1)
    }

    /// Whether its broker can be the target of a move.
    #[must_use]
    pub fn has_room_for(&self, step: &Move, policy: &Policy) -> bool {
        let percent = if step.reason.is_balancing() { policy.fill_percent() } else { HEALING_PERCENT_MAX };
        i128::from(step.bytes) <= self.room(percent)
    }

    /// Whether a new replica's disk is fuller than any move may make it. Without records, it may be on any.
    #[must_use]
    pub fn is_full_for(&self, partition: TopicPartition) -> bool {
        let is_full = |it: &DirectoryLoad| it.room(HEALING_PERCENT_MAX) < 0;
        match self.replicas.get(&partition) {
            Some(replica) => self.directories.get(replica.directory).is_some_and(is_full),
            None => self.directories.iter().filter(|it| it.takes_replicas).any(is_full),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryLoad {
    /// Of its file system. 0 if the directory is offline.
    pub total_bytes: u64,
    pub usable_bytes: u64,
    /// It is online and not cordoned.
    pub takes_replicas: bool,
}

impl DirectoryLoad {
    /// The bytes that fit until `percent` of it are used. Negative if more is.
    fn room(&self, percent: u64) -> i128 {
        let used = self.total_bytes.saturating_sub(self.usable_bytes);
        i128::from(self.total_bytes) * i128::from(percent) / 100 - i128::from(used)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLoad {
    /// An index into `Load::directories`.
    pub directory: usize,
    pub bytes: u64,
    /// The rate of appends.
    pub bytes_per_second: u64,
}

/// Something whose absence is timed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absent {
    Broker(NodeId),
    /// A failed log directory of a running broker.
    Directory(NodeId, Uuid),
    Voter(NodeId),
}

types::named_enum! {
    /// Why a replica moves, in the order of urgency.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    pub enum Reason {
        Healing = "healing",
        Decommission = "decommission",
        /// Restores a rack that the partition had to do without, or gives it a replica in its leader rack.
        RackHealing = "rack-healing",
        /// Its disk is above `vltava.balancing.disk.percent.max`.
        FullDisk = "full-disk",
        /// It shares its rack with another replica while some rack has none, or its topic's leader rack has none.
        Racks = "racks",
        /// Evens out the replicas of one topic.
        ReplicaCount = "replica-count",
        /// Evens out the bytes that the brokers hold.
        Bytes = "bytes",
        /// Evens out the brokers' write rates.
        Traffic = "traffic",
    }
}

impl Reason {
    /// The others restore a replica or empty a broker.
    #[must_use]
    pub fn is_balancing(self) -> bool {
        self > Reason::Decommission
    }
}

/// The replacement of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: TopicPartition,
    pub from: NodeId,
    pub to: NodeId,
    pub reason: Reason,
    /// The partition's size and rate of appends when the move was planned.
    pub bytes: u64,
    pub bytes_per_second: u64,
}

/// A move that holds only while its partition has these replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    pub step: Move,
    pub replicas: Vec<NodeId>,
}

impl Planned {
    /// The replicas after the move.
    pub(crate) fn target(&self) -> Vec<NodeId> {
        self.replicas.iter().map(|node| if *node == self.step.from { self.step.to } else { *node }).collect()
    }
}

/// A new order of the replicas, which holds only while its partition has these replicas. It copies nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reorder {
    pub partition: TopicPartition,
    pub replicas: Vec<NodeId>,
    pub first: NodeId,
    /// The replica that leads when `first` fails, if that is chosen too.
    pub second: Option<NodeId>,
}

/// What the controller is to do now. It skips whatever no longer fits its image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Orders {
    pub start: Vec<Planned>,
    pub reorder: Vec<Reorder>,
    /// Moves that it has started.
    pub cancel: Vec<TopicPartition>,
    /// The new rates of appends of such moves.
    pub rates: BTreeMap<TopicPartition, u64>,
    /// Decommissioned nodes that have stopped.
    pub unregister: Vec<NodeId>,
    /// See [`started::leaving_voter`].
    pub leaving_voter: Option<NodeId>,
}
