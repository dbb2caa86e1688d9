//! Describes the nodes that are degraded or in maintenance. Every node reports all of them.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use metadata::condition::{Cause, Condition, Demotion};
use metadata::stop_check::Objection;
use std::collections::BTreeSet;
use types::NodeId;

/// Each of those nodes, with the name of its condition and its cause or end.
pub(crate) fn describe(context: &Context) -> Vec<(NodeId, &'static str, String)> {
    let described = |(node, condition): (NodeId, Condition<'_>)| match condition {
        Condition::Sound | Condition::Down => None,
        Condition::Degraded(demotion) => Some((node, condition.name(), demotion.cause.name().to_owned())),
        Condition::Maintenance(it) => {
            Some((node, condition.name(), format!("expires in {}", time_left(context, it.until))))
        }
    };
    conditions(context).filter_map(described).collect()
}

pub(crate) fn health_issues(context: &Context) -> Vec<HealthIssue> {
    let issue = |(node, condition): (NodeId, Condition<'_>)| {
        let text = match condition {
            Condition::Sound | Condition::Down => return None,
            Condition::Degraded(demotion) => degraded(node, demotion),
            Condition::Maintenance(_) => Objection::maintenance(node).text,
        };
        Some(HealthIssue::note(condition.name(), text))
    };
    conditions(context).filter_map(issue).collect()
}

fn conditions(context: &Context) -> impl Iterator<Item = (NodeId, Condition<'_>)> {
    let image = &context.image;
    let nodes: BTreeSet<NodeId> =
        image.demoted_nodes().chain(image.nodes_in_maintenance().map(|(node, _)| node)).collect();
    nodes.into_iter().map(|node| (node, image.condition(node)))
}

fn time_left(context: &Context, until: types::Timestamp) -> String {
    let left_ms = u64::try_from(until.0.saturating_sub(context.now.wall.0)).unwrap_or(0);
    format!("{} min", left_ms.div_ceil(60_000))
}

fn degraded(node: NodeId, demotion: &Demotion) -> String {
    let restart = format!("`vltava broker maintenance start {node}` prepares a restart");
    let remedy = match demotion.cause {
        Cause::Unresponsive | Cause::Slow => format!("Check its machine, disks and network; {restart}"),
        Cause::SlowDisk | Cause::StaleMetadata => format!("Check its disks; {restart}"),
        Cause::LowSpace => "Free some space, or move replicas; `vltava broker log-dirs` shows the usage".to_owned(),
        Cause::WrongClock => "Synchronize it with NTP".to_owned(),
    };
    format!(
        "broker {node} is degraded, because {}. Other brokers lead its partitions where they can, until it has been sound for {} \
         s. {remedy}",
        demotion.cause.explanation(),
        demotion.quiet_ms.div_ceil(1000)
    )
}
