//! Notices when this shard did not run, so that it does not blame its peers for the silence.
//!
//! A stopped process, a frozen machine and a thread that is stuck in a system call all look the same from inside: a timer fires
//! late. The peers' messages then wait in the sockets, and every timeout that was running seems to have expired. The shard
//! always has a timer within a second, so at most that much of a pause goes unnoticed.
//!
//! Subtract the paused time from a wait. Do not restart the wait: a throttled process pauses many times a second, and would
//! never reach its timeout.
//!
//! For example, a follower may lag for 2 s, and its leader is frozen from 0 to 5 s with a timer due at 0.5 s. That is a pause
//! of 4.5 s. The ISR check adds it to the tolerated lag until 7 s, by when a healthy follower has caught up.

use std::collections::VecDeque;
use types::Instant;

/// A timer that is less late is noise.
const PAUSE_MS_MIN: u64 = 100;
const PAUSES_MAX: usize = 64;

/// When each recent pause ended and how long it was, the oldest first.
#[derive(Default)]
pub(crate) struct Pauses(VecDeque<(Instant, u64)>);

impl Pauses {
    /// Call it before each input. A timer that was already due at the `last` one is late only since then.
    #[inline]
    pub fn observe(&mut self, last: Instant, now: Instant, due_at: impl FnOnce() -> Option<Instant>) {
        if now >= last.plus_ms(PAUSE_MS_MIN)
            && let Some(ms) = due_at().map(|at| now.ms_since(at.max(last))).filter(|ms| *ms >= PAUSE_MS_MIN)
        {
            self.0.drain(..self.0.len().saturating_sub(PAUSES_MAX - 1));
            self.0.push_back((now, ms));
        }
    }

    /// When the last pause ended.
    pub fn resumed_at(&self) -> Option<Instant> {
        self.0.back().map(|(at, _)| *at)
    }

    /// The length of the pauses that ended after `since`.
    pub fn total_ms_since(&self, since: Instant) -> u64 {
        self.0.iter().rev().take_while(|(at, _)| *at > since).map(|(_, ms)| ms).sum()
    }
}
