//! `vltava consume --share-group`: prints the records of a share group, and acknowledges each one after it is written.
//!
//! Records that could not be written are released, and the command fails if an acknowledgement does.

use super::decode::Decoder;
use super::{Consume, OUT_BYTES, POLL_WAIT};
use crate::template::Template;
use indicatif::ProgressBar;
use operations::record_json;
use std::io::{ErrorKind, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use terminal::error::CliError;
use terminal::output::write_through;
use terminal::progress::Unit;
use terminal::session::Session;
use terminal::signal::stopped;
use terminal::table::printable;
use vltava_client::{
    AcknowledgeType, AcknowledgementMode, AcknowledgementResult, AcquireMode, CONSUMER, Error, SHARE_CONSUMER,
    ShareConsumer, ShareConsumerConfig, ShareConsumerOptions, ShareRecord,
};

pub fn run(command: &Consume, group: &str) -> Result<(), CliError> {
    for (is_given, flag, config) in [
        (command.from_beginning, "--from-beginning", "share.auto.offset.reset=earliest"),
        (command.read_committed, "--read-committed", "share.isolation.level=read_committed"),
        (command.read_uncommitted, "--read-uncommitted", "share.isolation.level=read_uncommitted"),
    ] {
        if is_given {
            let hint = format!(
                "a new group does that by default; otherwise run `vltava config alter --group {group} {config}`"
            );
            return Err(CliError::usage(format!("{flag} cannot be used with --share-group: {hint}")));
        }
    }
    // Consumer properties get as far as the share consumer's parser, whose errors name their replacements.
    let clients = CONSUMER | SHARE_CONSUMER;
    command.connection.clone().run_as(clients, async |session| consume(command, session, group).await)
}

async fn consume(command: &Consume, session: &Session, group: &str) -> Result<(), CliError> {
    let options = options(command, session, group)?;
    let topics = command.topics(session).await?;
    let decoder = command.decoding.decoder(session).await?;
    let joining = session.context("joining the share group");
    let consumer = session.client.share_consumer(options).map_err(&joining)?;
    let failed = Arc::new(AtomicUsize::new(0));
    let counter = failed.clone();
    consumer.set_acknowledgement_callback(move |outcome| warn_of_failure(outcome, &counter)).map_err(&joining)?;
    consumer.subscribe(topics.into_iter().map(|topic| topic.name)).map_err(&joining)?;
    let is_terminal = std::io::stdout().is_terminal();
    let bar = if is_terminal { ProgressBar::hidden() } else { session.bar(command.max_messages, Unit::Items) };
    let mut printer = Printer { command, session, decoder, consumer, template: command.template(), records: 0, bar };
    let result = printer.run().await;
    printer.bar.finish_and_clear();
    // Closing commits the printed records and releases all others.
    let closed = printer.consumer.close().await;
    printer.decoder.iter().for_each(Decoder::print_summary);
    command.print_tally(printer.records);
    result?;
    match failed.load(Ordering::Relaxed) {
        0 => closed.map_err(session.context("leaving the share group")),
        count => Err(CliError::failed(format!(
            "failed to acknowledge {count} of the printed records: they may be delivered again"
        ))),
    }
}

fn options(command: &Consume, session: &Session, group: &str) -> Result<ShareConsumerOptions, CliError> {
    for (name, instead) in [
        ("group.id", "use --share-group"),
        ("share.acknowledgement.mode", "printed records are accepted, unless you use --release or --reject"),
    ] {
        if session.connection.given(name) {
            return Err(CliError::usage(format!("the property {name} is not supported by this command: {instead}")));
        }
    }
    let config = ShareConsumerConfig::from_map(session.connection.of(CONSUMER | SHARE_CONSUMER));
    let mut options = config.map_err(session.context("reading client properties"))?.options;
    // Records that are acquired but never printed would lose a delivery attempt.
    if command.max_messages.is_some() && !session.connection.given("share.acquire.mode") {
        options.acquire_mode = AcquireMode::RecordLimit;
    }
    Ok(ShareConsumerOptions { group_id: group.into(), acknowledgement_mode: AcknowledgementMode::Explicit, ..options })
}

fn warn_of_failure(outcome: AcknowledgementResult, failed: &AtomicUsize) {
    let Err(error) = outcome.result else { return };
    failed.fetch_add(outcome.offsets.len(), Ordering::Relaxed);
    let (topic, partition) = outcome.partition;
    eprintln!("warning: {}", printable(&format!("failed to acknowledge records of {topic}-{partition}: {error}")));
}

struct Printer<'a> {
    command: &'a Consume,
    session: &'a Session,
    decoder: Option<Decoder<'a>>,
    consumer: ShareConsumer,
    template: Template,
    records: u64,
    bar: ProgressBar,
}

impl Printer<'_> {
    async fn run(&mut self) -> Result<(), CliError> {
        let (mut stop, mut last_record_at) = (std::pin::pin!(stopped()), Instant::now());
        while self.command.max_messages != Some(self.records) {
            let remaining = self.command.max_messages.and_then(|max| usize::try_from(max - self.records).ok());
            let records = tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                polled = self.consumer.poll_up_to(remaining.unwrap_or(usize::MAX), POLL_WAIT) => polled,
            };
            let records = records.map_err(self.session.context("consuming"))?;
            if records.is_empty() {
                match self.command.idle_result(last_record_at, self.records) {
                    Some(result) => return result,
                    None => continue,
                }
            }
            let (printed, decoded) = match self.print(&records).await {
                // It is unknown how much the reader received, so the records are released.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                written => written?,
            };
            self.acknowledge(&records[..printed]).map_err(self.session.context("acknowledging records"))?;
            decoded?;
            last_record_at = Instant::now();
        }
        Ok(())
    }

    /// Returns how many records were printed, and why the next one could not be decoded.
    async fn print(&mut self, records: &[ShareRecord]) -> std::io::Result<(usize, Result<(), CliError>)> {
        let (mut out, is_json) = (Vec::new(), self.session.connection.json);
        for (printed, record) in records.iter().enumerate() {
            let (partition, count) = (&record.partition, record.delivery_count);
            match &mut self.decoder {
                Some(decoder) => match decoder.decode(partition, record).await {
                    Ok(Some(readable)) if is_json => readable.json_line(partition, Some(count), &mut out),
                    Ok(Some(readable)) => self.template.print_delivery(partition, &readable.record, count, &mut out),
                    Ok(None) => unreachable!("--field conflicts with --share-group"),
                    Err(problem) => return write_through(&out).map(|()| (printed, Err(problem))),
                },
                None if is_json => {
                    let mut line = record_json::json(partition, record);
                    line["delivery_count"] = count.into();
                    out.extend(format!("{line}\n").bytes());
                }
                None => self.template.print_delivery(partition, record, count, &mut out),
            }
            if out.len() >= OUT_BYTES {
                write_through(&out)?;
                out.clear();
            }
        }
        write_through(&out).map(|()| (records.len(), Ok(())))
    }

    fn acknowledge(&mut self, records: &[ShareRecord]) -> Result<(), Error> {
        let kind = match (self.command.release, self.command.reject) {
            (true, _) => AcknowledgeType::Release,
            (false, true) => AcknowledgeType::Reject,
            (false, false) => AcknowledgeType::Accept,
        };
        self.records += records.len() as u64;
        self.bar.inc(records.len() as u64);
        records.iter().try_for_each(|record| self.consumer.acknowledge(record, kind))
    }
}
