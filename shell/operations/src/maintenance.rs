//! Reserves the stop of a node, so that no other node is told that it may stop meanwhile.

use crate::conditions::{Conditions, MAINTENANCE};
use crate::error::OperationError;
use crate::session::AdminSession;
use crate::stop_check::{Nodes, Reason};
use crate::text::count;
use metadata::stop_check::RENEWED;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::{AlterMaintenance, Error, ErrorCode, MaintenanceDecision, NodeId};

const POLL: Duration = Duration::from_millis(200);
/// How long leaderships get to move. A controlled shutdown hands over those that remain.
const HANDOVER_MAX: Duration = Duration::from_secs(10);

/// A request for maintenance. Repeating it is harmless.
#[derive(Debug)]
pub struct Reservation(AlterMaintenance);

#[derive(Clone, Copy, Debug)]
pub struct Terms {
    pub duration_ms: i64,
    /// Renews the node's maintenance, whoever started it.
    pub extends: bool,
    pub allows_downtime: bool,
}

#[derive(Debug)]
pub struct Attempt {
    pub is_granted: bool,
    /// The node was in maintenance, and now is for the new duration, whether or not it may stop.
    pub is_renewed: bool,
    /// Why it was refused, or the downtime that was accepted.
    pub reasons: Vec<Reason>,
}

impl Reservation {
    pub fn new(node: NodeId, Terms { duration_ms, extends, allows_downtime }: Terms) -> Reservation {
        let holder = (RandomState::new().hash_one(node.0) >> 1).cast_signed();
        Reservation(AlterMaintenance { node, holder, duration_ms, takes_over: extends, allows_downtime })
    }

    /// Runs the stop check, because only the node knows its repairs and uploads, and then asks the controller.
    pub async fn attempt(&self, session: &dyn AdminSession) -> Result<Attempt, OperationError> {
        let (node, nodes) = (self.0.node, Nodes::read(session).await?);
        let is_renewed =
            self.0.takes_over && is_in_maintenance(session, &nodes, node).await && self.renew(session).await?;
        // The stop that was reserved has happened, so there is nothing to check.
        if is_renewed && nodes.down.contains(&node) {
            return Ok(Attempt { is_granted: true, is_renewed, reasons: Vec::new() });
        }
        let reasons = nodes.check(session, Some(node)).await?;
        if reasons.iter().any(|reason| reason.is_temporary || !self.0.allows_downtime) {
            return Ok(Attempt { is_granted: false, is_renewed, reasons });
        }
        let deadline = Instant::now() + HANDOVER_MAX;
        loop {
            let decision = alter(session, self.0).await?;
            if !decision.reasons.is_empty() {
                let reasons = decision.reasons.into_iter().filter(|it| it.kind != RENEWED).map(Reason::from).collect();
                return Ok(Attempt { is_granted: false, is_renewed, reasons });
            }
            if decision.leaderships > 0 && Instant::now() < deadline {
                tokio::time::sleep(POLL).await;
                continue;
            }
            if decision.leaderships > 0 {
                let partitions = count(decision.leaderships, "partition");
                session.warn(&format!(
                    "node {node} still leads {partitions}; stop it with SIGTERM, which hands leadership over"
                ));
            }
            return Ok(Attempt { is_granted: true, is_renewed, reasons });
        }
    }

    /// The controller of an older release renews only if nothing speaks against the stop.
    async fn renew(&self, session: &dyn AdminSession) -> Result<bool, OperationError> {
        Ok(alter(session, self.0).await?.reasons.last().is_none_or(|reason| reason.kind == RENEWED))
    }
}

/// Ends a node's maintenance, whoever started it. Does nothing if there is none.
pub async fn end(session: &dyn AdminSession, node: NodeId) -> Result<(), OperationError> {
    Nodes::read(session).await?.require(node)?;
    let request = AlterMaintenance { node, holder: 0, duration_ms: 0, takes_over: true, allows_downtime: false };
    match alter(session, request).await?.reasons.first() {
        None => Ok(()),
        Some(reason) => {
            Err(OperationError::failed(format!("cannot end the maintenance of node {node}: {}", reason.message)))
        }
    }
}

async fn is_in_maintenance(session: &dyn AdminSession, nodes: &Nodes, node: NodeId) -> bool {
    Conditions::read(session, &nodes.live).await.nodes(MAINTENANCE).contains(&node)
}

async fn alter(session: &dyn AdminSession, request: AlterMaintenance) -> Result<MaintenanceDecision, OperationError> {
    match session.client().alter_maintenance(request).await {
        Err(error) if error == Error::Unsupported || error.code() == Some(ErrorCode::UNSUPPORTED_VERSION) => {
            Err(OperationError::failed(format!(
                "maintenance needs a cluster without Kafka nodes. Until then, use \
                 `vltava broker can-stop {}`",
                request.node
            )))
        }
        decision => decision.map_err(session.context(format!("changing the maintenance of node {}", request.node))),
    }
}
