//! The state of idempotent and transactional producers: epochs, the last five batches, open transactions and
//! verification guards.
//!
//! A producer that gets no response cannot know whether its batch was stored, so it sends the batch again, possibly to
//! a new leader. To store it only once and in order, the producer numbers its records in each partition, and the log
//! accepts from a known producer only the next sequence number. A producer has at most five batches in flight, so
//! remembering five is enough to recognize every retry. A higher producer epoch starts again at sequence 0, and fences
//! the lower ones.
//!
//! Apart from pending verifications and refusals, the state follows from the batches in the log. Followers therefore
//! have it too, and recovery rebuilds it from a snapshot and the batches after that. A producer is forgotten after
//! `producer.id.expiration.ms` without a write, and an unknown producer may begin at any sequence.
//!
//! # Example
//!
//! Producer 7 has stored the sequences 0 to 4 at offset 100, and 5 to 9 at offset 105, in epoch 0.
//!
//! | Next batch | Result |
//! |---|---|
//! | Epoch 0, sequences 0 to 4 | A duplicate. Nothing is written, and the response has offset 100. |
//! | Epoch 0, from sequence 15 | `OUT_OF_ORDER_SEQUENCE_NUMBER`, because 10 to 14 are missing. |
//! | Epoch 1, from sequence 0 | It is appended. From now on, epoch 0 gets `INVALID_PRODUCER_EPOCH`. |
//!
//! If that last batch begins a transaction at offset 110, and the marker that ends it gets offset 120, the last stable
//! offset stays at 110 until the high watermark has passed 120. Consumers with `read_committed` read no further.

pub(crate) mod producer_snapshot;
pub(crate) mod producer_table;

use crate::error::Error;
use crate::on_demand::{Empty, OnDemand};
use producer_table::ProducerTable;
use record::{EndTransaction, Header};
use std::collections::{BTreeMap, VecDeque};
use types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// The number of batches retained per producer, which is also its maximum of in-flight requests.
pub(crate) const BATCHES_KEPT: usize = 5;
/// Kafka's value until a coordinator has ended one of the producer's transactions.
const NO_COORDINATOR_EPOCH: i32 = -1;

/// One batch that a producer appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchMetadata {
    pub last_sequence: Sequence,
    pub last_offset: Offset,
    pub offset_delta: i32,
    pub timestamp: Timestamp,
}

impl BatchMetadata {
    #[must_use]
    pub fn base_offset(&self) -> Offset {
        Offset(self.last_offset.0 - i64::from(self.offset_delta))
    }

    #[must_use]
    pub fn base_sequence(&self) -> Sequence {
        self.last_sequence.minus(self.offset_delta)
    }
}

/// A producer's last batches, oldest first. Short-lived producers have only one, which needs no allocation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LastBatches {
    None,
    One(BatchMetadata),
    Several(Vec<BatchMetadata>),
}

impl LastBatches {
    pub(crate) fn push(&mut self, kept: BatchMetadata) {
        match self {
            LastBatches::None => *self = LastBatches::One(kept),
            LastBatches::One(first) => {
                let mut batches = Vec::with_capacity(BATCHES_KEPT);
                batches.extend([*first, kept]);
                *self = LastBatches::Several(batches);
            }
            LastBatches::Several(batches) => {
                if batches.len() == BATCHES_KEPT {
                    batches.remove(0);
                }
                batches.reserve_exact(BATCHES_KEPT - batches.len());
                batches.push(kept);
            }
        }
    }
}

impl std::ops::Deref for LastBatches {
    type Target = [BatchMetadata];

    fn deref(&self) -> &[BatchMetadata] {
        match self {
            LastBatches::None => &[],
            LastBatches::One(kept) => std::slice::from_ref(kept),
            LastBatches::Several(batches) => batches,
        }
    }
}

/// One producer, as DescribeProducers shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    pub epoch: ProducerEpoch,
    pub(crate) batches: LastBatches,
    /// The epoch of the coordinator that ended its last transaction here, or -1.
    pub coordinator_epoch: i32,
    pub last_timestamp: Timestamp,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

impl Producer {
    pub(crate) fn new(epoch: ProducerEpoch) -> Producer {
        Producer {
            epoch,
            batches: LastBatches::None,
            coordinator_epoch: NO_COORDINATOR_EPOCH,
            last_timestamp: Timestamp::NONE,
            transaction_start: None,
        }
    }

