//! Metadata 0 to 13: brokers, topics, partitions and their leaders.
//!
//! 1 distinguishes null (all topics) from empty (none), 4 may forbid creating topics, 5 lists offline replicas, 7 has
//! leader epochs, 8 authorised operations (KIP-430), 9 is flexible, 10 and 12 accept topic ids (KIP-516), 13 may ask
//! the client to bootstrap again (KIP-1102).

use super::authorization::Caller;
use super::request_limits::refuse_repeats;
use super::{ControllerOp, Outcome, Request, Shard, ShardOp, Step, reached};
use crate::api::endpoints::Reachable;
use crate::requests::forwarding::awaits_first_broker;
use ::metadata::acl::{Operation, ResourceType};
use ::metadata::controller::Reply;
use ::metadata::dead_letters;
use ::metadata::names::{is_flagged_internal, validate_topic};
use std::collections::BTreeSet;
use types::{ErrorCode, NodeId, Text, TopicId};
use wire::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::{MetadataRequest, MetadataResponse};

/// The clients whose pattern subscriptions leave out internal topics, by the software name of their ApiVersions request.
const SKIPPING_INTERNAL_TOPICS: [&str; 2] = ["apache-kafka-java", "vltava"];

pub(crate) fn start(shard: &mut Shard, request: Request, body: MetadataRequest) -> Step {
    let ids = body.topics.iter().flatten().map(|topic| topic.topic_id).filter(|id| !id.is_zero());
    if let Some(refused) = refuse_repeats(&request, ids) {
        return refused;
    }
    let caller = Caller::of(shard, &request);
    let mut missing = topics_to_create(shard, &request, &body);
    missing.retain(|name| caller.may(shard, Operation::Describe, ResourceType::Topic, name).is_ok());
    let denied = caller.deny_creations(shard, &mut missing, |name| name);
    let refused = Vec::from_iter(denied.into_iter().map(|name| (name, ErrorCode::TOPIC_AUTHORIZATION_FAILED)));
    if missing.is_empty() {
        let response = respond(shard, &request, &body, &refused);
        return shard.close_if_stale(request.slot.connection, response);
    }
    let names = missing.iter().map(Text::detached).collect();
    let create = ShardOp::Controller(Box::new(ControllerOp::AutoCreate(names)));
    Step::one(create, move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::CreateTopics(results)) => results,
            other => other.refuse_all(missing),
        };
        let failed = results.into_iter().filter_map(|(name, result)| Some((name, result.err()?.code)));
        let failed: Vec<(Text, ErrorCode)> = failed.chain(refused).collect();
        let response = respond(shard, &request, &body, &failed);
        shard.close_if_stale(request.slot.connection, response)
    })
}

/// The requested topics that do not exist and may be created automatically.
fn topics_to_create(shard: &Shard, request: &Request, body: &MetadataRequest) -> Vec<Text> {
    let allowed = request.version < 4 || body.allow_auto_topic_creation;
    if !allowed
        || !shard.context.settings.get(setting!("auto.create.topics.enable"))
        || awaits_first_broker(&shard.context)
    {
        return Vec::new();
    }
    let names = body.topics.iter().flatten().filter_map(|topic| topic.name.clone());
    let missing: BTreeSet<Text> = names
        .filter(|name| validate_topic(name).is_ok() && shard.context.image.topic_by_name(name).is_none())
        .collect();
    missing.into_iter().take(types::limits::TOPICS_PER_REQUEST_MAX).collect()
}

fn respond(shard: &mut Shard, request: &Request, body: &MetadataRequest, failed: &[(Text, ErrorCode)]) -> Step {
    let all = match &body.topics {
        None => true,
        Some(topics) => request.version == 0 && topics.is_empty(),
    };
    if let Some(peer) = shard.connections.peer(request.slot.connection) {
        shard.health.advertised_address.check(&mut shard.context, peer);
    }
    shard.health.unauthenticated.check(&mut shard.context, &shard.connections, request);
    let mut topics = Vec::new();
    let view = View {
        unreachable: shard.brokers_out_of_reach(request.slot.connection),
        unreachable_code: match request.version {
            // Kafka's clients know this error from the version of Kafka 2.0 on.
            6.. => ErrorCode::LISTENER_NOT_FOUND,
            _ => ErrorCode::LEADER_NOT_AVAILABLE,
        },
        operations: body.include_topic_authorized_operations,
        caller: Caller::of(shard, request),
    };
    if all {
        // Other clients match patterns against the whole list, so `^.*jobs` would get failed jobs again from `__dlq.jobs`.
        let peer = shard.connections.peer(request.slot.connection);
        let lists_dead_letters = peer.is_some_and(|peer| SKIPPING_INTERNAL_TOPICS.contains(&&*peer.software_name));
        let is_seen = |topic: &&std::sync::Arc<::metadata::Topic>| {
            (lists_dead_letters || !dead_letters::is_default_topic(&topic.name))
                && view.caller.sees(shard, Operation::Describe, ResourceType::Topic, &topic.name)
        };
        topics.extend(shard.context.image.topics().filter(is_seen).map(|topic| describe(shard, topic, &view)));
    } else {
        let mut seen = BTreeSet::new();
        for topic in body.topics.iter().flatten() {
            if seen.insert((topic.name.clone(), topic.topic_id)) {
                topics.push(one(shard, topic.topic_id, topic.name.as_ref(), &view, failed));
            }
        }
    }
    let operations = match body.include_cluster_authorized_operations {
        true => view.caller.operations_on_cluster(shard),
        false => i32::MIN,
    };
    let brokers = shard.known_brokers(request.slot.connection);
    let response = MetadataResponse {
        controller_id: shard.controller_among(&brokers).0,
        brokers: brokers.into_iter().map(|broker| reached!(broker, MetadataResponseBroker { node_id })).collect(),
        cluster_id: Some(shard.context.node.cluster_id.clone()),
        topics,
        cluster_authorized_operations: operations,
        ..Default::default()
    };
    request.reply(&response)
}

