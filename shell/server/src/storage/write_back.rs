//! Paces the write-back of one log directory.
//!
//! The kernel blocks a writing thread once too many pages are dirty, and with it every partition of that shard. So each
//! directory counts the bytes that it has written. Above half of its limit a thread writes the oldest back, and above the
//! limit the directory reports congestion, for which the broker delays its appends. Write-back promises no durability.
//!
//! An fsync or a journal commit can wait for all dirty data of its disk, so by default the limit follows the disk's speed.

use crate::platform;
use rustix::io::Errno;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed, Ordering::SeqCst, fence};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

pub(crate) const SETTING: &str = "vltava.log.dirty.bytes.max";
/// An adaptive limit is what the disk writes in this time.
const BACKLOG: Duration = Duration::from_secs(2);
/// Its floor, and its value until the disk is measured.
const ADAPTIVE_BYTES_MIN: u64 = 16 << 20;
const ADAPTIVE_BYTES_INITIAL: u64 = 32 << 20;
/// The time over which the speed is averaged.
const SMOOTHING: Duration = Duration::from_secs(1);
/// A higher speed means that the pages were clean already.
const BYTES_PER_SECOND_MAX: u64 = 8 << 30;
/// A file with less dirty data, such as an index, is left to the kernel.
const TRACKED_BYTES_MIN: u64 = 64 << 10;
/// The most that one system call writes back.
const CHUNK_BYTES: u64 = 2 << 20;
/// The most that is in flight, or a quarter of the limit. It keeps a fast disk busy, and bounds what an fsync queues behind.
const WINDOW_BYTES: u64 = 16 << 20;
/// The most chunks in flight, each of which keeps its file open.
const WINDOW_CHUNKS: usize = 32;

thread_local! {
    static MAY_BLOCK: Cell<bool> = const { Cell::new(false) };
}

/// Makes this thread write back its own large writes, so that compaction cannot crowd out appends.
pub(crate) fn allow_blocking() {
    MAY_BLOCK.set(true);
}

/// The limit on the dirty data of one directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Fixed(u64),
    Adaptive { bytes_max: u64 },
}

impl Limit {
    /// For each of `directories`, if `SETTING` has this value.
    pub fn of(configured: u64, directories: usize) -> Limit {
        match platform::dirty_bytes_max().filter(|_| configured == 0) {
            Some(all) => Limit::Adaptive { bytes_max: (all / directories.max(1) as u64).max(ADAPTIVE_BYTES_MIN) },
            None => Limit::Fixed(if configured == 0 { u64::MAX } else { configured }),
        }
    }
}

/// The adaptive limit after the disk wrote `bytes` in `elapsed`. Samples are weighted by their time.
fn adapt(limit: u64, bytes: u64, elapsed: Duration) -> u64 {
    let (limit, elapsed_us) = (u128::from(limit), elapsed.as_micros().max(1));
    let bytes_per_second = u128::from(bytes) * 1_000_000 / elapsed_us;
    let sample = match bytes_per_second > BYTES_PER_SECOND_MAX.into() {
        true => limit,
        false => (bytes_per_second * u128::from(BACKLOG.as_secs())).min(8 * limit),
    };
    let average = (limit * SMOOTHING.as_micros() + sample * elapsed_us) / (SMOOTHING.as_micros() + elapsed_us);
    // Falling more slowly than the backlog drains leaves room for appends.
    let gradual = average.max(limit.saturating_sub(u128::from(bytes) / 2));
    u64::try_from(gradual).unwrap_or(u64::MAX).max(ADAPTIVE_BYTES_MIN)
}

#[derive(Debug, Default)]
pub(crate) struct WriteBack {
    bytes_max: AtomicU64,
    /// The ceiling of an adaptive `bytes_max`, or 0 if that is fixed.
    adaptive_max: AtomicU64,
    /// An upper bound, since the kernel writes back old pages unnoticed.
    dirty_bytes: AtomicU64,
    queue: Mutex<Queue>,
    is_running: AtomicBool,
    /// The kernel reports a failed write-back only to descriptors that were open and have not seen it. Acknowledged data is
    /// lost then, so every later write and sync in the directory fails.
    failure: OnceLock<String>,
}

