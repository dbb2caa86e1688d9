//! `kafka-producer-perf-test`: measures producer throughput and latency.

use super::console_producer::producer_options;
use crate::latency::Latencies;
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool, regex};
use terminal::kafka::connection::Connector;
use terminal::kafka::output::{metrics, say};
use terminal::kafka::random_uuid;
use terminal::output::write_out;
use terminal::session::Session;
use tokio::sync::mpsc;
use vltava_client::{Bytes, DeliveryFuture, Error, PRODUCER, Producer, ProducerRecord, Text};

/// The most unacknowledged records before sending waits.
const UNCONFIRMED_MAX: usize = 100_000;

pub const TOOL: Tool = Tool {
    name: "kafka-producer-perf-test",
    about: "Measure producer throughput and latency",
    syntax: Syntax::Argparse,
    actions: "",
    options: "topic= num-records= throughput= record-size= payload-file= payload-delimiter= payload-monotonic \
        transactional-id= transaction-duration-ms= warmup-records= reporting-interval= print-metrics \
        command-property|producer-props* command-config|producer.config=",
    rules: &[ExactlyOne("record-size payload-file payload-monotonic")],
    run,
};

struct Test {
    topic: Text,
    records: u64,
    warmup_records: u64,
    records_per_second: f64,
    payload: Payload,
    transaction: Option<Duration>,
    reporting_interval: Duration,
}

/// A record in flight, when it was sent, and its size.
type Sent = (DeliveryFuture, Instant, usize);

fn run(given: &Arguments) -> Result<(), CliError> {
    terminal::quick_build::warn();
    let mut connector = Connector::new(given, PRODUCER)?;
    connector.set_default("client.id", "perf-producer-client");
    connector.map_options(given, &[("transactional-id", "transactional.id")]);
    if given.has("transaction-duration-ms") {
        connector.set_default("transactional.id", &format!("performance-producer-{}", random_uuid()?));
    }
    let transaction = Duration::from_millis(given.positive("transaction-duration-ms")?.unwrap_or(3000));
    let test = Test {
        topic: Text::from(given.need("topic")?),
        records: given.need_number("num-records")?,
        warmup_records: given.number::<i64>("warmup-records")?.and_then(|count| count.try_into().ok()).unwrap_or(0),
        records_per_second: given.need_number("throughput")?,
        payload: Payload::new(given)?,
        transaction: connector.properties.contains_key("transactional.id").then_some(transaction),
        reporting_interval: Duration::from_millis(given.positive("reporting-interval")?.unwrap_or(5000)),
    };
    if test.records <= test.warmup_records {
        return Err(given.usage("--num-records must be greater than 0 and than --warmup-records"));
    }
    if test.records_per_second == 0.0 {
        return Err(given.usage("--throughput 0 would never finish; -1 is unlimited"));
    }
    let client_id = connector.properties["client.id"].clone();
    connector.run(async |session| {
        let counted = test.run(session).await?.metrics();
        let values = [
            ("producer-metrics:batch-split-total", counted.batches_split),
            ("producer-metrics:record-error-total", counted.records_failed),
            ("producer-metrics:record-retry-total", counted.records_retried),
            ("producer-metrics:record-send-total", counted.records_sent),
            ("producer-metrics:request-total", counted.requests_sent),
            ("producer-topic-metrics:byte-total", counted.bytes_sent),
        ];
        if given.has("print-metrics") { write_out(metrics(&client_id, &values)) } else { Ok(()) }
    })
}

impl Test {
    async fn run(&self, session: &Session) -> Result<Producer, CliError> {
        let options = producer_options(session)?;
        if matches!(self.payload, Payload::Letters(size) if size > options.request_bytes_max) {
            return Err(CliError::usage("--record-size exceeds max.request.size: raise it with --command-property"));
        }
        let producer = session.client.producer(options);
        if self.transaction.is_some() {
            session.request("initializing transactions", producer.init_transactions()).await?;
        }
        if self.warmup_records > 0 {
            let count = self.warmup_records;
            // Kafka's exact text: scripts parse this output.
            say(format!(
                "Warmup first {count} records. Steady state results will print after the complete test summary."
            ))?;
        }
        let (sent, unconfirmed) = mpsc::channel(UNCONFIRMED_MAX);
        let sending = session.request(format!("sending to topic `{}`", self.topic), self.send(&producer, sent));
        let ((), (total, steady)) = tokio::try_join!(sending, self.measure(session, unconfirmed))?;
        say(total.summary(""))?;
        steady.map_or(Ok(()), |steady| say(steady.summary(" steady state")))?;
        Ok(producer)
    }

    async fn send(&self, producer: &Producer, sent: mpsc::Sender<Sent>) -> Result<(), Error> {
        let (started, mut random, mut open_since) = (Instant::now(), SplitMix(0), None);
        for number in 0..self.records {
            let due = Duration::try_from_secs_f64(number as f64 / self.records_per_second).unwrap_or_default();
            if let Some(wait) = due.checked_sub(started.elapsed()) {
                tokio::time::sleep(wait).await;
            }
            let (value, now) = (self.payload.value(number, &mut random), Instant::now());
            if self.transaction.is_some() && open_since.is_none() {
                producer.begin_transaction()?;
                open_since = Some(now);
            }
            let size = value.len();
            let record = ProducerRecord { topic: self.topic.clone(), value: Some(value), ..Default::default() };
            sent.send((producer.send(record).await?, now, size)).await.map_err(|_| Error::Closed)?;
            if open_since
                .take_if(|since| Some(now - *since) >= self.transaction || number + 1 == self.records)
                .is_some()
            {
                producer.commit_transaction().await?;
            }
        }
        producer.flush().await;
        Ok(())
    }

