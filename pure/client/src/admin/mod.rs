//! The admin client's state machine: routes individual requests and retries them after connection failures.

mod acls;
mod api_versions;
mod brokers;
mod configs;
mod descriptions;
mod diagnostics;
mod fetch;
mod groups;
mod maintenance;
mod offsets;
mod produce;
mod quorum;
mod reassignments;
mod records;
mod repair;
mod request;
mod share_offsets;
mod supervision;
mod topics;
mod transactional_ids;
mod transactions;
mod usage;
mod variants;
mod visibility;

pub use acls::{
    Acl, AclFilter, AclOperation, AclPattern, AclPermission, AclResource, CreateAcls, DeleteAcls, DescribeAcls,
    PatternFilter,
};
pub use api_versions::{ApiSupport, DescribeApiVersions, DescribeNode, NodeVersions};
pub use brokers::{
    ClusterDescription, DescribeCluster, DescribeCordons, DescribeFeatures, DescribeLogDirs, Feature, FeatureChange,
    Features, LogDir, RegisteredBroker, ReplicaSize, UnregisterBroker, UpdateFeatures,
};
pub use configs::{
    AlterConfigs, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, DescribeConfigs, DescribeTopicConfigs,
    ListConfigResources,
};
pub use descriptions::{
    DescribeGroupOfType, GroupDescription, GroupType, MemberDescription, Subtopology, Tasks, Topology,
};
pub use diagnostics::{DescribeDiagnostics, NodeDiagnostics};
#[doc(hidden)]
pub use fetch::FetchBatches;
pub(crate) use groups::coordinator;
pub use groups::{
    DeleteGroup, DescribeConsumerGroup, DescribeGroup, FindCoordinator, Group, GroupMember, ListGroups, ListedGroup,
    RemoveMembers,
};
pub use maintenance::{AlterMaintenance, DescribeConditions, MaintenanceDecision, NodeCondition};
pub use offsets::{AlterOffsets, CommittedOffsets, CommittedOffsetsOfGroups, DeleteOffsets, ListOffsets, OffsetSpec};
#[doc(hidden)]
pub use produce::ProduceBatch;
pub use quorum::{AddVoter, DescribeQuorum, Quorum, QuorumReplica, RemoveVoter, VoterListener};
pub use reassignments::{AlterReassignments, AlterReplicaLogDirs, ElectLeaders, ListReassignments, Reassignment};
pub use records::{ActiveProducer, DeleteRecords, DescribeProducers};
pub use repair::{ElectionPlan, PlanElections, ScrubReplicas, ScrubState};
pub use request::{AdminRequest, ApiError, PartitionResults};
pub(crate) use request::{by_topic, indexes_by_topic, to_topic_partition, topic_partitions};
pub use share_offsets::{AlterShareOffsets, DeleteShareOffsets, ListShareOffsets, ShareOffset};
pub use supervision::{CheckStop, ClusterPlan, DescribeHealth, DescribePlan, HealthIssue, PlannedMove, StopReason};
pub use topics::{
    CreatePartitions, CreateTopic, DeleteTopic, DescribeEligible, DescribeTopics, EligibleLeaderReplicas, NewTopic,
    Overview,
};
#[doc(hidden)]
pub use transactional_ids::{DeleteTransactionalIds, FindTransactionalIds, FoundTransactionalIds, IdDeletion};
pub use transactions::{
    AbortTransaction, CLIENT_TAG, DescribeTransaction, FenceProducer, FindTransactionCoordinator, ListTransactions,
    ListedTransaction, TransactionState,
};
pub use usage::{DescribeUsage, RackBytes, Usage, UsageCounts, UsageDimension, UsageKey, UsageRow};
pub use variants::{CommittedWithMetadata, Variant};
pub use visibility::{FetchVisibility, Visibility};

use crate::cluster::{Call, Cluster, Failure, Options, Target};
use crate::{Discovery, Event, Transmit};
use std::collections::BTreeMap;
use std::collections::VecDeque;
use types::Instant;

