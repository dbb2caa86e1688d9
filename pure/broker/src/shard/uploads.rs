//! Shard 0's part in backups: it reports this broker's uploads to the controller, and completes them before a shutdown.

use crate::context::Deadline;
use crate::interface::Level;
use crate::interface::backup::UploadReport;
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::shard::Shard;
use crate::shard::internal_requests::INTERNAL;
use crate::shard::requests::Step;
use types::{Instant, ShardId};

/// The longest that a shutdown waits for the bucket. Container runtimes kill a process after 10 s.
const FLUSH_MAX_MS: u64 = 4000;
const FLUSH_POLL_MS: u64 = 20;

#[derive(Default)]
pub(super) struct Reporter {
    is_running: bool,
    due: Instant,
    flush: Flush,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Flush {
    #[default]
    NotRequested,
    Records {
        until: Instant,
    },
    Metadata {
        until: Instant,
    },
    Done,
}

impl Shard {
    pub(super) fn drive_backups(&mut self) {
        if self.membership.knows_image() {
            let epoch = self.membership.active_epoch().filter(|_| self.membership.is_active_controller(&self.context));
            self.backups.tick(&mut self.context, self.membership.controller(), epoch);
        }
        if self.reporter.flush == Flush::NotRequested && self.context.now.at >= self.reporter.due {
            self.report_uploads();
        }
    }

    pub(super) fn request_stop(&mut self) {
        if self.context.me != ShardId(0)
            || self.reporter.flush != Flush::NotRequested
            || !self.backups.may_write(&self.context)
        {
            self.reporter.flush = Flush::Done;
            return self.membership.begin_shutdown(&mut self.context);
        }
        self.reporter.flush = Flush::Records { until: self.context.now.at.plus_ms(FLUSH_MAX_MS) };
        self.flush_uploads();
    }

    pub(super) fn flush_uploads(&mut self) {
        let now = self.context.now.at;
        match self.reporter.flush {
            Flush::NotRequested | Flush::Done => return,
            Flush::Records { until } if now >= until => {
                self.context.log(Level::Warn, "stopping before all records are uploaded to the bucket".to_owned());
                return self.request_stop();
            }
            Flush::Records { .. } => self.report_uploads(),
            Flush::Metadata { until } => {
                self.drive_backups();
                if now >= until || !self.backups.is_running() {
                    return self.request_stop();
                }
            }
        }
        self.context.set_timer(now.plus_ms(FLUSH_POLL_MS), Deadline::FlushUploads);
    }

    fn report_uploads(&mut self) {
        if !self.backups.may_write(&self.context) || std::mem::replace(&mut self.reporter.is_running, true) {
            return;
        }
        let (began, flush) = (self.context.now, self.reporter.flush);
        self.reporter.due = began.at.plus_ms(self.context.remote_tuning().backup_interval_ms());
        let ops = self
            .context
            .node
            .data_shards()
            .map(|shard| ShardOp::Uploads { shard, flushes: flush != Flush::NotRequested });
        let step = Step::all(ops.collect(), move |shard: &mut Shard, outcomes| {
            let (mut partitions, mut is_flushed) = (Vec::new(), true);
            for outcome in outcomes {
                if let Outcome::Uploads(own) = outcome {
                    partitions.extend(own.partitions);
                    is_flushed &= !own.is_flushing;
                }
            }
            let now = shard.context.now;
            partitions
                .iter_mut()
                .flat_map(|it| &mut it.progress.age_ms)
                .for_each(|ms| *ms += now.at.ms_since(began.at));
            let report = UploadReport { broker: shard.context.node.id, wall: now.wall, partitions };
            shard.reporter.is_running = is_flushed;
            if is_flushed {
                shard.send_report(report, flush);
            }
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    fn send_report(&mut self, report: UploadReport, flush: Flush) {
        let sent = move |shard: &mut Shard| {
            shard.reporter.is_running = false;
            if let Flush::Records { until } = flush
                && shard.reporter.flush == flush
            {
                shard.reporter.flush = Flush::Metadata { until };
                shard.backups.hurry();
            }
        };
        if report.partitions.is_empty() || self.context.image.require(metadata::upgrade::RESTORE_POINTS).is_err() {
            return sent(self);
        }
        let op = ShardOp::Controller(Box::new(ControllerOp::ReportUploads(report)));
        self.run(
            INTERNAL,
            Step::one(op, move |shard: &mut Shard, _| {
                sent(shard);
                Step::Silent
            }),
        );
    }
}
