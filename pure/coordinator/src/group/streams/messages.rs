//! The commands and replies of streams groups, and their settings.

use super::task_offsets::{ReportedOffsets, TaskOffsets};
use super::tasks::Assignment;
use crate::generated::streams_group_member_metadata_value::Endpoint;
use crate::generated::{StreamsGroupMemberMetadataValue, StreamsGroupTopologyValue};
use crate::group::command::Failure;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Text, with_defaults};

pub use crate::group::modern::{JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH};

with_defaults! {
    /// The effective settings of one group.
    #[derive(Clone, Debug)]
    pub struct Config {
        pub session_timeout_ms: i32 = 45_000,
        pub heartbeat_interval_ms: i32 = 5_000,
        pub assignment_interval_ms: i32 = 1_000,
        pub initial_rebalance_delay_ms: i32 = 3_000,
        pub standby_replicas: usize = 0,
        pub rack_aware_tags: Vec<Text> = Vec::new(),
        pub task_offset_interval_ms: i32 = 60_000,
        pub acceptable_recovery_lag: i64 = 10_000,
        /// `group.streams.max.size`
        pub max_size: usize = usize::MAX,
    }
}

#[derive(Clone, Debug)]
pub enum Command {
    Heartbeat(Box<Heartbeat>),
    Describe(Text),
}

/// `None` means unchanged since the last heartbeat.
#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    pub group: Text,
    pub member: Text,
    pub member_epoch: i32,
    pub endpoints_epoch: i32,
    pub client_id: Text,
    pub client_host: Text,
    pub instance: Option<Text>,
    pub rack: Option<Text>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topology: Option<StreamsGroupTopologyValue>,
    /// The tasks that the member is running.
    pub owned: Option<Assignment>,
    pub task_offsets: Option<TaskOffsets>,
    pub task_end_offsets: Option<TaskOffsets>,
    pub process: Option<Text>,
    pub endpoint: Option<Endpoint>,
    pub client_tags: Option<BTreeMap<Text, Text>>,
    pub shutdown_application: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Heartbeat(Result<Box<HeartbeatReply>, Failure>),
    Describe(Result<Box<Described>, Failure>),
}

// The generated types in a reply have no floating-point fields.
impl Eq for Reply {}

impl Reply {
    /// The reply to send instead if the records could not be committed.
    pub(in crate::group) fn failed(self, error: ErrorCode) -> Reply {
        match self {
            Reply::Heartbeat(_) => Reply::Heartbeat(Err(error.into())),
            Reply::Describe(_) => Reply::Describe(Err(error.into())),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct HeartbeatReply {
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    pub task_offset_interval_ms: i32,
    /// `None` for a member that leaves.
    pub acceptable_recovery_lag: Option<i64>,
    pub statuses: Vec<Status>,
    /// `None` if the member already has it.
    pub assignment: Option<Assignment>,
    pub endpoints_epoch: i32,
    /// `None` if the member already has them.
    pub endpoints: Option<Vec<EndpointPartitions>>,
    /// The broker creates these on the member's behalf.
    pub topics_to_create: Vec<InternalTopic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub code: StatusCode,
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

/// A repartition or changelog topic that does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InternalTopic {
    pub name: Text,
    pub partitions: i32,
    /// -1 selects the cluster's default.
    pub replication_factor: i16,
    pub configs: Vec<(Text, Text)>,
}

/// Partitions by topic.
pub type Partitions = BTreeMap<Text, BTreeSet<i32>>;

/// The source partitions whose state can be queried at an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndpointPartitions {
    pub host: Text,
    pub port: u16,
    pub active: Partitions,
    pub standby: Partitions,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Described {
    pub state: &'static str,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    /// Sorted. Its internal topics have their partition counts once the group is ready.
    pub topology: Option<StreamsGroupTopologyValue>,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DescribedMember {
    pub id: Text,
    pub epoch: i32,
    pub metadata: StreamsGroupMemberMetadataValue,
    pub assignment: Assignment,
    pub target: Assignment,
    pub reported: ReportedOffsets,
}
