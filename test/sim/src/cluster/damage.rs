//! Damaged log files. One intact copy is enough: no acknowledged record is lost, and the cluster heals without an operator.
//!
//! Uses its own random stream, so that other scenarios do not change.

use super::disks::VOTE_RESTORED_MS;
use super::{Cluster, Power, RECOVERY_MS};
use crate::ledger::SharedLedger;
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::Sim;
use log::{Disk, DiskFile, MemoryDisk, Open};
use record::Batches;
use std::ops::Range;
use types::{Instant, Rng};

const SALT: u64 = 0x0072_6f74;
const SCRUB_INTERVAL_MS_MAX: u64 = 3500;
pub(super) const SCRUB_INTERVAL: &str = "vltava.log.scrub.interval.ms";
/// The bytes of a batch after its base offset, its length and its leader epoch.
pub(super) const CHECKED: Range<usize> = 16..usize::MAX;
const START_OFFSETS: &str = "log-start-offset-checkpoint";
const ROOT_FILES: [&str; 3] = ["meta.properties", ".vltava_state", "recovery-point-offset-checkpoint"];

/// Present in the seeds that damage files.
pub(super) struct Damage(pub Rng);

pub(super) struct Snapshot {
    process: usize,
    disks: Vec<MemoryDisk>,
}

/// A segment file that has records.
pub(super) struct Segment {
    disk: MemoryDisk,
    pub path: String,
    pub bytes: Vec<u8>,
}

/// A flipped bit, and the bytes around it.
pub(super) struct Flip {
    pub disk: MemoryDisk,
    pub path: String,
    pub position: usize,
    pub damaged: Vec<u8>,
    /// The position within the batch, and the mask.
    pub bit: (usize, u8),
}

impl Damage {
    pub fn draw(seed: u64, processes: usize) -> Option<Damage> {
        let mut rng = Rng::new(seed ^ SALT);
        (rng.one_in(3) && processes >= 3).then_some(Damage(rng))
    }

    /// Scrubs also race with truncation, compaction, retention and moves, and must find nothing there.
    pub fn settings(&mut self) -> (String, String) {
        (SCRUB_INTERVAL.to_owned(), (500 + self.0.below(SCRUB_INTERVAL_MS_MAX - 500)).to_string())
    }

