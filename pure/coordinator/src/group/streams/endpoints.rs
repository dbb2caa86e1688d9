//! Maps the members' endpoints to partitions, for interactive queries.

use super::heartbeat::Member;
use super::messages::EndpointPartitions;
use super::state::Stored;
use super::tasks::{Role, Task};
use super::topology::{Topology, inputs};
use crate::group::cluster::Cluster;
use std::collections::BTreeMap;
use types::Text;

/// The threads of an instance are members with the same endpoint. They are merged into one entry, because Kafka 4.3's
/// client keeps only the last entry of each endpoint.
pub(super) fn partitions(
    stored: &Stored,
    updated: &Member,
    topology: &Topology,
    cluster: &dyn Cluster,
) -> Vec<EndpointPartitions> {
    let others = stored.members.iter().filter(|(id, _)| *id != updated.stored_id);
    let others = others.filter_map(|(id, metadata)| Some((metadata, stored.current.get(id)?)));
    let topics = input_topics(topology, cluster);
    let mut endpoints = BTreeMap::new();
    for (metadata, current) in others.chain([(updated.metadata, updated.current)]) {
        let Some(endpoint) = &metadata.user_endpoint else { continue };
        let entry = endpoints.entry((&endpoint.host, endpoint.port)).or_insert_with(|| EndpointPartitions {
            host: endpoint.host.clone(),
            port: endpoint.port,
            ..EndpointPartitions::default()
        });
        for Task { role, id } in current.assigned.keys() {
            let partitions = if *role == Role::Active { &mut entry.active } else { &mut entry.standby };
            let topics = topics.get(&id.subtopology).into_iter().flatten();
            for (_, topic) in topics.take_while(|(count, _)| id.partition < *count) {
                partitions.entry((*topic).clone()).or_default().insert(id.partition);
            }
        }
    }
    endpoints.into_values().collect()
}

/// The partition counts and names of each subtopology's existing input topics, the widest first.
fn input_topics<'a>(topology: &'a Topology, cluster: &dyn Cluster) -> BTreeMap<&'a Text, Vec<(i32, &'a Text)>> {
    let topics = topology.value.subtopologies.iter().map(|subtopology| {
        let existing = inputs(subtopology).filter_map(|name| Some((cluster.topic(name)?.partitions, name)));
        let mut existing: Vec<_> = existing.collect();
        existing.sort_by(|left, right| right.cmp(left));
        (&subtopology.subtopology_id, existing)
    });
    topics.collect()
}
