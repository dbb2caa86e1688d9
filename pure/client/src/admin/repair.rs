//! Vltava's own requests for scrubs and for the dry run of an unclean election.

use super::request::{AdminRequest, ApiError, PartitionResults, each, indexes_by_topic, to_topic_partition};
use crate::TopicPartition;
use std::ops::Range;
use types::{NodeId, Offset};
use wire::plan_elections_request::PlannedTopic;
use wire::plan_elections_response::PlannedElection;
use wire::scrub_replicas_request::ScrubbedTopic;
use wire::{PlanElectionsRequest, Request, Response, ScrubReplicasRequest};

/// Starts scrubs of the receiving broker's replicas, unless they began at most `max_age_ms` ago.
#[derive(Clone, Debug)]
pub struct ScrubReplicas {
    pub partitions: Vec<TopicPartition>,
    pub max_age_ms: i64,
}

/// The state of a replica's scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ScrubState {
    /// It has not finished.
    Running,
    /// It found nothing.
    Intact,
    /// The replica was damaged, and is intact again.
    Repaired,
}

impl AdminRequest for ScrubReplicas {
    /// A replica that is damaged or otherwise offline fails with `KAFKA_STORAGE_ERROR`.
    type Answer = PartitionResults<ScrubState>;

    fn request(&self) -> Request {
        let topic = |(name, partitions)| ScrubbedTopic { name, partitions, ..Default::default() };
        let topics = indexes_by_topic(&self.partitions).map(topic).collect();
        ScrubReplicasRequest { max_age_ms: self.max_age_ms, topics, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::ScrubReplicas(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        Ok(each!(response.topics, name, partitions, partition_index, |known| {
            ApiError::check(known.error_code, known.error_message.as_ref()).and(match known.state {
                0 => Ok(ScrubState::Running),
                1 => Ok(ScrubState::Intact),
                2 => Ok(ScrubState::Repaired),
                _ => Err(ApiError::foreign()),
            })
        }))
    }
}

/// Describes the unclean elections of these partitions, and changes nothing.
#[derive(Clone, Debug)]
pub struct PlanElections(pub Vec<TopicPartition>);

/// What an unclean election would do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ElectionPlan {
    /// The replica with the best log.
    pub leader: NodeId,
    /// Its log end offset.
    pub end_offset: Offset,
    /// The offsets that are known to be lost.
    pub lost: Vec<Range<Offset>>,
    /// The replicas whose logs are unknown. They may have records from `end_offset` on.
    pub not_compared: Vec<NodeId>,
}

impl AdminRequest for PlanElections {
    /// `None` for a partition whose logs are not compared.
    type Answer = PartitionResults<Option<ElectionPlan>>;

    fn request(&self) -> Request {
        let topic = |(name, partitions)| PlannedTopic { name, partitions, ..Default::default() };
        PlanElectionsRequest { topics: indexes_by_topic(&self.0).map(topic).collect(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::PlanElections(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        Ok(each!(response.topics, name, partitions, partition_index, |known| {
            ApiError::check(known.error_code, known.error_message.as_ref()).map(|()| plan(known))
        }))
    }
}

fn plan(planned: &PlannedElection) -> Option<ElectionPlan> {
    (planned.leader_id >= 0).then(|| ElectionPlan {
        leader: NodeId(planned.leader_id),
        end_offset: Offset(planned.end_offset),
        lost: planned.lost.iter().map(|lost| Offset(lost.start_offset)..Offset(lost.end_offset)).collect(),
        not_compared: planned.not_compared.iter().copied().map(NodeId).collect(),
    })
}
