//! UnregisterBroker 0: removes the registration of a decommissioned broker.

use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::controller::{Command, Reply};
use types::NodeId;
use wire::{UnregisterBrokerRequest, UnregisterBrokerResponse};

pub(crate) fn start(_: &mut Shard, request: Request, body: UnregisterBrokerRequest) -> Step {
    let command = Command::UnregisterBroker { broker: NodeId(body.broker_id) };
    Step::one(ShardOp::controller(command), move |shard, outcome| {
        let mut response = UnregisterBrokerResponse::default();
        match outcome {
            Outcome::Controller(Reply::UnregisterBroker(Ok(()))) => {}
            other => (response.error_code, response.error_message) = other.into_response_error(),
        }
        request.reply_counted(shard, response.error_code, &response)
    })
}
