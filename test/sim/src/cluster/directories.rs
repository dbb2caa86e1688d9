//! Multiple log directories per broker: replica moves, and directories that fail, fill up, are congested or are lost.
//!
//! Uses its own random stream, so that other scenarios do not change.

use super::{Cluster, Faults, OFFSETS, RECOVERY_MS, node};
use crate::actors::{Mover, options};
use crate::broker::ROOTS;
use crate::mix::{Mix, Part};
use crate::node::Crash;
use crate::oracle::Excused;
use crate::scenario::Sim;
use client::{Options, TopicPartition};
use log::{Disk, ErrorKind, Fault, MemoryDisk, Operation};
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, PartitionIndex, Rng, Text};

/// Separates this random stream from the scenario's.
const SALT: u64 = 0x6a62_6f64;

#[derive(Debug)]
pub struct Directories {
    rng: Rng,
    /// Present if directories become congested.
    congestion: Option<Rng>,
    /// The number of log directories of each process.
    counts: Vec<usize>,
    /// The process whose directory fails intermittently.
    victim: Option<usize>,
    /// A failed directory is replaced by an empty one instead of returning intact.
    pub is_lost: bool,
    /// The index of the failed directory.
    failed: Option<usize>,
}

impl Directories {
    pub fn draw(seed: u64, processes: usize, faults: &mut Faults, may_fail: bool) -> Directories {
        let mut rng = Rng::new(seed ^ SALT);
        let mut counts = vec![1; processes];
        let mut victim = None;
        if rng.one_in(4) {
            let some = |rng: &mut Rng| 1 + usize::try_from(rng.below(ROOTS.len() as u64)).expect("few");
            counts = (0..processes).map(|_| some(&mut rng)).collect();
            victim = (0..processes).rfind(|process| counts[*process] > 1 && rng.one_in(2));
        }
        let victim = victim.filter(|_| faults.wipe.is_none() && may_fail);
        let is_lost = processes >= 3 && faults.full.is_none() && rng.one_in(2) && victim.is_some();
        if let Some(victim) = victim.filter(|_| is_lost) {
            faults.save_what_is_at(victim);
        }
        let congestion = Some(Rng::new(!seed ^ SALT)).filter(|rng| rng.clone().one_in(2));
        Directories { rng, congestion, counts, victim, is_lost, failed: None }
    }

    /// Directories without faults. `counts` has their number for each process.
    pub fn sound(seed: u64, counts: Vec<usize>) -> Directories {
        Directories { rng: Rng::new(seed ^ SALT), congestion: None, counts, victim: None, is_lost: false, failed: None }
    }

    pub fn add_to(&self, mix: Mix) -> Mix {
        mix.with(Part::Moves, self.are_several())
            .with(Part::FailedDirectory, self.victim.is_some())
            .with(Part::Congestion, self.congestion.is_some())
    }

    fn are_several(&self) -> bool {
        self.counts.iter().any(|count| *count > 1)
    }

    /// The log directories of a process, starting with `first_disk`.
    pub fn of(&mut self, process: usize, first_disk: MemoryDisk) -> Vec<MemoryDisk> {
        let mut all = vec![first_disk];
        for root in &ROOTS[1..self.counts[process]] {
            all.push(MemoryDisk::new(self.rng.next_u64()).named(root));
        }
        all
    }

    pub fn one_of(&mut self, process: usize) -> usize {
        match self.counts[process] {
            1 => 0,
            count => usize::try_from(self.rng.below(count as u64)).expect("few"),
        }
    }

    /// The process that loses a directory for good.
    pub fn loser(&self) -> Option<usize> {
        self.victim.filter(|_| self.is_lost)
    }

    pub fn fails(&self) -> bool {
        self.failed.is_some()
    }
}

impl Cluster {
    /// Adds the actor that moves replicas between log directories.
    pub(super) fn move_replicas(&mut self, world: &mut Sim) {
        if !self.directories.are_several() {
            return;
        }
        let (nodes, scenario, rng) = (self.nodes(), &self.scenario, &mut self.directories.rng);
        let options = Options { version_caps: BTreeMap::new(), ..options(rng, &scenario.hosts) };
        let stable = scenario.topics.iter().map(|topic| topic.name.clone());
        let topics = stable.chain(scenario.fleeting.iter().cloned()).chain([Text::from_static(OFFSETS)]).collect();
        world.add_actor(Box::new(Mover::new(options, scenario.oracle.clone(), nodes, topics, rng.next_u64())));
        scenario.oracle.borrow_mut().subjects.push("directories");
    }

    /// A directory's write-back falls behind or catches up. Delayed appends must keep their order and lose nothing.
    pub(super) fn congest_directory(&mut self, world: &mut Sim) {
        let Some(rng) = &mut self.directories.congestion else { return };
        let disks: Vec<&MemoryDisk> = world.processes.iter().flat_map(|process| &process.program.disks).collect();
        let (number, is_congested) = (usize::try_from(rng.below(disks.len() as u64)).expect("few"), rng.one_in(3));
        disks[number].set_congested(is_congested);
        world.trace.say(world.now().at, format_args!("disk {number} is congested: {is_congested}"));
    }

