//! Connects brokers to the simulated ZooKeeper: requests, notifications, sessions and faults.

use super::{Event, Happening, World};
use crate::actor::Actor;
use crate::network::Endpoint;
use crate::node::{Crash, Input, Program};
use crate::zookeeper::{Backup, Ensemble, Watch};
use broker::zookeeper_log::{self, Failure, Operation, session_of};
use std::collections::BTreeMap;
use types::{Instant, ShardId};

/// The session timeout.
pub(crate) const SESSION_US: u64 = 3_000_000;
/// How late a process may learn that its session has expired.
const LATE_US: (u64, u64) = (100, 2_000_000);
/// One in this many responses is lost.
const LOST_ONE_IN: u64 = 300;

#[derive(Default)]
pub(super) struct Keepers {
    ensemble: Ensemble,
    /// By process: its run, and its session.
    sessions: BTreeMap<usize, (u64, u64)>,
    /// When the last message to or from a process arrives, to keep messages in order.
    lanes: BTreeMap<(usize, bool), Instant>,
    down_until: Instant,
}

/// An event for ZooKeeper.
pub(super) enum Knock {
    /// A process requests a session.
    Open {
        process: usize,
        run: u64,
    },
    Request {
        process: usize,
        session: u64,
        token: u64,
        operation: Operation,
    },
    Ends {
        session: u64,
    },
}

impl<P: Program, A: Actor> World<P, A> {
    /// Schedules a new session for a process.
    pub(super) fn connect_zookeeper(&mut self, process: usize) {
        let at = self.later((500, 20_000)).max(self.keepers.down_until);
        let run = self.processes[process].run;
        self.schedule.plan(at, Event::Knock(Knock::Open { process, run }));
    }

    pub(super) fn request_zookeeper(&mut self, process: usize, token: u64, operation: Operation) {
        let Some((_, session)) = self.keepers.sessions.get(&process).copied() else { return };
        if u64::from(session_of(token)) != session {
            return;
        }
        let at = self.next_arrival(process, true);
        self.schedule.plan(at, Event::Knock(Knock::Request { process, session, token, operation }));
    }

    fn next_arrival(&mut self, process: usize, is_request: bool) -> Instant {
        let drawn = Instant(self.at.0 + self.network_delay());
        let lane = self.keepers.lanes.entry((process, is_request)).or_default();
        *lane = drawn.max(*lane);
        *lane
    }

    fn notify(&mut self, process: usize, input: zookeeper_log::Input) {
        let at = self.next_arrival(process, false);
        let run = self.processes[process].run;
        self.plan_shard(Endpoint { process, run, shard: ShardId(0) }, at, Happening::Input(Input::ZooKeeper(input)));
    }

    fn notify_watchers(&mut self, watches: Vec<Watch>) {
        for (session, token) in watches {
            let owner = self.keepers.sessions.iter().find(|(_, (_, known))| *known == session);
            if let Some(process) = owner.map(|(process, _)| *process) {
                self.notify(process, zookeeper_log::Input::Changed { token });
            }
        }
    }

    pub(super) fn knock(&mut self, knock: Knock) {
        let is_down = self.at < self.keepers.down_until;
        match knock {
            Knock::Open { process, run } => {
                if self.processes[process].run != run || !self.processes[process].is_up() {
                    return;
                }
                if is_down {
                    return self.connect_zookeeper(process);
                }
                let session = self.keepers.ensemble.open();
                self.keepers.sessions.insert(process, (run, session));
                self.notify(process, zookeeper_log::Input::Session(u32::try_from(session).expect("few")));
            }
            Knock::Request { process, session, token, operation } => {
                let is_lost = self.rng.one_in(LOST_ONE_IN);
                // A broken connection loses either the request or the response.
                let (result, watches) = if is_down || (is_lost && self.rng.one_in(2)) {
                    (Err(Failure::Lost), Vec::new())
                } else {
                    self.keepers.ensemble.execute(session, token, &operation)
                };
                self.notify_watchers(watches);
                let result = if is_lost { Err(Failure::Lost) } else { result };
                if self.keepers.sessions.get(&process).is_some_and(|(_, known)| *known == session) {
                    self.notify(process, zookeeper_log::Input::Done { token, result });
                }
            }
            Knock::Ends { session } => {
                let watches = self.keepers.ensemble.expire(session);
                self.notify_watchers(watches);
                let owner = self.keepers.sessions.iter().find(|(_, (_, known))| *known == session);
                let Some((process, run)) = owner.map(|(process, (run, _))| (*process, *run)) else { return };
                self.keepers.sessions.remove(&process);
                if self.processes[process].run == run && self.processes[process].is_up() {
                    // Until it is notified, the process believes that it still owns its ephemeral znodes.
                    let at = self.later(LATE_US).max(self.next_arrival(process, false));
                    self.keepers.lanes.insert((process, false), at);
                    let expired = Input::ZooKeeper(zookeeper_log::Input::Expired);
                    self.plan_shard(Endpoint { process, run, shard: ShardId(0) }, at, Happening::Input(expired));
                    self.schedule.plan(Instant(at.0 + 1_000), Event::Knock(Knock::Open { process, run }));
                }
            }
        }
    }

