//! Acknowledging records, committing the acknowledgements, and their results.

use super::ShareConsumer;
use crate::error::Error;
use client::admin::ApiError;
use client::{AcknowledgeError, AcknowledgeType, ErrorCode, Offset, ShareRecord, TopicPartition, UsageError};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The result of a commit for each partition that had acknowledgements.
pub type CommitResults = BTreeMap<TopicPartition, Result<(), Error>>;

/// The result of acknowledgements that were sent together for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcknowledgementResult {
    /// The topic and the partition index.
    pub partition: TopicPartition,
    /// The acknowledged offsets, in ascending order.
    pub offsets: Vec<Offset>,
    /// After an error, the records may be delivered again.
    pub result: Result<(), Error>,
}

impl ShareConsumer {
    /// Sets the outcome of a record in explicit mode. The next poll, commit or close sends it, and until then another
    /// call can change it.
    ///
    /// After [`AcknowledgeType::Renew`], the record needs another acknowledgement. A later poll returns it again unless
    /// you give one first.
    ///
    /// # Errors
    /// [`Error::BadOption`] in implicit mode. [`Error::Refused`] with `INVALID_RECORD_STATE` if the record's outcome was
    /// already sent, or its renewal failed.
    pub fn acknowledge(&self, record: &ShareRecord, kind: AcknowledgeType) -> Result<(), Error> {
        self.shared.apply(|state, _| (state.engine.acknowledge(record, kind), None))?.map_err(usage_error)
    }

    /// Sends the acknowledgements so far and waits for their results. In implicit mode, it accepts the records of the
    /// last poll. Acknowledgements that an earlier poll or commit sent are not included.
    ///
    /// A partition fails with `INVALID_RECORD_STATE` if a lock had expired, with `NOT_LEADER_OR_FOLLOWER` after a
    /// leader change, and with `SHARE_SESSION_NOT_FOUND` after a lost connection. Its records are then delivered again.
    ///
    /// `INVALID_RECORD_STATE` also means that the group has disabled renewal. After [`Error::Disconnected`], the
    /// acknowledgements may have taken effect. The consumer remains usable after each of these errors.
    ///
    /// # Errors
    /// [`Error::TimedOut`] after `default.api.timeout.ms`. The acknowledgements may still take effect.
    pub async fn commit_sync(&self) -> Result<CommitResults, Error> {
        let (reply, results) = oneshot::channel();
        self.act(|state, now| {
            let number = state.engine.commit(now);
            state.commits.insert(number, reply);
        })?;
        let results = self.shared.within(self.api_timeout, results).await;
        results.ok_or_else(|| Error::TimedOut { problem: self.shared.last_problem() })?.map_err(|_| Error::Closed)
    }

    /// Like [`commit_sync`](Self::commit_sync), without waiting. The
    /// [callback](Self::set_acknowledgement_callback) receives the results.
    pub fn commit_async(&self) -> Result<(), Error> {
        self.act(|state, now| {
            state.engine.commit(now);
        })
    }

    /// Sets a function that receives the result of every acknowledgement, whether a poll, a commit or `close` sent it.
    /// It must not block. Without one, failures that no call returns are logged as warnings.
    pub fn set_acknowledgement_callback(
        &self,
        callback: impl Fn(AcknowledgementResult) + Send + Sync + 'static,
    ) -> Result<(), Error> {
        self.shared.with(|state, _| state.callback = Some(Arc::new(callback)))
    }
}

pub(super) fn usage_error(error: UsageError) -> Error {
    match error {
        UsageError::NotSubscribed => {
            Error::refused(ErrorCode::INVALID_REQUEST, "the share consumer has no subscription: call `subscribe` first")
        }
        UsageError::Unacknowledged(count) => Error::refused(
            ErrorCode::INVALID_RECORD_STATE,
            &format!(
                "share.acknowledgement.mode=explicit requires acknowledging every record before the next poll \
                 (unacknowledged: {count})"
            ),
        ),
        UsageError::ImplicitMode => {
            Error::BadOption("acknowledging a single record requires share.acknowledgement.mode=explicit".to_owned())
        }
        UsageError::NotHeld => Error::refused(
            ErrorCode::INVALID_RECORD_STATE,
            "this consumer does not hold the record: its acknowledgement was already sent, or its renewal failed",
        ),
    }
}

pub(super) fn acknowledge_error(error: AcknowledgeError, problem: Option<&String>) -> Error {
    match error {
        AcknowledgeError::Rejected(ApiError { code: code @ ErrorCode::INVALID_RECORD_STATE, message }) => {
            let reason = message.unwrap_or_else(|| "the record is not locked by this member".to_owned());
            let hint = "if its lock expired, renew it, poll fewer records or increase share.record.lock.duration.ms";
            Error::refused(code, &format!("{}; {hint}", reason.trim_end_matches('.')))
        }
        AcknowledgeError::Rejected(error) => Error::Refused(error),
        AcknowledgeError::Failed(failure) => Error::of_failure(failure, problem.cloned()),
        AcknowledgeError::SessionLost => Error::refused(
            ErrorCode::SHARE_SESSION_NOT_FOUND,
            "the share session that acquired the records has ended, so they will be delivered again",
        ),
        AcknowledgeError::RenewUnsupported => {
            Error::refused(ErrorCode::UNSUPPORTED_VERSION, "the broker does not support renewing locks (KIP-1222)")
        }
    }
}
