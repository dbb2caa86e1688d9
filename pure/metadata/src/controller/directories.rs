//! AssignReplicasToDirs: records the log directory of each replica.

use super::brokers::registered;
use super::partition_change::Rules;
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::Record;
use crate::image::{Broker, Image};
use crate::{MetadataVersion, Refused};
use std::collections::BTreeSet;
use types::{ErrorCode, NodeId, TopicPartition, Uuid};

type Assigned = Vec<(TopicPartition, Uuid, ErrorCode)>;

pub(super) fn assign(
    image: &Image,
    settings: &Settings,
    broker: NodeId,
    epoch: i64,
    assignments: &[(TopicPartition, Uuid)],
) -> Result<(Vec<Record>, Assigned), Refused> {
    if image.metadata_version() < MetadataVersion::DIRECTORIES {
        return refuse!(UNSUPPORTED_VERSION, "Directory assignment requires metadata.version 3.7-IV2 or higher.");
    }
    let broker = registered(image, broker, epoch)?;
    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    let results = assignments.iter().map(|(partition, directory)| {
        let result = if seen.insert(*partition) {
            assign_one(image, settings, broker, *partition, *directory)
        } else {
            Err(ErrorCode::INVALID_REQUEST)
        };
        let assigned = result.map(|record| records.extend(record));
        (*partition, *directory, assigned.err().unwrap_or(ErrorCode::NONE))
    });
    let results = results.collect();
    Ok((records, results))
}

fn assign_one(
    image: &Image,
    settings: &Settings,
    broker: &Broker,
    of: TopicPartition,
    directory: Uuid,
) -> Result<Option<Record>, ErrorCode> {
    let topic = image.topic(of.topic).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
    let partition = topic.partition(of.partition).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let position = partition.replicas.iter().position(|replica| *replica == broker.id);
    let position = position.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    // A replica in an offline directory cannot be in sync.
    let lost = !image.is_online(broker, directory);
    let rules = Rules::new(image, settings);
    let rules = if lost { rules.without(broker.id) } else { rules };
    let mut change = rules.change(topic, partition);
    types::mark!(
        "directory-assigned-beside-unconfirmed-leader",
        change.topic.min_isr == 1 && partition.isr.len() == 1 && !partition.eligible_leader_replicas.is_empty()
    );
    if let Some(assigned) = change.after.directories.get_mut(position) {
        *assigned = directory;
    }
    if lost {
        change.leave_isr(broker.id);
    }
    // It is elected again if its disk returns.
    if directory == crate::MISSING && partition.isr.is_empty() {
        change.after.last_known_elr = vec![broker.id];
    }
    Ok(change.record(of.partition.0))
}
