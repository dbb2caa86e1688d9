//! Requests for broker registrations, log directories and feature levels.

use super::request::{AdminRequest, ApiError, done, indexes_by_topic, to_topic_partition};
use crate::TopicPartition;
use crate::connection::api_versions_request;
use crate::metadata::Broker;
use std::collections::BTreeMap;
use types::{ErrorCode, NodeId, Text};
use wire::describe_log_dirs_request::DescribableLogDirTopic;
use wire::update_features_request::FeatureUpdateKey;
use wire::{
    DescribeClusterRequest, DescribeLogDirsRequest, Request, Response, UnregisterBrokerRequest, UpdateFeaturesRequest,
};

/// Lists all registered brokers, including fenced ones if the receiving broker supports that (KIP-1073).
#[derive(Clone, Copy, Debug)]
pub struct DescribeCluster;

/// A cluster's id and registered brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster id.
    pub cluster_id: Text,
    /// The broker for controller requests. With KRaft, this can be any broker, which forwards them.
    pub controller: Option<NodeId>,
    /// The brokers, sorted by id.
    pub brokers: Vec<RegisteredBroker>,
}

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegisteredBroker {
    /// Its id, address and rack.
    pub broker: Broker,
    /// Whether it is fenced, because it missed heartbeats or is catching up. A fenced broker leads no partitions.
    pub is_fenced: bool,
}

impl AdminRequest for DescribeCluster {
    type Answer = ClusterDescription;

    fn request(&self) -> Request {
        DescribeClusterRequest { include_fenced_brokers: true, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<ClusterDescription, ApiError> {
        let Response::DescribeCluster(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let registered = |known: &wire::describe_cluster_response::DescribeClusterBroker| RegisteredBroker {
            broker: Broker {
                node: NodeId(known.broker_id),
                host: known.host.to_string(),
                port: u16::try_from(known.port).unwrap_or(0),
                rack: known.rack.as_ref().map(Text::detached),
            },
            is_fenced: known.is_fenced,
        };
        let mut brokers: Vec<RegisteredBroker> = response.brokers.iter().map(registered).collect();
        brokers.sort_by_key(|registered| registered.broker.node);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id.detached(),
            controller: Some(NodeId(response.controller_id)).filter(|node| node.0 >= 0),
            brokers,
        })
    }
}

/// Describes the receiving broker's log directories, with the replicas of these partitions or of all.
#[derive(Clone, Debug)]
pub struct DescribeLogDirs(pub Option<Vec<TopicPartition>>);

/// A log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// The path on the broker.
    pub path: String,
    /// The directory's error, such as `KAFKA_STORAGE_ERROR` if it is offline.
    pub error: ErrorCode,
    /// The size of its volume, if reported (KIP-827).
    pub total_bytes: Option<u64>,
    /// The free space on its volume, if reported.
    pub usable_bytes: Option<u64>,
    /// The replicas in the directory.
    pub replicas: Vec<ReplicaSize>,
}

/// A replica's size and lag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSize {
    /// The topic and partition.
    pub partition: TopicPartition,
    /// The size of its log segments.
    pub size_bytes: u64,
    /// How far it is behind the high watermark or, for a future replica, the current replica.
    pub offset_lag: i64,
    /// Whether it is the destination of a log directory move.
    pub is_future: bool,
}

impl AdminRequest for DescribeLogDirs {
    type Answer = Vec<LogDir>;

