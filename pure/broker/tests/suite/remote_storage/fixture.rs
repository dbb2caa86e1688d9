//! Fixture: requests to broker 1 for partition 0 of the topic `t`.

use crate::brokers::Brokers;
use crate::directories;
use crate::share_partitions::queue::{alter_configs, cluster, create_topic, message};
use metadata::config::ResourceKind;
use record::{Batches, Builder, Header, Template};
use std::collections::BTreeSet;
use types::ErrorCode;
use wire::fetch_response::PartitionData;
use wire::{ListOffsetsRequest, Records};

pub const URL: (&str, &str) = ("vltava.remote.storage.url", "file:///bucket");
pub const GRACE: &str = metadata::remote_storage::GRACE;
pub const NO_GRACE: (&str, &str) = (GRACE, "0");
pub const FREQUENT_SWEEPS: (&str, &str) = ("vltava.remote.sweep.interval.ms", "5000");
pub const TIERED: (&str, &str) = ("remote.storage.enable", "true");
/// Two records of `write` fill a segment.
pub const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "1024");
/// Only the active segment stays on disk.
pub const KEEPS_ACTIVE: (&str, &str) = ("local.retention.bytes", "1");
pub const KEEPS_NOTHING: (&str, &str) = ("local.retention.ms", "1000");
/// Long enough for uploads and local retention.
pub const SETTLE_MS: u64 = 20_000;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;
pub const LATEST_TIERED: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// One broker with a bucket, and the topic.
pub fn start(settings: &[(&str, &str)], configs: &[(&str, &str)]) -> Brokers {
    let shared = [URL, ("transaction.partition.verification.enable", "false"), ("offsets.topic.num.partitions", "1")];
    let mut brokers = cluster(1, &[&shared, settings].concat());
    create_topic(&mut brokers, "t", &[&[1]], &[&[SMALL_SEGMENTS], configs].concat());
    brokers
}

pub fn list_request(timestamp: i64) -> ListOffsetsRequest {
    let partitions = vec![message!(list_offsets_request::ListOffsetsPartition { timestamp })];
    let topics = vec![message!(list_offsets_request::ListOffsetsTopic { name: "t".into(), partitions })];
    message!(ListOffsetsRequest { replica_id: -1, topics })
}

pub fn headers(data: &PartitionData) -> Vec<Header> {
    let Some(Records::Bytes(bytes)) = &data.records else { return Vec::new() };
    let whole = Batches::new(bytes).map_while(Result::ok);
    whole.inspect(|(_, batch)| assert!(record::crc_matches(batch))).map(|(header, _)| header).collect()
}

impl Brokers {
    /// Appends batches of one record, 10 ms apart, and returns their timestamps.
    pub fn write(&mut self, records: usize) -> Vec<i64> {
        let write = |_| {
            self.sleep_ms(10);
            let (mut builder, timestamp) = (Builder::new(Template::default()), self.now.wall);
            builder.append(timestamp, Some(b"key"), Some(&[b'x'; 400]), &[]);
            let response = self.exchange(1, 9, &crate::requests::produce("t", 0, -1, builder.finish()));
            assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
            timestamp.0
        };
        (0..records).map(write).collect()
    }

    /// Writes records, and waits for uploads and local retention.
    pub fn offload(&mut self, records: usize) -> &mut Brokers {
        self.write(records);
        self.sleep_ms(SETTLE_MS);
        self
    }

    pub fn offset(&mut self, timestamp: i64) -> i64 {
        let listed = self.exchange(1, 11, &list_request(timestamp)).topics.remove(0).partitions.remove(0);
        assert_eq!(listed.error_code, ErrorCode::NONE);
        listed.offset
    }

    /// One `read_committed` fetch.
    pub fn fetch_at(&mut self, offset: i64) -> PartitionData {
        let mut request = crate::requests::fetch("t", 1, offset, 0);
        (request.isolation_level, request.topics[0].partitions[0].partition_max_bytes) = (1, 1 << 20);
        self.exchange(1, 12, &request).responses.remove(0).partitions.remove(0)
    }

    /// The offsets that a `read_committed` consumer gets, from the log start to the last stable offset.
    pub fn consume(&mut self) -> Vec<i64> {
        let (mut position, mut offsets) = (self.offset(EARLIEST), Vec::new());
        for _ in 0..200 {
            let data = self.fetch_at(position);
            assert_eq!(data.error_code, ErrorCode::NONE, "at {position}: {:#?}", self.lines);
            if position >= data.last_stable_offset {
                return offsets;
            }
            let (mut aborted, mut aborting) = (data.aborted_transactions.clone().unwrap_or_default(), BTreeSet::new());
            for header in headers(&data) {
                let (begun, end) = (header.base_offset.0, header.next_offset().0);
                aborting.extend(aborted.extract_if(.., |it| it.first_offset < end).map(|it| it.producer_id));
                if header.attributes.is_control() {
                    aborting.remove(&header.producer_id.0);
                } else if header.record_count > 0 && !aborting.contains(&header.producer_id.0) {
                    offsets.extend(begun.max(position)..end);
                }
                position = end;
            }
        }
        panic!("the consumer is stuck at {position}: {:?}", self.health_issues(1));
    }

    /// The keys of the objects of `t`, in ascending order.
    pub fn objects(&mut self, suffix: &str) -> Vec<String> {
        let topics = Some(vec![message!(metadata_request::MetadataRequestTopic { name: Some("t".into()) })]);
        let id = self.exchange(1, 12, &message!(MetadataRequest { topics })).topics[0].topic_id.to_string();
        self.bucket.keys(suffix).into_iter().filter(|key| key.contains(&id)).collect()
    }

    pub fn delete_topic(&mut self) -> &mut Brokers {
        let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000 });
        assert_eq!(self.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
        self
    }

    /// `alter_configs` on broker 1.
    pub fn try_alter(&mut self, kind: ResourceKind, resource: &str, configs: &[(&str, &str)]) -> Result<(), String> {
        alter_configs(self, 1, kind, resource, configs)
    }

    /// The text of a health issue, which must not make the broker unready. Empty if there is none.
    pub fn warning(&mut self, kind: &str) -> String {
        let found = self.health_issues(1).into_iter().find(|issue| issue.kind == kind);
        found.inspect(|issue| assert!(!issue.hinders, "{issue:?}")).map(|issue| issue.text).unwrap_or_default()
    }

    /// Kills broker 1, starts it again, and waits until it leads.
    pub fn reboot(&mut self) {
        self.restart(1, &[0]);
        self.sleep_ms(SETTLE_MS);
        assert_eq!(directories::partitions(self, 1, "t")[0].leader_id, 1, "{:#?}", self.lines);
    }
}
