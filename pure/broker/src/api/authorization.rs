//! The ACLs that each API requires, and the checks that handlers call.
//!
//! Authorization comes before any other validation, so that a response reveals nothing the principal may not see.

use super::{Request, Shard, ShardOp, Step};
use crate::coordinators::Groups;
use crate::interface::audit::{AuditAction, AuditEvent};
use crate::requests::authorizer::{Action, Requester};
use ::metadata::acl::{CLUSTER, Operation, ResourceType};
use ::metadata::config::{Resource, ResourceKind};
use std::sync::Arc;
use types::{ErrorCode, Text, TopicId};
use wire::ApiKey;

/// An operation on a resource type.
type Need = (Operation, ResourceType);

/// The permissions that an API requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    Nothing,
    /// This operation on the cluster, or the whole request is denied.
    Cluster(Operation),
    /// Some of these for each resource in the request or response. The handler checks them.
    Each(&'static [Need]),
}

use Needs::{Cluster, Each, Nothing};
use Operation::{
    Alter, AlterConfigs, ClusterAction, Create, CreateTokens, Delete, Describe, DescribeConfigs, DescribeTokens,
    IdempotentWrite, Read, Write,
};
use ResourceType::{Cluster as TheCluster, DelegationToken, Group, Topic, TransactionalId, User};

