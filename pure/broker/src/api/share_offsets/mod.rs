//! DescribeShareGroupOffsets 0 to 1, AlterShareGroupOffsets 0 and DeleteShareGroupOffsets 0 (KIP-932).

mod alter;
mod delete;
mod describe;

pub(crate) use alter::start as start_alter;
pub(crate) use delete::start as start_delete;
pub(crate) use describe::start as start_describe;

use types::{ErrorCode, Text};

/// The protocol's standard descriptions of these error codes, verbatim: Kafka's tools print them to standard output,
/// which scripts parse.
fn error_message(code: ErrorCode) -> Option<Text> {
    match code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Some(Text::from_static("This server does not host this topic-partition."))
        }
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => Some(Text::from_static("Topic authorization failed.")),
        _ => None,
    }
}
