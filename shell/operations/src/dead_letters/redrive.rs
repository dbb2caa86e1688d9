//! Sends dead letters back to their source partitions.
//!
//! Each letter is sent, confirmed and then committed before the next one, so a crash repeats at most one. A transaction
//! would not do better: a share group that reads uncommitted records would receive every aborted attempt.
//! The command joins the position group as a member, so that concurrent runs never hold the same partition.

use super::letter::{Failure, is_of_group, without_error_headers};
use super::originals::Originals;
use super::scan::{Entry, Scan};
use super::{POLL_WAIT, Queue, location};
use crate::error::OperationError;
use crate::session::{AdminSession, Frontend, Progress, Unit};
use crate::text::{count, printable};
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::Poll;
use std::time::{Duration, Instant};
use vltava_client::{
    AutoOffsetReset, Codec, Consumer, ConsumerOptions, Error, ErrorCode, GroupOptions, Offset, Producer,
    ProducerOptions, ProducerRecord, Text, Topic, TopicPartition,
};

/// How long the partitions of a killed run stay assigned to it.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Few enough to be sent within `max.poll.interval.ms`.
const POLL_RECORDS: usize = 100;
/// Above any default limit of a topic, so that the broker decides whether a record is too large.
const REQUEST_BYTES_MAX: usize = 100 << 20;

/// Counts the letters that were processed, and checks where they go.
struct Tally<'a> {
    session: &'a dyn AdminSession,
    queue: &'a Queue<'a>,
    limit: u64,
    topics: BTreeMap<Text, Topic>,
    summary: Summary,
    bar: Box<dyn Progress>,
}

/// What a run sent back, or what a dry run would.
#[derive(Default)]
pub struct Summary {
    /// The records for each source topic.
    pub sent: BTreeMap<Text, usize>,
    pub skipped: usize,
    /// Why the run ended early.
    pub failure: Option<OperationError>,
}

impl Summary {
    pub fn records(&self) -> usize {
        self.sent.values().sum()
    }

    /// Fails if the run ended early, or if it had to skip letters.
    pub fn result(&self, is_execute: bool) -> Result<(), OperationError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        if is_execute && self.skipped > 0 {
            return Err(OperationError::failed(format!(
                "{} could not be sent back",
                count(self.skipped, "dead letter")
            )));
        }
        Ok(())
    }
}

pub async fn run(session: &dyn AdminSession, queue: &Queue<'_>, limit: Option<u64>, is_execute: bool) -> Summary {
    let (limit, bar) = (limit.unwrap_or(u64::MAX), session.progress(None, Unit::Items));
    let mut tally = Tally { session, queue, limit, topics: BTreeMap::new(), summary: Summary::default(), bar };
    let result = if is_execute { execute(&mut tally).await } else { dry_run(&mut tally).await };
    tally.bar.finish();
    Summary { failure: result.err(), ..tally.summary }
}

async fn dry_run(tally: &mut Tally<'_>) -> Result<(), OperationError> {
    let mut scan = Scan::new(tally.session, tally.queue, tally.queue.pending(tally.session).await?);
    while !tally.is_full() {
        let Some(entry) = scan.next().await? else { break };
        let topic = tally.record_for(&entry).await?.map(|record| record.topic);
        tally.add(topic);
    }
    Ok(())
}

async fn execute(tally: &mut Tally<'_>) -> Result<(), OperationError> {
    if tally.queue.retained.values().all(std::ops::Range::is_empty) {
        return Ok(());
    }
    let mut redrive = Redrive::new(tally);
    let result = redrive.run().await;
    // Each position is already committed, and a member that fails to leave expires.
    let _ = redrive.consumer.close().await;
    result
}

struct Redrive<'a, 'b> {
    tally: &'b mut Tally<'a>,
    consumer: Consumer,
    producer: Producer,
    originals: Originals<'a>,
    /// What this run has committed.
    committed: BTreeMap<TopicPartition, Offset>,
}

impl<'a, 'b> Redrive<'a, 'b> {
    fn new(tally: &'b mut Tally<'a>) -> Redrive<'a, 'b> {
        let session = tally.session;
        let group = GroupOptions {
            id: Text::from(tally.queue.position_group.as_str()),
            session_timeout_ms: ms(SESSION_TIMEOUT),
            heartbeat_ms: ms(SESSION_TIMEOUT / 10),
            auto_commit_ms: None,
            ..GroupOptions::default()
        };
        let (group, reset, poll_records_max) = (Some(group), AutoOffsetReset::Earliest, POLL_RECORDS);
        // It must read the same letters as a dry run.
        let options = ConsumerOptions { group, read_committed: false, reset, poll_records_max, ..Default::default() };
        let consumer = session.client().consumer(options);
        let (producer, originals) = (producer(session, Codec::None), Originals::new(session));
        Redrive { tally, consumer, producer, originals, committed: BTreeMap::new() }
    }

