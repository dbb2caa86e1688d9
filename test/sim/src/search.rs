//! Runs many seeds on several threads: given ones, or fresh ones of several kinds for some time.

use crate::{Kind, Run, Seed};
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// A search with fresh seeds.
pub struct Search {
    /// The first seed of each kind.
    pub first: u64,
    pub duration: Duration,
    pub threads: NonZeroUsize,
}

impl Search {
    /// Gives each kind the same time. `report` returns whether the search still needs the kind of that run.
    pub fn run(&self, kinds: &[Option<Kind>], mut report: impl FnMut(Run) -> bool + Send) {
        let (mut shares, end) = (Shares::new(kinds, self.first), Instant::now() + self.duration);
        drive(self.threads, |ended| {
            if let Some(run) = ended {
                let (kind, elapsed) = (run.seed.kind, run.elapsed);
                shares.charge(kind, elapsed);
                if !report(run) {
                    shares.0.remove(&kind);
                }
            }
            shares.draw().filter(|_| Instant::now() < end)
        });
    }
}

pub fn run_all(
    threads: NonZeroUsize,
    mut seeds: impl Iterator<Item = Seed> + Send,
    mut report: impl FnMut(Run) + Send,
) {
    drive(threads, |ended| {
        ended.into_iter().for_each(&mut report);
        seeds.next()
    });
}

/// Each thread passes its last run to `next`, and gets another seed. Every 16th seed runs twice, to check determinism.
fn drive(threads: NonZeroUsize, next: impl FnMut(Option<Run>) -> Option<Seed> + Send) {
    let next = Mutex::new(next);
    let work = || {
        let next = |ended| (*next.lock().expect("drawing a seed does not panic"))(ended);
        let mut ended = None;
        while let Some(seed) = next(ended) {
            ended = Some(seed.run(seed.number.is_multiple_of(16), false));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads.get() {
            scope.spawn(work);
        }
    });
}

/// The time that each kind has used, and its next seed.
struct Shares(BTreeMap<Option<Kind>, (Duration, u64)>);

impl Shares {
    fn new(kinds: &[Option<Kind>], first: u64) -> Shares {
        Shares(kinds.iter().map(|kind| (*kind, (Duration::ZERO, first))).collect())
    }

    /// A seed of the kind that has used the least time, and among those the fewest seeds.
    fn draw(&mut self) -> Option<Seed> {
        let (kind, (_, next)) = self.0.iter_mut().min_by_key(|(_, share)| **share)?;
        *next += 1;
        Some(Seed { number: *next - 1, kind: *kind })
    }

    fn charge(&mut self, kind: Option<Kind>, elapsed: Duration) {
        self.0.entry(kind).and_modify(|(used, _)| *used += elapsed);
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Kind, Shares};

    #[test]
    fn a_slow_kind_gets_the_same_time_and_fewer_seeds() {
        let mut shares = Shares::new(&[Some(Kind::Calm), Some(Kind::Mirror)], 7);
        let drawn = [(); 6].map(|()| {
            let seed = shares.draw().expect("there are kinds");
            shares.charge(seed.kind, Duration::from_secs(if seed.kind == Some(Kind::Calm) { 1 } else { 3 }));
            seed.to_string()
        });
        assert_eq!(drawn, ["7:calm", "7:mirror", "8:calm", "9:calm", "8:mirror", "10:calm"]);
    }
}
