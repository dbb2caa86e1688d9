//! Which topic settings and cluster defaults a manifest manages, and how their values are read, compared and shown.

use crate::units;
use metadata::config::{self, Definition, Kind, ResourceKind, UpdateMode, Value};
use operations::throttle;
use std::collections::BTreeSet;
use vltava_client::Text;

/// The state of a reassignment, decommission, migration or restore. Copying or reverting it would start or break one.
pub fn is_operational(name: &str) -> bool {
    let of_cluster = [
        metadata::balancer::DECOMMISSIONED,
        config::METADATA_HOME,
        config::RETENTION_PAUSED,
        "vltava.remote.read.only",
    ];
    let of_topic = [throttle::LEADERS, throttle::FOLLOWERS, config::REMOTE_TOPIC_ID];
    of_cluster.contains(&name) || of_topic.contains(&name) || throttle::RATES.contains(&name)
}

fn definition(kind: ResourceKind, name: &str) -> Option<&'static Definition> {
    config::find(kind, config::split_listener(name).map_or(name, |(_, rest)| rest))
}

pub fn check_name(kind: ResourceKind, name: &str) -> Result<(), String> {
    if is_operational(name) {
        return Err(format!("{name} is the state of an operation: change it with `vltava config alter`"));
    }
    let is_default = kind == ResourceKind::Broker;
    let Some(known) = definition(kind, name) else {
        let dotted = name.to_lowercase().replace(['_', '-'], ".");
        return match config::intended(kind, &dotted).or_else(|| config::intended(kind, &format!("log.{dotted}"))) {
            Some(meant) => Err(format!("unknown setting `{name}`: did you mean `{meant}`?")),
            // Kafka stores a default of any name.
            None if is_default => Err(format!("unknown broker setting `{name}`")),
            // Another version or vendor may have it, and the broker rejects it otherwise.
            None => Ok(()),
        };
    };
    if known.is_sensitive() {
        return Err(format!("{name} is a secret, which does not belong in a manifest: use `vltava config alter`"));
    }
    if is_default && known.mode != UpdateMode::ClusterWide {
        return Err(format!("{name} cannot be a cluster default: set it in each broker's configuration"));
    }
    Ok(())
}

/// The value to send to a broker.
pub fn parse(kind: ResourceKind, name: &str, text: &str) -> Result<Text, String> {
    let Some(known) = definition(kind, name) else { return Ok(text.trim().into()) };
    // The broker checks the range, which differs between versions.
    if is_integer(known) {
        return Ok(units::parse(name, text)?.to_string().into());
    }
    known.accept(text).map(|_| text.trim().into())
}

pub fn show(kind: ResourceKind, name: &str, text: &str) -> String {
    if definition(kind, name).is_some_and(is_integer) { units::show(name, text) } else { text.to_owned() }
}

fn is_integer(known: &Definition) -> bool {
    matches!(known.kind, Kind::Short | Kind::Int | Kind::Long)
}

/// Brokers normalize what they report, such as `1` to `1.0`.
pub fn is_same(kind: ResourceKind, name: &str, values: [&str; 2]) -> bool {
    values[0] == values[1]
        || match values.map(|text| definition(kind, name)?.parse(text).ok()) {
            [Some(Value::List(one)), Some(Value::List(other))] if name.ends_with("cleanup.policy") => {
                BTreeSet::from_iter(one) == BTreeSet::from_iter(other)
            }
            [one, other] => one.is_some() && one == other,
        }
}
