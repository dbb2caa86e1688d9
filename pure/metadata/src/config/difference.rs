//! Finds the settings that are set, have no effect here, and would change Kafka's behavior.

use super::{Definition, Impact, ResourceKind, Status, definitions, listener, table};
use crate::schema_validation::{KEY_STRATEGY, VALUE_STRATEGY};
use std::fmt;

/// Confluent's brokers accept any class for these.
const STRATEGIES: [&str; 2] = [KEY_STRATEGY, VALUE_STRATEGY];

/// One such setting. It is displayed as `NAME=VALUE`, unless the value is secret or unknown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Difference {
    pub name: String,
    value: Option<String>,
    /// What Vltava does instead.
    pub instead: &'static str,
}

impl Difference {
    /// `name` may have a listener prefix. A value that Kafka does not reveal is assumed not to be the default.
    #[must_use]
    pub fn of(kind: ResourceKind, name: &str, value: Option<&str>) -> Option<Difference> {
        let definition = listener::definition(kind, name).or_else(|| removed(kind).find(|it| it.name == name))?;
        let instead = instead(definition)?;
        if STRATEGIES.contains(&name) && value.is_none_or(|value| definition.accept(value).is_ok()) {
            return None;
        }
        let is_default = |value: &str| match definition.default() {
            Some(default) => definition.parse(value) == definition.parse(default),
            None => value.trim().is_empty(),
        };
        if value.is_some_and(is_default) {
            return None;
        }
        let value = value.filter(|_| !definition.is_sensitive()).map(str::to_owned);
        Some(Difference { name: name.to_owned(), value, instead })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => write!(f, "{}={value}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// The names of the settings that can be a [`Difference`].
pub fn behavior_changing(kind: ResourceKind) -> impl Iterator<Item = &'static str> {
    definitions(kind).chain(removed(kind)).filter(|it| instead(it).is_some()).map(|it| it.name)
}

fn removed(kind: ResourceKind) -> impl Iterator<Item = &'static Definition> {
    table::REMOVED.iter().filter(move |(of, _)| *of == kind).map(|(_, definition)| definition)
}

fn instead(definition: &Definition) -> Option<&'static str> {
    match definition.status {
        Status::NotActive { why, impact: Impact::ChangesBehavior } => {
            Some(why.trim_start_matches("Not active: ").trim_end_matches('.'))
        }
        Status::Active if STRATEGIES.contains(&definition.name) => Some(
            "only Confluent's three strategies are supported, and a validated topic with another rejects all records",
        ),
        Status::NotActive { impact: Impact::None, .. } | Status::Active => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(kind: ResourceKind, setting: &str, is_reported: bool) {
        let (name, value) = setting.split_once('=').map_or((setting, None), |(name, value)| (name, Some(value)));
        let found = Difference::of(kind, name, value).map(|it| it.to_string());
        assert_eq!(found.as_deref(), is_reported.then_some(setting));
    }

    #[test]
    fn only_values_that_would_change_behavior_are_reported() {
        use ResourceKind::{Broker, Group, Topic};
        check(Broker, "metadata.max.retention.ms=1", true);
        check(Broker, "metadata.max.retention.ms= 604800000", false);
        check(Broker, "remote.log.storage.system.enable=FALSE", false);
        check(Broker, "ssl.provider=", false);
        check(Broker, "listener.name.outside.ssl.provider=BCFIPS", true);
        check(Broker, "listener.name.outside.plain.sasl.login.class", true);
        check(Broker, "log.message.timestamp.difference.max.ms=1000", true);
        check(Broker, "num.io.threads=64", false);
        check(Broker, "log.cleaner.io.max.bytes.per.second=1000", false);
        check(Broker, "a.plugin.option=1", false);
        check(Topic, "remote.copy.lag.ms=1000", true);
        check(Topic, "message.timestamp.difference.max.ms=1000", true);
        check(Topic, "metadata.max.retention.ms=1", false);
        check(Topic, "confluent.key.subject.name.strategy=com.example.Strategy", true);
        check(
            Topic,
            "confluent.key.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy",
            false,
        );
        check(Group, "streams.assignor.name=custom", true);
    }
}
