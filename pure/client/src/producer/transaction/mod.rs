//! The producer's transaction state machine, which sends one coordinator request at a time.
//!
//! In protocol version 1, partitions and groups are added to a transaction before use (KIP-98). In version 2, they are
//! added implicitly and each transaction has its own epoch (KIP-890). This module sees no batches, only whether any are
//! pending.

mod error;
mod requests;
mod responses;

pub use error::{ErrorGroup, TransactionError};

use super::{Identity, SendError};
use crate::cluster::{Call, Cluster};
use crate::connection::Range;
use crate::consumer::{GroupMetadata, OffsetAndMetadata, TopicPartition};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::Poll;
use types::{ErrorCode, Instant, NodeId, PartitionIndex, Text};

/// The most offset commits that may be pending in one transaction.
const OFFSETS_WAITING_MAX: usize = 1000;

/// The last versions of protocol version 1, which adds partitions and groups explicitly. Later ones add them
/// implicitly.
const PRODUCE_V1_MAX: i16 = 11;

const COMMIT_OFFSETS_V1_MAX: i16 = 4;

const END_V1_MAX: i16 = 4;

/// Later versions are only for brokers.
const ADD_PARTITIONS_MAX: i16 = 3;

/// The first InitProducerId version with which a producer can bump its own epoch (KIP-360).
const RENEW_MIN: i16 = 3;

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Commit,
    Abort,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// `init_transactions` was not called yet.
    #[default]
    New,
    Initializing,
    /// No transaction is open. Holds the outcome of the last one until it is reported.
    Ready(Option<Ending>),
    Open,
    Ending(Ending),
    /// The transaction has ended, and the epoch must be bumped before the next.
    Renewing(Ending),
}

/// A coordinator request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    FindCoordinator,
    FindGroup,
    Identify,
    AddPartitions,
    AddOffsets,
    CommitOffsets,
    End(Ending),
}

/// The producer state that a transaction uses during one step.
#[derive(Debug)]
pub struct Context<'a> {
    pub now: Instant,
    pub cluster: &'a mut Cluster,
    pub identity: &'a mut Identity,
}

/// Offsets to commit with the transaction.
#[derive(Debug)]
struct Offsets {
    number: u64,
    group: GroupMetadata,
    offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
    /// The group has been added to the transaction.
    is_added: bool,
}

#[derive(Debug, Default)]
pub struct Transaction {
    id: Text,
    timeout_ms: u64,
    phase: Phase,
    /// Protocol version 2 is in use.
    is_v2: bool,
    /// Why the transaction cannot be committed.
    error: Option<TransactionError>,
    /// `init` has returned an authorization error, so its next call starts over.
    may_init_again: bool,
    coordinator: Option<NodeId>,
    group_coordinator: Option<(Text, NodeId)>,
    in_flight: Option<(Call, Step)>,
    not_before: Instant,
    failed: u32,
    /// A request for it has been sent, so brokers may know of it.
    is_started: bool,
    /// The coordinator has confirmed that it started.
    is_confirmed: bool,
    /// A record's outcome is unknown, and cannot be determined.
    is_in_doubt: bool,
    /// The partitions in the transaction. `pending` are yet to be added, and `adding` are in the request in flight.
    added: BTreeSet<TopicPartition>,
    pending: BTreeSet<TopicPartition>,
    adding: BTreeSet<TopicPartition>,
    offsets: VecDeque<Offsets>,
    next_number: u64,
    /// The results of offset commits.
    pub sent_offsets: VecDeque<(u64, Result<(), TransactionError>)>,
}

impl Transaction {
    pub fn new(id: Text, timeout_ms: u64) -> Transaction {
        Transaction { id, timeout_ms, ..Transaction::default() }
    }

    /// Obtains the producer id and epoch, which fences earlier producers with this transactional id. Ready once that is
    /// done.
    pub fn init(&mut self) -> Poll<Result<(), TransactionError>> {
        if std::mem::take(&mut self.may_init_again) {
            self.error = None;
        }
        if let Some(error) = &self.error {
            let denials = [ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, ErrorCode::CLUSTER_AUTHORIZATION_FAILED];
            self.may_init_again = self.phase == Phase::Initializing && denials.contains(&error.code);
            return Poll::Ready(Err(error.clone()));
        }
        match self.phase {
            Phase::New => self.phase = Phase::Initializing,
            Phase::Initializing => {}
            Phase::Ready(_) | Phase::Open | Phase::Ending(_) | Phase::Renewing(_) => return Poll::Ready(Ok(())),
        }
        Poll::Pending
    }

