//! When a topic may be tiered, a node may start, and a cluster may write to its bucket.

use super::fixture::*;
use crate::brokers::Brokers;
use crate::share_partitions::queue::{Queue, alter_configs, cluster, create_topic, message};
use log::DynDisk;
use metadata::config::ResourceKind::{Broker, Topic};
use std::panic::{AssertUnwindSafe, catch_unwind};
use types::ErrorCode;

const NOT_TIERED: (&str, &str) = ("remote.storage.enable", "false");

#[test]
fn invalid_combinations_are_refused() {
    let mut brokers = start(&[], &[TIERED, ("retention.bytes", "5000")]);
    for (configs, expected) in [
        ("cleanup.policy=compact", "A compacted topic cannot be tiered"),
        ("cleanup.policy=compact,delete", "A compacted topic cannot be tiered"),
        ("local.retention.bytes=5001", "local.retention.bytes=5001 must not exceed retention.bytes=5000"),
        ("local.retention.bytes=-1", "local.retention.bytes=-1 must not exceed"),
        ("local.retention.ms=2 retention.ms=1", "local.retention.ms=2 must not exceed retention.ms=1"),
        ("local.retention.ms=1 remote.log.copy.disable=true", "local.retention.ms must be -2 or equal"),
        ("remote.storage.enable=false", "needs a decision on the records that are only remote"),
        (
            "remote.storage.enable=false remote.log.delete.on.disable=true vltava.remote.recall.on.disable=true",
            "contradict each other",
        ),
    ] {
        let pairs: Vec<_> = configs.split(' ').filter_map(|pair| pair.split_once('=')).collect();
        let error = brokers.try_alter(Topic, "t", &pairs).expect_err(configs);
        assert!(error.starts_with("INVALID_CONFIG") && error.contains(expected), "{configs}: {error}");
    }
    brokers.try_alter(Topic, "t", &[("local.retention.bytes", "5000"), ("remote.log.copy.disable", "true")]).unwrap();

    Queue::open(&mut brokers, 0);
    let error = brokers.try_alter(Topic, "__share_group_state", &[TIERED]).unwrap_err();
    assert!(error.contains("The internal topic __share_group_state cannot be tiered"), "{error}");
}

#[test]
fn a_default_local_retention_must_not_exceed_the_total() {
    let mut brokers = cluster(2, &[("log.retention.hours", "1"), ("log.retention.bytes", "100")]);
    for (node, resource) in [(1, ""), (1, "1"), (2, "2")] {
        for config in [
            ("log.local.retention.ms", "3600001"),
            ("log.local.retention.ms", "-1"),
            ("log.local.retention.bytes", "101"),
        ] {
            let error = alter_configs(&mut brokers, node, Broker, resource, &[config]).unwrap_err();
            assert!(
                error.starts_with("INVALID_REQUEST") && error.contains("must not exceed log.retention."),
                "{error}"
            );
        }
    }
    brokers.try_alter(Broker, "", &[("log.local.retention.ms", "3600000")]).unwrap();
    brokers.offload(0).try_alter(Broker, "", &[("log.retention.ms", "1000")]).unwrap_err();
}

#[test]
fn a_default_local_retention_must_fit_the_broker_and_not_a_dedicated_controller() {
    let own = [(1, "process.roles", "controller"), (2, "log.retention.hours", "1000")];
    let mut brokers = Brokers::start_with(2, 1, 1, &[URL], &own);
    let mut alter = |ms| alter_configs(&mut brokers, 2, Broker, "", &[("log.local.retention.ms", ms)]);
    assert!(alter("3600000001").unwrap_err().contains("must not exceed log.retention.ms=3600000000"));
    alter("3600000000").unwrap();
}

#[test]
fn a_dedicated_controller_checks_the_defaults_that_no_broker_has_forwarded() {
    let mut brokers = Brokers::start_with(2, 1, 1, &[], &[(1, "process.roles", "controller")]);
    let refused = alter_configs(&mut brokers, 1, Broker, "", &[("max.connections.per.ip", "0")]).unwrap_err();
    assert!(refused.contains("max.connections.per.ip.overrides"), "{refused}");
}

#[test]
fn an_invalid_broker_config_does_not_fail_the_other_resources_of_its_request() {
    let mut brokers = cluster(2, &[]);
    create_topic(&mut brokers, "t", &[&[1]], &[]);
    let invalid = [("log.retention.ms", "abc"), ("log.local.retention.ms", "99999999999")];
    for (broker, (name, value)) in ["", "2"].into_iter().flat_map(|broker| invalid.map(|it| (broker, it))) {
        let changes = [(Broker, broker, name, value), (Topic, "t", "retention.ms", "1000")];
        assert_eq!(alter_all(&mut brokers, 2, changes), [ErrorCode::INVALID_REQUEST, ErrorCode::NONE]);
    }
}

