//! `vltava consume`: prints records from assigned partitions or as a member of a consumer or share group.

mod decode;
mod export;
mod latest;
mod search;
mod share;

use super::produce::escaped;
use crate::template::Template;
use clap::Args;
use decode::{DecodeOptions, Decoder};
use indicatif::ProgressBar;
use latest::Latest;
use operations::record_json;
use regex_lite::Regex;
use search::{EPOCH_MS, Search, SearchOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, IsTerminal};
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::output::{name, write_through};
use terminal::progress::Unit;
use terminal::selectors::{PartitionSelector, moment};
use terminal::session::{Connection, Session};
use terminal::signal::stopped;
use terminal::table::count;
use vltava_client::{
    AutoOffsetReset, CONSUMER, ConsumedRecord, Consumer, ConsumerConfig, ConsumerOptions, ConsumerRecords, Error,
    GroupOptions, Offset, OffsetSpec, PartitionRecords, Text, Timestamp, Topic, TopicPartition,
};

/// How long a poll waits before the end offsets and signals are checked again.
const POLL_WAIT: Duration = Duration::from_millis(200);
/// `max.poll.records`: large, so that the output takes few writes.
const RECORDS_AT_ONCE: usize = 20_000;
/// The auto-commit interval. Auto-commit is safe, because a poll's records are printed before the next poll.
const COMMIT_EVERY_MS: u64 = 500;
/// The output is flushed at this size.
const OUT_BYTES: usize = 256 << 10;

/// Consume records and print them to standard output.
///
/// By default, only new records are printed. With --group, the consumer shares partitions with the other members,
/// resumes at the committed offsets, and commits the records that it prints. With --share-group, it takes records from
/// a queue, and acknowledges each one after printing it.
///
/// A search reads every partition to its end, so it does not depend on the partitioner or on ordered timestamps.
/// --since and --partition shorten it. --key waits up to --timeout for an open transaction, and with --decode also
/// matches a key's JSON. It exits with 4 if no record matches, and with 5 if a partition could not be read to its end.
///
/// --latest takes the key's highest offset in each partition. If several partitions have the key, it warns and takes
/// the latest timestamp. It exits with 5 if it cannot tell which value is the latest, as when two different values have
/// the same timestamp.
#[derive(Debug, Args)]
#[command(after_help = "Placeholders in --format, as in kcat:
  %k      key            %K  key size         %t  topic
  %v, %s  value          %S  value size       %p  partition
  %h      headers        %T  timestamp (ms)   %o  offset
  %H      headers as kafka-console-consumer prints them
  %R      value size as a big-endian 32-bit integer
  %d      delivery count, with --share-group
Escapes: %% \\n \\r \\t \\0 \\xHH \\\\

With --json, each line is an object. Keys and values that are not UTF-8 are printed as \
key_base64 and value_base64. With --decode, a decoded value is JSON, and value_schema_id names its schema. \
With --share-group, each object also has delivery_count.

Examples:
  vltava consume rivers --from-beginning --exit-at-end
  vltava consume rivers --partition 3 --offset 1000 --max-messages 10 \\
    --format '%o %k=%v'
  vltava consume rivers --offset -10m --exit-at-end
  vltava consume rivers --since -2h --until -1h
  vltava consume maps --key moldau --latest
  vltava consume rivers --group readers --from-beginning --json
  vltava consume rivers --share-group workers --format '%d %v' \\
    --idle-ms 500 --tally
  vltava consume rivers --from-beginning --exit-at-end --decode --field km=430
  vltava consume --matching 'orders\\..*' --format '%t %v' --offset -10")]
