//! `kafka-console-producer`: sends the lines of standard input to a topic.
//!
//! Unlike in Kafka's tool, bytes that are not UTF-8 are sent unchanged, and the property `compression.type` is honored.
//! `linger.ms`, `retries` and `request.timeout.ms` keep the client's defaults.

use super::line_reader::{LineReader, Lines};
use std::io::{IsTerminal, Read};
use terminal::error::CliError;
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::Connector;
use terminal::notice;
use terminal::output::write_out;
use terminal::session::Session;
use terminal::signal::stopped;
use tokio::sync::mpsc;
use vltava_client::{Bytes, DeliveryFuture, Error, PRODUCER, Producer, ProducerConfig, ProducerOptions};

const CHUNK_BYTES: usize = 64 << 10;
/// The most unacknowledged records before reading waits.
const UNCONFIRMED_MAX: usize = 100_000;
const READERS: [&str; 2] =
    ["org.apache.kafka.tools.LineMessageReader", "kafka.tools.ConsoleProducer$LineMessageReader"];

pub const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    about: "Produce records from standard input",
    syntax: Syntax::Jopt,
    actions: "",
    options: "topic= sync compression-codec? batch-size= max-partition-memory-bytes= message-send-max-retries= \
        retry-backoff-ms= timeout= request-required-acks= request-timeout-ms= metadata-expiry-ms= max-block-ms= \
        max-memory-bytes= socket-buffer-size= line-reader= reader-config= reader-property|property+ \
        command-property|producer-property+ command-config|producer.config= bootstrap-server|broker-list=",
    rules: &[ExactlyOne("topic")],
    run,
};

/// Options that stand for a producer property. The later one wins.
const PROPERTIES: [(&str, &str); 11] = [
    ("batch-size", "batch.size"),
    ("max-partition-memory-bytes", "batch.size"),
    ("message-send-max-retries", "retries"),
    ("retry-backoff-ms", "retry.backoff.ms"),
    ("timeout", "linger.ms"),
    ("request-required-acks", "acks"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("metadata-expiry-ms", "metadata.max.age.ms"),
    ("max-block-ms", "max.block.ms"),
    ("max-memory-bytes", "buffer.memory"),
    ("socket-buffer-size", "send.buffer.bytes"),
];

fn run(given: &Arguments) -> Result<(), CliError> {
    if let Some(class) = given.one("line-reader").filter(|class| !READERS.contains(class)) {
        return Err(given.usage(format!("cannot load the Java class {class}: only {} is built in", READERS[0])));
    }
    let mut properties = given.properties_file("reader-config")?;
    properties.insert("topic".to_owned(), given.need("topic")?.to_owned());
    properties.extend(given.properties("reader-property"));
    let reader = LineReader::new(properties)?;
    let mut connector = Connector::new(given, PRODUCER)?;
    connector.map_options(given, &PROPERTIES);
    connector.set_default("client.id", "console-producer");
    if given.has("compression-codec") {
        connector.set(
            "compression.type",
            given.one("compression-codec").filter(|codec| !codec.is_empty()).unwrap_or("gzip"),
        );
    }
    connector.wait = connector.duration("max.block.ms");
    connector.run(async |session| produce(session, &reader, given.has("sync")).await)
}

pub fn producer_options(session: &Session) -> Result<ProducerOptions, CliError> {
    let config = ProducerConfig::from_map(session.connection.of(PRODUCER));
    let options = config.map_err(session.context("reading the producer's properties"))?.options;
    // The tools report unacknowledged records themselves, and a second signal must end them at once.
    Ok(ProducerOptions { drop_timeout_ms: 0, ..options })
}

async fn produce(session: &Session, reader: &LineReader, is_sync: bool) -> Result<(), CliError> {
    let options = producer_options(session)?;
    let line_bytes_max = options.buffer_bytes.max(options.request_bytes_max);
    let producer = session.client.producer(options);
    let (sent, unconfirmed) = mpsc::channel(UNCONFIRMED_MAX);
    let sending = async {
        let result = tokio::select! {
            result = send_lines(&producer, reader, (!is_sync).then_some(sent), line_bytes_max) => result,
            () = stopped() => interrupted(),
        };
        producer.flush().await;
        result
    };
    let second_signal = async {
        stopped().await;
        stopped().await;
    };
    let (result, failures) = tokio::select! {
        done = async { tokio::join!(sending, count_failures(unconfirmed)) } => done,
        () = second_signal => return Err(CliError::failed("interrupted before all records were acknowledged")),
    };
    result?;
    match failures {
        0 => crate::produce::check_none_lost(&producer, &reader.topic),
        _ => Err(CliError::failed(format!("{failures} of the records for topic `{}` failed", reader.topic))),
    }
}

/// A signal is the normal end of typing, but a file that was cut short must not look complete.
fn interrupted() -> Result<(), CliError> {
    if std::io::stdin().is_terminal() {
        Ok(())
    } else {
        Err(CliError::failed("interrupted before the end of the input"))
    }
}

/// Without `sent`, each record is acknowledged before the next is read.
async fn send_lines(
    producer: &Producer,
    reader: &LineReader,
    sent: Option<mpsc::Sender<Result<DeliveryFuture, Error>>>,
    line_bytes_max: usize,
) -> Result<(), CliError> {
    let is_interactive = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let (mut chunks, mut lines, mut number) = (read_input(), Lines::default(), 0_u64);
    loop {
        if is_interactive {
            write_out(">")?;
        }
        let chunk = chunks.recv().await.transpose()?.unwrap_or_default();
        for line in lines.push(chunk.clone()) {
            number += 1;
            let failed = |why: String| CliError::failed(format!("line {number}: {why}; later lines were not sent"));
            match (producer.send(reader.record(line).map_err(failed)?).await, &sent) {
                // Every further line would wait as long.
                (Err(error @ Error::TimedOut { .. }), _) | (Err(error), None) => return Err(failed(error.to_string())),
                (Ok(sending), None) => sending.await.map(drop).map_err(|error| failed(error.to_string()))?,
                (sending, Some(sent)) => sent.send(sending).await.map_err(|error| failed(error.to_string()))?,
            }
        }
        if lines.partial.len() > line_bytes_max {
            return Err(CliError::failed(format!("line {} is longer than buffer.memory", number + 1)));
        }
        if chunk.is_empty() {
            return Ok(());
        }
    }
}

async fn count_failures(mut unconfirmed: mpsc::Receiver<Result<DeliveryFuture, Error>>) -> u64 {
    let (mut number, mut failures) = (0_u64, 0);
    while let Some(sending) = unconfirmed.recv().await {
        number += 1;
        if let Err(error) = async { sending?.await }.await {
            notice!("failed to send line {number}: {error}");
            failures += 1;
        }
    }
    failures
}

/// Reads on its own thread, so that records are sent while standard input blocks.
fn read_input() -> mpsc::Receiver<std::io::Result<Bytes>> {
    let (sender, chunks) = mpsc::channel(4);
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let chunk = match std::io::stdin().read(&mut buffer) {
                Ok(0) => return,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                read => read.map(|length| Bytes::copy_from_slice(&buffer[..length])),
            };
            if sender.blocking_send(chunk).is_err() {
                return;
            }
        }
    });
    chunks
}
