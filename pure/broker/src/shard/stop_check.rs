//! Answers whether a node may stop now.
//!
//! Each reason against it is a `HealthIssue`, which `hinders` if waiting can help. The others name downtime that no waiting avoids.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::interface::rpc::{Rpc, RpcChannel};
use crate::shard::Shard;
use crate::shard::requests::Step;
use metadata::health::{self, Trait};
use metadata::stop_check::{Objection, risks};
use quorum::{Description, ReplicaView};
use std::collections::BTreeSet;
use types::{ErrorCode, Instant, NodeId};
use wire::ApiVersionsRequest;

/// Every running node fetches the metadata log within this time.
const OBSERVATION_MS: u64 = 1_500;

impl Shard {
    /// Repairs, uploads and moves between log directories are checked only for this node.
    pub(crate) fn check_stop(
        nodes: BTreeSet<NodeId>,
        then: impl FnOnce(&mut Shard, Vec<(NodeId, HealthIssue)>) -> Step + Send + 'static,
    ) -> Step {
        let describe_quorum = || ShardOp::Controller(Box::new(ControllerOp::DescribeQuorum));
        Step::one(describe_quorum(), move |shard: &mut Shard, before| {
            let began = shard.context.now.at;
            if is_zookeeper(&before) {
                shard.probe_brokers();
            }
            Step::at(began.plus_ms(OBSERVATION_MS), move |shard| {
                let own = &shard.context.node;
                let shards = (0..own.shards).map(types::ShardId).filter(|_| nodes.contains(&own.id));
                let local = shards.flat_map(|shard| [ShardOp::Unfinished { shard }, ShardOp::Load { shard }]);
                Step::all(local.chain([describe_quorum()]).collect(), move |shard: &mut Shard, mut outcomes| {
                    let observed = shard.observed(began, before, outcomes.pop());
                    let mut reasons = Vec::new();
                    for node in nodes {
                        reasons
                            .extend(cluster_reasons(&shard.context, node, &observed).into_iter().map(|it| (node, it)));
                    }
                    reasons.extend(
                        local_reasons(&shard.context, outcomes).into_iter().map(|it| (shard.context.node.id, it)),
                    );
                    let mut seen = BTreeSet::new();
                    reasons.retain(|(node, reason)| seen.insert((*node, reason.text.clone())));
                    then(shard, reasons)
                })
            })
        })
    }

    /// ZooKeeper shows a hung broker only when its session expires.
    fn probe_brokers(&mut self) {
        let (image, request) = (self.context.image.clone(), &ApiVersionsRequest::default());
        self.conditions.probed_at.retain(|node, _| image.broker(*node).is_some());
        for node in image.alive_brokers().map(|broker| broker.id) {
            let Some(to) = &self.context.broker_address(node).filter(|_| node != self.context.node.id) else {
                continue;
            };
            let rpc = Rpc { to, channel: RpcChannel::StopCheck, version: 0, request, timeout_ms: OBSERVATION_MS };
            self.send_rpc(&rpc, move |shard, result| {
                shard.conditions.probed_at.extend(result.is_ok().then_some((node, shard.context.now.at)));
                shard.peers.close_idle(&mut shard.context, RpcChannel::StopCheck);
            });
        }
    }

    pub(super) fn unfinished_work(&mut self) -> Vec<HealthIssue> {
        let mut issues = self.health_issues();
        issues.retain(|issue| health::has(issue.kind, Trait::DelaysStop));
        // Only the operator can end the damage of an only replica, and restoring its files takes a restart.
        let lasting = self.replicas.unreadable_issue(&self.context);
        issues.iter_mut().for_each(|issue| issue.hinders = lasting.as_ref() != Some(issue));
        issues.extend(self.membership.awaits_vote(&self.context).then(awaits_vote));
        // Until it is demoted, such a broker counts as an in-sync replica and a working voter.
        let unreached =
            self.conditions.probes.stalls(&self.context).filter(|_| !self.context.image.lags(self.context.node.id));
        issues.extend(
            unreached
                .map(|it| HealthIssue::hinders("advertised_address", format!("broker {} does not respond", it.node))),
        );
        issues
    }

    fn observed(&self, began: Instant, before: Outcome, after: Option<Outcome>) -> Observed {
        match (before, after) {
            _ if !self.membership.knows_image() || self.membership.controller().is_none() => Observed::Nothing,
            (Outcome::QuorumView(Some(before)), Some(Outcome::QuorumView(Some(after))))
                if before.epoch == after.epoch =>
            {
                let voters = |it: &Description| Vec::from_iter(it.voters.iter().map(|voter| voter.id));
                Observed::Quorum {
                    voters: voters(&after),
                    is_changing: voters(&before) != voters(&after),
                    running_voters: running(&before, &after.voters),
                    running_observers: running(&before, &after.observers),
                }
            }
            (before, _) if is_zookeeper(&before) => {
                let responded = self.conditions.probed_at.iter().filter(|(_, at)| **at >= began).map(|(node, _)| *node);
                Observed::ZooKeeper { running: responded.chain([self.context.node.id]).collect() }
            }
            _ => Observed::Nothing,
        }
    }
}

