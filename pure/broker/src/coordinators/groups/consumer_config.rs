//! The effective settings of a consumer group.

use coordinator::group::consumer::{Assignor, Config};
use metadata::config::{GroupConfig, Settings};

pub(super) fn of(settings: &Settings, group: &GroupConfig) -> Config {
    let ms = |value: u32| i32::try_from(value).unwrap_or(i32::MAX);
    let policy = settings.get(setting!("group.consumer.migration.policy"));
    let allows = |direction: &str| {
        policy.is_some_and(|policy| [direction, "bidirectional"].iter().any(|name| policy.eq_ignore_ascii_case(name)))
    };
    Config {
        session_timeout_ms: ms(group.consumer.session_timeout_ms),
        heartbeat_interval_ms: ms(group.consumer.heartbeat_interval_ms),
        assignment_interval_ms: ms(group.consumer.assignment_interval_ms),
        max_size: usize::try_from(settings.get(setting!("group.consumer.max.size"))).unwrap_or(usize::MAX),
        assignors: settings.consumer_assignors().into_iter().filter_map(Assignor::named).collect(),
        can_upgrade: allows("upgrade"),
        can_downgrade: allows("downgrade"),
        regex_refresh_interval_ms: settings.get(setting!("group.consumer.regex.refresh.interval.ms")),
    }
}
