//! A running cluster keeps its bucket complete, at a cost that follows the traffic.

use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, damage, plan_at};
use crate::brokers::Brokers;
use crate::directories::{delete_records, produce};
use crate::share_partitions::queue::{cluster, create_topic};
use metadata::config::ResourceKind::{Broker, Topic};
use metadata::remote_storage::READ_ONLY;
use std::sync::atomic::Ordering::Relaxed;
use types::{ErrorCode, Offset, Timestamp};

#[test]
fn local_retention_keeps_the_last_copy_without_waiting_for_a_sweep() {
    for is_corrupt in [false, true] {
        let mut brokers = cluster(2, &[URL, FREQUENT_UPLOADS[0]]);
        create_topic(&mut brokers, "t", &[&[1, 2]], &[SMALL_SEGMENTS, TIERED]);
        let key = brokers.offload(12).objects(".log").remove(2);
        let length = brokers.bucket.memory.objects().remove(&key).unwrap().len();
        brokers.bucket.memory.objects().extend(is_corrupt.then(|| (key, vec![7; length].into())));
        brokers.try_alter(Topic, "t", &[KEEPS_NOTHING]).unwrap();
        assert_eq!(brokers.offload(0).offload(0).offset(EARLIEST_LOCAL), 12);
        assert_eq!((brokers.consume(), brokers.health_issues(2)), (Vec::from_iter(0..12), Vec::new()));
    }
}

#[test]
fn a_follower_that_was_away_keeps_the_last_copy_and_uploads_it_as_the_leader() {
    for suffix in [".log", ".index"] {
        let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
        create_topic(&mut brokers, "t", &[&[1, 2]], &[SMALL_SEGMENTS, TIERED, ("min.insync.replicas", "1")]);
        brokers.offload(7).stop(2);
        brokers.offload(0).try_alter(Topic, "t", &[KEEPS_ACTIVE]).unwrap();
        assert_eq!(brokers.offload(0).offset(EARLIEST_LOCAL), 6);
        let key = brokers.objects(suffix).remove(0);
        let length = brokers.bucket.memory.objects()[&key].len();
        brokers.bucket.memory.objects().insert(key.clone(), vec![7; length].into());
        brokers.restart(2, &[0]);
        let issues = brokers.offload(0).offload(0).health_issues(2);
        assert!(issues.iter().any(|it| it.kind == "remote_object_unverified" && it.text.contains(&key)), "{issues:?}");
        brokers.kill(1);
        assert_eq!(damage(brokers.offload(0).offload(0).offload(0).offload(0)), "");
    }
}

#[test]
fn the_sweep_names_a_missing_object_that_has_no_local_copy() {
    let mut brokers = start(&[FREQUENT_SWEEPS], &[TIERED, KEEPS_ACTIVE]);
    let key = brokers.offload(7).objects(".log").remove(1);
    let intact = brokers.bucket.memory.objects().remove(&key).unwrap();
    assert!(brokers.offload(0).warning("remote_object_damaged").contains(&key));
    brokers.bucket.memory.objects().insert(key, intact);
    assert_eq!(brokers.offload(0).health_issues(1), []);
}

#[test]
fn a_lost_bucket_is_filled_again_once_the_operator_accepts_it() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS], &[]);
    brokers.offload(7).bucket.memory.objects().clear();
    assert!(brokers.offload(0).warning("remote_backup_failing").contains("Replace a lost bucket"));
    assert_eq!(brokers.bucket.keys(".metadata"), [""; 0]);
    brokers.try_alter(Broker, "", &[(READ_ONLY, "true")]).unwrap();
    brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
    assert_eq!(damage(brokers.offload(0).offload(0).offload(0)), "");
    assert_eq!(plan_at(&brokers, None).1[0].offsets, Offset(0)..Offset(7));
}

#[test]
fn the_restore_points_follow_the_uploads_to_a_replaced_bucket() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS], &[]);
    let accept = |brokers: &mut Brokers| {
        for value in ["true", "false"] {
            brokers.offload(0).try_alter(Broker, "", &[(READ_ONLY, value)]).expect("the value is valid");
        }
    };
    // The leader claims the partition several times within its epoch.
    accept(brokers.offload(3));
    brokers.offload(0).bucket.memory.objects().clear();
    accept(&mut brokers);
    let point = plan_at(brokers.offload(0).offload(0).offload(0).offload(4), None).0.backed_up_at;
    assert_eq!(plan_at(&brokers, Some(point)).1[0].offsets, Offset(0)..Offset(7));
}

#[test]
fn records_are_uploaded_although_their_offsets_were_deleted_before_a_power_loss() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    delete_records(brokers.offload(2), "t", 2);
    let key = brokers.offload(0).objects(".manifest").remove(0);
    brokers.kill(1);
    // As if three more records had been deleted, and neither they nor the log start offset had reached the disk.
    let manifest = remote::Manifest::decode(&brokers.bucket.memory.objects()[&key]).unwrap();
    brokers.bucket.memory.objects().insert(key, remote::Manifest { start: Offset(5), ..manifest }.encode());
    brokers.reboot();
    brokers.offload(6).reboot();
    assert_eq!(brokers.consume(), Vec::from_iter(2..8));
    assert_eq!(plan_at(&brokers, None).1[0].offsets, Offset(2)..Offset(8));
}

