//! Routes the events of replicas, coordinators and membership to the modules that react to them.

use crate::coordinators;
use crate::interface::Message;
use crate::interface::operation::{Outcome, ShardOp};
use crate::interface::rpc::{Rpc, RpcChannel, RpcError, decode_result};
use crate::membership;
use crate::replicas;
use crate::requests::peers::Completions;
use crate::shard::Shard;
use types::{NodeId, ShardId};
use wire::Call;

impl Shard {
    /// Routes the replicas' events to the other modules.
    pub(crate) fn route_replica_events(&mut self) {
        for events in self.replicas.take_events() {
            match events {
                replicas::Event::Follows { partition, leader: Some(leader) } => {
                    self.replication.follow(&self.context, &mut self.replicas, partition, leader)
                }
                replicas::Event::Follows { partition, leader: None } => {
                    self.replication.stop_following(partition, None)
                }
                replicas::Event::MayFetch(partition) => self.replication.resume_follower(&mut self.replicas, partition),
                replicas::Event::MayAppend(partition) => {
                    self.coordinators.resume_loading(&mut self.context, &mut self.replicas, partition)
                }
                replicas::Event::Coordinates { partition, leads } => {
                    self.coordinators.lead(&mut self.context, &mut self.replicas, partition, leads)
                }
                replicas::Event::Marked { partition, producer, commit } => {
                    self.coordinators.groups.end_transaction(partition.partition, producer, commit)
                }
                replicas::Event::Fired { waiter, code } => {
                    if !self.shares.fired(&mut self.context, &mut self.replicas, waiter) {
                        self.coordinators.fired(&mut self.context, &mut self.replicas, waiter, code);
                    }
                }
                replicas::Event::AwaitsStartCheckpoint { partition, start } => {
                    self.after_checkpoint(move |shard| {
                        shard.replicas.start_checkpointed(&mut shard.context, partition, start);
                    });
                }
                replicas::Event::AwaitsPurgeCheckpoint(partition) => {
                    self.after_checkpoint(move |shard| {
                        shard.replicas.purge_checkpointed(&mut shard.context, partition)
                    });
                }
                replicas::Event::AwaitsCheckpoint { partition, move_id } => {
                    // One that fails is repeated anyway, and must not block the replica.
                    self.run_internal(ShardOp::AwaitCheckpoint, move |shard, _| match move_id {
                        Some(id) => shard.replicas.move_checkpointed(&mut shard.context, partition, id),
                        None => shard.replicas.restart_given_up(&mut shard.context, partition),
                    });
                }
                replicas::Event::DirectoryFailed(directory) => {
                    self.checkpoints.directory_failed(&mut self.context, directory);
                    self.membership.note_failures(self.replicas.directories.failed_ids());
                    // A heartbeat at once, so that the leaderships in the directory move without delay.
                    self.membership.tick_lifecycle_in(&mut self.context, 0);
                }
            }
        }
    }

    /// Runs the operations and RPCs of the transaction coordinators.
    pub(crate) fn route_transaction_events(&mut self) {
        while let Some(events) = self.coordinators.transactions.next_event() {
            match events {
                coordinators::Event::Perform { shard_ops, then } => {
                    self.run_all_internal(shard_ops, |shard, outcomes| {
                        then(&mut shard.coordinators.transactions, &mut shard.context, &mut shard.replicas, outcomes);
                    });
                }
                coordinators::Event::SendRpc { encoded, then } => {
                    let then = Box::new(|shard: &mut Shard, result| {
                        then(&mut shard.coordinators.transactions, &mut shard.context, &mut shard.replicas, result)
                    });
                    self.peers.send_rpc(&mut self.context, encoded, then);
                }
            }
        }
    }

    /// Routes the events of cluster membership.
    pub(crate) fn route_membership_events(&mut self) {
        while let Some(events) = self.membership.next_event() {
            match events {
                membership::Event::Image { image, delta } => self.apply_image(image, &delta),
                membership::Event::ActiveController { last } => {
                    // A machine that lost power did not close its connections, so requests would wait seconds for their
                    // timeouts.
                    for channel in
                        [RpcChannel::Heartbeat, RpcChannel::Controller, RpcChannel::Conditions, RpcChannel::Forward]
                    {
                        let completions = last.as_ref().map(|to| self.peers.give_up_on(&mut self.context, channel, to));
                        types::mark!(
                            "request-to-former-controller",
                            completions.as_ref().is_some_and(|it| !it.is_empty())
                        );
                        self.complete_rpcs(completions.unwrap_or_default());
                    }
                    self.retry_forwarding();
                    if self.context.me == ShardId(0) {
                        self.report_condition();
                    }
                    self.membership.producer_ids.allow_retry();
                }
                membership::Event::Decide(shard_op) => {
                    self.run_internal(ShardOp::Controller(Box::new(shard_op)), |shard, outcome| {
                        shard.membership.on_lifecycle_response(&mut shard.context, outcome);
                    });
                }
                membership::Event::SendRpc { encoded, then } => {
                    let then =
                        Box::new(|shard: &mut Shard, result| then(&mut shard.membership, &mut shard.context, result));
                    self.peers.send_rpc(&mut self.context, encoded, then);
                }
                membership::Event::Probed => self.peers.close_idle(&mut self.context, RpcChannel::Probe),
                membership::Event::Joining(joining) => self.checkpoints.set_joining(joining),
                membership::Event::Leave => self.leave(),
            }
        }
    }

    /// A connection that carried a broker's heartbeats is closed.
    pub(crate) fn heartbeats_ended(&mut self, broker: NodeId, epoch: i64) {
        if !self.membership.is_active_controller(&self.context) || self.context.stopping {
            return;
        }
        if self.context.me == ShardId(0) {
            self.heartbeats_lost(broker, epoch);
        } else {
            self.context.send_to_shard(ShardId(0), Message::Suspect { broker, epoch });
        }
    }

    pub(crate) fn heartbeats_lost(&mut self, broker: NodeId, epoch: i64) {
        self.replication.suspect(&mut self.context, broker);
        self.membership.heartbeats_lost(&mut self.context, broker, epoch);
    }

    /// Calls `then` once a paced checkpoint has succeeded, however many fail before.
    fn after_checkpoint(&mut self, then: impl FnOnce(&mut Shard) + Send + 'static) {
        self.run_internal(ShardOp::AwaitPacedCheckpoint, move |shard, outcome| match outcome {
            Outcome::Changed => then(shard),
            _ => shard.after_checkpoint(then),
        });
    }

    /// Sends a request to another node. `then` is called once, with the response or the error.
    pub(crate) fn send_rpc<C: Call>(
        &mut self,
        rpc: &Rpc<'_, C>,
        then: impl FnOnce(&mut Shard, Result<C::Response, RpcError>) + Send + 'static,
    ) {
        let encoded = rpc.encode(&self.context.node.peer_name);
        let then = Box::new(move |shard: &mut Shard, result| then(shard, decode_result::<C>(result)));
        self.peers.send_rpc(&mut self.context, encoded, then);
    }

    /// Runs the callbacks of completed RPCs.
    pub(crate) fn complete_rpcs(&mut self, completions: Completions<Shard>) {
        for (then, result) in completions {
            then(self, result);
        }
    }
}
