//! The event loop over processes, clients, the network and the clock.
//!
//! Offers faults (`reset`, `crash`, `stall`, `overload`, `cut`); the scenario decides when to inject them.

mod connections;
mod inboxes;
mod partitions;
mod shards;
mod zookeeper;

use crate::actor::{Actor, ActorInput, ActorOutput, LinkId};
use crate::clock::Clock;
use crate::network::{Arrival, Caller, End, Network, Place};
use crate::node::{ConnId, Crash, InputOf, Node, OutputOf, Program, Ticket};
use crate::schedule::Schedule;
use crate::trace::Trace;
use inboxes::Overload;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use types::{Instant, Now, Rng, ShardId, Timestamp};
pub(crate) use zookeeper::SESSION_US;
use zookeeper::{Keepers, Knock};

/// The initial wall clock time: a Monday in 2026.
const WALL_START_MS: i64 = 1_767_600_000_000;

/// More events than this at one instant indicate a livelock.
const AT_ONCE_MAX: u64 = 10_000;

/// The ranges from which delays are drawn, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub network_us: (u64, u64),
    pub shard_us: (u64, u64),
    pub job_us: (u64, u64),
    /// Before a request reaches the bucket, and again before its result is back.
    pub remote_us: (u64, u64),
    /// One in this many sends takes up to a hundred times as long.
    pub slow_one_in: u64,
    /// One in this many sends arrives in pieces.
    pub pieces_one_in: u64,
}

impl Default for Pace {
    fn default() -> Self {
        Pace {
            network_us: (50, 500),
            shard_us: (1, 50),
            job_us: (20, 2000),
            remote_us: (200, 2000),
            slow_one_in: 200,
            pieces_one_in: 8,
        }
    }
}

/// An event for one shard.
enum Happening<N: Node> {
    Input(InputOf<N>),
    /// A message from this shard reaches the inbox.
    Message(ShardId, N::Message),
    /// The shard takes messages from its inbox.
    InboxTurn,
    /// A timer, which is ignored unless it is the one scheduled last.
    Wake(Instant),
    /// An arrival at the shard's end of a connection.
    Arrived(ConnId, End, Arrival),
    Run(Ticket, N::Job),
    /// Writes a queued response, or closes the connection if `None`.
    Write(ConnId, Option<N::Frame>),
}

enum Event<N: Node> {
    Shard {
        process: usize,
        run: u64,
        shard: ShardId,
        happening: Happening<N>,
    },
    Go {
        process: usize,
        run: u64,
        shard: ShardId,
    },
    Actor {
        actor: usize,
        input: ActorInput,
    },
    ActorWake {
        actor: usize,
        at: Instant,
    },
    Arrives {
        connection: ConnId,
        at: End,
        what: Arrival,
    },
    /// Delivers what a network partition held back from this end.
    ReleaseHeld {
        connection: ConnId,
        at: End,
    },
    /// The connect timeout expires.
    DialEnds {
        connection: ConnId,
    },
    Redial {
        caller: Caller,
        link: LinkId,
    },
    /// This end times out waiting for the other.
    Silence {
        connection: ConnId,
        at: End,
    },
    CutSilence {
        from: Place,
        to: Place,
        since: Instant,
    },
    Boot {
        process: usize,
    },
    Knock(Knock),
}

struct ShardSlot<N: Node> {
    node: N,
    inbox: N::Inbox,
    /// A `Happening::InboxTurn` is scheduled.
    has_inbox_turn: bool,
    overload: Option<Overload>,
    wake: Option<Instant>,
    /// The events that queue up while the shard's thread is stalled.
    stalled: Option<VecDeque<Happening<N>>>,
    stalled_until: Instant,
    /// While its thread blocks on a frozen disk: the outputs of the input that it is handling.
    blocked: Option<Vec<OutputOf<N>>>,
    stopped: bool,
}

/// A server process: its program, and its shards while it runs.
pub struct Process<P: Program> {
    pub program: P,
    run: u64,
    /// How it last exited.
    pub ended_by: Option<Crash>,
    clock: Clock,
    /// None of its threads run before this time, including those of jobs.
    paused_until: Instant,
    /// It was asked to stop and has not exited yet.
    is_stopping: bool,
    /// Its machine is powered off, so connection attempts time out instead of being refused.
    is_dark: bool,
    shards: Vec<ShardSlot<P::Shard>>,
    /// The jobs that wait for a frozen disk.
    frozen_jobs: Vec<(ShardId, Happening<P::Shard>)>,
    /// When the last message between two shards arrives, to keep messages in order.
    lanes: BTreeMap<(ShardId, ShardId), Instant>,
}

