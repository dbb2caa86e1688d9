//! Drives a transactional producer as an application would: aborts failed transactions, and replaces the producer after
//! a fatal error.

use crate::actor::ActorOutput;
use crate::host::Host;
use crate::ledger::SharedLedger;
use bytes::Bytes;
use client::{Ending, EnqueueError, ErrorGroup, Producer, ProducerOptions, ProducerRecord, TransactionError};
use std::collections::VecDeque;
use std::task::Poll;
use types::{ErrorCode, Instant, Now, PartitionIndex, Rng, Text};

/// Builds a producer's options, again on each restart.
pub type ProducerRecipe = Box<dyn Fn(&mut Rng) -> ProducerOptions>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// Initializing the producer id since this time.
    Beginning(Option<Instant>),
    Idle,
    Open,
    Ending(Ending),
}

/// The state of the producer after [`Transactor::advance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    Busy,
    /// No transaction is open.
    Idle,
    Open,
    Committed,
    /// The last transaction was aborted.
    Aborted,
    /// The producer had a fatal error and was replaced. The outcome of its last transaction is unknown.
    Replaced,
}

pub struct Transactor {
    pub host: Host<Producer<Vec<u64>>>,
    pub id: Text,
    /// Unique among the ledger's actors.
    actor: usize,
    ledger: SharedLedger,
    recipe: ProducerRecipe,
    stage: Stage,
    transaction: usize,
    waiting: VecDeque<(ProducerRecord, u64)>,
}

impl Transactor {
    pub fn new(actor: usize, id: Text, recipe: ProducerRecipe, ledger: SharedLedger, rng: &mut Rng) -> Transactor {
        Transactor {
            host: Host::new(Producer::new(recipe(rng))),
            id,
            actor,
            ledger,
            recipe,
            stage: Stage::Beginning(None),
            transaction: 0,
            waiting: VecDeque::new(),
        }
    }

    /// Replaces the producer, as after a crash.
    pub fn replace(&mut self, rng: &mut Rng, out: &mut Vec<ActorOutput>) {
        self.host.replace(Producer::new((self.recipe)(rng)), out);
        self.stage = Stage::Beginning(None);
        self.waiting.clear();
    }

    /// Begins a transaction. Returns false if the producer is not ready.
    pub fn begin(&mut self, now: Now) -> bool {
        if self.stage != Stage::Idle || self.host.engine.begin_transaction().is_err() {
            return false;
        }
        self.transaction = self.ledger.borrow_mut().begin(&self.id, now.at);
        self.stage = Stage::Open;
        true
    }

    pub fn write(&mut self, now: Now, topic: &Text, partition: PartitionIndex, source: Option<u64>) {
        let number = self.ledger.borrow_mut().write(self.transaction, source);
        let mut value = number.to_be_bytes().to_vec();
        value.extend(source.unwrap_or_default().to_be_bytes());
        let record = ProducerRecord::new(topic.clone(), Bytes::from(value)).partition(partition.0);
        let record = record.key(number.to_be_bytes().to_vec());
        self.waiting.push_back((record, number));
        self.send_waiting(now);
    }

    fn send_waiting(&mut self, now: Now) {
        while let Some((record, number)) = self.waiting.pop_front() {
            match self.host.engine.send(now, &record) {
                Ok(taken) => taken.ticket.push(number),
                Err(EnqueueError::Full | EnqueueError::Unknown(_)) => return self.waiting.push_front((record, number)),
                Err(EnqueueError::Refused(error)) => self.host.engine.fail_transaction(&error),
            }
        }
    }

    pub fn end(&mut self, ending: Ending) {
        if self.stage == Stage::Open {
            self.stage = Stage::Ending(ending);
        }
    }

    /// Makes as much progress as possible. Call it after each input.
    pub fn advance(&mut self, now: Now, rng: &mut Rng, out: &mut Vec<ActorOutput>) -> Progress {
        while self.host.engine.poll_delivery().is_some() {}
        while self.host.engine.poll_offsets().is_some() {}
        match self.stage {
            Stage::Idle => Progress::Idle,
            Stage::Beginning(since) => {
                let since = since.unwrap_or(now.at);
                self.stage = Stage::Beginning(Some(since));
                match self.host.engine.init_transactions(now) {
                    Poll::Pending => {}
                    Poll::Ready(Ok(())) => {
                        self.ledger.borrow_mut().owns(&self.id, self.actor, since, now.at);
                        self.stage = Stage::Idle;
                    }
                    Poll::Ready(Err(error)) => {
                        check(&error);
                        self.replace(rng, out);
                    }
                }
                Progress::Busy
            }
            Stage::Open => {
                self.send_waiting(now);
                Progress::Open
            }
            Stage::Ending(Ending::Commit) if !self.waiting.is_empty() => {
                self.send_waiting(now);
                Progress::Busy
            }
            Stage::Ending(ending) => self.continue_ending(now, ending, rng, out),
        }
    }

    fn continue_ending(&mut self, now: Now, ending: Ending, rng: &mut Rng, out: &mut Vec<ActorOutput>) -> Progress {
        if ending == Ending::Commit {
            self.ledger.borrow_mut().request_commit(self.transaction, self.actor);
        }
        match self.host.engine.end_transaction(now, ending) {
            Poll::Pending => Progress::Busy,
            Poll::Ready(Ok(())) => {
                let is_committed = ending == Ending::Commit;
                self.ledger.borrow_mut().end(self.transaction, is_committed);
                self.stage = Stage::Idle;
                self.waiting.clear();
                if is_committed { Progress::Committed } else { Progress::Aborted }
            }
            Poll::Ready(Err(error)) => {
                // As in Kafka, a commit after the timeout gets this error. The abort that follows is checked, and so is
                // that no reader sees the transaction's records.
                let timed_out = ending == Ending::Commit
                    && error.code == ErrorCode::INVALID_TXN_STATE
                    && error.group == ErrorGroup::Abortable;
                if !timed_out {
                    check(&error);
                }
                if error.is_fatal() {
                    self.replace(rng, out);
                    return Progress::Replaced;
                }
                self.waiting.clear();
                self.stage = Stage::Ending(Ending::Abort);
                Progress::Busy
            }
        }
    }
}

/// Panics on errors that a correct producer never gets.
fn check(error: &TransactionError) {
    let is_a_fault = [
        ErrorCode::INVALID_TXN_STATE,
        ErrorCode::UNKNOWN_SERVER_ERROR,
        ErrorCode::INVALID_REQUEST,
        ErrorCode::INVALID_PRODUCER_ID_MAPPING,
        ErrorCode::UNSUPPORTED_VERSION,
        ErrorCode::INVALID_RECORD,
        ErrorCode::CORRUPT_MESSAGE,
    ]
    .contains(&error.code);
    assert!(!is_a_fault, "a transaction fails: {error:?}");
}
