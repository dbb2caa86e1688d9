//! Reports logs to the controller (ReportLogs): those of leaderless partitions, those that have lost records but still count as
//! complete, those that serve with unreadable offsets, and those whose scrub a reassignment awaits.
//!
//! During a live migration, and for a partition with a replica on Kafka, elections do not compare logs. A replica that
//! lost its directory can then lead, typically after a restart of the whole cluster:
//!
//! | The leader lost | Its intact followers |
//! |---|---|
//! | The end of the log, or all of it | Go offline instead of truncating what they know to be committed |
//! | A segment in the middle, with its indexes | Keep their records, but a new replica gets the leader's gap |
//! | Its first segments | Adopt its log start offset, and delete those records too |
//!
//! Consumers then miss the lost records, and new records may reuse their offsets. The last two rows can also follow
//! from an accepted loss. For a gap in the middle, the leader only logs a warning.

use super::attempt::Repair;
use crate::context::{Context, Deadline};
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::Outcome;
use crate::interface::repair::{ScrubRequest, ScrubState};
use crate::log_dir::{CheckpointRow, Freshness};
use crate::replicas::Replicas;
use crate::replicas::log_config::is_uploaded;
use crate::replicas::state::Cause;
use metadata::Broker;
use metadata::controller::{Command, LogCondition, LogReport, Reply};
use replica::Completeness;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::{Instant, LeaderEpoch, Offset, TopicPartition};

const REPORTS_MAX: usize = 2_000;
/// Repetition reaches a new controller, and ends its waits.
const REPEAT_MS: u64 = 1_000;
const RETRY_MS: u64 = 100;

#[derive(Default)]
pub(in crate::replicas) struct LogReports {
    due: BTreeSet<TopicPartition>,
    /// They become due again, until the metadata no longer needs them.
    sent: BTreeSet<TopicPartition>,
    /// Why the controller elects no leader.
    waiting: BTreeMap<TopicPartition, String>,
    /// Since when a reassignment has awaited the replica's scrub.
    awaited_scrubs: BTreeMap<TopicPartition, Instant>,
    is_in_flight: bool,
    repeat_at: Option<Instant>,
}

impl LogReports {
    pub fn consider(&mut self, partition: TopicPartition) {
        self.due.insert(partition);
    }

    /// The partition's metadata has changed.
    pub fn reconsider_scrub(&mut self, partition: TopicPartition, is_reassigning: bool) {
        if is_reassigning {
            self.consider(partition);
        } else {
            self.awaited_scrubs.remove(&partition);
        }
    }

    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        let is_leaderless = |of: TopicPartition| context.image.partition(of).is_some_and(|it| it.leader.is_none());
        let mut waiting = self.waiting.iter().filter(|(partition, _)| is_leaderless(**partition));
        let (partition, reason) = waiting.next()?;
        let others: Vec<TopicPartition> = waiting.map(|(partition, _)| *partition).collect();
        let others =
            if others.is_empty() { String::new() } else { format!(" Also waiting: {}.", context.titles(&others)) };
        let text = format!(
            "{} has no leader: {reason}.{others} See \"Recover a partition without a leader\" in docs/disks.md",
            context.title(*partition)
        );
        Some(HealthIssue::note("election_waiting", text))
    }
}

impl Replicas {
    /// The next ReportLogs request, if any. Pass its outcome to `logs_reported`.
    pub(crate) fn next_log_reports(&mut self, context: &mut Context) -> Option<Command> {
        if self.repairs.reports.due.is_empty() || self.repairs.reports.is_in_flight || context.stopping {
            return None;
        }
        let Broker { id: broker, epoch, .. } = *context.image.broker(context.node.id).filter(|it| it.is_alive())?;
        let mut reports = Vec::new();
        while reports.len() < REPORTS_MAX
            && let Some(partition) = self.repairs.reports.due.pop_first()
        {
            let scrubbed = self.scrub_report(context, partition);
            match self.log_report(context, partition).or(scrubbed) {
                Some(report) => reports.push(report),
                None => drop(self.repairs.reports.waiting.remove(&partition)),
            }
        }
        self.repairs.reports.sent.extend(reports.iter().map(|report| report.partition));
        self.repairs.reports.is_in_flight = !reports.is_empty();
        self.repairs.reports.is_in_flight.then_some(Command::ReportLogs { broker, epoch, now: context.now.at, reports })
    }

