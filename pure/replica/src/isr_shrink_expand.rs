//! ISR shrinking and expansion. The leader proposes one change at a time, and the controller commits it. Until the
//! result is known, the high watermark waits for the members of both the old and the new ISR.

use crate::Replica;
use crate::leader::{LeaderState, LeadershipCheck, Progress};
use crate::role::Role;
use types::{BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionEpoch};

/// The backoff before a failed proposal is sent again.
const RETRY_MS: u64 = 50;

/// An ISR change to send in AlterPartition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The new ISR with broker epochs; -1 for a replica that has not fetched in this leader epoch.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the change is based on.
    pub partition_epoch: PartitionEpoch,
}

/// The ISR that the controller has committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrState {
    pub isr: Vec<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
}

/// A pending ISR change.
pub(crate) struct Proposal {
    request: IsrProposal,
    /// The replicas that would join.
    pub added: Vec<NodeId>,
    stage: Stage,
    /// When an attempt last ended without a response. It may still be committed.
    in_doubt_since: Option<Instant>,
    /// The response also confirms leadership for a pending `LeadershipCheck`.
    confirms_leadership: bool,
}

enum Stage {
    /// In flight.
    Sent,
    /// Waiting for a retry.
    Retry { at: Instant },
    /// The controller has a newer state, which will arrive with the metadata image.
    Superseded,
    /// Rejected, but an earlier attempt may still be committed before `until`. It is retried meanwhile, because the
    /// ineligible replica may have become eligible.
    Rejected { until: Instant, retry_at: Instant },
}

/// The inputs for deciding which followers belong in the ISR.
struct IsrCheck<'a> {
    me: NodeId,
    /// The leader's disk is full.
    is_full: bool,
    now: Instant,
    start: Offset,
    end: Offset,
    high_watermark: Offset,
    leading: &'a LeaderState,
}

impl IsrCheck<'_> {
    /// Whether it lags, or has lost committed records.
    fn is_out(&self, follower: &Progress) -> bool {
        let lost = follower.fetched_at.is_some() && follower.log_end < self.high_watermark;
        lost || !follower.is_caught_up(self.now, self.end, self.leading.lag_max_ms)
    }

    /// Whether it has all records that are committed or may have been committed in earlier epochs.
    fn is_in(&self, follower: &Progress) -> bool {
        let has_all = follower.log_end >= self.high_watermark && follower.log_end >= self.leading.epoch_start;
        // Otherwise its election would undo a DeleteRecords.
        let has_deleted = follower.log_start >= self.start || follower.log_start == Offset::NONE;
        types::mark!(
            "joining-follower-lacks-deletion",
            follower.fetched_at.is_some() && has_all && follower.eligible && !has_deleted
        );
        follower.fetched_at.is_some() && has_all && has_deleted && follower.eligible && !self.is_out(follower)
    }

    /// The replicas to remove and the replicas to add.
    fn changes(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let in_isr = |follower: &&Progress| self.leading.isr.contains(&follower.id);
        let followers = &self.leading.followers;
        // A leader with a full disk removes itself, so that another replica is elected.
        let others = || followers.iter().filter(in_isr);
        if self.is_full && others().any(|follower| follower.eligible && !self.is_out(follower)) {
            return (vec![self.me], Vec::new());
        }
        let leaves = followers.iter().filter(in_isr).filter(|follower| self.is_out(follower));
        let joins = followers.iter().filter(|follower| !in_isr(follower)).filter(|follower| self.is_in(follower));
        (leaves.map(|follower| follower.id).collect(), joins.map(|follower| follower.id).collect())
    }
}

impl LeaderState {
    /// Updates which followers are eligible for the ISR, and drops a rejected proposal that can no longer be committed.
    fn refresh(&mut self, now: Instant, broker_epoch: &impl Fn(NodeId) -> Option<BrokerEpoch>) {
        for follower in &mut self.followers {
            let current_epoch = broker_epoch(follower.id);
            follower.eligible = current_epoch
                .is_some_and(|epoch| follower.broker_epoch == epoch || follower.broker_epoch == BrokerEpoch::NONE);
        }
        if let Some(Proposal { stage: Stage::Rejected { until, .. }, request, .. }) = &self.proposal {
            // A replica with a stale broker epoch cannot join, however late the earlier attempt arrives.
            let is_stale = |(id, proposed_epoch): &(NodeId, BrokerEpoch)| {
                broker_epoch(*id).is_some_and(|epoch| epoch > *proposed_epoch)
            };
            let known = |member: &&(NodeId, BrokerEpoch)| member.1 != BrokerEpoch::NONE;
            if now >= *until || request.isr.iter().filter(known).any(is_stale) {
                self.proposal = None;
            }
        }
        self.settle(now);
    }

