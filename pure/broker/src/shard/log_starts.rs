//! Requests the log start offsets of partitions that another broker leads.

use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::rpc::{Rpc, RpcChannel, latest_offsets_request};
use crate::shard::Shard;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, NodeId, Offset, PartitionIndex, TopicPartition};

const LIST_OFFSETS_VERSION: i16 = 7;
const EARLIEST: i64 = -2;
const TIMEOUT_MS: u64 = 2_000;

impl Shard {
    /// Notes that a consumer did not get the partition's log start offset. Returns whether it should try again.
    pub(crate) fn awaits_log_start(&mut self, partition: TopicPartition) -> bool {
        self.coordinators.groups.unknown_starts.is_awaited(&mut self.context, partition)
    }

    pub(crate) fn found_log_start(&mut self, partition: TopicPartition) {
        self.coordinators.groups.unknown_starts.forget(partition);
    }

    /// `partitions` must be distinct.
    pub(super) fn request_log_starts(
        &mut self,
        leader: NodeId,
        partitions: &[TopicPartition],
        reply_to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(to) = &self.context.broker_address(leader) else {
            return Ready(Outcome::refused(ErrorCode::LEADER_NOT_AVAILABLE, ""));
        };
        let image = self.context.image.clone();
        let named = partitions.iter().filter_map(|it| Some((image.topic(it.topic)?.name.clone(), it.partition.0)));
        let mut request = latest_offsets_request(&Vec::from_iter(named));
        request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.timestamp = EARLIEST);
        let (channel, version) = (RpcChannel::LogStarts, LIST_OFFSETS_VERSION);
        self.send_rpc(
            &Rpc { to, channel, version, request: &request, timeout_ms: TIMEOUT_MS },
            move |shard, response| {
                let mut starts = Vec::new();
                for listed in response.iter().flat_map(|it| &it.topics) {
                    let Some(topic) = image.topic_by_name(&listed.name).map(|it| it.id) else { continue };
                    for it in listed.partitions.iter().filter(|it| it.error_code.is_ok()) {
                        let partition = PartitionIndex(it.partition_index);
                        starts.push((TopicPartition { topic, partition }, Offset(it.offset)));
                    }
                }
                shard.context.done.push((reply_to, Outcome::LogStarts(starts)));
            },
        );
        Pending
    }
}
