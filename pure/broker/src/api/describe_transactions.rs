//! DescribeTransactions 0.

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::{Outcome, Request, Shard, Step};
use crate::coordinators::{Transactions, by_topic};
use ::metadata::acl::{Operation, ResourceType};
use bytes::Bytes;
use coordinator::transaction::command::Described;
use coordinator::transaction::{Command, Reply};
use types::codec::TaggedFields;
use types::{ErrorCode, Text};
use wire::describe_transactions_response::{TopicData, TransactionState};
use wire::{DescribeTransactionsRequest, DescribeTransactionsResponse};

/// The tagged field that names a transaction's client. Kafka has no such field, and clients skip unknown tags.
const CLIENT_TAG: u32 = 10_000;

pub(crate) fn start(shard: &mut Shard, request: Request, body: DescribeTransactionsRequest) -> Step {
    if let Some(refused) = refuse_repeats(&request, body.transactional_ids.iter()) {
        return refused;
    }
    let ids: Vec<Text> = body.transactional_ids.iter().map(Text::detached).collect();
    let caller = Caller::of(shard, &request);
    let shard_op = |id: &Text| {
        let allowed = caller.may(shard, Operation::Describe, ResourceType::TransactionalId, id);
        Transactions::shard_op(&shard.context, id, Command::Describe { id: id.clone() }).where_allowed(allowed)
    };
    let shard_ops = ids.iter().map(shard_op).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let one = |(transactional_id, outcome): (Text, Outcome)| {
            let described = match outcome {
                Outcome::Transaction(Reply::Describe(described)) => described,
                other => Err(other.into_failure().0),
            };
            let mut state = described.map_or_else(refused, state);
            state.topics.retain(|topic| caller.sees(shard, Operation::Describe, ResourceType::Topic, &topic.topic));
            TransactionState { transactional_id, ..state }
        };
        let transaction_states: Vec<_> = ids.into_iter().zip(outcomes).map(one).collect();
        request.count_errors(shard, transaction_states.iter().map(|state| state.error_code));
        request.reply(&DescribeTransactionsResponse { transaction_states, ..Default::default() })
    })
}

fn refused(error_code: ErrorCode) -> TransactionState {
    TransactionState { error_code, ..Default::default() }
}

fn state(described: Described) -> TransactionState {
    let topic = |(topic, partitions)| TopicData { topic, partitions, ..Default::default() };
    let topics = by_topic(&described.partitions).into_iter().map(topic).collect();
    let mut unknown_tagged_fields = TaggedFields::default();
    if !described.client.is_empty() {
        unknown_tagged_fields.push(CLIENT_TAG, Bytes::copy_from_slice(described.client.as_bytes()));
    }
    TransactionState {
        transaction_state: Text::from_static(described.state.name()),
        transaction_timeout_ms: described.timeout_ms,
        transaction_start_time_ms: described.started_at.0,
        producer_id: described.producer.id.0,
        producer_epoch: described.producer.epoch.0,
        topics,
        unknown_tagged_fields,
        ..Default::default()
    }
}
