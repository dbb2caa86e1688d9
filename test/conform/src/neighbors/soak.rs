//! Light load in which everything that clients create also expires, so that memory and descriptors must level off.

use super::brokers::Brokers;
use super::connection::{Connection, batch, frame, now, produce};
use super::http;
use super::offenders::Tally;
use super::options::Options;
use super::report::{HEADER, Report};
use super::trial::{self, Load, Site};
use crate::drills::{Outcome, ensure};
use std::pin::Pin;
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use vltava_client::{Consumer, ConsumerConfig, NewTopic, Producer, ProducerConfig, ProducerRecord};
use wire::MetadataRequest;

const SETTINGS: [&str; 11] = [
    "producer.id.expiration.ms=30000",
    "producer.id.expiration.check.interval.ms=5000",
    "transactional.id.expiration.ms=30000",
    "transaction.remove.expired.transaction.cleanup.interval.ms=5000",
    "offsets.retention.minutes=1",
    "offsets.retention.check.interval.ms=5000",
    "offsets.topic.num.partitions=4",
    "transaction.state.log.num.partitions=4",
    "log.cleaner.delete.retention.ms=10000",
    "log.roll.ms=20000",
    "connections.max.idle.ms=30000",
];
const SAMPLES: u32 = 360;
const SAMPLES_PER_ROW: u32 = 15;
const STEP_MAX: Duration = Duration::from_secs(60);
/// Growth from the middle third to the last is flat up to this share plus the margin of its unit.
const MARGIN_PERCENT: u64 = 2;
const MARGIN_RSS_BYTES: u64 = 1 << 20;
const MARGIN_DESCRIPTORS: u64 = 5;

/// One round of a kind of churn. The number makes its names unique.
type Step = for<'a> fn(&'a Site, u64) -> Pin<Box<dyn Future<Output = Outcome> + 'a>>;

/// What is counted, and the pause between rounds in milliseconds.
const CHURN: [(&str, u64, Step); 7] = [
    ("connections", 200, |site, number| Box::pin(connect(site, number))),
    ("abandoned requests", 2000, |site, number| Box::pin(abandon(site, number))),
    ("producers", 500, |site, number| Box::pin(write(site, number))),
    ("transactions", 1500, |site, number| Box::pin(transact(site, number))),
    ("groups", 1500, |site, number| Box::pin(consume(site, number))),
    ("topics", 5000, |site, number| Box::pin(replace_topic(site, number))),
    ("schema lookups", 5000, |site, _| Box::pin(register(site))),
];

pub fn run(options: &Options, duration: Duration) -> Outcome {
    let shards = options.shards[0];
    let mut cluster = Brokers::start(options, shards, &SETTINGS)?;
    println!("{}\n\n| Seconds | Anonymous RSS, MiB | Descriptors |\n|---|---|---|", cluster.limit());
    let size = format!("{} minutes", duration.as_secs() / 60);
    let mut soak = Soak { duration, site: None, tally: Tally::default() };
    let report = trial::run(&mut cluster, &mut soak, Report { name: "soak".into(), shards, size, ..<_>::default() })?;
    println!("\n{HEADER}\n{report}");
    if report.failures().is_empty() {
        return Ok(());
    }
    Err(format!("the soak failed; the logs are in {}", cluster.keep_logs()).into())
}

struct Soak {
    duration: Duration,
    site: Option<Site>,
    tally: Tally,
}

impl Load for Soak {
    const RECORD_INTERVAL: Duration = Duration::from_millis(200);
    const MONITORING_INTERVAL: Duration = Duration::from_secs(5);

    async fn prepare(&mut self, site: &Site) -> Outcome {
        site.admin.create_topic(topic("compacted", &[("cleanup.policy", "compact")])).await?;
        site.admin.create_topic(topic("expiring", &[("retention.ms", "20000")])).await?;
        self.site = Some(site.clone());
        Ok(())
    }

