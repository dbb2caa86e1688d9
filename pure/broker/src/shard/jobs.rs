//! Routes the result of a finished job to the module that started it.

use crate::interface::backup::BackedUp;
use crate::interface::job::{JobDone, JobFor};
use crate::interface::{Level, Ticket};
use crate::shard::Shard;

impl Shard {
    pub(crate) fn job_done(&mut self, ticket: Ticket, done: JobDone) {
        let Some(target) = self.context.end_job(ticket) else {
            return;
        };
        let partition = target.partition();
        match (target, done) {
            (JobFor::Partition(partition), JobDone::Recovered(opened)) => {
                self.replicas.partition_opened(&mut self.context, partition, opened)
            }
            (JobFor::Partition(partition), JobDone::Log(done)) => {
                self.replicas.partition_job_done(&mut self.context, partition, done)
            }
            (JobFor::Partition(_), JobDone::Compacted((progress, bytes))) => {
                self.replicas.compaction_step_done(&mut self.context, progress, bytes)
            }
            (JobFor::MetadataLog, JobDone::Log(done)) => self.membership.quorum_job_done(&mut self.context, done),
            (JobFor::MetadataLog, JobDone::Snapshot(written)) => {
                self.membership.snapshot_written(&mut self.context, written)
            }
            (JobFor::MetadataLog, JobDone::SnapshotLoaded(loaded)) => {
                self.membership.snapshot_loaded(&mut self.context, loaded)
            }
            (JobFor::Checkpoint { directory }, JobDone::Checkpointed(errors)) => {
                self.checkpoints.job_done(&mut self.context, directory, &errors);
                self.membership.note_stored_joining(self.checkpoints.stored_joining());
                if let Some(error) = errors.iter().find(|error| error.kind == log::ErrorKind::Failed) {
                    self.replicas.disk_failed(&mut self.context, directory, &error.message);
                }
            }
            (JobFor::Journal { directory }, JobDone::Committed(done)) => {
                self.replicas.committed(&mut self.context, directory, done)
            }
            (JobFor::Journal { .. }, JobDone::Retired(Ok(()))) => {}
            (JobFor::Journal { directory }, JobDone::Retired(Err(error))) => {
                self.context.log(Level::Warn, format!("failed to sync the segments in the journal: {error}"));
                if error.kind == log::ErrorKind::Failed {
                    self.replicas.disk_failed(&mut self.context, directory, &error.message);
                }
            }
            (JobFor::Histories { directory }, JobDone::HistoriesSynced(results)) => {
                self.replicas.histories_synced(directory, &results)
            }
            (JobFor::Warm { waiter }, JobDone::Warmed(result)) => {
                self.replicas.warmed(&mut self.context, waiter, result)
            }
            (JobFor::Load { topic, partition }, JobDone::Read(read)) => {
                self.coordinators.was_read(&mut self.context, &mut self.replicas, topic, partition, read)
            }
            (JobFor::Move { partition, id }, JobDone::Read(read)) => {
                self.replicas.move_read(&mut self.context, partition, id, read)
            }
            (JobFor::Move { partition, id }, JobDone::Log(done)) => {
                self.replicas.move_synced(&mut self.context, partition, id, done)
            }
            (JobFor::Move { partition, id }, JobDone::Recovered(opened)) => {
                self.replicas.future_opened(&mut self.context, partition, id, opened.map(|opened| opened.0));
            }
            (JobFor::Swap(swap), JobDone::Swapped(done)) => self.replicas.swapped(&mut self.context, &swap, done),
            (JobFor::Remote { .. }, JobDone::Remote(done)) => self.replicas.remote_job_done(&mut self.context, *done),
            (target, JobDone::Repair(done)) => self.repair_job_done(&target, *done),
            (JobFor::Plan(epoch), JobDone::Planned(plan)) => {
                if let Some(balancer) = self.balancing.balancer.as_mut().filter(|balancer| balancer.epoch == epoch) {
                    balancer.planned(self.context.now.at, *plan);
                }
            }
            (JobFor::Schemas, JobDone::SchemasRefreshed(result)) => {
                self.replicas.schemas_refreshed(&mut self.context, result)
            }
            (JobFor::Backup, JobDone::BackedUp(result)) => {
                if let Ok(BackedUp::Unclaimed { writer, newest }) = result {
                    self.membership.claim_backups(&mut self.context, writer, newest);
                }
                if let Some(status) = self.backups.job_done(&mut self.context, result) {
                    self.membership.report_backups(&mut self.context, status);
                }
            }
            (JobFor::Nobody, JobDone::Removed(Err(error))) => {
                self.context
                    .log(Level::Warn, format!("failed to remove the directory of a deleted partition: {error}"));
            }
            (JobFor::Nobody, JobDone::Removed(Ok(()))) => {}
            (target, done) => unreachable!("a job for {target:?} ended as {done:?}"),
        }
        if let Some(partition) = partition {
            self.replicas.finish_deletion(&mut self.context, partition);
        }
    }
}
