//! The upgrade gate: nothing is written that a release at the cluster's finalized level cannot read.
//!
//! Nodes register the highest level they support as the feature `vltava.version`. The finalized level rises only when the
//! operator asks, so rollback stays possible until then. It is stored in `cluster_state`, never as a feature record.
//!
//! This build runs beside the previous release, at any level. A cluster of an older one is upgraded with all nodes stopped, and
//! keeps its level until it is finalized. Releases 0.1 and 0.2 stored no level, so theirs is inferred from the metadata.
//!
//! To gate a new feature, raise `LATEST` once per release, declare a `Capability` and call `image.require(CAPABILITY)?` before
//! the first write. Metadata needs only an arm in `required_by`, which every decision of the controller passes through, and
//! a dynamic config only `since` in its definition.
//!
//! # Beside Kafka nodes
//!
//! A cluster with Kafka and Vltava nodes is at level 3 or higher, and keeps the feature levels that Kafka left. Once its
//! last Kafka node has gone, the controller finalizes it without being asked, because it has no release to roll back to.
//!
//! - A feature level must be supported by every broker and voter, because a node stops at one that it does not support.
//! - A Vltava controller does not raise `kraft.version` while a voter runs Kafka, whose upgrade of a static quorum
//!   differs.
//! - Configs that Kafka does not know cannot be set, because it drops them from snapshots or rejects later changes to
//!   the resource.
//! - A cluster-wide thread count can at most be halved or doubled, and only a Kafka broker can add to
//!   `metric.reporters`. A Kafka broker that fails to apply one cluster default ignores all later ones.
//! - Below `share.version` 2, a record whose dead letter is not committed when its leader changes is delivered again,
//!   because a Kafka leader would never complete it.
//! - Brokers advertise UpdateFeatures, AlterPartitionReassignments and AddRaftVoter only in the versions of the oldest
//!   Kafka node, because they forward those requests unchanged.
//!
//! With or without Kafka nodes, the metadata log holds only what `metadata.version` allows: SCRAM users from 3.5-IV2,
//! delegation tokens from 3.6-IV2, controller registrations from 3.7-IV0, log directories from 3.7-IV2, eligible leader
//! replicas from 4.0-IV1, cordoned directories from 4.3-IV0, and UnregisterController from 4.4-IV2.

use crate::api_error::refuse;
use crate::config::{self, LISTENER_PREFIX, Resource, ResourceKind, Settings};
use crate::controller::{Command, SUPPORTED_FEATURES};
use crate::names::{SHARE_GROUP_STATE, TRANSACTION_STATE};
use crate::snapshot::METADATA_VERSION;
use crate::{Broker, GroupProtocol, Image, MetadataVersion, Record, Refused, cluster_state, condition, remote_storage};
use types::{ErrorCode, NodeId, Text};

/// The feature under which levels are registered, described and finalized.
pub const FEATURE: &str = "vltava.version";
/// The setting that holds a node at a level below `LATEST`.
pub const LEVEL_MAX: &str = "vltava.version.max";

/// Build 6bb0077.
pub const FIRST_RELEASE: i16 = 1;
/// Build 9a06232, the last that does not register its level.
pub const SECOND_RELEASE: i16 = 2;
/// The highest level of this build. From level 3 on, every node enforces the gate.
pub const LATEST: i16 = 7;
/// The highest level of release 0.5 (96c3b75c), the oldest that may run beside this build.
pub const PREVIOUS_RELEASE: i16 = 5;
/// The first level that runs beside Kafka, and covers everything that Kafka 4.4 may have enabled.
const LIVE_MIGRATION: i16 = 3;

/// A feature that a broker adds to its registration if the active controller runs Kafka, which stores no level.
///
/// Without it, such a cluster would look like one whose brokers were upgraded from an older release before its controllers.
pub const KAFKA_CONTROLLER_MARKER: (&str, i16, i16) = ("vltava.kafka.controller", 0, 1);

