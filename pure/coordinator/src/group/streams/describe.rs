//! Describes a streams group.

use super::messages::{Described, DescribedMember};
use super::state::Group;
use super::tasks::Assignment;
use super::topology::{Configured, Topology};
use crate::generated::{StreamsGroupMemberMetadataValue, StreamsGroupTopologyValue};
use types::Text;

impl Group {
    pub(super) fn describe(&self) -> Described {
        let stored = &self.stored;
        let member = |(id, metadata): (&Text, &StreamsGroupMemberMetadataValue)| {
            let current = stored.current.get(id);
            DescribedMember {
                id: id.clone(),
                epoch: current.map_or(0, |current| current.epoch),
                metadata: metadata.clone(),
                assignment: Assignment::of(current.into_iter().flat_map(|current| current.assigned.keys())),
                target: Assignment::of(stored.targets.get(id).into_iter().flatten()),
                reported: self.task_offsets.get(id).cloned().unwrap_or_default(),
            }
        };
        let configured = self.resolved.as_ref().map(|resolved| &*resolved.configured);
        Described {
            state: stored.state(),
            group_epoch: stored.metadata().epoch,
            assignment_epoch: stored.target_metadata().epoch,
            topology: stored.topology.as_ref().map(|topology| describe_topology(topology, configured)),
            members: stored.members.iter().map(member).collect(),
        }
    }
}

fn describe_topology(topology: &Topology, configured: Option<&Configured>) -> StreamsGroupTopologyValue {
    let mut value = topology.value.clone();
    value.subtopologies.sort_by(|left, right| left.subtopology_id.cmp(&right.subtopology_id));
    for subtopology in &mut value.subtopologies {
        subtopology.source_topics.sort();
        subtopology.repartition_sink_topics.sort();
        for topics in [&mut subtopology.repartition_source_topics, &mut subtopology.state_changelog_topics] {
            topics.sort_by(|left, right| left.name.cmp(&right.name));
            let Some(Configured::Ready { internal_partitions, .. }) = configured else { continue };
            for topic in topics {
                topic.partitions = internal_partitions.get(&topic.name).copied().unwrap_or(topic.partitions);
            }
        }
    }
    value
}
