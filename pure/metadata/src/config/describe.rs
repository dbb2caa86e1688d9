//! DescribeConfigs: the value, source and synonyms of each setting of a resource.

use super::definition::{Definition, Kind, UpdateMode};
use super::{Overrides, Resource, ResourceKind, Settings, Source, definitions, listener, topic};
use crate::Refused;
use crate::api_error::refuse;
use crate::default_replication::{self, IMPLIED_MINIMUM, MINIMUM, STATUS};
use crate::image::Image;
use types::{ErrorCode, Text};

const DEFAULT_FACTOR: &str = "default.replication.factor";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: Text,
    /// `None` if the setting is unset or sensitive.
    pub value: Option<Text>,
    pub source: Source,
    pub read_only: bool,
    pub sensitive: bool,
    pub kind: Kind,
    pub documentation: &'static str,
    /// All sources of the value in order of precedence. The first is effective.
    pub synonyms: Vec<Synonym>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    pub name: Text,
    pub value: Option<Text>,
    pub source: Source,
}

/// Describes the configs of a resource, or only those in `names`. `settings` are those of the responding broker, with
/// its dynamic configs applied.
pub fn describe(
    resource: &Resource,
    image: &Image,
    settings: &Settings,
    names: Option<&[Text]>,
) -> Result<Vec<ConfigEntry>, Refused> {
    check(resource, image, settings)?;
    let empty = Overrides::new();
    let set = image.overrides(resource).unwrap_or(&empty);
    let wanted = |definition: &&Definition| match names {
        Some(names) => names.iter().any(|name| *name == definition.name),
        None => !definition.internal || resource.kind == ResourceKind::Topic && set.contains_key(definition.name),
    };
    let topic = image.topic_by_name(&resource.name).filter(|_| resource.kind == ResourceKind::Topic);
    let implies_minimum = topic.is_some_and(|topic| image.implies_minimum(topic));
    let entries = definitions(resource.kind).filter(wanted).map(|definition| match resource.kind {
        ResourceKind::Topic => topic_entry(settings, set, definition, implies_minimum),
        // Applications such as Debezium read it, and ask for that many replicas.
        ResourceKind::Broker if definition.name == DEFAULT_FACTOR && !settings.is_set(DEFAULT_FACTOR) => {
            default_entry(definition, true, default_replication::factor(image, settings).to_string().into())
        }
        ResourceKind::Broker | ResourceKind::BrokerLogger => broker_entry(settings, resource, definition),
        ResourceKind::ClientMetrics => dynamic_entry(set, definition, Source::ClientMetrics, Vec::new()),
        ResourceKind::Group => group_entry(image, settings, set, definition),
    });
    let mut prefixed = if resource.kind == ResourceKind::Broker { listener_entries(settings) } else { Vec::new() };
    prefixed.retain(|entry| names.is_none_or(|names| names.contains(&entry.name)));
    let asked = topic.filter(|_| names.is_some_and(|names| names.iter().any(|name| *name == STATUS)));
    let status = asked.map(|topic| status_entry(default_replication::status(image, settings, topic)));
    let entries = entries.chain(prefixed).chain(status);
    // The cluster-wide default resource lists only the configs that were set on it.
    let all_brokers = resource.kind == ResourceKind::Broker && resource.name.is_empty();
    // A tool that wrote back a minimum which nobody has set would lower that of all replicated topics.
    let hides_minimum = crate::controller::is_minimum_stored_by_default(image, settings);
    let is_set =
        |entry: &ConfigEntry| entry.source == Source::DynamicDefaultBroker && !(hides_minimum && entry.name == MINIMUM);
    Ok(entries.filter(|entry| !all_brokers || is_set(entry)).collect())
}

fn check(resource: &Resource, image: &Image, settings: &Settings) -> Result<(), Refused> {
    let (name, own) = (&resource.name, settings.node_id().0);
    let message = match resource.kind {
        ResourceKind::Topic => {
            crate::names::validate_topic(name)?;
            if image.topic_by_name(name).is_none() {
                return refuse!(UNKNOWN_TOPIC_OR_PARTITION, "The topic '{name}' does not exist.");
            }
            return Ok(());
        }
        ResourceKind::Broker if !name.is_empty() && name.parse() != Ok(own) => {
            format!("This is broker {own}; it cannot describe broker {name}.")
        }
        // Only the broker itself knows its loggers.
        ResourceKind::BrokerLogger if name.parse() != Ok(own) => {
            "The name of a broker logger resource must be the id of the broker that receives the request".to_owned()
        }
        ResourceKind::ClientMetrics if name.is_empty() => "A client metrics subscription needs a name.".to_owned(),
        ResourceKind::Group if name.is_empty() => "Group name must not be empty".to_owned(),
        _ => return Ok(()),
    };
    Err(Refused::new(ErrorCode::INVALID_REQUEST, message))
}

/// A topic's configs for the CreateTopics response, which omits synonyms.
pub(crate) fn topic_entries(settings: &Settings, set: &Overrides, implies_minimum: bool) -> Vec<ConfigEntry> {
    let described = definitions(ResourceKind::Topic).filter(|definition| !definition.internal);
    described.map(|definition| topic_entry(settings, set, definition, implies_minimum)).collect()
}

/// A default that depends on the cluster.
fn default_entry(definition: &Definition, read_only: bool, value: Text) -> ConfigEntry {
    entry(definition, read_only, vec![(definition.name, Source::Default, value)])
}

