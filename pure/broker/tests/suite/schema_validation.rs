//! Schema validation of produced records, against a fake registry whose refreshes the test completes.

use crate::brokers::Brokers;
use crate::requests::{self, create, produce};
use crate::share_partitions::queue::alter_configs;
use broker::ConnId;
use broker::schemas::{Checker, Refresh, Rules, Snapshot, Validator, Violation};
use bytes::Bytes;
use log::MemoryDisk;
use metadata::config::ResourceKind;
use metadata::schema_validation::{KEY, KEY_PAYLOAD, VALUE, VALUE_STRATEGY};
use record::{Builder, Codec, Template};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::produce_response::PartitionProduceResponse;
use wire::*;

const OK: Option<ErrorCode> = Some(ErrorCode::NONE);
const INVALID: Option<ErrorCode> = Some(ErrorCode::INVALID_RECORD);
const RETRY: Option<ErrorCode> = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
const HELD: Option<ErrorCode> = None;

/// A value starts with its schema id, a digit. The ids up to `newest` are registered.
#[derive(Default)]
pub struct FakeRegistry {
    newest: AtomicU8,
    is_down: AtomicBool,
    refreshes: AtomicU8,
}

struct FakeValidator {
    registry: Arc<FakeRegistry>,
    newest: u8,
}

impl FakeRegistry {
    pub fn validator(self: &Arc<Self>) -> Box<dyn Validator> {
        Box::new(FakeValidator { registry: self.clone(), newest: 0 })
    }
}

impl Validator for FakeValidator {
    fn checker<'a>(&'a mut self, _: &'a str, _: Rules) -> Checker<'a> {
        // A `!` is valid, and uses up the slice.
        let mut is_spent = false;
        Box::new(move |record| match record.value.map(|value| value[0]) {
            Some(_) if is_spent => Err(Violation::SliceEnded),
            Some(digit @ b'1'..=b'9') if digit - b'0' > self.newest => Err(Violation::Mismatch("unknown".to_owned())),
            Some(b'1'..=b'9') | None => Ok(()),
            Some(b'!') => {
                is_spent = true;
                Ok(())
            }
            Some(_) => Err(Violation::Unframed("no id".to_owned())),
        })
    }

    fn refresh(&self) -> Refresh {
        let registry = self.registry.clone();
        Box::new(move || {
            registry.refreshes.fetch_add(1, Relaxed);
            if registry.is_down.load(Relaxed) {
                return Err("it is down".to_owned());
            }
            Ok(Box::new(registry.newest.load(Relaxed)))
        })
    }

    fn replace(&mut self, snapshot: Snapshot) {
        self.newest = *snapshot.downcast().expect("its own snapshot");
    }
}

/// One broker with the validated topic `t`, which knows schema 1.
struct Fixture {
    brokers: Brokers,
    registry: Arc<FakeRegistry>,
    connections: u64,
}

impl Fixture {
    fn start(settings: &[(&str, &str)]) -> Fixture {
        let mut brokers = Brokers::single(MemoryDisk::new(1), 2, settings);
        create(&mut brokers, "t", 1);
        set(&mut brokers, "t", &[(VALUE, "true")]).expect("a valid config");
        let registry = Arc::new(FakeRegistry { newest: AtomicU8::new(1), ..Default::default() });
        brokers.schema_registry = Some(registry.clone());
        brokers.restart(1, &[0]);
        brokers.settle();
        let mut fixture = Fixture { brokers, registry, connections: 10_000 };
        assert_eq!(fixture.write(Template::default(), &["1"]), OK);
        fixture.brokers.holds_schema_refreshes = true;
        fixture
    }

    fn send(&mut self, template: Template, values: &[&str]) -> ConnId {
        self.send_batch(batch(template, values))
    }

    fn send_batch(&mut self, batch: Bytes) -> ConnId {
        self.connections += 1;
        let connection = self.brokers.connect(self.connections);
        self.brokers.send(connection, 9, &ProduceRequest { timeout_ms: 30_000, ..produce("t", 0, -1, batch) });
        connection
    }

    fn response(&mut self, connection: ConnId) -> Option<PartitionProduceResponse> {
        Some(self.brokers.response_on::<ProduceRequest>(connection, 9)?.responses[0].partition_responses.remove(0))
    }

    fn code(&mut self, connection: ConnId) -> Option<ErrorCode> {
        self.response(connection).map(|response| response.error_code)
    }

    fn write(&mut self, template: Template, values: &[&str]) -> Option<ErrorCode> {
        let connection = self.send(template, values);
        self.code(connection)
    }

    fn register(&self, newest: u8) {
        self.registry.newest.store(newest, Relaxed);
    }

    #[track_caller]
    fn finish_refresh(&mut self) {
        assert!(self.brokers.finish_read(), "no refresh is running");
    }

