//! The operations that a shard performs, and their outcomes.

use crate::interface::repair::{ScrubRequest, ScrubState};
use crate::interface::rpc::Attempt;
use crate::interface::{ConnId, share, share_state};
use crate::log_dir::CheckpointRow;
use coordinator::machine::Producer;
use coordinator::{group, transaction};
use log::repair::{Salvaged, Wanted};
use metadata::controller::{self, LastStop};
use metadata::{Broker, Refused};
use record::Rejected;
use replica::{Appended, Isolation, IsrProposal, ListedOffset, OffsetSpec, Read, Slice};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use types::fair_share::Application;
use types::{ErrorCode, Instant, LeaderEpoch, Offset, PartitionIndex, ProducerId, ShardId, Text, TopicPartition};

/// Identifies a shard's call: a set of operations that may run on several shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// The destination of an operation's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyTo {
    pub shard: ShardId,
    pub call: CallId,
    pub index: u32,
}

/// When a follower last fetched in a session. The shards of its partitions share it, so that a fetch need not visit them.
#[derive(Clone, Debug, Default)]
pub struct FollowerActivity(Arc<AtomicU64>);

impl FollowerActivity {
    pub(crate) fn note(&self, now: Instant) {
        self.0.store(now.0, Relaxed);
    }

    pub(crate) fn last(&self) -> Instant {
        Instant(self.0.load(Relaxed))
    }
}

/// The size of one replica in one log directory.
#[derive(Clone, Debug)]
pub struct ReplicaSize {
    pub topic: Text,
    pub partition: PartitionIndex,
    /// The index of its log directory.
    pub directory: usize,
    pub size_bytes: u64,
    /// The records that it is behind the high watermark or, for a future replica, behind the current one.
    pub lag: i64,
    /// It will replace the replica in another directory.
    pub is_future: bool,
}

#[derive(Debug)]
pub enum ShardOp {
    /// A command for a coordinator whose memory is scarce, with the principal that its new state is counted against.
    Rationed {
        principal: Text,
        op: Box<ShardOp>,
    },
    Partition {
        partition: TopicPartition,
        op: PartitionOp,
    },
    /// For the coordinator of this partition of `__consumer_offsets`.
    Group {
        partition: PartitionIndex,
        command: Box<group::Command>,
        /// The id of a transaction verification that succeeded.
        verified: Option<u64>,
    },
    /// The log start offsets of distinct partitions that another node leads.
    LogStarts {
        leader: types::NodeId,
        partitions: Vec<TopicPartition>,
    },
    /// Which of the groups that another node coordinates are share groups with Kafka's defaults.
    GroupDefaults {
        coordinator: types::NodeId,
        groups: Vec<Text>,
    },
    /// For the coordinator of this partition of `__transaction_state`.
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
    /// Describes the metadata quorum.
    DescribeQuorum,
    /// Collects the checkpoint entries of a shard's partitions.
    Checkpoint {
        shard: ShardId,
    },
    /// Waits until the log directories have durably stored every change that preceded it.
    AwaitCheckpoint,
    /// As `AwaitCheckpoint`, for a change that clients can cause at any rate. It may wait for the pace of checkpoints.
    AwaitPacedCheckpoint,
    /// How far a shard's leaders have uploaded. With `flushes`, they upload what is pending at once.
    Uploads {
        shard: ShardId,
        flushes: bool,
    },
    /// The sizes of all partitions of a shard.
    Sizes {
        shard: ShardId,
    },
    /// Samples a shard's replicas for the balancer. The first data shard adds the log directories.
    Load {
        shard: ShardId,
    },
    /// The health issues of a shard.
    Health {
        shard: ShardId,
    },
    /// What the clients of a shard have used.
    Usage {
        shard: ShardId,
        window: super::usage::Window,
    },
    /// A node's part of a bug report.
    Diagnose {
        node: types::NodeId,
    },
    /// For this broker's mirror worker, which the shell runs.
    QueryMirror {
        query: bytes::Bytes,
        may_alter: bool,
    },
    /// What a stop would interrupt on a shard, as health issues.
    Unfinished {
        shard: ShardId,
    },
    /// Describes the balancer's plan.
    DescribePlan,
    /// Completes after the changes that a shard has already sent. A follower's session also lets the shard watch its activity.
    PollSession {
        shard: ShardId,
        follower_session: Option<(i32, FollowerActivity)>,
    },
    /// Waits until a partition of this shard's fetch session changes.
    AwaitChange {
        session: i32,
    },
    /// Fails at once. Keeps the outcomes of a request in the order of its parts.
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
    /// ISR changes that this broker's leaders propose.
    AlterPartition(Vec<(TopicPartition, IsrProposal)>),
    /// Creates these topics automatically, on first use.
    AutoCreate(Vec<Text>),
    /// Creates topics with the broker's own permissions, on whichever node is the active controller.
    CreateInternal(Vec<controller::NewTopic>),
    ReportUploads(super::backup::UploadReport),
    ReportLoad(super::balancer::LoadReport),
    ReportCondition(super::condition::ConditionReport),
    AlterMaintenance(super::condition::MaintenanceRequest),
    /// Describes the metadata quorum, on whichever node leads it.
    DescribeQuorum,
}

