//! Connects the share coordinators and their persister to the shard's other modules.

use crate::coordinators::share_state::{Action, call_op, reply_of, rpc};
use crate::interface::operation::{ControllerOp, Outcome, PartitionOp, ReplyTo, ShardOp, UPLOAD_WAIT_MAX_MS};
use crate::interface::share_state::{Op, Timer};
use crate::shard::Shard;
use coordinator::group::share::{Next, StateRequest};
use coordinator::share_state::{Command, Reply};
use metadata::names::SHARE_GROUP_STATE;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, NodeId, PartitionIndex, ShardId, Text, TopicPartition};

impl Shard {
    /// Runs a command on its share coordinator, wherever that is. `then` runs once, after this call has returned.
    /// After COORDINATOR_NOT_AVAILABLE the command may or may not have taken effect.
    pub(crate) fn call_share_state(&mut self, command: Command, then: impl FnOnce(&mut Shard, Reply) + Send + 'static) {
        self.run_internal(call_op(command), |shard, outcome| then(shard, reply_of(outcome)));
    }

    pub(crate) fn share_state_owner(&self, op: &Op) -> ShardId {
        match op {
            Op::Local { partition, .. } => self.owner_of(SHARE_GROUP_STATE, *partition),
            Op::Call(_) | Op::EndOffsets { .. } => self.context.me,
        }
    }

    pub(crate) fn perform_share_state(&mut self, op: Op, to: ReplyTo) -> Poll<Outcome> {
        match op {
            Op::Local { partition, command } => {
                self.coordinators.share_state.perform(&mut self.context, &mut self.replicas, partition, command, to)
            }
            Op::Call(command) => {
                self.coordinators.share_state.persister.submit(self.context.now.at, command, to);
                Pending
            }
            Op::EndOffsets { leader, partitions } => self.request_end_offsets(leader, &partitions, to),
        }
    }

    fn request_end_offsets(&mut self, leader: NodeId, partitions: &[TopicPartition], to: ReplyTo) -> Poll<Outcome> {
        let Some(address) = self.context.broker_address(leader) else {
            return Ready(Outcome::refused(ErrorCode::LEADER_NOT_AVAILABLE, ""));
        };
        let name = |topic| self.topic_name(topic).unwrap_or_default();
        let named: Vec<(Text, i32)> = partitions.iter().map(|one| (name(one.topic), one.partition.0)).collect();
        let encoded = rpc::encode_end_offsets(&self.context, &address, &named);
        let then = Box::new(move |shard: &mut Shard, response| {
            shard.context.done.push((to, Outcome::EndOffsets(rpc::decode_end_offsets(&named, response))));
        });
        self.peers.send_rpc(&mut self.context, encoded, then);
        Pending
    }

    pub(crate) fn share_state_timer(&mut self, timer: Timer) {
        match timer {
            Timer::Coordinators => self.coordinators.share_state.host.tick(&mut self.context, &mut self.replicas),
            Timer::Retry => self.coordinators.share_state.persister.end_backoffs(self.context.now.at),
            Timer::Prune => {
                let pruning = &mut self.coordinators.share_state.pruning;
                for (partition, before) in pruning.take_flushed(&mut self.context, &mut self.replicas) {
                    // After a failure the next interval tries again.
                    let upload_until = self.context.now.at.plus_ms(UPLOAD_WAIT_MAX_MS);
                    let op = PartitionOp::DeleteRecords { before, upload_until };
                    self.run_internal(ShardOp::Partition { partition, op }, |_, _| {});
                }
            }
        }
    }

    /// Returns whether there was anything to do.
    pub(crate) fn route_share_state_events(&mut self) -> bool {
        let had_effects = self.coordinators.share_state.run_effects(&mut self.context, &mut self.replicas);
        if !self.coordinators.share_state.persister.has_work() {
            return had_effects;
        }
        while let Some(action) = self.coordinators.share_state.persister.next_action(&mut self.context) {
            self.run_persister_action(action);
        }
        true
    }

    fn run_persister_action(&mut self, action: Action) {
        match action {
            Action::CreateTopic => {
                let create = ControllerOp::AutoCreate(vec![Text::from_static(SHARE_GROUP_STATE)]);
                self.run_internal(ShardOp::Controller(Box::new(create)), |shard, _| {
                    shard.coordinators.share_state.persister.topic_requested();
                });
            }
            Action::Local { partition, call } => {
                let op = Op::Local { partition, command: call.command.clone() };
                self.run_internal(ShardOp::ShareState(Box::new(op)), |shard, outcome| {
                    shard.coordinators.share_state.persister.complete(&mut shard.context, call, reply_of(outcome));
                });
            }
            Action::Send { to, route, calls } => {
                let encoded = rpc::encode(&self.context, &to, route.kind, &route.group, &calls);
                let then = Box::new(move |shard: &mut Shard, response| {
                    let replies = rpc::decode(route.kind, calls, response);
                    shard.coordinators.share_state.persister.complete_request(&mut shard.context, &route, replies);
                });
                self.peers.send_rpc(&mut self.context, encoded, then);
            }
        }
    }

    /// Returns whether there was anything to do.
    pub(crate) fn route_group_effects(&mut self) -> bool {
        let effects = self.coordinators.groups.host.take_effects();
        let has_effects = !effects.is_empty();
        for (partition, effect) in effects {
            self.run_share_effect(partition, effect);
        }
        has_effects
    }

    /// Runs the commands of a share group, and returns their replies to its coordinator.
    fn run_share_effect(&mut self, partition: PartitionIndex, StateRequest { ticket, commands }: StateRequest) {
        self.run_all_internal(commands.into_iter().map(call_op).collect(), move |shard, outcomes| {
            let completed = Next::Completed(ticket, outcomes.into_iter().map(reply_of).collect());
            shard.coordinators.groups.host.go_on(&mut shard.context, &mut shard.replicas, partition, completed);
        });
    }
}
