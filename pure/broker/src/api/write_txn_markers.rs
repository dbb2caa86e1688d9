//! WriteTxnMarkers 0 to 2: a coordinator or an administrator writes transaction markers to partitions that this broker
//! leads.
//!
//! 2 carries the transaction version, which says whether the producer epoch was bumped (KIP-1228).

use super::authorization::Caller;
use super::transactions::producer;
use super::{Outcome, PartitionOp, Request, Shard, ShardOp, Step};
use crate::coordinators::txn_markers::leader_epochs;
use crate::interface::operation::Marker;
use crate::interface::rpc::{Attempt, DECIDED_AT_TAG, LEADER_EPOCHS_TAG, tagged};
use ::metadata::acl::Operation;
use types::{ErrorCode, LeaderEpoch, PartitionIndex, Timestamp, TopicId};
use wire::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use wire::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use wire::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

/// How long a marker may wait for its followers. The coordinator sends it again.
const COMMIT_MS: u64 = 9_000;

pub(crate) fn start(shard: &mut Shard, request: Request, body: WriteTxnMarkersRequest) -> Step {
    let by = shard.context.now.at.plus_ms(COMMIT_MS);
    let allowed = Caller::of(shard, &request).may_on_cluster_or(shard, Operation::ClusterAction, Operation::Alter);
    let mut shard_ops = Vec::new();
    for entry in &body.markers {
        let fields = &entry.unknown_tagged_fields;
        let epochs = tagged(fields, LEADER_EPOCHS_TAG).map(i64::from_be_bytes);
        let is_stale = epochs.is_some_and(|epochs| leader_epochs(&shard.context, entry).is_none_or(|own| epochs < own));
        let allowed = allowed.and(if is_stale { Err(ErrorCode::NOT_LEADER_OR_FOLLOWER) } else { Ok(()) });
        let marker = Marker {
            producer: producer(entry.producer_id, entry.producer_epoch),
            commit: entry.transaction_result,
            coordinator_epoch: LeaderEpoch(entry.coordinator_epoch),
            bumped_epoch: entry.transaction_version >= 2,
            decided_at: tagged(fields, DECIDED_AT_TAG).map(i64::from_be_bytes).map(Timestamp),
            attempt: Attempt::from_fields(fields),
            leader_epoch: None,
        };
        for topic in &entry.topics {
            let shard_op = |index: &i32| {
                let resolve = |()| shard.resolve(TopicId::ZERO, &topic.name, PartitionIndex(*index));
                let resolved = allowed.and_then(resolve);
                // The sum was compared with this shard's image. The partition checks that its epoch has not advanced since.
                let state = epochs.and(resolved.ok()).and_then(|partition| shard.context.image.partition(partition));
                let marker = Marker { leader_epoch: state.map(|state| state.leader_epoch), ..marker };
                ShardOp::of_partition(resolved, PartitionOp::Mark { marker, by })
            };
            shard_ops.extend(topic.partition_indexes.iter().map(shard_op));
        }
    }
    Step::all(shard_ops, move |shard, outcomes| {
        // Should two senders share an id by chance, the failure advances this one's attempt until it is admitted.
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::Overtaken)) {
            return Step::Close("a transaction marker arrived on a connection that its sender has replaced".to_owned());
        }
        let mut outcomes = outcomes.into_iter();
        let mut part = |partition_index: i32| {
            let error_code = match outcomes.next() {
                Some(Outcome::Produced(_)) => ErrorCode::NONE,
                Some(other) => other.into_failure().0,
                None => ErrorCode::UNKNOWN_SERVER_ERROR,
            };
            shard.context.metrics.error(request.key, error_code);
            WritableTxnMarkerPartitionResult { partition_index, error_code, ..Default::default() }
        };
        let mut topic = |topic: WritableTxnMarkerTopic| WritableTxnMarkerTopicResult {
            name: topic.name,
            partitions: topic.partition_indexes.into_iter().map(&mut part).collect(),
            ..Default::default()
        };
        let marker = |marker: WritableTxnMarker| WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: marker.topics.into_iter().map(&mut topic).collect(),
            ..Default::default()
        };
        let markers = body.markers.into_iter().map(marker).collect();
        request.reply(&WriteTxnMarkersResponse { markers, ..Default::default() })
    })
}
