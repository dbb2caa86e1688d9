//! Two scripted brokers with the topic `a`. They log share requests, and each test supplies the responses.

use crate::consumer::share::*;
use crate::{LinkId, Options};
use bytes::{Bytes, BytesMut};
use record::{Builder, Template};
use types::codec::Reader;
use types::{ErrorCode, Offset, Timestamp, Uuid};
use wire::api_versions_response::ApiVersion;
use wire::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::share_acknowledge_response::ShareAcknowledgeTopicResponse;
use wire::share_fetch_response::{AcquiredRecords, PartitionData, ShareFetchableTopicResponse};
use wire::share_group_heartbeat_response::{Assignment, TopicPartitions};
use wire::*;

const TOPIC: Uuid = Uuid([7; 16]);
pub const LOCK_MS: u64 = 30_000;

struct Pending {
    link: LinkId,
    header: RequestHeader,
    request: Request,
}

pub struct Fixture {
    pub engine: ShareConsumer,
    pub now_ms: u64,
    /// The leader of each partition. All are assigned to the member.
    pub leaders: Vec<i32>,
    pub leader_epoch: i32,
    pub share_version_max: i16,
    pub heartbeat_error: ErrorCode,
    pub heartbeat_interval_ms: i32,
    pub holds_heartbeats: bool,
    pub heartbeats: Vec<ShareGroupHeartbeatRequest>,
    held_heartbeat: Option<Pending>,
    nodes: BTreeMap<LinkId, i32>,
    pending: BTreeMap<i32, Pending>,
    log: Vec<String>,
}

pub fn batch(base_offset: i64, count: usize) -> Bytes {
    let mut builder = Builder::new(Template { base_offset: Offset(base_offset), ..Template::default() });
    (0..count).for_each(|_| builder.append(Timestamp(1), None, Some(b"v"), &[]));
    builder.finish()
}

/// A partition's batches, with the first offset, last offset and delivery count of each acquired range.
pub fn acquired(partition_index: i32, batches: &[Bytes], ranges: &[(i64, i64, i16)]) -> PartitionData {
    let range = |&(first_offset, last_offset, delivery_count)| AcquiredRecords {
        first_offset,
        last_offset,
        delivery_count,
        ..Default::default()
    };
    PartitionData {
        partition_index,
        records: Records::Bytes(batches.concat().into()),
        acquired_records: ranges.iter().map(range).collect(),
        ..Default::default()
    }
}

impl Fixture {
    pub fn new(leaders: &[i32], options: ShareConsumerOptions) -> Fixture {
        let cluster = Options { bootstrap: vec![("bootstrap".to_owned(), 1)], ..Options::default() };
        let mut fixture = Fixture {
            engine: ShareConsumer::new(ShareConsumerOptions { cluster, group_id: "g".into(), ..options }),
            now_ms: 0,
            leaders: leaders.to_vec(),
            leader_epoch: 1,
            share_version_max: 2,
            heartbeat_error: ErrorCode::NONE,
            heartbeat_interval_ms: 5000,
            holds_heartbeats: false,
            heartbeats: Vec::new(),
            held_heartbeat: None,
            nodes: BTreeMap::new(),
            pending: BTreeMap::new(),
            log: Vec::new(),
        };
        fixture.engine.subscribe(fixture.now(), BTreeSet::from(["a".into()]));
        fixture
    }

    pub fn now(&self) -> Now {
        Now { at: Instant(self.now_ms * 1000), wall: Timestamp(0) }
    }

    pub fn poll(&mut self) -> Vec<ShareRecord> {
        let records = self.engine.poll(self.now(), usize::MAX).expect("the poll is allowed");
        self.serve();
        records
    }

    pub fn acknowledge(&mut self, record: &ShareRecord, kind: AcknowledgeType) {
        assert_eq!(self.engine.acknowledge(record, kind), Ok(()));
    }

    pub fn commit(&mut self) {
        self.engine.commit(self.now());
        self.serve();
    }

    pub fn close(&mut self) {
        self.engine.close(self.now());
        self.serve();
    }

    /// Advances time, waking the engine only when it asks for it.
    pub fn pass(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while let Some(wake_ms) = self.engine.next_wake().map(|at| at.0.div_ceil(1000)).filter(|at| *at <= end_ms) {
            self.now_ms = wake_ms.max(self.now_ms);
            self.engine.handle(self.now(), Event::Wake);
            self.serve();
        }
        self.now_ms = end_ms;
    }

    /// Compares the requests and events since the previous check.
    #[track_caller]
    pub fn check(&mut self, expected: &[&str]) {
        self.serve();
        assert_eq!(std::mem::take(&mut self.log), expected);
    }

