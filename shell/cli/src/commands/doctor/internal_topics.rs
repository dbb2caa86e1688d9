//! Checks the topics that hold consumer offsets, transaction state and share state: cleanup policy and replication factor.

use super::advice::Finding;
use operations::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use terminal::session::Session;
use vltava_client::{Config, NodeId, Overview, Resource, Text};

/// Each topic, what it holds, and the broker setting for its replication factor.
const TOPICS: [(&str, &str, &str); 3] = [
    (CONSUMER_OFFSETS, "committed offsets", "offsets.topic.replication.factor"),
    (TRANSACTION_STATE, "transaction state", "transaction.state.log.replication.factor"),
    (SHARE_GROUP_STATE, "share group state", "share.coordinator.state.topic.replication.factor"),
];
/// Kafka's default, and the smallest cluster that survives the loss of any node.
const DEFAULT_FACTOR: usize = 3;

/// Compares the topics with the settings of `broker`.
pub async fn examine(session: &Session, overview: &Overview, broker: NodeId) -> Vec<Finding> {
    let describe =
        async |resource| session.with_short_timeout(session.client.configs(resource)).await.unwrap_or_default();
    let mut findings = Vec::new();
    for (name, content, setting) in TOPICS {
        let Some(topic) = overview.topics.iter().find(|topic| topic.name == name) else { continue };
        let about = format!("topic {name}");
        let configs = describe(Resource::Topic(topic.name.clone())).await;
        if name == SHARE_GROUP_STATE {
            findings.extend(share_state_cleanup(&configs));
        } else if let Some(policy) = value(&configs, "cleanup.policy").filter(|policy| policy.contains("delete")) {
            let what = format!("it has cleanup.policy={policy}, so retention deletes {content} still in use");
            let fix = format!(
                "run `vltava topic alter {name} --config cleanup.policy=compact`, and do not add partitions; see \"Repair an \
                 internal topic\" in docs/upgrade.md"
            );
            findings.push(Finding::problem(&about, what).fix(fix));
        }
        let settings = describe(Resource::Broker(Text::from(broker.to_string()))).await;
        let configured = value(&settings, setting).and_then(|factor| factor.parse().ok()).unwrap_or(DEFAULT_FACTOR);
        let wanted = configured.min(overview.brokers.len());
        let factor = topic.partitions.iter().map(|partition| partition.replicas.len()).min();
        if let Some(factor) = factor.filter(|factor| *factor < wanted) {
            let what = format!("it holds {content} with replication factor {factor}, but {setting} is {configured}");
            let fix = format!("run `vltava topic set-replication-factor {name} {wanted}`, or set {setting}={factor}");
            let is_weakest_link = factor == 1 && overview.brokers.len() >= DEFAULT_FACTOR;
            let finding = if is_weakest_link { Finding::problem(about, what) } else { Finding::note(about, what) };
            findings.push(finding.fix(fix));
        }
    }
    findings
}

/// Share state is stored as snapshots and updates that the coordinator prunes itself. Compaction would drop updates, and
/// retention would drop both.
fn share_state_cleanup(configs: &[Config]) -> Option<Finding> {
    let safe = [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    let is_unsafe =
        |name: &str, found: &str| if name == "cleanup.policy" { found.contains("compact") } else { found != "-1" };
    let (mut found, mut options) = (Vec::new(), String::new());
    for (name, wanted) in safe {
        if let Some(value) = value(configs, name).filter(|value| is_unsafe(name, value)) {
            found.push(format!("{name}={value}"));
            options += &format!(" --config {name}={wanted}");
        }
    }
    let what = format!("it has {}, so the broker deletes share group state still in use", found.join(" and "));
    let fix = format!("run `vltava topic alter {SHARE_GROUP_STATE}{options}`");
    (!found.is_empty()).then(|| Finding::problem(format!("topic {SHARE_GROUP_STATE}"), what).fix(fix))
}

fn value<'a>(configs: &'a [Config], name: &str) -> Option<&'a str> {
    configs.iter().find(|config| config.name == name)?.value.as_deref()
}
