//! `kafka-consumer-perf-test`: measures consumer throughput.
//!
//! `--threads` and `--num-fetch-threads` are ignored, as in Kafka 3.9, with a warning.

use super::console_consumer::{Source, random_group};
use jiff::Timestamp;
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::Connector;
use terminal::kafka::output::{metrics, say};
use terminal::notice;
use terminal::output::write_out;
use terminal::session::Session;
use vltava_client::{Bytes, CONSUMER, ConsumerMetrics};

/// The CSV columns after those that give the time.
pub(crate) const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
    fetch.MB.sec, fetch.nMsg.sec";

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-perf-test",
    about: "Measure consumer throughput",
    syntax: Syntax::Jopt,
    actions: "",
    options: "topic= include= group= num-records|messages= fetch-size= socket-buffer-size= from-latest timeout? \
        reporting-interval= show-detailed-stats date-format= hide-header print-metrics command-property+ \
        command-config|consumer.config= bootstrap-server|broker-list= threads= num-fetch-threads=",
    rules: &[ExactlyOne("topic include"), ExactlyOne("num-records")],
    run,
};

fn run(given: &Arguments) -> Result<(), CliError> {
    // Kafka 3.9 accepts and ignores these; Kafka 4 no longer has them.
    for option in given.among("threads num-fetch-threads") {
        notice!("warning: --{option} is deprecated and has no effect");
    }
    let mut connector = Connector::new(given, CONSUMER)?;
    connector.set("group.id", given.one("group").unwrap_or(&random_group("perf-consumer")?));
    connector.set("auto.offset.reset", if given.has("from-latest") { "latest" } else { "earliest" });
    connector.set_default("check.crcs", "false");
    connector.set_default("client.id", "perf-consumer-client");
    connector.map_options(
        given,
        &[("fetch-size", "max.partition.fetch.bytes"), ("socket-buffer-size", "receive.buffer.bytes")],
    );
    let client_id = connector.properties["client.id"].clone();
    connector.run(async |session| {
        let counted = consume(given, session).await?;
        let values = [
            ("consumer-coordinator-metrics:commit-total", counted.commits),
            ("consumer-coordinator-metrics:rebalance-total", counted.rebalances),
            ("consumer-fetch-manager-metrics:bytes-consumed-total", counted.bytes_fetched),
            ("consumer-fetch-manager-metrics:fetch-total", counted.fetches),
            ("consumer-fetch-manager-metrics:records-consumed-total", counted.records),
        ];
        if given.has("print-metrics") { write_out(metrics(&client_id, &values)) } else { Ok(()) }
    })
}

/// Totals up to a moment.
#[derive(Clone, Copy, Default)]
struct Progress {
    at: Timestamp,
    records: usize,
    bytes: usize,
    rebalance_ms: i64,
}

impl Progress {
    fn ms_since(&self, earlier: &Progress) -> i64 {
        self.at.as_millisecond() - earlier.at.as_millisecond()
    }

    /// The values of `COLUMNS`.
    fn columns(&self, earlier: &Progress) -> String {
        let megabytes = |bytes: usize| bytes as f64 / f64::from(1 << 20);
        let (elapsed_ms, rebalance_ms) = (self.ms_since(earlier), self.rebalance_ms - earlier.rebalance_ms);
        let fetch_ms = elapsed_ms - rebalance_ms;
        let rates = |amount: f64| [elapsed_ms, fetch_ms].map(|ms| amount * 1e3 / ms.max(1) as f64);
        let [mb, fetch_mb] = rates(megabytes(self.bytes - earlier.bytes));
        let [rate, fetch_rate] = rates((self.records - earlier.records) as f64);
        let (total, records) = (megabytes(self.bytes), self.records);
        format!("{total:.4}, {mb:.4}, {records}, {rate:.4}, {rebalance_ms}, {fetch_ms}, {fetch_mb:.4}, {fetch_rate:.4}")
    }
}

