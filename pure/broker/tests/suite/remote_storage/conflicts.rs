//! A bucket that contradicts the disks: neither side may lose records.

use super::bucket::TestBucket;
use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, plan, restore, restore_disk};
use crate::brokers::{Brokers, ROOTS};
use crate::directories::{delete_records, produce};
use crate::share_partitions::queue::{cluster, create_topic, message};
use broker::restore::{Mode, Selection};
use log::{Disk, MemoryDisk};
use metadata::config::ResourceKind::{Broker, Topic};
use metadata::remote_storage::READ_ONLY;
use std::sync::Arc;
use types::{ErrorCode, Offset};

pub fn copy(disk: &MemoryDisk) -> MemoryDisk {
    let copy = MemoryDisk::new(7).named(ROOTS[0]);
    for (path, bytes) in disk.files() {
        if let Some((folder, _)) = path.rsplit_once('/').filter(|(folder, _)| !copy.exists(folder)) {
            copy.create_folder(folder).expect("the disk has space");
        }
        copy.write_small(&path, &bytes, true).expect("the disk has space");
    }
    copy
}

fn remove_objects(brokers: &mut Brokers, suffix: &str) {
    for key in brokers.objects(suffix) {
        brokers.bucket.memory.objects().remove(&key);
    }
}

#[test]
fn an_empty_cluster_with_the_same_id_leaves_the_backup_alone() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    brokers.offload(7).kill(1);
    let before = brokers.bucket.memory.objects().clone();
    // The same seed gives it the same id.
    let mut empty = cluster(1, &[]);
    empty.stop(1);
    brokers.disks[0] = empty.disks[0].clone();
    brokers.restart(1, &[0]);
    brokers.sleep_ms(3000);
    // Its metadata offset passes that of the backup.
    (0..40).for_each(|number| create_topic(&mut brokers, &format!("new-{number}"), &[&[1]], &[]));
    create_topic(&mut brokers, "t", &[&[1]], &[SMALL_SEGMENTS, TIERED, KEEPS_ACTIVE]);
    assert_eq!(brokers.offload(7).offset(EARLIEST_LOCAL), 0);
    assert!(brokers.warning("remote_backup_failing").contains("vltava restore"));
    assert!(*brokers.bucket.memory.objects() == before, "{:#?}", brokers.bucket.keys(""));
}

#[test]
fn older_disks_stay_in_conflict_after_they_pass_the_uploaded_offsets() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, KEEPS_ACTIVE]);
    brokers.offload(3).stop(1);
    let older = copy(&brokers.disks[0][0]);
    brokers.reboot();
    brokers.offload(4).stop(1);
    brokers.disks[0] = vec![older];
    brokers.reboot();
    let uploaded = brokers.objects(".log");
    let timestamps = brokers.write(9);
    brokers.offload(0).reboot();
    assert!(brokers.warning("remote_read_only").contains("older than the bucket"));
    // The partition is in conflict even if the operator gives up the metadata backups.
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
    brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
    assert!(brokers.offload(0).warning("remote_conflict").contains("older copy"));
    assert_eq!(headers(&brokers.fetch_at(3))[0].max_timestamp.0, timestamps[0]);
    assert_eq!(brokers.objects(".log"), uploaded);

    // The manual's way to give up the bucket's copy.
    remove_objects(&mut brokers, "");
    brokers.reboot();
    let local_start = brokers.offset(EARLIEST_LOCAL);
    delete_records(&mut brokers, "t", local_start);
    assert_eq!(brokers.offload(0).offload(0).consume(), Vec::from_iter(local_start..12));
    assert_eq!((brokers.offset(LATEST_TIERED), brokers.health_issues(1)), (11, Vec::new()));
}

