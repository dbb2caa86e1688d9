//! Chooses the leader of a leaderless partition from the reports of its replicas.
//!
//! The ISR and the ELR say which replicas had all committed records, but not what their disks have kept. So such a replica leads
//! only once others had the chance to show more, and without one, all replicas must be compared.
//!
//! A replica is *intact* if its log is online, and *complete* if it is also in the ISR or the ELR and on its old
//! disk. It is *verified* if it has led, or caught up with a leader, since it was opened. The *best* log is the longest intact one with
//! the committed history. The first row that matches decides:
//!
//! | # | Complete replica | Situation | Verdict |
//! |---|---|---|---|
//! | 1 | | No log is intact | Wait |
//! | 2 | | A damaged log is ahead of the best one; see `is_ahead` | Wait |
//! | 3 | None, or not verified | A damaged log continues the best one, and was first reported within 30 s | Delay |
//! | 4 | None, or one that is not verified | A damaged log continues the best one, and those 30 s have passed | Wait |
//! | 5 | Yes | All logs are known, or it is verified, or it has waited for the others | Elect |
//! | 6 | Yes | Otherwise | Delay |
//! | 7 | No | All replicas are empty, or unfinished copies of a reassignment | Delay |
//! | 8 | No | A log is unknown | Wait |
//! | 9 | No | An empty replica's disk may only be unmounted | Wait |
//! | 10 | No | A replica had committed records beyond the best log | Wait |
//! | 11 | No | Otherwise | Elect |
//!
//! In rows 3 and 4, the damaged log's additional records may be committed. Row 4 does not apply with two complete
//! replicas: if both lack those records, they were not committed.
//!
//! *Wait* and *Delay* both leave the partition leaderless. They differ in what overrides them: an operator's unclean
//! election overrides both, and `unclean.leader.election.enable` only *Wait*, once no report is pending and a log is intact.
//! `log_reports` acts on the verdict. It holds an election back until the winner has adopted a log start offset that it
//! missed, and has reported its log directory. A damaged replica gets that offset too if some of its damage lies below.
//!
//! Without a complete replica, the election in row 11 counts as unclean if the topic has a bucket, so that the winner first takes
//! the records that only the bucket has.
//!
//! A partition without a leader takes no appends, so the reports stay true while the controller collects them. Unless
//! the election is unclean, the winner has every record that an intact replica reports as committed.
//!
//! # Example
//!
//! Replica 3 is the only member of the ELR, and has restarted with a log that ends at offset 900. Replica 2 has lost
//! power and ends at 750, and replica 1 is down. The disk of 3 may have lost records unnoticed, so the controller gives
//! 1 five seconds to report (row 6), and then elects 3 (row 5). If 2 had the same 900 records and 50 more, it would win
//! instead. If 3 had lost power too, no replica would be complete, and the partition would wait for 1 (row 8).
//!
//! The newest epoch does not always win. Suppose that replica 1 wrote offsets 10 and 11 in epoch 4, which nobody
//! copied. Replica 2 then led epoch 5, and committed its records of epoch 3 up to offset 15 without writing any.
//! Replica 1 ends in the higher epoch, but lacks what 2 reports as committed, so 2 wins.

use super::log_reports::{LogCondition, LogReport};
use crate::image::Partition;
use std::ops::Range;
use types::{LeaderEpoch, NodeId, Offset};

/// How long a restarted replica that counts as complete waits for the report of a fenced broker, and of one that is still loading.
const FENCED_WAIT_MS: u64 = 5_000;
const LOADING_WAIT_MS: u64 = 30_000;

const PARTIAL_COPIES: &str = "its replicas are empty, except those that a reassignment had not finished copying";
const UNMOUNTED: &str = "had its replica in a log directory that is now empty and may not be mounted";
const QUARANTINED: &str = "has quarantined committed records that no log has, and was being copied again";

/// A live replica and its report.
#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    pub node: NodeId,
    pub log: &'a LogReport,
    /// Since its first report for this leader epoch.
    pub waited_ms: u64,
}

pub(super) struct Comparison<'a> {
    pub partition: &'a Partition,
    /// In the order of the assignment.
    pub reported: Vec<Candidate<'a>>,
    /// The live replicas that have not reported.
    pub silent: Vec<NodeId>,
}

