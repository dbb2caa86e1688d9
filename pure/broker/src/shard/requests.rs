//! Drives a request from its frame to shard operations, and from their outcomes to a response.
//!
//! Local operations run immediately; the rest go out as one message per shard. This module does not interpret
//! operations.

use crate::interface::operation::{CallId, Outcome, ReplyTo, ShardOp};
use crate::interface::usage::Counter;
use crate::interface::{ConnId, Frame, Level, Message, Output};
use crate::requests::connections::{Arrival, ClosedConnection, Next};
use crate::requests::forwarding::{Route, is_for_controller, is_premature};
use crate::requests::quotas::Throttler;
use crate::requests::unsupported::Unsupported;
use crate::requests::{ReadHeader, Refused, Request, SlotId, calls};
use crate::shard::Shard;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::task::Poll::{Pending, Ready};
use types::codec::{DecodeError, Reader};
use types::fair_share::is_scarce;
use types::memory::Pool;
use types::{Instant, ShardId, TopicPartition};
use wire::ApiKey;

pub(crate) type Step = calls::Step<Shard>;
pub(crate) type Call = calls::Call<Shard>;

/// The first step of a request, or its decoding error.
pub(crate) type Started = Result<Step, DecodeError>;

/// The entry points of `api`, passed in at startup so that the shard does not depend on it.
#[derive(Clone, Copy)]
pub(crate) struct Api {
    pub open: ReadHeader,
    pub start: fn(&mut Shard, Request, Reader) -> Started,
    /// Whether a request of this API key is served before this node has the cluster's metadata. That depends on whether
    /// it comes from another node.
    pub is_served_early: fn(i16, bool) -> bool,
    /// Decides how much of a request for the controller is forwarded. It runs the local part of a split request.
    pub route: fn(&mut Shard, &Request, &Reader) -> Route,
    /// What a DeleteTopics request has to wait for, if anything.
    pub final_uploads: fn(&Shard, &Request, &Reader) -> Option<FinalUploads>,
    /// The response to an Envelope on a node that is no longer the active controller.
    pub refuse_envelope: fn(&Request) -> Step,
    /// Handles a raw SASL token, which is not framed as a request.
    pub on_raw_sasl: fn(&mut Shard, ConnId, Bytes) -> Step,
}

/// The partitions that a request would delete, and how long it may wait for them.
pub(crate) struct FinalUploads {
    pub partitions: Vec<TopicPartition>,
    pub until: Instant,
}

