//! The producer's transactional API.

use super::Producer;
use super::state::ProducerState;
use crate::error::Error;
use client::{Ending, ErrorCode, GroupMetadata, Instant, Now, OffsetAndMetadata, TopicPartition, TransactionError};
use std::collections::BTreeMap;
use std::task::Poll;
use tokio::sync::oneshot;

/// Transactions, which require `transactional.id`.
///
/// Each method waits for up to `max.block.ms`. After a timeout or cancellation the operation continues, and calling the
/// method again resumes waiting. The [`ErrorGroup`](crate::ErrorGroup) of an [`Error::Transaction`] says whether to
/// abort or to create a new producer.
impl Producer {
    /// Obtains a producer id and epoch, fences earlier producers with the same `transactional.id`, and aborts their
    /// open transaction. Call this once, before sending.
    ///
    /// ```no_run
    /// # async fn example(producer: vltava_client::Producer) -> Result<(), vltava_client::Error> {
    /// use vltava_client::{Error, ErrorGroup, ProducerRecord};
    ///
    /// producer.init_transactions().await?;
    /// producer.begin_transaction()?;
    /// producer.send(ProducerRecord::new("rivers", "Vltava")).await?;
    /// match producer.commit_transaction().await {
    ///     Err(Error::Transaction(error)) if error.group == ErrorGroup::Abortable => producer.abort_transaction().await?,
    ///     done => done?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn init_transactions(&self) -> Result<(), Error> {
        self.until_ready("init_transactions is still in progress", |sender, now| sender.engine.init_transactions(now))
            .await
    }

    /// Begins a transaction. Consumers with `isolation.level=read_committed` see its records only after it commits.
    pub fn begin_transaction(&self) -> Result<(), Error> {
        self.shared.with(|sender, _| sender.engine.begin_transaction())?.map_err(Error::Transaction)
    }

    /// Adds consumer offsets to the transaction, so that they commit or abort with it. Each is the offset of the next
    /// record to consume. Once this future has been polled, cancelling it does not withdraw them.
    ///
    /// # Errors
    /// An error for which [`Error::is_rebalance`] holds if the consumer no longer owns one of the partitions. The
    /// transaction can then only be aborted.
    pub async fn send_offsets_to_transaction(
        &self,
        offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: GroupMetadata,
    ) -> Result<(), Error> {
        if offsets.is_empty() {
            return Ok(());
        }
        let requested = self.shared.with(|sender, now| {
            let number = sender.engine.send_offsets(now, offsets, group)?;
            let (reply, result) = oneshot::channel();
            sender.offsets.insert(number, reply);
            Ok(result)
        })?;
        let result = self.shared.within(self.block, requested.map_err(Error::Transaction)?).await;
        let result = result.ok_or_else(|| self.timed_out("the offsets are not part of the transaction yet"))?;
        result.map_err(|_| Error::Closed)?.map_err(Error::Transaction)
    }

    /// Flushes the transaction's records and commits it. Fails if any of them failed.
    pub async fn commit_transaction(&self) -> Result<(), Error> {
        self.until_ready("the commit is still in progress", |sender, now| sender.end_transaction(now, Ending::Commit))
            .await
    }

    /// Aborts the transaction and discards its unsent records.
    pub async fn abort_transaction(&self) -> Result<(), Error> {
        self.until_ready("the abort is still in progress", |sender, now| sender.end_transaction(now, Ending::Abort))
            .await
    }

    async fn until_ready(
        &self,
        what: &str,
        operation: impl Fn(&mut ProducerState, Now) -> Poll<Result<(), TransactionError>>,
    ) -> Result<(), Error> {
        let attempt = || {
            let polled = self.shared.with(|sender, now| operation(sender, now))?;
            Ok(if let Poll::Ready(done) = polled { Ok(done) } else { Err(()) })
        };
        match self.until_done(attempt).await? {
            Ok(done) => done.map_err(Error::Transaction),
            Err(()) => Err(self.timed_out(what)),
        }
    }
}

impl ProducerState {
    /// The records that `try_send` has accepted belong to the transaction, even if the engine does not have them yet.
    pub(super) fn end_transaction(&mut self, now: Now, ending: Ending) -> Poll<Result<(), TransactionError>> {
        let has_accepted = self.is_transactional && self.accepted_bytes > 0;
        self.commits_accepted = has_accepted && ending == Ending::Commit;
        if self.commits_accepted {
            return Poll::Pending;
        }
        if has_accepted {
            let aborted = Error::refused(ErrorCode::INVALID_TXN_STATE, "the record's transaction was aborted");
            self.fail_accepted(Instant(u64::MAX), &aborted);
            self.due_at = Some(now.at);
        }
        self.engine.end_transaction(now, ending)
    }
}
