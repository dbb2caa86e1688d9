//! Bits flip on one machine during the other faults. Scrubs are rare, so the damage meets elections, followers, compactions,
//! moves and uploads before it is found. None of them may spread it, and in the end it must be repaired.
//!
//! Uses its own random stream, so that other scenarios do not change.

use super::damage::{CHECKED_FROM, Damage, Flip, SCRUB_INTERVAL, Segment};
use super::{Cluster, Faults, Power, RECOVERY_MS};
use crate::ledger::SharedLedger;
use crate::mix::{Mix, Part};
use crate::scenario::{Kind, Scenario, Sim};
use log::MemoryDisk;
use record::Batches;
use std::collections::BTreeSet;
use types::Rng;

const SALT: u64 = 0x666c_6970;
/// The byte of a batch at which its length begins, after the base offset.
const LENGTH_AT: usize = 8;

pub(super) struct Flips {
    damage: Damage,
    victim: usize,
    scrub_interval_ms: u64,
    all: Vec<Flip>,
}

/// Older nodes do not repair each other, and the monitor of the groups reads the disks.
pub(crate) fn allows_flips(mix: Mix) -> bool {
    !mix.has(Part::Upgrade) && !mix.has(Part::Groups)
}

impl Flips {
    /// `loses_directory` is the process that will lose one.
    pub fn draw(scenario: &Scenario, seed: u64, faults: &Faults, loses_directory: Option<usize>) -> Option<Flips> {
        let (mut damage, count) = (Damage(Rng::new(seed ^ SALT)), scenario.hosts.len());
        let is_drawn = scenario.kind == Kind::Damage || scenario.kind == Kind::Combined && damage.0.one_in(3);
        // A second machine that loses records could have had the only other copy (F1).
        let unsynced = if let Power::GoesAt(process) = faults.power { Some(process) } else { None };
        let victim = faults.wipe.or(loses_directory).or(unsynced).unwrap_or_else(|| damage.below(count));
        let scrub_interval_ms = 2_000 + damage.0.below(18_000);
        let is_possible = allows_flips(scenario.mix) && count >= 3;
        (is_drawn && is_possible).then_some(Flips { damage, victim, scrub_interval_ms, all: Vec::new() })
    }

    pub fn settings(&self) -> (String, String) {
        (SCRUB_INTERVAL.to_owned(), self.scrub_interval_ms.to_string())
    }

    /// The victim's disk with this description was replaced, or all were.
    pub fn forget(&mut self, root: Option<&str>) {
        self.all.retain(|flip| root.is_some_and(|root| !flip.is_on(root)));
    }

    pub fn remaining(&self) -> Option<&Flip> {
        self.all.iter().find(|flip| flip.remains())
    }
}

impl Cluster {
    pub(super) fn flip_bit(&mut self, world: &mut Sim, ledger: Option<&SharedLedger>) {
        let Some(Flips { damage, victim, all, .. }) = &mut self.flips else { return };
        let Some(segment) = damage.pick(world, *victim, |_| true).filter(|_| damage.0.one_in(2)) else { return };
        let oracle = self.scenario.oracle.borrow();
        let topic = segment.path.split_once('/').and_then(|(name, _)| name.rsplit_once('-')).map_or("", |it| it.0);
        let nature = oracle.natures.get(topic).filter(|_| !super::exactly_once::TOPICS.contains(&topic));
        // The fields outside the checksum can mislead a consumer (F17), and a base offset can move within a gap (F7).
        let has_consumers = !topic.starts_with("__") && (nature.is_none() || !oracle.group_topics.is_empty());
        let may_have_gaps = nature.is_none_or(|nature| nature.compacted);
        drop(oracle);
        let range = match self.scenario.kind != Kind::Damage || has_consumers || damage.0.one_in(2) {
            true => CHECKED_FROM..usize::MAX,
            false if may_have_gaps => LENGTH_AT..CHECKED_FROM,
            false => 0..CHECKED_FROM,
        };
        let mut copied = copied_offsets(world, *victim, &segment);
        // After a power loss, nothing contradicts the leader epoch of the last batch (F20).
        if range.end == CHECKED_FROM && self.faults.power != Power::Stays {
            let last = Batches::new(&segment.bytes).map_while(Result::ok).last();
            copied.retain(|offset| last.is_none_or(|(header, _)| header.base_offset.0 != *offset));
        }
        all.extend(damage.flip_within(world, (*victim, segment), range, |offset| copied.contains(&offset)));
        self.expect_damage(ledger, true);
    }

    /// After the other faults have ended. A restart begins the wait for the first scrub again.
    pub(super) fn await_flip_repairs(&mut self, world: &mut Sim, ledger: Option<&SharedLedger>) {
        let Some(Flips { scrub_interval_ms, all, .. }) = self.flips.take() else { return };
        self.await_repairs(world, ledger, &all, scrub_interval_ms + RECOVERY_MS);
    }
}

/// The batches of which another process has the same bytes. Any other may be the only copy (F1).
fn copied_offsets(world: &Sim, victim: usize, segment: &Segment) -> BTreeSet<i64> {
    let directory = segment.path.split_inclusive('/').next().unwrap_or_default();
    let others = world.processes.iter().enumerate().filter(|(process, _)| *process != victim);
    let mut files = Vec::from_iter(others.flat_map(|(_, it)| &it.program.disks).flat_map(MemoryDisk::files));
    files.retain(|(path, _)| path.starts_with(directory) && path.ends_with(".log"));
    let batches = |bytes| Batches::new(bytes).map_while(Result::ok);
    let copies = BTreeSet::from_iter(files.iter().flat_map(|(_, bytes)| batches(bytes)).map(|(_, batch)| batch));
    batches(&segment.bytes)
        .filter(|(_, batch)| copies.contains(batch))
        .map(|(header, _)| header.base_offset.0)
        .collect()
}
