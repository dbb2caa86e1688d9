//! Condenses a link's status for the CLI, `doctor` and the console. A value that lacks any partition is unknown.

use super::{LinkStatus, PartitionState, PartitionStatus, Phase, Spec};
use crate::text::{count_as, some};
use ::mirror::status::TopicStatus;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    pub link: String,
    pub source: Option<String>,
    pub source_cluster_id: Option<String>,
    /// `mirroring`, `paused`, `failing`, `stopped`, `promoting` or `promoted`.
    pub state: &'static str,
    pub lag_ms: Option<u64>,
    pub lag_offsets: Option<i64>,
    pub remaining_ms: Option<u64>,
    pub safe_point_age_ms: Option<u64>,
    pub delayed_by: Option<String>,
    pub bytes_per_second: u64,
    pub unreported_partitions: usize,
    pub refusal: Option<String>,
    pub problems: Vec<String>,
    pub notes: Vec<String>,
    pub topics: Vec<TopicSummary>,
}

#[derive(Clone, Debug, Serialize)]
pub struct TopicSummary {
    pub topic: String,
    pub phase: String,
    pub partitions: i32,
    pub lag_ms: Option<u64>,
    pub lag_offsets: Option<i64>,
    pub unreported_partitions: usize,
}

impl Summary {
    pub fn of(status: &LinkStatus) -> Summary {
        let mut reported = BTreeMap::<&str, Vec<&PartitionStatus>>::new();
        status.partitions.iter().for_each(|it| reported.entry(&it.topic).or_default().push(it));
        let topic = |it: &TopicStatus| TopicSummary::of(status, it, &reported.remove(&*it.name).unwrap_or_default());
        let topics = Vec::from_iter(status.topics.iter().filter(|it| it.partitions > 0).map(topic));
        let copying = || topics.iter().filter(|it| is_copying(&it.phase));
        let lag_ms = combine(copying().map(|it| it.lag_ms), u64::max);
        let (spec, supervisor) = (Spec::parse(&status.settings).ok(), status.supervisor.clone().unwrap_or_default());
        let unreported_partitions = copying().map(|it| it.unreported_partitions).sum();
        let lag_offsets = combine(copying().map(|it| it.lag_offsets), i64::saturating_add);
        Summary {
            link: status.name.clone(),
            source: spec.as_ref().map(|it| it.source.to_string()),
            source_cluster_id: spec.map(|it| it.cluster_id),
            state: state(status),
            lag_ms,
            lag_offsets,
            remaining_ms: status.remaining_ms.filter(|_| lag_ms.is_some() && lag_offsets.is_some()),
            safe_point_age_ms: supervisor.safe_point_age_ms,
            delayed_by: supervisor.delayed_by,
            bytes_per_second: status.bytes_per_second,
            unreported_partitions,
            refusal: status.refusal.clone(),
            problems: [gaps(status, unreported_partitions), messages(status, true), supervisor.problems].concat(),
            notes: [messages(status, false), supervisor.notes].concat(),
            topics,
        }
    }
}

impl TopicSummary {
    fn of(link: &LinkStatus, topic: &TopicStatus, reported: &[&PartitionStatus]) -> TopicSummary {
        let expected = if is_copying(&topic.phase) { usize::try_from(topic.partitions).unwrap_or(0) } else { 0 };
        let whole = || reported.iter().filter(|_| reported.len() == expected);
        // The source's end is outdated unless it is being read.
        let lag_offsets = |it: &&PartitionStatus| it.lag_offsets().filter(|_| !link.is_paused && !has_failed(it));
        TopicSummary {
            topic: topic.name.clone(),
            phase: topic.phase.clone(),
            partitions: topic.partitions,
            lag_ms: combine(whole().map(|it| if is_deleted(it) { Some(0) } else { it.lag_ms }), u64::max),
            lag_offsets: combine(
                whole().map(|it| if is_deleted(it) { Some(0) } else { lag_offsets(it) }),
                i64::saturating_add,
            ),
            unreported_partitions: expected.saturating_sub(reported.len()),
        }
    }
}

/// Whether the topic exists here, and is not promoted yet.
pub fn is_read_only(topic: &TopicStatus) -> bool {
    topic.partitions > 0 && Phase::named(&topic.phase).is_none_or(Phase::is_read_only)
}