/// The key in `cluster_state` that marks a stored level as that of a live migration.
const MIGRATING: &str = "vltava.migrating";

pub(crate) const TRANSACTION_VERSION: &str = "transaction.version";
/// The `metadata.version` of a new cluster (4.3-IV0). The first release used no other, and the second none higher.
pub(crate) const INITIAL_METADATA_VERSION: i16 = 30;

/// Something that nodes below a level cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capability {
    name: &'static str,
    level: i16,
}

/// Transactional batches, markers, transactional offset commits and the coordinator's records.
pub const TRANSACTIONS: Capability = Capability { name: "transactions", level: SECOND_RELEASE };
pub const ACLS: Capability = Capability { name: "ACLs", level: SECOND_RELEASE };
pub const SCRAM_USERS: Capability = Capability { name: "SCRAM users", level: SECOND_RELEASE };
pub const DELEGATION_TOKENS: Capability = Capability { name: "delegation tokens", level: SECOND_RELEASE };
pub const QUOTAS: Capability = Capability { name: "client quotas", level: SECOND_RELEASE };
/// Older releases would ignore them and keep using the static key and trust stores.
const LISTENER_CONFIGS: Capability = Capability { name: "dynamic listener configs", level: 3 };
/// Nodes with a SASL user each would lose their quorum in the middle of a rolling upgrade.
pub const NODE_PRINCIPALS: Capability = Capability { name: "the restriction of APIs to nodes", level: 3 };
/// Older releases would ignore the groups' records, and let classic members consume the same partitions.
pub const GROUP_PROTOCOLS: Capability = Capability { name: "consumer, share and streams groups", level: 3 };
/// Older releases mark a lost replica with the directory id that Kafka uses for an unassigned one.
pub(crate) const KAFKA_DIRECTORY_IDS: Capability = Capability { name: "Kafka's reserved directory ids", level: 3 };
/// Older releases would raise the log start offset to the first local segment, and lead without regard to the bucket.
pub const REMOTE_STORAGE: Capability = Capability { name: "remote storage", level: 3 };
/// Older releases would find neither the topic ids of their checkpoints nor the ids of the log directories.
pub const DIRECTORY_STATE: Capability = Capability { name: "the state file of log directories", level: 4 };
/// Older releases would read only the snapshot of a broker's copy of the metadata in ZooKeeper.
pub const ZOOKEEPER_CONTINUATIONS: Capability = Capability { name: "continuation frames", level: 4 };
/// Older releases neither report their logs nor serve repairs, and would elect a replica without a comparison.
pub const REPLICA_REPAIR: Capability = Capability { name: "the comparison and repair of replicas", level: 4 };
/// Older releases neither report their uploads nor keep objects for a grace period.
pub const RESTORE_POINTS: Capability = Capability { name: "restore points and undeleting", level: 4 };
/// Older releases would not find the index of a small remote segment.
pub const SMALL_UPLOADS: Capability = Capability { name: "small uploads with fewer requests", level: 5 };
/// Older releases neither report their load nor throttle the controller's moves.
pub const BALANCER: Capability = Capability { name: "healing, balancing and decommissioning", level: 4 };
/// Older releases would neither report delays nor keep a degraded replica out of the ISR.
pub const CONDITIONS: Capability = Capability { name: "demotion and maintenance", level: 5 };
/// Older releases would accept writes to a mirrored topic.
pub const MIRRORING: Capability = Capability { name: "mirror links", level: 5 };
/// Older leaders would commit alone while another replica is still listed as eligible.
pub(crate) const CONFIRMED_SOLE_LEADERS: Capability = Capability { name: "the confirmation of sole leaders", level: 5 };
/// Older leaders would serve the consumers themselves.
pub(crate) const DEFAULT_FOLLOWER_FETCHING: Capability = Capability { name: "follower fetching by default", level: 5 };
/// Older releases would deliver by Kafka's defaults, and would not authorize a default dead-letter topic as its source.
const SAFE_QUEUES: Capability = Capability { name: "the safe defaults of share groups", level: 7 };
/// Older controllers would give new topics one replica, and take an implied `min.insync.replicas` for an explicit one.
pub(crate) const DEFAULT_REPLICATION: Capability = Capability { name: "replication by default", level: 7 };
/// Kafka before 4.4 can neither serve the request nor read its record.
pub const CONTROLLER_UNREGISTRATION: Capability = Capability { name: "controller unregistration", level: 3 };
const KAFKA_4_4_METADATA: Capability = Capability { name: "a metadata.version above 30", level: 3 };
const KAFKA_RECORDS: Capability = Capability { name: "this metadata record", level: SECOND_RELEASE };

