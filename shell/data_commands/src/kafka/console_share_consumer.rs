//! `kafka-console-share-consumer`: prints the records of a share group, and acknowledges only those that were printed.
//!
//! A failed acknowledgement prints a warning.

use super::console_consumer::{POLL_WAIT, formatter, idle_max, named_group};
use super::formatter::Formatter;
use std::time::{Duration, Instant};
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::Connector;
use terminal::kafka::output::say;
use terminal::notice;
use terminal::output::{name, write_through};
use terminal::session::Session;
use terminal::signal::stopped;
use terminal::table::printable;
use vltava_client::{
    AcknowledgeType, AcknowledgementResult, SHARE_CONSUMER, ShareConsumer, ShareConsumerConfig, ShareRecord,
};

const DEFAULT_ID: &str = "console-share-consumer";

pub const TOOL: Tool = Tool {
    name: "kafka-console-share-consumer",
    about: "Print the records of a share group",
    syntax: Syntax::Jopt,
    actions: "",
    options: "topic= group= max-messages= timeout-ms= reject release reject-message-on-error enable-systest-events \
        formatter= formatter-config= formatter-property|property+ key-deserializer= value-deserializer= \
        command-property|consumer-property+ command-config|consumer-config=",
    rules: &[ExactlyOne("topic"), AtMostOne("reject release")],
    run,
};

fn run(given: &Arguments) -> Result<(), CliError> {
    let limit = given.number::<i64>("max-messages")?.filter(|limit| *limit != -1);
    let mut printer = Printer {
        formatter: formatter(given)?,
        acknowledgement: match given.among("reject release").next() {
            Some("reject") => AcknowledgeType::Reject,
            Some(_) => AcknowledgeType::Release,
            None => AcknowledgeType::Accept,
        },
        rejects_errors: given.has("reject-message-on-error"),
        limit: limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(0)),
        idle_max: idle_max(given)?,
        count: 0,
    };
    let mut connector = Connector::new(given, SHARE_CONSUMER)?;
    let group = named_group(given, &connector)?;
    connector.set("group.id", group.as_deref().unwrap_or(DEFAULT_ID));
    connector.set("share.acknowledgement.mode", "explicit");
    connector.set_default("client.id", DEFAULT_ID);
    connector.wait = printer.idle_max;
    connector.run(async |session| {
        let failed = session.context("starting the share consumer");
        let options = ShareConsumerConfig::from_map(session.connection.of(SHARE_CONSUMER)).map_err(&failed)?.options;
        let consumer = session.client.share_consumer(options).map_err(&failed)?;
        consumer.set_acknowledgement_callback(warn_of_failure).map_err(&failed)?;
        consumer.subscribe([given.need("topic")?]).map_err(&failed)?;
        let result = printer.run(session, &consumer).await;
        // Closing commits the acknowledgements and releases all other records.
        let closed = session.request("leaving the share group", consumer.close()).await;
        notice!("Processed a total of {} messages", printer.count);
        result.and(closed)
    })?;
    if given.has("enable-systest-events") { say("shutdown_complete") } else { Ok(()) }
}

fn warn_of_failure(outcome: AcknowledgementResult) {
    if let Err(error) = outcome.result {
        let warning = format!("failed to acknowledge records of {}: {error}", name(&outcome.partition));
        notice!("warning: {}", printable(&warning));
    }
}

struct Printer {
    formatter: Formatter,
    acknowledgement: AcknowledgeType,
    rejects_errors: bool,
    limit: usize,
    idle_max: Option<Duration>,
    count: usize,
}

impl Printer {
    async fn run(&mut self, session: &Session, consumer: &ShareConsumer) -> Result<(), CliError> {
        let (mut stop, mut received_at) = (std::pin::pin!(stopped()), Instant::now());
        while self.count < self.limit {
            let records = tokio::select! {
                biased;
                () = &mut stop => break,
                polled = session.request("consuming", consumer.poll_up_to(self.limit - self.count, POLL_WAIT)) => polled?,
            };
            if records.is_empty() && self.idle_max.is_some_and(|limit| received_at.elapsed() >= limit) {
                break;
            }
            for record in &records {
                let Some(acknowledgement) = self.print(record)? else { return Ok(()) };
                consumer.acknowledge(record, acknowledgement).map_err(session.context("acknowledging a record"))?;
                (self.count, received_at) = (self.count + 1, Instant::now());
            }
        }
        Ok(())
    }

    /// How to acknowledge the record, or `None` if standard output has been closed.
    fn print(&self, record: &ShareRecord) -> Result<Option<AcknowledgeType>, CliError> {
        let mut out = Vec::new();
        if let Err(why) = self.formatter.write(record.partition.1, record, Some(record.delivery_count), &mut out) {
            let message =
                format!("cannot format the record at offset {} of {}: {why}", record.offset, name(&record.partition));
            if !self.rejects_errors {
                return Err(CliError::failed(format!("{message}; --reject-message-on-error rejects such records")));
            }
            notice!("warning: {message}");
            return Ok(Some(AcknowledgeType::Reject));
        }
        match write_through(&out) {
            Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(None),
            written => Ok(written.map(|()| Some(self.acknowledgement))?),
        }
    }
}
