//! The group coordinator's commands and replies, independent of API versions.
//!
//! The broker's `api` modules translate version differences into named flags or empty values.

use super::{consumer, share, streams};
use crate::machine::{Producer, as_coordinator_error};
use bytes::Bytes;
use types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, Text, Uuid};

/// A group's generation id; each has one assignment. -1 if a request has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub i32);

impl Generation {
    pub const NONE: Generation = Generation(-1);
}

#[derive(Clone, Debug)]
pub enum Command {
    Join(Join),
    Sync(Sync),
    Heartbeat(Heartbeat),
    Leave(Leave),
    OffsetCommit(OffsetCommit),
    OffsetFetch(OffsetFetch),
    OffsetDelete(OffsetDelete),
    ListGroups(ListGroups),
    DescribeGroups(DescribeGroups),
    DeleteGroups(DeleteGroups),
    Consumer(consumer::Command),
    Share(share::Command),
    Streams(streams::Command),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Join(JoinReply),
    Sync(SyncReply),
    Heartbeat(ErrorCode),
    Leave(LeaveReply),
    OffsetCommit(OffsetCommitReply),
    OffsetFetch(OffsetFetchReply),
    OffsetDelete(OffsetDeleteReply),
    ListGroups(Vec<Listed>),
    DescribeGroups(Vec<Described>),
    DeleteGroups(Vec<(Text, ErrorCode)>),
    Consumer(consumer::Reply),
    Share(share::Reply),
    Streams(streams::Reply),
}