fn is_copying(phase: &str) -> bool {
    Phase::named(phase).is_some_and(Phase::is_copying)
}

/// The source has deleted its topic, so there is nothing to catch up with.
fn is_deleted(partition: &PartitionStatus) -> bool {
    partition.evidence.is_deleted
}

fn has_failed(partition: &PartitionStatus) -> bool {
    matches!(partition.state, PartitionState::Failing | PartitionState::Stopped)
}

/// `None` if there is no value, or if any is unknown.
fn combine<T>(values: impl Iterator<Item = Option<T>>, merge: fn(T, T) -> T) -> Option<T> {
    values.reduce(|one, other| Some(merge(one?, other?))).flatten()
}

fn state(status: &LinkStatus) -> &'static str {
    let phases = || status.topics.iter().map(|it| Phase::named(&it.phase));
    let has = |state| status.partitions.iter().any(|it| it.state == state);
    if phases().any(|phase| matches!(phase, Some(Phase::Finishing | Phase::Stopping(_)))) {
        "promoting"
    } else if !status.topics.is_empty() && phases().all(|phase| matches!(phase, Some(Phase::Promoted(_)))) {
        "promoted"
    } else if status.is_paused {
        "paused"
    } else if has(PartitionState::Stopped) {
        "stopped"
    } else if has(PartitionState::Failing) || status.supervisor.as_ref().is_some_and(|it| !it.problems.is_empty()) {
        "failing"
    } else {
        "mirroring"
    }
}

/// What the status lacks.
fn gaps(status: &LinkStatus, unreported: usize) -> Vec<String> {
    let brokers = status.unreachable.iter().map(|node| format!("broker {node} has not reported its status"));
    let partitions = count_as(unreported, ["partition has", "partitions have"]);
    brokers.chain((unreported > 0).then(|| format!("{partitions} no leader here that reports a status"))).collect()
}

/// One line for all partitions with the same message.
fn messages(status: &LinkStatus, of_failed: bool) -> Vec<String> {
    let mut by_message = BTreeMap::<&str, BTreeSet<(&str, i32)>>::new();
    // The supervisor has a note for each deleted topic.
    for it in status.partitions.iter().filter(|it| has_failed(it) == of_failed && (of_failed || !is_deleted(it))) {
        if let Some(problem) = &it.problem {
            by_message.entry(problem).or_default().insert((&it.topic, it.partition));
        }
    }
    let names = |all: &BTreeSet<(&str, i32)>| some(all.iter().map(|(topic, index)| format!("{topic}-{index}")));
    by_message.iter().map(|(message, all)| format!("{}: {message}", names(all))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::mirror::status::LogOffsets;

    fn check(change: impl Fn(&mut LinkStatus)) -> (&'static str, Option<u64>, Option<i64>, Option<u64>) {
        let partition = |partition| PartitionStatus {
            topic: "rivers".to_owned(),
            partition,
            state: PartitionState::Copying,
            log: Some(LogOffsets::default()),
            source_end: Some(3),
            lag_ms: Some(40),
            ..Default::default()
        };
        let topics = vec![TopicStatus {
            name: "rivers".to_owned(),
            phase: "mirroring".to_owned(),
            partitions: 2,
            is_diverged: false,
        }];
        let partitions = vec![partition(0), partition(1)];
        let mut status = LinkStatus { topics, partitions, remaining_ms: Some(0), ..Default::default() };
        change(&mut status);
        let summary = Summary::of(&status);
        (summary.state, summary.lag_ms, summary.lag_offsets, summary.remaining_ms)
    }

    #[test]
    fn a_value_that_lacks_a_partition_is_unknown() {
        assert_eq!(check(|_| ()), ("mirroring", Some(40), Some(6), Some(0)));
        assert_eq!(check(|it| it.partitions.truncate(1)), ("mirroring", None, None, None));
        assert_eq!(check(|it| it.partitions[1].lag_ms = None), ("mirroring", None, Some(6), None));
        assert_eq!(check(|it| it.partitions[1].state = PartitionState::Stopped), ("stopped", Some(40), None, None));
        assert_eq!(check(|it| it.is_paused = true), ("paused", Some(40), None, None));
    }
}
