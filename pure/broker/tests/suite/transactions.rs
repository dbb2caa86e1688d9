//! Transactional requests that are pipelined or arrive late.

use crate::brokers::Brokers;
use crate::share_partitions::queue::{create_topic, message};
use bytes::Bytes;
use log::MemoryDisk;
use record::{Builder, Template};
use types::{ErrorCode, ProducerEpoch, ProducerId, Sequence, Text, Timestamp};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::*;

const TOPIC: Text = Text::from_static("t");

fn create(world: &mut Brokers, connection: broker::ConnId) -> types::Uuid {
    let topic = create_topics_request::CreatableTopic {
        name: TOPIC,
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 1000, ..Default::default() };
    world.exchange(connection, 7, &request).topics[0].topic_id
}

fn batch(producer: (i64, i16), sequence: i32, count: i32) -> Bytes {
    let template = Template {
        producer_id: ProducerId(producer.0),
        producer_epoch: ProducerEpoch(producer.1),
        base_sequence: Sequence(sequence),
        transactional: true,
        ..Template::default()
    };
    let mut builder = Builder::new(template);
    (0..count).for_each(|_| builder.append(Timestamp(1_700_000_000_000), None, Some(b"x"), &[]));
    builder.finish()
}

/// The first batches of a transaction are pipelined. Later ones must not overtake the first, which waits for
/// verification.
#[test]
fn batches_keep_their_order_during_transaction_verification() {
    for shards in [1, 2, 3] {
        let mut world = Brokers::single(MemoryDisk::new(1), shards, &[("transaction.state.log.num.partitions", "1")]);
        let connection = world.connect(1);
        let topic_id = create(&mut world, connection);
        let find =
            FindCoordinatorRequest { key_type: 1, coordinator_keys: vec![Text::from("x")], ..Default::default() };
        while !world.exchange(connection, 4, &find).coordinators[0].error_code.is_ok() {
            world.sleep_ms(100);
        }
        let init = InitProducerIdRequest {
            transactional_id: Some(Text::from("x")),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let begun = world.exchange(connection, 4, &init);
        assert_eq!(begun.error_code, ErrorCode::NONE);
        let mut producer = (begun.producer_id, begun.producer_epoch);
        for round in 0..3 {
            let produce = |sequence: i32| {
                let records = Some(Records::Bytes(batch(producer, sequence, 10)));
                let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
                let topic = TopicProduceData { name: TOPIC, topic_id, partition_data, ..Default::default() };
                let transactional_id = Some(Text::from("x"));
                ProduceRequest {
                    transactional_id,
                    acks: -1,
                    timeout_ms: 5000,
                    topic_data: vec![topic],
                    ..Default::default()
                }
            };
            (0..5).for_each(|number| world.enqueue(connection, 13, &produce(10 * number)));
            world.settle();
            for number in 0..5 {
                let response = world.take::<ProduceRequest>(connection, 13);
                let part = &response.responses[0].partition_responses[0];
                let offset = 51 * round + 10 * number;
                assert_eq!((part.error_code, part.base_offset), (ErrorCode::NONE, offset), "{shards} shards, {number}");
            }
            let end = EndTxnRequest {
                transactional_id: Text::from("x"),
                producer_id: producer.0,
                producer_epoch: producer.1,
                committed: true,
                ..Default::default()
            };
            let ended = world.exchange(connection, 5, &end);
            assert_eq!(ended.error_code, ErrorCode::NONE);
            producer = (ended.producer_id, ended.producer_epoch);
        }
    }
}

/// A producer without `transaction.version` 2. Broker 1 is its coordinator, and broker 2 its partition's first leader.
struct OldProducer {
    brokers: Brokers,
    id: i64,
    epoch: i16,
    sequence: i32,
}

impl OldProducer {
    fn start() -> OldProducer {
        let mut brokers = Brokers::start(3, 1, 2, &[]);
        create_topic(&mut brokers, "__transaction_state", &[&[1]], &[]);
        create_topic(&mut brokers, &TOPIC, &[&[2, 3]], &[]);
        let mut producer = OldProducer { brokers, id: -1, epoch: -1, sequence: 0 };
        producer.initialize();
        producer
    }

    /// Begins a new epoch, which aborts an open transaction.
    fn initialize(&mut self) {
        let request = message!(InitProducerIdRequest {
            transactional_id: Some("x".into()),
            transaction_timeout_ms: 60_000,
            producer_id: -1,
            producer_epoch: -1
        });
        let mut begun = self.brokers.exchange(1, 4, &request);
        if begun.error_code == ErrorCode::CONCURRENT_TRANSACTIONS {
            self.brokers.sleep_ms(1000);
            begun = self.brokers.exchange(1, 4, &request);
        }
        assert_eq!(begun.error_code, ErrorCode::NONE);
        (self.id, self.epoch, self.sequence) = (begun.producer_id, begun.producer_epoch, 0);
    }

    /// Begins a transaction with one record, and returns its offset.
    fn begin(&mut self) -> i64 {
        let topic =
            message!(add_partitions_to_txn_request::AddPartitionsToTxnTopic { name: TOPIC, partitions: vec![0] });
        let request = message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: "x".into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic]
        });
        self.brokers.exchange(1, 3, &request);
        let records = Some(Records::Bytes(batch((self.id, self.epoch), self.sequence, 1)));
        self.sequence += 1;
        let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
        let topic_data = vec![TopicProduceData { name: TOPIC, partition_data, ..Default::default() }];
        let request =
            message!(ProduceRequest { transactional_id: Some("x".into()), acks: -1, timeout_ms: 5000, topic_data });
        let produced = &self.brokers.exchange(2, 9, &request).responses[0].partition_responses[0];
        assert_eq!(produced.error_code, ErrorCode::NONE);
        produced.base_offset
    }

    /// Also waits for the marker to time out and be retried.
    fn end(&mut self, committed: bool) {
        self.decide(committed);
        self.brokers.sleep_ms(11_000);
    }

    fn decide(&mut self, committed: bool) {
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        let request = message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed });
        assert_eq!(self.brokers.exchange(1, 3, &request).error_code, ErrorCode::NONE);
    }

    fn commit_request(&self) -> EndTxnRequest {
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed: true })
    }

    /// Commits. The first marker is accepted by the leader, but has not reached the partition. Returns its message.
    fn commit_with_stalled_leader(&mut self) -> broker::Input {
        self.brokers.stalls = Some(ApiKey::WriteTxnMarkers);
        self.brokers.requests = Some(Vec::new());
        self.decide(true);
        self.brokers.sleep_ms(100);
        let marker = self.brokers.take_requests::<WriteTxnMarkersRequest>().remove(0);
        self.brokers.send_and_withhold(2, 2, &marker).1
    }

    /// Checks that the transaction at this offset is still open, and can be aborted.
    fn abort_open(&mut self, offset: i64) {
        assert_eq!(self.outcome().0, offset, "the transaction is still open");
        self.end(false);
        assert_eq!(self.outcome(), (offset + 2, vec![offset]));
    }

    /// Makes the first of these replicas the coordinator.
    fn move_coordinator(&mut self, replicas: [i32; 2]) {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: "__transaction_state".into(), partitions, ..Default::default() }];
        self.brokers.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000 }));
        self.brokers.sleep_ms(1000);
        self.brokers.exchange(1, 2, &message!(ElectLeadersRequest { topic_partitions: None, timeout_ms: 5000 }));
        self.brokers.sleep_ms(1000);
    }

    /// The transaction's state on a broker that must be its coordinator.
    fn state(&mut self, node: i32) -> String {
        let request = message!(DescribeTransactionsRequest { transactional_ids: vec!["x".into()] });
        self.brokers.exchange(node, 0, &request).transaction_states[0].transaction_state.to_string()
    }

    /// Makes the first of these replicas the partition's leader.
    fn elect(&mut self, replicas: [i32; 2]) {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: TOPIC, partitions, ..Default::default() }];
        self.brokers.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics, timeout_ms: 5000 }));
        self.brokers.exchange(1, 2, &message!(ElectLeadersRequest { topic_partitions: None, timeout_ms: 5000 }));
        self.brokers.sleep_ms(1000);
    }

    /// The last stable offset, and the first offsets of the aborted transactions.
    fn outcome(&mut self) -> (i64, Vec<i64>) {
        let request = FetchRequest { isolation_level: 1, ..crate::requests::fetch(&TOPIC, 1, 0, 0) };
        let fetched = &self.brokers.exchange(2, 12, &request).responses[0].partitions[0];
        (fetched.last_stable_offset, fetched.aborted_transactions.iter().flatten().map(|it| it.first_offset).collect())
    }
}

