//! Tests the simulated network with shards that relay requests to another process. Clients check the content and order
//! of responses.

use crate::actor::{Actor, ActorInput, ActorOutput, LinkId};
use crate::network::Place::Process;
use crate::node::{ConnId, Crash, Input, InputOf, Node, Output, OutputOf, Program};
use crate::world::World;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use types::{Instant, Now, Rng, ShardId};

const PROCESSES: usize = 3;
/// The first byte of a request from another process. A client's request starts with the target process instead.
const FROM_PEER: u8 = 0xff;

/// Counters shared by all processes and clients of a world.
#[derive(Default)]
struct Tally {
    /// Successful responses, by relay and target.
    answered: BTreeMap<(usize, usize), u64>,
    failed: u64,
    broken: u64,
    /// Requests received, by sender and receiver.
    received: BTreeMap<(usize, usize), u64>,
    /// Closed links: the time, the process and the reason.
    ends: Vec<(Instant, usize, &'static str)>,
}

type Shared = Rc<RefCell<Tally>>;

#[derive(Default)]
struct Link {
    target: usize,
    is_connected: bool,
    /// The calls that await a response, with the time of the first attempt.
    calls: VecDeque<(Instant, ConnId, u64)>,
}

struct Relay {
    process: usize,
    timeout_ms: u64,
    links: BTreeMap<LinkId, Link>,
    dialed: u64,
    /// The pending responses of each client, in request order.
    waiting: BTreeMap<ConnId, VecDeque<(u64, Option<bool>)>>,
    tally: Shared,
}

impl Relay {
    fn on_request(&mut self, now: Now, connection: ConnId, mut frame: Bytes, out: &mut Vec<OutputOf<Relay>>) {
        let (first, number) = (frame.get_u8(), frame.get_u64());
        if first == FROM_PEER {
            let from = usize::from(frame.get_u8());
            *self.tally.borrow_mut().received.entry((from, self.process)).or_default() += 1;
            let frame = Bytes::copy_from_slice(&number.to_be_bytes());
            return out.push(Output::Send { connection, frame });
        }
        self.waiting.get_mut(&connection).expect("it is open").push_back((number, None));
        let target = usize::from(first);
        let id = self.links.iter().find(|(_, link)| link.target == target).map(|(id, _)| *id);
        let id = id.unwrap_or_else(|| {
            self.dialed += 1;
            let link = LinkId(self.dialed);
            self.links.insert(link, Link { target, ..Link::default() });
            out.push(Output::Dial { link, host: World::<RelayProgram, Caller>::host(target) });
            link
        });
        let mut request = BytesMut::new();
        request.put_u32(10);
        request.put_u8(FROM_PEER);
        request.put_u64(number);
        request.put_u8(u8::try_from(self.process).expect("few"));
        self.links.get_mut(&id).expect("it was found").calls.push_back((now.at, connection, number));
        out.push(Output::SendLink { link: id, frame: request.freeze() });
    }

    fn respond(&mut self, connection: ConnId, number: u64, is_ok: bool, out: &mut Vec<OutputOf<Relay>>) {
        let Some(queue) = self.waiting.get_mut(&connection) else { return };
        let slot = queue.iter_mut().find(|slot| slot.0 == number).expect("each request gets one response");
        slot.1 = Some(is_ok);
        while let Some((number, Some(is_ok))) = queue.front().copied() {
            queue.pop_front();
            let mut frame = BytesMut::new();
            frame.put_u8(u8::from(is_ok));
            frame.put_u64(number);
            out.push(Output::Send { connection, frame: frame.freeze() });
        }
    }

    fn expire_calls(&mut self, now: Now, out: &mut Vec<OutputOf<Relay>>) {
        let is_late = |link: &Link| link.calls.front().is_some_and(|call| call.0.plus_ms(self.timeout_ms) <= now.at);
        let late: Vec<LinkId> = self.links.iter().filter(|(_, link)| is_late(link)).map(|(id, _)| *id).collect();
        for id in late {
            out.push(Output::Hangup { link: id });
            self.fail(id, out);
        }
    }

    fn fail(&mut self, id: LinkId, out: &mut Vec<OutputOf<Relay>>) {
        let link = self.links.remove(&id).expect("only an existing link has events");
        for (_, connection, number) in link.calls {
            self.respond(connection, number, false, out);
        }
    }
}

impl Node for Relay {
    type Job = ();
    type Done = ();
    type Message = ();
    type Inbox = VecDeque<(ShardId, ())>;
    type Frame = Bytes;

