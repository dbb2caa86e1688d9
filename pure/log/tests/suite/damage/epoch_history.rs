//! The epoch history: after any crash, recovery knows each batch's leader epoch, and finds a batch with another one.

use super::headers::{EPOCH, EPOCH_CHECKPOINT, FIRST, checkpoint, step_with};
use super::*;
use log::epoch_history::{SyncHistories, Unsynced};
use log::repair::Action;

/// Above every epoch of these tests.
const CURRENT: i32 = 1 << 20;

fn replicated(seed: u64) -> Writer {
    let mut writer = Writer::new(seed);
    writer.log.set_replicated(true);
    writer
}

/// Batches of one record, by offset and epoch.
fn batches(places: &[(i64, i32)]) -> Vec<u8> {
    let batch = |&(offset, epoch): &(i64, i32)| {
        let template =
            Template { base_offset: Offset(offset), leader_epoch: LeaderEpoch(epoch), ..Template::default() };
        let mut builder = Builder::new(template);
        builder.append(Timestamp(1000), Some(b"key"), Some(&[b'v'; 30]), &[]);
        builder.finish()
    };
    places.iter().flat_map(batch).collect()
}

fn copied(epochs: &[i32]) -> Writer {
    let mut writer = replicated(1);
    writer.log.append_as_is(NOW, &batches(&Vec::from_iter((0..).zip(epochs.iter().copied()))), &[]).unwrap();
    writer
}

fn histories(disk: &MemoryDisk) -> Vec<String> {
    files(disk).into_keys().filter(|path| path.ends_with(".vltava_epochs.deleted")).collect()
}

fn finish(writer: &mut Writer, history: &Unsynced) {
    let results = SyncHistories { disk: DynDisk::new(&writer.disk), histories: vec![history.clone()] }.run();
    writer.log.history_synced(history, &results[0]);
}

/// The path, position and header of each batch.
fn stored(disk: &MemoryDisk) -> Vec<(String, u64, record::Header)> {
    let mut all = Vec::new();
    for (path, bytes) in files(disk).into_iter().filter(|(path, _)| path.ends_with(".log")) {
        let mut position = 0;
        for (header, batch) in Batches::new(&bytes).map_while(Result::ok) {
            all.push((path.clone(), position, header));
            position += batch.len() as u64;
        }
    }
    all
}

#[test]
fn no_crash_hides_a_flipped_epoch_or_causes_a_false_alarm() {
    let mut flips_found = 0;
    for seed in 0..400 {
        let (rng, mut writer, mut running) = (&mut Rng::new(seed), replicated(seed), None);
        for _ in 0..40 {
            let (end, latest) = (writer.log.end_offset().0, writer.log.latest_epoch().map_or(0, |it| it.0));
            let mut place = (end - 1, latest);
            let fetched = batches(&Vec::from_iter((0..=rng.below(4)).map(|_| {
                place = (place.0 + 1, place.1 + i32::from(rng.one_in(3)) + i32::from(rng.one_in(6)));
                place
            })));
            writer.epoch = latest + i32::from(rng.one_in(2));
            let is_blocking = rng.one_in(4);
            match rng.below(12) {
                0..=2 if is_blocking || writer.log.prepare_append(LeaderEpoch(writer.epoch)) => writer.update(1, 5),
                3..=5 if is_blocking || writer.log.prepare_fetched(&fetched, LeaderEpoch(CURRENT)) => {
                    writer.log.append_fetched(NOW, &fetched, LeaderEpoch(CURRENT), &[]).unwrap();
                }
                6 => {
                    let from = Offset(rng.below(end.cast_unsigned() + 1).cast_signed());
                    writer.log.discard(NOW, Span::From(from), Reason::Move).unwrap();
                }
                7 => writer.sync(),
                8 => {
                    let trust =
                        [Trust::Stopped, Trust::Killed, Trust::PowerLost][usize::try_from(rng.below(3)).unwrap()];
                    flips_found += usize::from(restart(&mut writer, trust, rng));
                    running = None;
                }
                _ => match running.take() {
                    Some(history) => finish(&mut writer, &history),
                    None => running = writer.log.take_unsynced_history(),
                },
            }
        }
    }
    assert!(flips_found > 100, "{flips_found}");
}

