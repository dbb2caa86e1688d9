//! A restore knows what the bucket must hold, keeps transactions whole, and destroys nothing.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, confirm, damage, plan_at, restore_at};
use crate::brokers::Brokers;
use crate::directories::{delete_records, produce};
use crate::share_partitions::queue::{Queue, cluster, create_topic, message};
use log::{Disk, DynDisk};
use metadata::config::ResourceKind::Topic;
use remote::offline::{Depth, Objects, Plan, Target};
use remote::{Parallel, PartitionKeys};
use types::Offset;

const SETTINGS: &[(&str, &str)] = &[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS, NO_GRACE];

#[test]
fn a_topic_that_arrives_late_is_reported_and_never_deleted() {
    let mut brokers = start(SETTINGS, &[]);
    let keys = brokers.offload(7).objects("");
    let late = Vec::from_iter(keys.iter().map(|key| brokers.bucket.memory.objects().remove_entry(key).unwrap()));
    assert!(damage(&brokers).contains("has no manifest of the records up to offset 7"));
    restore_at(&mut brokers, None).reboot();
    assert_eq!(brokers.offload(1).consume(), [7]);
    brokers.bucket.memory.objects().extend(late);
    let left = confirm(&mut brokers).offload(0).objects("");
    assert!(keys.iter().all(|key| left.contains(key) || key.ends_with(".claim")), "{left:#?}");
}

#[test]
fn objects_that_arrive_after_an_unclean_election_are_never_deleted() {
    for visible in [0, 2] {
        let mut brokers = cluster(3, &[&[URL], SETTINGS].concat());
        create_topic(&mut brokers, "t", &[&[1]], &[SMALL_SEGMENTS, TIERED]);
        let older = brokers.offload(visible).objects("");
        let mut stale = brokers.bucket.memory.objects().clone();
        stale.retain(|key, _| visible > 0 && older.contains(key));
        let mut keys = brokers.offload(7).objects("");
        keys.retain(|key| !stale.contains_key(key));
        brokers.kill(1);
        let late = Vec::from_iter(keys.iter().map(|key| brokers.bucket.memory.objects().remove_entry(key).unwrap()));
        brokers.bucket.memory.objects().extend(stale);
        brokers.disks[0][0].remove_folder("t-0").unwrap();
        brokers.restart(1, &[0]);
        crate::missing_replicas::elect_unclean(brokers.offload(0));
        assert_eq!(brokers.offload(0).offload(1).consume(), [0, 1, 2][..=visible]);
        brokers.bucket.memory.objects().extend(late);
        let left = brokers.offload(0).objects("");
        assert!(keys.iter().all(|key| left.contains(key) || key.ends_with(".claim")), "{left:#?}");
    }
}

#[test]
fn a_forced_restore_keeps_what_an_earlier_one_has_left_out() {
    let (mut brokers, _) = with_abandoned_history();
    let data = brokers.objects(".log");
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".manifest"));
    restore_at(&mut brokers, None).reboot();
    let left = confirm(&mut brokers).offload(0).objects(".log");
    assert!(data.iter().all(|key| left.contains(key)), "{left:#?}");
}

#[test]
fn the_topics_of_a_restored_cluster_whose_backups_are_late_are_never_deleted() {
    let mut brokers = start(SETTINGS, &[]);
    let original = brokers.offload(3).bucket.memory.objects().clone();
    restore_at(&mut brokers, None).reboot();
    create_topic(confirm(&mut brokers), "born", &[&[1]], &[]);
    assert!(produce(&mut brokers, 1, "born", 0, "value").is_ok());
    let before = brokers.offload(0).bucket.keys(".log");
    brokers.bucket.memory.objects().retain(|key, _| !key.contains("/metadata/"));
    brokers.bucket.memory.objects().extend(original.into_iter().filter(|(key, _)| key.contains("/metadata/")));
    assert!(damage(&brokers).contains("lacks the metadata backups of a later restore"));
    restore_at(&mut brokers, None).reboot();
    let left = confirm(&mut brokers).offload(0).bucket.keys(".log");
    assert!(before.iter().all(|key| left.contains(key)), "{left:#?}");
}

