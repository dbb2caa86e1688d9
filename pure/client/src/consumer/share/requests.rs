//! Decides when each session fetches, acknowledges and closes.
//!
//! The consumer fetches only during a poll that has nothing to return and while it holds no records. A broker with a
//! fetch in flight is therefore owed no acknowledgement, and none ever waits behind a long poll. Concurrent
//! processing is the exception, and its fetches wait only briefly.

use super::acknowledgements::{Purpose, Submission, take_request};
use super::concurrent::FETCH_WAIT_MS_MAX;
use super::session::{CLOSE_EPOCH, InFlight, OPEN_EPOCH, Partitions, Session};
use super::{AcquireMode, ShareConsumer};
use crate::cluster::Target;
use crate::connection::ANY_VERSION;
use std::collections::BTreeMap;
use types::{Instant, NodeId};

/// The versions that have renewal and the acquire mode.
const SINCE_V2: (i16, i16) = (2, i16::MAX);
/// How long a closing consumer waits for a long poll before it ends the session by disconnecting. Waiting is better,
/// because Kafka keeps acquiring records for a fetch whose connection has closed.
const CLOSE_GRACE_MS: u64 = 1000;
/// In `record_limit` mode, how long an overdue fetch keeps the other brokers waiting.
const TURN_GRACE_MS: u64 = 1000;

/// Whose turn it is in `record_limit` mode.
#[derive(Debug, Default)]
pub struct Rotation {
    /// The broker that was fetched from last, and when its turn ends even without a response.
    current: Option<(NodeId, Instant)>,
    /// Consecutive fetches that acquired nothing.
    pub empty_fetches: usize,
}

impl ShareConsumer {
    /// The times at which `send_requests` may have work.
    pub(super) fn request_timers(&self) -> impl Iterator<Item = Instant> {
        let sessions = self.sessions.values().flat_map(|session| [Some(session.not_before), self.abort_at(session)]);
        let turn = self.rotation.current.map(|(_, ends_at)| ends_at);
        let fetches = self.backoffs.values().map(|backoff| backoff.until).chain(turn);
        sessions.flatten().chain(fetches.filter(|_| self.wanted_records.is_some()))
    }

    fn abort_at(&self, session: &Session) -> Option<Instant> {
        let long_poll = session.in_flight.as_ref().filter(|request| request.is_long_poll && self.is_closing);
        long_poll.map(|request| request.sent_at.plus_ms(CLOSE_GRACE_MS))
    }

    pub(super) fn send_requests(&mut self, now: Instant) {
        let holds_records = !self.prefetched.is_empty() || !self.delivered.is_empty() && self.concurrent.is_none();
        let leaders = self.wanted_records.filter(|_| !holds_records).map(|_| self.leaders(now));
        if let Some(leaders) = &leaders {
            self.send_fetches(now, leaders);
        }
        for node in self.sessions.keys().copied().collect::<Vec<_>>() {
            let is_unused = leaders.as_ref().is_some_and(|leaders| !leaders.contains_key(&node));
            self.acknowledge_or_close(now, node, is_unused || !self.membership.is_active());
        }
    }

    /// Groups the assigned partitions by leader.
    fn leaders(&mut self, now: Instant) -> BTreeMap<NodeId, Partitions> {
        let mut leaders = BTreeMap::<NodeId, Partitions>::new();
        self.backoffs.retain(|id, _| self.membership.assignment.contains(id));
        for id in &self.membership.assignment {
            let topic = self.cluster.topic_by_id(id.0);
            if topic.is_some_and(|topic| !self.membership.topics.contains(&topic.name)) {
                continue;
            }
            match topic.and_then(|topic| Some((topic.partition(id.1)?.leader?, topic.name.clone()))) {
                Some((leader, name)) => {
                    let partitions = leaders.entry(leader).or_default();
                    if self.backoffs.get(id).is_none_or(|backoff| backoff.until <= now) {
                        partitions.insert(*id, (name, id.1));
                    }
                }
                None => self.cluster.refresh_soon(now),
            }
        }
        leaders
    }

