//! Acquiring and acknowledging records.

use super::queue::*;
use metadata::config::ResourceKind::{Group, Topic};
use record::{Builder, Template};
use types::ErrorCode;
use wire::{ShareAcknowledgeRequest, ShareFetchRequest};

pub(super) fn reassign(queue: &mut Queue<'_>, node: i32) {
    let partitions =
        vec![message!(alter_partition_reassignments_request::ReassignablePartition { replicas: Some(vec![node]) })];
    let topics =
        vec![message!(alter_partition_reassignments_request::ReassignableTopic { name: "t".into(), partitions })];
    queue.exchange(1, 0, &message!(AlterPartitionReassignmentsRequest { topics }));
}

#[test]
fn a_response_has_only_the_batches_of_its_records() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[3, 3, 3, 3]);
    let (mut a, mut b) = (queue.consumer("a", 0), queue.consumer("b", 1));
    assert_eq!(queue.fetch(&mut a, 7), "0-8x1");
    queue.acknowledge(&mut a, &[(0, 0, ACCEPT), (1, 1, RELEASE), (2, 6, ACCEPT), (7, 7, RELEASE)]);
    assert_eq!(queue.stored(), (1, 5));
    let request = ShareFetchRequest { share_acquire_mode: 1, ..queue.fetch_request(&mut b, 3, 0) };
    let response = queue.call(&b, &request);
    assert_eq!((acquired(&response), batches(&response)), ("1-1x2 7-7x2 9-9x1".into(), vec![0, 6, 9]));
    assert_eq!(response.acquisition_lock_timeout_ms, 30_000);
    assert_eq!(queue.try_acknowledge(&mut a, &[(7, 8, ACCEPT)]), ErrorCode::INVALID_RECORD_STATE);

    let mut request = queue.fetch_request(&mut b, 10, 0);
    let batch = message!(share_fetch_request::AcknowledgementBatch {
        first_offset: 1,
        last_offset: 1,
        acknowledge_types: vec![ACCEPT]
    });
    request.topics[0].partitions[0].acknowledgement_batches.push(batch);
    assert_eq!(acquired(&queue.call(&b, &request)), "10-11x1");
    assert_eq!(queue.stored(), (7, 0));
}

#[test]
fn a_group_gets_the_records_before_a_damaged_batch_and_does_not_skip_it() {
    let mut brokers = cluster(1, &[("vltava.log.scrub.interval.ms", "1000")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[3, 3, 3]);
    let second_end = 2 * queue.batch(Template::default(), 3).len();
    queue.disks[0][0].rot("t-0/00000000000000000000.log", second_end as u64 - 1, 1);
    queue.sleep_ms(10_000);
    let mut consumer = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut consumer, 9), "0-2x1");
    queue.acknowledge(&mut consumer, &[(0, 2, ACCEPT)]);
    (0..7).for_each(|_| assert_eq!(queue.fetch(&mut consumer, 9), "CORRUPT_MESSAGE"));
    queue.delete_records(6);
    assert_eq!(queue.fetch(&mut consumer, 9), "6-8x1");
}

#[test]
fn limits_apply_across_partitions_and_shards() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1], &[1], &[1]]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 1), "");
    let batch = queue.batch(Template::default(), 2);
    (0..9).for_each(|index| queue.append(index % 3, None, batch.clone()));
    let request = ShareFetchRequest { share_acquire_mode: 1, ..queue.fetch_request(&mut a, 7, 0) };
    assert_eq!(acquired(&queue.call(&a, &request)), "0-5x1 0-0x1");
    let request = ShareFetchRequest { max_bytes: 1, ..queue.fetch_request(&mut a, 100, 0) };
    assert_eq!(acquired(&queue.call(&a, &request)), "1-1x1");
    let max_bytes = i32::try_from(batch.len() * 7 / 2).unwrap();
    let request = ShareFetchRequest { max_bytes, ..queue.fetch_request(&mut a, 100, 0) };
    assert_eq!(acquired(&queue.call(&a, &request)), "0-5x1");
    assert_eq!(queue.fetch(&mut a, 100), "2-5x1");
}