#[derive(Debug)]
pub(super) enum Verdict {
    /// It has every committed record that any replica holds. `was_complete` if the ISR or ELR vouches for that.
    Elect { node: NodeId, was_complete: bool },
    /// No leader, even with `unclean.leader.election.enable`: a better log may be available soon, or only empty and
    /// partial copies are left.
    Delay(String),
    /// No leader, because an election could lose records. `unclean.leader.election.enable` overrides it.
    Wait(String),
}

/// What an unclean election would do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionPlan {
    pub leader: NodeId,
    pub end_offset: Offset,
    /// The offsets that are known to be lost.
    pub lost: Vec<Range<Offset>>,
    /// The replicas whose logs are unknown, or may be on an unmounted disk. They may have records that the leader lacks.
    pub not_compared: Vec<NodeId>,
}

impl<'a> Comparison<'a> {
    /// Implements the module's table, row by row.
    pub fn verdict(&self) -> Verdict {
        use Verdict::{Delay, Elect, Wait};
        let (unknown, (best, complete)) = (self.unknown(), self.best(Candidate::is_intact));
        let Some(best) = best else {
            let damaged = self.damaged(|_| true);
            return Wait(if unknown.is_empty() { waits_for_repair(&damaged) } else { waits_for(&unknown) });
        };
        let may_lack_records = complete.is_none_or(|it| it.log.condition != LogCondition::Verified);
        let ahead = self.damaged(|it| may_lack_records && self.is_ahead(it, &best, complete.is_some()));
        let longer = self.damaged(|it| may_lack_records && it.log.continues(best.log));
        let repairing = self.damaged(|it| longer.contains(&it.node) && it.waited_ms < LOADING_WAIT_MS);
        let complete_count = self.reported.iter().filter(|it| self.is_complete(it)).count();
        let has_committed_more =
            self.reported.iter().find(|it| self.known_committed_offset(it) > Some(best.log.end_offset));
        match complete {
            _ if !ahead.is_empty() => Wait(waits_for_repair(&ahead)),
            _ if !repairing.is_empty() => Delay(waits_for(&repairing)),
            _ if !longer.is_empty() && complete_count < 2 => Wait(waits_for_repair(&longer)),
            Some(it) if unknown.is_empty() || self.is_confirmed(it) => Elect { node: best.node, was_complete: true },
            Some(_) => Delay(waits_for(&unknown)),
            None if self.has_only_partial_copies() => Delay(PARTIAL_COPIES.to_owned()),
            None if !unknown.is_empty() => Wait(waits_for(&unknown)),
            None if let Some(node) = self.unmounted() => Wait(format!("broker {node} {UNMOUNTED}")),
            None if let Some(it) = has_committed_more => Wait(format!("broker {} {QUARANTINED}", it.node)),
            None => Elect { node: best.node, was_complete: false },
        }
    }

    /// Whether a damaged replica has records that the best log lacks, and that must count as committed.
    ///
    /// | Complete replica | What counts |
    /// |---|---|
    /// | A verified one | Nothing |
    /// | One that has restarted | The records below the damaged replica's high watermark |
    /// | None | Also a longer log, a newer one, and another history that was complete: the best log may be a deposed leader's |
    ///
    /// The last row does not apply if the damaged log is the deposed one: say it has epoch 5 from offset 10, and the best log has
    /// committed offset 10 in epoch 3.
    fn is_ahead(&self, damaged: &Candidate, candidate: &Candidate, has_complete: bool) -> bool {
        let (log, best) = (damaged.log, candidate.log);
        let differs = |end| best.contradicts(log, end) && !self.supersedes(candidate, log, end);
        let has_committed =
            self.known_committed_offset(damaged).is_some_and(|end| end > best.end_offset || differs(end));
        let is_longer = log.last_epoch() >= best.last_epoch() && log.reach() > best.end_offset;
        let is_newer = log.last_epoch() > best.last_epoch() && log.end_offset > best.start_offset;
        let was_complete = self.partition.last_known_elr.contains(&damaged.node) && differs(log.end_offset);
        let is_deposed = self.known_committed_offset(candidate).is_some_and(|end| best.refutes(log, end));
        has_committed || !has_complete && !is_deposed && (is_longer || is_newer || was_complete)
    }