#[test]
fn rolled_back_disks_delete_neither_newer_topics_nor_backups() {
    for (is_snapshot_of_running_node, starts_in_outage) in [(false, false), (true, false), (true, true)] {
        let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
        // A restart writes more records for these partitions than the bucket is ahead.
        create_topic(&mut brokers, "wide", &[&[1][..]; 60], &[]);
        brokers.offload(3).offload(0);
        if !is_snapshot_of_running_node {
            brokers.stop(1);
        }
        let older = copy(&brokers.disks[0][0]);
        if !is_snapshot_of_running_node {
            brokers.reboot();
        }
        create_topic(&mut brokers, "newer", &[&[1][..]; 20], &[TIERED]);
        assert_eq!(produce(&mut brokers, 1, "newer", 0, "value"), ErrorCode::NONE);
        brokers.offload(0).offload(0).stop(1);
        let before = [".log", ".metadata"].map(|suffix| brokers.bucket.keys(suffix));
        brokers.disks[0] = vec![older];
        if starts_in_outage {
            brokers.bucket.set_down(true);
            brokers.reboot();
            brokers.stop(1);
            brokers.bucket.set_down(false);
        }
        brokers.reboot();
        // The metadata offset passes that of the backup, and the operator ignores the warning.
        create_topic(&mut brokers, "other", &[&[1][..]; 100], &[]);
        brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
        brokers.offload(0).reboot();
        assert_ne!(brokers.offload(0).warning("remote_read_only"), "");
        assert_eq!([".log", ".metadata"].map(|suffix| brokers.bucket.keys(suffix)), before);
    }
}

#[test]
fn a_copy_that_first_starts_without_the_url_only_reads_the_bucket() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    brokers.offload(3).stop(1);
    let before = brokers.bucket.memory.objects().clone();
    let moved = (1, "listeners".to_owned(), "PLAINTEXT://elsewhere:9001".to_owned());
    brokers.own = vec![
        moved,
        (1, "vltava.log.remote.backup.enable".to_owned(), "false".to_owned()),
        (1, URL.0.to_owned(), String::new()),
    ];
    brokers.reboot();
    brokers.own.truncate(1);
    brokers.reboot();
    assert_ne!(brokers.offload(3).warning("remote_read_only"), "");
    assert!(*brokers.bucket.memory.objects() == before, "{:#?}", brokers.bucket.keys(""));
}

#[test]
fn no_replica_deletes_local_records_whose_objects_are_known_to_be_lost() {
    let mut brokers = cluster(2, &[URL, FREQUENT_UPLOADS[0], ("remote.log.manager.task.interval.ms", "2000")]);
    create_topic(&mut brokers, "t", &[&[1, 2]], &[SMALL_SEGMENTS, TIERED, ("local.retention.bytes", "4000")]);
    let first_segments = |brokers: &Brokers| {
        let is_segment = |path: &String| path.starts_with("t-0/") && path.ends_with(".log");
        Vec::from_iter(
            brokers
                .disks
                .iter()
                .map(|disks| disks[0].files().into_iter().map(|(path, _)| path).filter(is_segment).min()),
        )
    };
    let before = first_segments(brokers.offload(20).offload(0));
    assert!(!before.contains(&Some(format!("t-0/{:020}.log", 0))), "{before:?}");
    brokers.bucket.memory.objects().clear();
    delete_records(&mut brokers, "t", 1);
    assert_ne!(brokers.offload(0).warning("remote_conflict"), "");
    assert_eq!(first_segments(brokers.offload(20)), before);
}

#[test]
fn a_corrupt_manifest_is_an_error_for_consumers() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, KEEPS_ACTIVE]);
    let key = brokers.offload(7).objects(".manifest").remove(0);
    let intact = brokers.bucket.memory.objects().insert(key.clone(), "junk".into()).unwrap();
    brokers.reboot();
    assert_eq!(brokers.fetch_at(0).error_code, ErrorCode::UNKNOWN_SERVER_ERROR);
    assert!(brokers.warning("remote_object_damaged").contains(&key));
    brokers.bucket.memory.objects().insert(key, intact);
    assert_eq!((brokers.offload(0).offload(0).consume(), brokers.health_issues(1)), (Vec::from_iter(0..7), Vec::new()));
}