#[test]
fn waiting_fetches_take_turns() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut all: Vec<_> = (0..4).map(|index| queue.consumer(&index.to_string(), index % 2)).collect();
    all.iter_mut().for_each(|consumer| queue.poll(consumer, 1));
    for offset in 0..8 {
        queue.produce(&[1]);
        assert_eq!(queue.polled(&all[offset % 4], 1), Some(format!("{offset}-{offset}x1")));
        queue.poll(&mut all[offset % 4], 1);
    }
}

/// The Java client may drop the acknowledgements of a partition that it is no longer assigned.
#[test]
fn the_locks_of_a_member_that_lost_the_partition_do_not_stall_it() {
    let mut brokers = cluster(1, &[("group.share.partition.max.record.locks", "100")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[10, 90, 50]);
    let (mut a, mut b) = (queue.consumer("a", 0), queue.consumer("b", 1));
    assert_eq!(queue.fetch(&mut a, 10), "0-9x1");
    assert_eq!(queue.fetch(&mut b, 500), "10-99x1");
    queue.acknowledge(&mut b, &[(10, 99, ACCEPT)]);
    queue.poll(&mut b, 500);
    assert_eq!(queue.polled(&b, 1000), None);
    let forgotten = message!(share_fetch_request::ForgottenTopic { topic_id: queue.topic_id, partitions: vec![0] });
    let request = queue.fetch_request(&mut a, 500, 0);
    queue.call(&a, &wire::ShareFetchRequest { topics: Vec::new(), forgotten_topics_data: vec![forgotten], ..request });
    assert_eq!(queue.polled(&b, 10).unwrap(), "100-149x1");
    queue.acknowledge(&mut b, &[(100, 149, ACCEPT)]);
    queue.poll(&mut b, 500);
    assert_eq!(queue.polled(&b, 28_000), None, "the locks last as long as before");
    assert_eq!(queue.polled(&b, 1_500).unwrap(), "0-9x2");
}

#[test]
fn a_waiting_fetch_wakes_on_release_expiry_and_room() {
    let mut brokers = cluster(1, &[("group.share.partition.max.record.locks", "100")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[100, 5]);
    let (mut a, mut b) = (queue.consumer("a", 0), queue.consumer("b", 1));
    assert_eq!(queue.fetch(&mut a, 500), "0-99x1");
    queue.poll(&mut b, 500);
    assert_eq!(queue.polled(&b, 1000), None);
    queue.acknowledge(&mut a, &[(98, 98, RELEASE)]);
    assert_eq!(queue.polled(&b, 1).unwrap(), "98-98x2");
    queue.poll(&mut b, 500);
    queue.acknowledge(&mut a, &[(0, 96, ACCEPT), (97, 97, RENEW)]);
    assert_eq!(queue.polled(&b, 1).unwrap(), "100-104x1");
    queue.poll(&mut b, 500);
    assert_eq!(queue.polled(&b, 28_000), None);
    assert_eq!(queue.polled(&b, 1_500).unwrap(), "99-99x2");
}

#[test]
fn a_fetch_that_has_ended_acquires_nothing() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut all: Vec<_> = (0..4).map(|index| queue.consumer(&index.to_string(), index % 2)).collect();
    for consumer in &mut all[..2] {
        let request = queue.fetch_request(consumer, 1, 50);
        assert_eq!(acquired(&queue.call(consumer, &request)), "");
    }
    for consumer in &mut all[2..] {
        queue.poll(consumer, 1);
        queue.disconnect(consumer.connection);
    }
    queue.sleep_ms(2);
    queue.produce(&[1]);
    assert_eq!(queue.fetch(&mut all[0], 1), "0-0x1");
}

#[test]
fn a_fetch_waits_for_its_minimum_of_bytes() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1], &[1]]);
    let mut a = queue.consumer("a", 0);
    let batch = queue.batch(Template::default(), 1);
    let min_bytes = i32::try_from(batch.len() * 2).unwrap();
    let request = ShareFetchRequest { min_bytes, ..queue.fetch_request(&mut a, 10, 1000) };
    queue.enqueue(a.connection, 2, &request);
    queue.append(0, None, batch.clone());
    assert_eq!(queue.polled(&a, 500), None);
    queue.append(1, None, batch.clone());
    assert_eq!(queue.polled(&a, 20).unwrap(), "0-0x1 0-0x1");
    queue.append(0, None, batch);
    let request = ShareFetchRequest { min_bytes, ..queue.fetch_request(&mut a, 10, 1000) };
    queue.enqueue(a.connection, 2, &request);
    assert_eq!(queue.polled(&a, 990), None);
    assert_eq!(queue.polled(&a, 20).unwrap(), "1-1x1");
}

