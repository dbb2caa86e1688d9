//! Request buffers: process-wide memory accounting and a buffer pool per thread.
//!
//! A buffer grows as bytes arrive, so a large length prefix alone costs little. It counts against the limit while it
//! exists, and returns to the pool of the thread that drops its last slice.

use bytes::Bytes;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// How much a connection without earlier large requests may reserve for a request before its bytes arrive.
const FIRST_STEP_BYTES: usize = 64 << 10;
/// The smallest buffer that is pooled for reuse.
const POOLED_BYTES_MIN: usize = 4 << 10;
/// Larger buffers are freed.
const POOLED_BYTES_MAX: usize = 1 << 20;
/// The capacity of each thread's pool.
const POOL_BYTES_MAX: usize = 4 << 20;
/// The number of size classes: the powers of two from the smallest to the largest pooled size.
const CLASSES: usize = (POOLED_BYTES_MAX / POOLED_BYTES_MIN).ilog2() as usize + 1;

/// Buffers above this size cannot use the reserve for ordinary requests. A default producer sends at most 1 MiB.
const ORDINARY_BYTES_MAX: usize = 2 << 20;

/// The bytes held by requests and unsent responses in the whole process (`queued.max.request.bytes`).
#[derive(Debug)]
pub struct RequestMemory {
    held: AtomicUsize,
    /// The part of `held` that is for requests and unsent responses above `ORDINARY_BYTES_MAX`.
    large: AtomicUsize,
    /// The part of `large` that is not for partially received requests.
    large_received: AtomicUsize,
    max: usize,
    /// The one connection that may exceed the limit to finish its request, so that partial requests that together
    /// exhaust the memory cannot deadlock. 0 if there is none.
    finisher: AtomicU64,
}

impl RequestMemory {
    #[must_use]
    pub fn new(max: usize) -> Arc<RequestMemory> {
        Arc::new(RequestMemory {
            held: AtomicUsize::new(0),
            large: AtomicUsize::new(0),
            large_received: AtomicUsize::new(0),
            max,
            finisher: AtomicU64::new(0),
        })
    }

    #[must_use]
    pub fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    #[must_use]
    pub fn has_room(&self) -> bool {
        self.held() < self.max
    }

    #[must_use]
    pub fn has_room_for(&self, bytes: usize) -> bool {
        self.held().saturating_add(bytes) < self.max
    }

    /// Whether ordinary requests hold less than their reserve, a quarter of the limit.
    #[must_use]
    pub fn has_reserve(&self) -> bool {
        self.held().saturating_sub(self.large.load(Ordering::Relaxed)) < self.max / 4
    }

    /// Whether a connection may read more of `incoming`, or the start of its next request.
    pub fn may_read(&self, connection: u64, incoming: Option<&PartialFrame>) -> bool {
        if let Some(large) = incoming.filter(|incoming| incoming.buffer.is_large) {
            // Requests that complete one after another and then wait, as fetches do, must not exceed the limit
            // repeatedly.
            let may_overdraw =
                self.large_received.load(Ordering::Relaxed) < self.max / 4 || self.finisher() == Some(connection);
            return self.has_room_for(large.next_size() - large.buffer.bytes.len())
                || may_overdraw && self.may_finish(connection);
        }
        self.has_room()
            || self.has_reserve() && self.held() < (self.max / 2).saturating_mul(5)
            || incoming.is_some() && self.may_finish(connection)
    }

    /// Whether this connection may continue reading although the memory is exhausted. Connection ids start at 1.
    pub fn may_finish(&self, connection: u64) -> bool {
        let claimed = self.finisher.compare_exchange(0, connection, Ordering::Relaxed, Ordering::Relaxed);
        claimed.is_ok() || claimed == Err(connection)
    }

    #[must_use]
    pub fn finisher(&self) -> Option<u64> {
        Some(self.finisher.load(Ordering::Relaxed)).filter(|connection| *connection > 0)
    }

    /// Releases this connection's claim to exceed the limit, if it has one.
    pub fn finished(&self, connection: u64) {
        // The claim is rarely this connection's, so read before writing to a cache line that all threads share.
        if self.finisher.load(Ordering::Relaxed) == connection {
            self.finisher.store(0, Ordering::Relaxed);
        }
    }

