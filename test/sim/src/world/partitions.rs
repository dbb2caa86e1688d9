//! Network partitions in one or both directions, and powered-off machines. Peers notice them only through timeouts.

use super::connections::DIAL_US;
use super::{Event, Happening, World};
use crate::actor::{Actor, ActorInput, LinkId};
use crate::network::{Arrival, Caller, Dial, End, Orphan, Place};
use crate::node::{ConnId, Input, Program};
use types::Instant;

/// When an unanswered connection attempt is retransmitted, as in TCP.
const REDIAL_US: u64 = 1_000_000;
/// How long the caller keeps a link to an unresponsive peer, as in the broker's shell.
const LINK_SILENCE_US: (u64, u64) = (8_000_000, 10_000_000);
/// The same for the accepting end, which waits for no response.
const CALLED_SILENCE_US: (u64, u64) = (120_000_000, 130_000_000);
/// The longest retransmission back-off after a network partition heals.
const ATTEMPT_US_MAX: u64 = 1_000_000;
const SILENT: &str = "the other end is silent";

impl<P: Program, A: Actor> World<P, A> {
    /// Blocks traffic in one direction. Connections stay open, and sent data is held back.
    pub fn cut(&mut self, from: Place, to: Place) {
        if from == to || self.network.cuts.contains_key(&(from, to)) {
            return;
        }
        self.trace.say(self.at, format_args!("traffic from {from:?} to {to:?} is blocked"));
        let since = self.at;
        self.network.cuts.insert((from, to), since);
        let end = self.later(LINK_SILENCE_US);
        self.schedule.plan(end, Event::CutSilence { from, to, since });
    }

    /// Blocks traffic in both directions.
    pub fn part(&mut self, one: Place, other: Place) {
        self.cut(one, other);
        self.cut(other, one);
    }

    /// Blocks the connections to a process, but not those from it.
    pub fn block_ports(&mut self, process: usize) {
        self.network.firewalled = Some(process);
    }

    pub fn heal(&mut self, from: Place, to: Place) {
        if let Some(since) = self.network.cuts.remove(&(from, to)) {
            self.trace.say(self.at, format_args!("{from:?} reaches {to:?} again"));
            let attempt_us = ((self.at.0 - since.0) / 2).min(ATTEMPT_US_MAX);
            for end in [End::Caller, End::Called] {
                for connection in self.network.ids(|known| known.way(end) == (from, to)) {
                    let at = Instant(self.at.0 + self.network_delay() + self.rng.below(attempt_us + 1));
                    self.schedule.plan(at, Event::ReleaseHeld { connection, at: end });
                }
            }
        }
    }

    #[must_use]
    pub fn has_cuts(&self) -> bool {
        !self.network.cuts.is_empty()
    }

    /// Heals all network partitions.
    pub fn heal_all(&mut self) {
        for connection in self.network.firewalled.take().map(|it| self.network.to_process(it)).unwrap_or_default() {
            let at = self.later((1, ATTEMPT_US_MAX));
            self.schedule.plan(at, Event::ReleaseHeld { connection, at: End::Called });
        }
        for (from, to) in self.network.cuts.keys().copied().collect::<Vec<_>>() {
            self.heal(from, to);
        }
    }

    /// Delivers an arrival, unless a network partition holds it or earlier data back.
    pub(super) fn arrives(&mut self, id: ConnId, end: End, what: Arrival) {
        let is_cut = self.network.is_blocked(id, end);
        let Some(known) = self.network.connections.get_mut(&id) else { return };
        let held = known.held(end);
        if is_cut || !held.is_empty() {
            return held.push_back(what);
        }
        self.land(id, end, what);
    }

    pub(super) fn release_held(&mut self, id: ConnId, end: End) {
        let is_cut = self.network.is_blocked(id, end);
        let Some(known) = self.network.connections.get_mut(&id).filter(|_| !is_cut) else { return };
        for what in std::mem::take(known.held(end)) {
            self.land(id, end, what);
        }
    }

    /// Times out the links across a lasting network partition, which blocks either their data or its acknowledgements.
    pub(super) fn cut_silence(&mut self, from: Place, to: Place, since: Instant) {
        if self.network.cuts.get(&(from, to)) != Some(&since) {
            return;
        }
        let is_across = |way| way == (from, to) || way == (to, from);
        let links = self.network.ids(|known| {
            matches!(known.caller, Caller::Shard(_)) && known.caller_open && is_across(known.way(End::Called))
        });
        for id in links {
            self.notify_closed(id, End::Called, true);
            self.land(id, End::Caller, Arrival::Gone(SILENT));
        }
    }