    fn send_fetches(&mut self, now: Instant, leaders: &BTreeMap<NodeId, Partitions>) {
        let mut ready: Vec<NodeId> = Vec::new();
        for (node, partitions) in leaders {
            if !partitions.is_empty() && self.cluster.load(now, *node).is_some() && self.can_fetch(*node, partitions) {
                ready.push(*node);
            }
        }
        let mut wait_ms = self.options.fetch_wait_ms;
        if self.options.acquire_mode == AcquireMode::RecordLimit && leaders.len() > 1 {
            // Wait for records only after a round in which no broker had any.
            let is_probing = self.rotation.empty_fetches < leaders.len() && self.options.fetch_min_bytes <= 1;
            wait_ms = if is_probing { 0 } else { wait_ms / i32::try_from(leaders.len()).unwrap_or(i32::MAX) };
            ready = self.next_turn(now, &ready, wait_ms).into_iter().collect();
        }
        if !self.delivered.is_empty() {
            wait_ms = wait_ms.min(FETCH_WAIT_MS_MAX);
        }
        for node in ready {
            self.send_fetch(now, node, leaders[&node].clone(), wait_ms);
        }
    }

    /// A fetch carries the pending acknowledgements if it can take all of them. It then must not wait for records,
    /// which would delay their results, so it cannot honor `fetch.min.bytes`.
    fn can_fetch(&self, node: NodeId, partitions: &Partitions) -> bool {
        let Some(session) = self.sessions.get(&node) else { return true };
        let can_carry = |submission: &Submission| {
            submission.purpose == Purpose::Settle
                && partitions.contains_key(&submission.source.partition)
                && session.not_before <= self.now
                && self.options.fetch_min_bytes <= 1
        };
        session.in_flight.is_none() && session.queue.iter().all(can_carry)
    }

    fn next_turn(&mut self, now: Instant, ready: &[NodeId], wait_ms: i32) -> Option<NodeId> {
        let current = self.rotation.current;
        let is_busy = |node| self.sessions.get(&node).is_some_and(|session| session.in_flight.is_some());
        if current.is_some_and(|(node, ends_at)| is_busy(node) && now < ends_at) {
            return None;
        }
        let after = ready.iter().find(|node| current.is_some_and(|(previous, _)| **node > previous));
        let next = *after.or(ready.first())?;
        self.rotation.current = Some((next, now.plus_ms(u64::from(wait_ms.unsigned_abs()) + TURN_GRACE_MS)));
        Some(next)
    }

    fn send_fetch(&mut self, now: Instant, node: NodeId, partitions: Partitions, wait_ms: i32) {
        let Some(link) = self.cluster.link(node) else { return };
        let session = self.sessions.entry(node).or_insert_with(|| {
            self.next_session += 1;
            Session::new(self.next_session, link)
        });
        let submissions = take_request(&mut session.queue);
        let mut request = session.fetch_request(&self.membership, &self.options, partitions, &submissions);
        request.max_wait_ms = if submissions.is_empty() { wait_ms } else { 0 };
        request.max_records = i32::try_from(self.wanted_records.unwrap_or(1)).unwrap_or(i32::MAX);
        request.batch_size = request.max_records;
        let versions = if self.options.acquire_mode == AcquireMode::RecordLimit { SINCE_V2 } else { ANY_VERSION };
        let delay_ms = u64::from(request.max_wait_ms.unsigned_abs());
        let call = self.cluster.call_delayed(now, Target::Node(node), request, versions, delay_ms);
        session.in_flight = Some(InFlight { call, sent_at: now, is_long_poll: submissions.is_empty(), submissions });
    }

    fn acknowledge_or_close(&mut self, now: Instant, node: NodeId, is_unused: bool) {
        if self.sessions.get(&node).and_then(|session| self.abort_at(session)).is_some_and(|at| at <= now) {
            self.cluster.disconnect(Target::Node(node));
            return self.end_session(node);
        }
        let is_finished = is_unused && !self.holds_records_of(node);
        let Some(session) = self.sessions.get_mut(&node) else { return };
        if session.in_flight.is_some() || now < session.not_before || session.queue.is_empty() && !is_finished {
            return;
        }
        debug_assert_ne!(session.epoch, OPEN_EPOCH, "a session whose first fetch fails is removed");
        let submissions = take_request(&mut session.queue);
        if submissions.is_empty() {
            session.epoch = CLOSE_EPOCH;
        }
        let request = session.acknowledge_request(&self.membership, &submissions);
        let versions = if request.is_renew_ack { SINCE_V2 } else { ANY_VERSION };
        let call = self.cluster.call_in(now, Target::Node(node), request, versions);
        session.in_flight = Some(InFlight { call, sent_at: now, submissions, is_long_poll: false });
    }

    fn holds_records_of(&self, node: NodeId) -> bool {
        self.prefetched.iter().any(|acquisition| acquisition.source.node == node)
            || self.delivered.values().any(|delivery| delivery.source.node == node)
    }
}