#[test]
fn a_partition_that_is_newer_than_the_backup_is_named_and_can_be_copied() {
    let mut brokers = start(SETTINGS, &[]);
    let older = brokers.offload(3).bucket.memory.objects().clone();
    let topics = vec![message!(create_partitions_request::CreatePartitionsTopic {
        name: "t".into(),
        count: 2,
        assignments: None
    })];
    brokers.exchange(1, 3, &message!(CreatePartitionsRequest { topics, timeout_ms: 1000 }));
    assert!(produce(brokers.offload(0), 1, "t", 1, "value").is_ok());
    brokers.offload(0).bucket.memory.objects().retain(|key, _| !key.contains("/metadata/"));
    brokers.bucket.memory.objects().extend(older.into_iter().filter(|(key, _)| key.contains("/metadata/")));
    assert!(plan_at(&brokers, None).0.notes.concat().contains("the partitions of t from 1 on are not restored"));
    let (restore, _) = plan_at(restore_at(&mut brokers, None), None);
    let added = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap().remove(1);
    assert_eq!((added.offsets, added.damage), (Offset(0)..Offset(1), Vec::new()));
}

#[test]
fn a_topic_that_a_static_setting_excludes_is_named() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], ("vltava.log.remote.backup.enable", "false")], &[]);
    assert!(plan_at(brokers.offload(1), None).0.excluded_topics().is_some_and(|note| note.ends_with(": t")));
}

#[test]
#[should_panic(expected = "only outdated metadata backups")]
fn a_node_that_keeps_the_old_bucket_after_a_move_exits() {
    let mut brokers = cluster(3, &[&[URL], SETTINGS].concat());
    brokers.offload(0);
    (1..=3).for_each(|node| brokers.kill(node));
    let old = std::sync::Arc::new(super::bucket::TestBucket::default());
    old.memory.objects().clone_from(&brokers.bucket.memory.objects());
    brokers.other_bucket = Some((3, old));
    // The controller's first backup comes late, so the copy passes at first.
    brokers.bucket.set_down(true);
    [1, 2].into_iter().for_each(|node| brokers.restart(node, &[0]));
    brokers.offload(0).restart(3, &[0]);
    brokers.offload(0).bucket.set_down(false);
    brokers.offload(0).offload(0);
}

#[test]
fn the_first_backup_of_each_controller_survives_the_loss_of_one_object() {
    let mut brokers = start(SETTINGS, &[]);
    brokers.offload(0).kill(1);
    let earlier = brokers.bucket.keys(".metadata");
    brokers.restart(1, &[0]);
    let written = (0..10_000).find_map(|_| {
        let mut keys = brokers.bucket.keys(".metadata");
        keys.retain(|key| !earlier.contains(key));
        brokers.sleep_ms(1);
        (!keys.is_empty()).then_some(keys)
    });
    assert_eq!(written.expect("a backup").len(), 2);
}

#[test]
fn an_older_metadata_backup_does_not_bring_back_a_shorter_retention() {
    let mut brokers = start(SETTINGS, &[("retention.ms", "3600000")]);
    let mut older = brokers.offload(0).bucket.memory.objects().clone();
    brokers.try_alter(Topic, "t", &[("retention.ms", "-1")]).unwrap();
    older.extend(brokers.offload(7).bucket.keys(".metadata").into_iter().map(|key| (key, "damaged".into())));
    brokers.bucket.memory.objects().extend(older);
    assert!(damage(&brokers).contains(".metadata is corrupt"));
    restore_at(&mut brokers, None).clock_step_ms = 86_400_000;
    brokers.reboot();
    assert_eq!(confirm(&mut brokers).offload(0).offload(0).consume(), Vec::from_iter(0..7));
}

#[test]
fn a_restored_cluster_deletes_nothing_until_it_is_confirmed() {
    let mut brokers = start(SETTINGS, &[]);
    let before = brokers.offload(7).bucket.keys("");
    restore_at(&mut brokers, None).reboot();
    delete_records(&mut brokers, "t", 4);
    let left = brokers.offload(0).delete_topic().offload(0).bucket.keys("");
    assert!(before.iter().all(|key| left.contains(key)), "{left:#?}");
    assert_eq!(confirm(&mut brokers).bucket.keys(".log"), [""; 0]);
}

