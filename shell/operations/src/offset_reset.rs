//! Plans new offsets for a group, and commits them.

use crate::error::OperationError;
use crate::group_offsets::GroupOffsets;
use crate::session::{AdminSession, Frontend, Unit};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{Offset, OffsetSpec, Timestamp, TopicPartition};

/// The partitions in one request: few enough for any size limit, and for the progress bar to advance.
const AT_ONCE: usize = 500;

/// The planned reset of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    pub from: Option<Offset>,
    pub to: Offset,
    pub end: Offset,
    /// The requested offset was out of range.
    pub is_clamped: bool,
}

pub type Plan = BTreeMap<TopicPartition, Change>;

/// How the new offsets are chosen.
#[derive(Clone, Debug)]
pub enum Target {
    Earliest,
    Latest,
    /// The committed offsets, corrected if they are out of range.
    Current,
    Offset(Offset),
    /// The first record at or after this time, or else the end of the log.
    Time(Timestamp),
    Shift(i64),
    /// An offset for each partition. It replaces the selection.
    Offsets(BTreeMap<TopicPartition, Offset>),
}

/// Plans the reset of the selected partitions, or else of all in which the group has a position.
pub async fn plan(
    session: &dyn AdminSession,
    group: GroupOffsets<'_>,
    selected: Option<Vec<TopicPartition>>,
    target: &Target,
) -> Result<Plan, OperationError> {
    let current = group.read(session).await?;
    let partitions: BTreeSet<TopicPartition> = match (target, selected) {
        (Target::Offsets(offsets), _) => offsets.keys().cloned().collect(),
        (_, Some(selected)) => selected.into_iter().collect(),
        (_, None) => current.keys().cloned().collect(),
    };
    let bar = session.progress(Some(partitions.len() as u64), Unit::Items);
    bar.set_message("listing offsets".to_owned());
    let partitions: Vec<TopicPartition> = partitions.into_iter().collect();
    let mut plan = Plan::new();
    for some in partitions.chunks(AT_ONCE) {
        let list = async |at| {
            session.request("listing offsets", session.client().list_offsets(some.iter().cloned(), at)).await
        };
        let (starts, ends) = (list(OffsetSpec::Earliest).await?, list(OffsetSpec::Latest).await?);
        let at_time =
            if let Target::Time(time) = target { list(OffsetSpec::Time(*time)).await? } else { BTreeMap::new() };
        for partition in some {
            let known = |offsets: &BTreeMap<TopicPartition, Option<Offset>>| offsets.get(partition).copied().flatten();
            let (start, end) = (known(&starts).unwrap_or(Offset(0)), known(&ends).unwrap_or(Offset(0)));
            let from = current.get(partition).and_then(|position| position.offset);
            let committed = || from.ok_or_else(|| nothing_committed(group.id, partition, target, session.frontend()));
            let wanted = match target {
                Target::Earliest => start,
                Target::Latest => end,
                Target::Current => committed()?,
                Target::Offset(offset) => *offset,
                Target::Time(_) => known(&at_time).unwrap_or(end),
                Target::Shift(by) => Offset(committed()?.0.saturating_add(*by)),
                Target::Offsets(offsets) => offsets[partition],
            };
            let to = wanted.clamp(start, end.max(start));
            plan.insert(partition.clone(), Change { from, to, end, is_clamped: to != wanted });
        }
        bar.set_position(plan.len() as u64);
    }
    bar.finish();
    Ok(plan)
}

fn nothing_committed(group: &str, partition: &TopicPartition, target: &Target, frontend: Frontend) -> OperationError {
    let (needed_by, remedy) = match (frontend, matches!(target, Target::Shift(_))) {
        (Frontend::CommandLine, true) => ("--shift-by", "use --to-earliest or --to-latest"),
        (Frontend::CommandLine, false) => ("--to-current", "use --to-earliest or --to-latest"),
        (Frontend::Console, _) => ("a shift", "reset it to the earliest or latest offset"),
    };
    let name = crate::text::name(partition);
    OperationError::failed(format!(
        "group `{group}` has no committed offset for {name}, which {needed_by} requires: {remedy}"
    ))
}

/// Commits a plan in batches. Earlier batches stay committed if a later one fails.
pub async fn execute(session: &dyn AdminSession, group: GroupOffsets<'_>, plan: &Plan) -> Result<(), OperationError> {
    let bar = session.progress(Some(plan.len() as u64), Unit::Items);
    bar.set_message("setting offsets".to_owned());
    let all: Vec<(TopicPartition, Offset)> =
        plan.iter().map(|(partition, change)| (partition.clone(), change.to)).collect();
    for (place, some) in all.chunks(AT_ONCE).enumerate() {
        let doing = format!("committing offsets of group `{}` ({} committed so far)", group.id, place * AT_ONCE);
        group.write(session, some.iter().cloned().collect(), &doing).await?;
        bar.set_position((place * AT_ONCE + some.len()) as u64);
    }
    bar.finish();
    Ok(())
}
