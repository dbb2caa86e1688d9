//! New topics that adopt records from the bucket.

use super::fixture::*;
use super::restore::FREQUENT_UPLOADS;
use crate::brokers::Brokers;
use crate::directories::{fetch, partitions, produce};
use crate::share_partitions::queue::{cluster, create_topic, message};
use crate::streams_groups::{coordinator, join, stateful};
use broker::remote::Bucket;
use metadata::config::{REMOTE_TOPIC_ID, ResourceKind};
use types::ErrorCode;
use wire::create_topics_response::CreatableTopicResult;

const ID: &str = "q1Sh-9_ISia_zwGINzRvyQ";
const ADOPTS: (&str, &str) = (REMOTE_TOPIC_ID, ID);

/// Returns the result of the last topic.
fn create(brokers: &mut Brokers, node: i32, names: &[&str], configs: &[(&str, &str)]) -> CreatableTopicResult {
    let config = |&(name, value): &(&str, &str)| {
        message!(create_topics_request::CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
    };
    let topic = |&name: &&str| {
        message!(create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.iter().map(config).collect()
        })
    };
    let request = message!(CreateTopicsRequest { topics: names.iter().map(topic).collect(), timeout_ms: 5000 });
    brokers.exchange(node, 7, &request).topics.pop().expect("each topic has a result")
}

fn check_refused(brokers: &mut Brokers, names: &[&str], configs: &[(&str, &str)], why: &str) {
    let result = create(brokers, 1, names, configs);
    assert!(result.error_message.as_ref().is_some_and(|message| message.contains(why)), "{why}: {result:?}");
}

#[test]
fn every_replica_gets_the_records_under_the_given_id() {
    for replicas in [&[1][..], &[2, 3, 1]] {
        for configs in [&[][..], &[TIERED]] {
            let mut brokers = cluster(replicas.len(), &[&[URL], FREQUENT_UPLOADS].concat());
            create_topic(&mut brokers, "t", &[&[1]], &[]);
            for value in ["a", "b"] {
                assert_eq!(produce(&mut brokers, 1, "t", 0, value), ErrorCode::NONE);
            }
            for key in brokers.offload(0).objects("") {
                let copy = key.replace(key.split('/').nth(2).expect("the topic's id"), ID);
                let bytes = brokers.bucket.get(&key, u64::MAX).expect("it was listed");
                brokers.bucket.put(&copy, bytes).expect("the bucket is up");
            }

            let leader = replicas[0];
            brokers.bucket.set_down(true);
            // The second partition has no objects.
            create_topic(&mut brokers, "copy", &[replicas, replicas], &[&[ADOPTS], configs].concat());
            let state = partitions(&mut brokers, 1, "copy").remove(0);
            assert_eq!((state.leader_epoch, state.isr_nodes), (0, vec![leader]));
            assert_ne!(produce(&mut brokers, leader, "copy", 0, "early"), ErrorCode::NONE);

            brokers.bucket.set_down(false);
            brokers.sleep_ms(3 * SETTLE_MS);
            for (index, state) in (0..).zip(partitions(&mut brokers, 1, "copy")) {
                assert_eq!(state.isr_nodes.len(), replicas.len(), "{:#?}", brokers.lines);
                assert_eq!(produce(&mut brokers, leader, "copy", index, "c"), ErrorCode::NONE);
            }
            assert_eq!(fetch(&mut brokers, leader, "copy", 0).expect("it leads"), ["a", "b", "c"]);

            brokers.stop(leader);
            brokers.restart(leader, &[0]);
            brokers.sleep_ms(SETTLE_MS);
            let successor = replicas[1 % replicas.len()];
            assert_eq!(fetch(&mut brokers, successor, "copy", 0).expect("it leads"), ["a", "b", "c"]);
        }
    }
}

#[test]
fn the_id_must_be_unused_and_the_topic_backed_up() {
    check_refused(&mut cluster(1, &[]), &["a"], &[ADOPTS], "needs a bucket");
    let brokers = &mut start(&[], &[]);
    for id in ["", "t", "AAAAAAAAAAAAAAAAAAAAAA", "AAAAAAAAAAAAAAAAAAAAAQ"] {
        check_refused(brokers, &["a"], &[(REMOTE_TOPIC_ID, id)], "must be a random topic id");
    }
    check_refused(brokers, &["a"], &[ADOPTS, ("vltava.remote.backup.enable", "false")], "backed up");
    check_refused(brokers, &["a"], &[ADOPTS, TIERED, ("remote.log.copy.disable", "true")], "backed up");
    check_refused(brokers, &["__transaction_state"], &[ADOPTS], "internal");
    check_refused(brokers, &["a", "b"], &[ADOPTS], "another topic");
    check_refused(brokers, &["b"], &[ADOPTS], "another topic");
    assert!(brokers.try_alter(ResourceKind::Topic, "t", &[ADOPTS]).is_err());
}

#[test]
fn it_needs_alter_on_the_cluster() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let mut brokers = cluster(3, &[URL, authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let created = create(&mut brokers, 2, &["allowed"], &[ADOPTS]);
    assert_eq!(created.topic_id.to_string(), ID);
    assert!(created.configs.iter().flatten().all(|config| config.name != REMOTE_TOPIC_ID));

    // Only Create and ClusterAction remain.
    let allow = |operation| {
        message!(create_acls_request::AclCreation {
            resource_type: 4,
            resource_name: "kafka-cluster".into(),
            resource_pattern_type: 3,
            principal: "User:*".into(),
            host: "*".into(),
            operation,
            permission_type: 3
        })
    };
    brokers.exchange(1, 2, &message!(CreateAclsRequest { creations: vec![allow(5), allow(9)] }));
    brokers.sleep_ms(1000);
    for node in 1..=3 {
        let name = format!("t{node}");
        assert_eq!(create(&mut brokers, node, &[&name], &[ADOPTS]).error_code, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
        assert_eq!(create(&mut brokers, node, &[&name], &[]).error_code, ErrorCode::NONE);
    }
}

#[test]
fn a_streams_topology_cannot_adopt_records() {
    let (mut brokers, mut topology) = (start(&[], &[]), stateful());
    let config = &mut topology.state_changelog_topics[0].topic_configs[0];
    (config.key, config.value) = (REMOTE_TOPIC_ID.into(), ID.into());
    coordinator(&mut brokers, 1, "g");
    let response = format!("{:?}", brokers.exchange(1, 0, &join("m", topology)));
    assert!(response.contains("A topology cannot set"), "{response}");
}
