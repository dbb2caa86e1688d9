//! Writes commit and abort markers to each partition of a transaction, retrying until it has one or is deleted. Only
//! then does the transaction complete.
//!
//! A marker does not name its transaction. Before `transaction.version` 2, a producer keeps its epoch, so a copy that
//! arrives after the completion would end the next transaction. These rules prevent that:
//!
//! - Only a response to the newest *attempt* counts. One from before a reload of the coordinator does not show that
//!   the newer copy has arrived.
//! - A request names its `Markers::generation`. A partition that has received the retry refuses the copy that stayed in
//!   the failed connection (`replicas::marker_attempts`).
//! - It also names its `leader_epochs`, because a former leader that returns has not received the retry.
//! - A partition refuses a copy with an older coordinator epoch than it has seen.
//!
//! The partition applies the last three rules when it appends the marker, so they hold wherever the copy was delayed.
//! Nothing stops a deposed coordinator's copy if its successor had no marker left to write.

use crate::context::{Context, Deadline};
use crate::coordinators::transactions::{Event, by_topic, find};
use crate::coordinators::{Transactions, host};
use crate::interface::operation::{Marker, Outcome, PartitionOp, ShardOp};
use crate::interface::rpc::{ATTEMPT_TAG, DECIDED_AT_TAG, LEADER_EPOCHS_TAG, tagged_fields};
use crate::interface::rpc::{Address, Attempt, Rpc, RpcChannel, decode_result};
use crate::interface::{Level, LogFields};
use crate::replicas::Replicas;
use coordinator::transaction::{Coordinator, MarkerRequest, NamedPartition, Next};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Instant, NodeId, PartitionIndex, Text, Timestamp};
use wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

/// How long a partition may take to commit a marker.
const TIMEOUT_MS: u64 = 10_000;
/// The backoff before rejected markers are sent again.
const RETRY_MS: u64 = 50;
/// Leaders refuse markers during every election, so only a longer refusal is logged, and at most this often by a shard.
const WARNING_MS: u64 = 30_000;
const VERSION: i16 = 2;

/// A transactional id and its partition of `__transaction_state`.
type Key = (PartitionIndex, Text);

#[derive(Default)]
pub(super) struct Markers {
    in_flight: BTreeMap<Key, InFlight>,
    attempts: u64,
    /// The attempt that requests name. All transactions of this shard share it, and it advances when a request fails.
    generation: Option<Attempt>,
    retry_at: Option<Instant>,
    muted_until: Instant,
}

struct InFlight {
    /// With the partitions that have no marker yet.
    marking: MarkerRequest,
    /// Set only in a cluster with a bucket.
    decided_at: Option<Timestamp>,
    warn_at: Instant,
    attempt: u64,
    /// The number of nodes that have not responded to that attempt.
    pending_nodes: usize,
}

impl Markers {
    /// Drops a partition's markers after a leader change. Its next coordinator resumes from the log.
    pub fn forget(&mut self, partition: PartitionIndex) {
        self.in_flight.retain(|(of, _), _| *of != partition);
    }
}

impl Transactions {
    /// Starts writing the markers that the coordinators have requested. It must follow each call that lets one of them decide.
    pub(super) fn begin_marking(&mut self, context: &mut Context, replicas: &mut Replicas) {
        for (partition, marking) in self.host.take_effects() {
            let key = (partition, marking.id.clone());
            let coordinator = self.host.active(partition).filter(|_| context.image.has_used_bucket());
            let decided_at = coordinator.and_then(|coordinator| coordinator.decided_at(&marking.id));
            let warn_at = context.now.at.plus_ms(WARNING_MS);
            let in_flight = InFlight { marking, decided_at, warn_at, attempt: 0, pending_nodes: 0 };
            self.markers.in_flight.insert(key.clone(), in_flight);
            self.mark(context, replicas, key);
        }
    }

    /// Retries the markers that were rejected.
    pub(crate) fn mark_again(&mut self, context: &mut Context, replicas: &mut Replicas) {
        self.markers.retry_at = None;
        let waiting = self.markers.in_flight.iter().filter(|(_, in_flight)| in_flight.pending_nodes == 0);
        let waiting: Vec<Key> = waiting.map(|(key, _)| key.clone()).collect();
        for key in waiting {
            self.mark(context, replicas, key);
        }
    }