    pub fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.0.below(bound as u64)).expect("it is below a length")
    }

    pub fn pick(&mut self, world: &Sim, process: usize, is_wanted: impl Fn(&str) -> bool) -> Option<Segment> {
        let mut segments = Vec::new();
        for disk in &world.processes[process].program.disks {
            let is_replica = |path: &str| {
                path.split_once('/').is_some_and(|(name, _)| !name.contains('.') && !name.starts_with("__cluster"))
            };
            let files = disk.files().into_iter().filter(|(path, bytes)| path.ends_with(".log") && !bytes.is_empty());
            let files = files.filter(|(path, _)| is_replica(path) && is_wanted(path));
            segments.extend(files.map(|(path, bytes)| Segment { disk: disk.clone(), path, bytes }));
        }
        (!segments.is_empty()).then(|| segments.swap_remove(self.below(segments.len())))
    }

    /// Truncates or removes a segment of a process that is down, or removes its directory.
    fn lose_records(&mut self, world: &mut Sim, process: usize) {
        let Some(Segment { disk, path, bytes }) = self.pick(world, process, |_| true) else { return };
        let (directory, _) = path.split_once('/').expect("a segment is in a directory");
        let (what, result) = match self.below(4) {
            0 => ("loses its directory", disk.remove_folder(directory)),
            1 => ("is removed", disk.remove(&path)),
            _ => {
                let length = self.below(bytes.len()) as u64;
                (
                    "is truncated",
                    disk.open(&path, Open::Write).and_then(|file| file.truncate(length).and_then(|()| file.sync())),
                )
            }
        };
        let synced = result.and_then(|()| disk.sync_folder(if disk.exists(directory) { directory } else { "" }));
        world.trace.say(world.now().at, format_args!("{path} of process {process} {what}: {synced:?}"));
    }

    /// Flips any bit of the metadata log or its snapshot, or truncates one of them.
    fn damage_metadata(&mut self, world: &mut Sim, process: usize) {
        let disk = world.processes[process].program.disks[0].clone();
        let mut files = disk.files();
        let is_content = |name: &str| !name.contains('/') && (name.ends_with(".log") || name.ends_with(".checkpoint"));
        files.retain(|(path, bytes)| {
            path.strip_prefix("__cluster_metadata-0/").is_some_and(is_content) && !bytes.is_empty()
        });
        let Some((path, bytes)) = files.get(self.below(files.len().max(1))) else { return };
        let (position, is_flipped) = (self.below(bytes.len()) as u64, self.0.one_in(2));
        if is_flipped {
            disk.rot(path, position, 1 << self.below(8));
        } else {
            disk.open(path, Open::Write)
                .and_then(|file| file.truncate(position).and_then(|()| file.sync()))
                .expect("the disk works");
        }
        world.trace.say(
            world.now().at,
            format_args!("{path} of process {process} is damaged at {position}, flipped: {is_flipped}"),
        );
    }

    /// Flips a bit in one of the files that identify a log directory and hold its checkpoints, or removes it.
    fn damage_root_file(&mut self, world: &mut Sim, process: usize, has_metadata_log: bool) {
        let disks = &world.processes[process].program.disks;
        let (disk, name) = (&disks[self.below(disks.len())], ROOT_FILES[self.below(ROOT_FILES.len())]);
        let Ok(bytes) = disk.read_small(name, usize::MAX) else { return };
        if self.0.one_in(3) {
            disk.remove(name).and_then(|()| disk.sync_folder("")).expect("the disk works");
        } else {
            disk.rot(name, self.below(bytes.len()) as u64, 1 << self.below(8));
        }
        // The last log start offset becomes ten times as large. Only the metadata log shows that it can be corrected (F13).
        if let Ok(text) = disk.read_small(START_OFFSETS, usize::MAX)
            && let [listed @ .., b'\n'] = &text[..]
            && text.contains(&b' ')
            && self.0.one_in(2)
            && has_metadata_log
        {
            disk.write_small(START_OFFSETS, &[listed, b"0\n"].concat(), true).expect("the disk works");
        }
        world.trace.say(world.now().at, format_args!("{} of process {process} is damaged", disk.describe(name)));
    }

    /// Flips a bit that the checksum covers, in a batch whose first offset `is_wanted`. Any other could mislead a consumer (F17).
    pub fn flip(
        &mut self,
        world: &mut Sim,
        process: usize,
        segment: Segment,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Option<Flip> {
        self.flip_within(world, process, segment, CHECKED, is_wanted)
    }

    /// Flips a bit in these bytes of a batch.
    pub fn flip_within(
        &mut self,
        world: &mut Sim,
        process: usize,
        segment: Segment,
        range: Range<usize>,
        is_wanted: impl Fn(i64) -> bool,
    ) -> Option<Flip> {
        let Segment { disk, path, bytes } = segment;
        let (mut batches, mut position) = (Vec::new(), 0);
        for (header, batch) in Batches::new(&bytes).map_while(Result::ok) {
            batches.extend(is_wanted(header.base_offset.0).then_some((position, batch.len())));
            position += batch.len();
        }
        let (position, length) = *batches.get(self.below(batches.len().max(1)))?;
        let (within, bit) = (range.start + self.below(range.end.min(length) - range.start), 1 << self.below(8));
        disk.rot(&path, (position + within) as u64, bit);
        world.trace.say(
            world.now().at,
            format_args!("byte {within} of the batch at {position} of {path} of process {process} flips"),
        );
        let mut damaged = bytes[position..position + length].to_vec();
        damaged[within] ^= bit;
        Some(Flip { disk, path, position, damaged, bit: (within, bit) })
    }
}