#[test]
fn a_duplicate_resource_is_refused_although_only_one_entry_is_invalid() {
    let mut brokers = cluster(2, &[]);
    for node in [1, 2] {
        let [invalid, valid] = ["abc", "1000"].map(|value| (Broker, "", "log.retention.ms", value));
        assert_eq!(alter_all(&mut brokers, node, [invalid, valid]), [ErrorCode::INVALID_REQUEST; 2]);
        assert_eq!(
            alter_all(&mut brokers, node, [invalid, (Topic, "missing", "retention.ms", "1"), valid]),
            [ErrorCode::INVALID_REQUEST, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::INVALID_REQUEST]
        );
    }
}

fn alter_all<const N: usize>(
    brokers: &mut Brokers,
    node: i32,
    changes: [(metadata::config::ResourceKind, &str, &str, &str); N],
) -> Vec<ErrorCode> {
    let resources = changes.map(|(kind, resource, name, value)| {
        message!(incremental_alter_configs_request::AlterConfigsResource {
            resource_type: kind.code(),
            resource_name: resource.into(),
            configs: vec![message!(incremental_alter_configs_request::AlterableConfig {
                name: name.into(),
                value: Some(value.into())
            })]
        })
    });
    let response = brokers.exchange(node, 1, &message!(IncrementalAlterConfigsRequest { resources: resources.into() }));
    response.responses.iter().map(|response| response.error_code).collect()
}

#[test]
fn tiering_needs_a_bucket() {
    let mut brokers = Brokers::start(1, 1, 1, &[]);
    create_topic(&mut brokers, "t", &[&[1]], &[]);
    let error = brokers.try_alter(Topic, "t", &[TIERED]).unwrap_err();
    assert!(error.starts_with("INVALID_CONFIG") && error.contains(URL.0), "{error}");
}

#[test]
fn own_tiered_topics_need_the_bucket_and_block_a_rollback_until_they_are_recalled() {
    let mut brokers = start(&[], &[TIERED, KEEPS_ACTIVE]);
    brokers.offload(7).stop(1);
    let disk = brokers.disks[0][0].clone();
    let found = broker::inspect(&DynDisk::all(&brokers.disks[0])).unwrap();
    assert_eq!(found.refuse_tiered(), Ok(()));
    assert!(found.refuse_remote().is_err_and(|error| error.contains("which Kafka cannot read: t.")));
    let failure =
        catch_unwind(AssertUnwindSafe(|| drop(Brokers::single(disk, 1, &[])))).expect_err("it must not start");
    let failure = failure.downcast_ref::<String>().unwrap();
    assert!(failure.contains("vltava.remote.storage.url is not set, but these topics are tiered: t."), "{failure}");

    brokers.reboot();
    brokers.try_alter(Topic, "t", &[NOT_TIERED, ("vltava.remote.recall.on.disable", "true")]).unwrap();
    assert_eq!(brokers.offload(0).offset(EARLIEST_LOCAL), 0);
    brokers.bucket.set_down(true);
    brokers.reboot();
    assert_eq!(brokers.consume(), Vec::from_iter(0..7));
    brokers.stop(1);
    assert_eq!(broker::inspect(&DynDisk::all(&brokers.disks[0])).unwrap().refuse_remote(), Ok(()));
}

#[test]
fn a_bucket_does_not_admit_the_tiered_topics_of_a_kafka_plugin() {
    let mut brokers = start(&[], &[]);
    brokers.disks[0][0] = crate::takeover::node(&["true"]);
    let failure = catch_unwind(AssertUnwindSafe(|| brokers.restart(1, &[0]))).expect_err("it must not start");
    let failure = failure.downcast_ref::<String>().unwrap();
    assert!(failure.contains("Kafka plugin") && failure.contains("remote.storage.enable=true: rivers."), "{failure}");
}

#[test]
fn the_backup_config_is_described_once_it_is_set() {
    const BACKUP: &str = "vltava.remote.backup.enable";
    for configs in [&[][..], &[(BACKUP, "false")]] {
        let resource = wire::describe_configs_request::DescribeConfigsResource {
            resource_type: Topic.code(),
            resource_name: "t".into(),
            configuration_keys: None,
            ..Default::default()
        };
        let request = wire::DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        let described = start(&[], configs).exchange(1, 4, &request).results.remove(0).configs;
        assert_eq!(described.iter().filter(|config| config.name == BACKUP).count(), configs.len());
    }
}

