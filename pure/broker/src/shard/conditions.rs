//! Connects the steps of `conditions`: samples go to shard 0, its reports to the controller, and the supervisor's decisions into
//! the metadata log.

use crate::conditions::{Probes, Reporter, Sampler, Supervisor, has_completed_maintenance, pending_waits_ms};
use crate::interface::condition::{Awaited, ConditionReport, Findings, MaintenanceRequest, Stall};
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::interface::rpc::{ECHO_TAG, Rpc, RpcChannel, software_request};
use crate::interface::security::PeerListener;
use crate::interface::{ConnId, Level, Message};
use crate::replicas::StallSamples;
use crate::shard::Shard;
use crate::shard::requests::Step;
use bytes::Bytes;
use metadata::condition::{Condition, Demotion, Fitness, Policy};
use metadata::controller::{Command, Heartbeat, Reservation};
use metadata::names::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use std::collections::BTreeMap;
use types::{Instant, NodeId, ShardId, Timestamp, TopicPartition};
use wire::ApiVersionsRequest;

/// A client that starts asks for metadata several times within this time.
const MISLED_MS_MAX: u64 = 2_000;
/// More than a jumbo frame, so that a path that drops only full packets fails its probe.
const PADDING: &[u8] = &[0; 10_000];
/// It includes connecting and authenticating.
const PROBE_TIMEOUT_MS_MIN: u64 = 3_000;

#[derive(Default)]
pub(super) struct Conditions {
    stalls: StallSamples,
    pub sampler: Sampler,
    pub probes: Probes,
    /// When each broker last responded to a probe of the stop check.
    pub probed_at: BTreeMap<NodeId, Instant>,
    reporter: Reporter,
    /// Only on the active controller.
    pub supervisor: Option<Box<Supervisor>>,
}

impl Shard {
    pub(super) fn sample_stalls(&mut self) {
        self.check_staleness();
        let (me, context) = (self.context.node.id, &mut self.context);
        let mut stalls = self.conditions.stalls.sample(context, &mut self.replicas);
        stalls.extend(self.replication.leader_stalls(context));
        stalls.extend(self.conditions.probes.stalls(context));
        self.replication.report_overdue_responses(context);
        let silent_since = self.membership.shard_watchdog.silent_since();
        stalls.extend(silent_since.map(|since| Stall { node: me, since, on: Awaited::Shard }));
        let findings = self.conditions.sampler.sample(context, stalls);
        let findings = Findings { full_directories: self.replicas.full_directories(context), ..findings };
        if context.me == ShardId(0) {
            self.probe_listeners();
            self.take_findings(findings);
            self.membership.review_candidacy(&self.context);
            self.supervise();
        } else if findings != Findings::default() {
            context.send_to_shard(ShardId(0), Message::Findings(Box::new(findings)));
        }
    }

    /// Sends the probes of other brokers' listeners, on shard 0.
    fn probe_listeners(&mut self) {
        if self.context.stopping || !self.membership.knows_image() {
            return;
        }
        for probe in self.conditions.probes.begin(&self.context) {
            let ((_, to), _) = &probe.clone();
            let timeout_ms = self.demotion_policy().timeout_ms.max(PROBE_TIMEOUT_MS_MIN);
            let finish = move |shard: &mut Shard, has_responded| {
                shard.conditions.probes.finish(shard.context.now.at, &probe, has_responded);
            };
            if to.side == PeerListener::Clients {
                let then = Box::new(move |shard: &mut Shard, result: Result<_, _>| finish(shard, result.is_ok()));
                self.peers.connect(&mut self.context, to, timeout_ms, then);
            } else {
                let request = &padded_request();
                let rpc = Rpc::probe(to, RpcChannel::Listeners, request, timeout_ms);
                self.send_rpc(&rpc, move |shard, result| finish(shard, result.is_ok()));
            }
        }
    }

    pub(super) fn check_staleness(&mut self) {
        self.membership.check_staleness(&mut self.context);
        if self.context.staleness.is_some() {
            // A session does not read its idle partitions, which other brokers may lead by now.
            self.fetch_sessions.invalidate();
        }
    }