/// Capabilities whose records also need a `metadata.version`.
const METADATA_VERSIONS: &[(Capability, MetadataVersion)] = &[
    (SCRAM_USERS, MetadataVersion::SCRAM),
    (DELEGATION_TOKENS, MetadataVersion::DELEGATION_TOKENS),
    (CONTROLLER_UNREGISTRATION, MetadataVersion::CONTROLLER_UNREGISTRATION),
];

/// Whether a dynamic config was added together with those of Kafka 4.4, so that earlier Kafka releases lack it.
#[must_use]
pub fn is_config_since_kafka_4_4(name: &str) -> bool {
    required_by_config(name).is_some_and(|config| config.level == 3)
}

impl Capability {
    pub(crate) fn check(self, finalized: i16) -> Result<(), Refused> {
        let Capability { name, level } = self;
        if level <= finalized {
            return Ok(());
        }
        refuse!(
            UNSUPPORTED_VERSION,
            "Cannot use {name} until the upgrade is finalized: the cluster is at {FEATURE} {finalized}, and {level} is \
             required. Upgrade every node, then run `vltava cluster upgrade --finalize`."
        )
    }
}

impl Image {
    /// The gate: fails with a message for the client unless the cluster may use the capability.
    pub fn require(&self, capability: Capability) -> Result<(), Refused> {
        capability.check(self.finalized_level())?;
        match METADATA_VERSIONS.iter().find(|(gated, since)| *gated == capability && self.metadata_version() < *since) {
            Some((Capability { name, .. }, MetadataVersion(since))) => refuse!(
                UNSUPPORTED_VERSION,
                "The current {METADATA_VERSION} does not support {name}: level {since} is required."
            ),
            None => Ok(()),
        }
    }

    /// Whether every broker knows Vltava's defaults for share groups, and its additions to their state.
    #[must_use]
    pub fn has_safe_queues(&self) -> bool {
        self.finalized_level() >= SAFE_QUEUES.level && self.kafka_brokers().next().is_none()
    }

    /// The level that every node of the cluster must support.
    #[must_use]
    pub fn finalized_level(&self) -> i16 {
        let released = || if is_past_first_release(self) { SECOND_RELEASE } else { FIRST_RELEASE };
        stored_level(self).or_else(|| level_beside_kafka(self)).unwrap_or_else(released)
    }

    /// Whether the cluster has its level only because Kafka ran it, and not for a rollback to an earlier release.
    pub(crate) fn is_migrating(&self) -> bool {
        match stored_level(self) {
            Some(level) => level == LIVE_MIGRATION && cluster_state::get(self, MIGRATING).is_some(),
            // An earlier release also stores no level during its migration, and its operator may want to return to it.
            None => {
                let is_earlier = |broker: &Broker| broker.is_vltava() && broker.supported_level() < LATEST;
                level_beside_kafka(self).is_some() && !self.brokers().any(is_earlier)
            }
        }
    }

    /// The highest level that all nodes support, or `None` if a node runs Kafka, is down or has not registered.
    /// `own` is the id and the level of this node.
    #[must_use]
    pub fn common_level(&self, voters: &[NodeId], own: (NodeId, i16)) -> Option<i16> {
        let brokers = self.brokers().map(|it| (it.is_vltava() && it.is_alive()).then(|| it.supported_level()));
        let controllers = voters.iter().filter(|id| **id != own.0 && self.broker(**id).is_none());
        let controllers = controllers.map(|id| Some(self.controller(*id)?.feature_range(FEATURE)?.1));
        brokers.chain(controllers).try_fold(own.1, |lowest, level| Some(lowest.min(level?)))
    }