    /// The unsent responses of a connection have changed in size.
    pub fn recharge_unsent(&self, before: usize, now: usize) {
        let large = |bytes| if bytes > ORDINARY_BYTES_MAX { bytes } else { 0 };
        if large(now) != large(before) {
            for counter in [&self.large, &self.large_received] {
                counter.fetch_add(large(now).wrapping_sub(large(before)), Ordering::Relaxed);
            }
        }
        self.held.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
    }

    pub fn charge(&self, bytes: usize) {
        self.held.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn release(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// A partially received frame: `filled` of its `length` bytes have arrived.
#[derive(Debug)]
pub struct PartialFrame {
    buffer: Buffer,
    length: usize,
    filled: usize,
}

impl PartialFrame {
    /// `proven` is the size of an earlier request on this connection, which may reserve that much again up front.
    #[must_use]
    pub fn new(length: usize, proven: usize, memory: &Arc<RequestMemory>) -> PartialFrame {
        let first = length.min(FIRST_STEP_BYTES.max(proven));
        PartialFrame { buffer: Buffer::new(first, length > ORDINARY_BYTES_MAX, memory), length, filled: 0 }
    }

    /// Copies the missing bytes from the front of `bytes`, and returns how many it copied.
    pub fn take(&mut self, bytes: &[u8]) -> usize {
        let taken = bytes.len().min(self.length - self.filled);
        while self.buffer.bytes.len() < self.filled + taken {
            self.grow();
        }
        self.buffer.bytes[self.filled..self.filled + taken].copy_from_slice(&bytes[..taken]);
        self.filled += taken;
        taken
    }

    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.filled == self.length
    }

    /// The number of bytes still missing.
    #[must_use]
    pub fn lacks(&self) -> usize {
        self.length - self.filled
    }

    /// Whether the buffer must grow before more can be received.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.filled == self.buffer.bytes.len() && !self.is_whole()
    }

    fn next_size(&self) -> usize {
        self.length.clamp(self.buffer.bytes.len(), self.buffer.bytes.len().saturating_mul(2))
    }

    pub fn grow(&mut self) {
        let size = self.next_size();
        if self.buffer.bytes.len() > POOLED_BYTES_MAX {
            // In place, so that the old and the new buffer do not exist at once.
            let added = size - self.buffer.bytes.len();
            self.buffer.charge(added);
            self.buffer.bytes.reserve_exact(added);
            self.buffer.bytes.resize(size, 0);
            return;
        }
        let mut larger = Buffer::new(size, self.buffer.is_large, &self.buffer.memory);
        larger.bytes[..self.filled].copy_from_slice(&self.buffer.bytes[..self.filled]);
        self.buffer = larger;
    }

    /// The free space for the next bytes. It never extends past the end of this request.
    pub fn space(&mut self) -> &mut [u8] {
        let end = self.buffer.bytes.len().min(self.length);
        &mut self.buffer.bytes[self.filled..end]
    }

    /// Whether the free space reaches the end of the request.
    #[must_use]
    pub fn space_is_all(&self) -> bool {
        self.buffer.bytes.len() >= self.length
    }

    pub fn received(&mut self, bytes: usize) {
        self.filled += bytes;
    }

    /// The whole request; its memory is released with the last slice of it.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        debug_assert!(self.is_whole());
        self.buffer.used = self.filled;
        if self.buffer.is_large {
            self.buffer.memory.large_received.fetch_add(self.filled, Ordering::Relaxed);
        }
        Bytes::from_owner(self.buffer)
    }
}

/// Copies a request that arrived in one piece into an accounted buffer.
#[must_use]
pub fn copied(bytes: &[u8], memory: &Arc<RequestMemory>) -> Bytes {
    let mut buffer = Buffer::new(bytes.len(), false, memory);
    buffer.bytes[..bytes.len()].copy_from_slice(bytes);
    buffer.used = bytes.len();
    Bytes::from_owner(buffer)
}

