//! Notices that this broker's metadata is outdated, so that it does not keep clients from the rest of the cluster.
//!
//! A broker that misses metadata cannot learn from it that other brokers have taken over. It has three other sources:
//!
//! - The controller's metadata offset, in each heartbeat response.
//! - The other nodes, which it probes while its heartbeats fail. If they know no more than it does, or refuse the connection, the
//!   whole cluster lacks a controller and every broker goes on serving.
//! - The pings of the control shard, which applies the metadata log.
//!
//! While its metadata is outdated, the broker closes connections that keep sending Metadata or FindCoordinator
//! requests, so that they ask another broker. Writes, and reads at the end of a partition, get
//! `NOT_LEADER_OR_FOLLOWER`, and its coordinators respond with `COORDINATOR_NOT_AVAILABLE`. It still serves a partition
//! that an in-sync follower keeps fetching, or that needs no follower. A broker whose peers all hang behaves as if it
//! were cut off.

use crate::context::Context;
use crate::interface::Message;
use crate::interface::condition::Staleness;
use crate::interface::metrics::HealthIssue;
use crate::interface::rpc::{Rpc, RpcChannel, RpcError, software_request};
use crate::membership::Membership;
use types::{Instant, Offset, ShardId};

/// How long a broker may lack metadata that another node has applied.
const BEHIND_MS_MAX: u64 = 2_500;
/// How long heartbeats fail before the other nodes are probed.
const UNANSWERED_MS: u64 = 1_000;
const PROBE_TIMEOUT_MS: u64 = 1_500;
const PROBES_MAX: usize = 4;

#[derive(Default)]
pub(crate) struct StalenessCheck {
    /// Since when this broker has been trying to get a heartbeat through.
    unanswered_since: Option<Instant>,
    /// An offset that another node has applied, and since when that is known.
    target: Option<(Offset, Instant)>,
    round: Option<Round>,
    /// All probes of the last round timed out.
    is_isolated: bool,
    /// What shard 0 has found.
    pub verdict: Option<Staleness>,
    /// When the control shard last pinged this data shard.
    pub pinged_at: Option<Instant>,
}

/// The probes in flight.
struct Round {
    missing: usize,
    newest: Offset,
    all_timed_out: bool,
}

impl StalenessCheck {
    pub fn note_heartbeat_due(&mut self, now: Instant) {
        self.unanswered_since.get_or_insert(now);
    }

    pub fn unanswered_ms(&self, now: Instant) -> u64 {
        self.unanswered_since.map_or(0, |since| now.ms_since(since))
    }

    pub fn note_controller_response(&mut self) {
        (self.unanswered_since, self.is_isolated) = (None, false);
    }

    /// A lower offset replaces the target, because recovery can shorten the metadata log.
    pub fn note_offset(&mut self, now: Instant, offset: Offset) {
        self.target = Some(self.target.map_or((offset, now), |(target, since)| (target.min(offset), since)));
    }
}

impl Membership {
    /// Updates `context.staleness`. Call it about every second.
    pub(crate) fn check_staleness(&mut self, context: &mut Context) {
        let has_others = context.is_another_broker_alive();
        if context.me == ShardId(0) {
            let verdict = self.judge_metadata(context);
            if std::mem::replace(&mut self.staleness.verdict, verdict) != verdict {
                context.broadcast(|| Message::Staleness(verdict));
            }
        }
        // The whole process may have been paused, and then missing pings mean nothing.
        let pinged_at = self.staleness.pinged_at.unwrap_or(context.now.at);
        let (silence_ms, paused_ms) = (context.now.at.ms_since(pinged_at), context.pauses.total_ms_since(pinged_at));
        types::mark!("pause-hides-pings", paused_ms > 0 && silence_ms > BEHIND_MS_MAX);
        let silence_ms_max = (context.settings.unsigned(setting!("broker.session.timeout.ms")) / 2).max(BEHIND_MS_MAX);
        let is_blocked = silence_ms > silence_ms_max + paused_ms;
        let verdict = self.staleness.verdict.or(is_blocked.then_some(Staleness::Blocked));
        context.staleness = verdict.filter(|_| has_others && !context.stopping);
    }

    fn judge_metadata(&mut self, context: &mut Context) -> Option<Staleness> {
        let (now, applied) = (context.now.at, self.controller_host.as_ref()?.applied_offset());
        let check = &mut self.staleness;
        check.target.take_if(|(target, _)| *target <= applied);
        // A broker that is starting catches up before it is unfenced.
        self.lifecycle.as_ref().filter(|lifecycle| lifecycle.was_unfenced)?;
        let is_behind = check.target.is_some_and(|(_, since)| now.ms_since(since) >= BEHIND_MS_MAX);
        let verdict = is_behind.then_some(Staleness::Behind).or(check.is_isolated.then_some(Staleness::Isolated));
        let is_unanswered = check.unanswered_ms(now) >= UNANSWERED_MS;
        if check.round.is_none() && is_unanswered {
            self.probe_peers(context);
        }
        let is_fenced = context.image.broker(context.node.id).is_some_and(|broker| broker.fenced);
        types::mark!("fenced-with-current-metadata", verdict.is_none() && is_fenced && is_unanswered);
        verdict.or((is_fenced && is_unanswered).then_some(Staleness::Fenced))
    }

    fn probe_peers(&mut self, context: &mut Context) {
        let peers = self.vltava_peers(context).into_iter().filter(|(node, _)| context.image.broker(*node).is_some());
        let peers = Vec::from_iter(peers.filter_map(|(_, to)| to).take(PROBES_MAX));
        if peers.is_empty() || context.stopping {
            return;
        }
        self.staleness.round = Some(Round { missing: peers.len(), newest: Offset::NONE, all_timed_out: true });
        let request = &software_request(Default::default());
        for to in &peers {
            let rpc = Rpc::probe(to, RpcChannel::Staleness, request, PROBE_TIMEOUT_MS);
            self.send_rpc(context, &rpc, |membership, context, result| {
                let offset = result.map(|response| Offset(response.finalized_features_epoch));
                membership.staleness.end_probe(context.now.at, &offset);
            });
        }
    }
}

impl StalenessCheck {
    fn end_probe(&mut self, now: Instant, result: &Result<Offset, RpcError>) {
        let Some(round) = &mut self.round else { return };
        round.missing -= 1;
        round.newest = round.newest.max(*result.as_ref().unwrap_or(&Offset::NONE));
        round.all_timed_out &= *result == Err(RpcError::TimedOut);
        let Some(round) = self.round.take_if(|round| round.missing == 0) else { return };
        if self.unanswered_since.is_some() {
            self.is_isolated = round.all_timed_out;
            self.note_offset(now, round.newest);
        }
    }
}

pub(super) fn health_issue(context: &Context) -> Option<HealthIssue> {
    let cause = match context.staleness? {
        Staleness::Behind | Staleness::Blocked => {
            "other nodes have newer metadata. Check its connection to the controller, and the disk of its metadata log"
        }
        Staleness::Fenced => "the controller has fenced it, and does not respond. Check its network",
        Staleness::Isolated => "neither the controller nor another broker responds. Check its network",
    };
    let text = format!("this broker sends clients to the others where it can, because {cause}");
    Some(HealthIssue::hinders("outdated_metadata", text))
}
