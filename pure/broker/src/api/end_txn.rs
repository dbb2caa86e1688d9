//! EndTxn 0 to 5: commits or aborts a transaction.
//!
//! 2 has PRODUCER_FENCED, 3 is flexible, 5 bumps the producer epoch and returns it (KIP-890).

use super::authorization::Caller;
use super::transactions::{as_known, coordinate, producer};
use super::{Request, Shard, Step};
use ::metadata::acl::{Operation, ResourceType};
use coordinator::transaction::command::End;
use coordinator::transaction::{Command, Reply};
use types::ErrorCode;
use wire::{EndTxnRequest, EndTxnResponse};

/// How long a request that may be late waits for its connection to close; see `interface::producer_connections`.
const CLOSE_WAIT_MS: u64 = 1_000;

pub(crate) fn start(shard: &mut Shard, request: Request, body: EndTxnRequest) -> Step {
    let id = body.transactional_id;
    if let Err(code) = Caller::of(shard, &request).may(shard, Operation::Write, ResourceType::TransactionalId, &id) {
        return refuse(shard, &request, code);
    }
    let end = End {
        id: id.detached(),
        producer: producer(body.producer_id, body.producer_epoch),
        commit: body.committed,
        bumps_epoch: request.version >= 5,
        fresh: None,
    };
    let (producers, connection) = (&shard.context.node.producer_connections, request.slot.connection);
    if producers.is_replaced((&id, end.producer), connection) {
        if !shard.connections.has_refused_end_txn(connection) {
            return Step::at(shard.context.now.at.plus_ms(CLOSE_WAIT_MS), move |shard| {
                shard.connections.note_refused_end_txn(connection);
                refuse(shard, &request, ErrorCode::CONCURRENT_TRANSACTIONS)
            });
        }
        producers.note_pool((&id, end.producer));
    }
    coordinate(shard, &id, Command::End(end), move |shard, reply| match reply {
        Ok(Reply::End(Ok(producer))) => request.reply(&EndTxnResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..Default::default()
        }),
        Ok(Reply::End(Err(code))) | Err(code) => refuse(shard, &request, code),
        Ok(_) => refuse(shard, &request, ErrorCode::UNKNOWN_SERVER_ERROR),
    })
}

fn refuse(shard: &mut Shard, request: &Request, code: ErrorCode) -> Step {
    let error_code = as_known(request, 2, code);
    shard.context.metrics.error(request.key, error_code);
    request.reply(&EndTxnResponse { error_code, producer_id: -1, producer_epoch: -1, ..Default::default() })
}
