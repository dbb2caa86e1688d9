//! The transaction coordinator's commands and replies, independent of API versions.

use super::{ConnectionId, State};
use crate::machine::{Producer, as_coordinator_error};
use std::collections::BTreeSet;
use types::{ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, Text, Timestamp};

/// A topic name and partition, as stored in the transaction log.
pub type NamedPartition = (Text, PartitionIndex);

#[derive(Clone, Debug)]
pub enum Command {
    Init(Init),
    AddPartitions(AddPartitions),
    /// Checks that partitions are in a transaction. A leader sends it before appending for an older client.
    Verify(AddPartitions),
    End(End),
    Describe {
        id: Text,
    },
    List(List),
    Find {
        prefix: Text,
    },
    Delete(Delete),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Init(Result<Producer, ErrorCode>),
    AddPartitions(ErrorCode),
    Verify(Result<Vec<(NamedPartition, ErrorCode)>, ErrorCode>),
    /// The producer id and epoch to continue with.
    End(Result<Producer, ErrorCode>),
    /// A new producer id is needed: the broker must repeat the command with one.
    WantsProducerId,
    /// An EndTxn was not applied, because its producer has since added partitions on a newer connection.
    ReplacedConnection,
    Describe(Result<Described, ErrorCode>),
    List(Vec<Listed>),
    Find(Result<Vec<Text>, ErrorCode>),
    /// A result for each id, in the command's order.
    Delete(Result<Vec<ErrorCode>, ErrorCode>),
}

#[derive(Clone, Debug)]
pub struct Init {
    pub id: Text,
    pub timeout_ms: i32,
    /// The current id and epoch of a producer that is recovering from an error (KIP-360).
    pub expected: Option<Producer>,
    pub fresh: Option<ProducerId>,
    /// The client id and address, for diagnostics.
    pub client: Text,
}

#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub id: Text,
    pub producer: Producer,
    pub partitions: BTreeSet<NamedPartition>,
    /// As in `End`.
    pub bumps_epoch: bool,
    /// The request may wait briefly for the previous transaction to complete.
    pub is_patient: bool,
    /// The producer's connection. `None` if a partition's leader sends the request for it.
    pub connection: Option<ConnectionId>,
}

#[derive(Clone, Debug)]
pub struct End {
    pub id: Text,
    pub producer: Producer,
    pub commit: bool,
    /// The producer's epoch is bumped with each transaction (KIP-890).
    pub bumps_epoch: bool,
    pub fresh: Option<ProducerId>,
    pub connection: ConnectionId,
    /// An earlier EndTxn on this connection was refused after `Reply::ReplacedConnection`.
    pub follows_refusal: bool,
}

/// Expires transactional ids early.
#[derive(Clone, Debug)]
pub struct Delete {
    pub ids: Vec<Text>,
    /// An id that was used more recently is kept.
    pub idle_ms: i64,
    pub validate_only: bool,
}

/// An empty filter matches everything.
#[derive(Clone, Debug, Default)]
pub struct List {
    pub states: Vec<State>,
    pub producers: Vec<ProducerId>,
    /// Only transactions that have been running for longer than this.
    pub longer_than_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub id: Text,
    pub producer: ProducerId,
    pub state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub state: State,
    pub timeout_ms: i32,
    /// -1 if no transaction was started.
    pub started_at: Timestamp,
    pub producer: Producer,
    pub partitions: Vec<NamedPartition>,
    /// For diagnostics. Empty if the producer initialized with an earlier coordinator.
    pub client: Text,
}

impl Command {
    /// The same command with a newly allocated producer id.
    #[must_use]
    pub fn with_producer_id(self, fresh: ProducerId) -> Command {
        match self {
            Command::Init(init) => Command::Init(Init { fresh: Some(fresh), ..init }),
            Command::End(end) => Command::End(End { fresh: Some(fresh), ..end }),
            other => other,
        }
    }

    /// The error reply to this command.
    #[must_use]
    pub fn refuse(&self, error: ErrorCode) -> Reply {
        match self {
            Command::Init(_) => Reply::Init(Err(error)),
            Command::AddPartitions(_) => Reply::AddPartitions(error),
            Command::Verify(_) => Reply::Verify(Err(error)),
            Command::End(_) => Reply::End(Err(error)),
            Command::Describe { .. } => Reply::Describe(Err(error)),
            Command::List(_) => Reply::List(Vec::new()),
            Command::Find { .. } => Reply::Find(Err(error)),
            Command::Delete(_) => Reply::Delete(Err(error)),
        }
    }
}

impl Reply {
    /// Converts the reply to an error, because its records could not be stored.
    #[must_use]
    pub fn refused(self, append: ErrorCode) -> Reply {
        let error = as_coordinator_error(append);
        match self {
            Reply::Init(_) => Reply::Init(Err(error)),
            Reply::AddPartitions(_) => Reply::AddPartitions(error),
            Reply::Verify(_) => Reply::Verify(Err(error)),
            Reply::End(_) => Reply::End(Err(error)),
            Reply::Describe(_) => Reply::Describe(Err(error)),
            Reply::Find(_) => Reply::Find(Err(error)),
            Reply::Delete(_) => Reply::Delete(Err(error)),
            read @ (Reply::WantsProducerId | Reply::ReplacedConnection | Reply::List(_)) => read,
        }
    }
}

/// The last epoch that a producer can use. The one above it is reserved for fencing that producer.
pub(super) const EPOCH_MAX: ProducerEpoch = ProducerEpoch(i16::MAX - 1);
