//! Opens, writes to and breaks simulated connections. Clients and shards open them, and only shards accept them.

use super::{Event, Frame, Happening, World, shard_id};
use crate::actor::{Actor, ActorInput, LinkId};
use crate::network::{Arrival, Caller, Connection, End, Endpoint, Place};
use crate::node::{ConnId, Crash, Input, Node, Program};
use bytes::Bytes;
use types::{Instant, ShardId};

/// The connect timeout, as in the broker's shell.
pub(super) const DIAL_US: u64 = 2_000_000;

impl<P: Program, A: Actor> World<P, A> {
    /// Resets a random open connection. Data in flight is either lost or delivered.
    pub fn reset(&mut self) {
        let count = self.network.connections.len() as u64;
        let pick = usize::try_from(self.rng.below(count)).expect("below a usize");
        let Some(id) = self.network.connections.keys().nth(pick).copied() else { return };
        self.trace.say(self.at, format_args!("connection {} is reset", id.0));
        let lossy = self.rng.one_in(2);
        self.notify_closed(id, End::Called, lossy);
        self.notify_closed(id, End::Caller, lossy);
    }

    /// Delays new traffic on a random connection, in both directions.
    pub fn hold_up(&mut self, for_us: u64) {
        let count = self.network.connections.len() as u64;
        let pick = usize::try_from(self.rng.below(count)).expect("below a usize");
        let until = Instant(self.at.0 + for_us);
        if let Some(known) = self.network.connections.values_mut().nth(pick) {
            known.up = known.up.max(until);
            known.down = known.down.max(until);
        }
    }

    pub(super) fn connect(&mut self, caller: Caller, link: LinkId, host: &str) {
        let at = Instant(self.at.0 + self.network_delay());
        let process = (0..self.processes.len()).find(|process| Self::host(*process) == host);
        if let Some(process) = process
            && self.is_unreachable(caller, process)
        {
            return self.await_response(caller, link, process);
        }
        let Some(process) = process.filter(|process| self.processes[*process].is_up()) else {
            return self.refuse(caller, link, at);
        };
        let server = &self.processes[process];
        let (run, count) = (server.run, server.shards.len());
        let shard = shard_id(usize::try_from(self.rng.below(count as u64)).expect("below a usize"));
        let endpoint = Endpoint { process, run, shard };
        let id = self.network.open(caller, link, endpoint, self.at);
        let peer = match caller {
            Caller::Client(actor) => self.actors[actor].actor.address(),
            Caller::Shard(endpoint) => Self::host(endpoint.process).parse().expect("hosts are addresses here"),
        };
        self.plan_shard(endpoint, at, Happening::Input(Input::Opened { connection: id, peer }));
        let back = Instant(at.0 + self.network_delay());
        if let Some(known) = self.network.get(id) {
            known.opened = at;
            known.up = at;
            known.down = back;
        }
        self.schedule.plan(back, Event::Arrives { connection: id, at: End::Caller, what: Arrival::Connected });
        if let Caller::Shard(_) = caller {
            self.schedule.plan(Instant(self.at.0 + DIAL_US), Event::DialEnds { connection: id });
        }
    }

    /// Times out a connection that is not established yet.
    pub(super) fn dial_ends(&mut self, id: ConnId) {
        if self.network.get(id).is_some_and(|known| known.caller_open && !known.stands) {
            self.notify_closed(id, End::Called, true);
            self.land(id, End::Caller, Arrival::Gone("it did not respond in time"));
        }
    }

    pub(super) fn send(&mut self, caller: Caller, link: LinkId, bytes: &Bytes) {
        if let Some(id) = self.network.by_link(caller, link) {
            self.send_up(id, bytes);
        } else if let Some(dial) = self.network.dials.get_mut(&(caller, link)) {
            dial.unsent.push(bytes.clone());
        }
    }

    pub(super) fn hang_up(&mut self, caller: Caller, link: LinkId) {
        if let Some(id) = self.network.by_link(caller, link) {
            let lossy = self.rng.one_in(4);
            self.leaves(id, End::Caller, lossy);
            self.network.forget_closed(id);
        }
        self.network.dials.remove(&(caller, link));
    }

