//! ElectLeaders, preferred leader rebalancing, and new elections after a config or feature change.

use super::ElectionKind;
use super::log_comparison::ElectionPlan;
use super::log_reports::LogReports;
use super::partition_change::{Change, Election, Rules, walk, walk_topics};
use crate::Refused;
use crate::api_error::refuse;
use crate::condition::Fitness;
use crate::config::Settings;
use crate::generated::Record;
use crate::image::{Image, Partition, Topic};
use std::collections::BTreeSet;
use types::{ErrorCode, PartitionIndex, Text, TopicPartition};

/// Bounds one decision, so that rebalancing thousands of leaders does not stall the controller.
const MOVED_AT_ONCE_MAX: usize = 1000;

type Elected = Vec<(Text, PartitionIndex, Result<(), Refused>)>;

pub(super) fn elect(
    image: &Image,
    settings: &Settings,
    reports: &LogReports,
    kind: ElectionKind,
    requested: Option<&[(Text, PartitionIndex)]>,
) -> (Vec<Record>, Elected) {
    let rules = Rules::new(image, settings);
    let mut records = Vec::new();
    let mut elected = Elected::new();
    let mut add_result = |name: &Text, index: PartitionIndex, result: Result<Record, Refused>| {
        let unneeded = result.as_ref().is_err_and(|refused| refused.code == ErrorCode::ELECTION_NOT_NEEDED);
        if requested.is_some() || !unneeded {
            elected.push((name.clone(), index, result.map(|record| records.push(record))));
        }
    };
    if let Some(requested) = requested {
        // A duplicate partition gets only one election.
        let mut seen = BTreeSet::new();
        for (name, index) in requested.iter().filter(|(name, index)| seen.insert((name, *index))) {
            let found = find(image, name, *index);
            let elected = found.and_then(|(topic, known)| {
                let given_up =
                    (kind == ElectionKind::Unclean).then(|| give_up_damage(&rules, reports, topic, *index, known));
                given_up.flatten().map_or_else(|| elect_one(&rules, reports, kind, topic, *index, known), Ok)
            });
            add_result(name, *index, elected);
        }
    } else {
        for topic in image.topics() {
            for (index, partition) in (0..).map(PartitionIndex).zip(&topic.partitions) {
                add_result(&topic.name, index, elect_one(&rules, reports, kind, topic, index, partition));
            }
        }
    }
    (records, elected)
}

/// What an operator's unclean election would do. It has no plan where logs are not compared.
pub(super) fn plan(
    image: &Image,
    settings: &Settings,
    reports: &LogReports,
    (name, index): &(Text, PartitionIndex),
) -> Result<Option<ElectionPlan>, Refused> {
    let (rules, (topic, partition)) = (Rules::new(image, settings), find(image, name, *index)?);
    let of = TopicPartition { topic: topic.id, partition: *index };
    if let Some(plan) = reports.plan_for_leader(&rules, of, partition) {
        return Ok(Some(plan));
    }
    if partition.leader.is_some() {
        return refuse!(ELECTION_NOT_NEEDED, "The partition has a leader.");
    }
    reports.decide_on(&rules, of, partition).then(|| Ok(reports.plan(&rules, of, partition)?.0)).transpose()
}

/// Looks up a partition by topic name.
pub(super) fn find<'a>(
    image: &'a Image,
    name: &Text,
    index: PartitionIndex,
) -> Result<(&'a Topic, &'a Partition), Refused> {
    let unknown = |message: String| Refused::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message);
    let topic = image.topic_by_name(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let partition = topic.partition(index).ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
    Ok((topic, partition))
}

/// Elects a leader with damage again, without the damaged records. The partition is online, so the request must have named it.
fn give_up_damage(
    rules: &Rules<'_>,
    reports: &LogReports,
    topic: &Topic,
    index: PartitionIndex,
    partition: &Partition,
) -> Option<Record> {
    let plan = reports.plan_for_leader(rules, TopicPartition { topic: topic.id, partition: index }, partition)?;
    let mut change = rules.change(topic, partition);
    change.election = Election::Winner { node: plan.leader, is_unclean: true };
    change.new_epoch = true;
    change.give_up_damage(plan.leader);
    change.record(index.0)
}

