//! Reads failed records from their source partitions, for dead letters that are not copies.

use super::POLL_WAIT;
use super::letter::{Failure, is_copy, is_of_other_topic};
use crate::error::OperationError;
use crate::session::AdminSession;
use std::collections::BTreeMap;
use std::time::Instant;
use vltava_client::{
    ConsumedRecord, Consumer, ConsumerOptions, Error, ErrorCode, Offset, OffsetAt, Reset, Resource, Text, TopicId,
    TopicPartition,
};

/// The partitions whose last poll is kept. Each holds about one fetch, 1 MiB.
const CACHED_MAX: usize = 32;
/// How far a record's timestamp may be ahead of the broker's clock.
const AHEAD_CONFIG: &str = "message.timestamp.after.max.ms";
/// Allowed between the brokers that wrote a record and its letter.
const CLOCK_SKEW_MS: i64 = 300_000;

pub struct Originals<'a> {
    session: &'a dyn AdminSession,
    consumer: Consumer,
    /// Failures tend to come in runs, so the next one is often in the same poll.
    cached: BTreeMap<TopicPartition, Polled>,
    /// The `AHEAD_CONFIG` that was read last, and its topic.
    ahead_ms_max: Option<(Text, i64)>,
}

#[derive(Default)]
struct Polled {
    topic_id: TopicId,
    records: Vec<ConsumedRecord>,
}

impl<'a> Originals<'a> {
    pub fn new(session: &'a dyn AdminSession) -> Originals<'a> {
        // A fetch that waits at the end of one partition would delay the next lookup.
        let options = ConsumerOptions {
            reset: Reset::None,
            read_committed: true,
            fetch_wait_ms: 10,
            ..ConsumerOptions::default()
        };
        Originals { session, consumer: session.client().consumer(options), cached: BTreeMap::new(), ahead_ms_max: None }
    }

    /// The key, value and headers of the failed record. `None` if retention, compaction or a deletion has removed it,
    /// or its transaction was aborted.
    pub async fn of(
        &mut self,
        letter: &ConsumedRecord,
        failure: &Failure,
    ) -> Result<Option<ConsumedRecord>, OperationError> {
        if is_copy(letter) {
            return Ok(Some(letter.clone()));
        }
        let Some((topic_id, record)) = self.at_source(failure).await? else { return Ok(None) };
        let is_other = is_of_other_topic(letter, topic_id) || self.is_newer(&record, letter, &failure.source.0).await;
        Ok((!is_other).then_some(record))
    }

    /// Whether the record was provably written after the letter. Its topic was then recreated or truncated, and it is not
    /// the one that failed. This is the only evidence for a letter without a topic id.
    async fn is_newer(&mut self, record: &ConsumedRecord, letter: &ConsumedRecord, topic: &Text) -> bool {
        let ahead_ms = record.timestamp.0.saturating_sub(letter.timestamp.0).saturating_sub(CLOCK_SKEW_MS);
        if ahead_ms <= 0 || letter.timestamp.0 < 0 {
            return false;
        }
        if self.ahead_ms_max.as_ref().is_none_or(|(known, _)| known != topic) {
            // Dead letters do not require the permission to describe the topic's configuration.
            let configs = self.session.client().configs(Resource::Topic(topic.clone())).await.unwrap_or_default();
            let value = configs.into_iter().find(|config| config.name == AHEAD_CONFIG).and_then(|config| config.value);
            self.ahead_ms_max = Some((topic.clone(), value.and_then(|value| value.parse().ok()).unwrap_or(i64::MAX)));
        }
        self.ahead_ms_max.as_ref().is_some_and(|(_, ms_max)| ahead_ms > *ms_max)
    }

    async fn at_source(&mut self, failure: &Failure) -> Result<Option<(TopicId, ConsumedRecord)>, OperationError> {
        let Failure { source, offset, .. } = failure;
        let find = |polled: &Polled| {
            Some((polled.topic_id, polled.records.iter().find(|record| record.offset == *offset)?.clone()))
        };
        if let Some(found) = self.cached.get(source).and_then(find) {
            return Ok(Some(found));
        }
        let polled = match self.fetch_with_id(source, *offset).await {
            Err(Error::OutOfRange { .. }) => Polled::default(),
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Polled::default(),
            result => result.map_err(self.session.context(format!("reading {}", super::location(source, *offset))))?,
        };
        let found = find(&polled);
        if self.cached.len() >= CACHED_MAX {
            self.cached.clear();
        }
        self.cached.insert(source.clone(), polled);
        Ok(found)
    }

    /// The id is read last, so that the records of a recreated topic never get the id of its predecessor.
    async fn fetch_with_id(&self, source: &TopicPartition, offset: Offset) -> Result<Polled, Error> {
        let records = self.fetch(source, offset).await?;
        if records.is_empty() {
            return Ok(Polled::default());
        }
        Ok(Polled { topic_id: self.session.client().topic(source.0.clone()).await?.id, records })
    }

    /// The first records at or after an offset.
    async fn fetch(&self, source: &TopicPartition, offset: Offset) -> Result<Vec<ConsumedRecord>, Error> {
        let ends = self.session.client().list_offsets([source.clone()], OffsetAt::Latest).await?;
        if ends.get(source).is_none_or(|end| *end <= Some(offset)) {
            return Ok(Vec::new());
        }
        self.consumer.assign([(source.clone(), Some(offset))]).await?;
        self.consumer.seek(source.clone(), offset).await?;
        let started = Instant::now();
        while started.elapsed() < self.session.stall_limit() {
            let records = self.consumer.poll(POLL_WAIT).await?;
            if !records.is_empty() || self.consumer.position(source)? > Some(offset) {
                return Ok(records.iter().map(|(_, record)| record.clone()).collect());
            }
        }
        let problem = self.consumer.last_error().unwrap_or_else(|| "it waits for the end of a transaction".to_owned());
        Err(Error::TimedOut { problem: Some(problem) })
    }
}