    /// Randomly fails or repairs a directory.
    pub(super) fn directory_fault(&mut self, world: &mut Sim) {
        let Some(victim) = self.directories.victim else { return };
        match self.directories.failed {
            None if self.directories.rng.one_in(6) => self.fail_directory(world, victim),
            Some(_) if self.directories.rng.one_in(12) => self.repair_directory(world),
            None | Some(_) => {}
        }
    }

    fn fail_directory(&mut self, world: &mut Sim, victim: usize) {
        let recently = Instant(world.now().at.0.saturating_sub(1_000_000));
        // The data to be lost must be replicated elsewhere.
        if self.directories.is_lost && !self.scenario.oracle.borrow().problems(&self.nodes(), recently).is_empty() {
            return;
        }
        let rng = &mut self.directories.rng;
        let count = self.directories.counts[victim] as u64;
        let number = 1 + usize::try_from(rng.below(count - 1)).expect("few");
        let program = &mut world.processes[victim].program;
        use Operation::{Change, Open, Read, Remove, Rename, Sync, Write};
        let writes_only = rng.one_in(3);
        for operation in [Open, Read, Write, Sync, Rename, Remove, Change] {
            let torn_bytes = usize::try_from(rng.below(400)).expect("small");
            let after = u32::try_from(rng.below(10)).expect("small");
            let (path, kind, times) = (String::new(), ErrorKind::Failed, u32::MAX);
            if !writes_only || !matches!(operation, Open | Read) {
                program.disks[number].inject(Fault { operation, path, kind, after, times, torn_bytes });
            }
        }
        program.unmounted = rng.one_in(2).then_some(number);
        self.directories.failed = Some(number);
        let message = format_args!("directory {number} of process {victim} fails, writes alone: {writes_only}");
        world.trace.say(world.now().at, message);
    }

    /// Repairs the directory or replaces it with an empty one, and restarts the broker.
    fn repair_directory(&mut self, world: &mut Sim) {
        let (Some(victim), Some(number)) = (self.directories.victim, self.directories.failed.take()) else { return };
        let program = &mut world.processes[victim].program;
        program.unmounted = None;
        if self.directories.is_lost {
            self.flips.iter_mut().for_each(|flips| flips.forget(Some(&program.disks[number].describe(""))));
            program.disks[number] = MemoryDisk::new(self.directories.rng.next_u64()).named(ROOTS[number]);
        } else {
            program.disks[number].clear_faults();
        }
        world.trace.say(world.now().at, format_args!("directory {number} of process {victim} is back"));
        self.crash_one(world, victim, Crash::Kill);
        self.booked[victim] = world.processes[victim].ends();
        world.boot_later(victim, 1000 * self.directories.rng.below(500));
    }

    /// Checks that a lost directory has taken only its own replicas offline, then repairs any failed directory.
    pub(super) fn end_directory_faults(&mut self, world: &mut Sim) {
        if self.directories.is_lost && self.directories.fails() {
            let since = world.now().at;
            loop {
                self.boot_all(world);
                self.excuse_failed(world);
                world.run(world.now().at.plus_ms(200));
                let problems = self.problems(world);
                let late = world.now().at >= since.plus_ms(RECOVERY_MS);
                if late {
                    super::replica_dump::print(world, &problems);
                }
                assert!(
                    !late,
                    "unhealthy {RECOVERY_MS} ms after the last fault, apart from the failed directory: {problems:?}"
                );
                if problems.is_empty() {
                    break;
                }
            }
        }
        self.scenario.oracle.borrow_mut().excused = None;
        self.repair_directory(world);
    }

    /// Exempts the replicas that are or may be in the failed directory from the ISR check.
    fn excuse_failed(&mut self, world: &Sim) {
        let (Some(victim), Some(number)) = (self.directories.victim, self.directories.failed) else { return };
        let mut oracle = self.scenario.oracle.borrow_mut();
        let disks = &world.processes[victim].program.disks;
        let partitions_on = |at: usize| disks[at].files().into_iter().filter_map(|(path, _)| topic_partition(&path));
        let mut served: BTreeSet<TopicPartition> =
            (0..disks.len()).filter(|at| *at != number).flat_map(partitions_on).collect();
        partitions_on(number).for_each(|lost| _ = served.remove(&lost));
        oracle.excused = Some(Excused { node: node(victim), root: ROOTS[number], served });
    }
}

/// The partition that a file belongs to.
fn topic_partition(path: &str) -> Option<TopicPartition> {
    let (topic, index) = path.split_once('/')?.0.rsplit_once('-')?;
    Some((Text::from(topic), PartitionIndex(index.parse().ok()?)))
}
