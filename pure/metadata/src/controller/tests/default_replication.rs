//! The replication of topics for which nobody has chosen one.

use super::cluster::Scenario;
use super::*;
use crate::config::{self, Source};
use crate::default_replication::{MINIMUM, restored_records, unreplicated};
use crate::upgrade;

fn with(brokers: i32, given: &[(&str, &str)]) -> Scenario {
    let mut scenario = Scenario::new();
    scenario.cluster = Cluster::new(&[], given);
    (1..=brokers).for_each(|id| join(&mut scenario, id));
    scenario
}

fn join(scenario: &mut Scenario, id: i32) {
    scenario.play(&format!("register {id}; beat {id}"));
}

fn create(scenario: &mut Scenario, name: &str, partitions: i32, factor: i16) {
    scenario.decide(Command::CreateTopics { topics: vec![topic(name, partitions, factor)], validate_only: false });
}

fn described(scenario: &Scenario, resource: &Resource, name: &str) -> config::ConfigEntry {
    let (image, settings) = (&scenario.cluster.committed, &scenario.cluster.controller.settings);
    config::describe(resource, image, settings, Some(&[Text::from(name)])).expect("it exists").remove(0)
}

/// The replicas of the first partition, and the minimum that leaders and elections use.
fn state(scenario: &Scenario, name: &str) -> String {
    let (image, settings) = (&scenario.cluster.committed, &scenario.cluster.controller.settings);
    let topic = image.topic_by_name(name).expect("created");
    let minimum = config::TopicConfig::min_insync_replicas(settings, image.topic_overrides(&topic.name));
    let shown = described(scenario, &Resource::topic(name), MINIMUM);
    assert_eq!(shown.value, Some(minimum.to_string().into()));
    let mut loaded = Image::default();
    loaded.apply_all(&image.snapshot()).expect("consistent");
    assert_eq!(loaded.replication(), image.replication());
    let own = if shown.source == Source::DynamicTopic { " (own)" } else { "" };
    format!("{} replicas, minimum {minimum}{own}", topic.partitions[0].replicas.len())
}

/// Lets every adding replica catch up. Returns the number of partitions that had one.
fn catch_up(scenario: &mut Scenario) -> usize {
    let image = scenario.cluster.committed.clone();
    for (topic, index, partition) in image.reassigning() {
        let isr = Vec::from_iter(partition.replicas.iter().map(|node| node.0));
        let (leader, change) = scenario.proposal(&format!("{}-{index}", topic.name), &isr);
        assert_eq!(scenario.alter_isr(leader, change), "ok");
    }
    image.reassigning().count()
}

fn grow(scenario: &mut Scenario) -> usize {
    scenario.decide(Command::RaiseReplication);
    catch_up(scenario)
}

fn all_brokers() -> Resource {
    Resource::new(ResourceKind::Broker, "")
}

fn cluster_defaults(scenario: &Scenario) -> Vec<(Text, Option<Text>)> {
    let (image, settings) = (&scenario.cluster.committed, &scenario.cluster.controller.settings);
    let entries = config::describe(&all_brokers(), image, settings, None).expect("it exists");
    entries.into_iter().map(|entry| (entry.name, entry.value)).collect()
}

#[test]
fn a_topic_gets_a_replica_on_each_broker_up_to_three() {
    for (brokers, factor, minimum) in [(1, 1, 1), (2, 2, 1), (3, 3, 2), (5, 3, 2)] {
        let mut scenario = with(brokers, &[]);
        create(&mut scenario, "t", 2, -1);
        assert_eq!(state(&scenario, "t"), format!("{factor} replicas, minimum {minimum}"));
        let default = described(&scenario, &Resource::new(ResourceKind::Broker, "1"), "default.replication.factor");
        assert_eq!(default.value, Some(factor.to_string().into()));
    }
}

#[test]
fn brokers_that_are_down_get_replicas_too() {
    let mut scenario = with(3, &[]);
    scenario.play("fence 2; fence 3");
    create(&mut scenario, "t", 1, -1);
    assert_eq!(state(&scenario, "t"), "3 replicas, minimum 2");
}

#[test]
fn a_topic_grows_with_the_cluster_and_stays_writable() {
    let mut scenario = with(1, &[]);
    create(&mut scenario, "t", 2, -1);
    create(&mut scenario, "asked", 1, 1);
    join(&mut scenario, 2);
    grow(&mut scenario);
    assert_eq!(state(&scenario, "t"), "2 replicas, minimum 1");
    join(&mut scenario, 3);
    scenario.decide(Command::RaiseReplication);
    scenario.play("isr t-0 1,2,3");
    assert_eq!(state(&scenario, "t"), "3 replicas, minimum 1", "t-1 still copies");
    catch_up(&mut scenario);
    assert_eq!(state(&scenario, "t"), "3 replicas, minimum 2");
    join(&mut scenario, 4);
    assert_eq!(grow(&mut scenario), 0);
    assert_eq!(state(&scenario, "asked"), "1 replicas, minimum 1");
    assert_eq!(unreplicated(&scenario.cluster.committed, &scenario.cluster.controller.settings).count(), 0);
}

