//! The effective settings of a streams group.

use coordinator::group::streams::Config;
use metadata::config::{GroupConfig, Settings};

pub(super) fn of(_settings: &Settings, _group: &GroupConfig) -> Config {
    Config::default()
}
