//! Requests to an active controller on another node: registration, heartbeats, ISR changes, directory assignments,
//! reports of logs and uploads, producer ids and automatic topic creation. All but the reports use Kafka's APIs.

use crate::context::Context;
use crate::interface::backup::{PartitionUploads, UploadReport};
use crate::interface::balancer::LoadReport;
use crate::interface::condition::ConditionReport;
use crate::interface::operation::{ControllerOp, Outcome, ReplyTo};
use crate::interface::rpc::{METADATA_OFFSET_TAG, Rpc, RpcChannel, RpcError, software_request, tagged};
use crate::membership::Membership;
use crate::membership::broker_lifecycle::previous_epoch;
use crate::membership::condition_requests::{maintenance_request, reported_condition, reserved};
use crate::membership::metadata_store::MetadataStore;
use crate::probe;
use crate::raft::describe_request;
use metadata::controller::{
    Command, CreatedTopic, ElectionWait, Heartbeat, HeartbeatReply, IsrChange, LastStop, LogReport, NewTopic,
    PartitionState, ProducerIds, Reply, auto_topic,
};
use metadata::{Broker, Image, Refused};
use replica::IsrProposal;
use std::collections::BTreeMap;
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, LeaderEpoch, NodeId, PartitionIndex, ProducerId, Text, TopicId, TopicPartition, Uuid};
use wire::alter_partition_request::{BrokerState, PartitionData, TopicData};
use wire::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData as PlacedPartition, TopicData as PlacedTopic,
};
use wire::broker_registration_request::{Feature, Listener};
use wire::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::describe_quorum_response::ReplicaState;
use wire::report_load_request::{ReportedDirectory, ReportedReplica};
use wire::report_logs_request::{DamagedRange, EpochStart, ReportedLog};
use wire::report_uploads_request::ReportedUploads;
use wire::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AlterPartitionResponse, AssignReplicasToDirsRequest,
    AssignReplicasToDirsResponse, BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest,
    CreateTopicsResponse, ReportLogsRequest, ReportLogsResponse, ReportUploadsRequest,
};
use wire::{DescribeQuorumResponse, ReportLoadRequest};

const TIMEOUT_MS: u64 = 10_000;
/// Shorter than a session, so that a heartbeat to an unresponsive controller is retried in time.
const HEARTBEAT_TIMEOUT_MS: u64 = 3_000;
/// The next report is more useful than a late one, and its new connection may reach another shard than a stuck one.
const CONDITION_TIMEOUT_MS: u64 = 1_000;