#[test]
fn few_partitions_grow_at_a_time() {
    let mut scenario = with(1, &[]);
    create(&mut scenario, "a", 100, -1);
    create(&mut scenario, "b", 50, -1);
    scenario.play("register 2; beat 2; register 3; beat 3");
    scenario.decide(Command::RaiseReplication);
    assert_eq!([(); 4].map(|()| grow(&mut scenario)), [64, 64, 22, 0]);
    assert_eq!([state(&scenario, "a"), state(&scenario, "b")], ["3 replicas, minimum 2"; 2]);
}

#[test]
fn cancelling_the_growth_or_lowering_the_factor_ends_it() {
    let mut scenario = with(1, &[]);
    create(&mut scenario, "cancelled", 1, -1);
    create(&mut scenario, "lowered", 1, -1);
    scenario.play("register 2; beat 2; register 3; beat 3");
    scenario.decide(Command::RaiseReplication);
    scenario.play("cancel cancelled-0");
    catch_up(&mut scenario);
    scenario.play("reassign lowered-0 1,2 any-factor");
    assert_eq!(grow(&mut scenario), 0);
    assert_eq!(state(&scenario, "cancelled"), "1 replicas, minimum 1");
    assert_eq!(state(&scenario, "lowered"), "2 replicas, minimum 1");
    let named = unreplicated(&scenario.cluster.committed, &scenario.cluster.controller.settings);
    assert_eq!(Vec::from_iter(named.map(|topic| topic.name.as_str())), ["cancelled"]);
}

#[test]
fn a_topic_that_is_restored_onto_one_broker_grows_again() {
    let mut scenario = with(3, &[]);
    create(&mut scenario, "t", 1, -1);
    let mut image = scenario.cluster.committed.clone();
    let topic = image.topic_by_name("t").expect("created").clone();
    assert!([0, 3].iter().all(|brokers| restored_records(&image, &topic, *brokers).is_empty()));
    let records = restored_records(&image, &topic, 1);
    image.apply_all(&records).expect("consistent");
    assert_eq!(Vec::from_iter(image.replication().growing_below(2)), [topic.id]);
    assert!(image.topic_overrides(&topic.name).is_empty());

    create(&mut scenario, "pair", 1, 2);
    let mut image = scenario.cluster.committed.clone();
    let pair = image.topic_by_name("pair").expect("created").clone();
    let records = restored_records(&image, &pair, 1);
    image.apply_all(&records).expect("consistent");
    assert_eq!(image.replication().get(pair.id), None, "it must not grow beyond its factor");
}

#[test]
fn a_move_of_two_replicas_does_not_count_as_three() {
    let mut scenario = with(4, &[]);
    scenario.play("create t 1,2; reassign t-0 3,4; isr t-0 1,2,3; reassign t-0 4,3");
    assert_eq!(state(&scenario, "t"), "4 replicas, minimum 1");
}

#[test]
fn an_explicit_setting_of_a_node_wins() {
    for (setting, expected) in [
        ((MINIMUM, "1"), "3 replicas, minimum 1"),
        ((MINIMUM, "3"), "3 replicas, minimum 3"),
        (("default.replication.factor", "1"), "1 replicas, minimum 1"),
        (("default.replication.factor", "2"), "2 replicas, minimum 1"),
    ] {
        let mut scenario = with(3, &[setting]);
        create(&mut scenario, "t", 1, -1);
        assert_eq!((grow(&mut scenario), state(&scenario, "t").as_str()), (0, expected));
    }
}

#[test]
fn a_later_setting_of_the_cluster_replaces_the_implied_minimum() {
    for value in ["1", "3"] {
        let mut scenario = with(3, &[]);
        create(&mut scenario, "t", 1, -1);
        // A tool that writes back all cluster defaults has chosen nothing.
        let repeated = ConfigChange::Replace(cluster_defaults(&scenario));
        assert_eq!(scenario.cluster.alter(all_brokers(), repeated), "ok");
        assert_eq!(state(&scenario, "t"), "3 replicas, minimum 2");
        assert_eq!(scenario.cluster.alter(all_brokers(), set(MINIMUM, value)), "ok");
        create(&mut scenario, "u", 1, -1);
        assert_eq!(
            [state(&scenario, "t"), state(&scenario, "u")],
            [(); 2].map(|()| format!("3 replicas, minimum {value}"))
        );
    }
}

