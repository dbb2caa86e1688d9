//! The rules of `migrate check`: what blocks a live migration, and what could not be inspected.

use super::rollback::{DISCARD_FIX, discarded_configs};
use super::{
    Inventory, MIN_ISR, Quorum, Report, Settings, Software, VLTAVA_VERSION, ZooKeeperUse, is_true, listed, value,
};
use crate::kafka::cluster::metadata_version;
use server::config::review::review;
use server::inspect::compatibility::{KafkaRelease, METADATA_VERSION, Unsupported, unsupported_feature};
use server::inspect::{Difference, ResourceKind};
use std::collections::{BTreeMap, BTreeSet};
use types::group_by;
use vltava_client::NodeId;

const UNTESTED_RELEASES: [&str; 2] = ["4.1", "4.2"];
/// 3.9-IV0.
const TESTED_METADATA_VERSION_MIN: i16 = 21;
/// The values of `message.format.version` that select format v0 or v1.
const OLD_FORMATS: [&str; 3] = ["0.8.", "0.9.", "0.10."];
const OFFLINE: &str = "use the offline procedure in docs/from-kafka.md";
const GRANT: &str = "use a principal with Describe and DescribeConfigs on the cluster and on all topics";

/// From the most to the least severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Blocker,
    Unknown,
    Warning,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub severity: Severity,
    /// A stable name for automation.
    pub code: &'static str,
    pub message: String,
    pub fix: String,
}

impl Finding {
    /// Prefixes the message with the nodes or topics that it applies to.
    fn about(self, noun: &str, names: &[impl std::fmt::Display]) -> Finding {
        let plural = if names.len() == 1 { "" } else { "s" };
        Finding { message: format!("{noun}{plural} {}: {}", listed(names).unwrap_or_default(), self.message), ..self }
    }
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Blocker => "blocker",
            Severity::Unknown => "unknown",
            Severity::Warning => "warning",
        }
    }

    fn finding(self, code: &'static str, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { severity: self, code, message: message.into(), fix: fix.into() }
    }
}

use Severity::{Blocker, Unknown, Warning};

/// All findings, the most severe first.
pub fn findings(inventory: &Inventory) -> Vec<Finding> {
    let mut found = zookeeper(inventory);
    if !inventory.uses_zookeeper() {
        found.extend(features(inventory));
        found.extend(quorum(&inventory.quorum));
    }
    found.extend(nodes(inventory));
    found.extend(min_isr(inventory));
    found.extend(topics(inventory));
    found.extend(topic_differences(inventory));
    found.sort_by_key(|finding| finding.severity);
    found
}

fn zookeeper(inventory: &Inventory) -> Vec<Finding> {
    let is_enabled = |settings: &Settings| is_true(settings, "zookeeper.metadata.migration.enable");
    let is_migrating = |report: &Report| {
        report.zookeeper == Some(ZooKeeperUse::MigratingController) || report.settings.as_ref().is_ok_and(is_enabled)
    };
    let migrating = listed(inventory.reports().filter(|(_, report)| is_migrating(report)).map(|(id, _)| id));
    let finding = match migrating {
        Some(nodes) => Blocker.finding(
            "zookeeper_migration",
            format!("Kafka's migration from ZooKeeper to KRaft is not finalized (nodes {nodes})"),
            format!("finalize it, which removes zookeeper.metadata.migration.enable; or revert it and {OFFLINE}"),
        ),
        None if inventory.uses_zookeeper() => Blocker.finding(
            "zookeeper",
            "the metadata is in ZooKeeper, and a live migration needs KRaft",
            format!("{OFFLINE}, or move the metadata to KRaft first"),
        ),
        None => return Vec::new(),
    };
    vec![finding]
}

fn features(inventory: &Inventory) -> Vec<Finding> {
    let Some(levels) = inventory.finalized() else {
        let fix = "make sure that the brokers are reachable and the cluster has an active controller";
        return vec![Unknown.finding("features_unknown", "no node reported the finalized feature levels", fix)];
    };
    let finding = |(name, level): (&str, i16)| match unsupported_feature(name, level) {
        Some(Unsupported { problem, fix }) => Some(Blocker.finding("feature", problem, fix)),
        None if name == METADATA_VERSION && level < TESTED_METADATA_VERSION_MIN => Some(Warning.finding(
            "untested_metadata_version",
            format!("mixed clusters are not tested at {name} {}", metadata_version(level)),
            "with all nodes on Kafka 3.9 or newer, run `kafka-features upgrade --metadata 3.9`",
        )),
        None => None,
    };
    levels.into_iter().filter_map(finding).collect()
}

fn quorum(quorum: &Quorum) -> Option<Finding> {
    match quorum {
        Quorum::Kraft { voters, .. } if voters.len() < 3 => Some(Warning.finding(
            "small_quorum",
            "the quorum has fewer than three voters, so there is no active controller while one restarts",
            "add voters, or accept the pause; `vltava migrate status` never reports such a voter as safe to stop",
        )),
        Quorum::Kraft { .. } | Quorum::ZooKeeper => None,
        Quorum::Unknown(why) => Some(Unknown.finding(
            "quorum_unknown",
            format!("cannot describe the quorum, so dedicated controllers were not inspected: {why}"),
            format!("make sure that a majority of the voters is running, and {GRANT}"),
        )),
    }
}