    /// Whether a Vltava broker has ever registered. Until then, the finalized level binds no node.
    #[must_use]
    pub fn has_run_vltava(&self) -> bool {
        stored_level(self).is_some() || self.brokers().any(Broker::is_vltava)
    }
}

pub(crate) fn stored_level(image: &Image) -> Option<i16> {
    cluster_state::get(image, FEATURE)
}

pub(crate) fn level_record(level: i16) -> Record {
    cluster_state::record(FEATURE, Some(level))
}

pub(crate) fn migrating_record(is_migrating: bool) -> Record {
    cluster_state::record(MIGRATING, is_migrating.then_some(1))
}

/// The level that a record finalizes, if any.
#[must_use]
pub fn finalized_by(record: &Record) -> Option<i16> {
    cluster_state::set_by(record, FEATURE)
}

/// The level of a cluster that Kafka runs in whole or in part. It has no older Vltava release to roll back to.
fn level_beside_kafka(image: &Image) -> Option<i16> {
    if image.brokers().any(Broker::is_early_release) {
        return None;
    }
    let vltava = image.brokers().filter(|broker| broker.is_vltava());
    let Some(supported) = vltava.map(Broker::supported_level).min() else {
        let has_kafka = image.brokers().next().is_some() || image.controllers().any(|it| !it.is_vltava());
        return has_kafka.then_some(LIVE_MIGRATION);
    };
    // A fenced Kafka broker may be left over from an offline migration to an older release.
    let is_mixed = image.kafka_brokers().any(|broker| !broker.fenced)
        || image.brokers().any(|broker| broker.feature_max(KAFKA_CONTROLLER_MARKER.0).is_some());
    is_mixed.then_some(supported.min(LIVE_MIGRATION))
}

/// Older releases stored no level, so it is inferred from what they left in the metadata.
fn is_past_first_release(image: &Image) -> bool {
    let has_newer_metadata = image.feature(TRANSACTION_VERSION).is_some()
        || image.feature(METADATA_VERSION) != Some(INITIAL_METADATA_VERSION)
        || !image.rules().is_empty()
        || !image.quotas().is_empty()
        || image.users().records().next().is_some()
        || image.preserved().any(|record| !matches!(record, Record::RegisterController(it) if it.is_vltava()));
    if has_newer_metadata {
        return true;
    }
    let oldest = || image.brokers().filter(|broker| broker.supported_level() == FIRST_RELEASE);
    let ran_second_release = oldest().next().is_none() && image.brokers().any(|broker| !broker.declares_level());
    // The first release creates this topic too when a client names it, but without configs.
    let has_transactions = image.overrides(&Resource::topic(Text::from_static(TRANSACTION_STATE)));
    let has_transactions = has_transactions.is_some_and(|configs| configs.contains_key("compression.type"));
    ran_second_release || has_transactions && oldest().all(|broker| broker.fenced)
}

impl Broker {
    /// The highest level that this broker supports.
    #[must_use]
    pub fn supported_level(&self) -> i16 {
        level_of(|name| self.feature_max(name))
    }

    fn declares_level(&self) -> bool {
        self.feature_max(FEATURE).is_some()
    }

    #[must_use]
    pub fn is_vltava(&self) -> bool {
        is_vltava(|name| self.feature_max(name))
    }

    /// Whether it runs build 6bb0077 or 9a06232.
    #[must_use]
    pub fn is_early_release(&self) -> bool {
        self.is_vltava() && !self.declares_level()
    }

    pub(crate) fn feature_max(&self, feature: &str) -> Option<i16> {
        self.feature_range(feature).map(|(_, max)| max)
    }

