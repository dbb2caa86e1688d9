//! The controller heals, balances and decommissions by itself, and a node knows whether it may stop.

use crate::brokers::Brokers;
use crate::directories::{create, fetch, partitions, produce, produce_record};
use crate::share_partitions::queue::message;
use crate::share_partitions::queue::{alter_configs, create_topic};
use log::{Disk, ErrorKind, Fault, Operation};
use metadata::config::ResourceKind::{Broker, Topic};
use std::collections::BTreeSet;
use types::ErrorCode;
use wire::{CheckStopRequest, DescribeClusterRequest, DescribePlanRequest, DescribePlanResponse};

const PARTITIONS: i32 = 20;
const FAST: [(&str, &str); 5] = [
    ("vltava.healing.delay.ms", "20000"),
    ("vltava.balancing.interval.ms", "2000"),
    ("vltava.balancing.tolerance.bytes", "1000"),
    ("log.segment.delete.delay.ms", "100"),
    ("min.insync.replicas", "2"),
];
const BALANCES: (&str, &str) = ("vltava.balancing.mode", "on");
const DECOMMISSIONED: &str = "vltava.decommissioned.brokers";

fn value(partition: i32) -> String {
    format!("{partition:02}").repeat(10_000)
}

/// Three brokers have the topic `t`, and `more` have joined since.
fn start(disks: usize, more: usize, settings: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::start(3, disks, 2, &[&FAST, settings].concat());
    brokers.sleep_ms(5000);
    create(&mut brokers, "t", PARTITIONS, 3);
    for partition in partitions(&mut brokers, 1, "t") {
        let index = partition.partition_index;
        assert_eq!(produce(&mut brokers, partition.leader_id, "t", index, &value(index)), ErrorCode::NONE);
    }
    (0..more).for_each(|_| brokers.add(disks));
    brokers.sleep_ms(3000);
    brokers
}

fn running(brokers: &Brokers) -> i32 {
    (1..).find(|node| brokers.is_running(*node)).expect("one runs")
}

/// The number of replicas of `t` on brokers 1 to 5.
fn counts(brokers: &mut Brokers) -> [usize; 5] {
    let all = partitions(brokers, running(brokers), "t");
    [1, 2, 3, 4, 5].map(|node| all.iter().filter(|it| it.replica_nodes.contains(&node)).count())
}

fn assert_whole(brokers: &mut Brokers) {
    for partition in partitions(brokers, running(brokers), "t") {
        let index = partition.partition_index;
        assert_eq!((partition.replica_nodes.len(), partition.isr_nodes.len()), (3, 3), "{partition:?}");
        assert!(fetch(brokers, partition.leader_id, "t", index) == Ok(vec![value(index)]));
    }
}

fn plan(brokers: &mut Brokers) -> DescribePlanResponse {
    let response = brokers.exchange(running(brokers), 0, &DescribePlanRequest::default());
    assert_eq!(response.error_code, ErrorCode::NONE);
    response
}

/// The leader of the quorum, and its voters.
fn quorum(brokers: &mut Brokers) -> (i32, BTreeSet<i32>) {
    let partitions = vec![Default::default()];
    let topics =
        vec![message!(describe_quorum_request::TopicData { topic_name: "__cluster_metadata".into(), partitions })];
    let response = brokers.exchange(running(brokers), 2, &message!(DescribeQuorumRequest { topics }));
    let described = &response.topics[0].partitions[0];
    (described.leader_id, described.current_voters.iter().map(|voter| voter.replica_id).collect())
}

fn registered(brokers: &mut Brokers) -> BTreeSet<i32> {
    let request = DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() };
    brokers.exchange(running(brokers), 2, &request).brokers.iter().map(|broker| broker.broker_id).collect()
}

fn configure(brokers: &mut Brokers, name: &str, value: &str) {
    alter_configs(brokers, running(brokers), Broker, "", &[(name, value)]).expect("it is valid");
}

fn started_moves(brokers: &Brokers) -> usize {
    brokers.lines.iter().filter(|line| line.contains("; reason: ")).count()
}

fn stop_reasons(brokers: &mut Brokers, node: i32) -> Vec<String> {
    let response = brokers.exchange(node, 0, &CheckStopRequest { node_ids: vec![node], ..Default::default() });
    response.reasons.iter().map(|reason| reason.kind.to_string()).collect()
}

#[test]
fn a_lost_broker_is_replaced_after_the_delay() {
    for victim in [1, 3] {
        let mut brokers = start(1, 1, &[]);
        brokers.kill(victim);
        brokers.sleep_ms(18_000);
        assert_eq!(started_moves(&brokers), 0);
        assert!(plan(&mut brokers).notes[0].starts_with(&format!("broker {victim} is down; healing is due in")));
        brokers.sleep_ms(40_000);
        assert_whole(&mut brokers);
        assert_eq!(quorum(&mut brokers).1, (1..=4).filter(|node| *node != victim).collect());
        assert_eq!(started_moves(&brokers), 20);
    }
}

#[test]
fn a_failed_disk_is_replaced_after_the_delay() {
    let mut brokers = start(2, 1, &[]);
    for operation in [Operation::Open, Operation::Read, Operation::Write, Operation::Sync] {
        let (path, kind) = (String::new(), ErrorKind::Failed);
        brokers.disks[2][1].inject(Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 });
    }
    brokers.restart(3, &[0]);
    brokers.sleep_ms(60_000);
    assert_whole(&mut brokers);
    let [.., third, fourth, _] = counts(&mut brokers);
    assert!(third > 0 && fourth > 0, "{third} and {fourth}");
}