#[test]
fn a_failed_part_does_not_discard_its_segment() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    brokers.try_alter(Topic, "t", &[(SMALL_SEGMENTS.0, "100000")]).unwrap();
    brokers.bucket.is_flaky.store(true, Relaxed);
    assert_eq!(plan_at(brokers.offload(8), None).1[0].offsets.end, Offset(8));
    assert_eq!((brokers.objects(".index").len(), brokers.objects(".log").len()), (1, 4));
}

#[test]
fn refused_deletions_raise_a_warning() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &[]);
    brokers.offload(7).bucket.refuses_deletions.store(true, Relaxed);
    delete_records(&mut brokers, "t", 7);
    assert!(brokers.offload(0).warning("remote_deletion_failing").contains("AccessDenied"));
    brokers.bucket.refuses_deletions.store(false, Relaxed);
    assert_eq!((brokers.offload(0).offload(0).objects(".log"), brokers.health_issues(1)), (Vec::new(), Vec::new()));
}

#[test]
fn a_future_timestamp_does_not_block_local_retention() {
    let mut brokers = start(&[], &[TIERED, KEEPS_NOTHING]);
    let mut batch = record::Builder::new(Default::default());
    batch.append(Timestamp(brokers.now.wall.0 + 3_000_000), None, Some(b"value"), &[]);
    brokers.exchange(1, 9, &crate::requests::produce("t", 0, -1, batch.finish()));
    assert_eq!(brokers.offload(5).offset(EARLIEST_LOCAL), 6);
}

#[test]
fn a_clean_stop_uploads_what_is_pending_but_does_not_wait_for_an_outage() {
    let mut brokers = start(&[], &[]);
    let written = brokers.offload(0).write(1)[0];
    brokers.stop(1);
    let (restore, reports) = plan_at(&brokers, None);
    assert!(reports[0].offsets.end == Offset(1) && restore.complete_at() >= Some(Timestamp(written)), "{reports:?}");
    brokers.reboot();
    brokers.write(1);
    brokers.bucket.set_down(true);
    assert!(brokers.stop(1) < 1000);
}

#[test]
fn small_uploads_are_merged() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    for _ in 0..12 {
        assert_eq!(produce(&mut brokers, 1, "t", 0, "value"), ErrorCode::NONE);
        brokers.sleep_ms(5000);
    }
    assert!(brokers.objects(".0.log").len() <= 4, "{:#?}", brokers.objects(""));
    brokers.try_alter(Topic, "t", &[KEEPS_NOTHING]).unwrap();
    assert_eq!((brokers.offload(0).offset(EARLIEST_LOCAL), brokers.consume()), (12, Vec::from_iter(0..12)));
}

#[test]
fn a_small_upload_has_no_index_object() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0]], &[]);
    assert_eq!(produce(&mut brokers, 1, "t", 0, "value"), ErrorCode::NONE);
    assert_eq!((brokers.offload(0).objects(".log").len(), brokers.objects(".index").len()), (1, 0));
}

#[test]
fn a_leader_does_not_merge_the_uploads_of_a_log_that_it_inherited() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let upload = |brokers: &mut Brokers, count: usize| {
        for _ in 0..count {
            assert_eq!(produce(brokers, 1, "t", 0, "value"), ErrorCode::NONE);
            brokers.sleep_ms(5000);
        }
        brokers.objects(".log")
    };
    let inherited = upload(brokers.offload(0), 2);
    brokers.reboot();
    let all = upload(&mut brokers, 6);
    assert!(inherited.len() == 2 && all.starts_with(&inherited) && all.len() < 8, "{all:#?}");
}

#[test]
fn an_upload_and_a_backup_take_few_requests() {
    let mut brokers = cluster(3, &[URL]);
    create_topic(&mut brokers, "t", &[&[1, 2, 3]], &[SMALL_SEGMENTS, TIERED, KEEPS_ACTIVE]);
    brokers.offload(3).sleep_ms(80_000);
    brokers.bucket.take_counts();
    brokers.offload(2).sleep_ms(80_000);
    let [segment, backups] = brokers.bucket.take_counts();

    // The leader writes a part, an index and a manifest, confirms that, deletes the previous one, and reads the first two back
    // after checking the part for a trailer.
    // Each follower reads the manifest between two listings, lists the objects, and may have polled too early.
    let [puts, gets, lists, deletes] = segment;
    assert!((puts, gets, deletes) == (3, 3 + 2, 1) && lists <= 1 + 2 * (3 + 2), "{segment:?}");

    // The controller reads its previous backup, and lists the backups before and after it writes one.
    let [puts, gets, lists, deletes] = backups;
    assert!((1..=3).contains(&puts) && (gets, lists) == (puts, 2 * puts) && deletes <= puts, "{backups:?}");
}

#[test]
fn an_idle_cluster_sends_no_request_and_its_restore_point_stays_current() {
    let age_ms =
        |brokers: &mut Brokers| (1..=3).find_map(|node| brokers.observe(node)[0].restore_point_age_ms).unwrap();
    let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
    create_topic(&mut brokers, "t", &[&[1, 2], &[2, 3], &[3, 1]], &[SMALL_SEGMENTS, TIERED, KEEPS_ACTIVE]);
    let requests = brokers.offload(7).offload(0).bucket.requests.load(Relaxed);
    brokers.sleep_ms(200_000);
    assert_eq!(brokers.bucket.requests.load(Relaxed), requests);
    assert!(age_ms(&mut brokers) < 6000);
    brokers.bucket.set_down(true);
    assert!(age_ms(brokers.offload(1)) >= SETTLE_MS);
}