#[test]
fn a_restored_partition_has_no_leader_without_its_objects() {
    let mut brokers = start(SETTINGS, &[]);
    let all = restore_at(brokers.offload(7), None).bucket.memory.objects().clone();
    brokers.bucket.memory.objects().retain(|key, _| key.ends_with(".metadata"));
    brokers.reboot();
    assert!(brokers.warning("remote_object_damaged").contains("has no manifest"));
    assert_eq!(
        brokers.exchange(1, 11, &list_request(LATEST)).topics[0].partitions[0].error_code,
        types::ErrorCode::NOT_LEADER_OR_FOLLOWER
    );
    assert_ne!(brokers.fetch_at(5).error_code, types::ErrorCode::OFFSET_OUT_OF_RANGE);
    brokers.bucket.memory.objects().extend(all);
    assert_eq!(brokers.offload(0).offload(0).consume(), Vec::from_iter(0..7));
}

#[test]
#[should_panic(expected = "vltava.remote.storage.url is not set, but this cluster has a bucket")]
fn a_broker_cannot_join_a_restored_cluster_without_the_url() {
    let mut brokers = start(SETTINGS, &[]);
    restore_at(brokers.offload(7), None).reboot();
    brokers.own = vec![(2, URL.0.to_owned(), String::new())];
    brokers.add(1);
    brokers.offload(0);
}

#[test]
fn transactions_after_the_restore_point_are_aborted() {
    for configs in [&[TIERED][..], &[]] {
        let mut brokers = start(SETTINGS, configs);
        create_topic(&mut brokers, "stuck", &[&[1]], &[]);
        let mut queue = Queue::open(&mut brokers, 0);
        queue.produce_in_transaction(6, 0);
        queue.end_transaction(6, true);
        // The marker of this part never arrives, so it is not uploaded.
        let (producer_id, producer_epoch, base_sequence) =
            (types::ProducerId(7), types::ProducerEpoch(0), types::Sequence(0));
        let part = queue.batch(
            record::Template { producer_id, producer_epoch, base_sequence, transactional: true, ..Default::default() },
            1,
        );
        let request = wire::ProduceRequest {
            transactional_id: Some("id".into()),
            ..crate::requests::produce("stuck", 0, -1, part)
        };
        assert!(queue.offload(0).exchange(1, 9, &request).responses[0].partition_responses[0].error_code.is_ok());
        queue.produce_in_transaction(7, 0);
        queue.write(3);
        queue.end_transaction(7, true);
        assert_eq!(queue.offload(1).consume(), [0, 1, 3, 4, 5, 6, 7, 9]);
        assert_eq!(Vec::from_iter(plan_at(&queue, None).1.iter().filter_map(|it| it.rolled_back())), [(1, Offset(3))]);
        for _ in 0..2 {
            restore_at(&mut queue, None).reboot();
            assert_eq!(confirm(&mut queue).consume(), [0, 1, 5, 6, 7, 9]);
        }
    }
}

#[test]
fn a_share_group_does_not_start_beyond_the_restored_end() {
    let mut brokers = start(SETTINGS, &[]);
    let mut queue = Queue::open(brokers.offload(3), 9);
    restore_at(queue.offload(0), None).reboot();
    assert_eq!(queue.stored().0, 3);
}

#[test]
fn an_earlier_point_undoes_later_deletions_and_writes() {
    for configs in [&[TIERED, KEEPS_ACTIVE][..], &[]] {
        let mut brokers = start(FREQUENT_UPLOADS, configs);
        brokers.offload(4).reboot();
        let key = brokers.offload(5).bucket.keys(".metadata").pop().unwrap();
        let (point, backup) = (plan_at(&brokers, None).0.backed_up_at, brokers.bucket.memory.objects()[&key].clone());
        delete_records(brokers.offload(4), "t", 11);
        let data = brokers.offload(0).delete_topic().offload(0).bucket.keys(".log");
        // Only one point per hour is kept.
        brokers.bucket.memory.objects().insert(key, backup);
        assert!(plan_at(&brokers, None).0.points().unwrap().iter().any(|it| it.created_at == point));
        restore_at(&mut brokers, Some(point)).reboot();
        assert_eq!(confirm(&mut brokers).offload(1).consume(), Vec::from_iter(0..10));
        assert_eq!(brokers.health_issues(1), []);
        assert!(data.iter().all(|key| brokers.bucket.memory.objects().contains_key(key)));
    }
}