    pub(crate) fn logs_reported(&mut self, context: &mut Context, outcome: Outcome) {
        self.repairs.reports.is_in_flight = false;
        let after_ms = match outcome {
            Outcome::Controller(Reply::ReportLogs(Ok(waiting))) => {
                for (partition, wait) in waiting {
                    wait.start
                        .into_iter()
                        .for_each(|(epoch, start)| self.adopt_start(context, partition, epoch, start));
                    let reports = &mut self.repairs.reports;
                    reports.waiting.extend(reports.sent.contains(&partition).then_some((partition, wait.reason)));
                }
                REPEAT_MS
            }
            _ => RETRY_MS,
        };
        let at = context.now.at.plus_ms(after_ms);
        context.set_timer_by(&mut self.repairs.reports.repeat_at, at, Deadline::LogReports);
    }

    fn adopt_start(&mut self, context: &mut Context, partition: TopicPartition, epoch: LeaderEpoch, start: Offset) {
        let is_current = context.image.partition(partition).is_some_and(|state| state.leader_epoch == epoch);
        if is_current && self.table.repairing(partition).is_some_and(|(repair, _)| repair.plan.raise_start(start)) {
            types::mark!("damaged-replica-adopts-start");
            return self.repairs.reconsider(partition);
        }
        let is_held = self.table.is_held(partition);
        let replica = self.table.replica(partition).filter(|replica| replica.leader_epoch() == epoch && !is_held);
        if replica.is_some_and(|replica| replica.adopt_start_offset(context.now, start).is_ok()) {
            context.checkpoint_soon();
            self.repairs.reports.consider(partition);
        }
        self.touch(partition);
    }

    pub(crate) fn repeat_log_reports(&mut self) {
        self.repairs.reports.repeat_at = None;
        self.repairs.reports.due.append(&mut self.repairs.reports.sent);
    }

    /// Starts the scrub that a reassignment awaits, and returns a report once it has passed.
    fn scrub_report(&mut self, context: &mut Context, partition: TopicPartition) -> Option<LogReport> {
        let (me, now) = (context.node.id, context.now.at);
        let since = self.repairs.reports.awaited_scrubs.remove(&partition).unwrap_or(now);
        let state =
            context.image.partition(partition).filter(|state| state.leader.is_some() && state.isr.contains(&me))?;
        self.table.log(partition).filter(|_| context.image.awaited_scrub(state) == Some(me))?;
        self.repairs.reports.awaited_scrubs.insert(partition, since);
        let report = LogReport::unread(partition, state.leader_epoch, LogCondition::Scrubbed);
        let request = ScrubRequest { max_age_ms: now.ms_since(since), from: Offset::ZERO };
        (self.repairs.request_scrub(context, partition, request) != ScrubState::Running).then_some(report)
    }

