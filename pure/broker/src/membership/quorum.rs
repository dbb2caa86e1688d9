//! Drives the metadata store on shard 0: passes it inputs and executes its outputs.

use super::auto_join::may_join;
use super::store_migration::{QUORUM, wanted};
use crate::context::{Context, Deadline};
use crate::interface::job::{Job, JobFor};
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::rpc::{Address, Rpc, RpcChannel, RpcError, decode_result};
use crate::interface::{ActiveController, Level, Message, Output};
use crate::membership::controller::ControllerHost;
use crate::membership::metadata_store::{MetadataStore, StoreOutput};
use crate::membership::{Event, Membership, RpcCallback};
use crate::probe::outdated_kafka;
use crate::raft::{self, Rpc as RaftRpc, progress};
use quorum::{Call, Input, LeaderView, Output as QuorumOutput, Peer, Request};
use std::task::Poll::{self, Ready};
use types::ErrorCode;
use wire::{ApiKey, FetchRequest, VoteRequest};

/// The shortest timeout of a link to another quorum node. The quorum gives up on a request sooner.
const TIMEOUT_MS: u64 = 5_000;

/// The receiver of a quorum RPC, and the token with which the quorum expects the response.
struct RaftDestination<'a> {
    to: &'a Address,
    node: Option<types::NodeId>,
    token: u64,
}

impl Membership {
    /// Handles a quorum request from a node or a tool.
    pub(crate) fn perform_quorum(&mut self, context: &mut Context, request: Request, to: ReplyTo) -> Poll<Outcome> {
        let (now, token) = (context.now, context.next_id());
        let Some(controller_host) = &mut self.controller_host else {
            return Ready(Outcome::refused(ErrorCode::NOT_CONTROLLER, ""));
        };
        let Some(quorum) = controller_host.store.quorum() else {
            return Ready(Outcome::refused(ErrorCode::UNSUPPORTED_VERSION, "the cluster's metadata is in ZooKeeper"));
        };
        if request.call == progress::READ {
            return Ready(Outcome::Quorum(Box::new(progress::read(quorum))));
        }
        quorum.handle(now, Input::Request { token, request });
        controller_host.quorum_requests.insert(token, to);
        self.drive_quorum(context);
        context.take_done(to)
    }

    /// Describes the quorum, if this node leads it.
    pub(crate) fn describe_quorum(&self, context: &Context) -> Outcome {
        match self.store().map(|store| store.describe(context.now)) {
            Some(Ok(described)) => Outcome::QuorumView(described.map(Box::new)),
            Some(Err((code, message))) => Outcome::refused(code, message),
            None => Outcome::QuorumView(None),
        }
    }

    /// Empty with ZooKeeper.
    pub(crate) fn voter_ids(&self) -> Vec<types::NodeId> {
        self.store().map(MetadataStore::voter_ids).unwrap_or_default()
    }

    /// The voters that have stopped fetching, if this node leads the quorum.
    pub(crate) fn silent_voters(&mut self, context: &Context) -> Vec<types::NodeId> {
        self.quorum().map(|quorum| quorum.silent_voters(context.now)).unwrap_or_default()
    }

    /// Resigns, and persists the state of a clean shutdown.
    pub(crate) fn close(&mut self, context: &mut Context) {
        if let Some(controller_host) = &mut self.controller_host {
            controller_host.store.stop(context.now);
            self.drive_quorum(context);
        }
    }

    /// Passes an input to the ZooKeeper client, if there is one.
    pub(crate) fn on_zookeeper_input(&mut self, context: &mut Context, input: zookeeper_log::Input) {
        if let Some(zookeeper_log) = self.controller_host.as_mut().and_then(|host| host.store.zookeeper_log()) {
            zookeeper_log.handle(context.now, input);
            self.drive_quorum(context);
        }
    }

    pub(crate) fn wake_quorum(&mut self, context: &mut Context) {
        if let Some(controller_host) = &mut self.controller_host {
            controller_host.woken_at = None;
            controller_host.store.wake(context.now);
            self.drive_quorum(context);
        }
    }

