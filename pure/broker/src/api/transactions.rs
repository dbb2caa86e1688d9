//! Steps shared by the transaction APIs: producer id allocation, internal topic creation and calls to the coordinator.

use super::{ControllerOp, Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::Transactions;
use crate::interface::ConnId;
use crate::membership::producer_ids;
use ::metadata::controller::Reply as Decided;
use coordinator::machine::Producer;
use coordinator::transaction::command::AddPartitions;
use coordinator::transaction::{Command, ConnectionId, NamedPartition, Reply};
use std::collections::BTreeSet;
use types::{ErrorCode, ProducerEpoch, ProducerId, Text};

pub(super) fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

/// Allocates an unused producer id.
pub(super) fn with_producer_id(
    shard: &mut Shard,
    then: impl FnOnce(&mut Shard, Result<ProducerId, ErrorCode>) -> Step + Send + 'static,
) -> Step {
    if let Some(id) = shard.membership.producer_ids.next() {
        return then(shard, Ok(ProducerId(id)));
    }
    Step::one(producer_ids::allocate(&shard.context), move |shard, outcome| {
        let id = match outcome {
            Outcome::Controller(Decided::AllocateProducerIds(Ok(ids))) => {
                shard.membership.producer_ids.add(&ids);
                shard.membership.producer_ids.next().ok_or(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
            }
            other => Err(retriable(other.into_failure().0)),
        };
        then(shard, id.map(ProducerId))
    })
}

/// Maps the errors of a controller election to one that producers retry.
fn retriable(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NOT_CONTROLLER | ErrorCode::STALE_BROKER_EPOCH | ErrorCode::REQUEST_TIMED_OUT => {
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        }
        other => other,
    }
}

/// Runs a command on a transactional id's coordinator. If that needs a new producer id, the command is repeated with
/// one.
pub(super) fn coordinate(
    shard: &mut Shard,
    id: &Text,
    command: Command,
    then: impl FnOnce(&mut Shard, Result<Reply, ErrorCode>) -> Step + Send + 'static,
) -> Step {
    let (shard_op, id, again) = (Transactions::shard_op(&shard.context, id, command.clone()), id.clone(), command);
    Step::one(shard_op, move |shard, outcome| match outcome {
        Outcome::Transaction(Reply::WantsProducerId) => with_producer_id(shard, move |shard, fresh| match fresh {
            Ok(fresh) => {
                let shard_op = Transactions::shard_op(&shard.context, &id, again.with_producer_id(fresh));
                Step::one(shard_op, move |shard, outcome| then(shard, reply(outcome)))
            }
            Err(code) => then(shard, Err(code)),
        }),
        other => then(shard, reply(other)),
    })
}

fn reply(outcome: Outcome) -> Result<Reply, ErrorCode> {
    match outcome {
        Outcome::Transaction(Reply::WantsProducerId) => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
        Outcome::Transaction(reply) => Ok(reply),
        other => Err(other.into_failure().0),
    }
}

/// Before version `knows_fenced` of its API, a client knows PRODUCER_FENCED as INVALID_PRODUCER_EPOCH.
pub(super) fn as_known(request: &Request, knows_fenced: i16, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::PRODUCER_FENCED if request.version < knows_fenced => ErrorCode::INVALID_PRODUCER_EPOCH,
        other => other,
    }
}

/// Creates an internal topic if it is missing. The client then retries its request.
pub(super) fn with_topic(
    shard: &mut Shard,
    name: &'static str,
    then: impl FnOnce(&mut Shard, ErrorCode) -> Step + Send + 'static,
) -> Step {
    if shard.context.image.topic_by_name(name).is_some() {
        return then(shard, ErrorCode::NONE);
    }
    let create = ShardOp::Controller(Box::new(ControllerOp::AutoCreate(vec![Text::from_static(name)])));
    Step::one(create, move |shard, outcome| {
        let failure = match outcome {
            Outcome::Controller(_) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            other => other.into_failure().0,
        };
        // Clients give up on errors that Kafka never returns for a coordinator.
        let is_temporary = matches!(failure, ErrorCode::NOT_CONTROLLER | ErrorCode::REQUEST_TIMED_OUT);
        then(shard, if is_temporary { ErrorCode::COORDINATOR_NOT_AVAILABLE } else { failure })
    })
}

/// Adds partitions to a transaction, for a client that adds them explicitly.
pub(super) fn add(
    shard: &mut Shard,
    connection: ConnId,
    id: &Text,
    producer: Producer,
    partitions: BTreeSet<NamedPartition>,
    then: impl FnOnce(&mut Shard, ErrorCode) -> Step + Send + 'static,
) -> Step {
    let connection = Some(ConnectionId(connection.0));
    let add =
        AddPartitions { id: id.detached(), producer, partitions, bumps_epoch: false, is_patient: true, connection };
    coordinate(shard, id, Command::AddPartitions(add), |shard, reply| {
        let code = match reply {
            Ok(Reply::AddPartitions(code)) | Err(code) => code,
            Ok(_) => ErrorCode::UNKNOWN_SERVER_ERROR,
        };
        then(shard, code)
    })
}

/// The coordinator's result for one partition.
pub(super) fn error_for(results: &[(NamedPartition, ErrorCode)], place: &NamedPartition) -> ErrorCode {
    let found = results.iter().find(|(known, _)| known == place);
    found.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |(_, code)| *code)
}

/// How a producer's first write to a partition joins its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Joining {
    /// The producer has added the partition, which the coordinator must confirm.
    Verify,
    /// The write itself adds the partition (KIP-890).
    Add,
}

/// Verifies that partitions are in a producer's transaction, or adds them. `then` gets each partition's error code.
pub(super) fn join(
    shard: &mut Shard,
    (id, producer): (&Text, Producer),
    partitions: BTreeSet<NamedPartition>,
    how: Joining,
    then: impl FnOnce(&mut Shard, &dyn Fn(&NamedPartition) -> ErrorCode) -> Step + Send + 'static,
) -> Step {
    let bumps_epoch = how == Joining::Add;
    let add =
        AddPartitions { id: id.detached(), producer, partitions, bumps_epoch, is_patient: true, connection: None };
    let command = if bumps_epoch { Command::AddPartitions(add) } else { Command::Verify(add) };
    coordinate(shard, id, command, |shard, reply| match reply {
        Ok(Reply::AddPartitions(code)) => then(shard, &|_| code),
        Ok(Reply::Verify(Ok(results))) => then(shard, &|place| error_for(&results, place)),
        Ok(Reply::Verify(Err(code))) | Err(code) => then(shard, &|_| code),
        Ok(_) => then(shard, &|_| ErrorCode::UNKNOWN_SERVER_ERROR),
    })
}
