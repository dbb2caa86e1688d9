//! Compares this node's clock with those of other nodes, on shard 0, and decides the time that all shards act on.
//!
//! Each node decides for itself, so a wrong or absent controller changes nothing. The monotonic clock carries a result
//! forward and reveals steps of the system clock, so comparisons are rare while the clocks agree.
//!
//! The readings travel in a tagged field of ApiVersions, which every listener serves without a controller. If no
//! majority agrees, logs and coordinators get a `clock_uncertainty_ms`, and let their contents expire that much later.
//! A starting broker asks to stay fenced until its first comparison has ended, for at most two seconds.
//!
//! The decided time governs retention, compaction, the bucket's grace period, group offsets, transactions, producer
//! state, delegation tokens, and the timestamps that the node writes and validates.

mod vote;

use crate::context::Context;
use crate::interface::clock::{Clock, ClusterTime, Estimate, Reading, STEP_MS, TOLERANCE_MS};
use crate::interface::metrics::HealthIssue;
use std::collections::BTreeMap;
use types::{Instant, NodeId};
use vote::Vote;

/// The most nodes that one comparison queries.
pub(crate) const PEERS_MAX: usize = 8;
/// It bounds the error of a reading, so it is well below `TOLERANCE_MS`.
pub(crate) const TIMEOUT_MS: u64 = 2_000;
/// The time between comparisons while the clocks agree. These find slow drift.
const INTERVAL_MS: u64 = 600_000;
/// How long a node waits for any other before it trusts its own clock. Dead nodes must not stop retention.
const UNVERIFIED_MS_MAX: u64 = 300_000;

#[derive(Default)]
pub(crate) struct ClockCheck {
    round: Option<Round>,
    due_at: Instant,
    /// The system clock when the last round began.
    compared: Clock,
    /// How far each system clock was ahead of this node's time in the last round.
    skews_ms: BTreeMap<NodeId, i64>,
}

struct Round {
    started_at: Instant,
    readings: BTreeMap<NodeId, Reading>,
    pending: usize,
    failed: usize,
    has_fenced_peers: bool,
}

pub(crate) enum Response {
    Reading(Reading),
    /// From a release that does not report its clock.
    Unsupported,
    Failed,
}

impl ClockCheck {
    pub fn request(&mut self) {
        self.due_at = Instant(0);
    }

    pub fn is_running(&self) -> bool {
        self.round.is_some()
    }

    pub fn is_due(&self, context: &Context) -> bool {
        context.now.at >= self.due_at || self.is_stepped(context) || !self.is_settled(context)
    }

    pub fn is_stepped(&self, context: &Context) -> bool {
        !context.clock_reading().system.is_within(STEP_MS, self.compared)
    }

    pub fn is_settled(&self, context: &Context) -> bool {
        context.time.uncertainty_ms() == 0 && self.skewed().next().is_none()
    }

    /// Begins a round that awaits `pending` responses.
    pub fn begin(&mut self, context: &Context, pending: usize, has_fenced_peers: bool) {
        let started_at = context.now.at;
        (self.due_at, self.compared) = (started_at.plus_ms(INTERVAL_MS), context.clock_reading().system);
        self.round = Some(Round { started_at, readings: BTreeMap::new(), pending, failed: 0, has_fenced_peers });
    }

    pub fn receive(&mut self, context: &Context, from: NodeId, response: Response) {
        let Some(round) = &mut self.round else { return };
        round.pending -= 1;
        match response {
            Response::Reading(reading) if context.now.at.ms_since(round.started_at) <= TIMEOUT_MS => {
                round.readings.insert(from, reading);
            }
            Response::Reading(_) | Response::Failed => round.failed += 1,
            Response::Unsupported => {}
        }
    }