#[test]
fn retention_during_a_check_is_not_damage() {
    let mut brokers = start(SETTINGS, &[]);
    let ((restore, reports), bucket) = (plan_at(brokers.offload(9), None), brokers.bucket.clone());
    let keys = &PartitionKeys::new(&restore.cluster_id, reports[0].partition);
    let objects = Objects { bucket: &*bucket, keys, parallel: Parallel::SERIAL };
    let mut plan = Plan::read(objects, Target::default()).unwrap();
    delete_records(&mut brokers, "t", 4);
    let lost = brokers.offload(0).objects(".log").pop().unwrap();
    bucket.memory.objects().remove(&lost);
    plan.check(objects, Depth::Listing).unwrap();
    assert_eq!(plan.damage().len(), 3);
    plan.excuse_deleted(objects, Target::default()).unwrap();
    assert!(matches!(&plan.damage()[..], [only] if only.reason.contains(&lost)));
}

#[test]
fn records_that_a_consumer_purged_after_the_restore_point_return() {
    let mut brokers = start(&[NO_GRACE], &[("retention.ms", "-1")]);
    let mut queue = Queue::open(&mut brokers, 0);
    for producer in [6, 7] {
        queue.produce_in_transaction(producer, 0);
        queue.end_transaction(producer, true);
    }
    delete_records(queue.offload(0), "t", 3);
    queue.sleep_ms(400_000);
    delete_records(&mut queue, "t", 6);
    queue.sleep_ms(1500);
    restore_at(&mut queue, None).reboot();
    assert_eq!(queue.consume(), [3, 4]);
}

/// A confirmed restore has left out offsets 3 to 8, and offset 3 has a new record, whose timestamp is returned.
fn with_abandoned_history() -> (Brokers, i64) {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let key = brokers.offload(3).bucket.keys(".metadata").pop().unwrap();
    let (point, backup) = (plan_at(&brokers, None).0.backed_up_at, brokers.bucket.memory.objects()[&key].clone());
    brokers.offload(6).bucket.memory.objects().insert(key, backup);
    restore_at(&mut brokers, Some(point)).reboot();
    let written = confirm(&mut brokers).write(1)[0];
    brokers.offload(0);
    (brokers, written)
}

#[test]
fn an_abandoned_manifest_never_stands_in_for_a_missing_one() {
    let (mut brokers, written) = with_abandoned_history();
    let (manifests, data) = (brokers.objects(".manifest"), brokers.objects(".log"));
    let [_, newest] = &manifests[..] else { panic!("{manifests:?}") };
    brokers.bucket.memory.objects().remove(newest);
    brokers.reboot();
    assert!(brokers.warning("remote_object_damaged").contains("has no manifest") && damage(&brokers).contains(newest));
    assert_eq!(brokers.objects(".log"), data);
    restore_at(&mut brokers, None).reboot();
    assert_eq!((brokers.consume(), headers(&brokers.fetch_at(3))[0].max_timestamp.0), (vec![0, 1, 2, 3], written));
}

#[test]
fn an_abandoned_manifest_never_stands_in_for_that_of_a_deleted_topic() {
    let (mut brokers, _) = with_abandoned_history();
    let newest = brokers.objects(".manifest").pop().unwrap();
    brokers.delete_topic().offload(0).bucket.memory.objects().remove(&newest);
    let (restore, _) = plan_at(&brokers, None);
    let stored = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap().remove(0);
    assert!(stored.offsets == (Offset(0)..Offset(4)) && stored.damage[0].reason.contains(&newest), "{stored:?}");
}

#[test]
fn a_point_from_before_a_confirmed_restore_is_refused() {
    let (mut brokers, _) = with_abandoned_history();
    let key = brokers.bucket.keys(".metadata").pop().unwrap();
    let (point, backup) = (plan_at(&brokers, None).0.backed_up_at, brokers.bucket.memory.objects()[&key].clone());
    restore_at(&mut brokers, None).reboot();
    confirm(&mut brokers).bucket.memory.objects().insert(key, backup);
    assert!(plan_at(&brokers, Some(point)).1[0].damage[0].reason.contains("a later restore"));
}

