//! Collects a snapshot of the cluster: brokers, partitions, replica sizes and ongoing reassignments.

use crate::error::OperationError;
use crate::plan;
use crate::racks::LeaderRacks;
use crate::session::{AdminSession, all};
use metadata::balancer::{DirectoryLoad, Load};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{
    ClusterDescription, Error, LogDir, NodeId, Overview, Partition, Reassignment, RegisteredBroker, Topic,
    TopicPartition,
};

#[derive(Debug)]
pub struct ClusterSnapshot {
    /// The cluster's id and registered brokers.
    pub roster: ClusterDescription,
    pub overview: Overview,
    /// Ongoing reassignments.
    pub moving: BTreeMap<TopicPartition, Reassignment>,
    /// The size of each replica on the brokers that responded.
    pub sizes: BTreeMap<(TopicPartition, NodeId), u64>,
    /// The log directories of the brokers that reported the size of each.
    pub disks: BTreeMap<NodeId, Load>,
    /// Live brokers that did not report their replica sizes.
    pub unresponsive: Vec<NodeId>,
    /// Live brokers whose log directories are all cordoned.
    pub cordoned: BTreeSet<NodeId>,
    pub leader_racks: LeaderRacks,
}

impl ClusterSnapshot {
    /// Also works without an active controller: only it knows the reassignments, and none progresses without it.
    pub async fn take(session: &dyn AdminSession) -> Result<ClusterSnapshot, OperationError> {
        ClusterSnapshot::collect(session, false).await
    }

    /// Fails unless the reassignments can be listed, for callers that must not mistake unknown for finished.
    pub async fn take_with_controller(session: &dyn AdminSession) -> Result<ClusterSnapshot, OperationError> {
        ClusterSnapshot::collect(session, true).await
    }

    async fn collect(session: &dyn AdminSession, needs_controller: bool) -> Result<ClusterSnapshot, OperationError> {
        let doing = || session.context("describing the cluster");
        let roster = session.client().describe_cluster().await.map_err(doing())?;
        let reassignments = async || {
            let request = session.client().reassignments();
            if needs_controller {
                return session.request("listing reassignments", request).await.map(Some);
            }
            match session.with_short_timeout(request).await {
                Err(Error::Unsupported | Error::TimedOut { .. }) => Ok(None),
                done => done.map(Some).map_err(doing()),
            }
        };
        // Listed before and after the metadata: a partition whose move starts or ends in between shows its old and new
        // replicas together, and a plan would take that for its replication factor.
        let mut moving = reassignments().await?;
        let overview = session.client().overview().await.map_err(doing())?;
        if let Some(moving) = &mut moving {
            moving.extend(reassignments().await?.unwrap_or_default());
        }
        let moving = moving.unwrap_or_default();
        let (sizes, disks, unresponsive, cordoned) = Default::default();
        let leader_racks = LeaderRacks::read(session, &roster, &overview).await;
        let mut snapshot =
            ClusterSnapshot { roster, overview, moving, sizes, disks, unresponsive, cordoned, leader_racks };
        let live_brokers: Vec<NodeId> = snapshot.live_brokers().into_iter().collect();
        let describe =
            async |node| Ok((session.client().log_dirs(node, None).await?, session.client().cordons(node).await?));
        let requests = live_brokers.iter().map(|node| session.with_short_timeout(describe(*node)));
        let responses = all(requests).await;
        for (node, response) in live_brokers.into_iter().zip(responses) {
            match response {
                Ok((mut directories, cordons)) => {
                    directories.retain(|directory| directory.error.is_ok());
                    snapshot.disks.extend(disks_of(&directories, &cordons).map(|disks| (node, disks)));
                    let sizes = directories.into_iter().flat_map(|it| it.replicas).filter(|size| !size.is_future);
                    snapshot.sizes.extend(sizes.map(|size| ((size.partition, node), size.size_bytes)));
                    if !cordons.is_empty() && cordons.iter().all(|(_, is_cordoned)| *is_cordoned) {
                        snapshot.cordoned.insert(node);
                    }
                }
                Err(_) => snapshot.unresponsive.push(node),
            }
        }
        Ok(snapshot)
    }

    /// Unfenced brokers, which can receive replicas.
    pub fn live_brokers(&self) -> BTreeSet<NodeId> {
        let fenced = |node: &NodeId| {
            self.roster.brokers.iter().any(|registered| registered.broker.node == *node && registered.is_fenced)
        };
        self.overview.brokers.iter().map(|broker| broker.node).filter(|node| !fenced(node)).collect()
    }

    /// All brokers that are registered or have a replica.
    pub fn known(&self) -> BTreeSet<NodeId> {
        let registered = self.roster.brokers.iter().map(|registered| registered.broker.node);
        registered.chain(self.partitions().flat_map(|(_, _, known)| known.replicas.iter().copied())).collect()
    }