    /// Closes a connection that keeps asking for outdated metadata, so that the client asks another broker next. A client that is
    /// content with it may have no other.
    pub(crate) fn close_if_stale(&mut self, connection: ConnId, step: Step) -> Step {
        let (now, is_stale) = (self.context.now.at, self.context.staleness.is_some());
        match step {
            Step::Reply(frame) if is_stale && self.connections.note_misled(now, connection) >= MISLED_MS_MAX => {
                types::mark!("stale-broker-closes-connection");
                Step::Last(frame, "this broker's metadata is outdated".to_owned())
            }
            other => other,
        }
    }

    /// Whether the operation is for a coordinator that another broker may have taken over. Its clients would retry here for ever.
    pub(super) fn may_have_lost_coordinator(&mut self, shard_op: &ShardOp) -> bool {
        let (topic, partition) = match *shard_op {
            ShardOp::Group { partition, .. } => (CONSUMER_OFFSETS, partition),
            ShardOp::Transaction { partition, .. } => (TRANSACTION_STATE, partition),
            _ => return false,
        };
        let partition = self.context.image.topic_by_name(topic).map(|it| TopicPartition { topic: it.id, partition });
        let may_be_lost = partition.is_some_and(|partition| self.replicas.may_be_replaced(&self.context, partition));
        types::mark!("coordinator-may-be-replaced", may_be_lost);
        may_be_lost
    }

    pub(super) fn take_findings(&mut self, findings: Findings) {
        if findings != Findings::default() {
            let (policy, reporter) = (self.demotion_policy(), &mut self.conditions.reporter);
            reporter.receive(&self.context, &policy, findings);
            let now = self.context.now.at;
            let wait_ms = self.membership.controller().map(|node| reporter.wait_ms(now, node));
            if let Some(wait_ms) = wait_ms.filter(|wait_ms| *wait_ms >= policy.timeout_ms) {
                self.membership.suspect_controller(&mut self.context, policy.timeout_ms);
                if reporter.is_unheard(now) {
                    self.membership.suspect_quorum_leader(&mut self.context, wait_ms);
                }
            }
        }
        self.report_condition();
    }

    /// Off beside Kafka nodes.
    pub(super) fn demotion_policy(&self) -> Policy {
        let (image, policy) = (&self.context.image, Policy::of(&self.context.settings.values));
        let voters = self.membership.voter_ids().into_iter().chain(self.membership.controller());
        let is_supported = image.is_native() && image.kafka_nodes(voters).is_empty();
        Policy { is_enabled: policy.is_enabled && is_supported, ..policy }
    }

    pub(super) fn report_condition(&mut self) {
        let has_wrong_clock = self.clock_check.is_outvoted(&self.context);
        let responding = self.conditions.probes.responding(&self.context);
        let Some(report) = self.conditions.reporter.next_report(&self.context, has_wrong_clock, responding) else {
            return;
        };
        if self.context.stopping || !self.demotion_policy().is_enabled {
            self.conditions.reporter.sent(false);
            return;
        }
        let shard_op = ShardOp::Controller(Box::new(ControllerOp::ReportCondition(report)));
        self.run_internal(shard_op, |shard, outcome| {
            if shard.conditions.reporter.sent(!matches!(outcome, Outcome::Changed)) {
                shard.report_condition();
            }
        });
    }

    pub(super) fn receive_condition(&mut self, report: ConditionReport) {
        self.start_supervisor();
        if let Some((supervisor, image)) = self.conditions.supervisor.as_mut().zip(self.membership.controller_image()) {
            supervisor.receive(image, self.context.now.at, report);
            self.supervise();
        }
    }

    pub(super) fn note_heartbeat(&mut self, heartbeat: &Heartbeat) {
        if let Some(supervisor) = &mut self.conditions.supervisor {
            supervisor.note_heartbeat(&self.context.image, self.context.now.at, heartbeat);
        }
    }

    fn start_supervisor(&mut self) {
        let epoch = self.membership.active_epoch().filter(|_| self.membership.knows_image() && !self.context.stopping);
        if self.conditions.supervisor.as_ref().map(|it| it.epoch) != epoch {
            self.conditions.supervisor = epoch.map(|epoch| Box::new(Supervisor::new(epoch, self.context.now.at)));
        }
    }

