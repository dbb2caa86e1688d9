//! The metrics and health issues of share partitions.

use super::hosted::Hosted;
use super::{Shares, out_of_memory};
use crate::context::Context;
use crate::interface::metrics::{HealthIssue, ShareMetrics, SharePartitionMetrics, SharePosition};
use types::Instant;

/// A shorter failure is expected during a leader election.
const REPORT_AFTER_MS: u64 = 10_000;

impl Shares {
    pub fn metrics(&self, context: &Context, positions: Vec<SharePosition>) -> ShareMetrics {
        let partition = |hosted: &Hosted| {
            let counts = hosted.state.as_ref()?.counts();
            Some(SharePartitionMetrics {
                group: hosted.key.group.clone(),
                topic: context.image.topic(hosted.key.partition.topic)?.name.clone(),
                partition: hosted.key.partition.partition,
                acquired: counts.acquired,
                archiving: counts.archiving,
            })
        };
        ShareMetrics {
            sessions: self.sessions.count(),
            records: self.counters,
            partitions: self.hosted.values().filter_map(partition).collect(),
            positions,
        }
    }

    /// Each kind of issue names the first partition that has it.
    pub fn health_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let lasts = |since: Instant| context.now.at.ms_since(since) >= REPORT_AFTER_MS;
        let dead_letters = self.hosted.values().find_map(|hosted| {
            let (_, reason) = hosted.dead_letters.failing.as_ref().filter(|(since, _)| lasts(*since))?;
            let (group, topic) = (&hosted.key.group, hosted.state.as_ref()?.config().dead_letter_topic.as_ref()?);
            let source = context.title(hosted.key.partition);
            let text = format!(
                "share group {group:?} cannot write the dead letters of {source} to topic {topic:?}: {}",
                reason.replace(char::is_control, " ")
            );
            Some(HealthIssue::note("dead_letters", text))
        });
        let storage = self.hosted.values().find_map(|hosted| {
            let (_, code) = hosted.storage.failing.filter(|(since, _)| lasts(*since))?;
            let (group, source) = (&hosted.key.group, context.title(hosted.key.partition));
            let text = format!("share group {group:?} cannot load or store its state for {source}: {code}");
            Some(HealthIssue::note("share_state", text))
        });
        let memory = self.is_full().then(|| HealthIssue::note("share_memory", out_of_memory().message));
        [dead_letters, storage, memory, self.lost_records_issue(context.now.at)].into_iter().flatten().collect()
    }
}
