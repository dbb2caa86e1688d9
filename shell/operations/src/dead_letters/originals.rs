//! Reads failed records from their source partitions, for dead letters that are not copies.

use super::POLL_WAIT;
use super::letter::{Failure, is_copy, is_of_other_topic};
use crate::error::OperationError;
use crate::session::AdminSession;
use std::collections::BTreeMap;
use std::time::Instant;
use vltava_client::batches::{FetchBatches, Visibility};
use vltava_client::{
    AutoOffsetReset, ConfigEntry, ConfigResource, ConsumedRecord, Consumer, ConsumerOptions, Error, ErrorCode, Offset,
    OffsetSpec, Text, TopicId, TopicPartition,
};

/// The partitions whose last poll is kept. Each holds about one fetch, 1 MiB.
const CACHED_MAX: usize = 32;
/// How far a record's timestamp may be ahead of the broker's clock.
const AHEAD_CONFIG: &str = "message.timestamp.after.max.ms";
/// Allowed between the brokers that wrote a record and its letter.
const CLOCK_SKEW_MS: i64 = 300_000;

pub enum Original {
    Found(ConsumedRecord),
    /// Retention, compaction or a deletion has removed it, or its transaction was aborted.
    Gone,
    /// It belongs to a transaction whose outcome is not known yet.
    Undecided,
}

pub struct Originals<'a> {
    session: &'a dyn AdminSession,
    consumer: Consumer,
    /// For a record that is not transactional, but follows an open transaction.
    uncommitted: Consumer,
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
        let [consumer, uncommitted] = [true, false].map(|read_committed| {
            // A fetch that waits at the end of one partition would delay the next lookup.
            let options = ConsumerOptions { read_committed, fetch_wait_ms: 10, ..ConsumerOptions::default() };
            session.client().consumer(ConsumerOptions { reset: AutoOffsetReset::None, ..options })
        });
        Originals { session, consumer, uncommitted, cached: BTreeMap::new(), ahead_ms_max: None }
    }

    /// The key, value and headers of the failed record.
    pub async fn of(&mut self, letter: &ConsumedRecord, failure: &Failure) -> Result<Original, OperationError> {
        if is_copy(letter) {
            return Ok(Original::Found(letter.clone()));
        }
        let Failure { source, offset, .. } = failure;
        if self.cached.get(source).and_then(|polled| polled.find(*offset)).is_none() {
            let Some(polled) = self.poll(source, *offset).await? else { return Ok(Original::Undecided) };
            if self.cached.len() >= CACHED_MAX {
                self.cached.clear();
            }
            self.cached.insert(source.clone(), polled);
        }
        let polled = &self.cached[source];
        let Some(record) = polled.find(*offset).cloned() else { return Ok(Original::Gone) };
        let is_other = is_of_other_topic(letter, polled.topic_id) || self.is_newer(&record, letter, &source.0).await;
        Ok(if is_other { Original::Gone } else { Original::Found(record) })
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
            let configs = self.session.client().configs(ConfigResource::Topic(topic.clone())).await.unwrap_or_default();
            let value = ConfigEntry::value_of(&configs, AHEAD_CONFIG);
            self.ahead_ms_max = Some((topic.clone(), value.and_then(|value| value.parse().ok()).unwrap_or(i64::MAX)));
        }
        self.ahead_ms_max.as_ref().is_some_and(|(_, ms_max)| ahead_ms > *ms_max)
    }

    /// `None` if the record's transaction is undecided.
    async fn poll(&self, source: &TopicPartition, offset: Offset) -> Result<Option<Polled>, OperationError> {
        match self.fetch_with_id(source, offset).await {
            Err(Error::OutOfRange { .. }) => Ok(Some(Polled::default())),
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Ok(Some(Polled::default())),
            result => result.map_err(self.session.context(format!("reading {}", super::location(source, offset)))),
        }
    }

    /// The id is read last, so that the records of a recreated topic never get the id of its predecessor.
    async fn fetch_with_id(&self, source: &TopicPartition, offset: Offset) -> Result<Option<Polled>, Error> {
        let ends = self.session.client().list_offsets([source.clone()], OffsetSpec::Latest).await?;
        if ends.get(source).is_none_or(|end| *end <= Some(offset)) {
            return Ok(Some(Polled::default()));
        }
        let records = match self.visibility(source, offset).await? {
            None => self.fetch(&self.consumer, source, offset).await?,
            Some(Visibility::Committed) => {
                self.fetch(&self.uncommitted, source, offset).await?.into_iter().take(1).collect()
            }
            Some(Visibility::Aborted) => Vec::new(),
            Some(Visibility::Pending) => return Ok(None),
        };
        if records.is_empty() {
            return Ok(Some(Polled::default()));
        }
        Ok(Some(Polled { topic_id: self.session.client().topic(source.0.clone()).await?.id, records }))
    }

    /// `None` if a `read_committed` consumer reaches the record without waiting for a transaction.
    async fn visibility(&self, source: &TopicPartition, offset: Offset) -> Result<Option<Visibility>, Error> {
        let client = self.session.client();
        if self.consumer.end_offsets(vec![source.clone()]).await?.get(source).is_none_or(|stable| *stable > offset) {
            return Ok(None);
        }
        let topic = client.topic(source.0.clone()).await?;
        let leader = topic.partition(source.1).and_then(|it| Some((it.leader?, it.leader_epoch)));
        let Some((leader, leader_epoch)) = leader else { return Ok(None) };
        let fetch = FetchBatches { partition: source.clone(), topic_id: topic.id, leader_epoch, offset };
        let batches = client.fetch_visibility(leader, fetch).await?;
        Ok(Some(batches.into_iter().find(|(end, _)| *end > offset).map_or(Visibility::Pending, |(_, it)| it)))
    }

    /// The first records at or after an offset.
    async fn fetch(
        &self,
        consumer: &Consumer,
        source: &TopicPartition,
        offset: Offset,
    ) -> Result<Vec<ConsumedRecord>, Error> {
        consumer.assign([(source.clone(), Some(offset))]).await?;
        consumer.seek(source.clone(), offset).await?;
        let started = Instant::now();
        while started.elapsed() < self.session.stall_limit() {
            let records = consumer.poll(POLL_WAIT).await?;
            if !records.is_empty() || consumer.position(source)? > Some(offset) {
                return Ok(records.iter().map(|(_, record)| record.clone()).collect());
            }
        }
        Err(Error::TimedOut { problem: consumer.last_error() })
    }
}

impl Polled {
    fn find(&self, offset: Offset) -> Option<&ConsumedRecord> {
        self.records.iter().find(|record| record.offset == offset)
    }
}