#[test]
fn healing_only_advises_or_is_off_if_told_so_and_spares_a_cordoned_broker() {
    let mut brokers = start(1, 1, &[("vltava.healing.mode", "advise")]);
    alter_configs(&mut brokers, 3, Broker, "3", &[("cordoned.log.dirs", "*")]).expect("it is valid");
    brokers.kill(3);
    brokers.sleep_ms(40_000);
    assert!(plan(&mut brokers).obstacles[0].contains("counts as maintenance"));
    brokers.restart(3, &[0]);
    brokers.sleep_ms(15_000);
    brokers.kill(2);
    brokers.sleep_ms(40_000);
    assert!(plan(&mut brokers).moves.iter().map(|it| it.state.as_str()).eq(["advised"; 20]));
    let controller = quorum(&mut brokers).0;
    assert!(brokers.health_issues(controller).iter().any(|issue| issue.kind == "healing_advised"));
    configure(&mut brokers, "vltava.healing.mode", "off");
    brokers.sleep_ms(5000);
    assert_eq!((plan(&mut brokers).move_count, started_moves(&brokers)), (0, 0));
    assert_eq!(quorum(&mut brokers).1, [1, 2, 3].into());
}

#[test]
fn nothing_moves_until_an_upgrade_is_finalized() {
    let mut brokers = Brokers::start_with(1, 1, 1, &[], &[(1, "vltava.version.max", "6")]);
    brokers.own.clear();
    brokers.restart(1, &[0]);
    brokers.sleep_ms(12_000);
    assert!(plan(&mut brokers).obstacles[0].contains("until the upgrade is finalized"));
    let update = message!(update_features_request::FeatureUpdateKey {
        feature: "vltava.version".into(),
        max_version_level: 7,
        upgrade_type: 1
    });
    let response = brokers.exchange(1, 2, &message!(UpdateFeaturesRequest { feature_updates: vec![update] }));
    assert_eq!(response.error_code, ErrorCode::NONE);
    assert!(plan(&mut brokers).obstacles.is_empty());
    assert_eq!(plan(&mut brokers).healing_mode, "on");
}

#[test]
fn new_brokers_fill_and_then_neither_time_nor_a_rolling_restart_moves_anything() {
    let mut brokers = start(1, 2, &[]);
    brokers.sleep_ms(30_000);
    assert!(plan(&mut brokers).move_count > 0 && started_moves(&brokers) == 0);
    configure(&mut brokers, BALANCES.0, BALANCES.1);
    brokers.sleep_ms(60_000);
    assert!(counts(&mut brokers).iter().all(|count| (11..=13).contains(count)), "{:?}", counts(&mut brokers));
    let moved = started_moves(&brokers);
    for node in 1..=5 {
        assert_eq!(stop_reasons(&mut brokers, node), [""; 0]);
        brokers.stop(node);
        brokers.sleep_ms(5000);
        brokers.restart(node, &[0]);
        brokers.sleep_ms(10_000);
    }
    brokers.sleep_ms(30_000);
    assert_eq!(started_moves(&brokers), moved);
    assert_whole(&mut brokers);
}

#[test]
fn a_filling_disk_sheds_replicas_to_another_disk_or_broker() {
    let used = |disk: &log::MemoryDisk| disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
    let settings = [BALANCES, ("vltava.balancing.disk.percent.max", "50"), ("vltava.log.free.bytes.min", "0")];
    for disks in [1, 2] {
        let mut brokers = start(disks, 2 - disks, &settings);
        brokers.sleep_ms(40_000);
        let disk = brokers.disks[1][disks - 1].clone();
        let capacity = used(&disk) * 100 / 55;
        disk.set_capacity_bytes(capacity);
        brokers.disks[1][0].set_capacity_bytes(capacity * 10u64.pow(u32::from(disks == 2)));
        brokers.sleep_ms(60_000);
        assert!(used(&disk) * 2 <= capacity, "{disks} disks: {} of {capacity}", used(&disk));
        assert_whole(&mut brokers);
    }
}

#[test]
fn a_manual_assignment_is_not_balanced_unless_the_operator_allows_it() {
    let mut brokers = Brokers::start(3, 1, 1, &[&FAST[..4], &[BALANCES]].concat());
    create_topic(&mut brokers, "t", &[&[1], &[1], &[1]], &[]);
    (0..3).for_each(|index| assert!(produce(&mut brokers, 1, "t", index, &value(index)).is_ok()));
    brokers.sleep_ms(20_000);
    assert_eq!(counts(&mut brokers)[..3], [3, 0, 0]);
    alter_configs(&mut brokers, 1, Topic, "t", &[("vltava.balancing.enable", "true")]).expect("it is valid");
    brokers.sleep_ms(20_000);
    assert_eq!(counts(&mut brokers)[..3], [1, 1, 1]);
}

/// Cruise Control 150, 233 and 2365.
#[test]
fn a_decommission_is_throttled_and_survives_a_failover() {
    let mut brokers = start(1, 1, &[("vltava.balancing.bytes.per.second", "10000")]);
    let (controller, _) = quorum(&mut brokers);
    let leaving = controller % 3 + 1;
    configure(&mut brokers, DECOMMISSIONED, &leaving.to_string());
    brokers.sleep_ms(10_000);
    let moves = plan(&mut brokers).moves;
    assert!(moves.len() >= 10 && moves.iter().filter(|it| it.state == "running").count() <= 5, "{moves:?}");
    assert!(stop_reasons(&mut brokers, leaving).contains(&"moving".to_owned()));
    brokers.restart(controller, &[0]);
    brokers.sleep_ms(90_000);
    assert_eq!(plan(&mut brokers).drained, [leaving]);
    assert_whole(&mut brokers);
    brokers.stop(leaving);
    brokers.kill(leaving);
    brokers.sleep_ms(5000);
    let rest: BTreeSet<i32> = (1..=4).filter(|node| *node != leaving).collect();
    assert_eq!((registered(&mut brokers), quorum(&mut brokers).1), (rest.clone(), rest));
    assert!(plan(&mut brokers).decommissioned.is_empty());
}

