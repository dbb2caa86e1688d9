//! The consumer's state machine, which connects fetching with group membership.
//!
//! `fetcher` does not depend on groups, and `group` does not depend on records.

mod assignor;
mod buffer;
mod events;
mod fetch_session;
mod fetcher;
mod group;
mod offsets;
mod options;
mod protocol;
pub(crate) mod share;
mod sticky;
mod topic_errors;

pub use assignor::{Assignment, Assignor, Member, Members, PartitionAssignor};
pub use buffer::{ConsumedRecord, Position};
pub use events::{CommitError, ConsumerEvent};
pub use fetcher::{Consumed, Reset};
pub use group::GroupMetadata;
pub use offsets::OffsetAndMetadata;
pub(crate) use offsets::answer as committed;
pub use options::{ConsumerOptions, GroupOptions, GroupProtocol};
pub(crate) use protocol::decode_assignment;

use crate::cluster::Cluster;
use crate::{Event, Transmit};
use fetcher::Fetcher;
use group::Group;
use regex_lite::Regex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use topic_errors::TopicErrors;
use types::{Instant, Now, Offset, PartitionIndex, Text};

/// Who takes records one by one polls at least so often.
const POLL_EVERY_MS: u64 = 10;

/// A topic name and a partition index.
pub type TopicPartition = (Text, PartitionIndex);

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
    /// What names of topics are to match, and what was known of topics when they were looked at last.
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

    /// Takes part in the group for these topics. Replaces what was subscribed before.
    pub fn subscribe(&mut self, now: Now, topics: impl IntoIterator<Item = Text>) {
        self.forget_pattern(now);
        self.subscribe_to(now, topics.into_iter().collect());
        self.drive(now);
    }

    fn subscribe_to(&mut self, now: Now, topics: BTreeSet<Text>) {
        for topic in &topics {
            self.cluster.want(now.at, topic);
        }
        if let Some(group) = &mut self.group {
            group.subscribe(topics);
        }
    }

    /// Takes part in the group for all topics whose whole names match, now or later: what the cluster has is looked at
    /// again after `metadata.max.age.ms`.
    ///
    /// # Errors
    /// What is wrong with the pattern.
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
            self.cluster.want_all(now.at, false);
            if let Some(group) = &mut self.group {
                group.set_pattern(None);
            }
        }
    }

    /// Subscribes to what the pattern matches, where something is known that was not.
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

    /// Leaves the group, and reads nothing any more.
    pub fn unsubscribe(&mut self, now: Now) {
        self.forget_pattern(now);
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        if let Some(group) = &mut self.group {
            group.unsubscribe(&mut context, &mut self.fetcher);
        }
        self.fetcher.unassign_all();
        self.drive(now);
    }

    /// Reads these partitions, each from an offset, from where the group goes on or from where `auto.offset.reset` says,
    /// and no others.
    pub fn assign(&mut self, now: Now, spots: impl IntoIterator<Item = (TopicPartition, Option<Offset>)>) {
        if self.pattern.is_some() || self.group.as_ref().is_some_and(Group::is_subscribed) {
            self.unsubscribe(now);
        }
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        if let Some(group) = &mut self.group {
            group.commit_before(&mut context, &self.fetcher);
        }
        self.fetcher.unassign_all();
        let mut awaiting_offsets = BTreeSet::new();
        for (spot, from) in spots {
            self.cluster.want(now.at, &spot.0);
            if from.is_none() && self.group.is_some() {
                awaiting_offsets.insert(spot);
            } else {
                self.fetcher.assign(spot, from.map(Position::from));
            }
        }
        if let Some(group) = &mut self.group {
            group.assign(now.at, awaiting_offsets);
        }
        self.drive(now);
    }

    /// Goes on from another offset, or from where a policy says. False where the partition is not this consumer's.
    pub fn seek(&mut self, now: Now, spot: &TopicPartition, to: Result<Position, Reset>) -> bool {
        // What the group has committed is of no interest any more.
        if self.group.as_mut().is_some_and(|group| group.cancel_offset_fetch(spot)) {
            self.fetcher.assign(spot.clone(), None);
        }
        let is_assigned = self.fetcher.seek(spot, to);
        self.drive(now);
        is_assigned
    }

    /// Hands over nothing of a partition until it is resumed. False where the partition is not this consumer's.
    pub fn pause(&mut self, now: Now, spot: &TopicPartition, is_paused: bool) -> bool {
        let is_assigned = self.fetcher.pause(spot, is_paused);
        self.drive(now);
        is_assigned
    }

    /// What comes next: of several partitions, at most `max.poll.records` in all. Where nothing comes, the consumer counts
    /// as polling on until `end_poll` or until a later poll brings something. A group rebalances and commits by itself
    /// only while it is polled: what was handed over counts as dealt with when the next poll begins.
    pub fn poll(&mut self, now: Now) -> Vec<Consumed> {
        self.poll_up_to(now, usize::MAX)
    }

    /// As `poll`, of no more than `records_max` records.
    pub fn poll_up_to(&mut self, now: Now, records_max: usize) -> Vec<Consumed> {
        let mut room = self.poll_records_max.min(records_max);
        self.polled_at = now.at;
        let mut polled = Vec::new();
        if let Some(group) = &mut self.group {
            if group.begin_poll() {
                self.drive(now);
            }
            if self.group.as_ref().is_some_and(Group::is_revoking) {
                return polled;
            }
        }
        let mut has_room = false;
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
        }
        if has_room {
            self.drive(now);
        }
        polled
    }

    /// The next record alone, for who takes them one by one: what is not taken is not read, so that it is neither
    /// committed nor lost. None says to poll: nothing is at hand, or a poll is due for what else is done in one. Says too
    /// whether there may be something to send.
    pub fn next_record(&mut self, now: Now) -> (Option<(TopicPartition, ConsumedRecord)>, bool) {
        let is_due = now.at >= self.polled_at.plus_ms(POLL_EVERY_MS);
        if is_due || self.group.as_ref().is_some_and(Group::is_revoking) {
            return (None, false);
        }
        let (mut next, mut has_room) = (None, false);
        while next.is_none() {
            let (consumed, frees) = self.fetcher.poll(1, &mut self.events);
            has_room |= frees;
            let Some(Consumed { spot, mut records, .. }) = consumed else { break };
            next = records.pop().map(|record| (spot, record));
        }
        self.metrics.records += u64::from(next.is_some());
        if has_room {
            self.drive(now);
        }
        (next, has_room)
    }

    /// Whoever polled is gone, for now.
    pub fn end_poll(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.end_poll(now.at);
        }
    }

    /// Hands over what [`ConsumerEvent::Revoked`] has named.
    pub fn release(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.release(&mut self.fetcher);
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

    /// What it has done so far, and what it has at the moment.
    #[must_use]
    pub fn metrics(&self) -> ConsumerMetrics {
        let lags = self.fetcher.assigned().filter_map(|(spot, _)| self.fetcher.lag(spot));
        ConsumerMetrics {
            fetches: self.fetcher.answers,
            bytes_fetched: self.fetcher.answered_bytes,
            bytes_buffered: self.fetcher.buffered_bytes(),
            partitions: self.fetcher.assigned().count(),
            lag_max: lags.max(),
            ..self.metrics
        }
    }
}

