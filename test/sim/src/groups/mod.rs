//! The history of consumer, share and streams groups, and the invariants that it must satisfy.
//!
//! Members report what they send and receive, and a monitor reports what the brokers store. All times are the world's,
//! which no broker sees.

mod deliveries;
mod logs;
mod ownership;

pub use deliveries::{AckType, Delivery, ShareHistory, SharePlan};
pub use logs::{DEAD_LETTERS, Disks, LogMonitor, SourceLogs, count_records};
pub use ownership::{Ownership, Tenure};

use client::TopicPartition;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, PartitionIndex, Text, TopicId};

/// Shared by all actors of a single-threaded world.
pub type SharedHistory = Rc<RefCell<History>>;

/// Partitions by topic name, or tasks by subtopology id.
pub type Assignment = BTreeSet<TopicPartition>;

/// The topics that exist before the first member joins. Only the second has transactions.
pub const TOPICS: [&str; 2] = ["t0", "t1"];
/// Created while the groups run.
pub const LATE_TOPIC: &str = "t2";
/// Reads the first topic, so that it has one task for each of its partitions.
pub const SOURCE_SUBTOPOLOGY: &str = "0";
/// Reads a repartition topic, and has a changelog.
pub const STATEFUL_SUBTOPOLOGY: &str = "1";
pub const STATEFUL_TASKS: i32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupType {
    Consumer,
    Share,
    Streams,
}

#[derive(Debug, Default)]
pub struct History {
    /// The id and partition count of each topic, from the latest metadata.
    pub topics: BTreeMap<Text, (TopicId, i32)>,
    /// The topics and group configs exist.
    pub is_set_up: bool,
    /// Clients no longer crash, stall or lose responses.
    pub is_healing: bool,
    pub ownership: Ownership,
    pub shares: BTreeMap<Text, ShareHistory>,
    /// The highest offset of any DeleteRecords request. Records before it may disappear, and reappear after a failover.
    pub deleted_before: BTreeMap<TopicPartition, i64>,
    /// When each log end offset was first seen on any disk, if a group has a delivery delay.
    log_ends: BTreeMap<TopicPartition, BTreeMap<i64, Instant>>,
}

impl History {
    /// All partitions of a topic, or all tasks of a subtopology.
    pub fn partitions(&self, name: &Text) -> impl Iterator<Item = TopicPartition> + use<> {
        let count = |topic: &str| self.topics.get(topic).map_or(0, |(_, count)| *count);
        let count = match name.as_str() {
            SOURCE_SUBTOPOLOGY => count(TOPICS[0]),
            STATEFUL_SUBTOPOLOGY => STATEFUL_TASKS,
            topic => count(topic),
        };
        let name = name.clone();
        (0..count).map(move |index| (name.clone(), PartitionIndex(index)))
    }

    pub fn has_delay(&self) -> bool {
        self.shares.values().any(|share| share.plan.delay_ms > 0)
    }

    pub fn topic_id(&self, name: &Text) -> TopicId {
        self.topics[name].0
    }

    pub fn topic_name(&self, id: TopicId) -> Option<&Text> {
        self.topics.iter().find(|(_, (known, _))| *known == id).map(|(name, _)| name)
    }

    pub fn share(&mut self, group: &Text) -> &mut ShareHistory {
        self.shares.get_mut(group).unwrap_or_else(|| panic!("{group} is not a share group"))
    }
}

/// A partition or task as messages name it.
pub fn label(topic_partition: &TopicPartition) -> String {
    format!("{}-{}", topic_partition.0, topic_partition.1)
}
