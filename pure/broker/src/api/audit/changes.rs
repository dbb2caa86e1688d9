//! What a request asks to change, without its secrets.

use super::{acl_fields, entity, fields};
use crate::interface::audit::{Field, Fields};
use ::metadata::acl::{CLUSTER, ResourceType};
use ::metadata::config::{ResourceKind, find, split_listener};
use ::metadata::users::{SCRAM_SHA_256, SCRAM_SHA_512};
use std::collections::BTreeMap;
use types::Text;
use wire::Request;

#[derive(Default)]
pub(super) struct Changes {
    pub is_dry_run: bool,
    /// By the type code and name of the resource on which they are authorized.
    pub by_resource: BTreeMap<(i8, Text), Vec<Fields>>,
}

impl Changes {
    fn add(&mut self, resource: ResourceType, name: &Text, change: Fields) {
        self.by_resource.entry((resource.code(), name.clone())).or_default().push(change);
    }

    fn cluster(&mut self, change: Fields) {
        self.add(ResourceType::Cluster, &Text::from_static(CLUSTER), change);
    }

    fn config(&mut self, kind: Option<ResourceKind>, name: &Text, change: Fields) {
        match kind {
            Some(ResourceKind::Topic) => self.add(ResourceType::Topic, name, change),
            Some(ResourceKind::Group) => self.add(ResourceType::Group, name, change),
            Some(ResourceKind::Broker) => self.cluster([fields![broker: name], change].concat()),
            Some(ResourceKind::BrokerLogger) => self.cluster([fields![broker_logger: name], change].concat()),
            Some(ResourceKind::ClientMetrics) => self.cluster([fields![client_metrics: name], change].concat()),
            None => {}
        }
    }
}

pub(super) fn describe(request: &Request) -> Changes {
    let mut changes = Changes::default();
    security(request, &mut changes);
    configs(request, &mut changes);
    topics(request, &mut changes);
    share_groups(request, &mut changes);
    transactional_ids(request, &mut changes);
    cluster(request, &mut changes);
    changes
}

fn security(request: &Request, changes: &mut Changes) {
    match request {
        Request::CreateAcls(request) => {
            for acl in &request.creations {
                changes.cluster(acl_fields!(acl: resource_type, resource_name, resource_pattern_type, principal, host));
            }
        }
        Request::DeleteAcls(request) => {
            for filter in &request.filters {
                changes.cluster(acl_fields!(
                    filter: resource_type_filter, resource_name_filter, pattern_type_filter, principal_filter, host_filter
                ));
            }
        }
        Request::AlterUserScramCredentials(request) => {
            let deletions = request.deletions.iter().map(|user| ("DELETE", &user.name, user.mechanism));
            let upsertions = request.upsertions.iter().map(|user| ("SET", &user.name, user.mechanism));
            for (action, user, mechanism) in deletions.chain(upsertions) {
                let mechanism = match mechanism {
                    SCRAM_SHA_256 => "SCRAM-SHA-256",
                    SCRAM_SHA_512 => "SCRAM-SHA-512",
                    _ => "UNKNOWN",
                };
                changes.cluster(fields![action: action, user: user, mechanism: mechanism]);
            }
        }
        Request::AlterClientQuotas(request) => {
            changes.is_dry_run = request.validate_only;
            for entry in &request.entries {
                let entity = entity(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)));
                let quotas = entry.ops.iter().map(|op| match op.remove {
                    true => format!("{}=<deleted>", op.key),
                    false => format!("{}={}", op.key, op.value),
                });
                changes.cluster(fields![entity: &entity, quotas: &Text::from(quotas.collect::<Vec<_>>().join(","))]);
            }
        }
        _ => {}
    }
}

fn transactional_ids(request: &Request, changes: &mut Changes) {
    let Request::DeleteTransactionalIds(request) = request else { return };
    changes.is_dry_run = request.validate_only;
    for id in &request.transactional_ids {
        changes.add(ResourceType::TransactionalId, id, fields![action: "DELETE", idle_ms: request.idle_ms]);
    }
}

fn configs(request: &Request, changes: &mut Changes) {
    match request {
        Request::AlterConfigs(request) => {
            changes.is_dry_run = request.validate_only;
            for resource in &request.resources {
                let kind = ResourceKind::from_code(resource.resource_type);
                changes.config(kind, &resource.resource_name, fields![action: "DELETE_ALL"]);
                for entry in &resource.configs {
                    changes.config(kind, &resource.resource_name, config(kind, "SET", &entry.name, &entry.value));
                }
            }
        }
        Request::IncrementalAlterConfigs(request) => {
            changes.is_dry_run = request.validate_only;
            for resource in &request.resources {
                let kind = ResourceKind::from_code(resource.resource_type);
                for entry in &resource.configs {
                    let action = match entry.config_operation {
                        0 => "SET",
                        1 => "DELETE",
                        2 => "APPEND",
                        3 => "SUBTRACT",
                        _ => "UNKNOWN",
                    };
                    changes.config(kind, &resource.resource_name, config(kind, action, &entry.name, &entry.value));
                }
            }
        }
        _ => {}
    }
}

