//! A restore returns every group to the restore point, because the output of later commits may be lost.

use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, commit, committed, confirm, damage, plan_at, restore_at};
use super::restore_points::after_the_restore_point;
use crate::directories::{delete_records, produce};
use crate::share_partitions::queue::{ACCEPT, Queue, create_topic};
use metadata::config::ResourceKind::Topic;
use types::Offset;

#[test]
fn committed_offsets_return_to_the_restore_point() {
    for clock_step_ms in [0, -600_000] {
        let mut brokers = start(FREQUENT_UPLOADS, &[]);
        delete_records(brokers.offload(9), "t", 1);
        ["idle", "busy", "reset"].into_iter().for_each(|group| commit(&mut brokers, group, 4));
        after_the_restore_point(brokers.offload(0), |brokers| {
            brokers.clock_step_ms = clock_step_ms;
            for (group, offset) in [("busy", 6), ("busy", 9), ("reset", 2), ("reset", 8), ("new", 7)] {
                commit(brokers, group, offset);
            }
        });
        brokers.clock_step_ms = 0;
        // The second restore reads the corrections of the first.
        restore_at(restore_at(&mut brokers, None), None).reboot();
        assert_eq!(["idle", "busy", "reset", "new"].map(|group| committed(&mut brokers, group)), [4, 4, 2, 1]);
        commit(confirm(&mut brokers), "busy", 5);
        restore_at(brokers.offload(0), None).reboot();
        assert_eq!(["idle", "busy", "reset", "new"].map(|group| committed(&mut brokers, group)), [4, 5, 2, 1]);
    }
}

#[test]
fn share_groups_return_to_the_restore_point() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let mut queue = Queue::open(brokers.offload(6), 0);
    let consumer = &mut queue.consumer("a", 0);
    queue.fetch(consumer, 6);
    queue.acknowledge(consumer, &[(0, 1, ACCEPT), (3, 3, ACCEPT)]);
    queue.offload(0);
    queue.produce_in_transaction(6, 0);
    queue.acknowledge(consumer, &[(2, 2, ACCEPT), (4, 5, ACCEPT)]);
    assert_eq!(queue.stored(), (6, 0));
    restore_at(queue.offload(0), None).reboot();
    assert_eq!(queue.stored(), (2, 1));
}

#[test]
fn compaction_keeps_the_offsets_of_the_restore_point() {
    let mut brokers = start(&[("log.cleaner.backoff.ms", "500")], &[]);
    commit(brokers.offload(9), "g", 1);
    let eager = [("internal.segment.bytes", "150"), ("min.cleanable.dirty.ratio", "0.01")];
    brokers.try_alter(Topic, "__consumer_offsets", &eager).unwrap();
    brokers.sleep_ms(400_000);
    // It is still in the active segment when the output of the later commits begins to wait.
    commit(&mut brokers, "g", 2);
    brokers.offload(0).offload(0);
    Queue::open(&mut brokers, 0).produce_in_transaction(6, 0);
    brokers.bucket.set_down(true);
    (3..9).for_each(|offset| commit(&mut brokers, "g", offset));
    brokers.sleep_ms(300_000);
    brokers.bucket.set_down(false);
    brokers.sleep_ms(120_000);
    restore_at(&mut brokers, None).reboot();
    assert_eq!(committed(&mut brokers, "g"), 2);
}

#[test]
fn deleted_records_return_as_far_as_a_group_needs_them() {
    for (position, first) in [(4, 4), (8, 7), (1, 7)] {
        let mut brokers = start(FREQUENT_UPLOADS, &[]);
        delete_records(brokers.offload(9), "t", 2);
        commit(&mut brokers, "g", position);
        after_the_restore_point(brokers.offload(0), |brokers| delete_records(brokers, "t", 7));
        restore_at(&mut brokers, None).reboot();
        assert_eq!(
            (confirm(&mut brokers).consume(), committed(&mut brokers, "g")),
            (Vec::from_iter(first..9), position)
        );
    }
}

#[test]
fn deleted_records_that_a_group_needs_and_the_bucket_lacks_are_damage() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &[]);
    commit(brokers.offload(9), "g", 2);
    after_the_restore_point(brokers.offload(0), |brokers| delete_records(brokers, "t", 8));
    assert!(damage(&brokers).contains("lacks records that were deleted after the restore point"));
}

#[test]
fn a_repartition_topic_without_transactions_returns_to_the_restore_point() {
    for (topic, first) in [("app-counts-repartition", 0), ("archive", 2)] {
        let mut brokers = start(&[NO_GRACE], &[]);
        create_topic(&mut brokers, topic, &[&[1]], &[("retention.ms", "-1")]);
        (0..2).for_each(|_| assert!(produce(&mut brokers, 1, topic, 0, "value").is_ok()));
        brokers.sleep_ms(400_000);
        after_the_restore_point(&mut brokers, |brokers| delete_records(brokers, topic, 2));
        let report = plan_at(&brokers, None).1.into_iter().find(|it| it.topic == topic).unwrap();
        assert_eq!((report.offsets, report.damage), (Offset(first)..Offset(2), Vec::new()));
    }
}

#[test]
fn an_open_transaction_is_reported_with_the_records_that_it_holds_back() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let mut queue = Queue::open(brokers.offload(3), 0);
    let report = |queue: &Queue<'_>| plan_at(queue, None).1.into_iter().find(|it| it.topic == "t").unwrap();
    queue.produce_in_transaction(6, 0);
    queue.sleep_ms(5000);
    assert_eq!(queue.health_issues(1), []);
    let warning = queue.offload(98).warning("remote_open_transaction");
    assert!(["t-0", "producer 6", "100 records from offset 3"].iter().all(|it| warning.contains(it)), "{warning}");
    assert_eq!(report(&queue).lost_records, 100);
    queue.end_transaction(6, true);
    assert_eq!((queue.offload(0).health_issues(1), report(&queue).lost_records), (Vec::new(), 0));
}

#[test]
fn a_new_group_is_restored_before_the_upload_interval_has_passed() {
    let mut brokers = start(&[NO_GRACE], &[]);
    commit(brokers.offload(6), "old", 1);
    brokers.sleep_ms(400_000);
    let mut queue = Queue::open(&mut brokers, 2);
    queue.offload(0).offload(1);
    ["first", "second"].into_iter().for_each(|group| commit(&mut queue, group, 6));
    queue.sleep_ms(6000);
    restore_at(&mut queue, None).reboot();
    assert_eq!((["first", "second"].map(|group| committed(&mut queue, group)), queue.stored().0), ([0, 0], 2));
}