fn elect_one(
    rules: &Rules<'_>,
    reports: &LogReports,
    kind: ElectionKind,
    topic: &Topic,
    index: PartitionIndex,
    partition: &Partition,
) -> Result<Record, Refused> {
    let (needed, election, code, message) = match kind {
        ElectionKind::Preferred => (
            partition.leader.is_none()
                || partition.leader != rules.image.preferred_leader(partition, rules.image.leader_rack(topic)),
            Election::Preferred,
            ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
            "The preferred leader was not available.",
        ),
        ElectionKind::Unclean => (
            partition.leader.is_none(),
            Election::Unclean,
            ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
            "No eligible leaders were available.",
        ),
    };
    if !needed {
        return Err(Refused::new(ErrorCode::ELECTION_NOT_NEEDED, "Leader election not needed for topic partition."));
    }
    let mut change = rules.change(topic, partition);
    change.election = election;
    let of = TopicPartition { topic: topic.id, partition: index };
    if election == Election::Unclean && reports.decide_on(rules, of, partition) {
        let (ElectionPlan { leader, .. }, gives_up) = reports.plan(rules, of, partition)?;
        change.election = Election::Winner { node: leader, is_unclean: true };
        if gives_up {
            change.give_up_damage(leader);
        }
    } else if election == Election::Unclean {
        change.give_up_missing(index);
    }
    change.record(index.0).ok_or_else(|| Refused::new(code, message))
}

/// Elects the preferred leaders that are in sync. Also returns whether more remain for another round. It visits every
/// partition, on the controller's thread.
pub(super) fn balance(image: &Image, settings: &Settings) -> (Vec<Record>, bool) {
    let rules = Rules::new(image, settings);
    let prefer = |change: &mut Change<'_>| change.election = Election::Preferred;
    let mut records = Vec::new();
    for topic in image.topics() {
        let rack = image.leader_rack(topic);
        let misplaced = |partition: &Partition| {
            image.preferred_leader(partition, rack).is_some_and(|preferred| {
                partition.leader != Some(preferred)
                    && partition.isr.contains(&preferred)
                    && rules.may_lead(partition, preferred)
                    && image.fitness(partition, preferred) == Fitness::Fit
            })
        };
        let room = MOVED_AT_ONCE_MAX + 1 - records.len();
        records.extend(walk_topics(&rules, &mut std::iter::once(topic), room, misplaced, prefer));
        if records.len() > MOVED_AT_ONCE_MAX {
            records.truncate(MOVED_AT_ONCE_MAX);
            return (records, true);
        }
    }
    (records, false)
}

/// Retries the elections of leaderless partitions, and recomputes ELRs.
pub(super) fn reconsider(image: &Image, settings: &Settings) -> Vec<Record> {
    walk(&Rules::new(image, settings), is_unsettled, |_| ())
}

/// As `reconsider`, in the batch of a config change. A leader commits under a lower `min.insync.replicas` as soon as it sees it.
pub(super) fn reconsider_configured(image: &Image, settings: &Settings) -> Vec<Record> {
    walk(&Rules::new(image, settings), is_unsettled, |change| change.let_leader_commit_alone())
}

fn is_unsettled(partition: &Partition) -> bool {
    partition.leader.is_none() || !partition.eligible_leader_replicas.is_empty()
}

/// When ELR is enabled, the last ISR of each leaderless partition becomes its ELR.
pub(super) fn keep_eligible(image: &Image, settings: &Settings) -> Vec<Record> {
    let rules = Rules::new(image, settings);
    let affects = |partition: &Partition| partition.leader.is_none() && !partition.isr.is_empty();
    walk(&rules, affects, |change| change.after.isr.clear())
}

/// When ELR is disabled, the ELR of each leaderless partition becomes its ISR.
pub(super) fn forget_eligible(image: &Image, settings: &Settings) -> Vec<Record> {
    let rules = Rules::new(image, settings);
    let affects =
        |partition: &Partition| !partition.eligible_leader_replicas.is_empty() || !partition.last_known_elr.is_empty();
    walk(&rules, affects, |change| {
        if change.after.isr.is_empty() {
            change.after.isr = change.before.eligible_leader_replicas.clone();
        }
    })
}
