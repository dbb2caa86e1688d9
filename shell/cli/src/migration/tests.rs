//! The rules of `migrate check` and `migrate status`, on inventories that are described in text.

use super::findings::findings;
use super::rollback::rollback;
use super::safety::assess;
use super::*;
use expect_test::{Expect, expect};
use operations::stop_check::Reason;
use vltava_client::{ErrorCode, Feature, LeaderEpoch, PartitionIndex};

const KAFKA_SETTINGS: &str =
    "process.roles=broker controller.listener.names=CONTROLLER controller.quorum.bootstrap.servers=a:9093";

fn settings(text: &str) -> Result<Settings, String> {
    if text == "denied" {
        return Err("denied".to_owned());
    }
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').expect("NAME=VALUE"));
    Ok(pairs.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).collect())
}

fn ids<T: FromIterator<NodeId>>(digits: &str) -> T {
    digits.bytes().map(|digit| NodeId((digit - b'0').into())).collect()
}

/// Starts from three healthy combined nodes of Kafka 4.3, and applies statements that are separated by `;`. Node ids are digits.
fn inventory(script: &str) -> Inventory {
    let features = BTreeMap::from([(METADATA_VERSION.to_owned(), Feature { supported: (7, 30), level: 30 })]);
    let report = Report {
        features: Features { epoch: Some(1), features },
        zookeeper: None,
        settings: settings(KAFKA_SETTINGS),
        kafka_rejections: Vec::new(),
        incomplete_topics: BTreeSet::new(),
        refused_clients: BTreeSet::new(),
    };
    let node = Node { broker: Some(BrokerState::Unfenced), is_controller: true, report: Ok(report) };
    let mut inventory = Inventory {
        nodes: (1..=3).map(|id| (NodeId(id), node.clone())).collect(),
        quorum: Quorum::Kraft { leader: Some(NodeId(1)), voters: ids("123") },
        topics: Vec::new(),
        hidden_topics: None,
        mirrors: Ok(Vec::new()),
    };
    for statement in script.split(';').filter(|statement| !statement.trim().is_empty()) {
        match statement.split_whitespace().collect::<Vec<_>>()[..] {
            ["topic", name, replicas, isr, ref rest @ ..] => {
                let isr: Vec<NodeId> = ids(isr.trim_matches('-'));
                let (index, leader_epoch, error) = (PartitionIndex(0), LeaderEpoch(0), ErrorCode::NONE);
                let partition = Partition {
                    index,
                    leader: isr.first().copied(),
                    leader_epoch,
                    replicas: ids(replicas),
                    isr,
                    error,
                };
                inventory.topics.push(Topic {
                    name: name.to_owned(),
                    partitions: vec![partition],
                    settings: settings(&rest.join(" ")),
                });
            }
            ["voters", voters, caught_up] => {
                let caught_up: BTreeSet<NodeId> = ids(caught_up.trim_matches('-'));
                inventory.quorum = Quorum::Kraft { leader: caught_up.first().copied(), voters: ids(voters) };
            }
            ["quorum", "zookeeper"] => inventory.quorum = Quorum::ZooKeeper,
            ["quorum", why] => inventory.quorum = Quorum::Unknown(why.to_owned()),
            ["hidden"] => inventory.hidden_topics = Some("topics are hidden".to_owned()),
            [nodes, ref change @ ..] => {
                for id in ids::<Vec<_>>(nodes) {
                    apply(inventory.nodes.entry(id).or_insert_with(|| node.clone()), change);
                }
            }
            [] => unreachable!("empty statements are skipped"),
        }
    }
    inventory
}

fn apply(node: &mut Node, change: &[&str]) {
    let report = node.report.as_mut().expect("the node is up");
    let features = &mut report.features.features;
    match change {
        ["controller"] => node.broker = None,
        ["fenced"] => node.broker = Some(BrokerState::Fenced),
        ["down"] => node.report = Err("no response".to_owned()),
        ["vltava"] => drop(features.insert(VLTAVA_VERSION.to_owned(), Feature { supported: (0, 3), level: 0 })),
        ["old-vltava"] => drop(features.insert("group.version".to_owned(), Feature::default())),
        ["supports", max] => {
            features.get_mut(METADATA_VERSION).expect("it is listed").supported.1 = max.parse().expect("a level")
        }
        ["finalized", name, level] => {
            let feature = features.entry((*name).to_owned()).or_insert(Feature { supported: (0, 9), level: 0 });
            feature.level = level.parse().expect("a level");
            report.features.epoch = Some(2);
        }
        ["zookeeper"] => (report.zookeeper, *features) = (Some(ZooKeeperUse::Broker), BTreeMap::new()),
        ["migrating"] => report.zookeeper = Some(ZooKeeperUse::MigratingController),
        ["settings", rest @ ..] => report.settings = settings(&rest.join(" ")),
        _ => panic!("unknown change {change:?}"),
    }
}