#[test]
fn the_controller_and_a_dead_broker_can_be_decommissioned() {
    let mut brokers = start(1, 2, &[("vltava.healing.mode", "off")]);
    let (controller, _) = quorum(&mut brokers);
    let dead = controller % 3 + 1;
    brokers.kill(dead);
    configure(&mut brokers, DECOMMISSIONED, &format!("{controller},{dead}"));
    brokers.sleep_ms(60_000);
    assert_eq!(quorum(&mut brokers).1, [6 - controller - dead, 4, 5].into());
    assert!(!registered(&mut brokers).contains(&dead));
    assert_eq!(plan(&mut brokers).drained, [controller]);
    assert_whole(&mut brokers);
}

#[test]
fn a_decommission_can_be_cancelled_and_waits_for_a_target() {
    let mut brokers = start(1, 0, &[("vltava.balancing.bytes.per.second", "1000")]);
    configure(&mut brokers, DECOMMISSIONED, "3");
    brokers.sleep_ms(5000);
    assert_eq!(plan(&mut brokers).obstacles.len(), 2);
    brokers.add(1);
    brokers.sleep_ms(10_000);
    assert!(started_moves(&brokers) > 0);
    configure(&mut brokers, DECOMMISSIONED, "");
    brokers.sleep_ms(10_000);
    assert!(plan(&mut brokers).moves.iter().all(|it| it.reason != "decommission"));
    assert_whole(&mut brokers);
    for (resource, value, why) in [("", "three", "not a node id"), ("1", "3", "single node")] {
        let refused = alter_configs(&mut brokers, 1, Broker, resource, &[(DECOMMISSIONED, value)]);
        assert!(refused.expect_err("it is invalid").contains(why));
    }
}

#[test]
fn a_decommission_moves_replicas_to_a_broker_whose_own_was_just_cancelled() {
    let mut brokers = start(1, 1, &[("vltava.balancing.interval.ms", "30000")]);
    configure(&mut brokers, DECOMMISSIONED, "4");
    brokers.sleep_ms(35_000);
    configure(&mut brokers, DECOMMISSIONED, "3");
    brokers.sleep_ms(7000);
    assert!(plan(&mut brokers).obstacles.is_empty() && started_moves(&brokers) > 0, "{:?}", plan(&mut brokers));
}

#[test]
fn a_blocked_decommission_notices_a_remedy_long_before_the_next_interval() {
    let mut brokers = start(1, 0, &[("vltava.balancing.interval.ms", "300000")]);
    configure(&mut brokers, DECOMMISSIONED, "3");
    brokers.sleep_ms(7000);
    let has_obstacle = |brokers: &mut Brokers| plan(brokers).obstacles.iter().any(|it| it.contains("t-0"));
    assert!(has_obstacle(&mut brokers), "{:?}", plan(&mut brokers));
    let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 5000 });
    assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(7000);
    assert!(!has_obstacle(&mut brokers), "{:?}", plan(&mut brokers));
}

#[test]
fn a_move_to_a_broker_that_is_lost_goes_to_another() {
    let mut brokers = start(1, 2, &[("vltava.balancing.bytes.per.second", "1000")]);
    configure(&mut brokers, DECOMMISSIONED, "3");
    let is_copying = (0..10).any(|_| {
        brokers.sleep_ms(1000);
        plan(&mut brokers).moves.iter().any(|it| it.target_id == 5 && it.state == "running")
    });
    assert!(is_copying, "{:?}", brokers.lines);
    brokers.kill(5);
    configure(&mut brokers, "vltava.balancing.bytes.per.second", "1000000");
    brokers.sleep_ms(70_000);
    assert_eq!(counts(&mut brokers), [20, 20, 0, 20, 0]);
    assert_whole(&mut brokers);
}

#[test]
fn a_rack_that_returns_gets_its_vote_back() {
    let racks = [(1, "broker.rack", "a"), (2, "broker.rack", "b"), (3, "broker.rack", "c"), (4, "broker.rack", "a")];
    let mut brokers = Brokers::start_with(3, 1, 2, &FAST, &racks);
    brokers.sleep_ms(5000);
    brokers.add(1);
    brokers.kill(3);
    brokers.sleep_ms(45_000);
    assert_eq!(quorum(&mut brokers).1, BTreeSet::from([1, 2, 4]));
    brokers.restart(3, &[0]);
    for _ in 0..2 {
        brokers.sleep_ms(45_000);
        let voters = quorum(&mut brokers).1;
        assert!(voters.len() == 3 && voters.is_superset(&BTreeSet::from([2, 3])), "{voters:?}");
    }
}

fn has_issue(brokers: &mut Brokers, kind: &str) -> bool {
    let controller = quorum(brokers).0;
    brokers.health_issues(controller).iter().any(|issue| issue.kind == kind)
}

