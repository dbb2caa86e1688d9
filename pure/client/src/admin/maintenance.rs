//! Vltava's own requests for the conditions of nodes, and for reserving a node's stop.

use super::StopReason;
use super::request::{AdminRequest, ApiError};
use types::NodeId;
use wire::{AlterMaintenanceRequest, DescribeHealthRequest, Request, Response};

/// Lists the nodes that are neither sound nor merely down, as the receiving node knows them.
#[derive(Clone, Copy, Debug)]
pub struct DescribeConditions;

/// The condition that the controller has given a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeCondition {
    /// The broker or controller.
    pub node: NodeId,
    /// `degraded` or `maintenance`.
    pub condition: String,
    /// The cause of a demotion, such as `slow-disk`, or when the maintenance expires.
    pub detail: String,
    /// The health issue that describes it for an operator, with the remedy.
    pub message: String,
}

impl AdminRequest for DescribeConditions {
    type Answer = Vec<NodeCondition>;

    fn request(&self) -> Request {
        DescribeHealthRequest::default().into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DescribeHealth(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let conditions = response.conditions.iter().map(|it| {
            // An issue starts with `broker ID` or `node ID`.
            let id = it.node_id.to_string();
            let mut issues = response.issues.iter().filter(|issue| issue.kind == it.condition);
            let issue = issues.find(|issue| issue.message.split(' ').nth(1) == Some(&id));
            NodeCondition {
                node: NodeId(it.node_id),
                condition: it.condition.to_string(),
                detail: it.detail.to_string(),
                message: issue.map_or_else(|| format!("{}: {}", it.condition, it.detail), |it| it.message.to_string()),
            }
        });
        Ok(conditions.collect())
    }
}

/// Starts, renews or ends the maintenance of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlterMaintenance {
    /// The broker or controller.
    pub node: NodeId,
    /// A random number that identifies the caller, so that a repeated request renews its reservation.
    pub holder: i64,
    /// When the maintenance expires, counted from now. 0 ends it.
    pub duration_ms: i64,
    /// Also renews or ends another holder's reservation of this node.
    pub takes_over: bool,
    /// Accepts that there are too few replicas or voters to stay available.
    pub allows_downtime: bool,
}

/// The controller's decision on a request for maintenance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MaintenanceDecision {
    /// Why it was refused. Empty if it was granted.
    pub reasons: Vec<StopReason>,
    /// The leaderships that the node still has, and that another replica could take.
    pub leaderships: usize,
}

impl AdminRequest for AlterMaintenance {
    type Answer = MaintenanceDecision;

    fn request(&self) -> Request {
        let AlterMaintenance { node, holder, duration_ms, takes_over, allows_downtime } = *self;
        AlterMaintenanceRequest {
            node_id: node.0,
            holder,
            duration_ms,
            takes_over,
            allows_downtime,
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::AlterMaintenance(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let reasons = response.reasons.iter().map(|it| StopReason {
            node: self.node,
            kind: it.kind.to_string(),
            message: it.message.to_string(),
            is_temporary: it.is_temporary,
        });
        Ok(MaintenanceDecision {
            reasons: reasons.collect(),
            leaderships: usize::try_from(response.leaderships).unwrap_or(0),
        })
    }
}
