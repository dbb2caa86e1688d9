//! The job and the requests with which a broker checks whether a stray replica is obsolete.

use crate::interface::repair::ScrubRequest;
use log::DynDisk;
use types::{LeaderEpoch, NodeId, Offset, TopicPartition};

pub(crate) enum StrayRequest {
    /// Where `epoch` ends in the leader's log.
    EpochEnd {
        leader: NodeId,
        partition: TopicPartition,
        epoch: LeaderEpoch,
        current_epoch: LeaderEpoch,
    },
    Scrub {
        node: NodeId,
        partition: TopicPartition,
        request: ScrubRequest,
    },
}

/// Finds the end of the log in a directory, and changes nothing in it.
pub struct ReadEnd {
    pub(crate) disk: DynDisk,
    pub(crate) name: String,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct LogEnd {
    /// The epoch of the last batch, and the offset after it.
    pub(crate) last: Option<(LeaderEpoch, Offset)>,
    /// Of all segments.
    pub(crate) bytes: u64,
}
