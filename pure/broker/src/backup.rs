//! Schedules the active controller's work in the bucket: backups of the metadata, and the deletion of deleted topics' objects.

use crate::context::{Context, Deadline};
use crate::interface::backup::{BackedUp, BackupJob, BackupStatus};
use crate::interface::job::{Job, JobFor};
use crate::interface::metrics::HealthIssue;
use metadata::remote_storage::READ_ONLY;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, NodeId};

/// How often the controller checks whether a backup is due.
const CHECK_MS: u64 = 1000;
/// How long a node waits for the controller to begin using the bucket before it warns.
const UNCLAIMED_MS: u64 = 30_000;
const BACKUP_ENABLE: &str = "vltava.log.remote.backup.enable";
/// A leader may still be uploading when its topic is deleted, so a second pass follows the first.
const DELETION_PASSES: u8 = 2;

#[derive(Default)]
pub(crate) struct Backups {
    storage: Option<Arc<remote::Storage>>,
    /// The last active controller that this node knew.
    controller: Option<NodeId>,
    /// The controller epoch in which this node writes backups.
    active_epoch: Option<LeaderEpoch>,
    /// Since when this node has waited for the active controller to begin using the bucket.
    unclaimed_since: Option<Instant>,
    /// The time of the activation, because two clusters with one id do not activate a controller in the same millisecond.
    writer: i64,
    /// Whether the running job deletes topics.
    running: Option<bool>,
    started_at: Option<Instant>,
    deleted_at: Instant,
    /// The metadata offset of the last backup.
    offset: Option<i64>,
    deletion_passes: u8,
    failure: Option<String>,
}

impl Backups {
    pub fn new(storage: Option<Arc<remote::Storage>>) -> Backups {
        Backups { storage, ..Backups::default() }
    }

    pub fn topics_deleted(&mut self) {
        self.deletion_passes = DELETION_PASSES + u8::from(self.running == Some(true));
    }

    pub fn tick(&mut self, context: &mut Context, controller: Option<NodeId>, controller_epoch: Option<LeaderEpoch>) {
        let Some(storage) = self.storage.clone() else { return };
        let (now, tuning) = (context.now, context.remote_tuning());
        let interval_ms = tuning.task_interval_ms.min(tuning.upload_interval_ms);
        context.set_timer(now.at.plus_ms(interval_ms.min(CHECK_MS)), Deadline::Backup);
        self.controller = controller.or(self.controller);
        let may_write = !context.is_bucket_read_only() && context.image.allows_remote_storage();
        let is_unclaimed = may_write && context.image.lacks_backup_writer(controller);
        self.unclaimed_since = is_unclaimed.then(|| self.unclaimed_since.unwrap_or(now.at));
        let epoch = controller_epoch.filter(|_| may_write);
        let is_new = std::mem::replace(&mut self.active_epoch, epoch) != epoch;
        if epoch.is_none() {
            self.failure = None;
            return;
        }
        if is_new {
            (self.writer, self.started_at) = (now.wall.0.max(0), None);
        }
        if is_new || now.at.ms_since(self.deleted_at) >= tuning.sweep_interval_ms {
            self.deletion_passes = self.deletion_passes.max(1);
        }
        let deletes_topics = self.deletion_passes > 0;
        let is_due = self.running.is_none() && self.started_at.is_none_or(|at| now.at.ms_since(at) >= interval_ms);
        if is_due && (deletes_topics || self.offset != Some(context.image.offset)) {
            (self.running, self.started_at) = (Some(deletes_topics), Some(now.at));
            let (cluster_id, image) = (context.node.cluster_id.clone(), context.image.clone());
            let job = BackupJob { storage, cluster_id, image, writer: self.writer, now: now.wall, deletes_topics };
            context.start_job(JobFor::Backup, Job::Backup(Box::new(job)));
        }
    }