    fn supervise(&mut self) {
        self.start_supervisor();
        if self.conditions.supervisor.is_none() {
            return;
        }
        let policy = self.demotion_policy();
        let Some((supervisor, image)) = self.conditions.supervisor.as_mut().zip(self.membership.controller_image())
        else {
            return;
        };
        supervisor.skip_pauses(self.context.now.at, &self.context.pauses);
        let waiting = supervisor.pending_waits(image, self.context.now.at, &pending_waits_ms(&self.context, &policy));
        for (broker, demotion) in supervisor.changes(image, self.context.now.at, &policy) {
            self.change_demotion(broker, demotion);
        }
        self.membership.set_waiting_followers(waiting);
        self.end_completed_maintenance();
        match self.context.image.condition(self.context.node.id) {
            // The other nodes reach the controller through its data shards.
            _ if self.membership.shard_watchdog.wants_fence() && !self.context.node.has_controller_listener => {
                types::mark!("controller-with-stuck-shard");
                self.membership.hand_over_controller(&mut self.context, "one of its shards is stuck");
            }
            _ if self.membership.may_be_cut_off(&self.context) => {
                types::mark!("controller-reaches-only-zookeeper");
                self.membership.hand_over_controller(&mut self.context, "no heartbeat of another broker arrives");
            }
            Condition::Sound | Condition::Down => {}
            Condition::Degraded(demotion) => {
                let reason = demotion.cause.explanation();
                self.membership.hand_over_controller(&mut self.context, reason);
            }
            Condition::Maintenance(_) => {
                self.membership.hand_over_controller(&mut self.context, "this node is in maintenance");
            }
        }
        self.membership.drive_quorum(&mut self.context);
    }

    fn change_demotion(&mut self, broker: NodeId, demotion: Option<Demotion>) {
        let context = &mut self.context;
        let Some(image) = self.membership.controller_image() else { return };
        let was_demoted = image.demotion(broker).is_some();
        match demotion.as_ref().map(|demotion| demotion.cause) {
            // Its disk may be frozen, so it leaves the record to its successor, which gets the same reports.
            Some(cause)
                if broker == context.node.id
                    && cause.fitness() == Fitness::Lags
                    && self.membership.hand_over_controller(context, cause.explanation()) =>
            {
                self.membership.drive_quorum(context);
                return;
            }
            Some(cause) => {
                let text = format!("demoting broker {broker}, because {}", cause.explanation());
                context.log_broker(broker, Level::Warn, text);
            }
            None if was_demoted => {
                context.log_broker(broker, Level::Info, format!("broker {broker} is no longer demoted"));
            }
            None => {}
        }
        self.membership.decide(context, &Command::SetDemotion { broker, demotion });
    }

    /// On the active controller.
    pub(super) fn maintenance_command(&mut self, request: MaintenanceRequest) -> Command {
        let MaintenanceRequest { node, holder, duration_ms, takes_over, allows_downtime } = request;
        if duration_ms == 0 {
            return Command::EndMaintenance { node };
        }
        let (now, policy) = (self.context.now, self.demotion_policy());
        let stalled = self.conditions.supervisor.as_ref().map(|it| it.stalled(&self.context.image, now.at, &policy));
        let mut unresponsive = stalled.unwrap_or_default();
        unresponsive.extend(self.membership.silent_voters(&self.context));
        unresponsive.extend(self.context.image.brokers().filter(|it| !it.is_alive()).map(|it| it.id));
        let until = Timestamp(now.wall.0.saturating_add_unsigned(duration_ms));
        Command::BeginMaintenance(Reservation { node, holder, until, takes_over, allows_downtime, unresponsive })
    }

    fn end_completed_maintenance(&mut self) {
        let Some(image) = self.membership.controller_image().filter(|it| it.nodes_in_maintenance().next().is_some())
        else {
            return;
        };
        let (image, silent) = (image.clone(), self.membership.silent_voters(&self.context));
        for (node, maintenance) in image.nodes_in_maintenance() {
            let settings = &self.context.settings.values;
            let (level, outcome) =
                if !silent.contains(&node) && has_completed_maintenance(&image, settings, node, maintenance) {
                    (Level::Info, "is complete")
                } else if self.context.now.wall >= maintenance.until {
                    (Level::Warn, "has expired")
                } else {
                    continue;
                };
            self.context.log_broker(node, level, format!("the maintenance of node {node} {outcome}"));
            self.membership.decide(&mut self.context, &Command::EndMaintenance { node });
        }
    }
}

fn padded_request() -> ApiVersionsRequest {
    let mut request = software_request(Default::default());
    request.unknown_tagged_fields.push(ECHO_TAG, Bytes::from_static(PADDING));
    request
}
