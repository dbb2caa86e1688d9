//! The replicas of a topic that a replication throttle applies to (KIP-73).

use super::definition::Value;
use super::{Overrides, ResourceKind, find};
use std::collections::BTreeSet;
use types::{NodeId, PartitionIndex};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ThrottledReplicas {
    None,
    All,
    Listed(BTreeSet<(PartitionIndex, NodeId)>),
}

impl ThrottledReplicas {
    /// Parses the topic config `name`: `*`, or `partition:broker` pairs.
    #[must_use]
    pub fn of(set: &Overrides, name: &str) -> ThrottledReplicas {
        let definition = find(ResourceKind::Topic, name).expect("names are written in code");
        // An invalid value, stored by another release, counts as unset.
        let Some(Ok(Value::List(words))) = set.get(name).map(|text| definition.parse(text)) else {
            return ThrottledReplicas::None;
        };
        if words.iter().any(|word| word == "*") {
            return ThrottledReplicas::All;
        }
        let pair = |word: &str| {
            let (partition, broker) = word.split_once(':')?;
            Some((PartitionIndex(partition.parse().ok()?), NodeId(broker.parse().ok()?)))
        };
        let pairs: BTreeSet<_> = words.iter().filter_map(|word| pair(word)).collect();
        if pairs.is_empty() { ThrottledReplicas::None } else { ThrottledReplicas::Listed(pairs) }
    }

    #[must_use]
    pub fn contains(&self, partition: PartitionIndex, broker: NodeId) -> bool {
        match self {
            ThrottledReplicas::None => false,
            ThrottledReplicas::All => true,
            ThrottledReplicas::Listed(pairs) => pairs.contains(&(partition, broker)),
        }
    }
}
