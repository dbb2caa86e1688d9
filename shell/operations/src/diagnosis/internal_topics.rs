//! Rules for the topics that hold offsets, transaction state, share state and schemas.

use super::{Cluster, Finding, NOTE, PROBLEM, Workload};
use crate::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use vltava_client::ConfigEntry;

/// Each topic, what it holds, and the broker setting for its replication factor.
const TOPICS: [(&str, &str, &str); 3] = [
    (CONSUMER_OFFSETS, "committed offsets", "offsets.topic.replication.factor"),
    (TRANSACTION_STATE, "transaction state", "transaction.state.log.replication.factor"),
    (SHARE_GROUP_STATE, "share group state", "share.coordinator.state.topic.replication.factor"),
];
/// Kafka's default, and the smallest cluster that survives the loss of any node.
const DEFAULT_FACTOR: usize = 3;

pub(super) fn findings(Cluster { metadata: overview, nodes, .. }: &Cluster, workload: &Workload) -> Vec<Finding> {
    let mut findings = Vec::from_iter(workload.absent_topics.iter().filter_map(|name| of_absent(name, workload)));
    for (name, content, setting) in TOPICS {
        let Some(topic) = overview.topics.iter().find(|topic| topic.name == name) else { continue };
        let about = format!("topic {name}");
        let configs = workload.topic_configs.get(name).map_or(&[][..], Vec::as_slice);
        if name == SHARE_GROUP_STATE {
            findings.extend(share_state_cleanup(configs));
        } else if let Some(policy) =
            ConfigEntry::value_of(configs, "cleanup.policy").filter(|policy| policy.contains("delete"))
        {
            let what = format!("it has cleanup.policy={policy}, so retention deletes {content} still in use");
            let fix = format!(
                "run `vltava topic alter {name} --config cleanup.policy=compact`, and do not add partitions; see \"Repair an \
                 internal topic\" in docs/restarts.md"
            );
            findings.push(Finding::new(PROBLEM, &about, what).fix(fix));
        }
        let configured = nodes
            .values()
            .find_map(|it| ConfigEntry::value_of(&it.configs, setting)?.parse().ok())
            .unwrap_or(DEFAULT_FACTOR);
        let wanted = configured.min(overview.brokers.len());
        let factor = topic.partitions.iter().map(|partition| partition.replicas.len()).min();
        if let Some(factor) = factor.filter(|factor| *factor < wanted) {
            let what = format!("it holds {content} with replication factor {factor}, but {setting} is {configured}");
            let fix = format!("run `vltava topic set-replication-factor {name} {wanted}`, or set {setting}={factor}");
            let is_weakest_link = factor == 1 && overview.brokers.len() >= DEFAULT_FACTOR;
            findings.push(Finding::new(is_weakest_link, about, what).fix(fix));
        }
    }
    findings
}

/// These topics are created on first use, so an absence counts only if something depends on the topic.
fn of_absent(name: &str, Workload { topic_configs: topics, .. }: &Workload) -> Option<Finding> {
    let about = format!("topic {name}");
    if name == CONSUMER_OFFSETS {
        let what = format!("it was deleted, with all committed offsets: {SHARE_GROUP_STATE} shows that groups existed");
        let fix = "set each group's offsets with `vltava group reset-offsets` before its consumers restart";
        return topics.contains_key(SHARE_GROUP_STATE).then(|| Finding::new(PROBLEM, about, what).fix(fix));
    }
    let validates = |it: &ConfigEntry| it.name.contains(".schema.validation") && it.value.as_deref() == Some("true");
    let (topic, _) = topics.iter().find(|(_, configs)| configs.iter().any(validates))?;
    let what = format!("it was deleted, or no schema is registered yet, so topic {topic} rejects what it validates");
    Some(Finding::new(NOTE, about, what).fix("if it was deleted, restore it before any schema is registered again"))
}

/// Share state is stored as snapshots and updates that the coordinator prunes itself. Compaction would drop updates, and
/// retention would drop both.
fn share_state_cleanup(configs: &[ConfigEntry]) -> Option<Finding> {
    let safe = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    let is_unsafe =
        |name: &str, found: &str| if name == "cleanup.policy" { found.contains("compact") } else { found != "-1" };
    let (mut found, mut options) = (Vec::new(), String::new());
    for (name, wanted) in safe {
        if let Some(value) = ConfigEntry::value_of(configs, name).filter(|value| is_unsafe(name, value)) {
            found.push(format!("{name}={value}"));
            options += &format!(" --config {name}={wanted}");
        }
    }
    let what = format!("it has {}, so the broker deletes share group state still in use", found.join(" and "));
    let fix = format!("run `vltava topic alter {SHARE_GROUP_STATE}{options}`");
    (!found.is_empty()).then(|| Finding::new(PROBLEM, format!("topic {SHARE_GROUP_STATE}"), what).fix(fix))
}
