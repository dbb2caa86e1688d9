//! The leader role: tracks the followers' progress, and advances the high watermark.
//!
//! Records below the high watermark are *committed*: consumers may read them, and `acks=all` acknowledges them. The
//! controller may elect any in-sync replica (ISR) at any moment, so every replica that it could elect must have every
//! committed record. The high watermark is therefore the lowest log end offset in the ISR, and it never decreases. A
//! follower reports its log end offset by fetching from there.
//!
//! The leader only proposes changes of the ISR (`isr_shrink_expand`), and learns late what the controller has decided.
//! Meanwhile it waits for the members of both the old and the new ISR, which is safe with either outcome. It commits
//! nothing while the ISR is smaller than `min.insync.replicas` or the controller lists eligible replicas outside it,
//! because those may be elected too.
//!
//! Unless `flush.messages` is set, a committed record also survives a power loss. The high watermark waits until the leader's own copy
//! is durable, which happens while the followers fetch. It need not if the ISR spans two racks, which do not lose power together.
//!
//! A follower leaves the ISR when it has not been caught up for `replica.lag.time.max.ms`. One that is at the log end
//! counts as caught up until the next append, because fetch sessions do not read idle partitions. It leaves at that
//! append if its session has been silent for too long. Without an append, only the controller removes it.
//!
//! # Example
//!
//! Replica 1 leads, with `min.insync.replicas=2`.
//!
//! | Event | Log ends of 1, 2, 3 | ISR | High watermark |
//! |---|---|---|---|
//! | Replica 3 stops fetching | 10, 10, 7 | 1, 2, 3 | 7 |
//! | After 30 s, the leader proposes to remove 3 | 10, 10, 7 | 1, 2, 3 | 7, because 3 can still be elected |
//! | The metadata shows the removal | 10, 10, 7 | 1, 2 | 10 |
//! | Replica 3 catches up, and the leader proposes to add it | 10, 10, 10 | 1, 2 | 10 |
//! | Replica 2 copies two new records | 12, 12, 10 | 1, 2 | 10, because 3 may be a member by now |

use crate::append::SEQUENCE_GRACE_MS;
use crate::isr_shrink_expand::Proposal;
use crate::replica::own_end;
use crate::role::Role;
use crate::{Fetcher, Leadership, Replica};
use log::{Config, Log};
use types::{BrokerEpoch, Instant, NodeId, Offset};

/// Kafka's default `replica.lag.time.max.ms`, used until the caller passes another.
const LAG_MAX_MS: u64 = 30_000;

types::with_defaults! {
    /// The state of a leader replica.
    pub(crate) struct LeaderState {
        /// The ISR that the controller has committed.
        pub isr: Vec<NodeId> = Vec::new(),
        /// The proposed ISR change whose result is not known yet.
        pub proposal: Option<Proposal> = None,
        /// All replicas but this one.
        pub followers: Vec<Progress> = Vec::new(),
        /// The log end offset at the start of this epoch. Until the high watermark reaches it, the latest offset for
        /// clients is unknown.
        pub epoch_start: Offset = Offset::ZERO,
        /// When this leader epoch began.
        pub since: Instant = Instant(0),
        pub lag_max_ms: u64 = LAG_MAX_MS,
        /// Until then, a batch that arrives before its predecessor gets a retriable error.
        pub sequence_grace_until: Instant = Instant(0),
        /// The leadership check that a fetch beyond the log end or a sequence gap triggers.
        pub leadership_check: LeadershipCheck = LeadershipCheck::None,
        /// The controller lists eligible replicas outside an ISR that is large enough to commit.
        pub has_eligible: bool = false,
    }
}

/// Confirms leadership when a client knows of records beyond the log end. A deposed leader that is cut off from the controller
/// must not return OFFSET_OUT_OF_RANGE, which would reset the consumer's position, nor OUT_OF_ORDER_SEQUENCE_NUMBER, after which
/// a producer resends stored batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeadershipCheck {
    None,
    /// The controller has yet to confirm the leadership.
    Open,
    /// The controller has confirmed the leadership.
    Settled {
        until: Instant,
    },
}

/// How long a confirmation is valid, so that the consumer has time to retry.
const SETTLED_MS: u64 = 5_000;

types::with_defaults! {
    /// A follower's state, from its fetches in this leader epoch.
    #[derive(Clone, Debug)]
    pub(crate) struct Progress {
        pub id: NodeId = NodeId(-1),
        pub broker_epoch: BrokerEpoch = BrokerEpoch::NONE,
        /// Its log end offset; -1 until it fetches.
        pub log_end: Offset = Offset::NONE,
        pub log_start: Offset = Offset::NONE,
        pub fetched_at: Option<Instant> = None,
        /// The fetch session of its last fetch, if that reads only the partitions that have changed.
        pub session: Option<i32> = None,
        /// When that session was last known to be active.
        pub polled_at: Option<Instant> = None,
        /// The leader's log end offset at its last fetch.
        end_when_fetched: Offset = Offset::NONE,
        /// When it was last caught up with the leader.
        pub caught_up_at: Option<Instant> = None,
        /// The controller would accept it into the ISR.
        pub eligible: bool = false,
        /// It is about to join the ISR. The high watermark waits for it, or it might never catch up.
        pub joining: bool = false,
        /// When `joining` last became true. The high watermark did not wait for it before, so earlier lag is no delay.
        pub joining_since: Instant = Instant(0),
        /// It and the leader have racks, and those differ.
        is_in_other_rack: bool = false,
    }
}

