//! The result of one run: its table row, and why it failed.

use super::memory::Peak;
use super::neighbor::Results;
use super::stability::Changes;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

const P99_TARGET: Duration = Duration::from_millis(100);

pub const HEADER: &str = "\
| Load | Shards | Size | Peak memory of each broker (of its sockets), MiB | OOM kills | Elections: quorum, partitions | ISR changes \
| Neighbor, ms: p99, max, until read | Lost, duplicated | The load saw | Result |
|---|---|---|---|---|---|---|---|---|---|---|";

#[derive(Default)]
pub struct Report {
    pub name: String,
    pub shards: Option<usize>,
    pub size: String,
    pub peaks: Vec<Peak>,
    pub oom_kills: u64,
    /// `None` if the cluster did not answer afterwards, or has only one broker.
    pub changes: Option<Changes>,
    /// `None` if the run ended early.
    pub neighbor: Option<Results>,
    pub seen: Vec<String>,
    /// Brokers that died or exceeded the budget, and steps of the run that failed.
    pub errors: Vec<String>,
}

impl Report {
    /// Latency is not among them, because it depends on the machine.
    pub fn failures(&self) -> Vec<String> {
        let Changes { quorum_elections, leader_elections, isr_changes } = self.changes.unwrap_or_default();
        let Results { unacknowledged, lost, duplicated, .. } = self.neighbor.clone().unwrap_or_default();
        let checks = [
            (quorum_elections + leader_elections > 0, "elections".to_owned()),
            (isr_changes > 0, "ISR changes".to_owned()),
            (unacknowledged > 0, format!("{unacknowledged} records of the neighbor were not acknowledged")),
            (lost + duplicated > 0, "records lost or duplicated".to_owned()),
        ];
        let failed = checks.into_iter().filter_map(|(has_failed, why)| has_failed.then_some(why));
        self.errors.iter().cloned().chain(failed).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shards = self.shards.map_or("default".to_owned(), |shards| shards.to_string());
        let peaks = Vec::from_iter(self.peaks.iter().map(Peak::to_string)).join(", ");
        write!(f, "| {} | {shards} | {} | {peaks} | {} |", self.name, self.size, self.oom_kills)?;
        match self.changes {
            Some(it) => write!(f, " {}, {} | {} |", it.quorum_elections, it.leader_elections, it.isr_changes)?,
            None if self.peaks.len() == 1 => write!(f, " - | - |")?,
            None => write!(f, " ? | ? |")?,
        }
        let Results { p99, max, read_max, lost, duplicated, errors, .. } = &self.neighbor.clone().unwrap_or_default();
        let latencies = [p99, max, read_max].map(|latency| latency.as_millis().to_string()).join(", ");
        match self.neighbor {
            Some(_) => write!(f, " {latencies} | {lost}, {duplicated} |")?,
            None => write!(f, " ? | ? |")?,
        }
        write!(f, " {} | ", self.seen.join("; "))?;
        match self.failures().as_slice() {
            [] if *p99 > P99_TARGET => write!(f, "passed, p99 above {} ms", P99_TARGET.as_millis())?,
            [] => write!(f, "passed")?,
            failures => write!(f, "FAILED: {}", failures.join("; ").replace('\n', " "))?,
        }
        if !errors.is_empty() {
            write!(f, "; the neighbor saw {}", counts(errors))?;
        }
        write!(f, " |")
    }
}

/// For example, `3 closed, 20 accepted`.
pub fn counts(counts: &BTreeMap<String, u64>) -> String {
    Vec::from_iter(counts.iter().map(|(what, count)| format!("{count} {what}"))).join(", ")
}