    pub(crate) fn feature_range(&self, feature: &str) -> Option<(i16, i16)> {
        self.features.iter().find(|(name, ..)| name == feature).map(|(_, min, max)| (*min, *max))
    }
}

/// Whether a node runs Vltava, given the maximum that it supports of each feature. Releases without `vltava.version` list
/// `group.version` with a maximum of 0, and Apache Kafka omits such features.
pub fn is_vltava(feature_max: impl Fn(&str) -> Option<i16>) -> bool {
    feature_max(FEATURE).is_some() || feature_max("group.version") == Some(0)
}

/// The highest level of a node, given the maximum that it supports of each feature.
pub fn level_of(feature_max: impl Fn(&str) -> Option<i16>) -> i16 {
    let undeclared = || if feature_max(TRANSACTION_VERSION) == Some(0) { FIRST_RELEASE } else { SECOND_RELEASE };
    feature_max(FEATURE).unwrap_or_else(undeclared)
}

/// The highest level of this node.
#[must_use]
pub fn local_level(settings: &Settings) -> i16 {
    settings.get(setting!(LEVEL_MAX)).and_then(|level| i16::try_from(level).ok()).unwrap_or(LATEST)
}

/// The features that this node registers and advertises, with their minimum and maximum.
pub fn local_features(settings: &Settings) -> impl Iterator<Item = (Text, i16, i16)> {
    let level = local_level(settings);
    let limited = move |&(name, min, max)| (Text::from_static(name), min, if name == FEATURE { level } else { max });
    SUPPORTED_FEATURES.iter().map(limited)
}

/// Refuses a node that is too old for the cluster. `node` names it in the message.
pub fn check_node(node: &str, supported: i16, finalized: i16) -> Result<(), Refused> {
    if finalized <= supported {
        return Ok(());
    }
    refuse!(
        UNSUPPORTED_VERSION,
        "{node} supports {FEATURE} {supported} at most, but the cluster is finalized at {finalized}, which cannot be rolled \
         back. Install a newer release on the node, or remove its {LEVEL_MAX} setting."
    )
}

/// Refuses to run beside a Vltava node of a release before the previous one, given its ApiVersions response. A newer node can
/// report a low level too (`LEVEL_MAX`), but unlike the old ones it lists its own APIs on request.
pub fn check_peer(node: &str, feature_max: impl Fn(&str) -> Option<i16>, lists_own_apis: bool) -> Result<(), Refused> {
    let is_old = is_vltava(&feature_max) && level_of(&feature_max) < PREVIOUS_RELEASE && !lists_own_apis;
    if is_old { Err(refuse_old_release(node)) } else { Ok(()) }
}

pub(crate) fn refuse_old_release(node: &str) -> Refused {
    let message = format!(
        "{node} runs Vltava 0.4 or older, and this release can only run beside 0.5 or newer. Upgrade the cluster to 0.5 \
         first, or stop all old nodes before starting this release"
    );
    Refused::new(ErrorCode::UNSUPPORTED_VERSION, message)
}

/// Refuses records that a cluster at this level must not write, unless they finalize a sufficient level themselves.
pub fn check_records(finalized: i16, records: &[Record]) -> Result<(), Refused> {
    let finalized = records.iter().filter_map(finalized_by).fold(finalized, i16::max);
    records.iter().filter_map(required_by).try_for_each(|capability| capability.check(finalized))
}

/// Refuses a command that is gated as a whole. Unlike `check_records`, this covers dry runs and needs no controller.
pub fn check_command(image: &Image, command: &Command) -> Result<(), Refused> {
    match command {
        Command::CreateAcls { .. } | Command::DeleteAcls { .. } => image.require(ACLS),
        Command::AlterPasswords { .. } => image.require(SCRAM_USERS),
        Command::SetToken(_) | Command::RemoveTokens { .. } => image.require(DELEGATION_TOKENS),
        Command::AlterQuotas { .. } => image.require(QUOTAS),
        Command::ReportLogs { .. } | Command::PlanElections { .. } => image.require(REPLICA_REPAIR),
        Command::BeginMaintenance(_) | Command::EndMaintenance { .. } => image.require(CONDITIONS),
        Command::AlterMirror(_) => image.require(MIRRORING),
        Command::MoveReplicas(_) => image.require(BALANCER),
        Command::UnregisterController { .. } => image.require(CONTROLLER_UNREGISTRATION),
        _ => Ok(()),
    }
}

