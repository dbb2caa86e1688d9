//! CreatePartitions.

use super::topics::{PartitionBudget, assign};
use super::{NewPartitions, repeated};
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::Record;
use crate::image::{Image, Partition};
use crate::placement::{Placer, new_partition};
use crate::snapshot::partition_record;
use crate::{Refused, deletion_protection};
use std::collections::BTreeSet;
use types::{ErrorCode, PartitionIndex, Rng, Text};

type Created = Vec<(Text, Result<(), Refused>)>;

pub(super) fn create(
    image: &Image,
    settings: &Settings,
    topics: &[NewPartitions],
    rng: &mut Rng,
) -> (Vec<Record>, Created) {
    let repeated = repeated(topics.iter().map(|topic| &topic.topic));
    let mut seen = BTreeSet::new();
    let mut budget = PartitionBudget::new(image);
    let mut placer = Placer::new(image);
    let mut records = Vec::new();
    let mut created = Created::new();
    for topic in topics.iter().filter(|topic| seen.insert(&topic.topic)) {
        let result = if repeated.contains(&topic.topic) {
            Err(Refused::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name."))
        } else if let Some((_, mirror)) = image.topic_by_name(&topic.topic).and_then(|it| image.read_only_mirror(it.id))
        {
            Err(Refused::new(ErrorCode::POLICY_VIOLATION, mirror.read_only_message(&topic.topic)))
        } else {
            grow(image, topic, &mut budget, &mut placer, rng)
                .and_then(|added| deletion_protection::check_added_partitions(settings, &topic.topic).map(|()| added))
                .map(|added| records.extend(added))
        };
        created.push((topic.topic.clone(), result));
    }
    (records, created)
}

pub(super) fn add(image: &Image, request: &NewPartitions, rng: &mut Rng) -> Result<Vec<Record>, Refused> {
    grow(image, request, &mut PartitionBudget::new(image), &mut Placer::new(image), rng)
}

fn grow(
    image: &Image,
    request: &NewPartitions,
    budget: &mut PartitionBudget,
    placer: &mut Placer<'_>,
    rng: &mut Rng,
) -> Result<Vec<Record>, Refused> {
    let (name, count) = (&request.topic, request.count);
    let Some(topic) = image.topic_by_name(name) else {
        return refuse!(UNKNOWN_TOPIC_OR_PARTITION, "The topic '{name}' does not exist.");
    };
    let current = topic.partition_count();
    if count == current {
        return refuse!(INVALID_PARTITIONS, "Topic already has {current} partition(s).");
    }
    if count < current {
        let message = format!("Topic {name} has {current} partition(s); the new count {count} must be higher.");
        return Err(Refused::new(ErrorCode::INVALID_PARTITIONS, message));
    }
    let added = count - current;
    budget.take(count, added)?;
    types::mark!(
        "partitions-added-during-reassignment",
        topic.partitions.first().is_some_and(|first| !first.removing_replicas.is_empty())
    );
    let replicas = topic.partitions.first().map_or(1, |first| first.target_replicas().count());
    let rack = image.leader_rack(topic);
    let partitions: Vec<Partition> = match &request.assignments {
        Some(chosen) if i32::try_from(chosen.len()) != Ok(added) => {
            let message = format!("The request adds {added} partition(s), but assigns replicas for {}.", chosen.len());
            return Err(Refused::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message));
        }
        Some(chosen) => (current..)
            .zip(chosen)
            .map(|(index, chosen)| assign(image, PartitionIndex(index), chosen, replicas, rack))
            .collect::<Result<_, _>>()?,
        None => placer
            .place(added, i16::try_from(replicas).unwrap_or(i16::MAX), false, rack, rng)?
            .into_iter()
            .map(|replicas| new_partition(image, replicas, rack).expect("each is assigned a live broker"))
            .collect(),
    };
    budget.memory.take(&partitions)?;
    Ok((current..).zip(&partitions).map(|(index, partition)| partition_record(topic.id, index, partition)).collect())
}
