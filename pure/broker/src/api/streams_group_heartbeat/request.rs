//! Converts a StreamsGroupHeartbeat request into the coordinator's command.

use coordinator::generated::StreamsGroupTopologyValue;
use coordinator::generated::streams_group_member_metadata_value::Endpoint;
use coordinator::generated::streams_group_target_assignment_member_value::TaskIds;
use coordinator::generated::streams_group_topology_value::{CopartitionGroup, Subtopology, TopicConfig, TopicInfo};
use coordinator::group::command::Failure;
use coordinator::group::streams::{Assignment, Heartbeat, TaskOffsets};
use types::ErrorCode;
use wire::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_request as request};

const UNCHANGED_TIMEOUT: i32 = -1;

/// Leaves out the topology and the client's identity. Only the ids and task offsets are detached: the coordinator keeps nothing else
/// except through its records.
pub(super) fn heartbeat(body: StreamsGroupHeartbeatRequest) -> Result<Heartbeat, Failure> {
    let invalid = |message| Err(Failure::new(ErrorCode::INVALID_REQUEST, message));
    let owned = match (body.active_tasks, body.standby_tasks, body.warmup_tasks) {
        (None, None, None) => None,
        (Some(active), Some(standby), Some(warmup)) => {
            Some(Assignment { active: task_ids(active), standby: task_ids(standby), warmup: task_ids(warmup) })
        }
        _ => return invalid("Active, standby and warm-up tasks must be sent together."),
    };
    Ok(Heartbeat {
        group: body.group_id.detached(),
        member: body.member_id.detached(),
        member_epoch: body.member_epoch,
        endpoints_epoch: body.endpoint_information_epoch,
        instance: body.instance_id,
        rack: body.rack_id,
        rebalance_timeout_ms: Some(body.rebalance_timeout_ms).filter(|ms| *ms != UNCHANGED_TIMEOUT),
        owned,
        task_offsets: body.task_offsets.map(task_offsets).transpose()?,
        task_end_offsets: body.task_end_offsets.map(task_offsets).transpose()?,
        process: body.process_id,
        endpoint: body.user_endpoint.map(|it| Endpoint { host: it.host, port: it.port, ..Default::default() }),
        client_tags: body.client_tags.map(|tags| tags.into_iter().map(|tag| (tag.key, tag.value)).collect()),
        shutdown_application: body.shutdown_application,
        ..Heartbeat::default()
    })
}

fn task_offsets(list: Vec<request::TaskOffset>) -> Result<TaskOffsets, Failure> {
    TaskOffsets::new(list.into_iter().map(|task| (task.subtopology_id, task.partition, task.offset)))
}

fn task_ids(list: Vec<request::TaskIds>) -> Vec<TaskIds> {
    let convert = |ids: request::TaskIds| TaskIds {
        subtopology_id: ids.subtopology_id,
        partitions: ids.partitions,
        ..Default::default()
    };
    list.into_iter().map(convert).collect()
}

pub(super) fn topology(topology: request::Topology) -> StreamsGroupTopologyValue {
    let subtopologies = topology.subtopologies.into_iter().map(subtopology).collect();
    StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies, ..Default::default() }
}

fn subtopology(subtopology: request::Subtopology) -> Subtopology {
    let group = |group: request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics,
        source_topic_regex: group.source_topic_regex,
        repartition_source_topics: group.repartition_source_topics,
        ..Default::default()
    };
    Subtopology {
        subtopology_id: subtopology.subtopology_id,
        source_topics: subtopology.source_topics,
        source_topic_regex: subtopology.source_topic_regex,
        state_changelog_topics: subtopology.state_changelog_topics.into_iter().map(topic).collect(),
        repartition_sink_topics: subtopology.repartition_sink_topics,
        repartition_source_topics: subtopology.repartition_source_topics.into_iter().map(topic).collect(),
        copartition_groups: subtopology.copartition_groups.into_iter().map(group).collect(),
        ..Default::default()
    }
}

fn topic(topic: request::TopicInfo) -> TopicInfo {
    let config = |config: request::KeyValue| TopicConfig { key: config.key, value: config.value, ..Default::default() };
    TopicInfo {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.into_iter().map(config).collect(),
        ..Default::default()
    }
}