impl<P: Program> Process<P> {
    #[must_use]
    pub fn is_up(&self) -> bool {
        !self.shards.is_empty()
    }

    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    #[must_use]
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// How often it has exited.
    #[must_use]
    pub fn ends(&self) -> u64 {
        self.run
    }

    /// `None` while it is down.
    pub fn first_shard(&self) -> Option<&P::Shard> {
        self.shards.first().map(|slot| &slot.node)
    }
}

type Frame<P> = <<P as Program>::Shard as Node>::Frame;

struct ActorSlot<A> {
    actor: A,
    wake: Option<Instant>,
}

pub struct World<P: Program, A: Actor> {
    pub rng: Rng,
    pub pace: Pace,
    pub trace: Trace,
    pub processes: Vec<Process<P>>,
    /// The wall clock skew of the whole world.
    pub wall_skew_ms: i64,
    /// Whether a process may exit or fail to start because of a disk failure.
    pub may_fail: bool,
    /// Whether peers detect a power loss only by timeouts. Otherwise its connections break at once.
    pub power_loss_is_silent: bool,
    /// Whether messages wait in a shard's inbox until its next turn. Otherwise it takes each one as it arrives.
    pub has_backlogs: bool,
    /// A part of a log line, and how many lines had it.
    counted_logs: Option<(&'static str, u64)>,
    at: Instant,
    /// The number of events at the current instant.
    at_once: u64,
    actors: Vec<ActorSlot<A>>,
    network: Network,
    keepers: Keepers,
    schedule: Schedule<Event<P::Shard>>,
    /// Empty between inputs; kept for its capacity.
    outputs: Vec<OutputOf<P::Shard>>,
}

impl<P: Program, A: Actor> World<P, A> {
    pub fn new(seed: u64, programs: Vec<P>, print: bool) -> World<P, A> {
        let idle = |program| Process {
            program,
            run: 0,
            ended_by: None,
            clock: Clock::default(),
            paused_until: Instant(0),
            is_stopping: false,
            is_dark: false,
            shards: Vec::new(),
            frozen_jobs: Vec::new(),
            lanes: BTreeMap::new(),
        };
        World {
            rng: Rng::new(seed),
            pace: Pace::default(),
            trace: Trace::new(print),
            processes: programs.into_iter().map(idle).collect(),
            wall_skew_ms: 0,
            may_fail: false,
            power_loss_is_silent: false,
            has_backlogs: false,
            counted_logs: None,
            at: Instant(1_000_000),
            at_once: 0,
            actors: Vec::new(),
            network: Network::default(),
            keepers: Keepers::default(),
            schedule: Schedule::default(),
            outputs: Vec::new(),
        }
    }

    #[must_use]
    pub fn now(&self) -> Now {
        self.shown(self.at, 0)
    }

    /// The monotonic and wall clock time for a monotonic time of `at`.
    fn shown(&self, at: Instant, wall_skew_ms: i64) -> Now {
        let since_ms = i64::try_from(at.0 / 1000).expect("simulated time fits 64 bits");
        Now { at, wall: Timestamp(WALL_START_MS + since_ms + self.wall_skew_ms + wall_skew_ms) }
    }

    pub fn add_actor(&mut self, actor: A) -> usize {
        self.actors.push(ActorSlot { actor, wake: None });
        let actor = self.actors.len() - 1;
        self.schedule.plan(self.at, Event::Actor { actor, input: ActorInput::Wake });
        actor
    }

    /// Replaces every client.
    pub fn retire_actors(&mut self, retired: impl Fn() -> A) {
        self.actors.iter_mut().for_each(|slot| slot.actor = retired());
    }

    /// The address of a process on the simulated network.
    #[must_use]
    pub fn host(process: usize) -> String {
        format!("10.0.0.{}", process + 1)
    }