/// A deletion must still free disk space while uploads are behind.
pub(crate) const UPLOAD_WAIT_MAX_MS: u64 = 15_000;

/// When to acknowledge a produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledge {
    /// True for acks=all: when the records are committed. Otherwise acks=1: when the leader has appended them, and
    /// synced them if `flush.messages=1`.
    pub all: bool,
    pub by: Instant,
    /// The size of the whole request, which stays in memory until the response. None for the broker's own writes.
    pub request_bytes: Option<usize>,
    /// Set only while the memory for producer ids is scarce.
    pub(crate) application: Application,
}

impl Acknowledge {
    /// For the broker's own writes.
    pub(crate) fn committed(by: Instant) -> Acknowledge {
        Acknowledge { all: true, by, request_bytes: None, application: Application::default() }
    }
}

/// A fetch session, and the shard that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionId {
    pub shard: ShardId,
    pub id: i32,
}

/// A partition has changed since a fetch session read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionChange {
    pub session: i32,
    pub partition: TopicPartition,
    /// Otherwise the next response includes it.
    pub wakes: bool,
}

/// The transaction verification state of a produced batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The batch is not transactional, or needs no verification.
    None,
    /// The coordinator must verify the transaction unless it is open here. Earlier batches of this connection go first.
    Unverified(ConnId),
    /// The coordinator confirmed the transaction, in the verification with this id.
    Verified(u64),
}

/// The end of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: Producer,
    pub commit: bool,
    pub coordinator_epoch: LeaderEpoch,
    /// The producer's epoch was bumped after the transaction, so the marker must not end a transaction of its own
    /// epoch.
    pub bumped_epoch: bool,
    /// The timestamp that the transaction's markers share, so that a restore keeps all or none. Without it, each leader uses
    /// its clock.
    pub decided_at: Option<types::Timestamp>,
    /// The partition refuses the marker if it has had a later attempt of the same sender for this producer.
    pub(crate) attempt: Option<Attempt>,
    /// The partition refuses the marker in a later leader epoch, because another leader may have had its retry.
    pub(crate) leader_epoch: Option<LeaderEpoch>,
}

/// Batches from a mirror link, which must begin at the log end offset. Without any, the outcome describes the log.
#[derive(Clone, Debug)]
pub struct MirrorAppend {
    pub leader_epoch: LeaderEpoch,
    /// The batches abort the transactions that were open when the copy ended.
    pub is_closing: bool,
    pub records: bytes::Bytes,
    /// When they arrived at the source.
    pub arrivals: Vec<log::Arrival>,
    pub acknowledge: Acknowledge,
}

#[derive(Clone, Debug)]
pub struct MirroredLog {
    pub offsets: std::ops::Range<Offset>,
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
    /// Those of copied producers.
    pub open_transactions: Vec<(ProducerId, types::ProducerEpoch)>,
}

