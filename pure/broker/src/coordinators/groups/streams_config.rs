//! The effective settings of a streams group.

use coordinator::group::streams::Config;
use metadata::config::{GroupConfig, Settings};

pub(super) fn of(settings: &Settings, group: &GroupConfig) -> Config {
    let ms = |ms: u32| i32::try_from(ms).unwrap_or(i32::MAX);
    Config {
        session_timeout_ms: ms(group.streams.session_timeout_ms),
        heartbeat_interval_ms: ms(group.streams.heartbeat_interval_ms),
        assignment_interval_ms: ms(group.streams.assignment_interval_ms),
        initial_rebalance_delay_ms: ms(group.initial_rebalance_delay_ms),
        standby_replicas: group.standby_replicas as usize,
        rack_aware_tags: group.rack_aware_tags.clone(),
        task_offset_interval_ms: ms(group.task_offset_interval_ms),
        acceptable_recovery_lag: group.acceptable_recovery_lag,
        max_size: usize::try_from(settings.get(setting!("group.streams.max.size"))).unwrap_or(usize::MAX),
    }
}
