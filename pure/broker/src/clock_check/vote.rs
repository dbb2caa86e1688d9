//! Decides which time to believe, given the clocks of several nodes.
//!
//! A node compares its clock with up to eight others when it starts, when the clock is set, and every ten minutes.
//! Clocks within 5 s agree.
//!
//! - If most clocks agree, the node uses their time.
//! - If they no longer agree, or the other nodes are down, it continues the last agreed time with its monotonic clock.
//!   A node that restarts gets that time from the others.
//! - If all nodes start and no majority agrees, it writes timestamps by its own clock, and expires only what has
//!   expired by most clocks. With two nodes, the earlier time counts.
//! - If it starts and no other node responds, it expires nothing by time for up to five minutes, and then uses its own
//!   clock.
//! - A single node uses its own clock, and so does one whose peers all run Kafka.

use crate::interface::clock::{Clock, Estimate, Reading, TOLERANCE_MS};

/// The readings of a comparison.
pub(super) struct Vote {
    /// This node's comes first.
    system: Vec<Clock>,
    /// This node's comes first, if it has one.
    confirmed: Vec<Clock>,
    own: Reading,
}

impl Vote {
    pub fn new(own: Reading, others: impl Iterator<Item = Reading>) -> Vote {
        let all = Vec::from_iter(std::iter::once(own).chain(others));
        let confirmed = all.iter().filter_map(|reading| reading.confirmed).collect();
        Vote { system: all.iter().map(|reading| reading.system).collect(), confirmed, own }
    }

    /// The time of most system clocks, counting `missing` running nodes against it. Otherwise the time that a majority
    /// had earlier, which decides between two nodes when the clock of one is set.
    pub fn agreement(&self, missing: usize) -> Option<Estimate> {
        majority(&self.system, missing).or_else(|| majority(&self.confirmed, 0))
    }

    /// Without an agreement the node keeps its time, and expires only what most nodes would.
    pub fn result(&self, missing: usize) -> Estimate {
        let candidates = if self.confirmed.is_empty() { &self.system } else { &self.confirmed };
        self.agreement(missing).or_else(|| majority(&self.system, 0)).unwrap_or_else(|| {
            let clock = self.own.confirmed.unwrap_or(self.own.system);
            let ahead_ms = lower_median(candidates).map_or(0, |median| clock.ms_ahead_of(median).max(0));
            Estimate { clock, is_confirmed: self.own.confirmed.is_some(), uncertainty_ms: ahead_ms.unsigned_abs() }
        })
    }
}

/// The first clock of the majority, so that a node which belongs to it keeps its own.
fn majority(clocks: &[Clock], missing: usize) -> Option<Estimate> {
    let median = lower_median(clocks)?;
    let mut agreeing = clocks.iter().copied().filter(|clock| clock.is_within(TOLERANCE_MS, median));
    let clock = agreeing.next()?;
    let is_majority = 2 * (1 + agreeing.count()) > clocks.len() + missing;
    is_majority.then_some(Estimate { clock, is_confirmed: true, uncertainty_ms: 0 })
}

/// The latest time that more than half of the clocks have reached.
fn lower_median(clocks: &[Clock]) -> Option<Clock> {
    let mut sorted = clocks.to_vec();
    sorted.sort_unstable();
    Some(sorted[clocks.len().checked_sub(1)? / 2])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::rpc::CLOCK_TAG;
    use types::codec::TaggedFields;
    use types::{Instant, Rng};

    /// Each node is `SYSTEM[/CONFIRMED]` in seconds, or `?` if it is missing. The first one decides.
    #[track_caller]
    fn check(nodes: &str, seconds: i64, uncertainty_seconds: u64) {
        let mut readings = nodes.split(' ').filter(|node| *node != "?").map(|node| {
            let mut clocks = node.split('/').map(|it| Clock(it.parse::<i64>().expect("a number") * 1000));
            Reading { system: clocks.next().expect("a clock"), confirmed: clocks.next() }
        });
        let result = Vote::new(readings.next().expect("a node"), readings).result(nodes.matches('?').count());
        assert_eq!((result.clock.0 / 1000, result.uncertainty_ms / 1000), (seconds, uncertainty_seconds));
    }

    #[test]
    fn the_majority_decides_and_then_an_earlier_majority() {
        check("2 0 900", 2, 0);
        check("900 0 1", 0, 0);
        check("-900 0 1 ? ?", 0, 0);
        check("900/0 900/0 0/0", 900, 0);
        check("900/0 900/0 ? ? ?", 0, 0);
        check("900 0/0", 0, 0);
        check("0/0 -900/0", 0, 0);
    }

    #[test]
    fn without_a_majority_the_faster_clocks_are_uncertain() {
        check("900 0", 900, 900);
        check("0 900", 0, 0);
        check("900/900 0/0", 900, 900);
        check("900 900 0 0", 900, 900);
    }

    #[test]
    fn arbitrary_bytes_from_one_node_do_not_move_two_others() {
        let (mut rng, sound) = (Rng::new(1), Reading { system: Clock(7), confirmed: None });
        for _ in 0..2000 {
            let (mut fields, length) = (TaggedFields::default(), rng.below(20));
            let byte = |_| [0, 0x7f, 0x80, 0xff][usize::try_from(rng.below(4)).expect("small")];
            fields.push(CLOCK_TAG, (0..length).map(byte).collect());
            let others = Reading::from_fields(&fields, Instant(5000)).into_iter().chain([sound]);
            let result = Vote::new(sound, others).result(0);
            assert_eq!((result.clock, result.uncertainty_ms), (sound.system, 0));
        }
    }
}