fn is_zookeeper(description: &Outcome) -> bool {
    matches!(description, Outcome::Refused { code: ErrorCode::UNSUPPORTED_VERSION, .. })
}

fn awaits_vote() -> HealthIssue {
    HealthIssue::hinders("quorum_degraded", "it has not regained its vote in the metadata quorum yet")
}

/// What two descriptions of the quorum show, or the probes of the brokers.
enum Observed {
    Nothing,
    ZooKeeper {
        running: BTreeSet<NodeId>,
    },
    /// A voter that has returned on a new disk runs only as an observer, until it has its vote again.
    Quorum {
        voters: Vec<NodeId>,
        is_changing: bool,
        running_voters: BTreeSet<NodeId>,
        running_observers: BTreeSet<NodeId>,
    },
}

/// The nodes that have fetched between the descriptions, and have what was committed at the first. This shows a silent failure
/// long before its broker is fenced.
fn running(before: &Description, after: &[ReplicaView]) -> BTreeSet<NodeId> {
    let fetches = before.voters.iter().chain(&before.observers).map(|it| (it.id, it.last_fetch));
    let earlier: BTreeSet<_> = fetches.collect();
    let is_running =
        |it: &&ReplicaView| !earlier.contains(&(it.id, it.last_fetch)) && it.log_end_offset >= before.high_watermark;
    after.iter().filter(is_running).map(|it| it.id).collect()
}

fn cluster_reasons(context: &Context, node: NodeId, observed: &Observed) -> Vec<HealthIssue> {
    let is_running = |other: NodeId| match observed {
        _ if context.image.broker(other).is_some_and(|it| it.in_controlled_shutdown) => false,
        Observed::Quorum { running_voters, running_observers, .. } => {
            running_voters.contains(&other) || running_observers.contains(&other)
        }
        Observed::ZooKeeper { running } => running.contains(&other),
        Observed::Nothing => true,
    };
    let of_quorum = match observed {
        Observed::Nothing => Some(issue(Objection::no_controller())),
        Observed::Quorum { is_changing: true, .. } => {
            Some(HealthIssue::hinders("quorum_degraded", "the voters are changing"))
        }
        // The other reasons come from this node's image, which may lack changes from before the check.
        Observed::Quorum { running_voters, running_observers, .. }
            if !running_voters.contains(&context.node.id) && !running_observers.contains(&context.node.id) =>
        {
            Some(HealthIssue::hinders(
                "catching_up",
                format!("the metadata of node {} is out of date", context.node.id),
            ))
        }
        Observed::Quorum { voters, running_voters, running_observers, .. }
            if voters.contains(&node) && !running_voters.contains(&node) && running_observers.contains(&node) =>
        {
            Some(awaits_vote())
        }
        Observed::Quorum { voters, running_voters, .. } => {
            Objection::of_quorum(node, voters, &|other| running_voters.contains(&other) && is_running(other)).map(issue)
        }
        Observed::ZooKeeper { .. } => None,
    };
    // A fenced broker has no risks in the image, and only its own health shows what it is recovering.
    let is_fenced = context.image.broker(node).is_some_and(|broker| broker.fenced);
    let is_starting = is_fenced && matches!(observed, Observed::Quorum { .. }) && is_running(node);
    let starting = is_starting.then(|| HealthIssue::hinders("starting", "it is running, but still fenced"));
    let risks = risks(&context.image, &context.settings.values, node, &is_running).into_iter();
    let reserved =
        context.image.nodes_in_maintenance().filter(|(other, it)| *other != node && it.until > context.now.wall);
    of_quorum
        .into_iter()
        .chain(reserved.map(|(other, _)| issue(Objection::maintenance(other))))
        .chain(starting)
        .chain(risks.map(|(risk, partitions)| issue(risk.objection(&context.titles(&partitions)))))
        .collect()
}

fn local_reasons(context: &Context, outcomes: Vec<Outcome>) -> Vec<HealthIssue> {
    let (mut unfinished, mut moving) = (Vec::new(), Vec::new());
    for outcome in outcomes {
        match outcome {
            Outcome::Health(issues) => unfinished.extend(issues),
            Outcome::Load(_, samples) => moving.extend(samples.iter().filter(|it| it.is_moving).map(|it| it.partition)),
            _ => {}
        }
    }
    if !moving.is_empty() {
        let text = format!("replicas are moving between its log directories: {}", context.titles(&moving));
        unfinished.push(HealthIssue::hinders("moving", text));
    }
    unfinished.sort_by(|one, other| (one.kind, &one.text).cmp(&(other.kind, &other.text)));
    unfinished
}

fn issue(Objection { kind, text, is_temporary }: Objection) -> HealthIssue {
    HealthIssue { kind, text, hinders: is_temporary }
}
