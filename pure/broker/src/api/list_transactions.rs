//! ListTransactions 0 to 2: those that this node coordinates. 1 filters by how long they are open (KIP-994), 2 by a pattern
//! for their ids (KIP-1152).

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::TRANSACTION_STATE;
use coordinator::transaction::command::{List, Listed};
use coordinator::transaction::{Command, Reply, State};
use std::collections::BTreeSet;
use types::{ErrorCode, PartitionIndex, ProducerId, Text};
use wire::list_transactions_response::TransactionState;
use wire::{ListTransactionsRequest, ListTransactionsResponse};

/// States of Kafka's coordinator that are never reported for a transactional id.
const UNSEEN: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) fn start(shard: &mut Shard, request: Request, body: ListTransactionsRequest) -> Step {
    let pattern = match body.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty()) {
        None => None,
        Some(pattern) => match regex_lite::Regex::new(&format!("^(?:{pattern})$")) {
            Ok(pattern) => Some(pattern),
            Err(_) => return respond(shard, &request, Err(ErrorCode::INVALID_REGULAR_EXPRESSION), Vec::new()),
        },
    };
    let has_states = !body.state_filters.is_empty();
    let names = body.state_filters.iter().filter(|name| !UNSEEN.contains(&name.as_str()));
    let unknown: BTreeSet<Text> = names.clone().filter(|name| State::named(name).is_none()).cloned().collect();
    let unknown: Vec<Text> = unknown.into_iter().collect();
    let states: Vec<State> = names.filter_map(|name| State::named(name)).collect();
    if has_states && states.is_empty() {
        return respond(shard, &request, Ok(Vec::new()), unknown);
    }
    let list = List {
        states,
        producers: body.producer_id_filters.iter().copied().map(ProducerId).collect(),
        longer_than_ms: (body.duration_filter >= 0).then_some(body.duration_filter),
    };
    let partitions = shard.context.image.topic_by_name(TRANSACTION_STATE).map_or(0, |topic| topic.partition_count());
    let shard_ops = (0..partitions)
        .map(PartitionIndex)
        .map(|partition| ShardOp::Transaction { partition, command: Box::new(Command::List(list.clone())) })
        .collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let mut found = Vec::new();
        for outcome in outcomes {
            match outcome {
                Outcome::Transaction(Reply::List(listed)) => found.extend(listed),
                other => match other.into_failure().0 {
                    // Some other broker lists those of that partition.
                    ErrorCode::NOT_COORDINATOR => {}
                    // A partial list would look complete.
                    code => return respond(shard, &request, Err(code), unknown),
                },
            }
        }
        let caller = Caller::of(shard, &request);
        found.retain(|it| caller.sees(shard, Operation::Describe, ResourceType::TransactionalId, &it.id));
        found.retain(|listed| pattern.as_ref().is_none_or(|pattern| pattern.is_match(&listed.id)));
        respond(shard, &request, Ok(found), unknown)
    })
}

fn respond(
    shard: &mut Shard,
    request: &Request,
    listed: Result<Vec<Listed>, ErrorCode>,
    unknown_state_filters: Vec<Text>,
) -> Step {
    let error_code = listed.as_ref().err().copied().unwrap_or(ErrorCode::NONE);
    shard.context.metrics.error(request.key, error_code);
    let state = |listed: Listed| TransactionState {
        transactional_id: listed.id,
        producer_id: listed.producer.0,
        transaction_state: Text::from_static(listed.state.name()),
        ..Default::default()
    };
    let transaction_states = listed.unwrap_or_default().into_iter().map(state).collect();
    request.reply(&ListTransactionsResponse {
        error_code,
        unknown_state_filters,
        transaction_states,
        ..Default::default()
    })
}
