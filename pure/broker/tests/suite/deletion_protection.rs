//! Deletion protection, through a broker whose controller is dedicated.

use crate::brokers::Brokers;
use crate::remote_storage::fixture::URL;
use crate::share_partitions::queue::{alter_configs, message};
use metadata::config::ResourceKind::{Broker, Topic};
use metadata::deletion_protection::{BROKER_SETTING, TOPIC_SETTING};
use types::{ErrorCode, Uuid};

const INTERNAL: [&str; 4] = ["__consumer_offsets", "__share_group_state", "__transaction_state", "_schemas"];

/// Node 1 is the controller, and node 2 the broker.
fn start(settings: &[(&str, &str)], own: &[(i32, &str, &str)]) -> Brokers {
    Brokers::start_with(2, 1, 2, settings, &[&[(1, "process.roles", "controller")], own].concat())
}

fn create(brokers: &mut Brokers, name: &str) -> Uuid {
    let topic =
        message!(create_topics_request::CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1 });
    let created = brokers
        .exchange(2, 7, &message!(CreateTopicsRequest { topics: vec![topic], timeout_ms: 5000 }))
        .topics
        .remove(0);
    assert_eq!(created.error_code, ErrorCode::NONE, "{created:?}");
    brokers.sleep_ms(1000);
    created.topic_id
}

/// Returns the protected topics. The others are deleted.
fn delete(brokers: &mut Brokers, version: i16, names: &[&str]) -> Vec<String> {
    let topic_names = names.iter().map(|name| (*name).into()).collect();
    let mut results =
        brokers.exchange(2, version, &message!(DeleteTopicsRequest { topic_names, timeout_ms: 5000 })).responses;
    assert_eq!(results.len(), names.len());
    results.retain(|result| !result.error_code.is_ok());
    assert!(results.iter().all(|result| result.error_code == ErrorCode::TOPIC_DELETION_DISABLED), "{results:?}");
    results.into_iter().map(|result| result.name.unwrap_or_default().to_string()).collect()
}

#[track_caller]
fn check_refused(brokers: &mut Brokers, topic_id: Uuid, advice: &str) {
    let topics = vec![message!(delete_topics_request::DeleteTopicState { name: None, topic_id })];
    let result =
        brokers.exchange(2, 6, &message!(DeleteTopicsRequest { topics, timeout_ms: 5000 })).responses.remove(0);
    assert_eq!(result.error_code, ErrorCode::TOPIC_DELETION_DISABLED);
    assert!(result.error_message.as_ref().is_some_and(|message| message.contains(advice)), "{result:?}");
}

#[test]
fn the_file_of_either_node_protects_the_internal_topics() {
    // With a bucket, the request is held for the last uploads.
    for (node, settings) in [(1, &[][..]), (2, &[]), (2, &[URL])] {
        let brokers = &mut start(settings, &[(node, BROKER_SETTING, "true"), (3 - node, BROKER_SETTING, "false")]);
        for id in INTERNAL.map(|name| create(brokers, name)) {
            check_refused(
                brokers,
                id,
                &format!("of node {node}. To delete it, first run `vltava config alter --broker default"),
            );
        }
        alter_configs(brokers, 2, Topic, "_schemas", &[(TOPIC_SETTING, "false")]).unwrap();
        for version in [0, 5] {
            create(brokers, "t");
            assert_eq!(delete(brokers, version, &[&INTERNAL[..], &["t"]].concat()), INTERNAL);
        }
        alter_configs(brokers, 2, Broker, "", &[(BROKER_SETTING, "false")]).unwrap();
        assert_eq!(delete(brokers, 5, &INTERNAL), [""; 0]);
    }
}

#[test]
fn a_replacement_of_all_configs_lifts_a_protection_only_by_name() {
    for (kind, resource, setting, command) in [
        (Topic, "own", TOPIC_SETTING, "topic alter own --config"),
        (Broker, "", BROKER_SETTING, "config alter --broker default"),
        (Broker, "2", BROKER_SETTING, "config alter --broker 2"),
    ] {
        let brokers = &mut start(&[("vltava.schema.registry.topic", "own"), (BROKER_SETTING, "false")], &[]);
        let id = create(brokers, "own");
        alter_configs(brokers, 2, kind, resource, &[(setting, "TRUE")]).unwrap();
        for change in [("compression.type", "lz4"), (setting, "false")] {
            assert_eq!(delete(brokers, 5, &["own"]), ["own"]);
            check_refused(brokers, id, &format!("`vltava {command} {setting}=false`"));
            let config = |(name, value): (&str, &str)| {
                message!(alter_configs_request::AlterableConfig { name: name.into(), value: Some(value.into()) })
            };
            // This cluster default cannot be removed.
            let min_isr = resource.is_empty().then_some(("min.insync.replicas", "1"));
            let resources = vec![message!(alter_configs_request::AlterConfigsResource {
                resource_type: kind.code(),
                resource_name: resource.into(),
                configs: min_isr.into_iter().chain([change]).map(config).collect()
            })];
            let response = brokers.exchange(2, 2, &message!(AlterConfigsRequest { resources }));
            assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{response:?}");
            brokers.sleep_ms(100);
        }
        assert_eq!(delete(brokers, 5, &["own"]), [""; 0]);
    }
}

#[test]
fn the_deletion_of_an_internal_topic_is_reported_although_it_is_created_again() {
    let brokers = &mut start(&[(BROKER_SETTING, "false")], &[]);
    for name in ["t", INTERNAL[0]] {
        create(brokers, name);
        assert!(delete(brokers, 5, &[name]).is_empty());
        create(brokers, name);
    }
    let issues = brokers.health_issues(2);
    assert!(issues.iter().any(|issue| issue.text.contains("in them: __consumer_offsets. Set")), "{issues:?}");
}
