//! Bits flip on one machine during the other faults. Scrubs are rare, so the damage meets elections, followers, compactions,
//! moves and uploads before it is found. None of them may spread it, and in the end it must be repaired.
//!
//! Uses its own random stream, so that other scenarios do not change.

use super::damage::{CHECKED, Damage, Flip, SCRUB_INTERVAL, Segment};
use super::{Cluster, Faults, Power, RECOVERY_MS, node, replica_dump};
use crate::ledger::SharedLedger;
use crate::mix::{Mix, Part};
use crate::scenario::{Kind, Scenario, Sim};
use log::MemoryDisk;
use record::{Batches, Header};
use std::collections::BTreeSet;
use std::ops::Range;
use types::{Instant, Rng};

const SALT: u64 = 0x666c_6970;
/// Positions in a batch.
const BASE_OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
const EPOCH: Range<usize> = 12..16;
/// For so long after its write, a leader sends a batch to its followers without verifying it (F17).
const UNVERIFIED_US: u64 = 20_000;
const RESTARTS: [Part; 6] =
    [Part::Kills, Part::Stops, Part::PowerLoss, Part::LostDisk, Part::FailedDirectory, Part::FullDisk];

/// Its path and its content.
type File = (String, Vec<u8>);

pub(super) struct Flips {
    damage: Damage,
    pub victim: usize,
    scrub_interval_ms: u64,
    pub all: Vec<Flip>,
    /// The victim's segments, at least `UNVERIFIED_US` before the next flip.
    earlier: Vec<File>,
}

/// Older nodes do not repair each other, and the monitor of the groups reads the disks.
pub(crate) fn allows_flips(mix: Mix) -> bool {
    !mix.has(Part::Upgrade) && !mix.has(Part::Groups)
}

