//! The quorum's place on shard 0: hands it what happens, carries out what it wants.

use crate::here::Deadline;
use crate::here::Here;
use crate::membership::Membership;
use crate::membership::controller::Controlling;
use crate::membership::home::Wish;
use crate::raft::{self, Question as Wired};
use crate::seam::Office;
use crate::seam::job::{Job, JobFor};
use crate::seam::question::{Address, Lane, Question, Unanswered};
use crate::seam::work::Outcome;
use crate::seam::work::ReplyTo;
use crate::seam::{Level, Output};
use log::Disk;
use quorum::{Call, Input, LeaderView, Output as Wanted, Peer, Request};
use types::ErrorCode;

/// The shortest timeout of a link to another quorum node. The quorum gives up on a request sooner.
const TIMEOUT_MS: u64 = 5_000;

impl<D: Disk> Membership<D> {
    /// A node or a tool asks the quorum.
    pub(crate) fn perform_quorum(&mut self, here: &mut Here<D>, request: Request, to: ReplyTo) -> Option<Outcome<D>> {
        let (now, token) = (here.now, here.next_id());
        let Some(controlling) = &mut self.controlling else {
            return Some(Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
        };
        let Some(quorum) = controlling.home.quorum() else {
            return Some(Outcome::refused(ErrorCode::UNSUPPORTED_VERSION, "the cluster's metadata is in ZooKeeper"));
        };
        quorum.handle(now, Input::Request { token, request });
        controlling.asked.insert(token, to);
        self.drive_quorum(here);
        here.take_done(to)
    }

    /// How the quorum stands, where this node leads it.
    pub(crate) fn describe_quorum(&self, here: &Here<D>) -> Outcome<D> {
        match self.controlling.as_ref().map(|controlling| controlling.home.describe(here.now)) {
            Some(Ok(described)) => Outcome::QuorumView(described.map(Box::new)),
            Some(Err((code, message))) => Outcome::refused(code, message),
            None => Outcome::QuorumView(None),
        }
    }

    /// Lets others take over, and writes out what a clean stop must leave.
    pub(crate) fn close(&mut self, here: &mut Here<D>) {
        let now = here.now;
        if let Some(controlling) = &mut self.controlling {
            controlling.home.stop(now);
            self.drive_quorum(here);
        }
    }

    /// What a ZooKeeper says, where the metadata is there.
    pub(crate) fn hear_zookeeper(&mut self, here: &mut Here<D>, heard: keeper::Input) {
        let now = here.now;
        if let Some(keeper) = self.controlling.as_mut().and_then(|controlling| controlling.home.keeper()) {
            keeper.handle(now, heard);
            self.drive_quorum(here);
        }
    }

    pub(crate) fn wake_quorum(&mut self, here: &mut Here<D>) {
        let now = here.now;
        if let Some(controlling) = &mut self.controlling {
            controlling.woken_at = None;
            controlling.home.wake(now);
            self.drive_quorum(here);
        }
    }

    pub(crate) fn quorum_job_done(&mut self, here: &mut Here<D>, done: log::JobDone) {
        let now = here.now;
        if let Some(quorum) = self.controlling.as_mut().and_then(|controlling| controlling.home.quorum()) {
            quorum.handle(now, Input::JobDone(done));
            self.drive_quorum(here);
        }
    }

    /// Carries out what the quorum wants until it wants nothing more.
    pub(crate) fn drive_quorum(&mut self, here: &mut Here<D>) {
        loop {
            self.consider_moving(here);
            self.apply_kraft_version(here);
            let mut wishes = self.take_wishes();
            if wishes.is_empty() {
                // It may have the home write something down.
                self.show_committed(here);
                wishes = self.take_wishes();
            }
            if wishes.is_empty() {
                break;
            }
            let mut has_moved = false;
            for wish in wishes {
                match wish {
                    // What a home that was left still answers is heard: its followers learn so that it has ended.
                    Wish::Quorum(wish @ Wanted::Reply { .. }) if has_moved => self.carry_out_wish(here, wish),
                    Wish::Quorum(_) if has_moved => {}
                    Wish::Quorum(wish) => {
                        self.carry_out_wish(here, wish);
                        has_moved = self.move_back(here);
                    }
                    Wish::ZooKeeper { token, operation } => here.out.push(Output::ZooKeeper { token, operation }),
                    Wish::Moved { id, voters } => {
                        self.move_to_quorum(here, id, voters);
                        has_moved = true;
                    }
                    Wish::Returned => self.returned(here),
                }
            }
            if has_moved {
                self.refuse_asked(here);
            }
        }
        self.plan_quorum_wake(here);
    }

    /// A static quorum becomes dynamic only once the operator has raised the feature.
    fn apply_kraft_version(&mut self, here: &Here<D>) {
        if let Some(controlling) = &mut self.controlling
            && controlling.image().feature("kraft.version").is_some_and(|level| level > 0)
            && let Some(quorum) = controlling.home.quorum()
        {
            quorum.make_dynamic(here.now);
        }
    }

    /// Answers who still waits for a quorum that was left: what comes behind a question over the same connection waits for
    /// its answer.
    fn refuse_asked(&mut self, here: &mut Here<D>) {
        let Some(controlling) = &mut self.controlling else { return };
        let refused = |to| (to, Outcome::refused(ErrorCode::NOT_CONTROLLER, "the cluster's metadata has moved"));
        here.done.extend(std::mem::take(&mut controlling.asked).into_values().map(refused));
    }

    fn take_wishes(&mut self) -> Vec<Wish<D>> {
        let wishes = |controlling: &mut Box<Controlling<D>>| controlling.home.take_wishes(controlling.applied());
        self.controlling.as_mut().map_or_else(Vec::new, wishes)
    }

    fn carry_out_wish(&mut self, here: &mut Here<D>, wish: Wanted<D>) {
        match wish {
            Wanted::Send { to, request, token } => self.send_to_peer(here, &to, request, token),
            Wanted::Reply { token, response } => {
                let to = self.controlling.as_mut().and_then(|controlling| controlling.asked.remove(&token));
                here.done.extend(to.map(|to| (to, Outcome::Quorum(Box::new(response)))));
            }
            Wanted::Job(job) => here.start_job(JobFor::MetadataLog, Job::Log(job)),
            Wanted::LoadSnapshot { id, records } => {
                // Behind a move, the state is here already.
                let behind = self.controlling.as_mut().filter(|controlling| controlling.applied() != id.end_offset);
                let loaded = behind.map_or(Ok(()), |controlling| controlling.load(id, &records));
                self.must_apply(here, loaded);
            }
            Wanted::Committed { entries, end_offset } => {
                let applied =
                    self.controlling.as_mut().map_or(Ok(()), |controlling| controlling.commit(&entries, end_offset));
                self.must_apply(here, applied);
            }
            Wanted::Leader(view) => self.leader_changed(here, view),
            Wanted::BecameLeader { epoch } => {
                let (now, given) = (here.now, here.given.clone());
                if let Some(controlling) = &mut self.controlling {
                    controlling.take_office(now, &given, epoch);
                    let own = self.lifecycle.as_ref().map(|life| &life.broker);
                    if let Err(reason) = controlling.fence_after_relocation(now, own, &mut here.rng) {
                        here.out.push(Output::Fatal { reason });
                    }
                }
                here.log(Level::Info, format!("this node is the active controller, in epoch {epoch}"));
                let office = Office { holder: here.node.id, epoch: epoch.0, address: None };
                self.announce_office(here, Some(office));
                self.schedule_sessions(here);
                self.suspect_all(here);
                self.tick_lifecycle(here);
            }
            Wanted::Resigned { epoch } => self.leave_office(here, epoch),
            Wanted::Note(text) => here.log(Level::Info, format!("metadata quorum: {text}")),
            Wanted::Fatal { reason } => here.out.push(Output::Fatal { reason }),
        }
    }

    /// Metadata that cannot be applied must not be passed over: what follows would be built on something else.
    fn must_apply(&mut self, here: &mut Here<D>, applied: Result<(), String>) {
        if let Err(reason) = applied {
            here.out.push(Output::Fatal { reason: format!("the cluster's metadata cannot be applied: {reason}") });
        }
    }

    fn leader_changed(&mut self, here: &mut Here<D>, view: LeaderView) {
        // Its own office begins when it has applied everything: `BecameLeader`.
        let other = view.leader.filter(|leader| *leader != here.node.id);
        let address = view.endpoint.map(|at| Address { host: at.host, port: at.port, side: here.node.security.voters });
        let office = other.map(|holder| Office { holder, epoch: view.epoch.0, address });
        if let Some(Office { holder, epoch, .. }) = &office {
            here.log(Level::Info, format!("node {holder} is the active controller, in epoch {epoch}"));
        }
        self.announce_office(here, office);
        self.tick_lifecycle(here);
    }

    fn send_to_peer(&mut self, here: &mut Here<D>, to: &Peer, request: Request, token: u64) {
        let Request { cluster_id: id, call } = request;
        let address =
            Address { host: to.endpoint.host.clone(), port: to.endpoint.port, side: here.node.security.voters };
        let name = self.quorum().map_or(quorum::DEFAULT_LISTENER, |quorum| quorum.voters().listener().clone());
        let peer = (&address, to.node, token);
        match call {
            Call::Vote(vote) => self.ask_quorum(here, peer, Lane::Election, &raft::vote_request(id, &vote)),
            Call::BeginQuorumEpoch(begin) => {
                self.ask_quorum(here, peer, Lane::Election, &raft::begin_request(id, &begin, &name))
            }
            Call::EndQuorumEpoch(end) => {
                self.ask_quorum(here, peer, Lane::Election, &raft::end_request(id, &end, &name))
            }
            Call::Fetch(fetch) => self.ask_quorum(here, peer, Lane::Metadata, &raft::fetch_request(id, &fetch)),
            Call::FetchSnapshot(fetch) => {
                self.ask_quorum(here, peer, Lane::Metadata, &raft::snapshot_request(id, &fetch))
            }
            Call::UpdateVoter(update) => {
                self.ask_quorum(here, peer, Lane::Election, &raft::update_request(id, &update, &name))
            }
            // Only tools add and remove voters.
            Call::AddVoter(_) | Call::RemoveVoter(_) => {}
        }
    }

    fn ask_quorum<C: Wired>(
        &mut self,
        here: &mut Here<D>,
        (to, node, token): (&Address, Option<types::NodeId>, u64),
        lane: Lane,
        request: &C,
    ) {
        // The link must outlast the quorum's own timeouts, which an operator may have raised.
        let configured = ["controller.quorum.request.timeout.ms", "controller.quorum.fetch.timeout.ms"];
        let timeout_ms = configured.iter().map(|name| 2 * here.settings.unsigned(name)).fold(TIMEOUT_MS, u64::max);
        self.check_peer(here, to, lane, timeout_ms);
        // The quorum times the request out.
        if self.is_kafka(to) {
            return;
        }
        let question = Question { to, lane, version: C::VERSION, request, timeout_ms };
        let to = to.clone();
        self.ask(here, &question, move |membership, here, answer| {
            if membership.is_kafka(&to) {
                return;
            }
            if answer.is_err() {
                membership.peer_kinds.remove(&to);
            }
            let now = here.now;
            let Some(quorum) = membership.quorum() else { return };
            let broke = matches!(answer, Err(Unanswered::Closed(_)));
            match answer.ok().and_then(C::read) {
                Some(response) => quorum.handle(now, Input::Response { token, response }),
                None => quorum.handle(now, Input::Failed { token }),
            }
            // The connection to a leader that was killed closes at once: that is worth a question whether it leads.
            if let (true, Lane::Metadata, Some(node)) = (broke, lane, node) {
                quorum.handle(now, Input::LinkClosed { node });
            }
            membership.drive_quorum(here);
        });
    }

    fn plan_quorum_wake(&mut self, here: &mut Here<D>) {
        let Some(controlling) = &mut self.controlling else { return };
        // What is due in this very moment is due once the clock has moved on.
        let soonest = types::Instant(here.now.at.0 + 1);
        let next = controlling.home.next_wake().map(|at| at.max(soonest));
        if let Some(at) = next.filter(|at| controlling.woken_at != Some(*at)) {
            here.replan(&mut controlling.woken_at, at, Deadline::Quorum);
        }
    }
}