    fn stored(&mut self) -> Vec<String> {
        crate::directories::fetch(&mut self.brokers, 1, "t", 0).expect("records")
    }
}

fn set(brokers: &mut Brokers, topic: &str, configs: &[(&str, &str)]) -> Result<(), String> {
    alter_configs(brokers, 1, ResourceKind::Topic, topic, configs)
}

/// An empty value stands for null.
fn batch(template: Template, values: &[&str]) -> Bytes {
    let mut builder = Builder::new(template);
    for value in values {
        builder.append(Timestamp(1_700_000_000_000), None, Some(value.as_bytes()).filter(|it| !it.is_empty()), &[]);
    }
    builder.finish()
}

fn plain() -> Template {
    Template::default()
}

fn idempotent(producer: i64, sequence: i32) -> Template {
    let (producer_id, base_sequence) = (ProducerId(producer), Sequence(sequence));
    Template { producer_id, producer_epoch: ProducerEpoch(0), base_sequence, ..plain() }
}

#[test]
fn a_batch_that_takes_too_much_work_is_too_large_and_has_no_invalid_record() {
    let f = &mut Fixture::start(&[]);
    let connection = f.send(plain(), &["!"; 221]);
    f.brokers.sleep_ms(1000);
    let response = f.response(connection).expect("a response");
    assert_eq!((response.error_code, response.record_errors.len()), (ErrorCode::MESSAGE_TOO_LARGE, 0));
}

#[test]
fn expensive_batches_take_turns_and_delay_only_their_own_producers() {
    let f = &mut Fixture::start(&[]);
    f.brokers.holds_schema_refreshes = false;
    let long = f.send(idempotent(1, 0), &["!a"; 4]);
    let behind = f.send(idempotent(1, 4), &["1 behind"]);
    let short = f.send(idempotent(2, 0), &["!b"; 2]);
    assert_eq!(f.write(plain(), &["1 other"]), OK);
    assert_eq!([long, behind, short].map(|it| f.code(it)), [HELD; 3]);
    f.brokers.sleep_ms(100);
    assert_eq!([long, behind, short].map(|it| f.code(it)), [OK; 3]);
    assert_eq!(f.stored(), ["1", "1 other", "!b", "!b", "!a", "!a", "!a", "!a", "1 behind"]);
}

#[test]
fn the_invalid_records_of_every_slice_are_listed_once() {
    let f = &mut Fixture::start(&[]);
    let connection = f.send(plain(), &["x", "!", "x", "!", "2"]);
    f.brokers.sleep_ms(100);
    f.finish_refresh();
    f.brokers.sleep_ms(100);
    let response = f.response(connection).expect("a response");
    assert_eq!(Vec::from_iter(response.record_errors.iter().map(|it| it.batch_index)), [0, 2, 4]);
}

#[test]
fn invalid_records_fail_their_batch_with_indexes_and_reasons() {
    let f = &mut Fixture::start(&[]);
    for codec in Codec::ALL {
        let template = Template { codec, level: codec.default_level(), ..plain() };
        let connection = f.send(template, &["1a", "x", "", "2b"]);
        f.finish_refresh();
        let response = f.response(connection).expect("a response");
        let errors = response.record_errors.iter().map(|it| (it.batch_index, it.batch_index_error_message.as_deref()));
        assert_eq!(Vec::from_iter(errors), [(1, Some("no id")), (3, Some("unknown"))]);
        let message = "2 of 4 records failed schema validation, starting with record 1: no id";
        assert_eq!((Some(response.error_code), response.error_message.as_deref()), (INVALID, Some(message)));
        assert_eq!(f.write(template, &["x"]), INVALID, "it needs no refresh");
        assert_eq!(f.write(template, &["1"]), OK);
    }
    assert_eq!(f.stored(), ["1"; 6]);
}

#[test]
fn damaged_and_oversized_batches_keep_their_errors() {
    let f = &mut Fixture::start(&[]);
    let mut damaged = batch(plain(), &["1"]).to_vec();
    let value = damaged.len() - 2;
    damaged[value] = b'x';
    let connection = f.send_batch(damaged.into());
    assert_eq!(f.code(connection), Some(ErrorCode::CORRUPT_MESSAGE));
    assert_eq!(f.write(plain(), &[&"2".repeat(2 << 20)]), Some(ErrorCode::MESSAGE_TOO_LARGE));
}

#[test]
fn only_a_refresh_that_starts_after_a_batch_arrived_can_reject_it() {
    let f = &mut Fixture::start(&[]);
    let early = f.send(idempotent(1, 0), &["2 early"]);
    f.register(2);
    let late = f.send(idempotent(2, 0), &["2 late"]);
    f.finish_refresh();
    assert_eq!([f.code(early), f.code(late)], [INVALID, HELD]);
    f.finish_refresh();
    assert_eq!(f.code(late), OK);
    assert_eq!(f.stored(), ["1", "2 late"]);
}

