//! The grace period: undoing a deletion within it, and ending it.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use super::conflicts::copy;
use super::fixture::*;
use super::restore::{FREQUENT_UPLOADS, damage, plan_at};
use crate::brokers::Brokers;
use crate::directories::delete_records;
use crate::share_partitions::queue::{Queue, cluster, create_topic, message};
use broker::restore::TopicState;
use log::Disk;
use metadata::config::REMOTE_TOPIC_ID;
use metadata::config::ResourceKind::{Broker, Topic};
use metadata::remote_storage::READ_ONLY;
use remote::cluster::Backup;
use types::{Offset, ProducerEpoch, ProducerId, Rng, Sequence, TopicId};

/// Brings the only deleted topic back as `t`.
fn undelete(brokers: &mut Brokers, with_removed: bool) {
    let ((restore, _), id) = (plan_at(brokers, None), TopicId::random(&mut Rng::new(77)));
    let [topic] = &restore.stored_topics().unwrap()[..] else { panic!("it has one topic") };
    assert!(matches!(topic.state, TopicState::Deleted { .. }) && topic.replication_factor == Some(1), "{topic:?}");
    let partitions = restore.stored_partitions(topic).unwrap();
    assert_eq!(restore.copy(&partitions[0], with_removed, id, &topic.name, brokers.now.wall).unwrap().damage, []);
    let (configs, id) = (topic.copy_configs(&partitions, with_removed), id.to_string());
    let configs =
        Vec::from_iter(configs.iter().map(|(name, value)| (&**name, &**value)).chain([(REMOTE_TOPIC_ID, &*id)]));
    // The sweep leaves the copy alone meanwhile.
    create_topic(brokers.offload(0), "t", &[&[1]], &configs);
    brokers.offload(0);
}

#[test]
fn a_deleted_topic_returns_at_its_offsets() {
    for (configs, with_removed) in
        [&[TIERED, KEEPS_ACTIVE][..], &[]].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let mut brokers = start(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS], configs);
        brokers.offload(11).reboot();
        let mut queue = Queue::open(&mut brokers, 0);
        queue.produce_in_transaction(6, 0);
        queue.write(3);
        queue.end_transaction(6, false);
        delete_records(brokers.offload(0), "t", 9);
        undelete(brokers.offload(0).delete_topic().offload(0), with_removed);
        let expected = (if with_removed { 0 } else { 9 }..11).chain([13, 14, 15, 17]);
        assert_eq!(brokers.offload(1).consume(), Vec::from_iter(expected));
        assert_eq!((damage(&brokers), brokers.health_issues(1)), (String::new(), Vec::new()));
    }
}

#[test]
fn records_of_a_mistaken_retention_return_around_those_that_were_never_uploaded() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    brokers.offload(5).bucket.set_down(true);
    brokers.try_alter(Topic, "t", &[("retention.ms", "1")]).unwrap();
    assert_eq!(brokers.offload(2).offload(0).offset(EARLIEST), 7);
    brokers.try_alter(Topic, "t", &[("retention.ms", "-1")]).unwrap();
    brokers.offload(0).offload(0).bucket.set_down(false);
    let (restore, _) = plan_at(brokers.offload(1).offload(0), None);
    let gaps = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap()[0].never_uploaded();
    assert_eq!(Vec::from_iter(gaps.iter().map(|gap| (gap.start.0, gap.end.0))), [(5, 7)]);
    undelete(brokers.delete_topic().offload(0), true);
    brokers.reboot();
    assert_eq!(brokers.consume(), [0, 1, 2, 3, 4, 7]);
}