#[test]
fn a_marker_that_arrives_after_its_retry_does_not_end_the_next_transaction() {
    let mut producer = OldProducer::start();
    let mut aborted = Vec::new();
    for commits_first in [true, false] {
        let first = producer.begin();
        producer.brokers.stalls = Some(ApiKey::WriteTxnMarkers);
        producer.end(commits_first);
        let second = producer.begin();
        producer.brokers.resume_stalled();
        assert_eq!(producer.outcome().0, second, "the second transaction is still open");
        producer.end(!commits_first);
        aborted.push(if commits_first { second } else { first });
        assert_eq!(producer.outcome(), (second + 2, aborted.clone()));
    }
}

#[test]
fn a_former_leader_that_returns_refuses_a_marker_whose_retry_went_to_another() {
    let mut producer = OldProducer::start();
    producer.begin();
    producer.brokers.stalls = Some(ApiKey::WriteTxnMarkers);
    producer.decide(true);
    producer.elect([3, 2]);
    producer.brokers.sleep_ms(11_000);
    producer.elect([2, 3]);
    let second = producer.begin();
    producer.brokers.resume_stalled();
    assert_eq!(producer.outcome().0, second, "the second transaction is still open");
    producer.end(false);
    assert_eq!(producer.outcome(), (second + 2, vec![second]));
}