/// The wire messages that admin requests build and read. Opaque outside this crate.
pub use wire::{Request, Response};

/// Extra time for the response to arrive after the broker's timeout has expired.
const RESPONSE_GRACE_MS: u64 = 1000;

#[derive(Debug)]
struct PendingRequest {
    task: u64,
    target: Target,
    request: Request,
    /// Not retried here: the caller chooses the next target.
    is_once: bool,
    attempt: u32,
    deadline: Instant,
}

/// The admin engine, which tracks requests until they have a response or time out.
#[derive(Debug)]
pub struct Admin {
    pub cluster: Cluster,
    open: BTreeMap<Call, PendingRequest>,
    /// Requests to retry, and when.
    retries: Vec<(Instant, PendingRequest)>,
    done: VecDeque<(u64, Result<Response, Failure>)>,
    tasks: u64,
}

impl Admin {
    #[must_use]
    pub fn new(options: Options) -> Admin {
        Admin::with_discovery(options, Discovery::Brokers)
    }

    #[must_use]
    pub fn with_discovery(options: Options, discovery: Discovery) -> Admin {
        Admin {
            cluster: Cluster::with_discovery(options, discovery),
            open: BTreeMap::new(),
            retries: Vec::new(),
            done: VecDeque::new(),
            tasks: 0,
        }
    }

    /// Sends a request; `poll` returns the result under the returned id. As in Kafka's admin client, a request without
    /// a response is retried for up to `timeout_ms`, so a retry may find its change already applied.
    pub fn send(&mut self, now: Instant, target: Target, request: impl Into<Request>, timeout_ms: u64) -> u64 {
        self.begin(now, target, request.into(), timeout_ms, false)
    }

    /// Like `send`, without retries, for a request whose target may have changed by then.
    pub fn send_once(&mut self, now: Instant, target: Target, request: impl Into<Request>, timeout_ms: u64) -> u64 {
        self.begin(now, target, request.into(), timeout_ms, true)
    }

    fn begin(&mut self, now: Instant, target: Target, request: Request, timeout_ms: u64, is_once: bool) -> u64 {
        let task = self.tasks;
        self.tasks += 1;
        let deadline = now.plus_ms(timeout_ms);
        self.start(now, PendingRequest { task, target, request, is_once, attempt: 0, deadline });
        task
    }

    fn start(&mut self, now: Instant, open: PendingRequest) {
        // The broker may use the request's whole timeout.
        let attempt_ms = self.cluster.options.request_timeout_ms.saturating_add(RESPONSE_GRACE_MS);
        let left_ms = open.deadline.ms_since(now).clamp(1, attempt_ms.max(1));
        // Controllers do not forward requests.
        let is_for_active = open.target == Target::Any && self.cluster.discovery() == Discovery::Controllers;
        let target = if is_for_active { Target::Controller } else { open.target };
        let call = self.cluster.call_for(now, target, open.request.clone(), left_ms);
        self.open.insert(call, open);
    }

    pub fn poll(&mut self) -> Option<(u64, Result<Response, Failure>)> {
        self.done.pop_front()
    }

    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.cluster.poll_transmit()
    }

    pub fn handle(&mut self, now: Instant, event: Event) {
        self.cluster.handle(now, event);
        for (call, result) in self.cluster.take_results() {
            let Some(mut open) = self.open.remove(&call) else { continue };
            let is_lost = matches!(result, Err(Failure::NotSent | Failure::Disconnected | Failure::TimedOut));
            let may_retry = now < open.deadline && open.attempt < self.cluster.options.retries_max;
            if is_lost && may_retry && !open.is_once {
                open.attempt += 1;
                let at = now.plus_ms(self.cluster.backoff_ms(open.attempt));
                self.retries.push((at, open));
            } else {
                self.done.push_back((open.task, result));
            }
        }
        for (at, open) in std::mem::take(&mut self.retries) {
            if at <= now { self.start(now, open) } else { self.retries.push((at, open)) }
        }
    }

    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        self.cluster.next_wake().into_iter().chain(self.retries.iter().map(|(at, _)| *at)).min()
    }
}
