//! Random faults in and between the clusters, and crashes that are aimed at the phases of a link.

use super::site::Site;
use super::{LINK, Path, Run, Sim, pick};
use crate::network::Place::Process;
use crate::node::Crash;
use mirror::Phase;
use std::rc::Rc;
use types::{Instant, Rng};

/// The faults of one cluster.
pub struct Faults {
    rng: Rng,
    site: Rc<Site>,
    remote: Rc<Site>,
    interval_ms_max: u64,
    next_at: Instant,
    aimed_at: Option<Instant>,
    /// The phases of the link's topics in the image with this offset, and how many of them are diverged.
    seen: (i64, Vec<Phase>, usize),
    /// The processes that will be started.
    boots: Vec<(Instant, usize)>,
    /// When the traffic from one process to another flows again.
    cuts: Vec<(Instant, usize, usize)>,
}

impl Faults {
    pub fn new(rng: &mut Rng, site: &Rc<Site>, remote: &Rc<Site>) -> Faults {
        let (next_at, aimed_at, seen, boots, cuts) = Default::default();
        let (interval_ms_max, site, remote) = (pick(rng, &[800, 2_000, 5_000]), site.clone(), remote.clone());
        Faults { rng: Rng::new(rng.next_u64()), site, remote, interval_ms_max, next_at, aimed_at, seen, boots, cuts }
    }

    pub fn step(&mut self, world: &mut Sim, run: &Run) {
        let now = world.now().at;
        let is_active = now < self.site.faults_until.get();
        self.aim(now);
        if self.aimed_at.take_if(|at| *at <= now).is_some() && is_active {
            self.crash_key_broker(world, run);
        }
        if is_active && now >= self.next_at {
            self.next_at = now.plus_ms(self.rng.below(self.interval_ms_max));
            self.inject(world, run);
        }
        self.restart(world, run, is_active);
        if run.is_severed.get() {
            self.sever(world, self.site.processes.clone(), self.remote.processes.clone(), now);
        }
        let is_held = |from, to| run.is_severed.get() && [from, to].iter().any(|it| self.remote.processes.contains(it));
        for (_, from, to) in
            self.cuts.extract_if(.., |(at, from, to)| (*at <= now || !is_active) && !is_held(*from, *to))
        {
            world.heal(Process(from), Process(to));
        }
    }

    /// Most steps of a phase take milliseconds, so random faults would rarely meet them.
    fn aim(&mut self, now: Instant) {
        let offset = self.site.image().offset;
        if offset == self.seen.0 {
            return;
        }
        let image = self.site.image();
        let diverged = image.link_topics(LINK).filter(|(_, it)| image.is_diverged(it)).count();
        let (_, before, diverged_before) = std::mem::replace(&mut self.seen, (offset, self.site.phases(), diverged));
        let is_cut = diverged < diverged_before;
        if (before != self.seen.1 || is_cut) && self.rng.one_in(2) {
            let is_short = is_cut || self.seen.1.iter().any(|it| matches!(it, Phase::Stopping(_)));
            let within_ms = pick(&mut self.rng, if is_short { &[30, 80] } else { &[300, 1_500] });
            self.aimed_at = Some(now.plus_ms(self.rng.below(within_ms)));
        }
    }

    fn crash_key_broker(&mut self, world: &mut Sim, run: &Run) {
        let image = self.site.image();
        let supervisor = image.alive_brokers().map(|it| it.id).min();
        let controller = self.site.controller.get();
        let node = pick(&mut self.rng, &[supervisor, supervisor, controller, None]);
        let victim = node.map_or_else(|| pick(&mut self.rng, &self.site.processes), |node| self.site.process(node));
        match self.rng.one_in(4) {
            // It continues later, with outdated decisions.
            true => world.pause(victim, 1000 * self.rng.below(4_000)),
            false => self.crash(world, run, victim),
        }
    }

    fn inject(&mut self, world: &mut Sim, run: &Run) {
        let (rng, own, remote) = (&mut self.rng, self.site.processes.clone(), self.remote.processes.clone());
        let (victim, until) = (pick(rng, &own), world.now().at.plus_ms(rng.below(6_000)));
        let (neighbor, distant) = (pick(rng, &own), pick(rng, &remote));
        // These may hit a connection of the other cluster.
        let hits_any = world.now().at < self.remote.faults_until.get();
        match rng.below(16) {
            0 | 1 if hits_any => (0..4).for_each(|_| world.reset()),
            2 | 3 if hits_any => (0..4).for_each(|_| world.hold_up(1000 * rng.below(1_500))),
            4 => world.stall(victim, pick(rng, &[0, 1, 2]), 1000 * rng.below(800)),
            5 => world.pause(victim, 1000 * rng.below(3_000)),
            6..9 => self.crash(world, run, victim),
            9 if rng.one_in(3) => own.into_iter().for_each(|victim| self.crash(world, run, victim)),
            10 if own.iter().all(|it| world.processes[*it].is_up()) => world.stop(victim),
            11 => self.sever(world, vec![victim], own, until),
            12 => self.cut(world, until, victim, neighbor),
            13 => self.cut(world, until, victim, distant),
            14 => self.sever(world, vec![victim], remote, until),
            15 if rng.one_in(2) => self.sever(world, own, remote, until),
            _ => {}
        }
    }

    fn crash(&mut self, world: &mut Sim, run: &Run, victim: usize) {
        if !world.processes[victim].is_up() {
            return;
        }
        let loses_power = self.site.may_lose_power.contains(&victim) && self.rng.one_in(2);
        world.crash(victim, if loses_power { Crash::PowerLoss } else { Crash::Kill });
        for phase in self.site.phases() {
            run.reach(match phase {
                Phase::Mirroring if run.counts.get().mirror.has(Path::SafePoint) => Path::CrashWhileMirroring,
                Phase::Mirroring => Path::CrashInFirstCopy,
                Phase::Finishing => Path::CrashWhileFinishing,
                Phase::Stopping(_) => Path::CrashWhileStopping,
                Phase::Promoted(_) => Path::CrashAfterPromotion,
            });
        }
    }

    fn sever(&mut self, world: &mut Sim, some: Vec<usize>, others: Vec<usize>, until: Instant) {
        for (one, other) in some.into_iter().flat_map(|one| others.iter().map(move |other| (one, *other))) {
            self.cut(world, until, one, other);
            self.cut(world, until, other, one);
        }
    }

    fn cut(&mut self, world: &mut Sim, until: Instant, from: usize, to: usize) {
        if !self.cuts.iter().any(|it| (it.1, it.2) == (from, to)) {
            world.cut(Process(from), Process(to));
            self.cuts.push((until, from, to));
        }
    }

    fn restart(&mut self, world: &mut Sim, run: &Run, is_active: bool) {
        let (now, held_down) = (world.now().at, run.held_down.borrow());
        for process in self.site.processes.iter().copied() {
            match (world.processes[process].is_up(), held_down.contains(&process)) {
                (true, true) => world.crash(process, Crash::Kill),
                (false, false) if self.boots.iter().all(|it| it.1 != process) => {
                    let down_ms = pick(&mut self.rng, &[50, 500, 3_000]);
                    self.boots.push((now.plus_ms(self.rng.below(down_ms)), process));
                }
                _ => {}
            }
        }
        let due = self.boots.extract_if(.., |(at, process)| (*at <= now || !is_active) && !held_down.contains(process));
        due.for_each(|(_, process)| world.boot(process));
    }
}
