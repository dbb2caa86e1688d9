//! Sums up the findings of this broker's shards for the controller, on shard 0.
//!
//! The window is kept here and not on the controller, so that a new controller can act on its first reports.

use super::{WINDOW_MS, pending_waits_ms};
use crate::context::Context;
use crate::interface::TICK_MS;
use crate::interface::condition::{Awaited, ConditionReport, Delay, Findings};
use metadata::condition::Policy;
use std::collections::BTreeMap;
use types::{Instant, NodeId, Uuid};

/// A shard repeats a full directory every second.
const FULL_MS: u64 = 2_500;
/// One pause that is over does not make a broker slow, however long it was.
const PAUSE_MS_MAX: u64 = 2_500;
/// A delay counts as recent for this many ticks, which covers the interval between the samples of an idle shard.
const RECENT_TICKS: u64 = 5;

#[derive(Default)]
pub(crate) struct Reporter {
    /// By broker and broker epoch, and then by tick.
    windows: BTreeMap<(NodeId, i64), BTreeMap<u64, Sample>>,
    /// When each was last found to be full.
    full_directories: BTreeMap<Uuid, Instant>,
    progress: Progress,
    /// Since when no controller has accepted a report.
    unaccepted_since: Option<Instant>,
}

#[derive(Clone, Copy, Default)]
struct Sample {
    wait_ms: u64,
    /// At most `TICK_MS`.
    delayed_ms: u64,
    is_disk: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Progress {
    #[default]
    Idle,
    Sending {
        /// Another report is due.
        is_outdated: bool,
    },
}

impl Reporter {
    pub fn receive(&mut self, context: &Context, policy: &Policy, findings: Findings) {
        let (now, me) = (context.now.at, context.node.id);
        self.full_directories.extend(findings.full_directories.into_iter().map(|id| (id, now)));
        // A wait counts in full from two thirds of the timeout.
        let full_ms = (policy.timeout_ms * 2 / 3).max(1);
        let counted_ms_min = if policy.demotes_slow { full_ms / 10 } else { policy.timeout_ms };
        for (node, on, wait_ms) in findings.waits {
            let delayed_ms = (wait_ms >= counted_ms_min).then(|| TICK_MS * wait_ms.min(full_ms) / full_ms);
            if delayed_ms.is_some() || on == Awaited::Leader && pending_waits_ms(context, policy).contains(&wait_ms) {
                let sample = Sample { wait_ms, delayed_ms: delayed_ms.unwrap_or(0), is_disk: on == Awaited::Disk };
                self.add(context, node, tick_of(now), sample);
            }
        }
        let mut left_ms = if findings.paused_ms >= counted_ms_min { findings.paused_ms.min(PAUSE_MS_MAX) } else { 0 };
        for tick in (0..=tick_of(now)).rev() {
            let delayed_ms = left_ms.min(TICK_MS);
            if delayed_ms == 0 {
                break;
            }
            left_ms -= delayed_ms;
            self.add(context, me, tick, Sample { delayed_ms, ..Sample::default() });
        }
    }

    fn add(&mut self, context: &Context, node: NodeId, tick: u64, sample: Sample) {
        let Some(broker) = context.image.broker(node) else { return };
        let known = self.windows.entry((node, broker.epoch)).or_default().entry(tick).or_default();
        *known = Sample {
            wait_ms: known.wait_ms.max(sample.wait_ms),
            delayed_ms: known.delayed_ms.max(sample.delayed_ms),
            is_disk: known.is_disk || sample.is_disk,
        };
    }

    /// The report to send now, if there is anything to report. `sent` must follow.
    pub fn next_report(
        &mut self,
        context: &Context,
        has_wrong_clock: bool,
        responding: Vec<NodeId>,
    ) -> Option<ConditionReport> {
        let (now, image) = (context.now.at, &context.image);
        let tick = tick_of(now);
        self.full_directories.retain(|_, at| now.ms_since(*at) < FULL_MS);
        self.windows.retain(|(node, epoch), window| {
            window.retain(|at, _| at + WINDOW_MS / TICK_MS > tick);
            !window.is_empty() && image.broker(*node).is_some_and(|broker| broker.epoch == *epoch && broker.is_alive())
        });
        if let Progress::Sending { is_outdated } = &mut self.progress {
            *is_outdated = true;
            return None;
        }
        if self.windows.is_empty() && self.full_directories.is_empty() && !has_wrong_clock && responding.is_empty() {
            self.unaccepted_since = None;
            return None;
        }
        let epoch = image.broker(context.node.id)?.epoch;
        self.progress = Progress::Sending { is_outdated: false };
        self.unaccepted_since.get_or_insert(now);
        Some(ConditionReport {
            broker: context.node.id,
            epoch,
            delays: self.windows.iter().map(|((node, _), window)| sum_up(*node, window, tick)).collect(),
            full_directories: self.full_directories.keys().copied().collect(),
            has_wrong_clock,
            responding,
        })
    }

    /// Returns whether another report became due meanwhile.
    pub fn sent(&mut self, has_failed: bool) -> bool {
        self.unaccepted_since.take_if(|_| !has_failed);
        std::mem::take(&mut self.progress) == Progress::Sending { is_outdated: true }
    }

    /// Whether the controller has not accepted the reports of two ticks.
    pub fn is_unheard(&self, now: Instant) -> bool {
        self.unaccepted_since.is_some_and(|since| now.ms_since(since) >= 2 * TICK_MS)
    }

    /// How long this broker has been waiting for another.
    pub fn wait_ms(&self, now: Instant, node: NodeId) -> u64 {
        let windows = self.windows.iter().filter(|((other, _), _)| *other == node);
        windows.map(|(_, window)| sum_up(node, window, tick_of(now)).wait_ms).max().unwrap_or(0)
    }
}

fn tick_of(at: Instant) -> u64 {
    at.ms_since(Instant(0)) / TICK_MS
}

fn sum_up(node: NodeId, window: &BTreeMap<u64, Sample>, tick: u64) -> Delay {
    let last = |ticks: u64| window.range((tick + 1).saturating_sub(ticks)..).map(|(_, sample)| sample);
    Delay {
        node,
        wait_ms: last(2).map(|sample| sample.wait_ms).max().unwrap_or(0),
        delayed_ms: window.values().map(|sample| sample.delayed_ms).sum(),
        is_recent: last(RECENT_TICKS).next().is_some(),
        is_disk: last(RECENT_TICKS).any(|sample| sample.is_disk),
    }
}
