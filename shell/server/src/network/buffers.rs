//! The buffers of received frames, with a pool of free ones on each shard's thread.
//!
//! A buffer counts against its lane while it exists, and returns to the pool of the thread that drops its last slice.

use crate::network::memory::{Account, Lane};
use bytes::Bytes;
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Instant;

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
}

impl PartialFrame {
    /// Fails with the lane that the frame must wait for. `overdue` is the time, if it has already waited for long.
    pub fn admit(length: usize, account: &Arc<Account>, overdue: Option<Instant>) -> Result<PartialFrame, Lane> {
        let (lane, bytes) = (account.lane(length), class(length).map_or(length, |class| POOLED_BYTES_MIN << class));
        if !account.admits(lane, bytes) && !overdue.is_some_and(|now| account.memory().admits_overdue(lane, bytes, now))
        {
            return Err(lane);
        }
        let buffer = Buffer::new(length, lane, account);
        account.give_up_turn();
        Ok(PartialFrame { buffer, length, filled: 0 })
    }

    /// Copies the missing bytes from the front of `bytes`, and returns how many it copied.
    pub fn take(&mut self, bytes: &[u8]) -> usize {
        let taken = bytes.len().min(self.lacks());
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

    /// The lane and the bytes that it holds.
    #[must_use]
    pub fn charge(&self) -> (Lane, usize) {
        (self.buffer.lane, self.buffer.bytes.len())
    }

    /// The free space for the next bytes. It never extends past the end of this frame.
    pub fn space(&mut self) -> &mut [u8] {
        &mut self.buffer.bytes[self.filled..self.length]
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
    lane: Lane,
    account: Arc<Account>,
}

impl Buffer {
    /// A buffer of at least `size` bytes, with unspecified content. The pages of a large one are touched only as it fills.
    fn new(size: usize, lane: Lane, account: &Arc<Account>) -> Buffer {
        let bytes = match class(size) {
            Some(class) => pooled(class).unwrap_or_else(|| vec![0; POOLED_BYTES_MIN << class]),
            None => vec![0; size],
        };
        account.memory().add(lane, bytes.len());
        Buffer { bytes, lane, account: Arc::clone(account) }
    }

    fn of(bytes: &[u8], account: &Arc<Account>) -> Buffer {
        let mut buffer = Buffer::new(bytes.len(), account.lane(bytes.len()), account);
        buffer.bytes[..bytes.len()].copy_from_slice(bytes);
        buffer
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
        self.account.memory().subtract(self.lane, self.bytes.len());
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
    let Some(class) = class(buffer.len()) else { return };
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

    #[test]
    fn a_request_fills_as_it_arrives_and_is_released_with_its_last_slice() {
        let memory = NetworkMemory::new(Budget::new(1 << 30), usize::MAX);
        let account = Account::of_client(&memory, 1);
        let sent: Vec<u8> = (0..300_000_u32).map(|at| at.to_le_bytes()[1]).collect();
        let mut incoming = PartialFrame::admit(sent.len(), &account, None).expect("there is room");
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
