//! Tests the producer engine against a scripted broker: the order of requests and the handling of responses.

use super::*;
use crate::error_codes;
use crate::{GroupMetadata, LinkId, Options};
use bytes::{Bytes, BytesMut};
use std::fmt::Write;
use std::task::Poll;
use types::codec::Reader;
use types::{Offset, Timestamp, TopicId};
use wire::add_partitions_to_txn_response::{AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult};
use wire::api_versions_response::{ApiVersion, FinalizedFeatureKey};
use wire::find_coordinator_response::Coordinator;
use wire::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use wire::txn_offset_commit_response::{TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic};
use wire::*;

const TOPIC: Text = Text::from_static("a");
const ID: TopicId = types::Uuid([7; 16]);

/// The scripted outcome of the next request of an API.
#[derive(Clone, Copy, Debug)]
enum Fate {
    Code(ErrorCode),
    /// It takes effect, but the connection closes before the response.
    Lost,
    /// It gets no response.
    Ignored,
}

/// One broker with the topic `a` of two partitions.
struct Fake {
    engine: Producer<Vec<u64>>,
    now: u64,
    /// The level of `transaction.version`.
    level: i16,
    epoch: i16,
    fates: VecDeque<(String, Fate)>,
    /// A broker before Kafka 2.5, which cannot bump a producer's epoch.
    is_old: bool,
    /// The id of the only broker in Metadata responses.
    listed_broker: i32,
    /// The most records that a batch may have.
    batch_records_max: i32,
    /// The numbers of the records stored in each partition.
    logs: [Vec<u64>; 2],
    numbers: u64,
    seen: String,
}

impl Fake {
    fn new(level: i16, options: ProducerOptions) -> Fake {
        let cluster = Options { bootstrap: vec![("b".to_owned(), 1)], ..Options::default() };
        Fake {
            engine: Producer::new(ProducerOptions { cluster, linger_ms: 0, ..options }),
            now: 0,
            level,
            epoch: -1,
            fates: VecDeque::new(),
            is_old: false,
            listed_broker: 1,
            batch_records_max: i32::MAX,
            logs: [Vec::new(), Vec::new()],
            numbers: 0,
            seen: String::new(),
        }
    }

    fn transactional(level: i16) -> Fake {
        Fake::new(level, ProducerOptions { transactional_id: Some("t".into()), ..ProducerOptions::default() })
    }

    fn now(&self) -> Now {
        Now { at: Instant(self.now * 1000), wall: Timestamp(1_000_000) }
    }

    fn print(&mut self, words: std::fmt::Arguments<'_>) {
        writeln!(self.seen, "{words}").expect("writing to a string does not fail");
    }

    /// Advances time, serving the engine's requests.
    fn pass(&mut self, ms: u64) {
        let end = self.now + ms;
        while self.now < end {
            self.serve();
            self.now = (self.now + 10).min(end);
            self.engine.handle(self.now(), Event::Wake);
        }
        self.serve();
        while let Some(delivery) = self.engine.poll_delivery() {
            for (index, number) in (0..delivery.count).zip(&delivery.ticket) {
                match delivery.result(index) {
                    Ok(location) => {
                        self.print(format_args!("  [{number}] is at {}@{:?}", location.partition, location.offset))
                    }
                    Err(error) => self.print(format_args!("  [{number}] failed: {}", short(&error))),
                }
            }
        }
        while let Some((number, result)) = self.engine.poll_offsets() {
            self.print(format_args!("  offsets {number}: {}", summary(&result)));
        }
    }

    fn serve(&mut self) {
        while let Some(transmit) = self.engine.poll_transmit() {
            match transmit {
                Transmit::Connect { link, .. } => self.engine.handle(self.now(), Event::Connected(link)),
                Transmit::Identify { .. } => panic!("no broker in this test requires authentication"),
                Transmit::Close { .. } => {}
                Transmit::Send { link, bytes } => self.request(link, bytes),
            }
        }
    }

    fn request(&mut self, link: LinkId, bytes: Bytes) {
        let mut reader = Reader::new(bytes.slice(4..));
        let (key, header) = RequestHeader::read(&mut reader).expect("it is a request");
        let (id, version) = (header.correlation_id, header.request_api_version);
        let request = Request::decode(key, &mut reader, version).expect("it is one of its version");
        let name = key.to_string();
        let at = self.fates.iter().position(|(kind, _)| *kind == name);
        let fate = at.and_then(|at| self.fates.remove(at)).map(|(_, fate)| fate);
        let code = if let Some(Fate::Code(code)) = fate { code } else { ErrorCode::NONE };
        let is_unanswered = crate::protocol::expects_no_response(&request);
        let response = self.respond(request, version, code);
        match fate {
            None if is_unanswered => {}
            Some(Fate::Lost) => self.engine.handle(self.now(), Event::Closed(link)),
            Some(Fate::Ignored) => {}
            None | Some(Fate::Code(_)) => {
                let mut bytes = BytesMut::from(&wire::encode_response(id, version, &response).buffer[..]);
                self.engine.handle(self.now(), Event::Received(link, &mut bytes));
            }
        }
    }

