//! Tests the consumer engine against a fake broker whose responses each test controls.

mod assignment;
mod budget;
mod connections;
mod errors;
mod late_responses;
mod notices;
mod ownership;
mod seeking;

use super::buffer::{Buffer, Ends};
use super::*;
use crate::{LinkId, Options};
use bytes::{Bytes, BytesMut};
use record::{Builder, Codec, EndTransaction, Template};
use types::codec::Reader;
use types::{ErrorCode, LeaderEpoch, NodeId, ProducerEpoch, ProducerId, Timestamp, Uuid};
use wire::api_versions_response::ApiVersion;
use wire::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::join_group_response::JoinGroupResponseMember;
use wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use wire::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use wire::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use wire::*;

fn batch(template: Template, values: &[&str]) -> Bytes {
    let mut builder = Builder::new(template);
    values.iter().for_each(|value| builder.append(Timestamp(1), None, Some(value.as_bytes()), &[]));
    builder.finish()
}

fn at(offset: i64) -> Template {
    Template { base_offset: Offset(offset), leader_epoch: LeaderEpoch(1), ..Template::default() }
}

fn of_producer(offset: i64, id: i64) -> Template {
    let (producer_id, producer_epoch) = (ProducerId(id), ProducerEpoch(0));
    Template { producer_id, producer_epoch, base_sequence: types::Sequence(0), transactional: true, ..at(offset) }
}

const ENDS: Ends = Ends {
    high_watermark: Offset(99),
    last_stable_offset: Offset(99),
    log_start_offset: Offset(0),
    asked_at: Instant(0),
};

/// Reads everything, `room` records at a time. Returns their offsets, with a bar after each read.
fn read(bytes: Bytes, aborted: Option<Vec<(Offset, ProducerId)>>, from: i64, room: usize) -> String {
    let Some(mut buffer) = Buffer::new(bytes, Offset(from), aborted, true, ENDS) else {
        return "nothing whole".to_owned();
    };
    let mut position = Position::from(Offset(from));
    let mut shown = Vec::new();
    loop {
        let mut records = Vec::new();
        let done = buffer.read(&mut position, room, &mut records);
        shown.extend(records.iter().map(|record| record.offset.to_string()));
        match done {
            Ok(false) => shown.push("|".to_owned()),
            Ok(true) => shown.push(format!("to {}", position.offset)),
            Err(code) => shown.push(format!("{code} at {}", position.offset)),
        }
        if !matches!(done, Ok(false)) {
            return shown.join(" ");
        }
    }
}

#[test]
fn a_buffer_is_read_incrementally_with_every_codec() {
    for codec in [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        let first = batch(Template { codec, ..at(10) }, &["a", "b", "c"]);
        let both = [first.clone(), batch(at(13), &["d", "e"])].concat();
        let bytes = Bytes::from(both);
        assert_eq!(read(bytes.clone(), None, 10, 100), "10 11 12 13 14 to 15");
        assert_eq!(read(bytes.clone(), None, 12, 2), "12 13 | 14 to 15");
        // A response may end with a partial batch.
        assert_eq!(read(bytes.slice(..bytes.len() - 1), None, 10, 100), "10 11 12 to 13");
        assert_eq!(read(bytes.slice(..first.len() - 1), None, 10, 100), "nothing whole");
    }
}

#[test]
fn records_before_a_corrupt_batch_are_returned() {
    let mut bytes = [batch(at(0), &["a"]), batch(at(1), &["b"])].concat();
    *bytes.last_mut().expect("it is long") ^= 1;
    assert_eq!(read(Bytes::from(bytes), None, 0, 100), "0 | CORRUPT_MESSAGE at 1");
    assert_eq!(read(Bytes::from_static(&[7; 100]), None, 3, 100), "CORRUPT_MESSAGE at 3");
}

#[test]
fn a_batch_with_a_damaged_magic_is_corrupt() {
    let mut bytes = batch(at(0), &["a"]).to_vec();
    bytes[16] = 0;
    assert_eq!(read(Bytes::from(bytes), None, 0, 100), "CORRUPT_MESSAGE at 0");
}

#[test]
fn old_message_formats_are_not_called_corrupt() {
    // A message may be shorter or longer than a batch's header.
    for (magic, length) in [(0, 14), (0, 200), (1, 22), (1, 200)] {
        let mut message = vec![0; 12 + usize::from(length)];
        (message[7], message[11], message[16]) = (1, length, magic);
        let bytes = [&batch(at(0), &["a"])[..], &message[..]].concat();
        assert_eq!(read(Bytes::from(bytes), None, 0, 100), "0 | UNSUPPORTED_FOR_MESSAGE_FORMAT at 1");
    }
}

#[test]
fn aborted_transactions_are_skipped() {
    let end = |commit, offset, id| {
        EndTransaction { commit, coordinator_epoch: 0 }.batch(of_producer(offset, id), Timestamp(1))
    };
    let bytes = Bytes::from(
        [
            batch(of_producer(0, 1), &["a", "b"]),
            batch(of_producer(2, 2), &["c"]),
            end(false, 3, 1),
            batch(at(4), &["d"]),
            batch(of_producer(5, 1), &["e"]),
            end(true, 6, 2),
            end(true, 7, 1),
            batch(of_producer(8, 2), &["f"]),
            end(false, 9, 2),
        ]
        .concat(),
    );
    assert_eq!(read(bytes.clone(), None, 0, 100), "0 1 2 4 5 8 to 10");
    let aborted = vec![(Offset(8), ProducerId(2)), (Offset(0), ProducerId(1))];
    assert_eq!(read(bytes, Some(aborted), 0, 100), "2 4 5 to 10");
}