#[test]
fn objects_go_when_the_grace_period_ends_or_with_a_purge() {
    for purges in [false, true] {
        let mut brokers = start(FREQUENT_UPLOADS, &[]);
        let end_grace = |brokers: &mut Brokers| {
            let (restore, _) = plan_at(brokers, None);
            match purges {
                true => assert!(restore.purge(&restore.stored_topics().unwrap()[0]).unwrap()),
                false => brokers.clock_step_ms += 86_400_000,
            }
            brokers.sleep_ms(700_000);
            assert_eq!((damage(brokers), brokers.health_issues(1)), (String::new(), Vec::new()));
        };
        delete_records(brokers.offload(8), "t", 4);
        assert_eq!(brokers.offload(0).bucket.keys(".log").len(), 4);
        end_grace(&mut brokers);
        assert_eq!(brokers.delete_topic().offload(0).bucket.keys(".log").len(), 2);
        end_grace(&mut brokers);
        assert!(brokers.bucket.keys("").iter().all(|key| key.contains("/metadata/")), "{:#?}", brokers.bucket.keys(""));
    }
}

#[test]
fn delete_records_uploads_its_records_first() {
    let mut brokers = start(&[], &[]);
    brokers.offload(0).offload(0).write(1);
    delete_records(&mut brokers, "t", -1);
    assert!(plan_at(&brokers, None).1[0].deleted_at().is_some());
    undelete(brokers.offload(0).offload(0).delete_topic().offload(0).offload(0), true);
    assert_eq!(brokers.consume(), [0]);
}

#[test]
fn deleting_a_topic_uploads_its_records_first() {
    for node in 1..=3 {
        let mut brokers = cluster(3, &[URL]);
        create_topic(&mut brokers, "t", &[&[1, 2]], &[]);
        brokers.write(3);
        brokers.sleep_ms(65_000);
        let request = message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 0 });
        let started = brokers.now.at;
        assert!(brokers.exchange(node, 5, &request).responses[0].error_code.is_ok());
        assert!(brokers.now.at.ms_since(started) < 2000);
        let (restore, _) = plan_at(&brokers, None);
        let stored = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap();
        assert_eq!(stored[0].offsets, Offset(0)..Offset(3), "through broker {node}");
    }
}

#[test]
fn a_topic_is_deleted_during_an_outage_with_a_warning() {
    let mut brokers = start(&[], &[]);
    brokers.offload(1).bucket.set_down(true);
    let lines = &brokers.delete_topic().lines;
    assert!(lines.iter().any(|line| line.contains("cannot be undeleted") && line.contains("t-0")), "{lines:#?}");
}

#[test]
fn a_deletion_that_cannot_wait_for_its_uploads_proceeds_and_reports_the_missing_records() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    Queue::open(brokers.offload(1), 0).produce_in_transaction(6, 0);
    delete_records(brokers.offload(5), "t", 2);
    assert!(brokers.lines.iter().any(|line| line.contains("deleted offsets 1 to 1 of t-0 before their upload")));
    let connection = brokers.connect_to_shard(1, 1);
    brokers.send(connection, 5, &message!(DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 60_000 }));
    brokers.sleep_ms(1000);
    assert!(brokers.is_waiting(connection));
    brokers.disconnect(connection);
    let (restore, _) = plan_at(brokers.offload(0), None);
    let topic = restore.stored_topics().unwrap().remove(0);
    assert!(matches!(topic.state, TopicState::Deleted { .. }));
    assert_eq!(restore.stored_partitions(&topic).unwrap()[0].missing_records, 6);
}