    fn damaged(&self, matches: impl Fn(&Candidate) -> bool) -> Vec<NodeId> {
        let damaged = self.reported.iter().filter(|it| it.log.condition == LogCondition::Damaged && matches(it));
        damaged.map(|it| it.node).collect()
    }

    fn is_complete(&self, candidate: &Candidate) -> bool {
        candidate.log.is_trusted() && self.partition.counts_on(candidate.node)
    }

    /// The best log that is available, even a damaged one if `may_be_damaged`.
    pub fn plan(&self, may_be_damaged: bool) -> Option<ElectionPlan> {
        let best = self.best(|it| it.is_intact() || may_be_damaged && it.log.is_known()).0?;
        let end_offset = best.log.end_offset;
        let known_end =
            self.reported.iter().filter_map(|it| self.known_committed_offset(it)).fold(best.log.reach(), Offset::max);
        let holes = best.log.damage.iter().filter(|hole| hole.start < end_offset && !best.is_intact()).cloned();
        let lost = holes.chain(Some(end_offset..known_end).filter(|tail| !tail.is_empty())).collect();
        let unmounted = self.reported.iter().filter(|it| it.log.condition == LogCondition::Missing).map(|it| it.node);
        let not_compared = self.unknown().into_iter().chain(unmounted).collect();
        Some(ElectionPlan { leader: best.node, end_offset, lost, not_compared })
    }

    /// The log start offset that the winner must adopt first, if it has missed a deletion that a complete replica had, or that a
    /// damaged one has in its checkpoint.
    pub fn missed_start(&self, winner: NodeId) -> Option<Offset> {
        let (partition, log) = (self.partition, self.reported.iter().find(|it| it.node == winner)?.log);
        let is_reliable = |it: &&Candidate| {
            let is_checkpointed = it.log.condition == LogCondition::Damaged && it.log.last_epoch().is_some();
            self.known_committed_offset(it).is_some()
                && (is_checkpointed || partition.counts_on(it.node) || partition.last_known_elr.contains(&it.node))
        };
        let starts = self.reported.iter().filter(is_reliable).map(|it| it.log.start_offset);
        Some(starts.max()?.min(log.end_offset)).filter(|start| *start > log.start_offset)
    }

    /// As `missed_start`, for a replica with damage below that offset. The others may have deleted those records, so they cannot
    /// repair it, and the election would wait for records that nobody needs.
    pub fn start_beyond_damage(&self, node: NodeId) -> Option<Offset> {
        let damaged = self.reported.iter().find(|it| it.node == node && it.log.condition == LogCondition::Damaged)?;
        self.missed_start(node).filter(|start| damaged.log.damage.first().is_some_and(|hole| hole.start < *start))
    }

    /// Whether a live replica may yet report a better log.
    pub fn is_pending(&self) -> bool {
        let is_surveying = |it: &Candidate| it.log.condition == LogCondition::Damaged && !it.log.is_known();
        let waited_ms = self.reported.iter().map(|it| it.waited_ms).max().unwrap_or(0);
        (!self.silent.is_empty() || self.reported.iter().any(is_surveying)) && waited_ms < LOADING_WAIT_MS
    }

    /// A replica whose disk may return with the best log. Only a single broker that is entirely empty passes for a replacement:
    /// several are more likely to share a wrong mount.
    fn unmounted(&self) -> Option<NodeId> {
        let replaced = || self.reported.iter().filter(|it| it.log.started_empty());
        // After a restore, all are empty.
        let is_restored = self.partition.recovering && replaced().all(|it| it.log.is_uploaded);
        let are_several = replaced().count() > 1 && !is_restored;
        // One with records has them from a leader that succeeded its old disk.
        let mut empty = replaced().filter(|it| it.log.end_offset == Offset::ZERO);
        let is_missing = |it: &Candidate| {
            it.log.condition == LogCondition::Missing
                && (!is_restored || self.partition.last_known_elr.contains(&it.node))
        };
        empty.find(|it| are_several || is_missing(it)).map(|it| it.node)
    }