    /// The last sequence number, or -1 if the current epoch has no batch yet.
    #[must_use]
    pub fn last_sequence(&self) -> Sequence {
        self.batches.last().map_or(Sequence::NONE, |kept| kept.last_sequence)
    }

    /// Whether the state could not be rebuilt without this batch: it detects a duplicate, or is a marker of an epoch without
    /// batches.
    pub(crate) fn depends_on(&self, header: &Header) -> bool {
        match self.batches.is_empty() {
            true => header.attributes.is_control() && header.producer_epoch == self.epoch,
            false => self.batches.iter().any(|kept| kept.last_offset == header.last_offset()),
        }
    }

    fn duplicate(&self, header: &Header) -> Option<BatchMetadata> {
        if header.producer_epoch != self.epoch {
            return None;
        }
        let same = |kept: &&BatchMetadata| {
            kept.base_sequence() == header.base_sequence && kept.last_sequence == header.last_sequence()
        };
        self.batches.iter().find(same).copied()
    }

    pub(crate) fn keep(&mut self, epoch: ProducerEpoch, kept: BatchMetadata) {
        self.bump(epoch);
        self.batches.push(kept);
        self.last_timestamp = kept.timestamp;
    }

    fn bump(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches = LastBatches::None;
        }
    }
}

/// The maximum size of a control batch's record.
const MARKER_BYTES_MAX: usize = 1 << 16;

/// The marker in a control batch; `None` if it does not end a transaction or was compacted away.
pub(crate) fn read_marker(batch: &[u8]) -> Option<EndTransaction> {
    let mut records = record::records(batch, MARKER_BYTES_MAX).ok()?;
    EndTransaction::of(&records.next_record().ok()??)
}

/// A transaction that was ended by a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Completed {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// The offset of the marker.
    pub last_offset: Offset,
    pub aborted: bool,
}

/// The result of the duplicate check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    New,
    /// Already appended, as this batch.
    Duplicate(BatchMetadata),
}

/// The producer state needed for validation, carried from one batch of an append to the next.
#[derive(Clone, Copy)]
struct View {
    epoch: ProducerEpoch,
    last_sequence: Sequence,
    in_transaction: bool,
}

#[derive(Clone, Debug, Default)]
struct Refused {
    first: BTreeMap<ProducerId, (ProducerEpoch, Sequence)>,
    /// Some rejected first batch is not in `first`, so an unknown producer's batch may be overtaking one.
    has_untracked: bool,
}

impl Empty for Refused {
    fn empty() -> &'static Refused {
        static EMPTY: Refused = Refused { first: BTreeMap::new(), has_untracked: false };
        &EMPTY
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Producers {
    producers: OnDemand<ProducerTable>,
    /// Open transactions by their first offset.
    open: BTreeMap<Offset, ProducerId>,
    /// Ended transactions whose marker may still be above the high watermark: (first offset, marker's offset).
    uncommitted: VecDeque<(Offset, Offset)>,
    /// New producers whose first batch could not be stored, with the epoch and sequence that they must retry first.
    refused: OnDemand<Refused>,
    /// The guard of each pending verification. Keyed by epoch, so that a bogus epoch cannot displace a valid one.
    guards: BTreeMap<(ProducerId, ProducerEpoch), u64>,
}

/// The result of checking a transactional append against the verification guard (KIP-890).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Granted,
    /// The coordinator must verify the partition. This guard stays valid until the producer's transaction ends.
    Ask(u64),
    /// The verified transaction has ended in the meantime.
    Late,
}

/// The maximum number of pending verifications.
const GUARDS_MAX: usize = 10_000;

/// The maximum number of producers whose rejected first batch is tracked.
const REFUSED_MAX: usize = 10_000;
/// The same while new producers are refused for lack of memory, which a flood of them must not consume either.
const REFUSED_WITHOUT_MEMORY_MAX: usize = 128;

/// One step of expiry visits this many chunks of the table, or about 32,000 producers.
const EXPIRY_CHUNKS_MAX: usize = 256;
/// Where expiry begins.
pub(crate) const FIRST_ID: ProducerId = ProducerId(i64::MIN);

fn in_sequence(last: Sequence, next: Sequence) -> bool {
    i64::from(next.0) == i64::from(last.0) + 1 || (next.0 == 0 && last.0 == i32::MAX)
}

impl Producers {
    pub(crate) fn is_empty(&self) -> bool {
        self.producers.totals().producers == 0
    }

    pub(crate) fn table(&self) -> &ProducerTable {
        &self.producers
    }

