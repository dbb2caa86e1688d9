//! The result of a check. It travels as JSON.

use crate::SchemaSummary;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub cluster_id: String,
    pub brokers: usize,
    /// The source's topics that the link selects.
    pub topics: Vec<String>,
    pub partitions: usize,
    pub groups: usize,
    pub acls: Option<usize>,
    /// `None` if the source names no registry.
    pub schemas: Option<SchemaSummary>,
    /// One replica of each topic that is new here, on the source's disks.
    pub source_bytes: Option<u64>,
    /// All their replicas here, except those of tiered topics.
    pub needed_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    /// The link would not work.
    pub problems: Vec<Finding>,
    pub warnings: Vec<Finding>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Finding {
    /// One of `source`, `permissions`, `topics`, `divergence`, `format`, `groups`, `acls`, `space`, `compaction` and `schemas`.
    pub check: String,
    /// Empty if it concerns the whole link.
    pub topics: Vec<String>,
    pub message: String,
}

impl Report {
    pub fn problem(&mut self, check: &str, topic: Option<&str>, message: impl Into<String>) {
        add(&mut self.problems, check, topic, message.into());
    }

    pub fn warning(&mut self, check: &str, topic: Option<&str>, message: impl Into<String>) {
        add(&mut self.warnings, check, topic, message.into());
    }
}

/// Topics with the same message share a finding.
fn add(findings: &mut Vec<Finding>, check: &str, topic: Option<&str>, message: String) {
    let topic = topic.map(str::to_owned);
    match findings.iter_mut().find(|it| it.message == message) {
        Some(known) => known.topics.extend(topic.filter(|topic| !known.topics.contains(topic))),
        None => findings.push(Finding { check: check.to_owned(), topics: Vec::from_iter(topic), message }),
    }
}
