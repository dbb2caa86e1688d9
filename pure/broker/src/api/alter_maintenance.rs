//! AlterMaintenance 0, Vltava's own: reserves a node's stop and moves its leaderships away, or ends that.

use super::authorization::Caller;
use super::disclosure::Disclosure;
use super::{ControllerOp, Outcome, Request, Shard, ShardOp, Step};
use crate::interface::condition::MaintenanceRequest;
use ::metadata::acl::Operation;
use ::metadata::capability;
use ::metadata::controller::{Reply, Reserved};
use ::metadata::stop_check::Objection;
use types::{ErrorCode, NodeId, Text};
use wire::alter_maintenance_response::MaintenanceReason;
use wire::{AlterMaintenanceRequest, AlterMaintenanceResponse};

const DURATION_DAYS_MAX: u64 = 30;

pub(crate) fn start(shard: &mut Shard, request: Request, body: AlterMaintenanceRequest) -> Step {
    let allowed = Caller::of(shard, &request).may_on_cluster_or(shard, Operation::Alter, Operation::ClusterAction);
    Step::one(operation(shard, &body).where_allowed(allowed), move |shard, outcome| {
        let mut response = AlterMaintenanceResponse::default();
        match outcome {
            Outcome::Controller(Reply::Maintenance(Ok(Reserved { objections, leaderships }))) => {
                let disclosure = Disclosure::to(shard, &request);
                response.reasons = objections.into_iter().map(|it| reason(&disclosure, it)).collect();
                response.leaderships = i32::try_from(leaderships).unwrap_or(i32::MAX);
            }
            other => (response.error_code, response.error_message) = other.into_response_error(),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn operation(shard: &Shard, body: &AlterMaintenanceRequest) -> ShardOp {
    if let Err(refused) = shard.context.image.require(capability::MAINTENANCE) {
        return ShardOp::refused(refused.code, refused.message);
    }
    let Some(duration_ms) = u64::try_from(body.duration_ms).ok().filter(|ms| *ms <= DURATION_DAYS_MAX * 86_400_000)
    else {
        let message = format!("Maintenance lasts at most {DURATION_DAYS_MAX} days.");
        return ShardOp::refused(ErrorCode::INVALID_REQUEST, message);
    };
    let (node, holder) = (NodeId(body.node_id), body.holder);
    let (takes_over, allows_downtime) = (body.takes_over, body.allows_downtime);
    let request = MaintenanceRequest { node, holder, duration_ms, takes_over, allows_downtime };
    ShardOp::Controller(Box::new(ControllerOp::AlterMaintenance(request)))
}

fn reason(disclosure: &Disclosure<'_>, Objection { kind, text, is_temporary }: Objection) -> MaintenanceReason {
    let message = disclosure.message(kind, &text);
    MaintenanceReason { kind: Text::from_static(kind), message, is_temporary, ..Default::default() }
}
