//! Groups ready batches by partition leader and sends Produce requests.

use super::idempotence::Identity;
use super::partition_queue::PartitionQueue;
use super::transaction::Transaction;
use super::{Acks, Producer, QueueId};
use crate::cluster::Target;
use crate::connection::ANY_VERSION;
use record::Codec;
use std::collections::BTreeMap;
use types::{Instant, NodeId, Now, ProducerEpoch, ProducerId, TopicId};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ProduceRequest, Records};

/// The first Produce version that supports zstd (KIP-110).
const PRODUCE_ZSTD_MIN: i16 = 7;

/// A batch in a request: its queue, and its topic's id when it was sent.
#[derive(Clone, Debug)]
pub(super) struct InFlightBatch {
    pub(super) queue_id: QueueId,
    pub(super) topic: TopicId,
    pub(super) serial: u64,
}

/// A Produce request in flight.
#[derive(Debug)]
pub(super) struct InFlightRequest {
    pub(super) batches: Vec<InFlightBatch>,
    /// When `delivery.timeout.ms` expires for the earliest of its batches.
    pub(super) deadline: Instant,
}

impl<T: Default> Producer<T> {
    pub(super) fn drive(&mut self, now: Now) {
        self.now = now.at;
        self.drive_transaction(now);
        if self.buffered_bytes == 0 {
            return;
        }
        self.drive_identity(now);
        let stamp = match self.identity {
            Identity::Disabled => Some(None),
            Identity::Known(id, epoch) => Some(Some((id, epoch))),
            Identity::Wanted | Identity::Requested(_) | Identity::Spent(..) => None,
        };
        let mut by_leader: BTreeMap<NodeId, Vec<QueueId>> = BTreeMap::new();
        let states = &self.topics.states;
        let waits = |queue: &PartitionQueue<T>| queue.waiting() > 0;
        self.topics.active.retain(|(at, partition)| states[*at].existing(*partition).is_some_and(waits));
        for queue_id in &self.topics.active {
            let state = &self.topics.states[queue_id.0];
            let is_admitted = |transaction: &Transaction| transaction.admits(&state.name, queue_id.1);
            let may_stamp = stamp.is_some() && self.transaction.as_ref().is_none_or(is_admitted);
            let is_due = |queue: &PartitionQueue<T>| queue.is_due(now.at, may_stamp, &self.options);
            if !state.existing(queue_id.1).is_some_and(is_due) {
                continue;
            }
            let known = self.cluster.partition(&state.name, queue_id.1);
            let leader = known.and_then(|partition| partition.leader).unwrap_or(NodeId(-1));
            by_leader.entry(leader).or_default().push(*queue_id);
        }
        if by_leader.remove(&NodeId(-1)).is_some() {
            self.cluster.refresh_soon(now.at);
        }
        for (leader, queue_ids) in by_leader {
            if self.cluster.load(now.at, leader).is_some_and(|load| load < self.options.in_flight_max)
                && self.barriers.has_room(leader)
            {
                self.send_to(now, leader, queue_ids, stamp.flatten());
            }
        }
    }

    fn send_to(
        &mut self,
        now: Now,
        leader: NodeId,
        mut due: Vec<QueueId>,
        identity: Option<(ProducerId, ProducerEpoch)>,
    ) {
        // Start at a random partition, so that a full request does not always omit the same ones.
        let first = usize::try_from(self.cluster.rng.below(due.len() as u64)).unwrap_or(0);
        due.rotate_left(first);
        let mut topics: BTreeMap<usize, TopicProduceData> = BTreeMap::new();
        let (mut room, mut taken, mut deadline) = (usize::MAX, Vec::new(), Instant(u64::MAX));
        let mut bytes = 0;
        let step_bytes = if self.options.acks == Acks::None { self.barriers.step_bytes() } else { usize::MAX };
        for queue_id in due {
            let state = &mut self.topics.states[queue_id.0];
            let first = state.queue(queue_id.1).take(now.at, identity, room, &mut self.metrics);
            let Some((serial, batch)) = first else { continue };
            deadline = deadline.min(state.queue(queue_id.1).deadline(serial));
            // The first batch is sent whatever its size; the broker enforces its own limit.
            room = room.min(self.options.request_bytes_max).min(step_bytes).saturating_sub(batch.len());
            bytes += batch.len();
            let topic_id = self.cluster.topic(&state.name).map_or(TopicId::ZERO, |known| known.id);
            let topic = topics.entry(queue_id.0).or_insert_with(|| TopicProduceData {
                name: state.name.clone(),
                topic_id,
                ..Default::default()
            });
            topic.partition_data.push(PartitionProduceData {
                index: queue_id.1.0,
                records: Some(Records::Bytes(batch)),
                ..Default::default()
            });
            taken.push(InFlightBatch { queue_id, topic: topic_id, serial });
        }
        if taken.is_empty() {
            return;
        }
        let acks = match self.options.acks {
            Acks::None => 0,
            Acks::Leader => 1,
            Acks::All => -1,
        };
        let timeout_ms = self.options.ack_timeout_ms.unwrap_or(self.options.cluster.request_timeout_ms);
        let timeout_ms = i32::try_from(timeout_ms).unwrap_or(i32::MAX);
        let topic_data = topics.into_values().collect();
        let transactional_id = self.options.transactional_id.clone();
        let request = ProduceRequest { transactional_id, acks, timeout_ms, topic_data, ..Default::default() };
        let mut versions = self.transaction.as_mut().map_or(ANY_VERSION, Transaction::produce_versions);
        if self.options.codec.0 == Codec::Zstd {
            versions.0 = versions.0.max(PRODUCE_ZSTD_MIN);
        }
        let call = self.cluster.call_in(now.at, Target::Node(leader), request, versions);
        self.metrics.requests_sent += 1;
        self.requests.insert(call, InFlightRequest { batches: taken, deadline });
        if self.options.acks == Acks::None {
            self.barriers.on_sent(now.at, &mut self.cluster, leader, bytes);
        }
    }
}
