//! When the producer state is next written to a snapshot, and checked for expired producers.

use types::{Instant, Offset};

/// The appended bytes that trigger a producer snapshot, which bounds the replay after a crash.
const SNAPSHOT_BYTES: u64 = 2 << 20;

#[derive(Debug)]
pub(crate) struct ProducerSchedule {
    snapshot_offset: Offset,
    bytes_since_snapshot: u64,
    expiry_checked_at: Instant,
}

impl ProducerSchedule {
    pub(crate) fn new(now: Instant) -> ProducerSchedule {
        ProducerSchedule { snapshot_offset: Offset::ZERO, bytes_since_snapshot: 0, expiry_checked_at: now }
    }

    /// The offset of the newest snapshot.
    pub(crate) fn snapshot_offset(&self) -> Offset {
        self.snapshot_offset
    }

    pub(crate) fn appended(&mut self, bytes: u64) {
        self.bytes_since_snapshot += bytes;
    }

    pub(crate) fn is_snapshot_due(&self) -> bool {
        self.bytes_since_snapshot >= SNAPSHOT_BYTES
    }

    pub(crate) fn request_snapshot(&mut self) {
        self.bytes_since_snapshot = SNAPSHOT_BYTES;
    }

    pub(crate) fn snapshot_taken(&mut self, offset: Offset) {
        (self.snapshot_offset, self.bytes_since_snapshot) = (offset, 0);
    }

    pub(crate) fn snapshot_loaded(&mut self, offset: Offset) {
        self.snapshot_offset = offset;
    }

    pub(crate) fn next_expiry_check(&self, interval_ms: u64) -> Instant {
        self.expiry_checked_at.plus_ms(interval_ms)
    }

    pub(crate) fn expiry_checked(&mut self, now: Instant) {
        self.expiry_checked_at = now;
    }
}
