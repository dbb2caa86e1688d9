//! Notifies fetch sessions when a partition that they have read changes.
//!
//! A session reads only those partitions again, so a fetch costs the same with any number of idle partitions, shards and other
//! sessions. Each read subscribes, and the change that wakes the session ends the subscription.
//!
//! A commit wakes a follower's fetch only if consumers read the partition from that follower, which says so in a tagged
//! field. Other followers learn the high watermark with their next response.

use crate::interface::operation::{FollowerActivity, PartitionChange, SessionId};
use replica::Replica;
use std::collections::BTreeMap;
use types::{HashMap, Instant, LeaderEpoch, NodeId, Offset, PartitionEpoch, ShardId, TopicPartition};

#[derive(Default)]
pub(crate) struct Subscriptions {
    /// An entry stays while its sessions are awake, until the last one leaves.
    by_partition: HashMap<TopicPartition, Readers>,
    /// With the shard of each session.
    changes: Vec<(ShardId, PartitionChange)>,
    /// When the sessions of authorized nodes were last active, until they have been silent for `replica.lag.time.max.ms`. For an
    /// idle partition this is the only evidence that its follower is alive.
    followers: BTreeMap<i32, FollowerActivity>,
}

#[derive(Default)]
struct Readers {
    /// Sorted by session.
    all: Vec<Subscription>,
    has_consumers: bool,
}

struct Subscription {
    session: SessionId,
    /// A follower's id, with its fetch offset and log start offset.
    follower: Option<(NodeId, [Offset; 2])>,
    seen: Visible,
}

/// The state of a partition that readers can see.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Visible {
    is_leader: bool,
    epochs: (LeaderEpoch, PartitionEpoch),
    /// As followers and as consumers see it.
    log_start_offsets: [Offset; 2],
    log_end_offset: Offset,
    /// The high watermark and the last stable offset.
    committed: [Offset; 2],
}

impl Visible {
    /// `None` if the replica is offline.
    pub fn of(replica: &Replica) -> Option<Visible> {
        replica.log().map(|log| Visible {
            is_leader: replica.is_leader(),
            epochs: (replica.leader_epoch(), replica.partition_epoch()),
            log_start_offsets: [log.start_offset(), log.durable_start_offset()],
            log_end_offset: log.end_offset(),
            committed: [replica.high_watermark(), replica.last_stable_offset()],
        })
    }
}

impl Subscription {
    /// Consumers wait for commits and followers for appends. A follower's session decides whether a commit wakes it too.
    fn is_woken_by(&self, now: Visible) -> bool {
        match self.follower.is_some() {
            true => Visible { committed: now.committed, ..self.seen } != now,
            false => Visible { log_end_offset: now.log_end_offset, ..self.seen } != now,
        }
    }
}

impl Subscriptions {
    pub(super) fn subscribe(
        &mut self,
        partition: TopicPartition,
        session: SessionId,
        follower: Option<(NodeId, [Offset; 2])>,
        seen: Visible,
    ) {
        let Readers { all, has_consumers } = self.by_partition.entry(partition).or_default();
        *has_consumers |= follower.is_none();
        // A late fetch from a connection that the follower has closed lowers its offsets. Only its current session can correct that.
        let is_ahead = |it: &mut Subscription| {
            it.session != session && it.follower.zip(follower).is_some_and(|(its, own)| its.0 == own.0 && its.1 > own.1)
        };
        if follower.is_some() {
            for Subscription { session, .. } in all.extract_if(.., is_ahead) {
                types::mark!("follower-fetches-below-its-offset");
                self.changes.push((session.shard, PartitionChange { session: session.id, partition, wakes: true }));
            }
        }
        let new = Subscription { session, follower, seen };
        match find(all, session) {
            Ok(at) => all[at] = new,
            Err(at) => {
                // Most partitions have two followers and no consumer.
                all.reserve_exact(usize::from(all.len() < 2));
                all.insert(at, new);
            }
        }
    }

    pub(super) fn unsubscribe(&mut self, partition: TopicPartition, session: SessionId) {
        let Some(Readers { all, .. }) = self.by_partition.get_mut(&partition) else { return };
        if let Ok(at) = find(all, session) {
            all.remove(at);
        }
        if all.is_empty() {
            self.by_partition.remove(&partition);
        }
    }

    pub fn has_consumers(&self, partition: TopicPartition) -> bool {
        self.by_partition.get(&partition).is_some_and(|readers| readers.has_consumers)
    }

    /// Compares a touched partition with what each session has seen. It has no state if it is offline or no longer open here.
    pub(super) fn compare(&mut self, partition: TopicPartition, state: impl FnOnce() -> Option<Visible>) {
        let Some(Readers { all, .. }) = self.by_partition.get_mut(&partition) else { return };
        let mut notify = |session: SessionId, wakes| {
            self.changes.push((session.shard, PartitionChange { session: session.id, partition, wakes }));
        };
        let Some(now) = state() else {
            return self
                .by_partition
                .remove(&partition)
                .into_iter()
                .flat_map(|it| it.all)
                .for_each(|it| notify(it.session, true));
        };
        all.retain_mut(|subscription| {
            let wakes = subscription.is_woken_by(now);
            if wakes || subscription.seen.committed != now.committed {
                notify(subscription.session, wakes);
            }
            subscription.seen = now;
            !wakes
        });
    }

