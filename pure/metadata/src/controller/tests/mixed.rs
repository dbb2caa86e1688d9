//! Clusters that Kafka created, and in which some nodes may still run it.

use super::cluster::Scenario;
use super::*;
use crate::generated::register_controller_record::{ControllerEndpoint, ControllerFeature};
use crate::generated::{BeginTransactionRecord, ConfigRecord, RegisterControllerRecord};
use crate::image::LOST;
use crate::snapshot::{broker_record, feature_record};
use crate::upgrade::{self, LATEST, PREVIOUS};
use crate::{KAFKA_CONTROLLER_MARKER, capability};
use types::TopicPartition;

type Features = &'static [(&'static str, i16, i16)];

const KAFKA_3_9: Features = &[("metadata.version", 1, 21), ("kraft.version", 0, 1)];
const KAFKA_4_3: Features = &[("metadata.version", 7, 30), ("group.version", 0, 1)];
const KAFKA_4_4: Features = &[("metadata.version", 7, 33), ("group.version", 0, 1)];
const VLTAVA: Features = SUPPORTED_FEATURES;
const VLTAVA_UNDER_KAFKA: Features =
    &[("metadata.version", 7, 33), (upgrade::FEATURE, 0, LATEST), KAFKA_CONTROLLER_MARKER];

/// Kafka's `DirectoryId.UNASSIGNED`.
const UNASSIGNED: Uuid = Uuid(1_u128.to_be_bytes());

/// Asserts that no record has a higher version than Kafka writes at the image's `metadata.version`.
pub(super) fn check_versions(image: &Image, records: &[Record]) {
    let reached =
        |levels: &[i16]| levels.iter().map(|level| i16::from(image.metadata_version().0 >= *level)).sum::<i16>();
    for record in records {
        let highest = match record {
            Record::Partition(_) | Record::PartitionChange(_) => reached(&[17, 23]),
            Record::RegisterBroker(_) => reached(&[7, 8, 17, 30]),
            Record::BrokerRegistrationChange(_) => reached(&[7, 17, 30]),
            _ => 0,
        };
        assert!(wire_version(record) <= highest, "{record:?} at {:?}", image.metadata_version());
    }
}

fn running(id: i32, features: Features) -> Broker {
    let features = features.iter().map(|(name, min, max)| (Text::from(*name), *min, *max)).collect();
    Broker { features, ..broker(id, None) }
}

fn controller(id: i32, features: Features) -> RegisterControllerRecord {
    let feature = |(name, min, max): &(&str, i16, i16)| ControllerFeature {
        name: Text::from(*name),
        min_supported_version: *min,
        max_supported_version: *max,
        ..Default::default()
    };
    RegisterControllerRecord {
        controller_id: id,
        end_points: vec![ControllerEndpoint { name: Text::from("CONTROLLER"), ..Default::default() }],
        features: features.iter().map(feature).collect(),
        ..Default::default()
    }
}

/// The image that a Kafka controller left. Brokers are numbered from 1, and controllers from 101.
fn image(metadata_version: i16, brokers: &[Features], controllers: &[Features]) -> Image {
    let mut records = vec![feature_record(&Text::from("metadata.version"), metadata_version)];
    records.extend((1..).zip(brokers).map(|(id, features)| broker_record(&running(id, features))));
    records.extend((101..).zip(controllers).map(|(id, it)| Record::RegisterController(controller(id, it))));
    after(&Image::default(), &records)
}

impl Cluster {
    /// A Vltava controller takes over. Node 101 is a voter.
    fn continuing(committed: Image) -> Cluster {
        let mut controller = Controller::new(committed.clone(), Settings::default());
        controller.set_voters([NodeId(101)]);
        Cluster { controller, committed, rng: Rng::new(5), decided: 0 }
    }

    fn error(&mut self, command: Command) -> Option<ErrorCode> {
        self.decide(command).into_refused().map(|refused| refused.code)
    }

    fn replace(&mut self, broker: Broker) -> Option<ErrorCode> {
        let incarnation = Uuid::random(&mut self.rng);
        self.error(start(Broker { incarnation, ..broker }, LastStop::Clean))
    }

    fn assign(&mut self, broker: i32, directory: Uuid) -> Option<ErrorCode> {
        let topic = self.committed.topic_by_name("t").expect("created").id;
        let assignments = vec![(TopicPartition { topic, partition: PartitionIndex(0) }, directory)];
        let epoch = self.committed.broker(NodeId(broker)).expect("registered").epoch;
        self.error(Command::AssignReplicasToDirs { broker: NodeId(broker), epoch, assignments })
    }
}

