//! The workloads and faults of a run, and which pairs of them were in effect at the same moment.

use std::collections::BTreeMap;
use std::fmt;
use types::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// Producers, classic groups and an administrator, with retention, compaction and DeleteRecords.
    Records,
    Transactions,
    /// The topics of the transactions are compacted.
    CompactedTransactions,
    /// Consumer, share and streams groups.
    Groups,
    /// Changing ACLs, users and quotas.
    Security,
    /// Replicas are added and removed.
    Reassignments,
    /// All topics are uploaded to a bucket that fails, and some are tiered.
    Tiering,
    /// The cluster starts at the previous format, and is upgraded under the faults.
    Upgrade,
    ZooKeeper,
    /// Between log directories.
    Moves,
    Kills,
    Stops,
    PowerLoss,
    NetworkPartitions,
    ClockDrift,
    /// By minutes on any node, and by days on a follower.
    ClockSteps,
    Pauses,
    FullDisk,
    LostDisk,
    FailedDirectory,
    Congestion,
    /// Flipped bits, and truncated or removed files.
    Damage,
    /// Missing, late, empty and truncated objects in the bucket.
    ObjectDamage,
    /// The controller heals and balances.
    Balancing,
    /// A broker is emptied.
    Decommission,
    /// A topic returns from the bucket.
    Undelete,
}

impl Part {
    const ALL: [Part; 26] = {
        use Part::*;
        [
            Records,
            Transactions,
            CompactedTransactions,
            Groups,
            Security,
            Reassignments,
            Tiering,
            Upgrade,
            ZooKeeper,
            Moves,
            Kills,
            Stops,
            PowerLoss,
            NetworkPartitions,
            ClockDrift,
            ClockSteps,
            Pauses,
            FullDisk,
            LostDisk,
            FailedDirectory,
            Congestion,
            Damage,
            ObjectDamage,
            Balancing,
            Decommission,
            Undelete,
        ]
    };
}

/// A set of parts.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Mix(u32);

impl Mix {
    pub(crate) fn of(parts: &[Part]) -> Mix {
        Mix(parts.iter().map(|part| 1 << *part as u32).sum())
    }

    /// At least one workload that writes. The cluster draws the other faults, which depend on its size.
    pub(crate) fn draw(rng: &mut Rng) -> Mix {
        use Part::*;
        let odds = [
            (Records, 2),
            (Transactions, 3),
            (Groups, 4),
            (Security, 5),
            (Reassignments, 3),
            (Tiering, 3),
            (Upgrade, 5),
            (ZooKeeper, 5),
            (ClockSteps, 3),
        ];
        let mix = odds.into_iter().fold(Mix::default(), |mix, (part, odds)| mix.with(part, rng.one_in(odds)));
        let mix = mix.with(CompactedTransactions, mix.has(Transactions) && rng.one_in(2));
        mix.with(Records, !mix.has(Transactions) && !mix.has(Groups))
    }

    #[must_use]
    pub fn has(self, part: Part) -> bool {
        self.0 & 1 << part as u32 != 0
    }

    /// Adds the part if `is_added`.
    pub(crate) fn with(self, part: Part, is_added: bool) -> Mix {
        Mix(self.0 | u32::from(is_added) << part as u32)
    }

    /// The parts that both have.
    pub(crate) fn and(self, other: Mix) -> Mix {
        Mix(self.0 & other.0)
    }

    fn parts(self) -> impl Iterator<Item = Part> {
        Part::ALL.into_iter().filter(move |part| self.has(*part))
    }

    fn pairs(self) -> impl Iterator<Item = (Part, Part)> {
        self.parts().flat_map(move |first| {
            self.parts().filter(move |second| first < *second).map(move |second| (first, second))
        })
    }
}

impl fmt::Debug for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.parts()).finish()
    }
}

/// For each part, those that were in effect at the same moment of a run.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Overlaps([Mix; Part::ALL.len()]);

impl Overlaps {
    pub(crate) fn add(&mut self, in_effect: Mix) {
        in_effect.parts().for_each(|part| self.0[part as usize].0 |= in_effect.0);
    }

    #[must_use]
    pub fn has(self, first: Part, second: Part) -> bool {
        self.0[first as usize].has(second)
    }

    fn pairs(self) -> impl Iterator<Item = (Part, Part)> {
        Mix::of(&Part::ALL).pairs().filter(move |(first, second)| self.has(*first, *second))
    }
}

impl fmt::Debug for Overlaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} pairs", self.pairs().count())
    }
}

/// In how many runs each pair of parts overlapped.
#[derive(Debug, Default)]
pub struct Coverage(BTreeMap<(Part, Part), u64>);

impl Coverage {
    pub fn add(&mut self, overlaps: Overlaps) {
        overlaps.pairs().for_each(|pair| *self.0.entry(pair).or_default() += 1);
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let missing: Vec<_> = Mix::of(&Part::ALL).pairs().filter(|pair| !self.0.contains_key(pair)).collect();
        let least = self.0.values().min().unwrap_or(&0);
        write!(
            f,
            "{} of {} pairs overlapped, each in at least {least} runs",
            self.0.len(),
            self.0.len() + missing.len()
        )?;
        let names: Vec<String> = missing.iter().map(|(first, second)| format!("{first:?}+{second:?}")).collect();
        if (1..=80).contains(&names.len()) { write!(f, "; missing: {}", names.join(", ")) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::Part::{Damage, Kills, Records};
    use super::*;

    #[test]
    fn faults_that_follow_each_other_do_not_overlap() {
        let mut overlaps = Overlaps::default();
        overlaps.add(Mix::of(&[Records, Kills]));
        overlaps.add(Mix::of(&[Records, Damage]));
        assert_eq!(Vec::from_iter(overlaps.pairs()), [(Records, Kills), (Records, Damage)]);
    }
}