impl Progress {
    /// Whether it has all records, or was caught up recently and is still fetching.
    pub(crate) fn is_caught_up(&self, now: Instant, end: Offset, lag_max_ms: u64) -> bool {
        let is_recent = |at: Instant| now.ms_since(at) <= lag_max_ms;
        let active_at = self.fetched_at.max(self.polled_at);
        self.log_end >= end || self.caught_up_at.is_some_and(is_recent) && active_at.is_none_or(is_recent)
    }

    fn note_fetch(&mut self, now: Instant, fetcher: &Fetcher, offset: Offset, end: Offset) {
        if fetcher.is_full {
            // Treat its log as empty, so that it leaves the ISR at once.
            (self.log_end, self.caught_up_at, self.fetched_at) = (Offset::NONE, None, Some(now));
            return;
        }
        if fetcher.broker_epoch != self.broker_epoch {
            // The broker has restarted, so its eligibility must be checked again.
            self.broker_epoch = fetcher.broker_epoch;
            self.eligible = false;
        }
        if offset >= end {
            self.caught_up_at = Some(now);
        } else if offset >= self.end_when_fetched {
            // It has reached the log end offset as of its previous fetch.
            self.caught_up_at = self.caught_up_at.max(self.fetched_at);
        }
        self.end_when_fetched = end;
        self.fetched_at = Some(now);
        self.session = fetcher.session;
        self.log_end = offset;
        self.log_start = fetcher.log_start_offset;
    }
}

impl LeaderState {
    pub(crate) fn new(
        me: NodeId,
        now: Instant,
        leadership: &Leadership,
        epoch_start: Offset,
        was_follower: bool,
    ) -> LeaderState {
        let sequence_grace_until = if was_follower { now.plus_ms(SEQUENCE_GRACE_MS) } else { now };
        let mut leading = LeaderState { epoch_start, since: now, sequence_grace_until, ..LeaderState::default() };
        leading.update(me, now, leadership);
        leading
    }

    /// Applies the controller's state and drops a pending proposal, whose older partition epoch can no longer be
    /// committed.
    pub(crate) fn update(&mut self, me: NodeId, now: Instant, leadership: &Leadership) {
        self.isr.clone_from(&leadership.isr);
        self.proposal = None;
        let mut others: Vec<NodeId> = leadership.replicas.iter().chain(&leadership.isr).copied().collect();
        others.retain(|id| *id != me);
        others.sort_unstable();
        others.dedup();
        let known = |id: NodeId| self.followers.iter().find(|follower| follower.id == id).cloned();
        // In a new epoch, each ISR member starts as caught up, so that it has time to fetch.
        let begin = |id: NodeId| Progress {
            id,
            caught_up_at: leadership.isr.contains(&id).then_some(now),
            ..Progress::default()
        };
        self.followers = others.into_iter().map(|id| known(id).unwrap_or_else(|| begin(id))).collect();
        self.settle(now);
    }

    /// The log is about to grow beyond `end`. A waiting fetch does not read an idle partition, so its followers were caught
    /// up until now although they have not fetched it.
    pub(crate) fn before_append(&mut self, now: Instant, end: Offset) {
        types::mark!(
            "idle-follower-without-session",
            self.followers.iter().any(|it| it.log_end >= end
                && it.session.is_none()
                && it.caught_up_at.is_some_and(|at| now.ms_since(at) > 1_000))
        );
        for follower in self.followers.iter_mut().filter(|it| it.log_end >= end) {
            follower.caught_up_at = Some(now);
        }
    }

    pub(crate) fn follower(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.followers.iter_mut().find(|follower| follower.id == id)
    }

    /// Whether the ISR is smaller than `min.insync.replicas`, capped at the replication factor.
    pub(crate) fn is_under_min_isr(&self, config: &Config) -> bool {
        self.isr.len() < (config.min_insync_replicas as usize).min(self.followers.len() + 1)
    }

    fn may_commit(&self, config: &Config) -> bool {
        !self.is_under_min_isr(config) && !self.has_eligible
    }

    /// Whether the default rule makes commits wait for the leader's disk.
    pub(crate) fn waits_for_disk(&self, config: &Config) -> bool {
        config.flush_messages.is_none()
            && !self.followers.iter().any(|it| it.is_in_other_rack && self.isr.contains(&it.id))
    }

    /// The offset below which the leader's own copy counts for a commit.
    pub(crate) fn committable_end(&self, log: &Log) -> Offset {
        if self.waits_for_disk(log.config()) { log.durable_offset() } else { own_end(log) }
    }