    /// Whether all that is left are replicas that are being added, and are not known to have been in sync.
    fn has_only_partial_copies(&self) -> bool {
        let partition = self.partition;
        let is_partial =
            |node: NodeId| partition.adding_replicas.contains(&node) && !partition.last_known_elr.contains(&node);
        let started_empty = |node: NodeId| self.reported.iter().any(|it| it.node == node && it.log.started_empty());
        let mut replicas = partition.replicas.iter().copied();
        replicas.clone().any(is_partial) && replicas.all(|node| is_partial(node) || started_empty(node))
    }

    fn unknown(&self) -> Vec<NodeId> {
        let is_known = |node: &NodeId| self.reported.iter().any(|it| it.node == *node && it.log.is_known());
        self.partition.replicas.iter().copied().filter(|node| !is_known(node)).collect()
    }

    /// Whether a replica that counts as complete need not wait for more reports.
    fn is_confirmed(&self, complete: Candidate) -> bool {
        // Another replica with the same log confirms nothing: two that lost their last segments are equal too.
        complete.log.condition == LogCondition::Verified || complete.waited_ms >= FENCED_WAIT_MS && !self.is_pending()
    }

    /// The offset below which a replica knows its records to be committed, unless an unclean election has given them up.
    fn known_committed_offset(&self, candidate: &Candidate) -> Option<Offset> {
        let log = candidate.log;
        let is_current = log.last_epoch().is_none_or(|epoch| epoch >= self.partition.unclean_epoch);
        (log.is_known() && is_current).then_some(log.committed_offset)
    }

    /// Whether a candidate has every committed record that `other` has below `end`.
    fn covers(&self, candidate: &Candidate, other: &LogReport, end: Offset) -> bool {
        candidate.log.contains(other, end) || self.supersedes(candidate, other, end)
    }

    /// Whether a candidate has a higher epoch below `end` than `other`, and has committed all those offsets. That is no divergence: in a
    /// gap that compaction left, a log that was copied or has lost its epochs starts the next epoch too early.
    fn supersedes(&self, candidate: &Candidate, other: &LogReport, end: Offset) -> bool {
        let log = candidate.log;
        let is_committed =
            self.known_committed_offset(candidate).is_some_and(|committed| committed.min(log.end_offset) >= end);
        is_committed && log.epoch_below(end) > other.epoch_below(end)
    }

    /// The best of the admitted logs, and the best that counts as complete.
    ///
    /// The highest epoch does not decide alone: a leader can commit the records of an earlier epoch without writing any.
    fn best(&self, admits: impl Fn(&Candidate<'a>) -> bool) -> (Option<Candidate<'a>>, Option<Candidate<'a>>) {
        let mut left: Vec<Candidate> = self.reported.iter().copied().filter(admits).collect();
        let committed_offsets = || {
            self.reported
                .iter()
                .filter(|it| it.is_intact())
                .filter_map(|it| Some((it.log, self.known_committed_offset(it)?)))
        };
        narrow(&mut left, |it| committed_offsets().all(|(other, committed)| self.covers(it, other, committed)));
        let partition = self.partition;
        let complete = self.longest(left.iter().filter(|it| self.is_complete(it)));
        let former =
            || self.longest(left.iter().filter(|it| it.is_intact() && partition.last_known_elr.contains(&it.node)));
        if let Some(base) = complete.or_else(former) {
            narrow(&mut left, |it| self.covers(it, base.log, base.log.end_offset));
        }
        (self.longest(left.iter()), complete)
    }

    /// Among equals, the first in the assignment.
    fn longest<'b>(&self, candidates: impl DoubleEndedIterator<Item = &'b Candidate<'a>>) -> Option<Candidate<'a>>
    where
        'a: 'b,
    {
        candidates.rev().copied().max_by_key(|it| {
            let damaged: i64 = it.log.damage.iter().map(|hole| hole.end.minus(hole.start)).sum();
            let position = (it.log.last_epoch(), it.log.end_offset);
            (position, -damaged, it.is_intact(), self.partition.counts_on(it.node), it.log.start_offset)
        })
    }
}

impl Candidate<'_> {
    fn is_intact(&self) -> bool {
        self.log.is_trusted() || self.log.started_empty()
    }
}

impl LogReport {
    fn is_known(&self) -> bool {
        self.end_offset >= Offset::ZERO
    }

    fn is_trusted(&self) -> bool {
        matches!(self.condition, LogCondition::Verified | LogCondition::Unverified)
    }

