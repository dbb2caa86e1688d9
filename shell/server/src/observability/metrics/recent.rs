//! Rates and latencies of the recent past, which Kafka reports as gauges. They are differences from an earlier scrape, so
//! the shards need only counters.

use super::definition::seconds;
use super::scrape::{Process, combine_histograms};
use broker::types::{NodeId, Text};
use broker::{ApiMetrics, LatencyHistogram, MetricsSnapshot};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const RATE_WINDOW: Duration = Duration::from_secs(60);
const LATENCY_WINDOW: Duration = Duration::from_secs(300);
/// However often the node is scraped, a window keeps about this many samples.
const SAMPLES_PER_WINDOW: u32 = 12;

/// A counter whose rate is exported. A number is the index of a shard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    BusyUs(usize),
    ConnectionsCreated(usize, Text),
    ConnectionsClosed(usize, Text),
    ReplicaFetches(usize, NodeId),
    AppendedRecords,
    FetchedRecords,
    Commits,
    CommitUs,
}

/// A histogram whose quantiles are exported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Latency {
    Request(String),
    /// With the index of the phase.
    Phase(String, usize),
    ZooKeeper,
}

pub struct Recent {
    seconds: f64,
    increases: BTreeMap<Counter, u64>,
    latencies: BTreeMap<Latency, LatencyHistogram>,
}

impl Recent {
    /// Per second, over the last minute.
    pub fn rate(&self, counter: &Counter) -> f64 {
        self.increases.get(counter).map_or(0.0, |increase| *increase as f64 / self.seconds)
    }

    /// Of the last five minutes. If nothing happened in them, since startup.
    pub fn latency(&self, latency: &Latency) -> Option<&LatencyHistogram> {
        self.latencies.get(latency)
    }
}

#[derive(Default)]
pub struct Samples {
    counters: Window<BTreeMap<Counter, u64>>,
    latencies: Window<BTreeMap<Latency, LatencyHistogram>>,
}

impl Samples {
    pub fn advance(
        &mut self,
        shards: &[MetricsSnapshot],
        process: &Process,
        requests: &BTreeMap<String, ApiMetrics>,
    ) -> Recent {
        let mut increases = counters(shards);
        let (elapsed, before) = self.counters.advance(process.uptime, RATE_WINDOW, &increases);
        for (counter, total) in &mut increases {
            // A replica fetcher's counter restarts with the fetcher.
            *total -= before.get(counter).copied().filter(|before| before <= total).unwrap_or(0);
        }
        let mut latencies = latencies(requests, process);
        let (_, before) = self.latencies.advance(process.uptime, LATENCY_WINDOW, &latencies);
        for (latency, total) in &mut latencies {
            if let Some(before) = before.get(latency).filter(|before| *before != total) {
                combine_histograms(total, before, u64::saturating_sub);
            }
        }
        Recent { seconds: elapsed.as_secs_f64().max(seconds(1)), increases, latencies }
    }
}

/// Earlier values with the uptime at which they were sampled, oldest first. It begins with the zeros of the startup.
struct Window<T>(VecDeque<(Duration, T)>);

impl<T: Default> Default for Window<T> {
    fn default() -> Self {
        Window(VecDeque::from([(Duration::ZERO, T::default())]))
    }
}

impl<T: Clone> Window<T> {
    /// Returns the newest sample that is at least `span` old, or else the oldest, with its age.
    fn advance(&mut self, now: Duration, span: Duration, current: &T) -> (Duration, &T) {
        if self.0.back().is_some_and(|(at, _)| now.saturating_sub(*at) >= span / SAMPLES_PER_WINDOW) {
            self.0.push_back((now, current.clone()));
        }
        while self.0.get(1).is_some_and(|(at, _)| now.saturating_sub(*at) >= span) {
            self.0.pop_front();
        }
        let (at, sample) = &self.0[0];
        (now.saturating_sub(*at), sample)
    }
}

fn counters(shards: &[MetricsSnapshot]) -> BTreeMap<Counter, u64> {
    let mut counters = BTreeMap::new();
    for (index, shard) in shards.iter().enumerate() {
        counters.insert(Counter::BusyUs(index), shard.busy_us);
        for (name, listener) in &shard.listeners {
            counters.insert(Counter::ConnectionsCreated(index, name.clone()), listener.created);
            counters.insert(
                Counter::ConnectionsClosed(index, name.clone()),
                listener.created.saturating_sub(listener.open),
            );
        }
        for (leader, fetcher) in &shard.fetchers {
            counters.insert(Counter::ReplicaFetches(index, *leader), fetcher.requests);
        }
        if let Some(quorum) = shard.cluster.quorum {
            counters.insert(Counter::AppendedRecords, quorum.appended_records);
            counters.insert(Counter::FetchedRecords, quorum.fetched_records);
            counters.insert(Counter::Commits, shard.cluster.metadata_log.commits);
            counters.insert(Counter::CommitUs, shard.cluster.metadata_log.commit_us_sum);
        }
    }
    counters
}

fn latencies(requests: &BTreeMap<String, ApiMetrics>, process: &Process) -> BTreeMap<Latency, LatencyHistogram> {
    let mut latencies = BTreeMap::new();
    for (name, api) in requests {
        latencies.insert(Latency::Request(name.clone()), api.total.clone());
        for (phase, times) in api.phases.iter().enumerate() {
            latencies.insert(Latency::Phase(name.clone(), phase), times.clone());
        }
    }
    latencies.extend(process.zookeeper.as_ref().map(|session| (Latency::ZooKeeper, session.latency.clone())));
    latencies
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_spans_a_minute_in_bounded_memory_however_often_it_advances() {
        let mut window = Window::<u64>::default();
        let mut advance = |second: u64| {
            let (age, sample) = window.advance(Duration::from_secs(second), RATE_WINDOW, &second);
            (age.as_secs(), *sample, window.0.len())
        };
        assert_eq!(advance(20), (20, 0, 2));
        for second in 21..1000 {
            let (age, sample, samples) = advance(second);
            assert!(age == second - sample && samples <= 14 && (second < 80 || (60..65).contains(&age)), "{second}");
        }
        assert_eq!(advance(2000), (1005, 995, 2));
    }
}
