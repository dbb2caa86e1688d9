//! The settings that decide when a broker is demoted, and when it returns.

use crate::config::{Setting, Settings};

pub const ENABLE: &str = "vltava.demotion.enable";
pub const TIMEOUT: &str = "vltava.demotion.timeout.ms";
pub const QUIET: &str = "vltava.demotion.quiet.ms";
pub const MAINTENANCE_WAIT: &str = "vltava.maintenance.wait.ms";

/// Three times the longest wait of an idle fetch, and short enough for a failover within 3 s.
const TIMEOUT_MS: u64 = 1_500;
/// An operator who sets one of these has chosen how long a broker may be silent or behind.
const OPERATOR_TIMEOUTS: [Setting<i64>; 2] =
    [setting!("broker.session.timeout.ms"), setting!("replica.lag.time.max.ms")];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub is_enabled: bool,
    /// How long one wait for a broker may last.
    pub timeout_ms: u64,
    /// Whether many shorter waits count too.
    pub demotes_slow: bool,
    pub quiet_ms: u64,
}

impl Policy {
    #[must_use]
    pub fn of(settings: &Settings) -> Policy {
        let ms = |ms: i64| u64::try_from(ms).ok();
        let own = settings.get(setting!(TIMEOUT)).and_then(ms);
        let chosen =
            OPERATOR_TIMEOUTS.into_iter().filter(|it| settings.has(*it)).filter_map(|it| ms(settings.get(it))).max();
        Policy {
            is_enabled: settings.get(setting!(ENABLE)),
            timeout_ms: own.or(chosen.map(|ms| ms.max(TIMEOUT_MS))).unwrap_or(TIMEOUT_MS),
            demotes_slow: own.is_some() || chosen.is_none(),
            quiet_ms: settings.unsigned(setting!(QUIET)),
        }
    }
}