    /// Sends a transaction's markers to the leaders of all partitions that have none yet.
    fn mark(&mut self, context: &mut Context, replicas: &mut Replicas, key: Key) {
        let Some(InFlight { marking, decided_at, attempt, pending_nodes, .. }) = self.markers.in_flight.get_mut(&key)
        else {
            return;
        };
        // The leader epoch can advance while the coordinator stays loaded. If another broker led in between and wrote
        // markers, partitions would reject the epoch of the load forever.
        if let Some(replica) = host::place::<Coordinator>(context, key.0).and_then(|own| replicas.leader(own)) {
            marking.coordinator_epoch = replica.leader_epoch();
        }
        // A deleted partition needs no marker.
        marking.partitions.retain(|place| find(context, place).is_some());
        let mut by_leader: BTreeMap<NodeId, Vec<NamedPartition>> = BTreeMap::new();
        for place in &marking.partitions {
            let leader = find(context, place).and_then(|known| context.image.partition(known)?.leader);
            if let Some(leader) = leader {
                by_leader.entry(leader).or_default().push(place.clone());
            }
        }
        self.markers.attempts += 1;
        (*attempt, *pending_nodes) = (self.markers.attempts, by_leader.len());
        if by_leader.is_empty() {
            return self.on_results(context, replicas, &key, self.markers.attempts, Vec::new());
        }
        let MarkerRequest { producer, commit, coordinator_epoch, bumped_epoch, .. } = *marking;
        let marker = Marker {
            producer,
            commit,
            coordinator_epoch,
            bumped_epoch,
            decided_at: *decided_at,
            attempt: None,
            leader_epoch: None,
        };
        for (leader, places) in by_leader {
            match context.broker_address(leader) {
                _ if leader == context.node.id => self.mark_here(context, &key, marker, places),
                Some(to) => self.mark_at(context, &key, marker, &to, &places),
                // The broker has just left, and its partitions are about to get another leader.
                None => self.on_results(context, replicas, &key, self.markers.attempts, Vec::new()),
            }
        }
    }

    fn mark_here(&mut self, context: &Context, key: &Key, marker: Marker, places: Vec<NamedPartition>) {
        let by = context.now.at.plus_ms(TIMEOUT_MS);
        let shard_op = |place: &NamedPartition| match find(context, place) {
            Some(partition) => ShardOp::Partition { partition, op: PartitionOp::Mark { marker, by } },
            None => ShardOp::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, String::new()),
        };
        let shard_ops = places.iter().map(shard_op).collect();
        let (key, attempt) = (key.clone(), self.markers.attempts);
        let then = Box::new(move |it: &mut Transactions, context: &mut Context, replicas: &mut Replicas, outcomes| {
            let outcomes: Vec<Outcome> = outcomes;
            let codes = outcomes.into_iter().map(|outcome| match outcome {
                Outcome::Produced(_) => ErrorCode::NONE,
                other => other.into_failure().0,
            });
            it.on_results(context, replicas, &key, attempt, places.into_iter().zip(codes).collect());
        });
        self.events.push_back(Event::Perform { shard_ops, then });
    }

    fn mark_at(&mut self, context: &Context, key: &Key, marker: Marker, to: &Address, places: &[NamedPartition]) {
        let (key, attempt) = (key.clone(), self.markers.attempts);
        let first = Attempt::first(context.node.id, context.me.0.into(), context.now.wall);
        let generation = *self.markers.generation.get_or_insert(first);
        let request = &request(context, marker, places, generation);
        let rpc = Rpc { to, channel: RpcChannel::Markers, version: VERSION, request, timeout_ms: TIMEOUT_MS };
        let encoded = rpc.encode(&context.node.peer_name);
        let then = Box::new(move |it: &mut Transactions, context: &mut Context, replicas: &mut Replicas, response| {
            let response = decode_result::<WriteTxnMarkersRequest>(response);
            it.markers.generation = it.markers.generation.max(response.is_err().then(|| generation.next()));
            it.on_results(context, replicas, &key, attempt, response.map(results).unwrap_or_default());
        });
        self.events.push_back(Event::SendRpc { encoded, then });
    }

    /// Handles one node's results, which are empty if the request failed or could not be sent.
    fn on_results(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        key: &Key,
        attempt: u64,
        results: Vec<(NamedPartition, ErrorCode)>,
    ) {
        let Some(in_flight) = self.markers.in_flight.get_mut(key) else { return };
        if in_flight.attempt != attempt {
            return;
        }
        in_flight.pending_nodes = in_flight.pending_nodes.saturating_sub(1);
        // The partition can have a newer producer epoch only if this transaction has already ended there.
        let has_ended = |code: ErrorCode| code.is_ok() || code == ErrorCode::INVALID_PRODUCER_EPOCH;
        if context.now.at >= in_flight.warn_at.max(self.markers.muted_until)
            && let Some((place, code)) = results.iter().find(|(_, code)| !has_ended(*code))
        {
            self.markers.muted_until = context.now.at.plus_ms(WARNING_MS);
            warn_of_refusal(context, &key.1, place, *code);
        }
        let marked: BTreeSet<NamedPartition> =
            results.into_iter().filter(|(_, code)| has_ended(*code)).map(|(place, _)| place).collect();
        in_flight.marking.partitions.retain(|place| !marked.contains(place));
        if in_flight.marking.partitions.is_empty() {
            let next = Next::Marked(key.1.clone(), in_flight.marking.producer);
            self.markers.in_flight.remove(key);
            self.host.go_on(context, replicas, key.0, next);
            self.begin_marking(context, replicas);
        } else if in_flight.pending_nodes == 0 {
            context.set_timer_by(&mut self.markers.retry_at, context.now.at.plus_ms(RETRY_MS), Deadline::Markers);
        }
    }
}

