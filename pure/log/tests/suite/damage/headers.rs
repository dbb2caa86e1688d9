//! Damage to base offsets and leader epochs, which no checksum covers, in a replicated log whose checkpoint predates its records.

use super::*;
use log::DynDisk;
use log::repair::{Action, Salvage, Salvaged, Step, Survey, Wanted};

pub(super) const FIRST: &str = "t-0/00000000000000000000.log";
pub(super) const EPOCH_CHECKPOINT: &str = "t-0/leader-epoch-checkpoint";

/// Positions in a batch. Those of numbers are of their lowest byte.
const BASE_OFFSET: usize = 7;
const LENGTH: usize = 11;
const EPOCH_SIGN: usize = 12;
pub(super) const EPOCH: usize = 15;
const MAGIC: usize = 16;
const CRC: usize = 20;
const LAST_OFFSET_DELTA: usize = 26;
pub(super) const VALUE: usize = 80;

/// The offset of a batch in the first segment, a position in that batch, and a mask.
type Flip = (usize, usize, u8);

/// One batch of one record for each of the leader epochs. All have the same size. The log has no epoch history, as after an upgrade.
fn written(epochs: &[i32]) -> Writer {
    write(Writer::new(1), epochs)
}

fn write(mut writer: Writer, epochs: &[i32]) -> Writer {
    for epoch in epochs {
        writer.epoch = *epoch;
        writer.update(1, 5);
    }
    writer
}

fn batch_bytes(segment: &[u8]) -> usize {
    record::Header::parse(segment).unwrap().size_bytes()
}

fn flipped(epochs: &[i32], flips: &[Flip]) -> Files {
    let mut files = files(&written(epochs).disk);
    let segment = files.get_mut(FIRST).unwrap();
    let size = batch_bytes(segment);
    for (offset, within, mask) in flips.iter().copied() {
        segment[offset * size + within] ^= mask;
    }
    files
}

/// Adds the epoch history of a log with these `epochs`.
fn with_history(mut all: Files, epochs: &[i32]) -> Files {
    let mut writer = Writer::new(1);
    writer.log.set_replicated(true);
    all.extend(files(&write(writer, epochs).disk).into_iter().filter(|(path, _)| path.contains("vltava_epochs")));
    all
}

/// Keeps the batches with these `indexes` in the segment at `path`, as compaction would.
fn thinned(mut files: Files, path: &str, indexes: &[usize]) -> Files {
    let segment = files.get_mut(path).unwrap();
    let batches = Vec::from_iter(segment.chunks(batch_bytes(segment)));
    *segment = indexes.iter().flat_map(|index| batches[*index]).copied().collect();
    files
}

/// That of a replicated log before its first append, so it confirms no offset and no epoch.
pub(super) fn checkpoint() -> Checkpoint {
    let empty = Checkpoint::of(&Writer::new(1).log, false);
    let evidence = Evidence { is_only_replica: false, committed_offset: Some(Offset::ZERO), ..empty.evidence };
    Checkpoint { evidence, ..empty }
}

/// `epoch` is the partition's.
fn step(disk: &MemoryDisk, epoch: i32, action: Action) -> Survey {
    step_with(&checkpoint(), Trust::Killed, disk, epoch, action)
}

pub(super) fn step_with(
    checkpoint: &Checkpoint,
    trust: Trust,
    disk: &MemoryDisk,
    epoch: i32,
    action: Action,
) -> Survey {
    let recovery = checkpoint.recovery(disk, config(), trust);
    let step = Step { recovery, evidence: checkpoint.evidence, fingerprints: checkpoint.list.clone(), action };
    step.run(Some(LeaderEpoch(epoch))).unwrap().survey
}

/// What a replica reports to the controller.
fn report(survey: &Survey) -> String {
    let holes = Vec::from_iter(survey.damage().map(|hole| hole.start.0..hole.end.0));
    let epoch = survey.epochs().last().unwrap().0;
    format!("end {} in epoch {epoch}, holes {holes:?}", survey.end_offset())
}

fn surveyed(files: &Files, epoch: i32) -> String {
    report(&step(&disk_with(files), epoch, Action::Survey))
}

pub(super) fn salvage(source: &Writer, wanted: &Wanted) -> Salvaged {
    let job = Salvage {
        disk: DynDisk::new(&source.disk),
        identity: identity(),
        start_offset: Offset::ZERO,
        is_start_outdated: false,
        may_lack_records: false,
        epochs: source.log.known_epochs(),
        fingerprints: source.log.segment_list(),
        wanted: wanted.clone(),
    };
    job.run().unwrap()
}

#[test]
fn a_raised_base_offset_at_the_end_of_a_torn_sealed_segment_fails_recovery() {
    // The segment ends with a whole batch, or within the next one.
    for torn_bytes in [0, 70] {
        let recover = |flips: &[Flip]| {
            let mut files = flipped(&[0; 14], flips);
            assert!(files.contains_key("t-0/00000000000000000011.log"));
            let segment = files.get_mut(FIRST).unwrap();
            let length = 5 * batch_bytes(segment) + torn_bytes;
            segment.truncate(length);
            checkpoint().recover(&disk_with(&files), config(), Trust::PowerLost).map(|(log, _)| log.end_offset())
        };
        assert_eq!(recover(&[]), Ok(Offset(5)), "{torn_bytes}");
        // Offset 4 becomes 6, which is still below the next segment.
        let error = recover(&[(4, BASE_OFFSET, 2)]).unwrap_err().to_string();
        assert!(error.contains(FIRST) && error.contains("leaves a gap"), "{torn_bytes}: {error}");
    }
}

#[test]
fn a_raised_base_offset_is_not_confirmed_by_an_end_offset_that_it_happens_to_reach() {
    // Offset 4 becomes 6. The checkpoint ends at 7, or the next segment begins later.
    for (checkpointed, count) in [(7, 9), (0, 14)] {
        let summary = Checkpoint::of(&written(&vec![0; checkpointed]).log, false).evidence.summary;
        let checkpoint = Checkpoint { evidence: Evidence { summary, ..checkpoint().evidence }, ..checkpoint() };
        let disk = disk_with(&flipped(&vec![0; count], &[(4, BASE_OFFSET, 2), (5, MAGIC, 1)]));
        let recovered = checkpoint.recover(&disk, config(), Trust::PowerLost).map(|(log, _)| log.end_offset());
        assert!(recovered.as_ref().is_err_and(|it| it.to_string().contains("leaves a gap")), "{count}: {recovered:?}");
    }
}