impl Membership {
    pub(super) fn send_to_controller(
        &mut self,
        context: &mut Context,
        shard_op: ControllerOp,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        if self.controller_address().is_none() {
            return Ready(Outcome::refused(ErrorCode::NOT_CONTROLLER, "there is no active controller"));
        }
        let is_kafka = |id| context.image.is_kafka_broker(id);
        match shard_op {
            // Kafka's brokers look for the active controller only after this error.
            ControllerOp::Register { broker, .. } if !broker.is_vltava() => {
                return Ready(refusal(ErrorCode::NOT_CONTROLLER));
            }
            ControllerOp::Decide(
                Command::Heartbeat(Heartbeat { broker, .. })
                | Command::AllocateProducerIds { broker, .. }
                | Command::AssignReplicasToDirs { broker, .. },
            ) if broker != context.node.id && is_kafka(broker) => {
                return Ready(refusal(ErrorCode::NOT_CONTROLLER));
            }
            ControllerOp::Register { broker, last_stop }
                if context.given.has(setting!("controller.listener.names")) =>
            {
                self.identify_and_register(context, broker, last_stop, to);
            }
            ControllerOp::Register { broker, last_stop } => self.send_registration(context, &broker, last_stop, to),
            ControllerOp::Decide(Command::Heartbeat(heartbeat)) => self.send_heartbeat(context, heartbeat, to),
            ControllerOp::Decide(Command::AllocateProducerIds { broker, epoch }) => {
                let request =
                    AllocateProducerIdsRequest { broker_id: broker.0, broker_epoch: epoch, ..Default::default() };
                self.call_controller(context, RpcChannel::Controller, 0, &request, to, allocated);
            }
            ControllerOp::Decide(Command::AssignReplicasToDirs { broker, epoch, assignments }) => {
                let request = assignment_request(broker, epoch, &assignments);
                self.call_controller(context, RpcChannel::Controller, 0, &request, to, assigned);
            }
            // Kafka would close the connection, which other requests share.
            ControllerOp::Decide(
                Command::ReportLogs { .. } | Command::PlanElections { .. } | Command::AlterMirror(_),
            )
            | ControllerOp::ReportUploads(_)
            | ControllerOp::ReportLoad(_)
            | ControllerOp::ReportCondition(_)
            | ControllerOp::AlterMaintenance(_)
                if self.controller().is_some_and(|id| context.image.is_kafka_controller(id)) =>
            {
                return Ready(refusal(ErrorCode::UNSUPPORTED_VERSION));
            }
            ControllerOp::Decide(Command::ReportLogs { broker, epoch, reports, .. }) => {
                let logs = reports.into_iter().map(reported_log).collect();
                let request =
                    ReportLogsRequest { broker_id: broker.0, broker_epoch: epoch, logs, ..Default::default() };
                self.call_controller(context, RpcChannel::Controller, 0, &request, to, logs_reported);
            }
            // A forwarded report would look newer than it is.
            ControllerOp::ReportUploads(UploadReport { broker, .. })
            | ControllerOp::ReportLoad(LoadReport { broker, .. })
            | ControllerOp::ReportCondition(ConditionReport { broker, .. })
                if broker != context.node.id =>
            {
                return Ready(refusal(ErrorCode::NOT_CONTROLLER));
            }
            ControllerOp::ReportUploads(UploadReport { broker, wall, partitions }) => {
                let partitions = partitions.iter().map(reported_uploads).collect();
                let request = ReportUploadsRequest {
                    broker_id: broker.0,
                    timestamp_ms: wall.0,
                    partitions,
                    ..Default::default()
                };
                self.call_controller(context, RpcChannel::Controller, 0, &request, to, |it| accepted(it.error_code));
            }
            ControllerOp::ReportLoad(report) => {
                let request = reported_load(&report);
                self.call_controller(context, RpcChannel::Reports, 0, &request, to, |it| accepted(it.error_code));
            }
            ControllerOp::ReportCondition(report) => {
                let request = reported_condition(report);
                self.call_controller(context, RpcChannel::Conditions, 0, &request, to, |it| accepted(it.error_code));
            }
            ControllerOp::AlterMaintenance(request) => {
                self.call_controller(context, RpcChannel::Reports, 0, &maintenance_request(request), to, reserved);
            }
            ControllerOp::DescribeQuorum if self.quorum().is_none() => return Ready(self.describe_quorum(context)),
            ControllerOp::DescribeQuorum => {
                self.call_controller(context, RpcChannel::Reports, 1, &describe_request(), to, described_quorum);
            }
            ControllerOp::AlterPartition(proposals) => {
                if let Command::AlterPartition { broker, epoch, partitions } = Self::alter_partition(context, proposals)
                {
                    let request = isr_request(broker, epoch, &partitions);
                    self.call_controller(context, RpcChannel::Controller, 3, &request, to, altered);
                }
            }
            ControllerOp::AutoCreate(names) => {
                let voters = self.store().map_or(1, MetadataStore::members);
                let topic = |name| auto_topic(&context.image, &context.settings.values, name, voters);
                let topics = names.iter().map(topic).collect();
                self.create_topics(context, topics, to);
            }
            ControllerOp::CreateInternal(topics) => self.create_topics(context, topics, to),
            // Client requests are forwarded unchanged. One that gets here started before the controller changed.
            ControllerOp::Decide(_) => return Ready(Outcome::refused(ErrorCode::NOT_CONTROLLER, "")),
        }
        Pending
    }

    pub(super) fn alter_partition(context: &Context, proposals: Vec<(TopicPartition, IsrProposal)>) -> Command {
        let change = |(partition, proposal): (TopicPartition, IsrProposal)| IsrChange {
            partition,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch.0,
            isr: proposal.isr.iter().map(|(id, epoch)| (*id, (epoch.0 >= 0).then_some(epoch.0))).collect(),
            recovering: false,
        };
        Command::AlterPartition {
            broker: context.node.id,
            epoch: context.image.broker(context.node.id).map_or(-1, |broker| broker.epoch),
            partitions: proposals.into_iter().map(change).collect(),
        }
    }
}

