//! `vltava perf`: measures producer throughput and latency, and consumer throughput.

use super::produce::{AcksOption, codec, options};
use crate::kafka::consumer_perf::COLUMNS;
use crate::latency::Latencies;
use clap::{Args, Subcommand};
use serde_json::json;
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::progress::Unit;
use terminal::session::{Connection, Session};
use terminal::table::count;
use tokio::sync::mpsc;
use vltava_client::{
    Bytes, CONSUMER, Codec, ConsumerOptions, DeliveryFuture, Error, OffsetSpec, PRODUCER, ProducerRecord, Text,
    TopicPartition,
};

/// The most unacknowledged records before sending waits.
const IN_FLIGHT_MAX: usize = 100_000;
/// The size of the random buffer that record values are sliced from.
const LETTERS: usize = 1 << 20;
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Measure throughput and latency.
#[derive(Debug, Args)]
pub struct Perf {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Subcommand)]
enum Action {
    Produce(Produce),
    Consume(Consume),
}

/// Measure producer throughput and latency.
#[derive(Debug, Args)]
#[command(after_help = "The summary has the format of kafka-producer-perf-test. One MB is 1,048,576 bytes.

Examples:
  vltava perf produce rivers --num-records 1000000 --record-size 100
  vltava perf produce rivers --num-records 60000 --record-size 1024 \\
    --throughput 1000 --json")]
struct Produce {
    /// The topic name
    topic: String,
    /// The number of records to send
    #[arg(long, value_name = "N", default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    num_records: u64,
    /// The size of each value
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(0..=1 << 20))]
    record_size: u32,
    /// Limit the rate to this many records per second [default: unlimited]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    throughput: Option<u32>,
    /// The acknowledgements required for each record
    #[arg(long, default_value = "all")]
    acks: AcksOption,
    /// The compression codec
    #[arg(long, short = 'z', default_value = "none", value_parser = codec())]
    compression: Codec,
}

/// Measure consumer throughput from the beginning of a topic.
#[derive(Debug, Args)]
struct Consume {
    /// The topic name
    topic: String,
    /// Stop after this many records [default: at the end of the topic]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    num_records: Option<u64>,
    /// Print CSV in the format of kafka-consumer-perf-test
    #[arg(long)]
    csv: bool,
    /// Omit the CSV header
    #[arg(long, requires = "csv")]
    hide_header: bool,
}

impl Perf {
    pub fn run(self) -> Result<(), CliError> {
        terminal::quick_build::warn();
        let clients = match &self.action {
            Action::Produce(_) => PRODUCER,
            Action::Consume(_) => CONSUMER,
        };
        self.connection.run_as(clients, async |session| match &self.action {
            Action::Produce(action) => action.run(session).await,
            Action::Consume(action) => action.run(session).await,
        })
    }
}

impl Produce {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        session.topic(&self.topic).await?;
        let options = options(session, &self.topic, self.acks, self.compression).await?;
        let producer = session.client.producer(options);
        let (sender, sent) = mpsc::channel(IN_FLIGHT_MAX);
        let measuring = tokio::spawn(measure(sent, session.connection.json));
        let (letters, size) = (letters(), self.record_size as usize);
        let started = Instant::now();
        let mut failed = None;
        for number in 0..self.num_records {
            let due = self.throughput.map_or(Duration::ZERO, |rate| Duration::from_secs(number) / rate);
            if due > started.elapsed() {
                tokio::time::sleep_until((started + due).into()).await;
            }
            let at = usize::try_from(number.wrapping_mul(7919)).unwrap_or(0) % (LETTERS - size + 1);
            let value = Some(letters.slice(at..at + size));
            let begun = Instant::now();
            let message = ProducerRecord { topic: Text::from(self.topic.as_str()), value, ..ProducerRecord::default() };
            let sending = match producer.send(message).await {
                Ok(sending) => sending,
                Err(error) => {
                    failed = Some(error);
                    break;
                }
            };
            // The measuring task has failed, and returns the error below.
            if sender.send((sending, begun)).await.is_err() {
                break;
            }
        }
        producer.flush().await;
        drop(sender);
        let measured = measuring.await.map_err(|error| CliError::failed(error.to_string()))?;
        let doing = session.context(format!("sending to topic `{}`", self.topic));
        let latencies = measured.and_then(|latencies| failed.map_or(Ok(latencies), Err)).map_err(doing)?;
        super::produce::check_none_lost(&producer, &self.topic)?;
        let rate = Rate::of(latencies.count, latencies.count * u64::from(self.record_size), started.elapsed());
        let [p50, p95, p99, p999] = [0.5, 0.95, 0.99, 0.999].map(|share| latencies.at(share));
        let (average, max) = (latencies.average_ms(), latencies.max.as_secs_f64() * 1e3);
        session.print(
            || {
                let mut value = rate.json();
                value["latency_ms"] =
                    json!({ "avg": average, "max": max, "p50": p50, "p95": p95, "p99": p99, "p999": p999 });
                value
            },
            || {
                // The format of kafka-producer-perf-test's summary, which scripts parse.
                format!(
                    "{} records sent, {rate}, {average:.2} ms avg latency, {max:.2} ms max latency, {p50:.1} ms 50th, \
                     {p95:.1} ms 95th, {p99:.1} ms 99th, {p999:.1} ms 99.9th.\n",
                    latencies.count
                )
            },
        )
    }
}

