//! Runs one workload with one client, and reports throughput, CPU time and memory.
//!
//! `scenarios/clients.py` runs it for each client in turn against the same broker.

mod confluent;
mod order;
mod ours;
mod rdkafka;

use confluent_kafka::consumer::KafkaConsumer;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::{Duration, Instant};

/// How long a transaction of the exactly-once workload collects output.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);

/// The workload, which is the same for each client.
pub struct Load {
    pub bootstrap: String,
    pub topic: String,
    /// The group and transactional id of the workloads that need them, and the output topic of exactly-once.
    pub name: String,
    pub partitions: i32,
    pub records: u64,
    pub record_bytes: usize,
    pub codec: String,
    /// The registry that our client uses, and the id that it has for the other clients' records.
    pub registry: String,
    pub schema_id: u32,
    /// The number of consumers in the memory measurement.
    pub consumers: usize,
    /// The client's tuning, under its own setting names.
    pub settings: Vec<(String, String)>,
}

impl Load {
    /// Kafka's setting names, which all three clients accept.
    pub fn producer_options(&self) -> Vec<(String, String)> {
        let named = [
            ("bootstrap.servers", self.bootstrap.as_str()),
            ("acks", "all"),
            ("enable.idempotence", "true"),
            ("compression.type", self.codec.as_str()),
        ];
        self.with_settings(&named)
    }

    pub fn consumer_options(&self) -> Vec<(String, String)> {
        let named = [
            ("bootstrap.servers", self.bootstrap.as_str()),
            ("group.id", "bench"),
            ("enable.auto.commit", "false"),
            ("auto.offset.reset", "earliest"),
        ];
        self.with_settings(&named)
    }

    /// Commits in the background, unless the workload overrides that.
    pub fn member_options(&self) -> Vec<(String, String)> {
        let named = [
            ("bootstrap.servers", self.bootstrap.as_str()),
            ("group.id", self.name.as_str()),
            ("auto.offset.reset", "earliest"),
        ];
        self.with_settings(&named)
    }

    fn with_settings(&self, named: &[(&str, &str)]) -> Vec<(String, String)> {
        named.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).chain(self.settings.clone()).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.records * self.record_bytes as u64
    }

    pub fn setting<T: FromStr>(&self, name: &str) -> T {
        let setting = self.settings.iter().find(|(given, _)| given == name);
        setting.and_then(|(_, value)| value.parse().ok()).unwrap_or_else(|| panic!("--settings needs a valid {name}"))
    }

    /// Varied text with numbers, which compresses to about half its size.
    pub fn values(&self) -> Vec<Vec<u8>> {
        const WORDS: [&str; 16] = [
            "river", "bridge", "castle", "stone", "charles", "water", "mill", "island", "order", "payment", "customer",
            "status", "created", "updated", "amount", "currency",
        ];
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut random = move || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state
        };
        (0..1024)
            .map(|_| {
                let mut value = String::with_capacity(self.record_bytes + 32);
                while value.len() < self.record_bytes {
                    let number = random();
                    value.push_str(WORDS[(number >> 60) as usize]);
                    value.push_str(&format!("={:x} ", number & 0xff_ffff));
                }
                value.truncate(self.record_bytes);
                value.into_bytes()
            })
            .collect()
    }
}

fn cpu_seconds() -> f64 {
    // SAFETY: getrusage fills the structure it is given.
    let usage = unsafe {
        let mut usage = std::mem::zeroed::<libc::rusage>();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
        usage
    };
    let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    seconds(usage.ru_utime) + seconds(usage.ru_stime)
}

fn resident_bytes() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").expect("Linux");
    pages.split(' ').nth(1).and_then(|pages| pages.parse::<u64>().ok()).expect("pages") * 4096
}

/// A consumer of one of the clients.
trait Reader: Sized {
    /// Reads all partitions of the topic from their beginnings.
    async fn open(load: &Load) -> Self;
    /// Reads this many records, and returns the size of their values.
    async fn read(&mut self, records: u64) -> u64;
}

fn run(work: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(work);
}

/// Measures the cost of the workload's records. A group member starts it at its first record, after the rebalance.
struct Meter {
    cpu_seconds: f64,
    at: Instant,
}

impl Meter {
    fn start() -> Meter {
        Meter { cpu_seconds: cpu_seconds(), at: Instant::now() }
    }

