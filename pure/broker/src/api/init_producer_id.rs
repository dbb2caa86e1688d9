//! InitProducerId 0 to 5.
//!
//! 2 is flexible, 3 may carry the current producer id (KIP-360), 4 has PRODUCER_FENCED, 5 TRANSACTION_ABORTABLE
//! (KIP-890). A producer without a transactional id always gets a new id.

use super::authorization::Caller;
use super::transactions::{as_known, coordinate, producer, with_producer_id};
use super::{Request, Shard, Step};
use crate::interface::usage::Counter;
use ::metadata::acl::{Operation, ResourceType};
use coordinator::machine::Producer;
use coordinator::transaction::command::Init;
use coordinator::transaction::{Command, Reply};
use types::{ErrorCode, Text};
use wire::{InitProducerIdRequest, InitProducerIdResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: InitProducerIdRequest) -> Step {
    if let Err(code) = allowed(shard, &request, body.transactional_id.as_ref()) {
        return respond(shard, &request, Err(code));
    }
    if (body.producer_id == -1) != (body.producer_epoch == -1) {
        // Kafka requires both the id and the epoch, or neither.
        return respond(shard, &request, Err(ErrorCode::INVALID_REQUEST));
    }
    let Some(id) = body.transactional_id else {
        return with_producer_id(shard, move |shard, id| respond(shard, &request, id.map(|id| producer(id.0, 0))));
    };
    let host = shard.connections.client_host(request.slot.connection);
    let init = Init {
        id: id.detached(),
        timeout_ms: body.transaction_timeout_ms,
        expected: (body.producer_id != -1).then(|| producer(body.producer_id, body.producer_epoch)),
        fresh: None,
        client: Text::from(match request.client_id.as_deref().filter(|name| !name.is_empty()) {
            Some(name) => format!("{name} at {}", host.trim_start_matches('/')),
            None => format!("a client at {}", host.trim_start_matches('/')),
        }),
    };
    coordinate(shard, &id, Command::Init(init), move |shard, reply| match reply {
        Ok(Reply::Init(result)) => respond(shard, &request, result),
        Ok(_) => respond(shard, &request, Err(ErrorCode::UNKNOWN_SERVER_ERROR)),
        Err(code) => respond(shard, &request, Err(code)),
    })
}

/// An idempotent producer needs only Write on any topic (KIP-679).
fn allowed(shard: &Shard, request: &Request, id: Option<&Text>) -> Result<(), ErrorCode> {
    let caller = Caller::of(shard, request);
    match id {
        Some(id) => caller.may(shard, Operation::Write, ResourceType::TransactionalId, id),
        None if caller.runs(shard, Operation::IdempotentWrite) => Ok(()),
        None if caller.may_any(shard, Operation::Write, ResourceType::Topic) => Ok(()),
        None => Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    }
}

fn respond(shard: &mut Shard, request: &Request, result: Result<Producer, ErrorCode>) -> Step {
    if result.is_ok_and(|granted| granted.epoch.0 == 0) {
        shard.connections.count_usage(request.slot.connection, Counter::ProducerIds);
    }
    let (error_code, producer_id, producer_epoch) = match result {
        Ok(Producer { id, epoch }) => (ErrorCode::NONE, id.0, epoch.0),
        Err(code) => (as_known(request, 4, code), -1, -1),
    };
    let response = InitProducerIdResponse { error_code, producer_id, producer_epoch, ..Default::default() };
    request.reply_counted(shard, error_code, &response)
}
