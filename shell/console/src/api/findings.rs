//! Turns the state of the cluster into health findings, each with a cause and a remedy.

use super::overview::Node;
use crate::call::Call;
use operations::conditions::{Conditions, MAINTENANCE};
use operations::health::{Health, is_nearly_full, is_silent};
use operations::text::{count, name, size, some};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{Error, LogDir, NodeCondition, NodeId, Overview, Quorum, TopicPartition};

/// The local broker's health issues that the findings from the protocol already cover for the whole cluster.
const COVERED: [&str; 9] = [
    "degraded",
    "maintenance",
    "no_controller",
    "brokers_away",
    "leaderless",
    "under_min_isr",
    "under_replicated",
    "failed_directory",
    "quorum_degraded",
];

pub struct Evidence<'a> {
    pub metadata: &'a Overview,
    pub nodes: &'a BTreeMap<NodeId, Node<'a>>,
    pub conditions: &'a Conditions,
    pub health: &'a Health,
    pub quorum: &'a Result<Quorum, Error>,
    pub dirs: &'a BTreeMap<NodeId, Vec<LogDir>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    Problem,
    Warning,
}

#[derive(Default)]
struct Findings(Vec<(Severity, Value)>);

/// Problems first.
pub async fn collect(call: &Call, evidence: &Evidence<'_>) -> Value {
    let mut findings = Findings::default();
    findings.quorum(evidence);
    findings.conditions(evidence);
    findings.brokers(evidence);
    findings.partitions(evidence);
    findings.disks(evidence);
    // A broker lists its directories only for those who may describe the cluster.
    if let Some(node) = call.console.options.node.as_ref().filter(|_| !evidence.dirs.is_empty()) {
        let issues = node.health_issues().await.into_iter().filter(|issue| !COVERED.contains(&issue.kind));
        for (is_failure, kind, text) in
            issues.map(|issue| (issue.is_failure, issue.kind, issue.text)).collect::<BTreeSet<_>>()
        {
            let severity = if is_failure { Severity::Problem } else { Severity::Warning };
            findings.add(severity, format!("Broker {}: {}", node.id(), kind.replace('_', " ")), text, remedy(kind));
        }
    }
    findings.0.sort_by_key(|(severity, _)| *severity);
    findings.0.into_iter().map(|(_, finding)| finding).collect()
}

/// For a health issue of the local broker. `docs/monitoring.md` has the details.
fn remedy(kind: &str) -> &'static str {
    match kind {
        "fenced" => "Check the network between this broker and the controller.",
        "clock_skew" => "Check the time service of the named node.",
        "foreign_cluster" => "Join this node to its cluster again, or correct the other cluster's addresses.",
        "slow_replication" => "Check the broker or the disk that it names.",
        "refused_writes" | "low_space" => "Free disk space: lower the retention of large topics, or delete records.",
        "offline_replicas" => "The broker's log names the cause; see the manual's page on disks.",
        "damaged_replicas" => {
            "Start the brokers of the other replicas, and wait for the repair. Without another copy, follow the message."
        }
        "election_waiting" => "Start the broker that it waits for, or accept a loss with an unclean election.",
        "stuck" | "slow_disk" => "Check the disk, and what else uses it.",
        "congested_disk" => "Limit the producers with a quota, or move partitions to other disks.",
        "starting" | "stopping" => "Wait for it to finish.",
        "unlisted_node" => "Add the node's user to `super.users`.",
        "retention_paused" => "Remove `vltava.log.retention.paused` once the restored records are safe.",
        "shared_racks" => "Wait for healing if a rack was down, or balance the cluster.",
        "stray_replicas" => "Delete their directories if their records are not needed.",
        "advertised_address" => "Set `advertised.listeners` to an address that clients can reach.",
        "certificate" => "Replace the file at `ssl.keystore.location`. No restart is needed.",
        "refused_client" => "Upgrade the client, or set its Kafka version to 0.11.0 or later.",
        "stranger" => "Give the client credentials before you remove `vltava.security.optional`.",
        "open_transactions" => {
            "Find its producer on the Transactions page, and abort the transaction there if it hangs."
        }
        "dead_letters" => "Create or fix the group's dead-letter topic.",
        "share_state" => "Start the brokers that have the replicas of `__share_group_state`.",
        "share_memory" => "Use fewer share groups or partitions, or add brokers.",
        "client_state" => {
            "Make the named application reuse its producers, groups or ids, or raise `vltava.memory.bytes`."
        }
        "expired_offsets" => "Reset the offsets of these groups before their consumers restart.",
        "mirror_stopped" | "mirror_failing" | "mirror_link" => "See the Mirrors page, or `vltava mirror describe`.",
        _ if kind.starts_with("remote_") => "See the table of warnings in the manual's page on tiered storage.",
        _ => "Check this broker's log, and the table of health checks in the manual's page on monitoring.",
    }
}

impl Findings {
    fn add(&mut self, severity: Severity, title: String, cause: String, remedy: &str) {
        let label = if severity == Severity::Problem { "problem" } else { "warning" };
        self.0.push((severity, json!({ "severity": label, "title": title, "cause": cause, "remedy": remedy })));
    }

