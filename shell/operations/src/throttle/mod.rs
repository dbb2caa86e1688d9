//! Sets Kafka's replication throttles before a reassignment, and removes them afterwards. The native commands, the
//! console and `kafka-reassign-partitions` all use it.

mod temporary;

pub use temporary::Temporary;

use crate::error::OperationError;
use crate::plan::Move;
use crate::session::AdminSession;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use vltava_client::{ConfigChange, ConfigResource, NodeId, Text, TopicPartition};

pub const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
pub const LEADERS: &str = "leader.replication.throttled.replicas";
pub const FOLLOWERS: &str = "follower.replication.throttled.replicas";
pub const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// The source and the destination brokers of each partition.
pub type Copies = BTreeMap<TopicPartition, [Vec<NodeId>; 2]>;

/// Bytes per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate(pub u64);

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let units = [(1_000_000_000, "GB/s"), (1 << 30, "GiB/s"), (1_000_000, "MB/s"), (1 << 20, "MiB/s")];
        let units = units.into_iter().chain([(1000, "kB/s"), (1 << 10, "KiB/s")]);
        match units.into_iter().find(|(factor, _)| self.0.is_multiple_of(*factor)) {
            Some((factor, unit)) => write!(f, "{}{unit}", self.0 / factor),
            None => self.0.fmt(f),
        }
    }
}

/// Parses `50MB/s`, `50M`, `64MiB/s` or a number of bytes.
pub fn rate(text: &str) -> Result<Rate, String> {
    const WANTED: &str = "expected a positive rate such as 50MB/s, 64MiB/s or a number of bytes per second";
    let plain = text.trim().trim_end_matches("/s");
    let digits = plain.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(plain.len());
    let (number, unit) = plain.split_at(digits);
    let number: u64 = number.parse().map_err(|_| WANTED)?;
    let factor: u64 = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" => 1_000,
        "m" | "mb" => 1_000_000,
        "g" | "gb" => 1_000_000_000,
        "kib" => 1 << 10,
        "mib" => 1 << 20,
        "gib" => 1 << 30,
        _ => return Err(WANTED.to_owned()),
    };
    number
        .checked_mul(factor)
        .filter(|rate| *rate > 0 && i64::try_from(*rate).is_ok())
        .map(Rate)
        .ok_or(WANTED.to_owned())
}

/// The moves that copy a replica.
pub fn copies(moves: &[Move]) -> Copies {
    let copy = |it: &Move| {
        let sides = [it.from.iter().copied().map(NodeId).collect(), it.adding().map(NodeId).collect()];
        (it.partition(), sides)
    };
    moves.iter().filter(|it| it.adding().next().is_some()).map(copy).collect()
}

/// Throttles these copies as Kafka's tool does, replacing any earlier throttles. If it fails,
/// the caller must not start them, because they would run at full speed.
///
/// Only `live` brokers get the rate. A source may be down: that is often the reason for the reassignment.
pub async fn set(
    session: &dyn AdminSession,
    rate: Rate,
    live: &BTreeSet<NodeId>,
    copies: &Copies,
) -> Result<(), OperationError> {
    for ((topic, setting), replicas) in lists(copies) {
        alter(session, ConfigResource::Topic(topic.clone()), &[setting], Some(&replicas)).await.map_err(not_set)?;
    }
    set_rates(session, &(&involved(copies) & live), &RATES, rate).await
}

fn involved(copies: &Copies) -> BTreeSet<NodeId> {
    copies.values().flatten().flatten().copied().collect()
}

