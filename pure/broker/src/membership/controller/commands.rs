//! Runs controller operations on the active controller, or sends them to it from another node.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::operation::{ControllerOp, Outcome, ReplyTo};
use crate::membership::Membership;
use crate::membership::broker_lifecycle::FROM_OLDER_COPY;
use crate::membership::controller::Active;
use crate::membership::controller::voter_features::PendingUpdate;
use metadata::controller::{Command, Decision, NewTopic, Registration, Reply};
use metadata::names::is_internal;
use metadata::{Broker, capability};
use std::collections::BTreeSet;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, LeaderEpoch};

const REFUSAL_LOG_INTERVAL_MS: u64 = 10_000;
/// A heartbeat that finds the log idle for this long advances it. Kafka's default `metadata.max.idle.interval.ms`.
const IDLE_MAX_MS: u64 = 500;
/// By then, the probes of a new controller have fenced the brokers that do not respond.
const HOLD_MS_MAX: u64 = 1_000;
const HOLD_POLL_MS: u64 = 5;

impl Membership {
    pub(crate) fn perform_controller(
        &mut self,
        context: &mut Context,
        shard_op: ControllerOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        match shard_op {
            ControllerOp::Register { .. } if self.active_epoch().is_some() => self.admit_broker(context, shard_op, to),
            shard_op => self.run_controller_op(context, shard_op, to),
        }
    }

