//! Synchronous and asynchronous offset commits.

use super::{Consumer, Role};
use crate::admin::RETRY_WAIT;
use crate::error::Error;
use client::admin::ApiError;
use client::{CommitError, ErrorCode, Offset, OffsetAndMetadata, Text, TopicPartition};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

impl Consumer {
    /// Commits the current positions, which cover every record returned so far. With stored offsets or partition streams,
    /// it commits only what is processed. So it does in a listener, which `close` also calls in the middle of a poll's records.
    ///
    /// # Errors
    /// The same as [`Consumer::commit`].
    pub async fn commit_sync(&self) -> Result<(), Error> {
        let offsets = self.shared.with(|state, _| {
            if matches!(self.role, Role::Application) {
                state.engine.mark_processed();
            }
            state.engine.processed_with_metadata()
        })?;
        self.commit(offsets).await
    }

    /// Marks every record returned so far as processed, as the next poll would, so that [`Consumer::close`] commits
    /// them. It has no effect on stored offsets, partition streams and `process`, which track each record.
    pub fn mark_processed(&self) {
        // This fails only if the engine has already stopped.
        let _ = self.shared.apply(|state, _| (state.engine.mark_processed(), None));
    }

    /// Marks the record at `offset` and all before it as processed. The next commit includes them. An offset that was not
    /// returned since the partition's assignment or last seek has no effect.
    ///
    /// Stored offsets are committed in the background every `auto.commit.interval.ms`, before a revocation, and by
    /// `close`. A record that is not stored by its revocation goes to the partition's new owner again.
    ///
    /// # Errors
    /// [`Error::NotAssigned`] after a revocation, and [`Error::BadOption`] unless offsets are
    /// [stored manually](crate::ConsumerConfig::store_offsets_manually).
    pub fn store_offset(&self, partition: &TopicPartition, offset: Offset) -> Result<(), Error> {
        if !self.stores_offsets_manually {
            let why = "store_offset requires `store_offsets_manually`, or librdkafka's enable.auto.offset.store=false";
            return Err(Error::BadOption(why.to_owned()));
        }
        let next = Offset(offset.0.saturating_add(1));
        match self.shared.apply(|state, _| (state.engine.store_offset(partition, next), None))? {
            true => Ok(()),
            false => Err(Error::NotAssigned { partition: partition.clone() }),
        }
    }

    /// Commits offsets, each one greater than that of the last processed record. Retries for up to
    /// `default.api.timeout.ms`.
    ///
    /// # Errors
    /// [`Error::Refused`], for example with `UNKNOWN_MEMBER_ID` if the group has rebalanced without this member. See
    /// [`Error::is_rebalance`].
    pub async fn commit<P: Into<OffsetAndMetadata> + Clone>(
        &self,
        offsets: BTreeMap<TopicPartition, P>,
    ) -> Result<(), Error> {
        let deadline = self.client.deadline();
        loop {
            let (reply, receiver) = oneshot::channel();
            self.send_commit(offsets.clone(), move |result| {
                // The caller may have stopped waiting.
                let _ = reply.send(result);
            })?;
            let result = receiver.await.map_err(|_| Error::Closed)?;
            let is_retriable = match result {
                Err(CommitError::Failed(failure)) => failure != client::Failure::Unsupported,
                Err(CommitError::Refused(code)) => ApiError { code, message: None }.is_retriable(),
                Err(CommitError::NoMember) | Ok(()) => false,
            };
            if !is_retriable || std::time::Instant::now() >= deadline {
                return result.map_err(|error| commit_error(error, self.group.as_ref(), self.shared.last_problem()));
            }
            self.shared.sleep(RETRY_WAIT).await;
        }
    }

    /// Commits offsets without waiting or retrying. `done` receives the result on the I/O thread, and must not block.
    /// Commits that outpace the coordinator are merged into one request, in which each partition's last offset wins.
    pub fn commit_async<P: Into<OffsetAndMetadata>>(
        &self,
        offsets: BTreeMap<TopicPartition, P>,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let group = self.group.clone();
        self.send_commit(offsets, move |result| done(result.map_err(|error| commit_error(error, group.as_ref(), None))))
    }

    fn send_commit<P: Into<OffsetAndMetadata>>(
        &self,
        offsets: BTreeMap<TopicPartition, P>,
        done: impl FnOnce(Result<(), CommitError>) + Send + 'static,
    ) -> Result<(), Error> {
        self.act(|state, now| {
            let number = state.engine.commit(now, offsets);
            state.commits.insert(number, Box::new(done));
        })
    }
}

pub(super) fn commit_error(error: CommitError, group: Option<&Text>, last_problem: Option<String>) -> Error {
    match error {
        CommitError::Failed(failure) => Error::of_failure(failure, last_problem),
        CommitError::NoMember if group.is_none() => {
            Error::refused(ErrorCode::INVALID_GROUP_ID, "cannot commit offsets without a group: set group.id")
        }
        CommitError::NoMember | CommitError::Refused(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::ILLEGAL_GENERATION) => {
            Error::refused(
                ErrorCode::UNKNOWN_MEMBER_ID,
                "failed to commit offsets: this consumer is not an active member of its group, because it has not joined \
                 yet, was not polled within max.poll.interval.ms, or lost contact for longer than its session timeout",
            )
        }
        CommitError::Refused(code) => Error::of_code(code),
    }
}
