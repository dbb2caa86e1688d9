//! The trait for admin requests, which build a wire request and interpret its response. Callers handle routing and
//! retries.

mod quotas;
mod users;

use crate::TopicPartition;
use types::{ErrorCode, PartitionIndex, Text, group_by};
use wire::{Request, Response};

/// One request to one broker, and the meaning of its response.
pub trait AdminRequest {
    /// The parsed response.
    type Answer;
    fn request(&self) -> Request;
    /// Reads the response to `request`.
    fn read(&self, response: Response) -> Result<Self::Answer, ApiError>;
}

/// Implements `read` for a response that holds only an error: at the top level, or in the single entry of `$list`.
macro_rules! done {
    ($response:ident $(, $list:ident)?) => {
        type Answer = ();

        fn read(&self, response: Response) -> Result<(), ApiError> {
            let Response::$response(response) = response else { return Err(ApiError::foreign()) };
            let known = &response;
            $(let known = known.$list.first().ok_or_else(ApiError::foreign)?;)?
            ApiError::check(known.error_code, known.error_message.as_ref())
        }
    };
}
pub(super) use done;

/// A separate result for each requested partition.
pub type PartitionResults<T> = Vec<(TopicPartition, Result<T, ApiError>)>;

/// Collects a value for each partition of a response. Takes the topic list and the names of the fields that hold a
/// topic's name, its partitions and a partition's index.
macro_rules! each {
    ($topics:expr, $name:ident, $partitions:ident, $index:ident, |$known:ident| $value:expr) => {{
        let mut each = Vec::new();
        for topic in &$topics {
            each.extend(
                topic.$partitions.iter().map(|$known| (to_topic_partition(&topic.$name, $known.$index), $value)),
            );
        }
        each
    }};
}
pub(super) use each;

/// Groups per-partition entries by topic, as requests list them.
pub(crate) fn by_topic<'a, P>(
    partitions: impl IntoIterator<Item = (&'a Text, P)>,
) -> impl Iterator<Item = (Text, Vec<P>)> {
    group_by(partitions).into_iter().map(|(name, partitions)| (name.clone(), partitions))
}

/// Like `by_topic`, for plain partition indexes.
pub(crate) fn indexes_by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> impl Iterator<Item = (Text, Vec<i32>)> {
    by_topic(partitions.into_iter().map(|(name, partition)| (name, partition.0)))
}

/// Builds a `TopicPartition` from the fields of a response.
pub(crate) fn to_topic_partition(topic: &Text, partition: i32) -> TopicPartition {
    (topic.detached(), PartitionIndex(partition))
}

/// The inverse of `indexes_by_topic`.
pub(crate) fn topic_partitions<'a>(
    topics: impl Iterator<Item = (&'a Text, &'a Vec<i32>)>,
) -> impl Iterator<Item = TopicPartition> {
    // One copy of each name: another group member may send a long one with many indexes.
    let topics = topics.map(|(topic, indexes)| (topic.detached(), indexes));
    topics.flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic.clone(), PartitionIndex(*index))))
}

/// A Kafka error code with an optional message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// The error message, if there is one.
    pub message: Option<String>,
}

impl ApiError {
    /// The response does not match the request. `Admin` never returns one of another API.
    #[doc(hidden)]
    #[must_use]
    pub fn foreign() -> ApiError {
        ApiError {
            code: ErrorCode::UNKNOWN_SERVER_ERROR,
            message: Some("unexpected response from the broker".to_owned()),
        }
    }

    /// An empty message counts as none. It is the protocol's default, which brokers send with many denials.
    pub(crate) fn new(code: ErrorCode, message: Option<&Text>) -> ApiError {
        ApiError { code, message: message.filter(|message| !message.is_empty()).map(Text::to_string) }
    }

    #[doc(hidden)]
    pub fn check(code: ErrorCode, message: Option<&Text>) -> Result<(), ApiError> {
        if code.is_ok() { Ok(()) } else { Err(ApiError::new(code, message)) }
    }

    /// Returns whether the error is retriable, later or on another broker.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        matches!(
            self.code,
            ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
                | ErrorCode::COORDINATOR_NOT_AVAILABLE
                | ErrorCode::NOT_COORDINATOR
                | ErrorCode::NOT_CONTROLLER
                | ErrorCode::NOT_LEADER_OR_FOLLOWER
                | ErrorCode::LEADER_NOT_AVAILABLE
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::UNKNOWN_LEADER_EPOCH
                | ErrorCode::OFFSET_NOT_AVAILABLE
                | ErrorCode::STALE_MEMBER_EPOCH
                | ErrorCode::UNSTABLE_OFFSET_COMMIT
                | ErrorCode::CONCURRENT_TRANSACTIONS
                | ErrorCode::THROTTLING_QUOTA_EXCEEDED
                | ErrorCode::NETWORK_EXCEPTION
        )
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{message} ({})", self.code),
            None => write!(f, "{}", self.code),
        }
    }
}