pub struct Consume {
    /// Topic names
    #[arg(required_unless_present = "matching", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Consume all topics whose full name matches this regular expression
    #[arg(long, value_name = "PATTERN", visible_alias = "include", conflicts_with = "topics")]
    matching: Option<String>,
    /// Start at the earliest offset, unless the group has a committed offset
    #[arg(long, conflicts_with_all = ["offset", "from_end"])]
    from_beginning: bool,
    /// Start at an offset, -N for the last N records, beginning, end, or a time such as 2026-11-26T10:00 or -90m
    #[arg(long, short, value_name = "START", value_parser = start, conflicts_with_all = ["from_end", "group"])]
    #[arg(allow_hyphen_values = true)]
    offset: Option<Start>,
    /// Start at the latest offset (the default)
    #[arg(long)]
    from_end: bool,
    /// Read only this partition; may be repeated
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..), conflicts_with = "group")]
    partition: Vec<i32>,
    /// Join this consumer group
    #[arg(long, short = 'G', value_name = "GROUP")]
    group: Option<String>,
    /// Join this share group, and accept each record after printing it
    #[arg(long, value_name = "GROUP")]
    #[arg(conflicts_with_all = ["group", "matching", "offset", "partition", "from_end", "exit_at_end"])]
    share_group: Option<String>,
    /// Release printed records, so that the share group delivers them again
    ///
    /// Without --max-messages, each record is printed until it reaches the delivery limit and is archived. With it, no
    /// other record is locked, so none loses an attempt.
    #[arg(long, requires = "share_group", conflicts_with = "reject")]
    release: bool,
    /// Reject printed records, so that the share group archives or dead-letters them
    #[arg(long, requires = "share_group")]
    reject: bool,
    /// Exit after this many records
    #[arg(long, short = 'n', visible_short_alias = 'c', visible_alias = "count", value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    max_messages: Option<u64>,
    /// Exit at the end offsets that the partitions had at startup
    #[arg(long, short, visible_alias = "exit-eof")]
    exit_at_end: bool,
    /// Skip aborted records and stop at open transactions (the default)
    #[arg(long)]
    read_committed: bool,
    /// Also print the records of aborted and open transactions
    #[arg(long, conflicts_with_all = ["read_committed", "latest", "share_group"])]
    read_uncommitted: bool,
    /// The output template for each record
    #[arg(long, short, value_name = "TEMPLATE", default_value = "%v", value_parser = Template::parse, conflicts_with = "json")]
    format: Template,
    /// Appended to each record, unless the template ends with it
    #[arg(long, short = 'D', value_name = "TEXT", default_value = "\\n", value_parser = escaped)]
    delimiter: String,
    /// Printed for a null key or value
    #[arg(long, value_name = "TEXT", default_value = "", conflicts_with = "json")]
    null_marker: String,
    /// Fail if no record arrives for this long
    #[arg(long, value_name = "MS", value_parser = clap::value_parser!(u64).range(1..))]
    idle_ms: Option<u64>,
    /// Print the record count to standard error on exit, and treat reaching --idle-ms as success
    #[arg(long)]
    tally: bool,
    #[command(flatten)]
    selection: SearchOptions,
    #[command(flatten)]
    decoding: DecodeOptions,
    #[command(flatten)]
    connection: Connection,
}

/// The start position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    At(Offset),
    /// This many records before the end.
    Last(i64),
    Place(OffsetSpec),
}

fn start(text: &str) -> Result<Start, String> {
    Ok(match (text, text.parse()) {
        ("beginning" | "earliest", _) => Start::Place(OffsetSpec::Earliest),
        ("end" | "latest", _) => Start::Place(OffsetSpec::Latest),
        (_, Ok(offset @ 0..)) => Start::At(Offset(offset)),
        (_, Ok(back)) => Start::Last(back.saturating_neg()),
        _ => Start::Place(OffsetSpec::Time(moment(text)?)),
    })
}

/// The consumer options from the client properties. Rejects properties that have their own flag.
pub fn given(session: &Session, group: Option<&str>) -> Result<ConsumerOptions, CliError> {
    for (name, flag) in [
        ("group.id", "--group"),
        ("auto.offset.reset", "--from-beginning or --offset"),
        ("isolation.level", "--read-committed or --read-uncommitted"),
        ("enable.auto.commit", "--group, which commits the printed records"),
        ("auto.commit.interval.ms", "--group, which commits the printed records"),
    ] {
        if session.connection.given(name) {
            return Err(CliError::usage(format!("the property {name} is not supported by this command: use {flag}")));
        }
    }
    let mut properties = session.connection.of(CONSUMER);
    properties.extend(group.map(|id| ("group.id", id)));
    Ok(ConsumerConfig::from_map(properties).map_err(session.context("reading client properties"))?.options)
}

/// Commits what was printed, whatever ended the loop. The caller has sought back to the records that were not.
pub async fn close(consumer: Consumer) -> Result<(), Error> {
    consumer.mark_processed();
    consumer.close().await
}

impl Consume {
    pub fn run(mut self) -> Result<(), CliError> {
        if let Some(group) = &self.share_group {
            return share::run(&self, group);
        }
        if self.format.has_delivery_count() {
            return Err(CliError::usage("--format: only share groups have a delivery count (%d): add --share-group"));
        }
        self.apply_search_defaults()?;
        self.connection.clone().run_as(CONSUMER, async |session| self.consume(session).await)
    }

