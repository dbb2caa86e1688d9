//! Vltava's own requests for a node's health, for whether it may stop, and for the controller's plan.

use super::request::{AdminRequest, ApiError};
use crate::TopicPartition;
use types::{NodeId, PartitionIndex};
use wire::{CheckStopRequest, DescribeHealthRequest, DescribePlanRequest, Request, Response};

/// Lists the receiving node's health issues.
#[derive(Clone, Copy, Debug)]
pub struct DescribeHealth;

/// A line of a node's `/health`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthIssue {
    /// A stable identifier, such as `under_replicated`.
    pub kind: String,
    /// A description for an operator.
    pub message: String,
    /// The node is not ready. Otherwise it is a warning.
    pub is_failure: bool,
}

impl AdminRequest for DescribeHealth {
    type Answer = Vec<HealthIssue>;

    fn request(&self) -> Request {
        DescribeHealthRequest::default().into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeHealth(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let issues = response.issues.iter().map(|it| HealthIssue {
            kind: it.kind.to_string(),
            message: it.message.to_string(),
            is_failure: it.is_failure,
        });
        Ok(issues.collect())
    }
}

/// Lists the reasons not to stop each of these nodes now.
#[derive(Clone, Debug)]
pub struct CheckStop(pub Vec<NodeId>);

/// A reason not to stop a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopReason {
    /// The node that should not stop.
    pub node: NodeId,
    /// A stable identifier, such as `catching_up`.
    pub kind: String,
    /// A description for an operator.
    pub message: String,
    /// Waiting can help. Otherwise the cluster has too few replicas or voters to stay available, or an only replica is damaged.
    pub is_temporary: bool,
}

impl AdminRequest for CheckStop {
    type Answer = Vec<StopReason>;

    fn request(&self) -> Request {
        CheckStopRequest { node_ids: self.0.iter().map(|node| node.0).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::CheckStop(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let reasons = response.reasons.iter().map(|it| StopReason {
            node: NodeId(it.node_id),
            kind: it.kind.to_string(),
            message: it.message.to_string(),
            is_temporary: it.is_temporary,
        });
        Ok(reasons.collect())
    }
}

/// Describes the moves that the controller makes or advises.
#[derive(Clone, Copy, Debug)]
pub struct DescribePlan;

/// The state of healing, balancing and decommissioning.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterPlan {
    /// `off`, `advise` or `on`.
    pub healing_mode: String,
    /// The same for balancing.
    pub balancing_mode: String,
    /// The nodes that are being removed.
    pub decommissioned: Vec<NodeId>,
    /// Those of them that have no replicas and no vote, and only have to be stopped.
    pub drained: Vec<NodeId>,
    /// What the controller waits for.
    pub notes: Vec<String>,
    /// What needs an operator.
    pub obstacles: Vec<String>,
    /// The number of moves, of which `moves` has the first thousand.
    pub move_count: usize,
    /// The running ones first.
    pub moves: Vec<PlannedMove>,
    /// What the running and queued moves have yet to copy. `None` if the controller is too old to tell.
    pub bytes_left: Option<u64>,
    /// The estimated time until those have ended. `None` also if a move is not catching up.
    pub seconds_left: Option<u64>,
}

/// The replacement of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlannedMove {
    /// The replica's partition.
    pub partition: TopicPartition,
    /// The broker that loses the replica.
    pub source: NodeId,
    /// The broker that gets it.
    pub target: NodeId,
    /// The partition's size.
    pub size_bytes: u64,
    /// `healing`, `decommission`, `rack-healing`, `full-disk`, `racks`, `replica-count`, `bytes` or `traffic`.
    pub reason: String,
    /// `running`, `queued` or `advised`.
    pub state: String,
    /// What it has yet to copy, as of the last load reports. `None` if the controller is too old to tell.
    pub bytes_left: Option<u64>,
    /// The estimated time until it has ended. `None` unless it is running and catching up.
    pub seconds_left: Option<u64>,
}

impl AdminRequest for DescribePlan {
    type Answer = ClusterPlan;

    fn request(&self) -> Request {
        DescribePlanRequest::default().into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribePlan(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let moves = response.moves.iter().map(|it| PlannedMove {
            partition: (it.topic_name.clone(), PartitionIndex(it.partition_index)),
            source: NodeId(it.source_id),
            target: NodeId(it.target_id),
            size_bytes: u64::try_from(it.size_bytes).unwrap_or(0),
            reason: it.reason.to_string(),
            state: it.state.to_string(),
            bytes_left: it.bytes_left.try_into().ok(),
            seconds_left: it.seconds_left.try_into().ok(),
        });
        Ok(ClusterPlan {
            healing_mode: response.healing_mode.to_string(),
            balancing_mode: response.balancing_mode.to_string(),
            decommissioned: response.decommissioned.iter().copied().map(NodeId).collect(),
            drained: response.drained.iter().copied().map(NodeId).collect(),
            notes: response.notes.iter().map(ToString::to_string).collect(),
            obstacles: response.obstacles.iter().map(ToString::to_string).collect(),
            move_count: usize::try_from(response.move_count).unwrap_or(0),
            moves: moves.collect(),
            bytes_left: response.bytes_left.try_into().ok(),
            seconds_left: response.seconds_left.try_into().ok(),
        })
    }
}
