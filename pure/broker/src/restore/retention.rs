//! Keeps the retention that the source's configuration files had set, or a change after the metadata backup. Otherwise the
//! restored cluster would delete its history.
//!
//! A longer default retention or another `cleanup.policy` becomes a config of each topic, and the dry run lists it.
//! With `--point`, the values at that point apply. A topic whose policy at that point is unknown gets `delete` with
//! unlimited retention.

use super::{PartitionReport, Restore};
use crate::replicas::log_config::cleanup;
use log::Cleanup;
use metadata::config::TopicConfig;
use remote::Retention;
use remote::offline::Plan;
use std::collections::BTreeSet;
use types::{Text, group_by};

const KEEPS_EVERYTHING: Retention =
    Retention { ms: None, bytes: None, cleanup: Cleanup { delete: true, compact: false } };

/// A config that the restore sets on a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptConfig {
    pub topic: Text,
    pub name: &'static str,
    pub value: String,
}

impl Restore {
    /// The configs without which the new node would delete records that the source kept.
    #[must_use]
    pub fn kept_configs(&self, reports: &[PartitionReport]) -> Vec<KeptConfig> {
        let by_topic = group_by(reports.iter().filter(|it| it.bytes > 0).map(|it| (&it.topic, &it.plan)));
        let uploaded_later = BTreeSet::from_iter(
            reports.iter().filter(|it| it.uploaded_at > Some(self.backed_up_at)).map(|it| &it.topic),
        );
        let settings = self.selection.settings.with_dynamic(&self.image);
        let of_topic = |(topic, plans): (&Text, Vec<&Plan>)| {
            let overrides = self.image.topic_overrides(topic);
            let next = TopicConfig::effective(&settings, overrides);
            // The higher limit is always safe. Either policy can remove records, so the later one applies.
            let is_later = !self.damaged_backups.is_empty() || uploaded_later.contains(topic);
            let takes_policy = overrides.get("cleanup.policy").is_none() || is_later && self.options.point.is_none();
            let applied = |plan: &&Plan| match plan.later_retention {
                // Neither policy is known to be that of the point.
                Some(later) if takes_policy && later.cleanup != cleanup(&next) => Some(KEEPS_EVERYTHING),
                later => later.or(plan.manifest.retention),
            };
            let differences = differences(&Vec::from_iter(plans.iter().filter_map(applied)), &next);
            let kept = differences.into_iter().filter(|(name, _)| *name != "cleanup.policy" || takes_policy);
            Vec::from_iter(kept.map(|(name, value)| KeptConfig { topic: topic.clone(), name, value }))
        };
        by_topic.into_iter().flat_map(of_topic).collect()
    }
}

/// `applied` has an entry for each partition.
fn differences(applied: &[Retention], next: &TopicConfig) -> Vec<(&'static str, String)> {
    let higher = |limit: fn(&Retention) -> Option<u64>, next: i64| {
        let highest = applied.iter().map(|retention| limit(retention).unwrap_or(u64::MAX)).max()?;
        let is_higher = highest > u64::try_from(next).unwrap_or(u64::MAX);
        is_higher.then(|| i64::try_from(highest).unwrap_or(-1).to_string())
    };
    let next_policy = cleanup(next);
    let policy = applied.iter().map(|retention| retention.cleanup).find(|cleanup| *cleanup != next_policy).map(|it| {
        Vec::from_iter([it.compact.then_some("compact"), it.delete.then_some("delete")].into_iter().flatten()).join(",")
    });
    let all = [
        ("retention.ms", higher(|retention| retention.ms, next.retention_ms)),
        ("retention.bytes", higher(|retention| retention.bytes, next.retention_bytes)),
        ("cleanup.policy", policy),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}
