//! When members of consumer, share and streams groups send heartbeats, and when assignments are computed.
//!
//! A member learns of a change only in a heartbeat response, so the interval determines how long a rebalance takes.
//! Responses are never delayed: the Java client polls in a busy loop once a heartbeat is outstanding for longer than
//! its interval, librdkafka times out, and a commit on the same connection would have to wait behind it.
//!
//! A response can be lost, so a consumer group repeats an assignment until the member acknowledges it, and does not
//! fence a member that retries a heartbeat with its previous epoch. With the default interval of 5000 ms, members are
//! given:
//!
//! | Member | Interval |
//! |---|---|
//! | Waiting for partitions | 200 ms in a consumer group, 50 ms in others, growing to a tenth of the time waited |
//! | Waiting for the next target assignment | Until that is due |
//! | Stable, in a consumer or streams group | 1250 ms, or beyond 250 members 5 ms per member, up to 5000 ms |
//! | Stable, in a share group | 5000 ms |
//!
//! A waiting member's interval is at least 0.5 ms for each member of its group.

use super::Step;
use types::Timestamp;

/// The shortest interval.
const INTERVAL_MIN_MS: i64 = 50;
/// A stable member that may have to revoke partitions sends this many heartbeats in the configured interval.
const STABLE_HEARTBEATS_PER_INTERVAL: i64 = 4;
/// Shortened intervals keep a stable group under this rate.
const STABLE_HEARTBEATS_PER_SECOND_MAX: i64 = 200;
/// The same for a group in which every member is waiting.
const WAITING_HEARTBEATS_PER_SECOND_MAX: i64 = 2_000;
/// A waiting member's interval is this fraction of the time that it has waited.
const BACKOFF_DIVISOR: i64 = 10;

/// What a member can expect from its next heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// It is reconciled, and no other member ever has to wait for it, as in a share group.
    Independent,
    /// It is reconciled, but a new member would have to wait for it to revoke partitions or tasks.
    Stable,
    /// It waits for something that can happen at any moment, such as a revocation by another member.
    WaitingSince(Timestamp),
    /// It waits for a known time, such as the next target assignment.
    WaitingUntil(Timestamp),
}

impl Step<'_> {
    /// The interval for a heartbeat response. It never exceeds the configured one.
    pub fn heartbeat_interval_ms(&self, configured_ms: i32, members: usize, progress: Progress) -> i32 {
        if !self.config.fast_rebalance {
            return configured_ms;
        }
        let (configured, now) = (i64::from(configured_ms), self.now.wall.0);
        let at_rate = |per_second: i64| i64::try_from(members).unwrap_or(i64::MAX).saturating_mul(1_000) / per_second;
        let stable = (configured / STABLE_HEARTBEATS_PER_INTERVAL).max(at_rate(STABLE_HEARTBEATS_PER_SECOND_MAX));
        let waiting = |ms: i64| ms.max(at_rate(WAITING_HEARTBEATS_PER_SECOND_MAX)).min(stable);
        let interval = match progress {
            Progress::Independent => configured,
            Progress::Stable => stable,
            Progress::WaitingSince(since) => waiting(now.saturating_sub(since.0) / BACKOFF_DIVISOR),
            Progress::WaitingUntil(until) => waiting(until.0.saturating_sub(now)),
        };
        i32::try_from(interval.max(INTERVAL_MIN_MS).min(configured)).unwrap_or(configured_ms)
    }

    /// When the next target assignment may be computed, or `None` if it may be computed now. `last` is the timestamp of
    /// the current one, and zero if unknown.
    pub fn assignment_delayed_until(&self, last: Timestamp, interval_ms: i32) -> Option<Timestamp> {
        let due = Timestamp(last.0.saturating_add(i64::from(interval_ms)));
        // After the clock was set back, waiting would stall the group for as long as the correction.
        (last.0 != 0 && last <= self.now.wall && self.now.wall < due).then_some(due)
    }
}
