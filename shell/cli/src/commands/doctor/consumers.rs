//! Checks for problems that affect consumers of a healthy cluster: long-running transactions, streams groups that are
//! not ready, and records that were deleted before a group consumed them.

use super::advice::Finding;
use crate::commands::group::dead_letters::POSITION_GROUP_PREFIX;
use crate::commands::group::groups;
use crate::commands::group::offsets::{GroupOffsets, Position, Positions, positions_of};
use crate::commands::topic::known_offsets;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use terminal::error::CliError;
use terminal::output::{name, some};
use terminal::session::Session;
use vltava_client::{ListedGroup, Offset, OffsetAt, Text, Topic, TopicPartition};

/// Transactions that are open for longer are reported, because they block `read_committed` consumers.
const OPEN_MS_MAX: i64 = 10 * 60 * 1000;

pub async fn examine(session: &Session, topics: &[Topic]) -> Result<Vec<Finding>, CliError> {
    let mut findings = Vec::new();
    let states = vec![Text::from_static("Ongoing")];
    for open in
        session.with_short_timeout(session.client.transactions(states, Some(OPEN_MS_MAX))).await.unwrap_or_default()
    {
        let what = format!(
            "open for more than {} minutes, which blocks consumers with isolation.level=read_committed",
            OPEN_MS_MAX / 60_000
        );
        let fix = format!(
            "find its client with `vltava transaction describe {}`, or end it with `vltava transaction abort`",
            open.id
        );
        findings.push(Finding::problem(format!("transaction {}", open.id), what).fix(fix));
    }
    let mut groups = groups(session, &[], &[]).await?;
    groups.retain(|group| !operations::mirror::is_checkpoint_group(&group.id));
    // Dead letters are expected to expire without being sent back.
    groups.retain(|group| !group.id.starts_with(POSITION_GROUP_PREFIX));
    for group in groups.iter().filter(|group| group.state == "NotReady") {
        let what = "it assigns no tasks, because its topics are missing or have mismatched partition counts";
        let fix = "create its source topics; the application's log names the cause";
        findings.push(Finding::note(format!("group {}", group.id), what).fix(fix));
    }
    let positions = positions_of(session, &groups).await;
    let retained = retained(session, topics, &positions).await;
    for (group, positions) in groups.iter().zip(&positions) {
        if missed(group, positions, &retained).is_empty() {
            continue;
        }
        // A streams group commits and then purges its repartition topics, so the first reading may be stale.
        let positions = positions_of(session, std::slice::from_ref(group)).await.pop().unwrap_or_default();
        let lost = missed(group, &positions, &retained);
        if !lost.is_empty() {
            let total: i64 = lost.iter().map(|(_, missed)| missed).sum();
            let names = some(lost.into_iter().map(|(name, _)| name));
            let what = match total {
                1 => format!("1 record was deleted before the group consumed it, in {names}"),
                _ => format!("{total} records were deleted before the group consumed them, in {names}"),
            };
            let fix = "reduce the consumer lag, or increase the topic's retention.ms and retention.bytes";
            findings.push(Finding::problem(format!("group {}", group.id), what).fix(fix));
        }
    }
    Ok(findings)
}

/// The log start and end offsets of the topics that the groups consume.
async fn retained(
    session: &Session,
    topics: &[Topic],
    positions: &[Positions],
) -> BTreeMap<TopicPartition, Range<Offset>> {
    let consumed: BTreeSet<&Text> = positions.iter().flatten().map(|((topic, _), _)| topic).collect();
    let mut retained = BTreeMap::new();
    for topic in topics.iter().filter(|topic| consumed.contains(&topic.name)) {
        let starts = known_offsets(session, topic, OffsetAt::Earliest).await;
        for (partition, end) in known_offsets(session, topic, OffsetAt::Latest).await {
            let range = starts.get(&partition).copied().flatten().zip(end);
            retained.extend(range.map(|(start, end)| (partition, start..end)));
        }
    }
    retained
}

/// For each partition, the records that were deleted ahead of the group.
fn missed(
    group: &ListedGroup,
    positions: &Positions,
    retained: &BTreeMap<TopicPartition, Range<Offset>>,
) -> Vec<(String, i64)> {
    let missed = |(partition, position): (&TopicPartition, &Position)| {
        let Range { start, end } = retained.get(partition)?;
        let mut missed = start.minus(position.offset?);
        if GroupOffsets::of_listed(group).is_share {
            // Records after the start offset may be complete. Only lag beyond the retained records is certainly lost.
            missed = missed.min(position.lag?.saturating_sub(end.minus(*start)));
        }
        (missed > 0).then(|| (name(partition), missed))
    };
    positions.iter().filter_map(missed).collect()
}