    /// The state that a snapshot holds. It shares the memory of this one, and replaces any earlier such copy.
    pub(crate) fn freeze(&mut self) -> Producers {
        match self.is_empty() {
            true => self.producers = OnDemand::default(),
            false => self.producers.forget_copies(),
        }
        Producers { producers: self.producers.clone(), open: self.open.clone(), ..Producers::default() }
    }

    /// What this state still tells about the records below `offset`. Replaying the log from there gives this state again.
    pub(crate) fn before(&self, offset: Offset) -> Producers {
        let mut earlier = Producers::default();
        for (id, now) in self.iter() {
            let transaction_start = now.transaction_start.filter(|start| *start < offset);
            let mut then = Producer { batches: LastBatches::None, transaction_start, ..*now };
            now.batches.iter().filter(|kept| kept.last_offset < offset).for_each(|kept| then.batches.push(*kept));
            // A known producer without batches must begin at sequence 0, so one that has lost them here stays unknown.
            // Its transaction is kept without an epoch, which allows any sequence, as in Kafka.
            if then.batches.is_empty() == now.batches.is_empty() {
                earlier.load(id, then);
            } else if transaction_start.is_some() {
                earlier.load(id, Producer { epoch: ProducerEpoch::NONE, ..then });
            }
        }
        earlier
    }

    /// The first offset of each open transaction, in ascending order.
    pub(crate) fn open(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.open.iter().map(|(first, id)| (*first, *id))
    }

