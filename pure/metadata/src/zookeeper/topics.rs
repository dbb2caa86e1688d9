//! Imports topics and their partition states from `/brokers/topics`.

use super::tree::{Tree, read_json};
use crate::generated::{PartitionRecord, Record, TopicRecord};
use serde_json::Value;
use types::{Text, Uuid};

/// The leader epochs reserved for each migration, and the highest epoch that a migration raises them to.
const LEADER_EPOCHS_APART: i32 = 10_000;
const LEADER_EPOCH_FLOOR_MAX: i32 = 1 << 30;

pub(super) fn import(tree: &Tree, name: &str, records: &mut Vec<Record>) -> Result<(), String> {
    let path = format!("/brokers/topics/{name}");
    let known = read_json(tree, &path)?;
    let topic_id = known["topic_id"].as_str().and_then(Uuid::parse).ok_or_else(|| {
        format!("topic {name} has no topic id; start the cluster once with Kafka 2.8 or later to assign one")
    })?;
    records.push(Record::Topic(TopicRecord { name: Text::from(name), topic_id, ..Default::default() }));
    let partitions =
        known["partitions"].as_object().ok_or_else(|| format!("znode {path} has no `partitions` field"))?;
    let floor = leader_epoch_floor(tree)?;
    for partition_id in 0..i32::try_from(partitions.len()).unwrap_or(i32::MAX) {
        let key = partition_id.to_string();
        let replicas = ids(&partitions.get(&key).cloned().unwrap_or_default());
        if replicas.is_empty() {
            return Err(format!("znode {path} lists no replicas for partition {key}"));
        }
        let state = read_json(tree, &format!("{path}/partitions/{key}/state"))?;
        let number = |name: &str| state[name].as_i64().and_then(|number| i32::try_from(number).ok());
        let isr = ids(&state["isr"]);
        records.push(Record::Partition(PartitionRecord {
            partition_id,
            topic_id,
            directories: vec![Uuid::ZERO; replicas.len()],
            // A partition that never had a leader is empty on all replicas.
            isr: if isr.is_empty() { replicas.clone() } else { isr },
            replicas,
            adding_replicas: ids(&known["adding_replicas"][&key]),
            removing_replicas: ids(&known["removing_replicas"][&key]),
            // No broker is running. The first ISR member to return becomes leader.
            leader: -1,
            leader_epoch: number("leader_epoch").unwrap_or(-1).saturating_add(1).max(floor),
            partition_epoch: 0,
            ..Default::default()
        }));
    }
    Ok(())
}

/// After an earlier import, logs have leader epochs that ZooKeeper never saw, and a replica cannot lead in a lower one.
fn leader_epoch_floor(tree: &Tree) -> Result<i32, String> {
    let epoch = read_json(tree, "/controller_epoch")?.as_i64().and_then(|epoch| i32::try_from(epoch).ok()).unwrap_or(0);
    Ok(epoch.saturating_sub(1).saturating_mul(LEADER_EPOCHS_APART).clamp(0, LEADER_EPOCH_FLOOR_MAX))
}

fn ids(value: &Value) -> Vec<i32> {
    value.as_array().into_iter().flatten().filter_map(|id| i32::try_from(id.as_i64()?).ok()).collect()
}
