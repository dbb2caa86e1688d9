//! A cluster with the topic `t`, which broker 1 leads, and the operations that cases share.

use crate::brokers::Brokers;
use crate::directories;
use bytes::Bytes;
use metadata::config::ResourceKind;
use record::{Batches, Builder, Header, Template};
use std::ops::{Deref, DerefMut};
use types::{ErrorCode, Timestamp};
use wire::metadata_response::MetadataResponsePartition;
use wire::{Call, FetchRequest, ProduceRequest, Records};

/// Longer than the default interval of retention and compaction.
pub const MAINTENANCE_MS: u64 = 20_000;

pub struct Fixture(pub Brokers);

impl Deref for Fixture {
    type Target = Brokers;
    fn deref(&self) -> &Brokers {
        &self.0
    }
}

impl DerefMut for Fixture {
    fn deref_mut(&mut self) -> &mut Brokers {
        &mut self.0
    }
}

pub fn count(length: impl TryInto<i64>) -> i64 {
    length.try_into().ok().expect("a small number")
}

pub fn produce_request(batch: Bytes) -> ProduceRequest {
    let partition_data = vec![message!(produce_request::PartitionProduceData { records: Some(Records::Bytes(batch)) })];
    let topic_data = vec![message!(produce_request::TopicProduceData { name: "t".into(), partition_data })];
    message!(ProduceRequest { acks: -1, timeout_ms: 9000, topic_data })
}

pub fn fetch_request() -> FetchRequest {
    let partitions = vec![message!(fetch_request::FetchPartition { partition_max_bytes: 1 << 24 })];
    let topics = vec![message!(fetch_request::FetchTopic { topic: "t".into(), partitions })];
    message!(FetchRequest { max_bytes: 1 << 24, session_epoch: -1, topics })
}

impl Fixture {
    pub fn start(brokers: usize, settings: &[(&str, &str)]) -> Fixture {
        let small = [("offsets.topic.num.partitions", "1"), ("transaction.state.log.num.partitions", "1")];
        let racks = [(2, "broker.rack", "east")];
        let mut fixture = Fixture(Brokers::start_with(brokers, 2, 1, &[&small[..], settings].concat(), &racks));
        let broker_ids = (1..).take(brokers).collect();
        let assignments = vec![message!(create_topics_request::CreatableReplicaAssignment { broker_ids })];
        let topics = vec![message!(create_topics_request::CreatableTopic {
            name: "t".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments
        })];
        let response = fixture.exchange(1, 7, &message!(CreateTopicsRequest { topics, timeout_ms: 5000 }));
        assert_eq!(response.topics[0].error_code, ErrorCode::NONE);
        fixture.sleep_ms(1000);
        fixture
    }

    pub fn alter(&mut self, kind: ResourceKind, resource: &str, name: &str, value: &str) {
        let (name, value) = (name.into(), Some(value.into()));
        let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
            resource_type: kind.code(),
            resource_name: resource.into(),
            configs: vec![message!(incremental_alter_configs_request::AlterableConfig { name, value })]
        })];
        let node = resource.parse().unwrap_or(1);
        let response = self.exchange(node, 1, &message!(IncrementalAlterConfigsRequest { resources }));
        assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{response:?}");
        self.sleep_ms(100);
    }

    /// One record, dated relative to now.
    pub fn batch(&self, template: Template, ahead_ms: i64, value: Option<&[u8]>) -> Bytes {
        let mut builder = Builder::new(template);
        builder.append(Timestamp(self.now.wall.0 + ahead_ms), Some(b"key"), value, &[]);
        builder.finish()
    }

    /// Returns the error code.
    pub fn send(&mut self, batch: Bytes) -> i64 {
        self.exchange(1, 9, &produce_request(batch)).responses[0].partition_responses[0].error_code.0.into()
    }

    /// Returns the error code.
    pub fn produce(&mut self, ahead_ms: i64, bytes: usize) -> i64 {
        self.send(self.batch(Template::default(), ahead_ms, Some(&vec![b'x'; bytes])))
    }

    pub fn fill(&mut self, records: usize, bytes: usize) -> &mut Fixture {
        (0..records).for_each(|_| assert_eq!(self.produce(0, bytes), 0));
        self
    }

    pub fn wait(&mut self, ms: u64) -> &mut Fixture {
        self.sleep_ms(ms);
        self
    }

    /// Lets a long time pass without running the lone broker's timers all through it.
    pub fn skip(&mut self, ms: u64) -> &mut Fixture {
        self.hold(1, ms);
        self.wait(ms + MAINTENANCE_MS)
    }

    /// Sets the wall clock forward once the partitions are quiescent.
    pub fn step_clock(&mut self, ms: u64) -> &mut Fixture {
        self.wait(3000).clock_step_ms += count(ms);
        self
    }

    pub fn duration_ms(&mut self, action: impl FnOnce(&mut Fixture)) -> i64 {
        let start = self.now.at;
        action(self);
        count(self.now.at.ms_since(start))
    }

    /// How long a condition takes to hold, up to about a minute.
    pub fn ms_until(&mut self, mut holds: impl FnMut(&mut Fixture) -> bool) -> i64 {
        self.duration_ms(|fixture| _ = (0..600).any(|_| holds(fixture.wait(100))))
    }

    /// The contents of broker 1's files.
    pub fn files(&self, prefix: &str, suffix: &str) -> Vec<Vec<u8>> {
        let all = self.disks[0].iter().flat_map(log::MemoryDisk::files);
        all.filter(|(path, _)| path.starts_with(prefix) && path.ends_with(suffix)).map(|(_, bytes)| bytes).collect()
    }

    pub fn stored_batches(&self, directory: &str) -> Vec<Header> {
        Batches::new(&self.files(directory, ".log").concat()).map(|batch| batch.expect("a whole batch").0).collect()
    }

    pub fn partitions(&mut self, topic: &str) -> Vec<MetadataResponsePartition> {
        directories::partitions(self, 1, topic)
    }

    pub fn reassign(&mut self, topic: &str, replicas: &[i32]) -> &mut Fixture {
        let replicas = Some(replicas.to_vec());
        let partitions = vec![message!(alter_partition_reassignments_request::ReassignablePartition { replicas })];
        let topics =
            vec![message!(alter_partition_reassignments_request::ReassignableTopic { name: topic.into(), partitions })];
        let response = self.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics }));
        assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NONE);
        self
    }

    /// Reassigns partition 0 and elects its first replica.
    pub fn lead(&mut self, topic: &str, replicas: &[i32]) {
        self.reassign(topic, replicas).wait(1000).exchange(
            1,
            2,
            &message!(ElectLeadersRequest { topic_partitions: None }),
        );
        assert_eq!(self.wait(1000).partitions(topic)[0].leader_id, replicas[0]);
    }

    /// The requests of one type that brokers send each other during an action.
    pub fn sent<C: Call>(&mut self, action: impl FnOnce(&mut Fixture)) -> Vec<C> {
        self.requests = Some(Vec::new());
        action(self);
        self.take_requests()
    }
}
