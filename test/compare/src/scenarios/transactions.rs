//! Transactions of old and new clients: begin, commit, abort, retry and describe, by current and fenced producers.

use super::{PAST_MS, drop_topic, make_topic, wait_for_commit, wait_for_coordinator};
use crate::batches::{Batch, Record};
use crate::random::Dice;
use crate::side::Side;
use std::time::Duration;
use types::{ErrorCode, Text};
use wire::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::describe_producers_request::TopicRequest;
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
use wire::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, Call, DescribeProducersRequest, DescribeTransactionsRequest,
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ListOffsetsRequest,
    ListTransactionsRequest, OffsetFetchRequest, ProduceRequest, Records, TxnOffsetCommitRequest,
};

const PARTITIONS: i32 = 2;

/// A producer's client-side state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Producer {
    id: i64,
    epoch: i16,
    sequences: [i32; 2],
}

impl Producer {
    fn new(id: i64, epoch: i16) -> Producer {
        Producer { id, epoch, sequences: [0; 2] }
    }
}

struct Scenario {
    id: Text,
    topic: Text,
    group: Text,
    /// The producer bumps its epoch with each transaction (KIP-890).
    is_new: bool,
    current: Producer,
    /// The previous id and epoch, as a fenced producer would still use them.
    former: Option<Producer>,
}

pub fn run(side: &mut Side, dice: &mut Dice) {
    let mut scenario = prepare(side, dice);
    if !dice.one_in(12) {
        init(side, dice, &mut scenario, false);
    }
    run_steps(side, dice, scenario);
}

/// A transaction exceeds `transaction.timeout.ms`, and its producer tries to continue.
pub fn run_timeout(side: &mut Side, dice: &mut Dice) {
    let mut scenario = prepare(side, dice);
    let request = InitProducerIdRequest {
        transactional_id: Some(scenario.id.clone()),
        transaction_timeout_ms: 1,
        ..Default::default()
    };
    let Some(response) = call_with_retries(side, 4, &request, |response| response.error_code) else { return };
    side.set_name(response.producer_id, "the producer");
    scenario.current = Producer::new(response.producer_id, response.producer_epoch);
    // Only requests whose result does not depend on when the next timeout strikes.
    for _ in 0..dice.count(1, 3) {
        add_partitions(side, dice, &scenario);
        wait_for_timeout(side, &scenario);
        describe(side, dice, &scenario);
        describe_producers(side, &scenario);
        for _ in 0..dice.count(0, 3) {
            end(side, dice, &mut scenario);
        }
    }
    let Producer { id: producer_id, epoch: producer_epoch, .. } = scenario.current;
    let renew = InitProducerIdRequest { producer_id, producer_epoch, transaction_timeout_ms: 60_000, ..request };
    match call_with_retries(side, 4, &renew, |response| response.error_code)
        .filter(|response| response.error_code.is_ok())
    {
        Some(response) => scenario.current = Producer::new(response.producer_id, response.producer_epoch),
        None => init(side, dice, &mut scenario, false),
    }
    run_steps(side, dice, scenario);
}

fn wait_for_timeout(side: &mut Side, scenario: &Scenario) {
    let request = DescribeTransactionsRequest { transactional_ids: vec![scenario.id.clone()], ..Default::default() };
    side.wait_until(0, &request, |response| {
        response.transaction_states.iter().all(|one| one.transaction_state != "Ongoing")
    });
    settle(side, scenario);
}

fn prepare(side: &mut Side, dice: &mut Dice) -> Scenario {
    let topic = side.name("t");
    make_topic(side, &topic, PARTITIONS, &[]);
    let (id, group) = (side.name("x"), side.name("g"));
    wait_for_coordinator(side, &group);
    let find = FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![id.clone()], ..Default::default() };
    side.wait_until(4, &find, |response| response.coordinators.iter().all(|one| one.error_code.is_ok()));
    let is_new = dice.one_in(2);
    let current = Producer::new(-1, -1);
    Scenario { id, topic, group, is_new, current, former: None }
}

fn run_steps(side: &mut Side, dice: &mut Dice, mut scenario: Scenario) {
    for _ in 0..dice.count(3, 24) {
        step(side, dice, &mut scenario);
    }
    let last = Scenario { current: scenario.current, former: None, ..scenario };
    let request = EndTxnRequest {
        transactional_id: last.id.clone(),
        producer_id: last.current.id,
        producer_epoch: last.current.epoch,
        ..EndTxnRequest::default()
    };
    side.call_unrecorded(if last.is_new { 5 } else { 4 }, &request);
    settle(side, &last);
    drop_topic(side, &last.topic);
}

