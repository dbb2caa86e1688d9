//! Health warnings and metrics of remote storage. None of them makes the broker unready, because it still serves local records.

use super::RemoteStorage;
use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::{HealthIssue, RemoteMetrics};
use remote::ProblemKind;
use replica::Replica;
use std::collections::BTreeMap;
use types::TopicPartition;

/// The kind of health issue, and what it means for the partitions.
fn describe(kind: ProblemKind) -> (&'static str, &'static str) {
    match kind {
        ProblemKind::Manifest => ("remote_unreachable", "cannot read the manifest of"),
        ProblemKind::Upload => ("remote_upload_failing", "local disks grow, because uploads fail for"),
        ProblemKind::Lag => ("remote_upload_lag", "uploads are behind for"),
        ProblemKind::OpenTransaction => {
            ("remote_open_transaction", "the restore point of the cluster waits for an open transaction in")
        }
        ProblemKind::Conflict => ("remote_conflict", "uploads are stopped for"),
        ProblemKind::Download => ("remote_download_failing", "cannot download records of"),
        ProblemKind::Unverified => ("remote_object_unverified", "local retention waits for intact objects of"),
        ProblemKind::Deletion => ("remote_deletion_failing", "cannot delete objects of"),
        ProblemKind::Damage | ProblemKind::Missing => ("remote_object_damaged", "an object is missing or corrupt in"),
        ProblemKind::Recall => ("remote_recall_failing", "cannot store the remote records of"),
    }
}

/// An outage affects every partition in the same way, and the health check logs it once for all of them.
pub(super) fn log_problem(context: &mut Context, kind: ProblemKind, partition: TopicPartition, message: &str) {
    let level = match kind {
        ProblemKind::Conflict | ProblemKind::Damage | ProblemKind::Missing | ProblemKind::Recall => Level::Error,
        ProblemKind::Manifest
        | ProblemKind::Upload
        | ProblemKind::Lag
        | ProblemKind::OpenTransaction
        | ProblemKind::Download
        | ProblemKind::Unverified
        | ProblemKind::Deletion => Level::Debug,
    };
    let text = format!("{} {}: {message}", describe(kind).1, context.title(partition));
    context.log_partition(partition, level, text);
}

impl RemoteStorage {
    pub fn warnings(&mut self, context: &Context) -> Vec<HealthIssue> {
        let mut by_kind: BTreeMap<ProblemKind, (Vec<TopicPartition>, &str)> = BTreeMap::new();
        for ((kind, partition), problem) in self.manager.problems(context.now.at) {
            by_kind.entry(*kind).or_insert((Vec::new(), &problem.message)).0.push(*partition);
        }
        let warning = |(kind, (partitions, message)): (ProblemKind, (Vec<TopicPartition>, &str))| {
            let (name, what) = describe(kind);
            HealthIssue::note(name, format!("{what} {}: {message}", context.titles(&partitions)))
        };
        let mut warnings: Vec<HealthIssue> = by_kind.into_iter().map(warning).collect();
        if !self.elected.is_empty() {
            let titles = context.titles(&Vec::from_iter(self.elected.iter().copied()));
            warnings.push(HealthIssue::note(
                "remote_catch_up",
                format!("partitions without a leader until their records are read from the bucket: {titles}"),
            ));
        }
        warnings
    }

    pub fn metrics(&self, partition: TopicPartition, replica: &Replica) -> Option<RemoteMetrics> {
        let manager = self.manager().filter(|_| replica.is_leader())?;
        let log = replica.log().filter(|log| log.config().remote.uploads || log.has_remote_records())?;
        let (status, local_start_offset) = (manager.status(partition), log.local_start_offset());
        let uploaded =
            status.map_or(local_start_offset, |status| status.end.clamp(local_start_offset, log.end_offset()));
        Some(RemoteMetrics {
            local_start_offset,
            size_bytes: status.map(|status| status.bytes),
            lag_records: log.end_offset().minus(uploaded),
            lag_bytes: log.bytes_from(uploaded),
        })
    }

    pub fn cached_bytes(&self) -> u64 {
        self.manager.cached_bytes()
    }
}