fn scenario_at(metadata_version: i16) -> Scenario {
    let mut scenario = Scenario::new();
    scenario.cluster = Cluster::continuing(image(metadata_version, &[], &[]));
    scenario.play("register 1; beat 1; register 2; beat 2; register 3; beat 3; create t 1,2");
    scenario
}

#[test]
fn kafka_nodes_are_known_by_their_registrations() {
    let check = |brokers: &[Features], controllers: &[Features], expected: &[i32]| {
        let found = image(21, brokers, controllers).kafka_nodes([101, 102].map(NodeId));
        assert_eq!(found.iter().map(|id| id.0).collect::<Vec<_>>(), expected);
    };
    check(&[KAFKA_3_9, VLTAVA], &[VLTAVA, KAFKA_4_3], &[1, 102]);
    // Node 103 has left the quorum.
    check(&[VLTAVA], &[VLTAVA, VLTAVA, KAFKA_3_9], &[]);
    check(&[VLTAVA], &[], &[]);

    // A combined node that is rolled back registers as a controller first.
    for fenced in [false, true] {
        let own = broker_record(&Broker { fenced, ..running(101, VLTAVA) });
        assert_eq!(after(&image(21, &[], &[KAFKA_3_9]), &[own]).is_kafka_controller(NodeId(101)), fenced);
    }
}

#[test]
fn controllers_register_from_metadata_version_3_7() {
    let register = |registration| Command::RegisterController(Box::new(registration));
    let mut old = Cluster::continuing(image(14, &[], &[]));
    assert_eq!(old.error(register(controller(101, VLTAVA))), Some(ErrorCode::UNSUPPORTED_VERSION));

    let mut cluster = Cluster::continuing(image(15, &[], &[KAFKA_3_9]));
    for (features, is_kafka) in [(VLTAVA, false), (KAFKA_3_9, true)] {
        assert_eq!(cluster.error(register(controller(101, features))), None);
        assert_eq!(cluster.committed.is_kafka_controller(NodeId(101)), is_kafka);
    }
    let mut invalid = controller(101, VLTAVA);
    invalid.end_points[0].security_protocol = 4;
    assert_eq!(cluster.error(register(invalid)), Some(ErrorCode::INVALID_REGISTRATION));
}

#[test]
fn controllers_are_unregistered_from_metadata_version_4_4() {
    let unregister = |id| Command::UnregisterController { controller: NodeId(id) };
    let mut old = Cluster::continuing(image(32, &[KAFKA_4_4], &[VLTAVA, KAFKA_4_4]));
    assert_eq!(old.error(unregister(102)), Some(ErrorCode::UNSUPPORTED_VERSION));

    let mut cluster = Cluster::continuing(image(33, &[KAFKA_4_4], &[VLTAVA, KAFKA_4_4]));
    assert_eq!(cluster.error(unregister(Settings::default().node_id().0)), Some(ErrorCode::INVALID_REQUEST));
    assert_eq!(cluster.error(unregister(102)), None);
    assert_eq!(Vec::from_iter(cluster.committed.controllers().map(|it| it.controller_id)), [101]);
    // Kafka could not replay a second record.
    assert_eq!(cluster.error(unregister(102)), Some(ErrorCode::CONTROLLER_ID_NOT_REGISTERED));
}

#[test]
fn a_cluster_stays_beside_kafka_while_its_nodes_come_and_go() {
    for brokers in [[KAFKA_4_3, VLTAVA], [VLTAVA_UNDER_KAFKA, VLTAVA]] {
        let mut cluster = Cluster::continuing(image(30, &brokers, &[KAFKA_4_3]));
        for (id, release) in [(1, VLTAVA), (2, VLTAVA), (1, KAFKA_4_3), (2, VLTAVA)] {
            assert_eq!(cluster.replace(running(id, release)), None);
            cluster.decide(Command::EndMigration);
            assert_eq!(upgrade::stored_format(&cluster.committed), None);
            assert_eq!(cluster.committed.feature("group.version"), None, "Kafka's feature levels stay");
        }
        let image = &cluster.committed;
        assert!(image.require(capability::SCRAM_USERS).is_ok() && image.require(capability::MAINTENANCE).is_err());
    }
}

