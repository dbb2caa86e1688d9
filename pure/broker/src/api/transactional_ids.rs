//! FindTransactionalIds 0 and DeleteTransactionalIds 0, Vltava's own: find ids by prefix, and expire them early.
//!
//! An id is kept with INVALID_TXN_STATE if its transaction is unfinished, and with POLICY_VIOLATION if it is not idle.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::coordinators::Transactions;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::names::TRANSACTION_STATE;
use coordinator::transaction::command::Delete;
use coordinator::transaction::{Command, Reply};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, PartitionIndex, Text};
use wire::delete_transactional_ids_response::TransactionalIdResult;
use wire::find_transactional_ids_response::SearchedPartition;
use wire::{
    DeleteTransactionalIdsRequest, DeleteTransactionalIdsResponse, FindTransactionalIdsRequest,
    FindTransactionalIdsResponse,
};

/// The most ids in one deletion, which a shard handles without yielding.
const IDS_MAX: usize = 1_000;

/// Unlike ListTransactions, names the partitions that were searched, so that a client notices a missing coordinator.
pub(crate) fn start_find(shard: &mut Shard, request: Request, body: FindTransactionalIdsRequest) -> Step {
    let partition_count =
        shard.context.image.topic_by_name(TRANSACTION_STATE).map_or(0, |topic| topic.partition_count());
    let command = Box::new(Command::Find { prefix: body.prefix });
    let find = |index| ShardOp::Transaction { partition: PartitionIndex(index), command: command.clone() };
    Step::all((0..partition_count).map(find).collect(), move |shard, outcomes| {
        let caller = Caller::of(shard, &request);
        let searched = |(partition_index, outcome)| {
            let Outcome::Transaction(Reply::Find(Ok(mut transactional_ids))) = outcome else { return None };
            transactional_ids.retain(|id| caller.sees(shard, Operation::Describe, ResourceType::TransactionalId, id));
            Some(SearchedPartition { partition_index, transactional_ids, ..Default::default() })
        };
        let partitions = (0..).zip(outcomes).filter_map(searched).collect();
        request.reply(&FindTransactionalIdsResponse { partition_count, partitions, ..Default::default() })
    })
}

pub(crate) fn start_delete(shard: &mut Shard, request: Request, body: DeleteTransactionalIdsRequest) -> Step {
    let DeleteTransactionalIdsRequest { transactional_ids, idle_ms, validate_only, .. } = body;
    if idle_ms < 0 || transactional_ids.len() > IDS_MAX {
        let error_code = ErrorCode::INVALID_REQUEST;
        shard.context.metrics.error(request.key, error_code);
        return request.reply(&DeleteTransactionalIdsResponse { error_code, ..Default::default() });
    }
    let caller = Caller::of(shard, &request);
    let mut results = Vec::new();
    let mut by_partition: BTreeMap<PartitionIndex, Vec<Text>> = BTreeMap::new();
    for id in BTreeSet::from_iter(transactional_ids) {
        let allowed = caller.may(shard, Operation::Write, ResourceType::TransactionalId, &id);
        match allowed.and(Transactions::partition(&shard.context, &id).ok_or(ErrorCode::NOT_COORDINATOR)) {
            Ok(found) => by_partition.entry(found.partition).or_default().push(id),
            Err(code) => results.push((id, code)),
        }
    }
    let delete = |(partition, ids): (&PartitionIndex, &Vec<Text>)| ShardOp::Transaction {
        partition: *partition,
        command: Box::new(Command::Delete(Delete { ids: ids.clone(), idle_ms, validate_only })),
    };
    Step::all(by_partition.iter().map(delete).collect(), move |shard, outcomes| {
        for (ids, outcome) in by_partition.into_values().zip(outcomes) {
            let codes = match outcome {
                Outcome::Transaction(Reply::Delete(codes)) => codes,
                other => Err(other.into_failure().0),
            };
            let codes = codes.unwrap_or_else(|code| vec![code; ids.len()]);
            results.extend(ids.into_iter().zip(codes));
        }
        let result = |(transactional_id, error_code)| {
            shard.context.metrics.error(request.key, error_code);
            TransactionalIdResult { transactional_id, error_code, ..Default::default() }
        };
        let results = results.into_iter().map(result).collect();
        request.reply(&DeleteTransactionalIdsResponse { results, ..Default::default() })
    })
}