#[test]
fn read_committed_skips_aborted_transactions() {
    let mut brokers = cluster(1, &[("transaction.partition.verification.enable", "false")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[("share.isolation.level", "read_committed")]);
    let mut a = queue.consumer("a", 0);
    queue.produce_in_transaction(7, 0);
    queue.produce_in_transaction(8, 0);
    queue.end_transaction(7, false);
    queue.produce_in_transaction(7, 2);
    queue.end_transaction(7, true);
    assert_eq!(queue.fetch(&mut a, 100), "");
    assert_eq!(queue.stored(), (2, 0));
    queue.poll(&mut a, 100);
    queue.end_transaction(8, false);
    assert_eq!(queue.polled(&a, 1).unwrap(), "5-6x1");
    queue.acknowledge(&mut a, &[(5, 6, ACCEPT)]);
    assert_eq!(queue.stored(), (9, 0));
}

#[test]
fn deleting_records_in_flight_moves_the_start_offset() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[5, 5, 5]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 10), "0-9x1");
    queue.acknowledge(&mut a, &[(0, 1, RELEASE)]);
    queue.delete_records(12);
    queue.acknowledge(&mut a, &[(2, 9, ACCEPT)]);
    assert_eq!(queue.fetch(&mut a, 10), "12-14x1");
    assert_eq!(queue.stored(), (12, 0));
}

#[test]
fn compacted_records_are_archived() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let configs = [("cleanup.policy", "compact"), ("segment.ms", "1000"), ("min.cleanable.dirty.ratio", "0")];
    queue.configure(Topic, "t", &configs);
    queue.produce(&[1, 1, 1, 1]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 2), "0-1x1");
    queue.acknowledge(&mut a, &[(0, 1, RELEASE)]);
    queue.sleep_ms(2000);
    queue.produce(&[1]);
    queue.sleep_ms(60_000);
    let (fetched, first) = (queue.fetch(&mut a, 10), queue.stored().0);
    assert!(first >= 3 && fetched == format!("{first}-4x1"), "{fetched}, from {first}");
}

#[test]
fn records_outside_the_page_cache_are_delivered() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut builder = Builder::new(Template::default());
    builder.append(queue.now.wall, None, Some(&vec![7; 300_000]), &[]);
    let batch = builder.finish();
    (0..20).for_each(|_| queue.append(0, None, batch.clone()));
    queue.disks[0][0].evict();
    let mut a = queue.consumer("a", 0);
    let request = queue.fetch_request(&mut a, 12, 0);
    let response = queue.call(&a, &request);
    assert_eq!((acquired(&response), batches(&response)), ("0-11x1".into(), (0..12).collect()));
}

#[test]
fn a_new_leader_keeps_acknowledgements_and_delivery_counts() {
    let mut brokers = cluster(3, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[2, 3, 1]]);
    queue.produce(&[10]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 10), "0-9x1");
    queue.acknowledge(&mut a, &[(0, 1, ACCEPT), (2, 3, RELEASE), (6, 6, ACCEPT), (7, 7, REJECT)]);
    queue.node = 3;
    let mut b = queue.consumer("a", 1);
    let request = queue.fetch_request(&mut b, 10, 5000);
    let response = queue.call(&b, &request);
    assert_eq!(acquired(&response), "NOT_LEADER_OR_FOLLOWER");
    assert_eq!(
        (response.responses[0].partitions[0].current_leader.leader_id, response.node_endpoints[0].node_id),
        (2, 2)
    );
    queue.kill(2);
    queue.sleep_ms(15_000);
    assert_eq!(queue.fetch(&mut b, 10), "2-3x2 4-5x1 8-9x1");
}