#[derive(Debug)]
struct Buffer {
    bytes: Vec<u8>,
    /// 0 until the request is complete.
    used: usize,
    is_large: bool,
    memory: Arc<RequestMemory>,
}

impl Buffer {
    /// A buffer of at least `size` bytes, with unspecified content.
    fn new(size: usize, is_large: bool, memory: &Arc<RequestMemory>) -> Buffer {
        let bytes = match class(size) {
            Some(class) => pooled(class).unwrap_or_else(|| vec![0; POOLED_BYTES_MIN << class]),
            None => vec![0; size],
        };
        let buffer = Buffer { bytes, used: 0, is_large, memory: Arc::clone(memory) };
        buffer.charge(buffer.bytes.len());
        buffer
    }

    fn charge(&self, bytes: usize) {
        if self.is_large {
            self.memory.large.fetch_add(bytes, Ordering::Relaxed);
        }
        self.memory.charge(bytes);
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.used]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.memory.release(self.bytes.len());
        if self.is_large {
            self.memory.large.fetch_sub(self.bytes.len(), Ordering::Relaxed);
            self.memory.large_received.fetch_sub(self.used, Ordering::Relaxed);
        }
        return_to_pool(std::mem::take(&mut self.bytes));
    }
}

/// The size class for `size` bytes. `None` if that is too small or too large to pool.
fn class(size: usize) -> Option<usize> {
    (POOLED_BYTES_MIN..=POOLED_BYTES_MAX)
        .contains(&size)
        .then(|| size.next_power_of_two().ilog2() as usize - POOLED_BYTES_MIN.ilog2() as usize)
}

#[derive(Default)]
struct Pool {
    free: [Vec<Vec<u8>>; CLASSES],
    bytes: usize,
}

thread_local! {
    static POOL: RefCell<Pool> = RefCell::default();
}

fn pooled(class: usize) -> Option<Vec<u8>> {
    POOL.with_borrow_mut(|pool| {
        let buffer = pool.free[class].pop()?;
        pool.bytes -= buffer.len();
        Some(buffer)
    })
}

fn return_to_pool(buffer: Vec<u8>) {
    let Some(class) = class(buffer.len()) else { return };
    // An exiting thread may have destroyed its pool, in which case the buffer is freed.
    let _ = POOL.try_with(|pool| {
        let mut pool = pool.borrow_mut();
        if pool.bytes + buffer.len() <= POOL_BYTES_MAX {
            pool.bytes += buffer.len();
            pool.free[class].push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hostile_length_reserves_little() {
        let memory = RequestMemory::new(1 << 20);
        let incoming = PartialFrame::new(100 << 20, 0, &memory);
        assert_eq!(memory.held(), FIRST_STEP_BYTES);
        drop(incoming);
        assert_eq!(memory.held(), 0);
    }

    #[test]
    fn a_request_grows_as_it_arrives_and_is_released_with_its_last_slice() {
        let memory = RequestMemory::new(1 << 30);
        let sent: Vec<u8> = (0..300_000_u32).map(|at| at.to_le_bytes()[1]).collect();
        let mut incoming = PartialFrame::new(sent.len(), 0, &memory);
        assert_eq!(incoming.take(&sent[..1000]), 1000);
        let mut at = 1000;
        while !incoming.is_whole() {
            if incoming.is_full() {
                incoming.grow();
            }
            let space = incoming.space();
            let arrived = space.len().min(1449);
            space[..arrived].copy_from_slice(&sent[at..at + arrived]);
            incoming.received(arrived);
            at += arrived;
        }
        let whole = incoming.finish();
        assert_eq!(whole, sent);
        let slice = whole.slice(5..10);
        drop(whole);
        assert!(memory.held() >= sent.len());
        drop(slice);
        assert_eq!(memory.held(), 0);
    }

    #[test]
    fn one_connection_at_a_time_may_exceed_the_limit() {
        let memory = RequestMemory::new(1);
        memory.charge(1);
        assert!(!memory.has_room());
        assert!(memory.may_finish(7));
        assert!(memory.may_finish(7));
        assert!(!memory.may_finish(8));
        memory.finished(8);
        memory.finished(7);
        assert!(memory.may_finish(8));
    }
}