#[test]
fn only_what_a_forced_restore_has_left_out_stays_until_a_purge() {
    let mut brokers = start(SETTINGS, &[]);
    let index = brokers.offload(20).objects(".index").remove(1);
    brokers.bucket.memory.objects().remove(&index);
    restore_at(&mut brokers, None).reboot();
    delete_records(confirm(&mut brokers), "t", 20);
    assert_eq!(brokers.offload(0).objects(".log"), [index.replace(".index", ".0.log")]);
    let (restore, reports) = plan_at(&brokers, None);
    let kept = brokers.bucket.memory.objects()[&index.replace(".index", ".0.log")].len();
    assert_eq!(restore.kept_bytes(&reports[0]), Ok(kept as u64));
    let topic = &restore.stored_topics().unwrap()[0];
    assert_eq!(
        (restore.purge(topic), restore.purge(topic), brokers.objects(".log")),
        (Ok(true), Ok(false), Vec::new())
    );
}

#[test]
fn the_report_names_the_topics_that_are_not_uploaded() {
    let mut brokers = start(SETTINGS, &[TIERED, ("remote.log.copy.disable", "true")]);
    assert!(plan_at(brokers.offload(1), None).0.notes[0].ends_with("their parts of transactions: t"));
}

#[test]
fn a_repeated_restore_leaves_out_what_the_first_has_written() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    create_topic(&mut brokers, "empty", &[&[1]], &[]);
    let point = plan_at(brokers.offload(3), None).0.backed_up_at;
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".manifest"));
    restore_at(&mut brokers, None).reboot();
    let (_, reports) = plan_at(brokers.offload(2), Some(point));
    assert!(reports.iter().all(|it| it.damage.is_empty() == (it.topic != "t")));
    restore_at(&mut brokers, Some(point)).reboot();
    assert_eq!(confirm(&mut brokers).consume(), [0, 1, 2]);
}

/// Offsets 0 to 2 are a transaction from before the restore point.
fn with_uploaded_transaction(brokers: &mut Brokers) -> Queue<'_> {
    let mut queue = Queue::open(brokers, 0);
    queue.produce_in_transaction(6, 0);
    queue.end_transaction(6, true);
    queue.sleep_ms(400_000);
    queue
}

/// Runs `change`, and leaves the bucket with the metadata backups from before it.
pub fn after_the_restore_point(brokers: &mut Brokers, change: impl FnOnce(&mut Brokers)) {
    let before = brokers.bucket.memory.objects().clone();
    change(brokers);
    brokers.offload(0).offload(0).offload(0);
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
    brokers.bucket.memory.objects().extend(before.into_iter().filter(|(key, _)| key.ends_with(".metadata")));
}

#[test]
fn a_commit_that_a_clock_has_dated_before_the_restore_point_is_reported() {
    for (step_ms, was_empty) in [(0, false), (-600_000, false), (0, true), (-600_000, true)] {
        let mut brokers = start(SETTINGS, &[]);
        if was_empty {
            brokers.sleep_ms(400_000);
        } else {
            with_uploaded_transaction(&mut brokers);
        }
        after_the_restore_point(&mut brokers, |brokers| {
            brokers.clock_step_ms = step_ms;
            let mut queue = Queue::open(brokers, 0);
            queue.produce_in_transaction(7, 0);
            queue.end_transaction(7, true);
        });
        let reports = plan_at(&brokers, None).1;
        let counts = (
            reports.iter().filter(|it| it.rolled_back().is_some()).count(),
            reports.iter().filter(|it| it.has_backdated_commit()).count(),
        );
        assert_eq!(counts, if step_ms == 0 { (1, 0) } else { (0, 1) });
    }
}

#[test]
fn a_new_replica_keeps_the_objects_that_a_consumer_has_purged() {
    let mut brokers = start(&[NO_GRACE], &[("retention.ms", "-1")]);
    let data = with_uploaded_transaction(&mut brokers).objects(".log");
    delete_records(&mut brokers, "t", 3);
    brokers.add(1);
    crate::storage::reassign(brokers.offload(0), "t", &[2]);
    assert!(!data.is_empty() && brokers.offload(0).objects(".log") == data);
}