impl Shard {
    #[inline]
    pub(crate) fn throttler(&mut self) -> Throttler<'_> {
        Throttler {
            quotas: &mut self.quotas,
            connections: &mut self.connections,
            context: &mut self.context,
            read_header: self.api.open,
        }
    }

    pub(crate) fn end_mutes(&mut self) {
        while let Some(connection) = self.connections.end_mutes(self.context.now.at) {
            let reason = "the client's IP address exceeded its connection_creation_rate quota";
            self.drop_connection(connection, Some(reason.to_owned()));
        }
    }

    pub(crate) fn received(&mut self, connection: ConnId, frame: Bytes) {
        self.connections.receive(&mut self.context, connection, frame);
        self.start_requests(connection);
    }

    /// Starts as many of the connection's requests as may run now.
    fn start_requests(&mut self, connection: ConnId) {
        let (is_known, is_served_early) = (self.membership.knows_image(), self.api.is_served_early);
        loop {
            let is_node = !is_known && self.has_trusted_principal(connection);
            let may_start =
                |key| is_known || self.sasl_sessions.expects_raw_token(connection) || is_served_early(key, is_node);
            let Some(next) = self.connections.next(connection, may_start) else { break };
            self.start_request(next);
        }
        self.connections.resume_reading(&mut self.context, connection);
    }

    /// Whether the peer may be another node, as far as can be determined without the ACLs.
    fn has_trusted_principal(&self, connection: ConnId) -> bool {
        self.connections.peer(connection).is_some_and(|peer| self.authorization.trusts(&peer.requester.principal))
    }

    /// Continues the connections that became ready while another request was being handled.
    pub(crate) fn start_ready(&mut self) {
        while let Some(connection) = self.connections.next_ready() {
            self.start_requests(connection);
        }
    }

    fn start_request(&mut self, Next { slot, received, frame }: Next) {
        let arrival = Arrival { received, started: self.context.now.at, bytes: frame.len() };
        if self.sasl_sessions.expects_raw_token(slot.connection) {
            // It takes a slot like a request, so that later frames wait behind a delayed failure.
            self.connections.start(slot, ApiKey::SaslAuthenticate, arrival, None);
            self.context.metrics.request(ApiKey::SaslAuthenticate, 0, frame.len());
            let step = (self.api.on_raw_sasl)(self, slot.connection, frame);
            return self.run(slot, step);
        }
        let (request, reader) = match (self.api.open)(slot, frame.clone()) {
            Ok(opened) => opened,
            Err(Refused::Close(reason)) => return self.drop_connection(slot.connection, Some(reason)),
            Err(Refused::Unsupported(request)) => {
                self.report_unsupported(slot.connection, &request);
                let client = request.client_id.as_deref().unwrap_or_default();
                let reason = format!("unsupported request from client {client:?}: {request}");
                return self.drop_connection(slot.connection, Some(reason));
            }
            Err(Refused::Respond { key, frame }) => {
                self.connections.start(slot, key, arrival, None);
                return self.respond(slot, Some(Frame::of(frame)));
            }
        };
        let (key, version) = (request.key, request.version);
        if !self.connections.knows_client_of(&request) {
            self.identify_client(&request);
        }
        if let Err(reason) = self.sasl_sessions.admits(self.context.now.at, slot.connection, key) {
            return self.drop_connection(slot.connection, Some(reason));
        }
        let kept = (is_for_controller(key) || key == ApiKey::Envelope).then(|| frame.clone());
        self.connections.start(slot, key, arrival, kept);
        if self.context.node.loggers.logs_requests() {
            self.connections.log_request(&request);
        }
        self.context.metrics.request(key, version, request.bytes);
        self.throttler().count_time_of(&request);
        if key == ApiKey::DeleteTopics
            && let Some(uploads) = (self.api.final_uploads)(self, &request, &reader)
        {
            return self.upload_and_forward(slot, frame, uploads);
        }
        let is_controller = self.membership.is_active_controller(&self.context);
        if is_for_controller(key)
            && (!is_controller || is_premature(&self.context, &frame))
            && let Route::Controller(remainder) = (self.api.route)(self, &request, &reader)
        {
            return self.forward(slot, frame, remainder);
        }
        match (self.api.start)(self, request, reader) {
            Ok(step) => self.run(slot, step),
            Err(error) => {
                let reason = format!("malformed {key:?} request (version {version}): {error}");
                self.drop_connection(slot.connection, Some(reason));
            }
        }
    }

    pub(crate) fn report_unsupported(&mut self, connection: ConnId, request: &Unsupported) {
        // Whoever has yet to authenticate must not put text into the broker's health.
        if self.sasl_sessions.admits(self.context.now.at, connection, ApiKey::Metadata).is_err() {
            return;
        }
        let host = self.connections.client_host(connection);
        if let Some(text) = self.health.refused.note(self.context.now.at, &host, request) {
            self.context.log(Level::Warn, text);
        }
    }

    pub(crate) fn respond(&mut self, slot: SlotId, frame: Option<Frame>) {
        self.throttler().mute_for_response(slot, frame.as_ref());
        self.connections.respond(&mut self.context, slot, frame);
    }

    pub(crate) fn drop_if_outdated(&mut self, connection: ConnId) {
        if let Err(reason) = self.policies.check_current(connection, &self.context.settings.values) {
            self.drop_connection(connection, Some(reason));
        }
    }

    /// Closes a connection from this side.
    pub(crate) fn drop_connection(&mut self, connection: ConnId, reason: Option<String>) {
        if reason.is_some() {
            self.connections.count_usage(connection, Counter::Errors);
        }
        self.closed(connection);
        self.context.out.push(Output::Close { connection, reason });
    }

    /// Cleans up after a closed connection, and cancels its requests.
    pub(crate) fn closed(&mut self, connection: ConnId) {
        self.release_deletions(connection);
        self.sasl_sessions.close(connection);
        self.policies.close(connection);
        self.close_share_sessions(connection);
        self.fetch_sessions.close_implicit(connection);
        self.health.unauthenticated.closed(connection);
        let Some(ClosedConnection { calls, heartbeats }) = self.connections.close(connection) else {
            return;
        };
        for call in calls {
            self.end_call(call);
        }
        for (broker, epoch) in heartbeats {
            self.heartbeats_ended(broker, epoch);
        }
    }

    /// Runs a request's steps until it has a response or must wait.
    pub(crate) fn run(&mut self, slot: SlotId, mut step: Step) {
        loop {
            match step {
                Step::Reply(frame) => return self.respond(slot, Some(frame)),
                Step::Silent => return self.respond(slot, None),
                Step::Last(frame, reason) => {
                    // Closing the connection counts the error.
                    self.context.metrics.response.has_error = false;
                    self.respond(slot, Some(frame));
                    return self.drop_connection(slot.connection, Some(reason));
                }
                Step::Close(reason) => {
                    self.context.metrics.response = Default::default();
                    return self.drop_connection(slot.connection, Some(reason));
                }
                Step::Call(call) => match self.begin(slot, call) {
                    Some(next) => step = next,
                    None => return,
                },
            }
        }
    }

    /// Starts the operations of a call. Returns the next step if the call need not wait.
    fn begin(&mut self, slot: SlotId, call: Call) -> Option<Step> {
        let call = self.throttler().limit_mutations(slot, call);
        let id = CallId(self.context.next_id());
        let mut outcomes = Vec::with_capacity(call.shard_ops.len());
        let mut missing = 0;
        let mut remote: BTreeMap<ShardId, Vec<(u32, ShardOp)>> = BTreeMap::new();
        for (index, shard_op) in (0..).zip(call.shard_ops) {
            let shard_op = self.ration(slot.connection, shard_op);
            let owner = self.owner(&shard_op);
            let outcome = if owner == self.context.me {
                self.perform(shard_op, ReplyTo { shard: self.context.me, call: id, index })
            } else {
                remote.entry(owner).or_insert_with(|| Vec::with_capacity(2)).push((index, shard_op));
                Pending
            };
            missing += usize::from(outcome.is_pending());
            outcomes.push(if let Ready(outcome) = outcome { outcome } else { Outcome::Pending });
        }
        let ready = match call.until {
            calls::Until::All => missing == 0,
            calls::Until::First(_) => outcomes.is_empty() || missing < outcomes.len(),
            calls::Until::Time(_) => false,
        };
        if ready {
            if missing > 0 {
                self.forget_waits(id);
            }
            return Some((call.then)(self, outcomes));
        }
        let shards = remote.keys().copied().collect();
        for (to, shard_ops) in remote {
            self.context.send_to_shard(to, Message::Call { call: id, works: shard_ops });
        }
        let pending = calls::Pending { slot, outcomes, missing, until: call.until, then: call.then, remote: shards };
        self.calls.wait(&mut self.context, id, pending);
        self.connections.wait_for(slot, id);
        // The next response is that of another request.
        self.context.metrics.response = Default::default();
        None
    }

    /// Adds the connection's principal to a coordinator's command while its pool is scarce.
    #[inline]
    fn ration(&self, connection: ConnId, shard_op: ShardOp) -> ShardOp {
        let pool = match shard_op {
            ShardOp::Group { .. } => Pool::Groups,
            ShardOp::Transaction { .. } => Pool::Transactions,
            _ => return shard_op,
        };
        if is_scarce(&self.context.node.memory, pool)
            && let Some(peer) = self.connections.peer(connection)
        {
            return ShardOp::Rationed { principal: peer.requester.principal.clone(), op: Box::new(shard_op) };
        }
        shard_op
    }

    /// Delivers an outcome to its call, on this shard or another.
    pub(crate) fn deliver(&mut self, to: ReplyTo, outcome: Outcome) {
        if to.shard != self.context.me {
            let outcomes = vec![(to.index, outcome)];
            self.context.send_to_shard(to.shard, Message::Return { call: to.call, outcomes });
        } else if self.calls.take(to, outcome) {
            self.finish(to.call);
        }
    }

    /// Completes a call that has the outcomes it waited for, or has reached its deadline.
    pub(crate) fn finish(&mut self, id: CallId) {
        let Some(pending) = self.end_call(id) else {
            return;
        };
        if pending.outcomes.iter().any(Outcome::lost_controller) && self.redirect_to_new_controller(pending.slot) {
            return;
        }
        let step = (pending.then)(self, pending.outcomes);
        self.run(pending.slot, step);
    }

    /// Ends a call and cancels its pending operations.
    fn end_call(&mut self, id: CallId) -> Option<calls::Pending<Shard>> {
        let pending = self.calls.end(&mut self.context, id)?;
        if pending.missing > 0 {
            self.forget_waits(id);
        }
        Some(pending)
    }

    fn forget_waits(&mut self, call: CallId) {
        let me = self.context.me;
        self.replicas.forget_waits_of(&mut self.context, me, call);
    }

    /// Performs operations for another shard.
    pub(crate) fn serve(&mut self, from: ShardId, call: CallId, shard_ops: Vec<(u32, ShardOp)>) {
        let (mut outcomes, count) = (Vec::new(), shard_ops.len());
        for (index, shard_op) in shard_ops {
            if let Ready(outcome) = self.perform(shard_op, ReplyTo { shard: from, call, index }) {
                outcomes.reserve_exact(count - outcomes.len());
                outcomes.push((index, outcome));
            }
        }
        if !outcomes.is_empty() {
            self.context.send_to_shard(from, Message::Return { call, outcomes });
        }
    }

    /// Receives outcomes from another shard.
    pub(crate) fn returned(&mut self, call: CallId, outcomes: Vec<(u32, Outcome)>) {
        for (index, outcome) in outcomes {
            self.deliver(ReplyTo { shard: self.context.me, call, index }, outcome);
        }
    }
}