/// One broker with the topic `a` of one partition, and a group whose only member is the consumer.
struct Fake {
    engine: Consumer,
    now: u64,
    leader: i32,
    leader_epoch: i32,
    /// The log's offset range. Each record is its own batch, in epoch 1.
    log: std::ops::Range<i64>,
    /// The end offset of epoch 1 that the leader reports.
    epoch_end: i64,
    /// The number of records per fetch response.
    at_once: i64,
    partitions: i32,
    committed: i64,
    /// The error code for commits. Without an error, the offset is stored.
    commits: ErrorCode,
    /// The error code for heartbeats.
    heartbeat: ErrorCode,
    /// Whether the coordinator assigns the partition, in the KIP-848 protocol.
    assigns: bool,
    /// The preferred read replica that the leader returns. `hosts` maps connections to brokers.
    preferred: i32,
    hosts: BTreeMap<LinkId, String>,
    /// The highest Fetch version, and whether topics have ids.
    fetch_max: i16,
    has_ids: bool,
    /// How often the topics were created again, each time with other ids.
    recreations: u8,
    /// Topics other than `a`.
    topics: Vec<&'static str>,
    /// A fetch that waits for records, with its deadline.
    held: Option<(u64, LinkId, i32, i16, FetchRequest)>,
    seen: Vec<String>,
    /// Whether fetched batches fail their checksums.
    is_corrupt: bool,
    /// The hosts of brokers 1 and 2.
    addresses: [&'static str; 2],
    /// The next request of this API gets no response.
    ignored: Option<ApiKey>,
    /// That request, with its connection, correlation id and version.
    unanswered: Option<(LinkId, i32, i16, Request)>,
    /// Whether fetch responses respect the size of each partition.
    limits_bytes: bool,
    batch_records: u16,
    /// With an id other than 0, incremental fetch responses omit all partitions.
    session_id: i32,
    /// The topics that Metadata requests have named.
    named: BTreeSet<Text>,
    /// The topic of a second member of the classic group.
    other_member: Option<&'static str>,
    /// Every response of this API has this error, or with `fails_once` the next one.
    error: Option<(ApiKey, ErrorCode)>,
    fails_once: bool,
    /// The hosts that accept connections and requests, but never respond.
    hung: Vec<&'static str>,
    coordinator: i32,
    /// How long each commit takes. Later requests on its connection wait in `backlog`, with their due times.
    commit_ms: u64,
    backlog: VecDeque<(u64, LinkId, i32, i16, Request)>,
}

impl Fake {
    fn new(options: ConsumerOptions) -> Fake {
        let cluster = Options { bootstrap: vec![("b".to_owned(), 1)], ..options.cluster.clone() };
        Fake {
            engine: Consumer::new(ConsumerOptions { cluster, ..options }),
            now: 0,
            leader: 1,
            leader_epoch: 1,
            log: 0..0,
            epoch_end: i64::MAX,
            at_once: 10,
            partitions: 1,
            committed: -1,
            commits: ErrorCode::NONE,
            heartbeat: ErrorCode::NONE,
            assigns: true,
            preferred: -1,
            hosts: BTreeMap::new(),
            fetch_max: 12,
            has_ids: true,
            recreations: 0,
            topics: Vec::new(),
            held: None,
            seen: Vec::new(),
            is_corrupt: false,
            addresses: ["b", "follower"],
            ignored: None,
            unanswered: None,
            limits_bytes: false,
            batch_records: 1,
            session_id: 0,
            named: BTreeSet::new(),
            other_member: None,
            error: None,
            fails_once: false,
            hung: Vec::new(),
            coordinator: 1,
            commit_ms: 0,
            backlog: VecDeque::new(),
        }
    }

    fn now(&self) -> Now {
        Now { at: Instant(self.now * 1000), wall: Timestamp(1_000_000) }
    }

