//! What consumer, share and streams groups have in common. Kafka calls them modern groups.
//!
//! Their durable state changes only in `Protocol::replay`: a command reads the group and produces records. A failed
//! append therefore needs no undo, apart from restarting timers.

use super::command::{CommitTopic, Failure};
use super::state::{Group, State};
use super::{Corrupt, Groups, Record, Step, Undo, consumer, records, share, streams};
use bytes::Bytes;
use std::any::Any;
use std::fmt::Debug;
use types::codec::Reader;
use types::limits::{GROUP_TEXT_BYTES_MAX, GROUPS_PER_PARTITION_MAX};
use types::{ErrorCode, PartitionIndex, Text};

/// The member epoch of a heartbeat that joins the group.
pub const JOIN_EPOCH: i32 = 0;
pub const LEAVE_EPOCH: i32 = -1;
/// A static member leaves, but keeps its assignment for a successor until its session ends.
pub const STATIC_LEAVE_EPOCH: i32 = -2;
/// The group epoch and assignment epoch of a group without records. It is above `JOIN_EPOCH`.
pub(super) const INITIAL_EPOCH: i32 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    /// As in ListGroups. For all but classic groups it is also the protocol type.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }
}

/// The membership and assignment of one modern group. Its offsets are in `state::Group`.
pub(super) trait Protocol: Any + Debug + Send {
    fn new(id: &Text) -> Self
    where
        Self: Sized;

    fn group_type(&self) -> GroupType;

    /// As in ListGroups.
    fn state(&self) -> &'static str;

    fn member_count(&self) -> usize;

    /// The offsets of a subscribed topic neither expire nor can be deleted.
    fn is_subscribed(&self, topic: &Text) -> bool;

    /// The topics that it may commit offsets in and subscribes to, possibly with repeats.
    fn subscribed_topics(&self) -> Vec<&Text> {
        Vec::new()
    }

    /// Applies a record. `key` is positioned after the record type, and `value` starts with its version.
    ///
    /// The first record with a value creates the group, and the tombstone of its metadata record removes it without a
    /// call. After compaction, any record may be the first and any tombstone may be an orphan.
    fn replay(&mut self, record_type: i16, key: &mut Reader, value: Option<&Bytes>) -> Result<(), Corrupt>;

    /// A tombstone for each of the group's records, that of its metadata record last.
    fn tombstones(&self, into: &mut Vec<Record>);

    /// Starts the timers of all members, after loading and after a failed append. Produces no records.
    fn start_timers(&self, step: &mut Step);

    /// `None` for an unknown member, and in a share group, which has no offsets.
    fn committer(&self, _member: &Text) -> Option<Committer> {
        None
    }

    /// The epoch in which the member received the partition, if it has not revoked it since.
    fn assigned_in(&self, _member: &Text, _topic: &CommitTopic, _partition: PartitionIndex) -> Option<i32> {
        None
    }
}

/// A member that may commit and fetch offsets.
pub(super) struct Committer {
    pub epoch: i32,
    pub is_classic: bool,
}

/// A record type of a modern group.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordType {
    pub number: i16,
    pub group_type: GroupType,
    /// The record whose tombstone deletes the group.
    pub is_metadata: bool,
    pub new_group: fn(&Text) -> Box<dyn Protocol>,
}

impl RecordType {
    pub fn of(number: i16) -> Option<RecordType> {
        fn of<T: Protocol>(number: i16, group_type: GroupType, metadata: i16) -> RecordType {
            RecordType { number, group_type, is_metadata: number == metadata, new_group: |id| Box::new(T::new(id)) }
        }
        match number {
            3..=8 | 16 => Some(of::<consumer::Group>(number, GroupType::Consumer, 3)),
            10..=15 => Some(of::<share::Group>(number, GroupType::Share, 11)),
            17 | 19..=23 => Some(of::<streams::Group>(number, GroupType::Streams, 17)),
            _ => None,
        }
    }
}

