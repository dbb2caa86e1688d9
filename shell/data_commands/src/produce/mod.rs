//! `vltava produce`: sends the lines of a file or of standard input to a topic.

pub mod csv;
mod encode;
mod import;
mod input;
mod key_field;
mod line;
mod sender;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use csv::CsvOptions;
use encode::EncodeOptions;
use input::{Input, Normalization, Source};
use key_field::KeyField;
use line::{Json, LineParser};
use memchr::memmem::Finder;
use sender::{DeliveryReport, Failure, LineSender};
use serde_json::json;
use std::path::PathBuf;
use std::time::Instant;
use terminal::error::{CliError, Kind};
use terminal::output::{grouped, shell_words};
use terminal::progress::Unit;
use terminal::selectors::PartitionSelector;
use terminal::session::{Connection, Session, pair};
use terminal::table::{count, size};
use vltava_client::{
    Acks, Codec, ConfigEntry, ConfigResource, PRODUCER, PartitionIndex, Producer, ProducerConfig, ProducerOptions,
    ProducerRecord, Text,
};

/// The default delivery timeout, which allows for a broker restart.
const DELIVERY_SECONDS: u64 = 30;
/// The batch size before compression.
const BATCH_BYTES: usize = 256 << 10;

/// Produce one record per line of a file or standard input.
///
/// With --acks all, the producer is idempotent: retries do not duplicate or reorder records.
///
/// If it fails partway, it reports how many records are stored, the last line up to which none is missing, and the
/// command to resume.
///
/// CSV may be UTF-8, or UTF-16 with a byte-order mark. Empty rows are skipped, and so are spaces after separators if
/// the header has them. A row with the wrong number of cells or an unbalanced quote stops the command at that line.
#[derive(Debug, Args)]
#[command(
    after_help = "With --from-json, each line is an object with the optional fields key, value, headers, partition \
and timestamp. Use key_base64 and value_base64 for binary data. With --value-subject or --key-subject, values or keys are \
JSON, and are sent in the schema's format with its id.

Files are normalized: UTF-16 is converted to UTF-8, and a byte-order mark, CRLF or CR line endings \
and trailing empty lines are stripped. Piped input is sent unchanged.

Examples:
  echo Vltava | vltava produce rivers
  vltava produce rivers --file rivers.tsv --key-separator '\\t' \\
    --compression zstd
  vltava produce rivers --file events.jsonl --from-json=value
  vltava produce rivers --file rivers.csv --from-csv --key-field name
  vltava produce maps --whole --key moldau --file moldau.png
  vltava produce rivers --partition 3 --header source=gauge --acks 1
  vltava consume rivers --from-beginning --exit-at-end --json \\
    | vltava produce copy --from-json"
)]
pub struct Produce {
    /// The topic name
    topic: String,
    /// Read this file instead of standard input
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Separates the key from the value (\t is a tab); a line without it has no key
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = escaped)]
    key_separator: Option<String>,
    /// The key of every record
    #[arg(long, short, value_name = "TEXT", conflicts_with = "key_separator")]
    key: Option<String>,
    /// Take the key from this CSV column, or this field of JSON lines, such as customer.id
    #[arg(long, value_name = "FIELD", conflicts_with_all = ["key", "key_separator", "headers_separator", "null_marker"])]
    key_field: Option<String>,
    /// The record delimiter (\n is a newline, \0 a NUL byte)
    #[arg(long, short = 'D', value_name = "TEXT", default_value = "\\n", value_parser = escaped)]
    delimiter: String,
    /// Send the entire input as one record
    #[arg(long, conflicts_with_all = ["delimiter", "key_separator", "headers_separator", "from_json", "from_line"])]
    whole: bool,
    /// Read files byte for byte, without normalizing them
    #[arg(long)]
    exact: bool,
    /// Read lines as Kafka's console producer does
    #[arg(long, hide = true, conflicts_with = "exact")]
    as_kafka: bool,
    /// Start at this line, counting from 1
    #[arg(long, value_name = "N", default_value_t = 1, hide_default_value = true)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    from_line: u64,
    /// Send keys and values that equal this text as null; a null value is a tombstone
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// Add a header to every record; may be repeated
    #[arg(long, short = 'H', value_name = "KEY=VALUE", value_parser = pair)]
    header: Vec<(String, String)>,
    /// Ends the headers (name:value,name:value) at the start of each line
    #[arg(long, value_name = "TEXT", value_parser = escaped)]
    headers_separator: Option<String>,
    /// Parse each line as JSON
    #[arg(long, value_name = "WHAT", num_args = 0..=1, require_equals = true, default_missing_value = "record")]
    #[arg(conflicts_with_all = ["key_separator", "headers_separator", "null_marker"])]
    from_json: Option<Json>,
    /// Send to this partition, regardless of the key
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The acknowledgements required for each record
    #[arg(long, default_value = "all")]
    acks: AcksOption,
    /// The compression codec
    #[arg(long, short = 'z', default_value = "none", value_parser = codec())]
    compression: Codec,
    /// Create a missing topic, if the broker has auto.create.topics.enable=true
    #[arg(long)]
    create: bool,
    /// Do not print a summary
    #[arg(long, short, conflicts_with = "json")]
    quiet: bool,
    #[command(flatten)]
    csv: CsvOptions,
    #[command(flatten)]
    encoding: EncodeOptions,
    #[command(flatten)]
    connection: Connection,
}