    /// Advances time, responding to the engine's requests immediately.
    fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            self.serve();
            self.now = (self.now + 10).min(end);
            self.engine.handle(self.now(), Event::Wake);
            if self.now == end {
                return self.serve();
            }
        }
    }

    fn serve(&mut self) {
        loop {
            while let Some((_, link, id, version, request)) = self.backlog.pop_front_if(|next| next.0 <= self.now) {
                let response = self.respond(request);
                self.reply(link, id, version, &response);
            }
            self.take_requests();
            let Some((until, link, id, version, fetch)) = self.held.take() else { return };
            let Some(response) = self.fetch(link, &fetch, until <= self.now) else {
                self.held = Some((until, link, id, version, fetch));
                return;
            };
            self.reply(link, id, version, &response);
        }
    }

    fn take_requests(&mut self) {
        while let Some(transmit) = self.engine.poll_transmit() {
            match transmit {
                Transmit::Connect { link, host, .. } => {
                    self.hosts.insert(link, host);
                    self.engine.handle(self.now(), Event::Connected(link));
                }
                Transmit::Close { link, .. } => {
                    self.hosts.remove(&link);
                    self.backlog.retain(|waiting| waiting.1 != link);
                    self.held.take_if(|held| held.1 == link);
                }
                Transmit::Identify { .. } => panic!("no broker in this test requires authentication"),
                Transmit::Send { link, .. } if self.is_hung(link) => {}
                Transmit::Send { link, bytes } => {
                    let mut reader = Reader::new(bytes.slice(4..));
                    let (key, header) = RequestHeader::read(&mut reader).expect("it is a request");
                    let (id, version) = (header.correlation_id, header.request_api_version);
                    let request = Request::decode(key, &mut reader, version).expect("it is one of its version");
                    self.seen.push(key.to_string());
                    let busy_until = self.backlog.back().filter(|last| last.1 == link).map(|last| last.0);
                    let takes_ms = if key == ApiKey::OffsetCommit { self.commit_ms } else { 0 };
                    match request {
                        _ if busy_until.is_some() || takes_ms > 0 => {
                            self.backlog.push_back((
                                busy_until.unwrap_or(self.now) + takes_ms,
                                link,
                                id,
                                version,
                                request,
                            ));
                        }
                        _ if self.ignored == Some(key) => {
                            (self.ignored, self.unanswered) = (None, Some((link, id, version, request)))
                        }
                        Request::Fetch(_) if version > 12 => panic!("topics are identified by name in this test"),
                        Request::Fetch(fetch) => self.held = Some((self.now + 500, link, id, version, fetch)),
                        request => {
                            // Responses on a connection are in order.
                            if let Some((_, _, id, version, fetch)) = self.held.take_if(|held| held.1 == link) {
                                let response = self.fetch(link, &fetch, true).expect("it waits no longer");
                                self.reply(link, id, version, &response);
                            }
                            let response = self.respond(request);
                            self.reply(link, id, version, &response);
                        }
                    }
                }
            }
        }
    }

    fn is_hung(&self, link: LinkId) -> bool {
        self.hosts.get(&link).is_some_and(|host| self.hung.contains(&host.as_str()))
    }

    fn reply(&mut self, link: LinkId, id: i32, version: i16, response: &Response) {
        if self.is_hung(link) {
            return;
        }
        let mut response = response.clone();
        if self.hosts[&link] != self.addresses[0] && self.preferred < 0 && self.addresses[0] != "b" {
            match response.key() {
                ApiKey::Fetch => *error_of(&mut response) = ErrorCode::NOT_LEADER_OR_FOLLOWER,
                ApiKey::JoinGroup => *error_of(&mut response) = ErrorCode::NOT_COORDINATOR,
                _ => {}
            }
        }
        if let Some((_, code)) = self.error.filter(|(key, _)| *key == response.key()) {
            *error_of(&mut response) = code;
            self.error.take_if(|_| self.fails_once);
        }
        let mut bytes = BytesMut::from(&wire::encode_response(id, version, &response).buffer[..]);
        self.engine.handle(self.now(), Event::Received(link, &mut bytes));
        let has_rebootstrapped = self.engine.cluster.brokers().next().is_none();
        assert!(bytes.is_empty() || has_rebootstrapped, "a response is consumed completely");
    }

    fn respond(&mut self, request: Request) -> Response {
        match request {
            Request::ApiVersions(_) => {
                let range = |key: &ApiKey| ApiVersion {
                    api_key: key.number(),
                    min_version: *key.versions().start(),
                    // Versions that use topic names, not ids.
                    max_version: match key {
                        ApiKey::Fetch => self.fetch_max,
                        ApiKey::Metadata => 13,
                        ApiKey::FindCoordinator => 3,
                        key => (*key.versions().end()).min(7),
                    },
                    ..Default::default()
                };
                use ApiKey::*;
                let keys = [
                    ApiVersions,
                    Metadata,
                    Fetch,
                    ListOffsets,
                    OffsetForLeaderEpoch,
                    FindCoordinator,
                    JoinGroup,
                    SyncGroup,
                    Heartbeat,
                    LeaveGroup,
                    OffsetCommit,
                    OffsetFetch,
                    ConsumerGroupHeartbeat,
                ];
                ApiVersionsResponse { api_keys: keys.iter().map(range).collect(), ..Default::default() }.into()
            }
            Request::Metadata(request) => {
                self.named.extend(request.topics.into_iter().flatten().filter_map(|topic| topic.name));
                self.metadata()
            }
            Request::ListOffsets(request) => {
                let requested = request.topics[0].partitions[0].timestamp;
                self.seen.push(format!("for {requested}"));
                let offset = match requested {
                    -2 => self.log.start,
                    -1 => self.log.end,
                    _ => -1,
                };
                let one = ListOffsetsPartitionResponse { offset, leader_epoch: 1, ..Default::default() };
                let topic = ListOffsetsTopicResponse { name: "a".into(), partitions: vec![one], ..Default::default() };
                ListOffsetsResponse { topics: vec![topic], ..Default::default() }.into()
            }
            Request::OffsetForLeaderEpoch(_) => {
                let end_offset = self.epoch_end.min(self.log.end);
                let end = EpochEndOffset { leader_epoch: 1, end_offset, ..Default::default() };
                let topic =
                    OffsetForLeaderTopicResult { topic: "a".into(), partitions: vec![end], ..Default::default() };
                OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() }.into()
            }
            request => self.coordinate(request),
        }
    }

    fn metadata(&self) -> Response {
        let broker = |(node_id, host): (i32, &str)| MetadataResponseBroker {
            node_id,
            host: host.into(),
            port: 1,
            ..Default::default()
        };
        let brokers = [(1, self.addresses[0]), (2, self.addresses[1])].map(broker).to_vec();
        let partition = |partition_index| MetadataResponsePartition {
            partition_index,
            leader_id: self.leader,
            leader_epoch: self.leader_epoch,
            ..Default::default()
        };
        let topic = |name: &&'static str| MetadataResponseTopic {
            name: Some((*name).into()),
            is_internal: name.starts_with('_'),
            topic_id: if self.has_ids { Uuid([name.as_bytes()[0] + self.recreations; 16]) } else { Uuid::ZERO },
            partitions: (0..self.partitions).map(partition).collect(),
            ..Default::default()
        };
        let topics = [&["a"][..], &self.topics].concat().iter().map(topic).collect();
        MetadataResponse { brokers, controller_id: 1, topics, ..Default::default() }.into()
    }

    /// `None` if there are no records yet and the fetch may still wait.
    fn fetch(&mut self, link: LinkId, request: &FetchRequest, is_due: bool) -> Option<Response> {
        let session_id = self.session_id;
        if request.session_epoch > 0 {
            return is_due.then(|| FetchResponse { session_id, ..Default::default() }.into());
        }
        let requested = &request.topics[0].partitions;
        if requested.iter().all(|requested| requested.fetch_offset == self.log.end) && !is_due {
            return None;
        }
        if self.preferred >= 0 {
            let host = &self.hosts[&link];
            self.seen.push(format!("at {host}"));
            if host == "b" {
                let preferred_read_replica = self.preferred;
                let partition =
                    PartitionData { preferred_read_replica, high_watermark: self.log.end, ..Default::default() };
                let topic =
                    FetchableTopicResponse { topic: "a".into(), partitions: vec![partition], ..Default::default() };
                return Some(FetchResponse { responses: vec![topic], ..Default::default() }.into());
            }
        }
        let offsets = requested.iter().map(|requested| requested.fetch_offset.to_string());
        self.seen.push(format!("from {}", offsets.collect::<Vec<_>>().join("+")));
        let mut partitions: Vec<_> = requested.iter().map(|requested| self.fetch_one(requested)).collect();
        // The first batch of a response is whole.
        let mut bytes_min = batch(at(0), &vec!["x"; self.batch_records.into()]).len();
        for (data, requested) in partitions.iter_mut().zip(requested).filter(|_| self.limits_bytes) {
            if let Some(Records::Bytes(records)) = &mut data.records
                && !records.is_empty()
            {
                let bytes_max = usize::try_from(requested.partition_max_bytes).expect("it is positive");
                records.truncate(bytes_max.max(std::mem::take(&mut bytes_min)));
            }
        }
        let topic = FetchableTopicResponse { topic: "a".into(), partitions, ..Default::default() };
        Some(FetchResponse { session_id, responses: vec![topic], ..Default::default() }.into())
    }

    fn fetch_one(&self, requested: &wire::fetch_request::FetchPartition) -> PartitionData {
        let end = self.log.end.min(requested.fetch_offset + self.at_once);
        let (first, count) = (
            requested.fetch_offset - requested.fetch_offset % i64::from(self.batch_records),
            self.batch_records.into(),
        );
        let records = (first..end).step_by(count).flat_map(|offset| batch(at(offset), &vec!["x"; count]));
        let records = records.map(|byte| if self.is_corrupt && byte == b'x' { b'y' } else { byte });
        let is_in_range = self.log.contains(&requested.fetch_offset) || requested.fetch_offset == self.log.end;
        PartitionData {
            partition_index: requested.partition,
            error_code: match requested.current_leader_epoch < self.leader_epoch {
                true => ErrorCode::FENCED_LEADER_EPOCH,
                false if is_in_range => ErrorCode::NONE,
                false => ErrorCode::OFFSET_OUT_OF_RANGE,
            },
            high_watermark: self.log.end,
            last_stable_offset: self.log.end,
            records: Some(Records::Bytes(records.collect())),
            ..Default::default()
        }
    }

    fn coordinate(&mut self, request: Request) -> Response {
        match request {
            Request::FindCoordinator(_) => {
                let host = self.addresses[usize::from(self.coordinator == 2)].into();
                FindCoordinatorResponse { node_id: self.coordinator, host, port: 1, ..Default::default() }.into()
            }
            Request::JoinGroup(request) => {
                let protocol = &request.protocols[0];
                let own = JoinGroupResponseMember {
                    member_id: "m".into(),
                    metadata: protocol.metadata.clone(),
                    ..Default::default()
                };
                let other = self.other_member.map(|topic| JoinGroupResponseMember {
                    member_id: "n".into(),
                    metadata: protocol::encode_subscription(&Member {
                        topics: [topic.into()].into(),
                        ..Member::default()
                    }),
                    ..Default::default()
                });
                self.heartbeat = ErrorCode::NONE;
                JoinGroupResponse {
                    generation_id: 1,
                    protocol_name: Some(protocol.name.clone()),
                    leader: "m".into(),
                    member_id: "m".into(),
                    members: [own].into_iter().chain(other).collect(),
                    ..Default::default()
                }
                .into()
            }
            Request::SyncGroup(request) => {
                let assignment = request.assignments[0].assignment.clone();
                SyncGroupResponse { assignment, ..Default::default() }.into()
            }
            Request::Heartbeat(_) => HeartbeatResponse { error_code: self.heartbeat, ..Default::default() }.into(),
            Request::ConsumerGroupHeartbeat(request) => {
                use wire::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
                assert!(!request.member_id.is_empty(), "version 1 requires a member id");
                let owns = request.topic_partitions.map_or("as before".to_owned(), |owned| owned.len().to_string());
                let pattern = request.subscribed_topic_regex.map(|pattern| format!(" for {pattern}"));
                self.seen.push(format!("{} owns {owns}{}", request.member_epoch, pattern.unwrap_or_default()));
                let own =
                    TopicPartitions { topic_id: Uuid([b'a'; 16]), partitions: vec![0], ..TopicPartitions::default() };
                let topic_partitions = if self.assigns { vec![own] } else { Vec::new() };
                ConsumerGroupHeartbeatResponse {
                    error_code: self.heartbeat,
                    error_message: Some("the coordinator's message".into()),
                    member_epoch: request.member_epoch.max(7).min(request.member_epoch.saturating_add(7)),
                    heartbeat_interval_ms: 1000,
                    assignment: Some(Assignment { topic_partitions, ..Default::default() }),
                    ..Default::default()
                }
                .into()
            }
            Request::LeaveGroup(_) => LeaveGroupResponse::default().into(),
            Request::OffsetCommit(request) => {
                let offset = request.topics[0].partitions[0].committed_offset;
                self.committed = if self.commits.is_ok() { offset } else { self.committed };
                self.seen.push(format!("of {offset}"));
                let one = OffsetCommitResponsePartition { error_code: self.commits, ..Default::default() };
                let topic = OffsetCommitResponseTopic { name: "a".into(), partitions: vec![one], ..Default::default() };
                OffsetCommitResponse { topics: vec![topic], ..Default::default() }.into()
            }
            Request::OffsetFetch(request) => {
                let one = OffsetFetchResponsePartition { committed_offset: self.committed, ..Default::default() };
                let topic = |requested: wire::offset_fetch_request::OffsetFetchRequestTopic| OffsetFetchResponseTopic {
                    name: requested.name,
                    partitions: vec![one.clone()],
                    ..Default::default()
                };
                let topics = request.topics.into_iter().flatten().map(topic).collect();
                OffsetFetchResponse { topics, ..Default::default() }.into()
            }
            other => panic!("no response is defined for {other:?}"),
        }
    }

    /// The offsets that one poll returns.
    fn poll(&mut self) -> Vec<i64> {
        let polled = self.engine.poll(self.now());
        polled.into_iter().flat_map(|consumed| consumed.records).map(|record| record.offset.0).collect()
    }

    fn events(&mut self) -> Vec<ConsumerEvent> {
        std::iter::from_fn(|| self.engine.poll_event()).collect()
    }

    fn notices(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.engine.poll_notice()).map(|notice| notice.to_string()).collect()
    }

    /// Advances time with polls that end at once. Returns the offsets of their records.
    fn consume(&mut self, ms: u64) -> Vec<i64> {
        let mut offsets = Vec::new();
        for _ in 0..ms / 100 {
            offsets.extend(self.poll());
            self.engine.end_poll(self.now());
            self.pass(100);
        }
        offsets
    }

    /// A consumer that subscribes to `a`, which has five records.
    fn subscribed(options: ConsumerOptions) -> Fake {
        let mut fake = Fake::new(options);
        fake.log = 0..5;
        fake.engine.subscribe(fake.now(), ["a".into()]);
        fake
    }

    /// The requests since the last call, without the routine ones.
    fn requests(&mut self) -> String {
        let seen = std::mem::take(&mut self.seen);
        let always = ["ApiVersions", "Metadata", "FindCoordinator", "Heartbeat"];
        seen.into_iter().filter(|name| !always.contains(&name.as_str())).collect::<Vec<_>>().join(" ")
    }

    /// The coordinator requests since the last call, without heartbeats.
    fn group_requests(&mut self) -> String {
        self.seen.retain(|name| name != "Fetch" && !name.starts_with("from"));
        self.requests()
    }
}