fn status_entry(status: &'static str) -> ConfigEntry {
    ConfigEntry {
        name: Text::from_static(STATUS),
        value: Some(Text::from_static(status)),
        source: Source::Default,
        read_only: true,
        sensitive: false,
        kind: Kind::String,
        documentation: "Whether the topic gains replicas when brokers join, or the health code single_replica names it.",
        synonyms: Vec::new(),
    }
}

fn topic_entry(settings: &Settings, set: &Overrides, definition: &Definition, implies_minimum: bool) -> ConfigEntry {
    if implies_minimum && definition.name == MINIMUM {
        return default_entry(definition, false, Text::from_static(IMPLIED_MINIMUM));
    }
    let names = topic::synonyms(definition.name).iter().map(|fallbacks| fallbacks.name);
    let fallbacks = topic::synonym_values(settings, &names.collect::<Vec<_>>());
    let value = topic::effective_text(settings, set, definition).map(|value| definition.canonical(&value));
    ConfigEntry { value, ..dynamic_entry(set, definition, Source::DynamicTopic, fallbacks) }
}

impl ConfigEntry {
    /// Turns the entry of a new group into that of a share group from Kafka or an earlier release.
    pub fn use_kafkas_group_default(&mut self) {
        let Some(default) = super::group::kafkas_default(&self.name).map(Text::from_static) else { return };
        for synonym in self.synonyms.iter_mut().filter(|it| it.source == Source::Default) {
            synonym.value = Some(default.clone());
        }
        if self.source == Source::Default {
            self.value = Some(default);
        }
    }
}

/// The defaults are those of a new group. Only its coordinator knows whether a share group is older.
fn group_entry(image: &Image, settings: &Settings, set: &Overrides, definition: &Definition) -> ConfigEntry {
    let broker =
        definitions(ResourceKind::Broker).find(|broker| broker.name.strip_prefix("group.") == Some(definition.name));
    let default = super::group::default_of(definition.name, image.has_safe_queues());
    let own_default = || default.map(|value| (definition.name, Source::Default, Text::from_static(value)));
    let fallbacks = match broker {
        Some(broker) => topic::synonym_values(settings, &[broker.name]),
        None => own_default().into_iter().collect(),
    };
    dynamic_entry(set, definition, Source::Group, fallbacks)
}

/// An entry whose own value, if set, overrides its synonyms. Without either, the default applies, and is not listed as
/// a synonym.
fn dynamic_entry(
    set: &Overrides,
    definition: &Definition,
    source: Source,
    fallbacks: Vec<(&'static str, Source, Text)>,
) -> ConfigEntry {
    let own = set.get(definition.name).map(|value| (definition.name, source, definition.canonical(value)));
    let sources: Vec<_> = own.into_iter().chain(fallbacks).collect();
    let default = definition.default().filter(|_| sources.is_empty()).map(Text::from_static);
    let entry = entry(definition, false, sources);
    ConfigEntry { value: entry.value.or(default), ..entry }
}

fn broker_entry(settings: &Settings, resource: &Resource, definition: &Definition) -> ConfigEntry {
    let mut sources = topic::synonym_values(settings, &topic::broker_synonyms(definition.name));
    if resource.name.is_empty() {
        sources.retain(|(_, source, _)| *source == Source::DynamicDefaultBroker);
    }
    // The value is the setting's own; its synonyms only show the fallbacks.
    let value = settings.effective_text(definition).map(|value| definition.canonical(&value));
    sources.retain(|_| value.is_some());
    let entry = entry(definition, definition.mode == UpdateMode::ReadOnly, sources);
    if resource.name.is_empty() {
        return entry;
    }
    ConfigEntry { value: value.filter(|_| !entry.sensitive), ..entry }
}

/// The settings with a listener prefix that have a value. The setting without the prefix is their last synonym.
fn listener_entries(settings: &Settings) -> Vec<ConfigEntry> {
    let names: std::collections::BTreeSet<&Text> = settings.listener_values().map(|(_, name, _)| name).collect();
    let described = |name: &Text| {
        let definition = listener::definition(ResourceKind::Broker, name)?;
        let own = settings.listener_values().filter(|(_, own, _)| *own == name);
        let mut sources: Vec<_> = own.map(|(source, _, value)| (definition.name, source, value.clone())).collect();
        let count = sources.len();
        sources.extend(topic::synonym_values(settings, &[definition.name]));
        let mut entry = entry(definition, definition.mode == UpdateMode::ReadOnly, sources);
        entry.synonyms[..count].iter_mut().for_each(|synonym| synonym.name = name.clone());
        Some(ConfigEntry { name: name.clone(), ..entry })
    };
    names.into_iter().filter_map(described).collect()
}

fn entry(definition: &Definition, read_only: bool, sources: Vec<(&'static str, Source, Text)>) -> ConfigEntry {
    let sensitive = definition.is_sensitive();
    let shown = |value: Text| (!sensitive).then_some(value);
    let synonyms: Vec<_> = sources
        .into_iter()
        .map(|(name, source, value)| Synonym { name: Text::from_static(name), value: shown(value), source })
        .collect();
    let first = synonyms.first();
    ConfigEntry {
        name: Text::from_static(definition.name),
        value: first.and_then(|first| first.value.clone()),
        source: first.map_or(Source::Default, |first| first.source),
        read_only,
        sensitive,
        kind: definition.kind,
        documentation: definition.doc,
        synonyms,
    }
}
