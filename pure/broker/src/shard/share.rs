//! Carries out the events of share partitions: calls to the share coordinator, cold reads and dead letters.

use crate::interface::ConnId;
use crate::interface::operation::{Acknowledge, Claim, ControllerOp, Outcome, PartitionOp, ShardOp};
use crate::interface::rpc::{Rpc, RpcChannel, RpcError};
use crate::interface::share::{Action, Member, Op};
use crate::shard::Shard;
use crate::shard::internal_requests::INTERNAL;
use crate::shard::requests::Step;
use crate::share::{Event, HostedId};
use bytes::Bytes;
use metadata::Refused;
use metadata::controller::Reply;
use types::{ErrorCode, TopicPartition};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ProduceRequest, ProduceResponse, Records};

/// How long the target may take to commit a batch of dead letters.
const COMMIT_MS: u16 = 10_000;
const PRODUCE_VERSION: i16 = 9;

impl Shard {
    /// Returns whether there was anything to do.
    pub(crate) fn route_share_events(&mut self) -> bool {
        let mut any = false;
        while let Some((id, event)) = self.shares.next_event() {
            any = true;
            match event {
                Event::State(command) => self.call_share_state(command, move |shard, reply| {
                    shard.shares.state_replied(&mut shard.context, &mut shard.replicas, id, reply);
                }),
                Event::Warm { partition, read } => {
                    let fetch = ShardOp::Partition { partition, op: PartitionOp::Fetch(read) };
                    let step = Step::one(fetch, move |_, outcome| {
                        let pieces = if let Outcome::Fetched(slice) = outcome { slice.pieces } else { Vec::new() };
                        let warm = ShardOp::Partition { partition, op: PartitionOp::Warm(pieces) };
                        Step::one(warm, move |shard: &mut Shard, _| {
                            shard.shares.warmed(&mut shard.context, &mut shard.replicas, id);
                            Step::Silent
                        })
                    });
                    self.run(INTERNAL, step);
                }
                Event::CreateTopic(topic) => {
                    let create = ControllerOp::CreateInternal(vec![topic]);
                    self.run_for_dead_letters(id, ShardOp::Controller(Box::new(create)));
                }
                Event::Produce { partition, records } => self.produce_dead_letters(id, partition, records),
            }
        }
        any
    }

    pub(crate) fn close_share_sessions(&mut self, connection: ConnId) {
        for (member, session) in self.shares.sessions.close_connection(connection) {
            let shard_ops = self.on_every_shard(&member, || Action::Closed(session));
            self.run_all_internal(shard_ops, |_, _| {});
        }
    }

    /// Notifies the partitions that a member has removed from its session.
    pub(crate) fn leave_share_session(&mut self, member: &Member, partitions: &[TopicPartition]) {
        let op = |partition: &TopicPartition| {
            let shard = self.context.shard_of(*partition);
            ShardOp::Share(Box::new(Op { shard, member: member.clone(), action: Action::Forgotten(*partition) }))
        };
        if !partitions.is_empty() {
            self.run_all_internal(partitions.iter().map(op).collect(), |_, _| {});
        }
    }

    pub(crate) fn on_every_shard(&self, member: &Member, action: impl Fn() -> Action) -> Vec<ShardOp> {
        let op = |shard| ShardOp::Share(Box::new(Op { shard, member: member.clone(), action: action() }));
        self.context.node.data_shards().map(op).collect()
    }

    fn produce_dead_letters(&mut self, id: HostedId, partition: TopicPartition, records: Bytes) {
        let leader = self.context.image.partition(partition).and_then(|state| state.leader);
        if leader == Some(self.context.node.id) {
            self.replicas.space.check_min_free_bytes(&mut self.context, &self.replicas.directories);
            let acknowledge = Some(Acknowledge::committed(self.context.now.at.plus_ms(COMMIT_MS.into())));
            let op = PartitionOp::Produce { records, acknowledge, claim: Claim::None };
            return self.run_for_dead_letters(id, ShardOp::Partition { partition, op });
        }
        let address = leader.and_then(|leader| self.context.broker_address(leader));
        let Some((to, topic)) = address.zip(self.context.image.topic(partition.topic)) else {
            return self.dead_letters_done(id, Err(Refused::new(ErrorCode::LEADER_NOT_AVAILABLE, "")));
        };
        let records = Some(Records::Bytes(records));
        let partition_data = vec![PartitionProduceData { index: partition.partition.0, records, ..Default::default() }];
        let topic_data = vec![TopicProduceData { name: topic.name.clone(), partition_data, ..Default::default() }];
        let request = &ProduceRequest { acks: -1, timeout_ms: COMMIT_MS.into(), topic_data, ..Default::default() };
        let timeout_ms = 2 * u64::from(COMMIT_MS);
        let rpc = Rpc { to: &to, channel: RpcChannel::DeadLetters, version: PRODUCE_VERSION, request, timeout_ms };
        self.send_rpc(&rpc, move |shard, response| shard.dead_letters_done(id, produce_result(response)));
    }

    fn run_for_dead_letters(&mut self, id: HostedId, shard_op: ShardOp) {
        self.run_internal(shard_op, move |shard, outcome| {
            let result = match outcome {
                Outcome::Produced(_) => Ok(()),
                Outcome::Controller(Reply::CreateTopics(topics)) => {
                    topics.into_iter().try_for_each(|(_, created)| created.map(drop))
                }
                other => Err(other.into_refused()),
            };
            shard.dead_letters_done(id, result);
        });
    }

    fn dead_letters_done(&mut self, id: HostedId, result: Result<(), Refused>) {
        self.shares.dead_letters_done(&mut self.context, &mut self.replicas, id, result);
    }
}

fn produce_result(response: Result<ProduceResponse, RpcError>) -> Result<(), Refused> {
    let response = response.map_err(|error| Refused::new(ErrorCode::NETWORK_EXCEPTION, error.to_string()))?;
    match response.responses.first().and_then(|topic| topic.partition_responses.first()) {
        Some(result) if result.error_code.is_ok() => Ok(()),
        Some(result) => Err(Refused::new(result.error_code, result.error_message.as_deref().unwrap_or_default())),
        None => Err(Refused::new(ErrorCode::UNKNOWN_SERVER_ERROR, "the response has no partition")),
    }
}