#[test]
fn a_restored_node_that_led_without_its_objects_deletes_nothing() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    restore(brokers.offload(7), Selection::default(), Mode::Replace);
    restore_disk(brokers.offload(0), Selection::default(), Mode::Replace);
    let own = brokers.bucket.memory.objects().clone();
    brokers.bucket.memory.objects().retain(|key, _| key.ends_with(".metadata"));
    brokers.reboot();
    brokers.offload(1).stop(1);
    brokers.bucket.memory.objects().retain(|key, _| key.ends_with(".metadata"));
    brokers.bucket.memory.objects().extend(own.clone());
    brokers.reboot();
    assert_ne!(brokers.offload(1).warning("remote_conflict"), "");
    assert_eq!(brokers.objects(".log"), Vec::from_iter(own.into_keys().filter(|key| key.ends_with(".log"))));
}

#[test]
fn a_restored_node_starts_only_with_its_bucket() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    restore_disk(brokers.offload(7), Selection::default(), Mode::Replace);
    brokers.other_bucket = Some((1, Arc::default()));
    assert!(brokers.boot_error(1).contains("has no metadata backup of this cluster"));
    brokers.own = vec![(1, URL.0.to_owned(), String::new())];
    assert!(brokers.boot_error(1).contains("vltava.remote.storage.url is not set"));
    (brokers.other_bucket, brokers.own) = (None, Vec::new());
    brokers.reboot();
    assert_eq!(brokers.consume(), Vec::from_iter(0..7));
}

#[test]
fn a_broker_with_another_bucket_than_its_controller_exits_and_uploads_nothing() {
    let mut brokers = cluster(2, &[URL, FREQUENT_UPLOADS[0]]);
    let other = Arc::<TestBucket>::default();
    brokers.other_bucket = Some((2, other.clone()));
    create_topic(brokers.offload(0), "t", &[&[2]], &[TIERED]);
    assert_eq!(produce(&mut brokers, 2, "t", 0, "value"), ErrorCode::NONE);
    let exit = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        brokers.restart(2, &[0]);
        brokers.offload(0);
    }));
    assert!(exit.unwrap_err().downcast::<String>().unwrap().contains("the same bucket and prefix on every node"));
    assert_eq!(other.keys(""), [""; 0]);
}

#[test]
fn segments_without_a_manifest_are_damage_and_stay() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let uploaded = brokers.offload(7).objects(".log");
    remove_objects(&mut brokers, ".manifest");
    let (_, reports) = plan(&brokers, Selection::default());
    assert!(reports[0].damage[0].reason.contains("has no manifest"), "{reports:?}");
    brokers.reboot();
    assert!(brokers.warning("remote_object_damaged").contains("has no manifest"));
    restore(&mut brokers, Selection::default(), Mode::Replace);
    assert_eq!((brokers.offload(0).objects(".log"), brokers.consume()), (uploaded, Vec::from_iter(0..7)));
}

#[test]
fn an_emptied_bucket_frees_no_disk_space_until_its_objects_return() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, KEEPS_ACTIVE]);
    let local_start = brokers.offload(7).offset(EARLIEST_LOCAL);
    let own = std::mem::take(&mut *brokers.bucket.memory.objects());
    assert_eq!(brokers.offload(6).offset(EARLIEST_LOCAL), local_start);
    assert!(brokers.warning("remote_conflict").contains("unmounted"));
    *brokers.bucket.memory.objects() = own;
    assert!(brokers.offload(0).offload(0).offset(EARLIEST_LOCAL) > local_start);
    assert_eq!((brokers.consume(), brokers.warning("remote_conflict")), (Vec::from_iter(0..13), String::new()));
}

