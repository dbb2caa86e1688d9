//! The consumer's state machine, which connects fetching with group membership.
//!
//! `fetcher` does not depend on groups, and `group` does not depend on records.

mod assignor;
mod buffer;
mod events;
pub(crate) mod fetch_session;
mod fetcher;
mod group;
mod notices;
mod offsets;
mod options;
mod protocol;
mod session;
pub(crate) mod share;
mod split;
mod sticky;
mod topic_errors;

pub use assignor::{Assignment, Assignor, Member, Members, PartitionAssignor};
pub use buffer::{ConsumedRecord, Position};
pub use events::{CommitError, ConsumerEvent};
pub use fetcher::{AutoOffsetReset, PartitionRecords};
pub use group::GroupMetadata;
pub use notices::ConsumerNotice;
pub use offsets::OffsetAndMetadata;
pub(crate) use offsets::read_committed_offsets;
pub use options::{ConsumerOptions, GroupOptions, GroupProtocol};
pub(crate) use protocol::decode_assignment;

use crate::cluster::Cluster;
use crate::{Event, Transmit};
use fetcher::{Fetcher, Mode};
use group::Group;
use regex_lite::Regex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use topic_errors::TopicErrors;
use types::{Instant, Now, Offset, PartitionIndex, Text};

/// An application that takes records one at a time polls at least this often.
const POLL_EVERY_MS: u64 = 10;

/// A topic name and a partition index.
pub type TopicPartition = (Text, PartitionIndex);

/// The range of all partitions of a topic.
fn partitions_of(topic: &Text) -> RangeInclusive<TopicPartition> {
    (topic.clone(), PartitionIndex(i32::MIN))..=(topic.clone(), PartitionIndex(i32::MAX))
}

/// The state that the fetcher and the group share during one step.
pub(crate) struct Context<'a> {
    now: Now,
    cluster: &'a mut Cluster,
    events: &'a mut VecDeque<ConsumerEvent>,
}

/// A consumer's counters and gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsumerMetrics {
    /// Records returned to the application.
    pub records: u64,
    /// Successful fetch responses.
    pub fetches: u64,
    /// Bytes of record batches fetched.
    pub bytes_fetched: u64,
    /// Bytes fetched but not yet polled.
    pub bytes_buffered: usize,
    /// Successful offset commits.
    pub commits: u64,
    /// Failed offset commits.
    pub commits_failed: u64,
    /// Assignments received from the group.
    pub rebalances: u64,
    /// Currently assigned partitions.
    pub partitions: usize,
    /// The largest lag of any partition, as of the last fetch responses.
    pub lag_max: Option<i64>,
}

/// The consumer engine.
#[derive(Debug)]
pub struct Consumer {
    cluster: Cluster,
    fetcher: Fetcher,
    group: Option<Group>,
    events: VecDeque<ConsumerEvent>,
    commits: u64,
    metrics: ConsumerMetrics,
    /// The subscription pattern, and the metadata epoch at which it was last matched.
    pattern: Option<(Regex, u64)>,
    poll_records_max: usize,
    polled_at: Instant,
    topic_errors: TopicErrors,
    exclude_internal_topics: bool,
}

/// Subscription and polling.
impl Consumer {
    #[must_use]
    pub fn new(options: ConsumerOptions) -> Consumer {
        Consumer {
            cluster: Cluster::new(options.cluster.clone()),
            group: options.group.clone().map(|group| Group::new(group, options.rack.clone())),
            poll_records_max: options.poll_records_max.max(1),
            polled_at: Instant(0),
            topic_errors: TopicErrors::default(),
            exclude_internal_topics: options.exclude_internal_topics,
            fetcher: Fetcher::new(options),
            events: VecDeque::new(),
            commits: 0,
            metrics: ConsumerMetrics::default(),
            pattern: None,
        }
    }

    /// Subscribes to these topics, replacing the previous subscription.
    pub fn subscribe(&mut self, now: Now, topics: impl IntoIterator<Item = Text>) {
        self.forget_pattern(now);
        self.subscribe_to(now, topics.into_iter().collect());
        self.drive(now);
    }

    fn subscribe_to(&mut self, now: Now, topics: BTreeSet<Text>) {
        let Some(group) = &mut self.group else { return };
        group.subscribe(topics.clone());
        self.forget_unused_topics();
        for topic in &topics {
            self.cluster.want(now.at, topic);
        }
    }

    fn forget_unused_topics(&mut self) {
        self.cluster.retain_wanted(|topic| match &self.group {
            Some(group) => group.needs(topic) || group.has_manual(&self.fetcher, topic),
            None => self.fetcher.has_topic(topic),
        });
    }

