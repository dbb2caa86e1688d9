//! The producer's transactional calls, which connect the transaction state machine with the batch queues.

use super::partition_queue::PartitionQueue;
use super::transaction::{Context, Transaction};
use super::{Ending, Producer, SendError, TransactionError};
use crate::consumer::{GroupMetadata, OffsetAndMetadata};
use std::collections::BTreeMap;
use std::task::Poll;
use types::{Now, PartitionIndex, Text};

impl<T: Default> Producer<T> {
    fn transaction(&mut self) -> Result<&mut Transaction, TransactionError> {
        let misuse = "the producer is not transactional: set transactional.id";
        self.transaction.as_mut().ok_or_else(|| TransactionError::misuse(misuse))
    }

    /// Obtains the producer id and epoch, and fences earlier producers with the same `transactional.id`. Like
    /// `end_transaction`, call it until it is ready, which can happen after any `handle`.
    pub fn init_transactions(&mut self, now: Now) -> Poll<Result<(), TransactionError>> {
        let done = self.transaction()?.init();
        if done.is_ready() {
            return done;
        }
        self.drive_transaction(now);
        self.transaction()?.init()
    }

    /// Opens a transaction. Records sent until it ends belong to it.
    pub fn begin_transaction(&mut self) -> Result<(), TransactionError> {
        self.transaction()?;
        let Some(transaction) = &mut self.transaction else { return Ok(()) };
        if transaction.begin(&self.cluster)? {
            self.spend_identity();
        }
        Ok(())
    }

    /// Commits a consumer group's offsets with the transaction. `poll_offsets` returns the result under the returned
    /// number.
    pub fn send_offsets(
        &mut self,
        now: Now,
        offsets: BTreeMap<(Text, PartitionIndex), OffsetAndMetadata>,
        group: GroupMetadata,
    ) -> Result<u64, TransactionError> {
        let number = self.transaction()?.send_offsets(offsets, group)?;
        self.drive_transaction(now);
        Ok(number)
    }

    pub fn poll_offsets(&mut self) -> Option<(u64, Result<(), TransactionError>)> {
        self.transaction.as_mut()?.sent_offsets.pop_front()
    }

    /// Commits or aborts the transaction. Once started, this continues by itself, and later calls report its progress.
    pub fn end_transaction(&mut self, now: Now, ending: Ending) -> Poll<Result<(), TransactionError>> {
        let done = self.transaction()?.end(ending);
        if done.is_ready() {
            return done;
        }
        self.flush(now);
        self.transaction()?.end(ending)
    }

    /// Whether a commit or abort is in progress.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.transaction.as_ref().is_some_and(Transaction::is_ending)
    }

    /// Prevents the transaction from committing, because one of its records could not be enqueued.
    pub fn fail_transaction(&mut self, error: &SendError) {
        self.transaction.iter_mut().for_each(|transaction| transaction.fail_transaction(error));
    }

    pub(super) fn drive_transaction(&mut self, now: Now) {
        let Some(transaction) = &self.transaction else { return };
        if let Some(error) = transaction.gives_up() {
            let is_fatal = transaction.is_fatal();
            if transaction.needs_epoch() {
                self.spend_identity();
            }
            self.fail_batches(
                if is_fatal { PartitionQueue::take_all } else { PartitionQueue::take_unsent },
                &SendError::Transaction(error),
            );
        }
        let is_quiet = self.buffered_bytes == 0;
        let context = Context { now: now.at, cluster: &mut self.cluster, identity: &mut self.identity };
        if let Some(transaction) = &mut self.transaction {
            transaction.drive(context, is_quiet);
        }
    }
}
