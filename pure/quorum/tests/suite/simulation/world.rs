//! The simulation's clock and event loop. Each run injects faults for a while, then requires the quorum to recover.

use super::chaos::{Chaos, swap};
use super::checker::Checker;
use super::network::{Incarnation, Message, Network};
use super::node::{Node, Setting, decode};
use crate::kafka::KafkaVoters;
use bytes::Bytes;
use log::JobDone;
use quorum::{Call, Entry, Input, Output, Peer, ReplicaKey, Request, Response};
use std::collections::BTreeMap;
use types::{Instant, LeaderEpoch, NodeId, Now, Offset, Rng, Timestamp};

const SECOND_US: u64 = 1_000_000;
/// When the faults stop.
const FAULTS_US: u64 = 25 * SECOND_US;
/// The time allowed for recovery after that.
const HEAL_US: u64 = 12 * SECOND_US;

enum Event {
    Deliver(Incarnation, Message),
    JobDone(Incarnation, JobDone),
    Append,
    Chaos,
}

/// A request that awaits its response.
struct InFlightRequest {
    by: Option<(Incarnation, u64)>,
    to: ReplicaKey,
    call: Call,
}

/// An append whose commit the leader has not seen yet.
struct Pending {
    incarnation: Incarnation,
    epoch: LeaderEpoch,
    end: Offset,
    values: Vec<Bytes>,
}

#[derive(Debug, Default)]
pub struct Totals {
    pub runs: u64,
    pub events: u64,
    pub acknowledged: usize,
    pub epochs: usize,
    pub snapshots_loaded: u64,
    pub truncations: u64,
    pub changes: u64,
    pub wipes: u64,
    /// The longest time until something new was acknowledged after the faults.
    pub healed_ms_max: u64,
}

impl Totals {
    pub fn add(&mut self, other: &Totals) {
        self.runs += other.runs;
        self.events += other.events;
        self.acknowledged += other.acknowledged;
        self.epochs += other.epochs;
        self.snapshots_loaded += other.snapshots_loaded;
        self.truncations += other.truncations;
        self.changes += other.changes;
        self.wipes += other.wipes;
        self.healed_ms_max = self.healed_ms_max.max(other.healed_ms_max);
    }
}