    fn respond(&mut self, request: Request, version: i16, error_code: ErrorCode) -> Response {
        let error_suffix = if error_code.is_ok() { String::new() } else { format!(" -> {error_code:?}") };
        match request {
            Request::ApiVersions(_) => self.versions(),
            Request::Metadata(_) => metadata(self.listed_broker),
            Request::FindCoordinator(body) => {
                let key = body.coordinator_keys.first().cloned().unwrap_or(body.key);
                self.print(format_args!("find {key} of kind {}{error_suffix}", body.key_type));
                let found = Coordinator { key, node_id: 1, error_code, ..Default::default() };
                FindCoordinatorResponse { coordinators: vec![found], ..Default::default() }.into()
            }
            Request::InitProducerId(body) => {
                self.epoch += i16::from(error_code.is_ok());
                let of = body.transactional_id.unwrap_or("nobody".into());
                self.print(format_args!(
                    "identify {of} {}/{} v{version}{error_suffix}",
                    body.producer_id, body.producer_epoch
                ));
                InitProducerIdResponse { error_code, producer_id: 9, producer_epoch: self.epoch, ..Default::default() }
                    .into()
            }
            Request::AddPartitionsToTxn(body) => {
                let topics = body.v3_and_below_topics;
                let names: Vec<_> = topics.iter().flat_map(|topic| &topic.partitions).collect();
                self.print(format_args!(
                    "add {names:?} in {} v{version}{error_suffix}",
                    body.v3_and_below_producer_epoch
                ));
                let one = |index: &i32| AddPartitionsToTxnPartitionResult {
                    partition_index: *index,
                    partition_error_code: error_code.0,
                    ..Default::default()
                };
                let topic =
                    |topic: &add_partitions_to_txn_request::AddPartitionsToTxnTopic| AddPartitionsToTxnTopicResult {
                        name: topic.name.clone(),
                        results_by_partition: topic.partitions.iter().map(one).collect(),
                        ..Default::default()
                    };
                AddPartitionsToTxnResponse {
                    results_by_topic_v3_and_below: topics.iter().map(topic).collect(),
                    ..Default::default()
                }
                .into()
            }
            Request::AddOffsetsToTxn(body) => {
                self.print(format_args!(
                    "add group {} in {} v{version}{error_suffix}",
                    body.group_id, body.producer_epoch
                ));
                AddOffsetsToTxnResponse { error_code, ..Default::default() }.into()
            }
            Request::TxnOffsetCommit(body) => {
                let (group, member, generation) = (&body.group_id, &body.member_id, body.generation_id);
                self.print(format_args!(
                    "commit offsets of {group}, {member} of {generation} v{version}{error_suffix}"
                ));
                let one = |one: &txn_offset_commit_request::TxnOffsetCommitRequestPartition| {
                    TxnOffsetCommitResponsePartition {
                        partition_index: one.partition_index,
                        error_code,
                        ..Default::default()
                    }
                };
                let topic = |topic: &txn_offset_commit_request::TxnOffsetCommitRequestTopic| {
                    let partitions = topic.partitions.iter().map(one).collect();
                    TxnOffsetCommitResponseTopic { name: topic.name.clone(), partitions, ..Default::default() }
                };
                TxnOffsetCommitResponse { topics: body.topics.iter().map(topic).collect(), ..Default::default() }.into()
            }
            Request::EndTxn(body) => {
                let ending = if body.committed { "commit" } else { "abort" };
                self.print(format_args!(
                    "{ending} {}/{} v{version}{error_suffix}",
                    body.producer_id, body.producer_epoch
                ));
                if version >= 5 && error_code.is_ok() {
                    // A retry gets the same new epoch.
                    self.epoch = body.producer_epoch + 1;
                }
                EndTxnResponse { error_code, producer_id: 9, producer_epoch: self.epoch, ..Default::default() }.into()
            }
            Request::Produce(body) => self.produce(&body, version, error_code),
            other => panic!("unexpected request: {other:?}"),
        }
    }

    fn produce(&mut self, body: &ProduceRequest, version: i16, error_code: ErrorCode) -> Response {
        let of = body.transactional_id.clone().unwrap_or("nobody".into());
        let mut responses = Vec::new();
        for topic in &body.topic_data {
            for partition in &topic.partition_data {
                let Some(Records::Bytes(batch)) = &partition.records else { panic!("there are records") };
                let header = record::Header::parse(batch).expect("it is a batch");
                assert!(record::crc_matches(batch), "a batch is whole");
                assert_eq!(header.attributes.is_transactional(), body.transactional_id.is_some());
                let mut numbers = Vec::new();
                let mut records = record::records(batch, 1 << 20).expect("it has records");
                while let Some(record) = records.next_record().expect("they are whole") {
                    let text = std::str::from_utf8(record.value.expect("a value")).expect("a text");
                    numbers.push(text.trim_end_matches('.').parse::<u64>().expect("a number"));
                }
                let is_large = header.record_count > self.batch_records_max;
                let error_code = if is_large { ErrorCode::MESSAGE_TOO_LARGE } else { error_code };
                let error_suffix = if error_code.is_ok() { String::new() } else { format!(" -> {error_code:?}") };
                let (epoch, sequence) = (header.producer_epoch.0, header.base_sequence.0);
                let index = partition.index;
                self.print(format_args!(
                    "produce {of} {numbers:?} to {index} as {epoch}#{sequence} v{version}{error_suffix}"
                ));
                let log = &mut self.logs[usize::try_from(index).expect("a partition")];
                let base_offset = i64::try_from(log.len()).expect("few");
                if error_code.is_ok() {
                    log.extend(numbers);
                }
                let one = PartitionProduceResponse { index, error_code, base_offset, ..Default::default() };
                let (name, topic_id) = (topic.name.clone(), topic.topic_id);
                let partition_responses = vec![one];
                responses.push(TopicProduceResponse { name, topic_id, partition_responses, ..Default::default() });
            }
        }
        ProduceResponse { responses, ..Default::default() }.into()
    }

