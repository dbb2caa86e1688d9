//! A broker that hangs, is slow, lacks space or has a wrong clock is demoted, and returns.

use super::{controller, health, layout, logged, start, start_with, stop_reasons, write_all};
use crate::brokers::Brokers;
use crate::directories::{partitions, produce, produce_request};
use crate::share_partitions::queue::{create_topic, message};
use log::Disk;
use types::ErrorCode;
use wire::{ProduceRequest, ReportConditionRequest};

const WHOLE: &str = "1:123 2:123 3:123";

/// How long a write to broker 2 takes while `victim` hangs for `hang_ms`.
fn pause_ms(brokers: &mut Brokers, victim: i32, hang_ms: u64) -> u64 {
    let began = brokers.now.at;
    brokers.hold(victim, hang_ms);
    assert_eq!(produce(brokers, 2, "t", 1, "v"), ErrorCode::NONE);
    brokers.now.at.ms_since(began)
}

fn set_free_bytes(brokers: &Brokers, node: usize, bytes: u64) {
    let disk = &brokers.disks[node - 1][0];
    let space = disk.space().expect("it is online");
    disk.set_capacity_bytes(space.total_bytes - space.usable_bytes + bytes);
}

#[test]
fn a_hung_broker_is_bypassed_within_three_seconds_and_returns() {
    for (victim, without) in [(3, "1:12 2:12 1:12"), (1, "2:23 2:23 3:23")] {
        let mut brokers = start(&[("min.insync.replicas", "2")]);
        assert_eq!(controller(&mut brokers, 2), 1);
        let paused_ms = pause_ms(&mut brokers, victim, 6000);
        assert!(paused_ms < 2500, "{paused_ms} ms without broker {victim}");
        assert_eq!(layout(&mut brokers, 2), without);
        write_all(&mut brokers, 2);
        brokers.sleep_ms(8000);
        assert_eq!(layout(&mut brokers, 2), without, "it has caught up, but has not been quiet for long enough");
        assert!(health(&mut brokers, 2).contains(&"degraded") && health(&mut brokers, victim).contains(&"degraded"));
        assert_eq!(stop_reasons(&mut brokers, victim, victim), [""; 0]);
        assert_eq!(stop_reasons(&mut brokers, 2, 2), ["under_replicated"]);
        brokers.sleep_ms(10_000);
        assert!(partitions(&mut brokers, 2, "t").iter().all(|partition| partition.isr_nodes.len() == 3));
        assert!((1..=3).all(|node| health(&mut brokers, node).is_empty()));
    }
}

#[test]
fn a_broker_whose_disk_takes_no_appends_is_bypassed_as_a_follower_and_as_a_leader() {
    for (victim, outcome, without) in
        [(3, ErrorCode::NONE, "1:12 2:12 1:12"), (2, ErrorCode::NOT_LEADER_OR_FOLLOWER, "1:13 3:13 3:13")]
    {
        let mut brokers = start(&[]);
        brokers.disks[victim - 1][0].set_congested(true);
        let began = brokers.now.at;
        assert_eq!(produce(&mut brokers, 2, "t", 1, "v"), outcome);
        assert!(brokers.now.at.ms_since(began) < 2500);
        assert_eq!(layout(&mut brokers, 1), without);
        assert_eq!(logged(&brokers, &format!("demoting broker {victim}, because its disk is hung")), 1);
    }
}

#[test]
fn slow_fsyncs_delay_writes_but_demote_nobody() {
    for fsync_ms in [300, 900, 1900] {
        let mut brokers = start(&[]);
        for _ in 0..15_000 / fsync_ms {
            let connection = brokers.connect_to_shard(2, 0);
            brokers.slow_committer = Some(2);
            brokers.send(connection, 9, &produce_request("t", 1, (None, Some("v"))));
            brokers.sleep_ms(fsync_ms);
            assert!(brokers.is_waiting(connection));
            brokers.release_jobs();
            brokers.sleep_ms(10);
            let response = brokers.take::<ProduceRequest>(connection, 9);
            assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
        }
        assert_eq!((logged(&brokers, "demoting"), layout(&mut brokers, 1)), (0, WHOLE.to_owned()), "{fsync_ms} ms");
    }
}