#[test]
fn a_raised_base_offset_beside_other_damage_does_not_move_the_end_offset() {
    let check = |flips: &[Flip], expected: &str| assert_eq!(surveyed(&flipped(&[0; 8], flips), 0), expected);
    check(&[(6, MAGIC, 1), (7, BASE_OFFSET - 2, 1)], "end 6 in epoch 0, holes []");
    check(&[(6, LENGTH, 1), (7, BASE_OFFSET, 64)], "end 6 in epoch 0, holes []");
    check(&[(3, LENGTH, 1), (4, BASE_OFFSET, 64), (5, MAGIC, 1)], "end 8 in epoch 0, holes [3..6]");
    check(&[(4, BASE_OFFSET, 64), (5, MAGIC, 1)], "end 8 in epoch 0, holes [4..6]");
    check(
        &[(3, VALUE, 1), (4, BASE_OFFSET, 64), (5, BASE_OFFSET, 128), (6, MAGIC, 1)],
        "end 8 in epoch 0, holes [3..7]",
    );
    // Offset 6 overlaps the batch before it, and either of the two may be the wrong one.
    check(&[(4, BASE_OFFSET, 64), (5, BASE_OFFSET, 128)], "end 8 in epoch 0, holes [4..7]");
    // Two equal flips behind a hole do not confirm each other.
    check(&[(5, MAGIC, 1), (6, BASE_OFFSET - 2, 1), (7, BASE_OFFSET - 2, 1)], "end 5 in epoch 0, holes []");
    check(&[(5, VALUE, 1), (6, BASE_OFFSET, 64), (7, BASE_OFFSET, 64)], "end 5 in epoch 0, holes []");
    check(&[(3, VALUE, 1), (4, BASE_OFFSET, 64), (5, BASE_OFFSET, 64)], "end 8 in epoch 0, holes [3..7]");
}

#[test]
fn equal_flips_in_adjacent_base_offsets_do_not_move_the_end_offset() {
    for first in [0, 2] {
        let files = flipped(&[0; 8], &[(first, BASE_OFFSET - 2, 128), (first + 1, BASE_OFFSET - 2, 128)]);
        assert!(checkpoint().recover(&disk_with(&files), config(), Trust::PowerLost).is_err(), "{first}");
        assert_eq!(surveyed(&files, 0), format!("end 8 in epoch 0, holes [{first}..{}]", first + 3));
    }
}

#[test]
fn a_raised_base_offset_before_an_illegible_header_is_damage_in_a_sealed_segment() {
    let check = |flips: &[Flip], expected: &str| assert_eq!(surveyed(&flipped(&[0; 14], flips), 0), expected);
    check(&[(2, BASE_OFFSET, 4), (3, MAGIC, 1)], "end 14 in epoch 0, holes [2..4]");
    check(&[(1, VALUE, 1), (2, BASE_OFFSET, 4), (3, MAGIC, 1)], "end 14 in epoch 0, holes [1..4]");
    // The illegible bytes before it could hold the skipped offsets, but the next intact batch has them.
    check(&[(1, LENGTH, 16), (2, BASE_OFFSET, 4), (3, MAGIC, 1)], "end 14 in epoch 0, holes [1..4]");
    check(&[(1, LAST_OFFSET_DELTA, 1), (2, BASE_OFFSET, 4), (3, MAGIC, 1)], "end 14 in epoch 0, holes [1..4]");
}

#[test]
fn a_raised_base_offset_is_damage_although_its_batch_ends_at_the_checkpointed_end_offset() {
    let surveyed = |epochs: &[i32], flips: &[Flip]| {
        let disk = disk_with(&flipped(epochs, flips));
        step_with(&committed_checkpoint(&[0; 5], 5), Trust::Killed, &disk, 0, Action::Survey)
    };
    let flips = [(0, BASE_OFFSET, 4), (1, MAGIC, 1)];
    assert_eq!(report(&surveyed(&[0; 7], &flips)), "end 7 in epoch 0, holes [0..2]");
    // No later batch contradicts it.
    assert!(!surveyed(&[0; 2], &flips).has_records());
}

#[test]
fn a_shortened_length_leaves_no_room_for_a_raised_base_offset() {
    let length = u8::try_from(batch_bytes(&flipped(&[0], &[])[FIRST]) - 12).unwrap();
    let lowest_bit = 1 << length.trailing_zeros();
    // Offset 4 becomes 12.
    let files = flipped(&[0; 5], &[(3, LENGTH, lowest_bit), (4, BASE_OFFSET, 8)]);
    assert_eq!(surveyed(&files, 0), "end 3 in epoch 0, holes []");
}

#[test]
fn a_later_epoch_in_a_synced_and_committed_last_batch_is_found_after_a_power_loss() {
    let mut writer = written(&[0; 3]);
    writer.sync();
    let synced = Checkpoint::of(&writer.log, false);
    let evidence = Evidence { is_only_replica: false, committed_offset: Some(Offset(3)), ..synced.evidence };
    let checkpoint = Checkpoint { evidence, ..synced };
    for compact in [false, true] {
        let config = || Config { cleanup: Cleanup { delete: true, compact }, ..config() };
        let disk = |flips: &[Flip]| disk_with(&with_history(flipped(&[0; 3], flips), &[0; 3]));
        let recover = |flips: &[Flip]| checkpoint.recover(&disk(flips), config(), Trust::PowerLost);
        assert!(recover(&[]).is_ok() && recover(&[(2, EPOCH, 2)]).is_err(), "compact={compact}");
    }
}

#[test]
fn a_lowered_base_offset_behind_a_hole_belongs_to_the_hole() {
    // Offset 3 becomes 2, and 7 becomes 5 or 6.
    let check = |flips: &[Flip], expected: &str| assert_eq!(surveyed(&flipped(&[0; 10], flips), 0), expected);
    check(&[(2, VALUE, 1), (3, BASE_OFFSET, 1)], "end 10 in epoch 0, holes [2..4]");
    for mask in [1, 2] {
        check(&[(5, VALUE, 1), (6, VALUE, 1), (7, BASE_OFFSET, mask)], "end 10 in epoch 0, holes [5..8]");
    }
    // The hole's records cannot be counted, or the header behind the lowered batch is damaged too.
    check(&[(1, LAST_OFFSET_DELTA, 1), (2, VALUE, 1), (3, BASE_OFFSET, 1)], "end 10 in epoch 0, holes [1..4]");
    check(&[(2, VALUE, 1), (3, BASE_OFFSET, 1), (4, MAGIC, 1)], "end 10 in epoch 0, holes [2..5]");
    // Raised base offsets on both sides say nothing about an intact batch.
    check(&[(2, VALUE, 1), (2, BASE_OFFSET, 4), (4, BASE_OFFSET, 8)], "end 10 in epoch 0, holes [2..3, 4..5]");
}

#[test]
fn a_lowered_base_offset_among_deleted_records_does_not_pass_for_compaction() {
    for compact in [false, true] {
        let has_lost_records = |files: Files, start: i64| {
            let checkpoint = Checkpoint { start_offset: Offset(start), ..checkpoint() };
            let config = Config { cleanup: Cleanup { delete: true, compact }, ..config() };
            let recovery = checkpoint.recovery(&disk_with(&files), config, Trust::Killed);
            let Checkpoint { evidence, list: fingerprints, .. } = checkpoint;
            let step = Step { recovery, evidence, fingerprints, action: Action::Survey };
            step.run(None).unwrap().survey.has_unlocated_damage()
        };
        let damaged = |flips: &[Flip]| flipped(&[0; 20], flips);
        assert!(has_lost_records(damaged(&[(2, MAGIC, 1), (3, BASE_OFFSET, 1)]), 3), "compact={compact}");
        assert!(!has_lost_records(damaged(&[(1, MAGIC, 1)]), 3), "compact={compact}");
        // Offset 6 becomes 4, within a gap that compaction has left.
        let files = thinned(damaged(&[(1, MAGIC, 1), (6, BASE_OFFSET, 2)]), FIRST, &[0, 1, 2, 3, 6, 7]);
        assert!(has_lost_records(files, 6), "compact={compact}");
        // The next segment has its own digest.
        let files = damaged(&[(1, MAGIC, 1)]);
        let second = files.keys().filter(|path| path.ends_with(".log")).nth(1).unwrap().clone();
        assert!(!has_lost_records(thinned(files, &second, &[0, 2, 3, 4, 5, 6, 7]), 3), "compact={compact}");
    }
}