/// Awaits each delivery in send order, and prints progress every few seconds.
async fn measure(mut sent: mpsc::Receiver<(DeliveryFuture, Instant)>, is_quiet: bool) -> Result<Latencies, Error> {
    let (mut all, mut window, mut since) = (Latencies::default(), Latencies::default(), Instant::now());
    while let Some((sending, begun)) = sent.recv().await {
        sending.await?;
        let taken = begun.elapsed();
        all.record(taken);
        window.record(taken);
        if !is_quiet && since.elapsed() >= REPORT_INTERVAL {
            let rate = window.count as f64 / since.elapsed().as_secs_f64();
            let (average, max) = (window.average_ms(), window.max.as_millis());
            eprintln!(
                "{} records sent, {rate:.1} records/sec, {average:.1} ms avg latency, {max} ms max latency.",
                window.count
            );
            (window, since) = (Latencies::default(), Instant::now());
        }
    }
    Ok(all)
}

/// Pseudo-random letters from a fixed seed.
fn letters() -> Bytes {
    let mut state = 1_u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        b'A' + u8::try_from((state >> 33) % 26).unwrap_or(0)
    };
    (0..LETTERS).map(|_| next()).collect()
}

struct Rate {
    records: u64,
    bytes: u64,
    seconds: f64,
}

impl Rate {
    fn of(records: u64, bytes: u64, taken: Duration) -> Rate {
        Rate { records, bytes, seconds: taken.as_secs_f64().max(1e-9) }
    }

    fn megabytes(&self) -> f64 {
        self.bytes as f64 / f64::from(1 << 20)
    }

    /// The time to the first record stands in for the rebalance time.
    fn csv(&self, first_ms: f64) -> String {
        let end = jiff::Timestamp::now();
        let start = end - Duration::from_secs_f64(self.seconds);
        let [start, end] = [start, end].map(|at| at.strftime("%Y-%m-%d %H:%M:%S:%3f").to_string());
        let (fetch_ms, records, megabytes) =
            ((self.seconds * 1e3 - first_ms).max(1.0), self.records as f64, self.megabytes());
        format!(
            "{start}, {end}, {megabytes:.4}, {:.4}, {}, {:.4}, {first_ms:.0}, {fetch_ms:.0}, {:.4}, {:.4}",
            megabytes / self.seconds,
            self.records,
            records / self.seconds,
            megabytes * 1e3 / fetch_ms,
            records * 1e3 / fetch_ms,
        )
    }

    fn json(&self) -> serde_json::Value {
        json!({ "records": self.records, "bytes": self.bytes, "seconds": self.seconds,
            "records_per_second": self.records as f64 / self.seconds, "mb_per_second": self.megabytes() / self.seconds })
    }
}

impl std::fmt::Display for Rate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (records, megabytes) = (self.records as f64 / self.seconds, self.megabytes() / self.seconds);
        write!(f, "{records:.1} records/sec ({megabytes:.2} MB/sec)")
    }
}

impl Consume {
    async fn run(&self, session: &Session) -> Result<(), CliError> {
        let topic = session.topic(&self.topic).await?;
        let partitions: Vec<TopicPartition> =
            topic.partitions.iter().map(|known| (topic.name.clone(), known.index)).collect();
        let doing = || session.context(format!("reading topic `{}`", self.topic));
        let starts = session.client.list_offsets(partitions.clone(), OffsetSpec::Earliest).await.map_err(doing())?;
        let mut ends = session.client.list_offsets(partitions, OffsetSpec::Latest).await.map_err(doing())?;
        ends.retain(|partition, end| *end > starts.get(partition).copied().flatten());
        // It reads to the high watermarks, which an open transaction must not delay.
        let options = ConsumerOptions { read_committed: false, ..super::consume::given(session, None)? };
        let consumer = session.client.consumer(options);
        let bar = session.bar(self.num_records, Unit::Items);
        let (started, mut first, mut records, mut bytes) = (Instant::now(), None, 0, 0);
        consumer.assign(starts).await.map_err(doing())?;
        while !ends.is_empty() && self.num_records.is_none_or(|wanted| records < wanted) {
            let polled = consumer.poll(REPORT_INTERVAL).await.map_err(doing())?;
            if polled.partitions().is_empty() {
                let why = consumer.last_error().map_or(String::new(), |why| format!(": {why}"));
                return Err(CliError::failed(format!(
                    "timed out waiting for data after {}{why}",
                    count(records, "record")
                )));
            }
            first.get_or_insert_with(|| started.elapsed());
            for consumed in polled {
                let size = |part: &Option<Bytes>| part.as_ref().map_or(0, |bytes| bytes.len() as u64);
                bytes += consumed.records.iter().map(|record| size(&record.key) + size(&record.value)).sum::<u64>();
                records += consumed.records.len() as u64;
                bar.set_position(records);
                if ends.get(&consumed.spot).is_some_and(|end| Some(consumed.position) >= *end) {
                    ends.remove(&consumed.spot);
                }
            }
        }
        let (rate, first) =
            (Rate::of(records, bytes, started.elapsed()), first.unwrap_or_default().as_secs_f64() * 1e3);
        bar.finish_and_clear();
        consumer.close().await.map_err(doing())?;
        let json = || {
            let mut value = rate.json();
            value["first_records_ms"] = json!(first);
            value
        };
        if self.csv {
            let head = if self.hide_header { String::new() } else { format!("start.time, end.time, {COLUMNS}\n") };
            return session.print(json, || format!("{head}{}\n", rate.csv(first)));
        }
        session.print(json, || format!("{} read, {rate}, the first after {first:.1} ms\n", count(records, "record")))
    }
}