#[test]
fn a_cluster_becomes_native_when_its_last_kafka_node_has_gone() {
    let format = |cluster: &mut Cluster| {
        cluster.decide(Command::EndMigration);
        cluster.committed.is_native().then(|| cluster.committed.format())
    };
    for first in [KAFKA_4_3, VLTAVA_UNDER_KAFKA] {
        let mut cluster = Cluster::continuing(image(30, &[first, VLTAVA], &[KAFKA_4_3]));
        assert_eq!(format(&mut cluster), None);
        assert_eq!((cluster.replace(running(1, VLTAVA)), format(&mut cluster)), (None, None), "a voter runs Kafka");
        cluster.decide(Command::FenceBroker { broker: NodeId(2), epoch: 12 });
        cluster.decide(Command::RegisterController(Box::new(controller(101, VLTAVA))));
        assert_eq!(format(&mut cluster), Some(LATEST), "a broker that is down does not delay it");
        let healing = crate::balancer::Policy::of(&cluster.committed, &Settings::default()).healing;
        assert_eq!(healing, crate::balancer::Mode::Advise);
        assert_eq!(cluster.replace(running(1, KAFKA_4_3)), None, "rollback to Kafka");
    }
    let mut under_kafka = Cluster::continuing(image(30, &[VLTAVA_UNDER_KAFKA; 2], &[VLTAVA]));
    assert_eq!(format(&mut under_kafka), Some(LATEST));

    // The previous release began the migration, and stored format 3.
    let earlier: Features = &[("metadata.version", 7, 33), (upgrade::FEATURE, 0, PREVIOUS), KAFKA_CONTROLLER_MARKER];
    let begun = after(&image(30, &[KAFKA_4_3, earlier], &[VLTAVA]), &[upgrade::format_record(3)]);
    let mut cluster = Cluster::continuing(begun);
    assert_eq!((cluster.replace(running(2, VLTAVA)), format(&mut cluster)), (None, None));
    assert_eq!((cluster.replace(running(1, VLTAVA)), format(&mut cluster)), (None, Some(LATEST)));
}

#[test]
fn voters_that_cannot_register_may_run_kafka_until_the_operator_finalizes() {
    let mut cluster = Cluster::continuing(image(14, &[VLTAVA_UNDER_KAFKA; 2], &[]));
    let protect = |cluster: &mut Cluster| {
        cluster.decide(Command::EndMigration);
        cluster.alter(Resource::new(ResourceKind::Broker, ""), set(crate::deletion_protection::BROKER_SETTING, "true"))
    };
    assert!(protect(&mut cluster).starts_with("INVALID_CONFIG"));
    let updates =
        vec![FeatureUpdate { name: upgrade::FEATURE.into(), level: LATEST, upgrade_type: UpgradeType::Upgrade }];
    assert_eq!(cluster.error(Command::UpdateFeatures { updates, validate_only: false }), None);
    assert_eq!(protect(&mut cluster), "ok");
}

#[test]
fn a_kafka_broker_must_support_every_finalized_feature() {
    let groups = [feature_record(&Text::from("group.version"), 1)];
    let mut cluster = Cluster::continuing(after(&image(21, &[KAFKA_4_3], &[]), &groups));
    assert_eq!(cluster.replace(running(1, KAFKA_3_9)), Some(ErrorCode::UNSUPPORTED_VERSION));
    let repeated = Broker { directories: vec![Uuid([1; 16]); 2], ..running(1, KAFKA_4_3) };
    assert_eq!(cluster.replace(repeated), Some(ErrorCode::INVALID_REGISTRATION));
}

#[test]
fn records_follow_the_metadata_version() {
    for level in 7..=33 {
        let mut scenario = scenario_at(level);
        let cordoned = Heartbeat { cordoned_directories: Some(vec![Uuid([1; 16])]), ..scenario.beat(1) };
        scenario.decide(Command::Heartbeat(cordoned));
        let elr = scenario.play("feature eligible.leader.replicas.version 1 1");
        assert_eq!(elr == "ok", level >= 23, "{elr}");
        scenario.play("set t min.insync.replicas 2; reassign t-0 3,2; isr t-0 1,2,3; beat 2 shutdown; fence 3");
        let cluster = &mut scenario.cluster;
        assert_eq!(cluster.assign(2, Uuid([2; 16])), (level < 17).then_some(ErrorCode::UNSUPPORTED_VERSION));
        let image = &cluster.committed;
        check_versions(image, &image.snapshot());
        assert_eq!(image.broker(NodeId(1)).expect("registered").cordoned_directories.is_empty(), level < 30);
        assert_eq!(image.require(capability::SCRAM_USERS).is_ok(), level >= 11);
        assert_eq!(image.require(capability::DELEGATION_TOKENS).is_ok(), level >= 14);
    }
}

