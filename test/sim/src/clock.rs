//! A process's clocks, with their drift and wall clock skew.

use types::Instant;

/// The rate of a clock without drift, in thousandths.
const NOMINAL_RATE: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// In thousandths.
    rate: u64,
    /// When the rate was set, in world time and in local time.
    since: Instant,
    since_local: Instant,
    pub wall_skew_ms: i64,
}

impl Default for Clock {
    fn default() -> Self {
        Clock { rate: NOMINAL_RATE, since: Instant(0), since_local: Instant(0), wall_skew_ms: 0 }
    }
}

impl Clock {
    #[must_use]
    pub fn drifts(&self) -> bool {
        self.rate != NOMINAL_RATE
    }

    /// Converts world time to local time.
    #[must_use]
    pub fn here(&self, world: Instant) -> Instant {
        Instant(self.since_local.0 + (world.0 - self.since.0) * self.rate / NOMINAL_RATE)
    }

    /// The earliest world time at which this clock shows `here`, but not before its rate was set.
    #[must_use]
    pub fn world(&self, here: Instant) -> Instant {
        let ahead = u128::from(here.0.saturating_sub(self.since_local.0));
        let ahead = (ahead * u128::from(NOMINAL_RATE)).div_ceil(u128::from(self.rate));
        Instant(self.since.0.saturating_add(u64::try_from(ahead).unwrap_or(u64::MAX)))
    }

    /// Changes the rate without changing the current local time.
    pub fn set_rate(&mut self, now: Instant, rate: u64) {
        assert!(rate > 0, "a clock's rate is positive");
        (self.since_local, self.since, self.rate) = (self.here(now), now, rate);
    }
}

#[test]
fn local_time_converts_back_to_world_time() {
    let mut clock = Clock::default();
    assert_eq!((clock.here(Instant(7)), clock.world(Instant(7))), (Instant(7), Instant(7)));
    for (now, rate) in [(1_000_003, 901), (5_000_001, 1100), (9_999_999, 999)] {
        clock.set_rate(Instant(now), rate);
        for after in 0..3000 {
            let here = Instant(clock.here(Instant(now)).0 + after);
            let world = clock.world(here);
            assert!(clock.here(world) >= here, "a timer that fires is due");
            assert!(world.0 == now || clock.here(Instant(world.0 - 1)) < here, "and was not before");
        }
    }
}
