//! The effective settings of one consumer group, and the limits that no setting changes.
//!
//! | Limit | Value | Beyond it |
//! |---|---|---|
//! | Members per group | 100,000 | `GROUP_MAX_SIZE_REACHED` |
//! | Subscriptions of all members | 64 MiB | `GROUP_MAX_SIZE_REACHED` |
//! | Distinct patterns per group | 1,000 | `GROUP_MAX_SIZE_REACHED` |
//! | One member's subscription | 1 MiB | `INVALID_REQUEST` |
//! | A group, member, instance, rack or client id | 16,384 bytes | `INVALID_REQUEST` |
//! | A pattern | 8 KiB, and 256 KiB compiled | `INVALID_REGULAR_EXPRESSION` |
//! | Topic names that match | 1 MiB per pattern, 16 MiB per group | Further topics are logged and not assigned |

use super::Assignor;
use types::with_defaults;

/// Longest subscription pattern.
pub(super) const PATTERN_BYTES_MAX: usize = 8 << 10;
/// Most distinct patterns in one group.
pub(super) const PATTERNS_MAX: usize = 1_000;
/// Most bytes of member metadata, mainly subscriptions, in one group.
pub(super) const GROUP_METADATA_BYTES_MAX: usize = 64 << 20;
/// Most bytes of topic names that all patterns of one group resolve to.
pub(super) const GROUP_RESOLVED_BYTES_MAX: usize = 16 << 20;

with_defaults! {
    #[derive(Clone, Debug)]
    pub struct Config {
        pub session_timeout_ms: i32 = 45_000,
        pub heartbeat_interval_ms: i32 = 5_000,
        pub assignment_interval_ms: i32 = 1_000,
        /// `group.consumer.max.size`
        pub max_size: usize = usize::MAX,
        /// `group.consumer.assignors`. The first is the default.
        pub assignors: Vec<Assignor> = vec![Assignor::Uniform, Assignor::Range],
        /// `group.consumer.migration.policy` allows converting a classic group that has members.
        pub can_upgrade: bool = true,
        /// `group.consumer.migration.policy` allows converting back.
        pub can_downgrade: bool = true,
        pub regex_refresh_interval_ms: i64 = 600_000,
    }
}