    fn apply_search_defaults(&mut self) -> Result<(), CliError> {
        let SearchOptions { since, until, latest, .. } = self.selection;
        if since.zip(until).is_some_and(|(since, until)| since >= until) {
            return Err(CliError::usage("--since must be earlier than --until"));
        }
        if latest && self.topics.len() > 1 {
            return Err(CliError::usage("--latest takes one topic"));
        }
        self.offset = since.map(|since| Start::Place(OffsetSpec::Time(since))).or(self.offset);
        if self.is_key_lookup() || until.is_some() {
            (self.from_beginning, self.exit_at_end) = (self.offset.is_none(), true);
        }
        Ok(())
    }

    /// Whether the command searches the existing records for a key.
    fn is_key_lookup(&self) -> bool {
        self.selection.key().is_some() && !self.from_end
    }

    async fn consume(&self, session: &Session) -> Result<(), CliError> {
        let topics = self.topics(session).await?;
        let mut consume_loop = ConsumeLoop {
            command: self,
            session,
            decoder: self.decoding.decoder(session).await?,
            search: self.selection.search(),
            latest: self.selection.latest.then(Latest::default),
            consumer: session.client.consumer(self.options(session)?),
            format: self.template(),
            out: Vec::new(),
            ends: BTreeMap::new(),
            assigned: BTreeSet::new(),
            records: 0,
            bar: ProgressBar::hidden(),
        };
        let done = consume_loop.run(&topics).await;
        consume_loop.bar.finish_and_clear();
        consume_loop.decoder.iter().for_each(Decoder::print_summary);
        self.print_tally(consume_loop.records);
        let closed = close(consume_loop.consumer).await;
        done?;
        match closed {
            Err(error) if error.is_rebalance() => eprintln!("warning: {error}"),
            closed => closed.map_err(session.context("committing the printed records"))?,
        }
        Ok(())
    }

    fn template(&self) -> Template {
        self.format.clone().ended(self.delimiter.as_bytes()).with_null(self.null_marker.as_bytes())
    }

    fn print_tally(&self, records: u64) {
        if self.tally {
            eprintln!("Processed a total of {records} messages");
        }
    }

    /// The command's result, if `--idle-ms` has passed since the last record.
    fn idle_result(&self, last_record_at: Instant, records: u64) -> Option<Result<(), CliError>> {
        self.idle_ms.filter(|ms| last_record_at.elapsed() >= Duration::from_millis(*ms))?;
        let problem = format!("no record arrived within --idle-ms, after {}", count(records, "record"));
        Some(if self.tally { Ok(()) } else { Err(CliError::failed(problem)) })
    }

    /// Whether the output is a finite set of records that `vltava produce --from-json` can import.
    fn is_export(&self) -> bool {
        self.connection.json && self.exit_at_end && self.group.is_none()
    }

    async fn topics(&self, session: &Session) -> Result<Vec<Topic>, CliError> {
        let mut topics = Vec::new();
        for name in &self.topics {
            topics.push(session.topic(name).await?);
        }
        if let Some(pattern) = &self.matching {
            let wanted = Regex::new(&format!("^(?:{pattern})$")).map_err(|error| {
                CliError::usage(format!("--matching: invalid regular expression `{pattern}`: {error}"))
            })?;
            let known = session.request("listing topics", session.client.overview()).await?.topics;
            topics.extend(known.into_iter().filter(|topic| !topic.is_internal && wanted.is_match(&topic.name)));
            if topics.is_empty() && self.group.is_none() {
                let hint = "see `vltava topic list`";
                return Err(CliError::missing(format!("no topic matches `{pattern}`: {hint}")));
            }
        }
        Ok(topics)
    }

    fn options(&self, session: &Session) -> Result<ConsumerOptions, CliError> {
        let mut given = given(session, self.group.as_deref())?;
        let group = self.group.as_ref().map(|id| GroupOptions {
            id: Text::from(id.as_str()),
            auto_commit_ms: Some(COMMIT_EVERY_MS),
            ..given.group.take().unwrap_or_default()
        });
        let reset = if self.from_beginning { AutoOffsetReset::Earliest } else { AutoOffsetReset::Nearest };
        let reset = if self.offset.is_some() { AutoOffsetReset::None } else { reset };
        let (read_committed, poll_records_max) = (!self.read_uncommitted, RECORDS_AT_ONCE);
        Ok(ConsumerOptions { group, reset, read_committed, poll_records_max, ..given })
    }

