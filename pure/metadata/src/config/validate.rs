//! Applies and validates AlterConfigs and IncrementalAlterConfigs changes to one resource.

use super::definition::{Definition, UpdateMode, split};
use super::{Overrides, Resource, ResourceKind, Settings, TopicConfig, group, listener, nearest, topic};
use crate::api_error::refuse;
use crate::{Refused, remote_storage, schema_validation};
use types::limits::STRING_BYTES_MAX;
use types::{ErrorCode, Text};

/// An IncrementalAlterConfigs operation on one config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Set(Text),
    /// Reverts to the default.
    Delete,
    /// Adds the elements that the list does not contain yet.
    Append(Text),
    Subtract(Text),
}

impl Operation {
    /// Converts the wire representation.
    pub fn read(code: i8, name: &str, value: Option<Text>) -> Result<Operation, Refused> {
        let value = || value.ok_or_else(|| null_value(name));
        match code {
            0 => Ok(Operation::Set(value()?)),
            1 => Ok(Operation::Delete),
            2 => Ok(Operation::Append(value()?)),
            3 => Ok(Operation::Subtract(value()?)),
            _ => Err(Refused::new(ErrorCode::INVALID_REQUEST, format!("Unknown operation {code} on {name}"))),
        }
    }
}

/// The values of a resource after `operations`, validated as a whole.
pub fn alter(
    settings: &Settings,
    resource: &Resource,
    current: &Overrides,
    operations: &[(Text, Operation)],
) -> Result<Overrides, Refused> {
    refuse_duplicates(operations.iter().map(|(name, _)| name))?;
    let mut values = current.clone();
    for (name, operation) in operations {
        // Any name may be deleted, even an unknown or unset one.
        if *operation == Operation::Delete {
            values.remove(name);
            continue;
        }
        let definition = known(resource, name)?;
        // These strings are slices of the request's buffer, so stored ones are copied.
        match operation {
            Operation::Set(value) => drop(values.insert(name.detached(), Text::from(value.trim()))),
            Operation::Delete => (),
            Operation::Append(value) | Operation::Subtract(value) => {
                let verb = if matches!(operation, Operation::Append(_)) { "APPEND" } else { "SUBTRACT" };
                if definition.kind != super::Kind::List {
                    return refuse!(INVALID_CONFIG, "Cannot {verb}: {name} is not a list.");
                }
                check_length(name, value)?;
                let base = values.get(name).cloned().or_else(|| default_text(settings, resource, definition));
                let list = change_list(&base.unwrap_or_default(), value, matches!(operation, Operation::Append(_)));
                values.insert(name.detached(), Text::from(list));
            }
        }
    }
    // Names that Kafka or another release stored are kept, and must not block changes to other names.
    let recognized = values.iter().filter(|(name, _)| listener::definition(resource.kind, name).is_some());
    validate(settings, resource, &recognized.map(|(name, value)| (name.clone(), value.clone())).collect())?;
    let set = operations.iter().filter(|(_, operation)| *operation != Operation::Delete);
    check_dynamic(resource, set.map(|(name, _)| name))?;
    Ok(values)
}

/// The configs of a resource after AlterConfigs, which removes those that it does not list.
pub fn replace(settings: &Settings, resource: &Resource, given: &[(Text, Option<Text>)]) -> Result<Overrides, Refused> {
    refuse_duplicates(given.iter().map(|(name, _)| name))?;
    // Null values are rejected before names and values are validated.
    if let Some((name, _)) = given.iter().find(|(_, value)| value.is_none()) {
        return Err(null_value(name));
    }
    let mut values = Overrides::new();
    for (name, value) in given.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))) {
        known(resource, name)?;
        values.insert(name.detached(), Text::from(value.trim()));
    }
    validate(settings, resource, &values)?;
    check_dynamic(resource, given.iter().map(|(name, _)| name))?;
    Ok(values)
}