    /// Splits bytes into random pieces, each with its delay.
    fn pieces(&mut self, bytes: &Bytes) -> Vec<(u64, Bytes)> {
        let mut pieces = Vec::new();
        let mut rest = bytes.clone();
        if self.rng.one_in(self.pace.pieces_one_in) {
            for _ in 0..self.rng.below(4) {
                let length = usize::try_from(self.rng.below(rest.len() as u64)).expect("below a usize");
                pieces.push((self.network_delay(), rest.split_to(length)));
            }
        }
        pieces.push((self.network_delay(), rest));
        pieces
    }

    fn send_up(&mut self, id: ConnId, bytes: &Bytes) {
        let pieces = self.pieces(bytes);
        let now = self.at;
        let Some(known) = self.network.connections.get_mut(&id).filter(|known| known.caller_open) else { return };
        for (delay, piece) in pieces {
            known.up = known.up.max(Instant(now.0 + delay));
            let event = Event::Arrives { connection: id, at: End::Called, what: Arrival::Bytes(piece) };
            self.schedule.plan(known.up, event);
        }
        self.send_on_half_open(id);
    }

    fn send_down(&mut self, id: ConnId, bytes: &Bytes) {
        let pieces = self.pieces(bytes);
        let now = self.at;
        let Some(known) = self.network.connections.get_mut(&id).filter(|known| known.called_open) else { return };
        for (delay, piece) in pieces {
            known.down = known.down.max(Instant(now.0 + delay));
            let event = Event::Arrives { connection: id, at: End::Caller, what: Arrival::Bytes(piece) };
            self.schedule.plan(known.down, event);
        }
        self.send_on_half_open(id);
    }

    /// Delivers an arrival to one end of a connection, if that end still exists.
    pub(super) fn land(&mut self, id: ConnId, end: End, what: Arrival) {
        let Some(known) = self.network.get(id) else { return };
        let endpoint = match (end, known.caller) {
            (End::Caller, Caller::Client(actor)) => return self.deliver_to_client(actor, id, what),
            (End::Caller, Caller::Shard(endpoint)) => endpoint,
            (End::Called, _) => known.endpoint,
        };
        if self.is_running(endpoint) {
            self.shard_happens(endpoint.process, endpoint.shard, Happening::Arrived(id, end, what));
        }
    }

    fn deliver_to_client(&mut self, actor: usize, id: ConnId, what: Arrival) {
        let link = self.network.get(id).filter(|known| known.caller_open).map(|known| known.link);
        match what {
            Arrival::Connected => {
                if let Some(link) = link {
                    self.actor_input(actor, ActorInput::Connected(link));
                }
            }
            Arrival::Bytes(bytes) => {
                if let Some(link) = link {
                    self.actor_input(actor, ActorInput::Received(link, bytes));
                }
            }
            Arrival::Gone(_) => {
                if let Some(link) = self.closed(id, End::Caller) {
                    self.actor_input(actor, ActorInput::Closed(link));
                }
                self.network.forget_closed(id);
            }
        }
    }

    pub(super) fn deliver_to_shard(&mut self, process: usize, shard: ShardId, id: ConnId, end: End, what: Arrival) {
        match (end, what) {
            (End::Called, Arrival::Bytes(bytes)) => self.requests_arrive(id, &bytes),
            (End::Caller, Arrival::Bytes(bytes)) => self.responses_arrive(id, &bytes),
            (End::Called, Arrival::Connected) => {}
            (End::Caller, Arrival::Connected) => {
                if let Some(known) = self.network.get(id).filter(|known| known.caller_open) {
                    known.stands = true;
                    let link = known.link;
                    self.shard_input(process, shard, Input::LinkOpened { link });
                }
            }
            (End::Called, Arrival::Gone(_)) => {
                if self.closed(id, end).is_some() {
                    self.shard_input(process, shard, Input::Closed { connection: id });
                }
                self.network.forget_closed(id);
            }
            (End::Caller, Arrival::Gone(reason)) => {
                if let Some(link) = self.closed(id, end) {
                    self.shard_input(process, shard, Input::LinkClosed { link, reason });
                }
                self.network.forget_closed(id);
            }
        }
    }

