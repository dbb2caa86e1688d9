//! Reads failed records from their source partitions, for dead letters that are not copies.

use super::POLL_WAIT;
use super::letter::{Failure, is_copy};
use crate::error::OperationError;
use crate::session::AdminSession;
use std::collections::BTreeMap;
use std::time::Instant;
use vltava_client::{ConsumedRecord, Consumer, ConsumerOptions, Error, ErrorCode, Offset, Reset, Spot};

/// The partitions whose last poll is kept. Each holds about one fetch, 1 MiB.
const CACHED_MAX: usize = 32;

pub struct Originals<'a> {
    session: &'a dyn AdminSession,
    consumer: Consumer,
    /// Failures tend to come in runs, so the next one is often in the same poll.
    cached: BTreeMap<Spot, Vec<ConsumedRecord>>,
}

impl<'a> Originals<'a> {
    pub fn new(session: &'a dyn AdminSession) -> Originals<'a> {
        // A fetch that waits at the end of one partition would delay the next lookup.
        let options = ConsumerOptions { reset: Reset::None, fetch_wait_ms: 10, ..ConsumerOptions::default() };
        Originals { session, consumer: session.client().consumer(options), cached: BTreeMap::new() }
    }

    /// The key, value and headers of the failed record. `None` if retention, compaction or a deletion has removed it.
    pub async fn of(
        &mut self,
        letter: &ConsumedRecord,
        failure: &Failure,
    ) -> Result<Option<ConsumedRecord>, OperationError> {
        if is_copy(letter) {
            return Ok(Some(letter.clone()));
        }
        let Failure { source, offset, .. } = failure;
        let find = |records: &Vec<ConsumedRecord>| records.iter().find(|record| record.offset == *offset).cloned();
        if let Some(record) = self.cached.get(source).and_then(find) {
            return Ok(Some(record));
        }
        let records = match self.fetch(source, *offset).await {
            Err(Error::OutOfRange { .. }) => Vec::new(),
            Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Vec::new(),
            result => result.map_err(self.session.context(format!("reading {}", super::location(source, *offset))))?,
        };
        let found = find(&records);
        if self.cached.len() >= CACHED_MAX {
            self.cached.clear();
        }
        self.cached.insert(source.clone(), records);
        Ok(found)
    }

    /// The first records at or after an offset.
    async fn fetch(&self, source: &Spot, offset: Offset) -> Result<Vec<ConsumedRecord>, Error> {
        let ends = self.consumer.end_offsets(vec![source.clone()]).await?;
        if ends.get(source).is_none_or(|end| *end <= offset) {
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
        Err(Error::TimedOut { problem: self.consumer.last_error() })
    }
}