/// Nodes usually share their configuration, so a finding names all nodes that have it.
fn nodes(inventory: &Inventory) -> Vec<Finding> {
    let mut all: Vec<(Finding, Vec<NodeId>)> = Vec::new();
    let has_kafka = inventory.reports().any(|(_, report)| report.software() != Software::Vltava);
    for (id, node) in &inventory.nodes {
        let found = match &node.report {
            Ok(report) => of_node(report, has_kafka, inventory.uses_zookeeper()),
            Err(why) if node.broker.is_some() => {
                let fix = "start the broker and make it reachable, or unregister it if it was decommissioned";
                vec![Unknown.finding("node_unknown", why, fix)]
            }
            Err(why) => {
                let fix = "run this command where the controller listener is reachable, with --controller-config if it \
                           needs other client properties";
                vec![Unknown.finding("node_unknown", why, fix)]
            }
        };
        for finding in found {
            match all.iter_mut().find(|(known, _)| *known == finding) {
                Some((_, ids)) => ids.push(*id),
                None => all.push((finding, vec![*id])),
            }
        }
    }
    all.into_iter().map(|(finding, ids)| finding.about("node", &ids)).chain(mixed_releases(inventory)).collect()
}

fn of_node(report: &Report, has_kafka: bool, uses_zookeeper: bool) -> Vec<Finding> {
    let fix = "configure or upgrade the client before you migrate more nodes; see docs/clients.md";
    let mut found = Vec::from_iter(report.refused_clients.iter().map(|it| Warning.finding("refused_client", it, fix)));
    let software = report.software();
    match software {
        // A broker in ZooKeeper mode reports no metadata.version.
        Software::Kafka(release) => found.extend(of_release(release).filter(|_| !uses_zookeeper)),
        Software::Vltava if has_kafka && !report.features.features.contains_key(VLTAVA_VERSION) => {
            let message = "this Vltava release cannot run beside Kafka";
            found.push(Blocker.finding("vltava_release", message, "upgrade Vltava on the node"));
        }
        Software::Vltava => {}
    }
    let discarded = report.certain_rejections().map(discarded_configs);
    found.extend(discarded.map(|message| Warning.finding("dynamic_config", message, DISCARD_FIX)));
    match &report.settings {
        Ok(_) if software == Software::Vltava => {}
        Ok(settings) => found.extend(of_settings(settings)),
        Err(why) => found.push(Unknown.finding("settings_unknown", format!("cannot read the settings: {why}"), GRANT)),
    }
    found
}

fn of_release(release: KafkaRelease) -> Option<Finding> {
    match release {
        KafkaRelease::Older => {
            Some(Blocker.finding("kafka_release", "Kafka is older than 3.9", format!("upgrade Kafka, or {OFFLINE}")))
        }
        KafkaRelease::Newer => Some(Blocker.finding(
            "kafka_release",
            "Kafka is newer than any release that this Vltava release knows",
            "install a newer Vltava release",
        )),
        KafkaRelease::Known(release) => UNTESTED_RELEASES.contains(&release).then(|| {
            let message = format!("mixed clusters with Kafka {release} are not tested");
            Warning.finding("untested_kafka_release", message, "rehearse on a test cluster, or upgrade Kafka to 4.3")
        }),
    }
}

fn mixed_releases(inventory: &Inventory) -> Option<Finding> {
    let release = |(_, report): (NodeId, &Report)| match report.software() {
        Software::Kafka(KafkaRelease::Known(release)) => Some(release),
        Software::Kafka(_) | Software::Vltava => None,
    };
    let releases: BTreeSet<&str> = inventory.reports().filter_map(release).collect();
    let message = format!("the nodes run different Kafka releases: {}", listed(&releases)?);
    (releases.len() > 1).then(|| Warning.finding("mixed_kafka_releases", message, "finish Kafka's upgrade first"))
}

fn of_settings(settings: &Settings) -> Vec<Finding> {
    let review = review(&Vec::from_iter(settings.clone()));
    let rejected = review.rejected.into_iter().map(|problem| {
        Blocker.finding(
            "setting",
            problem,
            "change the setting and restart Kafka, since Vltava would not start with it",
        )
    });
    let hidden = review.hidden_plugins.into_iter().map(|name| {
        let fix = "remove the setting if it names Kafka's default class; Vltava rejects a custom one";
        Unknown.finding("plugin_unknown", format!("Kafka does not reveal the value of {name}"), fix)
    });
    let ignored = review.ignored_plugins.into_iter().map(|plugin| {
        let fix = "make sure that you can do without it; Vltava loads no Java plugins";
        Warning.finding("plugin", format!("{plugin} will have no effect"), fix)
    });
    let name = "log.message.format.version";
    let old_format = has_old_format(settings, name).then(|| old_format(format!("{name} selects")));
    rejected
        .chain(hidden)
        .chain(ignored)
        .chain(review.differences.iter().map(ignored_setting))
        .chain(old_format)
        .chain(no_fsync(settings, "log.flush.interval.messages"))
        .collect()
}

