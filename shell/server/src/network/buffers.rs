//! The buffers of received frames, with a pool of free ones on each shard's thread.
//!
//! A buffer counts against the budget while it exists, and returns to the pool of the thread that drops its last slice.

use crate::network::memory::Account;
use broker::types::memory;
use bytes::Bytes;
use std::cell::RefCell;
use std::sync::Arc;

/// The smallest buffer that is pooled for reuse.
const POOLED_BYTES_MIN: usize = 4 << 10;
/// Larger buffers are freed.
const POOLED_BYTES_MAX: usize = 1 << 20;
/// The capacity of a thread's pool, if the budget allows it.
const POOL_BYTES_MAX: usize = 4 << 20;
/// The number of size classes: the powers of two from the smallest to the largest pooled size.
const CLASSES: usize = (POOLED_BYTES_MAX / POOLED_BYTES_MIN).ilog2() as usize + 1;

/// A partially received frame: `filled` of its `length` bytes have arrived.
#[derive(Debug)]
pub struct PartialFrame {
    buffer: Buffer,
    length: usize,
    filled: usize,
    /// How many of those `take_uncounted` has returned.
    counted: usize,
}

impl PartialFrame {
    pub fn new(length: usize, account: &Arc<Account>) -> PartialFrame {
        let buffer = Buffer::new(if account.reserves(length) { length } else { 0 }, account);
        PartialFrame { buffer, length, filled: 0, counted: 0 }
    }

    /// Makes space for the bytes that wait in the socket, and about as much again as has arrived. False if the frame must wait.
    pub fn grow(&mut self, queued: usize, is_overdue: bool) -> bool {
        let (account, length) = (&self.buffer.account, self.length);
        let (size, is_overdraft) = if account.reserves(length) {
            (length, false)
        } else if account.admits(length, length - self.buffer.bytes.len()) {
            let is_tight = account.memory().exceeds(memory::Pool::Requests, 3);
            (if is_tight { length } else { length.min(2 * self.filled + queued) }, false)
        } else if is_overdue && account.memory().begin_overdraft(length) {
            (length, true)
        } else {
            return false;
        };
        let mut larger = Buffer::new(size, account);
        larger.is_overdraft = is_overdraft;
        larger.bytes[..self.filled].copy_from_slice(&self.buffer.bytes[..self.filled]);
        self.buffer = larger;
        true
    }

    pub fn length(&self) -> usize {
        self.length
    }

    /// All that has arrived, and how much of it has since the last call.
    pub fn take_uncounted(&mut self) -> (&[u8], usize) {
        (&self.buffer.bytes[..self.filled], self.filled - std::mem::replace(&mut self.counted, self.filled))
    }

    /// Copies the missing bytes from the front of `bytes`, and returns how many it copied. They have been read, so they cannot
    /// wait for memory.
    pub fn take(&mut self, bytes: &[u8]) -> usize {
        let taken = bytes.len().min(self.lacks());
        if let Some(more @ 1..) = taken.checked_sub(self.space().len()) {
            self.buffer.extend(more);
        }
        self.space()[..taken].copy_from_slice(&bytes[..taken]);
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

    /// The pool and the bytes that it holds.
    #[must_use]
    pub fn charge(&self) -> (memory::Pool, usize) {
        (self.buffer.pool, self.buffer.bytes.len())
    }

    /// The free space for the next bytes. It never extends past the end of this frame.
    pub fn space(&mut self) -> &mut [u8] {
        let end = self.length.min(self.buffer.bytes.len());
        &mut self.buffer.bytes[self.filled..end]
    }

    pub fn received(&mut self, bytes: usize) {
        self.filled += bytes;
    }

    /// The whole frame; its memory is released with the last slice of it.
    #[must_use]
    pub fn finish(self) -> Bytes {
        debug_assert!(self.is_whole());
        self.buffer.into_frame(self.length)
    }
}

/// Copies a frame that arrived in one piece into an accounted buffer.
#[must_use]
pub fn whole_frame(bytes: &[u8], account: &Arc<Account>) -> Bytes {
    Buffer::of(bytes, account).into_frame(bytes.len())
}

/// Copies bytes that are not split into frames yet into an accounted buffer.
#[must_use]
pub fn unsplit(bytes: &[u8], account: &Arc<Account>) -> Bytes {
    Bytes::from_owner(Buffer::of(bytes, account)).slice(..bytes.len())
}

#[derive(Debug)]
struct Buffer {
    bytes: Vec<u8>,
    pool: memory::Pool,
    is_overdraft: bool,
    account: Arc<Account>,
}

impl Buffer {
    /// A buffer of at least `size` bytes, with unspecified content. The pages of a large one are touched only as it fills.
    fn new(size: usize, account: &Arc<Account>) -> Buffer {
        let bytes = match class(size) {
            Some(class) => pooled(class).unwrap_or_else(|| vec![0; POOLED_BYTES_MIN << class]),
            None => vec![0; size],
        };
        let pool = account.pool();
        account.memory().budget().add(pool, bytes.len());
        Buffer { bytes, pool, is_overdraft: false, account: Arc::clone(account) }
    }

