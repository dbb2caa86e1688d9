//! The replication of a topic for which nobody has chosen one: three replicas, or one on each broker of a smaller cluster, and
//! `min.insync.replicas=2` from three replicas up.
//!
//! That minimum is stored as an ordinary topic config, so leaders, elections and a rollback to Kafka need no rule of their own.
//! A topic's [`Replication`] records that the controller has written it. DescribeConfigs then shows it as a default, and it gives
//! way to any explicit setting. `controller/default_replication` makes the transitions.
//!
//! The states are stored as dynamic configs of a broker id that does not exist, like `cluster_state`. The image keeps them apart
//! from other configs, so that changing one does not copy those of all topics.

use crate::cluster_state::broker_config_record;
use crate::config::{Overrides, ResourceKind, Settings};
use crate::{Image, Record, Topic, config_record, deletion_protection, placement};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;
use types::{Text, TopicId};

/// The default replication factor, and the smallest with which a topic can require two copies and still lose a broker.
pub const REPLICAS: usize = 3;
pub(crate) const MINIMUM: &str = "min.insync.replicas";
pub(crate) const IMPLIED_MINIMUM: &str = "2";
/// A read-only topic config that DescribeConfigs returns only if it is requested by name: `GROWING`, `UNREPLICATED` or `fixed`.
pub const STATUS: &str = "vltava.replication.status";
/// The topic gains replicas when brokers join.
pub const GROWING: &str = "growing";
/// The health code `single_replica` names the topic.
pub const UNREPLICATED: &str = "unreplicated";
const BROKER_ID: &str = "-4";

/// What the controller maintains for a topic. One that predates these defaults has no state, and is left as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replication {
    /// Nobody has chosen its factor, and some partition has only this many replicas. It gains more when brokers join.
    Growing { replicas: usize },
    /// Its factor stays. With `implies_minimum`, its `min.insync.replicas` is the controller's.
    Settled { implies_minimum: bool },
}

const STORED: [(&str, Replication); 4] = [
    ("growing-1", Replication::Growing { replicas: 1 }),
    ("growing-2", Replication::Growing { replicas: 2 }),
    ("settled", Replication::Settled { implies_minimum: false }),
    ("settled-with-minimum", Replication::Settled { implies_minimum: true }),
];

/// The states of all topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct States {
    all: OrdMap<TopicId, Replication>,
    /// By their number of replicas, so that a cluster that cannot give them more does not visit them.
    growing: OrdSet<(usize, TopicId)>,
}

impl States {
    pub fn get(&self, topic: TopicId) -> Option<Replication> {
        self.all.get(&topic).copied()
    }

    pub fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.all.keys().copied()
    }

    pub fn growing_below(&self, factor: usize) -> impl Iterator<Item = TopicId> {
        self.growing.iter().take_while(move |(replicas, _)| *replicas < factor).map(|(_, topic)| *topic)
    }

    /// Replays one config, and returns its topic.
    pub fn apply(&mut self, name: &str, value: Option<&str>) -> Option<TopicId> {
        let topic = TopicId::parse(name)?;
        self.remove(topic);
        if let Some((_, state)) = STORED.into_iter().find(|(text, _)| Some(*text) == value) {
            self.all.insert(topic, state);
            if let Replication::Growing { replicas } = state {
                self.growing.insert((replicas, topic));
            }
        }
        Some(topic)
    }

    pub fn remove(&mut self, topic: TopicId) {
        if let Some(Replication::Growing { replicas }) = self.all.remove(&topic) {
            self.growing.remove(&(replicas, topic));
        }
    }

    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.all.iter().map(|(topic, state)| record(*topic, Some(*state)))
    }
}

pub(crate) fn is_stored_in(kind: ResourceKind, name: &str) -> bool {
    kind == ResourceKind::Broker && name == BROKER_ID
}

pub(crate) fn record(topic: TopicId, state: Option<Replication>) -> Record {
    let text = STORED.into_iter().find(|(_, known)| Some(*known) == state).map(|(text, _)| Text::from_static(text));
    broker_config_record(BROKER_ID, &topic.to_string(), text)
}