    /// `None` if the controller needs none, or the replica is still loading.
    fn log_report(&self, context: &Context, partition: TopicPartition) -> Option<LogReport> {
        let (state, entry) = context.image.partition(partition).zip(self.table.hosted(partition))?;
        let replica = entry.state().replica()?;
        let is_damaged = entry.state().cause() == Some(Cause::Damaged) && self.directories.is_online(entry.directory());
        // A mounted directory that had the replica shows that it is not on another disk. The copy of a move has no summary.
        // Nor have rows that were rebuilt from Kafka's checkpoints, which count unless a disk has just turned up empty.
        let had_it = |row: CheckpointRow| {
            let is_rebuilt =
                || self.directories[row.directory].last_run.is_rebuilt && !self.directories.iter().any(|it| it.is_new);
            (row.summary.is_some() || is_rebuilt())
                && row.freshness != Freshness::Replaced
                && row.high_watermark > Offset::ZERO
        };
        let may_be_unmounted =
            || self.directories.iter().len() > 1 && !self.directories.last_rows(entry.topic(), partition).any(had_it);
        let condition = match (replica.log(), replica.completeness()) {
            (None, _) if is_damaged => LogCondition::Damaged,
            (None, _) => LogCondition::Offline,
            // It may still append as a follower or leader of an earlier epoch.
            (Some(_), _) if replica.leader_epoch() != state.leader_epoch => return None,
            (Some(_), Completeness::Verified) => LogCondition::Verified,
            (Some(_), Completeness::Unverified) => LogCondition::Unverified,
            (Some(_), Completeness::Replaced) if may_be_unmounted() => LogCondition::Missing,
            (Some(_), Completeness::Replaced) => LogCondition::Replaced,
        };
        types::mark!("new-replica-vouches-for-itself", condition == LogCondition::Verified && !replica.has_served());
        let (repair, unreadable) =
            (self.table.peek_repair(partition), self.repairs.unreadable_offsets(&self.table, partition));
        let is_trusted = state.counts_on(context.node.id) || repair.is_some_and(|it| it.plan.needs_new_epoch(state));
        let is_needed = match context.image.compares_logs(state) {
            true => state.leader.is_none() || condition.has_lost_records() && is_trusted,
            false => state.leader.is_none() && is_damaged,
        };
        let unread = (is_needed || !unreadable.is_empty())
            .then(|| LogReport::unread(partition, state.leader_epoch, condition))?;
        if let Some(log) = replica.log() {
            return Some(LogReport {
                is_uploaded: is_uploaded(log.config()),
                start_offset: log.start_offset(),
                end_offset: log.end_offset(),
                committed_offset: replica.high_watermark().max(log.committed_before_rebuild(state.unclean_epoch)),
                epochs: last_epochs(log.epochs()),
                damage: bounded(unreadable),
                ..unread
            });
        }
        let Some((survey, committed_offset)) = repair.and_then(Repair::survey).filter(|_| is_damaged) else {
            return Some(unread);
        };
        let mut damage: Vec<_> = survey.damage().collect();
        // Uncommitted records must not pass for committed ones that the other logs contradict.
        if let Some(start) = survey.stale_from().filter(|_| context.image.compares_logs(state)) {
            let doubted = damage.split_off(damage.partition_point(|hole| hole.end < start));
            damage.extend(doubted.first().zip(doubted.last()).map(|(first, last)| first.start.min(start)..last.end));
        }
        let (start_offset, end_offset, epochs) = (
            if repair.is_some_and(Repair::is_start_in_doubt) { Offset::ZERO } else { survey.start_offset() },
            survey.end_offset(),
            last_epochs(survey.epochs()),
        );
        Some(LogReport { start_offset, end_offset, committed_offset, epochs, damage: bounded(damage), ..unread })
    }
}

fn last_epochs(epochs: &[(LeaderEpoch, Offset)]) -> Vec<(LeaderEpoch, Offset)> {
    epochs[epochs.len().saturating_sub(LogReport::ENTRIES_MAX)..].to_vec()
}

/// One range also covers those that do not fit into a report. It is not the last, which may be a lost tail: an election
/// compares the intact records before that.
fn bounded(mut damage: Vec<Range<Offset>>) -> Vec<Range<Offset>> {
    if damage.len() > LogReport::ENTRIES_MAX {
        damage[LogReport::ENTRIES_MAX - 2].end = damage[damage.len() - 2].end;
        damage.drain(LogReport::ENTRIES_MAX - 1..damage.len() - 1);
    }
    damage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_merges_excess_damage_but_keeps_the_last_range_apart() {
        let holes = |count: i64| Vec::from_iter((0..count).map(|at| Offset(10 * at)..Offset(10 * at + 1)));
        assert_eq!(bounded(holes(16)), holes(16));
        assert_eq!(bounded(holes(20)), [holes(14), vec![Offset(140)..Offset(181), Offset(190)..Offset(191)]].concat());
    }
}
