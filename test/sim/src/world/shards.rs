//! Starts, drives, stalls, stops and crashes processes and their shards.

use super::{Brief, Event, Happening, ShardSlot, World, shard_id};
use crate::actor::Actor;
use crate::network::{Arrival, Caller, End, Endpoint};
use crate::node::{Crash, Input, InputOf, MessageQueue, Node, Output, OutputOf, Program};
use bytes::Bytes;
use std::collections::VecDeque;
use types::{Instant, Now, ShardId};

impl<P: Program, A: Actor> World<P, A> {
    /// Starts a process that is down.
    pub fn boot(&mut self, process: usize) {
        assert!(!self.processes[process].is_up(), "a process is started once");
        self.machine_is_back(process);
        let (now, seed) = (self.now_of(process), self.rng.next_u64());
        self.trace.say(self.at, format_args!("process {process} starts"));
        let server = &mut self.processes[process];
        let nodes = match server.program.boot(now, seed) {
            Ok(nodes) => nodes,
            Err(reason) => {
                assert!(self.may_fail, "process {process} does not start: {reason}");
                return self.boot_later(process, 50_000);
            }
        };
        server.shards = nodes
            .into_iter()
            .map(|node| ShardSlot {
                node,
                inbox: Default::default(),
                has_inbox_turn: false,
                overload: None,
                wake: None,
                stalled: None,
                stalled_until: Instant(0),
                blocked: None,
                stopped: false,
            })
            .collect();
        let (run, count) = (server.run, server.shards.len());
        for shard in 0..count {
            let at = self.later(self.pace.shard_us);
            self.plan_shard(Endpoint { process, run, shard: shard_id(shard) }, at, Happening::Input(Input::Started));
        }
    }

    /// Starts a process that is down, `after_us` from now.
    pub fn boot_later(&mut self, process: usize, after_us: u64) {
        self.schedule.plan(Instant(self.at.0 + after_us), Event::Boot { process });
    }

    /// Cancels all scheduled starts.
    pub fn cancel_boots(&mut self) {
        self.schedule.cancel(|event| matches!(event, Event::Boot { .. }));
    }

    /// Terminates a process and breaks its connections.
    pub fn crash(&mut self, process: usize, crash: Crash) {
        self.trace.note(self.at, "crash", process as u64, &[]);
        self.trace.say(self.at, format_args!("process {process} ends: {crash:?}"));
        let server = &mut self.processes[process];
        server.run += 1;
        server.ended_by = Some(crash);
        server.shards.clear();
        server.lanes.clear();
        server.frozen_jobs.clear();
        server.paused_until = Instant(0);
        server.is_stopping = false;
        server.program.ended(crash, &mut self.rng);
        self.connections_end(process, crash);
        self.leave_zookeeper(process, crash);
    }

    /// Begins a clean shutdown, which completes when all shards have stopped.
    pub fn stop(&mut self, process: usize) {
        self.trace.say(self.at, format_args!("process {process} begins to shut down"));
        let server = &mut self.processes[process];
        server.is_stopping = server.is_up();
        let (run, count) = (server.run, server.shards.len());
        for shard in 0..count {
            let at = self.later(self.pace.shard_us);
            self.plan_shard(Endpoint { process, run, shard: shard_id(shard) }, at, Happening::Input(Input::Stop));
        }
    }

    /// Stalls one shard's thread.
    pub fn stall(&mut self, process: usize, shard: usize, for_us: u64) {
        let at = Instant(self.at.0 + for_us);
        let server = &mut self.processes[process];
        if let Some(slot) = server.shards.get_mut(shard)
            && slot.stalled.is_none()
        {
            slot.stalled = Some(VecDeque::new());
            slot.stalled_until = at;
            self.schedule.plan(at, Event::Go { process, run: server.run, shard: shard_id(shard) });
        }
    }

    /// When the last paused process resumes.
    #[must_use]
    pub fn awake_at(&self) -> Instant {
        self.processes.iter().map(|server| server.paused_until).fold(self.at, Instant::max)
    }