    /// Processes events until `until`.
    pub fn run(&mut self, until: Instant) {
        while let Some((at, event)) = self.schedule.next(until) {
            self.at_once = if at == self.at { self.at_once + 1 } else { 0 };
            assert!(self.at_once < AT_ONCE_MAX, "livelock: time does not advance at {} us", at.0);
            self.at = at;
            self.happen(event);
        }
        self.at = until;
    }

    fn draw(&mut self, range: (u64, u64)) -> u64 {
        range.0 + self.rng.below(range.1 - range.0 + 1)
    }

    fn later(&mut self, range: (u64, u64)) -> Instant {
        let delay = self.draw(range);
        Instant(self.at.0 + delay)
    }

    /// Occasionally long enough for the leader to change meanwhile.
    fn after_remote_delay(&mut self) -> Instant {
        let delay = self.draw(self.pace.remote_us);
        Instant(self.at.0 + if self.rng.one_in(40) { delay * (1 + self.rng.below(60)) } else { delay })
    }

    fn network_delay(&mut self) -> u64 {
        let delay = self.draw(self.pace.network_us);
        if self.rng.one_in(self.pace.slow_one_in) { delay * (1 + self.rng.below(100)) } else { delay }
    }

    fn happen(&mut self, event: Event<P::Shard>) {
        match event {
            Event::Shard { process, run, shard, happening } => {
                if self.processes[process].run == run && self.processes[process].is_up() {
                    self.shard_happens(process, shard, happening);
                }
            }
            Event::Go { process, run, shard } => self.go(process, run, shard),
            Event::Actor { actor, input } => self.actor_input(actor, input),
            Event::ActorWake { actor, at } => {
                if self.actors[actor].wake == Some(at) {
                    self.actors[actor].wake = None;
                    self.actor_input(actor, ActorInput::Wake);
                }
            }
            Event::Arrives { connection, at, what } => self.arrives(connection, at, what),
            Event::ReleaseHeld { connection, at } => self.release_held(connection, at),
            Event::DialEnds { connection } => self.dial_ends(connection),
            Event::Redial { caller, link } => self.redial(caller, link),
            Event::Silence { connection, at } => self.silence(connection, at),
            Event::CutSilence { from, to, since } => self.cut_silence(from, to, since),
            Event::Boot { process } if !self.processes[process].is_up() => self.boot(process),
            Event::Boot { .. } => {}
            Event::Knock(knock) => self.knock(knock),
        }
    }

    fn actor_input(&mut self, actor: usize, input: ActorInput) {
        match &input {
            ActorInput::Wake => self.trace.note(self.at, "client wake", actor as u64, &[]),
            ActorInput::Connected(_) => self.trace.note(self.at, "client connected", actor as u64, &[]),
            ActorInput::Received(_, bytes) => self.trace.note(self.at, "client received", actor as u64, bytes),
            ActorInput::Closed(_) => self.trace.note(self.at, "client closed", actor as u64, &[]),
        }
        self.trace.message(self.at, format_args!("client {actor} {}", Brief(&input)));
        let now = self.now();
        let mut outputs = Vec::new();
        self.actors[actor].actor.handle(now, input, &mut outputs);
        for output in outputs {
            self.actor_output(actor, output);
        }
        if let Some(at) = self.actors[actor].actor.next_wake() {
            let at = at.max(self.at);
            if self.actors[actor].wake.is_none_or(|planned| at < planned) {
                self.actors[actor].wake = Some(at);
                self.schedule.plan(at, Event::ActorWake { actor, at });
            }
        }
    }

    fn actor_output(&mut self, actor: usize, output: ActorOutput) {
        match output {
            ActorOutput::Connect { link, host } => self.connect(Caller::Client(actor), link, &host),
            ActorOutput::Send { link, bytes } => self.send(Caller::Client(actor), link, &bytes),
            ActorOutput::Close { link } => self.hang_up(Caller::Client(actor), link),
        }
    }
}

fn shard_id(shard: usize) -> ShardId {
    ShardId(u16::try_from(shard).expect("a simulated process has few shards"))
}

/// Truncated `Debug` output, formatted only when it is printed.
struct Brief<'a, T>(&'a T);

impl<T: fmt::Debug> fmt::Display for Brief<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?}", self.0);
        let end = (0..=text.len().min(2000)).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
        f.write_str(&text[..end])
    }
}
