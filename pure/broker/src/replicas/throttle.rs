//! Replication throttles (KIP-73). Each broker has a leader and a follower rate, and each topic lists its throttled
//! replicas. In-sync replicas count towards the rate but are never throttled, because that would delay producers.
//!
//! A shard's share of the rate equals its share of the throttled out-of-sync replicas. That follows from the image, so
//! shards need not coordinate.

use crate::context::Context;
use metadata::Partition;
use metadata::balancer::{self, Mode};
use metadata::config::{ResourceKind, ThrottledReplicas};
use std::collections::{BTreeSet, VecDeque};
use types::{Instant, PartitionIndex, TopicPartition};

/// Kafka's default rate, which means no limit.
const UNLIMITED: u64 = i64::MAX.unsigned_abs();
const MOVES_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// One shard's throttles.
#[derive(Debug, Default)]
pub(crate) struct Throttles {
    pub leader: Throttle,
    follower: Throttle,
    /// Of the replicas that the controller moves here. It has its own window, which in-sync replicas do not use up.
    balancer: Throttle,
    pub moves: MoveThrottle,
}

/// Limits moves between log directories. Each shard has an equal share of the broker's rate.
#[derive(Debug, Default)]
pub(crate) struct MoveThrottle {
    /// Bytes per second. `None` if unlimited.
    rate: Option<u64>,
    window: Window,
}

impl MoveThrottle {
    pub fn left_at(&self, now: Instant) -> u64 {
        self.rate.map_or(u64::MAX, |rate| self.window.left(now, rate))
    }