const NEEDS: &[(ApiKey, Needs)] = &[
    // Fetching as a replica requires ClusterAction.
    (ApiKey::Produce, Each(&[(Write, TransactionalId), (Write, Topic)])),
    (ApiKey::Fetch, Each(&[(Read, Topic), (ClusterAction, TheCluster)])),
    (ApiKey::ListOffsets, Each(&[(Describe, Topic), (ClusterAction, TheCluster)])),
    (ApiKey::Metadata, Each(&[(Describe, Topic), (Create, Topic), (Create, TheCluster), (Describe, TheCluster)])),
    (ApiKey::OffsetCommit, Each(&[(Read, Group), (Read, Topic)])),
    (ApiKey::OffsetFetch, Each(&[(Describe, Group), (Describe, Topic)])),
    (ApiKey::FindCoordinator, Each(&[(Describe, Group), (Describe, TransactionalId), (ClusterAction, TheCluster)])),
    (ApiKey::JoinGroup, Each(&[(Read, Group)])),
    (ApiKey::Heartbeat, Each(&[(Read, Group)])),
    (ApiKey::LeaveGroup, Each(&[(Read, Group)])),
    (ApiKey::SyncGroup, Each(&[(Read, Group)])),
    (ApiKey::DescribeGroups, Each(&[(Describe, Group)])),
    (ApiKey::ListGroups, Each(&[(Describe, TheCluster), (Describe, Group)])),
    (ApiKey::ApiVersions, Nothing),
    // A client has no principal before it authenticates.
    (ApiKey::SaslHandshake, Nothing),
    (ApiKey::SaslAuthenticate, Nothing),
    // Adopting records from the bucket requires Alter.
    (
        ApiKey::CreateTopics,
        Each(&[(Create, TheCluster), (Create, Topic), (DescribeConfigs, Topic), (Alter, TheCluster)]),
    ),
    (ApiKey::DeleteTopics, Each(&[(Delete, TheCluster), (Delete, Topic), (Describe, Topic)])),
    (ApiKey::DeleteRecords, Each(&[(Delete, Topic)])),
    (ApiKey::InitProducerId, Each(&[(Write, TransactionalId), (IdempotentWrite, TheCluster), (Write, Topic)])),
    // Brokers send version 4 and later.
    (ApiKey::AddPartitionsToTxn, Each(&[(Write, TransactionalId), (Write, Topic), (ClusterAction, TheCluster)])),
    (ApiKey::AddOffsetsToTxn, Each(&[(Write, TransactionalId), (Read, Group)])),
    (ApiKey::EndTxn, Each(&[(Write, TransactionalId)])),
    (ApiKey::WriteTxnMarkers, Each(&[(Alter, TheCluster), (ClusterAction, TheCluster)])),
    (ApiKey::TxnOffsetCommit, Each(&[(Write, TransactionalId), (Read, Group), (Read, Topic)])),
    (ApiKey::OffsetForLeaderEpoch, Each(&[(ClusterAction, TheCluster), (Describe, Topic)])),
    (ApiKey::DescribeAcls, Cluster(Describe)),
    (ApiKey::CreateAcls, Each(&[(Alter, TheCluster)])),
    (ApiKey::DeleteAcls, Each(&[(Alter, TheCluster)])),
    (
        ApiKey::DescribeConfigs,
        Each(&[(DescribeConfigs, Topic), (DescribeConfigs, Group), (DescribeConfigs, TheCluster)]),
    ),
    (ApiKey::AlterConfigs, Each(&[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, TheCluster)])),
    (ApiKey::AlterReplicaLogDirs, Each(&[(Alter, TheCluster)])),
    (ApiKey::DescribeLogDirs, Cluster(Describe)),
    (ApiKey::CreatePartitions, Each(&[(Alter, Topic)])),
    (ApiKey::DeleteGroups, Each(&[(Delete, Group)])),
    (
        ApiKey::IncrementalAlterConfigs,
        Each(&[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, TheCluster)]),
    ),
    (ApiKey::OffsetDelete, Each(&[(Delete, Group), (Read, Topic)])),
    // An authenticated user may create its own tokens, and a token's owner may change it.
    (ApiKey::CreateDelegationToken, Each(&[(CreateTokens, User)])),
    (ApiKey::RenewDelegationToken, Nothing),
    (ApiKey::ExpireDelegationToken, Nothing),
    (ApiKey::DescribeDelegationToken, Each(&[(Describe, DelegationToken), (DescribeTokens, User)])),
    (ApiKey::DescribeClientQuotas, Cluster(DescribeConfigs)),
    (ApiKey::AlterClientQuotas, Each(&[(AlterConfigs, TheCluster)])),
    (ApiKey::DescribeUserScramCredentials, Cluster(Describe)),
    (ApiKey::AlterUserScramCredentials, Each(&[(Alter, TheCluster)])),
    (ApiKey::DescribeCluster, Each(&[(Describe, TheCluster), (Alter, TheCluster)])),
    (ApiKey::DescribeProducers, Each(&[(Read, Topic)])),
    (ApiKey::DescribeTransactions, Each(&[(Describe, TransactionalId), (Describe, Topic)])),
    (ApiKey::ListTransactions, Each(&[(Describe, TransactionalId)])),
    // A client's own telemetry.
    (ApiKey::GetTelemetrySubscriptions, Nothing),
    (ApiKey::PushTelemetry, Nothing),
    (ApiKey::ListConfigResources, Cluster(DescribeConfigs)),
    (ApiKey::DescribeTopicPartitions, Each(&[(Describe, Topic)])),
    (ApiKey::ElectLeaders, Each(&[(Alter, TheCluster)])),
    (ApiKey::AlterPartitionReassignments, Each(&[(Alter, TheCluster)])),
    (ApiKey::ListPartitionReassignments, Cluster(Describe)),
    (ApiKey::UpdateFeatures, Cluster(Alter)),
    (ApiKey::UnregisterBroker, Cluster(Alter)),
    (ApiKey::UnregisterController, Cluster(Alter)),
    (ApiKey::DescribeQuorum, Cluster(Describe)),
    (ApiKey::AddRaftVoter, Cluster(Alter)),
    (ApiKey::RemoveRaftVoter, Cluster(Alter)),
    (ApiKey::ConsumerGroupHeartbeat, Each(&[(Read, Group), (Describe, Topic)])),
    (ApiKey::ConsumerGroupDescribe, Each(&[(Describe, Group), (Describe, Topic)])),
    (ApiKey::ShareGroupHeartbeat, Each(&[(Read, Group), (Describe, Topic)])),
    (ApiKey::ShareGroupDescribe, Each(&[(Describe, Group), (Describe, Topic), (ClusterAction, TheCluster)])),
    (ApiKey::ShareFetch, Each(&[(Read, Group), (Read, Topic)])),
    (ApiKey::ShareAcknowledge, Each(&[(Read, Group), (Read, Topic)])),
    (ApiKey::InitializeShareGroupState, Each(&[(ClusterAction, TheCluster)])),
    (ApiKey::ReadShareGroupState, Each(&[(ClusterAction, TheCluster)])),
    (ApiKey::WriteShareGroupState, Each(&[(ClusterAction, TheCluster)])),
    (ApiKey::DeleteShareGroupState, Each(&[(ClusterAction, TheCluster)])),
    (ApiKey::ReadShareGroupStateSummary, Each(&[(ClusterAction, TheCluster)])),
    (ApiKey::StreamsGroupHeartbeat, Each(&[(Read, Group), (Describe, Topic), (Create, Topic), (Create, TheCluster)])),
    (ApiKey::StreamsGroupDescribe, Each(&[(Describe, Group), (Describe, Topic)])),
    (ApiKey::StreamsGroupTopologyDescriptionUpdate, Each(&[(Read, Group)])),
    (ApiKey::DescribeShareGroupOffsets, Each(&[(Describe, Group), (Describe, Topic)])),
    (ApiKey::AlterShareGroupOffsets, Each(&[(Read, Group), (Read, Topic)])),
    (ApiKey::DeleteShareGroupOffsets, Each(&[(Delete, Group), (Read, Topic)])),
    (ApiKey::ScrubReplicas, Each(&[(Alter, TheCluster), (ClusterAction, TheCluster)])),
    (ApiKey::PlanElections, Cluster(Describe)),
    (ApiKey::DescribePlan, Cluster(Describe)),
    (ApiKey::DescribeHealth, Cluster(Describe)),
    (ApiKey::CheckStop, Cluster(Describe)),
    (ApiKey::AlterMaintenance, Each(&[(Alter, TheCluster), (ClusterAction, TheCluster)])),
    (ApiKey::DescribeUsage, Each(&[(Describe, TheCluster), (Describe, Topic)])),
    (ApiKey::DescribeDiagnostics, Each(&[(Alter, TheCluster), (ClusterAction, TheCluster)])),
    (ApiKey::AlterMirror, Each(&[(Alter, TheCluster), (ClusterAction, TheCluster)])),
    (ApiKey::QueryMirror, Each(&[(Describe, TheCluster), (Alter, TheCluster), (ClusterAction, TheCluster)])),
    (ApiKey::FindTransactionalIds, Each(&[(Describe, TransactionalId)])),
    // Kafka defines no Delete on a transactional id, and Write already allows fencing its producer.
    (ApiKey::DeleteTransactionalIds, Each(&[(Write, TransactionalId)])),
    // Requests between nodes.
    (ApiKey::AppendMirrored, Cluster(ClusterAction)),
    (ApiKey::Vote, Cluster(ClusterAction)),
    (ApiKey::BeginQuorumEpoch, Cluster(ClusterAction)),
    (ApiKey::EndQuorumEpoch, Cluster(ClusterAction)),
    (ApiKey::AlterPartition, Cluster(ClusterAction)),
    (ApiKey::Envelope, Cluster(ClusterAction)),
    (ApiKey::FetchSnapshot, Cluster(ClusterAction)),
    (ApiKey::BrokerRegistration, Cluster(ClusterAction)),
    (ApiKey::BrokerHeartbeat, Cluster(ClusterAction)),
    (ApiKey::AllocateProducerIds, Cluster(ClusterAction)),
    (ApiKey::ControllerRegistration, Cluster(ClusterAction)),
    (ApiKey::UpdateRaftVoter, Cluster(ClusterAction)),
    (ApiKey::AssignReplicasToDirs, Cluster(ClusterAction)),
    (ApiKey::ReportLogs, Cluster(ClusterAction)),
    (ApiKey::ReportUploads, Cluster(ClusterAction)),
    (ApiKey::ReportLoad, Cluster(ClusterAction)),
    (ApiKey::ReportCondition, Cluster(ClusterAction)),
    (ApiKey::ReadReplica, Cluster(ClusterAction)),
];

