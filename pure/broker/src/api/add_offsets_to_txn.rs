//! AddOffsetsToTxn 0 to 4: adds a group's `__consumer_offsets` partition to a transaction.
//!
//! 2 has PRODUCER_FENCED, 3 is flexible.

use super::authorization::Caller;
use super::transactions::{add, as_known, producer, with_topic};
use super::{Request, Shard, Step};
use crate::coordinators::Groups;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::CONSUMER_OFFSETS;
use types::{ErrorCode, Text};
use wire::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AddOffsetsToTxnRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let allowed = caller
        .may(shard, Operation::Write, ResourceType::TransactionalId, &body.transactional_id)
        .and_then(|()| caller.may(shard, Operation::Read, ResourceType::Group, &body.group_id));
    if let Err(code) = allowed {
        return respond(shard, &request, code);
    }
    with_topic(shard, CONSUMER_OFFSETS, move |shard, code| {
        let Some(partition) = Groups::partition(&shard.context, &body.group_id) else {
            // The client retries on the same coordinator, and the topic will exist shortly.
            let code = if code == ErrorCode::COORDINATOR_NOT_AVAILABLE {
                ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            } else {
                code
            };
            return respond(shard, &request, code);
        };
        let id = body.transactional_id;
        let producer = producer(body.producer_id, body.producer_epoch);
        let partitions = [(Text::from_static(CONSUMER_OFFSETS), partition.partition)].into();
        add(shard, request.slot.connection, &id, producer, partitions, move |shard, code| {
            let code = as_known(&request, 2, code);
            respond(shard, &request, code)
        })
    })
}

fn respond(shard: &mut Shard, request: &Request, error_code: ErrorCode) -> Step {
    request.reply_counted(shard, error_code, &AddOffsetsToTxnResponse { error_code, ..Default::default() })
}
