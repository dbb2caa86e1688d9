//! Transaction verification in progress (KIP-890). A producer's later batches queue behind the one being verified, to
//! keep their sequence order.

use crate::context::Context;
use crate::interface::ConnId;
use crate::interface::operation::{Acknowledge, Claim, Outcome, PartitionOp, ReplyTo};
use crate::replicas::Replicas;
use bytes::Bytes;
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, ProducerId, TopicPartition};

/// Most requests of one producer that wait for one verification. Idempotent producers have five under way.
const BEHIND_MAX: usize = 16;
/// When nobody waits any more for a verification whose answer is lost.
const ANSWER_MS: u64 = 15_000;

/// Pending verifications by partition and producer.
#[derive(Default)]
pub(crate) struct TxnVerifications(BTreeMap<(TopicPartition, ProducerId), Verification>);

struct Verification {
    /// Whose request has it asked. When that connection is gone, nobody hears the answer.
    connection: ConnId,
    until: Instant,
    behind: Vec<(Bytes, Option<Acknowledge>, ReplyTo)>,
}

impl TxnVerifications {
    /// A verification about a producer is under way. One that another connection of it has left is given up.
    pub fn begin(&mut self, now: Instant, partition: TopicPartition, producer: ProducerId, connection: ConnId) {
        let before = self.0.remove(&(partition, producer));
        let behind = before.map(|verification| verification.behind).unwrap_or_default();
        let verification = Verification { connection, until: now.plus_ms(ANSWER_MS), behind };
        self.0.insert((partition, producer), verification);
    }

    /// Whether an earlier request on this connection has a verification about this producer under way.
    pub fn is_open(&self, partition: TopicPartition, producer: ProducerId, connection: ConnId) -> bool {
        !self.0.is_empty()
            && self.0.get(&(partition, producer)).is_some_and(|verification| verification.connection == connection)
    }

    /// Has records wait for the answer; what to say where there are too many.
    pub fn wait(
        &mut self,
        partition: TopicPartition,
        producer: ProducerId,
        waiting: (Bytes, Option<Acknowledge>, ReplyTo),
    ) -> Option<Outcome> {
        let verification = self.0.get_mut(&(partition, producer))?;
        if verification.behind.len() >= BEHIND_MAX {
            let message = "too many requests from this producer are waiting for transaction verification";
            return Some(Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message));
        }
        verification.behind.push(waiting);
        None
    }
}

impl Replicas {
    /// A verification is answered: what waited behind it has its turn.
    pub(super) fn end_verification(&mut self, context: &mut Context, partition: TopicPartition, producer: ProducerId) {
        let Some(verification) = self.verifications.0.remove(&(partition, producer)) else { return };
        for (records, acknowledge, to) in verification.behind {
            let claim = Claim::Unverified(verification.connection);
            let op = PartitionOp::Produce { records, acknowledge, claim };
            if let Some(outcome) = self.perform_partition(context, partition, op, to) {
                context.done.push((to, outcome));
            }
        }
    }

    /// Waits no longer for answers that must be lost.
    pub(super) fn expire_verifications(&mut self, context: &mut Context) {
        let old = self
            .verifications
            .0
            .iter()
            .filter(|(_, verification)| verification.until <= context.now.at)
            .map(|(about, _)| *about);
        for about in old.collect::<Vec<_>>() {
            for (_, _, to) in
                self.verifications.0.remove(&about).map(|verification| verification.behind).unwrap_or_default()
            {
                let message = "transaction verification timed out waiting for the transaction coordinator";
                context.done.push((to, Outcome::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message)));
            }
        }
    }
}
