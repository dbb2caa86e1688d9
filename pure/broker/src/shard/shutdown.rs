//! The phases of a clean shutdown.
//!
//! Shard 0 goes through the phases of `Shutdown` while the broker still serves. Each is skipped if it does not apply, ends at
//! its deadline, and is cut short by another signal. Membership then hands over the leaderships, and calls for `leave`, which
//! stops all shards.

use crate::context::Deadline;
use crate::interface::condition::MaintenanceRequest;
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::interface::{Level, Message, Output};
use crate::shard::Shard;
use metadata::condition::MAINTENANCE_WAIT;
use metadata::controller::Reply;
use types::{ErrorCode, Instant, ShardId};

const RETRY_MS: u64 = 500;
/// How long a node's own reservation lasts if it does not return: the default `vltava.healing.delay.ms`.
const OWN_DURATION_MS: u64 = 900_000;
/// The longest that a shutdown waits for the bucket. Container runtimes kill a process after 10 s.
const FLUSH_MAX_MS: u64 = 4000;
const FLUSH_POLL_MS: u64 = 20;

#[derive(Default)]
pub(super) enum Shutdown {
    #[default]
    NotRequested,
    /// The controller is yet to agree that this node may stop. `logged` is the last reason for waiting.
    Reserving {
        until: Instant,
        logged: String,
    },
    /// The leaders upload their newest records, and the controller is told.
    UploadingRecords {
        until: Instant,
    },
    /// The active controller writes a backup that covers those uploads.
    BackingUp {
        until: Instant,
    },
    Leaving,
}

impl Shutdown {
    pub fn is_past_reserving(&self) -> bool {
        !matches!(self, Shutdown::NotRequested | Shutdown::Reserving { .. })
    }
}

impl Shard {
    pub(super) fn on_stop_signal(&mut self) {
        let (context, wait_ms) = (&self.context, self.context.settings.unsigned(setting!(MAINTENANCE_WAIT)));
        let reserves = context.me == ShardId(0)
            && wait_ms > 0
            && self.membership.is_serving()
            && context.image.is_native()
            && context.image.maintenance(context.node.id).is_none()
            && !context.is_only_broker();
        if !reserves || !matches!(self.shutdown, Shutdown::NotRequested) {
            return self.end_phase();
        }
        let until = context.now.at.plus_ms(wait_ms);
        self.shutdown = Shutdown::Reserving { until, logged: String::new() };
        self.context.set_timer(until, Deadline::ReserveStop);
        self.reserve_own_stop();
    }

    pub(super) fn reserve_own_stop(&mut self) {
        let Shutdown::Reserving { until, .. } = self.shutdown else { return };
        if self.context.now.at >= until {
            self.context
                .log(Level::Warn, format!("stopping without a reservation, because {MAINTENANCE_WAIT} has passed"));
            return self.end_phase();
        }
        let (node, duration_ms) = (self.context.node.id, OWN_DURATION_MS);
        let request = MaintenanceRequest { node, holder: 0, duration_ms, takes_over: true, allows_downtime: true };
        let shard_op = ShardOp::Controller(Box::new(ControllerOp::AlterMaintenance(request)));
        self.run_internal(shard_op, Shard::on_own_reservation);
    }

    fn on_own_reservation(&mut self, outcome: Outcome) {
        let Shutdown::Reserving { logged, .. } = &mut self.shutdown else { return };
        let reason = match outcome {
            Outcome::Controller(Reply::Maintenance(Ok(reserved))) => {
                reserved.objections.into_iter().next().map(|it| it.text)
            }
            other => match other.into_failure() {
                (ErrorCode::UNSUPPORTED_VERSION, _) => None,
                (code, message) => Some(format!("{code} {message}")),
            },
        };
        let Some(reason) = reason else { return self.end_phase() };
        if *logged != reason {
            self.context.log(Level::Info, format!("waiting to reserve this node's stop: {reason}"));
            *logged = reason;
        }
        self.context.set_timer_in(RETRY_MS, Deadline::ReserveStop);
    }

    fn end_phase(&mut self) {
        if self.context.me != ShardId(0) || self.shutdown.is_past_reserving() || !self.backups.may_write(&self.context)
        {
            self.shutdown = Shutdown::Leaving;
            return self.membership.begin_shutdown(&mut self.context);
        }
        self.shutdown = Shutdown::UploadingRecords { until: self.context.now.at.plus_ms(FLUSH_MAX_MS) };
        self.flush_uploads();
    }

    pub(super) fn flush_uploads(&mut self) {
        let now = self.context.now.at;
        match self.shutdown {
            Shutdown::NotRequested | Shutdown::Reserving { .. } | Shutdown::Leaving => return,
            Shutdown::UploadingRecords { until } if now >= until => {
                self.context.log(Level::Warn, "stopping before all records are uploaded to the bucket".to_owned());
                return self.end_phase();
            }
            Shutdown::UploadingRecords { .. } => self.report_uploads(),
            Shutdown::BackingUp { until } => {
                self.drive_backups();
                if now >= until || !self.backups.is_running() {
                    return self.end_phase();
                }
            }
        }
        self.context.set_timer(now.plus_ms(FLUSH_POLL_MS), Deadline::FlushUploads);
    }

    pub(super) fn final_uploads_reported(&mut self) {
        if let Shutdown::UploadingRecords { until } = self.shutdown {
            self.shutdown = Shutdown::BackingUp { until };
            self.backups.hurry();
        }
    }

    /// Stops all shards, once membership allows it.
    pub(crate) fn leave(&mut self) {
        if !self.context.stopping && self.membership.may_leave(&mut self.context) {
            self.context.broadcast(|| Message::Stop);
            self.stop();
        }
    }

    /// Persists the state that lets the next start skip recovery, then reports that this shard has stopped.
    pub(crate) fn stop(&mut self) {
        if std::mem::replace(&mut self.context.stopping, true) {
            return;
        }
        self.replicas.expire_validations(&mut self.context);
        self.replicas.release_all_for_epochs(&mut self.context);
        self.replicas.release_delayed(&mut self.context);
        self.membership.close(&mut self.context);
        self.route_membership_events();
        self.replicas.close(&mut self.context);
    }

    /// Shard 0 closes its logs last, and then stores the rows of all shards.
    pub(crate) fn finish_stopping(&mut self) {
        let is_first = self.context.me == ShardId(0);
        if is_first && !self.checkpoints.may_finish(&self.context) {
            return;
        }
        let Some((rows, recovered)) = self.replicas.finish_closing(&mut self.context) else { return };
        if is_first {
            self.checkpoints.shard_closed(rows, recovered);
            self.checkpoints.finish(&mut self.context, self.membership.last_broker_epoch());
        } else {
            self.context.send_to_shard(ShardId(0), Message::Closed { rows, recovered });
        }
        self.context.out.push(Output::Stopped);
    }
}