    /// The start offset of each partition. An offset beyond the end is an error, because the command would otherwise
    /// wait silently.
    async fn starts(
        &self,
        session: &Session,
        partitions: Vec<TopicPartition>,
        ends: &Offsets,
    ) -> Result<Offsets, CliError> {
        let first = if self.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
        let place = match self.offset.unwrap_or(Start::Place(first)) {
            // No partition has such an offset, so the number is a time.
            Start::At(Offset(ms)) if EPOCH_MS.contains(&ms) && ends.values().all(|end| end.0 < EPOCH_MS.start) => {
                OffsetSpec::Time(Timestamp(ms))
            }
            Start::At(offset) => {
                return match ends.iter().find(|(_, end)| **end < offset) {
                    None => Ok(partitions.into_iter().map(|topic_partition| (topic_partition, offset)).collect()),
                    Some(((topic, partition), end)) => Err(CliError::failed(format!(
                        "offset {offset} is out of range for partition {partition} of topic `{topic}`, whose \
                         end offset is {end}: use a lower --offset or another --partition"
                    ))),
                };
            }
            Start::Last(_) => OffsetSpec::Earliest,
            Start::Place(place) => place,
        };
        let found = offsets(session, partitions, place).await?;
        let start = |(topic_partition, end): (&TopicPartition, &Offset)| {
            let found = found.get(topic_partition).copied().unwrap_or(*end);
            let start =
                if let Some(Start::Last(count)) = self.offset { found.max(Offset(end.0 - count)) } else { found };
            (topic_partition.clone(), start)
        };
        Ok(ends.iter().map(start).collect())
    }
}

type Offsets = BTreeMap<TopicPartition, Offset>;

async fn offsets(session: &Session, partitions: Vec<TopicPartition>, at: OffsetSpec) -> Result<Offsets, CliError> {
    let found = session.request("listing offsets", session.client.list_offsets(partitions, at)).await?;
    Ok(found.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
}

struct ConsumeLoop<'a> {
    command: &'a Consume,
    session: &'a Session,
    decoder: Option<Decoder<'a>>,
    search: Option<Search<'a>>,
    /// With --latest, it collects the matches instead of printing them.
    latest: Option<Latest>,
    consumer: Consumer,
    format: Template,
    out: Vec<u8>,
    /// Where to stop with --exit-at-end.
    ends: Offsets,
    /// The assignment as of the last poll.
    assigned: BTreeSet<TopicPartition>,
    records: u64,
    bar: ProgressBar,
}

/// Why a record was not printed.
enum Stop {
    Output(std::io::Error),
    Undecodable(CliError),
}