#[test]
fn a_restored_partition_without_its_last_index_accepts_records() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    let last = brokers.offload(7).objects(".index").pop().unwrap();
    brokers.bucket.memory.objects().remove(&last);
    restore(&mut brokers, Selection::default(), Mode::Replace);
    brokers.write(2);
    delete_records(&mut brokers, "t", 7);
    assert_eq!(brokers.offload(0).consume(), [7, 8]);
}

#[test]
fn records_deleted_before_their_upload_still_advance_the_restored_offsets() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &[]);
    for end in [1, 2, 3] {
        brokers.write(1);
        delete_records(&mut brokers, "t", end);
        brokers.offload(0);
    }
    assert_eq!(plan(&brokers, Selection::default()).1[0].offsets, Offset(3)..Offset(3));
}

#[test]
fn records_deleted_from_the_bucket_stay_deleted_after_an_unclean_election() {
    let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
    let unclean = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    create_topic(&mut brokers, "t", &[&[1, 2]], &unclean);
    brokers.offload(3).kill(2);
    delete_records(brokers.offload(0), "t", 2);
    brokers.offload(0).kill(1);
    brokers.restart(2, &[0]);
    brokers.offload(0).offload(0);
    let offsets =
        [EARLIEST, LATEST].map(|at| brokers.exchange(2, 11, &list_request(at)).topics[0].partitions[0].offset);
    assert_eq!(offsets, [2, 3]);
}

#[test]
fn an_eligible_replica_that_missed_a_delete_records_takes_the_log_start_offset_of_the_bucket() {
    let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
    create_topic(&mut brokers, "t", &[&[2, 3]], &[("min.insync.replicas", "2")]);
    for _ in 0..3 {
        let mut builder = record::Builder::new(Default::default());
        builder.append(brokers.now.wall, None, Some(b"value"), &[]);
        brokers.exchange(2, 9, &crate::requests::produce("t", 0, -1, builder.finish()));
    }
    brokers.offload(0).stop(3);
    let partitions = vec![message!(delete_records_request::DeleteRecordsPartition { offset: 2 })];
    let topics = vec![message!(delete_records_request::DeleteRecordsTopic { name: "t".into(), partitions })];
    brokers.offload(0).exchange(2, 2, &message!(DeleteRecordsRequest { topics, timeout_ms: 1000 }));
    brokers.offload(0).kill(2);
    brokers.restart(3, &[0]);
    brokers.offload(0).offload(0);
    let offsets =
        [EARLIEST, LATEST].map(|at| brokers.exchange(3, 11, &list_request(at)).topics[0].partitions[0].offset);
    assert_eq!(offsets, [2, 3]);
}

#[test]
fn the_winner_of_a_comparison_after_a_power_loss_waits_for_the_bucket() {
    let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
    create_topic(&mut brokers, "t", &[&[1, 2]], &[("min.insync.replicas", "1")]);
    brokers.offload(3).kill(2);
    brokers.offload(0).offload(3).kill(1);
    brokers.bucket.set_down(true);
    brokers.disks[0][0].lose_power();
    brokers.restart(2, &[0]);
    for _ in 0..2 {
        brokers.restart(1, &[0]);
        assert_ne!(brokers.offload(0).warning("remote_catch_up"), "");
    }
    brokers.bucket.set_down(false);
    assert_eq!(brokers.offload(0).offload(0).consume(), Vec::from_iter(0..6));
}

/// The broker sends no heartbeat, and so stays fenced.
fn register_kafka_broker(brokers: &mut Brokers, broker_id: i32) {
    let kafkas = metadata::controller::SUPPORTED_FEATURES.iter().filter(|it| it.0 != metadata::upgrade::FEATURE);
    let features = kafkas
        .map(|it| message!(broker_registration_request::Feature { name: it.0.into(), max_supported_version: it.2 }));
    let request = message!(BrokerRegistrationRequest {
        broker_id,
        cluster_id: brokers.exchange(1, 0, &wire::DescribeClusterRequest::default()).cluster_id,
        listeners: vec![message!(broker_registration_request::Listener { name: "PLAINTEXT".into() })],
        features: features.collect(),
        log_dirs: vec![types::Uuid([9; 16])]
    });
    assert!([1, 3].into_iter().any(|node| brokers.exchange(node, 4, &request).error_code.is_ok()));
}