#[test]
fn a_waiting_fetch_learns_of_a_new_leader() {
    let mut brokers = cluster(2, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let mut a = queue.consumer("a", 0);
    queue.poll(&mut a, 1);
    reassign(&mut queue, 2);
    assert_eq!(queue.polled(&a, 5000).unwrap(), "NOT_LEADER_OR_FOLLOWER");
}

#[test]
fn an_acknowledgement_is_confirmed_only_when_it_is_stored() {
    let mut brokers = cluster(4, &[("share.coordinator.state.topic.replication.factor", "1")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let coordinator = queue.coordinator();
    let leader = coordinator % 4 + 1;
    reassign(&mut queue, leader);
    queue.sleep_ms(5000);
    queue.node = leader;
    queue.produce(&[10]);
    let mut a = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut a, 10), "0-9x1");
    queue.kill(coordinator);
    let request = queue.acknowledge_request(&mut a, &[(0, 9, ACCEPT)]);
    queue.enqueue(a.connection, 2, &request);
    let response = queue.receive::<ShareAcknowledgeRequest>(&a, 120_000).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::COORDINATOR_NOT_AVAILABLE);
    queue.sleep_ms(11_000);
    assert!(queue.health_issue("share_state").unwrap().contains("COORDINATOR_NOT_AVAILABLE"));
    queue.restart(coordinator, &[0]);
    queue.sleep_ms(30_000);
    assert_eq!((queue.stored(), queue.health_issue("share_state")), ((10, 0), None));
}

#[test]
fn a_reset_fences_the_state_in_memory() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[5, 5]);
    let (mut a, mut b) = (queue.consumer("a", 0), queue.consumer("b", 1));
    assert_eq!(queue.fetch(&mut a, 10), "0-9x1");
    queue.acknowledge(&mut a, &[(0, 9, ACCEPT)]);
    queue.initialize(2, 5);
    assert_eq!(queue.fetch(&mut b, 10), "5-9x1");
    queue.initialize(3, 0);
    assert_eq!(queue.try_acknowledge(&mut b, &[(5, 9, ACCEPT)]), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(queue.stored(), (0, 0));
    assert_eq!(queue.fetch(&mut b, 10), "0-9x1");
}

#[test]
fn a_higher_start_offset_in_the_same_state_epoch_replaces_the_state_in_memory() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[5, 5, 5]);
    let (mut a, mut b) = (queue.consumer("a", 0), queue.consumer("b", 1));
    assert_eq!(queue.fetch(&mut a, 5), "0-4x1");
    queue.acknowledge(&mut a, &[(0, 4, ACCEPT)]);
    queue.initialize(1, 10);
    assert_eq!(queue.fetch(&mut b, 5), "10-14x1");
}

#[test]
fn acknowledging_between_fetches_starves_no_partition() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1], &[1]]);
    for index in [0, 1].repeat(8) {
        let batch = queue.batch(Template::default(), 1);
        queue.append(index, None, batch);
    }
    let (mut a, mut served) = (queue.consumer("a", 0), [0, 0]);
    for _ in 0..8 {
        let request = queue.fetch_request(&mut a, 1, 0);
        for (data, count) in queue.call(&a, &request).responses[0].partitions.iter().zip(&mut served) {
            *count += data.acquired_records.len();
        }
        queue.acknowledge(&mut a, &[]);
    }
    assert!(served.iter().all(|count| *count >= 3), "{served:?}");
}

/// Fetches in a session of its own, and disconnects.
pub(super) fn fetch_once(queue: &mut Queue<'_>) -> String {
    let mut consumer = queue.consumer("a", 0);
    let acquired = queue.fetch(&mut consumer, 5);
    queue.disconnect(consumer.connection);
    queue.sleep_ms(100);
    acquired
}