async fn consume(given: &Arguments, session: &Session) -> Result<ConsumerMetrics, CliError> {
    let (wanted, is_detailed) = (given.need_number("num-records")?, given.has("show-detailed-stats"));
    terminal::quick_build::warn();
    let timeout_ms = given.number("timeout")?.unwrap_or(10_000);
    let interval_ms = given.positive("reporting-interval")?.unwrap_or(5000);
    let date = strftime_pattern(given.one("date-format").unwrap_or("yyyy-MM-dd HH:mm:ss:SSS"))?;
    if !given.has("hide-header") {
        say(format!("{}, {COLUMNS}", if is_detailed { "time, threadId" } else { "start.time, end.time" }))?;
    }
    let start = Progress { at: Timestamp::now(), ..Progress::default() };
    let (mut now, mut reported, mut received) = (start, start, start);
    let mut source = Source::open(given, session, !given.has("group")).await?;
    while now.records < wanted && now.ms_since(&received) <= timeout_ms {
        let (before, was_unassigned) = (now, source.consumer.metrics().partitions == 0);
        let records = source.poll().await?;
        let size = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        now.at = Timestamp::now();
        now.records += records.count();
        now.bytes += records.iter().map(|(_, record)| size(&record.key) + size(&record.value)).sum::<usize>();
        now.rebalance_ms += if was_unassigned { now.ms_since(&before) } else { 0 };
        if records.is_empty() {
            continue;
        }
        received = now;
        if is_detailed && now.ms_since(&reported) >= interval_ms {
            say(format!("{}, 0, {}", now.at.strftime(&date), now.columns(&reported)))?;
            reported = now;
        }
    }
    if now.records < wanted {
        // Kafka's exact text: scripts parse this output.
        say(format!(
            "WARNING: Exiting before consuming the expected number of records: timeout ({timeout_ms} ms) exceeded. You can \
             use the --timeout option to increase the timeout."
        ))?;
    }
    if !is_detailed {
        say(format!("{}, {}, {}", start.at.strftime(&date), now.at.strftime(&date), now.columns(&start)))?;
    }
    let counted = source.consumer.metrics();
    source.close().await;
    Ok(counted)
}

/// Translates a pattern of Java's `SimpleDateFormat`, for times in UTC.
fn strftime_pattern(pattern: &str) -> Result<String, CliError> {
    let letters: Vec<char> = pattern.chars().collect();
    let (mut translated, mut is_quoted) = (String::new(), false);
    for run in letters.chunk_by(|one, other| one == other) {
        let padded = |field: char| format!("%{}{field}", if run.len() == 1 { "-" } else { "" });
        translated.push_str(&match (run[0], run.len()) {
            ('\'', count) => {
                is_quoted ^= count % 2 == 1;
                "'".repeat(count / 2)
            }
            (letter, _) if is_quoted || !letter.is_ascii_alphabetic() => String::from_iter(run).replace('%', "%%"),
            ('y', 2) => "%y".to_owned(),
            ('y', _) => "%Y".to_owned(),
            ('M', 3) => "%b".to_owned(),
            ('M', 4..) => "%B".to_owned(),
            ('E', ..=3) => "%a".to_owned(),
            ('E', _) => "%A".to_owned(),
            ('M', _) => padded('m'),
            (letter @ ('d' | 'H'), _) => padded(letter),
            ('h', _) => padded('I'),
            ('m', _) => padded('M'),
            ('s', _) => padded('S'),
            ('S', _) => "%3f".to_owned(),
            ('a', _) => "%p".to_owned(),
            ('z', _) => "UTC".to_owned(),
            ('Z', _) => "+0000".to_owned(),
            ('X', _) => "Z".to_owned(),
            (other, _) => return Err(CliError::usage(format!("--date-format: `{other}` is not one of yMdEHhmsSazZX"))),
        });
    }
    Ok(translated)
}
