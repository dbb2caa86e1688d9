//! Decides whether the Vltava nodes of a running cluster can be rolled back, and to which Kafka releases.

use super::{Inventory, Quorum, Report, Software, listed};
use server::inspect::KafkaRejection;
use server::inspect::compatibility::{kafka_releases, unsupported_feature};

pub const DISCARD_FIX: &str = "put the value in the node's configuration file, or change the dynamic config with \
    `vltava config alter` or `delete` while the cluster runs";

#[derive(Clone, Debug, Default)]
pub struct Rollback {
    /// `None` if it is unknown.
    pub is_possible: Option<bool>,
    /// The releases that support the finalized feature levels.
    pub kafka_releases: Vec<&'static str>,
    /// Why it is not possible, or unknown.
    pub notes: Vec<String>,
}

pub fn rollback(inventory: &Inventory) -> Rollback {
    let without_releases =
        |is_possible, note: &str| Rollback { is_possible, kafka_releases: Vec::new(), notes: vec![note.to_owned()] };
    if inventory.uses_zookeeper() {
        return without_releases(Some(false), "the metadata is in ZooKeeper, so only an offline rollback is possible");
    }
    let Some(levels) = inventory.finalized() else {
        return without_releases(None, "no node reported the finalized feature levels");
    };
    if let Some(unsupported) = levels.iter().find_map(|(name, level)| unsupported_feature(name, *level)) {
        return without_releases(None, &unsupported.problem);
    }
    let (mut blockers, mut unknown) = (Vec::new(), Vec::new());
    blockers.extend(listed(inventory.remote_topics()).map(|topics| {
        format!("these topics may have records only in the bucket, which Kafka cannot read: {topics}. Run `vltava topic recall --all`")
    }));
    match &inventory.mirrors {
        Ok(topics) => blockers.extend(unpromoted_mirrors(topics)),
        Err(why) => unknown.push(format!("the mirror links could not be listed: {why}")),
    }
    if matches!(inventory.quorum, Quorum::Unknown(_)) {
        unknown.push("the quorum could not be described".to_owned());
    }
    for (id, node) in &inventory.nodes {
        let vltava = node.report.iter().filter(|report| report.software() == Software::Vltava);
        let rejections = vltava.flat_map(Report::certain_rejections);
        blockers.extend(rejections.map(|rejection| format!("node {id}: {}", discarded_configs(rejection))));
        match node.report.as_ref().map(|report| (report.software(), &report.settings)) {
            Ok((Software::Kafka(_), _)) => {}
            Ok((Software::Vltava, Ok(settings))) => {
                let missing = missing_for_kafka(|name| settings.contains_key(name)).join(", ");
                blockers
                    .extend((!missing.is_empty()).then(|| format!("node {id} lacks {missing}, which Kafka requires")));
            }
            Ok((Software::Vltava, Err(_))) | Err(_) => unknown.push(format!("node {id} could not be inspected")),
        }
    }
    Rollback {
        is_possible: if blockers.is_empty() { unknown.is_empty().then_some(true) } else { Some(false) },
        kafka_releases: kafka_releases(|name| levels.get(name).copied()),
        notes: [blockers, unknown].concat(),
    }
}

pub fn unpromoted_mirrors(topics: &[String]) -> Option<String> {
    listed(topics).map(|topics| {
        format!(
            "these topics are unpromoted mirrors, whose open transactions Kafka would never end: {topics}. While Vltava runs, \
             use `vltava mirror promote`, `failover` or `remove --delete-topics`"
        )
    })
}

pub fn discarded_configs(rejection: &KafkaRejection) -> String {
    let verb = match rejection {
        KafkaRejection::Certain(_) => "would",
        KafkaRejection::Possible(_) => "may",
    };
    format!("a starting Kafka {verb} discard ALL dynamic broker configs, including the retention: {rejection}")
}

/// The settings that are optional in Vltava, and without which Kafka does not start in KRaft mode.
pub fn missing_for_kafka(is_set: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let has = |name: &&str| {
        is_set(name) || *name == "controller.quorum.voters" && is_set("controller.quorum.bootstrap.servers")
    };
    ["process.roles", "controller.listener.names", "controller.quorum.voters"]
        .into_iter()
        .filter(|name| !has(name))
        .collect()
}