    async fn run(&mut self) -> Outcome<JoinSet<Outcome>> {
        let site = self.site.as_ref().expect("it is prepared");
        let mut tasks = JoinSet::new();
        for (name, pause_ms, step) in CHURN {
            tasks.spawn_local(repeat(site.clone(), name, pause_ms, step, self.tally.clone()));
        }
        let series = sample(site, self.duration).await;
        println!("\nMedians of the middle third and the last:");
        let mut grown = Vec::new();
        for (node, [rss, descriptors]) in site.nodes.iter().zip(series) {
            let (rss, descriptors) = (Trend::of(&rss), Trend::of(&descriptors));
            let sizes = format!("{} and {} MiB", mib(rss.middle), mib(rss.last));
            println!("broker {}: {sizes}, {} and {} descriptors", node.id, descriptors.middle, descriptors.last);
            let checks =
                [("RSS", rss.is_flat(MARGIN_RSS_BYTES)), ("descriptors", descriptors.is_flat(MARGIN_DESCRIPTORS))];
            grown.extend(checks.iter().filter(|it| !it.1).map(|(what, _)| format!("{what} of broker {}", node.id)));
        }
        // A load that did not run is flat too.
        for (name, ..) in CHURN {
            ensure(
                self.tally.get(name) > 10 * self.tally.get(&format!("failed {name}")),
                format!("the {name} failed"),
            )?;
        }
        ensure(grown.is_empty(), format!("not flat: {}", grown.join(", "))).map(|()| JoinSet::new())
    }

    fn seen(&self) -> Vec<String> {
        Vec::from_iter(self.tally.summary())
    }
}

/// The RSS and the descriptors of each broker over time.
async fn sample(site: &Site, duration: Duration) -> [[Vec<u64>; 2]; 3] {
    let (start, mut series) = (Instant::now(), <[[Vec<u64>; 2]; 3]>::default());
    for count in 1..=SAMPLES {
        tokio::time::sleep_until((start + duration / SAMPLES * count).into()).await;
        let current =
            [0, 1, 2].map(|at| site.nodes[at].usage).map(|usage| [usage.anonymous_rss_bytes(), usage.descriptors()]);
        series.iter_mut().flatten().zip(current.as_flattened()).for_each(|(values, value)| values.push(*value));
        if count % SAMPLES_PER_ROW == 0 {
            let (rss, descriptors) = (current.map(|it| mib(it[0])), current.map(|it| it[1].to_string()));
            println!("| {} | {} | {} |", start.elapsed().as_secs(), rss.join(", "), descriptors.join(", "));
        }
    }
    series
}

fn mib(bytes: u64) -> String {
    format!("{}.{}", bytes >> 20, ((bytes * 10) >> 20) % 10)
}

/// Medians, which ignore the peaks of compactions and scrapes. The first third is the warm-up.
struct Trend {
    middle: u64,
    last: u64,
}

impl Trend {
    fn of(samples: &[u64]) -> Trend {
        let median = |third: usize| {
            let mut values = samples[samples.len() * third / 3..samples.len() * (third + 1) / 3].to_vec();
            values.sort_unstable();
            values[values.len() / 2]
        };
        Trend { middle: median(1), last: median(2) }
    }

    fn is_flat(&self, margin: u64) -> bool {
        self.last <= self.middle + self.middle * MARGIN_PERCENT / 100 + margin
    }
}

async fn repeat(site: Site, name: &str, pause_ms: u64, step: Step, tally: Tally) {
    for number in 0..=u64::MAX {
        match timeout(STEP_MAX, step(&site, number)).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(()) => tally.add(name, 1),
            Err(error) => {
                eprintln!("{name}: {error}");
                tally.add(format!("failed {name}"), 1);
            }
        }
        sleep(Duration::from_millis(pause_ms)).await;
    }
}

fn address(site: &Site, number: u64) -> std::net::SocketAddr {
    site.nodes[usize::from(number.to_le_bytes()[0]) % site.nodes.len()].kafka
}