/// Returns whether the recovery of a copy has failed because of a flipped epoch.
fn restart(writer: &mut Writer, trust: Trust, rng: &mut Rng) -> bool {
    match trust {
        Trust::Stopped => writer.log.stop().unwrap(),
        Trust::Killed => {}
        Trust::PowerLost => writer.disk.lose_power(),
    }
    let copy = writer.disk.deep_copy(0);
    writer.log = checkpoint().recover(&writer.disk, config(), trust).unwrap().0;
    writer.log.set_replicated(true);
    let kept = stored(&writer.disk);
    assert!(kept.iter().all(|(_, _, it)| writer.log.epoch_at(it.base_offset) == Some(it.leader_epoch)));
    let Some((path, position, _)) = kept.get(usize::try_from(rng.below(kept.len() as u64 + 1)).unwrap()) else {
        return false;
    };
    copy.rot(path, position + EPOCH as u64, 1 << rng.below(3));
    let recovered = checkpoint().recover(&copy, config(), trust);
    // Only after a power loss does recovery read every unsynced batch.
    assert!(
        recovered.as_ref().ok().is_none_or(|(log, _)| trust != Trust::PowerLost && log.epochs() == writer.log.epochs())
    );
    recovered.is_err()
}

#[test]
fn flips_that_keep_the_epochs_in_order_are_found_without_any_checkpoint() {
    let writer = copied(&[1, 1, 3, 4, 4, 5, 7, 7]);
    // To the epoch of the batch before, of the next one, or to one in between. The last cases have equal flips.
    let cases: [(&[usize], u8); 9] =
        [(&[0], 1), (&[1], 2), (&[2], 1), (&[2], 2), (&[4], 1), (&[5], 2), (&[7], 8), (&[6, 7], 2), (&[3, 4], 1)];
    for (offsets, mask) in cases {
        let disk = disk_with(&files(&writer.disk));
        disk.remove(EPOCH_CHECKPOINT).unwrap();
        offsets.iter().for_each(|at| disk.rot(FIRST, stored(&writer.disk)[*at].1 + EPOCH as u64, mask));
        assert!(checkpoint().recover(&disk, config(), Trust::PowerLost).is_err(), "{offsets:?} {mask}");
        let survey = step_with(&checkpoint(), Trust::PowerLost, &disk, 15, Action::Survey);
        // Like any damage to unsynced records, it ends the log.
        assert_eq!(survey.end_offset(), Offset(offsets[0].try_into().unwrap()), "{offsets:?} {mask}");
    }
}

#[test]
fn a_prepared_append_syncs_nothing_itself() {
    let mut writer = copied(&[1, 1]);
    let before = writer.disk.counts().syncs;
    assert!(writer.log.prepare_append(LeaderEpoch(1)) && !writer.log.prepare_append(LeaderEpoch(3)));
    let history = writer.log.take_unsynced_history().unwrap();
    assert!(writer.log.awaits_history() && !writer.log.prepare_append(LeaderEpoch(3)));
    assert_eq!((writer.disk.counts().syncs, histories(&writer.disk).len()), (before, 2));
    finish(&mut writer, &history);
    let before = writer.disk.counts().syncs;
    assert!(writer.log.prepare_append(LeaderEpoch(3)));
    writer.epoch = 3;
    writer.update(2, 5);
    assert_eq!((writer.disk.counts().syncs, histories(&writer.disk).len()), (before, 1));
}

