//! Reads and writes a group's position: its committed offsets, or the start offsets of a share group.

use crate::error::{OperationError, all_done};
use crate::session::{AdminSession, all};
use crate::text::{listed, name};
use std::collections::BTreeMap;
use vltava_client::{Error, ErrorCode, GroupType, ListedGroup, Offset, TopicPartition};

/// Groups whose offsets are requested concurrently.
const GROUPS_AT_ONCE: usize = 50;

/// A group's position in one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position {
    /// `None` for a share partition that has not been fetched from, or whose state cannot be read.
    pub offset: Option<Offset>,
    /// Reported only for share groups, which complete records out of order.
    pub lag: Option<i64>,
}

impl Position {
    /// The records that the group has yet to consume, in a partition with this log start offset and end offset. Deleted
    /// records do not count.
    pub fn remaining(&self, is_share: bool, start: Option<i64>, end: Option<i64>) -> Option<i64> {
        let lag = if is_share { self.lag? } else { end?.saturating_sub(self.offset?.0) };
        let retained = start.zip(end).map_or(i64::MAX, |(start, end)| end.saturating_sub(start));
        Some(lag.min(retained).max(0))
    }
}

pub type Positions = BTreeMap<TopicPartition, Position>;

/// A group, and where its position is stored.
#[derive(Clone, Copy, Debug)]
pub struct GroupOffsets<'a> {
    pub id: &'a str,
    pub is_share: bool,
}

impl<'a> GroupOffsets<'a> {
    pub fn new(id: &'a str, group_type: GroupType) -> GroupOffsets<'a> {
        GroupOffsets { id, is_share: group_type == GroupType::Share }
    }

    pub fn of_listed(group: &'a ListedGroup) -> GroupOffsets<'a> {
        GroupOffsets::new(&group.id, group.group_type().unwrap_or_default())
    }

    /// The positions in topics that still exist. Empty if the group does not.
    pub async fn read(self, session: &dyn AdminSession) -> Result<Positions, OperationError> {
        session.request(format!("fetching the offsets of group `{}`", self.id), self.fetch(session)).await
    }

    async fn fetch(self, session: &dyn AdminSession) -> Result<Positions, Error> {
        if !self.is_share {
            let committed = match session.client().committed_offsets(self.id).await {
                Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
                result => result?,
            };
            let position = |offset| Position { offset: Some(offset), lag: None };
            return Ok(committed.into_iter().map(|(partition, offset)| (partition, position(offset))).collect());
        }
        let (mut positions, mut failures) = (Positions::new(), Vec::new());
        for (partition, result) in session.client().share_offsets(self.id).await? {
            let share =
                result.inspect_err(|why| failures.push(format!("{} ({why})", name(&partition)))).unwrap_or_default();
            positions.insert(partition, Position { offset: share.start_offset, lag: share.lag });
        }
        if let Some(failures) = listed(failures) {
            session.warn(&format!("cannot read the state of group `{}` in {failures}", self.id));
        }
        Ok(positions)
    }

    /// `doing` names the operation in an error.
    pub async fn write(
        self,
        session: &dyn AdminSession,
        offsets: BTreeMap<TopicPartition, Offset>,
        doing: &str,
    ) -> Result<(), OperationError> {
        if !self.is_share {
            return session.request(doing, session.client().alter_offsets(self.id, offsets)).await;
        }
        all_done(doing, session.request(doing, session.client().alter_share_offsets(self.id, offsets)).await?).map(drop)
    }
}

/// The positions of each group; none for a group whose coordinator does not respond in time.
pub async fn positions_of(session: &dyn AdminSession, groups: &[ListedGroup]) -> Vec<Positions> {
    let mut positions = Vec::new();
    for chunk in groups.chunks(GROUPS_AT_ONCE) {
        let requests =
            chunk.iter().map(|group| session.with_short_timeout(GroupOffsets::of_listed(group).fetch(session)));
        positions.extend(all(requests).await.into_iter().map(Result::unwrap_or_default));
    }
    positions
}

/// The partitions that are assigned to the members of each group; none if its coordinator does not respond in time.
pub async fn assignments_of(session: &dyn AdminSession, groups: &[&ListedGroup]) -> Vec<Vec<TopicPartition>> {
    let assignment = async |group: &&ListedGroup| {
        if group.state.eq_ignore_ascii_case("empty") {
            return Vec::new();
        }
        let described = session.with_short_timeout(session.client().describe_group(group.id.as_str())).await;
        described.into_iter().flat_map(|group| group.members).flat_map(|member| member.assignment).collect()
    };
    let mut assignments = Vec::new();
    for chunk in groups.chunks(GROUPS_AT_ONCE) {
        assignments.extend(all(chunk.iter().map(&assignment)).await);
    }
    assignments
}