#[test]
fn later_batches_of_a_producer_wait_and_other_producers_do_not() {
    let f = &mut Fixture::start(&[]);
    f.register(2);
    let sent = [(idempotent(1, 0), "2a"), (idempotent(1, 1), "1b"), (plain(), "2c"), (plain(), "1d")];
    let connections = sent.map(|(template, value)| f.send(template, &[value]));
    assert_eq!(f.write(idempotent(2, 0), &["1 other"]), OK);
    assert_eq!(connections.map(|it| f.code(it)), [HELD; 4]);
    f.finish_refresh();
    assert_eq!(connections.map(|it| f.code(it)), [OK; 4]);
    assert_eq!(f.stored(), ["1", "1 other", "2c", "1d", "2a", "1b"]);
}

#[test]
fn a_failed_refresh_is_retriable_and_a_new_producer_keeps_its_order() {
    let f = &mut Fixture::start(&[]);
    f.register(2);
    f.registry.is_down.store(true, Relaxed);
    let connections = [f.send(idempotent(1, 0), &["2a"]), f.send(idempotent(1, 1), &["1b"])];
    f.finish_refresh();
    assert_eq!(connections.map(|it| f.code(it)), [RETRY; 2]);
    assert_eq!(f.write(idempotent(1, 2), &["1c"]), RETRY, "it was in flight");
    assert_eq!(f.write(plain(), &["1 known"]), OK);
    assert!(f.brokers.lines.iter().any(|line| line.contains("only known schemas: it is down")));

    f.registry.is_down.store(false, Relaxed);
    f.brokers.holds_schema_refreshes = false;
    for (sequence, value) in (0..).zip(["2a", "1b", "1c"]) {
        assert_eq!(f.write(idempotent(1, sequence), &[value]), OK);
    }
    assert_eq!(f.stored(), ["1", "1 known", "2a", "1b", "1c"]);
}

#[test]
fn a_batch_waits_at_most_five_seconds_or_half_its_timeout() {
    let f = &mut Fixture::start(&[]);
    let connection = f.send(plain(), &["2"]);
    f.brokers.sleep_ms(4990);
    assert_eq!(f.code(connection), HELD);
    f.brokers.sleep_ms(20);
    assert_eq!(f.code(connection), RETRY);

    let (first, hurried) = (f.send(plain(), &["2"]), f.brokers.connect(1));
    f.brokers.send(hurried, 9, &produce("t", 0, -1, batch(plain(), &["2"])));
    f.brokers.sleep_ms(510);
    assert_eq!([f.code(first), f.code(hurried)], [RETRY; 2]);
}

#[test]
fn held_requests_take_a_bounded_share_of_the_request_memory() {
    let f = &mut Fixture::start(&[("queued.max.request.bytes", "1000000"), ("socket.request.max.bytes", "1000000")]);
    f.register(2);
    let large = "2".repeat(200_000);
    let connections = [0, 1, 2].map(|sequence| f.send(idempotent(1, sequence), &[&large]));
    assert_eq!(connections.map(|it| f.code(it)), [HELD, HELD, RETRY]);
    f.finish_refresh();
    assert_eq!(connections.map(|it| f.code(it)), [OK, OK, None]);
    assert_eq!(f.write(idempotent(1, 2), &[&large]), OK);
    assert_eq!(f.write(plain(), &["3"]), HELD, "the memory is free again");
}

#[test]
fn a_deleted_version_stops_passing_but_a_retry_is_still_a_duplicate() {
    let f = &mut Fixture::start(&[]);
    assert_eq!(f.write(idempotent(1, 0), &["1a"]), OK);
    f.register(0);
    f.brokers.sleep_ms(5000);
    assert_eq!(f.write(plain(), &["1b"]), OK, "it starts a refresh, and does not wait for it");
    f.finish_refresh();
    f.brokers.holds_schema_refreshes = false;
    assert_eq!(f.write(idempotent(1, 1), &["1c"]), INVALID);
    let retry = f.send(idempotent(1, 0), &["1a"]);
    assert_eq!(f.response(retry).map(|it| (Some(it.error_code), it.base_offset)), Some((OK, 1)));
    assert_eq!(f.write(idempotent(1, 0), &["x", "x"]).map(ErrorCode::is_ok), Some(false));
    assert_eq!(f.stored(), ["1", "1a", "1b"]);
}

