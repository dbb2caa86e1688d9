//! Rebuilding a cluster from its bucket.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::fixture::*;
use crate::brokers::{Brokers, ROOTS};
use crate::directories::delete_records;
use crate::share_partitions::queue::{Queue, create_topic, message};
use broker::restore::{Depth, Mode, Options, PartitionReport, Restore, Selection};
use bytes::Bytes;
use log::{DynDisk, MemoryDisk};
use metadata::upgrade;
use types::{ErrorCode, NodeId, Offset, Rng};

pub const FREQUENT_UPLOADS: &[(&str, &str)] = &[("vltava.remote.upload.interval.ms", "2000")];

pub fn plan(brokers: &Brokers, selection: Selection) -> (Restore, Vec<PartitionReport>) {
    let restore = Restore::plan(brokers.bucket.clone(), selection, Options::default()).expect("the bucket is up");
    let reports = restore
        .partitions()
        .into_iter()
        .map(|partition| restore.inspect(partition).expect("the bucket is up"))
        .collect();
    (restore, reports)
}

/// The plan of `vltava restore --force`.
pub fn plan_at(brokers: &Brokers, point: Option<types::Timestamp>) -> (Restore, Vec<PartitionReport>) {
    let options = Options { point, is_consistent: true, depth: Depth::Records, ..Options::default() };
    let restore = Restore::plan(brokers.bucket.clone(), Selection::default(), options).unwrap().with_paused_retention();
    let mut reports = Vec::from_iter(restore.partitions().into_iter().map(|it| restore.inspect(it).unwrap()));
    restore.return_needed_records(&mut reports).unwrap();
    (restore, reports)
}

/// Runs that plan. The broker is left stopped.
pub fn restore_at(brokers: &mut Brokers, point: Option<types::Timestamp>) -> &mut Brokers {
    brokers.kill(1);
    let ((restore, reports), disk) = (plan_at(brokers, point), MemoryDisk::new(99).named(ROOTS[0]));
    restore
        .apply(&DynDisk::new(&disk), NodeId(1), &reports, Mode::Replace, brokers.now, &mut Rng::new(brokers.now.at.0))
        .unwrap();
    brokers.disks[0] = vec![disk];
    brokers
}

pub fn confirm(brokers: &mut Brokers) -> &mut Brokers {
    brokers
        .try_alter(metadata::config::ResourceKind::Broker, "", &[(metadata::config::RETENTION_PAUSED, "false")])
        .unwrap();
    brokers.offload(0)
}

/// Everything that `vltava bucket verify --read` reports.
pub fn damage(brokers: &Brokers) -> String {
    let (restore, reports) = plan_at(brokers, None);
    reports.into_iter().flat_map(|it| it.damage).map(|it| it.reason).chain(restore.damaged_backups).collect()
}

/// Replaces the broker by a restored one on an empty disk.
pub fn restore(brokers: &mut Brokers, selection: Selection, mode: Mode) {
    restore_disk(brokers, selection, mode);
    brokers.reboot();
}

/// As `restore`, but leaves the broker stopped.
pub fn restore_disk(brokers: &mut Brokers, selection: Selection, mode: Mode) {
    brokers.kill(1);
    let ((restore, reports), disk) = (plan(brokers, selection), MemoryDisk::new(99).named(ROOTS[0]));
    restore
        .apply(&DynDisk::new(&disk), NodeId(1), &reports, mode, brokers.now, &mut Rng::new(brokers.now.at.0))
        .expect("the disk is empty");
    brokers.disks[0] = vec![disk];
}

pub fn commit(brokers: &mut Brokers, group: &str, committed_offset: i64) {
    brokers.exchange(1, 4, &message!(FindCoordinatorRequest { coordinator_keys: vec![group.into()] }));
    brokers.sleep_ms(1000);
    let partitions = vec![message!(offset_commit_request::OffsetCommitRequestPartition { committed_offset })];
    let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "t".into(), partitions })];
    let request = message!(OffsetCommitRequest { group_id: group.into(), generation_id_or_member_epoch: -1, topics });
    assert_eq!(brokers.exchange(1, 8, &request).topics[0].partitions[0].error_code, ErrorCode::NONE);
}

