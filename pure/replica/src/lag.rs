//! Tells which replicas a leader is waiting for.

use crate::Replica;
use crate::leader::Progress;
use crate::role::Role;
use types::{Instant, NodeId, Offset};

/// A follower that lacks some of its leader's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    pub follower: NodeId,
    /// When it last had them all, or began to join the ISR.
    pub since: Instant,
    /// The high watermark waits for it.
    pub delays_commits: bool,
}

impl Replica {
    /// Empty unless this replica leads. A follower that has yet to fetch in a new epoch counts only once a record waits for it.
    pub fn lags(&self) -> impl Iterator<Item = Lag> {
        let leading = match (&self.log, &self.role) {
            (Ok(log), Role::Leader(leading)) => Some((log.end_offset(), leading)),
            (Ok(_), Role::Follower(_)) | (Err(_), _) => None,
        };
        leading.into_iter().flat_map(|(end, leading)| {
            let is_behind =
                move |it: &&Progress| it.log_end < end && (it.log_end != Offset::NONE || end > leading.epoch_start);
            types::mark!(
                "joining-follower-was-away",
                leading
                    .followers
                    .iter()
                    .filter(is_behind)
                    .any(|it| it.joining && it.joining_since > it.caught_up_at.unwrap_or(leading.since))
            );
            leading.followers.iter().filter(is_behind).map(|it| Lag {
                follower: it.id,
                since: it.caught_up_at.unwrap_or(leading.since).max(it.joining_since),
                delays_commits: it.joining || leading.may_be_in_sync(it.id),
            })
        })
    }

    /// Whether this replica leads, and no other can have replaced it by `since`: an in-sync follower has fetched since then, or
    /// it needs none.
    #[must_use]
    pub fn was_leader_at(&self, since: Instant) -> bool {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &self.role) else { return false };
        let mut in_sync = leading.followers.iter().filter(|it| leading.may_be_in_sync(it.id)).peekable();
        match in_sync.peek() {
            Some(_) => in_sync.any(|it| it.fetched_at.max(it.polled_at).unwrap_or(leading.since) >= since),
            None => !leading.is_under_min_isr(log.config()) && !leading.has_eligible,
        }
    }

    /// How far this leader's log is durable, if commits wait for its disk.
    #[must_use]
    pub fn awaited_sync(&self) -> Option<Offset> {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &self.role) else { return None };
        Some(leading.committable_end(log)).filter(|durable| *durable < log.end_offset())
    }
}
