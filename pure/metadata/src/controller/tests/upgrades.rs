//! The format of clusters with different histories, and the replication factor of internal topics.

use super::*;
use crate::snapshot::{broker_record, config_record, feature_record};
use crate::upgrade::{self, LATEST, PREVIOUS};

type Features = &'static [(&'static str, i16, i16)];

/// What these releases register, without the features that all have in common.
const BUILD_6BB0077: Features = &[("metadata.version", 7, 30), ("group.version", 0, 0), ("transaction.version", 0, 0)];
const BUILD_9A06232: Features = &[("metadata.version", 7, 30), ("group.version", 0, 0), ("transaction.version", 0, 2)];
const BUILD_96C3B75C: Features = &[("metadata.version", 7, 33), (upgrade::FEATURE, 0, 5)];
const BUILD_29EEB388: Features = &[("metadata.version", 7, 33), (upgrade::FEATURE, 0, PREVIOUS)];
const KAFKA: Features = &[("metadata.version", 7, 30), ("group.version", 0, 1), ("transaction.version", 0, 2)];

fn running(id: i32, features: Features) -> Broker {
    Broker {
        features: features.iter().map(|(name, min, max)| (Text::from(*name), *min, *max)).collect(),
        ..broker(id, None)
    }
}

impl Cluster {
    /// Brokers 1 and 2 as another release registered them, under a controller of this build.
    fn left_by(release: Features, more: &[Record]) -> Cluster {
        let mut records = vec![feature_record(&Text::from("metadata.version"), 30)];
        records.extend([1, 2].map(|id| broker_record(&running(id, release))));
        let mut committed = Image::default();
        committed.apply_all(records.iter().chain(more)).expect("consistent");
        let controller = Controller::new(committed.clone(), Settings::default());
        Cluster { controller, committed, rng: Rng::new(5), decided: 0 }
    }

    fn restart_as(&mut self, id: i32, release: Features) -> Option<Refused> {
        let broker = Broker { incarnation: Uuid::random(&mut self.rng), ..running(id, release) };
        self.decide(start(broker, LastStop::Clean)).into_refused()
    }

    fn update(&mut self, name: &str, level: i16) -> String {
        let updates = vec![FeatureUpdate { name: Text::from(name), level, upgrade_type: UpgradeType::Upgrade }];
        let refused = self.decide(Command::UpdateFeatures { updates, validate_only: false }).into_refused();
        refused.as_ref().map_or("ok".to_owned(), shown)
    }

    /// Adds brokers, and returns how many partitions of internal topics get more replicas.
    fn grow(&mut self, ids: &[i32]) -> usize {
        ids.iter().for_each(|id| assert!(self.restart_as(*id, SUPPORTED_FEATURES).is_none()));
        self.decide(Command::RaiseReplication);
        self.decided
    }

    fn reassign_offsets(&mut self, replicas: Option<Vec<NodeId>>) {
        let partitions =
            vec![Reassignment { topic: Text::from(CONSUMER_OFFSETS), partition: PartitionIndex(0), replicas }];
        self.decide(Command::AlterPartitionReassignments { partitions, allow_replication_factor_change: true });
        for command in super::cluster::scrub_reports(&self.committed) {
            self.decide(command);
        }
    }
}

#[test]
fn older_data_is_migrated_once_and_then_finalized_as_usual() {
    for (release, stored) in [
        (BUILD_6BB0077, None),
        (BUILD_9A06232, None),
        (BUILD_96C3B75C, None),
        (BUILD_96C3B75C, Some(2)),
        (BUILD_96C3B75C, Some(3)),
        (BUILD_96C3B75C, Some(5)),
    ] {
        let mut cluster = Cluster::left_by(release, stored.map(upgrade::format_record).as_slice());
        cluster.decide(Command::EndMigration);
        assert_eq!(cluster.decided, 0, "it is no live migration");
        assert!(cluster.restart_as(1, release).is_none() && cluster.committed.may_have_old_nodes());
        assert!(cluster.restart_as(1, SUPPORTED_FEATURES).is_none());
        let image = &cluster.committed;
        assert!(image.is_native() && !image.is_finalized() && !image.may_have_old_nodes());
        assert_eq!(image.feature("transaction.version"), (release == BUILD_6BB0077).then_some(2));
        assert_eq!(image.feature("share.version"), (stored <= Some(2)).then_some(1), "{stored:?}");
        let healing = crate::balancer::Policy::of(image, &Settings::default()).healing;
        assert_eq!(healing == crate::balancer::Mode::On, stored == Some(5), "it moves nothing unless it did before");

        let refused = cluster.restart_as(2, release).expect("it is too old");
        assert!(refused.message.starts_with("Broker 2 does not support vltava.version 6") && cluster.decided == 0);
        assert!(cluster.update(upgrade::FEATURE, LATEST).contains("broker 2 is not upgraded"));
        cluster.restart_as(2, SUPPORTED_FEATURES);
        assert_eq!(cluster.update(upgrade::FEATURE, LATEST), "ok");
        assert!(cluster.committed.is_finalized());
    }
}

