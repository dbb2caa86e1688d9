//! The operations that a shard performs, and their outcomes.

use crate::interface::{ConnId, share, share_state};
use coordinator::machine::Producer;
use coordinator::{group, transaction};
use log::{Disk, DynDisk};
use metadata::controller::{self, LastStop};
use metadata::{Broker, Refused};
use record::Rejected;
use replica::{Appended, Isolation, IsrProposal, ListedOffset, OffsetSpec, Read, Slice};
use types::{ErrorCode, Instant, LeaderEpoch, Offset, PartitionIndex, ProducerId, ShardId, Text, TopicPartition};

/// A call of one shard, which may have operations on several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// Whom an operation's outcome belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyTo {
    pub shard: ShardId,
    pub call: CallId,
    pub index: u32,
}

/// What checkpoint files say of one partition.
#[derive(Clone, Debug)]
pub struct CheckpointRow {
    /// The number of its log directory, which has checkpoint files of its own.
    pub directory: usize,
    pub topic: Text,
    pub partition: TopicPartition,
    pub recovery_point: Offset,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    pub cleaned_to: Offset,
}

impl CheckpointRow {
    pub(crate) fn of(
        offsets: replica::CheckpointOffsets,
        high_watermark: Offset,
        directory: usize,
        topic: Text,
        partition: TopicPartition,
    ) -> CheckpointRow {
        let replica::CheckpointOffsets { recovery_point, log_start_offset, cleaned_to } = offsets;
        CheckpointRow { directory, topic, partition, recovery_point, log_start_offset, high_watermark, cleaned_to }
    }
}

/// What one replica takes in one log directory.
#[derive(Clone, Debug)]
pub struct ReplicaSize {
    pub topic: Text,
    pub partition: PartitionIndex,
    /// The number of its log directory.
    pub directory: usize,
    pub size_bytes: u64,
    /// How many records it lacks: of what is committed, or as a future replica of what it replaces.
    pub lag: i64,
    /// It is to replace the one in another directory.
    pub is_future: bool,
}

#[derive(Debug)]
pub enum ShardOp {
    Partition {
        partition: TopicPartition,
        op: PartitionOp,
    },
    /// For the coordinator that lives on this partition of `__consumer_offsets`.
    Group {
        partition: PartitionIndex,
        command: Box<group::Command>,
        /// The number of a question about a transaction that its coordinator has answered with yes.
        verified: Option<u64>,
    },
    /// For the coordinator that lives on this partition of `__transaction_state`.
    Transaction {
        partition: PartitionIndex,
        command: Box<transaction::Command>,
    },
    /// For the share coordinator of a partition of `__share_group_state`.
    ShareState(Box<share_state::Op>),
    /// For a share partition or a share session.
    Share(Box<share::Op>),
    Controller(Box<ControllerOp>),
    /// For the metadata quorum.
    Quorum(Box<quorum::Request>),
    /// How the quorum stands.
    DescribeQuorum,
    /// What checkpoints are to say of a shard's partitions.
    Checkpoint {
        shard: ShardId,
    },
    /// The sizes of all partitions of a shard.
    Sizes {
        shard: ShardId,
    },
    /// What has changed on a shard from a number on that an earlier outcome gave.
    Changes {
        shard: ShardId,
        since: Option<u64>,
        /// The fetch session that asks, if it is a follower's.
        follower_session: Option<i32>,
    },
    /// Wait until something changes on a shard.
    WatchChanges {
        shard: ShardId,
        watch: ChangeWatch,
    },
    /// Nothing to do: the answer is known. Keeps the outcomes of a request in the order of its parts.
    Refused {
        code: ErrorCode,
        message: String,
    },
}

/// An operation for the active controller.
#[derive(Debug)]
pub enum ControllerOp {
    Decide(controller::Command),
    /// A broker starts. After a clean shutdown, `broker.epoch` is that of its previous run, if it is known.
    Register {
        broker: Broker,
        last_stop: LastStop,
    },
    /// Leaders of this broker want other ISRs.
    AlterPartition(Vec<(TopicPartition, IsrProposal)>),
    /// Create these topics because somebody asked for them.
    AutoCreate(Vec<Text>),
    /// Creates topics with the broker's own permissions, on whichever node is the active controller.
    CreateInternal(Vec<controller::NewTopic>),
}

