//! ReportCondition 0, Vltava's own: a broker reports which brokers delay it, its full disks and its wrong clock.

use super::{ControllerOp, Request, Shard, ShardOp, Step};
use crate::interface::condition::{ConditionReport, Delay};
use types::NodeId;
use wire::{ReportConditionRequest, ReportConditionResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: ReportConditionRequest) -> Step {
    let unsigned = |ms: i32| u64::try_from(ms).unwrap_or(0);
    let delays = body.delays.iter().map(|it| Delay {
        node: NodeId(it.node_id),
        wait_ms: unsigned(it.wait_ms),
        delayed_ms: unsigned(it.delayed_ms),
        is_recent: it.is_recent,
        is_disk: it.is_disk,
    });
    let report = ConditionReport {
        broker: NodeId(body.broker_id),
        epoch: body.broker_epoch,
        delays: delays.collect(),
        full_directories: body.full_directories,
        has_wrong_clock: body.has_wrong_clock,
        responding: body.responding_brokers.into_iter().map(NodeId).collect(),
    };
    Step::one(ShardOp::Controller(Box::new(ControllerOp::ReportCondition(report))), move |shard, outcome| {
        let error_code = outcome.into_error_code();
        request.reply_counted(shard, error_code, &ReportConditionResponse { error_code, ..Default::default() })
    })
}