fn failed(error: &RpcError) -> Outcome {
    Outcome::refused(ErrorCode::NOT_CONTROLLER, format!("request to the controller failed: {error}"))
}

fn refusal(code: ErrorCode) -> Outcome {
    Outcome::refused(code, "")
}

/// The outcome of a report.
fn accepted(code: ErrorCode) -> Outcome {
    if code.is_ok() { Outcome::Changed } else { refusal(code) }
}

impl Membership {
    /// A Kafka controller stores no format, so the registration records that it was made with one.
    fn identify_and_register(&mut self, context: &mut Context, mut broker: Broker, last_stop: LastStop, to: ReplyTo) {
        let Some(address) = &self.controller_address() else {
            return context.done.push((to, refusal(ErrorCode::NOT_CONTROLLER)));
        };
        let request = software_request(Default::default());
        let rpc = Rpc::to_controller(address, probe::FEATURES_VERSION, &request, TIMEOUT_MS);
        self.send_rpc(context, &rpc, move |membership, context, response| {
            let response = match response {
                Ok(response) => response,
                Err(error) => return context.done.push((to, failed(&error))),
            };
            let (name, min, max) = metadata::KAFKA_CONTROLLER_MARKER;
            if probe::is_kafka_controller(&response) && broker.features.iter().all(|(known, ..)| known != name) {
                broker.features.push((Text::from_static(name), min, max));
            }
            membership.send_registration(context, &broker, last_stop, to);
        });
    }

    fn send_registration(&mut self, context: &mut Context, broker: &Broker, last_stop: LastStop, to: ReplyTo) {
        types::mark!(
            "forwarded-registration-after-power-loss",
            broker.id != context.node.id && last_stop == LastStop::PowerLost
        );
        let listener = |endpoint: &metadata::Endpoint| Listener {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
            ..Default::default()
        };
        let feature = |(name, min, max): &(Text, i16, i16)| Feature {
            name: name.clone(),
            min_supported_version: *min,
            max_supported_version: *max,
            ..Default::default()
        };
        let request = BrokerRegistrationRequest {
            broker_id: broker.id.0,
            cluster_id: context.node.cluster_id.clone(),
            incarnation_id: broker.incarnation,
            listeners: broker.endpoints.iter().map(listener).collect(),
            features: broker.features.iter().map(feature).collect(),
            rack: broker.rack.clone(),
            log_dirs: broker.directories.clone(),
            previous_broker_epoch: previous_epoch(last_stop, broker.epoch),
            ..Default::default()
        };
        self.call_controller(context, RpcChannel::Controller, 4, &request, to, |response| match response.error_code {
            ErrorCode::NONE => Outcome::Controller(Reply::RegisterBroker(Ok(response.broker_epoch))),
            code @ ErrorCode::NOT_CONTROLLER => refusal(code),
            code => Outcome::Controller(Reply::RegisterBroker(Err(Refused::new(code, "")))),
        });
    }

    fn send_heartbeat(&mut self, context: &mut Context, heartbeat: Heartbeat, to: ReplyTo) {
        let request = BrokerHeartbeatRequest {
            broker_id: heartbeat.broker.0,
            broker_epoch: heartbeat.epoch,
            current_metadata_offset: heartbeat.metadata_offset.0,
            want_fence: heartbeat.want_fence,
            want_shut_down: heartbeat.want_shutdown,
            offline_log_dirs: heartbeat.offline_directories,
            cordoned_log_dirs: heartbeat.cordoned_directories,
            ..Default::default()
        };
        // Controllers that support cordons have version 2.
        let version = if request.cordoned_log_dirs.is_some() { 2 } else { 1 };
        self.call_controller_then(
            context,
            RpcChannel::Heartbeat,
            version,
            &request,
            to,
            |membership, now, response| {
                if let Some(bytes) = tagged(&response.unknown_tagged_fields, METADATA_OFFSET_TAG) {
                    membership.staleness.note_offset(now, types::Offset(i64::from_be_bytes(bytes)));
                }
                match response.error_code {
                    ErrorCode::NONE => Outcome::Controller(Reply::Heartbeat(Ok(HeartbeatReply {
                        is_caught_up: response.is_caught_up,
                        is_fenced: response.is_fenced,
                        should_shut_down: response.should_shut_down,
                    }))),
                    code => refusal(code),
                }
            },
        );
    }