fn error_of(response: &mut Response) -> &mut ErrorCode {
    match response {
        Response::Fetch(it) => &mut it.responses[0].partitions[0].error_code,
        Response::ListOffsets(it) => &mut it.topics[0].partitions[0].error_code,
        Response::OffsetForLeaderEpoch(it) => &mut it.topics[0].partitions[0].error_code,
        Response::OffsetFetch(it) => &mut it.topics[0].partitions[0].error_code,
        Response::OffsetCommit(it) => &mut it.topics[0].partitions[0].error_code,
        Response::Metadata(it) => &mut it.error_code,
        Response::FindCoordinator(it) => &mut it.error_code,
        Response::JoinGroup(it) => &mut it.error_code,
        Response::SyncGroup(it) => &mut it.error_code,
        Response::Heartbeat(it) => &mut it.error_code,
        Response::ConsumerGroupHeartbeat(it) => &mut it.error_code,
        other => panic!("no error is defined for {other:?}"),
    }
}

fn partition_a0() -> TopicPartition {
    ("a".into(), PartitionIndex(0))
}

fn member(assignor: Assignor) -> ConsumerOptions {
    let group = GroupOptions { id: "g".into(), assignors: vec![assignor], ..GroupOptions::default() };
    ConsumerOptions { group: Some(group), reset: AutoOffsetReset::Earliest, ..ConsumerOptions::default() }
}