    /// The results of all records, and of those after the warmup.
    async fn measure(
        &self,
        session: &Session,
        mut sent: mpsc::Receiver<Sent>,
    ) -> Result<(Stats, Option<Stats>), CliError> {
        let failed = session.context(format!("sending to topic `{}`", self.topic));
        let (mut total, mut window, mut steady) = (Stats::since(Instant::now()), Stats::since(Instant::now()), None);
        while let Some((sending, sent_at, size)) = sent.recv().await {
            sending.await.map_err(&failed)?;
            if self.warmup_records > 0 && total.latencies.count == self.warmup_records {
                (steady, window) = (Some(Stats::since(sent_at)), Stats::since(sent_at));
            }
            let now = Instant::now();
            for stats in [&mut total, &mut window].into_iter().chain(&mut steady) {
                stats.latencies.record(now - sent_at);
                stats.bytes += size;
            }
            if now - window.start >= self.reporting_interval {
                if steady.as_ref().is_some_and(|steady| steady.start == window.start) {
                    say("In steady state.")?;
                }
                say(format!("{} {}.", window.latencies.count, window.rates(1, 1)))?;
                window = Stats::since(now);
            }
        }
        Ok((total, steady))
    }
}

struct Stats {
    start: Instant,
    latencies: Latencies,
    bytes: usize,
}

impl Stats {
    fn since(start: Instant) -> Stats {
        Stats { start, latencies: Latencies::default(), bytes: 0 }
    }

    fn rates(&self, rate_digits: usize, digits: usize) -> String {
        let seconds = self.start.elapsed().as_secs_f64();
        let (rate, megabytes) =
            (self.latencies.count as f64 / seconds, self.bytes as f64 / f64::from(1 << 20) / seconds);
        let (average, max) = (self.latencies.average_ms(), self.latencies.max.as_secs_f64() * 1e3);
        format!(
            "records sent, {rate:.rate_digits$} records/sec ({megabytes:.2} MB/sec), {average:.digits$} ms avg latency, \
             {max:.digits$} ms max latency"
        )
    }

    fn summary(&self, phase: &str) -> String {
        let [p50, p95, p99, p999] = [0.5, 0.95, 0.99, 0.999].map(|share| self.latencies.at(share));
        let (count, rates) = (self.latencies.count, self.rates(6, 2));
        // Kafka's exact text: scripts parse this output.
        format!("{count}{phase} {rates}, {p50:.0} ms 50th, {p95:.0} ms 95th, {p99:.0} ms 99th, {p999:.0} ms 99.9th.")
    }
}

enum Payload {
    Letters(usize),
    Samples(Vec<Bytes>),
    Monotonic,
}

impl Payload {
    fn new(given: &Arguments) -> Result<Payload, CliError> {
        let Some(path) = given.one("payload-file") else {
            return Ok(given.positive("record-size")?.map_or(Payload::Monotonic, Payload::Letters));
        };
        say(format!("Reading payloads from: {}", std::path::absolute(path)?.display()))?;
        let text =
            std::fs::read_to_string(path).map_err(|error| given.usage(format!("--payload-file {path}: {error}")))?;
        let parts: Vec<&str> = regex(given.one("payload-delimiter").unwrap_or("\n"))?.split(&text).collect();
        // Java's `Scanner` skips one delimiter at either end.
        let parts = parts.strip_prefix(&[""]).unwrap_or(&parts);
        let parts = parts.strip_suffix(&[""]).unwrap_or(parts);
        if parts.is_empty() {
            return Err(given.usage(format!("--payload-file {path} is empty")));
        }
        say(format!("Number of records read: {}", parts.len()))?;
        Ok(Payload::Samples(parts.iter().map(|part| Bytes::copy_from_slice(part.as_bytes())).collect()))
    }

    fn value(&self, number: u64, random: &mut SplitMix) -> Bytes {
        match self {
            Payload::Letters(size) => (0..*size).map(|_| *random.pick(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ")).collect(),
            Payload::Samples(samples) => random.pick(samples).clone(),
            Payload::Monotonic => number.to_string().into(),
        }
    }
}

/// The sequence of Java's `SplittableRandom`, so that both tools send the same records and compress alike.
struct SplitMix(u64);

impl SplitMix {
    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        let count = items.len();
        loop {
            self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (self.0 ^ (self.0 >> 33)).wrapping_mul(0x62a9_d9ed_7997_05f5);
            let bits = usize::try_from((mixed ^ (mixed >> 28)).wrapping_mul(0xcb24_d0a5_c88c_35b3) >> 32).unwrap_or(0);
            if count.is_power_of_two() {
                return &items[bits % count];
            }
            // The last, incomplete run of `count` numbers would favor the first items.
            if (bits / 2 / count + 1) * count <= 1 << 31 {
                return &items[bits / 2 % count];
            }
        }
    }
}