    fn create_topics(&mut self, context: &mut Context, wanted: Vec<NewTopic>, to: ReplyTo) {
        let (mut topics, mut results) = (Vec::new(), Vec::new());
        for topic in wanted {
            let name = topic.name.clone();
            match creatable(&context.image, topic) {
                Ok(topic) => topics.push(topic),
                Err(refused) => results.push((name, Err(refused))),
            }
        }
        if topics.is_empty() {
            return context.done.push((to, Outcome::Controller(Reply::CreateTopics(results))));
        }
        let request = CreateTopicsRequest {
            topics,
            timeout_ms: i32::try_from(TIMEOUT_MS).unwrap_or(i32::MAX),
            ..Default::default()
        };
        self.call_controller(context, RpcChannel::Controller, 7, &request, to, move |response| {
            results.extend(created(response));
            Outcome::Controller(Reply::CreateTopics(results))
        });
    }

    fn call_controller<C: wire::Call>(
        &mut self,
        context: &mut Context,
        channel: RpcChannel,
        version: i16,
        request: &C,
        to: ReplyTo,
        read: impl FnOnce(C::Response) -> Outcome + Send + 'static,
    ) {
        self.call_controller_then(context, channel, version, request, to, |_, _, response| read(response));
    }

    fn call_controller_then<C: wire::Call>(
        &mut self,
        context: &mut Context,
        channel: RpcChannel,
        version: i16,
        request: &C,
        to: ReplyTo,
        read: impl FnOnce(&mut Membership, types::Instant, C::Response) -> Outcome + Send + 'static,
    ) {
        let Some(at) = self.controller_address() else {
            return context.done.push((to, refusal(ErrorCode::NOT_CONTROLLER)));
        };
        let timeout_ms = match channel {
            RpcChannel::Heartbeat => HEARTBEAT_TIMEOUT_MS,
            RpcChannel::Conditions => CONDITION_TIMEOUT_MS,
            _ => TIMEOUT_MS,
        };
        let rpc = Rpc { to: &at, channel, version, request, timeout_ms };
        self.send_rpc(context, &rpc, move |membership, context, result: Result<C::Response, RpcError>| {
            let outcome = match result {
                Ok(response) => read(membership, context.now.at, response),
                Err(error) => failed(&error),
            };
            context.done.push((to, outcome));
        });
    }
}

fn isr_request(broker: NodeId, epoch: i64, changes: &[IsrChange]) -> AlterPartitionRequest {
    let topic = |changes: &[IsrChange]| TopicData {
        topic_id: changes[0].partition.topic,
        partitions: changes.iter().map(isr_data).collect(),
        ..Default::default()
    };
    let topics = changes.chunk_by(|a, b| a.partition.topic == b.partition.topic).map(topic).collect();
    AlterPartitionRequest { broker_id: broker.0, broker_epoch: epoch, topics, ..Default::default() }
}

fn assignment_request(
    broker: NodeId,
    epoch: i64,
    assignments: &[(TopicPartition, Uuid)],
) -> AssignReplicasToDirsRequest {
    let mut directories: BTreeMap<Uuid, BTreeMap<TopicId, Vec<PlacedPartition>>> = BTreeMap::new();
    for (partition, directory) in assignments {
        let placed = PlacedPartition { partition_index: partition.partition.0, ..Default::default() };
        directories.entry(*directory).or_default().entry(partition.topic).or_default().push(placed);
    }
    let topic = |(topic_id, partitions)| PlacedTopic { topic_id, partitions, ..Default::default() };
    let directory = |(id, topics): (Uuid, BTreeMap<_, _>)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    AssignReplicasToDirsRequest {
        broker_id: broker.0,
        broker_epoch: epoch,
        directories: directories.into_iter().map(directory).collect(),
        ..Default::default()
    }
}