pub struct World {
    pub rng: Rng,
    pub now_us: u64,
    pub nodes: BTreeMap<NodeId, Node>,
    pub network: Network,
    pub setting: Setting,
    pub totals: Totals,
    pub checker: Checker,
    pub calm: bool,
    pub kafka: KafkaVoters,
    chaos: Chaos,
    events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    in_flight: BTreeMap<u64, InFlightRequest>,
    next_token: u64,
    pending: Vec<Pending>,
    next_value: u64,
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed.wrapping_mul(0x9e37_79b9).wrapping_add(1));
        let voters = [1, 3, 3, 3, 5][usize::try_from(rng.below(5)).expect("small")];
        let extra = i32::try_from(rng.below(3)).expect("small");
        let ids: Vec<NodeId> = (1..=voters + extra).map(NodeId).collect();
        let setting = Setting {
            first_voters: ids[..usize::try_from(voters).expect("small")].to_vec(),
            all: ids.clone(),
            is_formatted: true,
            fetch_bytes_max: if rng.one_in(2) { 1 << 20 } else { 300 },
            segment_bytes: if rng.one_in(2) { 1 << 20 } else { 3000 },
            snapshot_every: 10 + i64::try_from(rng.below(200)).expect("small"),
        };
        let nodes = ids.iter().map(|id| (*id, Node::new(*id, &mut rng))).collect();
        let chaos = Chaos::new(&mut rng);
        World {
            rng,
            now_us: 1000,
            nodes,
            network: Network::new(),
            setting,
            totals: Totals { runs: 1, ..Totals::default() },
            checker: Checker::default(),
            calm: false,
            kafka: KafkaVoters::default(),
            chaos,
            events: BTreeMap::new(),
            next_event: 0,
            in_flight: BTreeMap::new(),
            next_token: 0,
            pending: Vec::new(),
            next_value: 0,
        }
    }

    pub fn now(&self) -> Now {
        let ms = i64::try_from(self.now_us / 1000).expect("short runs");
        Now { at: Instant(self.now_us), wall: Timestamp(1_700_000_000_000 + ms) }
    }

    pub fn run(mut self) -> Totals {
        for id in self.ids() {
            self.start(id);
        }
        self.after(0, Event::Append);
        self.after(self.chaos.quiet_us, Event::Chaos);
        self.until(FAULTS_US);
        self.calm = true;
        self.network = Network::new();
        for id in self.ids() {
            let node = self.node(id);
            node.slow_disk = false;
            if node.original_disk.is_some() {
                swap(&mut self, id);
            } else if node.quorum.is_none() {
                self.start(id);
            }
        }
        self.until(FAULTS_US + HEAL_US);
        self.check_recovery();
        self.totals.acknowledged = self.checker.acknowledged();
        self.totals.epochs = self.checker.epochs();
        self.totals
    }

    fn check_recovery(&mut self) {
        let before = self.checker.acknowledged();
        let last = self.now_us;
        self.until(last + 2 * SECOND_US);
        assert!(self.checker.acknowledged() > before, "nothing is committed after everything healed");
        // Deliver the messages in flight, without new appends.
        self.events.retain(|_, event| !matches!(event, Event::Append));
        self.until(last + 4 * SECOND_US);
        for node in self.nodes.values() {
            self.checker.finish(node.id, node.applied, &node.state);
        }
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).expect("nodes are never forgotten")
    }

    fn after(&mut self, us: u64, event: Event) {
        self.events.insert((self.now_us + us, self.next_event), event);
        self.next_event += 1;
    }

    fn until(&mut self, end_us: u64) {
        loop {
            let event = self.events.keys().next().map(|key| key.0);
            let wake =
                self.nodes.values().filter_map(|node| Some((node.quorum.as_ref()?.next_wake()?.0, node.id))).min();
            let next = [event, wake.map(|(at, _)| at)].into_iter().flatten().min();
            let Some(next) = next.filter(|next| *next < end_us) else { break };
            self.now_us = self.now_us.max(next);
            self.totals.events += 1;
            match (event, wake) {
                (Some(at), _) if at == next => {
                    let ((_, _), event) = self.events.pop_first().expect("the queue is not empty");
                    self.handle_event(event);
                }
                (_, Some((_, id))) => {
                    self.input(id, Input::Wake);
                    let woken = self.nodes[&id].quorum.as_ref().and_then(quorum::Quorum::next_wake);
                    assert!(woken.is_none_or(|at| at.0 > self.now_us), "node {id} wakes for nothing");
                }
                (_, None) => break,
            }
        }
        self.now_us = end_us;
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Deliver(incarnation, message) => {
                if self.runs(incarnation) {
                    self.deliver(incarnation.0, message);
                } else if let Message::Request { token, .. } = message {
                    self.refuse(token);
                }
            }
            Event::JobDone(incarnation, done) => {
                if self.runs(incarnation) {
                    self.input(incarnation.0, Input::JobDone(done));
                }
            }
            Event::Append => {
                self.append();
                let wait = 5000 + self.rng.below(80_000);
                self.after(wait, Event::Append);
            }
            Event::Chaos if self.calm => {}
            Event::Chaos => {
                let mut chaos = std::mem::replace(&mut self.chaos, Chaos::new(&mut Rng::new(0)));
                chaos.inject_fault(self);
                let wait = chaos.pause_us(&mut self.rng);
                self.chaos = chaos;
                self.after(wait, Event::Chaos);
            }
        }
    }

    fn runs(&self, incarnation: Incarnation) -> bool {
        let node = &self.nodes[&incarnation.0];
        node.quorum.is_some() && node.run == incarnation.1
    }

    fn deliver(&mut self, to: NodeId, message: Message) {
        let input = match message {
            Message::Request { token, request } => Input::Request { token, request },
            Message::Response { token, response, progress_report } => {
                if let (Some(quorum), Some(report)) = (&mut self.node(to).quorum, progress_report) {
                    quorum.note_progress_report(token, &response, &report);
                }
                Input::Response { token, response }
            }
            Message::Failed { token } => Input::Failed { token },
            Message::Unsupported { token } => Input::Unsupported { token },
            Message::LinkClosed { node } => Input::LinkClosed { node },
        };
        self.input(to, input);
    }

    pub fn start(&mut self, id: NodeId) {
        let (now, setting) = (self.now(), self.setting.clone());
        let rng = &mut self.rng;
        let node = self.nodes.get_mut(&id).expect("nodes are never forgotten");
        node.start(now, &setting, rng);
        self.outputs(id);
    }

    /// Ends the process. With `noticed`, its peers see their connections close.
    pub fn end(&mut self, id: NodeId, noticed: bool) {
        let node = self.node(id);
        node.quorum = None;
        self.pending.retain(|pending| pending.incarnation.0 != id);
        if noticed {
            for other in self.ids() {
                self.close_link(other, id);
            }
        }
    }

    pub fn close_link(&mut self, of: NodeId, to: NodeId) {
        let incarnation = (of, self.nodes[&of].run);
        let wait = 100 + self.rng.below(3000);
        self.after(wait, Event::Deliver(incarnation, Message::LinkClosed { node: to }));
    }

    fn input(&mut self, id: NodeId, input: Input) {
        let now = self.now();
        let node = self.node(id);
        let Some(quorum) = &mut node.quorum else { return };
        quorum.handle(now, input);
        self.outputs(id);
    }

    /// Calls a method other than `handle` on a running node.
    pub fn with(&mut self, id: NodeId, act: impl FnOnce(&mut quorum::Quorum, Now)) {
        let now = self.now();
        if let Some(quorum) = &mut self.node(id).quorum {
            act(quorum, now);
        }
        self.outputs(id);
    }

    pub fn outputs(&mut self, id: NodeId) {
        let Some(quorum) = &mut self.node(id).quorum else { return };
        assert!(!quorum.take_older_copy(), "node {id} is mistaken for an older copy");
        let outputs = quorum.take_outputs();
        let (voters, high_watermark) = (quorum.voters().clone(), quorum.high_watermark());
        let node = self.node(id);
        node.voters = voters;
        assert!(high_watermark >= node.high_watermark, "node {id}: the high watermark goes back");
        node.high_watermark = high_watermark;
        for output in outputs {
            self.output(id, output);
        }
        let every = self.setting.snapshot_every;
        let now = self.now();
        let node = self.node(id);
        let start = node.quorum.as_ref().map_or(Offset::ZERO, quorum::Quorum::log_start_offset);
        if node.applied.minus(start) >= every {
            node.snapshot(now);
        }
    }

    fn output(&mut self, id: NodeId, output: Output) {
        let incarnation = (id, self.nodes[&id].run);
        match output {
            Output::Send { to, request, token } => self.send(incarnation, &to, request, token),
            Output::Reply { token, response } => self.reply(id, token, response),
            Output::Job(job) => {
                let most = if self.nodes[&id].slow_disk { 400_000 } else { 3000 };
                let wait = 50 + self.rng.below(most);
                // The job may take effect at once or after later writes; both must be safe.
                self.after(wait, Event::JobDone(incarnation, job.run()));
            }
            Output::LoadSnapshot { id: snapshot, records } => {
                let entries: Vec<Entry> = records.iter().map(decode).collect();
                self.checker.loaded(id, snapshot.end_offset, &entries);
                let node = self.node(id);
                assert!(snapshot.end_offset >= node.applied, "node {id} was set back to {snapshot:?}");
                node.state = entries;
                node.applied = snapshot.end_offset;
                self.totals.snapshots_loaded += 1;
            }
            Output::Committed { entries, end_offset } => {
                let from = self.nodes[&id].applied;
                self.checker.applied(id, from, end_offset, &entries);
                let node = self.node(id);
                node.state.extend(entries);
                node.applied = end_offset;
                self.acknowledge(id);
            }
            Output::Leader(view) => self.checker.on_leader_view(&view),
            Output::BecameLeader { epoch } => {
                self.kafka.leaders.insert(epoch, id);
                self.checker.leads(id, epoch);
            }
            Output::Resigned { epoch } => {
                self.pending.retain(|pending| pending.incarnation != incarnation || pending.epoch != epoch);
            }
            Output::Note(_) | Output::Warning(_) => {}
            Output::Fatal { reason } => panic!("node {id}: {reason}"),
        }
    }

    fn send(&mut self, from: Incarnation, to: &Peer, request: Request, token: u64) {
        self.checker.on_request(&request.call);
        let port = to.endpoint.port;
        let target = NodeId(i32::from(port % 100));
        assert!(to.node.is_none_or(|node| node == target), "sent to the address of another node");
        let node = &self.nodes[&target];
        // Configured addresses are names that follow a moved node. Addresses that nodes exchange do so only after the
        // faults end, because nodes could not find each other if too many moved at once.
        if node.quorum.is_none() || to.node.is_some() && port / 100 != node.moves && !self.calm {
            // Connection refused.
            let arrivals = self.network.arrivals(&mut self.rng, from.0, target);
            for wait in arrivals {
                self.after(wait * 2, Event::Deliver(from, Message::Failed { token }));
            }
            return;
        }
        let incarnation = (target, node.run);
        if self.kafka.is_unsupported(from.0, target, &request.call) {
            return self.after(100, Event::Deliver(from, Message::Unsupported { token }));
        }
        let node = &self.nodes[&target];
        let key = ReplicaKey { id: target, directory: node.directory };
        for wait in self.network.arrivals(&mut self.rng, from.0, target) {
            let sent = InFlightRequest { by: Some((from, token)), to: key, call: request.call.clone() };
            let message = Message::Request { token: self.track_request(sent), request: request.clone() };
            self.after(wait, Event::Deliver(incarnation, message));
        }
    }

    fn track_request(&mut self, sent: InFlightRequest) -> u64 {
        self.next_token += 1;
        self.in_flight.insert(self.next_token, sent);
        self.next_token
    }

    /// Sends an admin request to a node.
    pub fn admin_request(&mut self, to: NodeId, call: Call) {
        let key = ReplicaKey { id: to, directory: self.nodes[&to].directory };
        let token = self.track_request(InFlightRequest { by: None, to: key, call: call.clone() });
        self.input(to, Input::Request { token, request: Request { cluster_id: None, call } });
    }

    fn reply(&mut self, by: NodeId, token: u64, mut response: Response) {
        let sent = self.in_flight.remove(&token).expect("each request gets one response");
        if let Call::Vote(vote) = &sent.call {
            self.checker.on_vote_response(sent.to, vote, &response);
        }
        if let Response::AddVoter(changed) | Response::RemoveVoter(changed) = &response {
            self.totals.changes += u64::from(changed.error.is_ok());
        }
        if let Response::Fetch(fetched) = &response {
            self.checker.fetched(fetched);
            self.totals.truncations += u64::from(fetched.diverging.is_some());
        }
        let Some((incarnation, token)) = sent.by else { return };
        let reporter = self.nodes[&by].quorum.as_ref().filter(|_| !self.kafka.nodes.contains(&by));
        let report = reporter.map(quorum::Quorum::progress_report);
        self.kafka.rewrite(by, incarnation.0, &mut response);
        for wait in self.network.arrivals(&mut self.rng, by, incarnation.0) {
            let message = Message::Response { token, response: response.clone(), progress_report: report.clone() };
            self.after(wait, Event::Deliver(incarnation, message));
        }
    }

    /// Fails a request whose destination has stopped.
    fn refuse(&mut self, token: u64) {
        if let Some(sent) = self.in_flight.remove(&token)
            && let Some((incarnation, token)) = sent.by
        {
            let wait = 100 + self.rng.below(1000);
            self.after(wait, Event::Deliver(incarnation, Message::Failed { token }));
        }
    }

    fn append(&mut self) {
        for id in self.ids() {
            let count = 1 + self.rng.below(3);
            let values: Vec<Bytes> = (0..count).map(|at| Bytes::from(format!("{}", self.next_value + at))).collect();
            let now = self.now();
            let node = self.node(id);
            let Some(quorum) = &mut node.quorum else { continue };
            let Some(epoch) = quorum.leading_epoch() else { continue };
            let appended = quorum.append(now, epoch, &values);
            let end = appended.unwrap_or_else(|error| panic!("node {id} leads and does not append: {error:?}"));
            let incarnation = (id, node.run);
            self.next_value += count;
            self.pending.push(Pending { incarnation, epoch, end, values });
            self.outputs(id);
        }
    }

    /// Acknowledges the pending appends that are applied now.
    fn acknowledge(&mut self, id: NodeId) {
        let (incarnation, applied) = ((id, self.nodes[&id].run), self.nodes[&id].applied);
        let mut left = Vec::new();
        for pending in std::mem::take(&mut self.pending) {
            if pending.incarnation != incarnation || pending.end > applied {
                left.push(pending);
                continue;
            }
            if self.calm && self.totals.healed_ms_max == 0 {
                self.totals.healed_ms_max = (self.now_us - FAULTS_US) / 1000;
            }
            let count = i64::try_from(pending.values.len()).expect("few");
            let first = pending.end.plus(-count);
            for (at, value) in (0..).zip(pending.values) {
                let entry = Entry { offset: first.plus(at), epoch: pending.epoch, value };
                self.checker.acknowledge(entry);
            }
        }
        self.pending = left;
    }
}