fn warn_of_refusal(context: &mut Context, id: &Text, (topic, partition): &NamedPartition, code: ErrorCode) {
    let text = format!(
        "the transaction of `{id}` cannot complete, because the leader of {topic}-{partition} refuses its marker with {code}; \
         read_committed consumers of that partition wait while it is retried: see `vltava doctor`"
    );
    context.log_about(LogFields::partition(topic.clone(), *partition), Level::Warn, text);
}

fn request(context: &Context, marker: Marker, places: &[NamedPartition], sent: Attempt) -> WriteTxnMarkersRequest {
    let topic = |(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes, ..Default::default() };
    let topics = by_topic(places).into_iter().map(topic).collect();
    let mut entry = WritableTxnMarker {
        producer_id: marker.producer.id.0,
        producer_epoch: marker.producer.epoch.0,
        transaction_result: marker.commit,
        topics,
        coordinator_epoch: marker.coordinator_epoch.0,
        transaction_version: if marker.bumped_epoch { 2 } else { 0 },
        ..Default::default()
    };
    let decided_at = marker.decided_at.map(|at| (DECIDED_AT_TAG, at.0.to_be_bytes()));
    let epochs =
        (!marker.bumped_epoch).then(|| (LEADER_EPOCHS_TAG, leader_epochs(context, &entry).unwrap_or(0).to_be_bytes()));
    let attempt = epochs.map(|_| (ATTEMPT_TAG, sent.0.to_be_bytes()));
    entry.unknown_tagged_fields = tagged_fields([decided_at, attempt, epochs].into_iter().flatten());
    WriteTxnMarkersRequest { markers: vec![entry], ..Default::default() }
}

/// The sum of the leader epochs of a marker's partitions, which every change of a leader increases. `None` if one of them
/// does not exist, because a sum without it could hide such a change.
pub(crate) fn leader_epochs(context: &Context, marker: &WritableTxnMarker) -> Option<i64> {
    let places = marker.topics.iter().flat_map(|it| it.partition_indexes.iter().map(|at| (it.name.clone(), *at)));
    let partitions = places.map(|(name, at)| context.image.partition(find(context, &(name, PartitionIndex(at)))?));
    partitions.map(|it| Some(i64::from(it?.leader_epoch.0))).sum()
}

fn results(response: WriteTxnMarkersResponse) -> Vec<(NamedPartition, ErrorCode)> {
    let topics = response.markers.into_iter().flat_map(|marker| marker.topics);
    let parts = topics.flat_map(|topic| {
        let name = topic.name.detached();
        let place = move |index| (name.clone(), PartitionIndex(index));
        topic.partitions.into_iter().map(move |part| (place(part.partition_index), part.error_code))
    });
    parts.collect()
}