#[test]
fn a_back_off_passes_while_the_group_has_no_consumers() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[("vltava.share.retry.backoff.ms", "10000")]);
    queue.produce(&[1]);
    queue.sleep_ms(60_000);
    assert_eq!(fetch_once(&mut queue), "0-0x1");
    for (pause_ms, expected) in [(4_000, ""), (4_000, ""), (4_000, "0-0x2"), (19_000, ""), (600_000, "0-0x3")] {
        queue.sleep_ms(pause_ms);
        assert_eq!(fetch_once(&mut queue), expected, "after {pause_ms} ms");
    }
    queue.initialize(2, 0);
    assert_eq!(fetch_once(&mut queue), "0-0x1");
}

#[test]
fn a_new_leader_begins_a_back_off_once() {
    let mut brokers = cluster(2, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.configure(Group, "g", &[("vltava.share.retry.backoff.ms", "30000")]);
    queue.produce(&[1]);
    assert_eq!(fetch_once(&mut queue), "0-0x1");
    queue.sleep_ms(60_000);
    reassign(&mut queue, 2);
    queue.sleep_ms(5_000);
    queue.node = 2;
    assert_eq!(fetch_once(&mut queue), "");
    queue.sleep_ms(30_000);
    assert_eq!(fetch_once(&mut queue), "0-0x2");
}

#[test]
fn a_waiting_fetch_passes_more_aborted_records_and_markers_than_it_may_lock() {
    let mut brokers = cluster(1, &[("transaction.partition.verification.enable", "false")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    let configs = [("share.isolation.level", "read_committed"), ("share.partition.max.record.locks", "100")];
    queue.configure(Group, "g", &configs);
    for producer in 1..=3 {
        (0..60).for_each(|batch| queue.produce_in_transaction(producer, 2 * batch));
        queue.end_transaction(producer, false);
    }
    queue.produce(&[1]);
    let mut a = queue.consumer("a", 0);
    queue.poll(&mut a, 10);
    assert_eq!(queue.polled(&a, 400).unwrap(), "363-363x1");
}

#[test]
fn a_job_that_fails_its_whole_poll_exhausts_no_job_of_another_partition() {
    let mut brokers = cluster(1, &[]);
    let mut queue = Queue::create(&mut brokers, &[&[1][..]; 6]);
    (0..6).for_each(|index| queue.append(index, None, queue.batch(record::Template::default(), 10)));
    let (mut a, mut processed) = (queue.consumer("a", 0), 0);
    for _ in 0..100 {
        let request = queue.fetch_request(&mut a, 500, 0);
        let partitions = queue.call(&a, &request).responses.into_iter().flat_map(|topic| topic.partitions);
        let runs = Vec::from_iter(partitions.flat_map(|data| {
            data.acquired_records.into_iter().map(move |run| (data.partition_index, run.first_offset, run.last_offset))
        }));
        let has_failed = runs.iter().any(|(index, first, last)| *index == 2 && (first..=last).contains(&&3));
        for (index, first, last) in runs {
            let mut request =
                queue.acknowledge_request(&mut a, &[(first, last, if has_failed { RELEASE } else { ACCEPT })]);
            request.topics[0].partitions[0].partition_index = index;
            assert!(queue.call(&a, &request).responses[0].partitions[0].error_code.is_ok());
            processed += if has_failed { 0 } else { last - first + 1 };
        }
    }
    assert_eq!(processed, 59);
}

#[test]
fn delivered_records_count_as_traffic_of_an_unknown_rack() {
    let mut brokers = cluster(1, &[("broker.rack", "a")]);
    let mut queue = Queue::create(&mut brokers, &[&[1]]);
    queue.produce(&[3, 3]);
    let mut consumer = queue.consumer("a", 0);
    assert_eq!(queue.fetch(&mut consumer, 6), "0-5x1");
    let shards = Vec::from_iter(brokers.observe(1).into_iter().filter_map(|metrics| metrics.rack_bytes));
    let [produced, consumed] = [broker::Flow::Produce, broker::Flow::Consume]
        .map(|flow| shards.iter().map(|bytes| bytes.get(flow, broker::Locality::Unknown)).sum::<u64>());
    assert!(produced > 0 && consumed == produced, "{produced} and {consumed}");
}