#[test]
fn a_flipped_epoch_in_a_compacted_log_is_found_although_the_epoch_checkpoint_is_missing() {
    let epochs = [1, 1, 1];
    let mut writer = written(&epochs);
    writer.sync();
    let closed = Checkpoint::of(&writer.log, true);
    let evidence = Evidence { is_only_replica: false, committed_offset: Some(Offset(3)), ..closed.evidence };
    let checkpoint = Checkpoint { evidence, ..closed };
    let recover = |flips: &[Flip]| {
        let mut files = flipped(&epochs, flips);
        files.remove(EPOCH_CHECKPOINT).unwrap();
        let config = Config { cleanup: Cleanup { delete: true, compact: true }, ..config() };
        checkpoint.recover(&disk_with(&files), config, Trust::Stopped).map(drop)
    };
    recover(&[]).unwrap();
    let error = recover(&[(2, EPOCH, 2)]).unwrap_err().to_string();
    assert!(error.contains("its batches are not those that were written"), "{error}");
}

#[test]
fn a_later_base_offset_does_not_overrule_a_batch_that_the_hole_before_it_confirms() {
    // Offset 7 becomes 5.
    let files = flipped(&[0; 8], &[(4, VALUE, 1), (6, MAGIC, 1), (7, BASE_OFFSET, 2)]);
    assert_eq!(surveyed(&files, 0), "end 6 in epoch 0, holes [4..5]");
}

#[test]
fn a_leader_with_the_same_last_batch_covers_a_log_only_after_the_same_history() {
    let source = written(&[0, 0, 1, 1]);
    let is_covered = |epochs: &[i32]| {
        let survey = step(&disk_with(&flipped(epochs, &[])), 3, Action::Survey);
        let wanted = survey.last_committed(Offset(4)).unwrap();
        survey.is_covered(&wanted, &salvage(&source, &wanted))
    };
    assert!(is_covered(&[0, 0, 1, 3]));
    assert!(!is_covered(&[0, 0, 3, 3]));
    assert!(!is_covered(&[0, 0, 0, 3]));
    assert!(is_covered(&[1]));
}

#[test]
fn a_leader_covers_a_last_committed_batch_with_a_raised_epoch_although_it_lacks_the_uncommitted_one() {
    let checkpoint = Checkpoint {
        evidence: Evidence { committed_offset: Some(Offset(3)), ..checkpoint().evidence },
        ..checkpoint()
    };
    let survey = step_with(&checkpoint, Trust::Killed, &disk_with(&flipped(&[0, 0, 1, 1], &[])), 3, Action::Survey);
    let wanted = survey.last_committed(Offset(3)).unwrap();
    let is_covered = |epochs: &[i32]| survey.is_covered(&wanted, &salvage(&written(epochs), &wanted));
    assert_eq!([is_covered(&[0, 0, 0, 2]), is_covered(&[0, 0, 2, 2])], [true, false]);
}

#[test]
fn a_source_with_more_deleted_batches_fills_a_hole_at_the_head_of_a_segment() {
    // An earlier repair has removed offsets 0 to 2, and the log starts at 4.
    let mut all = flipped(&[0; 8], &[(3, VALUE, 1), (4, VALUE, 1)]);
    let removed = 3 * batch_bytes(&all[FIRST]);
    all.get_mut(FIRST).unwrap().drain(..removed);
    let (disk, source) = (disk_with(&all), written(&[0; 8]));
    let checkpoint = Checkpoint { start_offset: Offset(4), ..checkpoint() };
    let step = |action| step_with(&checkpoint, Trust::Killed, &disk, 0, action);
    let survey = step(Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    let patch = survey.accept(&wanted, &salvage(&source, &wanted)).expect("the source has the damaged batches");
    // With compaction, other batches could have that size.
    let compacted = Config { cleanup: Cleanup { delete: true, compact: true }, ..config() };
    let recovery = checkpoint.recovery(&disk, compacted, Trust::Killed);
    let other =
        Step { recovery, evidence: checkpoint.evidence, fingerprints: checkpoint.list.clone(), action: Action::Survey };
    assert!(other.run(None).unwrap().survey.accept(&wanted, &salvage(&source, &wanted)).is_none());
    assert_eq!(report(&step(Action::Patch(survey, patch))), "end 8 in epoch 0, holes []");
    assert_eq!(files(&disk)[FIRST], files(&source.disk)[FIRST][removed..]);
}

#[test]
fn an_intact_last_batch_behind_a_damaged_one_counts() {
    for (within, mask) in [(BASE_OFFSET, 64), (LENGTH, 1), (EPOCH, 4), (MAGIC, 1), (LAST_OFFSET_DELTA, 1), (VALUE, 1)] {
        let files = flipped(&[0; 8], &[(6, within, mask)]);
        assert_eq!(surveyed(&files, 0), "end 8 in epoch 0, holes [6..7]", "byte {within}");
    }
}

#[test]
fn an_intact_last_batch_behind_illegible_bytes_counts() {
    let mut files = flipped(&[0; 8], &[]);
    let segment = files.get_mut(FIRST).unwrap();
    let size = batch_bytes(segment);
    segment[5 * size + VALUE..7 * size].fill(0);
    assert_eq!(surveyed(&files, 0), "end 8 in epoch 0, holes [5..7]");
    assert_eq!(surveyed(&flipped(&[0; 8], &[(5, MAGIC, 1), (6, BASE_OFFSET, 4)]), 0), "end 8 in epoch 0, holes [5..7]");
}

#[test]
fn an_intact_last_batch_counts_although_the_damaged_one_contains_a_header() {
    let mut files = flipped(&[0; 8], &[]);
    let segment = files.get_mut(FIRST).unwrap();
    let size = batch_bytes(segment);
    let header = segment[..record::HEADER_BYTES].to_vec();
    segment[6 * size + LENGTH] += u8::try_from(header.len()).unwrap();
    segment.splice(7 * size..7 * size, header);
    assert_eq!(surveyed(&files, 0), "end 8 in epoch 0, holes [6..7]");
}

#[test]
fn gaps_in_a_log_that_is_no_longer_compacted_are_no_damage() {
    let files = thinned(flipped(&[0; 8], &[]), FIRST, &[0, 2, 4, 6, 7]);
    assert_eq!(surveyed(&files, 0), "end 8 in epoch 0, holes []");
}

#[test]
fn a_leader_epoch_above_that_of_the_partition_is_damage() {
    let cases: [(&[Flip], &str); 4] = [
        (&[], "end 6 in epoch 1, holes []"),
        (&[(5, EPOCH, 4)], "end 5 in epoch 1, holes []"),
        (&[(4, EPOCH, 4), (5, EPOCH, 4)], "end 4 in epoch 1, holes []"),
        (&[(2, EPOCH, 4), (3, EPOCH, 4)], "end 6 in epoch 1, holes [2..4]"),
    ];
    for (flips, expected) in cases {
        let mut files = flipped(&[1; 6], flips);
        assert_eq!(surveyed(&files, 1), expected, "{flips:?}");
        files.remove(EPOCH_CHECKPOINT).unwrap();
        assert_eq!(surveyed(&files, 1), expected, "{flips:?} without an epoch checkpoint");
    }
}

#[test]
fn a_survey_finds_a_raised_leader_epoch_without_an_epoch_checkpoint() {
    let check = |epochs: &[i32], flips: &[Flip], expected: &str| {
        let mut files = with_history(flipped(epochs, flips), epochs);
        files.remove(EPOCH_CHECKPOINT).unwrap();
        assert_eq!(surveyed(&files, 4), expected, "{flips:?}");
    };
    check(&[0; 10], &[(2, EPOCH, 2), (3, MAGIC, 1)], "end 10 in epoch 0, holes [2..4]");
    check(&[0; 10], &[(2, EPOCH, 2), (3, MAGIC, 1), (4, EPOCH, 4)], "end 10 in epoch 0, holes [2..5]");
    check(&[0; 10], &[(2, EPOCH, 2), (3, EPOCH, 4)], "end 10 in epoch 0, holes [2..4]");
    // An epoch that really begins beside damage is kept, also if one later batch contradicts it.
    let epochs = [0, 0, 2, 2, 2, 2, 2, 2];
    check(&epochs, &[(3, MAGIC, 1)], "end 8 in epoch 2, holes [3..4]");
    check(&epochs, &[(3, MAGIC, 1), (5, EPOCH, 2)], "end 8 in epoch 2, holes [3..4, 5..6]");
    // The checkpoint outweighs later batches.
    let files = flipped(&epochs, &[(3, MAGIC, 1), (4, EPOCH, 2), (6, EPOCH, 2)]);
    assert_eq!(surveyed(&files, 4), "end 8 in epoch 2, holes [3..5, 6..7]");
    // The next segment begins at offset 11.
    check(&[0; 14], &[(10, EPOCH, 4)], "end 14 in epoch 0, holes [10..11]");
    check(&[0; 14], &[(9, EPOCH, 4), (10, MAGIC, 1)], "end 14 in epoch 0, holes [9..11]");
    check(&[&[0; 10][..], &[4; 4]].concat(), &[], "end 14 in epoch 4, holes []");
}

#[test]
fn a_survey_takes_the_epochs_within_a_compaction_gap_from_the_checkpoint() {
    let epochs = [0, 0, 0, 1, 2, 2, 2, 2, 2, 2, 2, 2];
    let mut files = thinned(flipped(&epochs, &[(8, VALUE, 1)]), FIRST, &[0, 1, 6, 7, 8, 9, 10]);
    let surveyed = |files: &Files| step(&disk_with(files), 2, Action::Survey).epochs().to_vec();
    assert_eq!(surveyed(&files), written(&epochs).log.epochs());
    files.remove(EPOCH_CHECKPOINT).unwrap();
    assert_eq!(surveyed(&files), [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(2), Offset(6))]);
}

