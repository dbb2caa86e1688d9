//! What brokers report to the balancer, and what it tells operators.

use metadata::balancer::{Load, Move, Policy};
use types::{NodeId, TopicPartition};

#[derive(Clone, Debug)]
pub struct LoadReport {
    pub broker: NodeId,
    pub epoch: i64,
    /// Where the other voters would reach it, if it may become one.
    pub voter_endpoint: Option<quorum::Endpoint>,
    pub load: Load,
}

/// A replica that has records.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaSample {
    pub partition: TopicPartition,
    pub directory: usize,
    pub bytes: u64,
    /// Since its log was opened. The size and the offsets of a compacted log do not tell that.
    pub appended_bytes: u64,
    /// It is moving to another log directory.
    pub is_moving: bool,
}

#[derive(Clone, Debug)]
pub struct PlanView {
    pub policy: Policy,
    /// The decommissioned nodes that have no replicas and no vote.
    pub drained: Vec<NodeId>,
    /// What the balancer waits for.
    pub notes: Vec<String>,
    /// What needs an operator.
    pub obstacles: Vec<String>,
    /// Including those that `moves` omits.
    pub count: usize,
    /// Each with its state: `running`, `queued` or `advised`.
    pub moves: Vec<(Move, &'static str, Remaining)>,
    /// Of all running and queued moves.
    pub remaining: Remaining,
}

/// What is left to copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remaining {
    pub bytes: u64,
    /// `None` if there is no estimate.
    pub seconds: Option<u64>,
}
