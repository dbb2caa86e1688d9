//! ReportLogs: brokers describe their logs of leaderless partitions, those that have lost records, those that lead with damage,
//! and those whose scrub a reassignment awaits.
//!
//! A log does not change while its partition has no leader, so a report holds for one leader epoch and one run of its broker.
//! Reports are kept in memory only. Brokers repeat them, which also reaches a new controller and ends the waits.

use super::brokers::registered;
use super::log_comparison::{Candidate, Comparison, ElectionPlan, Verdict};
use super::partition_change::{Election, Rules};
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::Record;
use crate::image::{Image, Partition, Topic};
use crate::{GIVEN_UP, MetadataVersion, Refused};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use types::{Instant, LeaderEpoch, NodeId, Offset, TopicPartition};

/// A leader repeats the report of its damage every second, until retention or a repair has removed it.
const LEADER_REPORT_MS: u64 = 5_000;

/// What a broker knows about one of its logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogCondition {
    /// It is offline for another reason than damage, so nothing is known about it.
    Offline,
    /// It has led, or caught up with a leader, at some time since its broker opened it, or its partition is newer than
    /// the last restart. So that restart has left no unnoticed loss. This says nothing about its checksums.
    Verified,
    /// It was loaded without a finding, but has neither led nor caught up with a leader since.
    Unverified,
    /// It started empty on another disk.
    Replaced,
    /// It is offline until it is repaired.
    Damaged,
    /// As `Replaced`, on a broker with several log directories, of which one may only be unmounted.
    Missing,
    /// It is in sync, and has passed the scrub that a reassignment awaits.
    Scrubbed,
}

impl LogCondition {
    const BY_CODE: [LogCondition; 7] = {
        use LogCondition::{Damaged, Missing, Offline, Replaced, Scrubbed, Unverified, Verified};
        [Offline, Verified, Unverified, Replaced, Damaged, Missing, Scrubbed]
    };

    #[must_use]
    pub fn code(self) -> i8 {
        self as i8
    }

    /// An unknown code says nothing about the log.
    #[must_use]
    pub fn from_code(code: i8) -> LogCondition {
        LogCondition::BY_CODE.into_iter().find(|condition| condition.code() == code).unwrap_or(LogCondition::Offline)
    }

    /// Whether the replica must leave the ISR and the ELR.
    #[must_use]
    pub fn has_lost_records(self) -> bool {
        matches!(self, LogCondition::Replaced | LogCondition::Damaged | LogCondition::Missing)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    pub partition: TopicPartition,
    /// The partition's, as the broker knows it.
    pub leader_epoch: LeaderEpoch,
    pub condition: LogCondition,
    /// The bucket may have records that no replica has.
    pub is_uploaded: bool,
    pub start_offset: Offset,
    /// After the last intact record. -1 if the log has not been read.
    pub end_offset: Offset,
    /// The high watermark, without what a power loss may have taken.
    pub committed_offset: Offset,
    /// The first offsets of its last leader epochs, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// In ascending order. The last one may include several.
    pub damage: Vec<Range<Offset>>,
}

impl LogReport {
    /// The most epochs and damaged ranges in a report.
    pub const ENTRIES_MAX: usize = 16;

