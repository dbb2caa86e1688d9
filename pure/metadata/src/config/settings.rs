//! The effective settings of one broker, resolved from per-broker dynamic, cluster-wide dynamic, static and default
//! values.

use super::definition::{Definition, Status, UpdateMode, Value};
use super::setting::{Setting, Type};
use super::{
    Difference, Overrides, RETENTION_PAUSED, Resource, ResourceKind, Source, consistency, definitions, find, listener,
    nearest,
};
use crate::image::Image;
use std::collections::BTreeMap;
use types::{NodeId, Text};

/// In order of precedence.
const LAYERS: [Source; 3] = [Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker];

/// Validated settings, which are read as `settings.get(setting!("num.partitions"))`.
#[derive(Clone, Debug)]
pub struct Settings {
    layers: [BTreeMap<&'static str, Text>; 3],
    /// Values whose names have a listener prefix, by layer. Dynamic ones are kept even if they are invalid, so that a listener
    /// fails instead of falling back to weaker settings.
    of_listeners: [Overrides; 3],
    /// The parsed values, in the order of their definitions.
    pub(super) effective: Vec<Option<Value>>,
}

impl Default for Settings {
    fn default() -> Settings {
        let mut settings =
            Settings { layers: Default::default(), of_listeners: Default::default(), effective: Vec::new() };
        settings.resolve();
        settings
    }
}

impl Settings {
    /// Parses static settings; the last value of a name wins. The error lists every problem, each with the name of its
    /// setting.
    pub fn read<'a>(given: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Settings, Vec<String>> {
        let mut settings = Settings::default();
        let mut problems = Vec::new();
        for (name, value) in given {
            match find(ResourceKind::Broker, name) {
                None => problems.push(unknown(name)),
                Some(definition) => match definition.accept(value) {
                    Err(problem) => problems.push(problem),
                    Ok(_) => drop(settings.layers[2].insert(definition.name, Text::from(value.trim()))),
                },
            }
        }
        settings.sync_node_id_synonyms();
        settings.resolve();
        problems.extend(consistency::problems(&settings));
        if problems.is_empty() { Ok(settings) } else { Err(problems) }
    }

