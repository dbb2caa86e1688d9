//! Topic name validation and the names of internal topics.

use crate::Refused;
use types::limits::TOPIC_NAME_BYTES_MAX;
use types::{ErrorCode, Text};

/// The topic of committed offsets and of groups.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// The topic of transactions.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// The topic of share groups' state.
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
/// The metadata log, which is not a topic that clients may touch.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

/// Whether this is a coordinator's internal topic.
#[must_use]
pub fn is_internal(topic: &str) -> bool {
    [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE].contains(&topic)
}

/// Whether Metadata responses flag the topic as internal, so that clients leave it out of listings and patterns.
#[must_use]
pub fn is_flagged_internal(topic: &str) -> bool {
    is_internal(topic) || crate::dead_letters::is_default_topic(topic)
}

/// Checks a topic's name by Kafka's rules.
pub fn validate_topic(name: &str) -> Result<(), Refused> {
    let problem = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." || name == ".." {
        format!("'{name}' is not allowed")
    } else if name.len() > TOPIC_NAME_BYTES_MAX {
        format!("'{name}' has more than {TOPIC_NAME_BYTES_MAX} characters")
    } else if !name.bytes().all(|symbol| symbol.is_ascii_alphanumeric() || b"._-".contains(&symbol)) {
        format!("'{name}' may contain only ASCII letters, digits, '.', '_' and '-'")
    } else {
        return Ok(());
    };
    Err(Refused::new(ErrorCode::INVALID_TOPIC_EXCEPTION, format!("Topic name is invalid: {problem}")))
}

/// The topic's name in metrics, where `.` and `_` are equivalent. Topics with the same key collide. `None` if the name
/// contains neither.
#[must_use]
pub(crate) fn collision_key(name: &str) -> Option<Text> {
    name.contains(['.', '_']).then(|| Text::from(name.replace('.', "_")))
}