#[test]
fn a_leader_that_lost_power_waits_for_the_bucket_across_another_restart() {
    let mut brokers = cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
    create_topic(&mut brokers, "t", &[&[1, 2]], &[("min.insync.replicas", "1")]);
    brokers.offload(3).kill(2);
    // Otherwise the election would wait for the other replica's log.
    register_kafka_broker(brokers.offload(0), 2);
    brokers.offload(3).kill(1);
    brokers.bucket.set_down(true);
    brokers.disks[0][0].lose_power();
    for stops_cleanly in [false, true, false] {
        brokers.restart(1, &[0]);
        assert_ne!(brokers.offload(0).warning("remote_catch_up"), "");
        assert_eq!(brokers.warning("starting"), "");
        if stops_cleanly {
            brokers.stop(1);
        }
    }
    brokers.bucket.set_down(false);
    assert_eq!(brokers.offload(0).offload(0).consume(), Vec::from_iter(0..6));

    brokers.bucket.set_down(true);
    brokers.reboot();
    assert_eq!((brokers.warning("remote_catch_up"), brokers.offset(LATEST)), (String::new(), 6));
}

#[test]
fn the_leader_epochs_of_remote_records_return_from_the_manifest() {
    let mut brokers = start(&[], &[TIERED, KEEPS_NOTHING]);
    let (disk, path) = (brokers.disks[0][0].clone(), "t-0/leader-epoch-checkpoint");
    brokers.offload(4).reboot();
    brokers.offload(4).offload(0).kill(1);
    let before = disk.read_small(path, 100).unwrap();
    assert_eq!(before, b"0\n2\n0 0\n1 4\n");
    disk.write_small(path, b"", true).unwrap();
    brokers.reboot();
    assert_eq!(disk.read_small(path, 100).unwrap(), before);
}

#[test]
fn a_recall_keeps_the_objects_of_a_topic_without_backup_until_it_ends() {
    const RECALL: &str = "vltava.remote.recall.on.disable";
    let mut brokers =
        start(&[FREQUENT_UPLOADS[0], NO_GRACE], &[TIERED, KEEPS_ACTIVE, ("vltava.remote.backup.enable", "false")]);
    let uploaded = brokers.offload(7).objects(".log");
    brokers.try_alter(Topic, "t", &[("remote.storage.enable", "false"), (RECALL, "true")]).unwrap();
    assert_eq!((brokers.offload(0).offset(EARLIEST_LOCAL), brokers.objects(".log")), (0, uploaded));
    brokers.try_alter(Topic, "t", &[(RECALL, "false")]).unwrap();
    assert_eq!(brokers.offload(0).objects(".log"), [""; 0]);
}

#[test]
fn an_only_replica_adopts_the_uploaded_records_after_each_unclean_election() {
    for configs in [&[][..], &[TIERED], &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "9000000")]] {
        let mut brokers = start(FREQUENT_UPLOADS, configs);
        for end in [7, 14] {
            brokers.offload(7).stop(1);
            let disk = brokers.disks[0][0].clone();
            let is_segment = |path: &String| path.starts_with("t-0/") && path.ends_with(".log");
            let (path, bytes) = disk.files().into_iter().filter(|(path, _)| is_segment(path)).max().unwrap();
            disk.write_small(&path, &bytes[..bytes.len() - 100], true).unwrap();
            brokers.restart(1, &[0]);
            brokers.offload(0).bucket.set_down(true);
            crate::missing_replicas::elect_unclean(&mut brokers);
            brokers.offload(0).stop(1);
            brokers.reboot();
            assert_ne!(brokers.warning("remote_catch_up"), "", "{configs:?}");
            brokers.bucket.set_down(false);
            assert_eq!(brokers.offload(0).offload(0).consume(), Vec::from_iter(0..end), "{configs:?}");
        }
        // A clean election still does not wait.
        brokers.bucket.set_down(true);
        brokers.reboot();
        assert_eq!(brokers.offset(LATEST), 14);
    }
}