pub(crate) fn minimum_record(topic: &Text, is_set: bool) -> Record {
    let value = is_set.then_some(Text::from_static(IMPLIED_MINIMUM));
    config_record(ResourceKind::Topic, topic, &Text::from_static(MINIMUM), value.as_ref())
}

/// Lets a topic that is restored onto too few brokers for its replicas gain them again.
#[must_use]
pub fn restored_records(image: &Image, topic: &Topic, brokers: usize) -> Vec<Record> {
    let is_lowered = topic.partitions.iter().any(|partition| partition.target_replicas().count() > brokers);
    if !is_lowered || !(1..REPLICAS).contains(&brokers) || image.replication().get(topic.id).is_none() {
        return Vec::new();
    }
    let minimum = image.implies_minimum(topic).then(|| minimum_record(&topic.name, false));
    let has_chosen_fewer = matches!(image.replication().get(topic.id), Some(Replication::Settled { .. }))
        && topic.partitions.iter().all(|partition| partition.target_replicas().count() < REPLICAS);
    // Growth would pass that factor. Without a state, health names the topic.
    let state = (!has_chosen_fewer).then_some(Replication::Growing { replicas: brokers });
    minimum.into_iter().chain([record(topic.id, state)]).collect()
}

/// Whether new topics get these defaults. Until then they get Kafka's, as they would from any other node that could be the controller.
pub(crate) fn applies(image: &Image) -> bool {
    image.is_finalized() && image.kafka_brokers().next().is_none()
}

/// The replication factor of a topic that is created without one. A broker that is down counts, because it will return.
#[must_use]
pub fn factor(image: &Image, settings: &Settings) -> i16 {
    let factor = match settings.has(setting!("default.replication.factor")) {
        true => i16::try_from(settings.get(setting!("default.replication.factor"))),
        false if applies(image) => i16::try_from(placement::capacity(image).clamp(1, REPLICAS)),
        false => Ok(1),
    };
    factor.unwrap_or(i16::MAX)
}

/// Whether the topic has one replica, perhaps only because that was the default when it was created, and the cluster could give it more.
/// An operator accepts that with `min.insync.replicas` on the topic, or with `default.replication.factor=1`.
fn is_unreplicated(image: &Image, settings: &Settings, topic: &Topic) -> bool {
    image.replication().get(topic.id).is_none()
        && has_single_replica(topic)
        && !image.topic_overrides(&topic.name).contains_key(MINIMUM)
        && !deletion_protection::is_internal(settings, &topic.name)
        && applies(image)
        && factor(image, settings) > 1
}

/// The value of [`STATUS`].
pub(crate) fn status(image: &Image, settings: &Settings, topic: &Topic) -> &'static str {
    match image.replication().get(topic.id) {
        Some(Replication::Growing { .. }) => GROWING,
        None if is_unreplicated(image, settings, topic) => UNREPLICATED,
        Some(Replication::Settled { .. }) | None => "fixed",
    }
}

/// All topics for which `is_unreplicated` holds.
pub fn unreplicated<'a>(image: &'a Image, settings: &'a Settings) -> impl Iterator<Item = &'a Arc<Topic>> {
    let may_have_any = applies(image) && factor(image, settings) > 1;
    image.topics().take_while(move |_| may_have_any).filter(|topic| is_unreplicated(image, settings, topic))
}

pub(crate) fn has_single_replica(topic: &Topic) -> bool {
    topic.partitions.iter().any(|partition| partition.target_replicas().count() == 1)
}

impl Image {
    /// Whether the topic's `min.insync.replicas` is the controller's. Kafka's controller may have changed it without the state.
    pub(crate) fn implies_minimum(&self, topic: &Topic) -> bool {
        self.replication().get(topic.id) == Some(Replication::Settled { implies_minimum: true })
            && self.topic_overrides(&topic.name).get(MINIMUM).is_some_and(|value| *value == *IMPLIED_MINIMUM)
    }

    /// The configs of a topic that somebody has set.
    pub(crate) fn explicit_overrides(&self, topic: &Topic) -> Overrides {
        let mut set = self.topic_overrides(&topic.name).clone();
        if self.implies_minimum(topic) {
            set.remove(MINIMUM);
        }
        set
    }
}
