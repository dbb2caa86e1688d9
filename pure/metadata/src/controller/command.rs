//! The controller's commands and replies.

use super::{ElectionPlan, LogReport, PasswordChange, QuotaChange, Waiting};
use crate::acl::{Acl, Filter};
use crate::api_error::Refused;
use crate::condition::Demotion;
use crate::config::{ConfigEntry, Operation, Resource};
use crate::generated::{DelegationTokenRecord, RegisterControllerRecord};
use crate::image::Broker;
use crate::stop_check::Objection;
use std::collections::BTreeSet;
use types::{
    ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, Text, Timestamp, TopicId,
    TopicPartition, Uuid,
};

/// A request to the controller.
#[derive(Clone, Debug)]
pub enum Command {
    CreateTopics {
        topics: Vec<NewTopic>,
        validate_only: bool,
    },
    DeleteTopics {
        topics: Vec<TopicName>,
    },
    CreatePartitions {
        topics: Vec<NewPartitions>,
        validate_only: bool,
    },
    AlterConfigs {
        changes: Vec<(Resource, ConfigChange)>,
        validate_only: bool,
    },
    AllocateProducerIds {
        broker: NodeId,
        epoch: i64,
    },
    RegisterBroker(Box<Registration>),
    RegisterController(Box<RegisterControllerRecord>),
    Heartbeat(Heartbeat),
    /// Fences a broker that is presumed dead. Ignored if `epoch` is stale.
    FenceBroker {
        broker: NodeId,
        epoch: i64,
    },
    /// Marks a broker as degraded, or with `None` as sound again.
    SetDemotion {
        broker: NodeId,
        demotion: Option<Demotion>,
    },
    BeginMaintenance(Reservation),
    EndMaintenance {
        node: NodeId,
    },
    /// No broker can be assumed to run at its registered address.
    FenceAll,
    /// This cluster may be a copy of one that still uses the bucket.
    ProtectBucket,
    /// No backup of an earlier controller is beyond this offset.
    EndBackupWriter {
        offset: i64,
    },
    ClaimBackups(crate::backup_history::Claim),
    /// The controller whose backups fail, or `None` after one has succeeded.
    ReportBackups {
        failing: Option<NodeId>,
    },
    /// The active controller has completed a backup.
    BackedUp {
        offset: i64,
    },
    /// The only broker of a cluster shuts down. It keeps its leaderships.
    Rest {
        broker: NodeId,
        epoch: i64,
    },
    UnregisterBroker {
        broker: NodeId,
    },
    UnregisterController {
        controller: NodeId,
    },
    AlterPartition {
        broker: NodeId,
        epoch: i64,
        partitions: Vec<IsrChange>,
    },
    /// `None` selects all partitions; the reply then omits those that need no election.
    ElectLeaders {
        kind: ElectionKind,
        partitions: Option<Vec<(Text, PartitionIndex)>>,
    },
    /// Describes the unclean elections of these partitions, and changes nothing.
    PlanElections {
        partitions: Vec<(Text, PartitionIndex)>,
    },
    ReportLogs {
        broker: NodeId,
        epoch: i64,
        /// On the active controller's clock.
        now: Instant,
        reports: Vec<LogReport>,
    },
    /// Moves a bounded number of leaderships back to the preferred replicas.
    BalanceLeaders,
    /// Retries the elections of leaderless partitions.
    RetryElections,
    AlterPartitionReassignments {
        partitions: Vec<Reassignment>,
        allow_replication_factor_change: bool,
    },
    /// Adds replicas to the topics that were created while the cluster had too few brokers, where brokers for them are running.
    RaiseReplication,
    /// Starts and cancels the balancer's moves, and completes decommissions.
    MoveReplicas(crate::balancer::Orders),
    /// Appends a `NoOpRecord` if there are Kafka nodes, which measure their metadata lag by the age of the last record.
    AdvanceIdleLog,
    /// Makes the cluster native if its last Kafka node has gone.
    EndMigration,
    UpdateFeatures {
        updates: Vec<FeatureUpdate>,
        validate_only: bool,
    },
    /// Reports the log directory of each replica on a broker.
    AssignReplicasToDirs {
        broker: NodeId,
        epoch: i64,
        assignments: Vec<(TopicPartition, Uuid)>,
    },
    /// The controller assigns the ids.
    CreateAcls {
        acls: Vec<Acl>,
    },
    DeleteAcls {
        filters: Vec<Filter>,
    },
    AlterPasswords {
        changes: Vec<PasswordChange>,
    },
    /// Creates a delegation token, or changes its expiry time.
    SetToken(Box<DelegationTokenRecord>),
    RemoveTokens {
        ids: Vec<Text>,
    },
    AlterQuotas {
        changes: Vec<QuotaChange>,
        validate_only: bool,
    },
    AlterMirror(Box<crate::mirror::Change>),
}