#[test]
fn purged_records_return_although_later_ones_were_never_uploaded() {
    let mut brokers = start(&[], &[("retention.ms", "-1")]);
    with_uploaded_transaction(&mut brokers);
    after_the_restore_point(&mut brokers, |brokers| {
        brokers.bucket.set_down(true);
        // The upload of the first one begins, and is retried.
        brokers.write(2);
        brokers.sleep_ms(330_000);
        delete_records(brokers, "t", 5);
        brokers.bucket.set_down(false);
    });
    let lost = plan_at(&brokers, None).1.into_iter().flat_map(|it| it.damage);
    assert_eq!(Vec::from_iter(lost.map(|it| (it.offsets.start.0, it.offsets.end.0))), [(4, 5)]);
    restore_at(&mut brokers, None).reboot();
    assert_eq!(brokers.offload(1).consume(), [0, 1, 3, 5]);
}

#[test]
fn a_deletion_is_reported_although_its_leader_could_not_commit_it() {
    let mut brokers = start(&[], &[]);
    with_uploaded_transaction(&mut brokers).bucket.set_down(true);
    delete_records(&mut brokers, "t", 3);
    brokers.reboot();
    brokers.bucket.set_down(false);
    assert!(
        plan_at(brokers.offload(0).offload(0), None).1.iter().any(|it| it.topic == "t" && it.deleted_at().is_some())
    );
}

#[test]
fn a_second_restore_names_what_the_first_has_left_out() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let lost = brokers.offload(9).objects(".log").remove(1);
    let point = plan_at(&brokers, None).0.backed_up_at;
    brokers.bucket.memory.objects().remove(&lost);
    restore_at(&mut brokers, None).reboot();
    let (restore, reports) = plan_at(brokers.offload(1), None);
    assert!(restore.notes[0].ends_with(&format!("--point {}", point.0)), "{:?}", restore.notes);
    assert!(reports[0].skipped()[0].ends_with("damaged records at offsets 2 to 3"), "{:?}", reports[0].skipped());
}

/// Runs `change`, and returns the restore point from before it, whose backup stays in the bucket.
pub fn point_before(brokers: &mut Brokers, change: impl FnOnce(&mut Brokers)) -> Option<types::Timestamp> {
    let key = brokers.offload(0).bucket.keys(".metadata").pop().unwrap();
    let (point, backup) = (plan_at(brokers, None).0.backed_up_at, brokers.bucket.memory.objects()[&key].clone());
    change(brokers);
    brokers.offload(0).bucket.memory.objects().insert(key, backup);
    Some(point)
}

fn kept_configs(brokers: &Brokers, point: Option<types::Timestamp>) -> String {
    let (restore, reports) = plan_at(brokers, point);
    Vec::from_iter(restore.kept_configs(&reports).iter().map(|it| format!("{}={}", it.name, it.value))).join(" ")
}

#[test]
fn a_point_has_the_retention_of_its_time() {
    let compact = ("cleanup.policy", "compact");
    for (default, mistake, kept) in [
        (("log.cleanup.policy", "delete"), compact, ""),
        (("log.cleanup.policy", "compact"), ("cleanup.policy", "delete"), "cleanup.policy=compact"),
        (("log.retention.ms", "-1"), ("retention.ms", "3600000"), "retention.ms=-1"),
    ] {
        let mut brokers = start(&[FREQUENT_UPLOADS[0], default], &[]);
        let point = point_before(brokers.offload(9), |it| it.try_alter(Topic, "t", &[mistake]).unwrap());
        assert_eq!(kept_configs(&brokers, point), kept);
        if mistake == compact {
            restore_at(&mut brokers, point).reboot();
            assert_eq!(confirm(&mut brokers).offload(0).offload(0).consume(), Vec::from_iter(0..9));
        }
    }
}