    /// The time to adopt, once the round allows a decision.
    pub fn decide(&mut self, context: &Context) -> Option<ClusterTime> {
        let round = self.round.as_mut()?;
        if context.now.at.ms_since(round.started_at) > TOLERANCE_MS {
            // The process was paused, or the monotonic clock has jumped.
            round.failed += std::mem::take(&mut round.readings).len();
        }
        let Some(round) = self.round.take_if(|round| round.pending == 0) else {
            return self.round.as_ref()?.early_result(context);
        };
        let time = round.result(context);
        let own = context.clock_reading();
        let clock = time.estimate().map_or(own.system, |estimate| estimate.clock);
        let readings = round.readings.into_iter().chain([(context.node.id, own)]);
        self.skews_ms = readings.map(|(node, reading)| (node, reading.system.ms_ahead_of(clock))).collect();
        Some(time)
    }

    pub fn skews_ms(&self) -> &BTreeMap<NodeId, i64> {
        &self.skews_ms
    }

    fn skewed(&self) -> impl Iterator<Item = (&NodeId, &i64)> {
        self.skews_ms.iter().filter(|(_, ms)| ms.unsigned_abs() > TOLERANCE_MS)
    }

    /// Whether a majority of the clocks contradicts this node's.
    pub fn is_outvoted(&self, context: &Context) -> bool {
        let is_agreed = context.time.estimate().is_some_and(|it| it.is_confirmed && it.uncertainty_ms == 0);
        is_agreed && self.skewed().any(|(node, _)| *node == context.node.id)
    }

    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        let estimate = context.time.estimate().filter(|_| !self.is_settled(context))?;
        let is_agreed = estimate.is_confirmed && estimate.uncertainty_ms == 0;
        let reference = if is_agreed { "the cluster's time" } else { "this node's time" };
        let mut parts = Vec::from_iter(self.skewed().map(|(node, ms)| {
            let side = if *ms > 0 { "ahead of" } else { "behind" };
            format!("the clock of node {node} is {} {side} {reference}", duration(ms.unsigned_abs()))
        }));
        if estimate.uncertainty_ms > 0 {
            let delay = duration(estimate.uncertainty_ms);
            parts.push(format!("no majority confirms this node's time, so it expires data {delay} later"));
        }
        Some(HealthIssue::note("clock_skew", format!("{}. Synchronize the clocks with NTP", parts.join("; "))))
    }
}

impl Round {
    fn vote(&self, context: &Context) -> Option<Vote> {
        (!self.readings.is_empty()).then(|| Vote::new(context.clock_reading(), self.readings.values().copied()))
    }

    /// An unresponsive node must not delay this one's start.
    fn early_result(&self, context: &Context) -> Option<ClusterTime> {
        let vote = self.vote(context).filter(|_| context.time == ClusterTime::Starting)?;
        Some(compared(context, vote.agreement(self.pending + self.failed)?))
    }

    fn result(&self, context: &Context) -> ClusterTime {
        if let Some(vote) = self.vote(context) {
            return compared(context, vote.result(self.failed));
        }
        if self.failed == 0 && !self.has_fenced_peers {
            return ClusterTime::Local;
        }
        match context.time {
            ClusterTime::Starting => ClusterTime::Unverified { since: context.now.at },
            ClusterTime::Unverified { since } if context.now.at.ms_since(since) < UNVERIFIED_MS_MAX => context.time,
            ClusterTime::Unverified { .. } | ClusterTime::Local => ClusterTime::Local,
            ClusterTime::Compared { estimate, .. } => compared(context, estimate),
        }
    }
}

/// Ignores the noise of the readings, which would move the time back and forth and reconfigure every log.
fn compared(context: &Context, mut estimate: Estimate) -> ClusterTime {
    if let Some(last) = context.time.estimate() {
        if estimate.clock.is_within(STEP_MS / 2, last.clock) {
            estimate.clock = last.clock;
        }
        if estimate.uncertainty_ms > 0 && estimate.uncertainty_ms.abs_diff(last.uncertainty_ms) <= STEP_MS {
            estimate.uncertainty_ms = last.uncertainty_ms;
        }
    }
    ClusterTime::Compared { estimate, until: context.now.at.plus_ms(2 * INTERVAL_MS) }
}

fn duration(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let (unit_ms, unit) = units.into_iter().find(|(unit_ms, _)| ms >= 2 * unit_ms).unwrap_or((1000, "s"));
    format!("{} {unit}", ms.saturating_add(unit_ms / 2) / unit_ms)
}
