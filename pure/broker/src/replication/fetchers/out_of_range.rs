//! Handles OFFSET_OUT_OF_RANGE and OFFSET_MOVED_TO_TIERED_STORAGE on a follower: lists the leader's start and end offsets,
//! then truncates or restarts the log.

use super::RETRY_MS;
use crate::context::Context;
use crate::interface::rpc::{Address, Rpc, RpcChannel};
use crate::replicas::Replicas;
use crate::replication::Replication;
use replica::{FetchPosition, OutOfRange};
use types::{NodeId, Offset, Text, TopicPartition};
use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::{ListOffsetsRequest, ListOffsetsResponse};

/// A lookup of the leader's start and end offsets, for a follower whose position is outside the leader's log.
#[derive(Clone)]
pub(crate) struct Range {
    pub leader: NodeId,
    pub to: Address,
    pub topic: Text,
    pub partition: TopicPartition,
    pub position: FetchPosition,
}

const LIST_OFFSETS_VERSION: i16 = 9;
const TIMEOUT_MS: u64 = 10_000;

impl Range {
    /// The ListOffsets timestamps for the log start offset, the local log start offset and the log end offset.
    pub const EARLIEST: i64 = -2;
    pub const EARLIEST_LOCAL: i64 = -4;
    pub const LATEST: i64 = -1;

    pub fn request(&self, follower: NodeId, timestamp: i64) -> ListOffsetsRequest {
        let part = ListOffsetsPartition {
            partition_index: self.partition.partition.0,
            current_leader_epoch: self.position.leader_epoch.0,
            timestamp,
            ..Default::default()
        };
        let topics = vec![ListOffsetsTopic { name: self.topic.clone(), partitions: vec![part], ..Default::default() }];
        ListOffsetsRequest { replica_id: follower.0, topics, ..Default::default() }
    }

    pub fn rpc<'a>(&'a self, request: &'a ListOffsetsRequest) -> Rpc<'a, ListOffsetsRequest> {
        Rpc {
            to: &self.to,
            channel: RpcChannel::Replica,
            version: LIST_OFFSETS_VERSION,
            request,
            timeout_ms: TIMEOUT_MS,
        }
    }

    pub fn listed_offset(response: ListOffsetsResponse) -> Option<Offset> {
        let part = response.topics.first()?.partitions.first()?;
        (part.error_code.is_ok() && part.offset >= 0).then_some(Offset(part.offset))
    }
}

impl Replication {
    /// Pauses the partition and queues a lookup of the leader's offsets.
    pub(super) fn request_range(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        partition: TopicPartition,
    ) {
        self.pause_part(context, leader, partition, RETRY_MS);
        let (Some(to), Some(topic)) = (context.broker_address(leader), context.image.topic(partition.topic)) else {
            return;
        };
        let topic = topic.name.clone();
        if let Some(position) = replicas.get(partition).and_then(|replica| replica.fetch_position()) {
            self.ranges.push(Range { leader, to, topic, partition, position });
        }
    }

    /// Takes the lookups to send.
    pub(crate) fn take_ranges(&mut self) -> Vec<Range> {
        std::mem::take(&mut self.ranges)
    }

    pub(crate) fn range_starts_locally(&mut self, range: &Range, local_start: Offset) {
        if let Some(part) = self.part_of(range.leader, range.partition) {
            (part.local_start, part.start) = (Some(local_start), None);
        }
    }

    pub(crate) fn range_starts(&mut self, range: &Range, start: Offset) {
        if let Some(part) = self.part_of(range.leader, range.partition) {
            part.start = Some(start);
        }
    }

    /// With the leader's end offset known too, truncates or restarts the follower's log.
    pub(crate) fn range_ends(&mut self, context: &mut Context, replicas: &mut Replicas, range: &Range, end: Offset) {
        let Range { leader, partition, position, .. } = *range;
        let starts = self.part_of(leader, partition).and_then(|part| part.start.take().zip(part.local_start.take()));
        let (now, leader_epoch, is_held) = (context.now, position.leader_epoch, replicas.is_held(partition));
        let replica = replicas.get(partition).filter(|_| !is_held);
        let replica = replica.filter(|replica| replica.fetch_position() == Some(position));
        if let (Some((start, local_start)), Some(replica)) = (starts, replica) {
            let bounds = OutOfRange { leader_epoch, start_offset: local_start, end_offset: end };
            let truncated = match start < local_start {
                true => replica.truncate_for_remote(now, &bounds),
                false => replica.out_of_range(now, &bounds),
            };
            if start < local_start && truncated.as_ref().is_ok_and(|truncated| *truncated <= local_start) {
                replicas.restart_behind_remote(context, partition, leader_epoch, start..local_start);
            }
            let has_moved = matches!(truncated, Ok(end) if end != position.offset);
            self.on_truncated(context, replicas, leader, partition, truncated);
            if let Some(part) = self.part_of(leader, partition).filter(|_| has_moved) {
                part.pause_until = None;
            }
        }
    }
}
