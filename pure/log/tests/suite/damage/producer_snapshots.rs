//! Lost and damaged producer snapshots, which are the only record of the producers of deleted segments.

use super::headers::{VALUE, salvage, step_with};
use super::segment_list::compacted;
use super::*;
use log::repair::{Action, Ending::Repaired};
use log::{ErrorKind, Fault, Operation};

#[test]
fn recovery_replaces_the_producer_snapshots_that_a_repair_has_removed() {
    let mut writer = Writer::new(1);
    writer.rounds(6);
    writer.sync();
    let mut remaining = files(&writer.disk);
    let is_snapshot = |path: &String, _: &mut Vec<u8>| path.ends_with(".snapshot");
    let removed = Files::from_iter(remaining.extract_if(.., is_snapshot));
    assert!(removed.len() > 1);
    let disk = disk_with(&remaining);
    Checkpoint::of(&writer.log, false).recover(&disk, config(), Trust::Killed).unwrap();
    assert_eq!(Files::from_iter(files(&disk).extract_if(.., is_snapshot)), removed);
}

/// All batches of the producers 8 and 9 are in deleted segments, and the transaction of 9 is still open.
fn with_deleted_producers() -> Writer {
    let mut writer = Writer::new(1);
    writer.produce(8, false);
    writer.produce(9, true);
    writer.rounds(6);
    writer.log.discard(NOW, Span::Before(writer.log.first_segment_end()), Reason::DeleteRecords).unwrap();
    writer.tick();
    writer.sync();
    assert!(writer.log.local_start_offset() > Offset(1));
    writer
}

fn producers(log: &Log) -> Vec<(ProducerId, log::Producer)> {
    log.producers().map(|(id, producer)| (id, producer.clone())).collect()
}

fn sequences(log: &Log) -> Vec<(ProducerId, ProducerEpoch, Sequence, Option<Offset>)> {
    log.producers().map(|(id, it)| (id, it.epoch, it.last_sequence(), it.transaction_start)).collect()
}

#[test]
fn recovery_derives_a_lost_first_snapshot_from_one_above_the_recovery_point() {
    let writer = with_deleted_producers();
    let (disk, first) = (disk_with(&files(&writer.disk)), writer.log.local_start_offset());
    disk.rot(&format!("t-0/{:020}.snapshot", first.0), 20, 1);
    let checkpoint = Checkpoint { recovery_point: first, ..Checkpoint::of(&writer.log, false) };
    let (log, _) = checkpoint.recover(&disk, config(), Trust::PowerLost).unwrap();
    assert_eq!(producers(&log), producers(&writer.log));
}

#[test]
fn a_truncation_derives_a_lost_first_snapshot_from_the_current_state() {
    let truncated = |is_damaged: bool| {
        let Writer { disk, mut log, .. } = with_deleted_producers();
        let first = log.local_start_offset();
        disk.rot(&format!("t-0/{:020}.snapshot", first.0), 20, is_damaged.into());
        log.discard(NOW, Span::From(first.plus(7)), Reason::Move).unwrap();
        let (restarted, _) = Checkpoint::of(&log, false).recover(&disk, config(), Trust::Killed).unwrap();
        assert_eq!(producers(&restarted), producers(&log));
        sequences(&log)
    };
    assert_eq!(truncated(true), truncated(false));
}

#[test]
fn a_tiered_segment_counts_as_synced_only_with_the_snapshot_that_follows_it() {
    let (mut writer, mut config) = (Writer::new(1), config());
    config.remote.is_tiered = true;
    writer.log.set_config(Arc::new(config));
    writer.rounds(2);
    let job = writer.log.start_sealed_sync();
    writer.log.sync_done(job.run()).unwrap();
    let path = format!("t-0/{:020}.snapshot", writer.log.synced_offset().0);
    for seed in 0..20 {
        let disk = writer.disk.deep_copy(seed);
        disk.lose_power();
        assert_eq!(files(&disk).get(&path), Some(&files(&writer.disk)[&path]), "seed {seed}");
    }
}