/// When a producer is to be told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledge {
    /// acks=all: when the records are committed. Else acks=1: when the leader has them, durable where `flush.messages=1`
    /// makes that its promise.
    pub all: bool,
    pub by: Instant,
    /// The size of the whole request, which stays in memory until the response. None for the broker's own writes.
    pub request_bytes: Option<usize>,
}

/// The changes that a fetch session waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeWatch {
    /// The number of the first change that the session has not seen.
    pub since: u64,
    pub is_follower: bool,
}

/// What a reader was told of a partition: where that has changed since, it need not wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    /// How far it may read.
    pub end: Offset,
    pub log_start_offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// The transaction verification state of a produced batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// They are of none, or nobody is to be asked.
    None,
    /// Where the transaction is not open here, its coordinator must be asked. What came before on this connection goes first.
    Unverified(ConnId),
    /// It was, under this number, and says so.
    Verified(u64),
}

/// The end of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: Producer,
    pub commit: bool,
    pub coordinator_epoch: LeaderEpoch,
    /// The producer had an older epoch in the transaction: this one ends nothing that is of its own epoch.
    pub bumped_epoch: bool,
}

#[derive(Debug)]
pub enum PartitionOp {
    Produce {
        records: bytes::Bytes,
        /// With acks=1 or all: wait for what the acknowledgement promises, at most until then.
        acknowledge: Option<Acknowledge>,
        claim: Claim,
    },
    /// The coordinator of a producer's transaction does not want its records here: they are refused so.
    Deny {
        producer: ProducerId,
        code: ErrorCode,
        message: String,
    },
    /// Ends a transaction here, at most until then.
    Mark {
        marker: Marker,
        by: Instant,
    },
    Fetch(Read),
    /// Wait until a reader could see more than it has seen.
    Watch {
        seen: Seen,
        isolation: Isolation,
    },
    ListOffset {
        spec: OffsetSpec,
        isolation: Isolation,
        current_leader_epoch: LeaderEpoch,
    },
    EpochEnd {
        epoch: LeaderEpoch,
        current_leader_epoch: LeaderEpoch,
    },
    DeleteRecords {
        before: Offset,
    },
    Producers,
    /// The replica on this broker is wanted in another log directory.
    MoveTo {
        directory: usize,
    },
    /// What a throttled follower was to be sent found no room in the answer.
    Unsent {
        bytes: u64,
    },
    /// A follower removed the partition from its fetch session.
    Forgotten {
        session: i32,
    },
}

impl PartitionOp {
    /// Consumers may read from a follower (KIP-392), and administrators look at any replica.
    pub(crate) fn may_follower_answer(&self) -> bool {
        match self {
            PartitionOp::Fetch(read) => !read.leader_only,
            PartitionOp::Watch { isolation, .. } => *isolation != Isolation::LogEnd,
            PartitionOp::Producers
            | PartitionOp::Unsent { .. }
            | PartitionOp::Forgotten { .. }
            | PartitionOp::MoveTo { .. } => true,
            PartitionOp::Produce { .. }
            | PartitionOp::Deny { .. }
            | PartitionOp::Mark { .. }
            | PartitionOp::ListOffset { .. }
            | PartitionOp::EpochEnd { .. }
            | PartitionOp::DeleteRecords { .. } => false,
        }
    }
}

