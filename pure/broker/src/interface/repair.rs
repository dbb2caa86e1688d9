//! The jobs, operations and requests with which replicas are scrubbed and repaired.

use crate::interface::job::{JobClass, SCAN_BYTES};
use crate::interface::strays::{LogEnd, ReadEnd};
use log::repair::{Salvage, Salvaged, Scrub, Scrubbed, Step, Stepped, Wanted};
use log::{DynDisk, Error};
use types::memory::Pool;
use types::{LeaderEpoch, NodeId, Offset, TopicPartition};

/// The records that one step of a repair gets from another replica or from the bucket.
const SALVAGED_BYTES: usize = 4 << 20;

#[expect(clippy::large_enum_variant, reason = "`Job` holds it in a box")]
pub enum RepairJob {
    Scrub(Scrub),
    ScrubMetadata(quorum::Scrub),
    /// With the current leader epoch of its partition.
    Step(Step, LeaderEpoch),
    /// Reads records for another broker.
    Salvage(Salvage),
    Download(remote::Salvage),
    ReadEnd(ReadEnd),
}

pub enum RepairDone {
    Scrubbed(Scrubbed),
    MetadataScrubbed(quorum::Scrubbed),
    Stepped(Result<Stepped, Error>),
    Salvaged(Result<Salvaged, Error>),
    Downloaded(remote::Result<Salvaged>),
    EndRead(Result<LogEnd, String>),
}

impl RepairJob {
    pub(crate) fn disk(&self) -> Option<&DynDisk> {
        match self {
            RepairJob::Scrub(job) => Some(&job.disk),
            RepairJob::ScrubMetadata(job) => Some(job.disk()),
            RepairJob::Step(job, _) => Some(&job.recovery.disk),
            RepairJob::Salvage(job) => Some(&job.disk),
            RepairJob::ReadEnd(job) => Some(&job.disk),
            RepairJob::Download(_) => None,
        }
    }

    pub(crate) fn memory(&self) -> (Pool, usize) {
        match self {
            RepairJob::Scrub(_) | RepairJob::ScrubMetadata(_) | RepairJob::ReadEnd(_) => (Pool::Storage, SCAN_BYTES),
            RepairJob::Step(..) | RepairJob::Salvage(_) => (Pool::Storage, SCAN_BYTES + SALVAGED_BYTES),
            // It holds the chunk, and a copy of the wanted batches.
            RepairJob::Download(_) => (Pool::Bucket, 2 * SALVAGED_BYTES),
        }
    }

    pub(crate) fn class(&self) -> JobClass {
        match self {
            RepairJob::Scrub(_) | RepairJob::ScrubMetadata(_) | RepairJob::Step(..) | RepairJob::ReadEnd(_) => {
                JobClass::Background
            }
            RepairJob::Salvage(_) => JobClass::Foreground,
            RepairJob::Download(_) => JobClass::Remote(remote::JobClass::Download),
        }
    }
}

/// Requests a scrub, unless one that began at most `max_age_ms` ago covers it. Repeating it with a growing age polls its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubRequest {
    pub max_age_ms: u64,
    pub from: Offset,
}

impl ScrubRequest {
    /// The interval between two scrubs for the same failing read.
    pub(crate) const AGAIN_MS: u64 = 2_000;

    /// For a read that fails repeatedly. A `from` above 0 does not restart a running scrub.
    pub(crate) fn for_reader(from: Offset) -> ScrubRequest {
        ScrubRequest { max_age_ms: ScrubRequest::AGAIN_MS, from: from.max(Offset(1)) }
    }
}

/// The state of a requested scrub, with its code in ScrubReplicas. A damaged replica responds with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScrubState {
    Running = 0,
    Intact = 1,
    /// It is intact after a repair within the requested age.
    Repaired = 2,
}

/// A request to another replica of a partition.
pub(crate) struct PeerRequest {
    pub to: NodeId,
    pub partition: TopicPartition,
    /// Identifies the step of a repair that waits for the response, if one does.
    pub id: Option<u64>,
    pub kind: PeerRequestKind,
}

pub(crate) enum PeerRequestKind {
    Read(Wanted),
    Scrub(ScrubRequest),
}

pub(crate) enum PeerResponse {
    Read(Salvaged),
    Scrub(ScrubState),
    Failed,
}
