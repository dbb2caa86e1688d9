//! Detects the nodes of another cluster that take this node for a member of their quorum.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use types::{Instant, Text};

/// How long the issue lasts after the last such request. A leader repeats its own every second.
const REPORT_MS: u64 = 30_000;
/// More than any cluster id has.
const SHOWN_CHARS_MAX: usize = 64;

#[derive(Default)]
pub(crate) struct ForeignCluster {
    /// The time and the cluster id of the last such request.
    last: Option<(Instant, String)>,
}

impl ForeignCluster {
    /// Called for each request to the quorum.
    pub fn check(&mut self, context: &mut Context, cluster_id: Option<&Text>) {
        let Some(other) = cluster_id.filter(|id| **id != context.node.cluster_id) else { return };
        let is_first = self.health_issue(context).is_none();
        self.last = Some((context.now.at, other.escape_default().take(SHOWN_CHARS_MAX).collect()));
        if let Some(issue) = self.health_issue(context).filter(|_| is_first) {
            context.log(Level::Warn, issue.text);
        }
    }

    /// Only a node that is alone fails the check: one stray node must not make a whole cluster unready.
    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        let (_, other) = self.last.as_ref().filter(|(at, _)| context.now.at.ms_since(*at) < REPORT_MS)?;
        let text = format!(
            "this node belongs to cluster {}, but nodes of cluster {other} expect it in their quorum. If it created a \
             cluster on an empty disk, copy what clients have written to it since, empty its directories, and start it \
             with --join and another node. Otherwise correct the addresses on those nodes",
            context.node.cluster_id
        );
        Some(HealthIssue { kind: "foreign_cluster", text, hinders: context.is_only_broker() })
    }
}
