//! Bytes that may have come from the disk are verified before they are sent, and recent writes are not.

use super::{Checkpoint, NOW, Writer};
use log::{Config, Disk, DiskFile, Error, FileRange, Log, Range, Reason, Span, Trust};
use std::sync::Arc;
use types::{ErrorCode, Offset};

const FILE: &str = "t-0/00000000000000000000.log";
const BATCHES: i64 = 12;

fn config() -> Config {
    Config { index_interval_bytes: 150, ..Config::default() }
}

/// With batches of one record and of equal size, in two leader epochs.
fn written() -> (Writer, u32) {
    let mut writer = Writer::new(1);
    writer.log.set_config(Arc::new(config()));
    for offset in 0..BATCHES {
        writer.epoch = i32::from(offset >= 6);
        writer.produce(1, false);
    }
    let size = u32::try_from(writer.log.size_bytes() / BATCHES.unsigned_abs()).unwrap();
    (writer, size)
}

fn restart(writer: &mut Writer) {
    writer.log.stop().unwrap();
    writer.sync();
    writer.log = Checkpoint::of(&writer.log, true).recover(&writer.disk, config(), Trust::Stopped).unwrap().0;
}

fn read(log: &mut Log, from: i64, max_bytes: u32) -> Result<FileRange, Error> {
    let range = Range { from: Offset(from), upper: log.end_offset(), max_bytes, min_one_batch: true };
    log.read(&range).map(Option::unwrap)
}

/// The position and the bytes that a fetch sends, and the error that the log reports.
fn send(log: &mut Log, from: i64, max_bytes: u32) -> (usize, Vec<u8>, Result<(), Error>) {
    let loaded = match read(log, from, max_bytes) {
        Ok(piece) => piece.load(),
        Err(error) => return (0, Vec::new(), Err(error)),
    };
    let checked = log.check_loaded(&loaded);
    let Some(piece) = loaded.into_piece(checked.as_ref().copied()) else { return (0, Vec::new(), checked) };
    let mut bytes = vec![0; piece.length as usize];
    piece.file.read_at(piece.position, &mut bytes).unwrap();
    (piece.position.try_into().unwrap(), bytes, checked)
}

#[test]
fn no_flipped_bit_is_sent_after_an_eviction_or_a_restart() {
    // The whole header and some record bytes, with low and high bits.
    let flips = Vec::from_iter((0..70).flat_map(|within| [1, 2, 64].map(|bit| (within, bit))));
    for (batch, is_restarted) in [0, 4, 5, 6, 11].into_iter().flat_map(|batch| [(batch, false), (batch, true)]) {
        for (&(within, bit), is_first) in flips.iter().flat_map(|flip| [(flip, false), (flip, true)]) {
            let (mut writer, size) = written();
            if is_restarted {
                restart(&mut writer);
            }
            let intact = writer.disk.read_small(FILE, usize::MAX).unwrap();
            writer.disk.rot(FILE, u64::from(batch * size + within), bit);
            if !is_restarted {
                writer.disk.evict();
            }
            let case = format!("bit {bit} of byte {within} in batch {batch}, restarted: {is_restarted}");
            let (from, max_bytes) = if is_first { (batch, 1) } else { (0, u32::MAX) };
            let (position, sent, result) = send(&mut writer.log, from.into(), max_bytes);
            assert!(intact[position..].starts_with(&sent), "{case}");
            assert!(matches!(&result, Err(Error::Corrupt { path, .. }) if path.ends_with(FILE)), "{case}: {result:?}");
            if !is_first && batch > 1 {
                assert_eq!(sent.len(), (batch * size) as usize, "{case}");
            }
        }
    }
}

#[test]
fn intact_batches_pass_and_a_partial_one_is_left_out() {
    let (mut writer, size) = written();
    restart(&mut writer);
    let intact = writer.disk.read_small(FILE, usize::MAX).unwrap();
    for (from, max_bytes) in (0..BATCHES).flat_map(|from| (1..5 * size).step_by(7).map(move |bytes| (from, bytes))) {
        let (position, sent, result) = send(&mut writer.log, from, max_bytes);
        assert_eq!((position, result), (usize::try_from(from).unwrap() * size as usize, Ok(())));
        assert!(!sent.is_empty() && sent.len() % size as usize == 0 && intact[position..].starts_with(&sent));
    }
}

#[test]
fn only_recent_writes_that_were_never_evicted_are_sent_as_they_are() {
    let is_ready = |log: &mut Log, from, after_ms| {
        log.touch(NOW.at.plus_ms(after_ms));
        read(log, from, u32::MAX).unwrap().is_ready()
    };
    let (mut writer, _) = written();
    assert_eq!([0, 1000, 599_000, 601_000].map(|ms| is_ready(&mut writer.log, 0, ms)), [true, true, true, false]);
    for evict in [restart, |writer: &mut Writer| writer.disk.evict()] {
        let (mut writer, _) = written();
        evict(&mut writer);
        assert_eq!(send(&mut writer.log, 0, 1).2, Ok(()));
        writer.produce(1, false);
        assert_eq!([0, BATCHES - 1, BATCHES].map(|from| is_ready(&mut writer.log, from, 0)), [false, false, true]);
    }
}

#[test]
fn a_search_that_loads_evicted_bytes_does_not_hide_the_eviction() {
    let (mut writer, _) = written();
    writer.disk.evict();
    writer.log.header_at(Offset(3)).unwrap();
    let piece = read(&mut writer.log, 3, u32::MAX).unwrap();
    assert!(piece.cached && !piece.is_ready());
}

#[test]
fn an_append_that_loads_the_last_page_does_not_hide_the_eviction() {
    let (mut writer, _) = written();
    writer.disk.evict();
    let mut builder = record::Builder::new(record::Template::default());
    builder.append(NOW.wall, None, Some(b"later"), &[]);
    let mut batches = record::validate(builder.finish(), &record::Rules::default()).unwrap();
    let later = types::Now { at: NOW.at.plus_ms(1000), ..NOW };
    writer.log.append(later, &mut batches, types::LeaderEpoch(1), log::Origin::Client).unwrap();
    writer.disk.open(FILE, log::Open::Read).and_then(|file| file.warm(0, 1)).unwrap();
    assert_eq!([0, BATCHES].map(|from| read(&mut writer.log, from, u32::MAX).unwrap().is_ready()), [false, true]);
}

#[test]
fn a_truncation_during_the_job_is_no_damage() {
    let (mut writer, _) = written();
    restart(&mut writer);
    let piece = read(&mut writer.log, 0, u32::MAX).unwrap();
    writer.log.set_high_watermark(Offset(4));
    writer.log.discard(NOW, Span::From(Offset(4)), Reason::Move).unwrap();
    let loaded = piece.load();
    let checked = writer.log.check_loaded(&loaded);
    assert!(matches!(checked, Err(Error::Refused { code: ErrorCode::KAFKA_STORAGE_ERROR, .. })), "{checked:?}");
    assert!(loaded.into_piece(checked.as_ref().copied()).is_none());
}