fn needs(key: ApiKey) -> Needs {
    // An API that is missing from the table is restricted to nodes, which is the safe default.
    NEEDS.iter().find(|(known, _)| *known == key).map_or(Cluster(ClusterAction), |(_, needs)| *needs)
}

/// The principal of a request, for authorization and auditing.
#[derive(Clone, Debug)]
pub(super) enum Caller {
    /// Authorization and auditing are both disabled.
    Anybody,
    Somebody(ApiKey, Arc<Requester>, Option<Text>),
}

impl Caller {
    pub fn of(shard: &Shard, request: &Request) -> Caller {
        if !shard.authorization.is_enabled() {
            return Caller::Anybody;
        }
        let client = shard.authorization.wanted.and(request.client_id.as_ref()).map(Text::detached);
        Caller::Somebody(request.key, request.requester(shard), client)
    }

    /// Authorizes an operation on a resource.
    pub fn may(
        &self,
        shard: &Shard,
        operation: Operation,
        resource: ResourceType,
        name: &Text,
    ) -> Result<(), ErrorCode> {
        if self.is_allowed(shard, operation, resource, Some(name), false) { Ok(()) } else { Err(error(resource)) }
    }

    /// As `may`, for a topic by id.
    pub fn may_by_id(&self, shard: &Shard, operation: Operation, id: TopicId) -> Result<(), ErrorCode> {
        if matches!(self, Caller::Anybody) {
            return Ok(());
        }
        let topic = shard.context.image.topic(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        self.may(shard, operation, ResourceType::Topic, &topic.name)
    }

    pub fn may_on_cluster(&self, shard: &Shard, operation: Operation) -> Result<(), ErrorCode> {
        self.may(shard, operation, ResourceType::Cluster, &Text::from_static(CLUSTER))
    }

    /// As `may`, for a resource that the request does not name. A denial only omits it, and is not logged.
    pub fn sees(&self, shard: &Shard, operation: Operation, resource: ResourceType, name: &Text) -> bool {
        self.is_allowed(shard, operation, resource, Some(name), true)
    }

    /// As `sees`, for a cluster permission that another permission can substitute for.
    pub fn runs(&self, shard: &Shard, operation: Operation) -> bool {
        self.sees(shard, operation, ResourceType::Cluster, &Text::from_static(CLUSTER))
    }

    /// As `may_on_cluster`, unless the caller has the `substitute` permission.
    pub fn may_on_cluster_or(
        &self,
        shard: &Shard,
        operation: Operation,
        substitute: Operation,
    ) -> Result<(), ErrorCode> {
        if self.runs(shard, substitute) { Ok(()) } else { self.may_on_cluster(shard, operation) }
    }

    /// Authorizes an operation on a resource's configs.
    pub fn may_with_configs(&self, shard: &Shard, operation: Operation, of: &Resource) -> Result<(), ErrorCode> {
        match of.kind {
            ResourceKind::Topic => self.may(shard, operation, ResourceType::Topic, &of.name),
            ResourceKind::Group => self.may(shard, operation, ResourceType::Group, &of.name),
            ResourceKind::Broker | ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => {
                self.may_on_cluster(shard, operation)
            }
        }
    }

    /// Whether the operation is allowed on any resource of this type.
    pub fn may_any(&self, shard: &Shard, operation: Operation, resource: ResourceType) -> bool {
        self.is_allowed(shard, operation, resource, None, false)
    }

    fn is_allowed(
        &self,
        shard: &Shard,
        operation: Operation,
        resource: ResourceType,
        name: Option<&Text>,
        quietly: bool,
    ) -> bool {
        let Caller::Somebody(key, requester, _) = self else { return true };
        debug_assert!(
            match needs(*key) {
                Nothing => false,
                Cluster(needed) => (needed, TheCluster) == (operation, resource),
                Each(needed) => needed.contains(&(operation, resource)),
            },
            "the table does not say that {key:?} needs {operation:?} on {resource:?}"
        );
        if !shard.membership.knows_image() {
            // The ACLs are not loaded either, so nodes must be super users to form a cluster.
            return shard.authorization.trusts(&requester.principal);
        }
        let action = Action { operation, resource, name: name.cloned() };
        let (is_allowed, is_first) = shard.authorization.allows(&shard.context.image, requester, action, quietly);
        // Each attempt at a change may have other content.
        let is_first = is_first || !is_allowed && super::audit::is_change(*key);
        let audited = match (*key, resource) {
            // These are changes, although they need only Read or Write.
            (ApiKey::AlterShareGroupOffsets, Group) | (ApiKey::DeleteTransactionalIds, TransactionalId) => Alter,
            _ => operation,
        };
        if !quietly && shard.authorization.wanted.is_some_and(|wanted| wanted.takes(audited, is_allowed, is_first)) {
            self.note(shard, (operation, resource), name, is_allowed);
        }
        is_allowed
    }

    /// Audits, under the topic's name, a change that a cluster permission allowed.
    pub fn changes_topic(&self, shard: &Shard, operation: Operation, name: &Text) {
        if shard.authorization.wanted.is_some_and(|wanted| wanted.takes(operation, true, false)) {
            self.note(shard, (operation, ResourceType::Topic), Some(name), true);
        }
    }

    /// Removes and returns the topics that the caller may not create. Create on the cluster allows all.
    pub fn deny_creations<T>(&self, shard: &Shard, topics: &mut Vec<T>, name: fn(&T) -> &Text) -> Vec<T> {
        if topics.is_empty() || self.runs(shard, Create) {
            topics.iter().for_each(|topic| self.changes_topic(shard, Create, name(topic)));
            return Vec::new();
        }
        topics.extract_if(.., |topic| self.may(shard, Create, Topic, name(topic)).is_err()).collect()
    }

    fn note(&self, shard: &Shard, (operation, resource): Need, name: Option<&Text>, is_allowed: bool) {
        let Caller::Somebody(request, requester, client) = self else { return };
        let name = name.map(Text::detached);
        shard.authorization.note_event(AuditEvent {
            principal: requester.principal.clone(),
            host: requester.host.clone(),
            client: client.clone(),
            deed: AuditAction::Act { request: *request, operation, resource, name, is_allowed, details: None },
        });
    }

    /// The authorized operations on a resource, as a bit field of Kafka's operation codes (KIP-430).
    pub fn operations(&self, shard: &Shard, resource: ResourceType, name: &Text) -> i32 {
        let is_allowed = |operation: &Operation| match self {
            Caller::Anybody => true,
            Caller::Somebody(_, requester, _) => {
                let action = Action { operation: *operation, resource, name: Some(name.clone()) };
                shard.authorization.allows(&shard.context.image, requester, action, true).0
            }
        };
        let allowed = resource.operations().iter().filter(|operation| is_allowed(operation));
        allowed.fold(0, |bits, operation| bits | 1 << operation.code())
    }

    /// As `operations`, for the cluster. Empty unless the caller may describe it.
    pub fn operations_on_cluster(&self, shard: &Shard) -> i32 {
        let visible = self.may_on_cluster(shard, Operation::Describe).is_ok();
        if visible { self.operations(shard, ResourceType::Cluster, &Text::from_static(CLUSTER)) } else { 0 }
    }
}

impl Request {
    /// The request's principal and host. Empty if its connection has closed.
    pub fn requester(&self, shard: &Shard) -> Arc<Requester> {
        let requester = match &self.envelope {
            Some(envelope) => Some(envelope.requester.clone()),
            None => shard.connections.peer(self.slot.connection).map(|peer| peer.requester.clone()),
        };
        requester.unwrap_or_default()
    }