#[test]
fn the_deletion_of_all_segments_is_synced_with_the_snapshot_that_follows_them() {
    let mut writer = Writer::new(1);
    writer.rounds(1);
    writer.log.set_config(Arc::new(Config { retention_bytes: Some(0), ..config() }));
    writer.tick();
    writer.sync();
    assert!(!writer.disk.exists(&file(Offset::ZERO, "log")));
    let path = file(Offset(7), "snapshot");
    for seed in 0..20 {
        let disk = writer.disk.deep_copy(seed);
        disk.lose_power();
        assert_eq!(files(&disk).get(&path), Some(&files(&writer.disk)[&path]), "seed {seed}");
    }
}

fn file(base: Offset, suffix: &str) -> String {
    format!("t-0/{:020}.{suffix}", base.0)
}

/// Flips a bit in the records of the batch at `offset`.
fn damage(disk: &MemoryDisk, offset: Offset) {
    for (path, bytes) in files(disk).into_iter().filter(|(path, _)| path.ends_with(".log")) {
        let mut batches = Batches::new(&bytes);
        if batches.by_ref().flatten().any(|(header, _)| header.base_offset == offset) {
            return disk.rot(&path, batches.position() as u64 - 2, 1);
        }
    }
    panic!("no batch begins at {offset}");
}

/// Repairs a replica of `source` on `disk`, and opens it.
fn repaired(disk: &MemoryDisk, source: &Writer) -> Log {
    let checkpoint = Checkpoint::of(&source.log, false);
    let checkpoint = Checkpoint { evidence: Evidence { is_only_replica: false, ..checkpoint.evidence }, ..checkpoint };
    let step = |action| step_with(&checkpoint, Trust::Killed, disk, source.epoch, action);
    let mut survey = step(Action::Survey);
    if let Some(wanted) = survey.hole_after(Offset::ZERO) {
        let patch = survey.accept(&wanted, &salvage(source, &wanted)).unwrap();
        survey = step(Action::Patch(survey, patch));
    }
    let survey = step(Action::Finish(survey, Repaired));
    disk.clear_faults();
    let evidence = Evidence { summary: None, ..checkpoint.evidence };
    let checkpoint = Checkpoint { evidence, recovery_point: survey.end_offset(), ..checkpoint };
    checkpoint.recover(disk, config(), Trust::Killed).unwrap().0
}

#[test]
fn a_repair_derives_a_lost_first_snapshot_before_it_removes_the_later_ones() {
    let writer = with_deleted_producers();
    let (disk, first) = (disk_with(&files(&writer.disk)), writer.log.local_start_offset());
    disk.rot(&file(first, "snapshot"), 20, 1);
    disk.rot(&file(first, "log"), VALUE as u64, 1);
    assert_eq!(producers(&repaired(&disk, &writer)), producers(&writer.log));
}

#[test]
fn a_repair_does_not_rely_on_the_snapshot_of_a_segment_that_awaits_deletion() {
    let mut writer = with_deleted_producers();
    let first = writer.log.first_segment_end();
    writer.log.discard(NOW, Span::Before(first), Reason::DeleteRecords).unwrap();
    let disk = disk_with(&files(&writer.disk));
    disk.rot(&file(first, "snapshot"), 20, 1);
    damage(&disk, first.plus(1));
    assert_eq!(sequences(&repaired(&disk, &writer)), sequences(&writer.log));
}

#[test]
fn a_repair_derives_a_lost_first_snapshot_before_it_removes_a_damaged_tail() {
    let writer = with_deleted_producers();
    let (disk, first) = (disk_with(&files(&writer.disk)), writer.log.local_start_offset());
    disk.rot(&file(first, "snapshot"), 20, 1);
    (first.0 + 3..writer.log.end_offset().0).for_each(|offset| damage(&disk, Offset(offset)));
    let checkpoint = Checkpoint::of(&writer.log, false);
    let checkpoint = Checkpoint { evidence: Evidence { is_only_replica: false, ..checkpoint.evidence }, ..checkpoint };
    let step = |action| step_with(&checkpoint, Trust::Killed, &disk, writer.epoch, action);
    assert_eq!(step(Action::Finish(step(Action::Survey), Repaired)).end_offset(), first.plus(3));
    let (log, _) = checkpoint
        .recovery(&disk, config(), Trust::Killed)
        .run(log::Evidence::default(), &log::SegmentList::default(), None)
        .unwrap();
    assert!(log.producers().any(|(id, _)| id == ProducerId(8)));
}

