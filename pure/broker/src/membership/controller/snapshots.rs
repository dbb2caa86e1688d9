//! Takes a snapshot of the metadata image once the log behind it has grown long.
//!
//! A job encodes and writes the quorum's snapshots, which takes seconds in a large cluster.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::membership::Membership;
use crate::membership::controller::ControllerHost;
use quorum::{SnapshotId, WrittenSnapshot};

impl ControllerHost {
    pub(super) fn snapshot_if_due(&mut self, context: &mut Context) {
        let bytes_max = context.settings.unsigned(setting!("metadata.log.max.record.bytes.between.snapshots"));
        let is_due = self.unsnapshotted_bytes >= bytes_max || self.store.wants_snapshot();
        if self.ended.is_some() {
            // A start must replay the record that ends the quorum's log. From a snapshot, it would continue that quorum.
            self.unsnapshotted_bytes = 0;
            return;
        }
        if !is_due || self.is_snapshotting || self.is_loading() || self.image.has_open_transaction() {
            return;
        }
        self.unsnapshotted_bytes = 0;
        match self.store.quorum().map(|quorum| quorum.start_snapshot(context.now, self.applied)) {
            Some(Ok(writer)) => {
                self.is_snapshotting = true;
                context.start_job(JobFor::MetadataLog, Job::Snapshot(Box::new((writer, self.image.clone()))));
            }
            Some(Err(error)) => log_result(context, Err(error)),
            None => {
                if let Some(id) = self.store.zookeeper_log().and_then(|log| log.snapshot(self.image.encoded_snapshot()))
                {
                    log_result(context, Ok(id));
                }
            }
        }
    }
}

impl Membership {
    pub(crate) fn snapshot_written(&mut self, context: &mut Context, written: WrittenSnapshot) {
        let Some(controller_host) = &mut self.controller_host else { return };
        controller_host.is_snapshotting = false;
        if let Some(quorum) = controller_host.store.quorum() {
            log_result(context, quorum.finish_snapshot(written));
        }
        self.drive_quorum(context);
    }
}

fn log_result(context: &mut Context, result: Result<SnapshotId, String>) {
    match result {
        Ok(id) => context.log(Level::Info, format!("wrote a metadata snapshot at offset {}", id.end_offset)),
        Err(error) => context.log(Level::Warn, format!("failed to write a metadata snapshot: {error}")),
    }
}
