//! Share group membership: finds the coordinator, sends ShareGroupHeartbeat and tracks the assignment.
//!
//! Assignments take effect at once. Nothing is revoked, because records are locked individually.

use super::{PartitionId, ShareEvent};
use crate::admin::{AdminRequest, ApiError, FindCoordinator, coordinator};
use crate::cluster::{Call, Cluster, Failure, Outcome, Target};
use crate::consumer::session::Session;
use std::collections::BTreeSet;
use types::{ErrorCode, Instant, NodeId, PartitionIndex, Text, Uuid};
use wire::{Response, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

/// Kafka's default heartbeat interval. A coordinator may delay a response for up to one interval.
const INTERVAL_MS_DEFAULT: u64 = 5000;
/// How long a leave or a new subscription waits behind a delayed heartbeat before it uses a new connection.
const BLOCKED_MS_MAX: u64 = 200;
/// How long a member tries to leave. After that, its session timeout removes it.
const LEAVE_MS_MAX: u64 = 5000;
const LEAVE_EPOCH: i32 = -1;

const UNSUPPORTED: &str = "the cluster does not support share groups: they require the feature share.version=1";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unjoined,
    /// Joining at epoch 0, or a member.
    Active,
    Leaving {
        deadline: Instant,
    },
}

#[derive(Clone, Copy, Debug)]
struct Heartbeat {
    call: Call,
    node: NodeId,
    epoch: i32,
    sent_at: Instant,
}

#[derive(Debug, Default)]
pub struct Membership {
    pub group_id: Text,
    /// Chosen by the client, and kept when it rejoins.
    pub member_id: Text,
    pub assignment: BTreeSet<PartitionId>,
    pub topics: BTreeSet<Text>,
    rack: Text,
    state: State,
    epoch: i32,
    /// Whether the coordinator may know this member.
    has_sent_join: bool,
    /// The subscription that was sent last, unless its request failed.
    reported: Option<BTreeSet<Text>>,
    coordinator: Option<NodeId>,
    lookup: Option<Call>,
    heartbeat: Option<Heartbeat>,
    heartbeat_at: Instant,
    session: Session,
    interval_ms_max: u64,
    not_before: Instant,
    failures: u32,
}

impl Membership {
    pub fn new(group_id: Text, rack: Text, cluster: &mut Cluster) -> Membership {
        let member_id = Text::from(Uuid::random(&mut cluster.rng).to_string());
        let session = Session::with_config("share.session.timeout.ms");
        Membership { group_id, member_id, rack, session, interval_ms_max: INTERVAL_MS_DEFAULT, ..Membership::default() }
    }

    pub fn is_active(&self) -> bool {
        self.state == State::Active
    }

    /// Whether the coordinator has accepted this member, and its session has not ended since.
    fn is_member(&self) -> bool {
        self.is_active() && self.epoch > 0
    }

    /// Starts over if no heartbeat has succeeded for the session timeout, and then returns the event for that.
    pub fn expire(&mut self, now: Instant, cluster: &mut Cluster) -> Option<ShareEvent> {
        if !self.is_member() || now < self.session.expires_at() {
            return None;
        }
        self.switch_coordinator(cluster, None);
        self.reset(State::Active);
        Some(ShareEvent::SessionExpired { timeout_ms: self.session.timeout_ms() })
    }

    fn switch_coordinator(&mut self, cluster: &mut Cluster, next: Option<NodeId>) {
        if let Some(former) = std::mem::replace(&mut self.coordinator, next) {
            cluster.disconnect(Target::Coordinator(former));
        }
        (self.heartbeat, self.reported) = (None, None);
    }

    pub fn has_left(&self) -> bool {
        self.state == State::Unjoined
    }

    /// Starts to join, unless the member is active or still leaving.
    pub fn join(&mut self) {
        if self.state == State::Unjoined && !self.topics.is_empty() {
            self.state = State::Active;
        }
    }

    pub fn leave(&mut self, now: Instant) {
        self.assignment.clear();
        if self.state == State::Active {
            self.state = State::Leaving { deadline: now.plus_ms(LEAVE_MS_MAX) };
        }
    }

    fn reset(&mut self, state: State) {
        self.state = state;
        self.epoch = 0;
        self.has_sent_join &= state != State::Unjoined;
        self.reported = None;
        self.heartbeat = None;
        self.assignment.clear();
    }

    /// The times at which `drive` may have work.
    pub fn timers(&self) -> impl Iterator<Item = Instant> {
        let deadline = if let State::Leaving { deadline } = self.state { Some(deadline) } else { None };
        let next = if self.heartbeat.is_some() { self.unblock_at() } else { Some(self.heartbeat_at) };
        let is_running = self.state != State::Unjoined;
        let session = self.is_member().then(|| self.session.timers()).into_iter().flatten();
        [Some(self.not_before), next, deadline].into_iter().flatten().filter(move |_| is_running).chain(session)
    }

    /// Whether the next heartbeat should not wait for the interval.
    fn is_urgent(&self) -> bool {
        self.state != State::Active || self.reported.as_ref() != Some(&self.topics)
    }

    /// When to abandon the heartbeat in flight in favor of an urgent one.
    fn unblock_at(&self) -> Option<Instant> {
        let blocking = self.heartbeat.filter(|heartbeat| heartbeat.epoch != LEAVE_EPOCH && self.is_urgent());
        blocking.map(|heartbeat| heartbeat.sent_at.plus_ms(BLOCKED_MS_MAX))
    }