#[test]
fn a_leader_whose_disk_completes_no_fsync_is_bypassed_within_three_seconds() {
    let mut brokers = start(&[]);
    brokers.slow_committer = Some(2);
    let began = brokers.now.at;
    assert_eq!(produce(&mut brokers, 2, "t", 1, "v"), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert!(brokers.now.at.ms_since(began) <= 3000, "{} ms", brokers.now.at.ms_since(began));
    assert_eq!(logged(&brokers, "demoting broker 2, because its disk is hung"), 1);
}

#[test]
fn the_quiet_period_doubles_when_a_broker_flaps() {
    let mut brokers = start(&[("vltava.demotion.quiet.ms", "4000")]);
    for quiet in [4, 8, 16] {
        pause_ms(&mut brokers, 3, 2500);
        let issues = brokers.health_issues(2);
        assert!(issues.iter().any(|issue| issue.text.contains(&format!("sound for {quiet} s"))), "{issues:?}");
        brokers.sleep_ms(quiet * 1000 + 6000);
        assert_eq!(health(&mut brokers, 2), [""; 0]);
    }
}

#[test]
fn a_broker_with_many_short_pauses_is_slow() {
    let mut brokers = start(&[]);
    for _ in 0..12 {
        pause_ms(&mut brokers, 3, 900);
        brokers.sleep_ms(if logged(&brokers, "demoting") == 0 { 100 } else { 1000 });
    }
    assert_eq!(
        (logged(&brokers, "demoting broker 3, because it is much slower"), logged(&brokers, "demoting")),
        (1, 1)
    );
    assert!(pause_ms(&mut brokers, 3, 900) < 100);
}

#[test]
fn a_partition_keeps_its_second_copy() {
    let mut brokers = start_with(&[], &[&[3, 2], &[2, 3]]);
    assert!(pause_ms(&mut brokers, 3, 4000) >= 4000);
    assert_eq!(layout(&mut brokers, 2), "2:23 2:23");
}

#[test]
fn a_demoted_broker_rejoins_the_isrs_that_need_it() {
    let mut brokers = start(&[("min.insync.replicas", "2"), ("vltava.demotion.quiet.ms", "60000")]);
    pause_ms(&mut brokers, 3, 3000);
    brokers.sleep_ms(3000);
    brokers.kill(2);
    brokers.sleep_ms(2000);
    assert_eq!(layout(&mut brokers, 1), "1:13 1:13 1:13");
    write_all(&mut brokers, 1);
    brokers.restart(2, &[0]);
    brokers.sleep_ms(5000);
    assert_eq!(layout(&mut brokers, 1), "1:12 1:12 1:12");
    brokers.restart(3, &[0]);
    brokers.sleep_ms(5000);
    assert_eq!(layout(&mut brokers, 1), "1:123 1:123 1:123", "a restart ends a demotion");
}

#[test]
fn the_operator_decides_how_long_a_hang_is_tolerated() {
    for (settings, is_demoted) in [
        (&[("vltava.demotion.enable", "false")][..], false),
        (&[("broker.session.timeout.ms", "9000")], false),
        (&[("replica.lag.time.max.ms", "10000")], false),
        (&[("vltava.demotion.timeout.ms", "8000")], false),
        (&[("replica.lag.time.max.ms", "10000"), ("vltava.demotion.timeout.ms", "1000")], true),
    ] {
        let mut brokers = start(settings);
        assert_eq!(pause_ms(&mut brokers, 3, 4000) < 2000, is_demoted, "{settings:?}");
        assert_eq!(layout(&mut brokers, 2) != WHOLE, is_demoted, "{settings:?}");
        assert_eq!(health(&mut brokers, 2).contains(&"slow_replication"), !is_demoted, "{settings:?}");
    }
}

#[test]
fn a_broker_below_its_free_space_limit_stops_leading() {
    let mut brokers = start(&[("vltava.log.free.bytes.min", "50000000")]);
    set_free_bytes(&brokers, 1, 40_000_000);
    brokers.sleep_ms(3000);
    assert_eq!(layout(&mut brokers, 2), "2:123 2:123 3:123");
    assert_ne!(controller(&mut brokers, 2), 1);
    write_all(&mut brokers, 2);
    assert_eq!(health(&mut brokers, 1), ["degraded", "low_space"]);
    assert!(brokers.health_issues(1).iter().all(|issue| !issue.hinders));
    (2..=3).for_each(|node| set_free_bytes(&brokers, node, 40_000_000));
    brokers.sleep_ms(3000);
    let leader = partitions(&mut brokers, 2, "t")[0].leader_id;
    assert_eq!(produce(&mut brokers, leader, "t", 0, "v"), ErrorCode::KAFKA_STORAGE_ERROR);
    assert!(brokers.health_issues(leader).iter().any(|issue| issue.kind == "low_space" && issue.hinders));
    set_free_bytes(&brokers, 1, 60_000_000);
    brokers.sleep_ms(17_000);
    assert_eq!(layout(&mut brokers, 2), "1:123 1:123 1:123");
}

#[test]
fn a_broker_with_a_wrong_clock_only_follows() {
    let mut brokers = start(&[]);
    brokers.skew_ms = Some((3, 60_000));
    brokers.sleep_ms(5000);
    assert_eq!(layout(&mut brokers, 1), "1:123 2:123 1:123");
}

#[test]
fn a_sound_cluster_reports_nothing() {
    let mut brokers = start(&[]);
    brokers.requests = Some(Vec::new());
    for _ in 0..30 {
        write_all(&mut brokers, 1);
        brokers.sleep_ms(330);
    }
    brokers.sleep_ms(10_000);
    assert_eq!(brokers.take_requests::<ReportConditionRequest>(), []);
}

#[test]
fn a_broker_in_its_quiet_period_makes_room_for_one_that_hangs() {
    let mut brokers = start(&[("vltava.demotion.quiet.ms", "60000")]);
    pause_ms(&mut brokers, 3, 2500);
    brokers.sleep_ms(3000);
    assert_eq!(layout(&mut brokers, 2), "1:12 2:12 1:12");
    let paused_ms = pause_ms(&mut brokers, 1, 8000);
    assert!(paused_ms < 3000, "{paused_ms} ms");
    brokers.sleep_ms(1000);
    assert_eq!(layout(&mut brokers, 2), "2:23 2:23 2:23");
}

#[test]
fn a_throttle_does_not_keep_a_demoted_broker_out_of_the_isr() {
    let mut brokers = start(&[]);
    let throttled = [("leader.replication.throttled.replicas", "*"), ("follower.replication.throttled.replicas", "*")];
    create_topic(&mut brokers, "busy", &[&[2, 3, 1]], &throttled);
    for node in 1..=3 {
        for side in ["leader", "follower"] {
            let name = format!("{side}.replication.throttled.rate");
            assert_eq!(set_broker_config(&mut brokers, node, &name, "100"), ErrorCode::NONE);
        }
    }
    brokers.hold(3, 2500);
    for _ in 0..40 {
        assert_eq!(produce(&mut brokers, 2, "busy", 0, &"v".repeat(1000)), ErrorCode::NONE);
        brokers.sleep_ms(500);
    }
    assert_eq!((logged(&brokers, "demoting broker 3"), logged(&brokers, "broker 3 is no longer demoted")), (1, 1));
    assert_eq!(partitions(&mut brokers, 2, "busy")[0].isr_nodes.len(), 3);
}

#[test]
fn a_broker_that_has_space_again_takes_over_from_one_that_has_none() {
    let mut brokers = start(&[("vltava.log.free.bytes.min", "1000000"), ("vltava.demotion.quiet.ms", "60000")]);
    for node in [3, 1, 2] {
        set_free_bytes(&brokers, node, 900_000);
        brokers.sleep_ms(3000);
    }
    set_free_bytes(&brokers, 3, 1 << 30);
    brokers.sleep_ms(9000);
    assert_eq!(layout(&mut brokers, 3), "3:123 3:123 3:123");
    write_all(&mut brokers, 3);
}

#[test]
fn demotion_is_not_configured_for_one_broker() {
    let mut brokers = start(&[]);
    assert_eq!(set_broker_config(&mut brokers, 1, "vltava.demotion.enable", "false"), ErrorCode::INVALID_REQUEST);
}

fn set_broker_config(brokers: &mut Brokers, node: i32, name: &str, value: &str) -> ErrorCode {
    let configs = vec![message!(incremental_alter_configs_request::AlterableConfig {
        name: name.into(),
        value: Some(value.into())
    })];
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: 4,
        resource_name: node.to_string().into(),
        configs
    })];
    let response = brokers.exchange(node, 1, &message!(IncrementalAlterConfigsRequest { resources }));
    response.responses[0].error_code
}

