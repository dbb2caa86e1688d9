//! Asks another broker which of the share groups that it coordinates have Kafka's defaults.

use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::rpc::{KAFKA_DEFAULTS_TAG, Rpc, RpcChannel};
use crate::shard::Shard;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, NodeId, Text};
use wire::ShareGroupDescribeRequest;

const VERSION: i16 = 1;
const TIMEOUT_MS: u64 = 2_000;

impl Shard {
    pub(super) fn request_group_defaults(
        &mut self,
        coordinator: NodeId,
        group_ids: Vec<Text>,
        reply_to: ReplyTo,
    ) -> Poll<Outcome> {
        let Some(to) = &self.context.broker_address(coordinator) else {
            return Ready(Outcome::refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, ""));
        };
        let mut request = ShareGroupDescribeRequest { group_ids, ..Default::default() };
        request.unknown_tagged_fields.push(KAFKA_DEFAULTS_TAG, bytes::Bytes::new());
        let channel = RpcChannel::GroupDefaults;
        let rpc = Rpc { to, channel, version: VERSION, request: &request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(&rpc, move |shard, response| {
            let groups = response.into_iter().flat_map(|it| it.groups);
            let marked = groups.filter(|it| it.unknown_tagged_fields.get(KAFKA_DEFAULTS_TAG).is_some());
            shard.context.done.push((reply_to, Outcome::GroupDefaults(marked.map(|it| it.group_id).collect())));
        });
        Pending
    }
}
