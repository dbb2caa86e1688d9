//! Finds the followers and disks that this shard's leaders are waiting for.
//!
//! Nothing is recorded on the data path. Each sample reads a few of the active partitions in turn, and again those that had the
//! oldest waits. A broker that hangs delays all of its partitions, so it is soon among them.

use crate::context::Context;
use crate::interface::condition::{Awaited, Stall};
use crate::replicas::Replicas;
use crate::replicas::table::Table;
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, NodeId, Offset, TopicPartition};

/// How many active partitions one sample reads in turn, besides those with the oldest waits. A busy shard takes a
/// sample every 250 ms.
const SAMPLED_MAX: usize = 64;
/// Kafka's default `replica.fetch.wait.max.ms`, which the demotion timeout allows for.
const USUAL_FETCH_WAIT_MS: u64 = 500;
/// A sound disk can take this long for an fsync while it writes back, so only the time beyond it is a stall. With the
/// default demotion timeout, a disk that completes no fsync is still bypassed within 3 s.
const USUAL_FSYNC_MS: u64 = 1_000;

#[derive(Default)]
pub(crate) struct StallSamples {
    /// The position in the active partitions.
    next: usize,
    oldest: BTreeSet<TopicPartition>,
    /// The leader that has waited longest for an fsync, its synced offset, and since when it has had that.
    sync: Option<(TopicPartition, Offset, Instant)>,
}

impl StallSamples {
    pub fn sample(&mut self, context: &Context, replicas: &mut Replicas) -> Vec<Stall> {
        replicas.forget_unblocked();
        let active = replicas.table.schedule.active();
        let mut sampled = std::mem::take(&mut self.oldest);
        let start = self.next % active.len().max(1);
        sampled.extend(active.range(start..).chain(active.range(..start)).take(SAMPLED_MAX));
        self.next = start + SAMPLED_MAX;
        let mut oldest: BTreeMap<(NodeId, Awaited), (Instant, TopicPartition)> = BTreeMap::new();
        for partition in &sampled {
            for Stall { node, since, on } in follower_stalls(context, replicas, *partition) {
                let known = oldest.entry((node, on)).or_insert((since, *partition));
                *known = (since, *partition).min(*known);
            }
        }
        self.oldest = oldest.values().map(|(_, partition)| *partition).collect();
        let held_ms = if oldest.is_empty() { 0 } else { held_fetch_ms(context) };
        let followers =
            oldest.into_iter().map(|((node, on), (since, _))| Stall { node, since: since.plus_ms(held_ms), on });
        let disks = self.sample_syncs(context.now.at, &replicas.table, &sampled).into_iter();
        let disks = disks.chain(replicas.backpressure.blocked_since());
        followers.chain(disks.map(|since| Stall { node: context.node.id, since, on: Awaited::Disk })).collect()
    }

    /// When the longest wait for an fsync becomes a stall.
    fn sample_syncs(&mut self, now: Instant, table: &Table, sampled: &BTreeSet<TopicPartition>) -> Option<Instant> {
        let synced = |partition: TopicPartition| table.peek(partition)?.awaited_sync();
        let waiting = self.sync.filter(|(partition, offset, _)| synced(*partition) == Some(*offset));
        let next = waiting.or_else(|| sampled.iter().find_map(|it| Some((*it, synced(*it)?, now))));
        self.sync = next;
        next.map(|(.., since)| since.plus_ms(USUAL_FSYNC_MS))
    }
}

fn follower_stalls(context: &Context, replicas: &Replicas, partition: TopicPartition) -> impl Iterator<Item = Stall> {
    let lags = replicas.table.peek(partition).into_iter().flat_map(replica::Replica::lags);
    lags.filter_map(move |lag| {
        let (node, state) = (lag.follower, context.image.partition(partition)?);
        context.image.broker(node).filter(|broker| broker.is_alive() && broker.has_directory(state))?;
        // The lag of a throttled replica may be older than the demotion, and must not suspend the throttle for good.
        let is_throttled = || replicas.throttles.leader.left(context.now.at, partition).is_some();
        let is_demoted = || context.is_demoted_replica(partition, node) && !is_throttled();
        let on = match lag.delays_commits {
            true => Awaited::Follower,
            false => is_demoted().then_some(Awaited::DemotedFollower)?,
        };
        Some(Stall { node, since: lag.since, on })
    })
}

/// How much longer than usual the settings let a leader hold a follower's fetch, which is no fault of the follower.
fn held_fetch_ms(context: &Context) -> u64 {
    let wait_ms = context.settings.fetch.replica_wait_max_ms;
    let waits_for_more = context.settings.fetch.replica_min_bytes > 1;
    if waits_for_more { wait_ms } else { wait_ms.saturating_sub(USUAL_FETCH_WAIT_MS) }
}