/// A topic to be created.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: Text,
    /// -1 for `num.partitions`, or where `assignments` are given.
    pub partitions: i32,
    /// -1 for `default.replication.factor`, or where `assignments` are given.
    pub replication_factor: i16,
    pub assignments: Vec<(PartitionIndex, Vec<NodeId>)>,
    pub configs: Vec<(Text, Option<Text>)>,
    /// Fails if there are fewer unfenced brokers than replicas, instead of using fenced ones.
    pub living_only: bool,
}

impl NewTopic {
    /// Whether only the name is specified.
    #[must_use]
    pub fn has_only_name(&self) -> bool {
        self.partitions == -1 && self.replication_factor == -1 && self.assignments.is_empty() && self.configs.is_empty()
    }
}

/// A topic by name or by id, never both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicName {
    pub name: Option<Text>,
    /// `Uuid::ZERO` where the name is given.
    pub id: TopicId,
}

#[derive(Clone, Debug)]
pub struct NewPartitions {
    pub topic: Text,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each added partition, for a manual assignment.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// A change of one resource's configurations.
#[derive(Clone, Debug)]
pub enum ConfigChange {
    /// AlterConfigs: configs that are not listed revert to their defaults.
    Replace(Vec<(Text, Option<Text>)>),
    /// IncrementalAlterConfigs.
    Incremental(Vec<(Text, Operation)>),
    /// The change was already rejected while parsing the request.
    Refused(Refused),
}

/// A topic as it was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    pub configs: Vec<ConfigEntry>,
}

/// How a broker last shut down, in increasing order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LastStop {
    /// All data was flushed.
    Clean,
    /// The process died, but its writes survived in the page cache.
    Killed,
    /// The machine went down, so unflushed log tails may be lost.
    PowerLost,
}

impl LastStop {
    /// A clean shutdown counts only if it ended the registered run. Otherwise the disk may be an older copy, or a later run
    /// may have lost writes. `previous_epoch` is not positive if the broker has no record of it.
    #[must_use]
    pub fn verified(self, previous_epoch: i64, registered: Option<&Broker>) -> LastStop {
        let is_other_run = previous_epoch > 0 && registered.is_some_and(|broker| broker.epoch != previous_epoch);
        if self == LastStop::Clean && is_other_run { LastStop::PowerLost } else { self }
    }
}

/// A broker's registration request.
#[derive(Clone, Debug)]
pub struct Registration {
    /// Its epoch is the offset of the decision's first record. It starts fenced until a heartbeat unfences it, except
    /// in a single-node cluster, where it starts unfenced and leads immediately.
    pub broker: Broker,
    pub last_stop: LastStop,
    /// Whether the registration that this one replaces has a session: `Liveness::is_alive`.
    pub replaces_living: bool,
}

/// A broker heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    pub broker: NodeId,
    pub epoch: i64,
    /// The last record of the metadata log that the broker has applied.
    pub metadata_offset: Offset,
    pub want_fence: bool,
    pub want_shutdown: bool,
    /// Directories that failed.
    pub offline_directories: Vec<Uuid>,
    /// Directories that must get no new replicas; `None` if the broker does not report them.
    pub cordoned_directories: Option<Vec<Uuid>>,
    /// Whether all other active brokers have applied the changes of this broker's shutdown. Set by `Liveness::record_heartbeat`.
    pub others_know: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatReply {
    pub is_caught_up: bool,
    pub is_fenced: bool,
    pub should_shut_down: bool,
}

/// A request to put a node into maintenance.
#[derive(Clone, Debug)]
pub struct Reservation {
    pub node: NodeId,
    /// A repeated request has the same holder.
    pub holder: i64,
    pub until: Timestamp,
    /// Replaces another holder's reservation of this node.
    pub takes_over: bool,
    /// Accepts the objections that no waiting removes.
    pub allows_downtime: bool,
    /// The nodes that the controller has lost contact with, although the image may not show it yet.
    pub unresponsive: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, Default)]
pub struct Reserved {
    /// Empty if the node is in maintenance.
    pub objections: Vec<Objection>,
    /// The partitions that it still leads, although they have another in-sync replica.
    pub leaderships: usize,
}

/// A leader's proposal for a new ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrChange {
    pub partition: TopicPartition,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// Each replica with the broker epoch of its fetches, if known.
    pub isr: Vec<(NodeId, Option<i64>)>,
    /// The leader has not recovered from its unclean election.
    pub recovering: bool,
}

/// A partition as it is after AlterPartition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub isr: Vec<NodeId>,
    pub recovering: bool,
    pub partition_epoch: i32,
}