#[test]
fn an_unconfirmed_last_epoch_is_doubted_from_the_compaction_gap_before_it() {
    let epochs = [&[0; 12][..], &[1; 4]].concat();
    let written = Checkpoint::of(&written(&epochs).log, false);
    let evidence = Evidence { is_only_replica: false, committed_offset: Some(Offset(16)), ..written.evidence };
    let (checkpoint, second) = (Checkpoint { evidence, ..written }, "t-0/00000000000000000011.log");
    // The gap follows an intact batch, or a damaged one at the end of the previous segment.
    for flips in [&[][..], &[(10, VALUE, 1)]] {
        let mut files = thinned(flipped(&epochs, flips), second, &[3, 4]);
        let segment = files.get_mut(second).unwrap();
        let last_value = batch_bytes(segment) + VALUE;
        segment[last_value] ^= 1;
        files.remove(EPOCH_CHECKPOINT).unwrap();
        let survey = step_with(&checkpoint, Trust::Killed, &disk_with(&files), 1, Action::Survey);
        assert_eq!(survey.epochs().last(), Some(&(LeaderEpoch(1), Offset(14))));
        assert_eq!(survey.stale_from(), Some(Offset(11)), "{flips:?}");
    }
}

#[test]
fn a_source_shows_that_the_base_offset_behind_an_illegible_header_was_raised() {
    let source = written(&[0; 6]);
    // Offset 4 becomes 260, and no later batch contradicts it.
    let disk = disk_with(&flipped(&[0; 6], &[(3, LAST_OFFSET_DELTA, 1), (4, BASE_OFFSET - 1, 1), (5, MAGIC, 1)]));
    let survey = step(&disk, 0, Action::Survey);
    assert_eq!(report(&survey), "end 261 in epoch 0, holes [3..260]");
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    // Batches that merely have the size of the hole prove nothing: others may have been cut out behind them.
    assert!(survey.accept(&wanted, &salvage(&written(&[0; 4]), &wanted)).is_none());
    let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
    step(&disk, 0, Action::Patch(survey, patch));
    assert_eq!(report(&step(&disk, 0, Action::Survey)), "end 4 in epoch 0, holes []");
}

