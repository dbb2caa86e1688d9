//! Plans new offsets for a group, and commits them.

use crate::error::OperationError;
use crate::group_offsets::GroupOffsets;
use crate::session::{AdminSession, Frontend, Unit};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{Offset, OffsetAt, Spot, Timestamp};

/// Partitions of one request: small enough for any limit, and for a bar that moves.
const AT_ONCE: usize = 500;

/// The planned reset of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    pub from: Option<Offset>,
    pub to: Offset,
    pub end: Offset,
    /// What was asked for is not there.
    pub is_clamped: bool,
}

pub type Plan = BTreeMap<Spot, Change>;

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
    Offsets(BTreeMap<Spot, Offset>),
}

/// Plans the reset of the selected partitions, or else of all in which the group has a position.
pub async fn plan(
    session: &dyn AdminSession,
    group: GroupOffsets<'_>,
    selected: Option<Vec<Spot>>,
    target: &Target,
) -> Result<Plan, OperationError> {
    let current = group.read(session).await?;
    let spots: BTreeSet<Spot> = match (target, selected) {
        (Target::Offsets(offsets), _) => offsets.keys().cloned().collect(),
        (_, Some(selected)) => selected.into_iter().collect(),
        (_, None) => current.keys().cloned().collect(),
    };
    let bar = session.progress(Some(spots.len() as u64), Unit::Items);
    bar.set_message("listing offsets".to_owned());
    let spots: Vec<Spot> = spots.into_iter().collect();
    let mut plan = Plan::new();
    for some in spots.chunks(AT_ONCE) {
        let list = async |at| {
            session.request("listing offsets", session.client().list_offsets(some.iter().cloned(), at)).await
        };
        let (starts, ends) = (list(OffsetAt::Earliest).await?, list(OffsetAt::Latest).await?);
        let at_time =
            if let Target::Time(time) = target { list(OffsetAt::Time(*time)).await? } else { BTreeMap::new() };
        for spot in some {
            let known = |offsets: &BTreeMap<Spot, Option<Offset>>| offsets.get(spot).copied().flatten();
            let (start, end) = (known(&starts).unwrap_or(Offset(0)), known(&ends).unwrap_or(Offset(0)));
            let from = current.get(spot).and_then(|position| position.offset);
            let committed = || from.ok_or_else(|| nothing_committed(group.id, spot, target, session.frontend()));
            let wanted = match target {
                Target::Earliest => start,
                Target::Latest => end,
                Target::Current => committed()?,
                Target::Offset(offset) => *offset,
                Target::Time(_) => known(&at_time).unwrap_or(end),
                Target::Shift(by) => Offset(committed()?.0.saturating_add(*by)),
                Target::Offsets(offsets) => offsets[spot],
            };
            let to = wanted.clamp(start, end.max(start));
            plan.insert(spot.clone(), Change { from, to, end, is_clamped: to != wanted });
        }
        bar.set_position(plan.len() as u64);
    }
    bar.finish();
    Ok(plan)
}

fn nothing_committed(group: &str, spot: &Spot, target: &Target, frontend: Frontend) -> OperationError {
    let (needed_by, remedy) = match (frontend, matches!(target, Target::Shift(_))) {
        (Frontend::CommandLine, true) => ("--shift-by", "use --to-earliest or --to-latest"),
        (Frontend::CommandLine, false) => ("--to-current", "use --to-earliest or --to-latest"),
        (Frontend::Console, _) => ("a shift", "reset it to the earliest or latest offset"),
    };
    let name = crate::text::name(spot);
    OperationError::failed(format!(
        "group `{group}` has no committed offset for {name}, which {needed_by} requires: {remedy}"
    ))
}

/// Commits a plan, a part at a time. What was set stays set where a later part fails.
pub async fn execute(session: &dyn AdminSession, group: GroupOffsets<'_>, plan: &Plan) -> Result<(), OperationError> {
    let bar = session.progress(Some(plan.len() as u64), Unit::Items);
    bar.set_message("setting offsets".to_owned());
    let all: Vec<(Spot, Offset)> = plan.iter().map(|(spot, change)| (spot.clone(), change.to)).collect();
    for (place, some) in all.chunks(AT_ONCE).enumerate() {
        let doing = format!("committing offsets of group `{}` ({} committed so far)", group.id, place * AT_ONCE);
        group.write(session, some.iter().cloned().collect(), &doing).await?;
        bar.set_position((place * AT_ONCE + some.len()) as u64);
    }
    bar.finish();
    Ok(())
}