/// Unescapes `\t`, `\n`, `\r`, `\0` and `\\`.
pub fn escaped(text: &str) -> Result<String, String> {
    let unescape =
        |part: &str| part.replace("\\t", "\t").replace("\\n", "\n").replace("\\r", "\r").replace("\\0", "\0");
    let text = text.split("\\\\").map(unescape).collect::<Vec<_>>().join("\\");
    if text.is_empty() { Err("the value must not be empty".to_owned()) } else { Ok(text) }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum AcksOption {
    /// All in-sync replicas
    #[value(alias = "-1")]
    All,
    /// Only the leader
    #[value(name = "1")]
    Leader,
    /// None; records may be lost without an error
    #[value(name = "0")]
    None,
}

/// Parses a codec by its `compression.type` name.
pub fn codec() -> impl TypedValueParser<Value = Codec> {
    let named = |name: String| Codec::ALL.into_iter().find(|codec| codec.name() == name).unwrap_or_default();
    PossibleValuesParser::new(Codec::ALL.map(Codec::name)).map(named)
}

impl Produce {
    pub fn run(mut self) -> Result<(), CliError> {
        if (self.csv.from_csv || self.key_field.is_some()) && *self.from_json.get_or_insert(Json::Value) == Json::Record
        {
            return Err(CliError::usage("--key-field needs lines that are values: use --from-json=value"));
        }
        self.csv.from_line = self.from_line;
        self.connection.clone().run_as(PRODUCER, async |session| self.produce(session).await)
    }

    async fn produce(&self, session: &Session) -> Result<(), CliError> {
        match session.topic(&self.topic).await {
            // The first record auto-creates the topic, which another connection may not see immediately.
            Err(problem) if self.create && problem.kind == Kind::Missing => {}
            found => {
                let partitions = self.partition.iter().map(|number| (*number, *number)).collect();
                PartitionSelector { topic: self.topic.clone(), partitions }.within(&found?)?;
            }
        }
        let has_keys = self.key.is_some()
            || self.key_field.is_some()
            || self.key_separator.is_some()
            || self.from_json == Some(Json::Record);
        if self.encoding.encodes_keys() && !has_keys {
            return Err(CliError::usage("there are no keys to encode: add --key, --key-separator or --from-json"));
        }
        let encoder = self.encoding.encoder(session, &self.topic, self.from_json).await?;
        let normalization = match (self.exact || self.whole, self.as_kafka) {
            (true, _) => Some(Normalization::Exact),
            (false, true) => Some(Normalization::Kafka),
            (false, false) => self.csv.from_csv.then_some(Normalization::TextFile),
        };
        let delimiter = (!self.whole).then_some(self.delimiter.as_str());
        let mut input = Input::open(self.file.as_deref(), delimiter, normalization, &self.csv)?;
        let mut options = options(session, &self.topic, self.acks, self.compression).await?;
        let mut target = import::Target::default();
        if self.from_json == Some(Json::Record) {
            target = import::Target::describe(session, &self.topic).await;
            if !session.connection.given("max.request.size") {
                options.request_bytes_max = target.request_bytes_max(&options);
            }
        }
        let producer = session.client.producer(options);
        let is_typed = input.source == Source::Terminal;
        let unit = if input.total.is_some() { Unit::Bytes } else { Unit::Items };
        let bar = if is_typed { indicatif::ProgressBar::hidden() } else { session.bar(input.total, unit) };
        let mut sender =
            LineSender::new(producer, self.parser(input.normalization), bar, input.total.is_some(), self.from_line);
        sender.encoder = encoder;
        let started = Instant::now();
        let sent = sender.run(&mut input).await;
        sender.bar.finish_and_clear();
        if let Some(warning) = sender.oldest.and_then(|oldest| target.timestamp_warning(oldest, session.client.wall()))
        {
            eprintln!("warning: topic `{}` {warning}", self.topic);
        }
        let doing = session.context(format!("sending to topic `{}`", self.topic));
        if let Err(lost) = check_none_lost(&sender.producer, &self.topic) {
            // The report counts the lost records as sent, so resuming from it would skip them.
            let Err(failure) = sent else { return Err(lost) };
            let problem = failure.problem(doing, sender.report.next_line);
            return Err(problem.map_message(|why| format!("{why}\n{}", lost.message)));
        }
        let report = sender.report;
        match sent {
            Ok(()) => {}
            // A signal is the normal way to end terminal input or an endless pipe.
            Err(Failure::Stopped) if input.source == Source::Terminal && report.unknown == 0 => {}
            Err(Failure::Stopped) if input.source == Source::Pipe && report.unknown == 0 => {
                session.warn(&format!("interrupted before line {} of the input", grouped(report.resume())));
            }
            Err(failure) => {
                let is_ambiguous = failure.is_ambiguous();
                let caveat = if is_ambiguous {
                    "\nunconfirmed records may have been stored, so a retry can duplicate them"
                } else {
                    ""
                };
                let problem = failure.problem(doing, report.next_line);
                let hint = self.resume_hint(&report, input.source, is_ambiguous);
                return Err(problem.map_message(|why| format!("{why}{caveat}\n{hint}")));
            }
        }
        if self.quiet {
            return Ok(());
        }
        let seconds = started.elapsed().as_secs_f64();
        let DeliveryReport { records, bytes, skipped, .. } = report;
        session.print(
            || json!({ "topic": self.topic, "records": records, "bytes": bytes, "seconds": seconds }),
            || {
                let mut text = format!("sent {} ({}) to {}", count(records, "record"), size(bytes), self.topic);
                if skipped > 0 {
                    let lines = count(skipped, "empty line");
                    text.push_str(&format!("; skipped {lines} at the end (--exact sends them)"));
                }
                text + "\n"
            },
        )
    }

    /// Describes what was stored before a failure, and how to resume.
    fn resume_hint(&self, report: &DeliveryReport, source: Source, is_ambiguous: bool) -> String {
        let verb = if matches!(self.acks, AcksOption::None) {
            "sent"
        } else if is_ambiguous {
            "confirmed"
        } else {
            "stored"
        };
        let (records, resume) = (count(grouped(report.records), "record"), report.resume());
        let mut text = match (report.records, report.gap) {
            (0, _) => format!("no records {verb}"),
            (_, Some((line, behind))) if behind > 0 => {
                format!(
                    "{records} {verb}: all up to line {}, and {} from later lines",
                    grouped(line - 1),
                    grouped(behind)
                )
            }
            _ => format!("{records} {verb}: all up to line {}", grouped(resume - 1)),
        };
        if report.unknown > 0 {
            text.push_str(&format!("; {} more unconfirmed", grouped(report.unknown)));
        }
        if report.records > 0 && source != Source::Terminal {
            let words: Vec<String> = std::env::args().collect();
            let again = shell_words(&without_from_line(&words), &["--from-line", &resume.to_string()]);
            text.push_str(&format!("; to resume, run: {again}"));
        }
        text
    }

    fn parser(&self, normalization: Normalization) -> LineParser {
        let header =
            |(name, value): &(String, String)| (Text::from(name.as_str()), Some(value.clone().into_bytes().into()));
        let template = ProducerRecord {
            topic: Text::from(self.topic.as_str()),
            partition: self.partition.map(PartitionIndex),
            key: self.key.clone().map(Into::into),
            headers: self.header.iter().map(header).collect(),
            ..ProducerRecord::default()
        };
        let finder = |text: &Option<String>| text.as_ref().map(|text| Finder::new(text).into_owned());
        LineParser {
            end: (!self.whole).then(|| Finder::new(&self.delimiter).into_owned()),
            key_end: finder(&self.key_separator),
            headers_end: finder(&self.headers_separator),
            null_marker: self.null_marker.clone().map(Into::into),
            json: self.from_json,
            key_field: self.key_field.clone().map(|path| KeyField { path, is_encoded: self.encoding.encodes_keys() }),
            normalization,
            is_crlf: None,
            template,
        }
    }
}

/// With `acks=0`, the deliveries do not show that a connection has failed. Flush the producer first.
pub(crate) fn check_none_lost(producer: &Producer, topic: &str) -> Result<(), CliError> {
    if !producer.may_have_lost_records() {
        return Ok(());
    }
    Err(CliError::failed(format!(
        "records for topic `{topic}` may be lost: a connection ended before the broker had confirmed reading them, and \
         acks=0 does not resend; check the topic, or send them again with acks=all"
    )))
}

/// The command line without `--from-line`.
fn without_from_line(words: &[String]) -> Vec<String> {
    let is_flag = |index: usize| words.get(index).is_some_and(|word| word == "--from-line");
    let kept = words.iter().enumerate().filter(|(index, word)| {
        !(is_flag(*index) || index.checked_sub(1).is_some_and(is_flag) || word.starts_with("--from-line="))
    });
    kept.map(|(_, word)| word.clone()).collect()
}

/// The producer options. Input can arrive at disk speed, so batches are larger than Kafka's default, up to the topic's
/// limit.
pub async fn options(
    session: &Session,
    topic: &str,
    acks: AcksOption,
    codec: Codec,
) -> Result<ProducerOptions, CliError> {
    let connection = &session.connection;
    let given =
        ProducerConfig::from_map(connection.of(PRODUCER)).map_err(session.context("reading client properties"))?;
    let acks = match acks {
        AcksOption::All => Acks::All,
        AcksOption::Leader => Acks::Leader,
        AcksOption::None => Acks::None,
    };
    let configs = session.client.configs(ConfigResource::Topic(Text::from(topic))).await.unwrap_or_default();
    let limit = ConfigEntry::value_of(&configs, "max.message.bytes");
    let limit = limit.and_then(|value| value.parse().ok()).unwrap_or(ProducerOptions::default().batch_bytes);
    // The commands report unacknowledged records themselves, and a second signal must end them at once.
    let mut options = ProducerOptions { drop_timeout_ms: 0, ..given.options };
    // Explicit client properties take precedence over the flags.
    if !connection.given("acks") {
        options.acks = acks;
        options.idempotent &= acks == Acks::All;
    }
    if !connection.given("batch.size") {
        options.batch_bytes = limit.min(BATCH_BYTES);
    }
    if !connection.given("delivery.timeout.ms") {
        options.delivery_timeout_ms = connection.timeout.unwrap_or(DELIVERY_SECONDS) * 1000;
    }
    if !connection.given("compression.type") {
        options.codec = (codec, codec.default_level());
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    #[test]
    fn separators_are_unescaped_and_control_characters_are_kept() {
        for (given, expected) in
            [(r"\t\n\r\0", "\t\n\r\0"), (r"\\n\\\t", "\\n\\\t"), ("\u{1}", "\u{1}"), (r"\x", r"\x")]
        {
            assert_eq!(super::escaped(given).as_deref(), Ok(expected));
        }
    }
}
