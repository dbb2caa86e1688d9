//! Mirrors topics, partition states and configs to ZooKeeper in Kafka's layout, for Kafka's tools and for rollback.

mod security;

use bytes::Bytes;
use metadata::config::{METADATA_HOME, Resource, ResourceKind};
use metadata::zookeeper::{is_encrypted, is_password};
use metadata::{Delta, Image, Partition, Topic, TopicChange};
use serde_json::{Map, Value, json};
use types::{LeaderEpoch, NodeId};
use zookeeper_log::MirrorChange;

const TOPICS: &str = "/brokers/topics";
const TOPIC_CONFIGS: &str = "/config/topics";
const BROKER_CONFIGS: &str = "/config/brokers";

/// The complete mirror, for a controller that does not know what its predecessor wrote.
pub fn whole(image: &Image, epoch: LeaderEpoch) -> Vec<MirrorChange> {
    let names = || image.topics().map(|topic| topic.name.to_string()).collect();
    let configured = image.configured().filter(|(resource, _)| resource.kind == ResourceKind::Broker);
    let brokers = configured.map(|(resource, _)| broker_name(resource).to_owned()).collect();
    let mut znodes = vec![
        MirrorChange::Keep { folder: TOPICS.to_owned(), names: names() },
        MirrorChange::Keep { folder: TOPIC_CONFIGS.to_owned(), names: names() },
        MirrorChange::Keep { folder: BROKER_CONFIGS.to_owned(), names: brokers },
    ];
    for current in image.topics() {
        topic(current, epoch, &mut znodes);
        // A topic without configs may have had some.
        settings(image, &Resource::topic(current.name.clone()), &mut znodes);
    }
    for (resource, _) in image.configured().filter(|(resource, _)| resource.kind != ResourceKind::Topic) {
        settings(image, resource, &mut znodes);
    }
    security::whole(image, &mut znodes);
    znodes
}

/// The znode changes for a metadata delta.
pub fn changes(image: &Image, delta: &Delta, epoch: LeaderEpoch) -> Vec<MirrorChange> {
    let mut znodes = Vec::new();
    for (id, change) in &delta.topics {
        match (change, image.topic(*id)) {
            (TopicChange::Deleted(gone), _) => {
                let name = &gone.name;
                // The topic may have been created again.
                if image.topic_by_name(name).is_none() {
                    znodes.extend(
                        [TOPICS, TOPIC_CONFIGS].map(|parent| MirrorChange::Remove { path: format!("{parent}/{name}") }),
                    );
                }
            }
            (TopicChange::Created, Some(current)) => {
                topic(current, epoch, &mut znodes);
                // Kafka has a config znode for each topic, even an empty one.
                settings(image, &Resource::topic(current.name.clone()), &mut znodes);
            }
            (TopicChange::Changed(partitions), Some(current)) => {
                znodes.push(assignment(current));
                for index in partitions {
                    partition(current, index.0, epoch, &mut znodes);
                }
            }
            (TopicChange::Created | TopicChange::Changed(_), None) => {}
        }
    }
    // A deleted topic's configs are removed with it.
    let exists =
        |resource: &&Resource| resource.kind != ResourceKind::Topic || image.topic_by_name(&resource.name).is_some();
    for resource in delta.configs.iter().filter(exists) {
        settings(image, resource, &mut znodes);
    }
    security::changes(image, delta, &mut znodes);
    znodes
}

fn put(path: String, value: &Value) -> MirrorChange {
    MirrorChange::Put { path, data: Bytes::from(value.to_string()) }
}

fn put_empty(path: String) -> MirrorChange {
    MirrorChange::Put { path, data: Bytes::new() }
}

fn ids(nodes: &[NodeId]) -> Value {
    nodes.iter().map(|node| node.0).collect()
}

fn assignment(topic: &Topic) -> MirrorChange {
    let each = |of: fn(&Partition) -> &Vec<NodeId>, always: bool| -> Map<String, Value> {
        let all = topic.partitions.iter().enumerate().filter(|(_, partition)| always || !of(partition).is_empty());
        all.map(|(index, partition)| (index.to_string(), ids(of(partition)))).collect()
    };
    let value = json!({
        "version": 3,
        "topic_id": topic.id.to_string(),
        "partitions": each(|partition| &partition.replicas, true),
        "adding_replicas": each(|partition| &partition.adding_replicas, false),
        "removing_replicas": each(|partition| &partition.removing_replicas, false),
    });
    put(format!("{TOPICS}/{}", topic.name), &value)
}

fn topic(topic: &Topic, epoch: LeaderEpoch, znodes: &mut Vec<MirrorChange>) {
    znodes.push(assignment(topic));
    znodes.push(put_empty(format!("{TOPICS}/{}/partitions", topic.name)));
    for index in 0..topic.partition_count() {
        partition(topic, index, epoch, znodes);
    }
}

fn partition(topic: &Topic, index: i32, epoch: LeaderEpoch, znodes: &mut Vec<MirrorChange>) {
    let Some(state) = usize::try_from(index).ok().and_then(|index| topic.partitions.get(index)) else { return };
    let path = format!("{TOPICS}/{}/partitions/{index}", topic.name);
    znodes.push(put_empty(path.clone()));
    // Kafka has no ELR in ZooKeeper mode, and considers a partition with an empty ISR lost.
    let in_sync = [&state.isr, &state.eligible_leader_replicas, &state.last_known_elr];
    let in_sync = in_sync.into_iter().find(|nodes| !nodes.is_empty()).unwrap_or(&state.isr);
    let value = json!({
        "version": 1,
        "controller_epoch": epoch.0,
        "leader": state.leader.map_or(-1, |leader| leader.0),
        "leader_epoch": state.leader_epoch.0,
        "isr": ids(in_sync),
    });
    znodes.push(put(format!("{path}/state"), &value));
}

