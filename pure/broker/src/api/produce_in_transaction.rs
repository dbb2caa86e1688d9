//! Transaction verification for Produce (KIP-890).
//!
//! A batch that arrives after its transaction has ended would open a new one in the partition. The coordinator would
//! not know of it and never send a marker, so consumers with `read_committed` would be stuck there for ever. A leader
//! therefore appends a transaction's first batch only after the coordinator has confirmed that the partition belongs to
//! the open transaction. From Produce 12 on, that request also adds the partition. The producer's later batches queue
//! behind it (`replicas::txn_verification`), and need no check of their own.
//!
//! The transaction can still end between the confirmation and the append. So the log hands out a *guard*, a number that
//! the producer's next marker invalidates, and the append must present it.
//!
//! For example, a batch of producer 7 gets guard 41, and the coordinator confirms the partition. Before the
//! confirmation arrives, the transaction times out and its abort marker is appended. Guard 41 is then gone, and the
//! batch is refused.

use super::transactions::{Joining, join};
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use crate::interface::operation::{Acknowledge, Claim};
use bytes::Bytes;
use coordinator::machine::Producer;
use coordinator::transaction::NamedPartition;
use types::{ErrorCode, Text, TopicPartition};

/// From this version on the write itself adds a partition to the transaction.
const ADDS: i16 = 12;
/// From this version on, clients know TRANSACTION_ABORTABLE.
const KNOWS_ABORTABLE: i16 = 11;

/// Whether the request's records need verification with the transaction coordinator.
pub(super) fn claim(shard: &Shard, request: &Request, id: Option<&Text>) -> Claim {
    let verifies =
        || request.version >= ADDS || shard.context.settings.get(setting!("transaction.partition.verification.enable"));
    if id.is_some() && verifies() { Claim::Unverified(request.slot.connection) } else { Claim::None }
}

/// Records that wait for the coordinator.
struct Waiting {
    /// Their index in the outcomes.
    at: usize,
    partition: TopicPartition,
    place: NamedPartition,
    question: u64,
    records: Bytes,
}

/// Verifies the unverified batches, and then appends them. `partitions` corresponds to `outcomes`.
pub(super) fn verify(
    shard: &mut Shard,
    request: &Request,
    id: &Text,
    acknowledge: Option<Acknowledge>,
    partitions: &[Option<TopicPartition>],
    mut outcomes: Vec<Outcome>,
    then: impl FnOnce(&mut Shard, Vec<Outcome>) -> Step + Send + 'static,
) -> Step {
    let mut waiting = Vec::new();
    let mut common_producer: Option<Producer> = None;
    for (at, outcome) in outcomes.iter_mut().enumerate() {
        let Outcome::Unverified { question, producer, records } = outcome else {
            continue;
        };
        let partition = partitions.get(at).copied().flatten();
        let name = partition.and_then(|partition| shard.topic_name(partition.topic));
        let (Some(partition), Some(name)) = (partition, name) else {
            *outcome = Outcome::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "");
            continue;
        };
        if *common_producer.get_or_insert(*producer) != *producer {
            *outcome = Outcome::refused(
                ErrorCode::INVALID_RECORD,
                "all transactional batches in a request must have the same producer id and epoch",
            );
            continue;
        }
        let place = (name, partition.partition);
        waiting.push(Waiting { at, partition, place, question: *question, records: std::mem::take(records) });
    }
    let Some(producer) = common_producer else {
        return then(shard, outcomes);
    };
    let (version, how) = (request.version, if request.version >= ADDS { Joining::Add } else { Joining::Verify });
    let places = waiting.iter().map(|waiting| waiting.place.clone()).collect();
    join(shard, (id, producer), places, how, move |_, code| {
        let slots: Vec<usize> = waiting.iter().map(|waiting| waiting.at).collect();
        let shard_op = |Waiting { partition, place, question, records, .. }| match code(&place) {
            ErrorCode::NONE => {
                let claim = Claim::Verified(question);
                ShardOp::Partition { partition, op: PartitionOp::Produce { records, acknowledge, claim } }
            }
            code => {
                let (code, message) = refused(version, code);
                ShardOp::Partition { partition, op: PartitionOp::Deny { producer: producer.id, code, message } }
            }
        };
        let shard_ops = waiting.into_iter().map(shard_op).collect();
        Step::all(shard_ops, move |shard, stored| {
            for (at, outcome) in slots.into_iter().zip(stored) {
                outcomes[at] = outcome;
            }
            then(shard, outcomes)
        })
    })
}

/// The producer's error for a coordinator error. Older producers do not retry all transient errors.
fn refused(version: i16, code: ErrorCode) -> (ErrorCode, String) {
    let transient = "failed to verify that the partition was added to the transaction";
    match code {
        ErrorCode::PRODUCER_FENCED => (ErrorCode::INVALID_PRODUCER_EPOCH, String::new()),
        ErrorCode::TRANSACTION_ABORTABLE if version < KNOWS_ABORTABLE => {
            (ErrorCode::INVALID_TXN_STATE, "the partition was not added to the transaction".to_owned())
        }
        ErrorCode::CONCURRENT_TRANSACTIONS if version >= ADDS => (code, String::new()),
        ErrorCode::CONCURRENT_TRANSACTIONS
        | ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::NOT_COORDINATOR => (ErrorCode::NOT_ENOUGH_REPLICAS, format!("{transient}: {code}")),
        code => (code, String::new()),
    }
}