#[derive(Debug)]
pub enum PartitionOp {
    Produce {
        records: bytes::Bytes,
        /// The acknowledgement to wait for, with acks=1 or all.
        acknowledge: Option<Acknowledge>,
        claim: Claim,
    },
    /// Transaction verification failed: rejects the producer's records with this error.
    Deny {
        producer: ProducerId,
        code: ErrorCode,
        message: String,
    },
    /// Appends a transaction marker, and waits until `by` for it to commit.
    Mark {
        marker: Marker,
        by: Instant,
    },
    Mirror(Box<MirrorAppend>),
    /// Finds the records. Those that are not recent writes in the page cache need `Warm` before they are sent.
    Fetch(Read),
    /// Loads ranges that a fetch has found into the page cache.
    Warm(Vec<log::FileRange>),
    /// Also subscribes the caller's fetch session to the next change.
    FetchInSession {
        read: Read,
        session: i32,
    },
    /// The caller's fetch session has ended, or no longer has the partition.
    Unsubscribe {
        session: i32,
    },
    ListSegmentOffsets {
        spec: OffsetSpec,
        isolation: Isolation,
        count_max: usize,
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
        /// It waits until then for the records to be uploaded, so that the deletion can be undone.
        upload_until: Instant,
    },
    /// Uploads the records below `end` at once, by default all, and lists that offset when the bucket has them.
    Upload {
        end: Option<Offset>,
        until: Instant,
    },
    /// Waits until the logs of the in-sync replicas start at `offset` or later.
    AwaitLogStart {
        offset: Offset,
        until: types::Instant,
    },
    Producers,
    /// Moves this broker's replica to another log directory.
    MoveTo {
        directory: usize,
    },
    /// Bytes that were read for a throttled follower did not fit in the response.
    Unsent {
        bytes: u64,
    },
    /// A follower removed the partition from its fetch session.
    Forgotten {
        session: i32,
    },
    Scrub(ScrubRequest),
    /// Reads intact batches for another replica's repair, even if this one is offline.
    Salvage(Wanted),
}

impl PartitionOp {
    /// Consumers may read from a follower (KIP-392), and admin requests may address any replica.
    pub(crate) fn is_allowed_on_follower(&self) -> bool {
        match self {
            PartitionOp::Fetch(read) | PartitionOp::FetchInSession { read, .. } => !read.leader_only,
            PartitionOp::Producers
            | PartitionOp::Warm(_)
            | PartitionOp::Unsent { .. }
            | PartitionOp::Forgotten { .. }
            | PartitionOp::Unsubscribe { .. }
            | PartitionOp::Scrub(_)
            | PartitionOp::Salvage(_)
            | PartitionOp::MoveTo { .. } => true,
            PartitionOp::Produce { .. }
            | PartitionOp::Mirror(_)
            | PartitionOp::Deny { .. }
            | PartitionOp::Mark { .. }
            | PartitionOp::ListOffset { .. }
            | PartitionOp::ListSegmentOffsets { .. }
            | PartitionOp::EpochEnd { .. }
            | PartitionOp::AwaitLogStart { .. }
            | PartitionOp::Upload { .. }
            | PartitionOp::DeleteRecords { .. } => false,
        }
    }
}