pub fn committed(brokers: &mut Brokers, group: &str) -> i64 {
    let response = brokers.exchange(1, 7, &message!(OffsetFetchRequest { group_id: group.into(), topics: None }));
    assert_eq!(response.error_code, ErrorCode::NONE);
    response.topics[0].partitions[0].committed_offset
}

#[test]
fn records_return_at_their_offsets_up_to_the_recovery_point() {
    for configs in
        [&[TIERED, KEEPS_ACTIVE][..], &[], &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "900000")]]
    {
        let mut brokers = start(FREQUENT_UPLOADS, configs);
        let timestamps = brokers.write(13);
        brokers.offload(0).write(1);
        restore(&mut brokers, Selection::default(), Mode::Replace);
        assert_eq!(brokers.consume(), Vec::from_iter(0..13), "{configs:?}");
        assert_eq!(brokers.offset(timestamps[5]), 5);
        // Only a tiered topic leaves its records in the bucket.
        assert_eq!(brokers.offset(EARLIEST_LOCAL), if configs.contains(&TIERED) { 13 } else { 0 });

        brokers.offload(3);
        restore(&mut brokers, Selection::default(), Mode::Replace);
        assert_eq!((brokers.consume(), brokers.health_issues(1)), (Vec::from_iter(0..16), Vec::new()), "{configs:?}");
    }
}

#[test]
fn a_transaction_keeps_its_outcome_although_its_marker_is_lost() {
    for (configs, commits) in [&[TIERED][..], &[]].into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let mut brokers = start(FREQUENT_UPLOADS, configs);
        let mut queue = Queue::open(&mut brokers, 0);
        queue.produce_in_transaction(6, 0);
        queue.end_transaction(6, false);
        queue.write(1);
        queue.produce_in_transaction(7, 0);
        // This open transaction keeps the next marker above the last stable offset, and so out of the bucket.
        queue.produce_in_transaction(8, 0);
        queue.end_transaction(7, commits);
        restore(queue.offload(0), Selection::default(), Mode::Replace);
        let end = queue.offset(LATEST);
        let expected = if commits { vec![3, 4, 5, end] } else { vec![3, end] };
        assert_eq!(queue.offload(1).consume(), expected, "{configs:?}");
    }
}

#[test]
fn a_transaction_keeps_its_outcome_although_the_indexes_of_all_its_segments_are_lost() {
    for commits in [true, false] {
        let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, ("internal.segment.bytes", "100")]);
        let mut queue = Queue::open(&mut brokers, 0);
        queue.produce_in_transaction(6, 0);
        queue.end_transaction(6, commits);
        assert_eq!(queue.offload(0).offload(0).objects(".0.log").len(), 2);
        queue.stop(1);
        queue.bucket.lose_indexes();
        restore_at(&mut queue, None).reboot();
        assert_eq!(queue.offload(0).consume(), [0, 1][if commits { 0 } else { 2 }..]);
    }
}

#[test]
fn an_aborted_group_offset_stays_aborted_although_its_index_is_lost() {
    let mut brokers = start(&[FREQUENT_UPLOADS, &[("transaction.state.log.num.partitions", "1")]].concat(), &[TIERED]);
    brokers.write(5);
    brokers.exchange(1, 4, &message!(FindCoordinatorRequest { key_type: 1, coordinator_keys: vec!["x".into()] }));
    commit(&mut brokers, "g", 2);
    let request =
        message!(InitProducerIdRequest { transactional_id: Some("x".into()), transaction_timeout_ms: 60_000 });
    let wire::InitProducerIdResponse { producer_id, producer_epoch, .. } = brokers.exchange(1, 4, &request);
    let partitions = vec![message!(txn_offset_commit_request::TxnOffsetCommitRequestPartition { committed_offset: 9 })];
    let topics =
        vec![message!(txn_offset_commit_request::TxnOffsetCommitRequestTopic { name: "t".into(), partitions })];
    let request = message!(TxnOffsetCommitRequest {
        transactional_id: "x".into(),
        group_id: "g".into(),
        producer_id,
        producer_epoch,
        topics
    });
    assert_eq!(brokers.exchange(1, 5, &request).topics[0].partitions[0].error_code, ErrorCode::NONE);
    let abort = message!(EndTxnRequest { transactional_id: "x".into(), producer_id, producer_epoch, committed: false });
    assert_eq!(brokers.exchange(1, 5, &abort).error_code, ErrorCode::NONE);
    brokers.offload(0).offload(0).stop(1);
    brokers.bucket.lose_indexes();
    restore_at(&mut brokers, None).reboot();
    assert_eq!(committed(brokers.offload(0), "g"), 2);
}