#[test]
fn the_markers_of_a_restarted_coordinator_are_not_taken_for_late_ones() {
    let mut producer = OldProducer::start();
    producer.begin();
    producer.brokers.stalls = Some(ApiKey::WriteTxnMarkers);
    producer.end(true);
    producer.brokers.restart(1, &[0]);
    producer.brokers.sleep_ms(15_000);
    producer.begin();
    producer.brokers.requests = Some(Vec::new());
    producer.end(true);
    assert_eq!(producer.brokers.take_requests::<WriteTxnMarkersRequest>().len(), 1);
    assert_eq!(producer.outcome(), (4, Vec::new()));
}

#[test]
fn a_marker_that_stays_refused_is_logged_twice_a_minute() {
    let mut producer = OldProducer::start();
    producer.begin();
    crate::throttles::configure(&mut producer.brokers, 2, &TOPIC, &[("min.insync.replicas", "2")]);
    producer.brokers.stop(3);
    producer.decide(true);
    let warning = "of `x` cannot complete, because the leader of t-0 refuses its marker with NOT_ENOUGH_REPLICAS";
    let warnings_after = |brokers: &mut Brokers, ms| {
        brokers.sleep_ms(ms);
        brokers.lines.iter().filter(|line| line.contains(warning)).count()
    };
    assert_eq!([25_000, 10_000, 30_000].map(|ms| warnings_after(&mut producer.brokers, ms)), [0, 1, 2]);
    producer.brokers.restart(3, &[0]);
    assert_eq!(warnings_after(&mut producer.brokers, 60_000), 2);
    assert_eq!(producer.outcome(), (2, Vec::new()));
}

#[test]
fn an_end_request_that_arrives_after_its_retry_does_not_end_the_next_transaction() {
    let mut producer = OldProducer::start();
    for (shard, is_closed) in [(0, true), (1, true), (1, false), (0, false), (1, true)] {
        producer.begin();
        let stalled = producer.brokers.connect_to_shard(1, shard);
        producer.end(true);
        let second = producer.begin();
        let (producer_id, producer_epoch) = (producer.id, producer.epoch);
        let late =
            message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed: true });
        producer.brokers.send(stalled, 3, &late);
        producer.brokers.sleep_ms(500);
        if is_closed {
            producer.brokers.disconnect(stalled);
        }
        producer.brokers.sleep_ms(2000);
        assert_eq!(producer.outcome().0, second, "the second transaction is still open");
        producer.end(false);
        assert_eq!(producer.outcome().1.last(), Some(&second));
    }
}

