//! Gives the controller role to another node, when this one is degraded or in maintenance.

use crate::context::Context;
use crate::interface::Level;
use crate::membership::Membership;
use log::Disk;
use metadata::condition::Condition;
use metadata::{Broker, Image};
use types::NodeId;

/// The time between two handovers of one node. It may be elected again, and must not keep the cluster without a controller.
const INTERVAL_MS: u64 = 5_000;
/// With the default interval, this passes before the brokers' heartbeats time out and their connections close.
const HEARTBEAT_DELAY_MS_MAX: u64 = 700;
/// Below this, a failed append means a full disk.
const FREE_BYTES_MIN: u64 = 1 << 20;

impl Membership {
    /// The active controller's image, which includes its uncommitted decisions.
    pub(crate) fn controller_image(&self) -> Option<&Image> {
        Some(self.active()?.machine.image())
    }

    /// See [`metadata::controller::Controller::set_waiting_followers`].
    pub(crate) fn set_waiting_followers(&mut self, waiting: Vec<(NodeId, NodeId)>) {
        if let Some(active) = self.controller_host.as_mut().and_then(|host| host.active.as_mut()) {
            active.machine.set_waiting_followers(waiting);
        }
    }

    /// Resigns if a sound node can take over, and returns whether it did. Call `drive_quorum` afterwards.
    pub(crate) fn hand_over_controller(&mut self, context: &mut Context, reason: &str) -> bool {
        let (now, me) = (context.now, context.node.id);
        let blocked_ms = self.shard_watchdog.blocked_ms_max(context);
        let Some(host) = self.active_host() else { return false };
        if host.handed_over_at.is_some_and(|at| now.at.ms_since(at) < INTERVAL_MS) {
            return false;
        }
        let is_sound = |node| node != me && context.image.condition(node) == Condition::Sound;
        let has_resigned = match host.store.is_zookeeper() {
            true if !context.image.brokers().any(|broker| is_sound(broker.id)) => false,
            true => host.store.zookeeper_log().is_some_and(zookeeper_log::ZooKeeperLog::hand_over),
            false => host.store.quorum().is_some_and(|quorum| quorum.hand_over(now, blocked_ms, &is_sound)),
        };
        if has_resigned {
            host.handed_over_at = Some(now.at);
            context.log(Level::Info, format!("handing over the controller role, because {reason}"));
        }
        has_resigned
    }

    /// With ZooKeeper, the fastest candidate wins. Two nodes that are degraded or in maintenance would pass the role back and forth,
    /// and no demotion would end, because each new controller starts the quiet periods again. So they let a sound node go first,
    /// unless the only one is the controller that is replaced.
    pub(crate) fn review_candidacy(&mut self, context: &Context) {
        let (image, controller) = (&context.image, self.controller());
        let Some(zookeeper_log) = self.zookeeper_log() else { return };
        let is_successor = |it: &Broker| Some(it.id) != controller && image.condition(it.id) == Condition::Sound;
        let is_unfit = matches!(image.condition(context.node.id), Condition::Degraded(_) | Condition::Maintenance(_));
        zookeeper_log.set_unfit(is_unfit && image.brokers().any(is_successor));
    }

    /// Whether this controller reaches ZooKeeper, but has missed the heartbeats of all other brokers, and of several. More likely
    /// it is cut off than they all are, and it would make itself the only in-sync replica everywhere. If they are dead, it is
    /// elected again and fences them.
    pub(crate) fn may_be_cut_off(&self, context: &Context) -> bool {
        let host = self.controller_host.as_ref().filter(|host| host.store.is_zookeeper());
        let Some(active) = host.and_then(|host| host.active.as_ref()) else { return false };
        let silence_ms_max =
            context.settings.unsigned(setting!("broker.heartbeat.interval.ms")) + HEARTBEAT_DELAY_MS_MAX;
        let is_silent = |broker: &Broker| {
            let heard_at = active.last_heartbeat.get(&broker.id).unwrap_or(&active.activated_at);
            broker.is_vltava() && context.now.at.ms_since(*heard_at) > silence_ms_max
        };
        let others = || context.image.alive_brokers().filter(|broker| broker.id != context.node.id);
        others().nth(1).is_some() && others().all(is_silent) && context.image.is_native()
    }

    /// A controller that cannot append can decide nothing, not even its own demotion.
    pub(super) fn hand_over_if_full(&mut self, context: &mut Context) {
        let store = self.store().filter(|store| !store.is_zookeeper());
        if store.and_then(|store| store.disk().space().ok()).is_some_and(|space| space.usable_bytes < FREE_BYTES_MIN) {
            self.hand_over_controller(context, "the disk of the metadata log is full");
        }
    }
}
