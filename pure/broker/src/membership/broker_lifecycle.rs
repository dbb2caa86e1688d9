//! This broker's registration, heartbeats and controlled shutdown, on shard 0.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::clock::ClusterTime;
use crate::interface::operation::{ControllerOp, Outcome};
use crate::log_dir::{Directory, METADATA_DIR};
use crate::membership::{Event, Membership};
use metadata::Broker;
use metadata::controller::{Command, Heartbeat, HeartbeatReply, LastStop, Registration, Reply};
use std::sync::Arc;
use types::{ErrorCode, Instant, Offset, ShardId, Uuid};

/// The backoff after a failed request to the controller.
const RETRY_MS: u64 = 50;
const REJECTION_LOG_INTERVAL_MS: u64 = 10_000;
/// The heartbeat interval while a state change is pending, as during startup and controlled shutdown.
const FAST_HEARTBEAT_MS: u64 = 20;
/// How long a controlled shutdown waits for leaderships to move.
const CONTROLLED_SHUTDOWN_MAX_MS: u64 = 6_000;

/// The previous broker epoch after an unclean shutdown: a kill loses no writes, a power loss may lose the last ones.
/// Kafka sends -1 for both.
pub(crate) const AFTER_KILL: i64 = -2;
pub(crate) const AFTER_POWER_LOSS: i64 = -1;
/// The broker runs on an older copy of its directories. Kafka and earlier releases take it for a power loss.
pub(crate) const FROM_OLDER_COPY: i64 = -3;

pub(crate) struct Lifecycle {
    /// The registration to send. Its epoch is not known yet.
    pub broker: Broker,
    pub last_stop: LastStop,
    /// It runs on an older copy of its directories, and no registration has reported that yet.
    is_older_copy: bool,
    directories: Arc<Vec<Directory>>,
    /// The epoch of the latest registration, if it is known.
    last_epoch: Option<i64>,
    /// When a failed registration is logged again.
    quiet_until: Option<Instant>,
    /// The broker epoch, once registered.
    pub epoch: Option<i64>,
    pub fenced: bool,
    /// It has been unfenced since it started.
    pub was_unfenced: bool,
    pub in_flight: bool,
    /// A heartbeat became due while one was in flight. That one may have gone through a former controller, and only a
    /// direct connection lets the active controller detect a crash at once.
    pub again: bool,
    pub leaving_until: Option<Instant>,
    pub tick_at: Option<Instant>,
    /// The offline log directories.
    pub failures: Vec<Uuid>,
    /// How many of them the last request reported.
    pub failures_reported: usize,
}

impl Lifecycle {
    pub fn new(broker: Broker, last_stop: LastStop, directories: Arc<Vec<Directory>>) -> Lifecycle {
        Lifecycle {
            broker,
            last_stop,
            last_epoch: directories[METADATA_DIR].last_run.broker_epoch,
            directories,
            is_older_copy: false,
            quiet_until: None,
            epoch: None,
            fenced: true,
            was_unfenced: false,
            in_flight: false,
            again: false,
            leaving_until: None,
            tick_at: None,
            failures: Vec::new(),
            failures_reported: 0,
        }
    }

    /// A single node needs no heartbeat to be unfenced, so it registers that way.
    pub fn registration_alone(&self) -> Registration {
        let broker = Broker { fenced: false, ..self.broker.clone() };
        Registration { broker, last_stop: self.last_stop, replaces_living: false }
    }

    pub fn registered_alone(&mut self, epoch: i64) {
        (self.epoch, self.last_epoch) = (Some(epoch), Some(epoch));
        self.fenced = false;
        self.was_unfenced = true;
    }
}

/// The value of `previous_broker_epoch`. Kafka takes anything but the registered epoch for an unclean shutdown; Vltava also
/// accepts 0.
pub(crate) fn previous_epoch(last_stop: LastStop, last_epoch: i64) -> i64 {
    match last_stop {
        LastStop::Clean => last_epoch.max(0),
        LastStop::Killed => AFTER_KILL,
        LastStop::PowerLost if last_epoch == FROM_OLDER_COPY => FROM_OLDER_COPY,
        LastStop::PowerLost => AFTER_POWER_LOSS,
    }
}

impl Membership {
    /// The epoch of this broker's latest registration, which may be that of the previous run.
    pub(crate) fn last_broker_epoch(&self) -> Option<i64> {
        self.lifecycle.as_ref()?.last_epoch
    }