    /// The report of a log that has not been read.
    #[must_use]
    pub fn unread(partition: TopicPartition, leader_epoch: LeaderEpoch, condition: LogCondition) -> LogReport {
        LogReport {
            partition,
            leader_epoch,
            condition,
            is_uploaded: false,
            start_offset: Offset::NONE,
            end_offset: Offset::NONE,
            committed_offset: Offset::NONE,
            epochs: Vec::new(),
            damage: Vec::new(),
        }
    }
}

/// The partitions that stay leaderless, and why.
pub type Waiting = Vec<(TopicPartition, ElectionWait)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionWait {
    pub reason: String,
    /// In this leader epoch, the reporter's log must start at this offset: to win, or because its damage lies below.
    pub start: Option<(LeaderEpoch, Offset)>,
}

impl From<String> for ElectionWait {
    fn from(reason: String) -> ElectionWait {
        ElectionWait { reason, start: None }
    }
}

#[derive(Clone, Debug)]
struct Stored {
    report: LogReport,
    broker_epoch: i64,
    since: Instant,
    repeated_at: Instant,
}

impl Stored {
    fn is_recent(&self, now: Instant) -> bool {
        now.ms_since(self.repeated_at) < LEADER_REPORT_MS
    }
}

/// The latest report of each replica of the leaderless partitions, and of each leader with damage.
#[derive(Clone, Debug, Default)]
pub(super) struct LogReports {
    stored: BTreeMap<(TopicPartition, NodeId), Stored>,
    pub now: Instant,
}

impl LogReports {
    pub fn receive(
        &mut self,
        image: &Image,
        settings: &Settings,
        broker: NodeId,
        broker_epoch: i64,
        now: Instant,
        reports: &[LogReport],
    ) -> Result<(Vec<Record>, Waiting), Refused> {
        registered(image, broker, broker_epoch)?;
        self.now = now;
        let (rules, without) = (Rules::new(image, settings), Rules::new(image, settings).without(broker));
        let (mut records, mut waiting, mut seen) = (Vec::new(), Waiting::new(), BTreeSet::new());
        for report in reports.iter().filter(|report| seen.insert(report.partition)) {
            let of = report.partition;
            let Some((topic, partition)) = image.topic(of.topic).zip(image.partition(of)) else { continue };
            if partition.leader_epoch != report.leader_epoch || !partition.replicas.contains(&broker) {
                continue;
            }
            if partition.leader.is_none_or(|leader| leader == broker && !report.damage.is_empty()) {
                self.store(broker, broker_epoch, report);
            }
            // The operator's decision for a damaged replica may have overtaken its report.
            if !rules.compares_logs(partition) || partition.directory(broker) == Some(GIVEN_UP) {
                continue;
            }
            // A new leader epoch makes the leader forget how far the damaged replica had fetched.
            let new_epoch = report.condition == LogCondition::Damaged && partition.leader.is_some();
            types::mark!("damaged-follower-outside-isr", new_epoch && !partition.counts_on(broker));
            if report.condition.has_lost_records() && partition.counts_on(broker) || new_epoch {
                let mut change = without.change(topic, partition);
                change.lost_end(broker);
                change.new_epoch = new_epoch;
                records.extend(change.record(of.partition.0));
            } else if partition.leader.is_none() {
                match self.elect(&rules, topic, of, partition, broker) {
                    Ok(record) => records.extend(record),
                    Err(reason) => waiting.push((of, reason)),
                }
            } else if report.condition == LogCondition::Scrubbed {
                let mut change = rules.change(topic, partition);
                change.scrubbed = Some(broker);
                records.extend(change.record(of.partition.0));
            }
        }
        Ok((records, waiting))
    }

    fn store(&mut self, broker: NodeId, broker_epoch: i64, report: &LogReport) {
        let key = (report.partition, broker);
        let is_repeated =
            |old: &&Stored| old.broker_epoch == broker_epoch && old.report.leader_epoch == report.leader_epoch;
        let since = self.stored.get(&key).filter(is_repeated).map_or(self.now, |old| old.since);
        self.stored.insert(key, Stored { report: report.clone(), broker_epoch, since, repeated_at: self.now });
    }

    /// Drops the reports of the partitions that have a leader or are deleted, unless they are still being repeated.
    pub fn forget_settled(&mut self, image: &Image) {
        self.stored.retain(|(of, _), it| {
            it.is_recent(self.now) || image.partition(*of).is_some_and(|partition| partition.leader.is_none())
        });
    }

    /// A replica's report for the partition's leader epoch, from the registered run of its broker.
    fn current(&self, image: &Image, (of, node): (TopicPartition, NodeId), partition: &Partition) -> Option<&Stored> {
        self.stored.get(&(of, node)).filter(|it| {
            it.report.leader_epoch == partition.leader_epoch && registered(image, node, it.broker_epoch).is_ok()
        })
    }

    /// What an operator's unclean election gives up, if the only in-sync replica leads with damage.
    pub fn plan_for_leader(
        &self,
        rules: &Rules<'_>,
        of: TopicPartition,
        partition: &Partition,
    ) -> Option<ElectionPlan> {
        let leader = partition.leader.filter(|leader| partition.isr == [*leader] && rules.is_alive(*leader))?;
        let log = &self.current(rules.image, (of, leader), partition).filter(|it| it.is_recent(self.now))?.report;
        let may_give_up = log.condition == LogCondition::Verified
            && rules.image.metadata_version() >= MetadataVersion::DIRECTORIES
            && partition.directory(leader) != Some(GIVEN_UP);
        may_give_up.then(|| ElectionPlan {
            leader,
            end_offset: log.end_offset,
            lost: log.damage.clone(),
            not_compared: partition.eligible_leader_replicas.clone(),
        })
    }