    fn of(bytes: &[u8], account: &Arc<Account>) -> Buffer {
        let mut buffer = Buffer::new(bytes.len(), account);
        buffer.bytes[..bytes.len()].copy_from_slice(bytes);
        buffer
    }

    fn extend(&mut self, more: usize) {
        self.account.memory().budget().add(self.pool, more);
        self.bytes.reserve_exact(more);
        self.bytes.resize(self.bytes.len() + more, 0);
    }

    fn into_frame(self, length: usize) -> Bytes {
        self.account.begin_request(length);
        Bytes::from_owner(WholeFrame { buffer: self, length })
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.account.memory().budget().subtract(self.pool, self.bytes.len());
        if self.is_overdraft {
            self.account.memory().end_overdraft();
        }
        return_to_pool(std::mem::take(&mut self.bytes));
    }
}

struct WholeFrame {
    buffer: Buffer,
    length: usize,
}

impl AsRef<[u8]> for WholeFrame {
    fn as_ref(&self) -> &[u8] {
        &self.buffer.bytes[..self.length]
    }
}

impl Drop for WholeFrame {
    fn drop(&mut self) {
        self.buffer.account.end_request(self.length);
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
    /// 0 on a thread without a shard.
    bytes_max: usize,
}

thread_local! {
    static POOL: RefCell<Pool> = RefCell::default();
}

/// Lets this thread keep free buffers of up to so many bytes in all.
pub fn keep_free_buffers(bytes_max: usize) {
    POOL.with_borrow_mut(|pool| pool.bytes_max = bytes_max.min(POOL_BYTES_MAX));
}

fn pooled(class: usize) -> Option<Vec<u8>> {
    POOL.with_borrow_mut(|pool| {
        let buffer = pool.free[class].pop()?;
        pool.bytes -= buffer.len();
        Some(buffer)
    })
}

fn return_to_pool(buffer: Vec<u8>) {
    let Some(class) = class(buffer.len()).filter(|_| buffer.len().is_power_of_two()) else { return };
    // An exiting thread may have destroyed its pool, in which case the buffer is freed.
    let _ = POOL.try_with(|pool| {
        let mut pool = pool.borrow_mut();
        if pool.bytes + buffer.len() <= pool.bytes_max {
            pool.bytes += buffer.len();
            pool.free[class].push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::memory::NetworkMemory;
    use broker::types::memory::Budget;

    const MIB: usize = 1 << 20;

    /// Receives the bytes, unless the frame has to wait for memory.
    fn arrive(frame: &mut PartialFrame, bytes: usize, is_overdue: bool) -> bool {
        let bytes = bytes.min(frame.lacks());
        let has_space = frame.space().len() >= bytes || frame.grow(bytes, is_overdue);
        frame.received(if has_space { bytes } else { 0 });
        has_space
    }

    #[test]
    fn slow_senders_hold_what_they_have_sent_and_all_finish_beside_a_smaller_request() {
        let memory = NetworkMemory::new(Budget::new(512 * MIB), 32 * MIB);
        let begin = |length| PartialFrame::new(length, &Account::of_client(&memory));
        let mut slow = Vec::from_iter((0..100).map(|_| begin(1_000_000)));
        assert!(slow.iter_mut().all(|frame| arrive(frame, 20_000, false)) && memory.held() < 16 * MIB);
        let rounds = (0..500).position(|_| {
            slow.retain_mut(|frame| !(arrive(frame, 50_000, false) && frame.is_whole()));
            assert!(arrive(&mut begin(60_000), 60_000, false) && memory.held() <= 32 * MIB);
            slow.is_empty()
        });
        assert!(rounds.is_some_and(|rounds| rounds < 400), "{rounds:?}");
    }

    #[test]
    fn one_overdue_request_at_a_time_may_exceed_the_pool_and_keeps_no_other_out() {
        let memory = NetworkMemory::new(Budget::new(512 * MIB), 8 * MIB);
        let [mut giant, mut second, mut modest] =
            [20, 20, 3].map(|mib| PartialFrame::new(mib * MIB, &Account::of_client(&memory)));
        assert!(!arrive(&mut giant, 1, false) && arrive(&mut giant, 1, true));
        assert!(!arrive(&mut second, 1, true) && arrive(&mut modest, 3 * MIB, false));
        drop(giant);
        assert!(arrive(&mut second, 1, true));
    }

    #[test]
    fn a_request_fills_as_it_arrives_and_is_released_with_its_last_slice() {
        let memory = NetworkMemory::new(Budget::new(1 << 30), usize::MAX);
        let account = Account::of_client(&memory);
        let sent: Vec<u8> = (0..300_000_u32).map(|at| at.to_le_bytes()[1]).collect();
        let mut incoming = PartialFrame::new(sent.len(), &account);
        assert_eq!(incoming.take(&sent[..1000]), 1000);
        let mut at = 1000;
        while !incoming.is_whole() {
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
        assert!(memory.held() >= sent.len() && account.in_progress() == sent.len());
        drop(slice);
        assert_eq!((memory.held(), account.in_progress()), (0, 0));
    }
}
