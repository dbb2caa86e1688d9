//! Supplies monotonic time, wall-clock time and random seeds to the engines.

use client::{Instant, Now, Timestamp};
use std::hash::{BuildHasher, Hasher};
use std::time::{Duration, SystemTime};

/// How long the wall-clock time is derived from the monotonic clock before it is read again, since it may be adjusted.
const READING_MS_MAX: u64 = 50;

#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Not Tokio's clock, which a test may pause on the application's runtime but not on the I/O thread.
    origin: std::time::Instant,
}

impl Clock {
    pub fn start() -> Clock {
        Clock { origin: std::time::Instant::now() }
    }

    pub fn now(self) -> Now {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Now { at: self.at(), wall: Timestamp(i64::try_from(wall.as_millis()).unwrap_or(i64::MAX)) }
    }

    /// The current time. While the earlier reading `read` is recent, only the monotonic clock is read.
    pub fn after(self, read: &mut Now) -> Now {
        let at = self.at();
        let since_ms = at.ms_since(read.at);
        if since_ms >= READING_MS_MAX {
            *read = self.now();
            return *read;
        }
        Now { at, wall: Timestamp(read.wall.0 + i64::try_from(since_ms).unwrap_or(0)) }
    }

    fn at(self) -> Instant {
        Instant(u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Converts an instant of the engines to Tokio's.
    pub fn moment(self, at: Instant) -> tokio::time::Instant {
        (self.origin + Duration::from_micros(at.0)).into()
    }
}

/// A random seed, so that clients differ from each other.
pub fn seed() -> u64 {
    // The standard library seeds its hashers from the system's random source.
    std::collections::hash_map::RandomState::new().build_hasher().finish()
}
