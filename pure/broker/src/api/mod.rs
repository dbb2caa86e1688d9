//! Request handlers, usually one file per API key. Each decodes a request, turns it into shard operations and encodes
//! the response.
//!
//! Generated wire types stop here. Only `SERVED` is advertised.
//!
//! The keys from 10000 on are Vltava's own. ApiVersions lists only those from 10011 on, and only on request
//! (`wire::own_apis`).
//!
//! Besides the versions of Kafka 4.4, the broker serves these, which Kafka 4 removed (KIP-896): CreateTopics and
//! OffsetForLeaderEpoch 0 and 1; OffsetCommit 1; and version 0 of ListOffsets, DeleteTopics, DescribeConfigs,
//! DescribeLogDirs, AlterReplicaLogDirs, WriteTxnMarkers and the APIs for ACLs and delegation tokens. It converts such
//! a request before it forwards it, so the controller may run Kafka 4. Unlike in Kafka 3.9, DescribeConfigs 0 says
//! which values are defaults, and only the leader responds to ListOffsets 0.
//!
//! Produce 0 to 2 get `UNSUPPORTED_VERSION` and Fetch 0 to 3 close the connection, because they need message formats v0
//! and v1. OffsetCommit 0 and OffsetFetch 0 keep offsets in ZooKeeper, and get `UNSUPPORTED_VERSION` as in Kafka 3.9
//! with KRaft.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod allocate_producer_ids;
mod alter_configs;
mod alter_maintenance;
mod alter_mirror;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod api_versions;
mod append_mirrored;
mod assign_replicas_to_dirs;
mod audit;
mod authorization;
mod broker_heartbeat;
mod broker_registration;
mod check_stop;
mod client_quotas;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod controller_registration;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_diagnostics;
mod describe_groups;
mod describe_health;
mod describe_log_dirs;
mod describe_plan;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_usage;
mod disclosure;
mod elect_leaders;
mod end_txn;
mod endpoints;
mod envelope;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod init_producer_id;
mod join_group;
mod leader_hints;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_offsets_v0;
mod list_partition_reassignments;
mod list_transactions;
mod loggers;
mod metadata;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod plan_elections;
mod produce;
mod produce_in_transaction;
mod query_mirror;
mod quorum;
mod racks;
mod read_replica;
mod report_condition;
mod report_load;
mod report_logs;
mod report_uploads;
mod request_limits;
mod sasl;
mod scram_users;
mod scrub_replicas;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_offsets;
mod share_state;
mod split_request;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description;
mod sync_group;
mod telemetry;
mod transactional_ids;
mod transactions;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod write_txn_markers;

use crate::interface::operation::{ControllerOp, Outcome, PartitionOp, ShardOp};
use crate::interface::{Frame, Part};
use crate::requests::Refused;
use crate::requests::unsupported::{Cause, Unsupported};
use crate::requests::{Request, SlotId};
use crate::shard::Shard;
use crate::shard::requests::{Api, Step};
use bytes::Bytes;
use log::FileRange;
use types::codec::{DecodeError, Reader, Writer};
use types::{ErrorCode, Text};
use wire::{ApiKey, Body};

