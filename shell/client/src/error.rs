//! The client's error type and its messages.

use client::admin::ApiError;
use client::{ErrorCode, ErrorGroup, Failure, Offset, TopicPartition, TransactionError};
use std::fmt;

/// An error from the admin client, a producer or a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The given bootstrap list is malformed.
    BadAddress(String),
    /// No bootstrap broker could be reached. `problems` describes the failed attempts.
    Unreachable { problems: Vec<String> },
    /// TLS or SASL authentication of the client or the broker failed. The message has the address and the cause.
    Authentication(String),
    /// The request was rejected with a Kafka error code, by a broker or by the client's own validation.
    Refused(ApiError),
    /// The operation timed out, but may have taken effect. `problem` is the likely cause, if one is known.
    TimedOut { problem: Option<String> },
    /// The connection closed before the response arrived. The operation may have taken effect.
    Disconnected { problem: Option<String> },
    /// The broker supports no suitable version of the request.
    Unsupported,
    /// An option is unknown, invalid, unsupported or in conflict with another.
    BadOption(String),
    /// A key or value could not be serialized or deserialized.
    Serialization(String),
    /// The schema registry is unreachable or has refused a request. The record is not at fault, so do not skip it.
    SchemaRegistry(String),
    /// A transactional operation failed. Its [`ErrorGroup`] says how to recover.
    Transaction(TransactionError),
    /// The rebalance listener has failed with this message.
    Listener(String),
    /// The client was closed.
    Closed,
    /// The subscription pattern is not a valid regular expression.
    BadPattern(String),
    /// The partition is not assigned to this consumer.
    NotAssigned { partition: TopicPartition },
    /// The partition has no committed offset, and `auto.offset.reset` is `none`.
    NoOffset { partition: TopicPartition },
    /// The position is outside the log, and `auto.offset.reset` is `none`.
    OutOfRange { partition: TopicPartition, position: Offset },
    /// The log was truncated below the position, at `diverged_at` if known, and `auto.offset.reset` is `none`.
    Truncated { partition: TopicPartition, position: Offset, diverged_at: Option<Offset> },
    /// The batch at the position cannot be decoded, or the client is not authorized to read it.
    Unreadable { partition: TopicPartition, position: Offset, code: ErrorCode },
}

impl Error {
    /// Returns whether a group rebalance caused the error. The next poll rejoins, and uncommitted records may be
    /// delivered again.
    #[must_use]
    pub fn is_rebalance(&self) -> bool {
        let code = self.code();
        let codes = [
            ErrorCode::ILLEGAL_GENERATION,
            ErrorCode::UNKNOWN_MEMBER_ID,
            ErrorCode::REBALANCE_IN_PROGRESS,
            ErrorCode::STALE_MEMBER_EPOCH,
        ];
        codes.into_iter().any(|known| code == Some(known))
    }

    /// Returns the Kafka error code, if there is one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Refused(refused) => Some(refused.code),
            Error::Transaction(error) => Some(error.code),
            Error::BadAddress(_)
            | Error::BadOption(_)
            | Error::Serialization(_)
            | Error::SchemaRegistry(_)
            | Error::Unreachable { .. }
            | Error::Authentication(_)
            | Error::TimedOut { .. }
            | Error::Disconnected { .. }
            | Error::Unsupported
            | Error::Listener(_)
            | Error::Closed
            | Error::BadPattern(_)
            | Error::NotAssigned { .. }
            | Error::Truncated { .. } => None,
            Error::NoOffset { .. } | Error::OutOfRange { .. } => Some(ErrorCode::OFFSET_OUT_OF_RANGE),
            Error::Unreadable { code, .. } => Some(*code),
        }
    }

    /// Returns how a transactional producer should handle the error (KIP-1050).
    #[must_use]
    pub fn group(&self) -> Option<ErrorGroup> {
        if let Error::Transaction(error) = self {
            return Some(error.group);
        }
        matches!(self, Error::TimedOut { .. } | Error::Disconnected { .. }).then_some(ErrorGroup::Retriable)
    }

    pub(crate) fn of_code(code: ErrorCode) -> Error {
        Error::Refused(ApiError { code, message: None })
    }

    pub(crate) fn refused(code: ErrorCode, why: &str) -> Error {
        Error::Refused(ApiError { code, message: Some(why.to_owned()) })
    }

    /// The error for a subscribed topic that is invalid or not authorized.
    pub(crate) fn of_topic(topic: &str, code: ErrorCode) -> Error {
        let why = match code {
            ErrorCode::INVALID_TOPIC_EXCEPTION => "invalid topic name",
            _ => "not authorized; grant this client's principal DESCRIBE and READ on the topic",
        };
        Error::refused(code, &format!("topic `{topic}`: {why}"))
    }

    pub(crate) fn of_failure(failure: Failure, problem: Option<String>) -> Error {
        match failure {
            Failure::NotSent | Failure::TimedOut | Failure::Unanswered => Error::TimedOut { problem },
            Failure::Disconnected => Error::Disconnected { problem },
            Failure::Unsupported => Error::Unsupported,
            Failure::Denied => Error::Authentication(problem.unwrap_or_default()),
        }
    }
}

