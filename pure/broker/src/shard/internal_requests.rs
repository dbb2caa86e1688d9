//! Operations that the shard starts itself: checkpoints, shutdown, replica fetches and requests to the controller.

use crate::interface::operation::{ControllerOp, Outcome, PartitionOp, ShardOp};
use crate::interface::{ConnId, Message, Output};
use crate::membership::producer_ids;
use crate::replication::Range;
use crate::requests::SlotId;
use crate::shard::Shard;
use crate::shard::requests::Step;
use metadata::controller::Reply;
use types::{Offset, ShardId, TopicPartition};

/// The slot of operations that belong to no client request.
pub(crate) const INTERNAL: SlotId = SlotId { connection: ConnId(u64::MAX), number: 0 };

impl Shard {
    /// Gathers the rows of all shards, if a checkpoint is needed now.
    pub(crate) fn drive_checkpoints(&mut self) {
        if !self.checkpoints.begin_round(&mut self.context) {
            return;
        }
        let shard_ops = self.context.node.data_shards().map(|shard| ShardOp::Checkpoint { shard }).collect();
        let step = Step::all(shard_ops, |shard: &mut Shard, outcomes| {
            let rows = outcomes.into_iter().map(|outcome| match outcome {
                Outcome::Checkpoint(rows) => Some(rows),
                _ => None,
            });
            shard.checkpoints.gathered(&mut shard.context, rows.collect());
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    /// Lets a replica continue after the next checkpoint. One that fails is repeated anyway, and must not block the replica.
    pub(crate) fn await_checkpoint(&mut self, partition: TopicPartition, move_id: Option<u64>) {
        let step = Step::one(ShardOp::AwaitCheckpoint, move |shard: &mut Shard, _| {
            shard.replicas.checkpointed(&mut shard.context, partition, move_id);
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    /// Stops all shards, once membership allows it.
    pub(crate) fn leave(&mut self) {
        if !self.context.stopping && self.membership.may_leave(&mut self.context) {
            self.context.broadcast(|| Message::Stop);
            self.stop();
        }
    }

    /// Persists the state that lets the next start skip recovery, then reports that this shard has stopped.
    pub(crate) fn stop(&mut self) {
        if std::mem::replace(&mut self.context.stopping, true) {
            return;
        }
        self.replicas.expire_validations(&mut self.context);
        self.replicas.release_delayed(&mut self.context);
        self.membership.close(&mut self.context);
        self.route_membership_events();
        self.replicas.close(&mut self.context);
    }

    /// Shard 0 closes its logs last, and then stores the rows of all shards.
    pub(crate) fn finish_stopping(&mut self) {
        let is_first = self.context.me == ShardId(0);
        if is_first && !self.checkpoints.may_finish(&self.context) {
            return;
        }
        let Some((rows, recovered)) = self.replicas.finish_closing(&mut self.context) else { return };
        if is_first {
            self.checkpoints.shard_closed(rows, recovered);
            self.checkpoints.finish(&mut self.context, self.membership.last_broker_epoch());
        } else {
            self.context.send_to_shard(ShardId(0), Message::Closed { rows, recovered });
        }
        self.context.out.push(Output::Stopped);
    }

    /// Refunds bytes that the leader throttle counted but that did not fit in the response to a follower.
    pub(crate) fn count_as_unsent(&mut self, unsent: Vec<(TopicPartition, u64)>) {
        if unsent.is_empty() {
            return;
        }
        let shard_op = |(partition, bytes)| ShardOp::Partition { partition, op: PartitionOp::Unsent { bytes } };
        self.run(INTERNAL, Step::all(unsent.into_iter().map(shard_op).collect(), |_, _| Step::Silent));
    }

    /// Sends pending directory assignments to the controller.
    pub(crate) fn send_assignments(&mut self) {
        if let Some(command) = self.replicas.next_assignments(&self.context) {
            let step = Step::one(ShardOp::controller(command), |shard: &mut Shard, outcome| {
                shard.replicas.assigned_by(&mut shard.context, outcome);
                Step::Silent
            });
            self.run(INTERNAL, step);
        }
    }

    /// Requests producer ids before they run out.
    pub(crate) fn prefetch_producer_ids(&mut self) {
        if self.context.stopping || self.context.is_control_shard() || !self.membership.producer_ids.begin_request() {
            return;
        }
        let step = Step::one(producer_ids::allocate(&self.context), |shard: &mut Shard, outcome| {
            let ids = match outcome {
                Outcome::Controller(Reply::AllocateProducerIds(ids)) => ids.ok(),
                _ => None,
            };
            shard.membership.producer_ids.on_response(ids.as_ref());
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    /// Sends pending ISR changes to the controller.
    pub(crate) fn send_proposals(&mut self) {
        let Some(proposals) = self.replication.next_proposals(&mut self.context) else {
            return;
        };
        let shard_op = ShardOp::Controller(Box::new(ControllerOp::AlterPartition(proposals.clone())));
        let step = Step::one(shard_op, move |shard: &mut Shard, outcome| {
            shard.replication.proposed(&mut shard.context, &mut shard.replicas, proposals, outcome);
            Step::Silent
        });
        self.run(INTERNAL, step);
    }

    /// Sends the next request of each fetcher that is ready.
    pub(crate) fn run_fetchers(&mut self) {
        while self.replication.has_work()
            && let Some(fetch) = self.replication.next_fetch(&mut self.context, &mut self.replicas)
        {
            let from = (fetch.leader, fetch.channel);
            self.send_rpc(&fetch.rpc(), move |shard, result| {
                shard.replication.on_fetch_response(&mut shard.context, &mut shard.replicas, from, result);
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