    /// Pauses a process, like SIGSTOP: neither its shards nor its jobs run, but its kernel still receives data.
    pub fn pause(&mut self, process: usize, for_us: u64) {
        self.trace.say(self.at, format_args!("process {process} is paused for {for_us} us"));
        let until = Instant(self.at.0 + for_us);
        let server = &mut self.processes[process];
        if server.shards.is_empty() {
            return;
        }
        server.paused_until = server.paused_until.max(until);
        for (shard, slot) in server.shards.iter_mut().enumerate() {
            slot.stalled.get_or_insert_default();
            slot.stalled_until = slot.stalled_until.max(until);
            self.schedule.plan(until, Event::Go { process, run: server.run, shard: shard_id(shard) });
        }
    }

    /// Ends a pause at once, and continues the shards and jobs that have waited for a frozen disk.
    pub fn resume(&mut self, process: usize) {
        let server = &mut self.processes[process];
        server.paused_until = Instant(0);
        let (run, count) = (server.run, server.shards.len());
        for (shard, job) in std::mem::take(&mut server.frozen_jobs) {
            self.plan_shard(Endpoint { process, run, shard }, self.at, job);
        }
        for shard in 0..count {
            let Some(slot) = self.processes[process].shards.get_mut(shard) else { return };
            slot.stalled_until = Instant(0);
            let mut outputs = slot.blocked.take().unwrap_or_default();
            self.shard_outputs(process, shard_id(shard), &mut outputs);
            self.schedule.plan(self.at, Event::Go { process, run, shard: shard_id(shard) });
        }
    }

    /// Sets the rate of a process's clocks relative to the world's, in thousandths.
    pub fn set_clock_rate(&mut self, process: usize, rate: u64) {
        self.processes[process].clock.set_rate(self.at, rate);
        // Timers scheduled at the old rate may be late at the new one.
        for shard in 0..self.processes[process].shards.len() {
            self.plan_shard_wake(process, shard_id(shard));
        }
    }

    pub fn set_wall_skew(&mut self, process: usize, skew_ms: i64) {
        self.processes[process].clock.wall_skew_ms = skew_ms;
    }

    /// The time as a process's clocks show it.
    #[must_use]
    pub fn now_of(&self, process: usize) -> Now {
        let clock = self.processes[process].clock;
        self.shown(clock.here(self.at), clock.wall_skew_ms)
    }

    pub(super) fn is_running(&self, endpoint: Endpoint) -> bool {
        let server = &self.processes[endpoint.process];
        server.run == endpoint.run && server.is_up()
    }

    pub(super) fn go(&mut self, process: usize, run: u64, shard: ShardId) {
        if self.processes[process].run != run || !self.processes[process].is_up() {
            return;
        }
        let slot = &mut self.processes[process].shards[usize::from(shard.0)];
        if self.at < slot.stalled_until {
            return;
        }
        let waited = slot.stalled.take();
        for happening in waited.unwrap_or_default() {
            if self.processes[process].run == run && self.processes[process].is_up() {
                self.shard_happens(process, shard, happening);
            }
        }
    }

    pub(super) fn plan_shard(
        &mut self,
        Endpoint { process, run, shard }: Endpoint,
        at: Instant,
        happening: Happening<P::Shard>,
    ) {
        self.schedule.plan(at, Event::Shard { process, run, shard, happening });
    }