    /// Opens a transaction. Returns true if the protocol version has changed, which requires a new epoch.
    pub fn begin(&mut self, cluster: &Cluster) -> Result<bool, TransactionError> {
        if let Some(error) = &self.error {
            return Err(error.clone());
        }
        let misuse = |message| Err(TransactionError::misuse(message));
        match self.phase {
            Phase::Ready(_) => self.phase = Phase::Open,
            Phase::New | Phase::Initializing => {
                return misuse("transactions are not initialized: await init_transactions first");
            }
            Phase::Open => return misuse("a transaction is open: commit or abort it first"),
            Phase::Ending(_) | Phase::Renewing(_) => {
                return misuse("the previous transaction is still completing: await its commit or abort again");
            }
        }
        let is_v2 = cluster.transaction_version() >= 2;
        let is_new = is_v2 != self.is_v2;
        self.is_v2 = is_v2;
        Ok(is_new)
    }

    /// Ends the transaction, and is ready once that is done. A commit that has started continues without being polled,
    /// and later calls report its progress.
    pub fn end(&mut self, ending: Ending) -> Poll<Result<(), TransactionError>> {
        let error = self.error.as_ref().filter(|error| ending == Ending::Commit || error.is_fatal());
        if let Some(error) = error {
            return Poll::Ready(Err(error.clone()));
        }
        let misuse = |message| Poll::Ready(Err(TransactionError::misuse(message)));
        match self.phase {
            Phase::Ending(in_progress) | Phase::Renewing(in_progress) if in_progress == ending => {}
            // The commit has failed, so it can be aborted.
            Phase::Ending(Ending::Commit) if self.error.is_some() => self.phase = Phase::Ending(ending),
            Phase::Open => self.phase = Phase::Ending(ending),
            Phase::Ready(Some(ended)) if ended == ending => {
                self.phase = Phase::Ready(None);
                return Poll::Ready(Ok(()));
            }
            Phase::Ending(_) | Phase::Renewing(_) => {
                return misuse("cannot switch between commit and abort: await the call in progress");
            }
            Phase::New | Phase::Initializing | Phase::Ready(_) => {
                return misuse("no transaction is open: begin one first");
            }
        }
        Poll::Pending
    }

    pub fn send_offsets(
        &mut self,
        offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: GroupMetadata,
    ) -> Result<u64, TransactionError> {
        self.check_open()?;
        if self.offsets.len() >= OFFSETS_WAITING_MAX {
            return Err(TransactionError::misuse("too many pending offset commits: await the earlier ones"));
        }
        let is_foreign = |it: &&TopicPartition| group.partitions.as_ref().is_some_and(|owned| !owned.contains(*it));
        if let Some((topic, index)) = offsets.keys().find(is_foreign) {
            let why = format!(
                "failed to commit offsets: {topic}-{index} was revoked or lost, so another consumer may process its records"
            );
            self.fail(ErrorCode::ILLEGAL_GENERATION, Some(why), true);
            self.check_open()?;
        }
        let number = self.next_number;
        self.next_number += 1;
        self.offsets.push_back(Offsets { number, group, offsets, is_added: false });
        Ok(number)
    }

    /// Fails unless records and offsets may be added.
    pub fn check_open(&self) -> Result<(), TransactionError> {
        match (&self.error, self.phase) {
            (Some(error), _) => Err(error.clone()),
            (None, Phase::Open) => Ok(()),
            (None, _) => Err(TransactionError::misuse("no transaction is open: begin one before sending")),
        }
    }

    /// Notes a record for this partition. Returns true if the partition must be added first.
    pub fn add(&mut self, topic: &Text, partition: PartitionIndex) -> bool {
        let topic_partition = (topic.clone(), partition);
        !self.is_v2
            && !self.added.contains(&topic_partition)
            && !self.adding.contains(&topic_partition)
            && self.pending.insert(topic_partition)
    }