    fn versions(&self) -> Response {
        use ApiKey::*;
        let keys = [
            ApiVersions,
            Metadata,
            Produce,
            FindCoordinator,
            InitProducerId,
            AddPartitionsToTxn,
            AddOffsetsToTxn,
            EndTxn,
            TxnOffsetCommit,
        ];
        let range = |key: &ApiKey| {
            let (low, mut high) = key.versions().into_inner();
            if self.is_old && *key == InitProducerId {
                high = 2;
            }
            ApiVersion { api_key: key.number(), min_version: low, max_version: high, ..Default::default() }
        };
        let level = FinalizedFeatureKey {
            name: "transaction.version".into(),
            max_version_level: self.level,
            min_version_level: self.level,
            ..Default::default()
        };
        ApiVersionsResponse {
            api_keys: keys.iter().map(range).collect(),
            finalized_features_epoch: 1,
            finalized_features: vec![level],
            ..Default::default()
        }
        .into()
    }

    fn send(&mut self, partition: i32) {
        let number = self.numbers;
        let record = ProducerRecord::new(TOPIC, format!("{number}...")).partition(partition);
        match self.engine.send(self.now(), &record) {
            Ok(taken) => taken.ticket.push(number),
            Err(EnqueueError::Refused(error)) => {
                return self.print(format_args!("  it is not taken: {}", short(&error)));
            }
            Err(error) => panic!("the record was not enqueued: {error:?}"),
        }
        self.numbers += 1;
    }

    fn offsets(&mut self) {
        let group = GroupMetadata { generation: 3, member_id: "m".into(), ..GroupMetadata::without_member("g".into()) };
        let offsets = BTreeMap::from([((TOPIC, PartitionIndex(0)), Offset(5).into())]);
        if let Err(error) = self.engine.send_offsets(self.now(), offsets, group) {
            self.print(format_args!("  offsets: {}", summary::<()>(&Err(error))));
        }
    }

    /// Runs one command of a script.
    fn act(&mut self, command: &str) {
        let words: Vec<&str> = command.split_whitespace().collect();
        let number = |at: usize| words.get(at).and_then(|word| word.parse().ok()).expect("a number");
        match words[0] {
            "init" => self.until_done("init", |engine, now| engine.init_transactions(now)),
            "commit" => self.until_done("commit", |engine, now| engine.end_transaction(now, Ending::Commit)),
            "abort" => self.until_done("abort", |engine, now| engine.end_transaction(now, Ending::Abort)),
            // Starts a commit without waiting for it.
            "leave" => assert!(self.engine.end_transaction(self.now(), Ending::Commit).is_pending()),
            "begin" => match self.engine.begin_transaction() {
                Ok(()) => {}
                error => self.print(format_args!("  begin: {}", summary(&error))),
            },
            "send" => self.send(number(1)),
            "offsets" => self.offsets(),
            "pass" => self.pass(number(1).unsigned_abs().into()),
            "level" => self.level = i16::try_from(number(1)).expect("small"),
            "most" => self.batch_records_max = number(1),
            "lose" => self.fates.push_back((words[1].to_owned(), Fate::Lost)),
            "ignore" => self.fates.push_back((words[1].to_owned(), Fate::Ignored)),
            "fail" => {
                let code = ErrorCode(i16::try_from(number(2)).expect("a code"));
                self.fates.push_back((words[1].to_owned(), Fate::Code(code)));
            }
            other => panic!("no such command: {other}"),
        }
    }

    fn until_done(
        &mut self,
        name: &str,
        poll: impl Fn(&mut Producer<Vec<u64>>, Now) -> Poll<Result<(), TransactionError>>,
    ) {
        for _ in 0..100 {
            let now = self.now();
            if let Poll::Ready(done) = poll(&mut self.engine, now) {
                return self.print(format_args!("  {name}: {}", summary(&done)));
            }
            self.pass(100);
        }
        panic!("{name} does not finish:\n{}", self.seen);
    }

    fn play(&mut self, script: &str) {
        // Load the topic's metadata first.
        let _ = self.engine.partitions(self.now(), &TOPIC);
        self.pass(100);
        script.split(';').for_each(|command| self.act(command.trim()));
    }
}

fn summary<T>(result: &Result<T, TransactionError>) -> String {
    match result {
        Ok(_) => "ok".to_owned(),
        Err(error) => format!("{:?} {:?}", error.group, error.code),
    }
}