impl Group {
    pub fn group_type(&self) -> GroupType {
        self.modern.as_ref().map_or(GroupType::Classic, |modern| modern.group_type())
    }

    pub fn state_name(&self) -> &'static str {
        self.modern.as_ref().map_or(self.state().name(), |modern| modern.state())
    }

    pub fn member_count(&self) -> usize {
        self.modern.as_ref().map_or(self.members().len(), |modern| modern.member_count())
    }

    pub fn is_empty(&self) -> bool {
        self.modern.as_ref().map_or(self.state() == State::Empty, |modern| modern.member_count() == 0)
    }

    /// Tombstones for everything but the offsets.
    pub fn tombstones(&self, into: &mut Vec<Record>) {
        match &self.modern {
            Some(modern) => modern.tombstones(into),
            None => into.push(records::group_tombstone(&self.id)),
        }
    }

    pub fn as_modern<T: Protocol>(&self) -> Option<&T> {
        (self.modern.as_deref()? as &dyn Any).downcast_ref()
    }

    pub fn as_modern_mut<T: Protocol>(&mut self) -> Option<&mut T> {
        (self.modern.as_deref_mut()? as &mut dyn Any).downcast_mut()
    }
}

/// Runs `decide` on the group of type `T`. If it fails, its records are discarded.
///
/// With `create`, a missing group is passed as a temporary empty one, which its records then create. Consumer and
/// streams groups also replace an empty classic group, whose offsets they keep.
pub(super) fn with_group<T: Protocol, R>(
    groups: &mut Groups,
    step: &mut Step,
    id: &Text,
    create: bool,
    decide: impl FnOnce(&mut T, &mut Step) -> Result<R, Failure>,
) -> Result<R, Failure> {
    let before = step.out.records.len();
    let result = match groups.get_mut(id).and_then(Group::as_modern_mut) {
        Some(group) => decide(group, step),
        None => {
            let mut group = T::new(&id.detached());
            prepare_creation(groups, step, id, group.group_type(), create).and_then(|()| decide(&mut group, step))
        }
    };
    if result.is_err() {
        step.out.records.truncate(before);
    } else if step.out.records.len() > before {
        step.out.undo.push(Undo::Timers(id.clone()));
    }
    result
}

fn prepare_creation(
    groups: &Groups,
    step: &mut Step,
    id: &Text,
    group_type: GroupType,
    create: bool,
) -> Result<(), Failure> {
    let name = group_type.name();
    let not_found = |message| Err(Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, message));
    match groups.get(id) {
        None if !create => not_found(format!("{}{} group {id} not found.", name[..1].to_uppercase(), &name[1..])),
        None if id.len() > GROUP_TEXT_BYTES_MAX => {
            Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("GroupId exceeds {GROUP_TEXT_BYTES_MAX} bytes.")))
        }
        None if groups.len() >= GROUPS_PER_PARTITION_MAX => {
            let message = format!("The coordinator has reached its limit of {GROUPS_PER_PARTITION_MAX} groups.");
            Err(Failure::new(ErrorCode::GROUP_MAX_SIZE_REACHED, message))
        }
        None => Ok(()),
        Some(group) if create && group_type != GroupType::Share && group.modern.is_none() && group.is_empty() => {
            group.tombstones(&mut step.out.records);
            Ok(())
        }
        Some(_) => not_found(format!("Group {id} is not a {name} group.")),
    }
}

pub(super) fn unknown_member(group: &Text, member: &Text) -> Failure {
    Failure::new(ErrorCode::UNKNOWN_MEMBER_ID, format!("Member {member} is not a member of group {group}."))
}

/// The group of type `T`, or the error that the describe APIs return.
pub(super) fn find<'a, T: Protocol>(groups: &'a Groups, id: &Text) -> Result<&'a T, Failure> {
    let not_found = |message| Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, message);
    let group = groups.get(id).ok_or_else(|| not_found(format!("Group {id} not found.")))?;
    group.as_modern().ok_or_else(|| not_found(format!("Group {id} is not a {} group.", T::new(id).group_type().name())))
}