#[derive(Debug, Default)]
struct Queue {
    /// The files with counted bytes, oldest first.
    files: BTreeMap<u64, Weak<PacedFile>>,
    last_slot: u64,
}

/// An open file whose writes count towards its directory's limit.
#[derive(Debug)]
pub(crate) struct PacedFile {
    pub file: File,
    write_back: Arc<WriteBack>,
    dirty: Mutex<Dirty>,
    /// Held from a wait for write-back until its error is recorded, so that a concurrent fsync does not miss it.
    waiting: Mutex<()>,
}

#[derive(Debug, Default)]
struct Dirty {
    range: Range<u64>,
    slot: Option<u64>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn length(range: &Range<u64>) -> u64 {
    range.end.saturating_sub(range.start)
}

fn counted(range: &Range<u64>) -> u64 {
    Some(length(range)).filter(|bytes| *bytes >= TRACKED_BYTES_MIN).unwrap_or(0)
}

impl WriteBack {
    /// Without a limit.
    pub fn new() -> Arc<WriteBack> {
        Arc::new(WriteBack { bytes_max: u64::MAX.into(), ..WriteBack::default() })
    }

    pub fn set_limit(&self, limit: Limit) {
        let (bytes_max, adaptive_max) = match limit {
            Limit::Fixed(bytes) => (bytes, 0),
            Limit::Adaptive { bytes_max } => (bytes_max.min(ADAPTIVE_BYTES_INITIAL), bytes_max),
        };
        self.bytes_max.store(bytes_max, Relaxed);
        self.adaptive_max.store(adaptive_max, Relaxed);
    }

    fn note_speed(&self, bytes: u64, elapsed: Duration) {
        let ceiling = self.adaptive_max.load(Relaxed);
        if ceiling > 0 {
            self.bytes_max.store(adapt(self.bytes_max.load(Relaxed), bytes, elapsed).min(ceiling), Relaxed);
        }
    }

    /// Fails once a write-back has.
    pub fn check(&self) -> io::Result<()> {
        self.failure.get().map_or(Ok(()), |failure| Err(io::Error::other(format!("write-back failed: {failure}"))))
    }

    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes.load(Relaxed)
    }

    /// None without a limit.
    pub fn limit_bytes(&self) -> Option<u64> {
        Some(self.bytes_max.load(Relaxed)).filter(|bytes| *bytes < u64::MAX)
    }

    pub fn is_congested(&self) -> bool {
        self.exceeds_limit_over(1)
    }

    /// Halfway between the start of write-back and congestion.
    pub fn has_backlog(&self) -> bool {
        self.dirty_bytes.load(Relaxed) > self.bytes_max.load(Relaxed) / 4 * 3
    }

    fn exceeds_limit_over(&self, divisor: u64) -> bool {
        self.dirty_bytes.load(Relaxed) > self.bytes_max.load(Relaxed) / divisor
    }

    fn start(self: &Arc<WriteBack>) {
        // Under heavy load every append of every shard comes here, so it takes no lock.
        fence(SeqCst);
        if self.is_running.load(SeqCst) || self.is_running.swap(true, SeqCst) {
            return;
        }
        let write_back = Arc::clone(self);
        if let Err(error) = std::thread::Builder::new().name("write-back".to_owned()).spawn(move || write_back.run()) {
            self.set_limit(Limit::Fixed(u64::MAX));
            tracing::warn!("cannot start a thread, so write-back is left to the kernel: {error}");
        }
    }