impl Flip {
    pub fn is_on(&self, root: &str) -> bool {
        self.disk.describe("") == root
    }

    /// Whether a segment has the damaged batch.
    pub fn is_in(&self, segment: &[u8]) -> bool {
        Batches::new(segment).map_while(Result::ok).any(|(_, batch)| batch == self.damaged)
    }

    /// Flips the bit back, if `disk` has the damaged batch.
    pub fn undo(&self, disk: &MemoryDisk) {
        if self.remains_on(disk) {
            disk.rot(&self.path, (self.position + self.bit.0) as u64, self.bit.1);
        }
    }

    pub fn remains(&self) -> bool {
        self.remains_on(&self.disk)
    }

    fn remains_on(&self, disk: &MemoryDisk) -> bool {
        let bytes = disk.read_small(&self.path, usize::MAX).unwrap_or_default();
        bytes.get(self.position..).is_some_and(|rest| rest.starts_with(&self.damaged))
    }
}

impl Cluster {
    /// Among the other faults, the one machine that may lose its writes also loses older records.
    pub(super) fn damage_fault(&mut self, world: &mut Sim) {
        let (Some(damage), Power::GoesAt(victim)) = (&mut self.damage, self.faults.power) else { return };
        // With `min.insync.replicas=1`, it may have the only copy (F1).
        let has_copies =
            self.scenario.topics.iter().all(|it| it.configs.iter().all(|(name, _)| name != "min.insync.replicas"));
        // Older nodes do not repair each other.
        if damage.0.one_in(10)
            && has_copies
            && !self.scenario.mix.has(Part::Upgrade)
            && world.processes[victim].is_up()
            && !self.directories.fails()
        {
            world.crash(victim, Crash::PowerLoss);
            damage.lose_records(world, victim);
            self.overlaps.add(self.in_effect(world).with(Part::Damage, true));
        }
    }

    /// In some runs, a snapshot of the disks of one process.
    pub(super) fn take_snapshot(&mut self, world: &Sim) -> Option<Snapshot> {
        // After a migration from ZooKeeper, the snapshot may be that of the first and only voter (F14).
        let damage = self.damage.as_mut().filter(|_| !self.wipes && !self.scenario.mix.has(Part::ZooKeeper))?;
        let process = damage.below(world.processes.len());
        let disks = world.processes[process].program.disks.iter().map(|disk| disk.deep_copy(1));
        damage.0.one_in(3).then(|| Snapshot { process, disks: disks.collect() })
    }

    /// Returns one machine of a healthy cluster to its snapshot. The other voters are up (F14).
    pub(super) fn restore_snapshot(&mut self, world: &mut Sim, Snapshot { process, disks }: Snapshot) {
        let pace = self.calm(world);
        self.wait_until_healthy(world);
        world.trace.say(world.now().at, format_args!("process {process} returns to its snapshot"));
        disks.iter().for_each(MemoryDisk::lose_power);
        world.processes[process].program.disks = disks;
        self.restart_and_wait(world, process);
        world.pace = pace;
    }

    /// Damages a healthy cluster: one node in any way while all are down, or all of them at different offsets while they run.
    pub(super) fn damage_replicas(&mut self, world: &mut Sim, ledger: Option<&SharedLedger>, healed_at: Instant) {
        let Some(mut damage) = self.damage.take() else { return };
        let pace = self.calm(world);
        // Until a replaced disk has its vote back, one more damaged metadata log makes a majority (F12).
        let voting_at = healed_at.plus_ms(VOTE_RESTORED_MS);
        if self.wipes && world.now().at < voting_at {
            types::mark!("damage-awaits-restored-vote");
            world.run(voting_at);
        }
        for _ in 0..=damage.below(2) {
            self.wait_until_healthy(world);
            world.run(world.now().at.plus_ms(damage.0.below(3_000)));
            let flips = if damage.0.one_in(2) {
                self.flip_on_all(world, &mut damage)
            } else {
                self.damage_one(world, &mut damage)
            };
            self.scenario.oracle.borrow_mut().views.clear();
            self.expect_damage(ledger, !flips.is_empty());
            self.await_repairs(world, ledger, &flips, RECOVERY_MS);
        }
        world.pace = pace;
    }