    /// A member's command for the coordinator of its group, which requires Read on the group.
    pub fn member_op(&self, shard: &Shard, group: &Text, command: coordinator::group::Command) -> ShardOp {
        let allowed = Caller::of(shard, self).may(shard, Read, Group, group);
        Groups::shard_op(&shard.context, group, command).where_allowed(allowed)
    }
}

/// The authorization error of a resource type.
fn error(resource: ResourceType) -> ErrorCode {
    match resource {
        ResourceType::Topic => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ResourceType::Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        ResourceType::TransactionalId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ResourceType::DelegationToken => ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED,
        ResourceType::Cluster | ResourceType::User => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    }
}

impl ShardOp {
    /// The operation, or its rejection if authorization failed.
    pub fn where_allowed(self, allowed: Result<(), ErrorCode>) -> ShardOp {
        match allowed {
            Ok(()) => self,
            Err(code) => ShardOp::refused(code, String::new()),
        }
    }
}

/// Builds a response with a top-level error code.
macro_rules! refuse_whole {
    ($request:expr, $code:expr, $($key:ident => $response:ident,)*) => {
        match $request.key {
            $(ApiKey::$key => $request.reply(&wire::$response { error_code: $code, ..Default::default() }),)*
            other => Step::Close(format!("cluster authorization failed for a {other:?} request")),
        }
    };
}

/// Without an authorizer a client may do whatever a Kafka broker serves, but not what only Kafka's controller listener does: read
/// the metadata log with its credentials, or act as a node.
pub(super) fn refuse_unless_node(shard: &mut Shard, request: &Request) -> Option<Step> {
    let requester = request.requester(shard);
    if shard.authorization.authorizer().is_some() || shard.policies.may_be_node(request.slot.connection, &requester) {
        return None;
    }
    shard.context.metrics.error(request.key, ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
    Some(Step::Close(format!(
        "{} sent a {:?} request that is only for nodes; if it is a node, add it to super.users",
        requester.principal, request.key
    )))
}

/// The response if the whole request is denied. `None` if it is allowed, or if that depends on its resources.
pub(super) fn refuse(shard: &mut Shard, request: &Request) -> Option<Step> {
    if (request.key == ApiKey::AppendMirrored || super::BETWEEN_NODES.iter().any(|(key, ..)| *key == request.key))
        && let Some(refusal) = refuse_unless_node(shard, request)
    {
        return Some(refusal);
    }
    if !shard.authorization.is_enabled() {
        return None;
    }
    let Needs::Cluster(operation) = needs(request.key) else {
        return None;
    };
    let code = Caller::of(shard, request).may_on_cluster(shard, operation).err()?;
    shard.context.metrics.error(request.key, code);
    Some(refuse_whole!(request, code,
        DescribeAcls => DescribeAclsResponse,
        DescribeLogDirs => DescribeLogDirsResponse,
        DescribeClientQuotas => DescribeClientQuotasResponse,
        DescribeUserScramCredentials => DescribeUserScramCredentialsResponse,
        ListConfigResources => ListConfigResourcesResponse,
        ListPartitionReassignments => ListPartitionReassignmentsResponse,
        UpdateFeatures => UpdateFeaturesResponse,
        UnregisterBroker => UnregisterBrokerResponse,
        UnregisterController => UnregisterControllerResponse,
        DescribeQuorum => DescribeQuorumResponse,
        AddRaftVoter => AddRaftVoterResponse,
        RemoveRaftVoter => RemoveRaftVoterResponse,
        AppendMirrored => AppendMirroredResponse,
        Vote => VoteResponse,
        BeginQuorumEpoch => BeginQuorumEpochResponse,
        EndQuorumEpoch => EndQuorumEpochResponse,
        AlterPartition => AlterPartitionResponse,
        Envelope => EnvelopeResponse,
        FetchSnapshot => FetchSnapshotResponse,
        BrokerRegistration => BrokerRegistrationResponse,
        BrokerHeartbeat => BrokerHeartbeatResponse,
        AllocateProducerIds => AllocateProducerIdsResponse,
        ControllerRegistration => ControllerRegistrationResponse,
        UpdateRaftVoter => UpdateRaftVoterResponse,
        AssignReplicasToDirs => AssignReplicasToDirsResponse,
        ReportLogs => ReportLogsResponse,
        ReportUploads => ReportUploadsResponse,
        ReadReplica => ReadReplicaResponse,
        PlanElections => PlanElectionsResponse,
        ReportLoad => ReportLoadResponse,
        ReportCondition => ReportConditionResponse,
        DescribePlan => DescribePlanResponse,
        DescribeHealth => DescribeHealthResponse,
        CheckStop => CheckStopResponse,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::all_served;

    #[test]
    fn every_served_api_lists_its_permissions() {
        let served: Vec<ApiKey> = all_served().map(|(key, ..)| *key).collect();
        let mut listed: Vec<ApiKey> = NEEDS.iter().map(|(key, _)| *key).collect();
        for key in &served {
            assert_eq!(listed.iter().filter(|known| *known == key).count(), 1, "{key:?}");
        }
        listed.retain(|key| !served.contains(key));
        assert_eq!(listed, []);
    }
}
