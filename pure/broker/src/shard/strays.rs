//! Sends the requests that show whether a stray replica is obsolete.

use crate::interface::repair::PeerResponse;
use crate::interface::rpc::{Rpc, RpcChannel};
use crate::interface::strays::StrayRequest;
use crate::shard::Shard;
use crate::shard::repair::{TIMEOUT_MS, scrub, scrubbed};
use types::{LeaderEpoch, NodeId, Offset, Text, TopicPartition};
use wire::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{Call, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

impl Shard {
    pub(super) fn check_strays(&mut self) {
        match self.replicas.check_strays(&mut self.context) {
            None => {}
            Some(StrayRequest::EpochEnd { leader, partition, epoch, current_epoch }) => {
                let partitions = vec![OffsetForLeaderPartition {
                    partition: partition.partition.0,
                    current_leader_epoch: current_epoch.0,
                    leader_epoch: epoch.0,
                    ..Default::default()
                }];
                let topics =
                    vec![OffsetForLeaderTopic { topic: self.stray_topic(partition), partitions, ..Default::default() }];
                let request = OffsetForLeaderEpochRequest { topics, ..Default::default() };
                self.send_for_stray(leader, (&request, 4), |shard, response| {
                    shard.replicas.stray_epoch_ended(&mut shard.context, response.as_ref().and_then(epoch_end));
                });
            }
            Some(StrayRequest::Scrub { node, partition, request }) => {
                let request = scrub(self.stray_topic(partition), partition, request);
                self.send_for_stray(node, (&request, 0), |shard, response| {
                    let state = match response.as_ref().map(scrubbed) {
                        Some(PeerResponse::Scrub(state)) => Some(state),
                        Some(PeerResponse::Read(_) | PeerResponse::Failed) | None => None,
                    };
                    shard.replicas.stray_scrubbed(&mut shard.context, state);
                });
            }
        }
    }

    fn stray_topic(&self, partition: TopicPartition) -> Text {
        self.context.image.topic(partition.topic).map(|topic| topic.name.clone()).unwrap_or_default()
    }

    fn send_for_stray<C: Call>(
        &mut self,
        to: NodeId,
        (request, version): (&C, i16),
        then: impl FnOnce(&mut Shard, Option<C::Response>) + Send + 'static,
    ) {
        let Some(to) = &self.context.broker_address(to) else { return then(self, None) };
        let rpc = Rpc { to, channel: RpcChannel::Repair, version, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(&rpc, move |shard, result| then(shard, result.ok()));
    }
}

fn epoch_end(response: &OffsetForLeaderEpochResponse) -> Option<(LeaderEpoch, Offset)> {
    let result = response.topics.first()?.partitions.first().filter(|it| it.error_code.is_ok())?;
    Some((LeaderEpoch(result.leader_epoch), Offset(result.end_offset)))
}
