//! The state of a comparison. The client passes it from one query to the next, so that a broker keeps none.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Request {
    pub link: String,
    pub partitions: Vec<Progress>,
}

/// The requested partitions, in their order. Request those without an outcome again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub partitions: Vec<Progress>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    pub topic: String,
    pub partition: i32,
    /// The first offset to compare, and the one after the last. They are fixed when the comparison begins.
    pub range: Option<(i64, i64)>,
    pub next: i64,
    /// Records and transaction markers that are equal on both sides.
    pub records: u64,
    /// Records of a compacted topic that only one side has.
    pub compacted: u64,
    /// What was not compared, and why that is expected.
    pub notes: Vec<String>,
    pub outcome: Option<Outcome>,
    /// By the hash of their key.
    pub(super) unmatched: BTreeMap<u64, Unmatched>,
    /// How many did not fit into `unmatched`.
    pub(super) untracked: u64,
    /// The log end offsets of the source and the mirror, up to which newer records with those keys are sought.
    pub(super) tails: Option<[i64; 2]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Equal,
    /// The first difference.
    Different(String),
    Unknown(String),
    /// A request has failed. The comparison can continue once this outcome is cleared.
    Interrupted(String),
}

/// A record that one side lacks, and that compaction has had no reason to remove so far: its offset, the side that has it, and
/// the producer of its undecided transaction.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Unmatched(pub i64, pub usize, pub Option<i64>);

impl Progress {
    #[must_use]
    pub fn new(topic: &str, partition: i32) -> Progress {
        Progress { topic: topic.to_owned(), partition, ..Progress::default() }
    }
}
