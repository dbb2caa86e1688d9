//! The requests that change a node. Topics have one partition. Methods without a `Result` expect success.

use super::node::Disks;
use crate::share_partitions::queue::message;
use log::Disk;
use metadata::config::ResourceKind;
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::Call;

/// The key and value of each record of a batch.
pub type Batch<'a> = &'a [(&'a str, Option<&'a str>)];

/// An open transaction, which may write one batch to each topic.
pub struct Transaction {
    id: Text,
    producer_id: i64,
    producer_epoch: i16,
}

/// The node under test, alone or in a cluster.
pub trait Subject {
    fn request<C: Call>(&mut self, version: i16, request: &C) -> Result<C::Response, String>;
    fn sleep_ms(&mut self, ms: u64);
    fn wall(&self) -> Timestamp;
    fn disks(&self) -> Disks;
    /// Makes it the leader of every topic.
    fn lead(&mut self) {}
    fn start_with(&mut self, settings: &[(&str, &str)]);
    /// Stops it as by SIGTERM, if it is running.
    fn stop(&mut self);
    /// What a kill would leave at this moment.
    fn copy(&self) -> Self;

    fn create_topic(&mut self, topic: &str, configs: &[(&str, &str)]) -> Result<(), String> {
        let config = |(name, value): &(&str, &str)| {
            message!(create_topics_request::CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) })
        };
        let topic = message!(create_topics_request::CreatableTopic {
            name: topic.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.iter().map(config).collect(),
        });
        let response = self.request(7, &message!(CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000 }))?;
        check(response.topics[0].error_code)
    }

    fn delete_topic(&mut self, topic: &str) {
        let request = message!(DeleteTopicsRequest { topic_names: vec![topic.into()], timeout_ms: 1000 });
        succeed(self.request(5, &request).map(|response| response.responses[0].error_code));
    }

    fn alter_topic(&mut self, topic: &str, name: &str, value: &str) {
        let config = message!(incremental_alter_configs_request::AlterableConfig {
            name: name.into(),
            value: Some(value.into())
        });
        let resource = message!(incremental_alter_configs_request::AlterConfigsResource {
            resource_type: ResourceKind::Topic.code(),
            resource_name: topic.into(),
            configs: vec![config],
        });
        let request = message!(IncrementalAlterConfigsRequest { resources: vec![resource] });
        succeed(self.request(1, &request).map(|response| response.responses[0].error_code));
    }

    /// Returns the offset of the first record.
    fn produce(&mut self, topic: &str, batch: Batch, transaction: Option<&Transaction>) -> Result<i64, String> {
        let mut builder = Builder::new(transaction.map_or(Template::default(), |transaction| Template {
            producer_id: ProducerId(transaction.producer_id),
            producer_epoch: ProducerEpoch(transaction.producer_epoch),
            base_sequence: Sequence(0),
            transactional: true,
            ..Template::default()
        }));
        for (key, value) in batch {
            builder.append(self.wall(), Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        }
        let transactional_id = transaction.map(|transaction| transaction.id.clone());
        let request =
            wire::ProduceRequest { transactional_id, ..crate::requests::produce(topic, 0, -1, builder.finish()) };
        let response = self.request(12, &request)?;
        let partition = &response.responses[0].partition_responses[0];
        check(partition.error_code).map(|()| partition.base_offset)
    }

    fn delete_records(&mut self, topic: &str, offset: i64) {
        let partitions = vec![message!(delete_records_request::DeleteRecordsPartition { offset })];
        let topics = vec![message!(delete_records_request::DeleteRecordsTopic { name: topic.into(), partitions })];
        let request = message!(DeleteRecordsRequest { topics, timeout_ms: 1000 });
        succeed(self.request(2, &request).map(|response| response.topics[0].partitions[0].error_code));
    }

    /// Starts to move a replica to a log directory.
    fn move_replica(&mut self, topic: &str, disk: usize) {
        let topic = message!(alter_replica_log_dirs_request::AlterReplicaLogDirTopic {
            name: topic.into(),
            partitions: vec![0]
        });
        let path = self.disks()[disk].describe("").into();
        let dirs = vec![message!(alter_replica_log_dirs_request::AlterReplicaLogDir { path, topics: vec![topic] })];
        let request = message!(AlterReplicaLogDirsRequest { dirs });
        succeed(self.request(2, &request).map(|response| response.results[0].partitions[0].error_code));
    }

    /// Creates the internal topics of the group and transaction coordinators.
    fn find_coordinators(&mut self) {
        for key_type in [0, 1] {
            self.request(3, &message!(FindCoordinatorRequest { key: "any".into(), key_type })).expect("a response");
        }
    }

    fn begin_transaction(&mut self, id: &str) -> Transaction {
        let request =
            message!(InitProducerIdRequest { transactional_id: Some(id.into()), transaction_timeout_ms: 900_000 });
        let response = self.request(4, &request).expect("a response");
        assert_eq!(response.error_code, ErrorCode::NONE);
        Transaction { id: id.into(), producer_id: response.producer_id, producer_epoch: response.producer_epoch }
    }

    /// Also waits for the markers.
    fn end_transaction(&mut self, transaction: Transaction, committed: bool) {
        let Transaction { id, producer_id, producer_epoch } = transaction;
        let request = message!(EndTxnRequest { transactional_id: id, producer_id, producer_epoch, committed });
        succeed(self.request(5, &request).map(|response| response.error_code));
        self.sleep_ms(10);
    }

    fn commit_offset(&mut self, group: &str, topic: &str, committed_offset: i64) {
        let partitions = vec![message!(offset_commit_request::OffsetCommitRequestPartition { committed_offset })];
        let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: topic.into(), partitions })];
        let request = message!(OffsetCommitRequest { group_id: group.into(), topics });
        succeed(self.request(8, &request).map(|response| response.topics[0].partitions[0].error_code));
    }
}

pub fn check(error: ErrorCode) -> Result<(), String> {
    if error.is_ok() { Ok(()) } else { Err(format!("{error:?}")) }
}

#[track_caller]
fn succeed(result: Result<ErrorCode, String>) {
    assert_eq!(result, Ok(ErrorCode::NONE));
}