/// Broker 3 is one record behind when its leader pauses, and another request reaches the leader before its next fetch.
#[test]
fn a_paused_leader_keeps_healthy_followers_in_the_isr_and_still_removes_dead_ones() {
    let settings = [("replica.lag.time.max.ms", "2000"), ("vltava.demotion.enable", "false")];
    let mut brokers = start_with(&settings, &[&[2, 3, 1]]);
    let mut builder = record::Builder::new(Default::default());
    builder.append(brokers.now.wall, None, Some(b"v"), &[]);
    let partition_data =
        vec![message!(produce_request::PartitionProduceData { records: Some(wire::Records::Bytes(builder.finish())) })];
    let topic_data = vec![message!(produce_request::TopicProduceData { name: "t".into(), partition_data })];
    let request = message!(ProduceRequest { acks: 1, timeout_ms: 5000, topic_data });
    brokers.hold(3, 100);
    assert_eq!(brokers.exchange(2, 9, &request).responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    brokers.hold(2, 4000);
    assert_eq!(brokers.exchange(2, 9, &request).responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    brokers.sleep_ms(3000);
    assert_eq!((brokers.isr_shrinks(2), layout(&mut brokers, 2).as_str()), (0, "2:123"));

    brokers.hold(3, 8000);
    brokers.exchange(2, 9, &request);
    brokers.sleep_ms(3000);
    assert_eq!(layout(&mut brokers, 2), "2:12");
}
