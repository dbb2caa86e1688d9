//! AddPartitionsToTxn 0 to 5.
//!
//! 2 has PRODUCER_FENCED, 3 is flexible. Clients send versions up to 3; partition leaders send 4 and later on behalf of
//! producers (KIP-890).

use super::authorization::Caller;
use super::transactions::{add, as_known, error_for, producer};
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::{Transactions, find};
use ::metadata::acl::{Operation, ResourceType};
use coordinator::transaction::command::AddPartitions;
use coordinator::transaction::{Command, NamedPartition, Reply};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, PartitionIndex, Text};
use wire::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use wire::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

pub(crate) fn start(shard: &mut Shard, request: Request, body: AddPartitionsToTxnRequest) -> Step {
    let caller = Caller::of(shard, &request);
    if request.version >= 4 {
        if let Err(error_code) = caller.may_on_cluster(shard, Operation::ClusterAction) {
            shard.context.metrics.error(request.key, error_code);
            return request.reply(&AddPartitionsToTxnResponse { error_code, ..Default::default() });
        }
        return for_brokers(shard, request, body.transactions);
    }
    let topics = body.v3_and_below_topics;
    let places = places(&topics);
    let id = body.v3_and_below_transactional_id;
    if let Err(code) = caller.may(shard, Operation::Write, ResourceType::TransactionalId, &id) {
        shard.context.metrics.error(request.key, code);
        return respond(&request, &topics, |_| code);
    }
    let may = |place: &NamedPartition| caller.may(shard, Operation::Write, ResourceType::Topic, &place.0);
    if let Some(faults) = faults(shard, &places, may) {
        shard.context.metrics.error(request.key, faults.values().next().copied().unwrap_or_default());
        return respond(&request, &topics, |place| not_attempted(&faults, place));
    }
    let producer = producer(body.v3_and_below_producer_id, body.v3_and_below_producer_epoch);
    add(shard, request.slot.connection, &id, producer, places, move |shard, code| {
        let code = as_known(&request, 2, code);
        shard.context.metrics.error(request.key, code);
        respond(&request, &topics, |_| code)
    })
}

type Faults = BTreeMap<NamedPartition, ErrorCode>;

/// The errors of unknown or unauthorized partitions, if there are any.
fn faults(
    shard: &Shard,
    places: &BTreeSet<NamedPartition>,
    may: impl Fn(&NamedPartition) -> Result<(), ErrorCode>,
) -> Option<Faults> {
    let fault = |place: &NamedPartition| match may(place) {
        Err(code) => Some((place.clone(), code)),
        Ok(()) if find(&shard.context, place).is_none() => Some((place.clone(), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
        Ok(()) => None,
    };
    let faults: Faults = places.iter().filter_map(fault).collect();
    (!faults.is_empty()).then_some(faults)
}

/// If one partition has an error, none is added or verified.
fn not_attempted(faults: &Faults, place: &NamedPartition) -> ErrorCode {
    faults.get(place).copied().unwrap_or(ErrorCode::OPERATION_NOT_ATTEMPTED)
}

fn places(topics: &[AddPartitionsToTxnTopic]) -> BTreeSet<NamedPartition> {
    let of = |topic: &AddPartitionsToTxnTopic| {
        let name = topic.name.detached();
        topic.partitions.iter().map(move |index| (name.clone(), PartitionIndex(*index))).collect::<Vec<_>>()
    };
    topics.iter().flat_map(of).collect()
}

fn respond(request: &Request, topics: &[AddPartitionsToTxnTopic], code: impl Fn(&NamedPartition) -> ErrorCode) -> Step {
    let results_by_topic_v3_and_below = results(topics, code);
    request.reply(&AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() })
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    code: impl Fn(&NamedPartition) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let part = |name: &Text, index: i32| AddPartitionsToTxnPartitionResult {
        partition_index: index,
        partition_error_code: code(&(name.clone(), PartitionIndex(index))).0,
        ..Default::default()
    };
    let topic = |topic: &AddPartitionsToTxnTopic| AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: topic.partitions.iter().map(|index| part(&topic.name, *index)).collect(),
        ..Default::default()
    };
    topics.iter().map(topic).collect()
}

fn for_brokers(shard: &mut Shard, request: Request, transactions: Vec<AddPartitionsToTxnTransaction>) -> Step {
    let unknown: Vec<_> =
        transactions.iter().map(|transaction| faults(shard, &places(&transaction.topics), |_| Ok(()))).collect();
    let shard_op = |(transaction, unknown): (&AddPartitionsToTxnTransaction, &Option<Faults>)| {
        if unknown.is_some() {
            return ShardOp::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, String::new());
        }
        let add = AddPartitions {
            id: transaction.transactional_id.detached(),
            producer: producer(transaction.producer_id, transaction.producer_epoch),
            partitions: places(&transaction.topics),
            bumps_epoch: !transaction.verify_only,
            // Other requests from brokers queue behind this one on the same connection.
            is_patient: false,
            connection: None,
        };
        let command = if transaction.verify_only { Command::Verify(add) } else { Command::AddPartitions(add) };
        Transactions::shard_op(&shard.context, &transaction.transactional_id, command)
    };
    let shard_ops = transactions.iter().zip(&unknown).map(shard_op).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let one = |((transaction, unknown), outcome): ((AddPartitionsToTxnTransaction, Option<Faults>), Outcome)| {
            let topic_results = match (unknown, outcome) {
                (Some(unknown), _) => results(&transaction.topics, |place| not_attempted(&unknown, place)),
                (None, Outcome::Transaction(Reply::Verify(Ok(found)))) => {
                    results(&transaction.topics, |place| error_for(&found, place))
                }
                (None, Outcome::Transaction(Reply::AddPartitions(code) | Reply::Verify(Err(code)))) => {
                    results(&transaction.topics, |_| code)
                }
                (None, other) => {
                    let code = other.into_failure().0;
                    results(&transaction.topics, |_| code)
                }
            };
            AddPartitionsToTxnResult {
                transactional_id: transaction.transactional_id,
                topic_results,
                ..Default::default()
            }
        };
        let results_by_transaction: Vec<_> = transactions.into_iter().zip(unknown).zip(outcomes).map(one).collect();
        let topics = results_by_transaction.iter().flat_map(|result| &result.topic_results);
        let parts = topics.flat_map(|topic| &topic.results_by_partition);
        request.count_errors(shard, parts.map(|part| ErrorCode(part.partition_error_code)));
        request.reply(&AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() })
    })
}
