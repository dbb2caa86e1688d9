//! `kafka-console-consumer`: prints records with a message formatter, and commits only those that were printed.
//!
//! Without `--group`, a principal that may not use the generated group reads without one, which Kafka's tool does not.

use super::formatter::Formatter;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::guard::Effect;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool, whole_match};
use terminal::kafka::connection::Connector;
use terminal::kafka::output::say;
use terminal::kafka::random_uuid;
use terminal::notice;
use terminal::output::{name, write_through};
use terminal::session::Session;
use terminal::signal::stopped;
use vltava_client::{
    CONSUMER, Consumer, ConsumerConfig, ConsumerOptions, ConsumerRecords, Error, ErrorCode, Offset, PartitionIndex,
    Text,
};

pub const POLL_WAIT: Duration = Duration::from_millis(100);

pub const TOOL: Tool = Tool {
    name: "kafka-console-consumer",
    about: "Print records to standard output",
    syntax: Syntax::Jopt,
    actions: "",
    options: "topic= include|whitelist= partition= offset= group= from-beginning max-messages= timeout-ms= \
        isolation-level= skip-message-on-error enable-systest-events formatter= formatter-config= \
        formatter-property|property+ key-deserializer= value-deserializer= command-property|consumer-property+ \
        command-config|consumer.config=",
    rules: &[
        ExactlyOne("topic include"),
        Needs("partition", "topic"),
        Needs("offset", "partition"),
        Excludes("offset", "from-beginning"),
    ],
    run,
};

fn run(given: &Arguments) -> Result<(), CliError> {
    let limit = given.number::<i64>("max-messages")?.filter(|limit| *limit != -1);
    let mut printer = Printer {
        formatter: formatter(given)?,
        skips_errors: given.has("skip-message-on-error"),
        limit: limit.unwrap_or(i64::MAX),
        count: 0,
    };
    let idle_max = idle_max(given)?;
    let mut connector = connector(given)?;
    connector.wait = idle_max;
    let is_anonymous = !connector.properties.contains_key("group.id");
    if is_anonymous {
        connector.set("group.id", &random_group("console-consumer")?);
        connector.set_default("enable.auto.commit", "false");
    }
    let commits = !is_anonymous || !connector.properties["enable.auto.commit"].trim().eq_ignore_ascii_case("false");
    connector.run(async |session| {
        if commits {
            session.connection.admit("consuming in a group", Effect::Destructive)?;
        }
        let mut source = Source::open(given, session, is_anonymous).await?;
        let result = printer.run(&mut source, idle_max).await;
        source.close().await;
        notice!("Processed a total of {} messages", printer.count);
        result
    })?;
    if given.has("enable-systest-events") { say("shutdown_complete") } else { Ok(()) }
}

pub fn formatter(given: &Arguments) -> Result<Formatter, CliError> {
    let mut properties = given.properties_file("formatter-config")?;
    for option in given.among("key-deserializer value-deserializer") {
        properties.insert(option.replace('-', "."), given.need(option)?.to_owned());
    }
    properties.extend(given.properties("formatter-property"));
    Formatter::new(given.one("formatter"), properties)
}

/// `--timeout-ms`, unless it is negative.
pub fn idle_max(given: &Arguments) -> Result<Option<Duration>, CliError> {
    Ok(given.number::<i64>("timeout-ms")?.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis))
}

/// The group on which `--group`, the properties and the properties file agree.
pub fn named_group(given: &Arguments, connector: &Connector) -> Result<Option<String>, CliError> {
    let file = given.properties_file("command-config")?;
    let named = [&file, &connector.properties].map(|properties| properties.get("group.id").map(String::as_str));
    let groups: BTreeSet<&str> = named.into_iter().flatten().chain(given.one("group")).collect();
    if groups.len() > 1 {
        return Err(given.usage("--group and the group.id properties name different groups"));
    }
    Ok(groups.first().map(|group| (*group).to_owned()))
}

fn connector(given: &Arguments) -> Result<Connector, CliError> {
    let mut connector = Connector::new(given, CONSUMER)?;
    if named_group(given, &connector)?.is_some() && given.has("partition") {
        return Err(given.usage("--partition cannot be used with a group"));
    }
    connector.map_options(given, &[("group", "group.id"), ("isolation-level", "isolation.level")]);
    connector.set_default("client.id", "console-consumer");
    if given.has("from-beginning") {
        connector.set_default("auto.offset.reset", "earliest");
        if connector.properties["auto.offset.reset"] != "earliest" {
            return Err(given.usage("--from-beginning contradicts auto.offset.reset: remove one of them"));
        }
    }
    Ok(connector)
}

pub fn random_group(prefix: &str) -> Result<String, CliError> {
    Ok(format!("{prefix}-{}", u128::from_be_bytes(random_uuid()?.0) % 100_000))
}

/// Where Kafka's defaults differ from those of the Rust client.
const KAFKA_DEFAULTS: [(&str, &str); 2] = [("auto.offset.reset", "latest"), ("isolation.level", "read_uncommitted")];

/// A consumer of what `--topic`, `--include` and `--partition` select.
pub struct Source<'a> {
    given: &'a Arguments,
    session: &'a Session,
    pub consumer: Consumer,
    /// The options for reading without a group, if the tool generated a group id that the principal may not use.
    fallback: Option<ConsumerOptions>,
}