/// Defines the tables of served APIs with their versions, and `dispatch`.
macro_rules! serve {
    ($(
        $(#[$why:meta])* $visible:vis const $table:ident = [
            $(($key:ident, $min:literal, $max:literal) => $start:expr,)*
        ];
    )*) => {
        $($(#[$why])* $visible const $table: &[(ApiKey, i16, i16)] = &[$((ApiKey::$key, $min, $max)),*];)*

        /// Passes a request to its handler.
        fn dispatch(
            shard: &mut Shard,
            request: Request,
            body: Reader,
        ) -> Result<Step, DecodeError> {
            match request.key {
                $($(ApiKey::$key => $start(shard, request, body),)*)*
            }
        }
    };
}

serve! {
    /// The keys and versions that this broker serves, as it advertises them.
    pub(crate) const SERVED = [
        // librdkafka reads its feature table off an advertised minimum of 0; versions 0 to 2 fail with
        // UNSUPPORTED_VERSION, as Kafka does.
        (Produce, 0, 13) => produce::start,
        (Fetch, 4, 18) => decoded(fetch::start),
        (ListOffsets, 0, 11) => decoded_by_age(list_offsets_v0::start, list_offsets::start),
        (Metadata, 0, 13) => decoded(metadata::start),
        (OffsetCommit, 0, 10) => decoded_by_age(offset_commit::start_legacy, offset_commit::start),
        (OffsetFetch, 0, 10) => decoded(offset_fetch::start),
        (FindCoordinator, 0, 6) => decoded(find_coordinator::start),
        (JoinGroup, 0, 9) => decoded(join_group::start),
        (Heartbeat, 0, 4) => decoded(heartbeat::start),
        (LeaveGroup, 0, 5) => decoded(leave_group::start),
        (SyncGroup, 0, 5) => decoded(sync_group::start),
        (DescribeGroups, 0, 6) => decoded(describe_groups::start),
        (ListGroups, 0, 5) => decoded(list_groups::start),
        (SaslHandshake, 0, 1) => decoded(sasl::start_handshake),
        (ApiVersions, 0, 5) => decoded(api_versions::start),
        (CreateTopics, 0, 7) => decoded(create_topics::start),
        (DeleteTopics, 0, 6) => decoded(delete_topics::start),
        (DeleteRecords, 0, 2) => decoded(delete_records::start),
        (InitProducerId, 0, 5) => decoded(init_producer_id::start),
        (AddPartitionsToTxn, 0, 5) => decoded(add_partitions_to_txn::start),
        (AddOffsetsToTxn, 0, 4) => decoded(add_offsets_to_txn::start),
        (EndTxn, 0, 5) => decoded(end_txn::start),
        (WriteTxnMarkers, 0, 2) => decoded(write_txn_markers::start),
        (TxnOffsetCommit, 0, 6) => decoded(txn_offset_commit::start),
        (OffsetForLeaderEpoch, 0, 4) => decoded(offset_for_leader_epoch::start),
        (DescribeAcls, 0, 3) => decoded(acls::start_describe),
        (CreateAcls, 0, 3) => decoded(acls::start_create),
        (DeleteAcls, 0, 3) => decoded(acls::start_delete),
        (DescribeConfigs, 0, 4) => decoded(describe_configs::start),
        (AlterConfigs, 0, 2) => decoded(alter_configs::start),
        (AlterReplicaLogDirs, 0, 2) => decoded(alter_replica_log_dirs::start),
        (DescribeLogDirs, 0, 5) => decoded(describe_log_dirs::start),
        (SaslAuthenticate, 0, 2) => decoded(sasl::start_authenticate),
        (CreatePartitions, 0, 3) => decoded(create_partitions::start),
        (CreateDelegationToken, 0, 3) => decoded(delegation_tokens::start_create),
        (RenewDelegationToken, 0, 2) => decoded(delegation_tokens::start_renew),
        (ExpireDelegationToken, 0, 2) => decoded(delegation_tokens::start_expire),
        (DescribeDelegationToken, 0, 3) => decoded(delegation_tokens::start_describe),
        (DeleteGroups, 0, 3) => decoded(delete_groups::start),
        (IncrementalAlterConfigs, 0, 1) => decoded(alter_configs::start_incremental),
        (OffsetDelete, 0, 0) => decoded(offset_delete::start),
        (DescribeClientQuotas, 0, 1) => decoded(client_quotas::start_describe),
        (AlterClientQuotas, 0, 1) => decoded(client_quotas::start_alter),
        (DescribeUserScramCredentials, 0, 0) => decoded(scram_users::start_describe),
        (AlterUserScramCredentials, 0, 0) => decoded(scram_users::start_alter),
        (DescribeCluster, 0, 2) => decoded(describe_cluster::start),
        (DescribeProducers, 0, 0) => decoded(describe_producers::start),
        (DescribeTransactions, 0, 0) => decoded(describe_transactions::start),
        (ListTransactions, 0, 2) => decoded(list_transactions::start),
        (GetTelemetrySubscriptions, 0, 0) => decoded(telemetry::start_subscriptions),
        (PushTelemetry, 0, 0) => decoded(telemetry::start_push),
        (ListConfigResources, 0, 1) => decoded(list_config_resources::start),
        (DescribeTopicPartitions, 0, 0) => decoded(describe_topic_partitions::start),
        (ElectLeaders, 0, 2) => decoded(elect_leaders::start),
        (AlterPartitionReassignments, 0, 1) => decoded(alter_partition_reassignments::start),
        (ListPartitionReassignments, 0, 0) => decoded(list_partition_reassignments::start),
        (UpdateFeatures, 0, 2) => decoded(update_features::start),
        (UnregisterBroker, 0, 0) => decoded(unregister_broker::start),
        (DescribeQuorum, 0, 2) => decoded(describe_quorum::start),
        (AddRaftVoter, 0, 1) => decoded(quorum::start::<wire::AddRaftVoterRequest>),
        (RemoveRaftVoter, 0, 0) => decoded(quorum::start::<wire::RemoveRaftVoterRequest>),
        (ConsumerGroupHeartbeat, 0, 1) => decoded(consumer_group_heartbeat::start),
        (ConsumerGroupDescribe, 0, 1) => decoded(consumer_group_describe::start),
        (ShareGroupHeartbeat, 1, 1) => decoded(share_group_heartbeat::start),
        (ShareGroupDescribe, 1, 1) => decoded(share_group_describe::start),
        (ShareFetch, 1, 2) => decoded(share_fetch::start),
        (ShareAcknowledge, 1, 2) => decoded(share_acknowledge::start),
        (InitializeShareGroupState, 0, 0) => decoded(share_state::start_initialize),
        (ReadShareGroupState, 0, 0) => decoded(share_state::start_read),
        (WriteShareGroupState, 0, 1) => decoded(share_state::start_write),
        (DeleteShareGroupState, 0, 0) => decoded(share_state::start_delete),
        (ReadShareGroupStateSummary, 0, 1) => decoded(share_state::start_read_summary),
        (StreamsGroupHeartbeat, 0, 1) => decoded(streams_group_heartbeat::start),
        (StreamsGroupDescribe, 0, 1) => decoded(streams_group_describe::start),
        (DescribeShareGroupOffsets, 0, 1) => decoded(share_offsets::start_describe),
        (AlterShareGroupOffsets, 0, 0) => decoded(share_offsets::start_alter),
        (DeleteShareGroupOffsets, 0, 0) => decoded(share_offsets::start_delete),
        (StreamsGroupTopologyDescriptionUpdate, 0, 0) => decoded(streams_group_topology_description::start),
        (UnregisterController, 0, 0) => decoded(unregister_controller::start),
    ];

    /// The APIs that only nodes use. They are not advertised to clients.
    pub(crate) const BETWEEN_NODES = [
        (Vote, 0, 2) => decoded(quorum::start::<wire::VoteRequest>),
        (BeginQuorumEpoch, 0, 1) => decoded(quorum::start::<wire::BeginQuorumEpochRequest>),
        (EndQuorumEpoch, 0, 1) => decoded(quorum::start::<wire::EndQuorumEpochRequest>),
        (AlterPartition, 2, 3) => decoded(alter_partition::start),
        (Envelope, 0, 0) => envelope::start,
        (FetchSnapshot, 0, 1) => decoded(quorum::start::<wire::FetchSnapshotRequest>),
        (BrokerRegistration, 0, 4) => decoded(broker_registration::start),
        (BrokerHeartbeat, 0, 2) => decoded(broker_heartbeat::start),
        (AllocateProducerIds, 0, 0) => decoded(allocate_producer_ids::start),
        (ControllerRegistration, 0, 0) => decoded(controller_registration::start),
        (UpdateRaftVoter, 0, 0) => decoded(quorum::start::<wire::UpdateRaftVoterRequest>),
        (AssignReplicasToDirs, 0, 0) => decoded(assign_replicas_to_dirs::start),
        (ReportLogs, 0, 0) => decoded(report_logs::start),
        (ReadReplica, 0, 0) => decoded(read_replica::start),
        (ReportLoad, 0, 0) => decoded(report_load::start),
        (ReportCondition, 0, 0) => decoded(report_condition::start),
    ];

    /// Vltava's own administration APIs. Its client infers them from `vltava.version`.
    pub(crate) const UNADVERTISED = [
        (ScrubReplicas, 0, 0) => decoded(scrub_replicas::start),
        (PlanElections, 0, 0) => decoded(plan_elections::start),
        (ReportUploads, 0, 0) => decoded(report_uploads::start),
        (DescribePlan, 0, 0) => decoded(describe_plan::start),
        (DescribeHealth, 0, 0) => decoded(describe_health::start),
        (CheckStop, 0, 0) => decoded(check_stop::start),
        (AlterMaintenance, 0, 0) => decoded(alter_maintenance::start),
    ];

    /// Vltava's own APIs that ApiVersions lists only on request; see `wire::own_apis`.
    pub(crate) const ON_REQUEST = [
        (DescribeUsage, 0, 0) => decoded(describe_usage::start),
        (DescribeDiagnostics, 0, 0) => decoded(describe_diagnostics::start),
        (AlterMirror, 0, 0) => decoded(alter_mirror::start),
        (AppendMirrored, 0, 0) => decoded(append_mirrored::start),
        (QueryMirror, 0, 0) => decoded(query_mirror::start),
        (FindTransactionalIds, 0, 0) => decoded(transactional_ids::start_find),
        (DeleteTransactionalIds, 0, 0) => decoded(transactional_ids::start_delete),
    ];
}

fn all_served() -> impl Iterator<Item = &'static (ApiKey, i16, i16)> {
    SERVED.iter().chain(BETWEEN_NODES).chain(UNADVERTISED).chain(ON_REQUEST)
}

/// Starts a request. Returns its first step, or its decoding error.
fn start(shard: &mut Shard, request: Request, body: Reader) -> Result<Step, DecodeError> {
    if let Some(refused) = request_limits::refuse_size(shard, &request) {
        return Ok(refused);
    }
    let key = request.key;
    let started = match shard.authorization.wanted.is_some() && audit::is_change(key) {
        true => audit::start(shard, request, body),
        false => authorize_and_dispatch(shard, request, body),
    };
    match started {
        Err(DecodeError::BadLength { length: 0.., .. }) => {
            Ok(Step::Close(format!("a {key:?} request has too many entries or too long strings: split it")))
        }
        started => started.map(|step| request_limits::admit(shard, key, step)),
    }
}

fn authorize_and_dispatch(shard: &mut Shard, request: Request, body: Reader) -> Result<Step, DecodeError> {
    match sasl::refuse_versions(shard, &request).or_else(|| authorization::refuse(shard, &request)) {
        Some(refused) => Ok(refused),
        None => dispatch(shard, request, body),
    }
}

/// This module's entry points for the shard, which does not interpret requests.
pub(crate) fn api() -> Api {
    Api {
        open,
        start,
        is_served_early,
        route: |shard, request, body| match request.key {
            ApiKey::DeleteTopics => delete_topics::route(shard, request, body),
            _ => alter_configs::route(shard, request, body),
        },
        final_uploads: delete_topics::final_uploads,
        refuse_envelope: envelope::refuse_envelope,
        on_raw_sasl: sasl::on_raw_sasl,
    }
}

/// Wraps a handler so that it receives the decoded body.
fn decoded<M: wire::Call>(
    start: fn(&mut Shard, Request, M) -> Step,
) -> impl FnOnce(&mut Shard, Request, Reader) -> Result<Step, DecodeError> {
    move |shard, request, body| {
        let message = request.decode(body)?;
        Ok(start(shard, request, message))
    }
}

/// As `decoded`, for an API whose versions before Kafka 4 have a message of their own.
fn decoded_by_age<L: wire::Call, M: wire::Call>(
    legacy: fn(&mut Shard, Request, L) -> Step,
    current: fn(&mut Shard, Request, M) -> Step,
) -> impl FnOnce(&mut Shard, Request, Reader) -> Result<Step, DecodeError> {
    move |shard, request, body| match request.is_legacy() {
        true => decoded(legacy)(shard, request, body),
        false => decoded(current)(shard, request, body),
    }
}

/// Reports a client whose request is in a version that is advertised, but always fails.
fn refuse_version(shard: &mut Shard, request: &Request, cause: Cause) -> ErrorCode {
    let client_id = request.client_id.clone();
    let unsupported = Unsupported { key: request.key.number(), version: request.version, client_id, cause };
    shard.report_unsupported(request.slot.connection, &unsupported);
    ErrorCode::UNSUPPORTED_VERSION
}

/// Whether a request is served before this node has the cluster's metadata: ApiVersions, SASL, and requests between
/// nodes. Anything else would see an empty cluster, so it waits. So does a node-only request from a client, because the
/// ACLs that decide it are not loaded either.
fn is_served_early(key: i16, is_node: bool) -> bool {
    let to_all = [ApiKey::ApiVersions, ApiKey::SaslHandshake, ApiKey::SaslAuthenticate];
    let to_nodes = BETWEEN_NODES.iter().map(|(between, ..)| *between).chain([
        ApiKey::Fetch,
        ApiKey::DescribeCluster,
        ApiKey::DescribeDiagnostics,
    ]);
    let is = |early: ApiKey| early as i16 == key;
    // An unsupported API is rejected at once.
    let is_served = all_served().any(|(served, ..)| is(*served));
    !is_served || to_all.into_iter().any(is) || is_node && to_nodes.into_iter().any(is)
}

/// Reads a request's header; the reader is left at its body.
fn open(slot: SlotId, frame: Bytes) -> Result<(Request, Reader), Refused> {
    let bytes = frame.len();
    let mut reader = Reader::new(frame).with_budget(types::limits::DECODED_REQUEST_BYTES_MAX);
    let malformed = |error: DecodeError| Refused::Close(format!("malformed request header: {error}"));
    let mut start = reader.clone();
    let (code, version) = (start.i16().map_err(malformed)?, start.i16().map_err(malformed)?);
    let served = all_served().find(|(key, ..)| *key as i16 == code);
    let unsupported = |mut start: Reader, cause| {
        // Every header version has the client id at this position. Without one, this is some other protocol.
        match start.i32().and_then(|_| start.nullable_text(false)) {
            Ok(client_id) => Refused::Unsupported(Unsupported { key: code, version, client_id, cause }),
            Err(error) => malformed(error),
        }
    };
    let Some((key, min, max)) = served.copied() else { return Err(unsupported(start, Cause::UnknownApi)) };
    if version < min || version > max {
        if key == ApiKey::ApiVersions {
            let correlation_id = start.i32().map_err(malformed)?;
            return Err(Refused::Respond { key, frame: api_versions::unsupported(correlation_id) });
        }
        let needs_old_format = key == ApiKey::Fetch && (0..min).contains(&version);
        let cause = if needs_old_format { Cause::MessageFormat } else { Cause::UnknownVersion { min, max } };
        return Err(unsupported(start, cause));
    }
    let (_, header) = wire::RequestHeader::read(&mut reader).map_err(malformed)?;
    let request = Request {
        slot,
        key,
        version,
        correlation_id: header.correlation_id,
        client_id: header.client_id,
        bytes,
        envelope: None,
    };
    Ok((request, reader))
}

/// Handles a per-partition request: one operation and one result for each partition, grouped by topic in request order.
fn of_each<P: Send + 'static, R: 'static, M: Body + 'static>(
    request: Request,
    topics: Vec<(Text, Vec<P>)>,
    shard_op: impl Fn(&Text, &P) -> Result<ShardOp, ErrorCode>,
    result: impl Fn(P, Outcome) -> (ErrorCode, R) + Send + 'static,
    reply: fn(Vec<(Text, Vec<R>)>) -> M,
) -> Step {
    let attempts = topics.iter().flat_map(|(name, parts)| parts.iter().map(|part| shard_op(name, part)));
    let shard_ops = attempts.map(|it| it.unwrap_or_else(|code| ShardOp::refused(code, String::new()))).collect();
    Step::all(shard_ops, move |shard, outcomes| {
        let mut outcomes = outcomes.into_iter();
        let mut one = |part| {
            let (code, result) = result(part, outcomes.next().unwrap_or(Outcome::Pending));
            shard.context.metrics.error(request.key, code);
            result
        };
        let results = topics.into_iter().map(|(name, parts)| (name, parts.into_iter().map(&mut one).collect()));
        request.reply(&reply(results.collect()))
    })
}

