//! AppendMirrored 0, Vltava's own: appends a mirror link's batches at their offsets, and describes each log once they are committed.

use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use crate::interface::operation::{Acknowledge, MirrorAppend};
use bytes::Bytes;
use types::{LeaderEpoch, PartitionIndex};
use wire::append_mirrored_request::MirroredBatches;
use wire::append_mirrored_response::{MirroredLog, MirroredTransaction};
use wire::{AppendMirroredRequest, AppendMirroredResponse, Records};

pub(crate) fn start(shard: &mut Shard, request: Request, mut body: AppendMirroredRequest) -> Step {
    let by = shard.context.now.at.plus_ms(u64::try_from(body.timeout_ms).unwrap_or(0));
    let acknowledge = Acknowledge { request_bytes: Some(request.bytes), ..Acknowledge::committed(by) };
    let is_closing = body.is_closing;
    // It takes the records, so the second operation on a partition describes it.
    let operation = move |shard: &Shard, it: &mut MirroredBatches| {
        let records = if let Some(Records::Bytes(records)) = it.records.take() { records } else { Bytes::new() };
        let (leader_epoch, arrivals) = (LeaderEpoch(it.leader_epoch), wire::arrivals::read(&it.unknown_tagged_fields));
        let append = MirrorAppend { leader_epoch, is_closing, records, arrivals, acknowledge };
        let partition = shard.resolve_id(it.topic_id, PartitionIndex(it.partition_index));
        ShardOp::of_partition(partition, PartitionOp::Mirror(Box::new(append)))
    };
    let appends = body.partitions.iter_mut().map(|it| operation(shard, it)).collect();
    Step::all(appends, move |shard, outcomes| {
        let is_appended = |outcome: &Outcome| matches!(outcome, Outcome::Produced(_));
        let appended = body.partitions.iter_mut().zip(&outcomes).filter(|(_, outcome)| is_appended(outcome));
        let descriptions = Vec::from_iter(appended.map(|(it, _)| operation(shard, it)));
        let respond = move |shard: &mut Shard, described: Vec<Outcome>| {
            let mut described = described.into_iter();
            let last = |first| if is_appended(&first) { described.next().unwrap_or(Outcome::Pending) } else { first };
            let partitions = Vec::from_iter(outcomes.into_iter().map(last).map(result));
            request.count_errors(shard, partitions.iter().map(|it| it.error_code));
            request.reply(&AppendMirroredResponse { partitions, ..Default::default() })
        };
        if descriptions.is_empty() { respond(shard, Vec::new()) } else { Step::all(descriptions, respond) }
    })
}

fn result(outcome: Outcome) -> MirroredLog {
    let Outcome::Mirrored(log) = outcome else {
        let (error_code, error_message) = outcome.into_response_error();
        return MirroredLog { error_code, error_message, ..Default::default() };
    };
    let open = log.open_transactions.iter();
    let open = open.map(|(id, epoch)| MirroredTransaction {
        producer_id: id.0,
        producer_epoch: epoch.0,
        ..Default::default()
    });
    MirroredLog {
        log_start_offset: log.offsets.start.0,
        last_stable_offset: log.last_stable_offset.0,
        high_watermark: log.high_watermark.0,
        log_end_offset: log.offsets.end.0,
        open_transactions: open.collect(),
        ..Default::default()
    }
}
