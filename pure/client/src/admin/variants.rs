//! Variants of other admin requests that set or read one more field.

use super::request::{AdminRequest, ApiError};
use super::{CommittedOffsets, CreatePartitions, DescribeCluster, DescribeEligible, ListOffsets};
use crate::{OffsetAndMetadata, TopicPartition, consumer, discovery};
use std::collections::BTreeMap;
use types::NodeId;
use wire::create_partitions_request::CreatePartitionsAssignment;
use wire::{Request, Response};

/// A request with one field changed, whose response is read as that of the original.
#[derive(Clone, Debug)]
pub struct Variant<Q> {
    original: Q,
    request: Request,
}

impl<Q: AdminRequest> AdminRequest for Variant<Q> {
    type Answer = Q::Answer;

    fn request(&self) -> Request {
        self.request.clone()
    }

    fn read(&self, response: Response) -> Result<Q::Answer, ApiError> {
        self.original.read(response)
    }
}

impl CreatePartitions {
    /// With the replicas of each new partition.
    #[must_use]
    pub fn assigned(self, replicas: &[Vec<NodeId>]) -> Variant<Self> {
        let assignment = |nodes: &Vec<NodeId>| CreatePartitionsAssignment {
            broker_ids: nodes.iter().map(|node| node.0).collect(),
            ..Default::default()
        };
        let mut request = self.request();
        if let Request::CreatePartitions(request) = &mut request {
            for topic in &mut request.topics {
                topic.assignments = Some(replicas.iter().map(assignment).collect());
            }
        }
        Variant { original: self, request }
    }
}

impl DescribeCluster {
    /// For a controller listener, which lists the controllers instead of the brokers (KIP-919).
    #[must_use]
    pub fn of_controllers(self) -> Variant<Self> {
        Variant { original: self, request: discovery::controllers_request() }
    }
}

impl ListOffsets {
    /// With the protocol's timestamp, whose negative values select special offsets.
    #[must_use]
    pub fn at_timestamp(self, timestamp: i64) -> Variant<Self> {
        let mut request = self.request();
        if let Request::ListOffsets(request) = &mut request {
            for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.timestamp = timestamp;
            }
        }
        Variant { original: self, request }
    }
}

impl DescribeEligible {
    /// With a limit on the partitions in one response.
    #[must_use]
    pub fn limited(self, partitions_max: i32) -> Variant<Self> {
        let mut request = self.request();
        if let Request::DescribeTopicPartitions(request) = &mut request {
            request.response_partition_limit = partitions_max;
        }
        Variant { original: self, request }
    }
}

/// A group's committed offsets with their leader epochs and metadata.
#[derive(Clone, Debug)]
pub struct CommittedWithMetadata(pub CommittedOffsets);

impl AdminRequest for CommittedWithMetadata {
    type Answer = BTreeMap<TopicPartition, OffsetAndMetadata>;

    fn request(&self) -> Request {
        self.0.request()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::OffsetFetch(fetched) = &response else { return Err(ApiError::foreign()) };
        let (found, _) = consumer::read_committed_offsets(fetched, |id| self.0.topics.get(&id).cloned());
        self.0.read(response)?;
        Ok(found.into_iter().filter(|(_, commit)| commit.offset.0 >= 0).collect())
    }
}