#[test]
fn records_are_prefetched_up_to_the_buffer_limit() {
    let one = batch(at(0), &["x"]).len();
    let partition_bytes_max = i32::try_from(one * 15).expect("small");
    let mut fake = Fake::new(ConsumerOptions { partition_bytes_max, poll_records_max: 4, ..Default::default() });
    fake.log = 0..1000;
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(50);
    // Two responses exceed the buffer limit; one does not.
    assert_eq!(fake.requests(), "Fetch from 0 Fetch from 10");
    assert_eq!(fake.poll(), [0, 1, 2, 3]);
    fake.pass(50);
    assert_eq!(fake.requests(), "");
    assert_eq!(fake.poll(), [4, 5, 6, 7]);
    fake.pass(50);
    assert_eq!(fake.requests(), "Fetch from 20");
    assert_eq!(fake.engine.position(&partition_a0()), Some(Offset(8)));
    assert_eq!(fake.engine.current_lag(&partition_a0()), Some(992));
}

#[test]
fn topics_without_ids_are_read_by_their_names() {
    let mut fake = Fake::new(ConsumerOptions::default());
    (fake.log, fake.has_ids, fake.fetch_max) = (0..20, false, 17);
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(50);
    assert_eq!(fake.poll().len(), 20);
    // The session keeps using names in requests without changed partitions.
    fake.pass(1200);
    fake.log = 0..21;
    fake.pass(600);
    assert_eq!(fake.poll(), [20]);
}