    fn quorum(&mut self, evidence: &Evidence<'_>) {
        let has_controller = match evidence.quorum {
            Ok(quorum) => quorum.leader.is_some(),
            Err(Error::Unsupported) => evidence.metadata.controller.is_some(),
            Err(error) => !matches!(error, Error::TimedOut { .. }),
        };
        if !has_controller {
            let cause = "No controller responds, so leaders cannot be elected and this page may be stale.".to_owned();
            self.add(
                Severity::Problem,
                "No active controller".to_owned(),
                cause,
                "Start a majority of the voters (or ZooKeeper, if used), and check that they reach each other.",
            );
        }
        let Ok(quorum) = evidence.quorum else { return };
        for voter in
            quorum.voters.iter().filter(|it| is_silent(quorum, it) && evidence.conditions.get(it.node).is_none())
        {
            let cause = "It does not fetch the metadata log, so the quorum tolerates one failure fewer.".to_owned();
            self.add(
                Severity::Warning,
                format!("Voter {} is missing from the quorum", voter.node),
                cause,
                &format!("Start it, or run `vltava cluster remove-voter {}`.", voter.node),
            );
        }
    }

    fn conditions(&mut self, evidence: &Evidence<'_>) {
        for NodeCondition { node, condition, detail, message, .. } in evidence.conditions.iter() {
            if condition == MAINTENANCE {
                let cause = format!("No other node may stop meanwhile. It {detail}.");
                let remedy = format!("Restart it, or run `vltava broker maintenance end {node}`.");
                self.add(Severity::Warning, format!("Node {node} is in maintenance"), cause, &remedy);
            } else {
                let remedy = "Remove the cause. The node then returns by itself, or at once after a restart.";
                self.add(Severity::Problem, format!("Node {node} is {condition}"), message.clone(), remedy);
            }
        }
    }

    /// A node's condition, if it has one, explains why it is down or does not respond.
    fn brokers(&mut self, evidence: &Evidence<'_>) {
        for (id, node) in evidence.nodes.iter().filter(|(id, _)| evidence.conditions.get(**id).is_none()) {
            if node.is_fenced {
                let cause = format!(
                    "It is fenced: it sends no heartbeats, or has not caught up with the metadata log. It holds {}.",
                    count(node.replicas, "replica")
                );
                self.add(Severity::Problem, format!("Broker {id} is down"), cause, &format!("Start it or check its log. If it is gone for good, drain it and run `vltava broker unregister {id}`."));
            } else if node.software.is_none() {
                let cause = "It is registered, but did not answer the console in time.".to_owned();
                self.add(Severity::Problem, format!("Broker {id} does not respond"), cause, "Check that it is running, and that its `advertised.listeners` is reachable from the console's host.");
            }
        }
    }

    fn partitions(&mut self, evidence: &Evidence<'_>) {
        let Health { leaderless, under_min_isr, under_replicated, .. } = evidence.health;
        let lagging =
            evidence.nodes.iter().filter(|(_, node)| node.out_of_sync > 0 || node.is_fenced && node.replicas > 0);
        let lagging = some(Vec::from_iter(lagging.map(|(id, _)| format!("broker {id}"))).into_iter());
        let checks: [(&Vec<TopicPartition>, _, _, _); 3] = [
            (
                leaderless,
                Severity::Problem,
                "offline",
                "No in-sync replica is running, so they cannot be read or written",
            ),
            (
                under_min_isr,
                Severity::Problem,
                "under min.insync.replicas",
                "Too few replicas are in sync, so they reject writes with acks=all",
            ),
            (under_replicated, Severity::Warning, "under-replicated", "A replica is down or lagging"),
        ];
        for (topic_partitions, severity, state, cause) in
            checks.into_iter().filter(|(topic_partitions, ..)| !topic_partitions.is_empty())
        {
            let remedy = format!("Start {lagging} if down; otherwise check the log, disks and network there.");
            self.add(
                severity,
                format!("{} {state}", count(topic_partitions.len(), "partition")),
                format!("{cause}: {}.", some(topic_partitions.iter().map(name))),
                &remedy,
            );
        }
    }

    fn disks(&mut self, evidence: &Evidence<'_>) {
        for (id, dir) in evidence.dirs.iter().flat_map(|(id, dirs)| dirs.iter().map(move |dir| (id, dir))) {
            if !dir.error.is_ok() {
                self.add(
                    Severity::Problem,
                    format!("A log directory of broker {id} is offline"),
                    format!("{}: {}", dir.path, dir.error),
                    "Replace the disk and restart the broker.",
                );
            } else if let Some((free, total)) =
                dir.usable_bytes.zip(dir.total_bytes).filter(|(free, total)| is_nearly_full(*free, *total))
            {
                let cause = format!("{} has {} of {} free.", dir.path, size(free), size(total));
                self.add(
                    Severity::Problem,
                    format!("A disk of broker {id} is nearly full"),
                    cause,
                    "Reduce `retention.ms` or `retention.bytes` of the largest topics, or enlarge the disk.",
                );
            }
        }
    }
}