#[test]
fn group_offsets_beyond_the_restored_end_are_lowered() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    brokers.write(5);
    commit(&mut brokers, "behind", 2);
    commit(&mut brokers, "ahead", 9);
    let (planned, reports) = plan(brokers.offload(0), Selection::default());
    assert_eq!(planned.offsets_ahead(&reports), Ok(1));
    restore(&mut brokers, Selection::default(), Mode::Replace);
    assert_eq!(["behind", "ahead"].map(|group| committed(&mut brokers, group)), [2, 5]);
    commit(&mut brokers, "behind", 3);
    restore(brokers.offload(2), Selection::default(), Mode::Replace);
    assert_eq!(["behind", "ahead"].map(|group| committed(&mut brokers, group)), [3, 5]);
}

#[test]
fn a_read_only_restore_never_changes_the_bucket() {
    for topics in [&[][..], &["t"]] {
        let mut brokers = start(FREQUENT_UPLOADS, &[TIERED, KEEPS_ACTIVE]);
        create_topic(&mut brokers, "other", &[&[1]], &[]);
        assert_eq!(crate::directories::produce(&mut brokers, 1, "other", 0, "value"), ErrorCode::NONE);
        commit(&mut brokers, "ahead", 99);
        let before = brokers.offload(7).bucket.memory.objects().clone();
        let selection = Selection { topics: topics.iter().map(ToString::to_string).collect(), ..Selection::default() };
        restore(&mut brokers, selection, Mode::ReadOnly);
        assert!(brokers.warning("remote_read_only").contains("--read-only"));
        delete_records(&mut brokers, "t", 2);
        assert_eq!(brokers.offload(4).consume(), Vec::from_iter(2..11));
        let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1000 });
        assert_eq!(brokers.exchange(1, 5, &request).responses[0].error_code, ErrorCode::NONE);
        brokers.sleep_ms(SETTLE_MS);
        assert!(*brokers.bucket.memory.objects() == before, "{:#?}", brokers.bucket.keys(""));
    }
}

#[test]
fn the_plan_names_damaged_objects_and_skips_a_damaged_backup() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    create_topic(brokers.offload(7), "later", &[&[1]], &[]);
    let (data, backup) = (brokers.offload(0).objects(".log"), brokers.bucket.keys(".metadata").pop().unwrap());
    brokers.bucket.memory.objects().remove(&data[1]);
    brokers.bucket.memory.objects().insert(backup.clone(), Bytes::from_static(b"damaged"));
    let (restore, reports) = plan(&brokers, Selection::default());
    assert!(restore.notes[0].contains(&backup), "{:?}", restore.notes);
    let [PartitionReport { offsets, damage, .. }] = &reports[..] else { panic!("{reports:?}") };
    assert_eq!((offsets, damage.len()), (&(Offset(0)..Offset(7)), 1));
    assert!(damage[0].offsets == (Offset(2)..Offset(4)) && damage[0].reason.contains(&data[1]), "{damage:?}");
}

#[test]
fn a_used_directory_and_a_partial_replacement_are_refused() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    let only = |topic: &str| Selection { topics: [topic.to_owned()].into(), ..Selection::default() };
    let (restore, reports) = plan(brokers.offload(1), only("t"));
    let apply =
        |disk, mode| restore.apply(&DynDisk::new(disk), NodeId(1), &reports, mode, brokers.now, &mut Rng::new(1));
    let empty = MemoryDisk::new(1);
    assert!(apply(&empty, Mode::Replace).is_err_and(|error| error.contains("cannot replace its source")));
    assert!(empty.files().is_empty());
    assert!(apply(&brokers.disks[0][0], Mode::ReadOnly).is_err_and(|error| error.contains("is not empty")));
    assert!(
        Restore::plan(brokers.bucket.clone(), only("u"), Options::default())
            .is_err_and(|error| error.contains("has no topic u"))
    );
}