fn step(side: &mut Side, dice: &mut Dice, scenario: &mut Scenario) {
    match dice.range(0, 27) {
        0 | 1 => init(side, dice, scenario, true),
        2..=5 => add_partitions(side, dice, scenario),
        6..=10 => produce(side, dice, scenario),
        11 | 12 => add_offsets(side, dice, scenario),
        13 | 14 => commit_offsets(side, dice, scenario),
        15..=19 => end(side, dice, scenario),
        20 => verify(side, dice, scenario),
        21 => describe(side, dice, scenario),
        22 => list(side, dice, scenario),
        23 | 24 => fetch(side, dice, scenario),
        25 => list_offsets(side, dice, scenario),
        26 => fetch_offsets(side, dice, scenario),
        _ => describe_producers(side, scenario),
    }
}

/// Retries while the last transaction is completing or the coordinator is loading, which takes each broker a different
/// time.
fn call_with_retries<C: Call + std::fmt::Debug>(
    side: &mut Side,
    version: i16,
    request: &C,
    code: impl Fn(&C::Response) -> ErrorCode,
) -> Option<C::Response> {
    side.call_until(version, request, |response| {
        !matches!(
            code(response),
            ErrorCode::CONCURRENT_TRANSACTIONS
                | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                | ErrorCode::COORDINATOR_NOT_AVAILABLE
                | ErrorCode::NOT_COORDINATOR
        )
    })
}

/// Waits until the last transaction is complete, because its markers are written after the response.
fn settle(side: &mut Side, scenario: &Scenario) {
    let request = DescribeTransactionsRequest { transactional_ids: vec![scenario.id.clone()], ..Default::default() };
    side.wait_until(0, &request, |response| {
        response.transaction_states.iter().all(|one| !one.transaction_state.starts_with("Prepare"))
    });
}

/// The producer that sends a request: usually the current one.
fn requester(dice: &mut Dice, scenario: &Scenario) -> Producer {
    let Producer { id, epoch, .. } = scenario.current;
    match dice.range(0, 29) {
        0 => Producer::new(id, epoch.saturating_sub(1)),
        1 => Producer::new(id, epoch.saturating_add(1)),
        2 => Producer::new(dice.pick(&[-1, 987_654_321]), epoch),
        3 | 4 => scenario.former.unwrap_or(scenario.current),
        _ => scenario.current,
    }
}

fn init(side: &mut Side, dice: &mut Dice, scenario: &mut Scenario, any: bool) {
    let mut request = InitProducerIdRequest {
        transactional_id: Some(scenario.id.clone()),
        transaction_timeout_ms: 60_000,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdRequest::default()
    };
    let mut version = dice.version(0..=5);
    if any {
        match dice.range(0, 11) {
            0 => request.transaction_timeout_ms = dice.pick(&[0, -1, 900_001, i32::MAX]),
            1 => request.transactional_id = Some(Text::from("")),
            2..=6 => {
                version = version.max(3);
                let requester = requester(dice, scenario);
                // With a future epoch, Kafka aborts the open transaction and accepts the producer, while Vltava fences
                // it.
                (request.producer_id, request.producer_epoch) =
                    (requester.id, requester.epoch.min(scenario.current.epoch));
            }
            7 => {
                version = version.max(3);
                (request.producer_id, request.producer_epoch) =
                    dice.pick(&[(-1, 3), (5, -1), (scenario.current.id, -1)]);
            }
            _ => {}
        }
    }
    let Some(response) = call_with_retries(side, version, &request, |response| response.error_code) else { return };
    if response.error_code.is_ok() {
        side.set_name(response.producer_id, "the producer");
        scenario.former = Some(scenario.current);
        scenario.current = Producer::new(response.producer_id, response.producer_epoch);
    } else if request.producer_epoch >= 0 && request.producer_epoch < scenario.current.epoch {
        // For a long-fenced producer, Kafka aborts its successor's open transaction before rejecting it, while Vltava
        // rejects it at once. A new producer brings both back to the same state.
        init(side, dice, scenario, false);
    }
}

fn some_partitions(dice: &mut Dice) -> Vec<i32> {
    dice.pick(&[vec![0], vec![0], vec![1], vec![0, 1], vec![1, 0], vec![7], vec![0, 7]])
}

fn add_partitions(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    let producer = requester(dice, scenario);
    let name = if dice.one_in(15) { side.name("unknown") } else { scenario.topic.clone() };
    let topic = AddPartitionsToTxnTopic { name, partitions: some_partitions(dice), ..Default::default() };
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: scenario.id.clone(),
        v3_and_below_producer_id: producer.id,
        v3_and_below_producer_epoch: producer.epoch,
        v3_and_below_topics: vec![topic],
        ..AddPartitionsToTxnRequest::default()
    };
    call_with_retries(side, dice.version(0..=3), &request, |response| {
        let parts = response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
        let codes = parts.map(|part| ErrorCode(part.partition_error_code));
        codes.max_by_key(|code| *code == ErrorCode::CONCURRENT_TRANSACTIONS).unwrap_or(ErrorCode::NONE)
    });
}

