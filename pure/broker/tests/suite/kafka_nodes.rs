//! The requests of Kafka's brokers, controllers and tools against a Vltava controller, node 1.

use crate::brokers::Brokers;
use crate::requests::{fetch, values};
use broker::ConnId;
use bytes::Bytes;
use log::MemoryDisk;
use types::{ErrorCode, Text, Uuid};
use wire::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use wire::*;

type Features = &'static [(&'static str, i16, i16)];

const KAFKA_3_9: Features = &[("metadata.version", 1, 21), ("kraft.version", 0, 1)];
const KAFKA_4_3: Features = &[("metadata.version", 7, 30), ("kraft.version", 0, 1), ELIGIBLE_REPLICAS];
const VLTAVA: Features = metadata::controller::SUPPORTED_FEATURES;
const ELIGIBLE_REPLICAS: (&str, i16, i16) = ("eligible.leader.replicas.version", 0, 1);
const CONNECTION: ConnId = ConnId(1);
/// The fixture's only listener is then a controller listener too.
const CONTROLLER_LISTENER: (&str, &str) = ("controller.listener.names", "PLAINTEXT");

struct Cluster {
    world: Brokers,
    cluster_id: Text,
    runs: u8,
}

impl Cluster {
    /// Has the feature levels of Kafka 3.9.
    fn start(settings: &[(&str, &str)]) -> Cluster {
        let features = [("vltava.initial.features", "metadata.version=21,transaction.version=0")];
        let mut world = Brokers::single(MemoryDisk::new(1), 1, &[&features, settings].concat());
        world.connect(CONNECTION.0);
        let cluster_id = world.exchange(CONNECTION, 0, &DescribeClusterRequest::default()).cluster_id;
        Cluster { world, cluster_id, runs: 0 }
    }

    fn registration(&mut self, id: u8, features: Features, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
        let feature = |(name, min, max): &(&str, i16, i16)| broker_registration_request::Feature {
            name: Text::from(*name),
            min_supported_version: *min,
            max_supported_version: *max,
            ..Default::default()
        };
        self.runs += 1;
        BrokerRegistrationRequest {
            broker_id: id.into(),
            cluster_id: self.cluster_id.clone(),
            incarnation_id: Uuid([self.runs; 16]),
            listeners: vec![broker_registration_request::Listener { name: "PLAINTEXT".into(), ..Default::default() }],
            features: features.iter().map(feature).collect(),
            log_dirs: vec![Uuid([id; 16])],
            previous_broker_epoch,
            ..Default::default()
        }
    }

    /// Returns the broker epoch.
    fn register(&mut self, id: u8, features: Features, previous_epoch: i64) -> i64 {
        let request = self.registration(id, features, previous_epoch);
        let response = self.world.exchange(CONNECTION, 4, &request);
        assert_eq!(response.error_code, ErrorCode::NONE);
        response.broker_epoch
    }

    fn heartbeat(&mut self, broker_id: i32, broker_epoch: i64, want_fence: bool) {
        let request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            current_metadata_offset: broker_epoch,
            want_fence,
            ..Default::default()
        };
        assert_eq!(self.world.exchange(CONNECTION, 1, &request).is_fenced, want_fence);
    }

    fn metadata_log_end(&mut self) -> i64 {
        let partitions = vec![Default::default()];
        let topic = describe_quorum_request::TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions,
            ..Default::default()
        };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        self.world.exchange(CONNECTION, 2, &request).topics[0].partitions[0].high_watermark
    }
}

