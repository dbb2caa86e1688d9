//! The counts of a comparison, and the verdict that follows from them.
//!
//! The verdict is `incomplete` if committed records are missing or different on the leader. It is `inconclusive` if
//! they may be: for example, the leader starts later for no known reason, lacks records above the replica's high
//! watermark or in its quarantined files, or has nothing where the replica is damaged. A comparison that cannot finish,
//! as without a leader, has no verdict and fails.
//!
//! `--json` prints `topic`, `partition`, `leader`, `verdict`, `problems`, `damaged_bytes`, and counts in `records`.

use super::directory::ReplicaDirectory;
use super::leader::Leader;
use serde_json::{Value, json};
use terminal::error::CliError;
use terminal::output::name;
use terminal::table::count;
use vltava_client::{NodeId, Offset, TopicPartition};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Complete,
    Incomplete,
    Inconclusive,
}

/// Where the records that are being compared come from.
#[derive(Clone, Copy, Default)]
pub enum Source {
    #[default]
    Log,
    Quarantine,
}

/// A number of records, and their lowest and highest offset.
#[derive(Default)]
pub struct Tally {
    records: u64,
    offsets: Option<(Offset, Offset)>,
}

#[derive(Default)]
pub struct Report {
    partition: TopicPartition,
    leader: NodeId,
    leader_log_start_offset: Offset,
    leader_high_watermark: Offset,
    high_watermark: Option<Offset>,
    pub matching: u64,
    pub deleted: u64,
    pub compacted: u64,
    missing: Tally,
    different: Tally,
    /// Missing or different, at or above the replica's high watermark.
    possibly_committed: Tally,
    /// Missing or different, and found in a quarantined file.
    quarantined: Tally,
    pub source: Source,
    /// Below the leader's log start offset, for no known reason.
    pub before_log_start: Tally,
    pub damaged_bytes: u64,
    /// The first offset that is damaged here and absent from the leader.
    pub damaged_and_missing: Option<Offset>,
}

impl Report {
    pub fn new(replica: &ReplicaDirectory, leader: &Leader<'_>) -> Report {
        Report {
            partition: replica.partition.clone(),
            leader: leader.node,
            leader_log_start_offset: leader.log_start_offset,
            leader_high_watermark: leader.high_watermark,
            high_watermark: replica.high_watermark,
            ..Report::default()
        }
    }

    pub fn add_missing(&mut self, offset: Offset) {
        match self.unverified(offset) {
            Some(tally) => tally.add(offset),
            None => self.missing.add(offset),
        }
    }

    pub fn add_different(&mut self, offset: Offset) {
        match self.unverified(offset) {
            Some(tally) => tally.add(offset),
            None => self.different.add(offset),
        }
    }

    /// The tally of a record that is not known to be committed.
    fn unverified(&mut self, offset: Offset) -> Option<&mut Tally> {
        match self.source {
            Source::Quarantine => Some(&mut self.quarantined),
            Source::Log => self.high_watermark.filter(|end| offset >= *end).map(|_| &mut self.possibly_committed),
        }
    }

    fn verdict(&self) -> Verdict {
        if self.missing.records + self.different.records > 0 {
            Verdict::Incomplete
        } else if self.problems().is_empty() {
            Verdict::Complete
        } else {
            Verdict::Inconclusive
        }
    }

    fn problems(&self) -> Vec<String> {
        let (start, end) = (self.leader_log_start_offset, self.leader_high_watermark);
        let before_start = format!(
            "below the leader's log start offset, {start}, which retention does not explain; if they were deleted on \
             purpose, use --deleted-before"
        );
        let is_unreadable = self.damaged_bytes > 0 && self.matching + self.deleted + self.compacted == 0;
        let problems = [
            self.missing.describe("missing on the leader"),
            self.different.describe("different on the leader"),
            self.possibly_committed.describe("missing or different on the leader, and possibly committed"),
            self.quarantined.describe("only in quarantined files; move those elsewhere, and compare again"),
            self.before_log_start.describe(&before_start),
            self.damaged_and_missing.map(|offset| format!("offset {offset} is damaged here and missing on the leader")),
            self.high_watermark
                .filter(|own| *own > end)
                .map(|own| format!("the leader's high watermark, {end}, is below the replica's, {own}")),
            is_unreadable
                .then(|| "the replica is damaged and has no intact record in common with the leader".to_owned()),
        ];
        problems.into_iter().flatten().collect()
    }

    pub fn text(&self) -> String {
        let Report { leader, matching, deleted, compacted, damaged_bytes, .. } = self;
        let problems: String = self.problems().iter().map(|problem| format!("problem    {problem}\n")).collect();
        format!(
            "partition  {}\nleader     {leader}\nrecords    {matching} matching, {deleted} deleted, {compacted} compacted\n\
             damaged    {}\n{problems}verdict    {}\n",
            name(&self.partition),
            count(damaged_bytes, "byte"),
            self.verdict().name()
        )
    }

    pub fn json(&self) -> Value {
        json!({
            "topic": self.partition.0.as_str(),
            "partition": self.partition.1.0,
            "leader": self.leader.0,
            "records": {
                "matching": self.matching,
                "deleted": self.deleted,
                "compacted": self.compacted,
                "missing": self.missing.records,
                "different": self.different.records,
                "unverified": self.possibly_committed.records + self.quarantined.records + self.before_log_start.records,
            },
            "damaged_bytes": self.damaged_bytes,
            "problems": self.problems(),
            "verdict": self.verdict().name(),
        })
    }

    pub fn result(&self) -> Result<(), CliError> {
        let advice = "Keep the directory, and see \"Recover from an incomplete leader\" in docs/disks.md";
        match self.verdict() {
            Verdict::Complete => Ok(()),
            Verdict::Incomplete => Err(CliError::failed(format!("the leader lacks records of this replica. {advice}"))),
            Verdict::Inconclusive => {
                Err(CliError::unknown(format!("the leader may lack records of this replica. {advice}")))
            }
        }
    }
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Verdict::Complete => "complete",
            Verdict::Incomplete => "incomplete",
            Verdict::Inconclusive => "inconclusive",
        }
    }
}

impl Tally {
    pub fn add(&mut self, offset: Offset) {
        let (first, last) = self.offsets.unwrap_or((offset, offset));
        self.records += 1;
        self.offsets = Some((first.min(offset), last.max(offset)));
    }

    fn describe(&self, what: &str) -> Option<String> {
        let (first, last) = self.offsets?;
        Some(match self.records {
            1 => format!("the record at offset {first} is {what}"),
            records => format!("{records} records from offset {first} to {last} are {what}"),
        })
    }
}
