//! Vltava's own APIs name only what the caller may describe, and give every caller the same verdict.

use crate::brokers::Brokers;
use crate::directories::{create, fail, produce};
use crate::share_partitions::queue::message;
use metadata::acl::{Operation, PatternType, Permission, ResourceType};
use types::ErrorCode;
use wire::{DescribeHealthRequest, DescribePlanRequest};

const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
    ("vltava.balancing.interval.ms", "2000"),
    ("vltava.healing.mode", "advise"),
    ("vltava.healing.delay.ms", "5000"),
];

/// Leaves the topics that begin with `secret` to another user.
fn restrict(brokers: &mut Brokers) {
    let creations = vec![message!(create_acls_request::AclCreation {
        resource_type: ResourceType::Topic.code(),
        resource_name: "secret".into(),
        resource_pattern_type: PatternType::Prefixed.code(),
        principal: "User:owner".into(),
        host: "*".into(),
        operation: Operation::All.code(),
        permission_type: Permission::Allow.code(),
    })];
    let response = brokers.exchange(1, 2, &message!(CreateAclsRequest { creations }));
    assert_eq!(response.results[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(500);
}

#[test]
fn responses_differ_only_in_the_hidden_names() {
    let mut brokers = Brokers::start(3, 1, 1, SETTINGS);
    create(&mut brokers, "public", 1, 3);
    create(&mut brokers, "secret-1.a", 1, 3);
    create(&mut brokers, "secret-2", 3, 2);
    brokers.sleep_ms(10_000);
    brokers.kill(3);
    brokers.sleep_ms(40_000);
    let responses = |brokers: &mut Brokers| {
        let maintenance = message!(AlterMaintenanceRequest { node_id: 1, holder: 7, duration_ms: 60_000 });
        // Broker 2 is not the controller.
        let plan = brokers.exchange(2, 0, &DescribePlanRequest::default());
        let health = [1, 2].map(|node| brokers.exchange(node, 0, &DescribeHealthRequest::default()).issues);
        [
            format!("{:?}", brokers.exchange(2, 0, &message!(CheckStopRequest { node_ids: vec![1, 2] }))),
            format!("{:?}", brokers.exchange(2, 0, &maintenance)),
            format!("{:?}", (plan.moves, plan.move_count, plan.obstacles)),
            format!("{health:?}"),
        ]
    };
    let before = responses(&mut brokers);
    restrict(&mut brokers);
    for (before, after) in before.iter().zip(responses(&mut brokers)) {
        assert!(before.contains("secret"), "{before}");
        assert_eq!(after, before.replace("secret-1.a", "(hidden)").replace("secret-2", "(hidden)"));
    }
    assert!(before.concat().contains("public-0"));
}

#[test]
fn a_message_that_could_name_any_topic_is_withheld() {
    let mut brokers = Brokers::start(1, 2, 1, SETTINGS);
    create(&mut brokers, "secrets", 2, 1);
    fail(&brokers, 1, 1);
    for partition in 0..2 {
        produce(&mut brokers, 1, "secrets", partition, "a");
    }
    restrict(&mut brokers);
    let issues = brokers.exchange(1, 0, &DescribeHealthRequest::default()).issues;
    let issue = issues.iter().find(|it| it.kind == "failed_directory").expect("the issue stays");
    assert_eq!(&*issue.message, "failed directory (the details need DESCRIBE on every TOPIC)");
    assert!(issue.is_failure && !format!("{issues:?}").contains("secrets"), "{issues:?}");
}