    /// Sends the next registration or heartbeat, unless one is in flight.
    pub(crate) fn tick_lifecycle(&mut self, context: &mut Context) {
        let Some(lifecycle) = &mut self.lifecycle else {
            return;
        };
        if lifecycle.in_flight || context.stopping {
            lifecycle.again = true;
            return;
        }
        if lifecycle.leaving_until.is_some_and(|until| until <= context.now.at) {
            return self.events.push_back(Event::Leave);
        }
        self.staleness.note_heartbeat_due(context.now.at);
        if self.active_controller.is_none() {
            return self.tick_lifecycle_in(context, RETRY_MS);
        }
        (lifecycle.in_flight, lifecycle.again) = (true, false);
        lifecycle.failures_reported = lifecycle.failures.len();
        // The quorum finds it out before the metadata has caught up, and so before a heartbeat can unfence this broker.
        let quorum = self.controller_host.as_mut().and_then(|host| host.store.quorum());
        lifecycle.is_older_copy |= quorum.is_some_and(|quorum| quorum.take_older_copy());
        let shard_op = match lifecycle.epoch.filter(|_| !lifecycle.is_older_copy) {
            None => {
                let features = context.node.features(&context.given);
                let (epoch, last_stop) = match lifecycle.is_older_copy {
                    true => (FROM_OLDER_COPY, LastStop::PowerLost),
                    false => (lifecycle.last_epoch.unwrap_or(-1), lifecycle.last_stop),
                };
                ControllerOp::Register { broker: Broker { epoch, features, ..lifecycle.broker.clone() }, last_stop }
            }
            Some(epoch) => ControllerOp::Decide(Command::Heartbeat(self.heartbeat(context, epoch))),
        };
        self.events.push_back(Event::Decide(shard_op));
    }

    fn heartbeat(&self, context: &Context, epoch: i64) -> Heartbeat {
        let applied =
            self.controller_host.as_ref().map_or(Offset::NONE, |controller_host| controller_host.applied_offset());
        // What it wrote with a clock that is far behind would expire at once.
        let awaits_time = context.time == ClusterTime::Starting && !self.is_serving();
        Heartbeat {
            broker: context.node.id,
            epoch,
            metadata_offset: applied,
            // It cannot serve before it has the cluster's metadata.
            want_fence: !self.image_known || awaits_time || self.shard_watchdog.wants_fence(),
            want_shutdown: self.lifecycle.as_ref().is_some_and(|lifecycle| lifecycle.leaving_until.is_some()),
            offline_directories: self.lifecycle.as_ref().map_or_else(Vec::new, |lifecycle| lifecycle.failures.clone()),
            cordoned_directories: self.changed_cordons(context),
            others_know: false,
        }
    }

    /// The cordoned log directories, if the registration lists others.
    fn changed_cordons(&self, context: &Context) -> Option<Vec<Uuid>> {
        let lifecycle = self.lifecycle.as_ref().filter(|_| self.image_known)?;
        let cordoned = lifecycle.directories.iter().filter(|directory| {
            lifecycle.broker.directories.contains(&directory.id) && directory.is_cordoned(&context.settings.values)
        });
        let cordoned: Vec<Uuid> = cordoned.map(|directory| directory.id).collect();
        let registered = context.image.broker(context.node.id).filter(|it| Some(it.epoch) == lifecycle.epoch);
        let is_supported = context.image.metadata_version() >= metadata::MetadataVersion::CORDONED_DIRECTORIES;
        (is_supported && cordoned != registered.map_or(&[][..], |it| &it.cordoned_directories)).then_some(cordoned)
    }

    /// Sends a heartbeat at once if the cordons have changed. Until the controller knows that one has ended, it would not heal this broker.
    pub(crate) fn report_cordons(&mut self, context: &mut Context) {
        if self.lifecycle.as_ref().is_some_and(|it| it.epoch.is_some()) && self.changed_cordons(context).is_some() {
            self.tick_lifecycle_in(context, 0);
        }
    }

