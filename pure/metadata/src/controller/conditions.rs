//! Changes a node's condition, together with the leaderships and ISRs that follow from it.

use super::partition_change::{Rules, walk_broker};
use super::{Reservation, Reserved, after};
use crate::api_error::refuse;
use crate::condition::{Demotion, Fitness, Maintenance, demotion_record, maintenance_record};
use crate::config::Settings;
use crate::generated::Record;
use crate::image::{Image, Partition};
use crate::stop_check::{Objection, risks};
use crate::{Refused, balancer};
use types::NodeId;

/// The most partitions that an objection names.
const NAMED_MAX: usize = 5;

/// Demotes a broker, or lets it return. It then rejoins the ISRs through its leaders.
pub(super) fn set_demotion(
    image: &Image,
    settings: &Settings,
    node: NodeId,
    demotion: Option<&Demotion>,
) -> Vec<Record> {
    with_partition_changes(image, settings, node, demotion_record(node, demotion))
}

/// Reserves a node's stop, unless something speaks against it. Decisions are serial, so only one reservation can succeed.
pub(super) fn begin_maintenance(
    image: &Image,
    settings: &Settings,
    voters: &[NodeId],
    request: &Reservation,
) -> Result<(Vec<Record>, Reserved), Refused> {
    let Reservation { node, holder, until, .. } = *request;
    let Some(incarnation) = image.incarnation(node) else {
        return refuse!(BROKER_ID_NOT_REGISTERED, "Node {node} is registered neither as a broker nor as a controller.");
    };
    if !image.kafka_nodes(voters.iter().copied()).is_empty() {
        let message = "Maintenance is unavailable while a node runs Kafka. Use `vltava broker can-stop`.";
        return refuse!(UNSUPPORTED_VERSION, "{message}");
    }
    let mut objections = objections(image, settings, voters, request);
    if !objections.is_empty() {
        // A reservation must not expire because another node is sick. The objections still speak against the stop.
        let current = image.maintenance(node).filter(|_| request.takes_over);
        let renewal = current.map(|it| maintenance_record(node, Some(&Maintenance { holder, until, ..*it })));
        let text = "its maintenance was renewed".to_owned();
        objections.extend(renewal.is_some().then_some(Objection {
            kind: crate::stop_check::RENEWED,
            text,
            is_temporary: true,
        }));
        return Ok((Vec::from_iter(renewal), Reserved { objections, leaderships: 0 }));
    }
    let record = maintenance_record(node, Some(&Maintenance { holder, incarnation, until }));
    let records = with_partition_changes(image, settings, node, record);
    let leaderships = movable_leaderships(&after(image, &records), node);
    Ok((records, Reserved { objections, leaderships }))
}

pub(super) fn end_maintenance(image: &Image, settings: &Settings, node: NodeId) -> Vec<Record> {
    let record = image.maintenance(node).map(|_| maintenance_record(node, None));
    record.map(|record| with_partition_changes(image, settings, node, record)).unwrap_or_default()
}

fn objections(image: &Image, settings: &Settings, voters: &[NodeId], request: &Reservation) -> Vec<Objection> {
    let node = request.node;
    let is_foreign =
        |(other, it): &(NodeId, &Maintenance)| *other != node || it.holder != request.holder && !request.takes_over;
    let reserved = image.nodes_in_maintenance().filter(is_foreign).map(|(other, _)| Objection::maintenance(other));
    let is_running = |other: NodeId| !request.unresponsive.contains(&other);
    let of_partitions = risks(image, settings, node, &is_running).into_iter();
    let of_partitions =
        of_partitions.map(|(risk, partitions)| risk.objection(&balancer::titles(image, &partitions, NAMED_MAX)));
    let all = reserved.chain(Objection::of_quorum(node, voters, &is_running)).chain(of_partitions);
    all.filter(|it| it.is_temporary || !request.allows_downtime).collect()
}

/// Every partition change applies the conditions, so an empty one is enough.
fn with_partition_changes(image: &Image, settings: &Settings, node: NodeId, record: Record) -> Vec<Record> {
    let mut records = vec![record];
    let next = after(image, &records);
    let is_affected = |partition: &Partition| {
        partition.leader.is_some()
            && partition.isr.contains(&node)
            && partition.isr.iter().any(|member| next.fitness(partition, *member) != Fitness::Fit)
    };
    records.extend(walk_broker(&Rules::new(&next, settings), node, is_affected, |_| ()));
    records
}

/// The partitions that it leads although another replica is in sync.
fn movable_leaderships(image: &Image, node: NodeId) -> usize {
    let partitions = image.topics_of(node).flat_map(|topic| &topic.partitions);
    partitions.filter(|partition| partition.leader == Some(node) && partition.isr.len() > 1).count()
}