/// Whether a stopped broker is still an eligible leader after it registers with this claim about its previous epoch.
fn stays_eligible(release: Features, claim: fn(i64) -> i64) -> bool {
    let mut cluster = Cluster::start(&[("min.insync.replicas", "2")]);
    let update = |name: &str, max_version_level| update_features_request::FeatureUpdateKey {
        feature: Text::from(name),
        max_version_level,
        ..Default::default()
    };
    let feature_updates = vec![update("metadata.version", 23), update(ELIGIBLE_REPLICAS.0, 1)];
    let updated =
        cluster.world.exchange(CONNECTION, 1, &UpdateFeaturesRequest { feature_updates, ..Default::default() });
    assert_eq!(updated.error_code, ErrorCode::NONE);

    let epoch = cluster.register(2, release, -1);
    cluster.heartbeat(2, epoch, false);
    let topic = CreatableTopic {
        name: "t".into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment { broker_ids: vec![1, 2], ..Default::default() }],
        ..Default::default()
    };
    cluster.world.exchange(CONNECTION, 7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    cluster.heartbeat(2, epoch, true);
    cluster.register(2, release, claim(epoch));
    let described = cluster.world.exchange(CONNECTION, 0, &DescribeTopicPartitionsRequest::default());
    described.topics[0].partitions[0].eligible_leader_replicas == Some(vec![2])
}

#[test]
fn a_shutdown_is_clean_only_with_the_registered_epoch() {
    let claims: [fn(i64) -> i64; 5] = [|epoch| epoch, |epoch| epoch - 1, |_| -1, |_| 0, |_| -2];
    assert_eq!(claims.map(|claim| stays_eligible(KAFKA_4_3, claim)), [true, false, false, false, false]);
    assert_eq!(claims.map(|claim| stays_eligible(VLTAVA, claim)), [true, false, false, true, true]);
}

#[test]
fn a_broker_in_zookeeper_mode_cannot_register() {
    let mut cluster = Cluster::start(&[]);
    let request = BrokerRegistrationRequest { is_migrating_zk_broker: true, ..cluster.registration(2, KAFKA_3_9, -1) };
    assert_eq!(cluster.world.exchange(CONNECTION, 4, &request).error_code, ErrorCode::BROKER_ID_NOT_REGISTERED);
}

#[test]
fn the_idle_log_advances_only_beside_kafka() {
    for (release, advances) in [(KAFKA_3_9, true), (VLTAVA, false)] {
        let mut cluster = Cluster::start(&[]);
        let epoch = cluster.register(2, release, -1);
        cluster.heartbeat(2, epoch, false);
        let before = cluster.metadata_log_end();
        cluster.world.sleep_ms(2_000);
        cluster.heartbeat(2, epoch, false);
        assert_eq!(cluster.metadata_log_end() > before, advances);
    }
}

#[test]
fn a_controller_listener_describes_the_registered_controllers() {
    let describe = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
    let on_client_listener = Cluster::start(&[]).world.exchange(CONNECTION, 1, &describe);
    assert_eq!(on_client_listener.error_code, ErrorCode::MISMATCHED_ENDPOINT_TYPE);

    let mut cluster = Cluster::start(&[CONTROLLER_LISTENER]);
    let listener = |name: &str, port| controller_registration_request::Listener {
        name: Text::from(name),
        host: "seven".into(),
        port,
        ..Default::default()
    };
    let listeners = vec![listener("OTHER", 9094), listener("PLAINTEXT", 9093)];
    let register = ControllerRegistrationRequest { controller_id: 7, listeners, ..Default::default() };
    assert_eq!(cluster.world.exchange(CONNECTION, 0, &register).error_code, ErrorCode::NONE);
    let described = cluster.world.exchange(CONNECTION, 1, &describe);
    assert_eq!((described.endpoint_type, &described.cluster_id), (2, &cluster.cluster_id));
    let node = described.brokers.iter().find(|node| node.broker_id == 7).expect("it has registered");
    assert_eq!((node.host.as_str(), node.port), ("seven", 9093));
}

#[test]
fn forwarded_apis_are_advertised_in_the_versions_of_the_oldest_kafka() {
    let mut cluster = Cluster::start(&[]);
    let advertised = |cluster: &mut Cluster| {
        let listed = cluster.world.exchange(CONNECTION, 0, &ApiVersionsRequest::default()).api_keys;
        let max = |key: ApiKey| listed.iter().find(|api| api.api_key == key as i16).expect("served").max_version;
        [ApiKey::UpdateFeatures, ApiKey::AlterPartitionReassignments, ApiKey::AddRaftVoter].map(max)
    };
    let epoch = cluster.register(2, KAFKA_3_9, -1);
    assert_eq!(advertised(&mut cluster), [1, 0, 0]);
    cluster.register(2, VLTAVA, epoch);
    assert_eq!(advertised(&mut cluster), [2, 1, 1]);
}