/// The verification request that a partition leader sends to the coordinator.
fn verify(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    let producer = requester(dice, scenario);
    let topic = AddPartitionsToTxnTopic {
        name: scenario.topic.clone(),
        partitions: some_partitions(dice),
        ..AddPartitionsToTxnTopic::default()
    };
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: scenario.id.clone(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        verify_only: true,
        topics: vec![topic],
        ..AddPartitionsToTxnTransaction::default()
    };
    settle(side, scenario);
    let request = AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
    side.call(dice.version(4..=5), &request);
}

fn produce(side: &mut Side, dice: &mut Dice, scenario: &mut Scenario) {
    let producer = requester(dice, scenario);
    let at = dice.pick(&[0_usize, 0, 1]);
    let count = dice.pick(&[1, 2, 3]);
    let records = (0..count).map(|delta| Record { timestamp_delta: 0, ..Record::any(dice, delta) }).collect();
    let mut batch = Batch::of(record::Codec::None, PAST_MS, records);
    batch.producer = (producer.id, producer.epoch, producer.sequences[at]);
    let is_transactional = !dice.one_in(15);
    if is_transactional {
        batch.flags |= 1 << 4;
    }
    let partition = PartitionProduceData {
        index: i32::try_from(at).expect("two"),
        records: Some(Records::Bytes(batch.bytes())),
        ..PartitionProduceData::default()
    };
    let data = TopicProduceData {
        name: scenario.topic.clone(),
        topic_id: side.topic_id(&scenario.topic),
        partition_data: vec![partition],
        ..TopicProduceData::default()
    };
    let request = ProduceRequest {
        transactional_id: (is_transactional != dice.one_in(15)).then(|| scenario.id.clone()),
        acks: if dice.one_in(12) { 1 } else { -1 },
        timeout_ms: 5000,
        topic_data: vec![data],
        ..ProduceRequest::default()
    };
    let version = if scenario.is_new { dice.version(12..=13) } else { dice.version(3..=11) };
    let code = |response: &wire::ProduceResponse| {
        let mut parts = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        parts.next().map_or(ErrorCode::NONE, |part| part.error_code)
    };
    settle(side, scenario);
    let response = call_with_retries(side, version, &request, code);
    wait_for_commit(side, &request);
    let known = [Some(&mut scenario.current), scenario.former.as_mut()].into_iter().flatten();
    if response.is_some_and(|response| code(&response).is_ok()) {
        for known in known.filter(|known| (known.id, known.epoch) == (producer.id, producer.epoch)) {
            known.sequences[at] += count;
        }
    }
}