/// Refuses an internal topic whose records the cluster must not write yet.
pub fn check_topic(image: &Image, name: &str) -> Result<(), Refused> {
    required_by_topic(name).map_or(Ok(()), |capability| image.require(capability))
}

fn required_by_topic(name: &str) -> Option<Capability> {
    match name {
        TRANSACTION_STATE => Some(TRANSACTIONS),
        SHARE_GROUP_STATE => Some(GROUP_PROTOCOLS),
        _ => None,
    }
}

pub(crate) fn required_by_config(name: &str) -> Option<Capability> {
    let definition = ResourceKind::ALL.into_iter().find_map(|kind| config::find(kind, name))?;
    (definition.since > FIRST_RELEASE).then_some(Capability { name: definition.name, level: definition.since })
}

fn required_by_feature(name: &str, level: i16) -> Option<Capability> {
    match name {
        TRANSACTION_VERSION => (level > 0).then_some(TRANSACTIONS),
        METADATA_VERSION => (level > INITIAL_METADATA_VERSION).then_some(KAFKA_4_4_METADATA),
        _ => GroupProtocol::of_feature(name).filter(|_| level > 0).map(|_| GROUP_PROTOCOLS),
    }
}

fn uses_remote_storage(name: &str, value: &str) -> bool {
    let is_own = name.starts_with("vltava.remote.") || name.starts_with("vltava.log.remote.");
    is_own || name == remote_storage::ENABLE && remote_storage::is_true(value)
}

/// Matched in full, so that a new record type cannot be added without deciding on its level.
fn required_by(record: &Record) -> Option<Capability> {
    match record {
        Record::AccessControlEntry(_) | Record::RemoveAccessControlEntry(_) => Some(ACLS),
        Record::UserScramCredential(_) | Record::RemoveUserScramCredential(_) => Some(SCRAM_USERS),
        Record::DelegationToken(_) | Record::RemoveDelegationToken(_) => Some(DELEGATION_TOKENS),
        Record::ClientQuota(_) => Some(QUOTAS),
        Record::UnregisterController(_) => Some(CONTROLLER_UNREGISTRATION),
        Record::BeginTransaction(_) | Record::EndTransaction(_) | Record::AbortTransaction(_) | Record::ClearElr(_) => {
            Some(KAFKA_RECORDS)
        }
        Record::Topic(topic) => required_by_topic(&topic.name),
        Record::Config(config) if config.value.is_some() && config.name.starts_with(LISTENER_PREFIX) => {
            Some(LISTENER_CONFIGS)
        }
        Record::Config(config)
            if config.value.as_ref().is_some_and(|value| uses_remote_storage(&config.name, value)) =>
        {
            Some(REMOTE_STORAGE)
        }
        Record::Config(config)
            if ResourceKind::from_code(config.resource_type)
                .is_some_and(|kind| condition::is_stored_in(kind, &config.resource_name)) =>
        {
            config.value.is_some().then_some(CONDITIONS)
        }
        Record::Config(config) => required_by_config(&config.name).filter(|_| config.value.is_some()),
        Record::FeatureLevel(feature) => required_by_feature(&feature.name, feature.feature_level),
        Record::Partition(_)
        | Record::PartitionChange(_)
        | Record::RemoveTopic(_)
        | Record::RegisterBroker(_)
        | Record::BrokerRegistrationChange(_)
        | Record::FenceBroker(_)
        | Record::UnfenceBroker(_)
        | Record::UnregisterBroker(_)
        | Record::RegisterController(_)
        | Record::ProducerIds(_)
        | Record::ZkMigrationState(_)
        | Record::NoOp(_) => None,
    }
}
