//! Matches clients to client metrics subscriptions (KIP-714). The shell handles the pushed metrics.

use crate::config::{ResourceKind, split};
use crate::image::Image;
use regex_lite::Regex;
use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use types::{FixedHasher, Text, Uuid};

/// The push interval if no subscription sets a shorter one.
const INTERVAL_MS_DEFAULT: i32 = 300_000;
/// Subscribes to all metrics.
const ALL_METRICS: &str = "*";
/// Longest pattern that is compiled, in bytes.
const PATTERN_BYTES_MAX: usize = 1024;

/// A client, as its connection and its requests describe it.
#[derive(Clone, Debug, Default)]
pub struct Client {
    pub instance_id: Uuid,
    pub client_id: Text,
    pub software_name: Text,
    pub software_version: Text,
    pub source_address: String,
    pub source_port: u16,
}

/// Extracts the client attribute that a pattern matches.
type Selector = fn(&Client) -> String;

const SELECTORS: [(&str, Selector); 6] = [
    ("client_instance_id", |client| client.instance_id.to_string()),
    ("client_id", |client| client.client_id.to_string()),
    ("client_software_name", |client| client.software_name.to_string()),
    ("client_software_version", |client| client.software_version.to_string()),
    ("client_source_address", |client| client.source_address.clone()),
    ("client_source_port", |client| client.source_port.to_string()),
];

/// The metrics that one client must push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Changes whenever the other fields do.
    pub id: i32,
    /// Metric name prefixes. Empty requests nothing, and `*` everything.
    pub metrics: Vec<Text>,
    pub push_interval_ms: i32,
}

#[derive(Clone, Debug)]
struct Rule {
    patterns: Vec<(Selector, Regex)>,
    metrics: Vec<Text>,
    interval_ms: i32,
}

/// All subscriptions of the cluster, compiled. Must be rebuilt when client metrics configs change.
#[derive(Clone, Debug, Default)]
pub struct Subscriptions(Vec<Rule>);

impl Subscriptions {
    #[must_use]
    pub fn new(image: &Image) -> Subscriptions {
        let resources = image.configured().filter(|(resource, _)| resource.kind == ResourceKind::ClientMetrics);
        let rules = resources.filter_map(|(_, set)| {
            let value = |name: &str| set.get(name).map_or("", |value| value.as_str());
            Some(Rule {
                // A pattern that another release accepted but this one cannot parse matches no client.
                patterns: split(value("match")).map(read_pattern).collect::<Option<_>>()?,
                metrics: split(value("metrics")).map(Text::from).collect(),
                interval_ms: value("interval.ms").trim().parse().unwrap_or(INTERVAL_MS_DEFAULT),
            })
        });
        Subscriptions(rules.collect())
    }

    /// The union of the subscriptions that match `client`.
    #[must_use]
    pub fn of(&self, client: &Client) -> Subscription {
        let matching = self
            .0
            .iter()
            .filter(|rule| rule.patterns.iter().all(|(selector, pattern)| pattern.is_match(&selector(client))));
        let mut metrics = BTreeSet::new();
        let mut push_interval_ms = INTERVAL_MS_DEFAULT;
        for rule in matching {
            metrics.extend(rule.metrics.iter().cloned());
            push_interval_ms = push_interval_ms.min(rule.interval_ms);
        }
        if metrics.contains(ALL_METRICS) {
            metrics = BTreeSet::from([Text::from_static(ALL_METRICS)]);
        }
        let mut hasher = FixedHasher::default();
        (&metrics, push_interval_ms, client.instance_id).hash(&mut hasher);
        let [a, b, c, d, ..] = hasher.finish().to_be_bytes();
        Subscription { id: i32::from_be_bytes([a, b, c, d]), metrics: metrics.into_iter().collect(), push_interval_ms }
    }
}

/// A `selector=pattern` pair; the pattern must match the whole value.
fn read_pattern(pair: &str) -> Option<(Selector, Regex)> {
    let (selector, pattern) = pair.split_once('=')?;
    let pattern = pattern.trim();
    if pattern.is_empty() || pattern.len() > PATTERN_BYTES_MAX || pattern.contains('=') {
        return None;
    }
    let (_, selector) = SELECTORS.iter().find(|(name, _)| *name == selector.trim())?;
    Some((*selector, Regex::new(&format!("^(?:{pattern})$")).ok()?))
}

/// Validates each element of a `match` config.
pub(crate) fn check_patterns(pairs: &[Text]) -> Result<(), String> {
    match pairs.iter().find(|pair| read_pattern(pair).is_none()) {
        Some(pair) => Err(format!("Illegal client matching pattern: {pair}")),
        None => Ok(()),
    }
}
