//! Shard 0's part in balancing: it reports this broker's load, evens out its log directories, and on the active controller
//! carries out the balancer's actions.

use crate::balancer::{self, Action, Balancer, TICK_MS, Voters};
use crate::context::Deadline;
use crate::interface::balancer::{LoadReport, PlanView, ReplicaSample};
use crate::interface::operation::{ControllerOp, Outcome, PartitionOp, ShardOp};
use crate::shard::Shard;
use crate::shard::internal_requests::INTERNAL;
use crate::shard::requests::Step;
use metadata::balancer::{Load, Mode, Policy, next_directory_move};
use metadata::controller::Command;
use metadata::cordon::is_cordoned;
use types::ErrorCode;

#[derive(Default)]
pub(super) struct Balancing {
    /// Only on the active controller.
    pub balancer: Option<Box<Balancer>>,
    reporter: balancer::Reporter,
}

impl Shard {
    pub(super) fn drive_balancer(&mut self) {
        let now = self.context.now.at;
        self.context.set_timer(now.plus_ms(TICK_MS), Deadline::Balancer);
        let (policy, voters) = (self.policy(), self.voters());
        let may_run = !self.context.stopping && self.membership.follows_controller() && self.pause(&voters).is_none();
        let epoch = self.membership.active_epoch().filter(|_| may_run);
        if self.balancing.balancer.as_ref().map(|it| it.epoch) != epoch {
            self.balancing.balancer = epoch.map(|epoch| Box::new(Balancer::new(epoch, now)));
        }
        if may_run {
            self.report_load();
        }
        let Some((balancer, epoch)) = self.balancing.balancer.as_mut().zip(epoch) else { return };
        let shard_op = match balancer.tick(&mut self.context, &policy, voters.as_ref()) {
            None => return,
            Some(Action::Move(orders)) => ShardOp::controller(Command::MoveReplicas(orders)),
            Some(Action::ChangeVoters(call)) => ShardOp::Quorum(Box::new(quorum::Request { cluster_id: None, call })),
        };
        // What fails is planned again.
        self.run_internal(shard_op, move |shard, _| {
            if let Some(balancer) = shard.balancing.balancer.as_mut().filter(|it| it.epoch == epoch) {
                balancer.acted(shard.context.now.at);
            }
        });
    }

    fn policy(&self) -> Policy {
        Policy::of(&self.context.image, &self.context.settings.values)
    }

    /// `None` unless this node leads a quorum.
    fn voters(&mut self) -> Option<Voters> {
        let Outcome::QuorumView(Some(description)) = self.membership.describe_quorum(&self.context) else {
            return None;
        };
        Some(Voters { description: *description, silent: self.membership.silent_voters(&self.context) })
    }

    fn pause(&self, voters: &Option<Voters>) -> Option<&'static str> {
        balancer::pause(&self.context.image, voters.iter().flat_map(|it| &it.description.voters).map(|voter| voter.id))
    }

    pub(super) fn describe_plan(&mut self) -> Outcome {
        if self.membership.active_epoch().is_none() {
            return Outcome::refused(ErrorCode::NOT_CONTROLLER, "");
        }
        let (policy, voters) = (self.policy(), self.voters());
        Outcome::Plan(Box::new(match &self.balancing.balancer {
            Some(balancer) => balancer.view(&self.context, policy, voters.as_ref()),
            None => {
                let (pause, starting) = (self.pause(&voters), "the controller has not planned yet");
                let notes = Vec::from_iter(pause.is_none().then(|| starting.to_owned()));
                PlanView {
                    policy,
                    drained: Vec::new(),
                    notes,
                    obstacles: Vec::from_iter(pause.map(str::to_owned)),
                    count: 0,
                    moves: Vec::new(),
                    remaining: Default::default(),
                }
            }
        }))
    }

    fn report_load(&mut self) {
        let Some(broker) = self.context.image.broker(self.context.node.id) else { return };
        let (epoch, is_cordoned) = (broker.epoch, is_cordoned(&self.context.image, broker));
        let can_move = self.context.image.brokers().nth(1).is_some() || self.replicas.directories.iter().len() > 1;
        if !can_move || !self.balancing.reporter.begin(self.context.now.at, self.membership.controller(), is_cordoned) {
            return;
        }
        let shard_ops = self.context.node.data_shards().map(|shard| ShardOp::Load { shard }).collect();
        let step = Step::all(shard_ops, move |shard: &mut Shard, outcomes| {
            let (mut directories, mut samples) = (Vec::new(), Vec::new());
            for outcome in outcomes {
                if let Outcome::Load(own_directories, own_samples) = outcome {
                    directories.extend(own_directories);
                    samples.extend(own_samples);
                }
            }
            let load = shard.balancing.reporter.load(&shard.context, directories, &samples);
            let moved = shard.even_out_directories(&load, &samples);
            let (broker, voter_endpoint) = (shard.context.node.id, shard.membership.voter_endpoint(&shard.context));
            let report = ControllerOp::ReportLoad(LoadReport { broker, epoch, voter_endpoint, load });
            let shard_ops = [ShardOp::Controller(Box::new(report))].into_iter().chain(moved).collect();
            Step::all(shard_ops, |shard: &mut Shard, outcomes| {
                shard.balancing.reporter.finish(&shard.policy(), matches!(outcomes.first(), Some(Outcome::Changed)));
                Step::Silent
            })
        });
        self.run(INTERNAL, step);
    }

    fn even_out_directories(&mut self, load: &Load, samples: &[ReplicaSample]) -> Option<ShardOp> {
        let (policy, now) = (self.policy(), self.context.now.at);
        let is_moving = samples.iter().any(|sample| sample.is_moving);
        // After a start, it waits as long as the controller does.
        let first = || now.plus_ms(balancer::restart_settle_ms(&self.context, &policy));
        let settle_at = *self.balancing.reporter.directories_settle_at.get_or_insert_with(first);
        let is_maintained = self.context.image.nodes_in_maintenance().next().is_some();
        let may_start = policy.balancing == Mode::On && !is_maintained && !is_moving && now >= settle_at;
        let next = may_start.then(|| next_directory_move(&self.context.image, &policy, load)).flatten();
        if is_moving || next.is_some() {
            self.balancing.reporter.directories_settle_at =
                Some(now.plus_ms(balancer::settle_ms(&self.context, &policy)));
        }
        next.map(|(partition, directory)| ShardOp::Partition { partition, op: PartitionOp::MoveTo { directory } })
    }
}