    /// All partitions in the cluster.
    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &Topic, &Partition)> {
        let topics = self.overview.topics.iter().filter(|topic| topic.error.is_ok());
        topics.flat_map(|topic| {
            topic.partitions.iter().map(move |known| ((topic.name.clone(), known.index), topic, known))
        })
    }

    /// A broker's replica count, leader count and total size.
    pub fn share(&self, node: NodeId) -> (usize, usize, u64) {
        let replicas = self.partitions().filter(|(_, _, known)| known.replicas.contains(&node)).count();
        let leads = self.partitions().filter(|(_, _, known)| known.leader == Some(node)).count();
        let sizes = self.sizes.iter().filter(|((_, holder), _)| *holder == node).map(|(_, size)| *size);
        (replicas, leads, sizes.fold(0, u64::saturating_add))
    }

    /// `alive`, `fenced`, or `silent` for a broker that did not respond.
    pub fn state(&self, registered: &RegisteredBroker) -> &'static str {
        match registered.broker.node {
            node if registered.is_fenced || !self.live_brokers().contains(&node) => "fenced",
            node if self.unresponsive.contains(&node) => "silent",
            _ => "alive",
        }
    }

    /// Offline partitions, which have no leader to copy from.
    pub fn leaderless(&self) -> Vec<TopicPartition> {
        self.partitions().filter(|(_, _, known)| known.leader.is_none()).map(|(partition, _, _)| partition).collect()
    }

    /// As `planner_input`, without the cordoned brokers. They keep their replicas and get no more.
    pub fn uncordoned_input(&self) -> plan::Cluster {
        let mut input = self.planner_input();
        let cordoned = input.brokers.extract_if(.., |id, _| self.cordoned.contains(&NodeId(*id)));
        input.other_racks.extend(cordoned.filter_map(|(id, rack)| Some((id, rack?))));
        input
    }

    /// The planner's input: assignments as they will be after the ongoing reassignments, without offline partitions.
    pub fn planner_input(&self) -> plan::Cluster {
        let live_brokers = self.live_brokers();
        let brokers = self.overview.brokers.iter().filter(|broker| live_brokers.contains(&broker.node));
        let brokers = brokers.map(|broker| (broker.node.0, broker.rack.as_ref().map(ToString::to_string))).collect();
        let led = self.partitions().filter(|(_, _, known)| known.leader.is_some());
        let partitions = led.map(|(partition, topic, known)| {
            let replicas = match self.moving.get(&partition) {
                Some(moving) => moving.target(),
                None => known.replicas.clone(),
            };
            // A replica that lags or is still being created is smaller than what must be copied.
            let size = |node: &NodeId| self.sizes.get(&(partition.clone(), *node)).copied().unwrap_or(0);
            plan::Partition {
                topic: topic.name.to_string(),
                index: known.index.0,
                replicas: replicas.iter().map(|node| node.0).collect(),
                bytes: known.replicas.iter().map(size).max().unwrap_or(0),
            }
        });
        let offline = self.roster.brokers.iter().map(|it| &it.broker).filter(|it| !live_brokers.contains(&it.node));
        let other_racks = offline.filter_map(|it| Some((it.node.0, it.rack.as_ref()?.to_string()))).collect();
        let disks = self.disks.iter().map(|(node, disks)| (node.0, disks.clone())).collect();
        let leader_racks = self.leader_racks.by_topic.clone();
        plan::Cluster { brokers, other_racks, disks, leader_racks, partitions: partitions.collect() }
    }
}

/// Groups the topics' partitions by their `nodes`, such as the leader or the replicas, for one request to each node.
pub fn partitions_by_node<'a>(
    topics: impl IntoIterator<Item = &'a Topic>,
    nodes: fn(&Partition) -> &[NodeId],
) -> BTreeMap<NodeId, Vec<TopicPartition>> {
    let mut grouped: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
    for (topic, partition) in topics.into_iter().flat_map(|it| std::iter::repeat(&it.name).zip(&it.partitions)) {
        for node in nodes(partition) {
            grouped.entry(*node).or_default().push((topic.clone(), partition.index));
        }
    }
    grouped
}

/// `None` if the broker is too old to report the size of a directory.
fn disks_of(directories: &[LogDir], cordons: &[(String, bool)]) -> Option<Load> {
    let directories = directories.iter().map(|it| {
        let takes_replicas = !cordons.iter().any(|(path, is_cordoned)| *is_cordoned && *path == it.path);
        Some(DirectoryLoad { total_bytes: it.total_bytes?, usable_bytes: it.usable_bytes?, takes_replicas })
    });
    Some(Load { directories: directories.collect::<Option<_>>()?, ..Load::default() })
}
