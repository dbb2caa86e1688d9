//! Read-only views of groups, for metrics.

use super::state::Group;
use super::{Coordinator, GroupType};
use types::{Offset, PartitionIndex, Text};

/// One group at one moment.
#[derive(Clone, Copy)]
pub struct GroupView<'a> {
    coordinator: &'a Coordinator,
    group: &'a Group,
}

impl<'a> GroupView<'a> {
    #[must_use]
    pub fn id(&self) -> &'a Text {
        &self.group.id
    }

    #[must_use]
    pub fn group_type(&self) -> GroupType {
        self.group.group_type()
    }

    #[must_use]
    pub fn state(&self) -> &'static str {
        self.group.state_name()
    }

    #[must_use]
    pub fn members(&self) -> usize {
        self.group.member_count()
    }

    /// The committed offsets, followed by 0 for each added partition that has none.
    pub fn committed(&self) -> impl Iterator<Item = (&'a Text, PartitionIndex, Offset)> {
        let GroupView { coordinator, group } = *self;
        let unread = coordinator.baselines.unread(&*coordinator.metadata.cluster, group);
        let committed = group.offsets.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(move |(index, committed)| (topic, *index, committed.offset))
        });
        committed.chain(unread.flat_map(|(topic, _, all)| all.into_iter().map(move |at| (topic, at, Offset::ZERO))))
    }
}

impl Coordinator {
    /// All groups, for metrics.
    pub fn views(&self) -> impl Iterator<Item = GroupView<'_>> {
        self.groups.values().map(|group| GroupView { coordinator: self, group })
    }
}
