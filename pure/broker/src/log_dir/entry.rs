//! What a log directory stores about each of its replicas.

use log::{SegmentList, Summary};
use types::{Offset, Text, TopicPartition};

/// One replica's checkpointed offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointRow {
    /// The index of its log directory, which has checkpoint files of its own.
    pub directory: usize,
    pub topic: Text,
    /// The topic id is zero for a log that Kafka left without one.
    pub partition: TopicPartition,
    pub recovery_point: Offset,
    pub log_start_offset: Offset,
    pub high_watermark: Offset,
    pub cleaned_to: Offset,
    /// Only the state file stores it.
    pub(crate) summary: Option<Summary>,
    /// It counts only together with the summary.
    pub(crate) segments: SegmentList,
    pub(crate) freshness: Freshness,
}

/// Whether a log may have changed since its row was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// It may have.
    Running,
    /// It was synced and closed, and is unchanged while the clean shutdown marker exists.
    Closed,
    /// It was synced and closed, and no later run could open it. The row remains the evidence of its damage.
    Unopened,
    /// It began empty, in the place of a log whose disk is gone, and has not caught up with a leader.
    Replaced,
    /// As `Running`, with a log start offset that was rebuilt from Kafka's checkpoint.
    Rebuilt,
}

impl CheckpointRow {
    /// The row of a log about which nothing is known.
    pub(crate) fn empty(directory: usize, topic: Text, partition: TopicPartition) -> CheckpointRow {
        CheckpointRow {
            directory,
            topic,
            partition,
            recovery_point: Offset::ZERO,
            log_start_offset: Offset::ZERO,
            high_watermark: Offset::ZERO,
            cleaned_to: Offset::ZERO,
            summary: None,
            segments: SegmentList::default(),
            freshness: Freshness::Running,
        }
    }

    pub(crate) fn is_final(&self) -> bool {
        matches!(self.freshness, Freshness::Closed | Freshness::Unopened)
    }
}
