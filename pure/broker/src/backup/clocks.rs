//! Follows the brokers' wall clocks, to find the earliest time that any of them may have shown since a given instant.

use std::collections::BTreeMap;
use types::{Instant, NodeId, Now, Timestamp};

const REPLACED_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Clocks {
    /// Each broker's wall clock, and when that reading arrived.
    latest: BTreeMap<NodeId, Now>,
    /// Earlier readings and until when each held, the slowest first. A clock may have been set forward since.
    replaced: Vec<(Now, Instant)>,
}

impl Clocks {
    pub fn insert(&mut self, broker: NodeId, reading: Now) {
        let Some(mut previous) = self.latest.insert(broker, reading) else { return };
        self.replaced.retain(|(earlier, _)| shown_at(*earlier, previous.at) < previous.wall);
        if self.replaced.len() == REPLACED_MAX {
            previous = self.replaced.remove(REPLACED_MAX - 1).0;
        }
        self.replaced.push((previous, reading.at));
    }

    pub fn retain(&mut self, exists: impl Fn(NodeId) -> bool) {
        self.latest.retain(|id, _| exists(*id));
    }

    pub fn has_reading_since(&self, at: Instant) -> bool {
        self.latest.values().any(|reading| reading.at >= at)
    }

    /// Forgets the readings that were replaced before then.
    pub fn slowest_at(&mut self, then: Now) -> Timestamp {
        self.replaced.retain(|(_, until)| *until > then.at);
        self.slowest(then)
    }

    pub fn slowest(&self, then: Now) -> Timestamp {
        let readings = self.latest.values().chain(self.replaced.iter().map(|(reading, _)| reading));
        readings.map(|reading| shown_at(*reading, then.at)).fold(then.wall, Timestamp::min)
    }
}

fn shown_at(reading: Now, at: Instant) -> Timestamp {
    let earlier = reading.wall.0.saturating_sub_unsigned(reading.at.ms_since(at));
    Timestamp(earlier.saturating_add_unsigned(at.ms_since(reading.at)))
}

#[cfg(test)]
mod tests {
    use super::{Clocks, Instant, NodeId, Now, Timestamp};

    #[test]
    fn a_clock_that_was_set_forward_counts_as_slow_until_then() {
        let (mut clocks, now) =
            (Clocks::default(), |ms, wall| Now { at: Instant(0).plus_ms(ms), wall: Timestamp(wall) });
        for (ms, wall) in [(100, 1100), (200, 9200), (300, 9300)] {
            clocks.insert(NodeId(1), now(ms, wall));
        }
        assert_eq!([150, 250].map(|ms| clocks.slowest_at(now(ms, i64::MAX)).0), [1150, 9250]);
    }
}