fn add_offsets(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    let producer = requester(dice, scenario);
    let request = AddOffsetsToTxnRequest {
        transactional_id: scenario.id.clone(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group_id: scenario.group.clone(),
        ..AddOffsetsToTxnRequest::default()
    };
    call_with_retries(side, dice.version(0..=4), &request, |response| response.error_code);
}

fn commit_offsets(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    let producer = requester(dice, scenario);
    let partition = |partition_index| TxnOffsetCommitRequestPartition {
        partition_index,
        committed_offset: 40 + i64::from(partition_index),
        committed_leader_epoch: -1,
        committed_metadata: Some(Text::from("m")),
        ..TxnOffsetCommitRequestPartition::default()
    };
    let topic = TxnOffsetCommitRequestTopic {
        name: scenario.topic.clone(),
        partitions: some_partitions(dice).into_iter().map(partition).collect(),
        ..TxnOffsetCommitRequestTopic::default()
    };
    let mut request = TxnOffsetCommitRequest {
        transactional_id: scenario.id.clone(),
        group_id: scenario.group.clone(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        generation_id: -1,
        topics: vec![topic],
        ..TxnOffsetCommitRequest::default()
    };
    let mut version = if scenario.is_new { 5 } else { dice.version(0..=4) };
    match dice.range(0, 15) {
        0 => (request.generation_id, version) = (3, version.max(3)),
        1 => (request.member_id, version) = (Text::from("nobody"), version.max(3)),
        2 => (request.group_instance_id, version) = (Some(Text::from("instance")), version.max(3)),
        3 => request.group_id = Text::from(""),
        _ => {}
    }
    settle(side, scenario);
    call_with_retries(side, version, &request, |response| {
        let mut parts = response.topics.iter().flat_map(|topic| &topic.partitions);
        parts.next().map_or(ErrorCode::NONE, |part| part.error_code)
    });
}

fn end(side: &mut Side, dice: &mut Dice, scenario: &mut Scenario) {
    let producer = requester(dice, scenario);
    let request = EndTxnRequest {
        transactional_id: scenario.id.clone(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        committed: !dice.one_in(3),
        ..EndTxnRequest::default()
    };
    let version = if scenario.is_new { 5 } else { dice.version(0..=4) };
    let times = dice.pick(&[1, 1, 1, 2]);
    for _ in 0..times {
        let response = call_with_retries(side, version, &request, |response| response.error_code);
        settle(side, scenario);
        let Some(response) = response.filter(|response| response.error_code.is_ok() && scenario.is_new) else {
            continue;
        };
        side.set_name(response.producer_id, "the producer");
        if (response.producer_id, response.producer_epoch) != (scenario.current.id, scenario.current.epoch) {
            scenario.former = Some(scenario.current);
            scenario.current = Producer::new(response.producer_id, response.producer_epoch);
        }
    }
}

fn describe(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    let mut transactional_ids = vec![scenario.id.clone()];
    if dice.one_in(3) {
        transactional_ids.push(dice.pick(&[Text::from(""), side.name("unknown")]));
    }
    side.call(0, &DescribeTransactionsRequest { transactional_ids, ..Default::default() });
}

fn list(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    let states = ["Ongoing", "Empty", "CompleteCommit", "CompleteAbort", "PrepareCommit", "Dead", "ongoing", "No"];
    let states = (0..dice.count(0, 2)).map(|_| Text::from(dice.pick(&states))).collect();
    let prefix = scenario.id.trim_end_matches('x').to_owned();
    let patterns = [format!("{prefix}.*"), scenario.id.to_string(), prefix, "(".to_owned(), "no.*".to_owned()];
    // A duration filter of 0 ms omits transactions begun in the current millisecond, which a fast broker could hit.
    std::thread::sleep(Duration::from_millis(2));
    let request = ListTransactionsRequest {
        state_filters: states,
        // The brokers see other scenarios' transactions at different times.
        producer_id_filters: vec![scenario.current.id],
        duration_filter: dice.pick(&[-1, -1, 0, 3_600_000]),
        transactional_id_pattern: dice.one_in(2).then(|| Text::from(dice.pick(&patterns))),
        ..ListTransactionsRequest::default()
    };
    side.call(dice.version(0..=2), &request);
}

fn fetch(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    settle(side, scenario);
    let partition = |partition| FetchPartition {
        partition,
        fetch_offset: dice.pick(&[0, 0, 1, 3]),
        partition_max_bytes: 1 << 20,
        current_leader_epoch: -1,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: scenario.topic.clone(),
        topic_id: side.topic_id(&scenario.topic),
        partitions: (0..PARTITIONS).map(partition).collect(),
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        replica_id: -1,
        max_bytes: 1 << 20,
        isolation_level: dice.pick(&[1, 1, 1, 0]),
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    side.call(dice.version(4..=18), &request);
}

fn list_offsets(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    settle(side, scenario);
    let partition = |partition_index| ListOffsetsPartition {
        partition_index,
        current_leader_epoch: -1,
        timestamp: dice.pick(&[-1, -1, -3, PAST_MS]),
        ..ListOffsetsPartition::default()
    };
    let topic = ListOffsetsTopic {
        name: scenario.topic.clone(),
        partitions: (0..PARTITIONS).map(partition).collect(),
        ..ListOffsetsTopic::default()
    };
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: dice.pick(&[1, 1, 0]),
        topics: vec![topic],
        ..ListOffsetsRequest::default()
    };
    side.call(dice.version(2..=11), &request);
}

fn fetch_offsets(side: &mut Side, dice: &mut Dice, scenario: &Scenario) {
    settle(side, scenario);
    let topic = OffsetFetchRequestTopics {
        name: scenario.topic.clone(),
        partition_indexes: vec![0, 1],
        ..OffsetFetchRequestTopics::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: scenario.group.clone(),
        topics: (!dice.one_in(3)).then(|| vec![topic]),
        ..OffsetFetchRequestGroup::default()
    };
    let request =
        OffsetFetchRequest { groups: vec![group], require_stable: dice.one_in(2), ..OffsetFetchRequest::default() };
    side.call(dice.version(8..=9), &request);
}

fn describe_producers(side: &mut Side, scenario: &Scenario) {
    settle(side, scenario);
    let topic = TopicRequest { name: scenario.topic.clone(), partition_indexes: vec![0, 1], ..TopicRequest::default() };
    side.call(0, &DescribeProducersRequest { topics: vec![topic], ..DescribeProducersRequest::default() });
}
