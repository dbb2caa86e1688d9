//! EndTxn 0 to 5: commits or aborts a transaction.
//!
//! 2 has PRODUCER_FENCED, 3 is flexible, 5 bumps the producer epoch and returns it (KIP-890).

use super::authorization::Caller;
use super::transactions::{as_known, coordinate, producer};
use super::{Request, Shard, Step};
use ::metadata::acl::{Operation, ResourceType};
use coordinator::transaction::command::End;
use coordinator::transaction::{Command, ConnectionId, Reply};
use types::ErrorCode;
use wire::{EndTxnRequest, EndTxnResponse};

/// How long a request that may be late waits for its connection to close.
const CLOSE_WAIT_MS: u64 = 1_000;

pub(crate) fn start(shard: &mut Shard, request: Request, body: EndTxnRequest) -> Step {
    let id = body.transactional_id;
    if let Err(code) = Caller::of(shard, &request).may(shard, Operation::Write, ResourceType::TransactionalId, &id) {
        return refuse(shard, &request, code);
    }
    let connection = request.slot.connection;
    let end = End {
        id: id.detached(),
        producer: producer(body.producer_id, body.producer_epoch),
        commit: body.committed,
        bumps_epoch: request.version >= 5,
        fresh: None,
        connection: ConnectionId(connection.0),
        follows_refusal: shard.connections.has_refused_end_txn(connection),
    };
    coordinate(shard, &id, Command::End(end), move |shard, reply| match reply {
        Ok(Reply::End(Ok(producer))) => request.reply(&EndTxnResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..Default::default()
        }),
        Ok(Reply::ReplacedConnection) => refuse_unless_closed(shard, request),
        Ok(Reply::End(Err(code))) | Err(code) => refuse(shard, &request, code),
        Ok(_) => refuse(shard, &request, ErrorCode::UNKNOWN_SERVER_ERROR),
    })
}

/// A producer closes a connection before it retries, so that close follows a late request and cancels it. If the connection
/// stays open, either the close is late too, or the client uses a pool of connections and retries after the error.
fn refuse_unless_closed(shard: &Shard, request: Request) -> Step {
    Step::at(shard.context.now.at.plus_ms(CLOSE_WAIT_MS), move |shard| {
        shard.connections.note_refused_end_txn(request.slot.connection);
        refuse(shard, &request, ErrorCode::CONCURRENT_TRANSACTIONS)
    })
}

fn refuse(shard: &mut Shard, request: &Request, code: ErrorCode) -> Step {
    let error_code = as_known(request, 2, code);
    shard.context.metrics.error(request.key, error_code);
    request.reply(&EndTxnResponse { error_code, producer_id: -1, producer_epoch: -1, ..Default::default() })
}