/// Runs each line as a script, and compares the lines with their indented results.
fn check(scripts: &str, result: fn(&Inventory) -> Vec<String>, expected: Expect) {
    let block = |script: &str| {
        let lines: String = result(&inventory(script)).iter().map(|line| format!("    {line}\n")).collect();
        format!("{script}\n{lines}")
    };
    expected.assert_eq(&scripts.lines().map(str::trim).map(block).collect::<String>());
}

fn found(inventory: &Inventory) -> Vec<String> {
    findings(inventory)
        .iter()
        .map(|found| format!("{} {}: {}", found.severity.name(), found.code, found.message))
        .collect()
}

/// The verdicts of all nodes, then the reasons and warnings of node 1.
fn verdicts_after(inventory: &Inventory, checked: &Result<Vec<Reason>, String>) -> Vec<String> {
    let all: Vec<&str> = inventory.nodes.keys().map(|id| assess(inventory, checked, *id).verdict.name()).collect();
    let first = assess(inventory, checked, NodeId(1));
    [vec![all.join(" ")], first.reasons, first.warnings].concat()
}

/// The stop check has found nothing.
fn verdicts(inventory: &Inventory) -> Vec<String> {
    verdicts_after(inventory, &Ok(Vec::new()))
}

fn rolled_back(inventory: &Inventory) -> Vec<String> {
    let found = rollback(inventory);
    [vec![format!("{:?} {:?}", found.is_possible, found.kafka_releases)], found.notes].concat()
}