    /// Subscribes to all current and future topics whose whole name matches. The topics are refreshed every
    /// `metadata.max.age.ms`.
    ///
    /// # Errors
    /// The pattern is not a valid regular expression.
    pub fn subscribe_pattern(&mut self, now: Now, pattern: &str) -> Result<(), String> {
        let regex = Regex::new(&format!("^(?:{pattern})$")).map_err(|error| error.to_string())?;
        self.pattern = Some((regex, self.cluster.metadata_epoch()));
        if let Some(group) = &mut self.group {
            group.set_pattern(Some(Text::from(pattern)));
        }
        self.cluster.want_all(now.at, true);
        self.drive(now);
        Ok(())
    }

    fn forget_pattern(&mut self, now: Now) {
        if self.pattern.take().is_some() {
            self.cluster
                .retain_wanted(|topic| self.group.as_ref().is_some_and(|it| it.has_manual(&self.fetcher, topic)));
            self.cluster.want_all(now.at, false);
            if let Some(group) = &mut self.group {
                group.set_pattern(None);
            }
        }
    }

    /// Subscribes to the topics that match the pattern, if the metadata has changed.
    fn match_topics(&mut self, now: Now) {
        let epoch = self.cluster.metadata_epoch();
        let Some((regex, seen)) = self.pattern.as_mut().filter(|(_, seen)| *seen != epoch) else { return };
        *seen = epoch;
        let excludes = self.exclude_internal_topics;
        let topics = self.cluster.topics().filter(|topic| topic.error.is_ok() && !(excludes && topic.is_internal));
        let matching = topics.filter(|topic| regex.is_match(&topic.name)).map(|topic| topic.name.clone());
        let matching = matching.collect();
        self.subscribe_to(now, matching);
    }

    /// Leaves the group and stops consuming.
    pub fn unsubscribe(&mut self, now: Now) {
        self.forget_pattern(now);
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        if let Some(group) = &mut self.group {
            group.unsubscribe(&mut context, &mut self.fetcher);
        }
        self.fetcher.retain(|_| false);
        self.drive(now);
    }

    /// Replaces the assignment with these partitions. Each starts at its given offset. Without one, it continues if it
    /// was assigned manually before, or else starts at the group's committed offset or according to `auto.offset.reset`.
    pub fn assign(&mut self, now: Now, partitions: impl IntoIterator<Item = (TopicPartition, Option<Offset>)>) {
        if self.pattern.is_some() || self.group.as_ref().is_some_and(Group::is_subscribed) {
            self.unsubscribe(now);
        }
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        if let Some(group) = &mut self.group {
            group.commit_before(&mut context, &self.fetcher);
        }
        let partitions: BTreeMap<TopicPartition, Option<Offset>> = partitions.into_iter().collect();
        self.fetcher.retain(|partition| partitions.get(partition) == Some(&None));
        let topics: BTreeSet<&Text> = partitions.keys().map(|(topic, _)| topic).collect();
        self.cluster.retain_wanted(|topic| topics.contains(topic));
        let mut awaiting_offsets = BTreeSet::new();
        for (partition, from) in partitions {
            self.cluster.want(now.at, &partition.0);
            if self.fetcher.assignment(&partition).is_some() {
                continue;
            }
            if from.is_none() && self.group.is_some() {
                awaiting_offsets.insert(partition);
            } else {
                self.fetcher.assign(partition, from.map(Position::from));
            }
        }
        if let Some(group) = &mut self.group {
            group.assign(now.at, awaiting_offsets);
        }
        self.drive(now);
    }

    /// Moves to a position, or resets it by a policy. Returns false if the partition is not assigned.
    pub fn seek(&mut self, now: Now, partition: &TopicPartition, to: Result<Position, AutoOffsetReset>) -> bool {
        // The committed offset is no longer needed.
        if let Some(group) = &mut self.group {
            group.start(&mut self.fetcher, partition, None);
        }
        let is_assigned = self.fetcher.seek(partition, to);
        self.drive(now);
        is_assigned
    }

    /// Pauses or resumes a partition. Returns false if it is not assigned.
    pub fn pause(&mut self, now: Now, partition: &TopicPartition, is_paused: bool) -> bool {
        let is_awaiting = self.group.as_mut().is_some_and(|group| group.pause(partition, is_paused));
        let is_assigned = self.fetcher.pause(partition, is_paused) || is_awaiting;
        self.drive(now);
        is_assigned
    }

    /// Returns the next records of several partitions, at most `max.poll.records` in total. After an empty result, the
    /// poll stays in progress until `end_poll` or until a later poll returns records. Rebalances and automatic commits
    /// happen only during a poll: returned records count as processed when the next poll begins.
    pub fn poll(&mut self, now: Now) -> Vec<PartitionRecords> {
        self.poll_up_to(now, usize::MAX)
    }