    fn comparison<'a>(&'a self, rules: &Rules<'_>, of: TopicPartition, partition: &'a Partition) -> Comparison<'a> {
        let mut comparison = Comparison { partition, reported: Vec::new(), silent: Vec::new() };
        for node in partition.replicas.iter().copied().filter(|node| rules.is_alive(*node)) {
            match self.current(rules.image, (of, node), partition) {
                Some(it) => {
                    comparison.reported.push(Candidate {
                        node,
                        log: &it.report,
                        waited_ms: self.now.ms_since(it.since),
                    });
                }
                None => comparison.silent.push(node),
            }
        }
        comparison
    }

    /// Fails with the reason to wait.
    fn elect(
        &self,
        rules: &Rules<'_>,
        topic: &Topic,
        of: TopicPartition,
        partition: &Partition,
        reporter: NodeId,
    ) -> Result<Option<Record>, ElectionWait> {
        let comparison = self.comparison(rules, of, partition);
        let with_remedy = |reason: String| {
            let command = format!("vltava cluster elect-leaders {}:{} --unclean", topic.name, of.partition);
            let reason = format!(
                "{reason}. If that lasts, `{command}` elects the best available log; `--dry-run` shows the loss"
            );
            let start = comparison.start_beyond_damage(reporter).map(|start| (partition.leader_epoch, start));
            ElectionWait { reason, start }
        };
        let (node, is_unclean) = match comparison.verdict() {
            Verdict::Elect { node, .. } if let Some(start) = comparison.missed_start(node) => {
                let reason = format!("it waits for broker {node} to delete the records below offset {start}");
                return Err(ElectionWait {
                    reason,
                    start: (node == reporter).then_some((partition.leader_epoch, start)),
                });
            }
            // After an unclean election, the leader first takes what only the bucket has.
            Verdict::Elect { node, was_complete } => {
                (node, !was_complete && comparison.reported.iter().any(|it| it.log.is_uploaded))
            }
            Verdict::Wait(reason) if rules.topic(topic).unclean && !comparison.is_pending() => {
                // Nobody asked for the copy that the controller is making, so it must not turn an outage into a loss.
                let best = comparison.plan(false).map(|plan| plan.leader);
                let is_unfinished = |node: &NodeId| {
                    let moves = crate::balancer::started::running(rules.image);
                    !partition.counts_on(*node) && moves.iter().any(|step| (step.partition, step.to) == (of, *node))
                };
                (best.filter(|node| !is_unfinished(node)).ok_or_else(|| with_remedy(reason))?, true)
            }
            Verdict::Wait(reason) | Verdict::Delay(reason) => return Err(with_remedy(reason)),
        };
        if !rules.may_lead(partition, node) {
            return Err(format!("it waits for broker {node} to report the log directory of its replica").into());
        }
        let mut change = rules.change(topic, partition);
        change.election = Election::Winner { node, is_unclean };
        Ok(change.record(of.partition.0))
    }

    /// Whether reports decide an operator's unclean election. An only replica reports just its damage.
    pub fn decide_on(&self, rules: &Rules<'_>, of: TopicPartition, partition: &Partition) -> bool {
        let is_damaged = |it: &Candidate| it.log.condition == LogCondition::Damaged;
        rules.compares_logs(partition) || self.comparison(rules, of, partition).reported.iter().any(is_damaged)
    }

    /// The outcome of an operator's unclean election, and whether the winner has to give up damaged records.
    pub fn plan(
        &self,
        rules: &Rules<'_>,
        of: TopicPartition,
        partition: &Partition,
    ) -> Result<(ElectionPlan, bool), Refused> {
        let comparison = self.comparison(rules, of, partition);
        if comparison.is_pending() {
            return refuse!(
                ELIGIBLE_LEADERS_NOT_AVAILABLE,
                "A running broker is still reading its replica. Try again shortly."
            );
        }
        // A replica learns of the decision through its directory.
        let Some(plan) = comparison.plan(rules.image.metadata_version() >= MetadataVersion::DIRECTORIES) else {
            return refuse!(ELIGIBLE_LEADERS_NOT_AVAILABLE, "No eligible leaders were available.");
        };
        let is_damaged = |it: &Candidate| it.node == plan.leader && it.log.condition == LogCondition::Damaged;
        let gives_up = comparison.reported.iter().any(is_damaged);
        Ok((plan, gives_up))
    }
}
