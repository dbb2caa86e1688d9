//! Fences this broker while one of its data shards is stuck.
//!
//! Heartbeats come from the control shard, so they would otherwise keep a broker unfenced that serves no partition.
//!
//! Requests may be waiting for a shard that lags, through no fault of their senders. So leaders then tolerate more lag
//! of their followers, and a controller without a listener of its own lets no session expire.

use crate::context::{Context, Deadline};
use crate::interface::{Level, Message};
use crate::membership::Membership;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use types::{Instant, ShardId};

/// A shard is stuck after this many silent intervals, which add up to `broker.session.timeout.ms`. Counting intervals rather than
/// time ignores a pause of the whole process.
const INTERVALS_MAX: u64 = 9;

#[derive(Default)]
pub(crate) struct ShardWatchdog {
    /// The shards with an unanswered ping: the intervals since they last sent any message, and when those began.
    silent: BTreeMap<ShardId, (u64, Instant)>,
    wants_fence: bool,
    /// The probes until the data shards count as responsive again.
    lag_probes: u8,
}

impl ShardWatchdog {
    /// A shard that works through a backlog is not stuck, although the ping waits behind it.
    pub fn note_progress(&mut self, now: Instant, shard: ShardId) {
        if let Some(silence) = self.silent.get_mut(&shard) {
            *silence = (0, now);
        }
    }

    pub fn note_pong(&mut self, shard: ShardId) {
        self.silent.remove(&shard);
    }

    pub fn is_stuck(&self, shard: ShardId) -> bool {
        self.silent.get(&shard).is_some_and(|(intervals, _)| *intervals >= INTERVALS_MAX)
    }

    /// Since when a data shard that has missed a ping has been silent.
    pub fn silent_since(&self) -> Option<Instant> {
        self.silent.values().filter(|(intervals, _)| *intervals > 0).map(|(_, since)| *since).min()
    }

    /// For how long a data shard may have been blocked: since just after the last ping that it answered.
    pub fn blocked_ms_max(&self, context: &Context) -> u64 {
        let since = self.silent.values().map(|(_, since)| *since).min();
        since.map_or(0, |since| context.now.at.ms_since(since) + interval_ms(context))
    }

    /// Whether a data shard missed a ping recently, so that requests may still wait for it.
    pub fn is_lagging(&self) -> bool {
        self.lag_probes > 0
    }

    pub fn wants_fence(&self) -> bool {
        self.wants_fence
    }
}

impl Membership {
    /// Shard 0 of a broker does, also if it hosts partitions: its pings tell the others that their metadata is current.
    pub(crate) fn watches_shards(&self, context: &Context) -> bool {
        self.lifecycle.is_some() && context.node.shards > 1
    }

    pub(crate) fn probe_shards(&mut self, context: &mut Context) {
        if context.stopping {
            return;
        }
        let watchdog = &mut self.shard_watchdog;
        watchdog.silent.values_mut().for_each(|(intervals, _)| *intervals += 1);
        watchdog.lag_probes = if watchdog.silent.is_empty() { watchdog.lag_probes.saturating_sub(1) } else { 2 };
        context.node.has_lagging_shard.store(watchdog.is_lagging(), Relaxed);
        for shard in (1..context.node.shards).map(ShardId) {
            watchdog.silent.entry(shard).or_insert_with(|| {
                context.send_to_shard(shard, Message::Ping);
                (0, context.now.at)
            });
        }
        // Without another broker, fencing would only take the other shards' partitions offline too.
        let has_others = context.is_another_broker_alive();
        let stuck = context.node.data_shards().find(|shard| has_others && watchdog.is_stuck(*shard));
        if std::mem::replace(&mut watchdog.wants_fence, stuck.is_some()) != stuck.is_some() {
            match stuck {
                Some(shard) => context.log(
                    Level::Error,
                    format!(
                        "shard {shard} has not responded for broker.session.timeout.ms, so this broker gives up its \
                         leaderships until it does; check the disks"
                    ),
                ),
                None => {
                    context.log(Level::Info, "this broker no longer asks to be fenced for a stuck shard".to_owned())
                }
            }
            self.tick_lifecycle_in(context, 0);
        }
        self.send_ready_replies(context);
        context.set_timer(context.now.at.plus_ms(interval_ms(context)), Deadline::ShardProbe);
    }
}

fn interval_ms(context: &Context) -> u64 {
    context.settings.unsigned(setting!("broker.session.timeout.ms")).div_ceil(INTERVALS_MAX).max(1)
}