    fn handle(&mut self, now: Now, input: InputOf<Self>, out: &mut Vec<OutputOf<Self>>) {
        match input {
            Input::Started | Input::JobDone { .. } | Input::FromShard { .. } | Input::ZooKeeper(_) => {}
            Input::Wake => self.expire_calls(now, out),
            Input::Opened { connection, .. } => {
                self.waiting.insert(connection, VecDeque::new());
            }
            Input::Closed { connection } => {
                self.waiting.remove(&connection).expect("it was open");
            }
            Input::Received { connection, frame } => self.on_request(now, connection, frame, out),
            Input::LinkOpened { link } => {
                let link = self.links.get_mut(&link).expect("it was dialed");
                assert!(!link.is_connected, "it opens once");
                link.is_connected = true;
            }
            Input::LinkReceived { link, mut frame } => {
                let link = self.links.get_mut(&link).expect("it was not hung up");
                assert!(link.is_connected, "a link opens before it delivers data");
                let (_, connection, number) = link.calls.pop_front().expect("it was requested");
                assert_eq!(frame.get_u64(), number, "responses arrive in order");
                self.respond(connection, number, true, out);
            }
            Input::LinkClosed { link, reason } => {
                self.tally.borrow_mut().ends.push((now.at, self.process, reason));
                self.fail(link, out);
            }
            Input::Stop => out.push(Output::Stopped),
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        self.links.values().filter_map(|link| Some(link.calls.front()?.0.plus_ms(self.timeout_ms))).min()
    }

    fn run(_job: ()) {}

    fn read(frame: &Bytes) -> Option<Bytes> {
        let length = u32::try_from(frame.len()).expect("short");
        Some([&length.to_be_bytes(), &frame[..]].concat().into())
    }
}

struct RelayProgram {
    process: usize,
    timeout_ms: u64,
    tally: Shared,
}

impl Program for RelayProgram {
    type Shard = Relay;

    fn boot(&mut self, _now: Now, _seed: u64) -> Result<Vec<Relay>, String> {
        let shard = |_| Relay {
            process: self.process,
            timeout_ms: self.timeout_ms,
            links: BTreeMap::new(),
            dialed: 0,
            waiting: BTreeMap::new(),
            tally: self.tally.clone(),
        };
        Ok((0..2).map(shard).collect())
    }

    fn ended(&mut self, _crash: Crash, _rng: &mut Rng) {}
}

/// Pipelines requests to all processes through one relay, and reconnects when its connection breaks or times out.
struct Caller {
    relay: usize,
    link: LinkId,
    up: bool,
    next: u64,
    expected: VecDeque<(u64, usize)>,
    inbox: BytesMut,
    wake: Option<Instant>,
    seen: BTreeSet<u64>,
    tally: Shared,
}

/// The client's timeout.
const CLIENT_TIMEOUT_MS: u64 = 8000;

impl Caller {
    fn new(relay: usize, tally: &Shared) -> Caller {
        Caller {
            relay,
            link: LinkId(0),
            up: false,
            next: 0,
            expected: VecDeque::new(),
            inbox: BytesMut::new(),
            wake: None,
            seen: BTreeSet::new(),
            tally: tally.clone(),
        }
    }

    fn connect(&mut self, now: Now, out: &mut Vec<ActorOutput>) {
        out.push(ActorOutput::Close { link: self.link });
        self.link = LinkId(self.link.0 + 1);
        self.up = false;
        self.expected.clear();
        self.inbox.clear();
        self.wake = Some(now.at.plus_ms(CLIENT_TIMEOUT_MS));
        out.push(ActorOutput::Connect { link: self.link, host: World::<RelayProgram, Caller>::host(self.relay) });
    }

    fn send(&mut self, out: &mut Vec<ActorOutput>) {
        while self.up && self.expected.len() < 4 {
            let target = usize::try_from(self.next).expect("few") % PROCESSES;
            let mut frame = BytesMut::new();
            frame.put_u32(9);
            frame.put_u8(u8::try_from(target).expect("few"));
            frame.put_u64(self.next);
            self.expected.push_back((self.next, target));
            self.next += 1;
            out.push(ActorOutput::Send { link: self.link, bytes: frame.freeze() });
        }
    }