pub enum Outcome {
    /// Not completed yet, or not waited for.
    Pending,
    Refused {
        code: ErrorCode,
        message: String,
    },
    Produced(Appended),
    /// A marker was not appended, because its retry reached the partition first.
    Overtaken,
    /// Nothing was appended: the producer's transaction must first be verified with its coordinator.
    Unverified {
        question: u64,
        producer: Producer,
        records: bytes::Bytes,
    },
    Rejected {
        rejected: Rejected,
        /// Set for the errors whose response includes it: an unknown producer may be one whose records were all
        /// deleted.
        log_start_offset: Option<Offset>,
    },
    Fetched(Slice),
    /// What may be sent of the ranges of `PartitionOp::Warm`.
    Warmed(Vec<log::FileRange>),
    Changed,
    Listed(ListedOffset),
    /// Omits the partitions that failed.
    LogStarts(Vec<(TopicPartition, Offset)>),
    /// The groups with Kafka's defaults.
    GroupDefaults(Vec<Text>),
    SegmentOffsets(Vec<Offset>),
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
    ShareState(Box<coordinator::share_state::Reply>),
    /// In the order of the requested partitions.
    EndOffsets(Vec<Result<Offset, ErrorCode>>),
    Share(Box<share::Reply>),
    Controller(controller::Reply),
    Quorum(Box<quorum::Response>),
    /// `None` if this node does not lead the quorum.
    QuorumView(Option<Box<quorum::Description>>),
    Sizes(Vec<ReplicaSize>),
    Checkpoint(Vec<CheckpointRow>),
    Uploads(super::backup::ShardUploads),
    Scrub(ScrubState),
    Salvaged(Box<Salvaged>),
    Load(Vec<metadata::balancer::DirectoryLoad>, Vec<super::balancer::ReplicaSample>),
    Health(Vec<super::metrics::HealthIssue>),
    Plan(Box<super::balancer::PlanView>),
    Usage(super::usage::ShardUsage),
    Diagnosed(Box<wire::DescribeDiagnosticsResponse>),
    Mirrored(Box<MirroredLog>),
    MirrorReport(bytes::Bytes),
}

impl ShardOp {
    /// An operation on a partition, or the error with which resolving the partition failed.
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

    /// The error of an outcome that is not its operation's success.
    pub(crate) fn into_failure(self) -> (ErrorCode, String) {
        match self {
            Outcome::Refused { code, message } => (code, message),
            Outcome::Rejected { rejected, .. } => (rejected.code, rejected.message),
            Outcome::Pending | Outcome::Overtaken => (ErrorCode::REQUEST_TIMED_OUT, String::new()),
            Outcome::Controller(reply) => match reply.into_refused() {
                Some(refused) => (refused.code, refused.message),
                None => foreign(),
            },
            Outcome::Produced(_)
            | Outcome::Fetched(_)
            | Outcome::Warmed(_)
            | Outcome::Changed
            | Outcome::Listed(_)
            | Outcome::LogStarts(_)
            | Outcome::GroupDefaults(_)
            | Outcome::SegmentOffsets(_)
            | Outcome::EpochEnd { .. }
            | Outcome::Deleted { .. }
            | Outcome::Producers(_)
            | Outcome::Group(_)
            | Outcome::Transaction(_)
            | Outcome::ShareState(_)
            | Outcome::EndOffsets(_)
            | Outcome::Share(_)
            | Outcome::Unverified { .. }
            | Outcome::Quorum(_)
            | Outcome::QuorumView(_)
            | Outcome::Sizes(_)
            | Outcome::Scrub(_)
            | Outcome::Salvaged(_)
            | Outcome::Uploads(_)
            | Outcome::Load(..)
            | Outcome::Health(_)
            | Outcome::Plan(_)
            | Outcome::Usage(_)
            | Outcome::Diagnosed(_)
            | Outcome::Mirrored(_)
            | Outcome::MirrorReport(_)
            | Outcome::Checkpoint(_) => foreign(),
        }
    }

    /// As `into_failure`, with the nullable message of a response.
    pub(crate) fn into_response_error(self) -> (ErrorCode, Option<Text>) {
        let (code, message) = self.into_failure();
        (code, (!message.is_empty()).then(|| Text::from(message)))
    }

    /// The error code of an operation whose success is `Changed`.
    pub(crate) fn into_error_code(self) -> ErrorCode {
        if matches!(self, Outcome::Changed) { ErrorCode::NONE } else { self.into_failure().0 }
    }

    /// As `into_failure`, as one value.
    pub(crate) fn into_refused(self) -> Refused {
        let (code, message) = self.into_failure();
        Refused::new(code, message)
    }

    /// As `into_failure`, for an operation on several items: fails each of them.
    pub(crate) fn refuse_all<K, T>(self, items: Vec<K>) -> Vec<(K, Result<T, Refused>)> {
        let refused = self.into_refused();
        items.into_iter().map(|item| (item, Err(refused.clone()))).collect()
    }
}

fn foreign() -> (ErrorCode, String) {
    debug_assert!(false, "the outcome belongs to another kind of operation");
    (ErrorCode::UNKNOWN_SERVER_ERROR, String::new())
}