/// The result of each proposal.
pub type AlteredIsrs = Vec<(TopicPartition, Result<PartitionState, ErrorCode>)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionKind {
    Preferred,
    /// Elects any live replica for a leaderless partition, at the risk of data loss.
    Unclean,
}

impl ElectionKind {
    /// Converts the wire code.
    #[must_use]
    pub fn from_code(code: i8) -> Option<ElectionKind> {
        match code {
            0 => Some(ElectionKind::Preferred),
            1 => Some(ElectionKind::Unclean),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    pub topic: Text,
    pub partition: PartitionIndex,
    /// `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<NodeId>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl UpgradeType {
    /// Converts the wire code.
    #[must_use]
    pub fn from_code(code: i8) -> Option<UpgradeType> {
        match code {
            1 => Some(UpgradeType::Upgrade),
            2 => Some(UpgradeType::SafeDowngrade),
            3 => Some(UpgradeType::UnsafeDowngrade),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub name: Text,
    /// 0 disables the feature.
    pub level: i16,
    pub upgrade_type: UpgradeType,
}

/// The results of a command, in request order.
#[derive(Clone, Debug)]
pub enum Reply {
    CreateTopics(Vec<(Text, Result<CreatedTopic, Refused>)>),
    DeleteTopics(Vec<(TopicName, Result<(), Refused>)>),
    CreatePartitions(Vec<(Text, Result<(), Refused>)>),
    AlterConfigs(Vec<(Resource, Result<(), Refused>)>),
    AllocateProducerIds(Result<ProducerIds, Refused>),
    /// The broker epoch.
    RegisterBroker(Result<i64, Refused>),
    RegisterController(Result<(), Refused>),
    Heartbeat(Result<HeartbeatReply, Refused>),
    FenceBroker,
    Maintenance(Result<Reserved, Refused>),
    UnregisterBroker(Result<(), Refused>),
    UnregisterController(Result<(), Refused>),
    AlterPartition(Result<AlteredIsrs, Refused>),
    ElectLeaders(Vec<(Text, PartitionIndex, Result<(), Refused>)>),
    /// In request order.
    PlanElections(Vec<Result<Option<ElectionPlan>, Refused>>),
    ReportLogs(Result<Waiting, Refused>),
    /// The number of leaderships moved, and whether more remain for another round.
    BalanceLeaders {
        moved: usize,
        more: bool,
    },
    RetryElections,
    MoveReplicas,
    AdvanceIdleLog,
    AlterPartitionReassignments(Vec<(Text, PartitionIndex, Result<(), Refused>)>),
    UpdateFeatures(Result<(), Refused>),
    AssignReplicasToDirs(Result<Vec<(TopicPartition, Uuid, ErrorCode)>, Refused>),
    CreateAcls(Vec<Result<(), Refused>>),
    /// The ACLs that each filter deleted.
    DeleteAcls(Vec<Result<Vec<Acl>, Refused>>),
    /// By user.
    AlterPasswords(Vec<(Text, Result<(), Refused>)>),
    Tokens,
    AlterQuotas(Vec<Result<(), Refused>>),
    AlterMirror(Result<crate::mirror::Altered, Refused>),
}

impl Reply {
    /// The top-level error, if the whole command failed.
    #[must_use]
    pub fn into_refused(self) -> Option<Refused> {
        match self {
            Reply::AllocateProducerIds(result) => result.err(),
            Reply::RegisterBroker(result) => result.err(),
            Reply::Heartbeat(result) => result.err(),
            Reply::AlterPartition(result) => result.err(),
            Reply::AssignReplicasToDirs(result) => result.err(),
            Reply::ReportLogs(result) => result.err(),
            Reply::Maintenance(result) => result.err(),
            Reply::AlterMirror(result) => result.err(),
            Reply::RegisterController(result)
            | Reply::UnregisterBroker(result)
            | Reply::UnregisterController(result)
            | Reply::UpdateFeatures(result) => result.err(),
            Reply::CreateTopics(_)
            | Reply::DeleteTopics(_)
            | Reply::CreatePartitions(_)
            | Reply::AlterConfigs(_)
            | Reply::FenceBroker
            | Reply::ElectLeaders(_)
            | Reply::PlanElections(_)
            | Reply::BalanceLeaders { .. }
            | Reply::RetryElections
            | Reply::MoveReplicas
            | Reply::AdvanceIdleLog
            | Reply::AlterPartitionReassignments(_)
            | Reply::CreateAcls(_)
            | Reply::DeleteAcls(_)
            | Reply::AlterPasswords(_)
            | Reply::Tokens
            | Reply::AlterQuotas(_) => None,
        }
    }
}

/// A block of producer ids, allocated to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIds {
    pub first: ProducerId,
    pub count: i32,
}
