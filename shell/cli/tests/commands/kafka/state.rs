//! Everything in a cluster that a tool can change, as a set of lines. The effect of a command is the difference of two sets.

use crate::world::TIMEOUT_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use vltava_client::{
    AclFilter, Bytes, Client, ConfigResource, ConfigSource, ConsumerOptions, Error, GroupType, NodeId, Offset,
    OffsetSpec, Text, TopicPartition,
};

pub type State = BTreeSet<String>;

pub struct Observer {
    pub client: Client,
    /// How far each partition has been read into `records`.
    read: BTreeMap<TopicPartition, Offset>,
    records: State,
}

impl Observer {
    pub fn new(client: Client) -> Observer {
        Observer { client, read: BTreeMap::new(), records: State::new() }
    }

    pub async fn state(&mut self) -> Result<State, Error> {
        let (mut state, mut led) = (State::new(), Vec::new());
        let overview = self.client.overview().await?;
        let mut resources = self.client.config_resources().await?;
        resources.retain(|resource| matches!(resource, ConfigResource::Group(_) | ConfigResource::ClientMetrics(_)));
        resources.push(ConfigResource::Broker(Text::default()));
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        for topic in overview.topics.iter().filter(|topic| !topic.is_internal) {
            resources.push(ConfigResource::Topic(topic.name.clone()));
            for partition in &topic.partitions {
                let (replicas, leader) = (ids(&partition.replicas), partition.leader.map_or(-1, |node| node.0));
                state.insert(format!(
                    "partition {}-{} replicas={replicas:?} leader={leader}",
                    topic.name, partition.index
                ));
                led.extend(partition.leader.map(|_| (topic.name.clone(), partition.index)));
            }
        }
        for id in overview.brokers.iter().map(|broker| Text::from(broker.node.to_string())) {
            resources.extend([ConfigResource::Broker(id.clone()), ConfigResource::BrokerLogger(id)]);
        }
        for resource in resources {
            for config in self.client.configs(resource.clone()).await? {
                let is_inherited =
                    config.source == ConfigSource::AllBrokers && resource != ConfigResource::Broker(Text::default());
                if !is_inherited && ![ConfigSource::Default, ConfigSource::BrokerFile].contains(&config.source) {
                    state.insert(format!("config {resource:?} {}={}", config.name, config.value.unwrap_or_default()));
                }
            }
        }
        self.logs(led, &mut state).await?;
        self.clients(&mut state).await?;
        let features = self.client.features().await?.features;
        state.extend(features.iter().map(|(name, feature)| format!("feature {name}={}", feature.level)));
        state.extend(self.client.quorum().await?.voters.iter().map(|voter| format!("voter {}", voter.node)));
        state.extend(
            self.client.describe_cluster().await?.brokers.iter().map(|known| format!("broker {}", known.broker.node)),
        );
        Ok(state)
    }

    async fn clients(&self, state: &mut State) -> Result<(), Error> {
        for acl in self.client.acls(AclFilter::default()).await? {
            let (what, on) = ((acl.permission, acl.operation), (acl.resource, acl.pattern, acl.name));
            state.insert(format!("acl {} from {} {what:?} on {on:?}", acl.principal, acl.host));
        }
        state.extend(self.client.quotas().await?.iter().map(|(entity, limits)| format!("quota {entity:?} {limits:?}")));
        state.extend(self.client.users().await?.iter().map(|(user, mechanisms)| format!("user {user} {mechanisms:?}")));
        for group in self.client.groups().await? {
            if group.group_type() == Some(GroupType::Share) {
                for ((topic, index), offset) in self.client.share_offsets(group.id.as_str()).await? {
                    let start = offset?.start_offset.map_or("none".to_owned(), |start| start.to_string());
                    state.insert(format!("start offset {:?} {topic}-{index} {start}", group.id));
                }
                continue;
            }
            for ((topic, index), offset) in self.client.committed_offsets(group.id.as_str()).await? {
                state.insert(format!("committed {:?} {topic}-{index} {offset}", group.id));
            }
        }
        for listed in self.client.transactions(Vec::new(), None).await? {
            state.insert(format!("transaction {} {}", listed.id, listed.state.replace("Prepare", "Complete")));
        }
        Ok(())
    }

    async fn logs(&mut self, topic_partitions: Vec<TopicPartition>, state: &mut State) -> Result<(), Error> {
        for ((topic, index), start) in self.client.list_offsets(topic_partitions.clone(), OffsetSpec::Earliest).await? {
            state.extend(start.filter(|start| start.0 > 0).map(|start| format!("log start {topic}-{index} {start}")));
        }
        for ((topic, index), producers) in self.client.producers(topic_partitions.clone()).await? {
            let starts = producers?.into_iter().filter_map(|producer| producer.transaction_start);
            state.extend(starts.map(|start| format!("open transaction {topic}-{index} {start}")));
        }
        // Topics of this name only provide volume.
        let small = topic_partitions.into_iter().filter(|(topic, _)| !topic.starts_with("bulk"));
        for (topic_partition, end) in self.client.list_offsets(small, OffsetSpec::Latest).await? {
            let end = end.unwrap_or(Offset(0));
            let from = self.read.insert(topic_partition.clone(), end).unwrap_or(Offset(0));
            if from < end {
                self.read_records(topic_partition, from..end).await?;
            }
        }
        state.extend(self.records.iter().cloned());
        Ok(())
    }

    async fn read_records(
        &mut self,
        topic_partition: TopicPartition,
        offsets: std::ops::Range<Offset>,
    ) -> Result<(), Error> {
        let consumer = self.client.consumer(ConsumerOptions { read_committed: false, ..ConsumerOptions::default() });
        consumer.assign([(topic_partition.clone(), Some(offsets.start))]).await?;
        let text = |field: &Option<Bytes>| {
            field.as_ref().map_or("null".to_owned(), |bytes| format!("'{}'", bytes.escape_ascii()))
        };
        let started = std::time::Instant::now();
        while consumer.position(&topic_partition)? < Some(offsets.end) {
            assert!(started.elapsed() < TIMEOUT_MAX, "{topic_partition:?} cannot be read");
            for ((topic, index), record) in consumer.poll(std::time::Duration::from_millis(20)).await?.iter() {
                let headers: String =
                    record.headers.iter().map(|(key, value)| format!(" {key}:{}", text(value))).collect();
                let (offset, key, value) = (record.offset, text(&record.key), text(&record.value));
                self.records.insert(format!("record {topic}-{index}@{offset} {key} {value}{headers}"));
            }
        }
        Ok(())
    }
}

/// The headers of the batches in a log directory, which show batching, compression and idempotence.
pub fn batches(directory: &Path) -> State {
    let mut state = State::new();
    for entry in directory.read_dir().expect("the directory exists").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let segment = std::fs::read(entry.path().join(format!("{:020}.log", 0))).unwrap_or_default();
        let mut rest = if name.starts_with("__") { &[] } else { &segment[..] };
        while rest.len() > 61 && rest[16] == 2 {
            let number = |at: usize| rest[at..at + 4].iter().fold(0, |number, byte| number * 256 + usize::from(*byte));
            let (offset, records, codec, is_idempotent) = (number(4), number(57), rest[22] & 7, rest[43] != 0xff);
            state.insert(format!("batch {name}@{offset} records={records} codec={codec} idempotent={is_idempotent}"));
            rest = &rest[12 + number(8)..];
        }
    }
    state
}
