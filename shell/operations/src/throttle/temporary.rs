//! A throttle that lasts for one command, and leaves the operator's standing throttles as it found them.
//!
//! Nothing records who set a throttle. That of an interrupted command is recognized by its lists; see `brokers_of_moves`.
//!
//! Such a throttle, or one of `kafka-reassign-partitions`, is replaced and then removed, also by `cluster moves
//! --cancel`. If any topic has a list of the operator's own, the brokers' rates may be the operator's too, so they
//! stay.

use super::{Copies, FOLLOWERS, LEADERS, RATES, Rate, alter, involved, lists, not_set};
use crate::error::OperationError;
use crate::session::AdminSession;
use crate::text::listed;
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{ConfigEntry, ConfigResource, ConfigSource, NodeId, Text};

const LISTS: [&str; 2] = [LEADERS, FOLLOWERS];
const ALL: &str = "*";

type Setting = (ConfigResource, &'static str);

pub struct Temporary<'a> {
    session: &'a dyn AdminSession,
    live: &'a BTreeSet<NodeId>,
    /// The operator's lists of throttled replicas.
    standing: BTreeMap<Setting, String>,
    /// The value that each setting is to have afterwards.
    restore: BTreeMap<Setting, Option<String>>,
}

impl<'a> Temporary<'a> {
    /// Reads the topics' throttles, and takes over those that an interrupted command has left.
    pub async fn begin(session: &'a dyn AdminSession, live: &'a BTreeSet<NodeId>) -> Result<Self, OperationError> {
        let doing = || session.context("describing throttles");
        let overview = session.client().overview().await.map_err(doing())?;
        let topics = Vec::from_iter(overview.topics.into_iter().map(|topic| topic.name));
        let described = session.client().topic_configs(&topics, &LISTS.map(Text::from_static)).await.map_err(doing())?;
        let mut throttle = Temporary { session, live, standing: BTreeMap::new(), restore: BTreeMap::new() };
        let mut brokers = BTreeSet::new();
        // A principal that may not describe a topic's configs cannot change them either.
        for (topic, configs) in described.into_iter().filter_map(|(topic, configs)| Some((topic, configs.ok()?))) {
            let values = LISTS.map(|name| ConfigEntry::value_of(&configs, name).unwrap_or_default().to_owned());
            let settings = LISTS.map(|name| (ConfigResource::Topic(topic.clone()), name));
            if let Some(nodes) = brokers_of_moves(&values) {
                brokers.extend(nodes);
                throttle.restore.extend(settings.map(|setting| (setting, None)));
            } else {
                throttle.standing.extend(settings.into_iter().zip(values).filter(|(_, list)| !list.is_empty()));
            }
        }
        // Beside a standing list, the rates may be the operator's.
        if throttle.standing.is_empty() {
            let rates = brokers
                .intersection(live)
                .flat_map(|node| RATES.map(|name| ((ConfigResource::broker(*node), name), None)));
            throttle.restore.extend(rates);
        }
        Ok(throttle)
    }

    /// Throttles these copies. If it fails, the caller must not start them, because they would run at full speed.
    pub async fn set(&mut self, rate: Rate, copies: &Copies) -> Result<(), OperationError> {
        for ((topic, name), own) in lists(copies) {
            let setting = (ConfigResource::Topic(topic.clone()), name);
            let standing = self.standing.get(&setting).cloned();
            let list = match standing.as_deref() {
                Some(ALL) => continue,
                Some(standing) => {
                    Vec::from_iter(standing.split(',').chain(own.split(',')).collect::<BTreeSet<_>>()).join(",")
                }
                None => own,
            };
            self.change(setting, standing, &list).await.map_err(not_set)?;
        }
        for node in involved(copies).intersection(self.live) {
            self.set_rates(*node, rate).await.map_err(not_set)?;
        }
        let replaced = self.standing_rates().map(|(setting, rate)| format!("{}={rate}", title(setting)));
        if let Some(replaced) = listed(replaced) {
            self.session.warn(&format!("the throttle replaces these rates until the end: {replaced}"));
        }
        Ok(())
    }

