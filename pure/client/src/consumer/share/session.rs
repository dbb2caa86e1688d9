//! The share session with one broker: its epoch, its partitions, and the ShareFetch and ShareAcknowledge requests.
//!
//! A session has one request in flight at a time. It ends with its connection, and the broker then releases its records.

use super::acknowledgements::{OffsetRange, Submission};
use super::membership::Membership;
use super::{AcquireMode, PartitionId, ShareConsumerOptions};
use crate::LinkId;
use crate::cluster::Call;
use crate::consumer::TopicPartition;
use std::collections::{BTreeMap, VecDeque};
use types::{Instant, TopicId, group_by};
use wire::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use wire::share_fetch_request::{self, FetchPartition, FetchTopic, ForgottenTopic};
use wire::{ShareAcknowledgeRequest, ShareFetchRequest};

pub const OPEN_EPOCH: i32 = 0;
pub const CLOSE_EPOCH: i32 = -1;

/// Partitions to fetch, with their names.
pub type Partitions = BTreeMap<PartitionId, TopicPartition>;

#[derive(Debug)]
pub struct InFlight {
    pub call: Call,
    pub sent_at: Instant,
    pub submissions: Vec<Submission>,
    /// Whether the broker may delay the response until records arrive.
    pub is_long_poll: bool,
}

#[derive(Debug)]
pub struct Session {
    /// Unique within the consumer.
    pub id: u64,
    pub link: LinkId,
    /// The epoch of the next request, or of the one in flight.
    pub epoch: i32,
    pub partitions: Partitions,
    pub queue: VecDeque<Submission>,
    pub in_flight: Option<InFlight>,
    /// The end of the backoff before acknowledgements are retried.
    pub not_before: Instant,
}

impl Session {
    pub fn new(id: u64, link: LinkId) -> Session {
        Session {
            id,
            link,
            epoch: OPEN_EPOCH,
            partitions: Partitions::new(),
            queue: VecDeque::new(),
            in_flight: None,
            not_before: Instant(0),
        }
    }

    pub fn advance_epoch(&mut self) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }

    /// Builds an incremental fetch for `wanted`, which must include the partitions of `submissions`. The caller sets
    /// the wait time and the record limit.
    pub fn fetch_request(
        &mut self,
        member: &Membership,
        options: &ShareConsumerOptions,
        wanted: Partitions,
        submissions: &[Submission],
    ) -> ShareFetchRequest {
        let mut listed = ranges_by_partition(submissions);
        for added in wanted.keys().filter(|id| !self.partitions.contains_key(id)) {
            listed.entry(*added).or_default();
        }
        let forgotten = self.partitions.keys().filter(|id| !wanted.contains_key(id)).map(|id| (*id, ()));
        let forgotten = by_topic(forgotten, |partition_index, ()| partition_index);
        self.partitions = wanted;
        let batch = |range: OffsetRange| share_fetch_request::AcknowledgementBatch {
            first_offset: range.first.0,
            last_offset: range.last.0,
            acknowledge_types: vec![range.wire_type()],
            ..Default::default()
        };
        let topics = by_topic(listed, |partition_index, ranges| FetchPartition {
            partition_index,
            acknowledgement_batches: ranges.into_iter().map(batch).collect(),
            ..Default::default()
        });
        let topic = |(topic_id, partitions)| FetchTopic { topic_id, partitions, ..Default::default() };
        let forgotten_topic = |(topic_id, partitions)| ForgottenTopic { topic_id, partitions, ..Default::default() };
        ShareFetchRequest {
            group_id: Some(member.group_id.clone()),
            member_id: Some(member.member_id.clone()),
            share_session_epoch: self.epoch,
            min_bytes: options.fetch_min_bytes,
            max_bytes: options.fetch_bytes_max,
            share_acquire_mode: i8::from(options.acquire_mode == AcquireMode::RecordLimit),
            topics: topics.into_iter().map(topic).collect(),
            forgotten_topics_data: forgotten.into_iter().map(forgotten_topic).collect(),
            ..Default::default()
        }
    }

    pub fn acknowledge_request(&self, member: &Membership, submissions: &[Submission]) -> ShareAcknowledgeRequest {
        let batch = |range: OffsetRange| share_acknowledge_request::AcknowledgementBatch {
            first_offset: range.first.0,
            last_offset: range.last.0,
            acknowledge_types: vec![range.wire_type()],
            ..Default::default()
        };
        let topics = by_topic(ranges_by_partition(submissions), |partition_index, ranges| AcknowledgePartition {
            partition_index,
            acknowledgement_batches: ranges.into_iter().map(batch).collect(),
            ..Default::default()
        });
        let topic = |(topic_id, partitions)| AcknowledgeTopic { topic_id, partitions, ..Default::default() };
        ShareAcknowledgeRequest {
            group_id: Some(member.group_id.clone()),
            member_id: Some(member.member_id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: submissions.iter().any(|submission| submission.purpose.is_renewal()),
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        }
    }
}

/// Brokers require each partition's ranges in ascending order.
fn ranges_by_partition(submissions: &[Submission]) -> BTreeMap<PartitionId, Vec<OffsetRange>> {
    let mut all: Vec<(PartitionId, OffsetRange)> = Vec::new();
    for submission in submissions {
        all.extend(submission.ranges.iter().map(|range| (submission.source.partition, *range)));
    }
    all.sort_by_key(|(_, range)| range.first);
    let mut merged = BTreeMap::new();
    for (partition, range) in all {
        range.append_to(merged.entry(partition).or_default());
    }
    merged
}

fn by_topic<T, P>(
    partitions: impl IntoIterator<Item = (PartitionId, T)>,
    entry: impl Fn(i32, T) -> P,
) -> BTreeMap<TopicId, Vec<P>> {
    group_by(partitions.into_iter().map(|((topic, partition), value)| (topic, entry(partition.0, value))))
}