/// The value of an unknown config is hidden too: its name may be a misspelled password's.
fn config(kind: Option<ResourceKind>, action: &'static str, name: &Text, value: &Option<Text>) -> Fields {
    let unprefixed = split_listener(name).map_or(name.as_str(), |(_, rest)| rest);
    let is_public = kind == Some(ResourceKind::BrokerLogger)
        || kind.and_then(|kind| find(kind, unprefixed)).is_some_and(|definition| !definition.is_sensitive());
    let value = if is_public || value.is_none() { Field::from(value) } else { Field::from("[hidden]") };
    [fields![action: action, config: name], vec![("value", value)]].concat()
}

fn topics(request: &Request, changes: &mut Changes) {
    match request {
        Request::CreateTopics(request) => {
            changes.is_dry_run = request.validate_only;
            for topic in &request.topics {
                let size = fields![partitions: topic.num_partitions, replication_factor: topic.replication_factor];
                changes.add(ResourceType::Topic, &topic.name, size);
                for entry in &topic.configs {
                    let kind = Some(ResourceKind::Topic);
                    changes.config(kind, &topic.name, config(kind, "SET", &entry.name, &entry.value));
                }
            }
        }
        Request::CreatePartitions(request) => {
            changes.is_dry_run = request.validate_only;
            for topic in &request.topics {
                changes.add(ResourceType::Topic, &topic.name, fields![partitions: topic.count]);
            }
        }
        Request::DeleteRecords(request) => {
            for topic in &request.topics {
                for partition in &topic.partitions {
                    let change = fields![partition: partition.partition_index, before_offset: partition.offset];
                    changes.add(ResourceType::Topic, &topic.name, change);
                }
            }
        }
        Request::OffsetDelete(request) => {
            for topic in &request.topics {
                let partitions: Vec<i32> = topic.partitions.iter().map(|partition| partition.partition_index).collect();
                changes.add(
                    ResourceType::Group,
                    &request.group_id,
                    fields![topic: &topic.name, partitions: &partitions],
                );
            }
        }
        _ => {}
    }
}

fn share_groups(request: &Request, changes: &mut Changes) {
    match request {
        Request::AlterShareGroupOffsets(request) => {
            for topic in &request.topics {
                for reset in &topic.partitions {
                    let change = fields![topic: &topic.topic_name, partition: reset.partition_index, start_offset: reset.start_offset];
                    changes.add(ResourceType::Group, &request.group_id, change);
                }
            }
        }
        Request::DeleteShareGroupOffsets(request) => {
            for topic in &request.topics {
                changes.add(ResourceType::Group, &request.group_id, fields![topic: &topic.topic_name]);
            }
        }
        _ => {}
    }
}

fn cluster(request: &Request, changes: &mut Changes) {
    match request {
        Request::ElectLeaders(request) => {
            changes.cluster(fields![election: if request.election_type == 0 { "PREFERRED" } else { "UNCLEAN" }]);
            for topic in request.topic_partitions.iter().flatten() {
                changes.cluster(fields![topic: &topic.topic, partitions: &topic.partitions]);
            }
        }
        Request::AlterPartitionReassignments(request) => {
            for topic in &request.topics {
                for target in &topic.partitions {
                    changes.cluster(
                        fields![topic: &topic.name, partition: target.partition_index, replicas: &target.replicas],
                    );
                }
            }
        }
        Request::AlterReplicaLogDirs(request) => {
            for directory in &request.dirs {
                for topic in &directory.topics {
                    changes
                        .cluster(fields![topic: &topic.name, partitions: &topic.partitions, log_dir: &directory.path]);
                }
            }
        }
        Request::UpdateFeatures(request) => {
            changes.is_dry_run = request.validate_only;
            for update in &request.feature_updates {
                changes.cluster(fields![feature: &update.feature, level: update.max_version_level]);
            }
        }
        Request::UnregisterBroker(request) => changes.cluster(fields![node: request.broker_id]),
        Request::UnregisterController(request) => changes.cluster(fields![node: request.controller_id]),
        Request::AlterMaintenance(request) => {
            changes.cluster(fields![node: request.node_id, duration_ms: request.duration_ms]);
        }
        Request::AlterMirror(request) => {
            changes.is_dry_run = request.validate_only;
            changes.cluster(fields![link: &request.link, action: &request.action]);
            request.topics.iter().for_each(|topic| changes.cluster(fields![topic: &topic.name]));
        }
        Request::AddRaftVoter(request) => changes.cluster(fields![node: request.voter_id]),
        Request::RemoveRaftVoter(request) => changes.cluster(fields![node: request.voter_id]),
        _ => {}
    }
}
