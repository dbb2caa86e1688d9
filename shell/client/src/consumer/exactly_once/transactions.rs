//! The transactional producer of exactly-once processing: its transactions, and its replacement once it is fenced.

use crate::clock::seed;
use crate::error::Error;
use crate::options::ProducerConfig;
use crate::producer::Producer;
use client::admin::ApiError;
use client::{ErrorCode, ErrorGroup, GroupMetadata, Offset, ProducerRecord, TopicPartition};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub(super) struct Transactions {
    producer: Producer,
    config: ProducerConfig,
    pub(super) commit_interval: Duration,
    timeout: Duration,
    id: Id,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Id {
    Generated,
    /// Another instance may have the same one.
    Configured {
        fenced_at: Option<Instant>,
    },
}

impl Id {
    /// Two instances with one id would fence each other forever. A timeout or a delayed request fences a producer too, so
    /// only a repetition within the transaction's `timeout` counts.
    fn has_rival_after_fencing(&mut self, now: Instant, timeout: Duration) -> bool {
        let Id::Configured { fenced_at } = self else { return false };
        fenced_at.replace(now).is_some_and(|before| now - before < timeout)
    }
}

#[derive(Clone, Copy)]
enum Phase {
    Idle,
    Open,
    Committing,
}

/// What became of a transaction that has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Aborted,
    /// It has ended, but its commit may have succeeded.
    Unknown,
}

impl Transactions {
    pub(super) fn new(mut config: ProducerConfig, group: &str, commit_interval: Duration) -> Result<Self, Error> {
        let options = &mut config.options;
        let timeout = Duration::from_millis(options.transaction_timeout_ms);
        if commit_interval >= timeout {
            let why = format!("the commit interval must be below transaction.timeout.ms ({} ms)", timeout.as_millis());
            return Err(Error::BadOption(why));
        }
        let id = if options.transactional_id.is_some() { Id::Configured { fenced_at: None } } else { Id::Generated };
        options.transactional_id.get_or_insert_with(|| format!("{group}-{:016x}", seed()).into());
        options.idempotent = true;
        let producer = Producer::new(config.clone())?;
        Ok(Transactions { producer, config, commit_interval, timeout, id, phase: Phase::Idle })
    }

    pub(super) async fn init(&self) -> Result<(), Error> {
        until_answered(|| self.producer.init_transactions()).await
    }

    /// A transaction begins only with its first output, so that a slow handler does not use up its timeout.
    fn begin(&mut self) -> Result<(), Error> {
        match self.phase {
            Phase::Open | Phase::Committing => Ok(()),
            Phase::Idle => {
                self.phase = Phase::Open;
                self.producer.begin_transaction()
            }
        }
    }

    pub(super) async fn send(&mut self, record: ProducerRecord) -> Result<(), Error> {
        self.begin()?;
        // The commit fails if the record does.
        self.producer.send(record).await.map(drop)
    }

    pub(super) async fn commit(
        &mut self,
        offsets: BTreeMap<TopicPartition, Offset>,
        member: GroupMetadata,
    ) -> Result<(), Error> {
        if offsets.is_empty() && matches!(self.phase, Phase::Idle) {
            return Ok(());
        }
        self.begin()?;
        let offsets = offsets.into_iter().map(|(partition, offset)| (partition, offset.into())).collect();
        self.producer.send_offsets_to_transaction(offsets, member).await?;
        self.phase = Phase::Committing;
        until_answered(|| self.producer.commit_transaction()).await?;
        self.phase = Phase::Idle;
        Ok(())
    }

    /// Ends the open transaction, if necessary by fencing its producer with a new one.
    pub(super) async fn abort(&mut self) -> Result<Outcome, Error> {
        let outcome = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle => return Ok(Outcome::Aborted),
            Phase::Open => Outcome::Aborted,
            Phase::Committing => Outcome::Unknown,
        };
        let Err(error) = until_answered(|| self.producer.abort_transaction()).await else {
            return Ok(Outcome::Aborted);
        };
        let is_fenced = error.code() == Some(ErrorCode::PRODUCER_FENCED);
        if !is_recoverable(&error) || is_fenced && self.id.has_rival_after_fencing(Instant::now(), self.timeout) {
            return Err(error);
        }
        self.producer = Producer::new(self.config.clone())?;
        self.init().await.map(|()| outcome)
    }

    pub(super) async fn close_within(self, timeout: Duration) {
        if let Err(error) = self.producer.close_within(timeout).await {
            tracing::warn!(%error, "failed to end the open transaction, which lasts until transaction.timeout.ms");
        }
    }
}

/// Repeats a call for as long as it times out.
async fn until_answered<T, F>(call: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    loop {
        match call().await {
            Err(error) if error.group() == Some(ErrorGroup::Retriable) => {
                tracing::warn!(%error, "still waiting for the transaction coordinator")
            }
            result => return result,
        }
    }
}

/// Whether the same input may succeed in another transaction.
pub(super) fn is_recoverable(error: &Error) -> bool {
    match error.code() {
        None => error.group() == Some(ErrorGroup::Retriable),
        // The producer has already waited for the topic.
        Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => false,
        Some(
            ErrorCode::REQUEST_TIMED_OUT
            | ErrorCode::TRANSACTION_ABORTABLE
            | ErrorCode::INVALID_TXN_STATE
            | ErrorCode::PRODUCER_FENCED
            | ErrorCode::INVALID_PRODUCER_EPOCH
            | ErrorCode::INVALID_PRODUCER_ID_MAPPING
            | ErrorCode::UNKNOWN_PRODUCER_ID
            | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
            | ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::GROUP_ID_NOT_FOUND
            // If another instance has really taken over, the next poll says so.
            | ErrorCode::FENCED_INSTANCE_ID,
        ) => true,
        Some(code) => error.is_rebalance() || ApiError { code, message: None }.is_retriable(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_configured_id_that_is_fenced_twice_within_the_timeout_has_a_rival() {
        let (start, timeout) = (Instant::now(), Duration::from_secs(60));
        for (mut id, is_configured) in [(Id::Configured { fenced_at: None }, true), (Id::Generated, false)] {
            let found =
                [0, 60, 86_400, 86_401].map(|it| id.has_rival_after_fencing(start + Duration::from_secs(it), timeout));
            assert_eq!(found, [false, false, false, is_configured]);
        }
    }
}
