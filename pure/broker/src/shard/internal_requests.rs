//! Operations that the shard starts itself: checkpoints, replica fetches and requests to the controller.

use crate::interface::ConnId;
use crate::interface::operation::{ControllerOp, Outcome, PartitionOp, ShardOp};
use crate::membership::producer_ids;
use crate::replication::Range;
use crate::requests::SlotId;
use crate::shard::Shard;
use crate::shard::requests::Step;
use metadata::controller::Reply;
use types::{Offset, TopicPartition};

/// The slot of operations that belong to no client request.
pub(crate) const INTERNAL: SlotId = SlotId { connection: ConnId(u64::MAX), number: 0 };

impl Shard {
    /// Runs an operation on the shard that owns it. `then` runs here, possibly before this call returns.
    pub(super) fn run_internal(&mut self, op: ShardOp, then: impl FnOnce(&mut Shard, Outcome) + Send + 'static) {
        self.run_all_internal(vec![op], |shard, mut outcomes| then(shard, outcomes.remove(0)));
    }

    pub(super) fn run_all_internal(
        &mut self,
        ops: Vec<ShardOp>,
        then: impl FnOnce(&mut Shard, Vec<Outcome>) + Send + 'static,
    ) {
        let step = Step::all(ops, |shard, outcomes| {
            then(shard, outcomes);
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    /// Gathers the rows of all shards, if a checkpoint is needed now.
    pub(crate) fn drive_checkpoints(&mut self) {
        if !self.checkpoints.begin_round(&mut self.context) {
            return;
        }
        let shard_ops = self.context.node.data_shards().map(|shard| ShardOp::Checkpoint { shard }).collect();
        self.run_all_internal(shard_ops, |shard, outcomes| {
            let rows = outcomes.into_iter().map(|outcome| match outcome {
                Outcome::Checkpoint(rows) => Some(rows),
                _ => None,
            });
            shard.checkpoints.gathered(&mut shard.context, rows.collect());
        });
    }

    /// Refunds bytes that the leader throttle counted but that did not fit in the response to a follower.
    pub(crate) fn count_as_unsent(&mut self, unsent: Vec<(TopicPartition, u64)>) {
        if unsent.is_empty() {
            return;
        }
        let shard_op = |(partition, bytes)| ShardOp::Partition { partition, op: PartitionOp::Unsent { bytes } };
        self.run_all_internal(unsent.into_iter().map(shard_op).collect(), |_, _| {});
    }

    /// Sends pending directory assignments to the controller.
    pub(crate) fn send_assignments(&mut self) {
        if let Some(command) = self.replicas.next_assignments(&self.context) {
            self.run_internal(ShardOp::controller(command), |shard, outcome| {
                shard.replicas.assigned_by(&mut shard.context, outcome);
            });
        }
    }

    /// Requests producer ids before they run out.
    pub(crate) fn prefetch_producer_ids(&mut self) {
        if self.context.stopping || self.context.is_control_shard() || !self.membership.producer_ids.begin_request() {
            return;
        }
        self.run_internal(producer_ids::allocate(&self.context), |shard, outcome| {
            let ids = match outcome {
                Outcome::Controller(Reply::AllocateProducerIds(ids)) => ids.ok(),
                _ => None,
            };
            shard.membership.producer_ids.on_response(ids.as_ref());
        });
    }

    /// Sends pending ISR changes to the controller.
    pub(crate) fn send_proposals(&mut self) {
        let Some(proposals) = self.replication.next_proposals(&mut self.context) else {
            return;
        };
        let shard_op = ShardOp::Controller(Box::new(ControllerOp::AlterPartition(proposals.clone())));
        self.run_internal(shard_op, move |shard, outcome| {
            shard.replication.proposed(&mut shard.context, &mut shard.replicas, proposals, outcome);
        });
    }

    /// Sends the next request of each fetcher that is ready.
    pub(crate) fn run_fetchers(&mut self) {
        while self.replication.has_work()
            && let Some(fetch) = self.replication.next_fetch(&mut self.context, &mut self.replicas)
        {
            let (leader, channel) = (fetch.leader, fetch.channel);
            self.send_rpc(&fetch.rpc(), move |shard, result| {
                shard.replication.on_fetch_response(&mut shard.context, &mut shard.replicas, leader, channel, result);
                shard.send_range_requests();
            });
        }
    }

    pub(super) fn send_range_requests(&mut self) {
        for range in self.replication.take_ranges() {
            // All at once: if segments are deleted quickly, a start offset that arrives late is already outdated. The
            // log start comes after the local start, so that a deletion between the two cannot look like remote
            // records.
            self.request_bound(&range, Range::EARLIEST_LOCAL, |shard, range, start| {
                shard.replication.range_starts_locally(range, start)
            });
            self.request_bound(&range, Range::EARLIEST, |shard, range, start| {
                shard.replication.range_starts(range, start)
            });
            self.request_bound(&range, Range::LATEST, |shard, range, end| {
                shard.replication.range_ends(&mut shard.context, &mut shard.replicas, range, end);
            });
        }
    }

    fn request_bound(
        &mut self,
        range: &Range,
        bound: i64,
        then: impl FnOnce(&mut Shard, &Range, Offset) + Send + 'static,
    ) {
        let (request, pending) = (range.request(self.context.node.id, bound), range.clone());
        self.send_rpc(&range.rpc(&request), move |shard, response| {
            if let Some(offset) = response.ok().and_then(Range::listed_offset) {
                then(shard, &pending, offset);
            }
        });
    }
}