    /// Carries over the state that cannot be rebuilt from the log.
    pub(crate) fn carry_over_from(&mut self, before: Producers) {
        (self.refused, self.guards) = (before.refused, before.guards);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (ProducerId, &Producer)> {
        self.producers.iter()
    }

    /// Loads a snapshot entry: a new producer, or one more batch of a known one.
    pub(crate) fn load(&mut self, id: ProducerId, producer: Producer) {
        if let Some(start) = producer.transaction_start {
            self.open.insert(start, id);
        }
        let new = || Producer::new(producer.epoch);
        self.producers.update(id, new, |known| {
            producer.batches.iter().for_each(|kept| known.keep(producer.epoch, *kept));
            known.bump(producer.epoch);
            known.coordinator_epoch = producer.coordinator_epoch;
            known.last_timestamp = producer.last_timestamp;
            known.transaction_start = producer.transaction_start;
        });
    }

    /// Validates batches before offsets are assigned. Only a client's batches have sequences.
    pub(crate) fn check<'a>(&self, headers: impl Iterator<Item = &'a Header>, client: bool) -> Result<Verdict, Error> {
        let mut seen: Vec<(ProducerId, View)> = Vec::new();
        let mut headers = headers.peekable();
        while let Some(header) = headers.next() {
            if !header.has_producer() {
                continue;
            }
            let id = header.producer_id;
            let known = self.producers.get(id);
            if !client {
                match known {
                    Some(producer) if header.producer_epoch < producer.epoch => {
                        return Err(fenced(header, producer.epoch));
                    }
                    Some(_) | None => continue,
                }
            }
            if let Some(kept) = known.and_then(|producer| producer.duplicate(header)) {
                return Ok(Verdict::Duplicate(kept));
            }
            let carried = seen.iter().rposition(|(other, _)| *other == id);
            let view = match carried {
                Some(at) => Some(seen[at].1),
                None => known.map(|producer| View {
                    epoch: producer.epoch,
                    last_sequence: producer.last_sequence(),
                    in_transaction: producer.transaction_start.is_some(),
                }),
            };
            match (view, self.refused.first.get(&id).filter(|(epoch, _)| *epoch == header.producer_epoch)) {
                // Clients retry in order, so an earlier batch arrives before this one's retry.
                (None, None) if self.refused.has_untracked && header.base_sequence != Sequence(0) => {
                    let message = format!("producer {id} must retry, because an earlier batch may have been refused");
                    return Err(Error::refused(ErrorCode::NOT_ENOUGH_REPLICAS, message));
                }
                (None, Some((_, first))) if header.base_sequence.0 > first.0 => {
                    let sent = header.base_sequence;

                    let message = format!("producer {id} sent sequence {sent}, but must first retry sequence {first}");
                    return Err(Error::refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, message));
                }
                _ => check_next(view, header)?,
            }
            if headers.peek().is_some() {
                let view = View {
                    epoch: header.producer_epoch,
                    last_sequence: header.last_sequence(),
                    in_transaction: header.attributes.is_transactional(),
                };
                seen.push((id, view));
            }
        }
        Ok(Verdict::New)
    }

    /// Checks a marker that a transaction coordinator writes.
    pub(crate) fn check_marker(&self, header: &Header, marker: EndTransaction) -> Result<(), Error> {
        let Some(producer) = self.producers.get(header.producer_id) else { return Ok(()) };
        if header.producer_epoch < producer.epoch {
            return Err(fenced(header, producer.epoch));
        }
        if marker.coordinator_epoch < producer.coordinator_epoch {
            return Err(Error::refused(
                ErrorCode::TRANSACTION_COORDINATOR_FENCED,
                format!(
                    "the transaction marker for producer {} has coordinator epoch {}, but the current epoch is {}",
                    header.producer_id, marker.coordinator_epoch, producer.coordinator_epoch
                ),
            ));
        }
        Ok(())
    }

    /// Whether the transaction of a producer is open here.
    pub(crate) fn is_open(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let known = self.producers.get(id);
        known.is_some_and(|producer| producer.epoch == epoch && producer.transaction_start.is_some())
    }

    /// Checks a transactional write. Only the first batch of a transaction needs verification: a transaction that the
    /// coordinator does not know on this partition would hang. `verified` is the guard of a successful verification,
    /// and `guard` is the one to use for a new verification.
    pub(crate) fn admit(
        &mut self,
        id: ProducerId,
        epoch: ProducerEpoch,
        verified: Option<u64>,
        guard: u64,
    ) -> Admission {
        if self.is_open(id, epoch) {
            return Admission::Granted;
        }
        match verified {
            Some(number) if self.guards.get(&(id, epoch)) == Some(&number) => Admission::Granted,
            Some(_) => Admission::Late,
            None => {
                if self.guards.len() >= GUARDS_MAX && !self.guards.contains_key(&(id, epoch)) {
                    self.guards.pop_first();
                }
                Admission::Ask(*self.guards.entry((id, epoch)).or_insert(guard))
            }
        }
    }

    /// Removes the verification guards up to this epoch, because the transaction has ended and the next needs its own.
    pub(crate) fn remove_guards(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        while let Some((key, _)) = self.guards.range((id, ProducerEpoch::NONE)..=(id, epoch)).next() {
            let key = *key;
            self.guards.remove(&key);
        }
    }

    pub(crate) fn clear_guards(&mut self) {
        self.guards.clear();
    }

    /// Whether this batch of a client was appended before.
    pub(crate) fn is_duplicate(&self, header: &Header) -> bool {
        self.producers.get(header.producer_id).is_some_and(|producer| producer.duplicate(header).is_some())
    }

    /// Records that a batch could not be stored. A new producer may start at any sequence, so a later in-flight batch
    /// would otherwise be accepted, and every retry of this one would be out of order.
    pub(crate) fn refuse(&mut self, header: &Header) {
        self.track_refusal(header, REFUSED_MAX);
    }

    fn track_refusal(&mut self, header: &Header, tracked_max: usize) {
        let (id, now) = (header.producer_id, (header.producer_epoch, header.base_sequence));
        if !header.has_producer() || self.producers.get(id).is_some() {
            return;
        }
        if self.refused.first.len() >= tracked_max && !self.refused.first.contains_key(&id) {
            self.refused.first.pop_first();
            self.refused.has_untracked = true;
        }
        let first = self.refused.first.entry(id).or_insert(now);
        if now.0 > first.0 || now.0 == first.0 && now.1.0 < first.1.0 {
            *first = now;
        }
    }

    fn forget_refusal(&mut self, id: ProducerId) {
        if !self.refused.first.is_empty() {
            self.refused.first.remove(&id);
        }
    }

    /// As `refuse`, but takes no memory for a producer's very first batch, of which there may be a flood.
    pub(crate) fn refuse_untracked(&mut self, header: &Header) {
        match header.base_sequence == Sequence(0) && !self.refused.first.contains_key(&header.producer_id) {
            true => self.refused.has_untracked = true,
            false => self.track_refusal(header, REFUSED_WITHOUT_MEMORY_MAX),
        }
    }

    /// Applies a data batch that was appended.
    pub(crate) fn note(&mut self, header: &Header) {
        if !header.has_producer() {
            return;
        }
        let id = header.producer_id;
        self.forget_refusal(id);
        let kept = BatchMetadata {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        };
        let new = || Producer::new(header.producer_epoch);
        let begins_transaction = self.producers.update(id, new, |producer| {
            producer.keep(header.producer_epoch, kept);
            let begins = header.attributes.is_transactional() && producer.transaction_start.is_none();
            if begins {
                producer.transaction_start = Some(header.base_offset);
            }
            begins
        });
        if begins_transaction {
            self.open.insert(header.base_offset, id);
            self.guards.remove(&(id, header.producer_epoch));
        }
    }

    /// Applies a marker that was appended. Returns the transaction that it ends, if one was open.
    pub(crate) fn note_marker(&mut self, header: &Header, marker: EndTransaction) -> Option<Completed> {
        self.forget_refusal(header.producer_id);
        let new = || Producer::new(header.producer_epoch);
        let first_offset = self.producers.update(header.producer_id, new, |producer| {
            producer.bump(header.producer_epoch);
            producer.coordinator_epoch = marker.coordinator_epoch;
            producer.last_timestamp = header.max_timestamp;
            producer.transaction_start.take()
        })?;
        self.open.remove(&first_offset);
        let last_offset = header.last_offset();
        self.uncommitted.push_back((first_offset, last_offset));
        Some(Completed { producer_id: header.producer_id, first_offset, last_offset, aborted: !marker.commit })
    }

    pub(crate) fn forget_transaction(&mut self, id: ProducerId) {
        let Some(epoch) = self.producers.get(id).map(|producer| producer.epoch) else { return };
        if let Some(start) = self.producers.update(id, || Producer::new(epoch), |it| it.transaction_start.take()) {
            self.open.remove(&start);
        }
    }

    /// The first offset that is undecided, or decided by a marker at or above the high watermark.
    pub(crate) fn first_unstable(&self) -> Option<Offset> {
        let uncommitted = self.uncommitted.iter().map(|(first, _)| *first).min();
        self.first_open().into_iter().chain(uncommitted).min()
    }

    /// The first offset that no marker has decided.
    pub(crate) fn first_open(&self) -> Option<Offset> {
        self.open.first_key_value().map(|(first, _)| *first)
    }

    pub(crate) fn set_high_watermark(&mut self, high_watermark: Offset) {
        self.uncommitted.retain(|(_, marker)| *marker >= high_watermark);
    }

    /// Removes producers that have been idle for `expiration_ms` and have no open transaction.
    pub(crate) fn expire(&mut self, now: Timestamp, expiration_ms: u64) {
        let mut from = Some(FIRST_ID);
        while let Some(id) = from {
            from = self.expire_from(id, now, expiration_ms);
        }
    }

    /// One bounded step of `expire`. Returns where the next begins.
    pub(crate) fn expire_from(&mut self, from: ProducerId, now: Timestamp, expiration_ms: u64) -> Option<ProducerId> {
        if self.is_empty() {
            return None;
        }
        self.producers.remove_where(from, EXPIRY_CHUNKS_MAX, |producer| {
            let idle_ms = u64::try_from(now.0.saturating_sub(producer.last_timestamp.0)).unwrap_or(0);
            producer.transaction_start.is_none() && idle_ms >= expiration_ms
        })
    }
}