#[test]
fn a_rack_that_returns_gets_its_replicas_back_without_balancing() {
    let racks = [(1, "broker.rack", "a"), (2, "broker.rack", "b"), (3, "broker.rack", "c"), (4, "broker.rack", "a")];
    let mut brokers = Brokers::start_with(3, 1, 2, &FAST, &racks);
    brokers.sleep_ms(5000);
    brokers.add(1);
    brokers.sleep_ms(3000);
    create(&mut brokers, "t", PARTITIONS, 3);
    brokers.kill(3);
    brokers.sleep_ms(45_000);
    create(&mut brokers, "during", 2, 3);
    assert_eq!((counts(&mut brokers), has_issue(&mut brokers, "shared_racks")), ([20, 20, 0, 20, 0], false));
    brokers.restart(3, &[0]);
    brokers.sleep_ms(12_000);
    assert!(has_issue(&mut brokers, "shared_racks"));
    brokers.sleep_ms(45_000);
    assert_eq!((counts(&mut brokers)[1..3].to_vec(), has_issue(&mut brokers, "shared_racks")), (vec![20, 20], false));
    assert!(partitions(&mut brokers, 1, "during").iter().all(|it| it.replica_nodes.contains(&3)));

    create_topic(&mut brokers, "chosen", &[&[1, 4]], &[]);
    brokers.sleep_ms(30_000);
    assert!(
        partitions(&mut brokers, 1, "chosen")[0].replica_nodes == [1, 4] && has_issue(&mut brokers, "shared_racks")
    );
    alter_configs(&mut brokers, 1, Topic, "chosen", &[("vltava.balancing.enable", "false")]).expect("it is valid");
    brokers.sleep_ms(6000);
    assert!(!has_issue(&mut brokers, "shared_racks"));
}

#[test]
fn a_disk_that_is_too_full_to_stay_in_sync_sheds_replicas() {
    let settings = [BALANCES, ("vltava.log.free.bytes.min", "0"), ("replica.lag.time.max.ms", "3000")];
    let mut brokers = start(1, 0, &settings);
    brokers.sleep_ms(30_000);
    let full = (1..=3).find(|node| *node != quorum(&mut brokers).0).expect("two follow");
    let disk = brokers.disks[usize::try_from(full - 1).expect("few")][0].clone();
    disk.set_capacity_bytes(disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum());
    for _ in 0..4 {
        for it in partitions(&mut brokers, full % 3 + 1, "t") {
            produce(&mut brokers, it.leader_id, "t", it.partition_index, &value(0).repeat(5));
        }
        brokers.sleep_ms(5000);
    }
    assert!(partitions(&mut brokers, full % 3 + 1, "t").iter().all(|it| !it.isr_nodes.contains(&full)));
    brokers.add(1);
    brokers.sleep_ms(30_000);
    assert!(brokers.lines.iter().any(|line| line.contains(&format!("from broker {full} to 4; reason: full-disk"))));
    assert!(partitions(&mut brokers, 4, "t").iter().any(|it| !it.replica_nodes.contains(&full)));
}

#[test]
fn hundreds_of_empty_replicas_are_decommissioned_in_seconds() {
    let mut brokers = start(1, 0, &[]);
    create(&mut brokers, "many", 356, 3);
    brokers.add(1);
    brokers.sleep_ms(5000);
    configure(&mut brokers, DECOMMISSIONED, "3");
    brokers.sleep_ms(12_000);
    assert!(partitions(&mut brokers, 1, "many").iter().all(|it| !it.replica_nodes.contains(&3)));
    assert_whole(&mut brokers);
}

#[test]
fn a_busy_compacted_partition_finishes_a_throttled_move() {
    let cleaner = [("log.cleaner.backoff.ms", "500"), ("log.initial.task.delay.ms", "0")];
    let mut brokers = start(1, 2, &[&cleaner[..], &[("vltava.balancing.bytes.per.second", "1000")]].concat());
    let configs = [("min.insync.replicas", "1"), ("cleanup.policy", "compact"), ("segment.ms", "20000")];
    create_topic(&mut brokers, "u", &[&[4]], &configs);
    // Once these are compacted, the log has far more offsets than records.
    (0..3000).for_each(|_| assert!(produce_record(&mut brokers, 4, "u", 0, (Some("key"), Some("old"))).is_ok()));
    let write = |brokers: &mut Brokers| {
        brokers.sleep_ms(1000);
        produce_record(brokers, 4, "u", 0, (Some("key"), Some(&value(0))))
    };
    (0..60).for_each(|_| assert!(write(&mut brokers).is_ok()));
    configure(&mut brokers, DECOMMISSIONED, "4");
    assert!((0..120).any(|_| write(&mut brokers) == ErrorCode::NOT_LEADER_OR_FOLLOWER));
}

#[test]
fn the_plan_tells_what_is_left_of_a_move() {
    let mut brokers = start(1, 2, &[("vltava.balancing.bytes.per.second", "20000")]);
    create_topic(&mut brokers, "u", &[&[4]], &[("min.insync.replicas", "1")]);
    (0..60).for_each(|at| assert!(produce(&mut brokers, 4, "u", 0, &value(at)).is_ok()));
    brokers.sleep_ms(200_000);
    configure(&mut brokers, DECOMMISSIONED, "4");
    brokers.sleep_ms(30_000);
    let DescribePlanResponse { moves, bytes_left, seconds_left, .. } = plan(&mut brokers);
    assert_eq!((moves[0].bytes_left, moves[0].seconds_left), (bytes_left, seconds_left));
    assert!((500_000..800_000).contains(&bytes_left) && (20..70).contains(&seconds_left), "{moves:?}");
}