#[test]
fn with_many_partitions_only_half_drained_ones_with_more_records_are_fetched() {
    let one = batch(at(0), &["x"]).len();
    let partition_bytes_max = i32::try_from(one * 15).expect("small");
    let begin = |end| {
        let mut fake = Fake::new(ConsumerOptions { partition_bytes_max, poll_records_max: 4, ..Default::default() });
        (fake.log, fake.partitions) = (0..end, 16);
        let partitions = (0..16).map(|partition| (("a".into(), PartitionIndex(partition)), Some(Offset(0))));
        fake.engine.assign(fake.now(), partitions);
        fake.pass(50);
        assert_eq!(fake.requests(), format!("Fetch from {}", ["0"; 16].join("+")));
        fake
    };
    let polled_after = |end, polls: usize| {
        let mut fake = begin(end);
        (0..polls).for_each(|_| assert_ne!(fake.poll(), []));
        fake.pass(50);
        fake.requests()
    };
    // A fetch is sent once a quarter of the partitions need one.
    assert_eq!(polled_after(1000, 8), "");
    assert_eq!(polled_after(1000, 9), "Fetch from 10+10+10+10");
    // Without more records, a long poll must not hold up the partitions whose buffers are still full.
    assert_eq!(polled_after(10, 25), "");
    assert_eq!(polled_after(10, 28), "Fetch");
}