    fn run(&self) {
        let mut in_flight: VecDeque<(Arc<PacedFile>, Range<u64>)> = VecDeque::new();
        // Chunks complete in bursts, so a sample spans a whole window.
        let (mut sample_bytes, mut sample_start) = (0, Instant::now());
        loop {
            let window_bytes = WINDOW_BYTES.min(self.bytes_max.load(Relaxed) / 4).max(1);
            while in_flight.len() < WINDOW_CHUNKS
                && in_flight.iter().map(|(_, range)| length(range)).sum::<u64>() < window_bytes
                && self.exceeds_limit_over(4)
                && let Some(file) = self.oldest()
            {
                in_flight.extend(file.start_chunk().map(|range| (Arc::clone(&file), range)));
            }
            if let Some((file, range)) = in_flight.pop_front() {
                file.finish_chunk(&range);
                sample_bytes += length(&range);
                if sample_bytes >= window_bytes {
                    let start = std::mem::replace(&mut sample_start, Instant::now());
                    self.note_speed(std::mem::take(&mut sample_bytes), sample_start - start);
                }
                continue;
            }
            self.is_running.store(false, SeqCst);
            fence(SeqCst);
            // A writer that saw this thread running relies on it.
            let is_done = lock(&self.queue).files.is_empty() || !self.exceeds_limit_over(2);
            if is_done || self.is_running.swap(true, SeqCst) {
                return;
            }
        }
    }

    fn oldest(&self) -> Option<Arc<PacedFile>> {
        let mut queue = lock(&self.queue);
        std::iter::from_fn(|| queue.files.pop_first()).find_map(|(_, file)| file.upgrade())
    }
}

impl PacedFile {
    pub fn new(file: File, write_back: Arc<WriteBack>) -> Arc<PacedFile> {
        Arc::new(PacedFile { file, write_back, dirty: Mutex::default(), waiting: Mutex::default() })
    }

    pub fn note_written(self: &Arc<PacedFile>, written: Range<u64>) {
        let dirty_bytes = self.update(|dirty| {
            let Range { start, end } = if dirty.range.is_empty() { written.clone() } else { dirty.range.clone() };
            dirty.range = start.min(written.start)..end.max(written.end);
            length(&dirty.range)
        });
        if self.write_back.exceeds_limit_over(2) {
            self.write_back.start();
            if MAY_BLOCK.get() && dirty_bytes > CHUNK_BYTES {
                std::iter::from_fn(|| self.start_chunk()).for_each(|range| self.finish_chunk(&range));
            }
        }
    }

    pub fn truncate(self: &Arc<PacedFile>, length: u64) -> io::Result<()> {
        self.update(|dirty| dirty.range.end = dirty.range.end.min(length));
        self.file.set_len(length)
    }

    /// An fdatasync that also fails if an earlier write-back did.
    pub fn sync(self: &Arc<PacedFile>) -> io::Result<()> {
        let end = lock(&self.dirty).range.end;
        self.file.sync_data()?;
        self.update(|dirty| dirty.range.start = dirty.range.start.max(end));
        drop(lock(&self.waiting));
        self.check()
    }

    pub fn check(&self) -> io::Result<()> {
        self.write_back.check()
    }

    /// The chunk stays counted until `finish_chunk`.
    fn start_chunk(self: &Arc<PacedFile>) -> Option<Range<u64>> {
        let range = self.update(|dirty| {
            // The rest goes to the end of the queue.
            if let Some(slot) = dirty.slot.take() {
                lock(&self.write_back.queue).files.remove(&slot);
            }
            let range = dirty.range.start..dirty.range.start + counted(&dirty.range).min(CHUNK_BYTES);
            dirty.range.start = range.end;
            self.write_back.dirty_bytes.fetch_add(length(&range), Relaxed);
            Some(range).filter(|range| !range.is_empty())
        })?;
        platform::start_write_back(&self.file, &range);
        Some(range)
    }

    fn finish_chunk(&self, range: &Range<u64>) {
        let _waiting = lock(&self.waiting);
        let is_unsupported = |failure: &io::Error| {
            matches!(Errno::from_io_error(failure), Some(Errno::NOSYS | Errno::INVAL | Errno::OPNOTSUPP | Errno::PERM))
        };
        match platform::await_write_back(&self.file, range) {
            Err(failure) if !is_unsupported(&failure) => drop(self.write_back.failure.set(failure.to_string())),
            Ok(()) | Err(_) => {}
        }
        self.write_back.dirty_bytes.fetch_sub(length(range), Relaxed);
    }