pub enum Outcome<D: Disk = DynDisk> {
    /// Not there yet, or never waited for.
    Pending,
    Refused {
        code: ErrorCode,
        message: String,
    },
    Produced(Appended),
    /// Nothing was stored: the coordinator of the producer's transaction must be asked first.
    Unverified {
        question: u64,
        producer: Producer,
        records: bytes::Bytes,
    },
    Rejected {
        rejected: Rejected,
        /// Where the log begins, for refusals that are told with it: a producer that is unknown may be one whose records
        /// were all deleted.
        log_start_offset: Option<Offset>,
    },
    Fetched(Slice<D::File>),
    Changed,
    /// None where all may have changed.
    Changes {
        next: u64,
        partitions: Option<Vec<TopicPartition>>,
    },
    Listed(ListedOffset),
    EpochEnd {
        epoch: LeaderEpoch,
        end_offset: Offset,
    },
    Deleted {
        log_start_offset: Offset,
    },
    Producers(Vec<(ProducerId, log::Producer)>),
    Group(group::Reply),
    Transaction(transaction::Reply),
    ShareState(Box<share_state::Reply>),
    Share(Box<share::Reply<D::File>>),
    Controller(controller::Reply),
    Quorum(Box<quorum::Response>),
    /// None where this node does not lead the quorum.
    QuorumView(Option<Box<quorum::Description>>),
    Sizes(Vec<ReplicaSize>),
    Checkpoint(Vec<CheckpointRow>),
}

impl ShardOp {
    /// An operation of one partition, where the request named one that is there.
    pub(crate) fn of_partition(resolved: Result<TopicPartition, ErrorCode>, op: PartitionOp) -> ShardOp {
        match resolved {
            Ok(partition) => ShardOp::Partition { partition, op },
            Err(code) => ShardOp::refused(code, String::new()),
        }
    }

    pub(crate) fn refused(code: ErrorCode, message: String) -> ShardOp {
        ShardOp::Refused { code, message }
    }

    pub(crate) fn controller(command: controller::Command) -> ShardOp {
        ShardOp::Controller(Box::new(ControllerOp::Decide(command)))
    }
}

impl Outcome {
    pub(crate) fn refused(code: ErrorCode, message: impl Into<String>) -> Outcome {
        Outcome::Refused { code, message: message.into() }
    }

    /// Whether the controller lost its leadership before completing the operation.
    pub(crate) fn lost_controller(&self) -> bool {
        matches!(self, Outcome::Refused { code: ErrorCode::NOT_CONTROLLER, .. })
    }

    /// The error of an outcome that is not what its operation promises when all is well.
    pub(crate) fn into_failure(self) -> (ErrorCode, String) {
        match self {
            Outcome::Refused { code, message } => (code, message),
            Outcome::Rejected { rejected, .. } => (rejected.code, rejected.message),
            Outcome::Pending => (ErrorCode::REQUEST_TIMED_OUT, String::new()),
            Outcome::Controller(reply) => match reply.into_refused() {
                Some(refused) => (refused.code, refused.message),
                None => foreign(),
            },
            Outcome::Produced(_)
            | Outcome::Fetched(_)
            | Outcome::Changed
            | Outcome::Changes { .. }
            | Outcome::Listed(_)
            | Outcome::EpochEnd { .. }
            | Outcome::Deleted { .. }
            | Outcome::Producers(_)
            | Outcome::Group(_)
            | Outcome::Transaction(_)
            | Outcome::ShareState(_)
            | Outcome::Share(_)
            | Outcome::Unverified { .. }
            | Outcome::Quorum(_)
            | Outcome::QuorumView(_)
            | Outcome::Sizes(_)
            | Outcome::Checkpoint(_) => foreign(),
        }
    }

    /// As `into_failure`, as answers say it.
    pub(crate) fn into_answer(self) -> (ErrorCode, Option<Text>) {
        let (code, message) = self.into_failure();
        (code, (!message.is_empty()).then(|| Text::from(message)))
    }

    /// As `into_failure`, for an operation that was about several things: each of them has failed.
    pub(crate) fn refuse_all<K, T>(self, things: Vec<K>) -> Vec<(K, Result<T, Refused>)> {
        let (code, message) = self.into_failure();
        things.into_iter().map(|thing| (thing, Err(Refused::new(code, message.clone())))).collect()
    }
}

fn foreign() -> (ErrorCode, String) {
    debug_assert!(false, "the outcome belongs to another kind of operation");
    (ErrorCode::UNKNOWN_SERVER_ERROR, String::new())
}
