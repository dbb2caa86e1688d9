//! Notices that safe points have stopped, whatever the cause. A long first copy is no stall while it gets closer.
//!
//! After 75 s without coming closer, the cause is a problem in `vltava mirror describe`, and the health check
//! `mirror_link`.

use types::Instant;

/// Longer than a transaction with the default timeout stays open.
const STALLED_AFTER_MS: u64 = 75_000;

pub(super) struct Stall {
    since: Instant,
    /// The fewest offsets that a safe point has waited for since the last one.
    closest: i64,
}

impl Stall {
    pub fn new(now: Instant) -> Stall {
        Stall { since: now, closest: i64::MAX }
    }

    pub fn note_remaining(&mut self, now: Instant, offsets: i64) {
        if offsets < self.closest {
            *self = Stall { since: now, closest: offsets };
        }
    }

    pub fn problem(&self, now: Instant, delayed_by: Option<&str>) -> Option<String> {
        let why = delayed_by.unwrap_or("the source, its schema registry or this cluster is slow to respond");
        (now.ms_since(self.since) >= STALLED_AFTER_MS).then(|| format!("safe points do not advance: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the remaining offsets of each minute.
    fn is_stalled(remaining: &[i64]) -> bool {
        let (mut now, mut stall) = (Instant(0), Stall::new(Instant(0)));
        for offsets in remaining {
            now = now.plus_ms(60_000);
            stall.note_remaining(now, *offsets);
        }
        stall.problem(now, None).is_some()
    }

    #[test]
    fn only_a_copy_that_gets_no_closer_is_stalled() {
        assert!(!is_stalled(&[900, 800, 700, 750, 600]));
        assert!(is_stalled(&[900, 900, 900]));
        assert!(is_stalled(&[900, 800, 950, 850]));
        assert!(is_stalled(&[0, 0, 0]));
    }
}
