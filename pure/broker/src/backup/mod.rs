//! Schedules the active controller's work in the bucket: backups of the metadata, and the deletion of deleted topics' objects.
//!
//! The bucket keeps the last three backups, and up to 25 more across the grace period. While retention is paused, it
//! keeps one per hour. A backup takes five requests. A new controller writes its first one twice, 1 ms apart.
//!
//! A new cluster that finds a backup under its own id writes nothing, and reports `remote_backup_failing`. Empty nodes
//! with several static voters then wait for a restore.

mod admission;
mod clocks;
mod job;
mod uploads;

use crate::context::{Context, Deadline};
use crate::interface::backup::{BackedUp, BackupJob, BackupStatus, BackupTask, UploadReport};
use crate::interface::job::{Job, JobFor};
use crate::interface::metrics::HealthIssue;
use metadata::remote_storage::READ_ONLY;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, NodeId, Timestamp};
use uploads::Uploads;

/// How often the controller checks whether a backup is due.
const CHECK_MS: u64 = 1000;
/// How long a node waits for the controller to begin using the bucket before it warns.
const UNCLAIMED_MS: u64 = 30_000;
const BACKUP_ENABLE: &str = "vltava.log.remote.backup.enable";
/// A leader may still be uploading when its topic is deleted, so a second pass follows the first.
const DELETION_PASSES: u8 = 2;
/// For each multiple of this many partitions, a backup that only uploads make necessary waits one more interval.
const PARTITIONS_PER_INTERVAL: usize = 5000;

#[derive(Default)]
pub(crate) struct Backups {
    storage: Option<Arc<remote::Storage>>,
    /// The last active controller that this node knew.
    controller: Option<NodeId>,
    active: Option<Active>,
    /// Since when this node has waited for the active controller to begin using the bucket.
    unclaimed_since: Option<Instant>,
    running: Option<Running>,
    /// `Image::backed_up_offset` at the last tick.
    backed_up_offset: Option<i64>,
    /// When it last started a job.
    started_at: Option<Instant>,
    /// This broker is gathering or sending a report of its uploads.
    is_reporting: bool,
    report_due_at: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Running {
    Check,
    Backup { writer: i64, deletes_topics: bool },
}

/// This node writes the backups.
#[derive(Default)]
struct Active {
    epoch: LeaderEpoch,
    /// The time of the activation, because two clusters with one id do not activate a controller in the same millisecond.
    writer: i64,
    uploads: Uploads,
    /// The metadata offset of the last backup, and when it was written.
    written: Option<(i64, Instant)>,
    /// A restore would have everything until then.
    complete_at: Option<Timestamp>,
    deleted_at: Instant,
    deletion_passes: u8,
    oldest_deletion: Option<Timestamp>,
    failure: Option<String>,
}

impl Active {
    /// `None` if the last backup is still current.
    fn next_task(&mut self, context: &Context, tuning: &remote::Tuning, is_urgent: bool) -> Option<BackupTask> {
        let (now, grace_ms) = (context.now, tuning.grace_ms);
        let has_expired = self.oldest_deletion.is_some_and(|at| remote::age_ms(now.wall, at) >= grace_ms);
        if has_expired || now.at.ms_since(self.deleted_at) >= tuning.sweep_interval_ms {
            self.deletion_passes = self.deletion_passes.max(1);
        }
        let deletes_topics = self.deletion_passes > 0;
        let written = self
            .written
            .filter(|(offset, _)| *offset == context.image.offset && self.failure.is_none() && !deletes_topics);
        if written.is_some() && !is_urgent && !self.uploads.needs_review(now.at, tuning.backup_interval_ms()) {
            return None;
        }
        let is_reported = context.image.is_native();
        let inventory = if is_reported { self.uploads.inventory(&context.image, now) } else { Default::default() };
        if let Some((_, written_at)) = written {
            // Clock readings vary a little, even while a partition makes no progress.
            let has_advanced = inventory.complete_at
                > self.complete_at.map(|at| Timestamp(at.0.saturating_add_unsigned(tuning.backup_interval_ms() / 2)));
            let lacks_uploads = self.complete_at < self.uploads.changed_at;
            if !self.uploads.has_changed && !lacks_uploads {
                self.complete_at = inventory.complete_at.or(self.complete_at);
                return None;
            }
            let pause_ms = tuning
                .backup_interval_ms()
                .saturating_mul((inventory.partitions.len() / PARTITIONS_PER_INTERVAL) as u64);
            let is_due = now.at.ms_since(written_at) >= pause_ms.min(tuning.upload_interval_ms);
            if !(is_urgent || is_due && (self.uploads.has_changed || has_advanced)) {
                return None;
            }
        }
        self.uploads.has_changed = false;
        let slowest_clock = self.uploads.clocks.slowest(now);
        Some(BackupTask { writer: self.writer, now: now.wall, slowest_clock, inventory, deletes_topics, grace_ms })
    }
}

impl Backups {
    pub fn is_report_due(&self, now: Instant) -> bool {
        now >= self.report_due_at
    }