    pub(crate) fn quorum_job_done(&mut self, context: &mut Context, done: log::JobDone) {
        if let Some(quorum) = self.quorum() {
            quorum.handle(context.now, Input::JobDone(done));
            self.drive_quorum(context);
        }
    }

    /// Executes the store's outputs until there are none left.
    pub(crate) fn drive_quorum(&mut self, context: &mut Context) {
        loop {
            self.consider_moving(context);
            self.apply_kraft_version(context);
            let mut pending = self.take_outputs();
            if pending.is_empty() {
                // Publishing may give the store more to write.
                self.publish_committed(context);
                pending = self.take_outputs();
            }
            if pending.is_empty() {
                break;
            }
            let mut has_moved = false;
            for output in pending {
                match output {
                    // The old store's responses are still delivered: they are how its followers learn that it has
                    // ended.
                    StoreOutput::Quorum(output @ QuorumOutput::Reply { .. }) if has_moved => {
                        self.handle_output(context, output)
                    }
                    StoreOutput::Quorum(_) if has_moved => {}
                    StoreOutput::Quorum(output) => {
                        self.handle_output(context, output);
                        has_moved = self.move_back(context);
                    }
                    StoreOutput::ZooKeeper { token, operation } => {
                        context.out.push(Output::ZooKeeper { token, operation })
                    }
                    StoreOutput::Moved { id, voters } => {
                        self.move_to_quorum(context, id, voters);
                        has_moved = true;
                    }
                    StoreOutput::Returned => self.returned(context),
                }
            }
            if has_moved {
                self.fail_quorum_requests(context);
            }
        }
        self.plan_quorum_wake(context);
    }

    /// A static quorum becomes dynamic only once the operator has raised the feature.
    fn apply_kraft_version(&mut self, context: &mut Context) {
        if !self.has_dynamic_quorum && self.quorum().is_some_and(|quorum| quorum.has_recorded_voters()) {
            self.has_dynamic_quorum = true;
            context.broadcast(|| Message::DynamicQuorum);
        }
        if let Some(controller_host) = &mut self.controller_host
            && controller_host.image().feature("kraft.version").is_some_and(|level| level > 0)
            && let Some(quorum) = controller_host.store.quorum()
        {
            quorum.make_dynamic(context.now);
        }
    }

    /// Fails the requests that still wait for the old quorum, because they block later requests on their connections.
    fn fail_quorum_requests(&mut self, context: &mut Context) {
        let Some(controller_host) = &mut self.controller_host else { return };
        let refused = |to| (to, Outcome::refused(ErrorCode::NOT_CONTROLLER, "the cluster's metadata has moved"));
        context.done.extend(std::mem::take(&mut controller_host.quorum_requests).into_values().map(refused));
    }

    fn take_outputs(&mut self) -> Vec<StoreOutput> {
        self.controller_host.as_deref_mut().map_or_else(Vec::new, ControllerHost::take_outputs)
    }