/// Builds a response's broker entry, whatever its id field is called.
macro_rules! reached {
    ($broker:expr, $kind:ident { $id:ident }) => {{
        let Reachable { id, host, port, rack } = $broker;
        $kind { $id: id.0, host, port: i32::from(port), rack, ..Default::default() }
    }};
}
use reached;

/// The error code and message of a result.
fn error_fields(result: Result<(), ::metadata::Refused>) -> (ErrorCode, Option<Text>) {
    result.map_or_else(|refused| (refused.code, Some(Text::from(refused.message))), |()| (ErrorCode::NONE, None))
}

impl Request {
    /// Decodes the body. Trailing bytes are ignored, as in Kafka: librdkafka sends three after Metadata 13.
    pub fn decode<M: wire::Call>(&self, mut body: Reader) -> Result<M, DecodeError> {
        M::decode(&mut body, self.version)
    }

    pub fn reply(&self, response: &dyn Body) -> Step {
        self.reply_with(response, &[])
    }

    /// As `reply`, and counts the error code of the whole response in the metrics.
    pub fn reply_counted(&self, shard: &mut Shard, code: ErrorCode, response: &dyn Body) -> Step {
        shard.context.metrics.error(self.key, code);
        self.reply(response)
    }

    /// As `error_fields`, and counts the error code in the metrics.
    pub fn counted_error(
        &self,
        shard: &mut Shard,
        result: Result<(), ::metadata::Refused>,
    ) -> (ErrorCode, Option<Text>) {
        let (code, message) = error_fields(result);
        shard.context.metrics.error(self.key, code);
        (code, message)
    }

