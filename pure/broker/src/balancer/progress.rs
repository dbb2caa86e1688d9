//! Follows the sizes of new replicas: finds the moves that have stopped copying, and estimates when the others end.

use crate::interface::balancer::Remaining;
use metadata::Image;
use metadata::balancer::Move;
use std::collections::BTreeMap;
use types::{Instant, NodeId, TopicPartition};

/// The moves that are still copying.
#[derive(Default)]
pub(super) struct Progress(BTreeMap<(TopicPartition, NodeId), Copying>);

#[derive(Clone, Copy)]
struct Copying {
    /// The last reported size, and since when it has had that.
    bytes: Option<u64>,
    since: Instant,
    /// Between its last two sizes.
    bytes_per_second: Option<u64>,
}

impl Copying {
    fn with(self, now: Instant, bytes: Option<u64>) -> Copying {
        if bytes == self.bytes {
            return self;
        }
        let grown = bytes.zip(self.bytes).and_then(|(bytes, before)| bytes.checked_sub(before));
        let bytes_per_second = grown.map(|grown| grown.saturating_mul(1000) / now.ms_since(self.since).max(1));
        Copying { bytes, since: now, bytes_per_second }
    }

    /// By how much it gains on its partition in a second, if that is measured.
    fn gain(&self, now: Instant, step: &Move, interval_ms: u64) -> Option<u64> {
        let is_stuck = now.ms_since(self.since) > interval_ms.saturating_mul(3);
        if is_stuck { Some(0) } else { Some(self.bytes_per_second?.saturating_sub(step.bytes_per_second)) }
    }
}

/// The inputs of an estimate.
pub(super) struct Pace {
    pub now: Instant,
    /// The time between two load reports.
    pub interval_ms: u64,
    /// What a broker is assumed to copy until that is measured.
    pub bytes_per_second: u64,
}

impl Progress {
    pub fn update(&mut self, image: &Image, now: Instant, running: &[Move], size: impl Fn(&Move) -> Option<u64>) {
        let is_copying = |step: &&Move| image.partition(step.partition).is_some_and(|it| !it.isr.contains(&step.to));
        let entry = |step: &Move| {
            let (key, bytes) = ((step.partition, step.to), size(step));
            let first = Copying { bytes, since: now, bytes_per_second: None };
            (key, self.0.get(&key).map_or(first, |last| last.with(now, bytes)))
        };
        self.0 = running.iter().filter(is_copying).map(entry).collect();
    }

    pub fn stalled(&self, now: Instant, limit_ms: u64) -> Vec<TopicPartition> {
        let stalled = self.0.iter().filter(|(_, it)| now.ms_since(it.since) >= limit_ms);
        stalled.map(|((partition, _), _)| *partition).collect()
    }

    /// What is left of each running move, given with its partition's current size, and of those and the queued ones together.
    /// The busiest target decides the total time.
    pub fn estimate<'a>(
        &self,
        pace: &Pace,
        running: &[(Move, u64)],
        queued: impl Iterator<Item = &'a Move>,
    ) -> (Vec<Remaining>, Remaining) {
        // For each target, the bytes that are left and the sum of its moves' gains.
        let mut targets = BTreeMap::<NodeId, (u64, Option<u64>)>::new();
        let mut each = Vec::new();
        for (step, size) in running {
            let Some(copy) = self.0.get(&(step.partition, step.to)) else {
                each.push(Remaining { bytes: 0, seconds: Some(0) });
                continue;
            };
            let share = pace.bytes_per_second.div_ceil(self.0.keys().filter(|(_, to)| *to == step.to).count() as u64);
            let gain = copy.gain(pace.now, step, pace.interval_ms).unwrap_or(share);
            let (bytes, target) = (size.saturating_sub(copy.bytes.unwrap_or(0)), targets.entry(step.to).or_default());
            *target = (target.0.saturating_add(bytes), Some(target.1.unwrap_or(0).saturating_add(gain)));
            each.push(Remaining { bytes, seconds: seconds(bytes, gain) });
        }
        for step in queued {
            let (bytes, _) = targets.entry(step.to).or_default();
            *bytes = bytes.saturating_add(step.bytes);
        }
        let bytes = targets.values().map(|(bytes, _)| *bytes).fold(0, u64::saturating_add);
        let times = targets.values().map(|(bytes, gain)| seconds(*bytes, gain.unwrap_or(pace.bytes_per_second)));
        let seconds = times.chain(each.iter().map(|it| it.seconds)).try_fold(0, |most, it| Some(it?.max(most)));
        (each, Remaining { bytes, seconds })
    }
}

fn seconds(bytes: u64, bytes_per_second: u64) -> Option<u64> {
    (bytes_per_second > 0).then(|| bytes.div_ceil(bytes_per_second))
}
