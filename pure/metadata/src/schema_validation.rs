//! The topic configs that make a leader validate records against the schema registry.

use crate::Refused;
use crate::api_error::refuse;
use crate::config::{Overrides, Settings};
use crate::names;

pub const KEY: &str = "confluent.key.schema.validation";
pub const VALUE: &str = "confluent.value.schema.validation";
pub const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
pub const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";
pub const KEY_PAYLOAD: &str = "vltava.key.schema.validation.payload";
pub const VALUE_PAYLOAD: &str = "vltava.value.schema.validation.payload";

pub(crate) const TOPIC_NAME: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const RECORD_NAME: &str = "io.confluent.kafka.serializers.subject.RecordNameStrategy";
const TOPIC_RECORD_NAME: &str = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
pub(crate) const STRATEGIES: &[&str] = &[TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME];

const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// What a topic requires of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    pub key: Option<Rule>,
    pub value: Option<Rule>,
}

/// A key or value that is not null must name a schema of its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    pub strategy: Strategy,
    /// It must also decode with that schema.
    pub checks_payload: bool,
}

/// How the name of the subject is derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The full name of the record type.
    Record,
    /// `TOPIC-` and that name.
    TopicRecord,
}

/// Why a record is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// It names no schema, so the registry's content does not matter.
    Unframed(String),
    /// It does not match the snapshot, but might match a newer one.
    Mismatch(String),
    /// The earlier records have used up the work that may be done at once. A new check must continue with this one.
    SliceEnded,
}

impl Rules {
    /// `None` if the topic is not validated. Fails on a strategy that only another broker could have stored.
    #[must_use]
    pub fn of(set: &Overrides) -> Option<Result<Rules, String>> {
        let key = Rule::of(set, [KEY, KEY_PAYLOAD, KEY_STRATEGY]);
        let value = Rule::of(set, [VALUE, VALUE_PAYLOAD, VALUE_STRATEGY]);
        (key.is_some() || value.is_some()).then(|| Ok(Rules { key: key.transpose()?, value: value.transpose()? }))
    }
}

impl Rule {
    fn of(set: &Overrides, [id, payload, strategy]: [&str; 3]) -> Option<Result<Rule, String>> {
        let checks_payload = is_true(set, payload);
        (checks_payload || is_true(set, id)).then(|| {
            let strategy = match set.get(strategy).map_or(TOPIC_NAME, |class| class.trim()) {
                TOPIC_NAME => Strategy::Topic,
                RECORD_NAME => Strategy::Record,
                TOPIC_RECORD_NAME => Strategy::TopicRecord,
                class => return Err(format!("the topic has {strategy}={class}, which is not supported; change it")),
            };
            Ok(Rule { strategy, checks_payload })
        })
    }
}

fn is_true(set: &Overrides, name: &str) -> bool {
    set.get(name).is_some_and(|value| crate::remote_storage::is_true(value))
}

/// Refuses validation on a topic that brokers or the registry write to, whose records have no schema.
pub(crate) fn check_topic(settings: &Settings, topic: &str, set: &Overrides) -> Result<(), Refused> {
    let Some(name) = [KEY, VALUE, KEY_PAYLOAD, VALUE_PAYLOAD].into_iter().find(|name| is_true(set, name)) else {
        return Ok(());
    };
    if names::is_internal(topic) || crate::registry_topic::is_named(settings, topic) {
        return refuse!(INVALID_CONFIG, "Cannot enable {name} on {topic}: its records have no schemas.");
    }
    if is_true(set, DEAD_LETTERS) {
        return refuse!(
            INVALID_CONFIG,
            "Cannot enable both {name} and {DEAD_LETTERS}: a dead letter must be stored even if it matches no schema."
        );
    }
    Ok(())
}