impl From<ApiError> for Error {
    fn from(refused: ApiError) -> Error {
        Error::Refused(refused)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::BadAddress(given) => write!(f, "`{given}` is not a list of HOST:PORT"),
            Error::Unreachable { problems } => {
                write!(f, "failed to connect to any broker: {}", problems.join("; "))
            }
            Error::Refused(refused) => refused.fmt(f),
            Error::Transaction(error) => error.fmt(f),
            Error::TimedOut { problem: Some(problem) } => write!(f, "timed out ({problem})"),
            Error::TimedOut { problem: None } => f.write_str("timed out waiting for a response"),
            Error::Disconnected { problem: Some(problem) } => write!(f, "connection lost ({problem})"),
            Error::Disconnected { problem: None } => f.write_str("connection lost"),
            Error::Unsupported => {
                f.write_str("the broker does not support this request or one of its options; it may be too old")
            }
            Error::BadOption(problem) | Error::Serialization(problem) | Error::Authentication(problem) => {
                f.write_str(problem)
            }
            Error::SchemaRegistry(problem) => f.write_str(problem),
            Error::Listener(why) => write!(f, "the rebalance listener failed: {why}"),
            Error::Closed => f.write_str("the client is closed"),
            Error::BadPattern(why) => write!(f, "invalid topic pattern {why}"),
            Error::NotAssigned { partition: (topic, partition) } => {
                write!(f, "{topic}-{partition} is not assigned to this consumer: assign it, or wait for a rebalance")
            }
            Error::NoOffset { partition: (topic, partition) } => write!(
                f,
                "{topic}-{partition} has no committed offset, and auto.offset.reset is none; seek, or set \
                 auto.offset.reset to earliest or latest"
            ),
            Error::OutOfRange { partition: (topic, partition), position } => write!(
                f,
                "offset {position} is out of range for {topic}-{partition}, and auto.offset.reset is none; seek to a \
                 valid offset"
            ),
            Error::Truncated { partition: (topic, partition), position, diverged_at } => {
                write!(f, "the log of {topic}-{partition} was truncated below the consumer's position {position}")?;
                diverged_at.map_or(Ok(()), |at| write!(f, ", at offset {at}"))?;
                f.write_str("; seek to a valid offset")
            }
            Error::Unreadable { partition, position, code: ErrorCode::UNSUPPORTED_FOR_MESSAGE_FORMAT } => write!(
                f,
                "{}-{} has message format v0 or v1 at offset {position}, and this client reads only v2 (Kafka 0.11 and \
                 later); read these records with a Java consumer, or seek past them",
                partition.0, partition.1
            ),
            Error::Unreadable { partition: (topic, partition), position, code } => {
                write!(f, "failed to read {topic}-{partition} at offset {position} ({code}); seek past it to continue")
            }
        }
    }
}

impl std::error::Error for Error {}
