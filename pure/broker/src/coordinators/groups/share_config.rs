//! The effective settings of a share group.

use coordinator::group::share::Config;
use metadata::config::{GroupConfig, Settings};

pub(super) fn of(settings: &Settings, group: &GroupConfig) -> Config {
    let ms = |value: i64| i32::try_from(value).unwrap_or(i32::MAX);
    Config {
        session_timeout_ms: ms(group.share.session_timeout_ms.into()),
        heartbeat_interval_ms: ms(group.share.heartbeat_interval_ms.into()),
        assignment_interval_ms: ms(group.share.assignment_interval_ms.into()),
        max_size: usize::try_from(settings.get(setting!("group.share.max.size"))).unwrap_or(usize::MAX),
        initialize_retry_interval_ms: ms(settings.get(setting!("group.share.initialize.retry.interval.ms"))),
    }
}
