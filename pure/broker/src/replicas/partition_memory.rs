//! Charges the partitions to the memory budget, and leaves empty replicas unopened on a broker that has far too many.
//!
//! The controller refuses partitions that do not fit, but an earlier release may have accepted them, or the budget was lowered.
//! Such a broker must still start, or nobody could delete them. A replica with a directory is always opened.
//!
//! Replicas are left out once the partitions need more than 80 % of the budget, beginning with the largest topics.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use crate::replicas::metadata_updates::Placed;
use metadata::footprint::{REPLICA_BYTES, UNIT_BYTES};
use std::collections::BTreeSet;
use types::memory::{Lease, Pool, SETTING};
use types::{ShardId, TopicId};

pub(super) struct PartitionMemory {
    lease: Lease,
    /// The topics with replicas that this shard has not opened.
    unopened: BTreeSet<TopicId>,
}

impl PartitionMemory {
    pub fn new(context: &Context) -> PartitionMemory {
        PartitionMemory { lease: context.node.memory.lease(Pool::Partitions), unopened: BTreeSet::new() }
    }

    /// Shard 0 charges the whole node.
    pub fn charge(&mut self, context: &Context) {
        if context.me == ShardId(0) {
            self.lease.resize(needed_bytes(context));
        }
    }

    /// Whether an empty replica stays unopened, on a shard that hosts so many others. An overloaded broker opens them up to an
    /// eighth of its budget.
    pub fn postpones(&mut self, context: &Context, place: &Placed, hosted: usize) -> bool {
        let bytes = hosted * usize::from(context.node.data_shard_count()) * REPLICA_BYTES;
        let postpones = bytes > context.node.memory.bytes() / 8
            && is_overloaded(context)
            && !metadata::names::is_internal(&place.topic);
        self.unopened.extend(postpones.then_some(place.partition.topic));
        postpones
    }

    /// The topics whose replicas can be opened now.
    pub fn take_unopened(&mut self, context: &Context) -> BTreeSet<TopicId> {
        if is_overloaded(context) { BTreeSet::new() } else { std::mem::take(&mut self.unopened) }
    }

    /// It is only a warning, because a node that is not ready would get no request to delete a topic.
    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        (!self.unopened.is_empty()).then(|| {
            let text = format!(
                "this broker's {} replicas need {} MiB, which is too much for its memory budget, so most of the empty ones are not served. \
                 Delete topics, or raise its memory limit or {SETTING}",
                context.image.replica_count(context.node.id),
                needed_bytes(context) >> 20
            );
            HealthIssue::note("unopened_replicas", text)
        })
    }
}

pub(super) fn is_overloaded(context: &Context) -> bool {
    needed_bytes(context) > context.node.memory.bytes().max(UNIT_BYTES) / 5 * 4
}

fn needed_bytes(context: &Context) -> usize {
    context.image.footprint(context.image.replica_count(context.node.id))
}