    /// Handles the controller's response to a registration or heartbeat.
    pub fn on_lifecycle_response(&mut self, context: &mut Context, outcome: Outcome) {
        let Some(lifecycle) = &mut self.lifecycle else {
            return;
        };
        lifecycle.in_flight = false;
        match outcome {
            Outcome::Controller(Reply::RegisterBroker(Ok(epoch))) => {
                (lifecycle.epoch, lifecycle.last_epoch) = (Some(epoch), Some(epoch));
                (lifecycle.fenced, lifecycle.is_older_copy) = (true, false);
                context.log(Level::Info, format!("registered with the controller, broker epoch {epoch}"));
                self.tick_lifecycle_in(context, 0);
            }
            Outcome::Controller(Reply::RegisterBroker(Err(refused))) => {
                if lifecycle.quiet_until.is_none_or(|until| until <= context.now.at) {
                    lifecycle.quiet_until = Some(context.now.at.plus_ms(REJECTION_LOG_INTERVAL_MS));
                    self.report_rejection(context, &refused);
                }
                if refused.code == ErrorCode::DUPLICATE_BROKER_REGISTRATION {
                    self.stop_if_copy(context);
                }
                self.tick_lifecycle_in(context, RETRY_MS * 10);
            }
            Outcome::Controller(Reply::Heartbeat(Ok(reply))) => self.on_heartbeat_response(context, reply),
            other => {
                let code = other.into_failure().0;
                if matches!(code, ErrorCode::STALE_BROKER_EPOCH | ErrorCode::BROKER_ID_NOT_REGISTERED) {
                    lifecycle.epoch = None;
                    context.log(
                        Level::Warn,
                        format!("this broker's registration is no longer valid ({code}); registering again"),
                    );
                }
                self.suspect_controller(context, 0);
                self.tick_lifecycle_in(context, RETRY_MS);
            }
        }
    }

    fn on_heartbeat_response(&mut self, context: &mut Context, reply: HeartbeatReply) {
        self.staleness.note_controller_response();
        let interval_ms = context.settings.unsigned(setting!("broker.heartbeat.interval.ms")).max(1);
        let Some(lifecycle) = &mut self.lifecycle else {
            return;
        };
        // `health` logs later changes.
        if lifecycle.fenced && !reply.is_fenced && !std::mem::replace(&mut lifecycle.was_unfenced, true) {
            context.out.log(Level::Info, "this broker is unfenced".to_owned());
        }
        lifecycle.fenced = reply.is_fenced;
        let leaving = lifecycle.leaving_until.is_some();
        if leaving && reply.should_shut_down {
            return self.events.push_back(Event::Leave);
        }
        types::mark!("heartbeat-repeated-after-change", lifecycle.again && !leaving && !reply.is_fenced);
        let is_urgent =
            leaving || reply.is_fenced || lifecycle.again || lifecycle.failures_reported < lifecycle.failures.len();
        let is_urgent = is_urgent || self.is_waited_for(context);
        self.tick_lifecycle_in(context, if is_urgent { FAST_HEARTBEAT_MS } else { interval_ms });
    }

    /// Whether another broker is in controlled shutdown, which completes once heartbeats show that all brokers know the
    /// new leaders.
    pub(crate) fn is_waited_for(&self, context: &Context) -> bool {
        context
            .image
            .brokers()
            .any(|broker| broker.in_controlled_shutdown && !broker.fenced && broker.id != context.node.id)
    }

    /// Sets the offline log directories.
    pub fn note_failures(&mut self, failures: Vec<Uuid>) {
        if let Some(lifecycle) = &mut self.lifecycle {
            lifecycle.failures = failures;
        }
    }

    pub(crate) fn tick_lifecycle_in(&mut self, context: &mut Context, ms: u64) {
        let at = context.now.at.plus_ms(ms).max(Instant(context.now.at.0 + 1));
        let Some(lifecycle) = &mut self.lifecycle else {
            return;
        };
        context.reset_timer(&mut lifecycle.tick_at, at, Deadline::Lifecycle);
    }

    /// Begins a shutdown. Leaderships first move to other brokers, if there are any.
    pub(crate) fn begin_shutdown(&mut self, context: &mut Context) {
        if context.me != ShardId(0) {
            // Shard 0 stops the others.
            return;
        }
        let others = context.is_another_broker_alive() && context.settings.get(setting!("controlled.shutdown.enable"));
        let now = context.now.at;
        match &mut self.lifecycle {
            Some(lifecycle) if others && lifecycle.epoch.is_some() && !lifecycle.fenced => {
                lifecycle.leaving_until.get_or_insert(now.plus_ms(CONTROLLED_SHUTDOWN_MAX_MS));
                self.tick_lifecycle(context);
            }
            lifecycle => {
                if let (Some(epoch), Some(controller_host)) =
                    (lifecycle.as_ref().and_then(|lifecycle| lifecycle.epoch), &mut self.controller_host)
                {
                    controller_host.stop_single_voter(context.now, epoch, &mut context.rng);
                }
                self.events.push_back(Event::Leave);
            }
        }
    }
}