    pub(super) fn expect_damage(&self, ledger: Option<&SharedLedger>, has_damage: bool) {
        self.scenario.oracle.borrow_mut().has_damage = has_damage;
        ledger.iter().for_each(|ledger| ledger.borrow_mut().has_damage = has_damage);
    }

    pub(super) fn await_repairs(&self, world: &mut Sim, ledger: Option<&SharedLedger>, flips: &[Flip], limit_ms: u64) {
        let since = world.now().at;
        while let Some(flip) = flips.iter().find(|flip| flip.remains()) {
            assert!(world.now().at < since.plus_ms(limit_ms), "{} is not repaired within {limit_ms} ms", flip.path);
            world.run(world.now().at.plus_ms(200));
        }
        world.run(world.now().at.plus_ms(2_000));
        self.expect_damage(ledger, false);
        self.wait_until_healthy(world);
    }

    fn damage_one(&mut self, world: &mut Sim, damage: &mut Damage) -> Vec<Flip> {
        let (victim, is_clean) = (damage.below(self.count()), damage.0.one_in(2));
        for process in 0..self.count() {
            if is_clean {
                world.stop(process);
                world.run(world.now().at.plus_ms(damage.0.below(1000)));
            } else {
                self.crash_one(world, process, Crash::Kill);
            }
        }
        while world.processes.iter().any(|process| process.is_up()) {
            world.run(world.now().at.plus_ms(200));
        }
        let mut flips = Vec::new();
        // The only voter is a majority (F12).
        let loses_metadata = damage.0.one_in(3) && self.only_voter != Some(victim);
        if loses_metadata {
            damage.damage_metadata(world, victim);
        }
        if damage.0.one_in(4) {
            damage.damage_root_file(world, victim, !loses_metadata && !self.has(Part::ZooKeeper));
        }
        for _ in 0..=damage.below(12) {
            match damage.pick(world, victim, |_| true).filter(|_| damage.0.one_in(2)) {
                Some(segment) => flips.extend(damage.flip(world, victim, segment, |_| true)),
                None => damage.lose_records(world, victim),
            }
        }
        // All report within the wait of an election (F4).
        (0..self.count()).for_each(|process| world.boot_later(process, 1000 * damage.0.below(2000)));
        flips
    }

    /// Replicas that compact independently cannot always fill each other's holes (F6).
    fn flip_on_all(&mut self, world: &mut Sim, damage: &mut Damage) -> Vec<Flip> {
        let oracle = self.scenario.oracle.borrow();
        let topics =
            oracle.natures.iter().filter(|(name, it)| !it.compacted && !it.fleeting && !name.starts_with("__"));
        let (count, mut flips) = (i64::try_from(self.count()).expect("few"), Vec::new());
        for prefix in topics.flat_map(|(name, _)| [0, 1].map(|partition| format!("{name}-{partition}/"))) {
            let flip = |(process, residue)| {
                let segment = damage.pick(world, process, |path| path.starts_with(&prefix))?;
                damage.flip(world, process, segment, |offset| offset % count == residue)
            };
            flips.extend((0..self.count()).zip(0..).filter_map(flip));
        }
        // Afterwards their scrubs are due at once, so that no intact replica is left to lead.
        if damage.0.one_in(2) {
            (0..self.count()).for_each(|process| world.pause(process, 1000 * SCRUB_INTERVAL_MS_MAX));
        }
        flips
    }
}