async fn connect(site: &Site, number: u64) -> Outcome {
    let mut connection = Connection::open(address(site, number), &format!("client-{number}")).await?;
    connection.call(&MetadataRequest { topics: None, ..<_>::default() }).await.map(drop)
}

/// Disconnects in the middle of a request.
async fn abandon(site: &Site, number: u64) -> Outcome {
    let request = frame("abandoning", &produce("expiring", [(0, batch(now(), 200_000))]));
    Ok(TcpStream::connect(address(site, number)).await?.write_all(&request[..100_000]).await?)
}

fn producer(site: &Site, option: (&str, &str)) -> Outcome<Producer> {
    Ok(Producer::new(ProducerConfig::from_map([("bootstrap.servers", site.bootstrap.as_str()), option])?)?)
}

fn record(topic: &str, number: u64) -> ProducerRecord {
    let (key, value) = (Some((number % 100).to_string().into()), Some(vec![b'x'; 2000].into()));
    ProducerRecord { topic: topic.into(), key, value, ..ProducerRecord::default() }
}

async fn write(site: &Site, number: u64) -> Outcome {
    let producer = producer(site, ("client.id", &format!("producer-{number}")))?;
    for topic in ["compacted", "expiring"] {
        producer.send(record(topic, number)).await?.await?;
    }
    producer.close().await;
    Ok(())
}

async fn transact(site: &Site, number: u64) -> Outcome {
    let producer = producer(site, ("transactional.id", &format!("transaction-{number}")))?;
    producer.init_transactions().await?;
    producer.begin_transaction()?;
    for topic in ["compacted", "expiring"] {
        producer.send(record(topic, number)).await?.await?;
    }
    if number.is_multiple_of(2) { producer.commit_transaction().await } else { producer.abort_transaction().await }?;
    producer.close().await;
    Ok(())
}

/// Joins a new group, commits offsets and leaves.
async fn consume(site: &Site, number: u64) -> Outcome {
    let consumer = Consumer::new(ConsumerConfig::from_map([
        ("bootstrap.servers", site.bootstrap.as_str()),
        ("group.id", &format!("group-{number}")),
        ("group.protocol", if number.is_multiple_of(2) { "classic" } else { "consumer" }),
        ("auto.offset.reset", "earliest"),
    ])?)?;
    consumer.subscribe_to(["expiring"]).await?;
    while consumer.poll(Duration::from_secs(1)).await?.is_empty() {}
    consumer.commit_sync().await?;
    consumer.close().await?;
    Ok(())
}

async fn replace_topic(site: &Site, number: u64) -> Outcome {
    let name = format!("temporary-{number}");
    site.admin.create_topic(topic(&name, &[])).await?;
    let producer = producer(site, ("client.id", &name))?;
    producer.send(record(&name, number)).await?.await?;
    producer.close().await;
    Ok(site.admin.delete_topic(name).await?)
}

/// Always the same schema, as a restarting application does. Schemas do not expire.
async fn register(site: &Site) -> Outcome {
    let schema = Some(r#"{"schema": "\"string\""}"#);
    let (status, body) = http::request(site.target.registry, "/subjects/soak/versions", schema).await?;
    ensure(status == 200, body)
}

fn topic(name: &str, configs: &[(&str, &str)]) -> NewTopic {
    let configs = configs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    NewTopic { name: name.into(), partitions: Some(3), configs, ..NewTopic::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leak_is_not_flat_but_warming_up_and_peaks_are() {
        let is_flat = |value: fn(u64) -> u64| Trend::of(&Vec::from_iter((0..90).map(value))).is_flat(5);
        assert!(is_flat(|at| (at * 40).min(1000)));
        assert!(is_flat(|at| if at > 60 && at % 5 == 0 { 9000 } else { 1000 }));
        assert!(is_flat(|at| if at < 60 { 1000 } else { 1025 }));
        assert!(!is_flat(|at| if at < 60 { 1000 } else { 1026 }));
        assert!(!is_flat(|at| 1000 + at));
    }
}