#[test]
fn repeated_restores_keep_the_objects_of_a_topic_that_the_first_backup_lacked() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let is_backup = |key: &String| key.ends_with(".metadata");
    let mut before = brokers.offload(1).bucket.memory.objects().clone();
    create_topic(&mut brokers, "later", &[&[1]], &[]);
    assert_eq!(crate::directories::produce(&mut brokers, 1, "later", 0, "value"), ErrorCode::NONE);
    let uploaded = brokers.offload(0).bucket.keys(".log");
    assert_eq!(uploaded.len(), 2);
    before.retain(|key, _| is_backup(key));
    brokers.bucket.memory.objects().retain(|key, _| !is_backup(key));
    brokers.bucket.memory.objects().extend(before);
    for _ in 0..3 {
        restore(&mut brokers, Selection::default(), Mode::Replace);
        assert_eq!(brokers.offload(0).offload(0).bucket.keys(".log"), uploaded);
    }
}

#[test]
fn a_recovered_quorum_adopts_the_records_that_its_survivor_missed() {
    let mut brokers = crate::share_partitions::queue::cluster(3, &[URL, FREQUENT_UPLOADS[0]]);
    create_topic(brokers.offload(0), "t", &[&[2, 3, 1]], &[TIERED]);
    let produce = |brokers: &mut Brokers| crate::directories::produce(brokers, 2, "t", 0, "value");
    assert_eq!(produce(&mut brokers), ErrorCode::NONE);
    brokers.offload(0).kill(1);
    assert_eq!(produce(brokers.offload(0).offload(0)), ErrorCode::NONE);
    brokers.offload(0).kill(2);
    brokers.kill(3);
    let recovery = broker::Recovery::plan(&DynDisk::all(&brokers.disks[0]), None, None).unwrap();
    // Its own metadata still shows it in the ISR.
    assert_eq!(recovery.partitions, [("t-0".to_owned(), broker::PartitionFate::Intact)]);
    recovery.apply().unwrap();
    brokers.reboot();
    assert_eq!((brokers.consume(), brokers.warning("remote_conflict")), (vec![0, 1], String::new()));
}

#[test]
fn retention_from_the_lost_configuration_file_becomes_a_topic_config() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    brokers.own = vec![(1, "log.retention.ms".to_owned(), "-1".to_owned())];
    brokers.reboot();
    let (planned, reports) = plan(brokers.offload(7), Selection::default());
    let kept = broker::restore::KeptConfig { topic: "t".into(), name: "retention.ms", value: "-1".to_owned() };
    assert_eq!(planned.kept_configs(&reports), [kept]);
    let settings = broker::Settings::read([("log.retention.hours", "-1")]).unwrap();
    assert_eq!(plan(&brokers, Selection { settings, ..Selection::default() }).0.kept_configs(&reports), []);

    restore_disk(&mut brokers, Selection::default(), Mode::Replace);
    (brokers.own, brokers.clock_step_ms) = (Vec::new(), 30 * 86_400_000);
    brokers.reboot();
    assert_eq!(brokers.offload(0).offload(0).consume(), Vec::from_iter(0..7));
}

#[test]
fn group_offsets_stay_for_a_partition_whose_manifest_is_missing() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    brokers.write(5);
    commit(&mut brokers, "readers", 5);
    let key = brokers.offload(0).objects(".manifest").remove(0);
    brokers.bucket.memory.objects().remove(&key);
    let (planned, reports) = plan(&brokers, Selection::default());
    assert_eq!(planned.offsets_ahead(&reports), Ok(0));
}

#[test]
fn the_bucket_of_a_later_release_is_refused() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    brokers.offload(1).kill(1);
    let key = brokers.bucket.keys(".metadata").into_iter().rfind(|key| key.contains("/metadata/")).unwrap();
    let mut backup = remote::cluster::Backup::decode(&brokers.bucket.memory.objects()[&key]).unwrap();
    let (stored, later) = (format!("{}\x02{}", upgrade::FEATURE, upgrade::LATEST), upgrade::LATEST + 1);
    for record in &mut backup.records {
        if let Some(at) = record.windows(stored.len()).position(|bytes| bytes == stored.as_bytes()) {
            let mut bytes = record.to_vec();
            bytes[at + stored.len() - 1] += 1;
            *record = bytes.into();
        }
    }
    brokers.bucket.memory.objects().insert(key, backup.encode());
    let error = Restore::plan(brokers.bucket.clone(), Selection::default(), Options::default()).err().unwrap();
    assert!(error.contains(&format!("is at vltava.version {later}")), "{error}");
}
