//! The condition of each node and log directory. The controller decides it, and elections, placement, healing, the stop check
//! and health all read it.
//!
//! A *demotion* marks a broker, or some of its log directories, as degraded. *Maintenance* reserves a node's stop for an operator.

mod policy;
mod stored;

pub use policy::{ENABLE, MAINTENANCE_WAIT, Policy, QUIET, TIMEOUT};
pub(crate) use stored::{Conditions, demotion_record, is_stored_in, maintenance_record};

use crate::{Image, Partition};
use types::{NodeId, Timestamp, Uuid};

/// A partition keeps this many in-sync replicas, even with a lower `min.insync.replicas`, before a slow one may leave.
const COPIES_MIN: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition<'a> {
    Sound,
    Degraded(&'a Demotion),
    /// It may also be stopped.
    Maintenance(&'a Maintenance),
    /// A broker that is fenced or shutting down.
    Down,
}

types::named_enum! {
    /// Why a broker is degraded. A cause whose [`Fitness`] is `Lags` takes it out of the ISRs that can do without it.
    /// With `LowSpace` it leaves them only when the directory is full, and with `WrongClock` it stays in them.
    ///
    /// The names are stable identifiers.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Cause {
        Unresponsive = "unresponsive",
        Slow = "slow",
        /// Appends, or fsyncs that a request waits for, are slow on one of its disks.
        SlowDisk = "slow-disk",
        StaleMetadata = "stale-metadata",
        LowSpace = "low-space",
        WrongClock = "wrong-clock",
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Demotion {
    /// It ends with this broker epoch, so a restart clears it.
    pub epoch: i64,
    pub cause: Cause,
    /// The degraded log directories. Empty for the whole broker.
    pub directories: Vec<Uuid>,
    /// How long the cause must be absent before the broker returns.
    pub quiet_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Maintenance {
    /// Identifies the request that reserved the stop.
    pub holder: i64,
    /// The run of the node's process at that time.
    pub incarnation: Uuid,
    pub until: Timestamp,
}

/// What a replica is good for, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fitness {
    Fit,
    /// It replicates well, and leads only if no fit replica can.
    PrefersToFollow,
    /// It would reject writes as the leader.
    RejectsWrites,
    /// It delays commits, so it is in the ISR only if the partition needs it.
    Lags,
}

impl Cause {
    #[must_use]
    pub fn fitness(self) -> Fitness {
        match self {
            Cause::Unresponsive | Cause::Slow | Cause::SlowDisk | Cause::StaleMetadata => Fitness::Lags,
            Cause::LowSpace => Fitness::RejectsWrites,
            Cause::WrongClock => Fitness::PrefersToFollow,
        }
    }

    /// Completes "broker 3 is degraded, because".
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Cause::Unresponsive => "it stopped responding to other brokers",
            Cause::Slow => "it is much slower than the other brokers",
            Cause::SlowDisk => "its disk is hung, or much slower than those of the other brokers",
            Cause::StaleMetadata => "it does not keep up with the metadata log",
            Cause::LowSpace => "a log directory is full, or below vltava.log.free.bytes.min",
            Cause::WrongClock => "its clock is wrong",
        }
    }
}

impl Condition<'_> {
    /// A stable identifier.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Condition::Sound => "sound",
            Condition::Degraded(_) => "degraded",
            Condition::Maintenance(_) => "maintenance",
            Condition::Down => "down",
        }
    }
}

impl Demotion {
    /// Whether it applies to a replica in this directory. A replica that has none yet counts only with its whole broker.
    #[must_use]
    pub fn covers(&self, directory: Option<Uuid>) -> bool {
        self.directories.is_empty() || directory.is_some_and(|id| self.directories.contains(&id))
    }
}

impl Image {
    /// A dedicated controller is never down or degraded here: only the quorum knows whether it runs.
    #[must_use]
    pub fn condition(&self, node: NodeId) -> Condition<'_> {
        match (self.maintenance(node), self.demotion(node)) {
            (Some(maintenance), _) => Condition::Maintenance(maintenance),
            _ if self.broker(node).is_some_and(|broker| !broker.is_alive()) => Condition::Down,
            (None, Some(demotion)) => Condition::Degraded(demotion),
            (None, None) => Condition::Sound,
        }
    }

    /// The demotion of the broker's current run. It outlasts a fencing.
    #[must_use]
    pub fn demotion(&self, node: NodeId) -> Option<&Demotion> {
        let demotion = self.conditions().demotions.get(&node)?;
        self.broker(node).is_some_and(|broker| broker.epoch == demotion.epoch).then_some(demotion)
    }

    #[must_use]
    pub fn maintenance(&self, node: NodeId) -> Option<&Maintenance> {
        self.conditions().maintenance.get(&node)
    }

    /// The nodes with a stored demotion, including those whose run has ended.
    pub fn demoted_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.conditions().demotions.keys().copied()
    }

    pub fn nodes_in_maintenance(&self) -> impl Iterator<Item = (NodeId, &Maintenance)> {
        self.conditions().maintenance.iter().map(|(node, maintenance)| (*node, maintenance))
    }

    /// Identifies the current run of a broker or a dedicated controller.
    #[must_use]
    pub fn incarnation(&self, node: NodeId) -> Option<Uuid> {
        let of_controller = || self.controller(node).map(|controller| controller.incarnation_id);
        self.broker(node).map(|broker| broker.incarnation).or_else(of_controller)
    }

    /// Whether the node's condition lets it receive replicas. A wrong clock does, or it would keep partitions from healing.
    #[must_use]
    pub fn replicates_well(&self, node: NodeId) -> bool {
        match self.condition(node) {
            Condition::Sound => true,
            Condition::Degraded(demotion) => demotion.cause.fitness() == Fitness::PrefersToFollow,
            Condition::Maintenance(_) | Condition::Down => false,
        }
    }

    /// Whether the node is demoted for delaying commits.
    #[must_use]
    pub fn lags(&self, node: NodeId) -> bool {
        self.demotion(node).is_some_and(|demotion| demotion.cause.fitness() == Fitness::Lags)
    }

    /// Of the node's replica of this partition, regardless of whether the node is down.
    #[must_use]
    pub fn fitness(&self, partition: &Partition, node: NodeId) -> Fitness {
        match self.demotion(node).filter(|demotion| demotion.covers(partition.directory(node))) {
            Some(demotion) => demotion.cause.fitness(),
            None if self.maintenance(node).is_some() => Fitness::PrefersToFollow,
            None => Fitness::Fit,
        }
    }

    /// Whether the ISR has too few other members to do without the replicas that lag. Members that are about to go do not count.
    #[must_use]
    pub fn needs_lagging_replicas(&self, partition: &Partition, min_isr: usize) -> bool {
        let stays = |node: &&NodeId| {
            self.broker(**node).is_some_and(crate::Broker::is_alive)
                && !self.lags(**node)
                && !partition.removing_replicas.contains(node)
        };
        partition.isr.iter().filter(stays).count() < min_isr.max(COPIES_MIN)
    }
}
