//! The effective settings of a share group.

use coordinator::group::share::Config;
use metadata::config::{GroupConfig, Settings};

pub(super) fn of(_settings: &Settings, _group: &GroupConfig) -> Config {
    Config::default()
}
