//! Routes commands to their share coordinators, batches those for other nodes, and retries them.
//!
//! The number of calls is bounded by their callers: a share partition has one write in flight, and a share group one
//! initialization or deletion.
//!
//! The first call, made when the first share consumer joins, creates `__share_group_state`.

use super::rpc::Kind;
use crate::context::{Context, Deadline};
use crate::coordinators::host::HostedCoordinator;
use crate::interface::operation::ReplyTo;
use crate::interface::rpc::Address;
use crate::interface::share_state::Timer;
use coordinator::share_state::{Command, Coordinator, Failure, Op, Reply};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{ErrorCode, Instant, NodeId, PartitionIndex, Text};

/// How long a command is retried: longer than a failover, and shorter than a client's default request timeout.
const RETRY_MS: u64 = 20_000;
const BACKOFF_MIN_MS: u64 = 10;
const BACKOFF_MAX_MS: u64 = 500;
/// Requests in flight on one route. Further commands wait, and then share a request.
const REQUESTS_PER_ROUTE_MAX: usize = 2;
/// Partitions and state batches in one request, unless a single command has more.
const ENTRIES_PER_REQUEST_MAX: usize = 5_000;

pub(crate) struct Call {
    pub command: Command,
    to: ReplyTo,
    started: Instant,
}

/// What the commands of one request have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    node: NodeId,
    pub kind: Kind,
    pub group: Text,
}

#[derive(Default)]
struct Queue {
    in_flight: usize,
    waiting: VecDeque<Call>,
}

/// For the shard to carry out and to report back.
pub(crate) enum Action {
    /// Create `__share_group_state`, then call `topic_requested`.
    CreateTopic,
    /// Run the command on this node, then call `complete`.
    Local { partition: PartitionIndex, call: Call },
    /// Send one request, then call `complete_request`.
    Send { to: Address, route: Route, calls: Vec<Call> },
}

#[derive(Default)]
pub(crate) struct Persister {
    ready: VecDeque<Call>,
    routes: BTreeMap<Route, Queue>,
    /// Routes that may be able to send.
    changed: BTreeSet<Route>,
    retries: BTreeMap<Instant, Vec<Call>>,
    is_creating_topic: bool,
}

impl Persister {
    pub fn submit(&mut self, now: Instant, command: Command, to: ReplyTo) {
        self.ready.push_back(Call { command, to, started: now });
    }

    pub fn has_work(&self) -> bool {
        !self.ready.is_empty() || !self.changed.is_empty()
    }

    pub fn next_action(&mut self, context: &mut Context) -> Option<Action> {
        while let Some(call) = self.ready.pop_front() {
            if let Some(action) = self.route(context, call) {
                return Some(action);
            }
        }
        while let Some(route) = self.changed.pop_first() {
            if let Some(action) = self.send(context, route) {
                return Some(action);
            }
        }
        None
    }

    fn route(&mut self, context: &mut Context, call: Call) -> Option<Action> {
        let Some(partition) = super::partition(context, &call.command.key) else {
            self.retry(context, call, "__share_group_state does not exist yet");
            return (!std::mem::replace(&mut self.is_creating_topic, true)).then_some(Action::CreateTopic);
        };
        match context.image.partition(partition).and_then(|partition| partition.leader) {
            Some(node) if node == context.node.id => {
                return Some(Action::Local { partition: partition.partition, call });
            }
            Some(node) => {
                let route = Route { node, kind: Kind::of(&call.command.op), group: call.command.key.group.clone() };
                self.routes.entry(route.clone()).or_default().waiting.push_back(call);
                self.changed.insert(route);
            }
            None => self.retry(context, call, "its partition of __share_group_state has no leader"),
        }
        None
    }

    fn send(&mut self, context: &mut Context, route: Route) -> Option<Action> {
        let queue = self.routes.get_mut(&route)?;
        if queue.in_flight >= REQUESTS_PER_ROUTE_MAX || queue.waiting.is_empty() {
            return None;
        }
        let calls = take_request(&mut queue.waiting);
        queue.in_flight += 1;
        self.changed.insert(route.clone());
        match context.broker_address(route.node) {
            Some(to) => Some(Action::Send { to, route, calls }),
            None => {
                let failure = Failure::from(ErrorCode::COORDINATOR_NOT_AVAILABLE);
                self.complete_request(context, &route, calls.into_iter().map(|call| (call, Err(failure.clone()))));
                None
            }
        }
    }

    pub fn topic_requested(&mut self) {
        self.is_creating_topic = false;
    }

    pub fn complete_request(
        &mut self,
        context: &mut Context,
        route: &Route,
        replies: impl Iterator<Item = (Call, Reply)>,
    ) {
        replies.for_each(|(call, reply)| self.complete(context, call, reply));
        let queue = self.routes.get_mut(route).expect("a route with a request in flight is kept");
        queue.in_flight -= 1;
        // These are routed again, because the coordinator may have moved.
        self.ready.append(&mut queue.waiting);
        if queue.in_flight == 0 {
            self.routes.remove(route);
        }
    }

    pub fn complete(&mut self, context: &mut Context, call: Call, reply: Reply) {
        match reply {
            Err(Failure { code, message }) if is_retriable(context, &call.command, code) => {
                self.retry(context, call, &message.map_or_else(|| code.to_string(), |message| message.to_string()));
            }
            reply => context.done.push((call.to, Coordinator::outcome(reply))),
        }
    }

    fn retry(&mut self, context: &mut Context, call: Call, reason: &str) {
        let elapsed_ms = context.now.at.ms_since(call.started);
        if elapsed_ms >= RETRY_MS {
            let message = format!("The share coordinator is not available: {reason}");
            let failure = Failure::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, message);
            return context.done.push((call.to, Coordinator::outcome(Err(failure))));
        }
        let at = context.now.at.plus_ms((elapsed_ms / 4).clamp(BACKOFF_MIN_MS, BACKOFF_MAX_MS));
        context.set_timer(at, Deadline::ShareState(Timer::Retry));
        self.retries.entry(at).or_default().push(call);
    }

    /// A coordinator may have become available.
    pub fn retry_now(&mut self) {
        self.ready.extend(std::mem::take(&mut self.retries).into_values().flatten());
    }

    pub fn end_backoffs(&mut self, now: Instant) {
        while let Some(entry) = self.retries.first_entry().filter(|entry| *entry.key() <= now) {
            self.ready.extend(entry.remove());
        }
    }
}

/// The first calls that fit in a request. A response has one result for each partition, so each appears once.
fn take_request(waiting: &mut VecDeque<Call>) -> Vec<Call> {
    let (mut entries, mut partitions) = (0, BTreeSet::new());
    let fits = |call: &&Call| {
        entries += 1 + if let Op::Write(state) = &call.command.op { state.batches.len() } else { 0 };
        entries <= ENTRIES_PER_REQUEST_MAX && partitions.insert(call.command.key.partition)
    };
    let count = waiting.iter().take_while(fits).count().max(1);
    let mut calls: Vec<Call> = waiting.drain(..count).collect();
    calls.sort_by_key(|call| call.command.key.partition);
    calls
}

fn is_retriable(context: &Context, command: &Command, code: ErrorCode) -> bool {
    match code {
        ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::NETWORK_EXCEPTION => true,
        // The coordinator's metadata may be behind.
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => context.image.partition(command.key.partition).is_some(),
        _ => false,
    }
}