#[test]
fn a_node_at_a_new_address_only_reads_the_bucket() {
    let mut brokers = start(&[], &[TIERED, KEEPS_ACTIVE]);
    brokers.offload(7).stop(1);
    let before = brokers.bucket.memory.objects().clone();
    brokers.own.push((1, "listeners".to_owned(), "PLAINTEXT://elsewhere:9001".to_owned()));
    brokers.reboot();
    assert!(brokers.warning("remote_read_only").contains("vltava.remote.read.only=true"));
    crate::directories::delete_records(&mut brokers, "t", 2);
    assert_eq!(brokers.offload(6).consume(), Vec::from_iter(2..13));
    assert_eq!(brokers.offset(EARLIEST_LOCAL), 6);
    assert!(*brokers.bucket.memory.objects() == before, "{:#?}", brokers.bucket.keys(""));

    brokers.try_alter(Broker, "", &[("vltava.remote.read.only", "false")]).unwrap();
    assert_eq!((brokers.offload(0).offset(EARLIEST_LOCAL), brokers.health_issues(1)), (12, Vec::new()));
}

#[test]
fn a_broker_warns_while_its_controller_has_no_bucket() {
    let mut brokers = crate::brokers::Brokers::start_with(2, 1, 2, &[], &[(2, URL.0, URL.1)]);
    let issues = brokers.offload(0).offload(0).health_issues(2);
    assert!(issues.iter().any(|issue| issue.text.contains("controller does not use the bucket")), "{issues:?}");
}

#[test]
fn a_broker_warns_while_its_controller_writes_no_backups() {
    let own = [(1, URL.0, URL.1), (2, URL.0, URL.1)];
    let mut brokers =
        crate::brokers::Brokers::start_with(2, 1, 2, &[("remote.log.manager.task.interval.ms", "2000")], &own);
    let warnings = |brokers: &mut crate::brokers::Brokers| {
        let issues = brokers.offload(0).offload(0).health_issues(2).into_iter();
        Vec::from_iter(issues.filter(|issue| issue.kind.starts_with("remote")).map(|issue| issue.text)).join("; ")
    };
    assert_eq!(warnings(&mut brokers), "");
    brokers.bucket.set_down(true);
    brokers.try_alter(Broker, "", &[("log.retention.ms", "1000000")]).unwrap();
    assert_eq!(warnings(&mut brokers), "the metadata is not backed up: see the log of controller 1");
    assert!(
        format!("{:?}", brokers.lines).contains("the metadata is not backed up: the bucket"),
        "{:#?}",
        brokers.lines
    );
    brokers.restart(1, &[0]);
    assert_eq!(warnings(&mut brokers), "the metadata is not backed up: see the log of controller 1");
    brokers.bucket.set_down(false);
    assert_eq!(warnings(&mut brokers), "");

    brokers.own.retain(|(node, ..)| *node != 1);
    brokers.own.push((1, "vltava.log.remote.backup.enable".to_owned(), "false".to_owned()));
    brokers.restart(1, &[0]);
    assert!(warnings(&mut brokers).contains("not backed up, because the active controller does not use the bucket"));
}

#[test]
fn a_controller_writes_its_first_backup_without_waiting_for_the_interval() {
    let mut brokers = start(&[("remote.log.manager.task.interval.ms", "300000")], &[]);
    let newest = |brokers: &mut Brokers| brokers.offload(0).bucket.keys(".metadata").pop();
    let before = newest(&mut brokers);
    brokers.try_alter(Broker, "", &[("vltava.remote.read.only", "true")]).unwrap();
    assert_eq!(newest(&mut brokers), before);
    brokers.try_alter(Broker, "", &[("vltava.remote.read.only", "false")]).unwrap();
    assert!(newest(&mut brokers) > before);
}

#[test]
fn a_restored_node_blocks_a_rollback_before_its_first_start() {
    let mut brokers = start(super::restore::FREQUENT_UPLOADS, &[]);
    brokers.offload(3).offload(0);
    super::restore::restore_disk(&mut brokers, Default::default(), broker::restore::Mode::Replace);
    let error = broker::takeover::inspect(&DynDisk::all(&brokers.disks[0])).unwrap().refuse_remote().unwrap_err();
    assert!(error.contains("only in the bucket, which Kafka cannot read: t."), "{error}");
}