    fn report(&self, load: &Load) {
        let (seconds, cpu) = (self.at.elapsed().as_secs_f64(), cpu_seconds() - self.cpu_seconds);
        let gigabytes = load.records as f64 * load.record_bytes as f64 / 1e9;
        println!(
            "{{\"records_per_s\": {:.0}, \"mb_per_s\": {:.1}, \"cpu_s_per_gb\": {:.3}, \"rss_mb\": {:.1}}}",
            load.records as f64 / seconds,
            gigabytes * 1000.0 / seconds,
            cpu / gigabytes,
            resident_bytes() as f64 / 1e6
        );
    }
}

async fn measured(load: &Load, work: impl Future<Output = ()>) {
    let meter = Meter::start();
    work.await;
    meter.report(load);
}

fn consume<R: Reader>(load: &Load) {
    run(measured(load, async {
        let bytes = R::open(load).await.read(load.records).await;
        assert_eq!(bytes, load.bytes(), "every byte that was sent");
    }));
}

/// Reports the memory of a consumer that has read the start of a large topic.
fn hold<R: Reader>(load: &Load) {
    let before = resident_bytes();
    run(async {
        let mut readers = Vec::new();
        for _ in 0..load.consumers {
            readers.push(R::open(load).await);
        }
        for reader in &mut readers {
            reader.read(1000).await;
        }
        let each = (resident_bytes() - before) as f64 / load.consumers as f64 / 1024.0;
        println!("{{\"kib_per_consumer\": {each:.1}}}");
        std::mem::forget(readers);
    });
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let get = |name: &str, default: &str| {
        let at = arguments.iter().position(|argument| argument == name);
        at.and_then(|at| arguments.get(at + 1)).map_or(default, |value| value.as_str()).to_owned()
    };
    let number = |name: &str, default: &str| get(name, default).parse::<u64>().expect("a number");
    let load = Load {
        bootstrap: get("--bootstrap", "127.0.0.1:9092"),
        topic: get("--topic", "bench"),
        name: get("--name", "bench-output"),
        partitions: i32::try_from(number("--partitions", "16")).expect("few"),
        records: number("--records", "1000000"),
        record_bytes: usize::try_from(number("--record-bytes", "100")).expect("small"),
        codec: get("--codec", "none"),
        registry: get("--registry", "http://127.0.0.1:18081"),
        schema_id: u32::try_from(number("--schema-id", "1")).expect("small"),
        consumers: usize::try_from(number("--consumers", "50")).expect("few"),
        settings: (get("--settings", "").split_terminator(','))
            .map(|setting| setting.split_once('=').expect("--settings NAME=VALUE,.."))
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
    };
    match (get("--client", "vltava-client").as_str(), get("--mode", "produce").as_str()) {
        ("vltava-client", "produce") => ours::produce(&load),
        ("vltava-client", "consume") => consume::<vltava_client::Consumer>(&load),
        ("vltava-client", "memory") => hold::<vltava_client::Consumer>(&load),
        ("vltava-client", "produce-avro") => ours::produce_avro(&load),
        ("vltava-client", "consume-avro") => consume::<ours::AvroConsumer>(&load),
        ("vltava-client", "process") => ours::process(&load),
        ("vltava-client", "exactly-once") => ours::exactly_once(&load),
        ("rdkafka", "produce") => rdkafka::produce(&load),
        ("rdkafka", "produce-keyed") => rdkafka::produce_keyed(&load),
        ("rdkafka", "produce-avro") => rdkafka::produce_avro(&load),
        ("rdkafka", "consume-avro") => consume::<rdkafka::AvroConsumer>(&load),
        ("rdkafka", "process") => rdkafka::process(&load),
        ("rdkafka", "exactly-once") => rdkafka::exactly_once(&load),
        ("rdkafka", "consume") => consume::<::rdkafka::consumer::BaseConsumer>(&load),
        ("rdkafka", "memory") => hold::<::rdkafka::consumer::BaseConsumer>(&load),
        ("confluent-kafka", "produce") => confluent::produce(&load),
        ("confluent-kafka", "consume") => consume::<KafkaConsumer<Vec<u8>, Vec<u8>>>(&load),
        ("confluent-kafka", "memory") => hold::<KafkaConsumer<Vec<u8>, Vec<u8>>>(&load),
        (client, mode) => {
            eprintln!("--client {client} --mode {mode}: unknown client or mode");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
