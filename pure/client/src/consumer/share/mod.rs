//! The share consumer's state machine (KIP-932).
//!
//! A record moves from a fetch response (`responses`) into an `acquisition`, whose locks `prefetch` maintains, then to
//! the application (`delivery`), and finally as an acknowledgement into the queue of the `session` that acquired it.

mod acknowledgements;
mod acquisition;
mod concurrent;
mod delivery;
mod events;
mod membership;
mod options;
mod prefetch;
mod requests;
mod responses;
mod session;

pub use acknowledgements::AcknowledgeType;
pub use delivery::ShareRecord;
pub use events::{AcknowledgeError, Acknowledged, ShareEvent, UsageError};
pub use options::{AcknowledgementMode, AcquireMode, ShareConsumerOptions};

use super::topic_errors::TopicErrors;
use super::{ConsumerEvent, TopicPartition};
use crate::cluster::Cluster;
use crate::{Event, Transmit};
use acquisition::Acquisition;
use concurrent::Concurrent;
use delivery::{Commit, Delivery};
use membership::Membership;
use requests::Rotation;
use responses::Backoff;
use session::Session;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{Instant, NodeId, Now, PartitionIndex, Text, TopicId};

type PartitionId = (TopicId, PartitionIndex);

/// Where records were acquired. Only that session can acknowledge them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    node: NodeId,
    session: u64,
    partition: PartitionId,
}

/// A share consumer's counters and gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareConsumerMetrics {
    /// Records returned to the application, not counting repeats after a renewal.
    pub records: u64,
    /// Successful fetch responses.
    pub fetches: u64,
    /// Bytes of record batches fetched.
    pub bytes_fetched: u64,
    /// Record acknowledgements that a broker confirmed.
    pub acknowledgements: u64,
    /// Record acknowledgements that failed.
    pub acknowledgements_failed: u64,
    /// Prefetched records that lost their locks before a poll returned them.
    pub locks_lost: u64,
    /// Records that are acquired but not yet polled.
    pub records_prefetched: u64,
    /// Currently assigned partitions.
    pub partitions: usize,
}

/// The share consumer engine.
///
/// It does not fetch while it holds records, so its buffers and queues are bounded by one fetch response per broker.
/// In `concurrent` processing, the application limits the records that it holds beyond those.
#[derive(Debug)]
pub struct ShareConsumer {
    options: ShareConsumerOptions,
    cluster: Cluster,
    membership: Membership,
    sessions: BTreeMap<NodeId, Session>,
    next_session: u64,
    rotation: Rotation,
    backoffs: BTreeMap<PartitionId, Backoff>,
    prefetched: VecDeque<Acquisition>,
    /// By delivery number, which ascends with the offsets of each source.
    delivered: BTreeMap<u64, Delivery>,
    commits: BTreeMap<u64, Commit>,
    next_commit: u64,
    lock_duration_ms: Option<u64>,
    /// The record limit of the poll that is waiting.
    wanted_records: Option<usize>,
    polled_at: Instant,
    concurrent: Option<Concurrent>,
    is_closing: bool,
    topic_errors: TopicErrors,
    events: VecDeque<ShareEvent>,
    metrics: ShareConsumerMetrics,
    now: Instant,
}

/// Calls from the application.
impl ShareConsumer {
    #[must_use]
    pub fn new(options: ShareConsumerOptions) -> ShareConsumer {
        let mut cluster = Cluster::new(options.cluster.clone());
        ShareConsumer {
            membership: Membership::new(options.group_id.clone(), options.rack.clone(), &mut cluster),
            options,
            cluster,
            sessions: BTreeMap::new(),
            next_session: 0,
            rotation: Rotation::default(),
            backoffs: BTreeMap::new(),
            prefetched: VecDeque::new(),
            delivered: BTreeMap::new(),
            commits: BTreeMap::new(),
            next_commit: 0,
            lock_duration_ms: None,
            wanted_records: None,
            polled_at: Instant(0),
            concurrent: None,
            is_closing: false,
            topic_errors: TopicErrors::default(),
            events: VecDeque::new(),
            metrics: ShareConsumerMetrics::default(),
            now: Instant(0),
        }
    }

    /// Replaces the subscription. The next poll joins the group, and an empty subscription leaves it. Records that the
    /// application holds can still be acknowledged.
    pub fn subscribe(&mut self, now: Now, topics: BTreeSet<Text>) {
        self.cluster.retain_wanted(|topic| topics.contains(topic));
        self.cluster.wanted.extend(topics.iter().map(Text::detached));
        if topics.is_empty() {
            self.membership.leave(now.at);
        } else {
            self.cluster.learn(now.at);
        }
        self.membership.topics = topics;
        self.drive(now);
    }

    /// Sends the acknowledgements so far, and returns up to `records_max` records, within `max.poll.records`. After an
    /// empty result the consumer keeps fetching until `end_poll`, or until a later call returns records.
    ///
    /// # Errors
    /// [`UsageError::NotSubscribed`] or [`UsageError::Unacknowledged`].
    pub fn poll(&mut self, now: Now, records_max: usize) -> Result<Vec<ShareRecord>, UsageError> {
        self.check_poll()?;
        self.begin_poll(now.at);
        let records_max = records_max.min(self.options.poll_records_max).max(1);
        let records = self.deliver(records_max);
        self.wanted_records = records.is_empty().then_some(records_max);
        self.drive(now);
        Ok(records)
    }

