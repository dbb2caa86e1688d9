//! Exponential back-off between attempts.

use types::Instant;

const FIRST_MS: u64 = 100;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    pub attempts: u32,
    /// The earliest time for the next attempt.
    pub until: Instant,
}

impl Backoff {
    pub fn delay(&mut self, now: Instant, max_ms: u64) {
        self.until = now.plus_ms((FIRST_MS << self.attempts.min(20)).min(max_ms));
        self.attempts = self.attempts.saturating_add(1);
    }
}
