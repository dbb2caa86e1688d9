//! Gathers the evidence about topics, clients, groups, transactions and mirror links.

use crate::commands::topic::known_offsets;
use operations::dead_letters::POSITION_GROUP_PREFIX;
use operations::diagnosis::{Cluster, Workload};
use operations::group_offsets::{GroupOffsets, Position, Positions, positions_of};
use operations::usage::{ClusterUsage, LONG_WINDOW};
use operations::{health::is_silent, mirror, names::CONSUMER_OFFSETS, racks::LeaderRacks};
use std::collections::{BTreeMap, BTreeSet};
use terminal::session::Session;
use vltava_client::{ClusterDescription, Error, ErrorCode, NodeId, OffsetSpec, Text, Topic, TopicPartition};

/// `reached` are the unfenced brokers that respond.
pub async fn gather(
    session: &Session,
    cluster: &Cluster,
    roster: &ClusterDescription,
    reached: &[NodeId],
    unchecked: &mut Vec<(String, String)>,
) -> Workload {
    let usage = ClusterUsage::of_brokers(session, reached, LONG_WINDOW).await.ok();
    let leader_racks = LeaderRacks::read(session, roster, &cluster.metadata).await;
    let mut found = Workload { usage, leader_racks, ..Workload::default() };
    if let Some(quorum) = cluster.quorum().filter(|_| cluster.nodes.values().any(|node| node.issues.is_some())) {
        let dedicated =
            quorum.voters.iter().filter(|it| !cluster.nodes.contains_key(&it.node) && !is_silent(quorum, it));
        let why = "skipped the node's own health checks: clients cannot ask a dedicated controller";
        unchecked.extend(dedicated.map(|voter| (format!("node {}", voter.node), why.to_owned())));
        if quorum.leader.is_some_and(|leader| !reached.contains(&leader)) {
            found.plan = session.with_short_timeout(session.client.cluster_plan()).await.ok();
        }
    }
    let topics = read_topics(session, cluster, &mut found).await;
    let links = mirror::statuses(&session.client, None).await;
    let links = links.map(|links| found.links.extend(links.iter().map(mirror::Summary::of)));
    // The listings would wait for a broker that does not respond, which is already a finding.
    let is_complete = cluster.metadata.brokers.iter().all(|broker| reached.contains(&broker.node));
    let groups = if is_complete { read_consumers(session, &cluster.metadata.topics, &mut found).await } else { Ok(()) };
    for (what, result) in [("internal topics", topics), ("for mirror links", links), ("groups", groups)] {
        // The check of the quorum reports a missing permission.
        let error = result
            .err()
            .filter(|it| *it != Error::Unsupported && it.code() != Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
        unchecked.extend(error.map(|error| ("the cluster".to_owned(), format!("did not check {what}: {error}"))));
    }
    found
}

async fn read_topics(session: &Session, cluster: &Cluster, found: &mut Workload) -> Result<(), Error> {
    let topics = Vec::from_iter(cluster.metadata.topics.iter().map(|topic| topic.name.clone()));
    let names = Vec::from_iter(Workload::TOPIC_CONFIGS.split(' ').map(Text::from_static));
    let described = session.client.topic_configs(&topics, &names).await?;
    found.topic_configs.extend(described.into_iter().filter_map(|(topic, configs)| Some((topic, configs.ok()?))));
    let schemas =
        cluster.nodes.values().flat_map(|it| &it.configs).find(|it| it.name == "vltava.schema.registry.topic");
    for name in schemas.and_then(|config| config.value.as_deref()).into_iter().chain([CONSUMER_OFFSETS]) {
        // The list of all topics also lacks those that the principal may not describe.
        let code = session.client.topic(name).await.err().and_then(|error| error.code());
        found.absent_topics.extend((code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)).then(|| name.to_owned()));
    }
    Ok(())
}

async fn read_consumers(session: &Session, topics: &[Topic], found: &mut Workload) -> Result<(), Error> {
    let open = session.client.transactions(vec!["Ongoing".into()], Some(Workload::OPEN_MINUTES_MAX * 60_000));
    found.old_transactions.extend(session.with_short_timeout(open).await.into_iter().flatten().map(|it| it.id));
    let mut groups = session.client.groups().await?;
    // Dead letters are expected to expire without being sent back.
    groups.retain(|group| !mirror::is_checkpoint_group(&group.id) && !group.id.starts_with(POSITION_GROUP_PREFIX));
    found.unready_groups.extend(groups.iter().filter(|group| group.state == "NotReady").map(|group| group.id.clone()));
    let positions = positions_of(session, &groups).await;
    let consumed: BTreeSet<&Text> = positions.iter().flat_map(Positions::keys).map(|(topic, _)| topic).collect();
    let (mut starts, mut ends) = (BTreeMap::new(), BTreeMap::new());
    for topic in topics.iter().filter(|topic| consumed.contains(&topic.name)) {
        starts.extend(known_offsets(session, topic, OffsetSpec::Earliest).await);
        ends.extend(known_offsets(session, topic, OffsetSpec::Latest).await);
    }
    for (group, positions) in groups.iter().zip(&positions) {
        let missed = |(partition, position): (&TopicPartition, &Position)| {
            let (start, end) = starts.get(partition)?.zip(*ends.get(partition)?)?;
            let mut missed = start.minus(position.offset?);
            if GroupOffsets::of_listed(group).is_share {
                // Records after the start offset may be complete. Only lag beyond the retained records is certainly lost.
                missed = missed.min(position.lag?.saturating_sub(end.minus(start)));
            }
            (missed > 0).then(|| (partition.clone(), missed))
        };
        // The ends were read last, so an active group cannot have passed them. A share group moves back by itself.
        if !GroupOffsets::of_listed(group).is_share {
            let is_beyond = |(partition, position): &(&TopicPartition, &Position)| {
                position.offset.zip(ends.get(*partition).copied().flatten()).is_some_and(|(offset, end)| offset > end)
            };
            let beyond = positions.iter().filter(is_beyond).map(|(partition, _)| partition.clone());
            found.beyond_end.insert(group.id.clone(), beyond.collect());
        }
        if positions.iter().any(|it| missed(it).is_some()) {
            // A streams group commits and then purges its repartition topics, so the first reading may be stale.
            let positions = positions_of(session, std::slice::from_ref(group)).await;
            found.missed.insert(group.id.clone(), positions.iter().flatten().filter_map(missed).collect());
        }
    }
    Ok(())
}
