//! Converts the system's monotonic and wall clocks to the core's time types.

use broker::types::{self, Now, Timestamp};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The wall-clock time.
#[must_use]
pub fn wall() -> Timestamp {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    Timestamp(i64::try_from(wall).unwrap_or(i64::MAX))
}

/// A monotonic clock. Copies share its origin.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
}

impl Clock {
    /// Create one per process: the core's instants from different clocks are not comparable.
    #[must_use]
    pub fn start() -> Clock {
        Clock { origin: Instant::now() }
    }

    #[must_use]
    pub fn now(self) -> Now {
        Now { at: self.at(Instant::now()), wall: wall() }
    }

    #[must_use]
    pub fn at(self, moment: Instant) -> types::Instant {
        let micros = moment.saturating_duration_since(self.origin).as_micros();
        types::Instant(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// Converts an instant of the core to the system's. One that would overflow becomes a year from now.
    #[must_use]
    pub fn moment(self, at: types::Instant) -> Instant {
        const FAR: Duration = Duration::from_secs(86_400 * 365);
        self.origin.checked_add(Duration::from_micros(at.0)).unwrap_or_else(|| Instant::now() + FAR)
    }
}