fn isr_data(change: &IsrChange) -> PartitionData {
    let state = |(id, epoch): &(NodeId, Option<i64>)| BrokerState {
        broker_id: id.0,
        broker_epoch: epoch.unwrap_or(-1),
        ..Default::default()
    };
    PartitionData {
        partition_index: change.partition.partition.0,
        leader_epoch: change.leader_epoch.0,
        new_isr_with_epochs: change.isr.iter().map(state).collect(),
        leader_recovery_state: i8::from(change.recovering),
        partition_epoch: change.partition_epoch,
        ..Default::default()
    }
}

fn reported_log(report: LogReport) -> ReportedLog {
    let epochs = report.epochs.iter();
    let epochs =
        epochs.map(|(epoch, start)| EpochStart { epoch: epoch.0, start_offset: start.0, ..Default::default() });
    let damage = report.damage.into_iter();
    let damage = damage.map(|it| DamagedRange { start_offset: it.start.0, end_offset: it.end.0, ..Default::default() });
    ReportedLog {
        topic_id: report.partition.topic,
        partition_index: report.partition.partition.0,
        leader_epoch: report.leader_epoch.0,
        condition: report.condition.code(),
        is_uploaded: report.is_uploaded,
        start_offset: report.start_offset.0,
        end_offset: report.end_offset.0,
        committed_offset: report.committed_offset.0,
        epochs: epochs.collect(),
        damage: damage.collect(),
        ..Default::default()
    }
}

fn reported_load(LoadReport { broker, epoch, voter_endpoint, load }: &LoadReport) -> ReportLoadRequest {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let directories = load.directories.iter().map(|it| ReportedDirectory {
        total_bytes: signed(it.total_bytes),
        usable_bytes: signed(it.usable_bytes),
        takes_replicas: it.takes_replicas,
        ..Default::default()
    });
    let replicas = load.replicas.iter().map(|(partition, it)| ReportedReplica {
        topic_id: partition.topic,
        partition_index: partition.partition.0,
        directory: i32::try_from(it.directory).unwrap_or(-1),
        size_bytes: signed(it.bytes),
        bytes_per_second: signed(it.bytes_per_second),
        ..Default::default()
    });
    ReportLoadRequest {
        broker_id: broker.0,
        broker_epoch: *epoch,
        voter_host: voter_endpoint.as_ref().map(|it| it.host.clone()).unwrap_or_default(),
        voter_port: voter_endpoint.as_ref().map_or(0, |it| it.port.into()),
        directories: directories.collect(),
        replicas: replicas.collect(),
        ..Default::default()
    }
}

/// Without the endpoints.
fn described_quorum(response: DescribeQuorumResponse) -> Outcome {
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let replica = |it: &ReplicaState| quorum::ReplicaView {
        id: NodeId(it.replica_id),
        directory: it.replica_directory_id,
        log_end_offset: types::Offset(it.log_end_offset),
        last_fetch: types::Timestamp(it.last_fetch_timestamp),
        last_caught_up: types::Timestamp(it.last_caught_up_timestamp),
    };
    Outcome::QuorumView(partition.filter(|it| it.error_code.is_ok()).map(|it| {
        Box::new(quorum::Description {
            leader: NodeId(it.leader_id),
            epoch: types::LeaderEpoch(it.leader_epoch),
            high_watermark: types::Offset(it.high_watermark),
            voters: it.current_voters.iter().map(replica).collect(),
            observers: it.observers.iter().map(replica).collect(),
            nodes: Vec::new(),
            listener: Text::default(),
        })
    }))
}

fn reported_uploads(
    &PartitionUploads { partition, leader_epoch, is_uploaded, progress, backlog }: &PartitionUploads,
) -> ReportedUploads {
    ReportedUploads {
        topic_id: partition.topic,
        partition_index: partition.partition.0,
        leader_epoch: leader_epoch.0,
        is_uploaded,
        age_ms: progress.age_ms.and_then(|ms| ms.try_into().ok()).unwrap_or(-1),
        manifest_id: progress.uploaded.map(|it| it.manifest.to_string().into()).unwrap_or_default(),
        start_offset: progress.uploaded.map_or(-1, |it| it.start.0),
        end_offset: progress.uploaded.map_or(-1, |it| it.end.0),
        high_watermark: backlog.map_or(-1, |it| it.high_watermark.0),
        has_open_transaction: backlog.is_some_and(|it| it.has_open_transaction),
        ..Default::default()
    }
}