#[test]
fn a_purge_erases_the_values_that_compaction_has_removed() {
    for (settings, later_records) in [(&[FREQUENT_UPLOADS[0], FREQUENT_SWEEPS][..], 0), (FREQUENT_UPLOADS, 1)] {
        let mut brokers = start(settings, &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]);
        // The other keys keep the copy below twice the size of the log.
        for (key, value) in b"abcdeafgh".iter().zip(b'1'..) {
            let mut builder = record::Builder::new(Default::default());
            builder.append(brokers.now.wall, Some(&[*key]), Some(&[value; 400]), &[]);
            brokers.exchange(1, 9, &crate::requests::produce("t", 0, -1, builder.finish()));
            brokers.offload(0);
        }
        let has_first_value = |brokers: &Brokers| {
            brokers.bucket.memory.objects().values().any(|bytes| bytes.windows(400).any(|it| it == [b'1'; 400]))
        };
        assert!(brokers.consume()[0] == 1 && has_first_value(&brokers));
        for _ in 0..2 {
            let (restore, _) = plan_at(&brokers, None);
            restore.purge(&restore.stored_topics().unwrap()[0]).unwrap();
            brokers.offload(later_records);
        }
        assert!(!has_first_value(&brokers));
        assert_eq!((damage(&brokers), brokers.bucket.keys(".rebuild")), (String::new(), Vec::new()));
    }
}

#[test]
fn the_oldest_removed_segment_is_damaged_unless_it_was_purged() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let copy = |brokers: &Brokers| {
        let ((restore, _), id) = (plan_at(brokers, None), TopicId::random(&mut Rng::new(77)));
        let topic = restore.stored_topics().unwrap().remove(0);
        let source = restore.stored_partitions(&topic).unwrap().remove(0);
        let copied = restore.copy(&source, true, id, &topic.name, brokers.now.wall).unwrap();
        let (offsets, damage) = (copied.uploaded.start..copied.uploaded.end, copied.damage);
        restore.discard_copy(id).unwrap();
        (offsets.start.0, damage.len())
    };
    delete_records(brokers.offload(7), "t", 4);
    brokers.offload(0).bucket.memory.objects().retain(|key, _| !key.contains(&format!("/segments/{:020}-", 0)));
    assert_eq!(copy(&brokers), (0, 1));
    let (restore, _) = plan_at(&brokers, None);
    assert_eq!(restore.purge(&restore.stored_topics().unwrap()[0]), Ok(true));
    assert_eq!(copy(brokers.offload(1)), (4, 0));
    brokers.clock_step_ms += 86_400_000;
    brokers.sleep_ms(700_000);
    assert_eq!(brokers.bucket.keys(".purge"), [""; 0]);
}

#[test]
fn a_running_producer_is_new_to_the_copy() {
    for (configs, replays) in [(&[TIERED][..], false), (&[], false), (&[], true)] {
        let mut brokers = start(FREQUENT_UPLOADS, configs);
        let mut queue = Queue::open(&mut brokers, 0);
        let produce = |queue: &mut Queue<'_>, id, sequence| {
            let (producer_id, producer_epoch, base_sequence) = (ProducerId(id), ProducerEpoch(0), Sequence(sequence));
            let batch =
                queue.batch(record::Template { producer_id, producer_epoch, base_sequence, ..Default::default() }, 1);
            queue.append(0, None, batch);
        };
        produce(&mut queue, 4, 0);
        produce(&mut queue, 5, 0);
        queue.produce_in_transaction(6, 0);
        queue.end_transaction(6, true);
        queue.produce_in_transaction(7, 0);
        // This open transaction keeps the next marker out of the bucket.
        queue.produce_in_transaction(8, 0);
        queue.end_transaction(7, false);
        undelete(queue.offload(0).delete_topic().offload(0), false);
        if replays {
            queue.kill(1);
            let disk = queue.disks[0][0].clone();
            let paths = disk.files().into_iter().map(|(path, _)| path);
            for path in paths.filter(|path| path.starts_with("t-0/") && path.ends_with(".snapshot")) {
                disk.remove(&path).unwrap();
            }
            queue.reboot();
        }
        // Under another name it starts again, and under the same name it continues.
        produce(&mut queue, 4, 0);
        produce(&mut queue, 5, 1);
        queue.produce_in_transaction(6, 0);
        queue.end_transaction(6, true);
        assert_eq!(queue.consume(), [0, 1, 2, 3, 8, 9, 10, 11], "{configs:?} {replays}");
    }
}

