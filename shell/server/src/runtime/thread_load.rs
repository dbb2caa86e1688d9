//! Tells whether this thread has time to spare.
//!
//! The measure is how much longer the thread has lately worked than slept. It stays near zero while the thread is less than half
//! busy, and rises within milliseconds when that ends. Waiting for a core counts as work.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// A thread has no time to spare beyond this excess.
const SPARE_BELOW: Duration = Duration::from_millis(4);
/// A long period of work is forgotten after this much sleep.
const EXCESS_MAX: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
struct Load {
    excess: Duration,
    /// When the thread last woke up or went to sleep.
    since: Instant,
}

thread_local! {
    static LOAD: Cell<Load> = Cell::new(Load { excess: Duration::ZERO, since: Instant::now() });
}

impl Load {
    fn after_work(self, now: Instant) -> Load {
        Load { excess: (self.excess + now.saturating_duration_since(self.since)).min(EXCESS_MAX), since: now }
    }

    fn after_sleep(self, now: Instant) -> Load {
        Load { excess: self.excess.saturating_sub(now.saturating_duration_since(self.since)), since: now }
    }
}

pub fn note_sleep() {
    LOAD.set(LOAD.get().after_work(Instant::now()));
}

pub fn note_wake() {
    LOAD.set(LOAD.get().after_sleep(Instant::now()));
}

pub fn has_spare_time(now: Instant) -> bool {
    LOAD.get().after_work(now).excess < SPARE_BELOW
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After a hundred cycles of work and sleep.
    fn is_spare(work_us: u64, sleep_us: u64) -> bool {
        let cycle = |load: Load, _| {
            let load = load.after_work(load.since + Duration::from_micros(work_us));
            load.after_sleep(load.since + Duration::from_micros(sleep_us))
        };
        (0..100).fold(Load { excess: Duration::ZERO, since: Instant::now() }, cycle).excess < SPARE_BELOW
    }

    #[test]
    fn a_thread_has_spare_time_while_it_sleeps_more_than_it_works() {
        assert!(is_spare(400, 600) && !is_spare(600, 400));
        assert!(is_spare(9_000_000, 50_000), "a burst is soon forgotten");
    }
}