    /// Whether it started empty, without its old disk. It may have copied records since.
    fn started_empty(&self) -> bool {
        matches!(self.condition, LogCondition::Replaced | LogCondition::Missing)
    }

    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.last().map(|(epoch, _)| *epoch)
    }

    /// Where the log ended before it was damaged.
    fn reach(&self) -> Offset {
        self.damage.last().map_or(self.end_offset, |hole| hole.end.max(self.end_offset))
    }

    /// Whether this damaged log has records behind those of `other`. Its high watermark is outdated, so they may be committed.
    fn continues(&self, other: &LogReport) -> bool {
        self.end_offset > other.end_offset && !other.contradicts(self, other.end_offset)
    }

    /// Whether the last epoch of `other` begins below `end`, where this log still has an earlier one.
    fn refutes(&self, other: &LogReport, end: Offset) -> bool {
        let end = end.min(self.end_offset);
        self.epoch_below(end).zip(other.epochs.last()).is_some_and(|(ours, last)| ours < last.0 && last.1 < end)
    }

    /// Whether this log has another record below `end` than a damaged one had.
    fn contradicts(&self, damaged: &LogReport, end: Offset) -> bool {
        let below_hole = |end, hole: &Range<Offset>| if hole.start < end && end <= hole.end { hole.start } else { end };
        let end = end.min(damaged.end_offset).min(self.end_offset);
        let intact_end = damaged.damage.iter().rev().fold(end, below_hole);
        let has_lower_epoch = damaged.has_lower_epoch_from(end, self);
        !self.contains(damaged, intact_end) || has_lower_epoch
    }

    /// Whether its first intact record from `end - 1` on has a lower epoch than `other` has at `end - 1`. Epochs never fall, so
    /// the two logs then differ below `end`, even if damage hides this log's epoch there.
    fn has_lower_epoch_from(&self, end: Offset, other: &LogReport) -> bool {
        let behind_hole = |offset, hole: &Range<Offset>| if hole.contains(&offset) { hole.end } else { offset };
        let intact = self.damage.iter().fold(end.plus(-1).max(self.start_offset), behind_hole);
        let epochs = self.epoch_below(intact.next()).zip(other.epoch_below(end));
        intact < self.end_offset && epochs.is_some_and(|(ours, theirs)| ours < theirs)
    }

    /// Whether this log has the history of `other` up to `end`, as far as their epochs tell.
    fn contains(&self, other: &LogReport, end: Offset) -> bool {
        let epochs = self.epoch_below(end).zip(other.epoch_below(end));
        self.end_offset >= end && epochs.is_none_or(|(ours, theirs)| ours == theirs)
    }

    /// The epoch of the offset before `end`, unless that is deleted.
    fn epoch_below(&self, end: Offset) -> Option<LeaderEpoch> {
        self.epochs.iter().rev().find(|(_, start)| *start < end && self.start_offset < end).map(|(epoch, _)| *epoch)
    }
}

/// Keeps the candidates that meet the condition, unless none does.
fn narrow(candidates: &mut Vec<Candidate>, condition: impl Fn(&Candidate) -> bool) {
    if candidates.iter().any(&condition) {
        candidates.retain(condition);
    }
}

fn waits_for(nodes: &[NodeId]) -> String {
    format!("it waits for {}, which may have records that the others lack", replicas(nodes))
}

fn waits_for_repair(nodes: &[NodeId]) -> String {
    format!("it waits for the repair of {}, for which no intact copy has been found", replicas(nodes))
}