    /// Whether a replica is in the maximal ISR: the committed ISR and the pending additions. A replica that is being
    /// removed counts until the removal is committed.
    pub(crate) fn may_be_in_sync(&self, id: NodeId) -> bool {
        self.isr.contains(&id) || self.proposal.as_ref().is_some_and(|proposal| proposal.added.contains(&id))
    }

    /// Whether offsets beyond this log's end certainly do not exist. Only an in-sync or eligible replica can have
    /// replaced this leader.
    pub(crate) fn is_log_end_authoritative(&mut self, now: Instant) -> bool {
        let is_alone = !self.has_eligible && !self.followers.iter().any(|follower| self.may_be_in_sync(follower.id));
        if is_alone || matches!(self.leadership_check, LeadershipCheck::Settled { until } if now < until) {
            return true;
        }
        self.leadership_check = LeadershipCheck::Open;
        false
    }

    /// The controller has accepted a proposal that was sent after the leadership check began.
    pub(crate) fn confirm_leadership(&mut self, now: Instant) {
        self.leadership_check = LeadershipCheck::Settled { until: now.plus_ms(SETTLED_MS) };
    }

    /// Recomputes which followers are about to join the ISR.
    pub(crate) fn settle(&mut self, now: Instant) {
        for at in 0..self.followers.len() {
            let inside = self.may_be_in_sync(self.followers[at].id);
            let lag_max_ms = self.lag_max_ms;
            let follower = &mut self.followers[at];
            // A follower that is at the log end now was also caught up when it fetched.
            let joins = follower.eligible && !inside && follower.is_caught_up(now, Offset(i64::MAX), lag_max_ms);
            if !std::mem::replace(&mut follower.joining, joins) && joins {
                follower.joining_since = now;
            }
        }
    }

    /// The lowest log end offset among the replicas that the high watermark waits for. `own` is the leader's.
    fn min_log_end(&self, own: Offset) -> Offset {
        let counts = |follower: &&Progress| follower.joining || self.may_be_in_sync(follower.id);
        self.followers.iter().filter(counts).map(|follower| follower.log_end).fold(own, Offset::min)
    }
}

impl Replica {
    /// Records a follower's progress: it has everything below `offset`, and its log has not diverged.
    pub(crate) fn acknowledge(&mut self, now: Instant, fetcher: &Fetcher, offset: Offset) {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &mut self.role) else { return };
        let end = log.end_offset();
        let Some(follower) = leading.follower(fetcher.id) else { return };
        let start_before = follower.log_start;
        follower.note_fetch(now, fetcher, offset, end);
        let start_moved = follower.log_start > start_before && start_before != Offset::NONE;
        leading.settle(now);
        if start_moved {
            // DeleteRecords waits until every replica has deleted.
            self.waiters.change();
        }
        self.advance();
    }

    /// A fetch session no longer covers this partition, so its follower is caught up only until now.
    pub fn leave_session(&mut self, now: Instant, session: i32) {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &mut self.role) else { return };
        for follower in leading.followers.iter_mut().filter(|follower| follower.session == Some(session)) {
            (follower.session, follower.polled_at) = (None, Some(now));
            if follower.log_end >= log.end_offset() {
                follower.caught_up_at = Some(now);
            }
        }
    }

    /// Advances the high watermark to the lowest log end offset in the ISR; it never decreases. Nothing is committed
    /// while the ISR is below `min.insync.replicas`, or other replicas are eligible.
    pub(crate) fn advance(&mut self) {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &self.role) else { return };
        self.waiters.store(own_end(log));
        let own = leading.committable_end(log);
        if leading.may_commit(log.config()) {
            self.raise_high_watermark(leading.min_log_end(own));
        }
    }

    /// Where the high watermark would be without the wait for the leader's disk, if that is higher.
    #[must_use]
    pub fn end_awaiting_disk(&self) -> Option<Offset> {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &self.role) else { return None };
        let end = leading.min_log_end(own_end(log));
        (leading.may_commit(log.config()) && end > self.high_watermark.max(leading.committable_end(log))).then_some(end)
    }

    /// Tells a leader which of its followers are in another rack. Call it after `become_leader`.
    pub fn set_racks(&mut self, is_in_other_rack: impl Fn(NodeId) -> bool) {
        if let Role::Leader(leading) = &mut self.role {
            leading.followers.iter_mut().for_each(|it| it.is_in_other_rack = is_in_other_rack(it.id));
        }
        self.advance();
    }

    pub(crate) fn raise_high_watermark(&mut self, to: Offset) {
        let Ok(log) = &mut self.log else { return };
        if to > self.high_watermark {
            self.high_watermark = to;
            log.set_high_watermark(to);
            self.waiters.commit(to);
        }
    }

    /// Whether this is a leader whose ISR is below `min.insync.replicas`.
    #[must_use]
    pub fn has_too_few_in_sync(&self) -> bool {
        match (&self.log, &self.role) {
            (Ok(log), Role::Leader(leading)) => leading.is_under_min_isr(log.config()),
            (Ok(_), Role::Follower(_)) | (Err(_), _) => false,
        }
    }
}
