//! Transaction verification in progress (KIP-890). A producer's later batches queue behind the one being verified, to
//! keep their sequence order.

use crate::context::Context;
use crate::interface::ConnId;
use crate::interface::operation::{Acknowledge, Claim, Outcome, PartitionOp, ReplyTo};
use crate::replicas::Replicas;
use bytes::Bytes;
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, ProducerId, TopicPartition};

/// The most requests of one producer that queue behind a verification. Idempotent producers have five in flight.
const QUEUED_MAX: usize = 16;
/// After this, a verification's response is considered lost.
const TIMEOUT_MS: u64 = 15_000;

/// Pending verifications by partition and producer.
#[derive(Default)]
pub(crate) struct TxnVerifications(BTreeMap<(TopicPartition, ProducerId), Verification>);

struct Verification {
    /// The connection of the request that started it. If it closes, the result is never delivered.
    connection: ConnId,
    until: Instant,
    queued: Vec<(Bytes, Option<Acknowledge>, ReplyTo)>,
}

impl TxnVerifications {
    /// Starts a verification. It replaces one that the producer started on another connection.
    pub fn begin(&mut self, now: Instant, partition: TopicPartition, producer: ProducerId, connection: ConnId) {
        let before = self.0.remove(&(partition, producer));
        let queued = before.map(|verification| verification.queued).unwrap_or_default();
        let verification = Verification { connection, until: now.plus_ms(TIMEOUT_MS), queued };
        self.0.insert((partition, producer), verification);
    }

    /// Whether an earlier request on this connection is being verified for this producer.
    pub fn is_open(&self, partition: TopicPartition, producer: ProducerId, connection: ConnId) -> bool {
        !self.0.is_empty()
            && self.0.get(&(partition, producer)).is_some_and(|verification| verification.connection == connection)
    }

    /// Queues records behind the verification. Returns an error if the queue is full.
    pub fn wait(
        &mut self,
        partition: TopicPartition,
        producer: ProducerId,
        waiting: (Bytes, Option<Acknowledge>, ReplyTo),
    ) -> Option<Outcome> {
        let verification = self.0.get_mut(&(partition, producer))?;
        if verification.queued.len() >= QUEUED_MAX {
            let message = "too many requests from this producer are waiting for transaction verification";
            return Some(Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message));
        }
        verification.queued.push(waiting);
        None
    }
}

impl Replicas {
    /// Ends a verification and performs the requests that queued behind it.
    pub(super) fn end_verification(&mut self, context: &mut Context, partition: TopicPartition, producer: ProducerId) {
        let Some(verification) = self.verifications.0.remove(&(partition, producer)) else { return };
        for (records, acknowledge, to) in verification.queued {
            let claim = Claim::Unverified(verification.connection);
            let op = PartitionOp::Produce { records, acknowledge, claim };
            if let Some(outcome) = self.perform_partition(context, partition, op, to) {
                context.done.push((to, outcome));
            }
        }
    }

    /// Fails the requests that queue behind timed-out verifications.
    pub(super) fn expire_verifications(&mut self, context: &mut Context) {
        let old = self
            .verifications
            .0
            .iter()
            .filter(|(_, verification)| verification.until <= context.now.at)
            .map(|(key, _)| *key);
        for key in old.collect::<Vec<_>>() {
            for (_, _, to) in
                self.verifications.0.remove(&key).map(|verification| verification.queued).unwrap_or_default()
            {
                let message = "transaction verification timed out waiting for the transaction coordinator";
                context.done.push((to, Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message)));
            }
        }
    }
}
