//! Shrinks and expands the ISR: sends leaders' proposals to the controller (AlterPartition) and applies the results.
//!
//! All pending proposals share one request, with one in flight: losing a broker changes thousands of partitions, which
//! the controller decides in one batch.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::operation::Outcome;
use crate::replicas::Replicas;
use crate::replication::Replication;
use metadata::MetadataVersion;
use metadata::controller::{PartitionState, Reply};
use replica::{IsrProposal, IsrState};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use types::{BrokerEpoch, ErrorCode, Instant, NodeId, PartitionEpoch, TopicPartition};

/// The backoff after a failed proposal.
const RETRY_MS: u64 = 100;

#[derive(Default)]
pub(crate) struct Proposals {
    pending: BTreeMap<TopicPartition, IsrProposal>,
    in_flight: bool,
    /// When all ISRs are checked next.
    check_at: Option<Instant>,
}

impl Replication {
    /// Queues a proposal if the leader's ISR should shrink or expand.
    pub(crate) fn consider_isr(&mut self, context: &mut Context, replicas: &mut Replicas, partition: TopicPartition) {
        let now = context.now.at;
        let lag_max_ms = tolerated_lag_ms(context);
        let image = &context.image;
        let Some(state) = image.partition(partition) else {
            return;
        };
        let Some(replica) = replicas.for_isr_check(partition) else {
            return;
        };
        let min_isr = replica.log().map_or(1, |log| log.config().min_insync_replicas as usize);
        let is_kept_out =
            |id: NodeId| image.lags(id) && !state.isr.contains(&id) && !image.needs_lagging_replicas(state, min_isr);
        let epoch_of = |id: NodeId| {
            let eligible = image.broker(id).filter(|broker| broker.is_alive() && broker.has_directory(state));
            eligible.filter(|_| !is_kept_out(id)).map(|broker| BrokerEpoch(broker.epoch))
        };
        let committed_before = replica.high_watermark();
        if let Some(proposal) = replica.isr_proposal(now, lag_max_ms, epoch_of) {
            self.proposals.pending.insert(partition, proposal);
        }
        // The high watermark no longer waits for a follower that has failed to join.
        if replica.high_watermark() > committed_before {
            replicas.touch(partition);
        }
    }

    /// Checks the ISRs of the active leaders, because time alone makes a follower late.
    pub(crate) fn consider_all_isrs(&mut self, context: &mut Context, replicas: &mut Replicas) {
        let lag_max_ms = context.settings.unsigned(setting!("replica.lag.time.max.ms"));
        let silence_max_ms = lag_max_ms.saturating_add(paused_ms(context, lag_max_ms));
        replicas.subscriptions.expire_followers(context.now.at, silence_max_ms);
        for partition in replicas.leaders_to_check() {
            self.consider_isr(context, replicas, partition);
        }
        let after_ms = (lag_max_ms / 4).clamp(100, 1_000);
        context.reset_timer(&mut self.proposals.check_at, context.next_period(after_ms), Deadline::Isr);
    }

    /// The proposals for the next AlterPartition request.
    pub(crate) fn next_proposals(&mut self, context: &mut Context) -> Option<Vec<(TopicPartition, IsrProposal)>> {
        if self.proposals.in_flight || self.proposals.pending.is_empty() || context.stopping {
            return None;
        }
        self.proposals.in_flight = true;
        Some(std::mem::take(&mut self.proposals.pending).into_iter().collect())
    }

    pub(crate) fn proposed(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        sent: Vec<(TopicPartition, IsrProposal)>,
        outcome: Outcome,
    ) {
        self.proposals.in_flight = false;
        let mut results: BTreeMap<TopicPartition, _> = match outcome {
            Outcome::Controller(Reply::AlterPartition(Ok(results))) => results.into_iter().collect(),
            other => {
                let code = other.into_failure().0;
                sent.iter().map(|(partition, _)| (*partition, Err(code))).collect()
            }
        };
        let mut again = false;
        for (partition, proposal) in sent {
            let result = results.remove(&partition).unwrap_or(Err(ErrorCode::REQUEST_TIMED_OUT));
            again |= result.is_err();
            self.take_isr(context, replicas, partition, &proposal, result);
        }
        if again {
            context.set_timer_by(&mut self.proposals.check_at, context.now.at.plus_ms(RETRY_MS), Deadline::Isr);
        }
    }

    fn take_isr(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        proposal: &IsrProposal,
        result: Result<PartitionState, ErrorCode>,
    ) {
        let now = context.now.at;
        if let Err(code) = &result {
            let text = format!("{}: ISR change failed: {code}", context.title(partition));
            context.log_partition(partition, Level::Debug, text);
        }
        let Some(replica) = replicas.get(partition) else {
            return;
        };
        let state = result.map(|state| IsrState {
            isr: state.isr,
            leader_epoch: state.leader_epoch,
            partition_epoch: PartitionEpoch(state.partition_epoch),
        });
        let is_invalid = state == Err(ErrorCode::INVALID_REQUEST);
        replica.proposal_done(now, proposal, state);
        // Below that version, a broker cannot report an offline replica.
        if is_invalid && context.image.metadata_version() >= MetadataVersion::DIRECTORIES {
            replica.proposal_invalid(proposal);
            replicas.note_offline(context, partition);
        }
        replicas.touch(partition);
    }
}

/// While a shard of this broker lags, a follower's fetch may only be waiting for it. The follower then stays in the ISR until this
/// broker would have been fenced, because otherwise nobody might be left to lead.
fn tolerated_lag_ms(context: &Context) -> u64 {
    let is_at_fault = context.node.has_lagging_shard.load(Relaxed);
    types::mark!("stuck-shard-keeps-followers", is_at_fault);
    let grace_ms = if is_at_fault { 2 * context.settings.unsigned(setting!("broker.session.timeout.ms")) } else { 0 };
    let lag_max_ms = context.settings.unsigned(setting!("replica.lag.time.max.ms"));
    lag_max_ms.saturating_add(grace_ms + paused_ms(context, lag_max_ms))
}

/// No follower can catch up with a paused leader. Only recent pauses count, so a leader that is always late still shrinks its ISR.
fn paused_ms(context: &Context, lag_max_ms: u64) -> u64 {
    context.pauses.total_ms_since(Instant(context.now.at.0.saturating_sub(lag_max_ms.saturating_mul(1000))))
}