#[test]
fn a_point_whose_policy_is_unknown_keeps_everything() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let compact = |it: &mut Brokers| it.try_alter(Topic, "t", &[("cleanup.policy", "compact")]).unwrap();
    let point = point_before(brokers.offload(9), compact);
    let key = brokers.objects(".manifest").remove(0);
    let mut manifest = remote::Manifest::decode(&brokers.bucket.memory.objects()[&key]).unwrap();
    manifest.retention_history.clear();
    brokers.bucket.memory.objects().insert(key, manifest.encode());
    assert_eq!(kept_configs(&brokers, point), "retention.ms=-1");
}

#[test]
fn the_newest_point_has_its_records_even_after_another_restore() {
    for is_repetition in [false, true] {
        let mut brokers = start(FREQUENT_UPLOADS, &[]);
        let point = plan_at(brokers.offload(7).offload(0), None).0.backed_up_at;
        after_the_restore_point(&mut brokers, |brokers| delete_records(brokers.offload(2), "t", 9));
        if is_repetition {
            restore_at(&mut brokers, None);
        }
        assert_eq!(plan_at(&brokers, Some(point)).1[0].damage, []);
        restore_at(&mut brokers, Some(point)).reboot();
        assert_eq!(brokers.consume(), Vec::from_iter(0..if is_repetition { 9 } else { 7 }));
    }
}

#[test]
fn a_point_keeps_what_is_intact_after_a_repair() {
    for (suffix, expected) in [(".index", &[0, 1, 2, 3, 4, 5, 6][..]), (".log", &[0, 1, 3, 4, 5, 6])] {
        let mut brokers = start(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS], &[]);
        let lost = brokers.offload(7).objects(suffix).remove(1);
        let point = point_before(&mut brokers, |brokers| {
            delete_records(brokers, "t", 3);
            brokers.offload(0).bucket.memory.objects().remove(&lost);
        });
        let (restore, reports) = plan_at(&brokers, point);
        assert_eq!(Vec::from_iter(reports[0].damage.iter().map(|it| it.offsets.clone())), [Offset(2)..Offset(3)]);
        assert_eq!(restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap()[0].never_uploaded(), []);
        restore_at(&mut brokers, point).reboot();
        assert_eq!(brokers.consume(), expected);
    }
}

#[test]
fn a_repair_replaces_the_whole_batch_at_the_log_start_offset() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS], &[]);
    let mut batch = record::Builder::new(Default::default());
    (0..3).for_each(|_| batch.append(brokers.now.wall, None, Some(b"value"), &[]));
    brokers.exchange(1, 9, &crate::requests::produce("t", 0, -1, batch.finish()));
    let lost = brokers.offload(0).objects(".log").remove(0);
    let point = point_before(&mut brokers, |brokers| {
        delete_records(brokers, "t", 1);
        brokers.offload(0).bucket.memory.objects().remove(&lost);
    });
    assert_eq!(plan_at(&brokers, point).1[0].damage, []);
    restore_at(&mut brokers, point).reboot();
    assert_eq!(brokers.consume(), [0, 1, 2]);
}

#[test]
fn a_point_reports_the_offsets_that_no_extent_has() {
    for (at, offsets, expected) in [(1, 2..4, &[0, 1, 4, 5][..]), (2, 4..6, &[0, 1, 2, 3])] {
        let mut brokers = start(FREQUENT_UPLOADS, &[]);
        let point = point_before(brokers.offload(6), |brokers| delete_records(brokers, "t", 6));
        let key = brokers.objects(".manifest").remove(0);
        let mut manifest = remote::Manifest::decode(&brokers.bucket.memory.objects()[&key]).unwrap();
        manifest.retired.remove(at);
        brokers.bucket.memory.objects().insert(key, manifest.encode());
        let damage = plan_at(&brokers, point).1.remove(0).damage;
        assert_eq!(Vec::from_iter(damage.iter().map(|it| it.offsets.start.0..it.offsets.end.0)), [offsets]);
        restore_at(&mut brokers, point).reboot();
        assert_eq!(brokers.consume(), expected);
    }
}

#[test]
fn the_segments_of_an_expired_page_go_after_a_restore_without_a_manifest() {
    let mut brokers = start(SETTINGS, &[]);
    brokers.offload(20).bucket.memory.objects().retain(|key, _| !key.ends_with(".manifest"));
    restore_at(&mut brokers, None).reboot();
    delete_records(confirm(&mut brokers), "t", 20);
    assert_eq!(brokers.offload(0).objects(".log"), [""; 0]);
}