#[test]
fn releases_and_features_are_checked() {
    check(
        "1 vltava; topic a 123 123 min.insync.replicas=2
        12 supports 20; 3 supports 21; 1 finalized metadata.version 20
        1 supports 40; 1 finalized metadata.version 40; 1 finalized future.version 1
        1 supports 27
        1 old-vltava
        123 old-vltava",
        found,
        expect![[r#"
            1 vltava; topic a 123 123 min.insync.replicas=2
            12 supports 20; 3 supports 21; 1 finalized metadata.version 20
                blocker kafka_release: nodes 1, 2: Kafka is older than 3.9
                warning untested_metadata_version: mixed clusters are not tested at metadata.version 3.8-IV0
            1 supports 40; 1 finalized metadata.version 40; 1 finalized future.version 1
                blocker feature: the cluster has finalized future.version=1, but this Vltava release does not know this feature
                blocker feature: the cluster has finalized metadata.version=40, but this Vltava release supports 7 to 33
                blocker kafka_release: node 1: Kafka is newer than any release that this Vltava release knows
            1 supports 27
                warning untested_kafka_release: node 1: mixed clusters with Kafka 4.1 are not tested
                warning mixed_kafka_releases: the nodes run different Kafka releases: 4.1, 4.3
            1 old-vltava
                blocker vltava_release: node 1: this Vltava release cannot run beside Kafka
            123 old-vltava
        "#]],
    );
}

#[test]
fn zookeeper_blocks_a_live_migration() {
    check(
        "123 zookeeper; quorum zookeeper
        123 vltava; quorum zookeeper
        1 zookeeper; 1 settings zookeeper.metadata.migration.enable=true
        4 controller; 4 migrating",
        found,
        expect![[r#"
            123 zookeeper; quorum zookeeper
                blocker zookeeper: the metadata is in ZooKeeper, and a live migration needs KRaft
            123 vltava; quorum zookeeper
                blocker zookeeper: the metadata is in ZooKeeper, and a live migration needs KRaft
            1 zookeeper; 1 settings zookeeper.metadata.migration.enable=true
                blocker zookeeper_migration: Kafka's migration from ZooKeeper to KRaft is not finalized (nodes 1)
            4 controller; 4 migrating
                blocker zookeeper_migration: Kafka's migration from ZooKeeper to KRaft is not finalized (nodes 4)
        "#]],
    );
}

#[test]
fn settings_and_topics_are_checked() {
    check(
        "12 settings authorizer.class.name=a.B create.topic.policy.class.name=a.C
        1 vltava; 1 settings create.topic.policy.class.name=a.C
        1 settings min.insync.replicas=2; topic a 12 12; topic b 12 12 min.insync.replicas=1
        4 controller; 4 settings min.insync.replicas=2
        topic a 1 1 min.insync.replicas=2; topic b 123 123 remote.storage.enable=true; voters 12 12
        topic a 12 12 message.format.version=0.10.2-IV0; topic b 12 12 message.format.version=0.11.0
        2 settings log.message.format.version=0.9.0",
        found,
        expect![[r#"
            12 settings authorizer.class.name=a.B create.topic.policy.class.name=a.C
                blocker setting: nodes 1, 2: authorizer.class.name=a.B is not supported; set it to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs
                warning plugin: nodes 1, 2: create.topic.policy.class.name=a.C will have no effect
            1 vltava; 1 settings create.topic.policy.class.name=a.C
            1 settings min.insync.replicas=2; topic a 12 12; topic b 12 12 min.insync.replicas=1
                blocker min_isr_differs: min.insync.replicas differs between the brokers: 1 on 2, 3; 2 on 1
                blocker no_spare_replica: these topics reject acks=all while any of their brokers restarts: a
            4 controller; 4 settings min.insync.replicas=2
            topic a 1 1 min.insync.replicas=2; topic b 123 123 remote.storage.enable=true; voters 12 12
                blocker tiered_topics: Vltava cannot read the remote tier of these topics: b
                warning small_quorum: the quorum has fewer than three voters, so there is no active controller while one restarts
                warning single_replica: these topics have partitions with one replica, which are offline while their broker restarts: a
            topic a 12 12 message.format.version=0.10.2-IV0; topic b 12 12 message.format.version=0.11.0
                blocker message_format: message.format.version of topics a selects a message format from before Kafka 0.11, which Vltava cannot read
            2 settings log.message.format.version=0.9.0
                blocker message_format: node 2: log.message.format.version selects a message format from before Kafka 0.11, which Vltava cannot read
        "#]],
    );
}

#[test]
fn ignored_settings_are_named_if_they_would_change_behavior() {
    check(
        "12 settings num.io.threads=64 replica.socket.timeout.ms=30000 log.remote.copy.lag.ms=5 ssl.provider=BC
        topic a 123 123 remote.copy.lag.ms=5; topic b 123 123 remote.copy.lag.ms=5; topic c 123 123 remote.copy.lag.ms=0",
        found,
        expect![[r#"
            12 settings num.io.threads=64 replica.socket.timeout.ms=30000 log.remote.copy.lag.ms=5 ssl.provider=BC
                warning ignored_setting: nodes 1, 2: log.remote.copy.lag.ms=5 will have no effect: a segment is uploaded as soon as it is closed and stable
                warning ignored_setting: nodes 1, 2: ssl.provider=BC will have no effect: TLS always uses the built-in cryptography and certificate validation, not a Java provider's
            topic a 123 123 remote.copy.lag.ms=5; topic b 123 123 remote.copy.lag.ms=5; topic c 123 123 remote.copy.lag.ms=0
                warning ignored_setting: topics a, b: remote.copy.lag.ms=5 will have no effect: a segment is uploaded as soon as it is closed and stable
        "#]],
    );
}

#[test]
fn settings_that_turn_off_the_wait_for_the_disk_are_named() {
    check(
        "12 settings log.flush.interval.messages=10000
        topic a 123 123 flush.messages=5; topic b 123 123 flush.messages=5; topic c 123 123 flush.messages=1",
        found,
        expect![[r#"
            12 settings log.flush.interval.messages=10000
                warning no_fsync: nodes 1, 2: log.flush.interval.messages=10000 turns off the wait for the disk, so a power loss can lose acknowledged records
            topic a 123 123 flush.messages=5; topic b 123 123 flush.messages=5; topic c 123 123 flush.messages=1
                warning no_fsync: topics a, b: flush.messages=5 turns off the wait for the disk, so a power loss can lose acknowledged records
        "#]],
    );
}

#[test]
fn uninspected_state_is_reported() {
    check(
        "2 down; 4 controller; 4 down
        12 settings denied; topic a 123 123 denied; hidden; quorum denied
        123 down",
        found,
        expect![[r#"
            2 down; 4 controller; 4 down
                unknown node_unknown: node 2: no response
                unknown node_unknown: node 4: no response
            12 settings denied; topic a 123 123 denied; hidden; quorum denied
                unknown quorum_unknown: cannot describe the quorum, so dedicated controllers were not inspected: denied
                unknown settings_unknown: nodes 1, 2: cannot read the settings: denied
                unknown topics_unknown: topics are hidden
                unknown topics_unknown: cannot read the settings of topics a: denied
            123 down
                unknown features_unknown: no node reported the finalized feature levels
                unknown node_unknown: nodes 1, 2, 3: no response
        "#]],
    );
}

#[test]
fn the_stop_check_decides_the_verdict() {
    let after = |script: &str, kind: &str| {
        verdicts_after(&inventory(script), &Ok(vec![Reason::temporary(NodeId(1), kind, "why")])).join("; ")
    };
    for kind in ["under_replicated", "quorum_degraded", "too_few_voters", "moving", "remote_upload_lag"] {
        assert_eq!(after("", kind), "unsafe safe safe; why");
    }
    assert_eq!(after("", "unreachable"), "unknown safe safe; why");
    assert_eq!(after("", "catching_up"), "safe safe safe; why");
    let single = "partitions with one replica will be offline: b-0";
    assert_eq!(after("topic a 12 12; topic b 1 1", "too_few_replicas"), format!("safe safe safe; {single}"));
    assert_eq!(
        after("topic a 12 12; topic b 1 1; 3 settings min.insync.replicas=2", "too_few_replicas"),
        format!("unsafe safe safe; why; {single}")
    );
    assert_eq!(after("", "too_few_replicas"), "unsafe safe safe; why");
    assert_eq!(verdicts_after(&inventory(""), &Err("denied".to_owned())), ["unknown unknown unknown", "denied"]);
}

#[test]
fn a_migration_needs_kraft_and_all_brokers() {
    check(
        "voters 123 123
        quorum zookeeper
        3 fenced",
        verdicts,
        expect![[r#"
            voters 123 123
                safe safe safe
            quorum zookeeper
                unsafe unsafe unsafe
                the metadata is in ZooKeeper, and a live migration needs KRaft
            3 fenced
                unsafe unsafe safe
                brokers that are fenced: 3
        "#]],
    );
}

#[test]
fn unknown_state_is_never_safe() {
    check(
        "topic a 123 123; 3 down
        456 controller; voters 456 456; 6 down
        3 controller; 3 down
        quorum denied
        2 settings denied
        topic a 123 123 denied
        hidden",
        verdicts,
        expect![[r#"
            topic a 123 123; 3 down
                unknown unknown unknown
                the majority depends on voters that could not be inspected: 3
                brokers that could not be inspected: 3
            456 controller; voters 456 456; 6 down
                safe safe safe unknown unknown unknown
            3 controller; 3 down
                unknown unknown unknown
                the majority depends on voters that could not be inspected: 3
            quorum denied
                unknown unknown unknown
                cannot describe the quorum: denied
            2 settings denied
                unknown unknown unknown
                cannot read min.insync.replicas of broker 2: denied
            topic a 123 123 denied
                unknown unknown unknown
                cannot read the settings of topics a: denied
            hidden
                unknown unknown unknown
                topics are hidden
        "#]],
    );
}

#[test]
fn a_rollback_needs_the_feature_levels_and_kafkas_settings() {
    check(
        "1 vltava
        1 finalized metadata.version 21
        1 finalized metadata.version 21; 1 finalized group.version 1
        3 finalized share.version 2
        1 finalized future.version 1
        1 vltava; 1 settings process.roles=broker; 2 down
        2 down
        quorum zookeeper",
        rolled_back,
        expect![[r#"
            1 vltava
                Some(true) ["4.3", "4.4"]
            1 finalized metadata.version 21
                Some(true) ["3.9", "4.0", "4.1", "4.2", "4.3", "4.4"]
            1 finalized metadata.version 21; 1 finalized group.version 1
                Some(true) ["4.0", "4.1", "4.2", "4.3", "4.4"]
            3 finalized share.version 2
                Some(true) ["4.4"]
            1 finalized future.version 1
                None []
                the cluster has finalized future.version=1, but this Vltava release does not know this feature
            1 vltava; 1 settings process.roles=broker; 2 down
                Some(false) ["4.3", "4.4"]
                node 1 lacks controller.listener.names, controller.quorum.voters, which Kafka requires
                node 2 could not be inspected
            2 down
                None ["4.3", "4.4"]
                node 2 could not be inspected
            quorum zookeeper
                Some(false) []
                the metadata is in ZooKeeper, so only an offline rollback is possible
        "#]],
    );
}

#[test]
fn both_commands_warn_of_refused_clients() {
    let (mut inventory, warning) = (inventory("1 vltava"), "burrow is refused");
    let node = inventory.nodes.get_mut(&NodeId(1)).expect("it exists");
    node.report.as_mut().expect("it responds").refused_clients.insert(warning.to_owned());
    assert_eq!(found(&inventory), [format!("warning refused_client: node 1: {warning}")]);
    assert_eq!(assess(&inventory, &Ok(Vec::new()), NodeId(1)).warnings, [warning]);
}