#[test]
fn a_rejected_response_does_not_change_the_history() {
    let mut writer = copied(&[1; 4]);
    let fetched = batches(&[(2, 3), (5, 3)]);
    assert!(writer.log.prepare_fetched(&fetched, LeaderEpoch(3)));
    assert!(writer.log.append_fetched(NOW, &fetched, LeaderEpoch(3), &[]).is_err());
    assert_eq!(checkpoint().recover(&writer.disk, config(), Trust::Killed).unwrap().0.epochs(), writer.log.epochs());
}

#[test]
fn a_flipped_epoch_in_a_batch_from_kafka_does_not_change_the_epochs() {
    let mut writer = Writer::new(1);
    writer.update(2, 5);
    let inherited = Checkpoint { evidence: Evidence::default(), ..checkpoint() };
    writer.log = inherited.recover(&writer.disk, config(), Trust::Stopped).unwrap().0;
    writer.log.set_replicated(true);
    writer.epoch = 2;
    writer.update(2, 5);
    let disk = disk_with(&files(&writer.disk));
    disk.rot(FIRST, EPOCH as u64, 64);
    assert_eq!(checkpoint().recover(&disk, config(), Trust::PowerLost).unwrap().0.epochs(), writer.log.epochs());
}

#[test]
fn nothing_is_appended_while_the_history_cannot_be_synced() {
    let mut writer = copied(&[1, 1]);
    let path = "vltava_epochs".to_owned();
    writer.disk.inject(Fault {
        operation: Operation::Sync,
        path,
        kind: ErrorKind::Failed,
        after: 0,
        times: 2,
        torn_bytes: 0,
    });
    let fetched = batches(&[(2, 3)]);
    assert!(!writer.log.prepare_fetched(&fetched, LeaderEpoch(3)));
    let history = writer.log.take_unsynced_history().unwrap();
    finish(&mut writer, &history);
    assert!(writer.log.prepare_fetched(&fetched, LeaderEpoch(3)));
    assert!(writer.log.append_fetched(NOW, &fetched, LeaderEpoch(3), &[]).is_err());
    assert_eq!(stored(&writer.disk).len(), 2);
}

#[test]
fn a_damaged_or_older_history_is_removed_and_the_checkpoint_counts() {
    let (older, writer) = (copied(&[1, 1]), copied(&[1, 1, 3, 3]));
    let summary = Checkpoint::of(&writer.log, false).evidence.summary;
    let checkpoint = Checkpoint { evidence: Evidence { summary, ..checkpoint().evidence }, ..checkpoint() };
    let path = &histories(&writer.disk)[0];
    for content in [Vec::new(), vec![7; 60], files(&older.disk).remove(path).unwrap()] {
        for trust in [Trust::Killed, Trust::PowerLost] {
            let disk = disk_with(&files(&writer.disk));
            disk.write_small(path, &content, true).unwrap();
            let (log, _) = checkpoint.recover(&disk, config(), trust).unwrap();
            assert_eq!((log.epochs(), histories(&disk)), (writer.log.epochs(), Vec::new()));
        }
    }
}

#[test]
fn a_copied_gap_stays_committed_although_the_topic_is_no_longer_compacted() {
    let mut writer = replicated(1);
    writer.log.append_as_is(NOW, &batches(&[(0, 1), (1, 1), (6, 2), (7, 2)]), &[]).unwrap();
    for trust in [Trust::Killed, Trust::PowerLost] {
        let recovery = checkpoint().recovery(&disk_with(&files(&writer.disk)), config(), trust);
        let (log, _) = recovery.run(checkpoint().evidence, &SegmentList::default(), None).unwrap();
        assert_eq!((log.epoch_at(Offset(2)), log.committed_offset()), (Some(LeaderEpoch(2)), Offset(6)));
    }
}

#[test]
fn an_only_replica_keeps_no_history() {
    let mut writer = Writer::new(1);
    assert!(writer.log.prepare_append(LeaderEpoch(0)));
    writer.rounds(3);
    assert_eq!(histories(&writer.disk), [""; 0]);
}