#[test]
fn nothing_runs_during_a_pause_and_the_next_batch_waits_for_a_refresh() {
    let f = &mut Fixture::start(&[]);
    create(&mut f.brokers, "other", 1);
    f.brokers.sleep_ms(60_000);
    let response = f.brokers.exchange(1, 9, &produce("other", 0, -1, batch(plain(), &["x"])));
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    assert_eq!(f.registry.refreshes.load(Relaxed), 1);

    f.registry.is_down.store(true, Relaxed);
    let known = f.send(plain(), &["1"]);
    f.finish_refresh();
    assert_eq!(f.code(known), OK, "the last snapshot stays in use during an outage");

    f.registry.is_down.store(false, Relaxed);
    f.register(0);
    f.brokers.sleep_ms(60_000);
    let deleted = f.send(plain(), &["1"]);
    f.finish_refresh();
    assert_eq!(f.code(deleted), INVALID);
}

#[test]
fn held_batches_keep_their_order_through_transaction_verification() {
    let f = &mut Fixture::start(&[("transaction.state.log.num.partitions", "1")]);
    let (connection, id) = (f.brokers.connect(1), Text::from("x"));
    let find = FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![id.clone()], ..Default::default() };
    while !f.brokers.exchange(connection, 4, &find).coordinators[0].error_code.is_ok() {
        f.brokers.sleep_ms(100);
    }
    let init = InitProducerIdRequest {
        transactional_id: Some(id.clone()),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let producer = f.brokers.exchange(connection, 4, &init).producer_id;
    f.register(2);
    for (sequence, value) in (0..).zip(["1a", "2b", "1c", "x"]) {
        let records = batch(Template { transactional: true, ..idempotent(producer, sequence) }, &[value]);
        let request = ProduceRequest { transactional_id: Some(id.clone()), ..produce("t", 0, -1, records) };
        f.brokers.enqueue(connection, 12, &request);
    }
    f.brokers.settle();
    f.finish_refresh();
    let mut code = || f.brokers.take::<ProduceRequest>(connection, 12).responses[0].partition_responses[0].error_code;
    assert_eq!([0; 4].map(|_| Some(code())), [OK, OK, OK, INVALID]);
    assert_eq!(f.stored(), ["1", "1a", "2b", "1c"]);
}

#[test]
fn a_shutdown_does_not_wait_for_the_registry() {
    let mut f = Fixture::start(&[]);
    let connection = f.send(plain(), &["2"]);
    f.brokers.begin_stop(1);
    f.brokers.settle();
    assert_eq!(f.code(connection), RETRY);
    f.brokers.shut_down();
}

#[test]
fn a_broker_without_a_registry_rejects_all_records_while_validation_is_on() {
    let brokers = &mut Brokers::single(MemoryDisk::new(1), 1, &[]);
    requests::create(brokers, "t", 1);
    for (is_on, expected) in [("true", INVALID), ("false", OK)] {
        set(brokers, "t", &[(KEY_PAYLOAD, is_on)]).expect("a valid config");
        let response = brokers.exchange(1, 9, &produce("t", 0, -1, batch(plain(), &["1"])));
        assert_eq!(Some(response.responses[0].partition_responses[0].error_code), expected);
    }
}

#[test]
fn followers_do_not_validate_and_a_new_leader_does() {
    let brokers = &mut Brokers::start(3, 1, 1, &[]);
    brokers.schema_registry = Some(Arc::new(FakeRegistry { newest: AtomicU8::new(1), ..Default::default() }));
    brokers.restart(2, &[0]);
    brokers.sleep_ms(15_000);
    crate::idle_partitions::create(brokers, &[(VALUE, "true"), ("min.insync.replicas", "2")]);
    let write = |brokers: &mut Brokers, node| {
        let response = brokers.exchange(node, 9, &produce("t", 0, -1, batch(plain(), &["1"])));
        Some(response.responses[0].partition_responses[0].error_code)
    };
    assert_eq!([write(brokers, 2), write(brokers, 3)], [OK, Some(ErrorCode::NOT_LEADER_OR_FOLLOWER)]);
    brokers.stop(2);
    brokers.sleep_ms(1000);
    assert_eq!(write(brokers, 3), INVALID, "broker 3 has no registry");
    assert_eq!(crate::directories::fetch(brokers, 3, "t", 0).expect("records"), ["1"]);
}

#[test]
fn configs_that_could_not_be_enforced_are_refused() {
    let check = |settings: &[(&str, &str)], topic: &str, configs: &[(&str, &str)], expected: &str| {
        let brokers = &mut Brokers::single(MemoryDisk::new(1), 1, settings);
        create(brokers, topic, 1);
        let refusal = set(brokers, topic, configs).expect_err(expected);
        assert!(refusal.contains(expected), "{refusal}");
    };
    check(&[], "t", &[(VALUE_STRATEGY, "com.example.Strategy")], "must be one of");
    check(&[], "_schemas", &[(VALUE, "true")], "have no schemas");
    check(&[], "__consumer_offsets", &[(KEY_PAYLOAD, "true")], "have no schemas");
    check(&[], "t", &[(KEY, "true"), ("errors.deadletterqueue.group.enable", "true")], "a dead letter");
}
