//! The shape test: what a produce request with three replicas costs, by the number of brokers and shards.

use crate::callgrind;
use crate::cluster::{Cluster, Counts, Shape};
use crate::workload::{self, PRODUCE_VERSION, TOPIC, decode, encode};
use broker::ConnId;
use bytes::Bytes;
use record::{Builder, Template};
use std::path::Path;
use types::Rng;
use wire::create_topics_request::CreatableTopic;
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ProduceRequest, Records};

const USAGE: &str = "usage: cargo xtask bench shapes [BROKERSxSHARDS[:LOAD]]...
LOAD is narrow, wide, skewed or saturated";
const DEFAULT_SHAPES: [&str; 8] = ["3x1", "3x8", "3x32", "4x4", "8x8", "12x16", "30x1", "30x64:wide"];
const LOADS: [(&str, Load); 4] =
    [("narrow", Load::Narrow), ("wide", Load::Wide), ("skewed", Load::Skewed), ("saturated", Load::Saturated)];
const LED_PER_SHARD: usize = 8;
const LED_PER_BROKER_MIN: usize = 128;
const WIDTH: usize = 32;
/// The simulated duration of a pass, in which every partition is written to.
const PASS_US: u64 = 400_000;
/// The passes before the measurement of `Saturated`, in which the fetch sessions divide. The others need one, which creates the files.
const WARM_UP_PASSES: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    /// One partition per request.
    Narrow,
    /// `WIDTH` partitions per request.
    Wide,
    /// As `Wide`, and a random eighth of the partitions gets four times as many records.
    Skewed,
    /// As `Wide`, with so small a `replica.fetch.response.max.bytes` that the fetch sessions divide as under the heaviest load.
    Saturated,
}

fn parse(case: &str) -> Option<(Shape, Load)> {
    let (shape, load) = case.split_once(':')?;
    let (brokers, shards) = shape.split_once('x')?;
    let shape = Shape { brokers: brokers.parse().ok()?, data_shards: shards.parse().ok()? };
    let (_, load) = LOADS.iter().find(|(name, _)| *name == load)?;
    ((3..=100).contains(&shape.brokers) && (1..=64).contains(&shape.data_shards)).then_some((shape, *load))
}

pub fn report(given: &[&str], profiles: &Path) -> Result<(), String> {
    let with_loads = |case: &&str| match case.contains(':') {
        true => vec![(*case).to_owned()],
        false => LOADS.iter().map(|(load, _)| format!("{case}:{load}")).collect(),
    };
    let cases = Vec::from_iter(if given.is_empty() { &DEFAULT_SHAPES } else { given }.iter().flat_map(with_loads));
    cases.iter().try_for_each(|case| parse(case).map(drop)).ok_or(USAGE)?;
    println!(
        "| Case | Instructions, 1000 | Busiest shard: instructions | Records | Messages | Wake-ups | Fetches | Sessions | Connections |"
    );
    println!("|---|---|---|---|---|---|---|---|---|");
    for case in cases {
        let (output, profile) = callgrind::run(&["--run-shape", &case], &profiles.join(&case))?;
        let (requests, cells) = output.trim().split_once(' ').ok_or("the run printed nothing")?;
        let thousands = profile.instructions / requests.parse::<u64>().map_err(|error| error.to_string())? / 1000;
        println!("| `{case}` | {thousands} | {:.2} | {cells} |", over_mean(&profile.by_data_shard));
    }
    Ok(())
}

/// The largest value over the mean.
fn over_mean(values: &[u64]) -> f64 {
    (values.iter().max().unwrap_or(&0) * values.len() as u64) as f64 / values.iter().sum::<u64>() as f64
}

/// Prints the number of requests, and the cells that need no profile.
pub fn run(case: &str) -> Result<(), String> {
    let (shape, load) = parse(case).ok_or(USAGE)?;
    let mut producers = Producers::start(shape, load);
    callgrind::start();
    let requests = producers.pass();
    callgrind::stop();
    let Counts { shard_messages, wake_ups, follower_fetches } = producers.cluster.counts;
    let [messages, wake_ups, fetches] =
        [shard_messages, wake_ups, follower_fetches].map(|it| it as f64 / requests as f64);
    let (skew, sessions) = producers.observe();
    let connections = producers.cluster.data_links() / usize::from(shape.brokers);
    println!("{requests} {skew:.2} | {messages:.1} | {wake_ups:.1} | {fetches:.1} | {sessions} | {connections}");
    Ok(())
}

struct Producers {
    cluster: Cluster,
    width: usize,
    /// By broker: a connection to each data shard.
    connections: Vec<Vec<ConnId>>,
    /// A broker, and partitions that it leads. Each of them gets one record in a pass.
    sets: Vec<(usize, Vec<i32>)>,
    batch: Bytes,
    rng: Rng,
}