#[test]
fn balancing_evens_out_preferred_leaders() {
    let mut brokers = start(1, 2, &[BALANCES]);
    brokers.sleep_ms(90_000);
    let all = partitions(&mut brokers, 1, "t");
    assert_eq!([1, 2, 3, 4, 5].map(|node| all.iter().filter(|it| it.replica_nodes[0] == node).count()), [4; 5]);
    assert_eq!(counts(&mut brokers), [12; 5]);
    assert_whole(&mut brokers);
}

/// The topics of which a broker has strays.
fn strays(brokers: &Brokers, node: usize) -> BTreeSet<String> {
    let names = brokers.disks[node - 1][0].list("").expect("the disk works");
    names
        .iter()
        .filter(|name| name.ends_with("-stray"))
        .filter_map(|name| Some(name.split_once('-')?.0.to_owned()))
        .collect()
}

#[test]
fn strays_are_deleted_once_their_partitions_are_verified() {
    let mut brokers = start(1, 1, &[]);
    brokers.kill(3);
    brokers.sleep_ms(45_000);
    let is_kept = |brokers: &mut Brokers| {
        brokers.sleep_ms(130_000);
        !strays(brokers, 3).is_empty()
    };
    configure(&mut brokers, "vltava.healing.mode", "advise");
    brokers.restart(3, &[0]);
    assert!(is_kept(&mut brokers), "healing is not on");
    brokers.dropped = Some(wire::ApiKey::ScrubReplicas);
    configure(&mut brokers, "vltava.healing.mode", "on");
    assert!(is_kept(&mut brokers), "no scrub has passed");
    configure(&mut brokers, "vltava.healing.delay.ms", "900000");
    brokers.kill(4);
    brokers.dropped = None;
    assert!(is_kept(&mut brokers), "the ISRs are incomplete");
    brokers.restart(4, &[0]);
    assert!(!is_kept(&mut brokers));
    assert!(brokers.health_issues(3).iter().all(|issue| issue.kind != "stray_replicas"));
    assert_whole(&mut brokers);
}

#[test]
fn strays_that_may_have_the_only_copy_of_a_record_are_kept() {
    let mut brokers = start(1, 2, &[("replica.lag.time.max.ms", "3000")]);
    for topic in ["whole", "unclean", "ahead"] {
        create_topic(
            &mut brokers,
            topic,
            &[&[4, 5]],
            &[("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")],
        );
        assert!(produce(&mut brokers, 4, topic, 0, "replicated").is_ok());
    }
    let before = brokers.disks[3][0].files();
    brokers.kill(4);
    brokers.sleep_ms(45_000);
    // The stray gets a record after the last that was replicated, as if it had been acknowledged with acks=1.
    let (path, batch) =
        before.iter().find(|(path, _)| path.contains("ahead-0/") && path.ends_with(".log")).expect("it exists");
    let longer = [&batch[..], &1_i64.to_be_bytes(), &batch[8..]].concat();
    brokers.disks[3][0].write_small(path, &longer, true).expect("the disk works");
    let second = partitions(&mut brokers, 1, "unclean")[0]
        .replica_nodes
        .iter()
        .copied()
        .find(|node| *node != 5)
        .expect("it was healed");
    configure(&mut brokers, "vltava.healing.delay.ms", "900000");
    brokers.kill(second);
    brokers.sleep_ms(15_000);
    assert!(produce(&mut brokers, 5, "unclean", 0, "lost").is_ok());
    let others = ["whole", "ahead"];
    for topic in others {
        alter_configs(&mut brokers, 5, Topic, topic, &[("unclean.leader.election.enable", "false")])
            .expect("it is valid");
    }
    brokers.kill(5);
    brokers.restart(second, &[0]);
    brokers.sleep_ms(90_000);
    assert_eq!(partitions(&mut brokers, 1, "unclean")[0].leader_id, second);
    brokers.restart(5, &[0]);
    brokers.restart(4, &[0]);
    brokers.sleep_ms(150_000);
    assert_eq!(Vec::from_iter(strays(&brokers, 4)), ["ahead", "unclean"]);
}

fn with_a_successor_for_the_third_voter() -> Brokers {
    let mut brokers = start(1, 1, &[]);
    brokers.kill(3);
    assert!((0..400).any(|_| {
        brokers.sleep_ms(100);
        quorum(&mut brokers).1.len() == 4
    }));
    brokers
}

#[test]
fn a_voter_that_returns_after_its_successor_was_added_still_leaves() {
    let mut brokers = with_a_successor_for_the_third_voter();
    brokers.restart(3, &[0]);
    brokers.sleep_ms(15_000);
    assert_eq!(quorum(&mut brokers).1, BTreeSet::from([1, 2, 4]));
}

#[test]
fn the_next_controller_completes_the_handover_of_a_vote() {
    let mut brokers = with_a_successor_for_the_third_voter();
    brokers.sleep_ms(500);
    let (controller, voters) = quorum(&mut brokers);
    assert_eq!(voters.len(), 4);
    brokers.restart(3, &[0]);
    brokers.restart(controller, &[0]);
    brokers.sleep_ms(30_000);
    assert_eq!(quorum(&mut brokers).1, BTreeSet::from([1, 2, 4]));
}

