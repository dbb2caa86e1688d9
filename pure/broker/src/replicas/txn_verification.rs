//! Transaction verification in progress (KIP-890). A producer's later batches queue behind the one being verified, to
//! keep their sequence order.

use crate::context::Context;
use crate::interface::ConnId;
use crate::interface::operation::{Acknowledge, Outcome, ReplyTo};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, ProducerId, TopicPartition};

/// The most requests of one producer that queue behind a verification. Idempotent producers have five in flight.
const QUEUED_MAX: usize = 16;
/// After this, a verification's response is considered lost.
const TIMEOUT_MS: u64 = 15_000;

/// Pending verifications by partition and producer.
#[derive(Default)]
pub(crate) struct TxnVerifications(BTreeMap<(TopicPartition, ProducerId), Verification>);

type Queued = (Bytes, Option<Acknowledge>, ReplyTo);

struct Verification {
    /// The connection of the request that started it. If it closes, the result is never delivered.
    connection: ConnId,
    until: Instant,
    queued: Vec<Queued>,
}

impl Verification {
    fn fail(self, context: &mut Context, message: &str) {
        let refuse = |(_, _, to)| (to, Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message));
        context.done.extend(self.queued.into_iter().map(refuse));
    }
}

impl TxnVerifications {
    /// Starts a verification. It replaces one that the producer started on another connection, and fails the requests behind that.
    /// If their connection has closed, each would start a verification that never ends.
    pub fn begin(
        &mut self,
        context: &mut Context,
        partition: TopicPartition,
        producer: ProducerId,
        connection: ConnId,
    ) {
        let verification = Verification { connection, until: context.now.at.plus_ms(TIMEOUT_MS), queued: Vec::new() };
        if let Some(replaced) = self.0.insert((partition, producer), verification) {
            types::mark!("replaced-verification-has-requests", !replaced.queued.is_empty());
            replaced.fail(context, "the producer has started a transaction verification on another connection");
        }
    }

    /// Whether an earlier request on this connection is being verified for this producer.
    pub fn is_open(&self, partition: TopicPartition, producer: ProducerId, connection: ConnId) -> bool {
        !self.0.is_empty()
            && self.0.get(&(partition, producer)).is_some_and(|verification| verification.connection == connection)
    }

    /// Queues records behind the verification. Returns an error if the queue is full.
    pub fn wait(&mut self, partition: TopicPartition, producer: ProducerId, waiting: Queued) -> Poll<Outcome> {
        let verification = self.0.get_mut(&(partition, producer)).expect("the caller has found it open");
        if verification.queued.len() >= QUEUED_MAX {
            let message = "too many requests from this producer are waiting for transaction verification";
            return Ready(Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message));
        }
        verification.queued.push(waiting);
        Pending
    }

    /// Ends a verification. Returns its connection and the requests that queued behind it.
    pub fn end(&mut self, partition: TopicPartition, producer: ProducerId) -> Option<(ConnId, Vec<Queued>)> {
        self.0.remove(&(partition, producer)).map(|verification| (verification.connection, verification.queued))
    }

    /// Fails the requests that queue behind timed-out verifications.
    pub fn expire(&mut self, context: &mut Context) {
        let now = context.now.at;
        for (_, verification) in self.0.extract_if(.., |_, verification| verification.until <= now) {
            verification.fail(context, "transaction verification timed out waiting for the transaction coordinator");
        }
    }
}