#[test]
fn a_pooled_connection_is_not_refused_again_in_the_next_epoch() {
    let mut producer = OldProducer::start();
    let older = producer.brokers.connect_to_shard(1, 1);
    for code in [ErrorCode::CONCURRENT_TRANSACTIONS, ErrorCode::NONE] {
        producer.begin();
        let (producer_id, producer_epoch) = (producer.id, producer.epoch);
        let request =
            message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed: true });
        producer.brokers.send(older, 3, &request);
        producer.brokers.sleep_ms(1200);
        assert_eq!(producer.brokers.take::<EndTxnRequest>(older, 3).error_code, code);
        producer.initialize();
    }
}

#[test]
fn a_producer_with_a_pool_of_connections_commits_on_an_older_one_and_retries_only_once() {
    let mut producer = OldProducer::start();
    let older = producer.brokers.connect_to_shard(1, 1);
    let (producer_id, producer_epoch) = (producer.id, producer.epoch);
    let request =
        message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed: true });
    for codes in [&[ErrorCode::CONCURRENT_TRANSACTIONS, ErrorCode::NONE][..], &[ErrorCode::NONE]] {
        let offset = producer.begin();
        for code in codes {
            producer.brokers.send(older, 3, &request);
            producer.brokers.sleep_ms(if code.is_ok() { 200 } else { 1200 });
            assert_eq!(producer.brokers.take::<EndTxnRequest>(older, 3).error_code, *code);
        }
        assert_eq!(producer.outcome(), (offset + 2, Vec::new()));
    }
}

#[test]
fn a_reloaded_coordinator_ignores_the_response_to_its_earlier_marker() {
    let mut producer = OldProducer::start();
    producer.begin();
    producer.brokers.stalls = Some(ApiKey::WriteTxnMarkers);
    producer.decide(true);
    producer.brokers.sleep_ms(100);
    // The coordinator moves away and back before the first marker times out. No later marker arrives.
    producer.brokers.dropped = Some(ApiKey::WriteTxnMarkers);
    for replicas in [[3, 1], [1, 3]] {
        producer.move_coordinator(replicas);
        assert_eq!(producer.state(replicas[0]), "PrepareCommit", "the coordinator has moved");
    }
    producer.brokers.resume_stalled();
    assert_eq!(producer.outcome(), (2, Vec::new()), "the first marker is written");
    assert_eq!(producer.state(1), "PrepareCommit", "the newer marker may still arrive");
    producer.brokers.dropped = None;
    producer.brokers.sleep_ms(11_000);
    assert_eq!(producer.state(1), "CompleteCommit");
}

#[test]
fn a_marker_is_refused_if_the_leader_stalls_until_its_retry_has_succeeded() {
    let mut producer = OldProducer::start();
    producer.begin();
    let late = producer.commit_with_stalled_leader();
    producer.brokers.sleep_ms(11_000);
    let second = producer.begin();
    producer.brokers.deliver_withheld(2, late);
    producer.brokers.sleep_ms(100);
    producer.abort_open(second);
}

#[test]
fn a_marker_is_refused_if_the_leader_stalls_until_it_leads_again() {
    let mut producer = OldProducer::start();
    producer.begin();
    let late = producer.commit_with_stalled_leader();
    producer.elect([3, 2]);
    producer.brokers.sleep_ms(11_000);
    producer.elect([2, 3]);
    let second = producer.begin();
    producer.brokers.deliver_withheld(2, late);
    producer.brokers.sleep_ms(100);
    producer.abort_open(second);
}