impl Flips {
    /// `loses_directory` is the process that will lose one.
    pub fn draw(scenario: &Scenario, seed: u64, faults: &Faults, loses_directory: Option<usize>) -> Option<Flips> {
        let (mut damage, count) = (Damage(Rng::new(seed ^ SALT)), scenario.hosts.len());
        // A second machine that loses records could have had the only other copy (F1).
        let unsynced = if let Power::GoesAt(process) = faults.power { Some(process) } else { None };
        let victim = faults.wipe.or(loses_directory).or(unsynced).unwrap_or_else(|| damage.below(count));
        let scrub_interval_ms = 2_000 + damage.0.below(18_000);
        scenario.kind.flips_bits().then_some(Flips {
            damage,
            victim,
            scrub_interval_ms,
            all: Vec::new(),
            earlier: Vec::new(),
        })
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
    /// Runs until the next faults.
    pub(super) fn run_until_flip(&mut self, world: &mut Sim, until: Instant) {
        let before = Instant(until.0.saturating_sub(UNVERIFIED_US));
        if let Some(flips) = self.flips.as_mut().filter(|_| before >= world.now().at) {
            world.run(before);
            flips.earlier = segments_of(world, |process| process == flips.victim);
        }
        world.run(until);
    }

    pub(super) fn flip_bit(&mut self, world: &mut Sim, ledger: Option<&SharedLedger>) {
        // If replicas restart, they cannot show that a batch which only the victim has was uncommitted (F1).
        let needs_copy = RESTARTS.into_iter().any(|part| self.has(part));
        let Some(Flips { damage, victim, all, earlier, .. }) = &mut self.flips else { return };
        let others = segments_of(world, |process| process != *victim);
        for flip in all.iter() {
            let is_copy = |(path, bytes): &File| directory(path) == directory(&flip.path) && flip.is_in(bytes);
            if others.iter().any(is_copy) {
                replica_dump::print(world, &[directory(&flip.path).to_owned()]);
                panic!("another replica has copied a damaged batch of {}", flip.path);
            }
        }
        let Some(segment) = damage.pick(world, *victim, |_| true).filter(|_| damage.0.one_in(2)) else { return };
        let fields = fields(&self.scenario, &segment);
        let range = fields[damage.below(fields.len())].clone();
        let same_log = others.iter().filter(|(path, _)| directory(path) == directory(&segment.path));
        let copies = BTreeSet::from_iter(same_log.flat_map(|(_, bytes)| batches(bytes)).map(|(_, batch)| batch));
        let mut wanted = Vec::from_iter(batches(&segment.bytes).map(|(header, batch)| (header.base_offset.0, batch)));
        wanted.retain(|(_, batch)| copies.contains(batch) || !needs_copy && record::crc_matches(batch));
        let wanted = BTreeSet::from_iter(wanted.into_iter().map(|(offset, _)| offset));
        let flip = damage.flip_within(world, *victim, segment, range, |offset| wanted.contains(&offset));
        let leads = |flip: &Flip| {
            let leader = replica_dump::newest_state(world, directory(&flip.path)).and_then(|it| it.leader);
            let is_running = world.processes[*victim].first_shard().is_some();
            is_running && leader == Some(node(*victim))
        };
        if let Some(flip) = flip.as_ref().filter(|flip| is_unverified(flip, earlier) && leads(flip)) {
            types::mark!("header-of-new-batch-spared");
            world.trace.say(world.now().at, format_args!("that flip is undone, because the batch is new (F17)"));
            return flip.disk.rot(&flip.path, (flip.position + flip.bit.0) as u64, flip.bit.1);
        }
        // A bit that flips twice is right again.
        if let Some(flip) = flip.filter(|flip| !copies.iter().any(|copy| flip.is_in(copy))) {
            all.push(flip);
            self.expect_damage(ledger, true);
        }
    }

    /// After the other faults have ended. A restart begins the wait for the first scrub again.
    pub(super) fn await_flip_repairs(&mut self, world: &mut Sim, ledger: Option<&SharedLedger>) {
        let Some(Flips { scrub_interval_ms, all, .. }) = self.flips.take() else { return };
        self.await_repairs(world, ledger, &all, scrub_interval_ms + RECOVERY_MS);
    }
}

/// The parts of a batch in which a bit may flip. Those outside the checksum can mislead a consumer (F17), and a base offset can
/// move within a gap (F7).
fn fields(scenario: &Scenario, segment: &Segment) -> &'static [Range<usize>] {
    let (oracle, topic) = (scenario.oracle.borrow(), directory(&segment.path).rsplit_once('-').map_or("", |it| it.0));
    let nature = oracle.natures.get(topic).filter(|_| !super::exactly_once::TOPICS.contains(&topic));
    let has_consumers = !topic.starts_with("__") && (nature.is_none() || !oracle.group_topics.is_empty());
    match nature {
        _ if scenario.kind != Kind::Headers || has_consumers => &[CHECKED],
        Some(nature) if !nature.compacted => &[CHECKED, BASE_OFFSET, LENGTH, EPOCH],
        Some(_) | None => &[CHECKED, LENGTH, EPOCH],
    }
}

/// Whether the flip is in the base offset or the epoch of a batch that is newer than the `earlier` segments (F17).
fn is_unverified(flip: &Flip, earlier: &[File]) -> bool {
    let has_batch = |(path, bytes): &File| {
        let rest = bytes.get(flip.position + EPOCH.end..).unwrap_or_default();
        *path == flip.path && rest.starts_with(&flip.damaged[EPOCH.end..])
    };
    [BASE_OFFSET, EPOCH].iter().any(|field| field.contains(&flip.bit.0)) && !earlier.iter().any(has_batch)
}

fn segments_of(world: &Sim, is_wanted: impl Fn(usize) -> bool) -> Vec<File> {
    let processes = world.processes.iter().enumerate().filter(|(process, _)| is_wanted(*process));
    let files = processes.flat_map(|(_, it)| &it.program.disks).flat_map(MemoryDisk::files);
    files.filter(|(path, _)| path.ends_with(".log")).collect()
}

pub(super) fn directory(path: &str) -> &str {
    path.split_once('/').map_or("", |(directory, _)| directory)
}

pub(super) fn batches(bytes: &[u8]) -> impl Iterator<Item = (Header, &[u8])> {
    Batches::new(bytes).map_while(Result::ok)
}