fn logs_reported(response: ReportLogsResponse) -> Outcome {
    if !response.error_code.is_ok() {
        return refusal(response.error_code);
    }
    let waiting = response.waiting.into_iter().map(|it| {
        let start = (it.start_offset >= 0).then_some((LeaderEpoch(it.leader_epoch), types::Offset(it.start_offset)));
        (
            TopicPartition { topic: it.topic_id, partition: PartitionIndex(it.partition_index) },
            ElectionWait { reason: it.reason.to_string(), start },
        )
    });
    Outcome::Controller(Reply::ReportLogs(Ok(waiting.collect())))
}

fn allocated(response: wire::AllocateProducerIdsResponse) -> Outcome {
    if !response.error_code.is_ok() {
        return refusal(response.error_code);
    }
    let (first, count) = (ProducerId(response.producer_id_start), response.producer_id_len);
    Outcome::Controller(Reply::AllocateProducerIds(Ok(ProducerIds { first, count })))
}

fn assigned(response: AssignReplicasToDirsResponse) -> Outcome {
    if !response.error_code.is_ok() {
        return refusal(response.error_code);
    }
    let mut results = Vec::new();
    for directory in response.directories {
        for topic in directory.topics {
            for part in topic.partitions {
                let partition =
                    TopicPartition { topic: topic.topic_id, partition: PartitionIndex(part.partition_index) };
                results.push((partition, directory.id, part.error_code));
            }
        }
    }
    Outcome::Controller(Reply::AssignReplicasToDirs(Ok(results)))
}

fn altered(response: AlterPartitionResponse) -> Outcome {
    if !response.error_code.is_ok() {
        return refusal(response.error_code);
    }
    let parts = response.topics.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |part| {
            let partition = TopicPartition { topic: topic.topic_id, partition: PartitionIndex(part.partition_index) };
            let state = PartitionState {
                leader: (part.leader_id >= 0).then_some(NodeId(part.leader_id)),
                leader_epoch: LeaderEpoch(part.leader_epoch),
                isr: part.isr.iter().copied().map(NodeId).collect(),
                recovering: part.leader_recovery_state > 0,
                partition_epoch: part.partition_epoch,
            };
            (partition, if part.error_code.is_ok() { Ok(state) } else { Err(part.error_code) })
        })
    });
    Outcome::Controller(Reply::AlterPartition(Ok(parts.collect())))
}

/// The full specification of a topic: Kafka's controller treats an internal topic like any other.
fn creatable(image: &Image, topic: NewTopic) -> Result<CreatableTopic, Refused> {
    // The request cannot ask the controller to leave out fenced brokers.
    let (factor, alive) = (topic.replication_factor, image.alive_brokers().count());
    if topic.living_only && usize::try_from(factor).is_ok_and(|factor| factor > alive) {
        let message = format!("Unable to replicate the partition {factor} time(s): Only {alive} broker(s) are alive.");
        return Err(Refused::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
    }
    let config = |(name, value)| CreatableTopicConfig { name, value, ..Default::default() };
    Ok(CreatableTopic {
        name: topic.name,
        num_partitions: topic.partitions,
        replication_factor: factor,
        configs: topic.configs.into_iter().map(config).collect(),
        ..Default::default()
    })
}

fn created(response: CreateTopicsResponse) -> Vec<(Text, Result<CreatedTopic, Refused>)> {
    let topic = |topic: wire::create_topics_response::CreatableTopicResult| {
        let result = match topic.error_code {
            ErrorCode::NONE => Ok(CreatedTopic {
                id: topic.topic_id,
                partitions: topic.num_partitions,
                replication_factor: topic.replication_factor,
                configs: Vec::new(),
            }),
            code => Err(Refused::new(code, topic.error_message.map(|text| text.to_string()).unwrap_or_default())),
        };
        (topic.name, result)
    };
    response.topics.into_iter().map(topic).collect()
}