#[test]
fn the_epochs_of_a_deleted_topic_do_not_vouch_for_a_late_marker() {
    const LEADER_EPOCHS_TAG: u32 = 10_007;
    let mut producer = OldProducer::start();
    let open = producer.begin();
    let topics = [TOPIC, "deleted".into()]
        .map(|name| message!(write_txn_markers_request::WritableTxnMarkerTopic { name, partition_indexes: vec![0] }));
    let mut marker = message!(write_txn_markers_request::WritableTxnMarker {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        transaction_result: true,
        topics: topics.into()
    });
    marker.unknown_tagged_fields.push(LEADER_EPOCHS_TAG, Bytes::copy_from_slice(&100_i64.to_be_bytes()));
    let response = producer.brokers.exchange(2, 1, &message!(WriteTxnMarkersRequest { markers: vec![marker] }));
    assert_eq!(response.markers[0].topics[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    producer.abort_open(open);
}

#[test]
fn a_late_marker_is_refused_however_many_other_senders_have_retried() {
    const ATTEMPT_TAG: u32 = 10_006;
    let mut producer = OldProducer::start();
    producer.begin();
    producer.brokers.stalls = Some(ApiKey::WriteTxnMarkers);
    producer.end(true);
    let retry_of = |sender: i64| {
        let topics = vec![message!(write_txn_markers_request::WritableTxnMarkerTopic {
            name: TOPIC,
            partition_indexes: vec![0]
        })];
        let mut marker =
            message!(write_txn_markers_request::WritableTxnMarker { producer_id: 1_000_000 + sender, topics });
        marker.unknown_tagged_fields.push(ATTEMPT_TAG, Bytes::copy_from_slice(&(sender << 16 | 1).to_be_bytes()));
        marker
    };
    let markers = (1..=1_100).map(retry_of).collect();
    let written = producer.brokers.exchange(2, 1, &message!(WriteTxnMarkersRequest { markers }));
    assert!(written.markers.iter().all(|marker| marker.topics[0].partitions[0].error_code.is_ok()));
    let second = producer.begin();
    producer.brokers.resume_stalled();
    producer.abort_open(second);
}

#[test]
fn a_late_end_request_is_refused_however_many_other_producers_have_begun() {
    let mut producer = OldProducer::start();
    let stalled = producer.brokers.connect_to_shard(1, 1);
    producer.begin();
    producer.end(true);
    let second = producer.begin();
    let brokers = &mut producer.brokers;
    let connection = brokers.connect_to_shard(1, 0);
    for round in 0..170 {
        let ids = Vec::from_iter((0..100).map(|number| Text::from(format!("other-{round}-{number}"))));
        for id in &ids {
            let request = message!(InitProducerIdRequest {
                transactional_id: Some(id.clone()),
                transaction_timeout_ms: 60_000,
                producer_id: -1,
                producer_epoch: -1
            });
            brokers.enqueue(connection, 4, &request);
        }
        brokers.sleep_ms(20);
        for id in &ids {
            let begun = brokers.take::<InitProducerIdRequest>(connection, 4);
            let topic =
                message!(add_partitions_to_txn_request::AddPartitionsToTxnTopic { name: TOPIC, partitions: vec![0] });
            let request = message!(AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: id.clone(),
                v3_and_below_producer_id: begun.producer_id,
                v3_and_below_producer_epoch: begun.producer_epoch,
                v3_and_below_topics: vec![topic]
            });
            brokers.enqueue(connection, 3, &request);
        }
        brokers.sleep_ms(20);
        for _ in &ids {
            let added = brokers.take::<AddPartitionsToTxnRequest>(connection, 3);
            assert_eq!(added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, 0);
        }
    }
    let late = producer.commit_request();
    producer.brokers.send(stalled, 3, &late);
    producer.brokers.sleep_ms(1200);
    assert_eq!(producer.brokers.take::<EndTxnRequest>(stalled, 3).error_code, ErrorCode::CONCURRENT_TRANSACTIONS);
    producer.abort_open(second);
}

#[test]
fn an_end_request_is_refused_if_its_shard_stalls_until_the_next_transaction_has_begun() {
    let mut producer = OldProducer::start();
    producer.begin();
    let request = producer.commit_request();
    let (connection, late) = producer.brokers.send_and_withhold(1, 3, &request);
    producer.end(true);
    let second = producer.begin();
    producer.brokers.deliver_withheld(1, late);
    producer.brokers.sleep_ms(1200);
    assert_eq!(producer.brokers.take::<EndTxnRequest>(connection, 3).error_code, ErrorCode::CONCURRENT_TRANSACTIONS);
    producer.abort_open(second);
}

#[test]
fn a_coordinator_that_returns_still_refuses_a_late_end_request() {
    let mut producer = OldProducer::start();
    let stalled = producer.brokers.connect_to_shard(1, 1);
    producer.begin();
    producer.end(true);
    let second = producer.begin();
    for replicas in [[3, 1], [1, 3]] {
        producer.move_coordinator(replicas);
        assert_eq!(producer.state(replicas[0]), "Ongoing", "the coordinator has moved");
    }
    let late = producer.commit_request();
    producer.brokers.send(stalled, 3, &late);
    producer.brokers.sleep_ms(1200);
    producer.abort_open(second);
}
