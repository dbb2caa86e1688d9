//! Offsets that are kept beyond their retention time, and which of them expire first when memory is short.
//!
//! A group whose offsets have expired skips the records that it has not read. Whether it has any now does not decide that,
//! because more can arrive before it returns. So unless a retention time was chosen, offsets only become *overdue*, and
//! the broker bounds their memory.
//!
//! Applications that make up a group id for each run leave the most behind, and never return. Groups with many similar
//! names therefore expire first, and among equals those that have been idle the longest.

use super::expiry::{self, Expiring};
use super::{Coordinator, Decision};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use types::fair_share::{family, pattern};
use types::{Now, Text, Timestamp};

/// The overdue offsets of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Overdue {
    /// When the last of them became overdue.
    pub since: Timestamp,
    /// What their expiry would free.
    pub bytes: usize,
}

/// As of the last scan. A group may have returned since.
#[derive(Debug, Default)]
pub(super) struct OverdueGroups {
    groups: BTreeMap<Text, Overdue>,
    bytes: usize,
}

impl OverdueGroups {
    pub fn set(&mut self, group: &Text, overdue: Option<Overdue>) {
        let before = match overdue {
            Some(overdue) => self.groups.insert(group.clone(), overdue),
            None => self.groups.remove(group),
        };
        self.bytes = self.bytes + overdue.map_or(0, |it| it.bytes) - before.map_or(0, |it| it.bytes);
    }
}

impl Coordinator {
    /// The memory of the offsets that are kept beyond their retention time.
    #[must_use]
    pub fn overdue_bytes(&self) -> usize {
        self.expiry.overdue.bytes
    }

    /// Deletes what is still overdue in those of the groups that this coordinator has.
    pub fn expire_overdue(&mut self, now: Now, chosen: &BTreeSet<Text>) -> Decision {
        let mut state = std::mem::take(&mut self.expiry);
        let decision = self.run(now, |groups, step| {
            for group in chosen.iter().filter_map(|id| groups.get(id)) {
                expiry::expire_group(group, step, &mut state, Expiring::Overdue);
            }
        });
        self.expiry = state;
        decision
    }
}

/// The groups of these coordinators whose overdue offsets should expire to free `bytes`.
pub fn choose_overdue<'a>(coordinators: impl Iterator<Item = &'a Coordinator>, bytes: usize) -> BTreeSet<Text> {
    choose(coordinators.flat_map(|coordinator| &coordinator.expiry.overdue.groups).collect(), bytes)
}

fn choose(mut groups: Vec<(&Text, &Overdue)>, mut bytes: usize) -> BTreeSet<Text> {
    groups.sort_by_key(|(_, overdue)| Reverse(overdue.since));
    let (mut patterns, mut families) = (BTreeMap::<String, usize>::new(), BTreeMap::<&str, usize>::new());
    let mut ranked = Vec::with_capacity(groups.len());
    for (age, (id, overdue)) in groups.into_iter().enumerate() {
        // How many similar groups were active more recently.
        let (of_pattern, of_family) =
            (patterns.entry(pattern(id)).or_default(), families.entry(family(id)).or_default());
        ranked.push(((*of_pattern, *of_family, age), id, overdue.bytes));
        (*of_pattern, *of_family) = (*of_pattern + 1, *of_family + 1);
    }
    ranked.sort_unstable();
    let mut chosen = BTreeSet::new();
    while let Some((_, id, freed)) = ranked.pop().filter(|_| bytes > 0) {
        bytes = bytes.saturating_sub(freed);
        chosen.insert(id.clone());
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `groups` are of one byte each, and the first has been idle the longest.
    fn check(groups: &str, bytes: usize, expected: &str) {
        let overdue = |(id, at)| (Text::from(id), Overdue { since: Timestamp(at), bytes: 1 });
        let groups: BTreeMap<Text, Overdue> = groups.split(' ').zip(0..).map(overdue).collect();
        let chosen = choose(groups.iter().collect(), bytes);
        assert_eq!(Vec::from_iter(chosen.iter().map(Text::as_str)).join(" "), expected);
    }

    #[test]
    fn generated_names_expire_first_and_then_the_oldest() {
        let groups = "billing audit spark-1 spark-2 spark-3";
        check(groups, 0, "");
        check(groups, 1, "spark-1");
        check(groups, 2, "spark-1 spark-2");
        check(groups, 3, "billing spark-1 spark-2");
        check(groups, 9, "audit billing spark-1 spark-2 spark-3");
        check("prod-eu1-billing prod-eu1-job-1 prod-eu1-job-2", 1, "prod-eu1-job-1");
        check("billing job-qwerty job-zxcvbn", 1, "job-qwerty");
    }
}
