//! AllocateProducerIds 0 (KIP-730): a broker requests a block of producer ids from the controller.

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::controller::{Command, Reply};
use types::NodeId;
use wire::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: AllocateProducerIdsRequest) -> Step {
    let (broker, epoch) = (NodeId(body.broker_id), body.broker_epoch);
    let allocate = ShardOp::controller(Command::AllocateProducerIds { broker, epoch });
    Step::one(allocate, move |shard, outcome| {
        let response = match outcome {
            Outcome::Controller(Reply::AllocateProducerIds(Ok(ids))) => AllocateProducerIdsResponse {
                producer_id_start: ids.first.0,
                producer_id_len: ids.count,
                ..Default::default()
            },
            other => AllocateProducerIdsResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}