    /// The settings of a running node, from the sources that it describes. Unknown names and invalid values are skipped.
    #[must_use]
    pub fn described<'a>(values: impl IntoIterator<Item = (Source, &'a str, &'a str)>) -> Settings {
        let mut settings = Settings::default();
        for (source, name, value) in values {
            let Some(layer) = LAYERS.iter().position(|known| *known == source) else { continue };
            if listener::split_listener(name).is_some() {
                settings.of_listeners[layer].insert(name.into(), value.into());
            } else if let Some(definition) = find(ResourceKind::Broker, name).filter(|it| it.parse(value).is_ok()) {
                settings.layers[layer].insert(definition.name, value.into());
            }
        }
        settings.resolve();
        settings
    }

    /// `node.id` and `broker.id` are synonyms: setting one sets the other.
    fn sync_node_id_synonyms(&mut self) {
        let [_, _, given] = &mut self.layers;
        for (name, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
            if let Some(value) = given.get(name).filter(|value| !value.starts_with('-')).cloned() {
                given.entry(other).or_insert(value);
            }
        }
    }

    /// The same settings with the dynamic configs of `image` applied.
    #[must_use]
    pub fn with_dynamic(&self, image: &Image) -> Settings {
        let mut settings = self.clone();
        let own = image.overrides(&Resource::new(ResourceKind::Broker, self.node_id().0.to_string()));
        let all = image.overrides(&Resource::new(ResourceKind::Broker, ""));
        for (layer, overrides) in [(0, own), (1, all)] {
            settings.set_layer(layer, overrides);
        }
        if settings.layers != self.layers {
            settings.resolve();
        }
        settings
    }

    /// The same settings with other dynamic values for this broker, or for all brokers.
    #[must_use]
    pub fn with_overrides(&self, resource: &Resource, values: &Overrides) -> Settings {
        let mut next = self.clone();
        next.set_layer(usize::from(resource.name.is_empty()), Some(values));
        next.resolve();
        next
    }

    /// The same settings without the values from one source.
    pub(super) fn without(&self, source: Source) -> Settings {
        let mut next = self.clone();
        if let Some(layer) = LAYERS.iter().position(|known| *known == source) {
            next.set_layer(layer, None);
            next.resolve();
        }
        next
    }

    /// The names and values of all dynamic configs.
    pub(super) fn dynamic(&self) -> impl Iterator<Item = (Text, Text)> {
        let general = self.layers[..2].iter().flatten().map(|(name, value)| (Text::from_static(name), value.clone()));
        general.chain(self.of_listeners[..2].iter().flatten().map(|(name, value)| (name.clone(), value.clone())))
    }

    fn set_layer(&mut self, layer: usize, overrides: Option<&Overrides>) {
        // Kafka with ZooKeeper stores passwords encrypted: the ciphertext must not replace the static value.
        let is_ignored = |name: &str, value: &str| {
            crate::zookeeper::is_encrypted(value)
                || listener::is_security(name) && self.get(setting!("vltava.security.ignore.dynamic"))
        };
        let mut usable = overrides.cloned().unwrap_or_default();
        usable.retain(|name, value| !is_ignored(name, value));
        self.layers[layer] = known(&usable);
        usable.retain(|name, _| listener::split_listener(name).is_some());
        self.of_listeners[layer] = usable;
    }

    /// Adds the static values that have a listener prefix, so that they can be described.
    #[must_use]
    pub fn with_listener_values(mut self, values: Overrides) -> Settings {
        self.of_listeners[2] = values;
        self
    }

    /// The values that have a listener prefix, in order of precedence.
    pub(super) fn listener_values(&self) -> impl Iterator<Item = (Source, &Text, &Text)> {
        let layers = LAYERS.into_iter().zip(&self.of_listeners);
        layers.flat_map(|(source, values)| values.iter().map(move |(name, value)| (source, name, value)))
    }

    /// The dynamic security settings that apply to one listener, or to any.
    #[must_use]
    pub fn dynamic_security(&self, of: Option<&str>) -> Overrides {
        let general = self.layers[..2].iter().rev().flatten().map(|(name, value)| (Text::from_static(name), value));
        let prefixed = self.of_listeners[..2].iter().rev().flatten().map(|(name, value)| (name.clone(), value));
        let applies = |name: &str| {
            listener::split_listener(name).zip(of).is_none_or(|((own, _), of)| own.eq_ignore_ascii_case(of))
        };
        let found = general.chain(prefixed).filter(|(name, _)| listener::is_security(name) && applies(name));
        found.map(|(name, value)| (name, value.clone())).collect()
    }

    /// The first new inconsistency that would result from setting the dynamic configs of `resource` to `values`.
    pub(super) fn problem_after(&self, resource: &Resource, values: &Overrides) -> Option<String> {
        let next = self.with_overrides(resource, values);
        let before = consistency::dynamic_problems(self);
        consistency::dynamic_problems(&next).into_iter().find(|problem| !before.contains(problem))
    }

    /// The static settings that have no effect, with the reason, to be logged once at startup.
    pub fn inactive(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let inactive = self.layers[2].keys().filter_map(|name| match find(ResourceKind::Broker, name)?.status {
            Status::Active => None,
            Status::NotActive { why, .. } => Some((*name, why)),
        });
        inactive.chain(self.custom_assignors())
    }

    /// The static settings that have no effect although they would change Kafka's behavior.
    pub fn differences(&self) -> impl Iterator<Item = Difference> {
        let general = self.layers[2].iter().map(|(name, value)| (*name, value));
        let all = general.chain(self.of_listeners[2].iter().map(|(name, value)| (name.as_str(), value)));
        all.filter_map(|(name, value)| Difference::of(ResourceKind::Broker, name, Some(value)))
    }

    /// The static and the effective value of a setting, if a dynamic config overrides it with a different value.
    #[must_use]
    pub fn overruled(&self, name: &str) -> Option<(Text, Text)> {
        let definition = find(ResourceKind::Broker, name)?;
        let given = self.layers[2].get(definition.name)?;
        let effective = self.effective_text(definition)?;
        (effective != *given).then(|| (given.clone(), effective))
    }

    /// `node.id`, or its older synonym `broker.id`.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        let old = self.get(setting!("broker.id"));
        let id = if old >= 0 && !self.has(setting!("node.id")) { old } else { self.get(setting!("node.id")) };
        NodeId(i32::try_from(id).expect("validated as INT"))
    }

    /// Whether retention is paused. A dynamic config from a backup must not undo the setting that it is restored with.
    #[must_use]
    pub fn pauses_retention(&self) -> bool {
        let is_static = self.layers[2].get(RETENTION_PAUSED).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        is_static || self.get(setting!(RETENTION_PAUSED))
    }

    /// Whether the setting has a static value, or a dynamic one for this node alone.
    pub(crate) fn is_set_for_node(&self, name: &str) -> bool {
        self.layers[0].contains_key(name) || self.layers[2].contains_key(name)
    }

    /// Where the effective value comes from.
    pub(crate) fn source(&self, name: &str) -> Source {
        let layer = self.layers.iter().position(|layer| layer.contains_key(name));
        layer.map_or(Source::Default, |layer| LAYERS[layer])
    }

    /// Like `has`, for a name that is not known at compile time.
    #[must_use]
    pub fn is_set(&self, name: &str) -> bool {
        self.layers.iter().any(|layer| layer.contains_key(name))
    }

    /// Whether the setting has a static or dynamic value.
    #[must_use]
    pub fn has<T>(&self, setting: Setting<T>) -> bool {
        self.is_set(setting.name)
    }

    #[inline]
    #[must_use]
    pub fn get<T: Type>(&self, setting: Setting<T>) -> T::Borrowed<'_> {
        T::read(self.effective[setting.index].as_ref())
    }

    /// A negative value counts as 0.
    #[inline]
    #[must_use]
    pub fn unsigned(&self, setting: Setting<i64>) -> u64 {
        u64::try_from(self.get(setting)).unwrap_or(0)
    }

    /// The effective value, unparsed.
    #[must_use]
    pub fn shown(&self, name: &str) -> Option<Text> {
        self.effective_text(find(ResourceKind::Broker, name)?)
    }

    /// All values of a setting in order of precedence, ending with the default.
    pub(super) fn sources(&self, definition: &Definition) -> Vec<(Source, Text)> {
        let set = LAYERS.iter().zip(&self.layers);
        let mut found: Vec<_> =
            set.filter_map(|(source, layer)| Some((*source, layer.get(definition.name)?.clone()))).collect();
        found.extend(definition.default().map(|value| (Source::Default, Text::from_static(value))));
        found
    }

    /// The effective value, unparsed.
    pub(super) fn effective_text(&self, definition: &Definition) -> Option<Text> {
        self.sources(definition).into_iter().next().map(|(_, value)| value)
    }

    fn resolve(&mut self) {
        let resolved = definitions(ResourceKind::Broker).map(|definition| {
            let text = self.effective_text(definition);
            text.map(|text| definition.parse(&text).expect("defaults and settings are validated"))
        });
        self.effective = resolved.collect();
    }
}

fn unknown(name: &str) -> String {
    match nearest(ResourceKind::Broker, name) {
        Some(suggestion) => format!("unknown setting {name}; did you mean {suggestion}?"),
        None => format!("unknown setting {name}"),
    }
}

/// The values that this release knows, finds valid and allows to be dynamic. Another release may have stored others.
fn known(overrides: &Overrides) -> BTreeMap<&'static str, Text> {
    let valid = overrides.iter().filter_map(|(name, value)| {
        let definition = find(ResourceKind::Broker, name)?;
        definition.parse(value).ok().filter(|_| definition.mode != UpdateMode::ReadOnly)?;
        Some((definition.name, value.clone()))
    });
    valid.collect()
}