impl<'a> Source<'a> {
    pub async fn open(given: &'a Arguments, session: &'a Session, is_anonymous: bool) -> Result<Source<'a>, CliError> {
        let failed = session.context("starting the consumer");
        let mut properties = session.connection.of(CONSUMER);
        properties.extend(KAFKA_DEFAULTS.into_iter().filter(|(name, _)| !session.connection.given(name)));
        let options = ConsumerConfig::from_map(properties).map_err(&failed)?.options;
        let groupless = ConsumerOptions { group: None, ..options.clone() };
        if let Some(partition) = given.number("partition")? {
            let consumer = session.client.consumer(groupless);
            let topic_partition = (Text::from(given.need("topic")?), PartitionIndex(partition));
            consumer.assign([(topic_partition.clone(), None)]).await.map_err(&failed)?;
            let default = if given.has("from-beginning") { "earliest" } else { "latest" };
            let start = given.one("offset").unwrap_or(default).to_lowercase();
            let sought = match (start.as_str(), start.parse()) {
                ("earliest", _) => consumer.seek_to_beginning([topic_partition]).await,
                ("latest", _) => consumer.seek_to_end([topic_partition]).await,
                (_, Ok(offset @ 0..)) => consumer.seek(topic_partition, Offset(offset)).await,
                _ => return Err(given.usage("--offset must be earliest, latest or a number that is not negative")),
            };
            return sought.map(|()| Source { given, session, consumer, fallback: None }).map_err(failed);
        }
        let consumer = session.client.consumer(options);
        let subscribed = match given.one("include") {
            Some(pattern) => consumer.subscribe_pattern(&include_pattern(pattern)).await,
            None => consumer.subscribe_to([given.need("topic")?]).await,
        };
        subscribed.map_err(failed)?;
        Ok(Source { given, session, consumer, fallback: is_anonymous.then_some(groupless) })
    }

    pub async fn poll(&mut self) -> Result<ConsumerRecords, CliError> {
        let mut polled = self.consumer.poll(POLL_WAIT).await;
        let is_denied = polled.as_ref().err().and_then(Error::code) == Some(ErrorCode::GROUP_AUTHORIZATION_FAILED);
        if let Some(options) = self.fallback.take_if(|_| is_denied) {
            self.consumer = self.session.client.consumer(options);
            self.assign_all().await?;
            polled = self.consumer.poll(POLL_WAIT).await;
        }
        polled.map_err(self.session.context("consuming"))
    }

    /// As in Kafka's tools, a failed commit does not change the exit code.
    pub async fn close(self) {
        if let Err(error) = crate::consume::close(self.consumer).await {
            notice!("warning: failed to close the consumer: {error}");
        }
    }

    async fn assign_all(&self) -> Result<(), CliError> {
        let topics = match self.given.one("include") {
            None => vec![self.session.topic(self.given.need("topic")?).await?],
            Some(pattern) => {
                let pattern = whole_match(&include_pattern(pattern))?;
                let all = self.session.request("listing topics", self.session.client.overview()).await?.topics;
                all.into_iter().filter(|topic| !topic.is_internal && pattern.is_match(&topic.name)).collect()
            }
        };
        let partitions =
            topics.iter().flat_map(|topic| topic.partitions.iter().map(|one| ((topic.name.clone(), one.index), None)));
        self.session.request("assigning partitions", self.consumer.assign(partitions)).await
    }
}

/// No topic name has a comma, so commas separate alternatives, unless they may belong to a repetition such as `{1,3}`.
fn include_pattern(pattern: &str) -> String {
    if pattern.contains('{') { pattern.to_owned() } else { pattern.replace(',', "|") }
}

struct Printer {
    formatter: Formatter,
    skips_errors: bool,
    limit: i64,
    count: i64,
}

impl Printer {
    async fn run(&mut self, source: &mut Source<'_>, idle_max: Option<Duration>) -> Result<(), CliError> {
        let (mut stop, mut received_at) = (std::pin::pin!(stopped()), Instant::now());
        while self.count < self.limit {
            let records = tokio::select! {
                polled = source.poll() => polled?,
                () = &mut stop => break,
            };
            if records.is_empty() {
                if idle_max.is_some_and(|limit| received_at.elapsed() >= limit) {
                    break;
                }
                continue;
            }
            let (mut out, before) = (Vec::new(), self.count);
            let formatted = self.format(&records, &mut out);
            let written = write_through(&out);
            let printed = if written.is_ok() { usize::try_from(self.count - before).unwrap_or(0) } else { 0 };
            rewind(&source.consumer, &records, printed).await;
            match written {
                Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => break,
                written => written?,
            }
            formatted?;
            received_at = Instant::now();
        }
        Ok(())
    }

    fn format(&mut self, records: &ConsumerRecords, out: &mut Vec<u8>) -> Result<(), CliError> {
        for (partition, record) in records.iter().take(usize::try_from(self.limit - self.count).unwrap_or(usize::MAX)) {
            let start = out.len();
            if let Err(why) = self.formatter.write(partition.1, record, None, out) {
                out.truncate(start);
                let message =
                    format!("cannot format the record at offset {} of {}: {why}", record.offset, name(partition));
                if !self.skips_errors {
                    return Err(CliError::failed(format!("{message}; --skip-message-on-error skips such records")));
                }
                notice!("warning: {message}");
            }
            self.count += 1;
        }
        Ok(())
    }
}

/// Seeks back to the records that were not printed, so that they are not committed.
async fn rewind(consumer: &Consumer, records: &ConsumerRecords, printed: usize) {
    let mut firsts = BTreeMap::new();
    for (partition, record) in records.iter().skip(printed) {
        firsts.entry(partition).or_insert(record.offset);
    }
    for (partition, offset) in firsts {
        // A partition that was revoked meanwhile resumes at its committed offset.
        let _ = consumer.seek(partition.clone(), offset).await;
    }
}