    pub fn drive(&mut self, now: Instant, cluster: &mut Cluster) {
        if matches!(self.state, State::Leaving { deadline } if deadline <= now || !self.has_sent_join) {
            self.reset(State::Unjoined);
        }
        if self.is_member() {
            self.session.probe(now, cluster, &self.group_id, self.coordinator);
        }
        if self.state == State::Unjoined || now < self.not_before {
            return;
        }
        if let Some(node) = self.coordinator.filter(|_| self.is_member()) {
            self.session.describe(now, cluster, &self.group_id, node);
        }
        if self.unblock_at().is_some_and(|at| at <= now)
            && let Some(blocking) = self.heartbeat.take()
        {
            cluster.disconnect(Target::Coordinator(blocking.node));
        }
        match self.coordinator {
            None if self.lookup.is_none() => {
                self.lookup = Some(cluster.call(now, Target::Any, FindCoordinator(self.group_id.clone()).request()));
            }
            Some(node) if self.heartbeat.is_none() && (self.is_urgent() || self.heartbeat_at <= now) => {
                self.send_heartbeat(now, cluster, node);
            }
            None | Some(_) => {}
        }
    }

    fn send_heartbeat(&mut self, now: Instant, cluster: &mut Cluster, node: NodeId) {
        let is_full = self.is_active() && (self.epoch == 0 || self.is_urgent());
        let epoch = if self.is_active() { self.epoch } else { LEAVE_EPOCH };
        let request = ShareGroupHeartbeatRequest {
            group_id: self.group_id.clone(),
            member_id: self.member_id.clone(),
            member_epoch: epoch,
            rack_id: (is_full && !self.rack.is_empty()).then(|| self.rack.clone()),
            subscribed_topic_names: is_full.then(|| self.topics.iter().cloned().collect()),
            ..Default::default()
        };
        if is_full {
            self.reported = Some(self.topics.clone());
        }
        let timeout_ms = cluster.options.request_timeout_ms.saturating_add(self.interval_ms_max);
        let call = cluster.call_for(now, Target::Coordinator(node), request, timeout_ms);
        self.heartbeat = Some(Heartbeat { call, node, epoch, sent_at: now });
        self.has_sent_join = true;
    }

    /// Handles a response, if it is to one of this member's requests. Returns an error for the application.
    pub fn on_response(
        &mut self,
        now: Instant,
        cluster: &mut Cluster,
        call: Call,
        result: &Outcome,
    ) -> Option<ShareEvent> {
        let found = self.session.on_response(now, cluster, call, result);
        if found.is_some() && found != self.coordinator && self.is_member() {
            self.switch_coordinator(cluster, found);
        }
        let outcome = if self.lookup.take_if(|lookup| *lookup == call).is_some() {
            self.on_coordinator(now, cluster, result)
        } else {
            let heartbeat = self.heartbeat.take_if(|heartbeat| heartbeat.call == call)?;
            match result {
                Ok(Response::ShareGroupHeartbeat(response)) => self.on_heartbeat(now, heartbeat, response),
                Err(Failure::Unsupported) => Err(ApiError::new(ErrorCode::UNSUPPORTED_VERSION, None)),
                Ok(_) | Err(_) => Err(ApiError::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, None)),
            }
        };
        let error = outcome.err()?;
        self.reported = None;
        self.not_before = now.plus_ms(cluster.backoff_ms(self.failures));
        self.failures = self.failures.saturating_add(1);
        self.on_error(error).map(ShareEvent::JoinFailed)
    }

    fn on_coordinator(&mut self, now: Instant, cluster: &mut Cluster, result: &Outcome) -> Result<(), ApiError> {
        let unavailable = || ApiError::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, None);
        let Ok(Response::FindCoordinator(response)) = result else { return Err(unavailable()) };
        let node = coordinator(response)?;
        if !cluster.has_broker(node) {
            cluster.learn(now);
            return Err(unavailable());
        }
        self.coordinator = Some(node);
        Ok(())
    }

    fn on_heartbeat(
        &mut self,
        now: Instant,
        heartbeat: Heartbeat,
        response: &ShareGroupHeartbeatResponse,
    ) -> Result<(), ApiError> {
        if !response.error_code.is_ok() {
            return Err(ApiError::new(response.error_code, response.error_message.as_ref()));
        }
        self.failures = 0;
        if heartbeat.epoch == LEAVE_EPOCH {
            self.reset(State::Unjoined);
            return Ok(());
        }
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        self.interval_ms_max = self.interval_ms_max.max(interval_ms);
        self.session.renew(heartbeat.sent_at);
        self.heartbeat_at = now.plus_ms(interval_ms).min(self.session.halfway_at());
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment.as_ref().filter(|_| self.is_active()) {
            let partitions = assignment.topic_partitions.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| (topic.topic_id, PartitionIndex(*partition)))
            });
            self.assignment = partitions.collect();
        }
        Ok(())
    }

    /// Prepares a retry, or returns the error if retrying is unlikely to help.
    fn on_error(&mut self, mut error: ApiError) -> Option<ApiError> {
        let was_active = self.is_active();
        match error.code {
            ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE => self.coordinator = None,
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => {
                self.reset(if was_active { State::Active } else { State::Unjoined });
            }
            _ if error.is_retriable() => {}
            code => {
                if code == ErrorCode::UNSUPPORTED_VERSION {
                    error.message = Some(UNSUPPORTED.to_owned());
                }
                self.reset(State::Unjoined);
                return was_active.then_some(error);
            }
        }
        None
    }
}