#[test]
fn cluster_defaults_that_kafka_could_not_apply_are_rejected_beside_it() {
    use incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let set = |cluster: &mut Cluster, name: &str, value: &str| {
        let configs = vec![AlterableConfig { name: name.into(), value: Some(value.into()), ..Default::default() }];
        let resources = vec![AlterConfigsResource { resource_type: 4, configs, ..Default::default() }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        cluster.world.exchange(CONNECTION, 1, &request).responses[0].error_code
    };
    let cluster = &mut Cluster::start(&[]);
    assert_eq!(set(cluster, "background.threads", "99"), ErrorCode::NONE);
    cluster.register(2, KAFKA_3_9, -1);
    assert_eq!(set(cluster, "num.io.threads", "32"), ErrorCode::INVALID_REQUEST);
    assert_eq!(set(cluster, "metric.reporters", "com.example.Reporter"), ErrorCode::INVALID_REQUEST);
    assert_eq!(set(cluster, "num.io.threads", "16"), ErrorCode::NONE);
    // Kafka would apply this one now, but not at its next start.
    assert_eq!(set(cluster, "num.io.threads", "32"), ErrorCode::INVALID_REQUEST);
}

#[test]
fn schema_validation_cannot_be_enabled_beside_kafka() {
    let cluster = &mut Cluster::start(&[]);
    crate::requests::create(&mut cluster.world, "t", 1);
    cluster.register(2, KAFKA_4_3, -1);
    let (kind, config) = (metadata::config::ResourceKind::Topic, (metadata::schema_validation::VALUE, "true"));
    let refusal = crate::share_partitions::queue::alter_configs(&mut cluster.world, 1, kind, "t", &[config]);
    assert!(refusal.unwrap_err().contains("runs an Apache Kafka release"));
}

#[test]
fn an_envelope_with_an_unknown_version_is_unsupported() {
    // CreateTopics version 99, correlation id 1, no client id.
    let request_data = Bytes::from_static(&[0, 19, 0, 99, 0, 0, 0, 1, 0xff, 0xff, 0]);
    let envelope = EnvelopeRequest { request_data, ..Default::default() };
    assert_eq!(Cluster::start(&[]).world.exchange(CONNECTION, 0, &envelope).error_code, ErrorCode::UNSUPPORTED_VERSION);
}

#[test]
fn transaction_records_follow_a_change_of_the_transaction_version() {
    let mut world = Cluster::start(&[("transaction.state.log.num.partitions", "1")]).world;
    let find = FindCoordinatorRequest { key_type: 1, key: "x".into(), ..Default::default() };
    while !world.exchange(CONNECTION, 3, &find).error_code.is_ok() {
        world.sleep_ms(100);
    }
    world.sleep_ms(100);
    for (offset, (level, upgrade_type, record_version)) in (0..).zip([(0, 1, 0), (2, 1, 1), (0, 2, 0)]) {
        let update = update_features_request::FeatureUpdateKey {
            feature: "transaction.version".into(),
            max_version_level: level,
            upgrade_type,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        assert_eq!(world.exchange(CONNECTION, 1, &request).error_code, ErrorCode::NONE);
        let init = InitProducerIdRequest {
            transactional_id: Some("x".into()),
            transaction_timeout_ms: 1000,
            ..Default::default()
        };
        assert_eq!(world.exchange(CONNECTION, 4, &init).error_code, ErrorCode::NONE);
        let fetched = world.exchange(CONNECTION, 11, &fetch("__transaction_state", 1, offset, 0));
        let versions: Vec<u8> = values(&fetched).iter().map(|value| value.as_bytes()[1]).collect();
        assert_eq!(versions, [record_version]);
    }
}