    fn handle_output(&mut self, context: &mut Context, output: QuorumOutput) {
        let Some(output) = self.controller_host.as_mut().and_then(|host| host.admit(output)) else { return };
        match output {
            QuorumOutput::Send { to, request, token } => self.send_to_peer(context, &to, request, token),
            QuorumOutput::Reply { token, response } => {
                let to = self.controller_host.as_mut().and_then(|host| host.quorum_requests.remove(&token));
                context.done.extend(to.map(|to| (to, Outcome::Quorum(Box::new(response)))));
            }
            QuorumOutput::Job(job) => context.start_job(JobFor::MetadataLog, Job::Log(job)),
            QuorumOutput::LoadSnapshot { id, records } => {
                // It may skip a rollback to ZooKeeper and another migration, whose quorum has formed without this node.
                let store = self.controller_host.as_ref().and_then(|host| wanted(host.image()));
                if store == Some(QUORUM) && may_join(context) {
                    types::mark!(
                        "snapshot-during-migration-without-vote",
                        !self.voter_ids().contains(&context.node.id)
                    );
                    self.request_to_join_voters(context);
                }
                let host = self.controller_host.as_mut();
                let loaded = host.map_or(Ok(()), |host| host.start_loading(context, id, records));
                self.must_apply(context, loaded);
            }
            QuorumOutput::Committed { entries, end_offset } => {
                let applied = self.controller_host.as_mut().map_or(Ok(()), |controller_host| {
                    controller_host.note_commit_latency(context.now.at, end_offset);
                    controller_host.commit(&entries, end_offset)
                });
                self.must_apply(context, applied);
            }
            QuorumOutput::Leader(view) => self.leader_changed(context, view),
            QuorumOutput::BecameLeader { epoch } => {
                if let Some(controller_host) = &mut self.controller_host {
                    controller_host.activate(context.now, &context.given, epoch);
                    let own = self.lifecycle.as_ref().map(|lifecycle| &lifecycle.broker);
                    if !context.stopping
                        && let Err(reason) = controller_host.fence_after_relocation(context.now, own, &mut context.rng)
                    {
                        context.out.push(Output::Fatal { reason });
                    }
                }
                context.log(Level::Info, format!("this node is the active controller, in epoch {epoch}"));
                let active_controller = ActiveController { holder: context.node.id, epoch: epoch.0, address: None };
                self.announce_controller(context, Some(active_controller));
                self.schedule_sessions(context);
                self.suspect_all(context);
                self.tick_lifecycle(context);
            }
            QuorumOutput::Resigned { epoch } => self.resign(context, epoch),
            QuorumOutput::Note(text) => context.log(Level::Info, format!("metadata quorum: {text}")),
            QuorumOutput::Warning(text) => context.log(Level::Warn, format!("metadata quorum: {text}")),
            QuorumOutput::Fatal { reason } => context.out.push(Output::Fatal { reason }),
        }
    }

    /// Metadata that cannot be applied must not be skipped, because later records build on it.
    pub(super) fn must_apply(&mut self, context: &mut Context, applied: Result<(), String>) {
        if let Err(reason) = applied {
            context.out.push(Output::Fatal { reason: format!("failed to apply the metadata log: {reason}") });
        }
    }

    fn leader_changed(&mut self, context: &mut Context, view: LeaderView) {
        // This node's own leadership begins with `BecameLeader`, once it has applied everything.
        let other = view.leader.filter(|leader| *leader != context.node.id);
        let address = view.endpoint.map(|at| context.node.voter_address(at));
        let active_controller = other.map(|holder| ActiveController { holder, epoch: view.epoch.0, address });
        if let Some(ActiveController { holder, epoch, .. }) = &active_controller {
            context.log(Level::Info, format!("node {holder} is the active controller, in epoch {epoch}"));
        }
        self.announce_controller(context, active_controller);
        self.tick_lifecycle(context);
    }

    fn send_to_peer(&mut self, context: &mut Context, to: &Peer, request: Request, token: u64) {
        let Request { cluster_id: id, call } = request;
        let address = context.node.voter_address(to.endpoint.clone());
        let name = self.quorum().map_or(quorum::DEFAULT_LISTENER, |quorum| quorum.voters().listener().clone());
        let peer = RaftDestination { to: &address, node: to.node, token };
        let wants_report = self.quorum().is_some_and(|quorum| quorum.wants_progress_report(&call));
        let unknown_tagged_fields = progress::fields(wants_report.then(bytes::Bytes::new));
        match call {
            Call::Vote(vote) => {
                let request = VoteRequest { unknown_tagged_fields, ..raft::vote_request(id, &vote) };
                self.send_raft_rpc(context, peer, RpcChannel::Election, &request)
            }
            Call::BeginQuorumEpoch(begin) => {
                self.send_raft_rpc(context, peer, RpcChannel::Election, &raft::begin_request(id, &begin, &name))
            }
            Call::EndQuorumEpoch(end) => {
                self.send_raft_rpc(context, peer, RpcChannel::Election, &raft::end_request(id, &end, &name))
            }
            Call::Fetch(fetch) => {
                let request = FetchRequest { unknown_tagged_fields, ..raft::fetch_request(id, &fetch) };
                self.send_raft_rpc(context, peer, RpcChannel::Metadata, &request)
            }
            Call::FetchSnapshot(fetch) => {
                self.send_raft_rpc(context, peer, RpcChannel::Metadata, &raft::snapshot_request(id, &fetch))
            }
            Call::UpdateVoter(update) => {
                self.send_raft_rpc(context, peer, RpcChannel::Election, &raft::update_request(id, &update, &name))
            }
            // Only tools add and remove voters.
            Call::AddVoter(_) | Call::RemoveVoter(_) => {}
        }
    }