#[test]
fn the_previous_release_may_return_until_the_upgrade_is_finalized() {
    let mut cluster = Cluster::left_by(BUILD_29EEB388, &[upgrade::format_record(PREVIOUS)]);
    for (id, release) in [(1, SUPPORTED_FEATURES), (2, SUPPORTED_FEATURES), (2, BUILD_29EEB388)] {
        assert!(cluster.restart_as(id, release).is_none());
        cluster.decide(Command::EndMigration);
        assert_eq!(cluster.committed.format(), PREVIOUS);
    }
    assert!(cluster.update(upgrade::FEATURE, LATEST).contains("broker 2 is not upgraded"));
    cluster.restart_as(2, SUPPORTED_FEATURES);
    cluster.decide(Command::FenceBroker { broker: NodeId(2), epoch: 12 });
    assert!(cluster.update(upgrade::FEATURE, LATEST).contains("broker 2 is not running"));
    cluster.restart_as(2, SUPPORTED_FEATURES);
    assert_eq!(cluster.update(upgrade::FEATURE, LATEST), "ok");
    assert!(cluster.update(upgrade::FEATURE, PREVIOUS).contains("Cannot lower"));
    assert_eq!(cluster.restart_as(2, BUILD_29EEB388).map(|it| it.code), Some(ErrorCode::UNSUPPORTED_VERSION));
    assert_eq!(cluster.committed.feature(upgrade::FEATURE), None, "Kafka stops at an unknown feature");
}

#[test]
fn only_the_finalized_previous_release_may_run_beside_this_one() {
    let refusal = |features: Features, format| {
        let feature_max = |name: &str| features.iter().find(|it| it.0 == name).map(|it| it.2);
        upgrade::check_peer("a", feature_max, format).err().map(|refused| refused.message).unwrap_or_default()
    };
    for old in [BUILD_6BB0077, BUILD_9A06232, BUILD_96C3B75C] {
        assert!(refusal(old, None).starts_with("a runs Vltava 0.5 or older"));
    }
    assert!(refusal(BUILD_29EEB388, Some(5)).starts_with("a runs Vltava 29eeb388 at vltava.version 5"));
    for (features, format) in
        [(BUILD_29EEB388, Some(6)), (BUILD_29EEB388, None), (SUPPORTED_FEATURES, None), (KAFKA, None)]
    {
        assert_eq!(refusal(features, format), "");
    }
}

#[test]
fn new_and_taken_over_clusters_start_finalized() {
    assert_eq!(Cluster::one().committed.format(), LATEST);
    let mut cluster = Cluster::left_by(KAFKA, &[]);
    cluster.restart_as(1, SUPPORTED_FEATURES);
    assert_eq!(cluster.committed.format(), LATEST);
}

#[test]
fn an_unknown_stored_config_does_not_block_other_changes() {
    let (cluster_wide, name) = (Resource::new(ResourceKind::Broker, ""), Text::from("plugin.option"));
    let stored = config_record(cluster_wide.kind, &cluster_wide.name, &name, Some(&Text::from("x")));
    let mut cluster = Cluster::left_by(KAFKA, &[stored]);
    assert_eq!(cluster.alter(cluster_wide.clone(), set("log.retention.ms", "1000")), "ok");
    assert!(cluster.committed.overrides(&cluster_wide).is_some_and(|configs| configs.contains_key(&name)));
}

fn with_offsets_topic(brokers: &[i32], factor: i16, given: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::new(&[], given);
    cluster.grow(brokers);
    cluster.create(vec![topic(CONSUMER_OFFSETS, 1, factor), topic("ordinary", 1, 1)]);
    cluster
}

#[test]
fn internal_topics_gain_replicas_when_the_cluster_grows() {
    let mut cluster = with_offsets_topic(&[1], 1, &[]);
    assert_eq!([cluster.grow(&[2]), cluster.grow(&[3]), cluster.grow(&[4])], [0, 1, 0]);
    assert_eq!(cluster.layout(CONSUMER_OFFSETS), "1@0 [1,2,3] isr [1]");
}

#[test]
fn a_replication_factor_that_the_operator_chose_is_kept() {
    assert_eq!(with_offsets_topic(&[1], 1, &[("offsets.topic.replication.factor", "1")]).grow(&[2, 3]), 0);
    assert_eq!(with_offsets_topic(&[1], 1, &[("node.id", "9")]).grow(&[2, 3]), 0, "a controller-only node cannot know");
    assert_eq!(with_offsets_topic(&[1, 2, 3], 2, &[]).grow(&[4]), 0);

    let mut cancelled = with_offsets_topic(&[1], 1, &[]);
    cancelled.grow(&[2, 3]);
    cancelled.reassign_offsets(None);
    assert_eq!(cancelled.grow(&[]), 0);

    let mut drained = with_offsets_topic(&[1, 2, 3], 3, &[]);
    drained.reassign_offsets(Some(vec![NodeId(1), NodeId(2)]));
    assert_eq!(drained.grow(&[]), 0);
    drained.decide(Command::UnregisterBroker { broker: NodeId(3) });
    assert_eq!(drained.grow(&[4]), 1, "the factor was lowered only to remove a broker");
}

#[test]
fn only_a_cluster_that_is_created_with_racks_fetches_from_followers_by_default() {
    let is_on = |cluster: &Cluster, selector: Option<&str>| {
        let settings = Settings::read(selector.map(|class| ("replica.selector.class", class))).expect("valid");
        cluster.committed.fetches_from_followers(&settings)
    };
    let new = Cluster::new(&[broker(1, Some("a"))], &[]);
    assert!(is_on(&new, None) && !is_on(&new, Some("")));
    for mut old in [Cluster::one(), Cluster::left_by(KAFKA, &[]), Cluster::left_by(BUILD_9A06232, &[])] {
        (1..=2).for_each(|id| drop(old.decide(start(broker(id, Some("a")), LastStop::Clean))));
        assert_eq!(old.update(upgrade::FEATURE, LATEST), "ok");
        assert!(!is_on(&old, None) && is_on(&old, Some("org.apache.kafka.common.replica.RackAwareReplicaSelector")));
    }
}
