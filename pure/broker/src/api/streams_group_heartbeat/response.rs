//! Converts the coordinator's reply into a StreamsGroupHeartbeat response.

use coordinator::generated::streams_group_target_assignment_member_value as stored;
use coordinator::group::command::Failure;
use coordinator::group::streams::{self, EndpointPartitions, HeartbeatReply, Partitions};
use types::Text;
use wire::StreamsGroupHeartbeatResponse;
use wire::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, Status, TaskIds, TopicPartition};

/// Messages quote the client's names, and clients cannot decode a string above 32,767 bytes.
const MESSAGE_BYTES_MAX: usize = 4_096;

pub(super) fn failure(failure: Failure) -> StreamsGroupHeartbeatResponse {
    let error_message = failure.message.as_deref().map(truncated);
    StreamsGroupHeartbeatResponse { error_code: failure.code, error_message, ..Default::default() }
}

pub(super) fn success(member_id: Text, reply: HeartbeatReply, version: i16) -> StreamsGroupHeartbeatResponse {
    let is_known = |status: &&streams::Status| version >= 1 || status.code != streams::StatusCode::MissingClientTags;
    let mut response = StreamsGroupHeartbeatResponse {
        member_id,
        member_epoch: reply.member_epoch,
        heartbeat_interval_ms: reply.heartbeat_interval_ms,
        status: Some(reply.statuses.iter().filter(is_known).map(status).collect()),
        endpoint_information_epoch: reply.endpoints_epoch,
        partitions_by_user_endpoint: reply.endpoints.map(|endpoints| endpoints.into_iter().map(endpoint).collect()),
        ..Default::default()
    };
    if version >= 1 {
        response.task_offset_interval_ms = reply.task_offset_interval_ms;
        response.acceptable_recovery_lag = reply.acceptable_recovery_lag.unwrap_or(response.acceptable_recovery_lag);
    }
    if let Some(assignment) = reply.assignment {
        response.active_tasks = Some(task_ids(assignment.active));
        response.standby_tasks = Some(task_ids(assignment.standby));
        response.warmup_tasks = Some(task_ids(assignment.warmup));
    }
    response
}

fn truncated(message: &str) -> Text {
    Text::from(&message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)])
}

fn status(status: &streams::Status) -> Status {
    Status { status_code: status.code as i8, status_detail: truncated(&status.detail), ..Default::default() }
}

fn task_ids(list: Vec<stored::TaskIds>) -> Vec<TaskIds> {
    let convert = |ids: stored::TaskIds| TaskIds {
        subtopology_id: ids.subtopology_id,
        partitions: ids.partitions,
        ..Default::default()
    };
    list.into_iter().map(convert).collect()
}

fn endpoint(endpoint: EndpointPartitions) -> EndpointToPartitions {
    EndpointToPartitions {
        user_endpoint: Endpoint { host: endpoint.host, port: endpoint.port, ..Default::default() },
        active_partitions: topic_partitions(endpoint.active),
        standby_partitions: topic_partitions(endpoint.standby),
        ..Default::default()
    }
}

fn topic_partitions(partitions: Partitions) -> Vec<TopicPartition> {
    let topics = partitions.into_iter();
    topics.map(|(topic, set)| TopicPartition { topic, partitions: Vec::from_iter(set), ..Default::default() }).collect()
}
