//! Tells damage from the changes that a running cluster makes to its bucket during a command.

use super::{PartitionReport, Restore, Selection};
use remote::offline::{Inspection, Objects};
use remote::{Bucket, ErrorKind, cluster};
use types::TopicPartition;

/// How often a plan begins again because its backup was pruned between the listing and the download.
pub(super) const PLAN_RETRIES: usize = 20;

/// Whether a backup is missing because newer ones have replaced it since `listed`.
pub(super) fn was_pruned(
    bucket: &dyn Bucket,
    cluster_id: &str,
    listed: &[(i64, String)],
    error: &remote::Error,
) -> bool {
    error.kind == ErrorKind::NotFound
        && cluster::backups(bucket, cluster_id).is_ok_and(|all| all.first() > listed.first())
}

impl Restore {
    pub(super) fn with_inspection<T>(
        &self,
        partition: TopicPartition,
        work: impl Fn(Objects<'_>, &mut Inspection) -> remote::Result<T>,
    ) -> Result<T, String> {
        self.with_objects(partition, |objects| Inspection::run(|inspection| work(objects, inspection)))
    }

    /// Clears the findings that only the age of this backup explains: the cluster has since deleted the topic, or compacted or
    /// deleted what its newer restore points do not need. If there were any, it returns the plan of the newest backup, and `reports`
    /// must not be applied.
    pub fn review(&self, reports: &mut Vec<PartitionReport>) -> Result<Option<Restore>, String> {
        let suspects = Vec::from_iter((0..reports.len()).filter(|at| has_finding(&reports[*at])));
        if suspects.is_empty() || self.options.point.is_some() {
            return Ok(None);
        }
        let selection = Selection { cluster_id: Some(self.cluster_id.clone()), ..self.selection.clone() };
        let newest = Restore::plan(self.bucket.clone(), selection, self.options)?;
        if (newest.image.offset, newest.backed_up_at) <= (self.image.offset, self.backed_up_at) {
            return Ok(None);
        }
        let inspected = self.options.parallel.map(&suspects, |at| {
            let partition = reports[*at].partition;
            newest.image.partition(partition).map(|_| newest.inspect(partition)).transpose()
        });
        let mut has_cleared = false;
        for (at, current) in suspects.into_iter().zip(inspected).rev() {
            match current? {
                Some(current) if has_finding(&current) => continue,
                Some(current) => reports[at] = current,
                None => drop(reports.remove(at)),
            }
            has_cleared = true;
        }
        Ok(has_cleared.then_some(Restore { pauses_retention: self.pauses_retention, ..newest }))
    }
}

fn has_finding(report: &PartitionReport) -> bool {
    !report.damage.is_empty() || report.may_lack_compacted_values()
}
