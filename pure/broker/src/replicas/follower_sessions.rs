//! Knows when the fetch sessions of followers were last active.
//!
//! A session reads only the partitions that have changed, so for an idle partition this is the only evidence that its
//! follower is alive.

use crate::interface::operation::FollowerActivity;
use std::collections::BTreeMap;
use types::Instant;

/// Holds the sessions of authorized nodes, until they have been silent for `replica.lag.time.max.ms`.
#[derive(Default)]
pub(crate) struct FollowerSessions(BTreeMap<i32, FollowerActivity>);

impl FollowerSessions {
    pub fn watch(&mut self, session: i32, activity: FollowerActivity) {
        self.0.insert(session, activity);
    }

    pub fn polled_at(&self, session: i32) -> Option<Instant> {
        self.0.get(&session).map(FollowerActivity::last)
    }

    pub fn expire(&mut self, now: Instant, lag_max_ms: u64) {
        self.0.retain(|_, activity| now.ms_since(activity.last()) <= lag_max_ms);
    }
}
