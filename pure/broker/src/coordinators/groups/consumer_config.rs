//! The effective settings of a consumer group.

use coordinator::group::consumer::Config;
use metadata::config::{GroupConfig, Settings};

pub(super) fn of(_settings: &Settings, _group: &GroupConfig) -> Config {
    Config::default()
}