fn broker_name(resource: &Resource) -> &str {
    if resource.name.is_empty() { "<default>" } else { &resource.name }
}

fn settings(image: &Image, resource: &Resource, znodes: &mut Vec<MirrorChange>) {
    let (parent, name) = match resource.kind {
        ResourceKind::Topic => (TOPIC_CONFIGS, resource.name.as_str()),
        // Links could exceed the size of a znode, and Kafka has no use for them.
        ResourceKind::Broker if metadata::mirror::is_stored_in(resource.kind, &resource.name) => return,
        ResourceKind::Broker => (BROKER_CONFIGS, broker_name(resource)),
        // Kafka does not store these in ZooKeeper.
        ResourceKind::BrokerLogger | ResourceKind::ClientMetrics | ResourceKind::Group => return,
    };
    // The controller's own state has a negative broker id, and leaves nothing behind.
    if resource.kind == ResourceKind::Broker && name.starts_with('-') && image.overrides(resource).is_none() {
        types::mark!("controller-state-znode-removed");
        return znodes.push(MirrorChange::Remove { path: format!("{parent}/{name}") });
    }
    let set: Map<String, Value> = image
        .overrides(resource)
        .into_iter()
        .flatten()
        .filter(|(name, _)| name.as_str() != METADATA_HOME)
        // Kafka stores passwords encrypted, and ignores those that it cannot decrypt.
        .filter(|(name, value)| !is_password(name) || is_encrypted(value))
        .map(|(name, value)| (name.to_string(), value.as_str().into()))
        .collect();
    znodes.push(put(format!("{parent}/{name}"), &json!({ "version": 1, "config": set })));
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::zookeeper::{Tree, read};
    use metadata::{ConfigRecord, PartitionRecord, Record, RemoveTopicRecord, TopicRecord};
    use types::Uuid;

    /// Importing a Kafka cluster's tree and mirroring it back leaves it unchanged.
    #[test]
    fn mirroring_an_imported_tree_reproduces_it() {
        let lines = include_str!("../../../../metadata/src/zookeeper_tree.txt")
            .lines()
            .filter_map(|line| line.split_once('\t'));
        let tree: Tree = lines.map(|(path, data)| (path.to_owned(), data.replace("null", "").into_bytes())).collect();
        let mut image = Image::default();
        image.apply_all(&read(&tree).expect("it is a cluster's").records).expect("they fit");
        let znodes = whole(&image, LeaderEpoch(1));
        let mut seen = 0;
        for put in &znodes {
            let MirrorChange::Put { path, data } = put else { continue };
            // The fixture has only a few partitions of large topics.
            let Some(there) = tree.get(path).filter(|_| !data.is_empty()) else { continue };
            let mut there: Value = serde_json::from_slice(there).expect("it is JSON");
            let mut ours: Value = serde_json::from_slice(data).expect("it is JSON");
            // There are no leaders while no broker runs.
            for state in [&mut there, &mut ours].into_iter().filter(|value| value.get("leader").is_some()) {
                (state["leader"], state["leader_epoch"]) = (Value::Null, Value::Null);
            }
            assert_eq!(ours, there, "{path}");
            seen += 1;
        }
        assert!(seen > 12, "{seen}");
    }

    #[test]
    fn a_deleted_topics_configs_are_removed() {
        let setting = |value: Option<&str>| {
            let (name, value) = ("retention.ms".into(), value.map(Into::into));
            let resource_type = ResourceKind::Topic.code();
            Record::Config(ConfigRecord {
                resource_type,
                resource_name: "rivers".into(),
                name,
                value,
                ..Default::default()
            })
        };
        let topic = TopicRecord { name: "rivers".into(), ..Default::default() };
        let topic_id = topic.topic_id;
        let mut image = Image::default();
        image.apply_all(&[Record::Topic(topic), setting(Some("1"))]).expect("they fit");
        let removed = Record::RemoveTopic(RemoveTopicRecord { topic_id, ..Default::default() });
        let delta = image.apply_all(&[setting(None), removed]).expect("they fit");
        let gone = [TOPICS, TOPIC_CONFIGS].map(|parent| MirrorChange::Remove { path: format!("{parent}/rivers") });
        assert_eq!(changes(&image, &delta, LeaderEpoch(1)), gone);
    }

    /// With an empty ISR, Kafka would treat either all replicas as in sync or none as electable.
    #[test]
    fn the_mirrored_isr_is_never_empty() {
        let isr = |isr: &[i32], eligible: &[i32], last: &[i32]| {
            let partition = PartitionRecord {
                partition_id: 0,
                replicas: vec![1, 2, 3],
                isr: isr.to_vec(),
                eligible_leader_replicas: Some(eligible.to_vec()),
                last_known_elr: Some(last.to_vec()),
                directories: vec![Uuid::ZERO; 3],
                ..Default::default()
            };
            let topic = TopicRecord { name: "rivers".into(), ..Default::default() };
            let mut image = Image::default();
            image.apply_all(&[Record::Topic(topic), Record::Partition(partition)]).expect("they fit");
            let state = whole(&image, LeaderEpoch(1)).into_iter().find_map(|znodes| match znodes {
                MirrorChange::Put { path, data } if path == "/brokers/topics/rivers/partitions/0/state" => Some(data),
                _ => None,
            });
            serde_json::from_slice::<Value>(&state.expect("it has one")).expect("it is JSON")["isr"].to_string()
        };
        assert_eq!(isr(&[1], &[2], &[]), "[1]");
        assert_eq!(isr(&[], &[2, 3], &[]), "[2,3]");
        assert_eq!(isr(&[], &[], &[3]), "[3]");
    }
}
