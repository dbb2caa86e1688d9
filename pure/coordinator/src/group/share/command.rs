//! Requests about share groups, and their replies.

use crate::group::command::Failure;
use crate::group::consumer;
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Offset, Text, TopicId, TopicPartition};

pub type Partitions = BTreeSet<TopicPartition>;

#[derive(Clone, Debug)]
pub enum Command {
    Heartbeat(Heartbeat),
    Describe {
        group: Text,
    },
    /// Lists the partitions that have state.
    ListPartitions {
        group: Text,
    },
    /// Resets partitions to new start offsets, and creates the group if necessary.
    AlterOffsets {
        group: Text,
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    DeleteOffsets {
        group: Text,
        topics: BTreeSet<TopicId>,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    pub group: Text,
    pub member: Text,
    /// 0 joins and -1 leaves.
    pub member_epoch: i32,
    /// `None` if unchanged.
    pub rack: Option<Text>,
    /// `None` if unchanged.
    pub topics: Option<BTreeSet<Text>>,
    pub client_id: Text,
    pub client_host: Text,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Heartbeat(HeartbeatReply),
    Described(Described),
    Partitions(Partitions),
    /// The partitions that could not be reset.
    OffsetsAltered(BTreeMap<TopicPartition, Failure>),
    /// The topics whose state could not be deleted.
    OffsetsDeleted(BTreeMap<TopicId, Failure>),
    Failed(Failure),
}

impl Reply {
    /// The reply to send instead if the records could not be committed.
    pub(in crate::group) fn failed(self, error: ErrorCode) -> Reply {
        Reply::Failed(error.into())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// `None` if unchanged.
    pub assignment: Option<Partitions>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub state: &'static str,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: BTreeMap<Text, Member>,
    /// It was created with Vltava's defaults, not with Kafka's.
    pub has_safe_defaults: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub subscription: Subscription,
    pub epoch: i32,
    /// Still accepted, because a response can be lost.
    pub previous_epoch: i32,
    pub assignment: Partitions,
}

/// What a member has reported about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub rack: Option<Text>,
    pub client_id: Text,
    pub client_host: Text,
    pub topics: BTreeSet<Text>,
}

/// Groups partitions as messages and records list them.
#[must_use]
pub fn by_topic(partitions: &Partitions) -> Vec<(TopicId, Vec<i32>)> {
    consumer::by_topic(partitions).into_iter().map(|it| (it.topic, it.partitions)).collect()
}