#[test]
fn a_reassignment_that_waits_for_a_lost_broker_is_reported() {
    let mut brokers = start(1, 1, &[]);
    brokers.kill(4);
    let partitions =
        vec![message!(alter_partition_reassignments_request::ReassignablePartition { replicas: Some(vec![1, 2, 4]) })];
    let topics =
        vec![message!(alter_partition_reassignments_request::ReassignableTopic { name: "t".into(), partitions })];
    brokers.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics }));
    brokers.sleep_ms(40_000);
    let obstacles = plan(&mut brokers).obstacles;
    assert!(obstacles[0].starts_with("cannot move t-0 off broker 4: your reassignment"), "{obstacles:?}");
    // It also holds up the decommission of a running broker, whether it keeps or removes that one.
    for node in ["2", "3"] {
        configure(&mut brokers, DECOMMISSIONED, node);
        brokers.sleep_ms(5000);
        let (obstacles, expected) = (plan(&mut brokers).obstacles, format!("t-0 off broker {node}: your reassignment"));
        assert!(obstacles.iter().any(|it| it.contains(&expected)), "{obstacles:?}");
    }
}

#[test]
fn a_reassignment_is_reported_if_min_insync_replicas_needs_a_kept_replica_that_is_down() {
    let mut brokers = start(1, 3, &[]);
    create_topic(&mut brokers, "strict", &[&[1, 5, 4]], &[("min.insync.replicas", "3")]);
    brokers.kill(5);
    brokers.sleep_ms(15_000);
    let partitions =
        vec![message!(alter_partition_reassignments_request::ReassignablePartition { replicas: Some(vec![1, 5, 6]) })];
    let topics =
        vec![message!(alter_partition_reassignments_request::ReassignableTopic { name: "strict".into(), partitions })];
    brokers.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics }));
    configure(&mut brokers, DECOMMISSIONED, "4");
    brokers.sleep_ms(15_000);
    let obstacles = plan(&mut brokers).obstacles;
    assert!(obstacles.iter().any(|it| it.contains("strict-0 off broker 4: your reassignment")), "{obstacles:?}");
}

#[test]
fn a_reassignment_that_is_copying_is_reported_only_when_it_loses_its_source() {
    let mut brokers = start(1, 2, &[]);
    create_topic(&mut brokers, "slow", &[&[5, 4]], &[("follower.replication.throttled.replicas", "*")]);
    (0..20)
        .for_each(|index| assert_eq!(produce(&mut brokers, 5, "slow", 0, &value(index).repeat(20)), ErrorCode::NONE));
    configure(&mut brokers, "follower.replication.throttled.rate", "1");
    let partitions =
        vec![message!(alter_partition_reassignments_request::ReassignablePartition { replicas: Some(vec![5, 4, 2]) })];
    let topics =
        vec![message!(alter_partition_reassignments_request::ReassignableTopic { name: "slow".into(), partitions })];
    brokers.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics }));
    configure(&mut brokers, DECOMMISSIONED, "2");
    let mut obstacle_without = |node| {
        brokers.kill(node);
        brokers.sleep_ms(15_000);
        plan(&mut brokers).obstacles.into_iter().find(|it| it.contains("slow-0 off broker 2"))
    };
    assert_eq!(obstacle_without(4), None);
    assert!(obstacle_without(5).is_some_and(|it| it.contains("there is no leader to copy from")));
}

/// Redpanda 5894.
#[test]
fn a_new_controller_takes_no_running_broker_for_lost() {
    let mut brokers = start(1, 1, &[]);
    for _ in 0..2 {
        brokers.sleep_ms(30_000);
        let (controller, _) = quorum(&mut brokers);
        brokers.restart(controller, &[0]);
    }
    brokers.sleep_ms(30_000);
    assert_eq!((started_moves(&brokers), quorum(&mut brokers).1), (0, BTreeSet::from([1, 2, 3])));
}

/// Redpanda 29241 and 29554.
#[test]
fn stale_load_reports_start_no_move() {
    let mut brokers = start(1, 2, &[]);
    brokers.sleep_ms(30_000);
    brokers.dropped = Some(wire::ApiKey::ReportLoad);
    brokers.sleep_ms(10_000);
    configure(&mut brokers, BALANCES.0, BALANCES.1);
    brokers.sleep_ms(20_000);
    assert!(started_moves(&brokers) == 0 && plan(&mut brokers).notes[0].starts_with("balancing waits for load"));
    brokers.dropped = None;
    brokers.sleep_ms(40_000);
    assert!(started_moves(&brokers) > 0);
}

#[test]
fn a_disk_that_fails_during_a_long_decommission_is_noticed() {
    let mut brokers = start(2, 1, &[("vltava.balancing.bytes.per.second", "1000")]);
    configure(&mut brokers, DECOMMISSIONED, "2");
    brokers.sleep_ms(5000);
    crate::directories::fail(&brokers, 3, 1);
    for partition in partitions(&mut brokers, 1, "t") {
        produce(&mut brokers, partition.leader_id, "t", partition.partition_index, "more");
    }
    brokers.sleep_ms(15_000);
    let DescribePlanResponse { notes, moves, .. } = plan(&mut brokers);
    assert!(moves.iter().any(|it| it.state == "queued"));
    assert!(notes.iter().any(|it| it.starts_with("a log directory of broker 3 has failed")), "{notes:?}");
}

#[test]
fn a_move_to_a_disk_that_fails_goes_to_another_without_the_healing_delay() {
    let mut brokers = start(2, 1, &[("vltava.balancing.bytes.per.second", "1000")]);
    configure(&mut brokers, "vltava.healing.delay.ms", "3600000");
    configure(&mut brokers, DECOMMISSIONED, "3");
    brokers.sleep_ms(5000);
    crate::directories::fail(&brokers, 4, 1);
    configure(&mut brokers, "vltava.balancing.bytes.per.second", "1000000");
    brokers.sleep_ms(60_000);
    assert_eq!(counts(&mut brokers)[2..4], [0, 20], "{}", brokers.lines.join("\n"));
}