    /// If it returns true, `end_report` must follow.
    pub fn begin_report(&mut self, context: &Context) -> bool {
        let begins = self.may_write(context) && !std::mem::replace(&mut self.is_reporting, true);
        if begins {
            self.report_due_at = context.now.at.plus_ms(context.remote_tuning().backup_interval_ms());
        }
        begins
    }

    pub fn end_report(&mut self) {
        self.is_reporting = false;
    }

    pub fn new(storage: Option<Arc<remote::Storage>>) -> Backups {
        Backups { storage, ..Backups::default() }
    }

    /// Called with the first image.
    pub fn check_url(&self, context: &mut Context) {
        if self.storage.is_none() {
            admission::check_missing_url(context);
            context.has_checked_bucket = true;
        }
    }

    pub fn may_write(&self, context: &Context) -> bool {
        self.storage.is_some() && context.image.has_used_bucket() && is_writable(context)
    }

    pub fn is_running(&self) -> bool {
        matches!(self.running, Some(Running::Backup { .. }))
    }

    /// Lets the next tick write a backup, if anything has changed.
    pub fn hurry(&mut self) {
        self.started_at = None;
    }

    pub fn receive(&mut self, context: &Context, report: &UploadReport) {
        self.active.iter_mut().for_each(|active| active.uploads.receive(&context.image, context.now.at, report));
    }

    pub fn restore_point_age_ms(&self, now: Timestamp) -> Option<u64> {
        Some(remote::age_ms(now, self.active.as_ref()?.complete_at?))
    }

    pub fn topics_deleted(&mut self) {
        let is_deleting = matches!(self.running, Some(Running::Backup { deletes_topics: true, .. }));
        self.active.iter_mut().for_each(|active| active.deletion_passes = DELETION_PASSES + u8::from(is_deleting));
    }

    pub fn set_timer(&self, context: &mut Context) {
        if self.storage.is_some() {
            context.set_timer_in(context.remote_tuning().backup_interval_ms().min(CHECK_MS), Deadline::Backup);
        }
    }

    pub fn tick(&mut self, context: &mut Context, controller: Option<NodeId>, controller_epoch: Option<LeaderEpoch>) {
        let Some(storage) = self.storage.clone() else { return };
        let (now, tuning, may_write) = (context.now, context.remote_tuning(), is_writable(context));
        self.controller = controller.or(self.controller);
        let is_unclaimed = may_write && context.image.lacks_backup_writer(controller);
        self.unclaimed_since = is_unclaimed.then(|| self.unclaimed_since.unwrap_or(now.at));
        let epoch = controller_epoch.filter(|_| may_write);
        if self.active.as_ref().map(|active| active.epoch) != epoch {
            self.active =
                epoch.map(|epoch| Active { epoch, writer: now.wall.0.max(0), deletion_passes: 1, ..Active::default() });
            self.hurry();
        }
        let backed_up_offset = context.image.backed_up_offset();
        if std::mem::replace(&mut self.backed_up_offset, backed_up_offset) != backed_up_offset && epoch.is_none() {
            self.hurry();
        }
        if self.running.is_some() || self.started_at.is_some_and(|at| now.at.ms_since(at) < tuning.backup_interval_ms())
        {
            return;
        }
        let task = match &mut self.active {
            Some(active) => {
                let Some(task) = active.next_task(context, &tuning, self.started_at.is_none()) else { return };
                Some(task)
            }
            None if !context.image.has_current_backup() => return,
            // Each new controller's first backup is checked, because a copy of the bucket has the earlier ones.
            None if storage.has_seen_backup_from(backed_up_offset.unwrap_or(0)) => {
                context.has_checked_bucket = true;
                return;
            }
            None => None,
        };
        let running = task
            .as_ref()
            .map_or(Running::Check, |it| Running::Backup { writer: it.writer, deletes_topics: it.deletes_topics });
        (self.running, self.started_at) = (Some(running), Some(now.at));
        let job =
            BackupJob { storage, cluster_id: context.node.cluster_id.clone(), image: context.image.clone(), task };
        context.start_job(JobFor::Backup, Job::Backup(Box::new(job)));
    }