#[test]
fn a_repair_of_a_later_segment_needs_no_readable_first_snapshot() {
    let writer = with_deleted_producers();
    let (disk, first) = (disk_with(&files(&writer.disk)), writer.log.local_start_offset());
    damage(&disk, writer.log.first_segment_end().plus(1));
    let (operation, path, kind) = (Operation::Read, file(first, "snapshot"), ErrorKind::Failed);
    disk.inject(Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 });
    assert_eq!(sequences(&repaired(&disk, &writer)), sequences(&writer.log));
}

#[test]
fn a_producer_continues_after_a_repair_has_removed_its_last_batch_among_deleted_records() {
    let mut writer = Writer::new(1);
    writer.produce(8, false);
    writer.update(12, 5);
    writer.produce(8, false);
    writer.update(20, 5);
    writer.log.discard(NOW, Span::Before(Offset(16)), Reason::DeleteRecords).unwrap();
    writer.tick();
    writer.sync();
    assert!(!writer.disk.exists(&file(Offset::ZERO, "log")) && writer.disk.exists(&file(Offset(11), "log")));
    let disk = disk_with(&files(&writer.disk));
    damage(&disk, Offset(14));
    let mut writer = Writer { log: repaired(&disk, &writer), disk, ..writer };
    writer.log.set_high_watermark(Offset(16));
    writer.log.discard(NOW, Span::From(Offset(17)), Reason::Move).unwrap();
    writer.produce(8, false);
    assert_eq!(writer.log.end_offset(), Offset(18));
}

#[test]
fn a_transaction_continues_after_a_truncation_has_removed_all_its_known_batches() {
    // A compacted log also forgets the transaction, because none of its batches is left.
    for config in [config(), compacted()] {
        let mut writer = Writer::new(1);
        writer.produce(9, true);
        writer.update(12, 5);
        (0..5).for_each(|_| writer.produce(9, true));
        writer.log.discard(NOW, Span::Before(writer.log.first_segment_end()), Reason::DeleteRecords).unwrap();
        writer.tick();
        writer.log.set_config(Arc::new(config));
        writer.disk.rot(&file(writer.log.local_start_offset(), "snapshot"), 20, 1);
        writer.log.discard(NOW, Span::From(Offset(13)), Reason::Move).unwrap();
        writer.sequences.insert(9, 1);
        writer.produce(9, true);
        assert_eq!(writer.log.end_offset(), Offset(14));
    }
}

#[test]
fn a_damaged_sequence_does_not_enter_a_replaced_snapshot() {
    let mut writer = Writer::new(1);
    writer.rounds(6);
    writer.sync();
    let (disk, second) = (disk_with(&files(&writer.disk)), writer.log.first_segment_end());
    let segment = &files(&disk)[&file(Offset::ZERO, "log")];
    // The base sequence of the fourth batch. The lost transaction index makes recovery replay it.
    let position: usize = Batches::new(segment).flatten().take(3).map(|(header, _)| header.size_bytes()).sum();
    disk.rot(&file(Offset::ZERO, "log"), position as u64 + 56, 64);
    for path in [file(Offset::ZERO, "txnindex"), file(second, "snapshot")] {
        disk.remove(&path).unwrap();
    }
    Checkpoint::of(&writer.log, false).recover(&disk, config(), Trust::Killed).unwrap();
    assert!(disk.exists(&file(Offset::ZERO, "txnindex")) && !disk.exists(&file(second, "snapshot")));
}