    pub(super) fn shard_happens(&mut self, process: usize, shard: ShardId, happening: Happening<P::Shard>) {
        let server = &mut self.processes[process];
        if matches!(&happening, Happening::Run(_, job) if server.program.is_frozen_for(job)) {
            return server.frozen_jobs.push((shard, happening));
        }
        let slot = &mut server.shards[usize::from(shard.0)];
        // A job runs on its own thread, even while the shard's thread is stalled.
        if self.at >= server.paused_until
            && let Happening::Run(ticket, job) = happening
        {
            let is_remote = P::Shard::is_remote(&job);
            let done = P::Shard::run(job);
            let run = self.processes[process].run;
            let at = if is_remote { self.after_remote_delay() } else { self.later(self.pace.shard_us) };
            return self.plan_shard(
                Endpoint { process, run, shard },
                at,
                Happening::Input(Input::JobDone { ticket, done }),
            );
        }
        // The sender fills the inbox, so it also grows while the receiver's thread is stalled.
        if self.has_backlogs
            && let Happening::Message(from, message) = happening
        {
            slot.inbox.push(from, message);
            return self.plan_inbox_turn(process, shard);
        }
        if let Some(waiting) = &mut slot.stalled {
            return waiting.push_back(happening);
        }
        match happening {
            Happening::Input(input) => self.shard_input(process, shard, input),
            Happening::Message(from, message) => {
                slot.inbox.push(from, message);
                self.take_inbox_turn(process, shard);
            }
            Happening::InboxTurn => self.take_inbox_turn(process, shard),
            Happening::Wake(at) => {
                if slot.wake == Some(at) {
                    slot.wake = None;
                    self.shard_input(process, shard, Input::Wake);
                }
            }
            Happening::Arrived(connection, end, what) => self.deliver_to_shard(process, shard, connection, end, what),
            Happening::Write(connection, frame) => {
                if let Some(known) = self.network.get(connection) {
                    known.writes -= 1;
                }
                self.written(connection, frame.as_ref());
            }
            Happening::Run(..) => {}
        }
    }

    pub(super) fn shard_input(&mut self, process: usize, shard: ShardId, input: InputOf<P::Shard>) {
        let slot = &mut self.processes[process].shards[usize::from(shard.0)];
        // The rest of the frames that arrived together.
        if slot.blocked.is_some() {
            return slot.stalled.get_or_insert_default().push_back(Happening::Input(input));
        }
        self.note_input(process, shard, &input);
        let now = self.now_of(process);
        let server = &mut self.processes[process];
        let slot = &mut server.shards[usize::from(shard.0)];
        let mut outputs = std::mem::take(&mut self.outputs);
        server.program.set_time(now);
        slot.node.handle(now, input, &mut outputs);
        if server.program.has_blocked() {
            (slot.blocked, slot.stalled_until) = (Some(outputs), Instant(u64::MAX));
            slot.stalled.get_or_insert_default();
            return self.trace.say(self.at, format_args!("{process}/{shard} blocks on a frozen disk"));
        }
        self.shard_outputs(process, shard, &mut outputs);
        self.outputs = outputs;
    }

    fn shard_outputs(&mut self, process: usize, shard: ShardId, outputs: &mut Vec<OutputOf<P::Shard>>) {
        let run = self.processes[process].run;
        for output in outputs.drain(..) {
            if self.processes[process].run == run {
                self.shard_output(process, shard, output);
            }
        }
        self.plan_shard_wake(process, shard);
    }

    fn plan_shard_wake(&mut self, process: usize, shard: ShardId) {
        let server = &mut self.processes[process];
        let Some(slot) = server.shards.get_mut(usize::from(shard.0)) else { return };
        let Some(at) = slot.node.next_wake() else { return };
        let at = server.clock.world(at).max(self.at);
        if slot.wake.is_none_or(|planned| at < planned) {
            slot.wake = Some(at);
            let run = self.processes[process].run;
            self.plan_shard(Endpoint { process, run, shard }, at, Happening::Wake(at));
        }
    }

    fn note_input(&mut self, process: usize, shard: ShardId, input: &InputOf<P::Shard>) {
        let target = (process as u64) << 32 | u64::from(shard.0);
        let (what, bytes) = match input {
            Input::Started => ("started", Bytes::new()),
            Input::Opened { .. } => ("opened", Bytes::new()),
            Input::Received { frame, .. } => ("received", frame.clone()),
            Input::Closed { .. } => ("closed", Bytes::new()),
            Input::LinkOpened { .. } => ("link opened", Bytes::new()),
            Input::LinkReceived { frame, .. } => ("link received", frame.clone()),
            Input::LinkClosed { .. } => ("link closed", Bytes::new()),
            Input::Wake => ("wake", Bytes::new()),
            Input::JobDone { .. } => ("done", Bytes::new()),
            Input::FromShard { .. } => ("message", Bytes::new()),
            Input::ZooKeeper(_) => ("zookeeper", Bytes::new()),
            Input::Stop => ("stop", Bytes::new()),
        };
        self.trace.note(self.at, what, target, &bytes);
        if let (Input::Received { connection, frame }, true) = (input, self.trace.prints_messages()) {
            let what = P::Shard::describe(frame);
            self.trace.say(self.at, format_args!("{process}/{shard} {} requests {}", connection.0, Brief(&what)));
        } else {
            self.trace.message(self.at, format_args!("{process}/{shard} {}", Brief(input)));
        }
    }