#[test]
fn a_point_from_before_the_first_report_has_the_copied_records() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    undelete(brokers.offload(5).delete_topic().offload(0), false);
    let key = brokers.bucket.keys(".metadata").into_iter().rfind(|key| key.contains("/metadata/")).unwrap();
    let mut backup = Backup::decode(&brokers.bucket.memory.objects()[&key]).unwrap();
    backup.inventory.partitions.clear();
    brokers.offload(3).bucket.memory.objects().insert(key, backup.encode());
    let report = plan_at(&brokers, Some(backup.created_at)).1.remove(0);
    assert_eq!((report.offsets, report.damage), (Offset(0)..Offset(5), Vec::new()));
}

#[test]
fn the_deleted_records_return_instead_of_an_abandoned_history() {
    const BACKUP: &str = "vltava.remote.backup.enable";
    for first_uploaded in [1, 3] {
        let mut brokers = start(FREQUENT_UPLOADS, &[]);
        brokers.offload(1).stop(1);
        let older = copy(&brokers.disks[0][0]);
        brokers.reboot();
        brokers.offload(8).stop(1);
        brokers.disks[0] = vec![older];
        brokers.reboot();
        let written = brokers.write(5);
        brokers.offload(0).bucket.memory.objects().retain(|key, _| !key.ends_with(".metadata"));
        brokers.try_alter(Broker, "", &[(READ_ONLY, "false")]).unwrap();
        brokers.offload(0).try_alter(Topic, "t", &[(BACKUP, "false")]).unwrap();
        delete_records(brokers.offload(0).offload(0), "t", first_uploaded);
        brokers.try_alter(Topic, "t", &[(BACKUP, "true")]).unwrap();
        delete_records(brokers.offload(0), "t", 6);

        let (restore, _) = plan_at(brokers.offload(0), None);
        let stored = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap().remove(0);
        assert_eq!(stored.doubtful, Offset(0)..Offset(first_uploaded));
        assert_eq!(stored.superseded, Some(Offset(first_uploaded)..Offset(9)));
        undelete(brokers.delete_topic().offload(0), true);
        assert_eq!(brokers.consume(), Vec::from_iter(0..6));
        for (offset, timestamp) in (1..).zip(written).filter(|(offset, _)| *offset >= first_uploaded) {
            assert_eq!(headers(&brokers.fetch_at(offset))[0].max_timestamp.0, timestamp, "offset {offset}");
        }
    }
}

#[test]
fn a_copy_that_no_backup_knows_is_told_apart_from_its_source() {
    let mut brokers = start(FREQUENT_UPLOADS, &[]);
    let (restore, _) = plan_at(brokers.offload(3).delete_topic().offload(0), None);
    let (topic, id) = (restore.stored_topics().unwrap().remove(0), TopicId::random(&mut Rng::new(77)));
    let source = restore.stored_partitions(&topic).unwrap().remove(0);
    restore.copy(&source, false, id, &topic.name, brokers.now.wall).unwrap();
    let mut copies = restore.stored_topics().unwrap();
    copies.retain(|it| restore.is_unknown_copy(it).unwrap());
    assert_eq!(Vec::from_iter(copies.iter().map(|it| it.id)), [id]);
}

#[test]
fn removed_records_return_although_their_manifest_was_lost() {
    let mut brokers = start(FREQUENT_UPLOADS, &[TIERED]);
    delete_records(brokers.offload(9), "t", 7);
    brokers.offload(0).offload(0).stop(1);
    brokers.bucket.memory.objects().retain(|key, _| !key.ends_with(".manifest"));
    super::restore::restore_at(&mut brokers, None).reboot();
    let (restore, _) = plan_at(brokers.offload(0), None);
    let stored = restore.stored_partitions(&restore.stored_topics().unwrap()[0]).unwrap().remove(0);
    assert_eq!((stored.first_offset, stored.offsets.clone()), (Offset(0), Offset(7)..Offset(9)));
    assert_eq!(stored.never_uploaded(), []);
}
