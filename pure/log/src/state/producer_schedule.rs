//! When the producer state is next written to a snapshot and checked for expired producers, and the snapshots that are only in
//! memory.

use crate::producers::{FIRST_ID, Producers};
use std::sync::Arc;
use types::{Instant, Offset, ProducerId};

/// The appended bytes that trigger a producer snapshot, which bounds the replay after a crash or a truncation.
const SNAPSHOT_BYTES: u64 = 2 << 20;

/// The producer state at an offset. It shares its memory with the current state, as far as they are equal.
#[derive(Debug)]
pub(crate) struct Frozen {
    pub offset: Offset,
    pub producers: Producers,
}

#[derive(Debug, Default)]
pub(crate) struct ProducerSchedule {
    snapshot_offset: Offset,
    /// Since the last snapshot, which may have stayed in memory.
    bytes_since_snapshot: u64,
    /// Since the last one that was written, or queued for that.
    bytes_since_file: u64,
    /// Allocated only for a large state.
    in_memory: Option<Box<InMemory>>,
    expiry_checked_at: Instant,
    /// Where a check for expired producers continues.
    expiry_cursor: Option<ProducerId>,
}

#[derive(Debug, Default)]
struct InMemory {
    /// A truncation replays from here, because the newest file may be far behind.
    newest: Option<Arc<Frozen>>,
    /// The next sync writes these. Oldest first.
    queued: Vec<Queued>,
}

#[derive(Debug)]
struct Queued {
    frozen: Arc<Frozen>,
    has_failed: bool,
}

impl ProducerSchedule {
    pub(crate) fn new(now: Instant) -> ProducerSchedule {
        ProducerSchedule { expiry_checked_at: now, ..ProducerSchedule::default() }
    }

    /// The offset of the newest snapshot file.
    pub(crate) fn snapshot_offset(&self) -> Offset {
        self.snapshot_offset
    }

    pub(crate) fn appended(&mut self, bytes: u64) {
        self.bytes_since_snapshot += bytes;
        self.bytes_since_file = self.bytes_since_file.saturating_add(bytes);
    }

    pub(crate) fn is_snapshot_due(&self) -> bool {
        self.bytes_since_snapshot >= SNAPSHOT_BYTES
    }

    /// Whether the records since the last file outweigh a new one, so that snapshots never multiply the writes.
    pub(crate) fn is_worth_writing(&self, snapshot_bytes: usize) -> bool {
        self.bytes_since_file >= snapshot_bytes as u64
    }

    pub(crate) fn request_snapshot(&mut self) {
        (self.bytes_since_snapshot, self.bytes_since_file) = (SNAPSHOT_BYTES, u64::MAX);
    }

    /// The current state is in a file.
    pub(crate) fn snapshot_taken(&mut self, offset: Offset) {
        (self.snapshot_offset, self.bytes_since_snapshot, self.bytes_since_file) = (offset, 0, 0);
        self.in_memory.iter_mut().for_each(|in_memory| in_memory.newest = None);
    }

    /// The newest file is at `offset`.
    pub(crate) fn snapshot_loaded(&mut self, offset: Offset) {
        self.snapshot_offset = offset;
    }

    pub(crate) fn newest_in_memory(&self) -> Option<&Arc<Frozen>> {
        self.in_memory.as_ref()?.newest.as_ref()
    }

    pub(crate) fn keep_in_memory(&mut self, frozen: Arc<Frozen>) {
        self.bytes_since_snapshot = 0;
        self.in_memory.get_or_insert_default().newest = Some(frozen);
    }

    pub(crate) fn queue(&mut self, frozen: Arc<Frozen>) {
        self.bytes_since_file = 0;
        self.in_memory.get_or_insert_default().queued.push(Queued { frozen, has_failed: false });
    }

    /// Oldest first.
    pub(crate) fn queued(&self) -> impl Iterator<Item = &Arc<Frozen>> {
        self.in_memory.iter().flat_map(|in_memory| &in_memory.queued).map(|queued| &queued.frozen)
    }

    pub(crate) fn unqueue(&mut self, matches: impl Fn(&Arc<Frozen>) -> bool) {
        self.in_memory.iter_mut().for_each(|in_memory| in_memory.queued.retain(|queued| !matches(&queued.frozen)));
    }

    /// It stays queued, but nothing waits for it: on a full disk, deleting matters more.
    pub(crate) fn write_failed(&mut self, frozen: &Arc<Frozen>) {
        let queued = self.in_memory.iter_mut().flat_map(|in_memory| &mut in_memory.queued);
        queued.filter(|queued| Arc::ptr_eq(&queued.frozen, frozen)).for_each(|queued| queued.has_failed = true);
    }

    /// Whether the snapshot at `offset` is about to be written.
    pub(crate) fn is_awaited(&self, offset: Offset) -> bool {
        let mut queued = self.in_memory.iter().flat_map(|in_memory| &in_memory.queued);
        queued.any(|queued| queued.frozen.offset == offset && !queued.has_failed)
    }

    /// Forgets the snapshots that cover records from `end` on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.unqueue(|frozen| frozen.offset > end);
        if let Some(in_memory) = &mut self.in_memory {
            in_memory.newest.take_if(|frozen| frozen.offset > end);
        }
    }

    /// The log is empty, and starts at `start`.
    pub(crate) fn restart_at(&mut self, start: Offset) {
        self.in_memory = None;
        self.snapshot_taken(start);
    }

    pub(crate) fn next_expiry_check(&self, interval_ms: u64) -> Instant {
        self.expiry_checked_at.plus_ms(if self.expiry_cursor.is_some() { 0 } else { interval_ms })
    }

    pub(crate) fn expiry_cursor(&self) -> ProducerId {
        self.expiry_cursor.unwrap_or(FIRST_ID)
    }

    /// `cursor` is where the check continues, unless it is complete.
    pub(crate) fn expiry_checked(&mut self, now: Instant, cursor: Option<ProducerId>) {
        (self.expiry_checked_at, self.expiry_cursor) = (now, cursor);
    }
}
