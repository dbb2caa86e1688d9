//! The dynamic broker configs that Apache Kafka refuses to apply.
//!
//! Kafka validates the cluster defaults as a whole against the values that it is running with, and likewise a broker's own
//! configs. After one rejected value it logs an error and runs without **any** of them, including the retention. A start
//! counts as a change from the static values, unless a metadata snapshot happens to hold the configs.

use super::{Overrides, Resource, Setting, Settings, Source, consistency, listener, topic};
use crate::api_error::refuse;
use crate::{MetadataVersion, Refused};
use std::fmt;
use types::Text;

const RECOVERY_THREADS: &str = "num.recovery.threads.per.data.dir";
const NETWORK_THREADS: &str = "num.network.threads";
const REPORTERS: &str = "metric.reporters";

/// The sizes that Kafka at most halves or doubles in one change. They have no effect here.
pub(super) const THREAD_POOLS: [Setting<i64>; 10] = [
    setting!("background.threads"),
    setting!("log.cleaner.threads"),
    setting!("num.io.threads"),
    setting!(NETWORK_THREADS),
    setting!(RECOVERY_THREADS),
    setting!("num.replica.fetchers"),
    setting!("remote.log.manager.copier.thread.pool.size"),
    setting!("remote.log.manager.expiration.thread.pool.size"),
    setting!("remote.log.manager.follower.thread.pool.size"),
    setting!("remote.log.reader.threads"),
];
/// Those that a dedicated controller has.
const CONTROLLER_POOLS: [Setting<i64>; 2] = [setting!("num.io.threads"), setting!(NETWORK_THREADS)];

/// A reason for Kafka to discard dynamic configs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KafkaRejection {
    Certain(String),
    /// It depends on Kafka's class path or files.
    Possible(String),
}

impl fmt::Display for KafkaRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (KafkaRejection::Certain(reason) | KafkaRejection::Possible(reason)) = self;
        f.write_str(reason)
    }
}

/// The Kafka node that applies the configs.
#[derive(Clone, Copy)]
struct Node {
    pools: &'static [Setting<i64>],
    /// Its release supports at least this.
    metadata_version: MetadataVersion,
}

impl Settings {
    /// Why Kafka would discard dynamic configs if it started with these settings, in a cluster at this `metadata.version`.
    #[must_use]
    pub fn kafka_rejections(&self, metadata_version: i16) -> Vec<KafkaRejection> {
        let is_controller = matches!(self.get(setting!("process.roles")), [role] if *role == "controller");
        let pools: &[Setting<i64>] = if is_controller { &CONTROLLER_POOLS } else { &THREAD_POOLS };
        Node { pools, metadata_version: MetadataVersion(metadata_version) }.start(self)
    }
}

