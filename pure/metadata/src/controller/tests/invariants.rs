//! Partition invariants that are checked after every decision.

use super::*;
use crate::{Partition, Topic};

/// Checks the image after a command, and the transition to it.
pub(super) fn check(before: &Image, after: &Image, command: &Command) {
    for topic in after.topics() {
        let previous = before.topic(topic.id);
        for (index, partition) in topic.partitions.iter().enumerate() {
            let of = format!("{}-{index} after {command:?}: {partition:?}", topic.name);
            check_partition(after, topic, partition, &of);
            if let Some(previous) = previous.and_then(|topic| topic.partitions.get(index)) {
                check_transition(before, previous, partition, command, &of);
            }
        }
    }
    let mut leads = std::collections::BTreeMap::<NodeId, usize>::new();
    let partitions = after.topics().flat_map(|topic| &topic.partitions);
    for leader in partitions.filter_map(|partition| partition.leader) {
        *leads.entry(leader).or_default() += 1;
    }
    for id in (0..12).map(NodeId) {
        assert_eq!(after.leaderships(id), leads.get(&id).copied().unwrap_or(0), "leaderships of {id}");
        let preferred = after.topics().flat_map(|it| &it.partitions).filter(|it| it.replicas.first() == Some(&id));
        assert_eq!(after.preferred_leaderships(id), preferred.count(), "preferred leaderships of {id}");
    }
    let mut replayed = Image::default();
    replayed.apply_all(&after.snapshot()).expect("a snapshot is consistent");
    assert_eq!(&replayed, after, "the snapshot is not the image after {command:?}");
}

fn check_partition(image: &Image, topic: &Topic, partition: &Partition, of: &str) {
    let distinct = |nodes: &[NodeId]| nodes.iter().collect::<BTreeSet<_>>().len() == nodes.len();
    let within = |nodes: &[NodeId]| distinct(nodes) && nodes.iter().all(|node| partition.replicas.contains(node));
    assert!(distinct(&partition.replicas) && !partition.replicas.is_empty(), "replicas of {of}");
    assert!(within(&partition.isr) && within(&partition.eligible_leader_replicas), "isr and elr of {of}");
    assert!(within(&partition.adding_replicas) && within(&partition.removing_replicas), "reassignment of {of}");
    assert_eq!(partition.directories.len(), partition.replicas.len(), "directories of {of}");
    let eligible = &partition.eligible_leader_replicas;
    assert!(eligible.iter().all(|node| !partition.isr.contains(node)), "eligible and in sync: {of}");
    let removed = &partition.removing_replicas;
    assert!(removed.iter().all(|node| !partition.adding_replicas.contains(node)), "added and removed: {of}");
    if let Some(leader) = partition.leader {
        assert!(partition.isr.contains(&leader), "the leader is not in sync: {of}");
        assert!(image.broker(leader).is_some_and(|broker| !broker.fenced), "the leader is dead: {of}");
        assert!(partition.last_known_elr.is_empty(), "a last leader beside a leader: {of}");
    }
    if image.feature("eligible.leader.replicas.version").unwrap_or(0) == 0 {
        assert!(
            eligible.is_empty() && (!partition.isr.is_empty() || image.compares_logs(partition)),
            "without eligible replicas: {of}"
        );
        return;
    }
    assert_eq!(partition.leader.is_none(), partition.isr.is_empty(), "a leader and in-sync replicas go together: {of}");
    let fenced = |node: &NodeId| image.broker(*node).is_none_or(|broker| broker.fenced);
    assert!(!partition.isr.iter().any(fenced), "a dead broker is in sync: {of}");
    // A sole leader commits nothing until it has cleared the ELR.
    let confirmed_from = if crate::controller::confirms_sole_leader(image, partition) { 2 } else { 0 };
    assert!(
        eligible.is_empty() || partition.isr.len() < effective_min_isr(image, topic, partition).max(confirmed_from),
        "too many eligible: {of}"
    );
}

/// The effective minimum ISR size for committing a record.
pub(super) fn effective_min_isr(image: &Image, topic: &Topic, partition: &Partition) -> usize {
    let set = |resource: Resource| image.overrides(&resource)?.get("min.insync.replicas")?.parse::<usize>().ok();
    // Static settings are ignored, so that all leaders use the same value.
    let minimum = set(Resource::topic(topic.name.clone())).or_else(|| set(Resource::new(ResourceKind::Broker, "")));
    partition.replicas.len().min(minimum.expect("the cluster has one"))
}

fn check_transition(image: &Image, before: &Partition, after: &Partition, command: &Command, of: &str) {
    if before == after {
        return;
    }
    assert_eq!(after.partition_epoch, before.partition_epoch + 1, "one record for one decision: {of}");
    assert!(after.leader_epoch.0 - before.leader_epoch.0 <= 1 && after.leader_epoch >= before.leader_epoch, "{of}");
    if before.leader != after.leader {
        assert!(after.leader_epoch > before.leader_epoch, "a new leader in the old epoch: {of}");
    }
    let Some(leader) = after.leader else { return };
    if !before.isr.contains(&leader) && !before.eligible_leader_replicas.contains(&leader) {
        let joins = matches!(command, Command::AlterPartition { .. });
        let held = !before.isr.is_empty() || !before.eligible_leader_replicas.is_empty();
        let last = !held && before.last_known_elr.contains(&leader);
        // `random` checks the winner's log.
        let last = last || matches!(command, Command::ReportLogs { .. }) && (before.recovering || !after.recovering);
        assert!(joins || last || is_unclean(image, command), "an unclean leader: {of}, before {before:?}");
    }
}

fn is_unclean(image: &Image, command: &Command) -> bool {
    let allowed = |(_, set): (&Resource, &Overrides)| {
        set.get("unclean.leader.election.enable").is_some_and(|value| value.as_str() == "true")
    };
    let requested = match command {
        Command::ElectLeaders { kind, .. } => *kind == ElectionKind::Unclean,
        Command::AlterConfigs { .. } => true,
        _ => false,
    };
    requested || image.configured().any(allowed)
}
