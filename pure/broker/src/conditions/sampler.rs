//! Samples what one shard is waiting for.
//!
//! A broker that was paused repeatedly for three seconds out of ten counts as slow.

use crate::context::{Context, Deadline};
use crate::interface::TICK_MS;
use crate::interface::condition::{Awaited, Findings, Stall};
use crate::interface::metrics::HealthIssue;
use metadata::condition::Condition;
use std::collections::BTreeMap;
use types::{Instant, NodeId};

/// An idle shard takes its samples with its ISR check, which runs at least this often.
const IDLE_TICK_MS: u64 = 1_000;
/// A shorter wait is noise.
const NOTICED_MS_MIN: u64 = 100;
/// A wait of this length is a health warning, which lasts `WARNING_MS`.
const WARNED_MS_MIN: u64 = 2_000;
const WARNING_MS: u64 = 5_000;

#[derive(Default)]
pub(crate) struct Sampler {
    pace: Pace,
    /// The long waits, and when each was last seen.
    warnings: BTreeMap<(NodeId, Awaited), Instant>,
}

#[derive(Clone, Copy, Default)]
enum Pace {
    /// No other broker is registered.
    #[default]
    Alone,
    Idle {
        due_at: Instant,
    },
    /// `Deadline::Stalls` is set.
    Busy {
        due_at: Instant,
    },
}

impl Sampler {
    pub fn is_busy(&self) -> bool {
        matches!(self.pace, Pace::Busy { .. })
    }

    /// The shard has active partitions.
    pub fn note_activity(&mut self, context: &mut Context) {
        if matches!(self.pace, Pace::Idle { .. }) {
            self.plan_tick(context);
        }
    }

    /// Takes a sample. Call it at `Deadline::Stalls`, and with the ISR check unless `is_busy`.
    pub fn sample(&mut self, context: &mut Context, stalls: Vec<Stall>) -> Findings {
        let now = context.now.at;
        let late_ms = match self.pace {
            Pace::Alone => 0,
            Pace::Idle { due_at } | Pace::Busy { due_at } => now.ms_since(due_at),
        };
        let has_resumed = context.pauses.resumed_at() == Some(now);
        let paused_ms = if has_resumed { late_ms } else { 0 };
        self.pace = match context.image.brokers().nth(1) {
            Some(_) => Pace::Idle { due_at: now.plus_ms(IDLE_TICK_MS) },
            None => Pace::Alone,
        };
        if !stalls.is_empty() {
            self.note_activity(context);
        }
        let mut longest: BTreeMap<(NodeId, Awaited), u64> = BTreeMap::new();
        // A pause of this thread would make every other broker look late. Right after it, their messages are still unread.
        for Stall { node, since, on } in stalls.into_iter().filter(|_| !has_resumed) {
            let wait_ms = longest.entry((node, on)).or_default();
            *wait_ms = now.ms_since(since.plus_ms(context.pauses.total_ms_since(since))).max(*wait_ms);
        }
        longest.retain(|_, wait_ms| *wait_ms >= NOTICED_MS_MIN);
        self.warnings.retain(|_, at| now.ms_since(*at) < WARNING_MS);
        let long = longest.iter().filter(|(_, wait_ms)| **wait_ms >= WARNED_MS_MIN);
        self.warnings.extend(long.map(|(key, _)| (*key, now)));
        let waits = longest.into_iter().map(|((node, on), wait_ms)| (node, on, wait_ms)).collect();
        Findings { waits, paused_ms, full_directories: Vec::new() }
    }

    fn plan_tick(&mut self, context: &mut Context) {
        let due_at = context.next_period(TICK_MS);
        self.pace = Pace::Busy { due_at };
        context.set_timer(due_at, Deadline::Stalls);
    }

    /// The long waits that no condition explains. All shards give the same text for one, so that it is listed once.
    pub fn health_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let issue = |&(node, on): &(NodeId, Awaited)| {
            let what = match on {
                Awaited::DemotedFollower | Awaited::Listener => return None,
                Awaited::Follower => format!("writes with acks=all have waited for broker {node}"),
                Awaited::Leader => format!("replication has waited for its leader, broker {node},"),
                Awaited::Disk => format!("writes have waited for the disk of broker {node}"),
                Awaited::Shard => format!("requests have waited for a thread of broker {node}"),
            };
            let text = format!(
                "{what} for over {} s. Check that broker's machine, disks and network; `vltava broker can-stop {node}` tells whether \
                 you can stop it",
                WARNED_MS_MIN / 1000
            );
            (context.image.condition(node) == Condition::Sound).then(|| HealthIssue::note("slow_replication", text))
        };
        self.warnings.keys().filter_map(issue).collect()
    }
}
