//! ReportLogs 0, Vltava's own: a broker describes its logs to the controller, which compares them in elections.

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::controller::{Command, ElectionWait, LogCondition, LogReport, Reply};
use types::{LeaderEpoch, NodeId, Offset, PartitionIndex, TopicPartition};
use wire::report_logs_request::ReportedLog;
use wire::report_logs_response::WaitingPartition;
use wire::{ReportLogsRequest, ReportLogsResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ReportLogsRequest) -> Step {
    let (broker, epoch, now) = (NodeId(body.broker_id), body.broker_epoch, shard.context.now.at);
    let reports = body.logs.iter().map(report).collect();
    Step::one(ShardOp::controller(Command::ReportLogs { broker, epoch, now, reports }), move |shard, outcome| {
        let waiting_partition = |(partition, ElectionWait { reason, start }): (TopicPartition, _)| WaitingPartition {
            topic_id: partition.topic,
            partition_index: partition.partition.0,
            reason: reason.into(),
            leader_epoch: start.map_or(-1, |(epoch, _)| epoch.0),
            start_offset: start.map_or(-1, |(_, offset)| offset.0),
            ..Default::default()
        };
        let response = match outcome {
            Outcome::Controller(Reply::ReportLogs(Ok(waiting))) => ReportLogsResponse {
                waiting: waiting.into_iter().map(waiting_partition).collect(),
                ..Default::default()
            },
            other => ReportLogsResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

fn report(log: &ReportedLog) -> LogReport {
    // The controller adds up their lengths.
    let offset = |offset: i64| Offset(offset.clamp(-1, i64::MAX >> 8));
    let (epochs, damage) =
        (log.epochs.iter().take(LogReport::ENTRIES_MAX), log.damage.iter().take(LogReport::ENTRIES_MAX));
    LogReport {
        partition: TopicPartition { topic: log.topic_id, partition: PartitionIndex(log.partition_index) },
        leader_epoch: LeaderEpoch(log.leader_epoch),
        condition: LogCondition::from_code(log.condition),
        is_uploaded: log.is_uploaded,
        start_offset: Offset(log.start_offset),
        end_offset: Offset(log.end_offset),
        committed_offset: Offset(log.committed_offset),
        epochs: epochs.map(|it| (LeaderEpoch(it.epoch), Offset(it.start_offset))).collect(),
        damage: damage.map(|it| offset(it.start_offset)..offset(it.end_offset)).collect(),
    }
}