    /// From now on, counts the log lines that contain `part`.
    pub fn count_logs_with(&mut self, part: &'static str) {
        self.counted_logs = Some((part, 0));
    }

    #[must_use]
    pub fn counted_logs(&self) -> u64 {
        self.counted_logs.map_or(0, |(_, count)| count)
    }

    fn shard_output(&mut self, process: usize, shard: ShardId, output: OutputOf<P::Shard>) {
        let run = self.processes[process].run;
        let endpoint = Endpoint { process, run, shard };
        match &output {
            Output::Log { text } => {
                self.counted_logs.iter_mut().for_each(|(part, count)| *count += u64::from(text.contains(*part)));
                self.trace.say(self.at, format_args!("{process}/{shard} logs {text}"));
            }
            Output::Close { connection, reason } => {
                self.trace.say(self.at, format_args!("{process}/{shard} closes {}: {reason}", connection.0));
            }
            Output::SendLink { link, frame } if self.trace.prints_messages() => {
                let what = P::Shard::describe(&frame.slice(4.min(frame.len())..));
                self.trace.say(self.at, format_args!("{process}/{shard} sends on link {}: {}", link.0, Brief(&what)));
            }
            _ => self.trace.message(self.at, format_args!("{process}/{shard}   -> {}", Brief(&output))),
        }
        match output {
            Output::Send { connection, frame } => self.write(endpoint, connection, Some(frame)),
            Output::Close { connection, .. } => self.write(endpoint, connection, None),
            Output::Pause { connection } => {
                if let Some(known) = self.network.get(connection) {
                    known.paused = true;
                }
            }
            Output::Resume { connection } => {
                if let Some(known) = self.network.get(connection) {
                    known.paused = false;
                }
                let at = self.later(self.pace.shard_us);
                let nothing = Arrival::Bytes(Bytes::new());
                self.plan_shard(endpoint, at, Happening::Arrived(connection, End::Called, nothing));
            }
            Output::Dial { link, host } => self.connect(Caller::Shard(endpoint), link, &host),
            Output::SendLink { link, frame } => self.send(Caller::Shard(endpoint), link, &frame),
            Output::Hangup { link } => self.hang_up(Caller::Shard(endpoint), link),
            Output::Job { ticket, job } => {
                let at =
                    if P::Shard::is_remote(&job) { self.after_remote_delay() } else { self.later(self.pace.job_us) };
                self.plan_shard(endpoint, at, Happening::Run(ticket, job));
            }
            Output::ToShard { to, message } => {
                let drawn = self.later(self.pace.shard_us);
                let lane = self.processes[process].lanes.entry((shard, to)).or_default();
                *lane = drawn.max(*lane);
                let at = *lane;
                self.plan_shard(Endpoint { shard: to, ..endpoint }, at, Happening::Message(shard, message));
            }
            Output::ZooKeeper { token, operation } => self.request_zookeeper(process, token, operation),
            Output::ZooKeeperSession { is_wanted: true } => self.connect_zookeeper(process),
            Output::ZooKeeperSession { is_wanted: false } => self.leave_zookeeper(process, Crash::Stopped),
            Output::Log { .. } => {}
            Output::Fatal { reason } => {
                assert!(self.may_fail, "process {process} exits: {reason}");
                self.crash(process, Crash::Kill);
                self.boot_later(process, 20_000);
            }
            Output::Stopped => self.shard_stopped(process, shard),
        }
    }

    fn shard_stopped(&mut self, process: usize, shard: ShardId) {
        let server = &mut self.processes[process];
        server.shards[usize::from(shard.0)].stopped = true;
        if server.shards.iter().all(|slot| slot.stopped) {
            self.crash(process, Crash::Stopped);
        }
    }
}