impl Producers {
    /// The controller places the replicas.
    fn start(shape: Shape, load: Load) -> Producers {
        let settings = (load == Load::Saturated).then_some(("replica.fetch.response.max.bytes", "4096"));
        let (mut cluster, mut rng) = (Cluster::start(shape, settings.as_slice()), Rng::new(1));
        let (brokers, shards) = (usize::from(shape.brokers), usize::from(shape.data_shards));
        let num_partitions = i32::try_from(brokers * LED_PER_BROKER_MIN.max(LED_PER_SHARD * shards)).expect("few");
        let topic = CreatableTopic { num_partitions, replication_factor: 3, ..Default::default() };
        let id = workload::create_topic(&mut cluster, topic);
        let mut sets = Vec::from_iter((0..brokers).map(|broker| (broker, Vec::new())));
        for (index, state) in (0..).zip(&cluster.image().topic(id).expect("it was created").partitions) {
            sets[usize::try_from(state.leader.expect("all brokers run").0 - 1).expect("an id")].1.push(index);
        }
        for (broker, mut hot) in if load == Load::Skewed { sets.clone() } else { Vec::new() } {
            shuffle(&mut hot, &mut rng);
            hot.truncate(hot.len() / 8);
            sets.extend(vec![(broker, hot); 3]);
        }
        let connections =
            (0..shape.brokers).map(|broker| (0..shards).map(|_| cluster.connect(broker)).collect()).collect();
        let mut batch = Builder::new(Template::default());
        batch.append(cluster.now.wall, None, Some(&[b'x'; 200]), &[]);
        let mut producers = Producers { cluster, width: WIDTH, connections, sets, batch: batch.finish(), rng };
        for _ in 0..if load == Load::Saturated { WARM_UP_PASSES } else { 1 } {
            producers.pass();
        }
        Producers { width: if load == Load::Narrow { 1 } else { WIDTH }, ..producers }
    }

    /// Each request completes before the next. Returns their number.
    fn pass(&mut self) -> usize {
        self.cluster.counts = Counts::default();
        let mut requests = Vec::new();
        for (broker, partitions) in &mut self.sets {
            shuffle(partitions, &mut self.rng);
            requests.extend(partitions.chunks(self.width).map(|chunk| (*broker, chunk.to_vec())));
        }
        shuffle(&mut requests, &mut self.rng);
        for (broker, partitions) in &requests {
            self.connections[*broker].rotate_left(1);
            self.produce(self.connections[*broker][0], partitions);
            self.cluster.advance_us(PASS_US / requests.len() as u64);
        }
        requests.len()
    }

    fn produce(&mut self, connection: ConnId, partitions: &[i32]) {
        let records = || Some(Records::Bytes(self.batch.clone()));
        let data =
            partitions.iter().map(|&index| PartitionProduceData { index, records: records(), ..Default::default() });
        let topic_data = vec![TopicProduceData { name: TOPIC, partition_data: data.collect(), ..Default::default() }];
        let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() };
        self.cluster.send(connection, &encode(PRODUCE_VERSION, &request));
        self.cluster.settle();
        if self.cluster.responses.is_empty() {
            self.cluster.advance_us(20_000);
        }
        let (_, frame) = self.cluster.responses.pop_front().expect("no request waits for a long poll");
        let response = decode::<ProduceRequest>(PRODUCE_VERSION, frame);
        assert!(response.responses[0].partition_responses.iter().all(|it| it.error_code.is_ok()), "{response:?}");
    }

    /// Of the worst broker: the records that its busiest shard has received as a leader over the mean, and its fetch sessions.
    fn observe(&mut self) -> (f64, usize) {
        let of_broker = |shards: Vec<broker::MetricsSnapshot>| {
            let records = shards.iter().map(|it| it.traffic.get(&TOPIC).map_or(0, |topic| topic.records_in));
            (over_mean(&Vec::from_iter(records)), shards.iter().map(|it| it.fetch_sessions).sum())
        };
        let brokers = (0..self.cluster.shape.brokers).map(|broker| self.cluster.observe(broker)).map(of_broker);
        brokers.fold((0.0, 0), |worst, it| (it.0.max(worst.0), worst.1.max(it.1)))
    }
}

fn shuffle<T>(items: &mut [T], rng: &mut Rng) {
    for last in 1..items.len() {
        items.swap(last, usize::try_from(rng.below(last as u64 + 1)).expect("below a length"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetches_per_request(producers: &mut Producers) -> u64 {
        let requests = producers.pass() as u64;
        producers.cluster.counts.follower_fetches / requests
    }

    #[test]
    fn a_wide_request_uses_every_shard_and_one_fetch_of_each_follower() {
        let producers = &mut Producers::start(Shape { brokers: 4, data_shards: 4 }, Load::Wide);
        assert_eq!(fetches_per_request(producers), 3);
        assert_eq!(producers.observe(), (1.0, 3));
    }

    #[test]
    fn fetch_sessions_divide_under_load_and_merge_after_it() {
        let producers = &mut Producers::start(Shape { brokers: 3, data_shards: 4 }, Load::Saturated);
        assert_eq!(fetches_per_request(producers), 2 * 4);
        producers.cluster.advance_us(15_000_000);
        producers.cluster.counts = Counts::default();
        producers.cluster.advance_us(5_000_000);
        assert_eq!(producers.cluster.counts.follower_fetches, 3 * 2 * 10, "each pair polls twice a second");
        producers.pass();
    }
}