#[test]
fn a_move_to_a_disk_that_fills_goes_to_another() {
    let mut brokers = start(1, 2, &[("vltava.balancing.bytes.per.second", "1000")]);
    let values: Vec<String> = (0..10).map(value).collect();
    create_topic(&mut brokers, "u", &[&[4]], &[("min.insync.replicas", "1")]);
    values.iter().for_each(|value| assert!(produce(&mut brokers, 4, "u", 0, value).is_ok()));
    brokers.sleep_ms(100_000);
    configure(&mut brokers, DECOMMISSIONED, "4");
    brokers.sleep_ms(5000);
    assert_eq!(plan(&mut brokers).moves[0].target_id, 5);
    let disk = &brokers.disks[4][0];
    disk.set_capacity_bytes(disk.files().iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>() + 2000);
    configure(&mut brokers, "vltava.balancing.bytes.per.second", "1000000");
    brokers.sleep_ms(20_000);
    let moved = partitions(&mut brokers, 1, "u").remove(0);
    assert!(moved.replica_nodes == [moved.leader_id] && moved.leader_id < 4, "{moved:?}");
    assert!(fetch(&mut brokers, moved.leader_id, "u", 0) == Ok(values));
}

#[test]
fn a_move_that_copies_nothing_is_reported() {
    let mut brokers = start(1, 1, &[]);
    brokers.dropped = Some(wire::ApiKey::AlterPartition);
    configure(&mut brokers, DECOMMISSIONED, "3");
    brokers.sleep_ms(200_000);
    assert!(plan(&mut brokers).obstacles.is_empty());
    brokers.sleep_ms(130_000);
    assert!(plan(&mut brokers).obstacles[0].starts_with("moves have copied nothing for 5 minutes: t-"));
}

#[test]
fn a_broker_that_runs_but_is_fenced_may_not_stop() {
    let mut brokers = start(1, 1, &[]);
    let check = |brokers: &mut Brokers| {
        let response = brokers.exchange(1, 0, &CheckStopRequest { node_ids: vec![4], ..Default::default() });
        Vec::from_iter(response.reasons.iter().map(|reason| reason.kind.to_string()))
    };
    brokers.kill(4);
    brokers.sleep_ms(12_000);
    assert_eq!(check(&mut brokers), [""; 0]);
    brokers.dropped = Some(wire::ApiKey::BrokerRegistration);
    brokers.restart(4, &[0]);
    brokers.sleep_ms(3000);
    assert_eq!(check(&mut brokers), ["starting"]);
}

#[test]
fn a_node_may_not_stop_while_another_is_down_or_it_is_catching_up() {
    let mut brokers = start(1, 0, &[]);
    assert_eq!(stop_reasons(&mut brokers, 2), [""; 0]);
    brokers.kill(3);
    for node in [2, 1] {
        assert_eq!(stop_reasons(&mut brokers, node), ["quorum_degraded", "under_replicated"]);
    }
    configure(&mut brokers, "follower.replication.throttled.rate", "1");
    alter_configs(&mut brokers, 1, Topic, "t", &[("follower.replication.throttled.replicas", "*")])
        .expect("it is valid");
    brokers.disks[2][0] = log::MemoryDisk::new(99).named(crate::brokers::ROOTS[0]);
    brokers.restart(3, &[0]);
    brokers.sleep_ms(15_000);
    assert_eq!(stop_reasons(&mut brokers, 3), ["catching_up"]);
    assert!(brokers.health_issues(3).iter().any(|issue| issue.kind == "catching_up"));
    configure(&mut brokers, "follower.replication.throttled.rate", "100000000");
    brokers.sleep_ms(15_000);
    create(&mut brokers, "single", 3, 1);
    assert_eq!(stop_reasons(&mut brokers, 3), ["too_few_replicas"]);
}

#[test]
fn a_node_may_not_stop_beside_a_broker_that_hangs_and_is_not_fenced_yet() {
    let mut brokers = start(1, 1, &[]);
    create_topic(&mut brokers, "u", &[&[1, 2, 4]], &[]);
    assert_eq!(stop_reasons(&mut brokers, 1), [""; 0]);
    brokers.hold(4, 5000);
    assert_eq!(stop_reasons(&mut brokers, 1), ["under_replicated"]);
}

#[test]
fn an_unfinished_copy_of_the_controller_wins_no_unclean_election() {
    let mut brokers = start(1, 2, &[("vltava.balancing.bytes.per.second", "1000")]);
    create_topic(
        &mut brokers,
        "u",
        &[&[4, 5]],
        &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
    );
    let values: Vec<String> = (0..20).map(value).collect();
    values.iter().for_each(|value| assert!(produce(&mut brokers, 4, "u", 0, value).is_ok()));
    brokers.kill(5);
    brokers.sleep_ms(30_000);
    assert_eq!(partitions(&mut brokers, 1, "u")[0].replica_nodes.len(), 3);
    brokers.kill(4);
    brokers.sleep_ms(15_000);
    assert_eq!(partitions(&mut brokers, 1, "u")[0].leader_id, -1);
    brokers.restart(4, &[0]);
    brokers.sleep_ms(15_000);
    assert!(fetch(&mut brokers, 4, "u", 0) == Ok(values));
}