    /// The session of a process that has exited lasts until its timeout, unless it was closed.
    pub(super) fn leave_zookeeper(&mut self, process: usize, crash: Crash) {
        if let Some((_, session)) = self.keepers.sessions.remove(&process) {
            let after_us = if crash == Crash::Stopped { 1_000 } else { SESSION_US };
            self.schedule.plan(Instant(self.at.0 + after_us), Event::Knock(Knock::Ends { session }));
        }
    }

    /// Expires the session of a running process, as ZooKeeper does after missed heartbeats.
    pub fn end_session(&mut self, process: usize) {
        if let Some((_, session)) = self.keepers.sessions.get(&process).copied() {
            self.trace.say(self.at, format_args!("the session of process {process} ends"));
            self.knock(Knock::Ends { session });
        }
    }

    /// A process abandons its session before ZooKeeper expires it, so its ephemeral znodes remain for a while.
    pub fn leave_session(&mut self, process: usize) {
        if let Some((run, session)) = self.keepers.sessions.remove(&process) {
            self.trace.say(self.at, format_args!("process {process} gives its session up"));
            self.schedule.plan(Instant(self.at.0 + SESSION_US), Event::Knock(Knock::Ends { session }));
            self.notify(process, zookeeper_log::Input::Expired);
            let at = self.next_arrival(process, false);
            self.schedule.plan(Instant(at.0 + 1_000), Event::Knock(Knock::Open { process, run }));
        }
    }

    /// The persistent znodes.
    #[must_use]
    pub fn zookeeper_tree(&self) -> zookeeper_log::Tree {
        self.keepers.ensemble.tree()
    }

    #[must_use]
    pub fn zookeeper_tree_with_sessions(&self) -> zookeeper_log::Tree {
        self.keepers.ensemble.tree_with_sessions()
    }

    #[must_use]
    pub fn back_up_zookeeper(&self) -> Backup {
        self.keepers.ensemble.back_up()
    }

    /// With `keeps_sessions`, clients reconnect to the sessions in the backup, as they can once ZooKeeper's zxid has caught up.
    pub fn restore_zookeeper(&mut self, backup: Backup, keeps_sessions: bool) {
        self.trace.say(self.at, format_args!("ZooKeeper is restored from a backup"));
        let mut abandoned = self.keepers.ensemble.restore(backup);
        for (process, (_, session)) in self.keepers.sessions.clone() {
            if !(abandoned.remove(&session) && keeps_sessions) {
                self.leave_session(process);
            }
        }
        for session in abandoned {
            self.schedule.plan(Instant(self.at.0 + SESSION_US), Event::Knock(Knock::Ends { session }));
        }
    }

    /// Writes a repair, as the command does.
    pub fn rewrite_zookeeper(&mut self, rewrite: &zookeeper_log::repair::Rewrite) {
        self.trace.say(self.at, format_args!("ZooKeeper is repaired"));
        let session = self.keepers.ensemble.open();
        for changes in [&rewrite.prepare, &rewrite.commit, &rewrite.cleanup] {
            let (result, watches) = self.keepers.ensemble.execute(session, 0, &Operation::Write(changes.clone()));
            result.expect("nothing has changed since the repair was planned");
            self.notify_watchers(watches);
        }
    }

    /// When the last outage of ZooKeeper ends.
    pub fn zookeeper_outage_end(&self) -> Instant {
        self.keepers.down_until
    }

    /// Starts a ZooKeeper outage.
    pub fn lose_zookeeper(&mut self, for_us: u64) {
        self.trace.say(self.at, format_args!("ZooKeeper is down for {for_us} us"));
        self.keepers.down_until = Instant(self.at.0 + for_us);
    }
}
