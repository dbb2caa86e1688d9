//! Keeps the topic replicated as the cluster grows. A lost registration would let its id be issued again.

use super::topic::Leader;
use super::{Connection, Failure, Store};
use metadata::Image;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use vltava_client::{ConfigChange, ConfigResource, ConfigSource, NodeId};

pub const REPLICAS: usize = 3;
pub const MIN_IN_SYNC: (&str, &str) = ("min.insync.replicas", "2");
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Whether `node` leads the topic, and `maintain_replicas` may have work.
pub fn lacks_replicas(image: &Image, topic: &str, node: NodeId) -> bool {
    let Some(topic) = image.topic_by_name(topic) else { return false };
    let Some(partition) = topic.partitions.first().filter(|it| it.leader == Some(node)) else { return false };
    let overrides = image.overrides(&metadata::config::Resource::topic(topic.name.clone()));
    let min_in_sync = overrides.and_then(|all| all.get(MIN_IN_SYNC.0)).map(|value| &**value);
    lacks_min_in_sync(partition.isr.len(), min_in_sync)
        || !candidates(&partition.replicas, image.alive_brokers().map(|broker| broker.id)).is_empty()
}

/// `own` is the topic's own setting. A broker's default could be lowered, or differ on the next leader.
fn lacks_min_in_sync(in_sync_count: usize, own: Option<&str>) -> bool {
    in_sync_count > 1 && own.is_none_or(|value| value == "1")
}

/// The brokers that could take a missing replica.
fn candidates(replicas: &[NodeId], live: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
    live.filter(|node| replicas.len() < REPLICAS && !replicas.contains(node)).collect()
}

impl Store {
    /// Does nothing to a topic that only another registry has written to. A failure is retried after a later request or check.
    pub async fn maintain_replicas(&self) {
        let own =
            self.published.borrow().as_ref().and_then(|snapshot| snapshot.last_sequence.and(snapshot.leader.clone()));
        let is_due = self.replicas_checked_at.get().is_none_or(|at| at.elapsed() > CHECK_INTERVAL);
        let Some(leader) = own.filter(|_| is_due) else { return };
        self.replicas_checked_at.set(Some(Instant::now()));
        for result in [self.require_two_copies(&leader).await, self.add_replicas(&leader).await] {
            if let Err(failure) = result {
                tracing::debug!("schema registry: cannot check the replicas of {}: {failure:?}", self.options.topic);
            }
        }
    }

    async fn require_two_copies(&self, leader: &Leader) -> Result<(), Failure> {
        if !lacks_min_in_sync(leader.in_sync_count, None) {
            return Ok(());
        }
        let (client, topic) =
            (self.client(Connection::Appends).await?, ConfigResource::Topic(leader.partition.0.clone()));
        let configs = client.configs_from(leader.node, topic.clone()).await?;
        let Some(config) = configs.iter().find(|config| config.name == MIN_IN_SYNC.0) else { return Ok(()) };
        let value = config.value.as_deref();
        if !lacks_min_in_sync(leader.in_sync_count, value.filter(|_| config.source == ConfigSource::Topic)) {
            return Ok(());
        }
        let value = value.filter(|value| *value != "1").unwrap_or(MIN_IN_SYNC.1);
        Ok(client.alter_configs(topic, vec![(MIN_IN_SYNC.0.into(), ConfigChange::Set(value.into()))], false).await?)
    }

    async fn add_replicas(&self, leader: &Leader) -> Result<(), Failure> {
        if leader.replicas.len() >= REPLICAS {
            return Ok(());
        }
        let client = self.client(Connection::Appends).await?;
        let live = client.overview_of(Vec::new()).await?.brokers.into_iter().map(|broker| broker.node);
        let others = candidates(&leader.replicas, live);
        if others.is_empty() || client.reassignments().await?.contains_key(&leader.partition) {
            return Ok(());
        }
        // The snapshot may be older than an operator's reassignment.
        if self.leader().await?.is_none_or(|current| current.replicas != leader.replicas) {
            return Ok(());
        }
        // One at a time, because a cordoned broker is refused.
        let mut replicas = leader.replicas.clone();
        for node in others {
            let target = [&replicas[..], &[node]].concat();
            let targets = BTreeMap::from([(leader.partition.clone(), Some(target.clone()))]);
            if replicas.len() < REPLICAS && client.reassign(targets).await?.is_empty() {
                tracing::info!("schema registry: adding a replica of {} on broker {node}", self.options.topic);
                replicas = target;
            }
        }
        Ok(())
    }
}