    pub(in crate::membership) fn run_controller_op(
        &mut self,
        context: &mut Context,
        shard_op: ControllerOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(controller_host) = &mut self.controller_host else {
            return Ready(Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
        };
        if let ControllerOp::Decide(command) = &shard_op
            && let Err(refused) = capability::check_command(&controller_host.image, command)
        {
            return Ready(Outcome::refused(refused.code, refused.message));
        }
        let now = context.now;
        let Some(active) = &mut controller_host.active else {
            return self.send_to_controller(context, shard_op, to);
        };
        if active.must_hold(now.at, &shard_op) {
            types::mark!("creation-awaits-heartbeats");
            if active.held.is_empty() {
                context.set_timer(now.at.plus_ms(HOLD_POLL_MS), Deadline::HeldCommands);
            }
            active.held.push((shard_op, to));
            return Pending;
        }
        let is_idle = now.at.ms_since(active.appended_at) >= IDLE_MAX_MS;
        let command = match shard_op {
            ControllerOp::Decide(Command::Heartbeat(mut heartbeat)) => {
                active.last_heartbeat.insert(heartbeat.broker, now.at);
                active.lost.remove(&heartbeat.broker);
                active.liveness.record_heartbeat(active.machine.image(), &mut heartbeat, now.at);
                Command::Heartbeat(heartbeat)
            }
            ControllerOp::Decide(Command::CreateTopics { topics, validate_only }) => {
                let voters = controller_host.store.members();
                let shaped = |topic: NewTopic| match topic.has_only_name() && is_internal(&topic.name) {
                    true => active.machine.auto_topic(&topic.name, voters),
                    false => topic,
                };
                Command::CreateTopics { topics: topics.into_iter().map(shaped).collect(), validate_only }
            }
            ControllerOp::Decide(Command::UpdateFeatures { updates, validate_only }) => {
                return self
                    .update_features(context, PendingUpdate { updates, validate_only, checked: BTreeSet::new(), to });
            }
            ControllerOp::Decide(Command::ReportLogs { broker, epoch, reports, .. }) => {
                Command::ReportLogs { broker, epoch, now: now.at, reports }
            }
            ControllerOp::Decide(command) => command,
            ControllerOp::Register { broker, last_stop } => {
                // A dead process leaves its session behind, but not its connection.
                let connected = active.last_heartbeat.contains_key(&broker.id) && !active.lost.contains(&broker.id);
                let replaces_living = connected && active.liveness.is_alive(broker.id, now.at);
                if broker.epoch == FROM_OLDER_COPY {
                    active.machine.expect_older_copy();
                }
                let last_stop = last_stop.verified(broker.epoch, active.machine.image().broker(broker.id));
                let broker = Broker { epoch: controller_host.store.log_end_offset().0, ..broker };
                Command::RegisterBroker(Box::new(Registration { broker, last_stop, replaces_living }))
            }
            ControllerOp::AlterPartition(proposals) => Self::alter_partition(context, proposals),
            ControllerOp::ReportUploads(_) | ControllerOp::ReportCondition(_) => return Ready(Outcome::Changed),
            ControllerOp::AlterMaintenance(_) => unreachable!("the active controller's shard makes a command of it"),
            // The shard gives it to the balancer, once that runs.
            ControllerOp::ReportLoad(_) => return Ready(Outcome::refused(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, "")),
            ControllerOp::DescribeQuorum => return Ready(self.describe_quorum(context)),
            ControllerOp::CreateInternal(topics) => Command::CreateTopics { topics, validate_only: false },
            ControllerOp::AutoCreate(names) => {
                // Another request may have created some of them meanwhile.
                let voters = controller_host.store.members();
                let missing = names.iter().filter(|name| active.machine.image().topic_by_name(name).is_none());
                let topics = missing.map(|name| active.machine.auto_topic(name, voters)).collect();
                Command::CreateTopics { topics, validate_only: false }
            }
        };
        let outcome = self.decide_for(context, &command, Some(to));
        if matches!(command, Command::Heartbeat(_)) {
            self.decide(context, &Command::EndMigration);
            self.decide(context, &Command::RaiseReplication);
            if is_idle {
                self.decide(context, &Command::AdvanceIdleLog);
            }
        }
        self.drive_quorum(context);
        outcome
    }

    pub(crate) fn release_commands(&mut self, context: &mut Context) {
        let Some(active) = self.controller_host.as_mut().and_then(|host| host.active.as_mut()) else { return };
        for (shard_op, to) in std::mem::take(&mut active.held) {
            let outcome = self.run_controller_op(context, shard_op, to);
            context.reply(to, outcome);
        }
    }

    /// Runs a command of the active controller's own. Call `drive_quorum` afterwards.
    pub(crate) fn decide(&mut self, context: &mut Context, command: &Command) {
        let _nobody_waits = self.decide_for(context, command, None);
    }

    pub(super) fn decide_for(
        &mut self,
        context: &mut Context,
        command: &Command,
        to: Option<ReplyTo>,
    ) -> Poll<Outcome> {
        let now = context.now;
        let Some(controller_host) = &mut self.controller_host else {
            return Ready(Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
        };
        let (decision, result) = controller_host.decide(now, command, to, &mut context.rng);
        if let (Ok(_), Some(active)) = (&result, &mut controller_host.active) {
            active.log_decision(context, command, &decision);
        }
        match result {
            Ok(true) => Ready(Outcome::Controller(decision.reply)),
            Ok(false) => Pending,
            Err((code, message)) => {
                controller_host.rebuild(&context.given);
                if code == ErrorCode::KAFKA_STORAGE_ERROR {
                    self.hand_over_if_full(context);
                }
                Ready(Outcome::refused(code, message))
            }
        }
    }

    /// Gives up controller leadership. Uncommitted commands fail with NOT_CONTROLLER, because their fate is unknown
    /// here.
    pub(crate) fn resign(&mut self, context: &mut Context, epoch: LeaderEpoch) {
        let Some(controller_host) = &mut self.controller_host else {
            return;
        };
        if controller_host.active.as_ref().is_some_and(|active| active.epoch <= epoch)
            && let Some(active) = controller_host.active.take()
        {
            let decided = active.waiting.iter().filter_map(|decided| decided.to);
            for to in decided.chain(active.held.iter().map(|(_, to)| *to)) {
                let refused =
                    Outcome::refused(ErrorCode::NOT_CONTROLLER, "this node is no longer the active controller");
                context.done.push((to, refused));
            }
        }
    }
}

impl Active {
    /// Whether an operation creates partitions before this new controller knows which brokers run. A broker that has restarted
    /// meanwhile would enter their ISRs, and could not tell later whether it has lost their logs or never had them.
    fn must_hold(&self, now: Instant, shard_op: &ControllerOp) -> bool {
        let creates = matches!(
            shard_op,
            ControllerOp::Decide(
                Command::CreateTopics { .. } | Command::CreatePartitions { .. } | Command::AlterMirror(_)
            ) | ControllerOp::CreateInternal(_)
                | ControllerOp::AutoCreate(_)
        );
        let brokers = || self.machine.image().alive_brokers();
        creates
            && now.ms_since(self.activated_at) < HOLD_MS_MAX
            && brokers().nth(1).is_some()
            && brokers().any(|broker| broker.is_vltava() && !self.last_heartbeat.contains_key(&broker.id))
    }

    /// Logs the decisions that no response explains to the operator.
    fn log_decision(&mut self, context: &mut Context, command: &Command, decision: &Decision) {
        if let Reply::RegisterBroker(Err(refused)) = &decision.reply
            && refused.code == ErrorCode::UNSUPPORTED_VERSION
            && self.refusal_logged_at.is_none_or(|at| context.now.at.ms_since(at) >= REFUSAL_LOG_INTERVAL_MS)
        {
            self.refusal_logged_at = Some(context.now.at);
            context.log(Level::Warn, format!("refused a broker registration: {}", refused.message));
        }
        if let (Command::RaiseReplication, Reply::AlterPartitionReassignments(raised)) = (command, &decision.reply)
            && !raised.is_empty()
        {
            let count = raised.len();
            context.log(
                Level::Info,
                format!("raising the replication factor of {count} partitions: the cluster has grown"),
            );
        }
    }
}
