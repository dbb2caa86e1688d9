//! BrokerHeartbeat 0 to 2: renews a broker's session, and requests unfencing or controlled shutdown.
//!
//! 1 names directories that failed (KIP-858), 2 those that get no new replicas.

use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::interface::rpc::METADATA_OFFSET_TAG;
use ::metadata::controller::{Command, Heartbeat, Reply};
use bytes::Bytes;
use types::codec::TaggedFields;
use types::{NodeId, Offset};
use wire::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: BrokerHeartbeatRequest) -> Step {
    if shard.context.image.broker(NodeId(body.broker_id)).is_some() {
        let (connection, broker) = (request.slot.connection, NodeId(body.broker_id));
        shard.connections.note_heartbeat(connection, broker, body.broker_epoch);
    }
    let heartbeat = Heartbeat {
        broker: NodeId(body.broker_id),
        epoch: body.broker_epoch,
        metadata_offset: Offset(body.current_metadata_offset),
        want_fence: body.want_fence,
        want_shutdown: body.want_shut_down,
        offline_directories: body.offline_log_dirs,
        cordoned_directories: body.cordoned_log_dirs,
        others_know: false,
    };
    let shard_op = ShardOp::controller(Command::Heartbeat(heartbeat));
    Step::one(shard_op, move |shard, outcome| {
        let mut unknown_tagged_fields = TaggedFields::default();
        let image = &shard.context.image;
        if image.broker(NodeId(body.broker_id)).is_some_and(::metadata::Broker::is_vltava) {
            unknown_tagged_fields.push(METADATA_OFFSET_TAG, Bytes::copy_from_slice(&image.offset.to_be_bytes()));
        }
        let response = match outcome {
            Outcome::Controller(Reply::Heartbeat(Ok(reply))) => BrokerHeartbeatResponse {
                is_caught_up: reply.is_caught_up,
                is_fenced: reply.is_fenced,
                should_shut_down: reply.should_shut_down,
                unknown_tagged_fields,
                ..Default::default()
            },
            other => BrokerHeartbeatResponse { error_code: other.into_failure().0, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}
