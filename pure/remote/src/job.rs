//! Jobs: the bucket requests and file reads that a shard hands to other threads, and their results.

use crate::cache::Document;
use crate::reader::Request;
use crate::{Result, View, writer};
use log::{Chunk, Recall};
use types::TopicPartition;

/// Jobs of different classes must not wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum JobClass {
    /// Small requests: manifests, indexes and deletions.
    Control,
    /// Each writes one chunk to a file.
    Download,
    /// Each holds one part in memory.
    Upload,
    /// Long listings.
    Sweep,
    /// The metadata backup.
    Backup,
}

pub struct Job {
    pub class: JobClass,
    /// The partition whose directory it writes to.
    pub writes_to: Option<TopicPartition>,
    pub(crate) memory_bytes: usize,
    pub(crate) work: Box<dyn FnOnce() -> Done + Send>,
}

impl JobClass {
    /// The buffers of a job that holds no part.
    pub(crate) fn buffer_bytes(self) -> usize {
        match self {
            JobClass::Control | JobClass::Download | JobClass::Sweep | JobClass::Backup => 256 << 10,
            // It reads through a segment.
            JobClass::Upload => 1 << 20,
        }
    }
}

impl Job {
    /// About how much memory it needs while it runs.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    #[must_use]
    pub fn run(self) -> Done {
        (self.work)()
    }
}

/// The result of a job, for the `Manager` that started it.
pub struct Done {
    pub partition: TopicPartition,
    /// Identifies the partition's state, which may have been replaced meanwhile.
    pub(crate) token: u64,
    pub(crate) outcome: Outcome,
}

pub(crate) enum Outcome {
    Loaded(Result<View>),
    /// With the offset up to which the objects were checked.
    Verified(types::Offset, Result<Vec<crate::audit::Finding>>),
    Covered(Result<crate::coverage::Checked>),
    Fetched(Request, Result<Document>),
    Downloaded(Request, Result<Chunk>),
    /// With the writer's token.
    Written(u64, writer::Outcome),
    Recalled(Box<Recall>, Result<(), log::Error>),
    /// The files of a recall are removed.
    Cleared,
    Nothing,
}