    fn has_joined(&self) -> bool {
        self.consumer.group_metadata().ok().flatten().is_some_and(|group| group.generation > 0)
    }

    async fn run(&mut self) -> Result<(), OperationError> {
        let (session, queue) = (self.tally.session, self.tally.queue);
        let failed = session.context(format!("reading topic `{}` as group `{}`", queue.topic, queue.position_group));
        let mut stop = pin!(session.stopped());
        let retry = retry_advice(session.frontend());
        // A signal takes effect between letters, never between sending one and committing it.
        let mut check_signal = async || match std::future::poll_fn(|cx| Poll::Ready(stop.as_mut().poll(cx))).await {
            Poll::Ready(()) => Err(OperationError::failed(format!("interrupted: {retry} to continue"))),
            Poll::Pending => Ok(()),
        };
        self.consumer.subscribe(queue.topics.clone()).await.map_err(&failed)?;
        let (mut pending, mut progress_at) = (queue.pending(session).await?, Instant::now());
        // The position expires some time after the group last had a member, so even a run without letters joins it.
        while !pending.is_empty() || !self.has_joined() {
            check_signal().await?;
            let records = self.consumer.poll(POLL_WAIT).await.map_err(&failed)?;
            for (partition, letter) in records.iter().filter(|(_, letter)| is_of_group(letter, queue.group)) {
                if queue.retained.get(partition).is_some_and(|range| letter.offset < range.end) {
                    check_signal().await?;
                    let entry = Entry::read(partition.clone(), letter.clone(), &mut self.originals).await?;
                    self.send(&entry).await?;
                    if self.tally.is_full() {
                        return Ok(());
                    }
                }
            }
            self.commit_positions(&pending).await?;
            // Partitions that another run holds count too: it may stop before their end.
            let remaining = queue.pending(session).await?;
            if remaining != pending {
                (pending, progress_at) = (remaining, Instant::now());
            } else if progress_at.elapsed() > session.stall_limit() + SESSION_TIMEOUT {
                return Err(failed(Error::TimedOut { problem: self.consumer.last_error() }));
            }
        }
        Ok(())
    }

    async fn send(&mut self, entry: &Entry) -> Result<(), OperationError> {
        let record = self.tally.record_for(entry).await?;
        let topic = record.as_ref().map(|record| record.topic.clone());
        if let Some(record) = record {
            let doing =
                format!("sending {} to topic `{}`", location(&entry.partition, entry.letter.offset), record.topic);
            self.tally
                .session
                .request(doing, self.deliver(record))
                .await
                .map_err(|error| self.tally.with_skip_hint(entry, error))?;
        }
        self.tally.add(topic);
        self.commit(BTreeMap::from([(entry.partition.clone(), entry.letter.offset.next())])).await
    }

    /// Its producer may have compressed a record that is too large, with an unknown codec.
    async fn deliver(&self, record: ProducerRecord) -> Result<(), Error> {
        let send = async |producer: &Producer| producer.send(record.clone()).await?.await.map(drop);
        let mut result = send(&self.producer).await;
        for codec in [Codec::Gzip, Codec::Zstd, Codec::Lz4] {
            let code = result.as_ref().err().and_then(Error::code);
            if matches!(code, Some(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE)) {
                result = send(&producer(self.tally.session, codec)).await;
            }
        }
        result
    }

    /// Moves past other groups' letters, transaction markers and gaps, up to the end that the topic had at the start.
    async fn commit_positions(
        &mut self,
        pending: &BTreeMap<TopicPartition, std::ops::Range<Offset>>,
    ) -> Result<(), OperationError> {
        let (session, queue) = (self.tally.session, self.tally.queue);
        let positions = session.request("reading the consumer's positions", self.consumer.positions()).await?;
        let mut offsets = BTreeMap::new();
        for (partition, position) in positions {
            let Some(range) = pending.get(&partition) else { continue };
            let offset = position.min(range.end);
            if offset > range.start && Some(&offset) > self.committed.get(&partition) {
                offsets.insert(partition, offset);
            }
        }
        if offsets.is_empty() {
            return Ok(());
        }
        // Before a rebalance, a run that started later may have committed beyond this run's end.
        let still_pending = queue.pending(session).await?;
        offsets.retain(|partition, _| still_pending.contains_key(partition));
        if offsets.is_empty() { Ok(()) } else { self.commit(offsets).await }
    }