    /// Gives up the partitions if the session has expired, as `poll` does. For a caller that cannot poll yet, and may have
    /// been suspended since the last timer.
    pub fn check_session(&mut self, now: Now) {
        if self.group.as_ref().is_some_and(|group| group.has_expired(now.at)) {
            self.drive(now);
        }
    }

    /// Like `poll`, with at most `records_max` records.
    pub fn poll_up_to(&mut self, now: Now, records_max: usize) -> Vec<PartitionRecords> {
        let mut room = if self.is_split() { 0 } else { self.poll_records_max.min(records_max) };
        self.polled_at = now.at;
        self.mark_processed();
        let mut polled = Vec::new();
        if let Some(group) = &mut self.group {
            if group.begin_poll() || group.has_expired(now.at) {
                self.drive(now);
            }
            if self.group.as_ref().is_some_and(Group::is_revoking) {
                return polled;
            }
        }
        let mut has_room = self.fetcher.begin_poll(now.at, &mut self.events);
        while room > 0 {
            let (consumed, frees) = self.fetcher.poll(room, &mut self.events);
            has_room |= frees;
            let Some(consumed) = consumed else { break };
            room -= consumed.records.len();
            self.metrics.records += consumed.records.len() as u64;
            polled.push(consumed);
        }
        if !polled.is_empty() {
            self.end_poll(now);
            self.group.iter_mut().for_each(Group::on_records_returned);
        }
        if has_room {
            self.drive(now);
        }
        polled
    }

    /// Returns a single record. Records that are not taken do not advance the position, so they are neither committed
    /// nor lost. `None` means that the caller must poll: nothing is buffered, or a poll is due for its other work. Also
    /// returns whether there may be something to send.
    pub fn next_record(&mut self, now: Now) -> (Option<(TopicPartition, ConsumedRecord)>, bool) {
        let is_due = now.at >= self.polled_at.plus_ms(POLL_EVERY_MS);
        if is_due || self.is_split() || self.group.as_ref().is_some_and(Group::is_revoking) {
            return (None, false);
        }
        self.mark_processed();
        self.take_record(now)
    }

    /// Marks the records returned so far as processed, as the next poll would. It has no effect on stored offsets.
    pub fn mark_processed(&mut self) {
        self.fetcher.mark_processed();
    }

    fn take_record(&mut self, now: Now) -> (Option<(TopicPartition, ConsumedRecord)>, bool) {
        // After a pause of the whole process, the application may run before the timer does.
        if self.group.as_ref().is_some_and(|group| group.has_expired(now.at)) {
            self.drive(now);
            return (None, true);
        }
        let (mut next, mut has_room) = (None, false);
        while next.is_none() {
            let (consumed, frees) = self.fetcher.poll(1, &mut self.events);
            has_room |= frees;
            let Some(PartitionRecords { spot: partition, mut records, .. }) = consumed else { break };
            next = records.pop().map(|record| (partition, record));
        }
        if next.is_some() {
            self.metrics.records += 1;
            self.group.iter_mut().for_each(Group::on_records_returned);
        }
        if has_room {
            self.drive(now);
        }
        (next, has_room)
    }

    /// Marks the end of the application's poll.
    pub fn end_poll(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.end_poll(now.at);
        }
    }

    /// Releases the partitions of a [`ConsumerEvent::Revoked`]. Offsets that were stored since then are auto-committed.
    pub fn release(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
            group.release(&mut context, &mut self.fetcher);
            self.drive(now);
        }
    }

    pub fn poll_event(&mut self) -> Option<ConsumerEvent> {
        let event = self.events.pop_front()?;
        if let ConsumerEvent::Committed { result, .. } = &event {
            self.metrics.commits += u64::from(result.is_ok());
            self.metrics.commits_failed += u64::from(result.is_err());
        }
        self.metrics.rebalances += u64::from(matches!(event, ConsumerEvent::Assigned { .. }));
        Some(event)
    }

    /// The next warning to log. Only the latest ones are kept, so a driver may ignore them.
    pub fn poll_notice(&mut self) -> Option<ConsumerNotice> {
        self.fetcher.notices.pop().or_else(|| self.group.as_mut()?.notices.pop())
    }

    /// The current counters and gauges.
    #[must_use]
    pub fn metrics(&self) -> ConsumerMetrics {
        let lags = self.fetcher.assigned().filter_map(|(partition, _)| self.fetcher.lag(partition));
        ConsumerMetrics {
            fetches: self.fetcher.response_count,
            bytes_fetched: self.fetcher.response_bytes,
            bytes_buffered: self.fetcher.buffered_bytes(),
            partitions: self.fetcher.assigned().count(),
            lag_max: lags.max(),
            ..self.metrics
        }
    }
}