    /// Changes the dirty range, and keeps the directory's count and queue in step.
    fn update<T>(self: &Arc<PacedFile>, change: impl FnOnce(&mut Dirty) -> T) -> T {
        let mut dirty = lock(&self.dirty);
        let before = counted(&dirty.range);
        let result = change(&mut dirty);
        let after = counted(&dirty.range);
        self.write_back.dirty_bytes.fetch_add(after.wrapping_sub(before), Relaxed);
        if dirty.slot.is_some() != (after > 0) {
            let mut queue = lock(&self.write_back.queue);
            if let Some(slot) = dirty.slot.take() {
                queue.files.remove(&slot);
            } else {
                queue.last_slot += 1;
                let slot = *dirty.slot.insert(queue.last_slot);
                queue.files.insert(slot, Arc::downgrade(self));
            }
        }
        result
    }
}

impl Drop for PacedFile {
    fn drop(&mut self) {
        let dirty = lock(&self.dirty);
        if let Some(slot) = dirty.slot {
            lock(&self.write_back.queue).files.remove(&slot);
            self.write_back.dirty_bytes.fetch_sub(counted(&dirty.range), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn file(write_back: &Arc<WriteBack>) -> Arc<PacedFile> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let name = format!("vltava-write-back-{}-{}", std::process::id(), COUNT.fetch_add(1, Relaxed));
        let path = std::env::temp_dir().join(name);
        let file = File::create(&path).expect("a temporary file");
        std::fs::remove_file(path).expect("it was just created");
        PacedFile::new(file, Arc::clone(write_back))
    }

    fn state(write_back: &WriteBack) -> (u64, usize) {
        (write_back.dirty_bytes.load(Relaxed), lock(&write_back.queue).files.len())
    }

    #[test]
    fn bytes_count_until_they_are_synced_truncated_or_closed() {
        let write_back = WriteBack::new();
        let (first, second, small) = (file(&write_back), file(&write_back), file(&write_back));
        first.note_written(0..MIB);
        first.note_written(MIB..3 * MIB);
        second.note_written(5 * MIB..7 * MIB);
        small.note_written(0..100);
        assert_eq!(state(&write_back), (5 * MIB, 2));
        second.truncate(6 * MIB).expect("a truncation");
        assert_eq!(state(&write_back), (4 * MIB, 2));
        first.sync().expect("a sync");
        assert_eq!(state(&write_back), (MIB, 1));
        first.note_written(0..2 * MIB);
        drop(second);
        assert_eq!(state(&write_back), (2 * MIB, 1));
    }

    #[test]
    fn a_directory_is_congested_until_its_oldest_bytes_are_written_back() {
        let write_back = WriteBack::new();
        let files = [file(&write_back), file(&write_back)];
        files.iter().for_each(|file| file.note_written(0..100 * MIB));
        write_back.set_limit(Limit::Fixed(160 * MIB));
        assert!(write_back.is_congested());
        write_back.run();
        assert!(!write_back.is_congested());
        assert!((40 * MIB - WINDOW_BYTES..=40 * MIB).contains(&state(&write_back).0));
    }

    #[test]
    fn a_failed_write_back_fails_the_syncs_of_files_that_are_opened_later() {
        let write_back = WriteBack::new();
        write_back.failure.get_or_init(|| Errno::IO.to_string());
        let error = file(&write_back).sync().expect_err("data was lost");
        assert!(error.to_string().starts_with("write-back failed: Input/output error"), "{error}");
    }

    #[test]
    fn a_configured_limit_is_not_divided() {
        assert_eq!(Limit::of(5 * MIB, 4), Limit::Fixed(5 * MIB));
    }

    #[test]
    fn the_limit_approaches_two_seconds_of_the_disk_speed() {
        let after = |windows: u32, each: Duration| {
            (0..windows).fold(ADAPTIVE_BYTES_INITIAL, |limit, _| adapt(limit, WINDOW_BYTES, each)) / MIB
        };
        assert_eq!(after(20, Duration::from_secs(1)), 32);
        assert_eq!(adapt(1000 * MIB, 16 * MIB, Duration::from_secs(10)), 992 * MIB);
        assert!((1900..=2000).contains(&after(600, Duration::from_millis(16))));
        assert_eq!(after(20, Duration::from_secs(60)) * MIB, ADAPTIVE_BYTES_MIN);
        assert_eq!(after(1000, Duration::from_micros(50)) * MIB, ADAPTIVE_BYTES_INITIAL, "clean pages");
    }
}
