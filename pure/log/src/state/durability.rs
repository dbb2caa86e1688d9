//! Which of a log's records, names and leader epochs would survive a power loss.

use types::Offset;

/// Changes with every truncation. The result of a job from an earlier generation says nothing about later appends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation(u32);

/// The partition directory and its `partition.metadata`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Directory {
    #[default]
    Missing,
    Created,
    Synced,
}

/// `leader-epoch-checkpoint`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum EpochFile {
    #[default]
    Synced,
    Written,
    /// It may list epochs whose records are not in the log. They would be applied to the next records, so it is
    /// rewritten durably before those are appended.
    Stale,
}

/// A segment that has a durable [marker](crate::journal::marker), and whose predecessors are synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Enrollment {
    pub token: u64,
    pub base: Offset,
    /// Its bytes before this position are durable.
    pub position: u32,
}

/// An enrollment, and how much of its progress the journal knows.
#[derive(Debug)]
struct Enrolled {
    current: Enrollment,
    /// The end of the last entry.
    recorded: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Durability {
    synced: Offset,
    durable: Offset,
    /// Most idle logs have none.
    enrollment: Option<Box<Enrolled>>,
    generation: Generation,
    directory: Directory,
    epochs: EpochFile,
    /// The log was restarted at an offset that no file name holds yet, so recovery would start it at 0.
    is_start_pending: bool,
    /// A sealed segment or a segment deletion is not durable yet.
    is_sealed_pending: bool,
}

impl Durability {
    /// Everything below is durable in the log's own files.
    pub(crate) fn synced(&self) -> Offset {
        self.synced
    }

    /// The records below are synced or in the journal.
    pub(crate) fn durable(&self) -> Offset {
        self.durable
    }

    pub(crate) fn advance(&mut self, offset: Offset) {
        (self.synced, self.durable) = (self.synced.max(offset), self.durable.max(offset));
    }

    pub(crate) fn reset(&mut self, offset: Offset) {
        (self.synced, self.durable) = (offset, offset);
    }

    pub(crate) fn enrollment(&self) -> Option<Enrollment> {
        self.enrollment.as_ref().map(|it| it.current)
    }

    pub(crate) fn set_enrollment(&mut self, enrollment: Option<Enrollment>) {
        self.enrollment = enrollment.map(|current| Box::new(Enrolled { current, recorded: 0 }));
    }

    /// The enrolled segment is durable up to `reached.position`, where the offset `end` begins.
    pub(crate) fn journaled(&mut self, reached: Enrollment, end: Offset) {
        if let Some(current) = self.enrollment.as_mut().map(|it| &mut it.current).filter(|it| it.token == reached.token)
        {
            (current.position, self.durable) = (current.position.max(reached.position), self.durable.max(end));
        }
    }

    /// An entry that ends at `reached.position` is on its way to the journal.
    pub(crate) fn record(&mut self, reached: Enrollment) {
        self.enrollment.iter_mut().for_each(|it| it.recorded = reached.position);
    }

    /// Whether the journal has no entry behind the last sync.
    pub(crate) fn has_unrecorded_sync(&self) -> bool {
        self.enrollment.as_ref().is_some_and(|it| it.recorded < it.current.position)
    }

    pub(crate) fn generation(&self) -> Generation {
        self.generation
    }

    pub(crate) fn begin_truncation(&mut self) {
        self.generation = Generation(self.generation.0.wrapping_add(1));
    }

    pub(crate) fn has_directory(&self) -> bool {
        self.directory != Directory::Missing
    }

    pub(crate) fn is_directory_unsynced(&self) -> bool {
        self.directory == Directory::Created
    }

    pub(crate) fn directory_created(&mut self) {
        self.directory = Directory::Created;
    }

    /// No effect without a directory.
    pub(crate) fn directory_synced(&mut self) {
        if self.has_directory() {
            self.directory = Directory::Synced;
        }
    }

    pub(crate) fn are_epochs_stale(&self) -> bool {
        self.epochs == EpochFile::Stale
    }

    pub(crate) fn invalidate_epochs(&mut self) {
        self.epochs = EpochFile::Stale;
    }

    pub(crate) fn epochs_written(&mut self) {
        self.epochs = EpochFile::Written;
    }

    /// Whether a sync that starts now has to include the epoch checkpoint.
    pub(crate) fn take_unsynced_epochs(&mut self) -> bool {
        let before = self.epochs;
        if before == EpochFile::Written {
            self.epochs = EpochFile::Synced;
        }
        before != EpochFile::Synced
    }

    pub(crate) fn is_start_pending(&self) -> bool {
        self.is_start_pending
    }

    pub(crate) fn start_changed(&mut self) {
        self.is_start_pending = true;
    }

    pub(crate) fn start_persisted(&mut self) {
        self.is_start_pending = false;
    }

    pub(crate) fn is_sealed_pending(&self) -> bool {
        self.is_sealed_pending
    }

    pub(crate) fn sealed_changed(&mut self) {
        self.is_sealed_pending = true;
    }

    pub(crate) fn sync_started(&mut self) {
        self.is_sealed_pending = false;
    }

    /// Makes the next sync repeat one that did not run.
    pub(crate) fn sync_abandoned(&mut self) {
        self.is_sealed_pending = true;
        if self.epochs == EpochFile::Synced {
            self.epochs = EpochFile::Written;
        }
        if self.has_directory() {
            self.directory = Directory::Created;
        }
    }
}