    fn answered(&mut self) {
        assert_eq!(self.inbox.get_u32(), 9);
        let (is_ok, number) = (self.inbox.get_u8() == 1, self.inbox.get_u64());
        let (expected, target) = self.expected.pop_front().expect("it was requested");
        assert_eq!(expected, number, "responses arrive in order");
        assert!(self.seen.insert(number), "and once");
        let mut tally = self.tally.borrow_mut();
        if is_ok {
            *tally.answered.entry((self.relay, target)).or_default() += 1;
        } else {
            tally.failed += 1;
        }
    }
}

impl Actor for Caller {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        match input {
            ActorInput::Wake => self.connect(now, out),
            ActorInput::Connected(link) => {
                assert_eq!(link, self.link);
                self.up = true;
            }
            ActorInput::Closed(link) if link == self.link => {
                self.up = false;
                self.tally.borrow_mut().broken += 1;
                self.wake = Some(now.at.plus_ms(5));
            }
            // A refused connection attempt is reported even after it was closed.
            ActorInput::Closed(_) => {}
            ActorInput::Received(link, bytes) => {
                assert_eq!(link, self.link);
                self.wake = Some(now.at.plus_ms(CLIENT_TIMEOUT_MS));
                self.inbox.extend_from_slice(&bytes);
                while self.inbox.len() >= 13 {
                    self.answered();
                }
            }
        }
        self.send(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        self.wake
    }
}

struct Relays {
    world: World<RelayProgram, Caller>,
    tally: Shared,
}

impl Relays {
    fn start(seed: u64, timeout_ms: u64) -> Relays {
        let tally = Shared::default();
        let program = |process| RelayProgram { process, timeout_ms, tally: tally.clone() };
        let mut world = World::new(seed, (0..PROCESSES).map(program).collect(), false);
        world.power_loss_is_silent = true;
        // Slow responses limit a second to a few thousand events.
        world.pace.network_us = (500, 5000);
        for process in 0..PROCESSES {
            world.boot(process);
            world.add_actor(Caller::new(process, &tally));
        }
        Relays { world, tally }
    }

    fn run_ms(&mut self, ms: u64) {
        self.world.run(self.world.now().at.plus_ms(ms));
    }

    fn answered(&self) -> BTreeMap<(usize, usize), u64> {
        self.tally.borrow().answered.clone()
    }

    /// Runs for `ms` and returns the pairs of relay and target without a successful response in that time.
    fn silent_pairs(&mut self, ms: u64) -> Vec<(usize, usize)> {
        let before = self.answered();
        self.run_ms(ms);
        let after = self.answered();
        let pairs = (0..PROCESSES).flat_map(|relay| (0..PROCESSES).map(move |target| (relay, target)));
        pairs.filter(|pair| before.get(pair) == after.get(pair)).collect()
    }

