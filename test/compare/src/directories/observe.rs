//! Reads everything that a client can see of a cluster, without changing it.

use super::admin::{BROKER, TOPIC};
use super::client::{Client, Partition, Target};
use super::view::View;
use super::{Result, observe_log};
use std::collections::BTreeSet;
use types::Text;
use wire::describe_configs_request::DescribeConfigsResource;
use wire::describe_quorum_request::{PartitionData, TopicData};
use wire::{
    ApiVersionsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
    DescribeGroupsRequest, DescribeQuorumRequest, DescribeTransactionsRequest, DescribeUserScramCredentialsRequest,
    ListGroupsRequest, ListTransactionsRequest, OffsetFetchRequest,
};

pub fn everything(client: &mut Client) -> Result<View> {
    client.wait_until_ready()?;
    let mut view = View::default();
    for part in [cluster, topics, groups, transactions, security] {
        part(client, &mut view)?;
    }
    Ok(view)
}

fn cluster(client: &mut Client, view: &mut View) -> Result<()> {
    let (client_software_name, client_software_version) = ("compare".into(), "1".into());
    let request = message!(ApiVersionsRequest { client_software_name, client_software_version });
    for feature in client.call(Target::Any, 4, &request)?.finalized_features {
        view.add(format!("cluster feature {}", feature.name), feature.max_version_level);
    }
    let log =
        message!(TopicData { topic_name: "__cluster_metadata".into(), partitions: vec![PartitionData::default()] });
    let quorum = client.call(Target::Any, 2, &message!(DescribeQuorumRequest { topics: vec![log] }))?;
    for voter in &quorum.topics[0].partitions[0].current_voters {
        // A static quorum stores no directory ids.
        let directory = client.layout.has_dynamic_quorum.then_some(voter.replica_directory_id);
        view.add(format!("cluster voter {} directory", voter.replica_id), directory);
    }
    for node in quorum.nodes {
        view.add(format!("cluster voter {} listeners", node.node_id), node.listeners);
    }
    configs(client, view, BROKER, "")?;
    client.layout.nodes().try_for_each(|node| configs(client, view, BROKER, &node.to_string()))
}

/// Dynamic configuration only: defaults are not stored in the directories.
fn configs(client: &mut Client, view: &mut View, resource_type: i8, name: &str) -> Result<()> {
    let resource =
        message!(DescribeConfigsResource { resource_type, resource_name: name.into(), configuration_keys: None });
    let to = name.parse().map_or(Target::Any, Target::Node);
    let response = client.call(to, 4, &message!(DescribeConfigsRequest { resources: vec![resource] }))?;
    for config in response.results[0].configs.iter().filter(|config| (1..=3).contains(&config.config_source)) {
        view.add(format!("config {} of {name:?} (value, source)", config.name), (&config.value, config.config_source));
    }
    Ok(())
}

fn topics(client: &mut Client, view: &mut View) -> Result<()> {
    let metadata = client.metadata(1, None)?;
    view.add("cluster id".to_owned(), metadata.cluster_id);
    for broker in metadata.brokers {
        view.add(format!("cluster broker {}", broker.node_id), broker);
    }
    for topic in metadata.topics {
        let name = topic.name.unwrap_or_default();
        view.add(format!("topic {name} (id, internal)"), (topic.topic_id, topic.is_internal));
        configs(client, view, TOPIC, &name)?;
        for one in topic.partitions {
            let partition = Partition { topic: name.clone(), index: one.partition_index };
            view.add(format!("topic {partition} (replicas, offline)"), (one.replica_nodes, one.offline_replicas));
            // Coordinators may append to their logs at any time. Their state is compared instead.
            if !topic.is_internal {
                observe_log::everything(client, view, &partition)?;
            }
        }
    }
    for replica in client.replicas()? {
        view.add(format!("replica {} in {} is future", replica.partition, replica.log_dir), replica.is_future);
    }
    Ok(())
}

pub fn groups(client: &mut Client, view: &mut View) -> Result<()> {
    for node in client.layout.nodes() {
        for listed in client.call(Target::Node(node), 5, &ListGroupsRequest::default())?.groups {
            let id = &listed.group_id;
            let offset_count = offsets(client, view, id)?;
            // An empty group without offsets may be removed at any time.
            if offset_count > 0 || listed.group_state != "Empty" {
                let request = message!(DescribeGroupsRequest { groups: vec![id.clone()] });
                view.add(format!("group {id} description"), client.call(Target::Group(id), 5, &request)?.groups);
                view.add(format!("group {id} listing"), &listed);
            }
        }
    }
    Ok(())
}

fn offsets(client: &mut Client, view: &mut View, group: &Text) -> Result<usize> {
    let before = view.count();
    for require_stable in [false, true] {
        let request = message!(OffsetFetchRequest { group_id: group.clone(), topics: None, require_stable });
        for topic in client.attempt(Target::Group(group), 7, &request)?.topics {
            for one in topic.partitions {
                let name =
                    format!("group {group} offset {}-{} stable={require_stable}", topic.name, one.partition_index);
                view.add(name, (one.error_code, one.committed_offset, one.committed_leader_epoch, one.metadata));
            }
        }
    }
    Ok(view.count() - before)
}

fn transactions(client: &mut Client, view: &mut View) -> Result<()> {
    for node in client.layout.nodes() {
        for listed in client.call(Target::Node(node), 0, &ListTransactionsRequest::default())?.transaction_states {
            let id = &listed.transactional_id;
            let request = message!(DescribeTransactionsRequest { transactional_ids: vec![id.clone()] });
            let mut state = client.call(Target::Transaction(id), 0, &request)?.transaction_states.remove(0);
            // Vltava adds the producer's address, which is not stored.
            state.unknown_tagged_fields = Default::default();
            state.topics.sort_by_key(|topic| topic.topic.clone());
            state.topics.iter_mut().for_each(|topic| topic.partitions.sort_unstable());
            view.add(format!("transaction {id}"), state);
        }
    }
    Ok(())
}

fn security(client: &mut Client, view: &mut View) -> Result<()> {
    let any_acl = message!(DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    });
    for resource in client.call(Target::Any, 3, &any_acl)?.resources {
        let acls = resource.acls.into_iter().map(|acl| (acl.principal, acl.host, acl.operation, acl.permission_type));
        let name = format!("acls {} {:?}", resource.resource_name, (resource.resource_type, resource.pattern_type));
        view.add(name, acls.collect::<BTreeSet<_>>());
    }
    for entry in client.call(Target::Any, 1, &DescribeClientQuotasRequest::default())?.entries.unwrap_or_default() {
        let entity: BTreeSet<_> = entry.entity.into_iter().map(|part| (part.entity_type, part.entity_name)).collect();
        entry.values.iter().for_each(|quota| view.add(format!("quota {} {entity:?}", quota.key), quota.value));
    }
    for user in client.call(Target::Any, 0, &message!(DescribeUserScramCredentialsRequest { users: None }))?.results {
        for credential in user.credential_infos {
            view.add(format!("user {} mechanism {}", user.user, credential.mechanism), credential.iterations);
        }
    }
    Ok(())
}