/// Rejects new dynamic configs of a broker, or defaults, that Kafka would discard now or at its next start. The static
/// settings of this node stand in for those of the others.
pub fn check_change_for_kafka(
    settings: &Settings,
    metadata_version: MetadataVersion,
    resource: &Resource,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refused> {
    let node = Node { pools: &THREAD_POOLS, metadata_version };
    let is_own = resource.name.parse() == Ok(settings.node_id().0);
    // This node's own values must not hide a default from the check.
    for base in [settings.without(Source::DynamicBroker), settings.clone()] {
        let [before, after] = [current, next].map(|values| base.with_overrides(resource, values));
        let known = node.start(&before);
        let all = node.step(&before, &after).into_iter().chain(node.start(&after));
        // Plugins and key stores of this node matter only at its rollback, which checks again.
        let applies = |rejection: &KafkaRejection| !is_own || matches!(rejection, KafkaRejection::Certain(_));
        refuse_first(all.filter(|rejection| !known.contains(rejection) && applies(rejection)))?;
    }
    Ok(())
}

fn refuse_first(mut rejections: impl Iterator<Item = KafkaRejection>) -> Result<(), Refused> {
    match rejections.next() {
        Some(KafkaRejection::Certain(reason)) => {
            refuse!(INVALID_REQUEST, "A node of this cluster runs Apache Kafka, which would reject this: {reason}.")
        }
        Some(KafkaRejection::Possible(reason)) => {
            refuse!(INVALID_REQUEST, "Cannot check this for the Kafka nodes: {reason}. Send it to a Kafka broker.")
        }
        None => Ok(()),
    }
}

impl Node {
    /// Kafka applies the defaults and the broker's own configs one after the other, in either order.
    fn start(self, settings: &Settings) -> Vec<KafkaRejection> {
        let defaults = settings.without(Source::DynamicBroker);
        let file = defaults.without(Source::DynamicDefaultBroker);
        let mut found = Vec::new();
        for (before, after) in [(&file, &defaults), (&defaults, settings), (&file, settings)] {
            for rejection in self.step(before, after) {
                if !found.contains(&rejection) {
                    found.push(rejection);
                }
            }
        }
        found
    }

    fn step(self, before: &Settings, after: &Settings) -> Vec<KafkaRejection> {
        let changed: Vec<(Text, Text)> =
            after.dynamic().filter(|pair| !before.dynamic().any(|old| old == *pair)).collect();
        let certain = self.resized_pools(before, after, &changed).into_iter();
        let certain = certain.chain(inconsistencies(before, after, &changed)).chain(fixed_listener_config(&changed));
        let possible = new_reporters(before, after).chain(new_key_stores(&changed));
        certain.map(KafkaRejection::Certain).chain(possible.map(KafkaRejection::Possible)).collect()
    }

    fn resized_pools(self, before: &Settings, after: &Settings, changed: &[(Text, Text)]) -> Vec<String> {
        let size = |settings: &Settings, pool: Setting<i64>| match settings.has(pool) {
            // The default of Kafka 3.9.
            false if pool.name == RECOVERY_THREADS && self.metadata_version < MetadataVersion::KAFKA_4_0 => 1,
            _ => settings.get(pool),
        };
        let general = self.pools.iter().map(|pool| (pool.name, size(before, *pool), size(after, *pool)));
        let of_listeners = changed.iter().filter_map(|(name, value)| {
            listener::split_listener(name).filter(|(_, rest)| *rest == NETWORK_THREADS)?;
            let own = before.listener_values().find(|(_, known, _)| *known == name);
            let old =
                own.and_then(|(.., old)| old.parse().ok()).unwrap_or_else(|| before.get(setting!(NETWORK_THREADS)));
            Some((name.as_str(), old, value.parse().ok()?))
        });
        let rejected = general
            .chain(of_listeners)
            .filter(|(_, old, new)| old != new && !((old / 2).max(1)..=old.saturating_mul(2)).contains(new));
        rejected
            .map(|(name, old, new)| format!("{name} can be at most halved or doubled, not changed from {old} to {new}"))
            .collect()
    }
}

/// Kafka checks the local retention whenever a default of the topics changes, even if only static values conflict.
fn inconsistencies(before: &Settings, after: &Settings, changed: &[(Text, Text)]) -> Vec<String> {
    let affects_topics = changed.iter().any(|(name, _)| topic::of_broker_setting(name).is_some());
    let tolerated = if affects_topics { consistency::problems(before) } else { consistency::dynamic_problems(before) };
    consistency::dynamic_problems(after).into_iter().filter(|problem| !tolerated.contains(problem)).collect()
}

/// When a setting of all listeners changes, Kafka requires the settings of single SASL mechanisms to stay as they are.
fn fixed_listener_config(changed: &[(Text, Text)]) -> Option<String> {
    let names = || changed.iter().map(|(name, _)| name.as_str());
    let is_general = |name: &&str| {
        listener::split_listener(name).is_none()
            && (listener::is_security(name) || listener::is_limit(name) || *name == NETWORK_THREADS)
    };
    let is_of_mechanism = |name: &&str| listener::split_listener(name).is_some_and(|(_, rest)| rest.contains(".sasl."));
    let (general, fixed) = (names().find(is_general)?, names().find(is_of_mechanism)?);
    Some(format!("{fixed} cannot change together with {general}"))
}

fn new_reporters<'a>(before: &'a Settings, after: &'a Settings) -> impl Iterator<Item = String> + 'a {
    let added =
        after.get(setting!(REPORTERS)).iter().filter(|reporter| !before.get(setting!(REPORTERS)).contains(reporter));
    added.map(|reporter| format!("the class {reporter} in {REPORTERS} must be on Kafka's class path"))
}

fn new_key_stores(changed: &[(Text, Text)]) -> impl Iterator<Item = String> + '_ {
    let is_key_store =
        |name: &str| name.ends_with("ssl.keystore.location") || name.ends_with("ssl.keystore.certificate.chain");
    let stores = changed.iter().filter(move |(name, _)| is_key_store(name));
    stores.map(|(name, _)| {
        format!("the certificate in {name} must have the subject and the names of the one that it replaces")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ResourceKind;
    use expect_test::expect;

    /// `file:`, `all:` or `own:`, followed by `NAME=VALUE`.
    fn settings(line: &str) -> Settings {
        Settings::described(line.split_whitespace().map(|word| {
            let (source, pair) = word.split_once(':').expect("a source");
            let (name, value) = pair.split_once('=').expect("NAME=VALUE");
            let source = match source {
                "own" => Source::DynamicBroker,
                "all" => Source::DynamicDefaultBroker,
                _ => Source::StaticBroker,
            };
            (source, name, value)
        }))
    }

    #[test]
    fn a_start_is_a_change_from_the_static_values() {
        let lines = [
            "all:num.io.threads=16 all:log.retention.ms=-1",
            "all:num.io.threads=32 all:log.retention.ms=-1",
            "file:num.io.threads=32 all:num.io.threads=32",
            "all:num.io.threads=16 own:num.io.threads=4",
            "all:num.io.threads=16 own:num.io.threads=32",
            "all:log.cleaner.threads=3",
            "all:remote.log.manager.copier.thread.pool.size=4",
            "file:process.roles=controller all:num.replica.fetchers=8",
            "own:listener.name.a.num.network.threads=7",
            "file:log.retention.hours=1 all:log.local.retention.ms=-1",
            "file:log.retention.hours=1 file:log.local.retention.ms=-1 all:max.connections=9",
            "file:log.retention.hours=1 file:log.local.retention.ms=-1 all:message.max.bytes=9",
            "own:listener.name.a.plain.sasl.jaas.config=x own:max.connections=9",
            "all:metric.reporters=a.B own:listener.name.a.ssl.keystore.location=x",
        ];
        let result = |line: &&str| {
            let found = settings(line).kafka_rejections(30);
            format!("{line}\n{}", found.iter().map(|rejection| format!("    {rejection:?}\n")).collect::<String>())
        };
        expect![[r#"
            all:num.io.threads=16 all:log.retention.ms=-1
            all:num.io.threads=32 all:log.retention.ms=-1
                Certain("num.io.threads can be at most halved or doubled, not changed from 8 to 32")
            file:num.io.threads=32 all:num.io.threads=32
            all:num.io.threads=16 own:num.io.threads=4
                Certain("num.io.threads can be at most halved or doubled, not changed from 16 to 4")
            all:num.io.threads=16 own:num.io.threads=32
                Certain("num.io.threads can be at most halved or doubled, not changed from 8 to 32")
            all:log.cleaner.threads=3
                Certain("log.cleaner.threads can be at most halved or doubled, not changed from 1 to 3")
            all:remote.log.manager.copier.thread.pool.size=4
                Certain("remote.log.manager.copier.thread.pool.size can be at most halved or doubled, not changed from 10 to 4")
            file:process.roles=controller all:num.replica.fetchers=8
            own:listener.name.a.num.network.threads=7
                Certain("listener.name.a.num.network.threads can be at most halved or doubled, not changed from 3 to 7")
            file:log.retention.hours=1 all:log.local.retention.ms=-1
                Certain("log.local.retention.ms=-1 must not exceed log.retention.ms=3600000")
            file:log.retention.hours=1 file:log.local.retention.ms=-1 all:max.connections=9
            file:log.retention.hours=1 file:log.local.retention.ms=-1 all:message.max.bytes=9
                Certain("log.local.retention.ms=-1 must not exceed log.retention.ms=3600000")
            own:listener.name.a.plain.sasl.jaas.config=x own:max.connections=9
                Certain("listener.name.a.plain.sasl.jaas.config cannot change together with max.connections")
            all:metric.reporters=a.B own:listener.name.a.ssl.keystore.location=x
                Possible("the class a.B in metric.reporters must be on Kafka's class path")
                Possible("the certificate in listener.name.a.ssl.keystore.location must have the subject and the names of the one that it replaces")
        "#]].assert_eq(&lines.iter().map(result).collect::<String>());
        let recovery = settings("all:num.recovery.threads.per.data.dir=4");
        assert_eq!([21, 22].map(|level| recovery.kafka_rejections(level).len()), [1, 0]);
    }

    #[test]
    fn a_change_must_apply_now_and_at_the_next_start() {
        let accepts = |line: &str, broker: &str, current: &str, next: &str| {
            let [current, next] =
                [current, next].map(|size| Overrides::from([(Text::from("num.io.threads"), Text::from(size))]));
            let resource = Resource::new(ResourceKind::Broker, broker);
            check_change_for_kafka(&settings(line), MetadataVersion(30), &resource, &current, &next).is_ok()
        };
        assert!(accepts("", "", "8", "16") && accepts("", "", "64", "64"));
        assert!(!accepts("", "", "16", "32") && !accepts("", "", "16", "4"));
        assert!(!accepts("own:num.io.threads=8", "", "8", "32"));
        assert!(!accepts("", "1", "8", "32") && !accepts("", "2", "8", "32"));
    }
}