    fn send_raft_rpc<C: RaftRpc>(
        &mut self,
        context: &mut Context,
        RaftDestination { to, node, token }: RaftDestination<'_>,
        channel: RpcChannel,
        request: &C,
    ) {
        // The link must outlast the quorum's own timeouts, which an operator may have raised.
        let configured =
            [setting!("controller.quorum.request.timeout.ms"), setting!("controller.quorum.fetch.timeout.ms")];
        let timeout_ms = configured.iter().map(|it| 2 * context.settings.unsigned(*it)).fold(TIMEOUT_MS, u64::max);
        let encoded = Rpc { to, channel, version: C::VERSION, request, timeout_ms }.encode(&context.node.peer_name);
        let is_pre_vote = request.is_pre_vote();
        let to = to.clone();
        let then: RpcCallback = Box::new(move |membership, context, result| {
            let input = match &result {
                Err(RpcError::Unsupported(_)) if is_pre_vote => Input::Unsupported { token },
                _ => Input::Failed { token },
            };
            match &result {
                Err(RpcError::Unsupported(error)) if !is_pre_vote => membership.on_outdated_voter(context, to, error),
                Ok(_) => {
                    drop(membership.outdated_voter.take_if(|(outdated, _)| *outdated == to && C::KEY == ApiKey::Fetch))
                }
                Err(_) => {}
            }
            let now = context.now;
            let Some(quorum) = membership.quorum() else { return };
            let broke = matches!(result, Err(RpcError::Closed(_)));
            let mut response = decode_result::<C>(result).ok();
            let report = response.as_mut().and_then(|response| progress::find(C::tagged_fields_of(response)));
            let response = response.and_then(C::read);
            if let (Some(response), Some(report)) = (&response, report) {
                quorum.note_progress_report(token, response, &report);
            }
            quorum.handle(now, response.map_or(input, |response| Input::Response { token, response }));
            // The connection to a killed leader closes at once, which is a reason to check whether it still leads.
            if let (true, RpcChannel::Metadata, Some(node)) = (broke, channel, node) {
                quorum.handle(now, Input::LinkClosed { node });
            }
            membership.drive_quorum(context);
        });
        self.events.push_back(Event::SendRpc { encoded: if is_pre_vote { encoded.exact() } else { encoded }, then });
    }

    /// A node that already serves clients only reports the voter: one stray process must not stop the cluster.
    fn on_outdated_voter(&mut self, context: &mut Context, address: Address, error: &str) {
        let reason = outdated_kafka(error);
        if !self.image_known {
            context.out.push(Output::Fatal { reason: reason.clone() });
        }
        self.outdated_voter = Some((address, reason));
    }

    fn plan_quorum_wake(&mut self, context: &mut Context) {
        let Some(controller_host) = &mut self.controller_host else { return };
        // A deadline that is already due fires once the clock has advanced.
        let soonest = types::Instant(context.now.at.0 + 1);
        let next = controller_host.store.next_wake().map(|at| at.max(soonest));
        if let Some(at) = next.filter(|at| controller_host.woken_at != Some(*at)) {
            context.reset_timer(&mut controller_host.woken_at, at, Deadline::Quorum);
        }
    }
}