/// Sets some of `RATES` and `LOG_DIR_RATE`.
pub async fn set_rates(
    session: &dyn AdminSession,
    brokers: &BTreeSet<NodeId>,
    names: &[&'static str],
    rate: Rate,
) -> Result<(), OperationError> {
    for node in brokers {
        alter(session, ConfigResource::broker(*node), names, Some(&rate.0.to_string())).await.map_err(not_set)?;
    }
    Ok(())
}

pub(crate) fn not_set(error: OperationError) -> OperationError {
    error.map_message(|why| format!("failed to set the throttle, so no move was started: {why}"))
}

/// Removes the throttles of reassignments, as far as it can, and keeps the operator's. Returns the distinct errors.
pub async fn clear_temporary(session: &dyn AdminSession, live: &BTreeSet<NodeId>) -> Vec<String> {
    let mut errors = BTreeSet::new();
    // A principal that may not change throttles often cannot see them either, and must not be told that they are gone.
    if let Some(node) = live.first() {
        let changes = vec![(Text::from_static(RATES[0]), ConfigChange::Delete)];
        let validated = session.request(
            "changing throttles",
            session.client().alter_configs(ConfigResource::broker(*node), changes, true),
        );
        errors.extend(validated.await.err().map(|error| error.message));
    }
    match Temporary::begin(session, live).await {
        Ok(throttle) => errors.extend(throttle.end().await),
        Err(error) => errors.extend([error.message]),
    }
    errors.into_iter().collect()
}

/// Continues after an error, and returns them all.
pub async fn clear_topics(session: &dyn AdminSession, topics: &BTreeSet<String>) -> Vec<OperationError> {
    let mut errors = Vec::new();
    for topic in topics {
        errors.extend(
            alter(session, ConfigResource::Topic(topic.as_str().into()), &[LEADERS, FOLLOWERS], None).await.err(),
        );
    }
    errors
}

/// Continues after an error, and returns them all.
pub async fn clear_rates(
    session: &dyn AdminSession,
    brokers: &BTreeSet<NodeId>,
    names: &[&'static str],
) -> Vec<OperationError> {
    let mut errors = Vec::new();
    for node in brokers {
        errors.extend(alter(session, ConfigResource::broker(*node), names, None).await.err());
    }
    errors
}

/// Each topic's throttled leader and follower replicas, in the format of its configs: `0:1,0:2,1:3`.
fn lists(copies: &Copies) -> BTreeMap<(&Text, &'static str), String> {
    let mut lists: BTreeMap<_, BTreeSet<String>> = BTreeMap::new();
    for ((topic, index), sides) in copies {
        for (setting, nodes) in [LEADERS, FOLLOWERS].into_iter().zip(sides) {
            lists.entry((topic, setting)).or_default().extend(nodes.iter().map(|node| format!("{index}:{node}")));
        }
    }
    lists.into_iter().map(|(key, replicas)| (key, Vec::from_iter(replicas).join(","))).collect()
}

/// Deletes the settings if there is no value.
async fn alter(
    session: &dyn AdminSession,
    resource: ConfigResource,
    names: &[&'static str],
    value: Option<&str>,
) -> Result<(), OperationError> {
    let change = || value.map_or(ConfigChange::Delete, |value| ConfigChange::Set(Text::from(value)));
    let changes = names.iter().map(|name| (Text::from_static(name), change())).collect();
    session.request("changing throttles", session.client().alter_configs(resource, changes, false)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rates() {
        for (given, wanted) in
            [("50MB/s", 50_000_000), ("1MiB/s", 1 << 20), ("64kib", 64 << 10), ("2G", 2_000_000_000), ("1000", 1000)]
        {
            assert_eq!(rate(given), Ok(Rate(wanted)), "{given}");
            assert_eq!(rate(&Rate(wanted).to_string()), Ok(Rate(wanted)), "the printed form can be parsed");
        }
        for bad in ["", "0", "MB/s", "5 parsecs", "-5MB/s", "99999999999G"] {
            assert!(rate(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_replicas_that_copy_are_throttled() {
        let known = |index, from: &[i32], to: &[i32]| Move {
            topic: "a".to_owned(),
            index,
            from: from.to_vec(),
            to: to.to_vec(),
            ..Move::default()
        };
        let moves = [known(0, &[1, 2], &[3, 2]), known(1, &[1, 2], &[2, 1])];
        let (copies, topic) = (copies(&moves), Text::from("a"));
        let expected = [((&topic, LEADERS), "0:1,0:2".to_owned()), ((&topic, FOLLOWERS), "0:3".to_owned())];
        assert_eq!(lists(&copies), expected.into());
    }
}