    /// The changes since the last call, grouped by the shard of their session.
    pub fn take_changes(&mut self) -> std::vec::Drain<'_, (ShardId, PartitionChange)> {
        self.changes.sort_by_key(|(shard, _)| *shard);
        self.changes.drain(..)
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub fn watch_follower(&mut self, session: i32, activity: FollowerActivity) {
        self.followers.insert(session, activity);
    }

    pub fn polled_at(&self, session: i32) -> Option<Instant> {
        self.followers.get(&session).map(FollowerActivity::last)
    }

    pub fn expire_followers(&mut self, now: Instant, lag_max_ms: u64) {
        self.followers.retain(|_, activity| now.ms_since(activity.last()) <= lag_max_ms);
    }
}

fn find(all: &[Subscription], session: SessionId) -> Result<usize, usize> {
    all.binary_search_by_key(&(session.shard, session.id), |known| (known.session.shard, known.session.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, Uuid};

    const CONSUMER: SessionId = SessionId { shard: ShardId(1), id: 1 };
    const FOLLOWER: SessionId = SessionId { shard: ShardId(2), id: 2 };

    fn partition(index: i32) -> TopicPartition {
        TopicPartition { topic: Uuid::ZERO, partition: PartitionIndex(index) }
    }

    fn at(end: i64, committed: i64) -> Visible {
        Visible {
            is_leader: true,
            epochs: (LeaderEpoch(1), PartitionEpoch(1)),
            log_start_offsets: [Offset(0); 2],
            log_end_offset: Offset(end),
            committed: [Offset(committed); 2],
        }
    }

    /// Both sessions have read partition 1 with five uncommitted records.
    fn subscribed() -> Subscriptions {
        let mut subscriptions = Subscriptions::default();
        subscriptions.subscribe(partition(1), FOLLOWER, Some((NodeId(2), [Offset(5); 2])), at(5, 0));
        subscriptions.subscribe(partition(1), CONSUMER, None, at(5, 0));
        subscriptions
    }

    /// The sessions that are notified, and whether they are woken.
    fn notified(subscriptions: &mut Subscriptions, index: i32, state: Option<Visible>) -> Vec<(i32, bool)> {
        subscriptions.compare(partition(index), || state);
        subscriptions.take_changes().map(|(_, change)| (change.session, change.wakes)).collect()
    }

    #[test]
    fn a_commit_wakes_consumers_and_an_append_wakes_followers() {
        let subscriptions = &mut subscribed();
        assert_eq!(notified(subscriptions, 1, Some(at(5, 0))), [], "nothing about it is new");
        assert_eq!(notified(subscriptions, 2, Some(at(9, 9))), [], "no session has read it");
        assert_eq!(notified(subscriptions, 1, Some(at(5, 5))), [(1, true), (2, false)]);
        assert_eq!(notified(subscriptions, 1, Some(at(5, 5))), []);
        subscriptions.subscribe(partition(1), CONSUMER, None, at(5, 5));
        assert_eq!(notified(subscriptions, 1, Some(at(6, 5))), [(2, true)]);
        assert_eq!(notified(subscriptions, 1, Some(at(7, 7))), [(1, true)], "the follower has not read it again");
    }

    #[test]
    fn any_other_change_wakes_both() {
        let before = at(5, 0);
        for state in [
            Some(Visible { is_leader: false, ..before }),
            Some(Visible { epochs: (LeaderEpoch(2), PartitionEpoch(1)), ..before }),
            Some(Visible { epochs: (LeaderEpoch(1), PartitionEpoch(2)), ..before }),
            Some(Visible { log_start_offsets: [Offset(1); 2], ..before }),
            None,
        ] {
            assert_eq!(notified(&mut subscribed(), 1, state), [(1, true), (2, true)]);
        }
    }

    #[test]
    fn a_read_after_an_unnoticed_change_hides_it_from_no_other_session() {
        let subscriptions = &mut subscribed();
        subscriptions.subscribe(partition(1), FOLLOWER, Some((NodeId(2), [Offset(5); 2])), at(5, 5));
        assert_eq!(notified(subscriptions, 1, Some(at(5, 5))), [(1, true)]);
    }

    #[test]
    fn a_followers_lower_offset_in_another_session_wakes_only_the_one_that_is_ahead() {
        let (subscriptions, late) = (&mut subscribed(), SessionId { id: 3, ..FOLLOWER });
        let mut fetch = |session, node, offsets: [i64; 2]| {
            subscriptions.subscribe(partition(1), session, Some((NodeId(node), offsets.map(Offset))), at(5, 0));
            Vec::from_iter(subscriptions.take_changes().map(|(_, change)| (change.session, change.wakes)))
        };
        assert_eq!(fetch(SessionId { id: 4, ..FOLLOWER }, 3, [0, 0]), [], "it is another follower");
        for offsets in [[0, 0], [5, 0]] {
            assert_eq!(fetch(late, 2, offsets), [(2, true)]);
            assert_eq!(fetch(FOLLOWER, 2, [5, 5]), [], "the two must not wake each other for ever");
        }
    }

    #[test]
    fn closed_partitions_and_ended_sessions_take_no_memory() {
        let (closed, ended) = (&mut subscribed(), &mut subscribed());
        notified(closed, 1, None);
        [CONSUMER, FOLLOWER].into_iter().for_each(|session| ended.unsubscribe(partition(1), session));
        assert!(closed.by_partition.is_empty() && ended.by_partition.is_empty());
    }
}