    fn request(&self) -> Request {
        let topic = |(topic, partitions)| DescribableLogDirTopic { topic, partitions, ..Default::default() };
        let topics = self.0.as_ref().map(|topic_partitions| indexes_by_topic(topic_partitions).map(topic).collect());
        DescribeLogDirsRequest { topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Vec<LogDir>, ApiError> {
        let Response::DescribeLogDirs(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let dir = |dir: &wire::describe_log_dirs_response::DescribeLogDirsResult| LogDir {
            path: dir.log_dir.to_string(),
            error: dir.error_code,
            total_bytes: u64::try_from(dir.total_bytes).ok(),
            usable_bytes: u64::try_from(dir.usable_bytes).ok(),
            replicas: dir.topics.iter().flat_map(replicas).collect(),
        };
        Ok(response.results.iter().map(dir).collect())
    }
}

/// Whether each of a broker's online log directories is cordoned (KIP-1066). Older brokers report none as cordoned.
#[derive(Clone, Debug)]
pub struct DescribeCordons;

impl AdminRequest for DescribeCordons {
    type Answer = Vec<(String, bool)>;

    fn request(&self) -> Request {
        DescribeLogDirs(Some(Vec::new())).request()
    }

    fn read(&self, response: Response) -> Result<Vec<(String, bool)>, ApiError> {
        let Response::DescribeLogDirs(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let online = response.results.iter().filter(|dir| dir.error_code.is_ok());
        Ok(online.map(|dir| (dir.log_dir.to_string(), dir.is_cordoned)).collect())
    }
}

fn replicas(topic: &wire::describe_log_dirs_response::DescribeLogDirsTopic) -> impl Iterator<Item = ReplicaSize> {
    topic.partitions.iter().map(|known| ReplicaSize {
        partition: to_topic_partition(&topic.name, known.partition_index),
        size_bytes: u64::try_from(known.partition_size).unwrap_or(0),
        offset_lag: known.offset_lag,
        is_future: known.is_future_key,
    })
}

/// Describes the receiving broker's supported features and the cluster's finalized levels (KIP-584).
#[derive(Clone, Copy, Debug)]
pub struct DescribeFeatures;

/// Finalized and supported feature levels (KIP-584).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Features {
    /// The epoch of the finalized levels, if reported.
    pub epoch: Option<i64>,
    /// The features by name.
    pub features: BTreeMap<String, Feature>,
}

/// The levels of one feature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Feature {
    /// The minimum and maximum level that the broker supports.
    pub supported: (i16, i16),
    /// The finalized level. 0 means disabled.
    pub level: i16,
}

impl AdminRequest for DescribeFeatures {
    type Answer = Features;

    fn request(&self) -> Request {
        api_versions_request().into()
    }

    fn read(&self, response: Response) -> Result<Features, ApiError> {
        let Response::ApiVersions(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let mut features: BTreeMap<String, Feature> = BTreeMap::new();
        for known in &response.supported_features {
            let supported = (known.min_version, known.max_version);
            features.insert(known.name.to_string(), Feature { supported, level: 0 });
        }
        for known in &response.finalized_features {
            features.entry(known.name.to_string()).or_default().level = known.max_version_level;
        }
        let epoch = Some(response.finalized_features_epoch).filter(|epoch| *epoch >= 0);
        Ok(Features { epoch, features })
    }
}

/// Changes finalized feature levels.
#[derive(Clone, Debug)]
pub struct UpdateFeatures {
    pub levels: Vec<(Text, i16)>,
    pub change: FeatureChange,
    /// Validates the request without applying it.
    pub validate_only: bool,
    /// The timeout on the broker.
    pub timeout_ms: i32,
}

/// The permitted direction of a feature update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeatureChange {
    /// Only upgrades.
    Upgrade,
    /// Downgrades that lose no metadata.
    SafeDowngrade,
    /// Downgrades that may lose metadata.
    UnsafeDowngrade,
}

impl AdminRequest for UpdateFeatures {
    type Answer = ();

    fn request(&self) -> Request {
        let upgrade_type = match self.change {
            FeatureChange::Upgrade => 1,
            FeatureChange::SafeDowngrade => 2,
            FeatureChange::UnsafeDowngrade => 3,
        };
        let update = |(feature, level): &(Text, i16)| FeatureUpdateKey {
            feature: feature.clone(),
            max_version_level: *level,
            // Older versions use `allow_downgrade`, and newer ones `upgrade_type`.
            allow_downgrade: self.change != FeatureChange::Upgrade,
            upgrade_type,
            ..Default::default()
        };
        let (feature_updates, validate_only) = (self.levels.iter().map(update).collect(), self.validate_only);
        UpdateFeaturesRequest { timeout_ms: self.timeout_ms, feature_updates, validate_only, ..Default::default() }
            .into()
    }

    fn read(&self, response: Response) -> Result<(), ApiError> {
        let Response::UpdateFeatures(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let mut results = response.results.iter();
        results.try_for_each(|known| ApiError::check(known.error_code, known.error_message.as_ref()))
    }
}

/// Unregisters a decommissioned broker.
#[derive(Clone, Copy, Debug)]
pub struct UnregisterBroker(pub NodeId);

impl AdminRequest for UnregisterBroker {
    done!(UnregisterBroker);

    fn request(&self) -> Request {
        UnregisterBrokerRequest { broker_id: self.0.0, ..Default::default() }.into()
    }
}
