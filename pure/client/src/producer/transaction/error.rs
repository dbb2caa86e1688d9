//! Transaction errors, classified by how the application recovers.

use std::fmt;
use types::ErrorCode;

/// How to recover from a transaction error (KIP-1050).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorGroup {
    /// Retry the call.
    ///
    /// A commit that timed out is still in progress, and cannot be aborted.
    Retriable,
    /// Abort the transaction and begin a new one.
    Abortable,
    /// Create a new producer and resume from the last commit.
    ApplicationRecoverable,
    /// Fix the cause, such as a missing ACL. A new producer would fail in the same way.
    Fatal,
    /// The call is invalid in the producer's current state, and had no effect.
    Misuse,
}

/// The failure of a transaction or one of its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionError {
    /// How to recover.
    pub group: ErrorGroup,
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The cause, if known.
    pub message: Option<String>,
}

impl TransactionError {
    pub(crate) fn misuse(message: &str) -> TransactionError {
        let (group, code) = (ErrorGroup::Misuse, ErrorCode::INVALID_TXN_STATE);
        TransactionError { group, code, message: Some(message.to_owned()) }
    }

    pub(super) fn aborted() -> TransactionError {
        let (group, code) = (ErrorGroup::Abortable, ErrorCode::TRANSACTION_ABORTABLE);
        TransactionError { group, code, message: Some("the transaction was aborted".to_owned()) }
    }

    /// Returns whether the producer can no longer be used.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        matches!(self.group, ErrorGroup::ApplicationRecoverable | ErrorGroup::Fatal)
    }
}

impl fmt::Display for TransactionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.message, self.group) {
            (Some(message), ErrorGroup::Misuse) => f.write_str(message)?,
            (Some(message), _) => write!(f, "{message} ({})", self.code)?,
            (None, _) => write!(f, "{}", self.code)?,
        }
        f.write_str(match self.group {
            ErrorGroup::Retriable => "; retry the call",
            ErrorGroup::Abortable => "; abort the transaction and begin a new one",
            ErrorGroup::ApplicationRecoverable => "; create a new producer",
            ErrorGroup::Fatal | ErrorGroup::Misuse => "",
        })
    }
}