/// An error code with the message for the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl Failure {
    #[must_use]
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure { code, message: Some(message.into()) }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Failure {
        Failure { code, message: None }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Join {
    pub group: Text,
    /// Empty if the member has no id yet.
    pub member: Text,
    pub instance: Option<Text>,
    pub client_id: Text,
    pub client_host: Text,
    pub session_timeout_ms: i32,
    /// Version 0 lacks it and uses the session timeout.
    pub rebalance_timeout_ms: i32,
    pub protocol_type: Text,
    /// In the order of the member's preference.
    pub protocols: Vec<(Text, Bytes)>,
    /// Why the member joins, for logging (KIP-800).
    pub reason: Option<Text>,
    /// From version 4, a new member first receives an id and then joins with it (KIP-394).
    pub requires_known_member: bool,
    /// From version 9, a returning static leader may be told to skip the assignment (KIP-814).
    pub can_skip_assignment: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinReply {
    pub error: ErrorCode,
    pub generation: Generation,
    pub protocol_type: Option<Text>,
    /// Before version 7, `None` is sent as the empty string.
    pub protocol: Option<Text>,
    pub leader: Text,
    pub skip_assignment: bool,
    pub member: Text,
    /// All members for the leader, empty for the others.
    pub members: Vec<JoinedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedMember {
    pub member: Text,
    pub instance: Option<Text>,
    pub metadata: Bytes,
}

impl JoinReply {
    #[must_use]
    pub fn refused(member: Text, error: ErrorCode) -> JoinReply {
        JoinReply { error, generation: Generation::NONE, member, ..JoinReply::default() }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Sync {
    pub group: Text,
    pub generation: Generation,
    pub member: Text,
    pub instance: Option<Text>,
    /// Checked against the group's, if the request version has them.
    pub protocol_type: Option<Text>,
    pub protocol: Option<Text>,
    pub assignments: Vec<(Text, Bytes)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncReply {
    pub error: ErrorCode,
    pub protocol_type: Option<Text>,
    pub protocol: Option<Text>,
    pub assignment: Bytes,
}

impl SyncReply {
    #[must_use]
    pub fn refused(error: ErrorCode) -> SyncReply {
        SyncReply { error, protocol_type: None, protocol: None, assignment: Bytes::new() }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Heartbeat {
    pub group: Text,
    pub generation: Generation,
    pub member: Text,
    pub instance: Option<Text>,
}

#[derive(Clone, Debug, Default)]
pub struct Leave {
    pub group: Text,
    /// Exactly one before version 3.
    pub members: Vec<LeavingMember>,
}

#[derive(Clone, Debug, Default)]
pub struct LeavingMember {
    /// Empty if an administrator removes a static member by its instance id.
    pub member: Text,
    pub instance: Option<Text>,
    pub reason: Option<Text>,
}

/// Before version 3, the only member's error is the top-level error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveReply {
    pub error: ErrorCode,
    pub members: Vec<LeftMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftMember {
    pub member: Text,
    pub instance: Option<Text>,
    pub error: ErrorCode,
}

#[derive(Clone, Debug, Default)]
pub struct OffsetCommit {
    pub group: Text,
    pub generation: Generation,
    pub member: Text,
    pub instance: Option<Text>,
    /// Versions 2 to 4 may specify their own retention time.
    pub retention_ms: Option<i64>,
    /// From version 9, a commit with a generation to an unknown group fails with GROUP_ID_NOT_FOUND instead of
    /// ILLEGAL_GENERATION. Members of consumer and streams groups must use at least this version. In a transaction it is
    /// TxnOffsetCommit 6, which is also the first with STALE_MEMBER_EPOCH.
    pub knows_group_id_not_found: bool,
    /// The producer of a transactional commit. The offsets take effect when its transaction commits.
    pub transaction: Option<Producer>,
    /// Only partitions that exist and that the client may read; the broker reports errors for the others.
    pub topics: Vec<CommitTopic>,
}

#[derive(Clone, Debug, Default)]
pub struct CommitTopic {
    pub name: Text,
    /// Zero if unknown.
    pub id: Uuid,
    pub partitions: Vec<CommitPartition>,
}

#[derive(Clone, Debug, Default)]
pub struct CommitPartition {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// Null on the wire becomes the empty string.
    pub metadata: Text,
    /// The time from which retention counts, if it is not now.
    pub committed_at: Option<types::Timestamp>,
}

/// In the order of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitReply {
    pub topics: Vec<TopicErrors>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicErrors {
    pub name: Text,
    pub id: Uuid,
    pub partitions: Vec<(PartitionIndex, ErrorCode)>,
}

/// One group's part of a request.
#[derive(Clone, Debug, Default)]
pub struct OffsetFetch {
    pub group: Text,
    /// Version 9: the member id and member epoch, unless both are unset.
    pub member: Option<(Text, i32)>,
    /// An offset with a pending transactional commit fails with UNSTABLE_OFFSET_COMMIT.
    pub requires_stable: bool,
    /// `None` selects all of the group's topics.
    pub topics: Option<Vec<FetchTopic>>,
}

#[derive(Clone, Debug, Default)]
pub struct FetchTopic {
    pub name: Text,
    /// Zero if unknown. Otherwise, offsets committed for another topic of this name are ignored.
    pub id: Uuid,
    pub partitions: Vec<PartitionIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetFetchReply {
    pub error: ErrorCode,
    pub topics: Vec<FetchedTopic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedTopic {
    pub name: Text,
    /// The requested id, or the committed one if all topics were requested. Zero if unknown.
    pub id: Uuid,
    pub partitions: Vec<FetchedPartition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedPartition {
    pub partition: PartitionIndex,
    /// -1 if none is committed.
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: Text,
    pub error: ErrorCode,
    /// Nothing is committed, but the partition is newer than the group's use of the topic, if it exists. `offset` is then 0,
    /// and stands for the log start offset.
    pub is_added: bool,
}

#[derive(Clone, Debug, Default)]
pub struct OffsetDelete {
    pub group: Text,
    pub topics: Vec<(Text, Vec<PartitionIndex>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetDeleteReply {
    pub error: ErrorCode,
    pub topics: Vec<(Text, Vec<(PartitionIndex, ErrorCode)>)>,
}

/// An empty filter matches all groups. Matching ignores case.
#[derive(Clone, Debug, Default)]
pub struct ListGroups {
    pub states: Vec<Text>,
    pub types: Vec<Text>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub group: Text,
    pub protocol_type: Text,
    pub state: &'static str,
    pub group_type: &'static str,
}

#[derive(Clone, Debug, Default)]
pub struct DescribeGroups {
    pub groups: Vec<Text>,
    /// From version 6, an unknown group is GROUP_ID_NOT_FOUND with a message, instead of a dead group without an error.
    pub knows_group_id_not_found: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    pub error: ErrorCode,
    pub message: Option<String>,
    pub group: Text,
    pub state: &'static str,
    pub protocol_type: Text,
    pub protocol: Text,
    pub members: Vec<DescribedMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    pub member: Text,
    pub instance: Option<Text>,
    pub client_id: Text,
    pub client_host: Text,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

#[derive(Clone, Debug, Default)]
pub struct DeleteGroups {
    pub groups: Vec<Text>,
}

impl Reply {
    /// Converts the reply to an error, because its records could not be stored.
    #[must_use]
    pub fn refused(self, append: ErrorCode) -> Reply {
        let error = as_coordinator_error(append);
        match self {
            Reply::Join(_) => Reply::Join(JoinReply::refused(Text::default(), error)),
            Reply::Sync(_) => Reply::Sync(SyncReply::refused(error)),
            Reply::Heartbeat(_) => Reply::Heartbeat(error),
            Reply::Leave(_) => Reply::Leave(LeaveReply { error, members: Vec::new() }),
            Reply::OffsetCommit(mut reply) => {
                let error = if error == ErrorCode::UNKNOWN_SERVER_ERROR {
                    ErrorCode::INVALID_COMMIT_OFFSET_SIZE
                } else {
                    error
                };
                let partitions = reply.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.filter(|partition| partition.1.is_ok()).for_each(|partition| partition.1 = error);
                Reply::OffsetCommit(reply)
            }
            Reply::OffsetFetch(_) => {
                // Java consumers before 3.9 do not retry COORDINATOR_NOT_AVAILABLE here.
                let is_unavailable = error == ErrorCode::COORDINATOR_NOT_AVAILABLE;
                let error = if is_unavailable { ErrorCode::NOT_COORDINATOR } else { error };
                Reply::OffsetFetch(OffsetFetchReply { error, topics: Vec::new() })
            }
            Reply::OffsetDelete(_) => Reply::OffsetDelete(OffsetDeleteReply { error, topics: Vec::new() }),
            Reply::DeleteGroups(mut groups) => {
                groups.iter_mut().filter(|group| group.1.is_ok()).for_each(|group| group.1 = error);
                Reply::DeleteGroups(groups)
            }
            Reply::Consumer(reply) => Reply::Consumer(reply.failed(error)),
            Reply::Share(reply) => Reply::Share(reply.failed(error)),
            Reply::Streams(reply) => Reply::Streams(reply.failed(error)),
            read @ (Reply::ListGroups(_) | Reply::DescribeGroups(_)) => read,
        }
    }
}
