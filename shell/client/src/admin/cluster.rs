//! Cluster administration: brokers, the metadata quorum, ACLs, log directories, features, reassignments and elections.
//!
//! Does not decode responses or plan reassignments.

use crate::admin::Client;
use crate::error::Error;
use client::admin::*;
use client::{ErrorCode, NodeId, Target, Text, Timestamp, Topic, TopicPartition, Uuid};
use std::collections::{BTreeMap, BTreeSet};

/// The protocol's default limit on the partitions in one DescribeTopicPartitions response.
const PAGE_PARTITIONS: i32 = 2000;

impl Client {
    /// Returns the cluster id and the registered brokers, including fenced ones if the cluster reports them (KIP-1073).
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        if self.uses_controllers() {
            return self.call(Target::Any, DescribeCluster.of_controllers()).await;
        }
        match self.call(Target::Any, DescribeCluster).await {
            Err(Error::Unsupported) => {}
            done => return done,
        }
        let overview = self.overview().await?;
        let brokers =
            overview.brokers.into_iter().map(|broker| RegisteredBroker { broker, is_fenced: false }).collect();
        let cluster_id = overview.cluster_id.unwrap_or_default();
        Ok(ClusterDescription { cluster_id, controller: overview.controller, brokers })
    }

    /// Describes the voters and observers of the metadata quorum.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the cluster has no KRaft quorum.
    pub async fn quorum(&self) -> Result<Quorum, Error> {
        match self.call(Target::Any, DescribeQuorum).await {
            // The cluster keeps its metadata in ZooKeeper.
            Err(Error::Refused(refused)) if refused.code == ErrorCode::UNSUPPORTED_VERSION => Err(Error::Unsupported),
            result => result,
        }
    }

    /// Promotes an observer of the metadata quorum to a voter. `directory` is its [`QuorumReplica::directory`].
    pub async fn add_voter(&self, node: NodeId, directory: Uuid, listeners: Vec<VoterListener>) -> Result<(), Error> {
        let cluster_id = self.overview().await?.cluster_id;
        let timeout_ms = self.timeout_ms();
        self.call(Target::Any, AddVoter { cluster_id, node, directory, listeners, timeout_ms }).await
    }

    /// Removes a voter from the metadata quorum. The node continues as an observer.
    pub async fn remove_voter(&self, node: NodeId, directory: Uuid) -> Result<(), Error> {
        let cluster_id = self.overview().await?.cluster_id;
        self.call(Target::Any, RemoveVoter { cluster_id, node, directory }).await
    }

    /// Returns the ACLs that match `filter`, sorted.
    ///
    /// # Errors
    /// [`Error::Refused`] with `SECURITY_DISABLED` if no authorizer is configured.
    pub async fn acls(&self, filter: AclFilter) -> Result<Vec<Acl>, Error> {
        self.call(Target::Any, DescribeAcls(filter)).await
    }

    /// Creates ACLs. Brokers apply them asynchronously. If one is rejected, the others may still have been created.
    pub async fn create_acls(&self, acls: Vec<Acl>) -> Result<(), Error> {
        self.call(Target::Any, CreateAcls(acls)).await
    }

    /// Deletes the ACLs that match any of the filters, and returns them.
    pub async fn delete_acls(&self, filters: Vec<AclFilter>) -> Result<Vec<Acl>, Error> {
        self.call(Target::Any, DeleteAcls(filters)).await
    }

    /// Removes the registration of a decommissioned broker.
    pub async fn unregister_broker(&self, node: NodeId) -> Result<(), Error> {
        self.call(Target::Any, UnregisterBroker(node)).await
    }

    /// Describes a broker's log directories and their replicas of the given partitions, or of all partitions for
    /// `None`.
    pub async fn log_dirs(&self, node: NodeId, partitions: Option<Vec<TopicPartition>>) -> Result<Vec<LogDir>, Error> {
        self.call(Target::Node(node), DescribeLogDirs(partitions)).await
    }

    /// Returns the path of each of a broker's online log directories, and whether it is cordoned (KIP-1066).
    pub async fn cordons(&self, node: NodeId) -> Result<Vec<(String, bool)>, Error> {
        self.call(Target::Node(node), DescribeCordons).await
    }

    /// Starts moving replicas between a broker's log directories. Returns a result for each partition.
    pub async fn alter_log_dirs(
        &self,
        node: NodeId,
        to: BTreeMap<TopicPartition, String>,
    ) -> Result<PartitionResults<()>, Error> {
        self.call(Target::Node(node), AlterReplicaLogDirs(to)).await
    }

    /// Returns the size of each replica on a broker, excluding the future replicas of log directory moves.
    pub async fn broker_sizes(&self, node: NodeId) -> Result<Vec<ReplicaSize>, Error> {
        Ok(replicas(self.log_dirs(node, None).await?).collect())
    }

    /// Returns the size of each of a topic's replicas on live brokers.
    pub async fn replica_sizes(&self, topic: &Topic) -> Result<Vec<(NodeId, ReplicaSize)>, Error> {
        let mut nodes: BTreeSet<NodeId> = topic.partitions.iter().flat_map(|known| known.replicas.clone()).collect();
        let overview = self.overview_of(Vec::new()).await?;
        nodes.retain(|node| overview.brokers.iter().any(|broker| broker.node == *node));
        let partitions: Vec<TopicPartition> =
            topic.partitions.iter().map(|known| (topic.name.clone(), known.index)).collect();
        let mut sizes = Vec::new();
        for node in nodes {
            let found = self.log_dirs(node, Some(partitions.clone())).await?;
            sizes.extend(replicas(found).map(|size| (node, size)));
        }
        Ok(sizes)
    }

    /// Returns the eligible leader replicas (ELR, KIP-966) of a topic's partitions.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the broker does not support DescribeTopicPartitions.
    pub async fn eligible(&self, topic: impl Into<Text>) -> Result<Vec<EligibleLeaderReplicas>, Error> {
        self.eligible_in_pages(topic.into(), PAGE_PARTITIONS).await
    }

    /// Returns the cluster's finalized feature levels and the ranges that the responding broker supports.
    pub async fn features(&self) -> Result<Features, Error> {
        self.call(Target::Any, DescribeFeatures).await
    }

    /// The features that one broker supports, and the finalized levels as that broker knows them.
    pub async fn broker_features(&self, node: NodeId) -> Result<Features, Error> {
        self.call(Target::Node(node), DescribeFeatures).await
    }

    /// Changes finalized feature levels. With `validate_only`, checks the request without applying it.
    pub async fn update_features(
        &self,
        levels: Vec<(Text, i16)>,
        change: FeatureChange,
        validate_only: bool,
    ) -> Result<(), Error> {
        let timeout_ms = self.timeout_ms();
        self.call(Target::Controller, UpdateFeatures { levels, change, validate_only, timeout_ms }).await
    }

    /// Starts partition reassignments. Each target lists the new replicas, preferred leader first; `None` cancels a
    /// reassignment.
    ///
    /// Returns the rejected partitions, without waiting for data to move.
    pub async fn reassign(
        &self,
        targets: BTreeMap<TopicPartition, Option<Vec<NodeId>>>,
    ) -> Result<Vec<(TopicPartition, ApiError)>, Error> {
        let timeout_ms = self.timeout_ms();
        self.call(Target::Any, AlterReassignments { targets, allow_replication_factor_change: true, timeout_ms }).await
    }

    /// Like `reassign`, but refuses a partition whose target has another replication factor than it has now.
    pub async fn move_replicas(
        &self,
        targets: BTreeMap<TopicPartition, Option<Vec<NodeId>>>,
    ) -> Result<Vec<(TopicPartition, ApiError)>, Error> {
        let timeout_ms = self.timeout_ms();
        self.call(Target::Any, AlterReassignments { targets, allow_replication_factor_change: false, timeout_ms }).await
    }

    /// Lists the partition reassignments in progress.
    pub async fn reassignments(&self) -> Result<BTreeMap<TopicPartition, Reassignment>, Error> {
        self.call(Target::Any, ListReassignments { timeout_ms: self.timeout_ms() }).await
    }

    /// Runs a preferred leader election for the given partitions, or for all partitions for `None`. With `unclean`,
    /// elects any live replica of a leaderless partition instead, which can lose records.
    ///
    /// Returns a result for each partition: `ELECTION_NOT_NEEDED` if there was nothing to do.
    pub async fn elect_leaders(
        &self,
        unclean: bool,
        partitions: Option<Vec<TopicPartition>>,
    ) -> Result<PartitionResults<()>, Error> {
        self.call(Target::Any, ElectLeaders { unclean, partitions, timeout_ms: self.timeout_ms() }).await
    }

    /// Describes what an unclean election would do for each partition: `None` where logs are not compared.
    ///
    /// Fails with [`Error::Unsupported`] on Apache Kafka, and during a live migration from it.
    pub async fn plan_elections(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<PartitionResults<Option<ElectionPlan>>, Error> {
        self.call(Target::Any, PlanElections(partitions)).await
    }

    /// Has a broker verify its replicas of these partitions, unless it began to within `max_age`. To follow the scrubs, repeat
    /// the call with the time since the first one.
    ///
    /// Fails with [`Error::Unsupported`] on Apache Kafka, and during a live migration from it.
    pub async fn scrub_replicas(
        &self,
        node: NodeId,
        partitions: Vec<TopicPartition>,
        max_age: std::time::Duration,
    ) -> Result<PartitionResults<ScrubState>, Error> {
        let max_age_ms = i64::try_from(max_age.as_millis()).unwrap_or(i64::MAX);
        self.call(Target::Node(node), ScrubReplicas { partitions, max_age_ms }).await
    }

    /// A broker's health issues: those of its `/health`, except slow disks, certificates and its own advertised address.
    ///
    /// Fails with [`Error::Unsupported`] on Apache Kafka, as the next two do.
    pub async fn health_issues(&self, node: NodeId) -> Result<Vec<crate::HealthIssue>, Error> {
        self.call(Target::Node(node), client::admin::DescribeHealth).await
    }

    /// Asks the broker `via` for the reasons not to stop each of `nodes` now, which takes about two seconds. Only a node itself knows its
    /// repairs, its uploads and the moves between its log directories.
    pub async fn stop_reasons(&self, nodes: Vec<NodeId>, via: NodeId) -> Result<Vec<crate::StopReason>, Error> {
        self.call(Target::Node(via), client::admin::CheckStop(nodes)).await
    }

    /// The moves that the controller makes or advises, to heal, balance and decommission.
    pub async fn cluster_plan(&self) -> Result<crate::ClusterPlan, Error> {
        self.call(Target::Any, client::admin::DescribePlan).await
    }

    /// The nodes that are degraded or in maintenance, as the broker `via` knows them.
    ///
    /// Fails with [`Error::Unsupported`] where [`Client::health_issues`] does.
    pub async fn node_conditions(&self, via: NodeId) -> Result<Vec<NodeCondition>, Error> {
        self.call(Target::Node(via), DescribeConditions).await
    }

    /// Reserves the stop of a node and moves its leaderships away, or ends that. The controller checks the ISRs and the quorum;
    /// ask the node for [its own reasons](Client::stop_reasons) first.
    ///
    /// # Errors
    /// [`Error::Unsupported`] on Apache Kafka, and `UNSUPPORTED_VERSION` during a live migration from it.
    pub async fn alter_maintenance(&self, request: AlterMaintenance) -> Result<MaintenanceDecision, Error> {
        self.call(Target::Any, request).await
    }

    /// What users, client ids, addresses and topics have used of a broker: in the last 5 to 10 seconds, or in the last one to
    /// two minutes if `window` is above 5 seconds.
    ///
    /// Fails with [`Error::Unsupported`] on Apache Kafka and on releases without `vltava top`, as the next one does.
    pub async fn usage(&self, node: NodeId, window: std::time::Duration) -> Result<crate::Usage, Error> {
        let window_ms = i32::try_from(window.as_millis()).unwrap_or(i32::MAX);
        self.call(Target::Node(node), client::admin::DescribeUsage { window_ms }).await
    }

    /// The version, settings, health, metrics and recent log lines of a broker or a controller, by default of the one that
    /// receives the request. Needs `Alter` on the cluster.
    pub async fn diagnostics(&self, node: Option<NodeId>) -> Result<crate::NodeDiagnostics, Error> {
        self.call(Target::Any, client::admin::DescribeDiagnostics(node)).await
    }

    /// Checks that the broker at the bootstrap address is `node`. The inner error describes a mismatch.
    ///
    /// Call this on a new client with one bootstrap address, before any request that opens a connection to another
    /// node.
    pub async fn is_node(&self, node: NodeId) -> Result<Result<(), String>, Error> {
        // A broker describes only its own configuration.
        let request = DescribeConfigs(ConfigResource::broker(node));
        let configs = match self.call(Target::Any, request).await {
            Err(Error::Refused(refused)) if refused.code == ErrorCode::INVALID_REQUEST => {
                return Ok(Err(refused.to_string()));
            }
            done => done?,
        };
        let id = configs.into_iter().find(|config| config.name == "node.id").and_then(|config| config.value);
        Ok(match id.filter(|id| *id != node.0.to_string()) {
            Some(other) => Err(format!("its node.id is {other}")),
            None => Ok(()),
        })
    }

    /// Returns the local wall-clock time, for comparison with broker timestamps.
    #[must_use]
    pub fn wall(&self) -> Timestamp {
        self.clock.now().wall
    }
}

fn replicas(dirs: Vec<LogDir>) -> impl Iterator<Item = ReplicaSize> {
    dirs.into_iter().flat_map(|dir| dir.replicas).filter(|replica| !replica.is_future)
}
