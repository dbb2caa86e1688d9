//! Fast failure detection, after a broker's heartbeat connection closes or the controller changes.
//!
//! A killed process closes its connections long before its session expires, so the controller probes the broker and
//! fences it if it is unreachable. A false positive costs only leader changes: a fenced leader cannot commit, because
//! its ISR follows a newer leader epoch, and its next heartbeat unfences it.
//!
//! Kafka's brokers are left to their sessions. A JVM can pause for longer than a probe takes, and a controller that was
//! configured for Kafka may have no access to the brokers' listeners.
//!
//! The signal can be late: a killed process closes its connections only once none of its threads is blocked on disk
//! I/O, which can take seconds under heavy writes.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::rpc::{Address, Rpc, RpcChannel, RpcError};
use crate::membership::{Event, Membership};
use metadata::condition::{Condition, Policy};
use types::NodeId;
use wire::ApiVersionsRequest;

/// The timeout of a liveness probe.
const PROBE_TIMEOUT_MS: u64 = 800;
/// How often a probe is repeated because this node itself was paused.
const PROBE_RETRIES_MAX: u8 = 3;

impl Membership {
    pub(crate) fn heartbeats_lost(&mut self, context: &mut Context, broker: NodeId, epoch: i64) {
        if let Some(active) = self.controller_host.as_mut().and_then(|host| host.active.as_mut()) {
            active.lost.insert(broker);
        }
        self.suspect(context, broker, epoch);
    }

    pub(crate) fn link_closed(&mut self, context: &mut Context, to: &Address) {
        if self.controller_address().as_ref() == Some(to) {
            self.suspect_controller(context, 0);
        }
    }

    /// Starts a pre-vote, which succeeds only if most voters suspect the leader. For a controller that delays replication and takes
    /// no reports: if only some of its shards are stuck, it may still answer the quorum's fetches. A fetch timeout that the operator has
    /// chosen still applies to `silent_ms`.
    pub(crate) fn suspect_quorum_leader(&mut self, context: &mut Context, silent_ms: u64) {
        const TIMEOUT: &str = "controller.quorum.fetch.timeout.ms";
        let is_overdue =
            !context.settings.has(setting!(TIMEOUT)) || silent_ms >= context.settings.unsigned(setting!(TIMEOUT));
        if is_overdue && let Some((node, quorum)) = self.controller().zip(self.quorum()) {
            types::mark!("controller-takes-no-reports");
            quorum.handle(context.now, quorum::Input::LinkClosed { node });
            self.drive_quorum(context);
        }
    }

    /// With ZooKeeper, a killed or hung controller stays elected until its session expires, so a node that cannot reach it
    /// forces an election. A false positive costs only that election. `silent_ms` is how long replication has waited for it.
    pub(crate) fn suspect_controller(&mut self, context: &mut Context, silent_ms: u64) {
        let Some((holder, to)) = self.controller().zip(self.controller_address()) else { return };
        // The connection of the request closes, too.
        if self.zookeeper_log().is_none() || std::mem::replace(&mut self.is_probing_controller, true) {
            return;
        }
        self.probe(context, to, PROBE_RETRIES_MAX, move |membership, context, result| match result {
            Err(RpcError::Closed(error)) => membership.depose(context, holder, Some(&error)),
            Err(RpcError::TimedOut) => membership.confirm_silence(context, holder, silent_ms + PROBE_TIMEOUT_MS),
            Ok(()) | Err(RpcError::Malformed(_) | RpcError::Unsupported(_)) => membership.depose(context, holder, None),
        });
    }

