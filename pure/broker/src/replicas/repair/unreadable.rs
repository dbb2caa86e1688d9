//! Lets a replica without another copy serve its intact records while its damaged offsets are unreadable. That ends when
//! retention or DeleteRecords passes those offsets, the files are restored, or the operator gives them up.
//!
//! Meanwhile the files stay as they are. A read or a search by timestamp that could reach the damage gets
//! `CORRUPT_MESSAGE`. In a compacted topic, the damage clears only when its whole segment is deleted. Kafka would take
//! such a partition offline, so the damage must be cleared before a rollback.
//!
//! The partition goes offline instead where serving the other records could give a wrong result:
//!
//! - It belongs to `__consumer_offsets`, `__transaction_state` or `__share_group_state`.
//! - The end of the log is unknown, because its last records were damaged after a crash.
//! - The last records are damaged, and the topic has a bucket. An unclean election takes them from there.
//! - A transaction's marker may be among the damaged records, and no index or producer snapshot has its outcome.
//! - The directory has segments of another log.
//! - The damage is found at the first start after Kafka.
//!
//! An election gives up the records only if it names the partition. The broker then reads the whole log, and gives up
//! any further damage too.

use super::Repairs;
use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::HealthIssue;
use crate::replicas::Replicas;
use crate::replicas::placement::is_only_replica;
use crate::replicas::table::Table;
use log::Log;
use metadata::names;
use std::ops::Range;
use types::{Offset, TopicPartition};

/// The most ranges in a message.
const NAMED_MAX: usize = 3;

pub(in crate::replicas) fn can_repair(context: &Context) -> bool {
    context.image.is_native()
}

/// A follower could not copy past the damage, and a coordinator would load a wrong state.
pub(in crate::replicas) fn may_serve_damaged(context: &Context, partition: TopicPartition) -> bool {
    let is_internal = context.image.topic(partition.topic).is_none_or(|topic| names::is_internal(&topic.name));
    !is_internal && is_only_replica(context, partition) && can_repair(context)
}

impl Repairs {
    pub(super) fn unreadable_offsets(&self, table: &Table, partition: TopicPartition) -> Vec<Range<Offset>> {
        let log = self.unreadable.get(&partition).and_then(|_| table.log(partition));
        log.map(Log::damaged_offsets).unwrap_or_default()
    }

    /// For a replica that has just been loaded. Returns whether it has found more damage.
    pub fn note_unreadable(&mut self, context: &mut Context, table: &Table, partition: TopicPartition) -> bool {
        let damaged = table.log(partition).map(Log::damaged_offsets).unwrap_or_default();
        let count = damaged.iter().map(|offsets| offsets.end.minus(offsets.start)).sum();
        let before = self.unreadable.remove(&partition);
        self.unreadable.extend((count > 0).then_some((partition, count)));
        let Some(text) = self.describe_unreadable(context, table, partition) else { return false };
        context.log_partition(partition, Level::Error, text);
        context.checkpoint_soon();
        before != Some(count)
    }

    pub fn describe_unreadable(&self, context: &Context, table: &Table, partition: TopicPartition) -> Option<String> {
        let damaged = Some(self.unreadable_offsets(table, partition)).filter(|damaged| !damaged.is_empty())?;
        let (what, remedy) = (describe(context, partition, &damaged), remedy(context, partition));
        Some(format!(
            "{what}, and has no other copy. Reads of those offsets fail; other reads and writes continue. {remedy}"
        ))
    }
}

impl Replicas {
    pub(crate) fn unreadable_issue(&self, context: &Context) -> Option<HealthIssue> {
        let Replicas { repairs, table, .. } = self;
        let mut all =
            repairs.unreadable.keys().copied().filter(|it| !repairs.unreadable_offsets(table, *it).is_empty());
        let text = repairs.describe_unreadable(context, table, all.next()?)?;
        Some(issue(context, &text, &Vec::from_iter(all)))
    }
}

pub(super) fn describe(context: &Context, partition: TopicPartition, damage: &[Range<Offset>]) -> String {
    let named = Vec::from_iter(damage.iter().take(NAMED_MAX).map(|it| format!("{} to {}", it.start, it.end.plus(-1))));
    let offsets = if damage.is_empty() { String::new() } else { format!(" at offsets {}", named.join(", ")) };
    let more = if damage.len() > NAMED_MAX { " and others" } else { "" };
    format!("{} is damaged{offsets}{more}", context.title(partition))
}

pub(super) fn remedy(context: &Context, partition: TopicPartition) -> String {
    let topic = context.image.topic(partition.topic).map_or("", |topic| &topic.name);
    format!(
        "Restore its files as in \"Recover an only replica\" in docs/disks.md, or give up the damaged records with \
         `vltava cluster elect-leaders {topic}:{} --unclean`.",
        partition.partition
    )
}

pub(super) fn issue(context: &Context, text: &str, others: &[TopicPartition]) -> HealthIssue {
    let others = if others.is_empty() { String::new() } else { format!(" Also damaged: {}.", context.titles(others)) };
    HealthIssue::note("damaged_replicas", format!("{text}{others}"))
}