    /// Answers a node's ShareFetch. Its acknowledgements succeed.
    pub fn respond(&mut self, node: i32, mut partitions: Vec<PartitionData>) {
        let pending = self.pending.remove(&node).expect("the node has a request");
        let Request::ShareFetch(request) = &pending.request else { panic!("not a fetch") };
        for listed in request.topics.iter().flat_map(|topic| &topic.partitions) {
            if partitions.iter().all(|data| data.partition_index != listed.partition_index) {
                partitions.push(acquired(listed.partition_index, &[], &[]));
            }
        }
        let responses = vec![ShareFetchableTopicResponse { topic_id: TOPIC, partitions, ..Default::default() }];
        let acquisition_lock_timeout_ms = i32::try_from(LOCK_MS).expect("it is small");
        self.reply(
            &pending,
            ShareFetchResponse { responses, acquisition_lock_timeout_ms, ..Default::default() }.into(),
        );
    }

    /// Answers a node's ShareAcknowledge with this code for every partition.
    pub fn confirm(&mut self, node: i32, error_code: ErrorCode) {
        let pending = self.pending.remove(&node).expect("the node has a request");
        let Request::ShareAcknowledge(request) = &pending.request else { panic!("not an acknowledgement") };
        let listed = request.topics.iter().flat_map(|topic| &topic.partitions);
        let partitions = listed.map(|listed| share_acknowledge_response::PartitionData {
            partition_index: listed.partition_index,
            error_code,
            ..Default::default()
        });
        let topic =
            ShareAcknowledgeTopicResponse { topic_id: TOPIC, partitions: partitions.collect(), ..Default::default() };
        self.reply(&pending, ShareAcknowledgeResponse { responses: vec![topic], ..Default::default() }.into());
    }

    /// Answers a node's request with a top-level error.
    pub fn fail(&mut self, node: i32, error_code: ErrorCode) {
        let pending = self.pending.remove(&node).expect("the node has a request");
        let response = if matches!(pending.request, Request::ShareFetch(_)) {
            ShareFetchResponse { error_code, ..Default::default() }.into()
        } else {
            ShareAcknowledgeResponse { error_code, ..Default::default() }.into()
        };
        self.reply(&pending, response);
    }

    pub fn release_heartbeat(&mut self) {
        let pending = self.held_heartbeat.take().expect("a heartbeat is held");
        let response = self.response(&pending.request);
        self.reply(&pending, response);
    }

    /// Closes the connection of a node's session.
    pub fn disconnect(&mut self, node: i32) {
        let link = self.engine.cluster.link(NodeId(node)).expect("it is connected");
        self.pending.remove(&node);
        self.engine.handle(self.now(), Event::Closed(link));
        self.serve();
    }

    fn reply(&mut self, pending: &Pending, response: Response) {
        let header = &pending.header;
        let frame = wire::encode_response(header.correlation_id, header.request_api_version, &response);
        self.engine.handle(self.now(), Event::Received(pending.link, &mut BytesMut::from(&frame.buffer[..])));
        self.serve();
    }

    fn serve(&mut self) {
        while let Some(event) = self.engine.poll_event() {
            self.log.push(describe(&event));
        }
        while let Some(transmit) = self.engine.poll_transmit() {
            match transmit {
                Transmit::Connect { link, host, .. } => {
                    self.nodes.insert(link, host.parse().unwrap_or(0));
                    self.engine.handle(self.now(), Event::Connected(link));
                }
                Transmit::Close { link, .. } => {
                    self.pending.retain(|_, pending| pending.link != link);
                    self.log.push(format!("{}: disconnect", self.nodes[&link]));
                }
                Transmit::Identify { .. } => panic!("SASL is disabled"),
                Transmit::Send { link, bytes } => {
                    let mut reader = Reader::new(bytes.slice(4..));
                    let (key, header) = RequestHeader::read(&mut reader).expect("a valid header");
                    let request = Request::decode(key, &mut reader, header.request_api_version).expect("a valid body");
                    self.receive(Pending { link, header, request });
                }
            }
        }
    }

    fn receive(&mut self, pending: Pending) {
        let node = self.nodes[&pending.link];
        if let Some(line) = describe_request(&pending.request) {
            self.log.push(format!("{node}: {line}"));
            assert!(self.pending.insert(node, pending).is_none(), "a session has one request in flight");
            return;
        }
        if let Request::ShareGroupHeartbeat(request) = &pending.request {
            self.heartbeats.push(request.clone());
            if self.holds_heartbeats && request.member_epoch >= 0 {
                self.held_heartbeat = Some(pending);
                return;
            }
        }
        let response = self.response(&pending.request);
        self.reply(&pending, response);
    }

