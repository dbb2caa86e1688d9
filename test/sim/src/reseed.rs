//! Chooses other seeds for the regressions whose seeds no longer reach their marks.

use crate::regressions::{self, Regression};
use crate::{Kind, Run, Seed};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use types::marks::Reached;

/// The seeds that have passed, with their cost and their marks.
#[derive(Default)]
pub struct Candidates(BTreeMap<Seed, (Duration, Reached)>);

impl Candidates {
    pub fn add(&mut self, run: &Run) {
        if run.result.is_ok() {
            self.0.insert(run.seed, (run.elapsed, run.marks.clone()));
        }
    }

    /// The lines for which a search is needed. A seed that has failed keeps its lines, because it has found a bug.
    pub fn lacking<'a>(&'a self, all: &'a [Regression]) -> impl Iterator<Item = &'a Regression> {
        all.iter().filter(|line| self.has_drifted(line) && !self.0.keys().any(|seed| self.serves(*seed, line)))
    }

    #[must_use]
    pub fn lacking_kinds(&self, all: &[Regression]) -> BTreeSet<Option<Kind>> {
        self.lacking(all).map(|line| line.seed.kind).collect()
    }

    /// Replaces the seeds that have drifted with few and short ones. The others stay, because they may still reproduce their bugs.
    pub fn assign(&self, all: &mut [Regression]) {
        let in_use = self.in_use(all);
        for line in all.iter_mut().filter(|line| self.has_drifted(line)) {
            line.seed = self.cheapest(&in_use, line).unwrap_or(line.seed);
        }
        while let Some(best) = self.most_useful(all) {
            let served = all.iter_mut().filter(|line| self.has_drifted(line) && self.serves(best, line));
            served.for_each(|line| line.seed = best);
        }
    }

    /// The seed that takes the least time for each drifted line that it serves.
    fn most_useful(&self, all: &[Regression]) -> Option<Seed> {
        let drifted = Vec::from_iter(all.iter().filter(|line| self.has_drifted(line)));
        let costs = self.0.iter().filter_map(|(seed, (cost, _))| {
            let served = drifted.iter().filter(|line| self.serves(*seed, line)).count();
            Some((cost.checked_div(u32::try_from(served).ok()?)?, *seed))
        });
        costs.min().map(|(_, seed)| seed)
    }

    fn in_use(&self, all: &[Regression]) -> BTreeSet<Seed> {
        let is_used = |seed: &Seed| all.iter().any(|line| line.seed == *seed && self.serves(*seed, line));
        regressions::seeds(all).into_iter().filter(is_used).collect()
    }

    fn cheapest(&self, among: &BTreeSet<Seed>, line: &Regression) -> Option<Seed> {
        among.iter().copied().filter(|seed| self.serves(*seed, line)).min_by_key(|seed| self.0[seed].0)
    }

    fn has_drifted(&self, line: &Regression) -> bool {
        line.is_marked() && self.0.contains_key(&line.seed) && !self.serves(line.seed, line)
    }

    /// Another kind may reach the same marks without the checks that found the bug.
    fn serves(&self, seed: Seed, line: &Regression) -> bool {
        seed.kind == line.seed.kind
            && line.is_marked()
            && self.0.get(&seed).is_some_and(|(_, reached)| line.missing_from(reached).next().is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::{Candidates, Duration, Seed, regressions};

    /// `passed` has each seed's seconds and marks. Returns the lines' new seeds, and how many lines lack one.
    fn check(lines: &[&str], passed: &[(&str, u64, &'static str)]) -> (String, usize) {
        let text = Vec::from_iter(lines.iter().map(|line| format!("{line} why"))).join("\n");
        let mut all = regressions::parse(&text).expect("it is well-formed");
        let mut candidates = Candidates::default();
        for &(seed, seconds, marks) in passed {
            let seed = Seed::parse(seed).expect("a seed");
            candidates.0.insert(seed, (Duration::from_secs(seconds), marks.split(',').collect()));
        }
        candidates.assign(&mut all);
        (Vec::from_iter(all.iter().map(|line| line.seed.to_string())).join(" "), candidates.lacking(&all).count())
    }

    #[test]
    fn a_seed_in_use_is_preferred_and_then_the_cheapest_for_each_line() {
        let passed = [("1", 9, "a,b"), ("2", 1, ""), ("3", 2, "b,c"), ("4", 2, "d"), ("5", 3, "c,d")];
        assert_eq!(check(&["1 [a]", "2 [b]", "2 [c]", "2 [d]"], &passed), ("1 1 5 5".to_owned(), 0));
    }

    #[test]
    fn a_seed_that_reaches_its_mark_stays() {
        assert_eq!(check(&["1 [a]", "2 [b]"], &[("1", 1, "a"), ("2", 2, "a,b")]), ("1 2".to_owned(), 0));
    }

    #[test]
    fn failed_and_unmarked_seeds_stay_and_other_kinds_do_not_serve() {
        let passed = [("2", 1, ""), ("3:kill", 1, ""), ("4", 1, "a")];
        assert_eq!(check(&["1 [a]", "2 [unmarked]", "3:kill [a]"], &passed), ("1 2 3:kill".to_owned(), 1));
    }
}