#[test]
fn paused_partitions_do_not_block_others() {
    let one = batch(at(0), &["x"]).len();
    let fetch_bytes_max = i32::try_from(one * 30).expect("small");
    let mut fake = Fake::new(ConsumerOptions { fetch_bytes_max, ..Default::default() });
    (fake.log, fake.partitions) = (0..1000, 4);
    let topic_partition = |partition| -> TopicPartition { ("a".into(), PartitionIndex(partition)) };
    fake.engine.assign(fake.now(), (0..4).map(|partition| (topic_partition(partition), Some(Offset(0)))));
    fake.pass(50);
    for partition in 0..3 {
        assert!(fake.engine.pause(fake.now(), &topic_partition(partition), true));
    }
    assert_eq!(fake.poll(), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    fake.pass(50);
    assert_eq!(fake.poll().first(), Some(&10));
}

#[test]
fn pausing_keeps_records_and_seeking_drops_them() {
    let mut fake = Fake::new(ConsumerOptions { poll_records_max: 2, ..Default::default() });
    fake.log = 0..5;
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(50);
    assert_eq!(fake.poll(), [0, 1]);
    assert!(fake.engine.pause(fake.now(), &partition_a0(), true));
    assert_eq!(fake.poll(), []);
    assert!(fake.engine.pause(fake.now(), &partition_a0(), false));
    assert_eq!(fake.poll(), [2, 3]);
    assert!(fake.engine.seek(fake.now(), &partition_a0(), Ok(Offset(1).into())));
    assert_eq!(fake.poll(), []);
    // The fetch in flight is for the old position.
    fake.pass(600);
    assert_eq!(fake.poll(), [1, 2]);
    assert!(fake.engine.seek(fake.now(), &partition_a0(), Err(AutoOffsetReset::Latest)));
    fake.pass(600);
    assert_eq!(fake.engine.position(&partition_a0()), Some(Offset(5)));
    assert!(!fake.engine.seek(fake.now(), &("b".into(), PartitionIndex(0)), Err(AutoOffsetReset::Latest)));
}

#[test]
fn reset_policies_determine_the_start_offset() {
    let begin = |reset| {
        let mut fake = Fake::new(ConsumerOptions { reset, ..Default::default() });
        fake.log = 3..5;
        fake.engine.assign(fake.now(), [(partition_a0(), None)]);
        fake.pass(50);
        (fake.engine.position(&partition_a0()).map(|at| at.0), fake.events(), fake.requests())
    };
    assert_eq!(begin(AutoOffsetReset::Earliest).0, Some(3));
    assert_eq!(begin(AutoOffsetReset::Latest).0, Some(5));
    assert_eq!(begin(AutoOffsetReset::None).1, [ConsumerEvent::NoOffset { partition: partition_a0() }]);
    // No record is from the last minute.
    let (position, _, requests) = begin(AutoOffsetReset::ByDuration(60_000));
    assert_eq!(position, Some(5));
    assert!(requests.starts_with("ListOffsets for 940000 ListOffsets for -1"), "{requests}");
}

#[test]
fn the_position_is_validated_after_a_leader_change() {
    let read_on = |reset, epoch_end| {
        let mut fake = Fake::new(ConsumerOptions { reset, ..Default::default() });
        fake.log = 0..5;
        fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
        fake.pass(50);
        assert_eq!(fake.poll(), [0, 1, 2, 3, 4]);
        (fake.leader_epoch, fake.log, fake.epoch_end) = (2, 0..epoch_end + 1, epoch_end);
        fake.seen.clear();
        fake.engine.cluster.refresh_soon(fake.now().at);
        fake.pass(500);
        let is_validated = fake.requests().contains("OffsetForLeaderEpoch");
        assert!(is_validated, "the request goes to the leader");
        (fake.poll(), fake.events())
    };
    assert_eq!(read_on(AutoOffsetReset::Latest, 6), (vec![5, 6], vec![]));
    // The records consumed from offset 3 on were never committed.
    assert_eq!(read_on(AutoOffsetReset::Latest, 3), (vec![3], vec![]));
    let (partition, position, diverged_at) = (partition_a0(), Offset(5), Some(Offset(3)));
    assert_eq!(
        read_on(AutoOffsetReset::None, 3),
        (vec![], vec![ConsumerEvent::Truncated { partition, position, diverged_at }])
    );
}

#[test]
fn moving_the_position_marks_no_record_as_processed() {
    let mut fake = Fake::new(ConsumerOptions { reset: AutoOffsetReset::Earliest, ..Default::default() });
    let poll = |fake: &mut Fake| {
        fake.pass(1000);
        (fake.poll(), fake.engine.processed()[&partition_a0()].0)
    };
    fake.log = 0..5;
    fake.engine.use_stored_offsets();
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    assert_eq!(poll(&mut fake), (vec![0, 1, 2, 3, 4], 0));
    fake.engine.store_offset(&partition_a0(), Offset(3));
    fake.engine.seek(fake.now(), &partition_a0(), Ok(Position::from(Offset(4))));
    assert_eq!(poll(&mut fake), (vec![4], 3));
    // The topic is created again.
    fake.log = 0..2;
    assert_eq!(poll(&mut fake), (vec![0, 1], 0));
}

#[test]
fn a_rebalance_waits_for_the_next_poll_and_for_the_release() {
    for (assignor, is_eager) in [(Assignor::Range, true), (Assignor::CooperativeSticky, false)] {
        let mut fake = Fake::new(member(assignor));
        fake.log = 0..5;
        fake.engine.subscribe(fake.now(), ["a".into()]);
        fake.pass(1000);
        assert_eq!(fake.group_requests(), "", "a consumer that does not poll does not join");
        assert_eq!(fake.poll(), []);
        fake.pass(1000);
        assert!(matches!(&fake.events()[..], [ConsumerEvent::Assigned { .. }, ConsumerEvent::Found { .. }]));
        assert_eq!(fake.poll(), [0, 1, 2, 3, 4]);
        fake.seen.clear();
        fake.heartbeat = ErrorCode::REBALANCE_IN_PROGRESS;
        fake.pass(10_000);
        assert_eq!(fake.group_requests(), "", "returned records may not be processed yet");
        assert_eq!(fake.poll(), []);
        fake.pass(1000);
        let requests = fake.group_requests();
        if is_eager {
            assert_eq!(requests, "OffsetCommit of 5");
            assert!(fake.events().contains(&ConsumerEvent::Revoked { partitions: vec![partition_a0()] }));
            fake.engine.release(fake.now());
            fake.pass(1000);
            assert!(fake.group_requests().starts_with("JoinGroup SyncGroup OffsetFetch"));
        } else {
            assert!(requests.starts_with("OffsetCommit of 5 JoinGroup SyncGroup"), "{requests}");
            assert!(!requests.contains("OffsetFetch"), "it keeps its assignment");
        }
    }
}

#[test]
fn a_retried_commit_does_not_overwrite_a_later_one() {
    let mut fake = Fake::new(member(Assignor::Range));
    fake.log = 0..5;
    fake.engine.subscribe(fake.now(), ["a".into()]);
    fake.poll();
    fake.pass(1000);
    assert_eq!(fake.poll(), [0, 1, 2, 3, 4]);
    fake.heartbeat = ErrorCode::REBALANCE_IN_PROGRESS;
    fake.pass(5000);
    fake.seen.clear();
    // The coordinator reloads during a rebalance, while the member commits its processed records.
    fake.commits = ErrorCode::COORDINATOR_LOAD_IN_PROGRESS;
    fake.poll();
    fake.pass(20);
    assert!(fake.group_requests().contains("OffsetCommit of 5"));
    fake.commits = ErrorCode::NONE;
    fake.engine.commit(fake.now(), BTreeMap::from([(partition_a0(), Offset(7))]));
    fake.pass(1000);
    assert_eq!(fake.committed, 7);
}

#[test]
fn a_member_that_exceeds_the_poll_interval_leaves_and_rejoins() {
    let mut fake = Fake::new(member(Assignor::Range));
    fake.log = 0..5;
    fake.engine.subscribe(fake.now(), ["a".into()]);
    fake.poll();
    fake.pass(1000);
    fake.events();
    // A poll that waits for records may take any time.
    fake.log = 0..0;
    fake.pass(400_000);
    assert_eq!(fake.poll(), [0, 1, 2, 3, 4]);
    fake.seen.clear();
    fake.pass(299_000);
    assert!(!fake.group_requests().contains("LeaveGroup"));
    fake.pass(2000);
    assert!(fake.group_requests().contains("LeaveGroup"));
    let overdue = ConsumerEvent::PollOverdue { interval_ms: 300_000 };
    let lost = ConsumerEvent::Lost { partitions: vec![partition_a0()] };
    assert_eq!(fake.events().into_iter().filter(|event| *event == overdue || *event == lost).count(), 2);
    fake.engine.commit(fake.now(), BTreeMap::from([(partition_a0(), Offset(5))]));
    let refused = fake.events();
    assert!(matches!(&refused[..], [ConsumerEvent::Committed { result: Err(CommitError::NoMember), .. }]));
    fake.poll();
    fake.pass(1000);
    assert!(fake.group_requests().contains("JoinGroup SyncGroup"));
}

#[test]
fn a_pattern_matches_topics_created_later() {
    let mut fake = Fake::new(member(Assignor::Range));
    fake.topics = vec!["ab", "_a"];
    assert!(fake.engine.subscribe_pattern(fake.now(), "(").is_err());
    fake.engine.subscribe_pattern(fake.now(), "a|_a").expect("it is a pattern");
    fake.poll();
    fake.pass(1000);
    let assigned = |fake: &mut Fake| -> Vec<Text> {
        let last = fake.events().into_iter().rev().find_map(|event| match event {
            ConsumerEvent::Assigned { all, .. } => Some(all),
            _ => None,
        });
        last.expect("it was assigned something").into_iter().map(|(topic, _)| topic).collect()
    };
    assert_eq!(assigned(&mut fake), ["a"]);
    fake.engine.subscribe_pattern(fake.now(), "a.*").expect("it is a pattern");
    fake.pass(1000);
    fake.engine.release(fake.now());
    fake.pass(1000);
    assert_eq!(assigned(&mut fake), ["a", "ab"]);
    fake.topics.push("ac");
    fake.pass(300_000);
    fake.engine.release(fake.now());
    fake.pass(1000);
    assert_eq!(assigned(&mut fake), ["a", "ab", "ac"]);
}

#[test]
fn manually_assigned_partitions_are_auto_committed() {
    let mut fake = Fake::new(member(Assignor::Range));
    fake.log = 0..5;
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(1000);
    assert_eq!(fake.poll(), [0, 1, 2, 3, 4]);
    fake.seen.clear();
    fake.pass(10_000);
    assert_eq!(fake.group_requests(), "", "returned records may not be processed yet");
    assert_eq!(fake.poll(), []);
    fake.pass(100);
    assert_eq!(fake.group_requests(), "OffsetCommit of 5");
    fake.log = 0..7;
    fake.pass(100);
    assert_eq!(fake.poll(), [5, 6]);
    fake.engine.mark_processed();
    fake.engine.close(fake.now());
    fake.pass(100);
    assert_eq!(fake.group_requests(), "OffsetCommit of 7");
    assert!(fake.engine.is_closed());
    fake.events();
    let metrics = fake.engine.metrics();
    assert_eq!((metrics.records, metrics.commits, metrics.rebalances, metrics.lag_max), (7, 2, 0, Some(0)));
    assert!(metrics.fetches >= 2 && metrics.bytes_fetched > 0 && metrics.bytes_buffered == 0, "{metrics:?}");
}

fn newer_member() -> ConsumerOptions {
    let mut options = member(Assignor::Range);
    options.group.as_mut().expect("it has one").protocol = GroupProtocol::Consumer;
    options
}

#[test]
fn the_consumer_protocol_reports_a_revocation_only_after_the_release() {
    let mut fake = Fake::new(newer_member());
    fake.log = 0..5;
    fake.engine.subscribe(fake.now(), ["a".into()]);
    assert_eq!(fake.poll(), []);
    fake.pass(500);
    let joined = "ConsumerGroupHeartbeat 0 owns 0 ConsumerGroupHeartbeat 7 owns 1 OffsetFetch";
    let requests = fake.group_requests();
    assert!(requests.starts_with(joined), "{requests}");
    assert_eq!(fake.poll(), [0, 1, 2, 3, 4]);
    fake.pass(1000);
    assert_eq!(fake.group_requests(), "ConsumerGroupHeartbeat 7 owns as before");
    fake.assigns = false;
    fake.pass(3000);
    assert!(
        !fake.events().contains(&ConsumerEvent::Revoked { partitions: vec![partition_a0()] }),
        "no poll is in progress"
    );
    fake.seen.clear();
    assert_eq!(fake.poll(), []);
    fake.pass(3000);
    assert!(fake.events().contains(&ConsumerEvent::Revoked { partitions: vec![partition_a0()] }));
    let requests = fake.group_requests();
    assert!(requests.starts_with("OffsetCommit of 5") && !requests.contains("owns 0"), "{requests}");
    fake.engine.release(fake.now());
    fake.pass(10);
    assert!(fake.group_requests().contains("ConsumerGroupHeartbeat 7 owns 0"));
    fake.engine.close(fake.now());
    fake.pass(10);
    assert!(fake.group_requests().ends_with("ConsumerGroupHeartbeat -1 owns as before"));
    assert!(fake.engine.is_closed());
}

#[test]
fn in_the_consumer_protocol_a_fenced_member_rejoins_and_a_rejected_one_does_not() {
    let mut fake = Fake::new(newer_member());
    fake.engine.subscribe_pattern(fake.now(), "a.*").expect("it is a pattern");
    fake.poll();
    fake.pass(500);
    let requests = fake.group_requests();
    assert!(requests.contains("ConsumerGroupHeartbeat 0 owns 0 for a.* "), "{requests}");
    fake.events();
    fake.heartbeat = ErrorCode::FENCED_MEMBER_EPOCH;
    fake.pass(990);
    fake.heartbeat = ErrorCode::NONE;
    fake.pass(500);
    assert!(fake.group_requests().contains("ConsumerGroupHeartbeat 0 owns 0 for a.* "));
    let events = fake.events();
    assert!(matches!(&events[..2], [ConsumerEvent::Lost { .. }, ConsumerEvent::Assigned { .. }]), "{events:?}");
    fake.heartbeat = ErrorCode::INVALID_REGULAR_EXPRESSION;
    fake.pass(2000);
    let (code, message) = (fake.heartbeat, Some("the coordinator's message".into()));
    assert_eq!(fake.events().pop(), Some(ConsumerEvent::Refused { code, message }));
    fake.seen.clear();
    fake.pass(5000);
    assert_eq!(fake.group_requests(), "");
}

#[test]
fn the_preferred_read_replica_is_used_until_it_fails() {
    let mut fake = Fake::new(ConsumerOptions { rack: "here".into(), ..ConsumerOptions::default() });
    fake.preferred = 2;
    fake.log = 0..3;
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(100);
    assert_eq!(fake.poll(), [0, 1, 2]);
    assert_eq!(fake.requests(), "Fetch at b Fetch at follower from 0 Fetch");
    // If the follower lacks the offset, the consumer checks with the leader.
    fake.preferred = -1;
    fake.log = 0..2;
    fake.pass(1000);
    let requests = fake.requests();
    assert!(requests.starts_with("from 3 Fetch from 3 ListOffsets"), "{requests}");
}

#[test]
fn an_epoch_ahead_of_the_metadata_is_trusted_for_a_minute() {
    let mut fake = Fake::new(ConsumerOptions { reset: AutoOffsetReset::Earliest, ..Default::default() });
    fake.log = 0..5;
    fake.engine.assign(fake.now(), [(partition_a0(), Some(Offset(0)))]);
    fake.pass(50);
    fake.engine.cluster.saw_epoch(&partition_a0(), LeaderEpoch(7));
    let leader =
        |fake: &Fake| fake.engine.cluster.topic("a").and_then(|topic| topic.partition(PartitionIndex(0))?.leader);
    fake.pass(50_000);
    assert_eq!(leader(&fake), None);
    fake.pass(15_000);
    assert_eq!(leader(&fake), Some(NodeId(1)));
}