fn short(error: &SendError) -> String {
    match error {
        SendError::Refused { code, .. } => format!("{code:?}"),
        SendError::Transaction(error) => summary::<()>(&Err(error.clone())),
        other => format!("{other:?}"),
    }
}

fn metadata(node_id: i32) -> Response {
    let partition = |index| MetadataResponsePartition {
        partition_index: index,
        leader_id: 1,
        leader_epoch: 4,
        ..Default::default()
    };
    let topic = MetadataResponseTopic {
        name: Some(TOPIC),
        topic_id: ID,
        partitions: vec![partition(0), partition(1)],
        ..Default::default()
    };
    let broker = MetadataResponseBroker { node_id, host: "b".into(), port: 1, ..Default::default() };
    MetadataResponse { brokers: vec![broker], topics: vec![topic], controller_id: 1, ..Default::default() }.into()
}

#[track_caller]
fn check(level: i16, script: &str, expected: &str) {
    check_with(Fake::transactional(level), script, expected);
}

#[track_caller]
fn check_with(mut fake: Fake, script: &str, expected: &str) {
    fake.play(script);
    let lines = |text: &str| text.lines().map(|line| line.trim().to_owned()).collect::<Vec<_>>().join("\n");
    assert_eq!(lines(&fake.seen), lines(expected.trim()), "\n{}", fake.seen);
}