fn one(
    shard: &Shard,
    id: TopicId,
    name: Option<&Text>,
    view: &View,
    failed: &[(Text, ErrorCode)],
) -> MetadataResponseTopic {
    let found = match name {
        Some(name) if id.is_zero() => shard.context.image.topic_by_name(name),
        Some(_) | None => shard.context.image.topic(id),
    };
    // An unauthorized caller learns neither the name for an id nor the id for a name, nor whether the topic exists.
    let resolved_name = found.map(|topic| &topic.name).or(name);
    let may = resolved_name.map(|name| view.caller.may(shard, Operation::Describe, ResourceType::Topic, name));
    if let Some(Err(error_code)) = may {
        return MetadataResponseTopic { error_code, name: name.cloned(), topic_id: id, ..Default::default() };
    }
    if let Some(topic) = found {
        return describe(shard, topic, view);
    }
    let error_code = match name {
        Some(name) if id.is_zero() => match failed.iter().find(|(failed, _)| failed == name) {
            Some((_, code)) => *code,
            None if validate_topic(name).is_ok() => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            None => ErrorCode::INVALID_TOPIC_EXCEPTION,
        },
        Some(_) | None => ErrorCode::UNKNOWN_TOPIC_ID,
    };
    // Authorized operations are looked up by name, which an unknown id does not have.
    let silent = [ErrorCode::UNKNOWN_TOPIC_ID, ErrorCode::TOPIC_AUTHORIZATION_FAILED].contains(&error_code);
    let operations = name.filter(|_| view.operations && !silent);
    MetadataResponseTopic {
        error_code,
        name: name.cloned(),
        topic_id: id,
        topic_authorized_operations: operations
            .map_or(i32::MIN, |name| view.caller.operations(shard, ResourceType::Topic, name)),
        ..Default::default()
    }
}

/// What one client sees of topics.
struct View {
    /// Brokers that lack the client's listener.
    unreachable: Vec<NodeId>,
    /// The error for a partition that one of them leads.
    unreachable_code: ErrorCode,
    operations: bool,
    caller: Caller,
}

fn describe(shard: &Shard, topic: &::metadata::Topic, view: &View) -> MetadataResponseTopic {
    let partition = |(index, partition): (i32, &std::sync::Arc<::metadata::Partition>)| {
        let (leader, error_code) =
            match partition.leader.filter(|leader| !shard.replication.is_suspected(&shard.context, *leader)) {
                None => (None, ErrorCode::LEADER_NOT_AVAILABLE),
                Some(leader) if view.unreachable.contains(&leader) => (None, view.unreachable_code),
                Some(leader) => (Some(leader), ErrorCode::NONE),
            };
        MetadataResponsePartition {
            error_code,
            partition_index: index,
            leader_id: leader.map_or(-1, |leader| leader.0),
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: ids(&partition.replicas),
            isr_nodes: ids(&partition.isr),
            offline_replicas: ids(&offline_replicas(&shard.context.image, partition, &view.unreachable)),
            ..Default::default()
        }
    };
    MetadataResponseTopic {
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_flagged_internal(&topic.name),
        partitions: (0..).zip(&topic.partitions).map(partition).collect(),
        topic_authorized_operations: match view.operations {
            true => view.caller.operations(shard, ResourceType::Topic, &topic.name),
            false => i32::MIN,
        },
        ..Default::default()
    }
}

/// The replicas that are offline or unreachable for this client.
pub(crate) fn offline_replicas(
    image: &::metadata::Image,
    partition: &::metadata::Partition,
    unreachable: &[NodeId],
) -> Vec<NodeId> {
    let mut offline = image.offline_replicas(partition);
    if !unreachable.is_empty() {
        let is_offline = |node: &NodeId| offline.contains(node) || unreachable.contains(node);
        offline = partition.replicas.iter().copied().filter(is_offline).collect();
    }
    offline
}

pub(crate) fn ids(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}