#[test]
fn a_partition_that_is_added_again_after_a_restore_is_in_conflict() {
    let mut brokers = start(SETTINGS, &[]);
    let add = |brokers: &mut Brokers| {
        let topic = message!(create_partitions_request::CreatePartitionsTopic {
            name: "t".into(),
            count: 2,
            assignments: None
        });
        brokers.exchange(1, 3, &message!(CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1000 }));
        assert!(produce(brokers.offload(0), 1, "t", 1, "value").is_ok());
    };
    after_the_restore_point(brokers.offload(3), add);
    restore_at(&mut brokers, None).reboot();
    add(confirm(&mut brokers));
    assert!(brokers.offload(0).warning("remote_conflict").contains("added again"));
    assert_eq!(brokers.warning("remote_object_damaged"), "");
    let (restore, _) = plan_at(&brokers, None);
    let added = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap().remove(1);
    assert_eq!((added.offsets, added.damage), (Offset(0)..Offset(1), Vec::new()));
}

#[test]
fn a_repeated_restore_hands_out_other_producer_ids() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let point = plan_at(brokers.offload(1), None).0.backed_up_at;
    let mut ids = Vec::new();
    for loses_backups in [false, true, false] {
        let original = brokers.bucket.keys(".metadata");
        restore_at(&mut brokers, Some(point)).reboot();
        let request = message!(InitProducerIdRequest { transactional_id: None });
        // The first request may only fetch a block of ids.
        brokers.exchange(1, 4, &request);
        ids.push(brokers.offload(0).exchange(1, 4, &request).producer_id);
        brokers.kill(1);
        for key in brokers.bucket.keys(".metadata").into_iter().filter(|key| loses_backups && !original.contains(key)) {
            brokers.bucket.memory.objects().insert(key, "damaged".into());
        }
    }
    assert!(0 < ids[0] && ids[0] < ids[1] && ids[1] < ids[2], "{ids:?}");
}

#[test]
fn a_point_has_the_cleaned_offset_of_its_time() {
    for cleaned_offset in [Offset(0), Offset(100)] {
        let mut brokers =
            start(FREQUENT_UPLOADS, &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.0001")]);
        let key = brokers.offload(2).objects(".manifest").remove(0);
        brokers.kill(1);
        // As if compaction had been ahead of the upload.
        let manifest = remote::Manifest::decode(&brokers.bucket.memory.objects()[&key]).unwrap();
        brokers.bucket.memory.objects().insert(key, remote::Manifest { cleaned_offset, ..manifest }.encode());
        brokers.reboot();
        let point = point_before(&mut brokers, |brokers| {
            brokers.offload(20).offload(3);
        });
        let key = brokers.objects(".manifest").remove(0);
        let latest = remote::Manifest::decode(&brokers.bucket.memory.objects()[&key]).unwrap().cleaned_offset;
        assert!(Offset(2) < latest && latest < Offset(100), "{latest}");
        let report = plan_at(&brokers, point).1.remove(0);
        assert_eq!(report.may_lack_compacted_values(), cleaned_offset > Offset(0));
        assert_eq!((report.offsets, report.damage), (Offset(0)..Offset(2), Vec::new()));
    }
}

#[test]
fn a_point_is_exact_across_a_quorum_recovery() {
    for written_before in [0, 2] {
        let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
        create_topic(brokers.offload(0), "t", &[&[1, 2, 3]], &[("min.insync.replicas", "1")]);
        let point = point_before(brokers.offload(3), |brokers| {
            brokers.offload(written_before);
            (1..=3).for_each(|node| brokers.kill(node));
            broker::Recovery::plan(&DynDisk::all(&brokers.disks[0]), None, None).unwrap().apply().unwrap();
            brokers.reboot();
            brokers.offload(2);
        });
        let (restore, mut reports) = plan_at(&brokers, point);
        let report = reports.remove(0);
        assert_eq!((report.offsets, report.damage, restore.notes), (Offset(0)..Offset(3), Vec::new(), Vec::new()));
    }
}
