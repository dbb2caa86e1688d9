//! Selects the versions in which a request can be sent, and decodes response frames.

use crate::connection::Range;
use crate::discovery::CONTROLLER_ENDPOINTS;
use bytes::Bytes;
use types::codec::Reader;
use types::{ErrorCode, TopicId};
use wire::create_topics_request::CreatableTopic;
use wire::{ApiKey, ApiVersionsResponse, Body, Request, Response, ResponseHeader};

/// The highest version of a request that this library supports.
pub fn version_max(key: ApiKey) -> i16 {
    let last = *key.versions().end();
    match key {
        // Version 5 only adds the ids of the expected cluster and node, which are not sent.
        ApiKey::ApiVersions => 4,
        // Version 6 needs topic ids, and offsets are given by topic name.
        ApiKey::TxnOffsetCommit => 5,
        _ if key.last_is_unstable() => last - 1,
        _ => last,
    }
}

/// The versions that can express this request. Older ones lack some of its fields, so a broker would do something else.
pub fn versions_of(request: &Request) -> Range {
    let least = match request {
        Request::ListOffsets(body) => {
            let timestamps =
                body.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.timestamp);
            let least = |timestamp| match timestamp {
                -3 => 7,
                -4 => 8,
                -5 => 9,
                _ => 0,
            };
            timestamps.map(least).max().unwrap_or(0)
        }
        // The broker's default partition count and replication factor (KIP-464).
        Request::CreateTopics(body) => {
            let left_out = |topic: &CreatableTopic| topic.num_partitions < 0 || topic.replication_factor < 0;
            let has_default = |topic: &CreatableTopic| topic.assignments.is_empty() && left_out(topic);
            if body.topics.iter().any(has_default) { 4 } else { 0 }
        }
        // Static members (KIP-345).
        Request::JoinGroup(body) if body.group_instance_id.is_some() => 5,
        Request::DescribeCluster(request) if request.endpoint_type == CONTROLLER_ENDPOINTS => 1,
        _ => 0,
    };
    (least, if has_topics_without_ids(request) { last_with_names(request.key()) } else { i16::MAX })
}

/// The last version that identifies topics by name instead of by id.
pub fn last_with_names(key: ApiKey) -> i16 {
    match key {
        ApiKey::Produce | ApiKey::Fetch => 12,
        ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
        _ => i16::MAX,
    }
}

/// Whether a topic has no id: it is unknown, or its cluster assigns none, as ZooKeeper clusters before
/// `inter.broker.protocol.version` 2.8.
fn has_topics_without_ids(request: &Request) -> bool {
    let lacks_id = |id: &TopicId| id.is_zero();
    match request {
        Request::Produce(body) => body.topic_data.iter().any(|topic| lacks_id(&topic.topic_id)),
        Request::Fetch(body) => body.topics.iter().any(|topic| lacks_id(&topic.topic_id)),
        Request::OffsetCommit(body) => body.topics.iter().any(|topic| lacks_id(&topic.topic_id)),
        Request::OffsetFetch(body) => {
            let topics = body.groups.iter().flat_map(|group| group.topics.iter().flatten());
            topics.into_iter().any(|topic| lacks_id(&topic.topic_id))
        }
        _ => false,
    }
}

/// Whether the request gets no response, which is true only of Produce with `acks=0`.
pub fn expects_no_response(request: &Request) -> bool {
    matches!(request, Request::Produce(produce) if produce.acks == 0)
}

/// Decodes a response frame, without its length prefix, into its correlation id and body.
pub fn decode(key: ApiKey, version: i16, frame: Bytes) -> Option<(i32, Response)> {
    let mut reader = Reader::new(frame);
    let header = ResponseHeader::decode(&mut reader, key.response_header_version(version)).ok()?;
    // A broker that does not support the ApiVersions version responds in version 0.
    let mut peek = reader.clone();
    if key == ApiKey::ApiVersions && peek.i16().ok()? == ErrorCode::UNSUPPORTED_VERSION.0 {
        let response = ApiVersionsResponse::decode(&mut reader, 0).ok()?;
        return Some((header.correlation_id, Response::ApiVersions(response)));
    }
    let response = Response::decode(key, &mut reader, version).ok()?;
    reader.finish().ok()?;
    Some((header.correlation_id, response))
}

#[cfg(test)]
mod tests {
    use super::*;
    use wire::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use wire::offset_commit_request::OffsetCommitRequestTopic;
    use wire::{CreateTopicsRequest, JoinGroupRequest, ListOffsetsRequest, OffsetCommitRequest};

    fn least(request: impl Into<Request>) -> i16 {
        versions_of(&request.into()).0
    }

    #[test]
    fn versions_that_cannot_express_a_request_are_excluded() {
        let at = |timestamp| {
            let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { partitions, ..Default::default() }];
            least(ListOffsetsRequest { topics, ..Default::default() })
        };
        assert_eq!([-1, -2, -3, -4, -5, 1_700_000_000_000].map(at), [0, 0, 7, 8, 9, 0]);
        let new = |num_partitions, replication_factor| {
            let topics = vec![CreatableTopic { num_partitions, replication_factor, ..Default::default() }];
            least(CreateTopicsRequest { topics, ..Default::default() })
        };
        assert_eq!([new(3, 2), new(3, -1), new(-1, 2)], [0, 4, 4]);
        let commit = |topic_id| {
            let topics = vec![OffsetCommitRequestTopic { topic_id, ..Default::default() }];
            versions_of(&OffsetCommitRequest { topics, ..Default::default() }.into()).1
        };
        assert_eq!([commit(TopicId::ZERO), commit(types::Uuid([7; 16]))], [9, i16::MAX]);
        let join = |group_instance_id| least(JoinGroupRequest { group_instance_id, ..Default::default() });
        assert_eq!([join(None), join(Some("one".into()))], [0, 5]);
    }
}
