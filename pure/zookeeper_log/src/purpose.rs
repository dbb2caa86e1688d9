//! The kinds of requests that the log sends to ZooKeeper.

use types::{LeaderEpoch, NodeId};

/// The purpose of a request, which selects the handler of its response.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Register,
    /// Reads the registration that holds this broker's id.
    Registrant,
    /// The last znode that was applied.
    Position,
    /// The snapshot pointer, because that znode is missing or different.
    Superseded {
        exists: bool,
    },
    /// Publishes the position of a suspended broker.
    Report,
    /// Whether anything lies beyond the end of the log.
    Gap,
    Pointer,
    /// Reads and watches `/controller`.
    Controller,
    /// Reads the last epoch, to run for the next one.
    Epoch,
    Elect,
    /// Checks whether an election whose response was lost was won.
    Verify,
    /// Releases the stale `/controller` of this epoch. The epoch is read first, so that a later controller is not
    /// removed.
    Clear(LeaderEpoch),
    /// Deletes `/controller` if the epoch znode still has this version.
    ClearNow(i32),
    /// Reads the next batch, if it exists.
    Next,
    /// Like `Next`, with a watch.
    Await,
    BatchPart(usize),
    SnapshotPart(usize),
    WriteBatchPart(usize),
    WriteBatch,
    WriteSnapshotPart(usize),
    WritePointer,
    /// Reads the registration of a candidate voter.
    Candidate(NodeId),
    WriteEnd,
    ListBatches,
    ListSnapshots,
    /// Deletes obsolete znodes.
    Sweep(Vec<String>),
    /// Mirroring: read a znode, list its children, write changes.
    MirrorRead(String),
    MirrorList(String),
    MirrorWrite,
}

impl Purpose {
    /// Whether it must wait until the broker owns its id and has verified its position.
    pub(crate) fn needs_admission(&self) -> bool {
        !matches!(
            self,
            Purpose::Register | Purpose::Registrant | Purpose::Position | Purpose::Superseded { .. } | Purpose::Report
        )
    }

    pub(crate) fn is_reading(&self) -> bool {
        matches!(self, Purpose::Next | Purpose::Await | Purpose::Gap | Purpose::BatchPart(_) | Purpose::SnapshotPart(_))
    }

    pub(crate) fn is_write(&self) -> bool {
        matches!(
            self,
            Purpose::WriteBatchPart(_)
                | Purpose::WriteBatch
                | Purpose::WriteSnapshotPart(_)
                | Purpose::WritePointer
                | Purpose::Candidate(_)
                | Purpose::WriteEnd
                | Purpose::ListBatches
                | Purpose::ListSnapshots
                | Purpose::Sweep(_)
        ) || self.is_mirroring()
    }

    pub(crate) fn is_mirroring(&self) -> bool {
        matches!(self, Purpose::MirrorRead(_) | Purpose::MirrorList(_) | Purpose::MirrorWrite)
    }
}