#[test]
fn version_1_adds_partitions_and_groups_explicitly() {
    check(
        1,
        "init; begin; send 0; send 1; offsets; commit; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0, 1] in 0 v3
        add group g in 0 v4
        produce t [0] to 0 as 0#0 v11
        produce t [1] to 1 as 0#0 v11
        find g of kind 0
        commit offsets of g, m of 3 v4
        commit 9/0 v4
          [0] is at 0@Some(Offset(0))
          [1] is at 1@Some(Offset(0))
          offsets 0: ok
          commit: ok
        add [0] in 0 v3
        produce t [2] to 0 as 0#1 v11
        commit 9/0 v4
          [2] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn version_2_adds_partitions_and_groups_implicitly() {
    check(
        2,
        "init; begin; send 0; send 1; offsets; commit; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        find g of kind 0
        commit offsets of g, m of 3 v5
        produce t [0] to 0 as 0#0 v13
        produce t [1] to 1 as 0#0 v13
        commit 9/0 v5
          [0] is at 0@Some(Offset(0))
          [1] is at 1@Some(Offset(0))
          offsets 0: ok
          commit: ok
        produce t [2] to 0 as 1#0 v13
        commit 9/1 v5
          [2] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn an_empty_transaction_ends_without_a_request() {
    check(
        2,
        "init; begin; commit; begin; abort; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
          commit: ok
          abort: ok
          commit: Misuse INVALID_TXN_STATE
        ",
    );
}

#[test]
fn a_commit_continues_without_being_awaited() {
    check(
        1,
        "init; begin; send 0; leave; pass 500; begin; send 0; leave; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11
        commit 9/0 v4
          [0] is at 0@Some(Offset(0))
        add [0] in 0 v3
        produce t [1] to 0 as 0#1 v11
        commit 9/0 v4
          [1] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn retriable_errors_are_retried() {
    check(
        1,
        "init; begin; fail AddPartitionsToTxn 51; fail EndTxn 16; lose EndTxn; fail EndTxn 14; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3 -> CONCURRENT_TRANSACTIONS
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11
        commit 9/0 v4 -> NOT_COORDINATOR
          [0] is at 0@Some(Offset(0))
        find t of kind 1
        commit 9/0 v4
        find t of kind 1
        commit 9/0 v4 -> COORDINATOR_LOAD_IN_PROGRESS
        commit 9/0 v4
          commit: ok
        ",
    );
}

#[test]
fn end_txn_is_retried_with_the_same_epoch_after_a_lost_response() {
    check(
        2,
        "init; begin; send 0; lose EndTxn; commit; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        produce t [0] to 0 as 0#0 v13
        commit 9/0 v5
        find t of kind 1
        commit 9/0 v5
          [0] is at 0@Some(Offset(0))
          commit: ok
        produce t [1] to 0 as 1#0 v13
        commit 9/1 v5
          [1] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn a_rejected_record_requires_an_abort_in_version_1() {
    check(
        1,
        "init; begin; send 0; pass 50; fail Produce 87; send 0; send 1; commit; send 0; abort; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11
          [0] is at 0@Some(Offset(0))
        add [1] in 0 v3
        produce t [1] to 0 as 0#1 v11 -> INVALID_RECORD
        produce t [2] to 1 as 0#0 v11
          [1] failed: INVALID_RECORD
          [2] is at 1@Some(Offset(0))
          commit: Abortable INVALID_RECORD
          it is not taken: Abortable INVALID_RECORD
        abort 9/0 v4
        identify t 9/0 v5
          abort: ok
        add [0] in 1 v3
        produce t [3] to 0 as 1#0 v11
        commit 9/1 v4
          [3] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn a_rejected_record_requires_an_abort_in_version_2() {
    check(
        2,
        "init; begin; send 0; pass 50; fail Produce 120; send 0; commit; abort; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        produce t [0] to 0 as 0#0 v13
          [0] is at 0@Some(Offset(0))
        produce t [1] to 0 as 0#1 v13 -> TRANSACTION_ABORTABLE
          [1] failed: TRANSACTION_ABORTABLE
          commit: Abortable TRANSACTION_ABORTABLE
        abort 9/0 v5
          abort: ok
        produce t [2] to 0 as 1#0 v13
        commit 9/1 v5
          [2] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn an_abort_drops_unsent_records() {
    check(
        1,
        "init; begin; lose AddPartitionsToTxn; send 0; pass 20; abort; pass 20",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3
        find t of kind 1
        abort 9/0 v4
          [0] failed: Abortable TRANSACTION_ABORTABLE
          abort: ok
        ",
    );
}

#[test]
fn aborting_an_unconfirmed_transaction_bumps_the_epoch() {
    check(
        1,
        "init; begin; lose AddPartitionsToTxn; send 0; pass 20; fail EndTxn 48; abort; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3
        find t of kind 1
        abort 9/0 v4 -> INVALID_TXN_STATE
        identify t 9/0 v5
          [0] failed: Abortable TRANSACTION_ABORTABLE
          abort: ok
        add [0] in 1 v3
        produce t [1] to 0 as 1#0 v11
        commit 9/1 v4
          [1] is at 0@Some(Offset(0))
          commit: ok
        ",
    );
}

#[test]
fn before_kafka_2_5_a_rejected_batchs_sequence_is_reused() {
    let fake = Fake { is_old: true, ..Fake::transactional(1) };
    check_with(
        fake,
        "init; begin; send 0; pass 50; fail Produce 87; send 0; commit; abort; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v2
          init: ok
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11
          [0] is at 0@Some(Offset(0))
        produce t [1] to 0 as 0#1 v11 -> INVALID_RECORD
          [1] failed: INVALID_RECORD
          commit: Abortable INVALID_RECORD
        abort 9/0 v4
          abort: ok
        add [0] in 0 v3
        produce t [2] to 0 as 0#1 v11
        commit 9/0 v4
          [2] is at 0@Some(Offset(1))
          commit: ok
        ",
    );
}

#[test]
fn before_kafka_2_5_an_unknown_outcome_is_fatal() {
    let fake = Fake { is_old: true, ..Fake::transactional(1) };
    check_with(
        fake,
        "init; begin; ignore Produce; ignore Produce; ignore Produce; ignore Produce; ignore Produce; send 0; pass 125000; commit; abort; begin",
        "
        find t of kind 1
        identify t -1/-1 v2
          init: ok
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11
        produce t [0] to 0 as 0#0 v11
        produce t [0] to 0 as 0#0 v11
        produce t [0] to 0 as 0#0 v11
          [0] failed: TimedOut { was_sent: true }
          commit: Abortable REQUEST_TIMED_OUT
        abort 9/0 v4
          abort: Fatal UNSUPPORTED_VERSION
          begin: Fatal UNSUPPORTED_VERSION
        ",
    );
}

#[test]
fn a_fenced_producer_fails_every_call() {
    check(
        2,
        "init; begin; send 0; fail EndTxn 90; commit; abort; begin; send 0",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        produce t [0] to 0 as 0#0 v13
        commit 9/0 v5 -> PRODUCER_FENCED
          [0] is at 0@Some(Offset(0))
          commit: ApplicationRecoverable PRODUCER_FENCED
          abort: ApplicationRecoverable PRODUCER_FENCED
          begin: ApplicationRecoverable PRODUCER_FENCED
          it is not taken: ApplicationRecoverable PRODUCER_FENCED
        ",
    );
}

#[test]
fn an_invalid_epoch_in_add_partitions_fences_the_producer() {
    check(
        1,
        "init; begin; fail AddPartitionsToTxn 47; send 0; commit; abort",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3 -> INVALID_PRODUCER_EPOCH
          [0] failed: ApplicationRecoverable PRODUCER_FENCED
          commit: ApplicationRecoverable PRODUCER_FENCED
          abort: ApplicationRecoverable PRODUCER_FENCED
        ",
    );
}

/// The producer's epoch may just be stale at the leader; only the coordinator can tell whether it is fenced.
#[test]
fn an_invalid_epoch_from_a_leader_is_abortable() {
    check(
        1,
        "init; begin; fail Produce 47; send 0; commit; abort; begin; fail Produce 47; fail EndTxn 90; send 0; commit; abort",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11 -> INVALID_PRODUCER_EPOCH
          [0] failed: INVALID_PRODUCER_EPOCH
          commit: Abortable INVALID_PRODUCER_EPOCH
        abort 9/0 v4
        identify t 9/0 v5
          abort: ok
        add [0] in 1 v3
        produce t [1] to 0 as 1#0 v11 -> INVALID_PRODUCER_EPOCH
          [1] failed: INVALID_PRODUCER_EPOCH
          commit: Abortable INVALID_PRODUCER_EPOCH
        abort 9/1 v4 -> PRODUCER_FENCED
          abort: ApplicationRecoverable PRODUCER_FENCED
        ",
    );
}

#[test]
fn an_unauthorized_transactional_id_is_fatal() {
    check(
        1,
        "fail InitProducerId 53; init; begin",
        "
        find t of kind 1
        identify t -1/-1 v5 -> TRANSACTIONAL_ID_AUTHORIZATION_FAILED
          init: Fatal TRANSACTIONAL_ID_AUTHORIZATION_FAILED
          begin: Fatal TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        ",
    );
}

#[test]
fn an_in_flight_batch_fails_at_its_delivery_timeout() {
    let options = ProducerOptions { delivery_timeout_ms: 1000, ..ProducerOptions::default() };
    check_with(
        Fake::new(0, options),
        "send 0; pass 10; ignore Produce; send 0; pass 950; pass 100; pass 30000; send 0; pass 100",
        "
        identify nobody -1/-1 v5
        produce nobody [0] to 0 as 0#0 v13
          [0] is at 0@Some(Offset(0))
        produce nobody [1] to 0 as 0#1 v13
          [1] failed: TimedOut { was_sent: true }
        produce nobody [2] to 0 as 1#0 v13
          [2] is at 0@Some(Offset(2))
        ",
    );
}

#[test]
fn offsets_of_an_unknown_member_require_an_abort() {
    check(
        2,
        "init; begin; fail TxnOffsetCommit 16; offsets; pass 500; fail TxnOffsetCommit 25; offsets; pass 50; commit; abort",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        find g of kind 0
        commit offsets of g, m of 3 v5 -> NOT_COORDINATOR
        find g of kind 0
        commit offsets of g, m of 3 v5
          offsets 0: ok
        commit offsets of g, m of 3 v5 -> UNKNOWN_MEMBER_ID
          offsets 1: Abortable UNKNOWN_MEMBER_ID
          commit: Abortable UNKNOWN_MEMBER_ID
        abort 9/0 v5
          abort: ok
        ",
    );
}

#[test]
fn a_new_transaction_version_applies_from_the_next_transaction() {
    check(
        1,
        "init; begin; send 0; commit; level 2; lose Produce; begin; send 0; commit; begin; send 0; commit; begin; send 0; commit",
        "
        find t of kind 1
        identify t -1/-1 v5
          init: ok
        add [0] in 0 v3
        produce t [0] to 0 as 0#0 v11
        commit 9/0 v4
          [0] is at 0@Some(Offset(0))
          commit: ok
        add [0] in 0 v3
        produce t [1] to 0 as 0#1 v11
        produce t [1] to 0 as 0#1 v11
        commit 9/0 v4
          [1] is at 0@Some(Offset(2))
          commit: ok
        identify t 9/0 v5
        produce t [2] to 0 as 1#0 v13
        commit 9/1 v5
          [2] is at 0@Some(Offset(3))
          commit: ok
        produce t [3] to 0 as 2#0 v13
        commit 9/2 v5
          [3] is at 0@Some(Offset(4))
          commit: ok
        ",
    );
}

#[test]
fn calls_in_the_wrong_state_change_nothing() {
    check(
        2,
        "begin; send 0; commit; init; send 0; begin; begin; init; send 0; commit",
        "
          begin: Misuse INVALID_TXN_STATE
          it is not taken: Misuse INVALID_TXN_STATE
          commit: Misuse INVALID_TXN_STATE
        find t of kind 1
        identify t -1/-1 v5
          init: ok
          it is not taken: Misuse INVALID_TXN_STATE
          begin: Misuse INVALID_TXN_STATE
          init: ok
        produce t [0] to 0 as 0#0 v13
        commit 9/0 v5
          [0] is at 0@Some(Offset(0))
          commit: ok
        ",
    );
}

#[track_caller]
fn check_idempotent(script: &str, expected: &str) {
    check_with(Fake::new(2, ProducerOptions::default()), script, expected);
}

#[test]
fn an_oversized_batch_is_split_and_keeps_its_sequences() {
    check_idempotent(
        "most 2; send 0; send 0; send 0; send 0; send 0; pass 50; send 0; pass 500",
        "
        identify nobody -1/-1 v5
        produce nobody [0, 1, 2, 3, 4] to 0 as 0#0 v13 -> MESSAGE_TOO_LARGE
        produce nobody [0, 1] to 0 as 0#0 v13
        produce nobody [2, 3, 4] to 0 as 0#2 v13 -> MESSAGE_TOO_LARGE
        produce nobody [2] to 0 as 0#2 v13
        produce nobody [3, 4] to 0 as 0#3 v13
          [0] is at 0@Some(Offset(0))
          [1] is at 0@Some(Offset(1))
          [2] is at 0@Some(Offset(2))
          [3] is at 0@Some(Offset(3))
          [4] is at 0@Some(Offset(4))
        produce nobody [5] to 0 as 0#5 v13
          [5] is at 0@Some(Offset(5))
        ",
    );
}

#[test]
fn one_record_that_is_too_large_is_refused() {
    check_idempotent(
        "send 0; pass 50; most 0; send 0; send 0; pass 200; most 9; send 0; pass 200",
        "
        identify nobody -1/-1 v5
        produce nobody [0] to 0 as 0#0 v13
          [0] is at 0@Some(Offset(0))
        produce nobody [1, 2] to 0 as 0#1 v13 -> MESSAGE_TOO_LARGE
        produce nobody [1] to 0 as 0#1 v13 -> MESSAGE_TOO_LARGE
        produce nobody [2] to 0 as 0#2 v13 -> MESSAGE_TOO_LARGE
          [1] failed: MESSAGE_TOO_LARGE
          [2] failed: MESSAGE_TOO_LARGE
        produce nobody [3] to 0 as 1#0 v13
          [3] is at 0@Some(Offset(1))
        ",
    );
}

#[test]
fn a_sequence_gap_starts_a_new_epoch() {
    check_idempotent(
        "send 0; pass 50; fail Produce 45; send 0; pass 500; fail Produce 59; send 0; pass 500",
        "
        identify nobody -1/-1 v5
        produce nobody [0] to 0 as 0#0 v13
          [0] is at 0@Some(Offset(0))
        produce nobody [1] to 0 as 0#1 v13 -> OUT_OF_ORDER_SEQUENCE_NUMBER
        produce nobody [1] to 0 as 1#0 v13
          [1] is at 0@Some(Offset(1))
        produce nobody [2] to 0 as 1#1 v13 -> UNKNOWN_PRODUCER_ID
        produce nobody [2] to 0 as 2#0 v13
          [2] is at 0@Some(Offset(2))
        ",
    );
}

/// The gap may be stored records that were deleted since, so the next batch is first retried with its old sequence.
#[test]
fn the_batch_after_a_gap_is_not_duplicated() {
    check_idempotent(
        "send 0; pass 50; ignore Produce; ignore Produce; fail Produce 45; lose Produce; send 0; pass 8; send 0; pass 40000; send 0; pass 50",
        "
        identify nobody -1/-1 v5
        produce nobody [0] to 0 as 0#0 v13
          [0] is at 0@Some(Offset(0))
        produce nobody [1] to 0 as 0#1 v13
        produce nobody [2] to 0 as 0#2 v13
        produce nobody [1] to 0 as 0#1 v13 -> OUT_OF_ORDER_SEQUENCE_NUMBER
        produce nobody [2] to 0 as 0#2 v13
        produce nobody [2] to 0 as 0#2 v13
        produce nobody [1] to 0 as 1#0 v13
          [2] is at 0@Some(Offset(4))
          [1] is at 0@Some(Offset(5))
        produce nobody [3] to 0 as 1#1 v13
          [3] is at 0@Some(Offset(6))
        ",
    );
}

#[test]
fn an_unauthorized_init_producer_id_fails_records_and_is_retried() {
    check_idempotent(
        "fail InitProducerId 31; send 0; pass 50; send 0; pass 500",
        "
        identify nobody -1/-1 v5 -> CLUSTER_AUTHORIZATION_FAILED
          [0] failed: CLUSTER_AUTHORIZATION_FAILED
        identify nobody -1/-1 v5
        produce nobody [1] to 0 as 0#0 v13
          [1] is at 0@Some(Offset(0))
        ",
    );
}

#[test]
fn metadata_is_requested_again_while_the_leader_is_not_a_listed_broker() {
    let mut fake = Fake { listed_broker: 2, ..Fake::new(0, ProducerOptions::default()) };
    fake.engine.cluster.want(fake.now().at, &TOPIC);
    fake.pass(100);
    fake.send(0);
    fake.pass(100);
    fake.listed_broker = 1;
    fake.pass(3000);
    assert_eq!(fake.logs[0].len(), 1);
}

/// `Fake::pass` wakes the engine every 10 ms. A real driver wakes it only when it asks.
#[test]
fn a_waiting_batch_is_sent_when_the_reconnect_backoff_ends() {
    let mut fake = Fake::new(0, ProducerOptions::default());
    // Longer than the metadata refresh and the retry backoff, so that nothing else wakes the engine afterwards.
    fake.engine.cluster.options.reconnect_backoff_ms = (2000, 2000);
    fake.engine.cluster.want(fake.now().at, &TOPIC);
    fake.pass(100);
    let leader = fake.engine.cluster.topic("a").and_then(|topic| topic.partitions[0].leader).expect("a leader");
    fake.engine.cluster.load(fake.now().at, leader);
    let Some(Transmit::Connect { link, .. }) = fake.engine.poll_transmit() else { panic!("it connects to the leader") };
    fake.engine.handle(fake.now(), Event::Closed(link));
    fake.send(0);
    fake.pass(1000);
    assert!(!fake.engine.is_idle());

    fake.now = fake.engine.next_wake().expect("a batch is waiting").0 / 1000;
    assert!(fake.now < 3000, "the engine sleeps until {} ms", fake.now);
    fake.pass(10);
    assert_eq!(fake.logs[0].len(), 1);
}

/// A producer with `acks=0` and a batch for each record, which has connected and stored record 0.
fn without_acks() -> Fake {
    let mut fake = Fake::new(0, ProducerOptions { acks: Acks::None, batch_bytes: 1, ..ProducerOptions::default() });
    let _ = fake.engine.partitions(fake.now(), &TOPIC);
    fake.pass(10);
    fake.send(0);
    fake.pass(10);
    fake
}

#[test]
fn acks_0_sends_every_due_batch_without_another_event() {
    let mut fake = without_acks();
    (0..50).for_each(|_| fake.send(0));
    fake.engine.handle(fake.now(), Event::Wake);
    fake.serve();
    assert_eq!(fake.logs[0], Vec::from_iter(0..=50));
    assert!(fake.engine.is_idle());
    let barrier = fake.engine.confirm_sent(fake.now());
    assert!(barrier.is_some() && barrier == fake.engine.oldest_barrier());
    fake.serve();
    assert_eq!((fake.engine.oldest_barrier(), fake.engine.confirm_sent(fake.now())), (None, None));
}

#[test]
fn acks_0_keeps_the_batches_that_a_broker_does_not_read() {
    let mut fake = without_acks();
    let record = ProducerRecord::new(TOPIC, vec![b'1'; 100_000]).partition(0);
    (0..200).for_each(|_| assert!(fake.engine.send(fake.now(), &record).is_ok()));
    fake.engine.handle(fake.now(), Event::Wake);
    // Five barriers, each behind a mebibyte.
    assert_eq!(fake.engine.metrics().records_delivered, 1 + 5 * 11);
}

#[test]
fn acks_0_writes_a_part_of_the_buffer_to_a_broker_that_does_not_read() {
    for (buffer_bytes, in_flight_max) in [(20_000, 5), (1 << 20, 1_000_000)] {
        let options =
            ProducerOptions { acks: Acks::None, buffer_bytes, in_flight_max, batch_bytes: 1, ..Default::default() };
        let mut fake = Fake::new(0, options);
        fake.play("send 0; pass 10");
        let record = ProducerRecord::new(TOPIC, format!("{:.<1000}", 1)).partition(0);
        while fake.engine.send(fake.now(), &record).is_ok() {
            fake.engine.handle(fake.now(), Event::Wake);
            assert!(fake.engine.metrics().bytes_sent < buffer_bytes as u64 / 2);
        }
        fake.pass(10);
        assert!(fake.engine.is_idle());
    }
}

#[test]
fn every_produce_error_is_retried_or_fails_only_its_batch() {
    use ErrorCode as E;
    let of_sequences = [E::OUT_OF_ORDER_SEQUENCE_NUMBER, E::UNKNOWN_PRODUCER_ID, E::INVALID_PRODUCER_EPOCH];
    let denials = [E::CLUSTER_AUTHORIZATION_FAILED, E::UNSUPPORTED_VERSION];
    for code in error_codes::all() {
        for (request, is_retried) in [
            ("Produce", error_codes::is_retriable(code) || of_sequences.contains(&code)),
            ("InitProducerId", !denials.contains(&code)),
        ] {
            let mut fake = Fake::new(0, ProducerOptions::default());
            fake.play(&format!("fail {request} {}; send 0; pass 500; send 0; pass 500", code.0));
            assert_eq!(fake.logs[0], if is_retried { &[0, 1][..] } else { &[1] }, "{request} {code}");
        }
    }
}

#[test]
fn every_error_within_a_transaction_is_retried_abortable_or_final() {
    use ErrorCode as E;
    let finals = [
        E::PRODUCER_FENCED,
        E::INVALID_PRODUCER_EPOCH,
        E::INVALID_PRODUCER_ID_MAPPING,
        E::INVALID_TXN_STATE,
        E::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        E::CLUSTER_AUTHORIZATION_FAILED,
        E::UNSUPPORTED_VERSION,
        E::UNSUPPORTED_FOR_MESSAGE_FORMAT,
    ];
    for request in ["AddPartitionsToTxn", "AddOffsetsToTxn", "FindCoordinator", "TxnOffsetCommit", "EndTxn"] {
        for code in error_codes::all() {
            let mut fake = Fake::transactional(1);
            fake.play(&format!("init; fail {request} {}; begin; send 0; offsets; commit", code.0));
            let is_retried = error_codes::is_transient(code) || code == E::OPERATION_NOT_ATTEMPTED;
            assert_eq!(fake.seen.ends_with("commit: ok\n"), is_retried, "{}", fake.seen);
            if !is_retried && request != "EndTxn" {
                fake.play("abort; begin; send 0; commit");
                assert_eq!(fake.seen.ends_with("commit: ok\n"), !finals.contains(&code), "{}", fake.seen);
            }
        }
    }
}

#[test]
fn transactions_can_be_initialized_once_the_acl_is_granted() {
    for request in ["FindCoordinator", "InitProducerId"] {
        let mut fake = Fake::transactional(1);
        fake.play(&format!("fail {request} 53; init; init; begin; send 0; commit"));
        assert!(fake.seen.contains("init: Fatal") && fake.seen.ends_with("commit: ok\n"), "{}", fake.seen);
    }
}

#[test]
fn the_sticky_partitioner_leaves_no_partial_batch_behind_a_prompt_sender() {
    let mut fake = Fake::new(2, ProducerOptions { batch_bytes: 1000, ..ProducerOptions::default() });
    fake.engine.options.linger_ms = 60_000;
    assert!(fake.engine.partitions(fake.now(), &TOPIC).is_err());
    fake.pass(10);
    for _ in 0..200 {
        let record = ProducerRecord::new(TOPIC, format!("{:0100}...", 1));
        fake.engine.send(fake.now(), &record).expect("the topic is known");
        fake.pass(10);
        assert!(fake.engine.open().count() <= 1);
    }
}