    /// Whether a connection attempt gets no response.
    pub(super) fn is_unreachable(&self, caller: Caller, process: usize) -> bool {
        self.processes[process].is_dark
            || self.network.firewalled == Some(process)
            || self.network.is_parted(caller.place(), Place::Process(process))
    }

    pub(super) fn await_response(&mut self, caller: Caller, link: LinkId, process: usize) {
        let dial = Dial { process, since: self.at, is_refused: false, unsent: Vec::new() };
        self.network.dials.insert((caller, link), dial);
        for after_us in [REDIAL_US, DIAL_US] {
            self.schedule.plan(Instant(self.at.0 + after_us), Event::Redial { caller, link });
        }
    }

    /// Refuses a connection. The caller is notified at `at`, unless it hangs up first.
    pub(super) fn refuse(&mut self, caller: Caller, link: LinkId, at: Instant) {
        match caller {
            Caller::Client(actor) => self.schedule.plan(at, Event::Actor { actor, input: ActorInput::Closed(link) }),
            Caller::Shard(endpoint) => {
                let dial = Dial { process: endpoint.process, since: self.at, is_refused: true, unsent: Vec::new() };
                self.network.dials.insert((caller, link), dial);
                self.schedule.plan(at, Event::Redial { caller, link });
            }
        }
    }

    /// Retries a pending connection attempt, or fails it.
    pub(super) fn redial(&mut self, caller: Caller, link: LinkId) {
        let Some(dial) = self.network.dials.remove(&(caller, link)) else { return };
        if dial.is_refused {
            self.dial_fails(caller, link, "connection refused");
        } else if !self.is_unreachable(caller, dial.process) {
            self.connect(caller, link, &Self::host(dial.process));
            for bytes in dial.unsent {
                self.send(caller, link, &bytes);
            }
        } else if self.at.0 - dial.since.0 >= DIAL_US {
            self.dial_fails(caller, link, "it did not respond in time");
        } else {
            self.network.dials.insert((caller, link), dial);
        }
    }

    fn dial_fails(&mut self, caller: Caller, link: LinkId, reason: &'static str) {
        match caller {
            Caller::Client(actor) => self.actor_input(actor, ActorInput::Closed(link)),
            Caller::Shard(endpoint) if self.is_running(endpoint) => {
                let input = Input::LinkClosed { link, reason };
                self.shard_happens(endpoint.process, endpoint.shard, Happening::Input(input));
            }
            Caller::Shard(_) => {}
        }
    }

    /// The machine at one end has lost power. The other end stays open until it times out, or until the machine
    /// restarts and resets the connection.
    pub(super) fn goes_dark(&mut self, id: ConnId, end: End) {
        let Some(known) = self.network.get(id).filter(|known| known.is_open(end)) else { return };
        known.close(end);
        known.orphan.get_or_insert_default();
        let waits = match (end, known.caller) {
            (End::Called, Caller::Shard(_)) => Some((End::Caller, LINK_SILENCE_US)),
            // Clients have time-outs of their own.
            (End::Called, Caller::Client(_)) => None,
            (End::Caller, _) => Some((End::Called, CALLED_SILENCE_US)),
        };
        self.network.forget_closed(id);
        if let Some((at, silence)) = waits {
            let end = self.later(silence);
            self.schedule.plan(end, Event::Silence { connection: id, at });
        }
    }

    pub(super) fn silence(&mut self, id: ConnId, end: End) {
        if self.network.get(id).is_some_and(|known| known.is_open(end)) {
            self.land(id, end, Arrival::Gone(SILENT));
        }
    }

    /// Handles a send on a half-open connection: the sender gets a reset if the peer's machine is back.
    pub(super) fn send_on_half_open(&mut self, id: ConnId) {
        let Some(known) = self.network.get(id) else { return };
        let (gone, left) = if known.called_open { (End::Caller, End::Called) } else { (End::Called, End::Caller) };
        let (_, Place::Process(process)) = known.way(gone) else { return };
        let Some(orphan) = &mut known.orphan else { return };
        orphan.has_sent = true;
        if !orphan.is_notified && !self.processes[process].is_dark {
            orphan.is_notified = true;
            self.notify_closed(id, left, true);
        }
    }

    /// Powers a machine on again. It resets the old connections on which peers have sent data.
    pub(super) fn machine_is_back(&mut self, process: usize) {
        if !std::mem::take(&mut self.processes[process].is_dark) {
            return;
        }
        let has_sent = |orphan: &Option<Orphan>| orphan.is_some_and(|orphan| orphan.has_sent);
        for end in [End::Caller, End::Called] {
            // `end` is the surviving end; the other was at this process.
            let place = Place::Process(process);
            let left =
                self.network.ids(|known| known.is_open(end) && known.way(end).0 == place && has_sent(&known.orphan));
            for id in left {
                self.send_on_half_open(id);
            }
        }
    }
}