    pub fn add(&mut self, now: Instant, bytes: u64) {
        if bytes > 0 && self.rate.is_some() {
            self.window.add(now, bytes);
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Throttle {
    /// Bytes per second. `None` if nothing is throttled.
    rate: Option<u64>,
    replicas: BTreeSet<TopicPartition>,
    window: Window,
}

impl Throttle {
    /// Whether anything is throttled on this broker.
    pub fn is_on(&self) -> bool {
        self.rate.is_some()
    }

    /// How many bytes of an out-of-sync replica may be replicated now. `None` if it is not throttled.
    pub fn left(&self, now: Instant, partition: TopicPartition) -> Option<u64> {
        let rate = self.rate.filter(|_| self.replicas.contains(&partition))?;
        Some(self.window.left(now, rate))
    }

    /// Counts replicated bytes.
    pub fn record(&mut self, now: Instant, partition: TopicPartition, bytes: u64) {
        if bytes > 0 && self.rate.is_some() && self.replicas.contains(&partition) {
            self.window.add(now, bytes);
        }
    }

    fn set(&mut self, now: Instant, rate: u64, candidates: Vec<Candidate>, all_lagging: u64) {
        let lagging = candidates.iter().filter(|candidate| candidate.lags).count() as u64;
        let share = scale(rate, lagging, all_lagging.max(1));
        self.window.rebase(now, share);
        self.rate = Some(share);
        self.replicas = candidates.into_iter().map(|candidate| candidate.partition).collect();
    }
}

/// A sampled byte rate, averaged as in Kafka: over the time since the oldest sample, but at least one sample's length.
#[derive(Debug)]
struct Window {
    /// The start time and bytes of each sample.
    samples: VecDeque<(Instant, u64)>,
    sample_ms: u64,
    count: usize,
    /// The rate that the samples are scaled to, or 0 before the first.
    base_rate: u64,
}

impl Default for Window {
    fn default() -> Window {
        Window { samples: VecDeque::new(), sample_ms: 1000, count: 11, base_rate: 0 }
    }
}

impl Window {
    fn left(&self, now: Instant, rate: u64) -> u64 {
        self.allowed(now, rate).saturating_sub(self.used(now))
    }

    fn allowed(&self, now: Instant, rate: u64) -> u64 {
        let oldest = self.samples.iter().map(|(start, _)| *start).find(|start| self.lives(now, *start));
        scale(rate, now.ms_since(oldest.unwrap_or(now)).max(self.sample_ms), 1000)
    }

    fn used(&self, now: Instant) -> u64 {
        let live = self.samples.iter().filter(|(start, _)| self.lives(now, *start));
        live.fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }

    /// Makes a new rate apply from now on, and not to the past: a lower one would stop the copying until the samples
    /// expire, and a higher one would allow a burst. The used part of the allowance is kept, and so are bytes beyond it.
    fn rebase(&mut self, now: Instant, rate: u64) {
        // A shard without a share keeps its samples for the next one.
        if rate == 0 {
            return;
        }
        let (before, used) = (std::mem::replace(&mut self.base_rate, rate), self.used(now));
        if before == 0 || before == rate || used == 0 {
            return;
        }
        let within = used.min(self.allowed(now, before));
        let rebased = scale(within, rate, before).saturating_add(used - within);
        self.samples.iter_mut().for_each(|(_, bytes)| *bytes = scale(*bytes, rebased, used));
    }

    fn lives(&self, now: Instant, start: Instant) -> bool {
        now.ms_since(start) < self.sample_ms.saturating_mul(self.count as u64)
    }

    fn add(&mut self, now: Instant, bytes: u64) {
        while self.samples.front().is_some_and(|(start, _)| !self.lives(now, *start)) {
            self.samples.pop_front();
        }
        match self.samples.back_mut().filter(|(start, _)| now.ms_since(*start) < self.sample_ms) {
            Some((_, sum)) => *sum = sum.saturating_add(bytes),
            None => self.samples.push_back((now, bytes)),
        }
    }

    /// Subtracts bytes that were counted but not sent.
    fn take_back(&mut self, mut bytes: u64) {
        for (_, sum) in self.samples.iter_mut().rev() {
            let part = bytes.min(*sum);
            *sum -= part;
            bytes -= part;
        }
    }
}

/// `value * numerator / denominator`, saturating.
fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    u64::try_from(u128::from(value) * u128::from(numerator) / u128::from(denominator)).unwrap_or(u64::MAX)
}

/// A throttled replica.
struct Candidate {
    partition: TopicPartition,
    /// A replica is out of sync, so the partition gets a share of the rate.
    lags: bool,
}

impl Throttles {
    /// Recomputes the throttles after a change of the image or the settings.
    pub fn configure(&mut self, context: &Context) {
        let me = context.node.id;
        let sends = |of: &Partition| (of.leader == Some(me)).then(|| of.replicas.iter().any(|id| !of.isr.contains(id)));
        let takes = |of: &Partition| of.replicas.contains(&me).then(|| of.leader != Some(me) && !of.isr.contains(&me));
        let leader = throttled(context, "leader.replication.throttled", sends);
        let follower = throttled(context, "follower.replication.throttled", takes);
        let is_balancing = Mode::of_balancing(&context.settings.values) == Mode::On;
        let rate = match context.settings.unsigned(MOVES_RATE) {
            UNLIMITED if is_balancing => context.settings.unsigned(balancer::RATE),
            rate => rate,
        };
        let shards = u64::from(context.node.data_shard_count());
        self.moves.rate = (rate != UNLIMITED).then(|| rate.div_ceil(shards));
        (self.moves.window.sample_ms, self.moves.window.count) =
            samples(context, "alter.log.dirs.replication.quota.window");
        self.moves.window.rebase(context.now.at, self.moves.rate.unwrap_or(0));
        for (throttle, found) in
            [(&mut self.leader, leader), (&mut self.follower, follower), (&mut self.balancer, balancer_moves(context))]
        {
            (throttle.window.sample_ms, throttle.window.count) = samples(context, "replication.quota.window");
            match found {
                Some((rate, candidates, lagging)) => throttle.set(context.now.at, rate, candidates, lagging),
                None => *throttle = Throttle::default(),
            }
        }
    }

    /// How many bytes an out-of-sync follower may fetch now. `None` if it is not throttled.
    pub fn left_to_fetch(&self, now: Instant, partition: TopicPartition) -> Option<u64> {
        [&self.follower, &self.balancer].into_iter().filter_map(|throttle| throttle.left(now, partition)).min()
    }

    pub fn record_fetched(&mut self, now: Instant, partition: TopicPartition, bytes: u64) {
        self.follower.record(now, partition, bytes);
        self.balancer.record(now, partition, bytes);
    }

    /// Refunds bytes that the leader throttle counted but that were not sent.
    pub fn take_back(&mut self, partition: TopicPartition, bytes: u64) {
        if self.leader.replicas.contains(&partition) {
            self.leader.window.take_back(bytes);
        }
    }
}

/// The length and number of a rate's samples.
fn samples(context: &Context, prefix: &str) -> (u64, usize) {
    let size_ms = context.settings.unsigned(&format!("{prefix}.size.seconds")).saturating_mul(1000);
    let count = context.settings.unsigned(&format!("{prefix}.num"));
    (size_ms, usize::try_from(count).unwrap_or(usize::MAX))
}

/// The broker's rate, this shard's throttled replicas, and the number of lagging ones on all shards. `None` if
/// nothing is throttled. `role` returns whether a partition lags, or `None` if it does not count.
fn throttled(
    context: &Context,
    prefix: &str,
    role: impl Fn(&Partition) -> Option<bool>,
) -> Option<(u64, Vec<Candidate>, u64)> {
    let (rate, image) = (context.settings.unsigned(&format!("{prefix}.rate")), &context.image);
    if rate == UNLIMITED {
        return None;
    }
    let (mut found, mut lagging) = (Vec::new(), 0);
    for (resource, set) in image.configured().filter(|(resource, _)| resource.kind == ResourceKind::Topic) {
        let listed = ThrottledReplicas::of(set, &format!("{prefix}.replicas"));
        let Some(topic) = image.topic_by_name(&resource.name).filter(|_| listed != ThrottledReplicas::None) else {
            continue;
        };
        for (index, state) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            let Some(lags) = role(state).filter(|_| listed.contains(index, context.node.id)) else {
                continue;
            };
            let partition = TopicPartition { topic: topic.id, partition: index };
            lagging += u64::from(lags);
            if context.node.shard_of(partition) == context.me {
                found.push(Candidate { partition, lags });
            }
        }
    }
    (!found.is_empty() || lagging > 0).then_some((rate, found, lagging))
}

/// As `throttled`, for the controller's moves to this broker.
fn balancer_moves(context: &Context) -> Option<(u64, Vec<Candidate>, u64)> {
    let (me, mut moves) = (context.node.id, balancer::started::running(&context.image));
    moves.retain(|step| {
        step.to == me && context.image.partition(step.partition).is_some_and(|it| !it.isr.contains(&me))
    });
    if moves.is_empty() {
        return None;
    }
    // A replica must copy faster than its partition grows, or it never catches up.
    let appends = moves.iter().map(|step| step.bytes_per_second.saturating_mul(2));
    let rate = appends.fold(context.settings.unsigned(balancer::RATE), u64::saturating_add);
    let here = moves.iter().filter(|step| context.node.shard_of(step.partition) == context.me);
    let candidates = here.map(|step| Candidate { partition: step.partition, lags: true }).collect();
    Some((rate, candidates, moves.len() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_ms(ms: u64) -> Instant {
        Instant(1_000_000_000).plus_ms(ms)
    }

    #[test]
    fn a_rate_is_averaged_over_unexpired_samples() {
        let mut window = Window { count: 3, ..Window::default() };
        let left = |window: &Window, ms| window.left(at_ms(ms), 100);
        assert_eq!(left(&window, 0), 100, "one sample at least counts as time that has passed");
        window.add(at_ms(0), 100);
        assert_eq!((left(&window, 500), left(&window, 1500)), (0, 50));
        window.add(at_ms(1500), 350);
        assert_eq!((left(&window, 2000), left(&window, 2999)), (0, 0));
        assert_eq!(left(&window, 3000), 0, "the first sample is forgotten, the second lives");
        assert_eq!(left(&window, 4499), 0);
        assert_eq!(left(&window, 4500), 100, "all are forgotten");
        window.take_back(300);
        assert_eq!(left(&window, 2500), 250 - 150);
    }

    /// Uses `per_second` for ten seconds, with a rate that then changes through `rates`. Returns what is left at once
    /// and half a second later.
    fn left_after_change(per_second: u64, rates: &[u64]) -> [u64; 2] {
        let mut window = Window::default();
        window.rebase(at_ms(0), rates[0]);
        (0..10).for_each(|second| window.add(at_ms(second * 1000), per_second));
        rates.iter().for_each(|rate| window.rebase(at_ms(10_000), *rate));
        [10_000, 10_500].map(|ms| window.left(at_ms(ms), rates[rates.len() - 1]))
    }

    #[test]
    fn a_new_rate_does_not_apply_to_the_past() {
        assert_eq!(left_after_change(1000, &[1000, 100]), [0, 50], "no pause");
        assert_eq!(left_after_change(100, &[100, 1000]), [0, 500], "no burst");
        assert_eq!(left_after_change(1000, &[1000, 0, 100]), [0, 50], "the shard had no share in between");
        assert_eq!(left_after_change(900, &[1000, 100]), [100, 150], "unused bytes shrink with the rate");
        assert_eq!(left_after_change(1002, &[1000, 100]), [0, 30], "an excess is still owed");
        assert_eq!(left_after_change(100, &[1, 10_000]), [0, 4010], "an excess does not grow with the rate");
        assert_eq!(left_after_change(100, &[0, 1000]), [9000, 9500], "only in-sync replicas were counted");
    }

    #[test]
    fn a_greedy_sender_does_not_exceed_the_rate() {
        let mut window = Window::default();
        let mut sent = 0;
        for ms in (0..60_000).step_by(50) {
            let bytes = window.left(at_ms(ms), 10_000).min(4000);
            window.add(at_ms(ms), bytes);
            sent += bytes;
            assert!(sent <= 10 * ms.max(1000), "{sent} bytes in {ms} ms");
        }
        assert!(sent >= 590_000, "{sent}");
    }
}