    fn response(&self, request: &Request) -> Response {
        match request {
            Request::ApiVersions(_) => {
                use ApiKey::*;
                let keys = [ApiVersions, Metadata, FindCoordinator, ShareGroupHeartbeat, ShareFetch, ShareAcknowledge];
                let range = |key: ApiKey| ApiVersion {
                    api_key: key.number(),
                    min_version: *key.versions().start(),
                    max_version: match key {
                        FindCoordinator => 3,
                        ShareFetch | ShareAcknowledge => self.share_version_max,
                        key => *key.versions().end(),
                    },
                    ..Default::default()
                };
                ApiVersionsResponse { api_keys: keys.map(range).to_vec(), ..Default::default() }.into()
            }
            Request::Metadata(_) => self.metadata().into(),
            Request::FindCoordinator(_) => FindCoordinatorResponse { node_id: 1, ..Default::default() }.into(),
            Request::ShareGroupHeartbeat(request) => {
                let partitions = (0..).take(self.leaders.len()).collect();
                let topic_partitions = vec![TopicPartitions { topic_id: TOPIC, partitions, ..Default::default() }];
                let assignment = Assignment { topic_partitions, ..Default::default() };
                ShareGroupHeartbeatResponse {
                    error_code: self.heartbeat_error,
                    member_epoch: if request.member_epoch < 0 { -1 } else { 3 },
                    heartbeat_interval_ms: self.heartbeat_interval_ms,
                    assignment: Some(assignment),
                    ..Default::default()
                }
                .into()
            }
            other => panic!("unexpected {other:?}"),
        }
    }

    fn metadata(&self) -> MetadataResponse {
        let broker =
            |node_id: i32| MetadataResponseBroker { node_id, host: node_id.to_string().into(), ..Default::default() };
        let partitions = (0..).zip(&self.leaders).map(|(partition_index, leader_id)| MetadataResponsePartition {
            partition_index,
            leader_id: *leader_id,
            leader_epoch: self.leader_epoch,
            ..Default::default()
        });
        let (name, partitions) = (Some("a".into()), partitions.collect());
        let topic = MetadataResponseTopic { name, topic_id: TOPIC, partitions, ..Default::default() };
        MetadataResponse { brokers: [1, 2].map(broker).to_vec(), topics: vec![topic], ..Default::default() }
    }
}

fn describe_request(request: &Request) -> Option<String> {
    let range = |first: i64, last: i64, types: &[i8]| {
        let names = ["gap", "accept", "release", "reject", "renew"];
        format!("{} {first}-{last}", names[usize::from(types[0].unsigned_abs())])
    };
    let mut words = Vec::new();
    if let Request::ShareFetch(fetch) = request {
        words
            .push(format!("fetch #{} wait={} max={}", fetch.share_session_epoch, fetch.max_wait_ms, fetch.max_records));
        words.extend((fetch.share_acquire_mode == 1).then(|| "strict".to_owned()));
        for partition in fetch.topics.iter().flat_map(|topic| &topic.partitions) {
            words.push(format!("p{}", partition.partition_index));
            let batches = partition.acknowledgement_batches.iter();
            words.extend(batches.map(|batch| range(batch.first_offset, batch.last_offset, &batch.acknowledge_types)));
        }
        let forgotten = fetch.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions);
        words.extend(forgotten.map(|partition| format!("forget p{partition}")));
    } else if let Request::ShareAcknowledge(request) = request {
        words.push(format!(
            "{} #{}",
            if request.is_renew_ack { "renewal" } else { "ack" },
            request.share_session_epoch
        ));
        for partition in request.topics.iter().flat_map(|topic| &topic.partitions) {
            words.push(format!("p{}", partition.partition_index));
            let batches = partition.acknowledgement_batches.iter();
            words.extend(batches.map(|batch| range(batch.first_offset, batch.last_offset, &batch.acknowledge_types)));
        }
    }
    (!words.is_empty()).then(|| words.join(" "))
}

fn describe(event: &ShareEvent) -> String {
    let result = |result: &Result<(), AcknowledgeError>| match result {
        Ok(()) => "ok".to_owned(),
        Err(AcknowledgeError::Rejected(error)) => error.code.to_string(),
        Err(error) => format!("{error:?}"),
    };
    match event {
        ShareEvent::Acknowledged { outcome, .. } => {
            let offsets: Vec<i64> = outcome.offsets.iter().map(|offset| offset.0).collect();
            format!("p{} {offsets:?} {}", outcome.partition.1, result(&outcome.result))
        }
        ShareEvent::Committed { results, .. } => {
            let results = results.iter().map(|((_, partition), outcome)| format!(" p{partition}={}", result(outcome)));
            format!("committed{}", results.collect::<String>())
        }
        ShareEvent::LocksLost { partition, records } => format!("p{} lost {records} locks", partition.1),
        ShareEvent::Unreadable { partition, offset, code } => format!("p{} {code} at {offset}", partition.1),
        ShareEvent::JoinFailed(error) => format!("join failed: {}", error.code),
        ShareEvent::FetchFailed(error) => format!("fetch failed: {}", error.code),
        ShareEvent::TopicFailed { topic, code } => format!("{topic}: {code}"),
        ShareEvent::TopicMissing { topic } => format!("{topic} is missing"),
        ShareEvent::PollOverdue { .. } => "poll overdue".to_owned(),
        ShareEvent::SessionExpired { .. } => "session expired".to_owned(),
    }
}