    /// Closes an end if it is open, and returns the caller's link id.
    fn closed(&mut self, id: ConnId, end: End) -> Option<LinkId> {
        let known = self.network.get(id).filter(|known| known.is_open(end))?;
        known.close(end);
        Some(known.link)
    }

    fn requests_arrive(&mut self, id: ConnId, bytes: &Bytes) {
        let Some(known) = self.network.get(id).filter(|known| known.called_open) else { return };
        let Endpoint { process, run, shard } = known.endpoint;
        if !known.requests.arrived(bytes) {
            self.shard_input(process, shard, Input::Closed { connection: id });
            return self.leaves(id, End::Called, true);
        }
        while let Some(frame) = self.network.get(id).and_then(Connection::next_request) {
            self.shard_input(process, shard, Input::Received { connection: id, frame });
            if self.processes[process].run != run {
                return;
            }
        }
    }

    fn responses_arrive(&mut self, id: ConnId, bytes: &Bytes) {
        let Some(known) = self.network.get(id).filter(|known| known.caller_open) else { return };
        let (Caller::Shard(Endpoint { process, run, shard }), link) = (known.caller, known.link) else { return };
        if !known.responses.arrived(bytes) {
            self.leaves(id, End::Caller, true);
            let reason = "it sent a response with a bad length";
            return self.shard_input(process, shard, Input::LinkClosed { link, reason });
        }
        while let Some(frame) = self.network.get(id).and_then(Connection::next_response) {
            self.shard_input(process, shard, Input::LinkReceived { link, frame });
            if self.processes[process].run != run {
                return;
            }
        }
    }

    /// Closes one end and notifies the other.
    pub(super) fn leaves(&mut self, id: ConnId, end: End, lossy: bool) {
        if let Some(known) = self.network.get(id) {
            known.close(end);
            let other = match end {
                End::Caller => End::Called,
                End::Called => End::Caller,
            };
            self.notify_closed(id, other, lossy);
        }
    }

    /// Notifies an end that the connection is closed, after the data in flight unless `lossy`.
    pub(super) fn notify_closed(&mut self, id: ConnId, end: End, lossy: bool) {
        let soon = Instant(self.at.0 + self.network_delay());
        let Some(known) = self.network.get(id) else { return };
        let at = match end {
            End::Caller if lossy => soon,
            End::Caller => soon.max(known.down),
            End::Called if lossy => soon.max(known.opened),
            End::Called => soon.max(known.up),
        };
        let what = Arrival::Gone("the other end closed it");
        self.schedule.plan(at, Event::Arrives { connection: id, at: end, what });
    }

    /// Breaks the connections of a process that has exited.
    pub(super) fn connections_end(&mut self, process: usize, crash: Crash) {
        self.network.dials.retain(|(caller, _), _| caller.place() != Place::Process(process));
        let is_dark = crash == Crash::PowerLoss && self.power_loss_is_silent;
        self.processes[process].is_dark = is_dark;
        let ends = [(End::Called, self.network.to_process(process)), (End::Caller, self.network.from_process(process))];
        for (end, ids) in ends {
            for id in ids {
                if is_dark {
                    self.goes_dark(id, end);
                } else {
                    self.leaves(id, end, crash != Crash::Stopped);
                }
                if end == End::Caller {
                    self.network.forget_closed(id);
                }
            }
        }
    }

    /// Writes a response to the socket, usually at once and sometimes after a delay, as with a slow reader.
    pub(super) fn write(&mut self, endpoint: Endpoint, id: ConnId, frame: Option<Frame<P>>) {
        let wait = if self.rng.one_in(4) { self.network_delay() } else { 0 };
        let now = self.at;
        let Some(known) = self.network.get(id) else { return };
        if wait == 0 && known.writes == 0 {
            return self.written(id, frame.as_ref());
        }
        known.writes += 1;
        known.write = known.write.max(Instant(now.0 + wait));
        let at = known.write;
        self.plan_shard(endpoint, at, Happening::Write(id, frame));
    }

    pub(super) fn written(&mut self, id: ConnId, frame: Option<&Frame<P>>) {
        match frame.map(P::Shard::read) {
            Some(Some(bytes)) => self.send_down(id, &bytes),
            Some(None) | None => self.leaves(id, End::Called, false),
        }
    }
}
