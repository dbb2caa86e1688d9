//! Begins and ends maintenance on the active controller, and lets a node reserve its own stop before it shuts down.

use crate::context::Deadline;
use crate::interface::Level;
use crate::interface::condition::MaintenanceRequest;
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::shard::Shard;
use crate::shard::internal_requests::INTERNAL;
use crate::shard::requests::Step;
use metadata::condition::MAINTENANCE_WAIT;
use metadata::controller::{Command, Reply, Reservation};
use metadata::upgrade;
use types::{ErrorCode, Instant, ShardId, Timestamp};

const RETRY_MS: u64 = 500;
/// How long a node's own reservation lasts if it does not return: the default `vltava.healing.delay.ms`.
const OWN_DURATION_MS: u64 = 900_000;

/// The progress of this node's reservation of its own stop.
#[derive(Default)]
pub(super) enum OwnStop {
    #[default]
    NotRequested,
    Reserving {
        until: Instant,
        /// The last reason for waiting that was logged.
        logged: String,
    },
    Over,
}

impl Shard {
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

    pub(super) fn on_stop_signal(&mut self) {
        let (context, wait_ms) = (&self.context, self.context.settings.unsigned(setting!(MAINTENANCE_WAIT)));
        let reserves = context.me == ShardId(0)
            && wait_ms > 0
            && self.membership.is_serving()
            && context.image.require(upgrade::CONDITIONS).is_ok()
            && context.image.maintenance(context.node.id).is_none()
            && context.image.brokers().any(|broker| broker.id != context.node.id);
        if !reserves || !matches!(self.own_stop, OwnStop::NotRequested) {
            return self.stop_now();
        }
        let until = context.now.at.plus_ms(wait_ms);
        self.own_stop = OwnStop::Reserving { until, logged: String::new() };
        self.context.set_timer(until, Deadline::ReserveStop);
        self.reserve_own_stop();
    }

    pub(super) fn reserve_own_stop(&mut self) {
        let OwnStop::Reserving { until, .. } = self.own_stop else { return };
        if self.context.now.at >= until {
            self.context
                .log(Level::Warn, format!("stopping without a reservation, because {MAINTENANCE_WAIT} has passed"));
            return self.stop_now();
        }
        let (node, duration_ms) = (self.context.node.id, OWN_DURATION_MS);
        let request = MaintenanceRequest { node, holder: 0, duration_ms, takes_over: true, allows_downtime: true };
        let shard_op = ShardOp::Controller(Box::new(ControllerOp::AlterMaintenance(request)));
        let step = Step::one(shard_op, |shard: &mut Shard, outcome| {
            shard.on_own_reservation(outcome);
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    fn on_own_reservation(&mut self, outcome: Outcome) {
        let OwnStop::Reserving { logged, .. } = &mut self.own_stop else { return };
        let reason = match outcome {
            Outcome::Controller(Reply::Maintenance(Ok(reserved))) => {
                reserved.objections.into_iter().next().map(|it| it.text)
            }
            other => match other.into_failure() {
                (ErrorCode::UNSUPPORTED_VERSION, _) => None,
                (code, message) => Some(format!("{code} {message}")),
            },
        };
        let Some(reason) = reason else { return self.stop_now() };
        if *logged != reason {
            self.context.log(Level::Info, format!("waiting to reserve this node's stop: {reason}"));
            *logged = reason;
        }
        self.context.set_timer(self.context.now.at.plus_ms(RETRY_MS), Deadline::ReserveStop);
    }

    fn stop_now(&mut self) {
        self.own_stop = OwnStop::Over;
        self.request_stop();
    }
}
