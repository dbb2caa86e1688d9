//! The API versions that a broker supports, beside those of this client.

use super::brokers::{DescribeFeatures, Features};
use super::request::{AdminRequest, ApiError};
use crate::connection::api_versions_request;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use wire::{ApiKey, Request, Response};

/// APIs that Kafka serves only on controller listeners, or has removed. A broker is not expected to have them.
const NOT_OF_BROKERS: [i16; 16] = [4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82];

#[derive(Clone, Copy, Debug)]
pub struct DescribeApiVersions;

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ApiSupport {
    /// The name and the versions that this client knows.
    pub client: Option<(&'static str, RangeInclusive<i16>)>,
    pub broker: Option<RangeInclusive<i16>>,
}

impl AdminRequest for DescribeApiVersions {
    type Answer = BTreeMap<i16, ApiSupport>;

    fn request(&self) -> Request {
        DescribeFeatures.request()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::ApiVersions(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        let support = |number, broker| {
            let client = ApiKey::from_number(number).map(|key| (key.name(), key.versions()));
            (number, ApiSupport { client, broker })
        };
        let expected = ApiKey::ALL.iter().filter(|key| key.is_kafka()).map(|key| key.number());
        let expected = expected.filter(|number| !NOT_OF_BROKERS.contains(number));
        let mut apis: Self::Answer = expected.map(|number| support(number, None)).collect();
        apis.extend(response.api_keys.iter().map(|api| support(api.api_key, Some(api.min_version..=api.max_version))));
        Ok(apis)
    }
}

/// Everything that a broker or controller reports about itself in ApiVersions.
#[derive(Clone, Copy, Debug)]
pub struct DescribeNode;

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeVersions {
    pub features: Features,
    /// The node is a Kafka broker that takes its metadata from ZooKeeper.
    pub is_zookeeper_broker: bool,
    /// The node is a Kafka controller that is configured for a migration from ZooKeeper (KIP-866).
    pub is_migrating_from_zookeeper: bool,
}

impl AdminRequest for DescribeNode {
    type Answer = NodeVersions;

    fn request(&self) -> Request {
        api_versions_request().into()
    }

    fn read(&self, response: Response) -> Result<NodeVersions, ApiError> {
        /// Only a ZooKeeper controller sends this request.
        const LEADER_AND_ISR: i16 = 4;
        let Response::ApiVersions(versions) = &response else { return Err(ApiError::foreign()) };
        Ok(NodeVersions {
            is_zookeeper_broker: versions.api_keys.iter().any(|api| api.api_key == LEADER_AND_ISR),
            is_migrating_from_zookeeper: versions.zk_migration_ready,
            features: DescribeFeatures.read(response)?,
        })
    }
}