    /// Returns the status to publish, if the result settles it.
    pub fn job_done(&mut self, context: &mut Context, result: remote::Result<BackedUp>) -> Option<BackupStatus> {
        context.has_checked_bucket = true;
        let Running::Backup { writer, deletes_topics } = self.running.take()? else {
            admission::refuse_other_bucket(
                context,
                result.err().filter(|it| it.kind == remote::ErrorKind::NotFound)?.message,
            );
            return None;
        };
        let active = self.active.as_mut().filter(|active| active.writer == writer)?;
        let has_failed_before = active.failure.take().is_some();
        active.failure = Some(match result {
            Err(error) => error.message,
            Ok(BackedUp::Checked) => return None,
            Ok(BackedUp::Unclaimed { newest, .. }) if newest.is_none_or(|it| context.image.owns_backup(it)) => {
                self.hurry();
                return None;
            }
            Ok(BackedUp::Unclaimed { .. }) => format!(
                "the bucket has the backup of another cluster with the id {}. To get its data back, stop this cluster and run \
                 `vltava restore` on empty directories; otherwise use another prefix",
                context.node.cluster_id
            ),
            Ok(BackedUp::Done { newest_offset, .. }) if newest_offset > context.image.offset => {
                "the bucket has newer metadata than this cluster, from a restore or from a copy of the cluster"
                    .to_owned()
            }
            Ok(BackedUp::Done { offset, newest_offset, complete_at, oldest_deletion }) => {
                (active.written, active.complete_at) = (Some((offset, context.now.at)), complete_at);
                if deletes_topics && newest_offset == offset {
                    (active.deletion_passes, active.deleted_at) =
                        (active.deletion_passes.saturating_sub(1), context.now.at);
                    active.oldest_deletion = oldest_deletion;
                }
                return Some(BackupStatus::Written { offset });
            }
        });
        has_failed_before.then_some(BackupStatus::Failing)
    }

    /// For shard 0.
    pub fn health_issues(&self, context: &Context) -> Option<HealthIssue> {
        let note = |kind, text: String| Some(HealthIssue::note(kind, text));
        let url = metadata::remote_storage::URL;
        // A former controller's failure stays in the metadata until a backup succeeds.
        let failing = context.image.failing_backup_node().filter(|node| self.controller == Some(*node));
        let own_failure = self.active.as_ref().and_then(|active| active.failure.clone());
        let failure = own_failure.or_else(|| failing.map(|node| format!("see the log of controller {node}")));
        match (&self.storage, failure) {
            (None, _) if context.image.owns_tiered_topics() => {
                note("remote_storage_off", format!("the cluster has tiered topics, but this node has no {url}"))
            }
            (None, _) if context.image.has_used_bucket() && context.settings.get(setting!(BACKUP_ENABLE)) => note(
                "remote_storage_off",
                format!(
                    "the cluster has a bucket, but this node has no {url} and uploads nothing. If that is intended, set \
                         {BACKUP_ENABLE}=false"
                ),
            ),
            (None, _) => None,
            (Some(_), _) if context.image.brokers().next().is_none() => None,
            (Some(_), _) if !context.image.allows_remote_storage() => {
                note("remote_storage_off", "nothing is uploaded while a broker runs Kafka".to_owned())
            }
            (Some(_), _) if context.image.borrows_bucket() => note(
                "remote_read_only",
                "nothing is uploaded, because this cluster was restored with --read-only".to_owned(),
            ),
            (Some(_), _) if context.settings.get(setting!(READ_ONLY)) => note(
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

fn is_writable(context: &Context) -> bool {
    !context.is_bucket_read_only() && context.image.allows_remote_storage()
}