impl ConsumeLoop<'_> {
    async fn run(&mut self, topics: &[Topic]) -> Result<(), CliError> {
        let mut total = None;
        if self.command.group.is_some() {
            let subscribed = match &self.command.matching {
                Some(pattern) => self.consumer.subscribe_pattern(pattern).await,
                None => self.consumer.subscribe(topics.iter().map(|topic| topic.name.clone())).await,
            };
            subscribed.map_err(self.session.context("joining the group"))?;
        } else {
            let partitions: Vec<(i32, i32)> = self.command.partition.iter().map(|number| (*number, *number)).collect();
            let mut topic_partitions = Vec::new();
            for topic in topics {
                topic_partitions.extend(
                    PartitionSelector { topic: topic.name.to_string(), partitions: partitions.clone() }
                        .within(topic)?,
                );
            }
            self.ends = self.end(topic_partitions.clone()).await?;
            if self.command.is_export() && !self.command.is_key_lookup() {
                export::warn_of_transactions(self.session, &self.ends, !self.command.read_uncommitted).await;
            }
            let starts = self.command.starts(self.session, topic_partitions, &self.ends).await?;
            let left = |(partition, start): (&TopicPartition, &Offset)| {
                u64::try_from(self.ends.get(partition)?.minus(*start)).ok()
            };
            total = self.command.exit_at_end.then(|| starts.iter().filter_map(left).sum());
            let starts = starts.into_iter().map(|(partition, start)| (partition, Some(start)));
            self.consumer.assign(starts).await.map_err(self.session.context("consuming"))?;
        }
        if !std::io::stdout().is_terminal() {
            self.bar = self.session.bar(self.command.max_messages.or(total), Unit::Items);
        }
        let (mut stop, mut last_record_at) = (std::pin::pin!(stopped()), Instant::now());
        let mut progress = (Offsets::new(), Instant::now());
        while !self.is_at_end().await? {
            if self.command.is_key_lookup() {
                self.check_progress(&mut progress).await?;
            }
            let polled = tokio::select! {
                polled = self.consumer.poll(POLL_WAIT) => self.polled(polled)?,
                () = &mut stop => return self.interrupted(),
            };
            if !polled.is_empty() {
                last_record_at = Instant::now();
            }
            if self.print(polled).await? {
                return Ok(());
            }
            let assigned = self.consumer.assignment().map_err(self.session.context("consuming"))?;
            if self.command.group.is_some() && assigned != self.assigned {
                self.ends = self.end(assigned.iter().cloned().collect()).await?;
            }
            if let Some(result) = self.command.idle_result(last_record_at, self.records) {
                return result;
            }
            self.assigned = assigned;
        }
        self.bar.finish_and_clear();
        self.conclude(topics).await
    }

    /// Fails if the positions have not advanced for the stall limit, since the key may be in the unread records.
    async fn check_progress(&self, (known, since): &mut (Offsets, Instant)) -> Result<(), CliError> {
        let positions = self.consumer.positions().await.map_err(self.session.context("consuming"))?;
        let is_unfinished =
            |(partition, at): &(TopicPartition, Offset)| self.ends.get(partition).is_some_and(|end| at < end);
        let unfinished: Offsets = positions.into_iter().filter(is_unfinished).collect();
        if unfinished != *known {
            (*known, *since) = (unfinished, Instant::now());
        }
        let stalled = known.first_key_value().filter(|_| since.elapsed() > self.session.stall_limit());
        let Some((partition, offset)) = stalled else { return Ok(()) };
        let cause = self.consumer.last_error();
        let cause = cause.as_deref().unwrap_or("`vltava transaction list` shows whether a transaction is open there");
        Err(CliError::unknown(format!(
            "the search is incomplete: cannot read {} from offset {offset}; {cause}",
            name(partition)
        )))
    }

    /// At the end offsets: prints the latest value of a key, or explains an empty output.
    async fn conclude(&mut self, topics: &[Topic]) -> Result<(), CliError> {
        let command = self.command;
        let search = self.search.take();
        if let Some((latest, topic)) = self.latest.take().zip(topics.first())
            && let Some((partition, record)) = latest.value(self.session, topic, &self.ends).await?
        {
            self.append_selected(&partition, record).await?;
            return Ok(write_through(&self.out)?);
        }
        if let Some(search) = search.filter(|_| command.is_key_lookup() && self.records == 0) {
            return Err(search.not_found());
        }
        let has_start =
            command.from_beginning || command.from_end || command.offset.is_some() || command.group.is_some();
        if self.records == 0 && !has_start && self.ends.values().any(|end| end.0 > 0) {
            eprintln!(
                "warning: printed no records, because consuming starts at the end by default: add --from-beginning"
            );
        }
        Ok(())
    }

    /// A signal is the normal end of reading, but a truncated export or search must not look complete.
    fn interrupted(&self) -> Result<(), CliError> {
        if self.command.is_export() || self.command.is_key_lookup() {
            return Err(CliError::failed(format!(
                "interrupted after {}: the output is incomplete",
                count(self.records, "record")
            )));
        }
        Ok(())
    }

    /// The current end offsets: the last stable offsets, except with --read-uncommitted.
    async fn end(&self, partitions: Vec<TopicPartition>) -> Result<Offsets, CliError> {
        if self.command.is_key_lookup() {
            // Committed records can follow an open transaction, so a lookup waits for it to end.
            return offsets(self.session, partitions, OffsetSpec::Latest).await;
        }
        self.session.request("listing offsets", self.consumer.end_offsets(partitions)).await
    }

    fn polled(&self, polled: Result<ConsumerRecords, Error>) -> Result<ConsumerRecords, CliError> {
        polled.map_err(|error| match &error {
            Error::OutOfRange { partition: (topic, _), .. } => {
                CliError::failed(format!("{error}; `vltava topic describe {topic}` shows the valid offset range"))
            }
            _ => self.session.context("consuming")(error),
        })
    }

    async fn is_at_end(&self) -> Result<bool, CliError> {
        if !self.command.exit_at_end || self.command.group.is_some() && self.assigned.is_empty() {
            return Ok(false);
        }
        let positions = self.consumer.positions().await.map_err(self.session.context("consuming"))?;
        Ok(self.ends.iter().all(|(partition, end)| positions.get(partition).is_some_and(|position| position >= end)))
    }

    /// Prints records. Returns true if --max-messages is reached or the output is closed. Seeks back to the records
    /// that were not printed.
    async fn print(&mut self, polled: ConsumerRecords) -> Result<bool, CliError> {
        let first = |consumed: &PartitionRecords| consumed.records.first().map(|record| record.offset);
        let (mut left, mut done) = (Offsets::new(), Ok(false));
        for consumed in polled.partitions() {
            let next = match done {
                Ok(false) => {
                    let (next, printed) = self.print_of(consumed).await;
                    done = printed;
                    next
                }
                Ok(true) | Err(_) => first(consumed),
            };
            // A partition may have several runs of records. Resume at the first that was not printed.
            if let Some(next) = next {
                left.entry(consumed.spot.clone()).or_insert(next);
            }
        }
        if done.as_ref().is_err_and(|stop| matches!(stop, Stop::Output(error) if error.kind() == ErrorKind::BrokenPipe))
        {
            // A reader that exits early, such as `head`, may leave an unknown amount unread in the pipe, so none of
            // this poll counts.
            let firsts = polled.partitions().iter().rev();
            left = firsts.filter_map(|consumed| Some((consumed.spot.clone(), first(consumed)?))).collect();
            done = Ok(true);
        }
        for (partition, next) in left {
            // A partition that has been revoked resumes at its committed offset.
            let _ = self.consumer.seek(partition, next).await;
        }
        done.map_err(|stop| match stop {
            Stop::Output(error) => error.into(),
            Stop::Undecodable(problem) => problem,
        })
    }

    /// Prints the records of one partition. Returns the offset to resume at if some were not printed, and whether
    /// --max-messages is reached.
    async fn print_of(&mut self, consumed: &PartitionRecords) -> (Option<Offset>, Result<bool, Stop>) {
        let mut printed = consumed.records.first().map(|record| record.offset);
        for (at, record) in (1..).zip(&consumed.records) {
            if self.decoder.is_none() && self.search.is_none() {
                self.append(&consumed.spot, record);
            } else if let Err(problem) = self.append_selected(&consumed.spot, record).await {
                return match self.flush() {
                    Ok(()) => (Some(record.offset), Err(Stop::Undecodable(problem))),
                    Err(stop) => (printed, Err(stop)),
                };
            }
            let is_enough = self.command.max_messages == Some(self.records);
            if self.out.len() >= OUT_BYTES || is_enough || at == consumed.records.len() {
                if let Err(stop) = self.flush() {
                    return (printed, Err(stop));
                }
                printed = (at < consumed.records.len()).then(|| record.offset.next());
            }
            if is_enough {
                return (printed, Ok(true));
            }
        }
        (None, Ok(false))
    }

    fn append(&mut self, partition: &TopicPartition, record: &ConsumedRecord) {
        if self.session.connection.json {
            record_json::json_line(partition, record, &mut self.out);
        } else {
            self.format.print(partition, record, &mut self.out);
        }
        self.records += 1;
        self.bar.inc(1);
    }

    async fn append_selected(&mut self, partition: &TopicPartition, record: &ConsumedRecord) -> Result<(), CliError> {
        // Without --max-messages, the bar's total counts all records.
        let skipped_step = self.command.max_messages.is_none().into();
        if let Some(search) = &mut self.search {
            let is_match = search.matches(partition, record, self.decoder.as_mut()).await?;
            self.latest.iter_mut().for_each(|latest| latest.observe(partition.1, record, is_match));
            if !is_match || self.latest.is_some() {
                self.bar.inc(skipped_step);
                return Ok(());
            }
        }
        let Some(decoder) = &mut self.decoder else {
            self.append(partition, record);
            return Ok(());
        };
        match decoder.decode(partition, record).await? {
            Some(readable) if self.session.connection.json => {
                readable.json_line(partition, None, &mut self.out);
                self.records += 1;
                self.bar.inc(1);
            }
            Some(readable) => self.append(partition, &readable.record),
            None => self.bar.inc(skipped_step),
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Stop> {
        let written = write_through(&self.out);
        self.out.clear();
        written.map_err(Stop::Output)
    }
}
