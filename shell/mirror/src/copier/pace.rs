//! The limits of a broker's copying, memory and rate, and its measured speed.
//!
//! A broker's fetches together have 16 MiB for each GiB of the memory budget, and one fetch an equal share of that, up
//! to 16 MiB. Each connection has one fetch in flight, and each partition uses one connection. A connection therefore
//! copies at most one fetch, or one TCP window, per round trip: at 80 ms, each megabyte of the smaller one gives up to
//! 12.5 MB/s. The kernels' `tcp_wmem` and `tcp_rmem` also limit the window.
//!
//! The link obeys the source's quotas, with the client id `vltava-mirror`, and retries connections that the source
//! turns away. It waits while a disk here is nearly full, or while uploads to the bucket lag.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use types::Instant;
use types::memory::{Budget, Lease, Pool};

const FETCH_BYTES: (usize, usize) = (64 << 10, 16 << 20);
/// How far live partitions may run ahead of the rate, so that a backfill does not delay them.
const LIVE_CREDIT_MS: u64 = 2_000;
const SAMPLE_MS: u64 = 2_000;

/// The memory for batches that are fetched but not yet appended: up to 1/32 of the budget, from the pool for responses.
/// The lanes of all links divide it among them.
pub(crate) struct Memory {
    budget: Arc<Budget>,
    request_bytes_max: usize,
    lanes: Cell<usize>,
    held: Cell<usize>,
}

/// One lane's part of the memory.
pub(super) struct Share {
    memory: Rc<Memory>,
    lease: Lease,
}

impl Memory {
    pub fn new(budget: Arc<Budget>, request_bytes_max: usize) -> Rc<Memory> {
        Rc::new(Memory { budget, request_bytes_max, lanes: Cell::new(0), held: Cell::new(0) })
    }

    fn bytes_max(&self) -> usize {
        self.budget.portion(Pool::Responses) / 2
    }
}

impl Share {
    pub fn new(memory: &Rc<Memory>) -> Share {
        memory.lanes.update(|lanes| lanes + 1);
        Share { memory: memory.clone(), lease: memory.budget.lease(Pool::Responses) }
    }

    /// A response and its copy exist side by side. `None` while batches that exceed their lanes' shares fill the memory.
    pub fn fetch_bytes(&self) -> Option<usize> {
        let memory = &self.memory;
        let bytes = (memory.bytes_max() / 2 / memory.lanes.get()).clamp(FETCH_BYTES.0, FETCH_BYTES.1);
        (memory.held.get() <= memory.bytes_max()).then_some(bytes.min(memory.request_bytes_max / 3))
    }

    pub fn hold(&mut self, bytes: usize) {
        self.memory.held.update(|held| held + bytes - self.lease.bytes());
        self.lease.resize(bytes);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.hold(0);
        self.memory.lanes.update(|lanes| lanes - 1);
    }
}

/// The speed of one link on one broker.
#[derive(Default)]
pub(super) struct Pace {
    pub bytes_per_second_max: Option<u64>,
    /// When the bytes that were fetched are within the rate.
    paid_at: Instant,
    pub copied_bytes: u64,
    pub bytes_per_second: u64,
    /// The last sample: its time, the copied bytes and the offsets that were not copied.
    sample: Option<(Instant, u64, i64)>,
    /// By how many offsets the lag shrinks in a minute, as a moving average.
    gain: Option<i64>,
}

impl Pace {
    pub fn next_fetch_at(&self, is_backfill: bool) -> Instant {
        Instant(self.paid_at.0.saturating_sub(if is_backfill { 0 } else { LIVE_CREDIT_MS * 1000 }))
    }

    pub fn fetched(&mut self, sent_at: Instant, bytes: usize) {
        if let Some(rate) = self.bytes_per_second_max {
            self.paid_at = Instant(self.paid_at.max(sent_at).0 + bytes as u64 * 1_000_000 / rate);
        }
    }

    pub fn sample(&mut self, now: Instant, lag: i64) {
        let (at, bytes, earlier_lag) = *self.sample.get_or_insert((now, self.copied_bytes, lag));
        let elapsed_ms = now.ms_since(at);
        if elapsed_ms < SAMPLE_MS {
            return;
        }
        self.bytes_per_second = (self.copied_bytes - bytes) * 1000 / elapsed_ms;
        let gain = (earlier_lag - lag).saturating_mul(60_000) / elapsed_ms.cast_signed();
        // A new partition makes the lag jump, which says nothing about the speed.
        let is_jump = lag / 2 > earlier_lag;
        self.gain = (!is_jump).then(|| self.gain.map_or(gain, |average| average - average / 4 + gain / 4));
        self.sample = Some((now, self.copied_bytes, lag));
    }

    pub fn remaining_ms(&self) -> Option<u64> {
        u64::try_from(self.sample?.2.saturating_mul(60_000) / self.gain.filter(|gain| *gain > 0)?).ok()
    }
}