    fn propose(
        &mut self,
        me: NodeId,
        own_epoch: BrokerEpoch,
        leaves: Vec<NodeId>,
        joins: Vec<NodeId>,
        as_of: IsrState,
    ) -> IsrProposal {
        let epoch_of = |id: NodeId| match self.followers.iter().find(|follower| follower.id == id) {
            Some(follower) => follower.broker_epoch,
            None if id == me => own_epoch,
            None => BrokerEpoch::NONE,
        };
        let stay = self.isr.iter().filter(|id| !leaves.contains(id)).chain(&joins);
        let request = IsrProposal {
            isr: stay.map(|id| (*id, epoch_of(*id))).collect(),
            leader_epoch: as_of.leader_epoch,
            partition_epoch: as_of.partition_epoch,
        };
        let confirms_leadership = self.leadership_check == LeadershipCheck::Open;
        let proposal = Proposal {
            request: request.clone(),
            added: joins,
            stage: Stage::Sent,
            in_doubt_since: None,
            confirms_leadership,
        };
        self.proposal = Some(proposal);
        request
    }
}

impl Replica {
    /// The ISR change to send to the controller now, if any; pass its result to `proposal_done`. Call it after follower
    /// fetches, and about once a second while `next_tick` is due. `broker_epoch` returns the current epoch of a broker
    /// that is eligible for an ISR: alive, unfenced and not shutting down. `lag_max_ms` is `replica.lag.time.max.ms`.
    pub fn isr_proposal(
        &mut self,
        now: Instant,
        lag_max_ms: u64,
        broker_epoch: impl Fn(NodeId) -> Option<BrokerEpoch>,
    ) -> Option<IsrProposal> {
        let (me, high_watermark, is_full) = (self.me, self.high_watermark, self.full_at.is_some());
        let (leader_epoch, partition_epoch) = (self.leader_epoch, self.partition_epoch);
        let (log, leading) = self.leading().ok()?;
        if leading.followers.is_empty() && leading.leadership_check != LeadershipCheck::Open {
            return None;
        }
        let is_full = is_full && !leading.followers.is_empty();
        leading.lag_max_ms = lag_max_ms;
        leading.refresh(now, &broker_epoch);
        let request = match &mut leading.proposal {
            Some(proposal) => match proposal.stage {
                Stage::Retry { at } | Stage::Rejected { retry_at: at, .. } if now >= at => {
                    proposal.stage = Stage::Sent;
                    Some(proposal.request.clone())
                }
                Stage::Sent | Stage::Retry { .. } | Stage::Superseded | Stage::Rejected { .. } => None,
            },
            None => {
                let changes = IsrCheck {
                    me,
                    is_full,
                    now,
                    start: log.start_offset(),
                    end: log.end_offset(),
                    high_watermark,
                    leading,
                }
                .changes();
                let as_of = IsrState { isr: Vec::new(), leader_epoch, partition_epoch };
                match broker_epoch(me) {
                    // Proposing the unchanged ISR confirms that this replica is still the leader.
                    Some(mine)
                        if changes != (Vec::new(), Vec::new()) || leading.leadership_check == LeadershipCheck::Open =>
                    {
                        let (leaves, joins) = changes;
                        Some(leading.propose(me, mine, leaves, joins, as_of))
                    }
                    Some(_) | None => None,
                }
            }
        };
        self.advance();
        request
    }

    /// Makes `isr_proposal` return a proposal even if the ISR stays the same, until the controller has accepted one.
    pub fn propose_unchanged_isr(&mut self) {
        if let Role::Leader(leading) = &mut self.role {
            leading.leadership_check = LeadershipCheck::Open;
        }
    }

