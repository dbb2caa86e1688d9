//! Encodes this node's own ReportCondition and AlterMaintenance requests.

use crate::interface::condition::{ConditionReport, Delay, MaintenanceRequest};
use crate::interface::operation::Outcome;
use metadata::controller::{Reply, Reserved};
use metadata::stop_check::Objection;
use wire::report_condition_request::ReportedDelay;
use wire::{AlterMaintenanceRequest, AlterMaintenanceResponse, ReportConditionRequest};

pub(super) fn reported_condition(report: ConditionReport) -> ReportConditionRequest {
    let signed = |ms: u64| i32::try_from(ms).unwrap_or(i32::MAX);
    let delay = |Delay { node, wait_ms, delayed_ms, is_recent, is_disk }| ReportedDelay {
        node_id: node.0,
        wait_ms: signed(wait_ms),
        delayed_ms: signed(delayed_ms),
        is_recent,
        is_disk,
        ..Default::default()
    };
    ReportConditionRequest {
        broker_id: report.broker.0,
        broker_epoch: report.epoch,
        delays: report.delays.into_iter().map(delay).collect(),
        full_directories: report.full_directories,
        has_wrong_clock: report.has_wrong_clock,
        responding_brokers: report.responding.iter().map(|node| node.0).collect(),
        ..Default::default()
    }
}

pub(super) fn maintenance_request(request: MaintenanceRequest) -> AlterMaintenanceRequest {
    AlterMaintenanceRequest {
        node_id: request.node.0,
        holder: request.holder,
        duration_ms: i64::try_from(request.duration_ms).unwrap_or(i64::MAX),
        takes_over: request.takes_over,
        allows_downtime: request.allows_downtime,
        ..Default::default()
    }
}

/// The objections lose their kinds, which only the controller's own response needs.
pub(super) fn reserved(response: AlterMaintenanceResponse) -> Outcome {
    if !response.error_code.is_ok() {
        return Outcome::refused(response.error_code, response.error_message.as_deref().unwrap_or_default());
    }
    let reasons = response.reasons.into_iter();
    let objections =
        reasons.map(|it| Objection { kind: "refused", text: it.message.to_string(), is_temporary: it.is_temporary });
    let leaderships = usize::try_from(response.leaderships).unwrap_or(0);
    Outcome::Controller(Reply::Maintenance(Ok(Reserved { objections: objections.collect(), leaderships })))
}
