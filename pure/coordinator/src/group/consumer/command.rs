//! The commands and replies of ConsumerGroupHeartbeat and ConsumerGroupDescribe.

use crate::group::command::Failure;
use crate::group::modern::{JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH};
use std::fmt;
use std::sync::Arc;
use types::{ErrorCode, Text, Uuid};

#[derive(Clone, Debug)]
pub enum Command {
    Heartbeat(Box<Heartbeat>),
    Describe(Text),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Heartbeat(Result<HeartbeatReply, Failure>),
    Describe(Result<Described, Failure>),
}

impl Reply {
    /// The reply to send instead if the records could not be committed.
    pub(in crate::group) fn failed(self, error: ErrorCode) -> Reply {
        match self {
            Reply::Heartbeat(_) => Reply::Heartbeat(Err(error.into())),
            Reply::Describe(_) => Reply::Describe(Err(error.into())),
        }
    }
}

/// `None` means unchanged since the last heartbeat.
#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    pub group: Text,
    /// In version 0 a new member leaves it empty and receives one.
    pub member: Text,
    pub epoch: i32,
    pub instance: Option<Text>,
    pub rack: Option<Text>,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<Vec<Text>>,
    pub pattern: Option<Text>,
    pub assignor: Option<Text>,
    pub owned: Option<Vec<TopicPartitions>>,
    pub client_id: Text,
    pub client_host: Text,
    /// The topics that the client may describe, to which patterns are restricted.
    pub visible: TopicFilter,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPartitions {
    pub topic: Uuid,
    pub partitions: Vec<i32>,
}

type Predicate = dyn Fn(&str) -> bool + Send + Sync;

/// A predicate on topic names. The default accepts all.
#[derive(Clone, Default)]
pub struct TopicFilter(Option<Arc<Predicate>>);

impl TopicFilter {
    pub fn new(accepts: impl Fn(&str) -> bool + Send + Sync + 'static) -> TopicFilter {
        TopicFilter(Some(Arc::new(accepts)))
    }

    pub(super) fn accepts(&self, topic: &str) -> bool {
        self.0.as_ref().is_none_or(|accepts| accepts(topic))
    }
}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "authorized topics" } else { "all topics" })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    pub member: Text,
    pub epoch: i32,
    pub interval_ms: i32,
    /// `None` if unchanged.
    pub assignment: Option<Vec<TopicPartitions>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    pub state: &'static str,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    pub member: Text,
    pub instance: Option<Text>,
    pub rack: Option<Text>,
    pub epoch: i32,
    pub client_id: Text,
    pub client_host: Text,
    pub topics: Vec<Text>,
    pub pattern: Text,
    /// Includes the partitions that it has yet to revoke.
    pub assignment: Vec<DescribedTopic>,
    pub target: Vec<DescribedTopic>,
    pub is_classic: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedTopic {
    pub id: Uuid,
    pub name: Text,
    pub partitions: Vec<i32>,
}

impl Heartbeat {
    /// The checks that need no group. From version 1 the client must choose its member id.
    pub fn validate(&self, requires_member_id: bool, assignors: &[&str]) -> Result<(), Failure> {
        if let Some(message) = self.invalid_field(requires_member_id) {
            return Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
        }
        match self.assignor.as_deref().filter(|name| !assignors.contains(name)) {
            Some(name) => {
                let (name, supported) = (shortened(name), assignors.join(", "));
                let message = format!("ServerAssignor {name} is not supported. Supported assignors: {supported}.");
                Err(Failure::new(ErrorCode::UNSUPPORTED_ASSIGNOR, message))
            }
            None => Ok(()),
        }
    }

    fn invalid_field(&self, requires_member_id: bool) -> Option<&'static str> {
        let is_blank = |text: &Text| text.bytes().all(|byte| byte <= b' ');
        let needs_member_id = requires_member_id || self.epoch > JOIN_EPOCH || self.epoch == LEAVE_EPOCH;
        let joins = self.epoch == JOIN_EPOCH;
        let checks = [
            (needs_member_id && is_blank(&self.member), "MemberId can't be empty."),
            (is_blank(&self.group), "GroupId can't be empty."),
            (self.instance.as_ref().is_some_and(is_blank), "InstanceId can't be empty."),
            (self.rack.as_ref().is_some_and(is_blank), "RackId can't be empty."),
            (joins && self.rebalance_timeout_ms.is_none(), "RebalanceTimeoutMs must be provided in first request."),
            (
                joins && self.owned.as_ref().is_none_or(|owned| !owned.is_empty()),
                "TopicPartitions must be empty when (re-)joining.",
            ),
            (
                joins && self.topics.is_none() && self.pattern.is_none(),
                "A join needs SubscribedTopicNames or SubscribedTopicRegex.",
            ),
            (self.epoch == STATIC_LEAVE_EPOCH && self.instance.is_none(), "InstanceId can't be null."),
            (self.epoch < STATIC_LEAVE_EPOCH, "MemberEpoch is invalid."),
        ];
        checks.into_iter().find(|(is_invalid, _)| *is_invalid).map(|(_, message)| message)
    }
}

/// Keeps an error message within the length of a protocol string.
fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(1_000)]
}