#[test]
fn a_move_catches_up_with_writes_that_begin_after_it() {
    let mut brokers = start(1, 2, &[("vltava.balancing.bytes.per.second", "1000")]);
    create_topic(&mut brokers, "u", &[&[4]], &[("min.insync.replicas", "1")]);
    (0..10).for_each(|at| assert!(produce(&mut brokers, 4, "u", 0, &value(at)).is_ok()));
    brokers.sleep_ms(100_000);
    configure(&mut brokers, DECOMMISSIONED, "4");
    let has_moved = (0..120).any(|_| {
        brokers.sleep_ms(1000);
        produce(&mut brokers, 4, "u", 0, &value(0)) == ErrorCode::NOT_LEADER_OR_FOLLOWER
    });
    assert!(has_moved);
}

#[test]
fn the_delay_starts_again_when_a_mass_failure_ends() {
    let mut brokers = start(1, 4, &[]);
    create_topic(&mut brokers, "u", &[&[1, 5], &[1, 6], &[1, 7]], &[]);
    (5..=7).for_each(|node| brokers.kill(node));
    brokers.sleep_ms(40_000);
    assert!(plan(&mut brokers).obstacles[0].starts_with("healing is suspended"));
    brokers.restart(5, &[0]);
    brokers.sleep_ms(15_000);
    assert_eq!(started_moves(&brokers), 0);
    brokers.sleep_ms(15_000);
    assert_eq!(started_moves(&brokers), 2);
}

#[test]
fn a_move_whose_target_is_the_only_replica_in_sync_is_not_cancelled() {
    let mut brokers = start(1, 2, &[]);
    let configs = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    create_topic(&mut brokers, "u", &[&[4]], &configs);
    assert!(produce(&mut brokers, 4, "u", 0, "kept").is_ok());
    // The move cannot complete without the report of its scrub.
    brokers.dropped = Some(wire::ApiKey::ReportLogs);
    configure(&mut brokers, DECOMMISSIONED, "4");
    brokers.sleep_ms(10_000);
    assert_eq!(partitions(&mut brokers, 1, "u")[0].isr_nodes, [4, 5]);
    brokers.kill(4);
    brokers.sleep_ms(12_000);
    configure(&mut brokers, DECOMMISSIONED, "");
    brokers.sleep_ms(10_000);
    assert_eq!(fetch(&mut brokers, 5, "u", 0), Ok(vec!["kept".to_owned()]));
}

#[test]
fn a_voter_may_not_stop_until_one_on_a_new_disk_has_its_vote_again() {
    let mut brokers = start(1, 0, &[]);
    brokers.dropped = Some(wire::ApiKey::RemoveRaftVoter);
    brokers.kill(3);
    brokers.disks[2][0] = log::MemoryDisk::new(99).named(crate::brokers::ROOTS[0]);
    brokers.restart(3, &[0]);
    brokers.sleep_ms(15_000);
    assert_whole(&mut brokers);
    assert_eq!(stop_reasons(&mut brokers, 2), ["quorum_degraded"]);
}

#[test]
fn a_broker_with_stale_metadata_allows_no_stop() {
    // After this timeout, it would know no controller.
    let mut brokers = start(1, 1, &[("controller.quorum.fetch.timeout.ms", "4000")]);
    assert_eq!(stop_reasons(&mut brokers, 4), [""; 0]);
    brokers.dropped_from = Some((4, wire::ApiKey::Fetch));
    brokers.sleep_ms(600);
    let response = brokers.exchange(4, 0, &CheckStopRequest { node_ids: vec![1, 4], ..Default::default() });
    let reasons = Vec::from_iter(response.reasons.iter().map(|it| (it.node_id, it.message.as_str(), it.is_temporary)));
    assert_eq!(reasons, [1, 4].map(|node| (node, "the metadata of node 4 is out of date", true)));
}

#[test]
fn in_sync_replicas_do_not_use_up_the_throttle_of_a_move() {
    let mut brokers = start(1, 2, &[("vltava.balancing.bytes.per.second", "20000")]);
    configure(&mut brokers, "follower.replication.throttled.rate", "1");
    create_topic(&mut brokers, "busy", &[&[1, 5]], &[("follower.replication.throttled.replicas", "*")]);
    create_topic(&mut brokers, "u", &[&[4]], &[("min.insync.replicas", "1")]);
    (0..20).for_each(|at| assert!(produce(&mut brokers, 4, "u", 0, &value(at)).is_ok()));
    brokers.sleep_ms(100_000);
    configure(&mut brokers, DECOMMISSIONED, "4");
    let seconds = (0..60).find(|_| {
        assert!(produce(&mut brokers, 1, "busy", 0, &value(0).repeat(5)).is_ok());
        brokers.sleep_ms(1000);
        partitions(&mut brokers, 1, "u")[0].replica_nodes == [5]
    });
    // 400 kB take 20 s at the rate of the moves.
    assert!(seconds.is_some_and(|seconds| (15..40).contains(&seconds)), "{seconds:?}");
}

#[test]
fn a_cordon_is_described_until_the_controller_knows_that_it_has_ended() {
    let mut brokers = start(1, 1, &[]);
    let mut set = |cordoned, dropped| {
        brokers.dropped = dropped;
        alter_configs(&mut brokers, 3, Broker, "3", &[("cordoned.log.dirs", cordoned)]).expect("it is valid");
        brokers.exchange(3, 5, &wire::DescribeLogDirsRequest::default()).results[0].is_cordoned
    };
    assert!(set("*", None));
    assert!(!set("", None), "the change waits for no heartbeat interval");
    assert!(set("*", None));
    assert!(set("", Some(wire::ApiKey::BrokerHeartbeat)));
}