#[test]
fn deleting_a_cluster_wide_minimum_of_one_restores_the_default() {
    let mut scenario = with(3, &[]);
    create(&mut scenario, "t", 1, -1);
    let one = vec![(MINIMUM.into(), Some("1".into()))];
    for change in [set(MINIMUM, "1"), ConfigChange::Replace(one.clone())] {
        assert_eq!(scenario.cluster.alter(all_brokers(), change), "ok");
        assert_eq!(
            (cluster_defaults(&scenario), state(&scenario, "t").as_str()),
            (one.clone(), "3 replicas, minimum 1")
        );
        let delete = ConfigChange::Incremental(vec![(MINIMUM.into(), Operation::Delete)]);
        assert_eq!(scenario.cluster.alter(all_brokers(), delete), "ok");
        assert_eq!((cluster_defaults(&scenario), state(&scenario, "t").as_str()), (vec![], "3 replicas, minimum 2"));
    }
}

#[test]
fn disabling_elr_keeps_the_implied_minimum() {
    let mut scenario = with(3, &[]);
    create(&mut scenario, "t", 1, -1);
    assert_eq!(scenario.play("feature eligible.leader.replicas.version 0 3"), "ok");
    join(&mut scenario, 4);
    assert_eq!(state(&scenario, "t"), "3 replicas, minimum 2");
}

#[test]
fn a_topics_own_minimum_wins_until_it_is_deleted() {
    let mut scenario = with(3, &[]);
    create(&mut scenario, "t", 1, 3);
    let mut alter = |change| {
        assert_eq!(scenario.cluster.alter(Resource::topic("t"), change), "ok");
        state(&scenario, "t")
    };
    let delete = || ConfigChange::Incremental(vec![(MINIMUM.into(), Operation::Delete)]);
    assert_eq!(alter(ConfigChange::Replace(vec![("retention.ms".into(), Some("5".into()))])), "3 replicas, minimum 2");
    assert_eq!(alter(delete()), "3 replicas, minimum 2");
    assert_eq!(alter(set(MINIMUM, "2")), "3 replicas, minimum 2 (own)");
    assert_eq!(alter(set(MINIMUM, "1")), "3 replicas, minimum 1 (own)");
    assert_eq!(alter(delete()), "3 replicas, minimum 2");
}

#[test]
fn older_topics_keep_their_behavior_and_single_replicas_are_named() {
    let mut scenario = with(3, &[(upgrade::FORMAT_MAX, "6")]);
    for (name, factor) in [("single", -1), ("accepted", 1), ("triple", 3)] {
        create(&mut scenario, name, 1, factor);
    }
    scenario.cluster.controller = Controller::new(scenario.cluster.committed.clone(), Settings::default());
    assert_eq!(scenario.play(&format!("feature {} 7 1; set accepted {MINIMUM} 1", upgrade::FEATURE)), "ok");
    let named = |scenario: &Scenario| {
        let topics = unreplicated(&scenario.cluster.committed, &scenario.cluster.controller.settings);
        Vec::from_iter(topics.map(|topic| topic.name.to_string()))
    };
    create(&mut scenario, "new", 1, -1);
    assert_eq!((grow(&mut scenario), named(&scenario)), (0, vec!["single".to_owned()]));
    assert_eq!(state(&scenario, "triple"), "3 replicas, minimum 1");
    assert_eq!(state(&scenario, "new"), "3 replicas, minimum 2");
    scenario.play("reassign single-0 1,2,3 any-factor");
    assert_eq!(state(&scenario, "single"), "3 replicas, minimum 1");
    catch_up(&mut scenario);
    assert_eq!((state(&scenario, "single").as_str(), named(&scenario).len()), ("3 replicas, minimum 2", 0));
}

#[test]
fn internal_topics_are_neither_deleted_nor_given_partitions_or_a_retention() {
    let mut scenario = with(3, &[]);
    for name in [CONSUMER_OFFSETS, "_schemas"] {
        create(&mut scenario, name, 1, 3);
        assert_eq!(state(&scenario, name), "3 replicas, minimum 2");
        assert_eq!(scenario.cluster.alter(Resource::topic(name), set("cleanup.policy", "compact")), "ok");
        for change in [set("cleanup.policy", "compact,delete"), ConfigChange::Replace(Vec::new())] {
            assert!(scenario.cluster.alter(Resource::topic(name), change).starts_with("POLICY_VIOLATION"));
        }
        let topics = vec![NewPartitions { topic: name.into(), count: 2, assignments: None }];
        scenario.decide(Command::CreatePartitions { topics, validate_only: false });
        scenario.decide(Command::DeleteTopics { topics: vec![TopicName { name: Some(name.into()), id: Uuid::ZERO }] });
        assert_eq!(scenario.cluster.committed.topic_by_name(name).map(|topic| topic.partition_count()), Some(1));
    }
}
