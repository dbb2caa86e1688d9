//! The messages with which a follower's shards share one fetch session with a leader.

use types::{Instant, NodeId, TopicPartition};
use wire::fetch_request::FetchTopic;
use wire::fetch_response::FetchableTopicResponse;

#[derive(Debug)]
pub enum FetcherMessage {
    /// To the session's host: the sender needs a turn. `is_following` is false if it has no partition for this session.
    Changed {
        leader: NodeId,
        is_following: bool,
    },
    /// From the host, which waits for a contribution.
    Turn {
        leader: NodeId,
        turn: Turn,
    },
    Contribution {
        leader: NodeId,
        contribution: Contribution,
    },
    /// To all data shards: a leader's response is overdue.
    Overdue,
}

/// A shard's part of the last response, and the terms of the next request.
#[derive(Debug)]
pub struct Turn {
    pub fetched: Vec<FetchableTopicResponse>,
    pub terms: Terms,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The next request creates a session, so it must list every partition.
    pub is_full: bool,
    /// The responses were so large that the connection may limit the throughput, or the leader refused a session.
    pub should_divide: bool,
    /// The most partitions to list, for a leader that has not responded.
    pub partitions_max: Option<u16>,
    /// How long the request may wait for the syncs of appended records. On a slow network, a request without their partitions
    /// would delay their commits by a round trip.
    pub awaits_syncs_until: Instant,
}

/// A shard's part of the next request.
#[derive(Debug)]
pub struct Contribution {
    pub topics: Vec<FetchTopic>,
    pub forgotten: Vec<TopicPartition>,
    pub wait_ms_max: u64,
    /// `None` if the shard leaves the session.
    pub standing: Option<Standing>,
}

/// What holds for a shard until its next contribution.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standing {
    /// It has partitions for this session, even if none may be fetched now.
    pub is_following: bool,
    /// It has partitions in the session, or needs a request to remove them.
    pub needs_requests: bool,
    /// It has left partitions out for now, and needs a turn before every request.
    pub has_pending: bool,
    /// Its share of the memory for responses.
    pub response_bytes: u64,
}