    async fn commit(&mut self, offsets: BTreeMap<TopicPartition, Offset>) -> Result<(), OperationError> {
        let group = &self.tally.queue.position_group;
        let doing = format!("committing the position as group `{group}` (the next run may repeat the last letter)");
        self.tally.session.request(doing, self.consumer.commit(offsets.clone())).await?;
        self.committed.extend(offsets);
        Ok(())
    }
}

fn producer(session: &dyn AdminSession, codec: Codec) -> Producer {
    let mut options = ProducerOptions {
        linger_ms: 0,
        codec: (codec, codec.default_level()),
        request_bytes_max: REQUEST_BYTES_MAX,
        buffer_bytes: REQUEST_BYTES_MAX,
        delivery_timeout_ms: ms(session.stall_limit()),
        // An offset is committed only after its record was acknowledged.
        drop_timeout_ms: 0,
        ..ProducerOptions::default()
    };
    options.cluster.allow_auto_create_topics = false;
    session.client().producer(options)
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Tally<'_> {
    /// The record to send, or `None` with a warning if the letter can never be sent.
    async fn record_for(&mut self, entry: &Entry) -> Result<Option<ProducerRecord>, OperationError> {
        let why = match (&entry.failure, &entry.original) {
            (None, _) => "its error headers do not name a source".to_owned(),
            (Some(Failure { source, offset, .. }), None) if entry.is_undecided => {
                let why = format!("an open transaction holds back {}", location(source, *offset));
                return Err(self.with_skip_hint(entry, OperationError::failed(why)));
            }
            (Some(Failure { source, offset, .. }), None) => {
                format!("it is not a copy, and {} is gone or aborted", location(source, *offset))
            }
            (Some(Failure { source: (name, index), .. }), Some(original)) => match self.topic(name).await {
                Err(error) => return Err(self.with_skip_hint(entry, error)),
                Ok(topic) if topic.is_internal => format!("its source `{name}` is an internal topic"),
                Ok(topic) => {
                    // With the original timestamp, Kafka's retention could delete the record before it is delivered.
                    return Ok(Some(ProducerRecord {
                        topic: name.clone(),
                        partition: topic.partition(*index).map(|partition| partition.index),
                        timestamp: None,
                        key: original.key.clone(),
                        value: original.value.clone(),
                        headers: without_error_headers(original),
                    }));
                }
            },
        };
        self.bar.warn(&format!("skipping {}: {why}", location(&entry.partition, entry.letter.offset)));
        Ok(None)
    }

    async fn topic(&mut self, name: &Text) -> Result<&Topic, OperationError> {
        if !self.topics.contains_key(name) {
            let topic = self.session.client().topic(name.clone()).await.map_err(|error| match error.code() {
                Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    OperationError::missing(format!("the source topic `{name}` does not exist"))
                }
                _ => self.session.context(format!("describing topic `{name}`"))(error),
            })?;
            self.topics.insert(name.clone(), topic);
        }
        Ok(&self.topics[name])
    }

    /// A letter that may succeed later stops the run, since the position cannot pass it without losing it.
    fn with_skip_hint(&self, entry: &Entry, error: OperationError) -> OperationError {
        let ((topic, partition), offset) = (&entry.partition, entry.letter.offset);
        let (frontend, group, next) = (self.session.frontend(), &self.queue.position_group, offset.next());
        let skip = match frontend {
            Frontend::CommandLine => {
                format!("with `vltava group reset-offsets {group} --to {topic}:{partition}={next} --execute`")
            }
            Frontend::Console => format!("by resetting group `{group}` to offset {next} in that partition"),
        };
        let hint = format!(
            "fix that and {}, or skip {} {skip}, which also skips the pending letters before it",
            retry_advice(frontend),
            location(&entry.partition, offset),
        );
        error.map_message(|why| format!("{why}; {}", printable(&hint)))
    }

    fn add(&mut self, destination: Option<Text>) {
        match destination {
            Some(topic) => *self.summary.sent.entry(topic).or_default() += 1,
            None => self.summary.skipped += 1,
        }
        self.bar.set_position(self.processed() as u64);
    }

    fn processed(&self) -> usize {
        self.summary.records() + self.summary.skipped
    }

    fn is_full(&self) -> bool {
        self.processed() as u64 >= self.limit
    }
}

fn retry_advice(frontend: Frontend) -> &'static str {
    match frontend {
        Frontend::CommandLine => "run the command again",
        Frontend::Console => "send the letters back again",
    }
}