#[test]
fn a_source_shows_that_the_base_offset_between_two_holes_was_lowered() {
    let mut source = Writer::new(1);
    (0..6).for_each(|_| {
        let mut builder = Builder::new(Template::default());
        (0..3).for_each(|_| builder.append(Timestamp(1000), None, None, &[]));
        source.append(builder.finish(), Origin::Client);
    });
    let intact = files(&source.disk);
    let (disk, size) = (disk_with(&intact), batch_bytes(&intact[FIRST]));
    // Offset 9 becomes 8.
    for (batch, within) in [(2, MAGIC), (3, BASE_OFFSET), (4, MAGIC)] {
        disk.rot(FIRST, (batch * size + within) as u64, 1);
    }
    assert_eq!(report(&step(&disk, 0, Action::Survey)), "end 18 in epoch 0, holes [6..8, 11..15]");
    for _ in 0..2 {
        let survey = step(&disk, 0, Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
        step(&disk, 0, Action::Patch(survey, patch));
    }
    assert_eq!(files(&disk)[FIRST], intact[FIRST]);
}

#[test]
fn a_patch_that_resizes_a_segment_does_not_pass_for_lost_batches_in_the_next_survey() {
    let source = written(&[0; 14]);
    let own = Checkpoint::of(&source.log, false);
    let evidence = Evidence { summary: own.evidence.summary.map(Summary::interrupted), ..checkpoint().evidence };
    let failed = Checkpoint { evidence, ..own };
    // The last batch of the first segment, and an earlier one.
    let disk = disk_with(&flipped(&[0; 14], &[(2, VALUE, 1), (10, VALUE, 1)]));
    let step = |action| step_with(&failed, Trust::Killed, &disk, 0, action);
    let survey = step(Action::Survey);
    let wanted = survey.hole_after(Offset(10)).unwrap();
    let intact = salvage(&source, &wanted);
    let records = with_delete_horizon(&intact.records);
    let patch = survey.accept(&wanted, &Salvaged { records, ..intact }).unwrap();
    step(Action::Patch(survey, patch));
    let survey = step(Action::Survey);
    assert_eq!((report(&survey).as_str(), survey.has_unlocated_damage()), ("end 14 in epoch 0, holes [2..3]", false));
}

/// The batch as compaction leaves it on another replica, where it is larger.
fn with_delete_horizon(batch: &[u8]) -> bytes::Bytes {
    let header = record::Header::parse(batch).unwrap();
    let template = Template::of(&header, record::Codec::None);
    let mut builder = Builder::new(Template { delete_horizon: Some(Timestamp(1 << 40)), ..template });
    builder.append(header.max_timestamp, Some(&header.base_offset.0.to_be_bytes()), Some(&[b'v'; 20]), &[]);
    builder.finish()
}

#[test]
fn a_batch_that_compaction_has_resized_fills_a_part_of_a_hole_only_if_the_rest_is_given_up() {
    let source = written(&[0; 6]);
    let disk = disk_with(&flipped(&[0; 6], &[(2, VALUE, 1), (3, VALUE, 1)]));
    let survey = step(&disk, 0, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    let intact = salvage(&source, &wanted);
    let first = intact.records.slice(..batch_bytes(&intact.records));
    let part = |records| Salvaged { records, is_whole: false, ..intact.clone() };
    assert!(survey.accept(&wanted, &part(first.clone())).is_some());

    let resized = part(with_delete_horizon(&first));
    assert!(resized.records.len() > first.len());
    assert!(survey.accept(&wanted, &resized).is_none() && survey.accept_remainder(&wanted, &resized).is_some());

    // The damaged batch had the same delete horizon.
    let (mut files, size) = (flipped(&[0; 6], &[(3, VALUE, 1)]), first.len());
    let segment = files.get_mut(FIRST).unwrap();
    segment.splice(2 * size..3 * size, resized.records.iter().copied());
    segment[2 * size + VALUE] ^= 1;
    assert!(step(&disk_with(&files), 0, Action::Survey).accept(&wanted, &resized).is_some());
}

#[test]
fn equal_flips_do_not_confirm_a_leader_epoch_above_that_of_the_partition_after_a_power_loss() {
    let recover = |flips: &[Flip]| {
        let mut files = flipped(&[1; 3], flips);
        files.remove(EPOCH_CHECKPOINT).unwrap();
        let checkpoint = checkpoint();
        let recovery = checkpoint.recovery(&disk_with(&files), config(), Trust::PowerLost);
        recovery.run(checkpoint.evidence, &checkpoint.list, Some(LeaderEpoch(1))).map(|(log, _)| log.end_offset())
    };
    assert_eq!(recover(&[]), Ok(Offset(3)));
    let error = recover(&[(1, EPOCH, 4), (2, EPOCH, 4)]).unwrap_err().to_string();
    assert!(error.contains("offset 1 has the unexpected leader epoch 5"), "{error}");
}

#[test]
fn a_checkpointed_leader_epoch_is_no_damage_although_the_metadata_lacks_it() {
    assert_eq!(surveyed(&flipped(&[1, 1, 5, 5], &[]), 1), "end 4 in epoch 5, holes []");
}

#[test]
fn a_scrub_finds_a_negative_leader_epoch_without_an_epoch_checkpoint() {
    let scrub = |flips: &[Flip]| {
        let mut files = flipped(&[1; 4], flips);
        files.remove(EPOCH_CHECKPOINT).unwrap();
        let evidence = Evidence { is_only_replica: true, committed_offset: None, ..checkpoint().evidence };
        let only_replica = Checkpoint { evidence, ..checkpoint() };
        let (log, _) = only_replica.recover(&disk_with(&files), config(), Trust::Killed).unwrap();
        scrub_error(&log).map(|error| error.to_string())
    };
    assert_eq!(scrub(&[]), None);
    // The rebuilt epochs begin behind the first batch, so they do not contradict it.
    let error = scrub(&[(0, EPOCH_SIGN, 128)]).expect("the scrub finds the damage");
    assert!(error.contains("offset 0 has the unexpected leader epoch -"), "{error}");
}

#[test]
fn a_source_that_ends_before_the_anchor_fills_a_hole_only_with_the_damaged_batch() {
    let epochs = [0, 0, 0, 0, 1, 1];
    let mut damaged = flipped(&epochs, &[(3, VALUE, 1)]);
    // The checkpoint lacks the anchor's epoch, so it cannot show which leader wrote the hole.
    let same = written(&epochs[..4]);
    damaged.insert(EPOCH_CHECKPOINT.to_owned(), files(&same.disk).remove(EPOCH_CHECKPOINT).unwrap());
    let disk = disk_with(&damaged);
    let survey = step(&disk, 1, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    assert_eq!(wanted, Wanted { offsets: Offset(3)..Offset(4), anchor: Offset(4) });

    let mut other = written(&epochs[..3]);
    other.produce(1, false);
    let (own, foreign) = (salvage(&same, &wanted), salvage(&other, &wanted));
    assert_eq!((own.anchor, foreign.anchor, foreign.records.len()), (None, None, own.records.len()));
    assert!(survey.accept(&wanted, &foreign).is_none());

    let patch = survey.accept(&wanted, &own).expect("the source has the damaged batch");
    assert_eq!(report(&step(&disk, 1, Action::Patch(survey, patch))), "end 6 in epoch 1, holes []");
    assert_eq!(files(&disk)[FIRST], flipped(&epochs, &[])[FIRST]);
}

#[test]
fn a_source_with_a_deposed_leaders_tail_fills_a_hole_only_with_the_batches_that_both_logs_share() {
    let epochs = [0, 0, 0, 0, 1, 1];
    let repaired = |offset: usize, epoch_checkpoint: &str| {
        let mut source = written(&epochs[..4]);
        source.update(2, 3);
        let mut damaged = flipped(&epochs, &[(offset, VALUE, 1)]);
        damaged.insert(EPOCH_CHECKPOINT.to_owned(), epoch_checkpoint.into());
        let disk = disk_with(&damaged);
        let survey = step(&disk, 1, Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        let patch = survey.accept(&wanted, &salvage(&source, &wanted))?;
        step(&disk, 1, Action::Patch(survey, patch));
        files(&disk).remove(FIRST)
    };
    let (intact, damaged) = ("0\n2\n0 0\n1 4\n", "0\n2\n0 0\n1 5\n");
    assert_eq!(repaired(3, intact), flipped(&epochs, &[]).remove(FIRST));
    assert_eq!((repaired(4, intact), repaired(4, damaged)), (None, None));
}

#[test]
fn a_source_with_a_later_epoch_fills_a_hole_only_before_that_epoch() {
    let mut source = written(&[0; 4]);
    source.epoch = 1;
    source.update(2, 3);
    let is_filled = |offset: usize| {
        let survey = step(&disk_with(&flipped(&[0; 6], &[(offset, VALUE, 1)])), 1, Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        survey.accept(&wanted, &salvage(&source, &wanted)).is_some()
    };
    assert_eq!([3, 4].map(is_filled), [true, false]);
}

#[test]
fn an_epoch_checkpoint_that_the_summary_contradicts_does_not_vouch_for_a_source() {
    let epochs = [0, 0, 0, 0, 1, 1];
    let mut source = written(&epochs[..4]);
    source.update(1, 3);
    let mut damaged = flipped(&epochs, &[(4, MAGIC, 1)]);
    damaged.insert(EPOCH_CHECKPOINT.to_owned(), "0\n2\n0 0\n1 5\n".into());
    let checkpoint = committed_checkpoint(&epochs, 6);
    let survey = step_with(&checkpoint, Trust::Killed, &disk_with(&damaged), 1, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    assert!(survey.accept(&wanted, &salvage(&source, &wanted)).is_none());
}

#[test]
fn an_epoch_checkpoint_that_no_summary_covers_needs_the_damaged_bytes_to_vouch_for_a_source() {
    let epochs = [0, 0, 0, 0, 1, 1];
    let is_filled = |offset: usize, field: usize, source: &Writer, epoch_checkpoint: &str| {
        let mut damaged = flipped(&epochs, &[(offset, field, 1), (offset, VALUE, 1)]);
        damaged.insert(EPOCH_CHECKPOINT.to_owned(), epoch_checkpoint.into());
        let survey = step(&disk_with(&damaged), 1, Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        survey.accept(&wanted, &salvage(source, &wanted)).is_some()
    };
    let (behind, mut deposed) = (written(&epochs[..4]), written(&epochs[..4]));
    deposed.update(1, 3);
    for field in [BASE_OFFSET, LENGTH, EPOCH, MAGIC, CRC, LAST_OFFSET_DELTA, VALUE + 1] {
        assert!(is_filled(3, field, &behind, "0\n2\n0 0\n1 4\n"), "{field}");
        assert!(!is_filled(4, field, &deposed, "0\n2\n0 0\n1 5\n"), "{field}");
    }
}

#[test]
fn a_source_that_lacks_the_anchor_fills_a_hole_whichever_field_of_each_header_is_wrong() {
    let epochs = [0, 0, 0, 0, 1, 1];
    let fields = [BASE_OFFSET - 6, LENGTH, EPOCH_SIGN, MAGIC, CRC, LAST_OFFSET_DELTA, VALUE];
    let (behind, mut diverged, mut refused) = (written(&epochs[..4]), written(&epochs[..4]), Vec::new());
    diverged.update(2, 3);
    for (first, second) in fields.into_iter().flat_map(|first| fields.map(|second| (first, second))) {
        let flips = [(2, first, 4), (2, VALUE + 1, 1), (3, second, 4), (3, VALUE + 1, 1)];
        let survey = step(&disk_with(&flipped(&epochs, &flips)), 1, Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        let fills = [&behind, &diverged].map(|source| survey.accept(&wanted, &salvage(source, &wanted)).is_some());
        refused.extend((fills != [true; 2]).then_some((first, second, fills)));
    }
    assert_eq!(refused, []);
}

#[test]
fn record_bytes_that_resemble_headers_do_not_prevent_a_repair() {
    let write = |later: i64| {
        let (mut writer, mut builder) = (written(&[0; 3]), Builder::new(Template::default()));
        // Each repetition begins a header whose only wrong field is the record count.
        let mut pattern = [0; MAGIC + 1];
        (pattern[LENGTH], pattern[MAGIC]) = (50, 2);
        builder.append(Timestamp(1000), None, Some(&pattern.repeat(37)), &[]);
        writer.append(builder.finish(), Origin::Client);
        writer.epoch = 1;
        writer.update(later, 5);
        writer
    };
    let (mut files, source) = (files(&write(2).disk), write(0));
    let segment = files.get_mut(FIRST).unwrap();
    let size = batch_bytes(segment);
    [2, 3].into_iter().for_each(|offset| segment[offset * size + CRC] ^= 1);
    let survey = step(&disk_with(&files), 1, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    assert_eq!(wanted.offsets, Offset(2)..Offset(4));
    assert!(survey.accept(&wanted, &salvage(&source, &wanted)).is_some());
}

#[test]
fn an_anchor_with_a_lowered_epoch_does_not_vouch_for_a_deposed_leaders_batch() {
    let epochs = [0, 0, 0, 0, 1, 1, 1];
    let mut deposed = written(&epochs[..4]);
    deposed.update(1, 3);
    let disk = disk_with(&flipped(&epochs, &[(4, VALUE, 1), (5, EPOCH, 1), (6, EPOCH, 1)]));
    let survey = step(&disk, 1, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    assert_eq!(wanted.offsets, Offset(4)..Offset(5));
    assert!(survey.accept(&wanted, &salvage(&deposed, &wanted)).is_none());
}

#[test]
fn a_replicated_log_is_repaired_before_its_epochs_are_rebuilt_around_a_negative_one() {
    let epochs = [0, 0, 1, 1, 1];
    let (source, mut damaged) = (written(&epochs), flipped(&epochs, &[(2, EPOCH_SIGN, 128)]));
    damaged.remove(EPOCH_CHECKPOINT).unwrap();
    let disk = disk_with(&damaged);
    let error = checkpoint().recover(&disk, config(), Trust::Killed).map(drop).unwrap_err().to_string();
    assert!(error.contains("offset 2 has the unexpected leader epoch -"), "{error}");
    let survey = step(&disk, 1, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
    step(&disk, 1, Action::Patch(survey, patch));
    let (log, _) = checkpoint().recover(&disk, config(), Trust::Killed).unwrap();
    assert_eq!(log.epochs(), source.log.epochs());
}

#[test]
fn the_summary_vouches_for_the_epochs_of_a_lost_segment_also_in_an_only_replica() {
    let epochs = [&[0; 11][..], &[1; 3]].concat();
    let (mut writer, source) = (written(&epochs), written(&epochs[..11]));
    writer.sync();
    let mut files = files(&writer.disk);
    files.remove(FIRST).unwrap();
    for is_only_replica in [false, true] {
        let closed = Checkpoint::of(&writer.log, true);
        let checkpoint = Checkpoint { evidence: Evidence { is_only_replica, ..closed.evidence }, ..closed };
        let survey = step_with(&checkpoint, Trust::Stopped, &disk_with(&files), 1, Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        let salvaged = salvage(&source, &wanted);
        assert!(salvaged.anchor.is_none() && survey.accept(&wanted, &salvaged).is_some(), "{is_only_replica}");
    }
}

#[test]
fn a_hole_at_the_end_of_a_segment_does_not_explain_a_gap_in_the_next_one() {
    let mut files = flipped(&[0; 12], &[(10, VALUE, 1)]);
    assert_eq!(surveyed(&files, 0), "end 12 in epoch 0, holes [10..11]");
    // Offset 11 becomes 15.
    files.get_mut("t-0/00000000000000000011.log").unwrap()[BASE_OFFSET] ^= 4;
    assert_eq!(surveyed(&files, 0), "end 10 in epoch 0, holes []");
}

#[test]
fn a_batch_that_has_taken_on_the_next_epoch_is_found_after_a_kill_with_uncommitted_records() {
    let epochs = [0, 0, 0, 1, 1, 1];
    let recover = |checkpoint: &Checkpoint, flips: &[Flip], has_file: bool| {
        let mut files = with_history(flipped(&epochs, flips), &epochs);
        files.retain(|path, _| (has_file || path != EPOCH_CHECKPOINT) && !path.ends_with("index"));
        checkpoint.recover(&disk_with(&files), config(), Trust::Killed).map(drop).map_err(|error| error.to_string())
    };
    // The summary has all records, but none of them as committed. The other checkpoint predates them.
    let (current, outdated) = (committed_checkpoint(&epochs, 6), checkpoint());
    for (checkpoint, has_file) in [(&current, false), (&outdated, true)] {
        assert_eq!(recover(checkpoint, &[], has_file), Ok(()));
        for offset in [2, 3] {
            let error = recover(checkpoint, &[(offset, EPOCH, 1)], has_file).err().unwrap_or_default();
            assert!(error.contains("leader epoch"), "{offset} {has_file}: {error}");
        }
    }
}

#[test]
fn a_repair_of_other_damage_does_not_hide_a_flipped_epoch_without_an_epoch_checkpoint() {
    let epochs = [0, 0, 0, 1, 1, 1, 1, 1];
    let (source, stored) = (written(&epochs), committed_checkpoint(&epochs, 8));
    let recover = |flips: &[Flip]| {
        let mut files = flipped(&epochs, flips);
        files.remove(EPOCH_CHECKPOINT).unwrap();
        let disk = disk_with(&files);
        let step = |action| step_with(&stored, Trust::Killed, &disk, 1, action);
        let survey = step(Action::Survey);
        let wanted = survey.hole_after(Offset::ZERO).unwrap();
        let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
        let survey = step(Action::Finish(step(Action::Patch(survey, patch)), log::repair::Ending::Repaired));
        let evidence = Evidence { summary: stored.evidence.summary.map(Summary::interrupted), ..stored.evidence };
        let repaired = Checkpoint { evidence, list: survey.repaired_list(stored.list.clone()), ..stored };
        repaired.recover(&disk, config(), Trust::Killed).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(recover(&[(6, VALUE, 1)]), Ok(()));
    let error = recover(&[(3, EPOCH, 1), (6, VALUE, 1)]).unwrap_err();
    assert!(error.contains("leader epoch"), "{error}");
}

#[test]
fn an_epoch_checkpoint_that_several_batches_contradict_is_rebuilt_without_a_summary() {
    let epochs = [0, 0, 0, 1, 1, 1];
    for damaged in ["0\n2\n0 0\n1 1\n", "0\n2\n0 0\n3 3\n"] {
        let mut files = flipped(&epochs, &[]);
        files.insert(EPOCH_CHECKPOINT.to_owned(), damaged.into());
        let (log, _) = checkpoint().recover(&disk_with(&files), config(), Trust::Killed).unwrap();
        assert_eq!(log.epochs(), written(&epochs).log.epochs());
    }
}

#[test]
fn a_patch_corrects_an_epoch_that_the_checkpoint_starts_too_late() {
    let epochs = [0, 0, 1, 1, 1];
    let (source, mut damaged) = (written(&epochs), flipped(&epochs, &[(2, VALUE, 1)]));
    damaged.insert(EPOCH_CHECKPOINT.to_owned(), "0\n2\n0 0\n1 3\n".into());
    let disk = disk_with(&damaged);
    let survey = step(&disk, 1, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
    step(&disk, 1, Action::Patch(survey, patch));
    assert_eq!(files(&disk)[EPOCH_CHECKPOINT], files(&source.disk)[EPOCH_CHECKPOINT]);
    assert_eq!(report(&step(&disk, 1, Action::Survey)), "end 5 in epoch 1, holes []");
}

#[test]
fn a_patch_that_changes_nothing_is_a_false_alarm() {
    let (source, disk) = (written(&[0; 4]), disk_with(&flipped(&[0; 4], &[(1, VALUE, 1)])));
    let survey = step(&disk, 0, Action::Survey);
    let wanted = survey.hole_after(Offset::ZERO).unwrap();
    let is_false_alarm = || {
        let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
        step(&disk, 0, Action::Patch(survey.clone(), patch)).was_false_alarm()
    };
    assert_eq!([is_false_alarm(), is_false_alarm()], [false, true]);
    // The write does not make a bad sector readable.
    let (operation, path, kind) = (log::Operation::Read, FIRST.to_owned(), log::ErrorKind::Failed);
    disk.inject(log::Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 });
    assert!(is_false_alarm());
}

#[test]
fn a_survey_learns_the_epochs_of_the_batches_that_fill_its_holes() {
    let epochs = [0, 0, 2, 3, 3, 3];
    let (source, disk) = (written(&epochs), disk_with(&flipped(&epochs, &[0, 2, 3].map(|at| (at, VALUE, 1)))));
    let mut survey = step(&disk, 3, Action::Survey);
    while let Some(wanted) = survey.hole_after(Offset::ZERO) {
        let patch = survey.accept(&wanted, &salvage(&source, &wanted)).unwrap();
        survey = step(&disk, 3, Action::Patch(survey, patch));
    }
    assert_eq!(survey.epochs(), source.log.epochs());
    for committed in 1..=6 {
        let wanted = survey.last_committed(Offset(committed)).unwrap();
        assert!(survey.is_covered(&wanted, &salvage(&source, &wanted)), "{committed}");
    }
}

#[test]
fn a_second_repair_does_not_take_retention_before_a_crash_for_damage() {
    let writer = written(&[0; 14]);
    let own = Checkpoint::of(&writer.log, false);
    let evidence = Evidence { summary: own.evidence.summary, ..checkpoint().evidence };
    let outdated = Checkpoint { evidence, start_offset: Offset(11), ..own };
    let mut files = files(&writer.disk);
    files.retain(|path, _| !path.starts_with(FIRST.trim_end_matches("log")));
    let disk = disk_with(&files);
    let step = |action| step_with(&outdated, Trust::Killed, &disk, 0, action);
    let first = step(Action::Finish(step(Action::Survey), log::repair::Ending::Repaired));
    disk.rot("t-0/00000000000000000011.log", VALUE as u64, 1);
    let evidence = Evidence { summary: evidence.summary.map(Summary::interrupted), ..evidence };
    let survey = |list| step_with(&Checkpoint { evidence, list, ..outdated }, Trust::Killed, &disk, 0, Action::Survey);
    let second = survey(first.repaired_list(outdated.list.clone()));
    assert_eq!((report(&second).as_str(), second.has_unlocated_damage()), ("end 14 in epoch 0, holes [11..12]", false));
    // In a list from the moment of a failure, the same change is a loss.
    assert!(survey(outdated.list.clone()).has_unlocated_damage());
}

/// The checkpoint of a replicated log that was never synced, so that no record must survive a power loss.
fn committed_checkpoint(epochs: &[i32], committed: usize) -> Checkpoint {
    let mut writer = written(&epochs[..committed]);
    for epoch in &epochs[committed..] {
        let mut builder = Builder::new(Template::default());
        builder.append(Timestamp(1000), None, None, &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
        writer.log.append(NOW, &mut batches, LeaderEpoch(*epoch), Origin::Client).unwrap();
    }
    let Checkpoint { list, evidence, .. } = Checkpoint::of(&writer.log, false);
    Checkpoint { list, evidence: Evidence { summary: evidence.summary, ..checkpoint().evidence }, ..checkpoint() }
}

/// Each state in which a power loss can leave the epoch checkpoint of a log with these `epochs`.
fn with_older_epoch_checkpoints(all: &Files, epochs: &[i32]) -> impl Iterator<Item = MemoryDisk> {
    (0..=epochs.len()).map(|count| {
        let mut all = all.clone();
        all.remove(EPOCH_CHECKPOINT);
        all.extend(files(&written(&epochs[..count]).disk).remove_entry(EPOCH_CHECKPOINT));
        disk_with(&all)
    })
}

#[test]
fn a_flipped_epoch_of_a_committed_batch_is_found_although_a_power_loss_has_outdated_the_epoch_checkpoint() {
    let epochs = [1, 1, 3, 4, 4, 5, 7, 7];
    let checkpoint = committed_checkpoint(&epochs, 7);
    // These flips keep the epochs in order: to that of the batch before, of the next one, or to one in between.
    for (offset, mask) in [(0, 1), (1, 2), (2, 1), (2, 2), (4, 1), (5, 1), (5, 2), (6, 1), (6, 2)] {
        let files = with_history(flipped(&epochs, &[(offset, EPOCH, mask)]), &epochs);
        for (version, disk) in with_older_epoch_checkpoints(&files, &epochs).enumerate() {
            let case = format!("offset {offset}, mask {mask}, version {version}");
            assert!(checkpoint.recover(&disk, config(), Trust::PowerLost).is_err(), "{case}");
            let survey = step_with(&checkpoint, Trust::PowerLost, &disk, 7, Action::Survey);
            // Like any damage to unsynced records, it ends the log.
            assert_eq!(survey.end_offset(), Offset(offset.try_into().unwrap()), "{case}");
        }
    }
}

#[test]
fn a_tail_that_was_replaced_since_the_checkpoint_is_no_damage() {
    let checkpoint = committed_checkpoint(&[1, 1, 3, 3, 5, 5], 3);
    let tails: [&[i32]; 6] = [&[3, 3, 5, 5], &[3], &[3, 4, 4, 4, 4], &[3, 3, 3, 3], &[3, 6, 6, 7], &[6, 6]];
    // The last one follows an unclean election, or a power loss on all replicas.
    for epochs in tails.map(|tail| [&[1, 1], tail].concat()) {
        let versions = [flipped(&epochs, &[]), with_history(flipped(&epochs, &[]), &epochs)];
        for disk in versions.iter().flat_map(|files| with_older_epoch_checkpoints(files, &epochs)) {
            let (log, _) = checkpoint.recover(&disk, config(), Trust::PowerLost).unwrap();
            assert_eq!(log.end_offset(), Offset(epochs.len().try_into().unwrap()), "{epochs:?}");
        }
    }
}

#[test]
fn two_uncommitted_batches_do_not_confirm_their_flipped_epoch_in_a_file_of_the_listed_size() {
    let current = Checkpoint::of(&written(&[0; 4]).log, false);
    let evidence = Evidence { is_only_replica: false, committed_offset: Some(Offset(2)), ..current.evidence };
    let checkpoint = Checkpoint { evidence, ..current };
    let survey = |files: &Files| report(&step_with(&checkpoint, Trust::Killed, &disk_with(files), 1, Action::Survey));
    let flips = [(0, VALUE, 1), (2, EPOCH, 1), (3, EPOCH, 1)];
    assert_eq!(survey(&flipped(&[0; 4], &flips)), "end 2 in epoch 0, holes [0..1]");
    // Another tail has replaced the listed one.
    let mut replaced = flipped(&[0, 0, 1, 1, 1], &flips[..1]);
    replaced.insert(EPOCH_CHECKPOINT.to_owned(), flipped(&[0], &[]).remove(EPOCH_CHECKPOINT).unwrap());
    assert_eq!(survey(&replaced), "end 5 in epoch 1, holes [0..1]");
}

#[test]
fn an_epoch_checkpoint_that_is_newer_than_the_list_prevails() {
    let checkpoint = committed_checkpoint(&[1, 1, 3, 3, 5, 5], 3);
    let histories: [&[i32]; 3] = [&[1, 1, 3, 6], &[1, 1, 3, 3, 6], &[1, 1, 6, 6, 7]];
    for epochs in histories {
        let (disk, end) = (disk_with(&flipped(epochs, &[])), Offset(epochs.len().try_into().unwrap()));
        let survey = step_with(&checkpoint, Trust::PowerLost, &disk, 7, Action::Survey);
        assert_eq!(survey.end_offset(), end, "{epochs:?}");
        assert_eq!(checkpoint.recover(&disk, config(), Trust::PowerLost).unwrap().0.end_offset(), end, "{epochs:?}");
    }
}

/// The job reads the file later than the shard, which finds the newest batches without reading it.
#[test]
fn an_upload_refuses_a_wrong_base_offset_in_any_of_its_batches() {
    for (from, batch, bit) in
        (0..6).flat_map(|from| (from..6).flat_map(move |it| (0..8).map(move |bit| (from, it, bit))))
    {
        for is_during_job in [false, true] {
            let Writer { mut log, disk, .. } = written(&[0; 6]);
            let position = batch_bytes(&files(&disk)[FIRST]) as u64 * batch + BASE_OFFSET as u64;
            let flip = |is_due: bool| disk.rot(FIRST, position, u8::from(is_due) << bit);
            let range =
                Range { from: Offset(from.cast_signed()), upper: Offset(6), max_bytes: u32::MAX, min_one_batch: true };
            flip(!is_during_job);
            let export = log.export(NOW.wall, &range);
            flip(is_during_job);
            let result = export.and_then(|export| export.unwrap().run(&[], 1000));
            assert!(matches!(result, Err(Error::Corrupt { .. })), "{from} {batch} {bit} {is_during_job}");
        }
    }
}

#[test]
fn a_damaged_offset_index_at_the_start_of_an_epoch_does_not_fail_the_recovery_of_a_compacted_log() {
    let config = || Config { cleanup: Cleanup { delete: true, compact: true }, ..config() };
    let epochs = [&[0; 8][..], &[1; 20]].concat();
    let intact = flipped(&epochs, &[]);
    let stored = committed_checkpoint(&epochs, epochs.len());
    let checkpoint =
        Checkpoint { evidence: Evidence { committed_offset: Some(Offset(25)), ..stored.evidence }, ..stored };
    let index = FIRST.replace(".log", ".index");
    assert!(intact[&index].len() > 8);
    // The position in each entry but the last, which recovery checks.
    for position in (7..intact[&index].len() - 8).step_by(8) {
        let disk = disk_with(&intact);
        disk.rot(&index, position as u64, 1);
        let recovered = checkpoint.recover(&disk, config(), Trust::Killed).map(|(log, _)| log.end_offset());
        assert_eq!(recovered, Ok(Offset(28)), "{position}");
    }
}

#[test]
fn a_leader_covers_a_last_committed_record_that_local_retention_has_removed() {
    let source = written(&[0; 14]);
    let mut files = files(&source.disk);
    files.retain(|path, _| !path.starts_with(FIRST.trim_end_matches("log")));
    files.insert("t-0/00000000000000000000.vltava_remote".to_owned(), Vec::new());
    let survey = step(&disk_with(&files), 0, Action::Survey);
    assert_eq!(report(&survey), "end 14 in epoch 0, holes []");
    assert_eq!(survey.epochs(), [(LeaderEpoch(0), Offset(11))], "no epoch is known for the committed record");
    let wanted = survey.last_committed(Offset(5)).unwrap();
    assert!(survey.is_covered(&wanted, &salvage(&source, &wanted)));
}