    /// Returns the status to publish, if the result settles it.
    pub fn job_done(&mut self, context: &Context, result: remote::Result<BackedUp>) -> Option<BackupStatus> {
        let has_deleted = self.running.take() == Some(true);
        let (has_failed_before, is_done) = (self.failure.is_some(), matches!(result, Ok(BackedUp::Done { .. })));
        self.failure = match result {
            Err(error) => Some(error.message),
            Ok(BackedUp::Unclaimed { newest, .. }) if newest.is_none_or(|it| context.image.owns_backup(it)) => {
                self.started_at = None;
                None
            }
            Ok(BackedUp::Unclaimed { .. }) => Some(format!(
                "the bucket has the backup of another cluster with the id {}. To get its data back, stop this cluster and run \
                 `vltava restore` on empty directories; otherwise use another prefix",
                context.node.cluster_id
            )),
            Ok(BackedUp::Done { newest_offset, .. }) if newest_offset > context.image.offset => Some(
                "the bucket has newer metadata than this cluster, from a restore or from a copy of the cluster"
                    .to_owned(),
            ),
            Ok(BackedUp::Done { offset, newest_offset }) => {
                self.offset = Some(offset);
                if has_deleted && newest_offset == offset {
                    (self.deletion_passes, self.deleted_at) = (self.deletion_passes.saturating_sub(1), context.now.at);
                }
                None
            }
        };
        match self.failure {
            Some(_) => has_failed_before.then_some(BackupStatus::Failing),
            None => is_done.then_some(BackupStatus::Written),
        }
    }

    /// For shard 0.
    pub fn health_issues(&self, context: &Context) -> Option<HealthIssue> {
        let note = |kind, text: String| Some(HealthIssue::note(kind, text));
        let url = metadata::remote_storage::URL;
        // A former controller's failure stays in the metadata until a backup succeeds.
        let failing = context.image.failing_backup_node().filter(|node| self.controller == Some(*node));
        match (&self.storage, &self.failure) {
            (None, _) if context.image.owns_tiered_topics() => {
                note("remote_storage_off", format!("the cluster has tiered topics, but this node has no {url}"))
            }
            (None, _) if context.image.has_used_bucket() && context.settings.values.boolean(BACKUP_ENABLE) => note(
                "remote_storage_off",
                format!(
                    "the cluster has a bucket, but this node has no {url} and uploads nothing. If that is intended, set \
                         {BACKUP_ENABLE}=false"
                ),
            ),
            (None, _) => None,
            (Some(_), _) if context.image.brokers().next().is_none() => None,
            (Some(_), _) if !context.image.allows_remote_storage() => note(
                "remote_storage_off",
                "nothing is uploaded until the upgrade is finalized and no broker runs Kafka".to_owned(),
            ),
            (Some(_), _) if context.image.borrows_bucket() => note(
                "remote_read_only",
                "nothing is uploaded, because this cluster was restored with --read-only".to_owned(),
            ),
            (Some(_), _) if context.settings.values.boolean(READ_ONLY) => note(
                "remote_read_only",
                format!(
                    "nothing is uploaded, because {READ_ONLY}=true. It is set when a cluster starts at new addresses, or when the \
                     bucket has a metadata backup that the cluster has not written: its disks are older than the bucket, or a \
                     copy uses it. `vltava restore` shows what the bucket holds"
                ),
            ),
            (Some(_), Some(failure)) => {
                note("remote_backup_failing", format!("the metadata is not backed up: {failure}"))
            }
            (Some(_), None) if failing.is_some() => {
                let node = failing?;
                note(
                    "remote_backup_failing",
                    format!("the metadata is not backed up: see the log of controller {node}"),
                )
            }
            (Some(_), None) if self.unclaimed_since.is_some_and(|at| context.now.at.ms_since(at) >= UNCLAIMED_MS) => {
                let effect = if context.image.has_used_bucket() {
                    "the metadata is not backed up"
                } else {
                    "nothing is uploaded"
                };
                note(
                    "remote_storage_off",
                    format!(
                        "{effect}, because the active controller does not use the bucket or cannot reach it. Check that it runs \
                         Vltava, its {url} and its log"
                    ),
                )
            }
            (Some(_), None) => None,
        }
    }
}
