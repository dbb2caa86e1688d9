//! Records when the fetch sessions of followers were last active.
//!
//! A session reads only the partitions that have changed, so for an idle partition this is the only evidence that its
//! follower is alive.

use std::collections::BTreeMap;
use types::Instant;

/// Holds the sessions of authorized nodes, until they have been silent for `replica.lag.time.max.ms`.
#[derive(Default)]
pub(crate) struct FollowerSessions(BTreeMap<i32, Instant>);

impl FollowerSessions {
    pub fn note_poll(&mut self, session: i32, now: Instant) {
        self.0.insert(session, now);
    }

    pub fn polled_at(&self, session: i32) -> Option<Instant> {
        self.0.get(&session).copied()
    }

    pub fn expire(&mut self, now: Instant, lag_max_ms: u64) {
        self.0.retain(|_, polled_at| now.ms_since(*polled_at) <= lag_max_ms);
    }
}