#[test]
fn an_isr_shrink_starts_a_leader_epoch_before_metadata_version_3_6() {
    let script = "isr t-0 1; show t; isr t-0 1,2; show t";
    assert_eq!(scenario_at(11).play(script), "ok\n1@1 [1,2] isr [1]\nok\n1@1 [1,2] isr [1,2]");
    assert_eq!(scenario_at(12).play(script), "ok\n1@0 [1,2] isr [1]\nok\n1@0 [1,2] isr [1,2]");
}

#[test]
fn reserved_directory_ids_have_kafkas_meaning() {
    for (directory, is_lost) in [(UNASSIGNED, false), (LOST, true)] {
        let mut cluster = Cluster::continuing(image(30, &[KAFKA_4_3, VLTAVA], &[]));
        cluster.create(vec![assigned("t", &[(0, &[1, 2])])]);
        assert_eq!(cluster.assign(1, directory), None);
        assert_eq!(cluster.layout("t"), if is_lost { "2@1 [1,2] isr [2]" } else { "1@0 [1,2] isr [1,2]" });
        assert_eq!(cluster.committed.is_unassigned(directory), !is_lost);
    }
}

#[test]
fn configs_that_a_kafka_node_lacks_are_rejected() {
    let (group, defaults) = (Resource::new(ResourceKind::Group, "g"), Resource::new(ResourceKind::Broker, ""));
    let changes = [
        (&defaults, "vltava.log.free.bytes.min", "1"),
        (&group, "consumer.session.timeout.ms", "50000"),
        (&group, "errors.deadletterqueue.topic.name", "dlq.g"),
        (&group, "vltava.share.retry.backoff.ms", "10"),
        (&defaults, "vltava.metadata.home", "zookeeper"),
        (&defaults, crate::deletion_protection::BROKER_SETTING, "true"),
        (&defaults, "vltava.log.retention.paused", "true"),
    ];
    for (voter, accepted) in [(KAFKA_3_9, 1), (KAFKA_4_3, 2), (KAFKA_4_4, 3), (VLTAVA, changes.len())] {
        let mut cluster = Cluster::continuing(image(21, &[VLTAVA_UNDER_KAFKA], &[voter]));
        for (index, (resource, name, value)) in changes.iter().enumerate() {
            let result = cluster.alter((*resource).clone(), set(name, value));
            assert!(
                if index < accepted { result == "ok" } else { result.contains("Apache Kafka") },
                "{name}: {result}"
            );
        }
    }
    let configs = vec![(Text::from("errors.deadletterqueue.group.enable"), Some(Text::from("true")))];
    let created =
        Cluster::continuing(image(30, &[KAFKA_4_3], &[])).create(vec![NewTopic { configs, ..topic("t", 1, 1) }]);
    assert!(created.contains("Apache Kafka"), "{created}");
}

#[test]
fn a_config_of_a_type_unknown_to_kafka_is_skipped() {
    let record = Record::Config(ConfigRecord { resource_type: 0, value: Some(Text::from("1")), ..Default::default() });
    assert_eq!(after(&Image::default(), &[record]), Image::default());
}

#[test]
fn a_kafka_voter_keeps_the_log_advancing_and_internal_topics_as_they_are() {
    for (voter, is_kafka) in [(KAFKA_4_3, true), (VLTAVA, false)] {
        let mut cluster = Cluster::continuing(image(30, &[VLTAVA_UNDER_KAFKA], &[voter]));
        cluster.create(vec![topic(CONSUMER_OFFSETS, 1, 1)]);
        assert_eq!([2, 3].map(|id| cluster.replace(running(id, VLTAVA))), [None; 2]);
        cluster.decide(Command::AdvanceIdleLog);
        assert_eq!(cluster.decided, usize::from(is_kafka));
        cluster.decide(Command::RaiseReplication);
        assert_eq!(cluster.decided, usize::from(!is_kafka));
    }
}

#[test]
fn an_idle_controller_aborts_the_transaction_that_kafka_left_open() {
    let begin = [Record::BeginTransaction(BeginTransactionRecord::default())];
    let mut cluster = Cluster::continuing(after(&image(30, &[VLTAVA_UNDER_KAFKA], &[]), &begin));
    assert!(cluster.committed.has_open_transaction());
    cluster.decide(Command::AdvanceIdleLog);
    assert!(!cluster.committed.has_open_transaction());
}
