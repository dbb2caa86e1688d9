//! The permanent faults of one node.

use super::plan::{FREE_BYTES_MIN, pick};
use crate::broker::FrozenDisks;
use crate::network::Place::Process;
use crate::node::Crash;
use crate::scenario::Sim;
use log::{Disk, ErrorKind, Fault, MemoryDisk, Operation};
use types::{Instant, Rng};

const FOR_EVER_US: u64 = 86_400_000_000;
/// A stuttering node is paused for `PAUSE_MS` of every `CYCLE_MS`.
const PAUSE_MS: u64 = 4000;
const CYCLE_MS: u64 = 4500;
/// How often another process takes the space that a full disk has gained.
const REFILL_MS: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sickness {
    Killed,
    /// Its connections stay open.
    PowerLoss,
    Hang,
    Stutter,
    /// Its jobs never finish, and each shard blocks at its next write.
    FrozenDisk,
    /// Its jobs never finish, and the directory is congested. The page cache still accepts writes.
    FrozenWriteBack,
    FullDisk {
        refills: bool,
    },
    /// Below `vltava.log.free.bytes.min`.
    LowSpace,
    FailedDirectory,
    WrongClock,
    /// No node or client reaches it, but its own connections work.
    BlockedPorts,
    /// From other nodes. Clients still reach it.
    Cut {
        from_all: bool,
        direction: Direction,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Both,
    Inbound,
    Outbound,
}

impl Sickness {
    /// The faults after which a node replicates nothing.
    pub const STOPPING: [Sickness; 5] =
        [Sickness::Killed, Sickness::PowerLoss, Sickness::Hang, Sickness::FrozenDisk, Sickness::FrozenWriteBack];

    pub fn draw(rng: &mut Rng) -> Sickness {
        use Direction::{Both, Inbound, Outbound};
        match rng.below(16) {
            0..6 => *pick(rng, &Sickness::STOPPING),
            6 | 7 => Sickness::Stutter,
            8 => Sickness::FullDisk { refills: rng.one_in(2) },
            9 => Sickness::LowSpace,
            10 => Sickness::FailedDirectory,
            11 => Sickness::WrongClock,
            15 => Sickness::BlockedPorts,
            _ => Sickness::Cut { from_all: rng.one_in(2), direction: *pick(rng, &[Both, Inbound, Outbound]) },
        }
    }

    /// Whether only a demotion takes its leaderships away. Without that, the outage is legitimate.
    pub fn needs_demotion(self) -> bool {
        matches!(
            self,
            Sickness::LowSpace
                | Sickness::FrozenWriteBack
                | Sickness::BlockedPorts
                | Sickness::Cut { from_all: false, .. }
        )
    }

    /// Whether the controller may keep receiving its heartbeats, so that only its lag removes it from an ISR.
    pub fn may_heartbeat(self) -> bool {
        !matches!(self, Sickness::Killed | Sickness::PowerLoss | Sickness::Hang)
    }
}

/// A process and its fault.
pub(super) struct SickNode {
    pub process: usize,
    pub sickness: Sickness,
    pub since: Instant,
    /// The directories that a disk fault affects.
    disks: Vec<MemoryDisk>,
    next_relapse: Instant,
    /// When ZooKeeper expires the session of the paused process.
    session_end: Option<Instant>,
}

impl SickNode {
    pub fn new(world: &mut Sim, rng: &mut Rng, process: usize, sickness: Sickness) -> SickNode {
        let all = &world.processes[process].program.disks;
        let disks = if rng.one_in(3) { all.clone() } else { vec![pick(rng, all).clone()] };
        let (since, roots) = (world.now().at, Vec::from_iter(disks.iter().map(|disk| disk.describe(""))));
        world.trace.say(since, format_args!("process {process} falls sick: {sickness:?}, {roots:?}"));
        let mut sick = SickNode { process, sickness, since, disks, next_relapse: since, session_end: None };
        sick.begin(world, rng);
        sick.sustain(world);
        sick
    }

    fn begin(&mut self, world: &mut Sim, rng: &mut Rng) {
        let process = self.process;
        match self.sickness {
            Sickness::Killed => world.crash(process, Crash::Kill),
            Sickness::PowerLoss => {
                world.power_loss_is_silent = true;
                world.crash(process, Crash::PowerLoss);
            }
            Sickness::Hang => self.pause(world, FOR_EVER_US),
            Sickness::Stutter => {}
            Sickness::BlockedPorts => world.block_ports(process),
            Sickness::FrozenDisk => world.processes[process].program.frozen = Some(FrozenDisks::blocking(&self.disks)),
            Sickness::FrozenWriteBack => {
                world.processes[process].program.frozen = Some(FrozenDisks::for_jobs(&self.disks));
                self.disks.iter().for_each(|disk| disk.set_congested(true));
            }
            Sickness::FullDisk { .. } => {
                world.may_fail = true;
                self.leave_free(rng.below(200));
            }
            Sickness::LowSpace => self.leave_free(FREE_BYTES_MIN / 2),
            Sickness::FailedDirectory => {
                world.may_fail = true;
                self.fail_disks(rng.one_in(3));
            }
            Sickness::WrongClock => world.set_wall_skew(process, *pick(rng, &[-8, -1, 1, 8]) * 86_400_000),
            Sickness::Cut { from_all, direction } => {
                let others: Vec<usize> = (0..world.processes.len()).filter(|other| *other != process).collect();
                let others = if from_all { others } else { vec![*pick(rng, &others)] };
                others.into_iter().for_each(|other| self.cut(world, other, direction));
            }
        }
    }

    /// Repeats a fault that would end by itself.
    pub fn sustain(&mut self, world: &mut Sim) {
        let now = world.now().at;
        if self.session_end.take_if(|at| *at <= now).is_some() {
            world.end_session(self.process);
        }
        if now < self.next_relapse {
            return;
        }
        if self.sickness == Sickness::Stutter {
            self.next_relapse = now.plus_ms(CYCLE_MS);
            self.pause(world, 1000 * PAUSE_MS);
        } else if self.sickness == (Sickness::FullDisk { refills: true }) {
            self.next_relapse = now.plus_ms(REFILL_MS);
            self.leave_free(0);
        }
    }

    /// Ends the fault. The node is restarted only if it is down, or if the manual requires that.
    pub fn cure(self, world: &mut Sim) {
        let process = self.process;
        world.trace.say(world.now().at, format_args!("the fault of process {process} ends"));
        for disk in &self.disks {
            disk.set_capacity_bytes(u64::MAX);
            disk.set_congested(false);
            disk.clear_faults();
        }
        world.processes[process].program.frozen = None;
        world.resume(process);
        world.set_wall_skew(process, 0);
        world.heal_all();
        if self.sickness == Sickness::FailedDirectory && world.processes[process].is_up() {
            world.crash(process, Crash::Kill);
        }
        world.boot_later(process, 0);
    }

    fn pause(&mut self, world: &mut Sim, for_us: u64) {
        world.pause(self.process, for_us);
        self.session_end = Some(Instant(world.now().at.0 + crate::world::SESSION_US));
    }

    fn leave_free(&self, bytes: u64) {
        for disk in &self.disks {
            disk.set_capacity_bytes(u64::MAX);
            let space = disk.space().expect("a disk in memory knows its size");
            disk.set_capacity_bytes(space.total_bytes - space.usable_bytes + bytes);
        }
    }

    fn fail_disks(&self, is_readable: bool) {
        use Operation::{Change, Open, Read, Remove, Rename, Sync, Write};
        let all = [Write, Sync, Rename, Remove, Change, Open, Read];
        for operation in all.into_iter().filter(|operation| !is_readable || !matches!(operation, Open | Read)) {
            let (path, kind) = (String::new(), ErrorKind::Failed);
            let fault = Fault { operation, path, kind, after: 0, times: u32::MAX, torn_bytes: 0 };
            self.disks.iter().for_each(|disk| disk.inject(fault.clone()));
        }
    }

    fn cut(&self, world: &mut Sim, other: usize, direction: Direction) {
        let (sick, other) = (Process(self.process), Process(other));
        match direction {
            Direction::Both => world.part(sick, other),
            Direction::Inbound => world.cut(other, sick),
            Direction::Outbound => world.cut(sick, other),
        }
    }
}