    /// Whether unsent records may be sent to this partition.
    pub fn admits(&self, topic: &Text, partition: PartitionIndex) -> bool {
        let is_open = matches!(self.phase, Phase::Open | Phase::Ending(Ending::Commit)) && self.error.is_none();
        is_open && (self.is_v2 || self.added.contains(&(topic.clone(), partition)))
    }

    /// Marks the transaction as started, and returns the Produce versions to use.
    pub fn produce_versions(&mut self) -> Range {
        self.is_started = true;
        if self.is_v2 { (PRODUCE_V1_MAX + 1, i16::MAX) } else { (0, PRODUCE_V1_MAX) }
    }

    /// The error for records that will no longer be sent, if the transaction has failed or is aborting.
    pub fn gives_up(&self) -> Option<TransactionError> {
        match (&self.error, self.phase) {
            (Some(error), _) => Some(error.clone()),
            (None, Phase::Ending(Ending::Abort)) => Some(TransactionError::aborted()),
            (None, _) => None,
        }
    }

    /// Whether the next transaction needs a new epoch instead of continuing these sequences.
    pub fn needs_epoch(&self) -> bool {
        self.error.is_some() && !self.is_v2
    }

    pub fn is_fatal(&self) -> bool {
        self.error.as_ref().is_some_and(TransactionError::is_fatal)
    }

    /// Whether a commit or abort is in progress, so that closing now would interrupt it.
    pub fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Ending(_)) && !self.is_fatal()
    }

    /// Fails the transaction, because one of its records has failed.
    pub fn fail_transaction(&mut self, error: &SendError) {
        self.is_in_doubt |= matches!(error, SendError::TimedOut { was_sent: true } | SendError::Aborted);
        if !matches!(self.phase, Phase::Open | Phase::Ending(Ending::Commit)) {
            return;
        }
        let late = || Some("a record was not delivered in time".to_owned());
        match error {
            SendError::Refused { code, message } => self.fail(*code, message.clone(), true),
            SendError::TimedOut { .. } => self.fail(ErrorCode::REQUEST_TIMED_OUT, late(), true),
            SendError::Aborted => self.fail(ErrorCode::TRANSACTION_ABORTABLE, None, true),
            SendError::Transaction(_) => {}
        }
    }

    /// Makes the transaction abortable or the producer unusable. The first error is kept, unless a fatal one follows.
    fn fail(&mut self, code: ErrorCode, message: Option<String>, may_abort: bool) {
        let group = match code {
            ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_ID_MAPPING => ErrorGroup::ApplicationRecoverable,
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
            | ErrorCode::UNSUPPORTED_VERSION => ErrorGroup::Fatal,
            _ if may_abort => ErrorGroup::Abortable,
            _ => ErrorGroup::Fatal,
        };
        let error = TransactionError { group, code, message: message.or_else(|| self.hint(code)) };
        if self.error.is_none() || error.is_fatal() && !self.is_fatal() {
            for offsets in std::mem::take(&mut self.offsets) {
                self.sent_offsets.push_back((offsets.number, Err(error.clone())));
            }
            self.error = Some(error);
        }
    }

    /// The likely cause or fix for an error code.
    fn hint(&self, code: ErrorCode) -> Option<String> {
        let (id, timeout_ms) = (&self.id, self.timeout_ms);
        Some(match code {
            ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_EPOCH => {
                format!("another producer with transactional.id={id} was started, or the transaction timed out")
            }
            ErrorCode::INVALID_PRODUCER_ID_MAPPING => {
                format!("the coordinator no longer maps transactional.id={id} to this producer; it may have expired")
            }
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
                format!("not authorized to use transactional.id={id}: grant this principal WRITE and DESCRIBE on it")
            }
            ErrorCode::INVALID_TRANSACTION_TIMEOUT => format!(
                "transaction.timeout.ms={timeout_ms} exceeds the broker's transaction.max.timeout.ms: reduce it"
            ),
            ErrorCode::ILLEGAL_GENERATION | ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_INSTANCE_ID => {
                "failed to commit offsets: the consumer is no longer an active member of its group".to_owned()
            }
            _ => return None,
        })
    }
}
