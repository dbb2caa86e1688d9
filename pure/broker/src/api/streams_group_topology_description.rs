//! StreamsGroupTopologyDescriptionUpdate 0 (KIP-1331).
//!
//! Kafka stores descriptions only through a Java plugin, and these are its responses without one. Clients send the request
//! when a heartbeat response asks for it, which never happens then.

use super::authorization::Caller;
use super::{Request, Shard, Step};
use ::metadata::GroupProtocol;
use ::metadata::acl::{Operation, ResourceType};
use types::{ErrorCode, Text};
use wire::{StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse};

const NO_PLUGIN: &str = "Topology descriptions are not stored, because that needs a Java plugin.";

pub(crate) fn start(shard: &mut Shard, request: Request, body: StreamsGroupTopologyDescriptionUpdateRequest) -> Step {
    let (error_code, error_message) = match shard.context.require_protocol(GroupProtocol::Streams) {
        Err(disabled) => (disabled.code, Some(Text::from(disabled.message))),
        Ok(()) => match Caller::of(shard, &request).may(shard, Operation::Read, ResourceType::Group, &body.group_id) {
            Err(denied) => (denied, None),
            Ok(()) => (ErrorCode::UNSUPPORTED_VERSION, Some(Text::from_static(NO_PLUGIN))),
        },
    };
    shard.context.metrics.error(request.key, error_code);
    request.reply(&StreamsGroupTopologyDescriptionUpdateResponse { error_code, error_message, ..Default::default() })
}