    async fn set_rates(&mut self, node: NodeId, rate: Rate) -> Result<(), OperationError> {
        let configs = self
            .session
            .request("describing throttles", self.session.client().configs(ConfigResource::broker(node)))
            .await?;
        for name in RATES {
            let setting = (ConfigResource::broker(node), name);
            let own = configs.iter().find(|it| it.name == name).filter(|it| it.source == ConfigSource::Broker);
            match own.filter(|_| !self.restore.contains_key(&setting)).map(|it| it.value.clone()) {
                // Older releases of Kafka hide the value, so it could not be restored.
                Some(None) => self.session.warn(&format!("broker {node} keeps its own {name}, which it does not show")),
                earlier => self.change(setting, earlier.flatten(), &rate.0.to_string()).await?,
            }
        }
        Ok(())
    }

    async fn change(&mut self, setting: Setting, earlier: Option<String>, value: &str) -> Result<(), OperationError> {
        // A request that times out may still take effect.
        self.restore.insert(setting.clone(), earlier);
        alter(self.session, setting.0, &[setting.1], Some(value)).await
    }

    fn standing_rates(&self) -> impl Iterator<Item = (&Setting, &String)> {
        let rates = self.restore.iter().filter(|((_, name), _)| RATES.contains(name));
        rates.filter_map(|(setting, value)| Some((setting, value.as_ref()?)))
    }

    /// Restores only the operator's rates, which a later command could not know. The moves in progress stay throttled.
    pub async fn interrupt(mut self) -> Vec<String> {
        self.restore.retain(|(_, name), value| RATES.contains(name) && value.is_some());
        self.end().await
    }

    /// Restores the settings, as far as it can. Returns the distinct errors.
    pub async fn end(self) -> Vec<String> {
        let mut errors = BTreeSet::new();
        for ((resource, name), value) in self.restore {
            errors.extend(alter(self.session, resource, &[name], value.as_deref()).await.err().map(|it| it.message));
        }
        errors.into_iter().collect()
    }
}

fn title((resource, name): &Setting) -> String {
    if let ConfigResource::Broker(node) = resource { format!("broker {node} {name}") } else { (*name).to_owned() }
}

/// The brokers in a topic's leader and follower lists, if those throttle a reassignment: both name the same partitions, and
/// no replica is both a source and a destination.
fn brokers_of_moves([leaders, followers]: &[String; 2]) -> Option<BTreeSet<NodeId>> {
    let parse = |list: &str| -> Option<BTreeSet<(i32, i32)>> {
        let pairs = list.split(',').map(|entry| entry.trim().split_once(':'));
        pairs.map(|pair| pair.and_then(|(index, node)| index.parse().ok().zip(node.parse().ok()))).collect()
    };
    let (sources, destinations) = (parse(leaders)?, parse(followers)?);
    let partitions = |replicas: &BTreeSet<(i32, i32)>| BTreeSet::from_iter(replicas.iter().map(|(index, _)| *index));
    let is_of_moves = partitions(&sources) == partitions(&destinations) && sources.is_disjoint(&destinations);
    is_of_moves.then(|| sources.union(&destinations).map(|(_, node)| NodeId(*node)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lists_of_a_reassignment_are_taken_over() {
        let brokers = |lists: [&str; 2]| brokers_of_moves(&lists.map(str::to_owned));
        assert_eq!(brokers(["0:1,0:2,1:1", "0:3,1:3"]), Some([1, 2, 3].map(NodeId).into()));
        for standing in [["*", "*"], ["0:1", "*"], ["0:1", ""], ["", ""], ["0:1,0:2", "0:1,0:2"], ["0:1", "1:2"]] {
            assert_eq!(brokers(standing), None, "{standing:?}");
        }
    }
}