    /// Whether all replicas are in the ISR and in sync, and no change is under way. `isr_proposal` would then have nothing to do.
    #[must_use]
    pub fn is_isr_complete(&self, now: Instant) -> bool {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &self.role) else { return false };
        let stays = |follower: &Progress| {
            leading.isr.contains(&follower.id)
                && follower.log_end >= self.high_watermark
                && follower.is_caught_up(now, log.end_offset(), leading.lag_max_ms)
        };
        leading.proposal.is_none()
            && leading.leadership_check != LeadershipCheck::Open
            && self.full_at.is_none()
            && leading.followers.iter().all(stays)
    }

    /// Whether the ISR stays as it is until a record is appended, a follower fetches or the metadata changes.
    pub(crate) fn is_isr_settled(&self) -> bool {
        let (Ok(log), Role::Leader(leading)) = (&self.log, &self.role) else { return true };
        let is_settled = |follower: &Progress| match leading.isr.contains(&follower.id) {
            // A leader with a full disk keeps trying to hand over.
            true => follower.log_end >= log.end_offset() && self.full_at.is_none(),
            false => !(follower.joining || follower.eligible && follower.log_end >= self.high_watermark),
        };
        leading.proposal.is_none()
            && leading.leadership_check != LeadershipCheck::Open
            && leading.followers.iter().all(is_settled)
    }

    /// Updates when each follower's fetch session was last active. Call it before `isr_proposal`.
    pub fn note_sessions(&mut self, polled_at: impl Fn(i32) -> Option<Instant>) {
        let Role::Leader(leading) = &mut self.role else { return };
        for follower in &mut leading.followers {
            follower.polled_at = follower.polled_at.max(follower.session.and_then(&polled_at));
        }
    }

    /// Kafka's controller rejects a proposal in which a leader with a full disk leaves the ISR. It elects another leader only
    /// if the replica is offline, as a Kafka broker's would be.
    pub fn proposal_invalid(&mut self, proposal: &IsrProposal) {
        let leaves = proposal.isr.iter().all(|(id, _)| *id != self.me);
        if leaves && self.is_leader() && proposal.leader_epoch == self.leader_epoch && self.full_at.is_some() {
            self.go_offline("the disk is full, and Kafka's controller moves only an offline leader. Free space and restart this broker".to_owned());
        }
    }

    /// Applies the result of a proposal: the committed state or the controller's error. Transport errors, such as a
    /// timeout, are passed as `REQUEST_TIMED_OUT`.
    pub fn proposal_done(&mut self, now: Instant, request: &IsrProposal, result: Result<IsrState, ErrorCode>) {
        let (leader_epoch, partition_epoch) = (self.leader_epoch, self.partition_epoch);
        let Role::Leader(leading) = &mut self.role else { return };
        let lag_max_ms = leading.lag_max_ms;
        let Some(proposal) = &mut leading.proposal else { return };
        if proposal.request != *request {
            return;
        }
        match result {
            // A removed replica counts until the metadata image reflects the change, together with the
            // `min.insync.replicas` in effect for it. With an older value, this leader could commit records that the
            // electable replicas lack.
            Ok(state) if !leading.isr.iter().all(|id| state.isr.contains(id)) => proposal.stage = Stage::Superseded,
            Ok(state) if state.leader_epoch == leader_epoch && state.partition_epoch >= partition_epoch => {
                (leading.isr, leading.has_eligible) = (state.isr, false);
                if proposal.confirms_leadership {
                    leading.confirm_leadership(now);
                }
                leading.proposal = None;
                self.partition_epoch = state.partition_epoch;
                leading.settle(now);
            }
            Ok(_) => proposal.stage = Stage::Superseded,
            Err(
                ErrorCode::INVALID_UPDATE_VERSION
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::NEW_LEADER_ELECTED
                | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                | ErrorCode::UNKNOWN_TOPIC_ID,
            ) => proposal.stage = Stage::Superseded,
            Err(ErrorCode::INELIGIBLE_REPLICA | ErrorCode::OPERATION_NOT_ATTEMPTED | ErrorCode::INVALID_REQUEST) => {
                match proposal.in_doubt_since {
                    Some(since) => {
                        types::mark!("isr-change-in-doubt-rejected");
                        let (until, retry_at) = (since.plus_ms(lag_max_ms), now.plus_ms(RETRY_MS));
                        proposal.stage = Stage::Rejected { until, retry_at };
                    }
                    None => {
                        leading.proposal = None;
                        leading.settle(now);
                    }
                }
            }
            Err(_) => {
                proposal.in_doubt_since = Some(now);
                proposal.stage = Stage::Retry { at: now.plus_ms(RETRY_MS) };
            }
        }
        self.advance();
    }
}