fn replicas(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    format!("the {} {}", if ids.len() == 1 { "replica on broker" } else { "replicas on brokers" }, ids.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::{PartitionIndex, TopicPartition, Uuid};

    fn log(epochs: &[(i32, i64)], committed: i64, end: i64) -> LogReport {
        let partition = TopicPartition { topic: Uuid([1; 16]), partition: PartitionIndex(0) };
        LogReport {
            start_offset: Offset::ZERO,
            end_offset: Offset(end),
            committed_offset: Offset(committed),
            epochs: epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect(),
            ..LogReport::unread(partition, LeaderEpoch(5), LogCondition::Unverified)
        }
    }

    /// Replica 0 was the last leader. It is in the ELR if `is_eligible`.
    fn winner(logs: &[LogReport; 3], is_eligible: bool) -> Option<NodeId> {
        let replicas = [0, 1, 2].map(NodeId);
        let partition = &Partition {
            replicas: replicas.to_vec(),
            directories: vec![Uuid::ZERO; 3],
            isr: Vec::new(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            eligible_leader_replicas: Vec::from_iter(is_eligible.then_some(NodeId(0))),
            last_known_elr: vec![NodeId(0)],
            leader: None,
            recovering: false,
            unclean_epoch: LeaderEpoch::NONE,
            leader_epoch: LeaderEpoch(5),
            partition_epoch: 9,
        };
        let reported = replicas.into_iter().zip(logs).map(|(node, log)| Candidate { node, log, waited_ms: 0 });
        match (Comparison { partition, reported: reported.collect(), silent: Vec::new() }).verdict() {
            Verdict::Elect { node, .. } => Some(node),
            Verdict::Delay(_) | Verdict::Wait(_) => None,
        }
    }

    #[test]
    fn a_log_whose_epoch_starts_early_in_a_compacted_gap_wins_with_more_committed_records() {
        // Epoch 1 began at 53, and compaction has removed 48 to 52 from the last log.
        let logs = [log(&[(0, 0)], 52, 52), log(&[(0, 0)], 50, 52), log(&[(0, 0), (1, 48)], 90, 90)];
        for is_eligible in [false, true] {
            assert_eq!(winner(&logs, is_eligible), Some(NodeId(2)));
        }
    }

    #[test]
    fn a_log_that_has_committed_only_its_compacted_gap_wins_against_one_that_ends_there() {
        for (end, is_eligible) in [(50, false), (50, true), (53, false), (53, true)] {
            let logs = [log(&[(0, 0)], 40, end), log(&[(0, 0)], 40, 45), log(&[(0, 0), (1, 48)], 53, 90)];
            assert_eq!(winner(&logs, is_eligible), Some(NodeId(2)), "{end}");
        }
    }

    #[test]
    fn an_epoch_that_starts_early_in_a_compacted_gap_does_not_contradict_a_damaged_log() {
        let best = log(&[(0, 0), (1, 48)], 90, 90);
        for hole in [10..12, 45..51] {
            let damage = Vec::from_iter(Some(Offset(hole.start)..Offset(hole.end)));
            let damaged = LogReport { condition: LogCondition::Damaged, damage, ..log(&[(0, 0)], 50, 52) };
            assert_eq!(winner(&[best.clone(), best.clone(), damaged.clone()], true), Some(NodeId(0)), "{hole:?}");
            assert_eq!(winner(&[damaged, best.clone(), best.clone()], false), Some(NodeId(1)), "{hole:?}");
        }
    }

    #[test]
    fn an_election_waits_for_a_longer_log_whose_hole_hides_the_start_of_an_epoch() {
        let (restarted, damage) = (log(&[(0, 0), (1, 4)], 6, 6), Vec::from_iter(Some(Offset(3)..Offset(8))));
        let damaged = LogReport { condition: LogCondition::Damaged, damage, ..log(&[(0, 0), (1, 8)], 6, 12) };
        assert_eq!(winner(&[restarted.clone(), restarted, damaged], true), None);
    }

    #[test]
    fn an_election_waits_for_a_newer_epoch_in_doubted_records_unless_an_earlier_one_is_committed_there() {
        // A log that may be an older copy reports its whole last epoch as damage.
        for hole in [10..25, 11..12] {
            let damage = Vec::from_iter(Some(Offset(hole.start)..Offset(hole.end)));
            let damaged = LogReport { condition: LogCondition::Damaged, damage, ..log(&[(3, 0), (5, 10)], 10, 19) };
            for (committed, expected) in [(10, None), (11, Some(NodeId(0)))] {
                let best = log(&[(3, 0)], committed, 30);
                assert_eq!(winner(&[best.clone(), best, damaged.clone()], false), expected, "{hole:?} {committed}");
            }
            let emptied = LogReport { start_offset: Offset(30), ..log(&[], 30, 30) };
            assert_eq!(winner(&[emptied.clone(), emptied, damaged], false), Some(NodeId(0)), "{hole:?}");
        }
    }

    #[test]
    fn an_election_does_not_wait_for_a_damaged_log_with_a_lower_epoch_behind_its_hole() {
        let (intact, damage) = (log(&[(1, 0)], 0, 2), Vec::from_iter(Some(Offset(0)..Offset(2))));
        for (epoch, expected) in [(0, Some(NodeId(0))), (1, None), (2, None)] {
            let damaged =
                LogReport { condition: LogCondition::Damaged, damage: damage.clone(), ..log(&[(epoch, 2)], 0, 7) };
            assert_eq!(winner(&[intact.clone(), intact.clone(), damaged], true), expected, "{epoch}");
        }
    }

    #[test]
    fn a_hole_does_not_hide_that_a_committed_or_formerly_eligible_log_has_another_history() {
        let (deposed, damage) = (log(&[(4, 0)], 0, 2), Vec::from_iter(Some(Offset(0)..Offset(2))));
        let damaged = |committed| LogReport {
            condition: LogCondition::Damaged,
            damage: damage.clone(),
            ..log(&[(3, 2)], committed, 7)
        };
        assert_eq!(winner(&[damaged(0), deposed.clone(), deposed.clone()], false), None);
        assert_eq!(winner(&[deposed.clone(), deposed, damaged(2)], true), None);
        // One epoch on both sides of the hole.
        let (deposed, damage) = (log(&[(3, 0), (4, 2)], 0, 4), Vec::from_iter(Some(Offset(2)..Offset(5))));
        let damaged = LogReport { condition: LogCondition::Damaged, damage, ..log(&[(3, 0)], 0, 7) };
        assert_eq!(winner(&[damaged, deposed.clone(), deposed], false), None);
    }

    /// Tries all pairs of logs with five records and three epochs, with every hole in one of them.
    #[test]
    fn a_damaged_log_is_contradicted_exactly_if_no_content_of_its_hole_would_match() {
        let starts = (0..=5).flat_map(|first| (first..=5).map(move |second| [first, second]));
        let history =
            |starts: [i64; 2]| [0, 1, 2, 3, 4].map(|at| i32::from(at >= starts[0]) + i32::from(at >= starts[1]));
        let histories = Vec::from_iter(starts.map(history));
        let intact = |history: &[i32; 5], hole: &Range<i64>| {
            Vec::from_iter(history.iter().copied().zip(0..).filter(|(_, offset)| !hole.contains(offset)))
        };
        let report = |history: &[i32; 5], hole: &Range<i64>| {
            let mut epochs = intact(history, hole);
            epochs.dedup_by_key(|(epoch, _)| *epoch);
            let damage = Vec::from_iter((!hole.is_empty()).then_some(Offset(hole.start)..Offset(hole.end)));
            LogReport { damage, ..log(&epochs, 0, 5) }
        };
        let holes = Vec::from_iter((0..5).flat_map(|start| (start + 1..=5).map(move |end| start..end)));
        for (ours, theirs) in histories.iter().flat_map(|ours| histories.iter().map(move |theirs| (ours, theirs))) {
            for (hole, (count, end)) in holes.iter().flat_map(|hole| (1..=5).zip(1..).map(move |end| (hole, end))) {
                // As in real logs, the same epoch at an offset means the same records up to there.
                if (1..=5).any(|count| ours[count - 1] == theirs[count - 1] && ours[..count] != theirs[..count]) {
                    continue;
                }
                let fits = |it: &&[i32; 5]| intact(it, hole) == intact(theirs, hole);
                let may_match = histories.iter().filter(fits).any(|it| it[..count] == ours[..count]);
                let contradicts = report(ours, &(0..0)).contradicts(&report(theirs, hole), Offset(end));
                assert_eq!(contradicts, !may_match, "{ours:?} {theirs:?} {hole:?} {end}");
            }
        }
    }

    #[test]
    fn a_log_that_diverges_from_a_complete_one_loses() {
        let complete = log(&[(0, 0), (2, 48)], 52, 52);
        let (uncommitted, superseded) = (log(&[(0, 0), (3, 48)], 48, 90), log(&[(0, 0)], 90, 90));
        for other in [uncommitted, superseded] {
            assert_eq!(winner(&[complete.clone(), complete.clone(), other], true), Some(NodeId(0)));
        }
    }
}