/// Checks all values that a resource would have.
pub fn validate(settings: &Settings, resource: &Resource, values: &Overrides) -> Result<(), Refused> {
    for (name, value) in values {
        check_length(name, value)?;
        let definition = known(resource, name)?;
        definition.accept(value).map_err(|problem| Refused::new(invalid_value(resource.kind, name), problem))?;
    }
    match resource.kind {
        ResourceKind::Topic => validate_topic(settings, &resource.name, values),
        ResourceKind::Group => validate_group(settings, values),
        ResourceKind::Broker => validate_broker(settings, resource, values),
        ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => Ok(()),
    }
}

/// Checks consistency only with this broker's own settings: the static settings of other brokers are unknown here.
fn validate_broker(settings: &Settings, resource: &Resource, values: &Overrides) -> Result<(), Refused> {
    for (name, value) in values {
        if listener::is_limit(name) && value.parse() == Ok(0) {
            return refuse!(
                INVALID_REQUEST,
                "{name}=0 would reject all connections, including those needed to undo the change"
            );
        }
    }
    // A dedicated controller lacks the brokers' static settings. The node that receives a change of the defaults checks it.
    let is_broker = !matches!(settings.get(setting!("process.roles")), [role] if *role == "controller");
    let is_known = resource.name.is_empty() && is_broker || resource.name.parse() == Ok(settings.node_id().0);
    if is_known { check_consistency(settings, resource, values) } else { Ok(()) }
}

/// Checks that the dynamic configs of a broker, or their defaults, fit the other settings of this node.
pub fn check_consistency(settings: &Settings, resource: &Resource, values: &Overrides) -> Result<(), Refused> {
    match settings.problem_after(resource, values) {
        Some(problem) => Err(Refused::new(ErrorCode::INVALID_REQUEST, problem)),
        None => Ok(()),
    }
}

/// Kafka's error code for a value of the wrong type or out of range.
fn invalid_value(kind: ResourceKind, name: &str) -> ErrorCode {
    match kind {
        ResourceKind::ClientMetrics if name == "match" => ErrorCode::INVALID_CONFIG,
        ResourceKind::Broker | ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => ErrorCode::INVALID_REQUEST,
        ResourceKind::Topic | ResourceKind::Group => ErrorCode::INVALID_CONFIG,
    }
}

/// A group's own values stay within the bounds that the broker sets for its protocol.
fn validate_group(settings: &Settings, values: &Overrides) -> Result<(), Refused> {
    for (name, value) in values {
        let Ok(value) = value.parse::<i64>() else { continue };
        for (which, allows) in [("min", i64::le as fn(&i64, &i64) -> bool), ("max", i64::ge)] {
            if let Some(limit) = group::bound(name, which).filter(|limit| !allows(&settings.get(*limit), &value)) {
                return refuse!(INVALID_CONFIG, "{name} is {value}, but {limit} is {}", settings.get(limit));
            }
        }
    }
    if values.get("errors.deadletterqueue.topic.name").is_some_and(|topic| topic.starts_with("__")) {
        return refuse!(INVALID_CONFIG, "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'");
    }
    for (heartbeat, session) in super::consistency::HEARTBEATS {
        let [(heartbeat, heartbeat_ms), (session, session_ms)] = [heartbeat, session].map(|setting| {
            let name = setting.name.trim_start_matches("group.");
            (name, values.get(name).and_then(|own| own.parse().ok()).unwrap_or_else(|| settings.get(setting)))
        });
        if session_ms <= heartbeat_ms {
            return refuse!(INVALID_CONFIG, "{session} must be greater than {heartbeat}");
        }
    }
    Ok(())
}

fn check_length(name: &str, value: &str) -> Result<(), Refused> {
    if value.len() > STRING_BYTES_MAX {
        return refuse!(INVALID_CONFIG, "The value of {name} is longer than {STRING_BYTES_MAX} bytes.");
    }
    Ok(())
}

fn validate_topic(settings: &Settings, topic: &str, values: &Overrides) -> Result<(), Refused> {
    let refuse = |message: String| Err(Refused::new(ErrorCode::INVALID_CONFIG, message));
    let config = TopicConfig::effective(settings, values);
    let (low, high) = (config.min_compaction_lag_ms, config.max_compaction_lag_ms);
    if low > high {
        return refuse(format!(
            "conflict topic config setting min.compaction.lag.ms ({low}) > max.compaction.lag.ms ({high})"
        ));
    }
    schema_validation::check_topic(settings, topic, values)?;
    remote_storage::validate_topic(settings, &config)
}