fn no_fsync(settings: &Settings, name: &str) -> Option<Finding> {
    let count = value(settings, name).filter(|count| count.parse() != Ok(1))?;
    let message =
        format!("{name}={count} turns off the wait for the disk, so a power loss can lose acknowledged records");
    Some(Warning.finding("no_fsync", message, "remove the setting"))
}

fn ignored_setting(setting: &Difference) -> Finding {
    Warning.finding(
        "ignored_setting",
        format!("{setting} will have no effect: {}", setting.instead),
        "make sure that you can do without it; it may stay set for a rollback",
    )
}

fn topic_differences(inventory: &Inventory) -> Vec<Finding> {
    let mut all: BTreeMap<Difference, Vec<&str>> = BTreeMap::new();
    for topic in &inventory.topics {
        let settings = topic.settings.iter().flatten();
        for found in settings.filter_map(|(name, value)| Difference::of(ResourceKind::Topic, name, value.as_deref())) {
            all.entry(found).or_default().push(&topic.name);
        }
    }
    let ignored = all.into_iter().map(|(setting, topics)| ignored_setting(&setting).about("topic", &topics));
    let unsynced = inventory.topics.iter().filter_map(|topic| {
        let settings = topic.settings.as_ref().ok()?;
        Some((no_fsync(settings, "flush.messages")?, &topic.name))
    });
    ignored.chain(group_by(unsynced).into_iter().map(|(finding, topics)| finding.about("topic", &topics))).collect()
}

fn min_isr(inventory: &Inventory) -> Vec<Finding> {
    let mut found = Vec::new();
    let brokers = group_by(inventory.broker_min_isr().map(|(id, min_isr)| (min_isr, id)));
    if let Some(highest) = brokers.keys().last().filter(|_| brokers.len() > 1) {
        let values = brokers.iter().map(|(value, ids)| format!("{value} on {}", listed(ids).unwrap_or_default()));
        found.push(Blocker.finding(
            "min_isr_differs",
            format!("{MIN_ISR} differs between the brokers: {}", Vec::from_iter(values).join("; ")),
            format!(
                "remove per-broker overrides, and set one value with `vltava config alter --broker default {MIN_ISR}={highest}`"
            ),
        ));
    }
    let without_spare = topics_where(inventory, |replicas, min_isr| replicas > 1 && replicas <= min_isr);
    found.extend(without_spare.map(|topics| {
        Blocker.finding(
            "no_spare_replica",
            format!("these topics reject acks=all while any of their brokers restarts: {topics}"),
            format!("raise their replication factor above {MIN_ISR}, or lower that setting"),
        )
    }));
    found
}

fn topics(inventory: &Inventory) -> Vec<Finding> {
    let having = |test: &dyn Fn(&Settings) -> bool| {
        listed(inventory.topics.iter().filter(|topic| topic.settings.as_ref().is_ok_and(test)).map(|topic| &topic.name))
    };
    let tiered = having(&|settings| is_true(settings, "remote.storage.enable"));
    let tiered = tiered.filter(|_| inventory.remote_topics().is_empty()).map(|topics| {
        Blocker.finding(
            "tiered_topics",
            format!("Vltava cannot read the remote tier of these topics: {topics}"),
            "copy them into topics without tiered storage and delete them (docs/from-kafka.md, \"Tiered topics\")",
        )
    });
    let old = having(&|settings| has_old_format(settings, "message.format.version"))
        .map(|topics| old_format(format!("message.format.version of topics {topics} selects")));
    let single = topics_where(inventory, |replicas, _| replicas == 1).map(|topics| {
        Warning.finding(
            "single_replica",
            format!(
                "these topics have partitions with one replica, which are offline while their broker restarts: {topics}"
            ),
            "add replicas with `vltava topic set-replication-factor`, or accept the outage",
        )
    });
    let unknown = inventory.hidden_topics.clone().into_iter().chain(inventory.unreadable_topics());
    let unknown = unknown.map(|why| Unknown.finding("topics_unknown", why, GRANT));
    [tiered, old, single].into_iter().flatten().chain(unknown).collect()
}

/// The topics with a partition whose replication factor and `min.insync.replicas` pass the test.
fn topics_where(inventory: &Inventory, test: fn(usize, usize) -> bool) -> Option<String> {
    let partitions = inventory.partitions().filter(|(_, partition, min_isr)| test(partition.replicas.len(), *min_isr));
    listed(partitions.map(|(topic, ..)| topic).collect::<BTreeSet<_>>())
}

fn old_format(subject: String) -> Finding {
    Blocker.finding(
        "message_format",
        format!("{subject} a message format from before Kafka 0.11, which Vltava cannot read"),
        "copy the topics that still have such records and delete the originals, then remove the setting",
    )
}

fn has_old_format(settings: &Settings, name: &str) -> bool {
    value(settings, name).is_some_and(|version| OLD_FORMATS.iter().any(|old| version.starts_with(old)))
}
