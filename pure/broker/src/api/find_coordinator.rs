//! FindCoordinator 0 to 6: the coordinator of a group, a transactional id or a share partition.
//!
//! 1 has key types, 3 is flexible, 4 batches keys (KIP-699), 5 and 6 belong to transactions and share groups. The
//! coordinator's topic is created on the first request.

use super::authorization::Caller;
use super::transactions::with_topic;
use super::{Request, Shard, Step};
use crate::coordinators::{Groups, Transactions, share_state};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use ::metadata::{GroupProtocol, Refused};
use coordinator::share_state::Key;
use types::{ErrorCode, Text, TopicPartition};
use wire::find_coordinator_response::Coordinator;
use wire::{FindCoordinatorRequest, FindCoordinatorResponse};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
const SHARE_VERSION_MIN: i16 = 6;

pub(crate) fn start(shard: &mut Shard, request: Request, body: FindCoordinatorRequest) -> Step {
    let keys = if request.version >= 4 { body.coordinator_keys } else { vec![body.key] };
    let key_type = body.key_type;
    let topic = match key_type {
        GROUP => CONSUMER_OFFSETS,
        TRANSACTION => TRANSACTION_STATE,
        SHARE => SHARE_GROUP_STATE,
        _ => return respond(shard, &request, key_type, keys, ErrorCode::INVALID_REQUEST),
    };
    if keys.iter().all(|key| locate(shard, &request, key_type, key).is_err()) {
        return respond(shard, &request, key_type, keys, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    }
    with_topic(shard, topic, move |shard, code| {
        let failure = if code.is_ok() { ErrorCode::COORDINATOR_NOT_AVAILABLE } else { code };
        let response = respond(shard, &request, key_type, keys, failure);
        shard.close_if_stale(request.slot.connection, response)
    })
}

fn respond(shard: &mut Shard, request: &Request, key_type: i8, keys: Vec<Text>, failure: ErrorCode) -> Step {
    let mut coordinators: Vec<Coordinator> =
        keys.into_iter().map(|key| coordinator(shard, request, key_type, key, failure)).collect();
    request.count_errors(shard, coordinators.iter().map(|entry| entry.error_code));
    if request.version >= 4 {
        return request.reply(&FindCoordinatorResponse { coordinators, ..Default::default() });
    }
    let only = coordinators.pop().unwrap_or_default();
    let success_message = only.error_code.is_ok().then(|| Text::from_static("NONE"));
    request.reply(&FindCoordinatorResponse {
        error_code: only.error_code,
        error_message: success_message.or(only.error_message),
        node_id: only.node_id,
        host: only.host,
        port: only.port,
        ..Default::default()
    })
}

fn coordinator(shard: &Shard, request: &Request, key_type: i8, key: Text, failure: ErrorCode) -> Coordinator {
    let refused = |error_code, message: &str| Coordinator {
        key: key.clone(),
        node_id: -1,
        port: -1,
        error_code,
        error_message: (!message.is_empty()).then(|| Text::from(message)),
        ..Default::default()
    };
    let partition = match locate(shard, request, key_type, &key) {
        Ok(partition) => partition,
        Err(Refused { code, message }) => return refused(code, &message),
    };
    let leader = partition.and_then(|partition| shard.context.image.partition(partition));
    let Some(leader) = leader.and_then(|partition| partition.leader) else {
        return refused(failure, "the coordinator's internal topic is being created, or its partition has no leader");
    };
    let brokers = shard.reachable_brokers(request.slot.connection);
    match brokers.into_iter().find(|broker| broker.id == leader) {
        Some(broker) => Coordinator {
            key,
            node_id: broker.id.0,
            host: broker.host,
            port: i32::from(broker.port),
            ..Default::default()
        },
        None => {
            refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, "the coordinator's broker is offline or lacks this listener")
        }
    }
}

/// Authorizes and validates a key. Returns its partition of the internal topic, if that topic exists.
fn locate(shard: &Shard, request: &Request, key_type: i8, key: &Text) -> Result<Option<TopicPartition>, Refused> {
    let (caller, context) = (Caller::of(shard, request), &shard.context);
    let denied = |code| Refused::new(code, String::new());
    let invalid = |message: &str| Refused::new(ErrorCode::INVALID_REQUEST, message.to_owned());
    match key_type {
        GROUP => {
            caller.may(shard, Operation::Describe, ResourceType::Group, key).map_err(denied)?;
            Ok(Groups::partition(context, key))
        }
        TRANSACTION => {
            caller.may(shard, Operation::Describe, ResourceType::TransactionalId, key).map_err(denied)?;
            Ok(Transactions::partition(context, key))
        }
        SHARE if request.version >= SHARE_VERSION_MIN => {
            caller.may_on_cluster(shard, Operation::ClusterAction).map_err(denied)?;
            let key = Key::parse(key).ok_or_else(|| invalid("the key must have the form groupId:topicId:partition"))?;
            context.require_protocol(GroupProtocol::Share)?;
            Ok(share_state::partition(context, &key))
        }
        SHARE => Err(invalid("the key type of share partitions requires version 6")),
        _ => Err(invalid("unknown key type")),
    }
}
