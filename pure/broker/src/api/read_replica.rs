//! ReadReplica 0, Vltava's own: a damaged replica reads verified batches from another one, which need not lead or be online.

use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use log::repair::Wanted;
use types::{Offset, PartitionIndex};
use wire::{ReadReplicaRequest, ReadReplicaResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: ReadReplicaRequest) -> Step {
    let partition = shard.resolve_id(body.topic_id, PartitionIndex(body.partition_index));
    let wanted =
        Wanted { offsets: Offset(body.start_offset)..Offset(body.end_offset), anchor: Offset(body.anchor_offset) };
    Step::one(ShardOp::of_partition(partition, PartitionOp::Salvage(wanted)), move |shard, outcome| {
        let response = match outcome {
            Outcome::Salvaged(salvaged) => ReadReplicaResponse {
                log_start_offset: salvaged.start_offset.0,
                has_anchor: salvaged.anchor.is_some(),
                anchor_epoch: salvaged.anchor.map_or(-1, |anchor| anchor.epoch.0),
                anchor_crc: salvaged.anchor.map_or(0, |anchor| anchor.crc.cast_signed()),
                fingerprint_before: salvaged.neighbors.before.cast_signed(),
                fingerprint_after: salvaged.neighbors.after.cast_signed(),
                batches: salvaged.records,
                is_whole: salvaged.is_whole,
                ..Default::default()
            },
            other => ReadReplicaResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}