/// Positions and commits.
impl Consumer {
    /// The offset after what was read last.
    #[must_use]
    pub fn position(&self, spot: &TopicPartition) -> Option<Offset> {
        self.fetcher.position(spot).map(|position| position.offset)
    }

    #[must_use]
    pub fn positions(&self) -> BTreeMap<TopicPartition, Offset> {
        self.fetcher.positions().into_iter().map(|(spot, position)| (spot, position.offset)).collect()
    }

    /// What is read, and whether that is paused.
    pub fn assigned(&self) -> impl Iterator<Item = (&TopicPartition, bool)> {
        self.fetcher.assigned()
    }

    /// How many offsets lie between the position and the end, as far as the last answer told.
    #[must_use]
    pub fn current_lag(&self, spot: &TopicPartition) -> Option<i64> {
        self.fetcher.lag(spot)
    }

    /// This member, as a transaction has to name it.
    #[must_use]
    pub fn group_metadata(&self) -> Option<GroupMetadata> {
        self.group.as_ref().map(Group::metadata)
    }

    /// Commits offsets (where to go on) for the group; what comes of it is an event with the returned number.
    pub fn commit<P: Into<OffsetAndMetadata>>(&mut self, now: Now, offsets: BTreeMap<TopicPartition, P>) -> u64 {
        let number = self.commits;
        self.commits += 1;
        let offsets = offsets.into_iter().map(|(spot, offset)| (spot, offset.into())).collect();
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        let commit = offsets::Commit { number: Some(number), offsets, was_sent: false, overtaken: BTreeSet::new() };
        match &mut self.group {
            Some(group) => group.commit(&mut context, commit),
            None => commit.done(context.events, Err(CommitError::NoMember)),
        }
        number
    }

    /// Commits that have no answer yet.
    #[must_use]
    pub fn open_commits(&self) -> Vec<BTreeMap<TopicPartition, Offset>> {
        self.group.as_ref().map_or_else(Vec::new, Group::open_commits)
    }

    /// Leaves the group, after a last automatic commit.
    pub fn close(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.close();
        }
        self.drive(now);
    }

    /// Leaves the group as it is: nobody says that what was read last is dealt with. Commits that were asked for are
    /// still brought to their end.
    pub fn abandon(&mut self, now: Now) {
        if let Some(group) = &mut self.group {
            group.disable_auto_commit();
        }
        self.close(now);
    }

    /// Whether the group knows that this member is gone, or need not.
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

    pub fn handle(&mut self, now: Now, event: Event<'_>) {
        self.cluster.handle(now.at, event);
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        for (call, result) in context.cluster.take_answers() {
            if self.fetcher.answered(&mut context, call, &result) {
                continue;
            }
            if let Some(group) = &mut self.group {
                group.answered(&mut context, &mut self.fetcher, call, &result);
            }
        }
        self.drive(now);
    }

    fn drive(&mut self, now: Now) {
        self.match_topics(now);
        let mut context = Context { now, cluster: &mut self.cluster, events: &mut self.events };
        if let Some(group) = &mut self.group {
            group.drive(&mut context, &mut self.fetcher);
        }
        self.fetcher.drive(&mut context);
        let subscribed = self.group.iter().flat_map(Group::topics);
        self.topic_errors.look(&mut context, subscribed, self.fetcher.assigned().map(|(spot, _)| spot));
    }

    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        let group = self.group.as_ref().and_then(Group::next_wake);
        self.cluster.next_wake().into_iter().chain(group).chain(self.fetcher.next_wake()).min()
    }
}

#[cfg(test)]
mod tests;