/// Checks that `header` may follow the producer state in `view`.
fn check_next(view: Option<View>, header: &Header) -> Result<(), Error> {
    // The producer is new here, or its records were deleted, so any sequence is accepted.
    let Some(view) = view else { return Ok(()) };
    if header.producer_epoch < view.epoch {
        return Err(fenced(header, view.epoch));
    }
    let next = header.base_sequence;
    if header.producer_epoch != view.epoch {
        if next.0 != 0 && view.epoch != ProducerEpoch::NONE {
            return Err(Error::refused(
                ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
                format!(
                    "producer {} started epoch {} with sequence {next} instead of 0; its current epoch is {}",
                    header.producer_id, header.producer_epoch, view.epoch
                ),
            ));
        }
    } else if !in_sequence(view.last_sequence, next) {
        return Err(Error::refused(
            ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            format!(
                "producer {} sent sequence {next} after {}: a batch was lost or arrived out of order",
                header.producer_id, view.last_sequence
            ),
        ));
    }
    if view.in_transaction && !header.attributes.is_transactional() {
        return Err(Error::refused(
            ErrorCode::INVALID_TXN_STATE,
            format!("producer {} sent a non-transactional batch while its transaction is open", header.producer_id),
        ));
    }
    Ok(())
}

fn fenced(header: &Header, current: ProducerEpoch) -> Error {
    Error::refused(
        ErrorCode::INVALID_PRODUCER_EPOCH,
        format!(
            "producer {} is fenced: its epoch {} is lower than the current epoch {current}",
            header.producer_id, header.producer_epoch
        ),
    )
}