    /// The links that closed at a process after `since`: the delay in milliseconds and the reason.
    fn ends(&self, process: usize, since: Instant) -> Vec<(u64, &'static str)> {
        let tally = self.tally.borrow();
        let ends = tally.ends.iter().filter(|end| end.1 == process && end.0 >= since);
        ends.map(|(at, _, reason)| (at.ms_since(since), *reason)).collect()
    }
}

#[test]
fn one_way_partition_passes_requests_but_not_responses() {
    let mut relays = Relays::start(1, 5000);
    assert_eq!(relays.silent_pairs(300), []);
    relays.world.cut(Process(0), Process(1));
    relays.run_ms(100);
    let received = |relays: &Relays, pair| relays.tally.borrow().received.get(&pair).copied();
    let before = (received(&relays, (1, 0)), received(&relays, (0, 1)));
    let silent = relays.silent_pairs(4000);
    assert!(silent.contains(&(0, 1)) && silent.contains(&(1, 0)), "{silent:?}");
    assert!(received(&relays, (1, 0)) >= before.0 && received(&relays, (0, 1)) == before.1);
    relays.world.heal_all();
    relays.run_ms(2000);
    assert_eq!(relays.silent_pairs(500), []);
    assert_eq!(relays.ends(0, Instant(0)), [], "a paused process made progress");
}

#[test]
fn long_partition_times_out_links_and_connection_attempts() {
    let mut relays = Relays::start(2, 60_000);
    relays.run_ms(300);
    let cut = relays.world.now().at;
    relays.world.part(Process(0), Process(1));
    relays.run_ms(7900);
    assert_eq!(relays.ends(0, cut), []);
    relays.run_ms(8000);
    let ends = relays.ends(0, cut);
    let first = ends.first().copied().expect("it gave up");
    assert!((8000..10_100).contains(&first.0) && first.1 == "the other end is silent", "{ends:?}");
    let again = ends.iter().find(|end| end.1 == "it did not respond in time").copied().expect("it dialed again");
    assert!(again.0 >= first.0 + 2000, "{ends:?}");
    relays.world.heal_all();
    relays.run_ms(10_000);
    assert_eq!(relays.silent_pairs(500), []);
}

#[test]
fn kill_is_detected_at_once_and_power_loss_by_timeout() {
    let mut relays = Relays::start(3, 60_000);
    relays.run_ms(300);
    let killed = relays.world.now().at;
    relays.world.crash(2, Crash::Kill);
    relays.run_ms(800);
    let ends = relays.ends(0, killed);
    assert!(ends.iter().any(|end| end.1 == "the other end closed it" && end.0 < 600), "{ends:?}");
    assert!(ends.iter().any(|end| end.1 == "connection refused"), "{ends:?}");
    relays.world.boot(2);
    relays.run_ms(1000);
    assert_eq!(relays.silent_pairs(500), []);
    let dark = relays.world.now().at;
    relays.world.crash(2, Crash::PowerLoss);
    relays.run_ms(7900);
    assert_eq!(relays.ends(0, dark), []);
    relays.run_ms(6000);
    let ends = relays.ends(0, dark);
    assert!(ends.first().is_some_and(|end| end.1 == "the other end is silent"), "{ends:?}");
    assert!(ends.iter().any(|end| end.1 == "it did not respond in time"), "{ends:?}");
    relays.world.boot(2);
    relays.run_ms(10_000);
    assert_eq!(relays.silent_pairs(500), []);
}

#[test]
fn rebooted_machine_resets_stale_connections() {
    let mut relays = Relays::start(4, 60_000);
    relays.run_ms(300);
    let dark = relays.world.now().at;
    relays.world.crash(2, Crash::PowerLoss);
    relays.run_ms(500);
    relays.world.boot(2);
    relays.run_ms(3000);
    let ends = relays.ends(0, dark);
    assert!(ends.first().is_some_and(|end| end.1 == "the other end closed it" && end.0 < 1500), "{ends:?}");
}

#[test]
fn a_pause_stops_everything_and_nothing_is_lost() {
    let mut relays = Relays::start(5, 60_000);
    relays.run_ms(300);
    relays.world.pause(1, 2_000_000);
    relays.run_ms(100);
    let silent = relays.silent_pairs(1800);
    for pair in [(0, 1), (1, 0), (1, 1), (1, 2), (2, 1)] {
        assert!(silent.contains(&pair), "{silent:?}");
    }
    relays.run_ms(1000);
    assert_eq!(relays.silent_pairs(500), []);
    assert_eq!(relays.tally.borrow().failed, 0);
}

#[test]
fn clocks_drift_apart() {
    let mut relays = Relays::start(6, 500);
    let start = relays.world.now();
    relays.world.set_clock_rate(1, 900);
    relays.world.set_clock_rate(2, 1100);
    relays.world.set_wall_skew(2, 5000);
    relays.run_ms(10_000);
    let ms = |process| relays.world.now_of(process).at.ms_since(start.at);
    assert_eq!((ms(0), ms(1), ms(2)), (10_000, 9000, 11_000));
    assert_eq!(relays.world.now_of(2).wall.0 - start.wall.0, 16_000);
}

/// Runs a scenario with every fault, and returns its trace hash and counters.
fn simulate(seed: u64) -> (u64, u64, u64, u64) {
    let mut rng = Rng::new(seed);
    let mut relays = Relays::start(seed, 400);
    for _ in 0..150 {
        relays.run_ms(1 + rng.below(60));
        let mut place = || usize::try_from(rng.below(3)).expect("small");
        let (one, other) = (place(), place());
        let world = &mut relays.world;
        match rng.below(16) {
            0 | 1 => world.reset(),
            2 => world.hold_up(300_000),
            3 => world.stall(one, 1, 200_000),
            4 => world.pause(one, 300_000),
            5 | 6 => world.cut(Process(one), Process(other)),
            7 => world.part(Process(one), Process(other)),
            8..11 => world.heal_all(),
            11 if world.processes[one].is_up() => world.crash(one, Crash::Kill),
            12 if world.processes[one].is_up() => world.crash(one, Crash::PowerLoss),
            13 if world.processes[one].is_up() => world.stop(one),
            14 => world.set_clock_rate(one, 900 + rng.below(201)),
            15 => world.set_wall_skew(one, i64::try_from(rng.below(9000)).expect("small") - 4000),
            _ => {}
        }
        for process in 0..PROCESSES {
            if !world.processes[process].is_up() && rng.one_in(5) {
                world.boot(process);
            }
        }
    }
    relays.world.heal_all();
    // Processes that were paused when they were asked to stop only stop now.
    relays.run_ms(1000);
    for process in 0..PROCESSES {
        if !relays.world.processes[process].is_up() {
            relays.world.boot(process);
        }
    }
    relays.run_ms(15_000);
    assert_eq!(relays.silent_pairs(1000), [], "seed {seed}: the cluster has recovered");
    let tally = relays.tally.borrow();
    (relays.world.trace.hash(), tally.answered.values().sum(), tally.failed, tally.broken)
}

#[test]
fn same_seed_gives_same_run() {
    for seed in 0..12 {
        let first = simulate(seed);
        assert_eq!(first, simulate(seed), "seed {seed}");
        assert!(first.1 > 500 && first.2 > 3 && first.3 > 0, "seed {seed}: {first:?}");
    }
    assert_ne!(simulate(1).0, simulate(2).0);
}