    /// Perhaps this node is cut off, and the others are not. So it deposes a silent controller only if another broker responds.
    fn confirm_silence(&mut self, context: &mut Context, holder: NodeId, silent_ms: u64) {
        let (image, settings, me) = (&context.image, &context.settings.values, context.node.id);
        types::mark!("heartbeats-show-longer-silence", self.staleness.unanswered_ms(context.now.at) > silent_ms);
        let (policy, silent_ms) = (Policy::of(settings), silent_ms.max(self.staleness.unanswered_ms(context.now.at)));
        // A controller that reaches only ZooKeeper must go well before it fences all others, also without demotions
        // and whatever `zookeeper.session.timeout.ms` is: its session stays alive.
        let latest_ms = context.settings.unsigned(setting!("broker.session.timeout.ms")) / 3;
        let tolerated_ms = if policy.is_enabled { policy.timeout_ms.min(latest_ms) } else { latest_ms };
        let is_overdue = image.is_native() && silent_ms >= tolerated_ms;
        let may_depose = is_overdue && !image.lags(me) && self.image_known;
        types::mark!("controller-deposed-by-session-timeout", may_depose && tolerated_ms == latest_ms);
        let others = image.brokers().filter(|broker| ![me, holder].contains(&broker.id));
        let witness = others.min_by_key(|broker| image.condition(broker.id) != Condition::Sound);
        let Some(to) = witness.filter(|_| may_depose).and_then(|broker| context.broker_address(broker.id)) else {
            return self.depose(context, holder, None);
        };
        self.probe(context, to, PROBE_RETRIES_MAX, move |membership, context, result| {
            // If the controller has fenced this node first, a successor would fence the controller too.
            let is_due = result.is_ok() && context.image.broker(me).is_some_and(metadata::Broker::is_alive);
            types::mark!("fenced-broker-spares-controller", result.is_ok() && !is_due);
            membership.depose(context, holder, is_due.then_some("it does not respond, unlike another broker"));
        });
    }

    /// Ends the probes of the controller, and forces an election if they found a reason.
    fn depose(&mut self, context: &mut Context, holder: NodeId, reason: Option<&str>) {
        self.is_probing_controller = false;
        if let Some(reason) = reason
            && self.zookeeper_log().is_some_and(|zookeeper_log| zookeeper_log.depose(holder))
        {
            let text = format!("the active controller, node {holder}, is unreachable; forcing an election: {reason}");
            context.log_broker(holder, Level::Warn, text);
            self.drive_quorum(context);
        }
    }

    /// Checks that a node responds, on a connection of its own.
    fn probe(
        &mut self,
        context: &mut Context,
        to: Address,
        retries: u8,
        then: impl FnOnce(&mut Membership, &mut Context, Result<(), RpcError>) + Send + 'static,
    ) {
        context.watch_for_pause(context.now.at.plus_ms(PROBE_TIMEOUT_MS));
        let (at, request) = (to.clone(), ApiVersionsRequest::default());
        let rpc =
            Rpc { to: &at, channel: RpcChannel::Probe, version: 0, request: &request, timeout_ms: PROBE_TIMEOUT_MS };
        self.send_rpc(context, &rpc, move |membership, context, result| {
            if result.is_ok() {
                membership.events.push_back(Event::Probed);
            } else if context.has_just_resumed() && retries > 0 {
                return membership.probe(context, to, retries - 1, then);
            }
            then(membership, context, result.map(drop));
        });
    }

    pub(super) fn zookeeper_log(&mut self) -> Option<&mut zookeeper_log::ZooKeeperLog> {
        self.controller_host.as_mut().filter(|host| host.store.is_zookeeper())?.store.zookeeper_log()
    }

    /// Probes all unfenced brokers: a new controller has received no heartbeats yet.
    pub(crate) fn suspect_all(&mut self, context: &mut Context) {
        let Some(controller_host) = &self.controller_host else {
            return;
        };
        let others = controller_host.image().brokers().filter(|broker| !broker.fenced && broker.id != context.node.id);
        let others: Vec<(NodeId, i64)> = others.map(|broker| (broker.id, broker.epoch)).collect();
        for (broker, epoch) in others {
            self.suspect(context, broker, epoch);
        }
    }

    /// Probes a broker, and fences it if the probe fails and no heartbeat has arrived since.
    pub(crate) fn suspect(&mut self, context: &mut Context, broker: NodeId, epoch: i64) {
        let since = context.now.at;
        let Some(controller_host) = &self.controller_host else {
            return;
        };
        let registered = controller_host
            .image()
            .broker(broker)
            .filter(|registered| registered.epoch == epoch && !registered.fenced && registered.is_vltava());
        let Some(to) = registered.and_then(|registered| context.node.address_of(registered)) else {
            return;
        };
        self.probe(context, to, PROBE_RETRIES_MAX, move |membership, context, result| {
            let Err(error) = result else { return };
            let last_heartbeat = membership.active().and_then(|active| active.last_heartbeat.get(&broker).copied());
            if last_heartbeat.is_none_or(|last_heartbeat| last_heartbeat <= since) {
                let text = format!("fencing broker {broker}, which is unreachable: {error}");
                context.log_broker(broker, Level::Warn, text);
                membership.fence(context, broker, epoch);
            }
        });
    }
}