fn known(resource: &Resource, name: &str) -> Result<&'static Definition, Refused> {
    listener::definition(resource.kind, name).ok_or_else(|| {
        let what = match resource.kind {
            ResourceKind::Topic => "topic config name",
            ResourceKind::Broker | ResourceKind::BrokerLogger => "broker config name",
            ResourceKind::ClientMetrics => "client metrics configuration",
            ResourceKind::Group => "group config name",
        };
        let hint = match topic::of_broker_setting(name).filter(|_| resource.kind == ResourceKind::Topic) {
            Some(meant) => Some(format!(" (this is a broker setting; for a topic, set {meant})")),
            None => nearest(resource.kind, name).map(|meant| format!(" (did you mean {meant}?)")),
        };
        let code = match resource.kind {
            ResourceKind::ClientMetrics => ErrorCode::INVALID_REQUEST,
            _ => ErrorCode::INVALID_CONFIG,
        };
        Refused::new(code, format!("Unknown {what}: {name}{}", hint.unwrap_or_default()))
    })
}

pub(super) const DEMOTION_PREFIX: &str = "vltava.demotion.";

/// Rejects broker configs whose update mode does not allow this dynamic change.
fn check_dynamic<'a>(resource: &Resource, names: impl Iterator<Item = &'a Text>) -> Result<(), Refused> {
    if resource.kind != ResourceKind::Broker {
        return Ok(());
    }
    for name in names {
        let is_of_listener =
            ["ssl.key.", "ssl.keystore.", "ssl.truststore."].iter().any(|start| name.starts_with(start));
        let reason = match known(resource, name)?.mode {
            UpdateMode::PerBroker if is_of_listener => {
                "These security settings need a listener.name.NAME. prefix to change at runtime"
            }
            UpdateMode::ReadOnly => "Cannot update these configs dynamically",
            UpdateMode::PerBroker if resource.name.is_empty() => {
                "These settings can be changed only for one broker, not as a cluster default"
            }
            UpdateMode::ClusterWide if name.starts_with(DEMOTION_PREFIX) && !resource.name.is_empty() => {
                "These settings can be changed only as a cluster default, because the controller applies them"
            }
            UpdateMode::PerBroker | UpdateMode::ClusterWide => continue,
        };
        return Err(Refused::new(ErrorCode::INVALID_REQUEST, format!("{reason}: [{name}]")));
    }
    Ok(())
}

fn refuse_duplicates<'a>(names: impl Iterator<Item = &'a Text>) -> Result<(), Refused> {
    let mut seen = std::collections::BTreeSet::new();
    for name in names {
        if !seen.insert(name) {
            return refuse!(INVALID_REQUEST, "Error due to duplicate config keys: {name}");
        }
    }
    Ok(())
}

fn null_value(name: &str) -> Refused {
    Refused::new(ErrorCode::INVALID_REQUEST, format!("Null value not supported for : {name}"))
}

fn default_text(settings: &Settings, resource: &Resource, definition: &Definition) -> Option<Text> {
    match resource.kind {
        ResourceKind::Topic => topic::effective_text(settings, &Overrides::new(), definition),
        ResourceKind::Broker => settings.effective_text(definition),
        ResourceKind::BrokerLogger | ResourceKind::ClientMetrics | ResourceKind::Group => {
            definition.default().map(Text::from_static)
        }
    }
}

/// An appended empty element is kept, so that validation rejects the resulting list.
fn change_list(base: &str, change: &str, append: bool) -> String {
    let mut words: Vec<&str> = split(base).collect();
    for word in change.split(',').map(str::trim) {
        match words.iter().position(|known| *known == word) {
            None if append => words.push(word),
            Some(at) if !append => drop(words.remove(at)),
            None | Some(_) => (),
        }
    }
    words.join(",")
}