    /// Counts the error codes of a response's entries in the metrics.
    pub fn count_errors(&self, shard: &mut Shard, codes: impl Iterator<Item = ErrorCode>) {
        codes.for_each(|code| shard.context.metrics.error(self.key, code));
    }

    /// Encodes the response. Its spliced records are the ranges of `files` that their slots index.
    pub fn reply_with(&self, response: &dyn Body, files: &[Vec<FileRange>]) -> Step {
        let writer = wire::encode_response(self.correlation_id, self.version, response);
        match &self.envelope {
            Some(envelope) => Step::Reply(Frame::of(envelope::wrap(envelope, writer))),
            None => Step::Reply(splice(writer, files)),
        }
    }
}

/// Inserts the file ranges at the writer's splice points.
fn splice(writer: Writer, files: &[Vec<FileRange>]) -> Frame {
    let mut buffer = writer.buffer.freeze();
    if writer.splices.is_empty() {
        return Frame::of(buffer);
    }
    let mut taken = 0;
    let mut frame = Frame { head: Bytes::new(), rest: Vec::with_capacity(2 * writer.splices.len()) };
    for splice in writer.splices {
        let bytes = buffer.split_to(splice.at - taken);
        taken = splice.at;
        if frame.head.is_empty() {
            frame.head = bytes;
        } else if !bytes.is_empty() {
            frame.rest.push(Part::Bytes(bytes));
        }
        for range in &files[splice.slot as usize] {
            frame.rest.push(Part::File { file: range.file.clone(), position: range.position, length: range.length });
        }
    }
    if !buffer.is_empty() {
        frame.rest.push(Part::Bytes(buffer));
    }
    frame
}