    fn check_poll(&mut self) -> Result<(), UsageError> {
        if self.membership.topics.is_empty() {
            return Err(UsageError::NotSubscribed);
        }
        match self.accept_implicitly() {
            0 => Ok(()),
            unacknowledged => Err(UsageError::Unacknowledged(unacknowledged)),
        }
    }

    fn begin_poll(&mut self, now: Instant) {
        self.now = now;
        self.polled_at = now;
        for submission in self.collect_acknowledgements(None) {
            self.submit(submission);
        }
        if !self.is_closing && !self.membership.topics.is_empty() {
            self.membership.join();
        }
        self.expire_session(now);
        self.maintain_locks(now);
    }

    /// The application has stopped waiting for records.
    pub fn end_poll(&mut self, now: Now) {
        if self.wanted_records.take().is_some() {
            self.polled_at = now.at;
        }
    }

    /// Sends the acknowledgements so far. The result is a [`ShareEvent::Committed`] with the returned number.
    pub fn commit(&mut self, now: Now) -> u64 {
        self.now = now.at;
        self.accept_implicitly();
        let number = self.start_commit();
        self.drive(now);
        number
    }

    /// Commits explicit acknowledgements, releases all other records by closing the sessions, and leaves the group.
    /// Returns the number of that commit.
    pub fn close(&mut self, now: Now) -> u64 {
        self.now = now.at;
        self.delivered.retain(|_, delivery| delivery.is_settled());
        let number = self.start_commit();
        self.prefetched.clear();
        self.is_closing = true;
        self.wanted_records = None;
        self.membership.leave(now.at);
        self.drive(now);
        number
    }

    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.is_closing && self.sessions.is_empty() && self.membership.has_left()
    }

    pub fn poll_event(&mut self) -> Option<ShareEvent> {
        self.events.pop_front()
    }
}

/// Status.
impl ShareConsumer {
    #[must_use]
    pub fn subscription(&self) -> &BTreeSet<Text> {
        &self.membership.topics
    }

    /// The assigned partitions of subscribed topics.
    #[must_use]
    pub fn assignment(&self) -> BTreeSet<TopicPartition> {
        let name = |(topic, index): &PartitionId| Some((self.cluster.topic_by_id(*topic)?.name.clone(), *index));
        let named = self.membership.assignment.iter().filter_map(name);
        named.filter(|(topic, _)| self.membership.topics.contains(topic)).collect()
    }

    /// The group's record lock duration, once a broker has reported it.
    #[must_use]
    pub fn lock_duration_ms(&self) -> Option<u64> {
        self.lock_duration_ms
    }

    #[must_use]
    pub fn metrics(&self) -> ShareConsumerMetrics {
        ShareConsumerMetrics {
            records_prefetched: self.prefetched.iter().map(Acquisition::offset_count).fold(0, u64::saturating_add),
            partitions: self.membership.assignment.len(),
            ..self.metrics
        }
    }
}

/// The driver's side.
impl ShareConsumer {
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.cluster.poll_transmit()
    }

    #[must_use]
    pub fn broker_stats(&self) -> Vec<crate::BrokerStats> {
        self.cluster.broker_stats()
    }

    pub fn handle(&mut self, now: Now, event: Event<'_>) {
        self.now = now.at;
        self.cluster.handle(now.at, event);
        for (call, result) in self.cluster.take_results() {
            if let Some(error) = self.membership.on_response(now.at, &mut self.cluster, call, &result) {
                self.events.push_back(error);
            }
            self.on_session_response(now.at, call, &result);
        }
        let is_lost = |(node, session): &(&NodeId, &Session)| self.cluster.link(**node) != Some(session.link);
        for node in self.sessions.iter().filter(is_lost).map(|(node, _)| *node).collect::<Vec<_>>() {
            self.end_session(node);
        }
        self.drive(now);
    }

    fn drive(&mut self, now: Now) {
        self.now = now.at;
        if self.overdue_at().is_some_and(|at| at <= now.at) {
            self.membership.leave(now.at);
            self.events.push_back(ShareEvent::PollOverdue { interval_ms: self.options.poll_interval_max_ms });
        }
        self.expire_session(now.at);
        self.membership.drive(now.at, &mut self.cluster);
        self.maintain_locks(now.at);
        self.send_requests(now.at);
        self.check_topics(now);
    }

    fn overdue_at(&self) -> Option<Instant> {
        let is_between_polls = self.membership.is_active() && self.wanted_records.is_none();
        is_between_polls.then(|| self.polled_at.plus_ms(self.options.poll_interval_max_ms))
    }

    fn check_topics(&mut self, now: Now) {
        for event in self.topic_errors.check(now.at, &self.cluster, self.membership.topics.iter(), std::iter::empty()) {
            if let ConsumerEvent::TopicRefused { topic, code } = event {
                self.events.push_back(ShareEvent::TopicFailed { topic, code });
            } else if let ConsumerEvent::Missing { topic, .. } = event {
                self.events.push_back(ShareEvent::TopicMissing { topic });
            }
        }
    }

    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        let timers = self.membership.timers().chain(self.lock_timers()).chain(self.request_timers());
        let timers = timers.chain(self.overdue_at()).filter(|at| *at > self.now);
        timers.chain(self.cluster.next_wake()).min()
    }
}

#[cfg(test)]
mod tests;
