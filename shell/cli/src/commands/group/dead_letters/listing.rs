//! Scans a dead-letter topic for one group's letters without changing anything, and prints them.

use super::letter::{Failure, is_of_group, without_error_headers};
use super::originals::Originals;
use super::{POLL_WAIT, Queue, location, stall_limit};
use crate::error::CliError;
use crate::output::write_out;
use crate::record_json;
use crate::session::Session;
use crate::table::{Table, printable};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Instant;
use vltava_client::{Bytes, ConsumedRecord, Consumer, ConsumerOptions, Error, Offset, Reset, Spot};

/// A table is held in memory to align it, so it has a default limit.
const TABLE_ROWS: u64 = 1000;
const PREVIEW_CHARS: usize = 40;

/// A dead letter and the record that it stands for.
pub struct Entry {
    pub spot: Spot,
    pub letter: ConsumedRecord,
    /// `None` if the error headers are invalid.
    pub failure: Option<Failure>,
    /// `None` if the record is gone too.
    pub original: Option<ConsumedRecord>,
}

impl Entry {
    pub async fn read(spot: Spot, letter: ConsumedRecord, originals: &mut Originals<'_>) -> Result<Entry, CliError> {
        let failure = Failure::read(&letter);
        let original = match &failure {
            Some(failure) => originals.of(&letter, failure).await?,
            None => None,
        };
        Ok(Entry { spot, letter, failure, original })
    }

    fn status(&self, pending: &BTreeMap<Spot, Range<Offset>>) -> &'static str {
        match self {
            _ if pending.get(&self.spot).is_none_or(|range| self.letter.offset < range.start) => "processed",
            Entry { failure: None, .. } => "invalid",
            Entry { original: None, .. } => "gone",
            Entry { .. } => "pending",
        }
    }

    fn row(&self, status: &str) -> Value {
        let (failure, record) = (self.failure.as_ref(), self.original.as_ref().unwrap_or(&self.letter));
        let time = jiff::Timestamp::from_millisecond(self.letter.timestamp.0).ok();
        json!([
            location(&self.spot, self.letter.offset),
            time.map(|time| format!("{time:.0}")),
            failure.map(|failure| location(&failure.source, failure.offset)),
            failure.and_then(|failure| failure.delivery_count),
            status,
            preview(record.key.as_ref()),
            preview(record.value.as_ref()),
            failure.and_then(|failure| failure.message.as_ref()),
        ])
    }

    /// The letter as `vltava consume --json` prints it, with the original's key, value and headers.
    fn json(&self, status: &str) -> Value {
        let (failure, record) = (self.failure.as_ref(), self.original.as_ref().unwrap_or(&self.letter));
        let (key, value, headers) = (record.key.clone(), record.value.clone(), without_error_headers(record));
        let mut json = record_json::json(&self.spot, &ConsumedRecord { key, value, headers, ..self.letter.clone() });
        let source = |Failure { source, offset, .. }: &Failure| json!({ "topic": source.0.as_str(), "partition": source.1.0, "offset": offset.0 });
        json["source"] = json!(failure.map(source));
        json["delivery_count"] = json!(failure.and_then(|failure| failure.delivery_count));
        json["error"] = json!(failure.and_then(|failure| failure.message.as_ref()));
        json["status"] = json!(status);
        json
    }
}

fn preview(field: Option<&Bytes>) -> Option<String> {
    let text = String::from_utf8_lossy(field?);
    Some(match text.char_indices().nth(PREVIEW_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    })
}

pub async fn run(session: &Session, queue: &Queue<'_>, limit: Option<u64>, is_all: bool) -> Result<(), CliError> {
    let pending = queue.pending(session).await?;
    let mut scan = Scan::new(session, queue, if is_all { queue.retained.clone() } else { pending.clone() });
    let mut table = Table::new("letter, time, source, >deliveries, status, key, value, error");
    let default_limit = if session.connection.json { u64::MAX } else { TABLE_ROWS };
    for _ in 0..limit.unwrap_or(default_limit) {
        let Some(entry) = scan.next().await? else { break };
        match session.connection.json {
            true => write_out(format!("{}\n", entry.json(entry.status(&pending))))?,
            false => table.row(entry.row(entry.status(&pending))),
        }
    }
    if session.connection.json {
        return Ok(());
    }
    let which = if is_all { "" } else { "pending " };
    session.show(&table, &printable(&format!("no {which}dead letters of group {} in {}", queue.group, queue.topic)))?;
    if limit.is_none() && scan.next().await?.is_some() {
        write_out(format!("only the first {TABLE_ROWS} letters are shown: use --max-messages or --json\n"))?;
    }
    Ok(())
}

/// Yields a group's letters in these ranges, one partition after another.
pub struct Scan<'a> {
    session: &'a Session,
    queue: &'a Queue<'a>,
    consumer: Consumer,
    originals: Originals<'a>,
    /// What has not been polled yet.
    ranges: BTreeMap<Spot, Range<Offset>>,
    polled: VecDeque<(Spot, ConsumedRecord)>,
}

impl<'a> Scan<'a> {
    pub fn new(session: &'a Session, queue: &'a Queue<'a>, mut ranges: BTreeMap<Spot, Range<Offset>>) -> Scan<'a> {
        ranges.retain(|_, range| !range.is_empty());
        let options = ConsumerOptions { reset: Reset::Earliest, fetch_wait_ms: 10, ..ConsumerOptions::default() };
        let (consumer, originals) = (session.client.consumer(options), Originals::new(session));
        Scan { session, queue, consumer, originals, ranges, polled: VecDeque::new() }
    }

    pub async fn next(&mut self) -> Result<Option<Entry>, CliError> {
        loop {
            if let Some((spot, letter)) = self.polled.pop_front() {
                return Entry::read(spot, letter, &mut self.originals).await.map(Some);
            }
            let Some((spot, range)) = self.ranges.pop_first() else { return Ok(None) };
            let failed = self.session.context(format!("reading {}", location(&spot, range.start)));
            let position = self.poll(&spot, &range).await.map_err(failed)?;
            if position < range.end {
                self.ranges.insert(spot, position..range.end);
            }
        }
    }

    /// Polls until the position advances, and returns it.
    async fn poll(&mut self, spot: &Spot, range: &Range<Offset>) -> Result<Offset, Error> {
        if !self.consumer.assignment()?.contains(spot) {
            self.consumer.assign([(spot.clone(), Some(range.start))]).await?;
        }
        let started = Instant::now();
        while started.elapsed() < stall_limit(self.session) {
            let records = self.consumer.poll(POLL_WAIT).await?;
            let letters =
                records.iter().filter(|(_, record)| record.offset < range.end && is_of_group(record, self.queue.group));
            self.polled.extend(letters.map(|(spot, record)| (spot.clone(), record.clone())));
            if let Some(position) = self.consumer.position(spot)?.filter(|position| *position > range.start) {
                return Ok(position);
            }
        }
        Err(Error::TimedOut { problem: self.consumer.last_error() })
    }
}