/// Positions and commits.
impl Consumer {
    /// The offset after the last consumed record.
    #[must_use]
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.fetcher.position(partition).map(|position| position.offset)
    }

    #[must_use]
    pub fn positions(&self) -> BTreeMap<TopicPartition, Offset> {
        self.fetcher.positions().into_iter().map(|(partition, position)| (partition, position.offset)).collect()
    }

    /// The assigned partitions, and whether each is paused.
    pub fn assigned(&self) -> impl Iterator<Item = (&TopicPartition, bool)> {
        self.fetcher.assigned()
    }

    /// All assigned partitions. Unlike `assigned`, it includes those whose committed offsets are still being fetched.
    #[must_use]
    pub fn owned(&self) -> BTreeSet<TopicPartition> {
        self.all_assigned().map(|(partition, _)| partition.clone()).collect()
    }

    /// The paused ones of the `owned` partitions.
    #[must_use]
    pub fn paused(&self) -> BTreeSet<TopicPartition> {
        self.all_assigned().filter(|(_, is_paused)| *is_paused).map(|(partition, _)| partition.clone()).collect()
    }

    fn all_assigned(&self) -> impl Iterator<Item = (&TopicPartition, bool)> {
        self.fetcher.assigned().chain(self.group.iter().flat_map(Group::awaiting))
    }

    /// The lag in offsets, as of the last fetch response.
    #[must_use]
    pub fn current_lag(&self, partition: &TopicPartition) -> Option<i64> {
        self.fetcher.lag(partition)
    }

    /// The group metadata for a transactional offset commit.
    #[must_use]
    pub fn group_metadata(&self) -> Option<GroupMetadata> {
        self.group.as_ref().map(Group::metadata)
    }

    /// Commits the next offsets to consume. The result is an event with the returned number.
    pub fn commit<P: Into<OffsetAndMetadata>>(&mut self, now: Now, offsets: BTreeMap<TopicPartition, P>) -> u64 {
        let number = self.commits;
        self.commits += 1;
        let offsets: BTreeMap<TopicPartition, OffsetAndMetadata> =
            offsets.into_iter().map(|(partition, offset)| (partition, offset.into())).collect();
        for (partition, commit) in &offsets {
            self.fetcher.on_commit(partition, commit);
        }
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        let commit = offsets::Commit { number: Some(number), offsets, retried_since: None, overtaken: BTreeSet::new() };
        match &mut self.group {
            Some(group) => group.commit(&mut context, commit),
            None => commit.done(context.events, Err(CommitError::NoMember)),
        }
        number
    }

    /// The commits that have no response yet.
    #[must_use]
    pub fn open_commits(&self) -> Vec<BTreeMap<TopicPartition, Offset>> {
        self.group.as_ref().map_or_else(Vec::new, Group::open_commits)
    }

    /// Leaves the group, after a last automatic commit of the processed records.
    pub fn close(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.close();
        }
        self.drive(now);
    }

    /// Leaves the group without a last automatic commit, because the last records may be unprocessed. Explicit commits
    /// still complete.
    pub fn abandon(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.disable_auto_commit();
        }
        self.close(now);
    }

    /// Whether the member has left its group, or has none to leave.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.group.as_ref().is_none_or(Group::is_closed)
    }
}

/// The driver's side.
impl Consumer {
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.cluster.poll_transmit()
    }

    #[must_use]
    pub fn broker_stats(&self) -> Vec<crate::BrokerStats> {
        self.cluster.broker_stats()
    }

    pub fn handle(&mut self, now: Now, event: Event<'_>) {
        self.cluster.handle(now.at, event);
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        for (call, result) in context.cluster.take_results() {
            if self.fetcher.on_response(&mut context, call, &result) {
                continue;
            }
            if let Some(group) = &mut self.group {
                group.on_response(&mut context, &mut self.fetcher, call, &result);
            }
        }
        self.drive(now);
    }

    fn drive(&mut self, now: Now) {
        self.match_topics(now);
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        // First, so that the group commits no position of the former topic.
        self.fetcher.restart_recreated(&mut context);
        if let Some(group) = &mut self.group {
            group.drive(&mut context, &mut self.fetcher);
        }
        self.fetcher.drive(&mut context);
        let subscribed = self.group.iter().flat_map(Group::topics);
        let assigned = self.fetcher.assigned().chain(self.group.iter().flat_map(Group::awaiting));
        let assigned = assigned.map(|(partition, _)| partition);
        self.events.extend(self.topic_errors.check(now.at, &self.cluster, subscribed, assigned));
        self.forget_unused_topics();
    }

    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        let group = self.group.as_ref().and_then(|group| group.next_wake(self.fetcher.mode));
        self.cluster.next_wake().into_iter().chain(group).chain(self.fetcher.next_wake()).min()
    }
}

#[cfg(test)]
mod tests;
