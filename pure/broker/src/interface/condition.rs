//! What shards and brokers observe about the health of brokers, and requests for maintenance.

use types::{Instant, NodeId, Uuid};

/// Something that a shard is still waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stall {
    pub node: NodeId,
    pub since: Instant,
    pub on: Awaited,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Awaited {
    /// An in-sync follower's fetch.
    Follower,
    /// The fetch of a demoted follower outside the ISR, which delays nothing.
    DemotedFollower,
    /// A leader's response to a fetch.
    Leader,
    /// This broker's disk.
    Disk,
    /// A data shard of this broker.
    Shard,
    /// A response to the probes of another broker's listener.
    Listener,
}

/// What one shard has found at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// For each broker and reason, the longest current wait in milliseconds.
    pub waits: Vec<(NodeId, Awaited, u64)>,
    /// The shard's thread did not run for this long, until now.
    pub paused_ms: u64,
    pub full_directories: Vec<Uuid>,
}

/// How much one broker has recently delayed another, or itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delay {
    pub node: NodeId,
    /// The longest wait that is still going on.
    pub wait_ms: u64,
    /// Its total over the observation window, in which short waits count less.
    pub delayed_ms: u64,
    /// Some of it occurred within the last second.
    pub is_recent: bool,
    pub is_disk: bool,
}

/// A broker sends this to the controller only while it has something to report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConditionReport {
    pub broker: NodeId,
    pub epoch: i64,
    pub delays: Vec<Delay>,
    pub full_directories: Vec<Uuid>,
    pub has_wrong_clock: bool,
    /// The demoted brokers that respond to its probes.
    pub responding: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaintenanceRequest {
    pub node: NodeId,
    pub holder: i64,
    /// 0 ends the maintenance.
    pub duration_ms: u64,
    pub takes_over: bool,
    pub allows_downtime: bool,
}

/// Why this broker's metadata may be outdated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Staleness {
    /// Another node has applied more of the metadata log.
    Behind,
    /// Neither the controller nor another broker responds.
    Isolated,
    /// It reads the metadata from ZooKeeper, but cannot reach the controller to change any.
    Fenced,
    /// Shard 0 no longer runs.
    Blocked,
}