#[test]
fn compaction_does_not_resolve_a_conflict() {
    let compacted = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.0001")];
    let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &compacted);
    brokers.offload(1).stop(1);
    let older = copy(&brokers.disks[0][0]);
    brokers.reboot();
    brokers.offload(2).stop(1);
    brokers.disks[0] = vec![older];
    // The new records get a later epoch than the uploaded ones.
    (0..3).for_each(|_| brokers.reboot());
    let uploaded = brokers.objects(".log");
    brokers.offload(9).offload(3).bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
    assert!(!brokers.consume().contains(&2));
    brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
    assert_ne!(brokers.offload(0).warning("remote_conflict"), "");
    brokers.reboot();
    assert_ne!(brokers.offload(3).warning("remote_conflict"), "");
    assert_eq!(brokers.objects(".log"), uploaded);

    // A replica that has only copied the compacted log finds the conflict too.
    brokers.add(1);
    crate::storage::reassign(brokers.offload(0), "t", &[1, 2]);
    crate::storage::reassign(brokers.offload(0), "t", &[2]);
    assert!(brokers.offload(0).health_issues(2).iter().any(|issue| issue.kind == "remote_conflict"));
    assert_eq!(brokers.objects(".log"), uploaded);
}

#[test]
fn a_conflict_outlasts_the_records_that_showed_it() {
    let compaction = [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.0001")];
    let retention = [("retention.bytes", "1000")];
    for (removal, is_bucket_off) in [(&compaction[..], false), (&compaction[..], true), (&retention[..], false)] {
        let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &[]);
        brokers.offload(1).stop(1);
        let older = copy(&brokers.disks[0][0]);
        brokers.reboot();
        brokers.offload(2).stop(1);
        // The new records get the epoch of the uploaded ones, so only their checksums differ.
        brokers.disks[0] = vec![older];
        brokers.reboot();
        let uploaded = brokers.objects(".log");
        brokers.offload(0).bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
        brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
        assert_ne!(brokers.offload(0).warning("remote_conflict"), "");

        if is_bucket_off {
            let off = [(URL.0, ""), ("vltava.log.remote.backup.enable", "false")];
            brokers.own = off.map(|(name, value)| (1, name.to_owned(), value.to_owned())).into();
            brokers.reboot();
        }
        brokers.try_alter(Topic, "t", removal).unwrap();
        assert!(!brokers.offload(9).offload(3).consume().contains(&2), "{removal:?}");
        brokers.own.clear();
        brokers.reboot();
        assert_ne!(brokers.offload(3).warning("remote_conflict"), "", "{removal:?} {is_bucket_off}");
        assert_eq!(brokers.objects(".log"), uploaded);
    }
}

#[test]
fn a_conflict_is_found_although_the_uploaded_records_are_all_deleted() {
    let mut brokers = start(&[FREQUENT_UPLOADS[0], NO_GRACE], &[]);
    brokers.offload(1).stop(1);
    let older = copy(&brokers.disks[0][0]);
    brokers.reboot();
    delete_records(brokers.offload(2), "t", 3);
    brokers.offload(0).stop(1);
    brokers.disks[0] = vec![older];
    brokers.reboot();
    brokers.offload(5).bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
    brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
    assert_ne!(brokers.offload(0).warning("remote_conflict"), "");
    brokers.offload(0).reboot();
    assert_eq!(brokers.consume(), Vec::from_iter(0..6));
}
