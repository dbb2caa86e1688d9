//! Shard 0's part in backups: it reports this broker's uploads to the controller.

use crate::interface::backup::UploadReport;
use crate::interface::operation::{ControllerOp, Outcome, ShardOp};
use crate::shard::Shard;

impl Shard {
    pub(super) fn drive_backups(&mut self) {
        if self.membership.knows_image() {
            let epoch = self.membership.active_epoch().filter(|_| self.membership.is_active_controller(&self.context));
            self.backups.tick(&mut self.context, self.membership.controller(), epoch);
        }
        if !self.shutdown.is_past_reserving() && self.backups.is_report_due(self.context.now.at) {
            self.report_uploads();
        }
    }

    pub(super) fn report_uploads(&mut self) {
        if !self.backups.begin_report(&self.context) {
            return;
        }
        let (began, flushes) = (self.context.now, self.shutdown.is_past_reserving());
        let ops = self.context.node.data_shards().map(|shard| ShardOp::Uploads { shard, flushes });
        self.run_all_internal(ops.collect(), move |shard, outcomes| {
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
            if is_flushed { shard.send_report(report, flushes) } else { shard.backups.end_report() }
        });
    }

    fn send_report(&mut self, report: UploadReport, is_final: bool) {
        let sent = move |shard: &mut Shard| {
            shard.backups.end_report();
            if is_final {
                shard.final_uploads_reported();
            }
        };
        if report.partitions.is_empty() || !self.context.image.is_native() {
            return sent(self);
        }
        let op = ShardOp::Controller(Box::new(ControllerOp::ReportUploads(report)));
        self.run_internal(op, move |shard, _| sent(shard));
    }
}
