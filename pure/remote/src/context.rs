//! What the partitions of a shard share, and each one's access to it.

use crate::backoff::Backoff;
use crate::cache::{ChunkCache, DocumentCache};
use crate::job::{Done, Job, JobClass, Outcome};
use crate::{Bucket, PartitionKeys, Storage, Tuning};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use types::{Instant, Now, Timestamp, TopicPartition};

/// The most segments that a shard uploads at once. Each holds a file open.
const UPLOADS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// The manifest cannot be read.
    Manifest,
    /// A write has failed, and is retried.
    Upload,
    /// Uploads are behind by more than their interval.
    Lag,
    /// The bucket contradicts the log, or has another writer. Nothing is written.
    Conflict,
    /// A read has failed, and is retried.
    Download,
    /// An object is missing or corrupt.
    Damage,
    /// Remote records cannot be written to the local disk.
    Recall,
    /// The sweep has found a missing or truncated object that is not uploaded again yet.
    Missing,
    /// Local retention waits, because the objects are damaged or cannot be read.
    Unverified,
    /// A deletion has failed, and is retried.
    Deletion,
    /// A long transaction keeps the records behind it out of the bucket, and holds the restore point back.
    OpenTransaction,
}

impl ProblemKind {
    /// They end with the leadership.
    pub(crate) const OF_WRITER: [ProblemKind; 7] = {
        use ProblemKind::*;
        [Manifest, Upload, Lag, Conflict, Missing, Deletion, OpenTransaction]
    };
}

#[derive(Clone, Debug)]
pub struct Problem {
    pub message: String,
    /// When it last occurred.
    pub at: Instant,
}

pub(crate) struct Shared {
    pub storage: Arc<Storage>,
    pub tuning: Tuning,
    pub now: Now,
    /// The broker is about to stop, so every upload is due.
    pub is_flushing: bool,
    pub started_at: Instant,
    pub metadata_offset: u64,
    /// The prefix of this shard's temporary file names.
    pub file_prefix: String,
    pub documents: DocumentCache,
    pub chunks: ChunkCache,
    pub uploads: UploadSlots,
    /// The slots of the chunk downloads in flight.
    pub downloads: BTreeSet<usize>,
    pub jobs: Vec<Job>,
    pub timers: Timers,
    pub problems: BTreeMap<(ProblemKind, TopicPartition), Problem>,
    /// The problems that are new since they were last taken.
    pub new_problems: Vec<(ProblemKind, TopicPartition, String)>,
    pub last_token: u64,
}

impl Shared {
    pub fn next_token(&mut self) -> u64 {
        self.last_token += 1;
        self.last_token
    }
}

pub(crate) struct Context<'a> {
    pub shared: &'a mut Shared,
    pub partition: TopicPartition,
    pub token: u64,
    pub keys: PartitionKeys,
}

impl Deref for Context<'_> {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        self.shared
    }
}

impl DerefMut for Context<'_> {
    fn deref_mut(&mut self) -> &mut Shared {
        self.shared
    }
}

impl Context<'_> {
    pub fn start(&mut self, class: JobClass, work: impl FnOnce(&dyn Bucket) -> Outcome + Send + 'static) {
        let (partition, token, bucket) = (self.partition, self.token, self.storage.bucket.clone());
        let work = Box::new(move || Done { partition, token, outcome: work(&*bucket) });
        self.jobs.push(Job { class, writes_to: None, memory_bytes: class.buffer_bytes(), work });
    }

    /// Sets the memory of the job that was just started.
    pub fn set_job_memory(&mut self, bytes: u64) {
        self.jobs.last_mut().expect("it was just started").memory_bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    }

    /// As `start`, for a job in the partition's directory, which must not be moved or removed meanwhile.
    pub fn start_in_directory(&mut self, work: impl FnOnce() -> Outcome + Send + 'static) {
        self.start(JobClass::Upload, |_| work());
        let partition = self.partition;
        self.jobs.last_mut().expect("it was just started").writes_to = Some(partition);
    }

    pub fn wake_at(&mut self, at: Instant) {
        self.shared.timers.set(self.partition, at);
    }

    /// Whether `at` has passed. If not, the partition is driven again at that time.
    pub fn is_due(&mut self, at: Instant) -> bool {
        if self.now.at < at {
            self.wake_at(at);
        }
        self.now.at >= at
    }

    /// As `is_due`, for `after_ms` after a wall-clock time. It checks again early, because the clock may be set.
    pub fn has_elapsed(&mut self, since: Timestamp, after_ms: u64) -> bool {
        let left_ms = after_ms.saturating_sub(crate::age_ms(self.now.wall, since));
        self.is_due(self.now.at.plus_ms(left_ms.min(crate::retention::RECHECK_MS)))
    }

    pub fn delay(&self, backoff: &mut Backoff) {
        backoff.delay(self.now.at, self.tuning.task_interval_ms);
    }

    pub fn report(&mut self, kind: ProblemKind, message: String) {
        let (partition, problem) = (self.partition, Problem { message: message.clone(), at: self.now.at });
        if self.problems.insert((kind, partition), problem).is_none() {
            self.new_problems.push((kind, partition, message));
        }
    }

    pub fn resolve(&mut self, kind: ProblemKind) {
        self.shared.problems.remove(&(kind, self.partition));
    }
}

/// The earliest time at which each partition wants to be driven.
#[derive(Default)]
pub(crate) struct Timers {
    by_time: BTreeSet<(Instant, TopicPartition)>,
    by_partition: BTreeMap<TopicPartition, Instant>,
}

impl Timers {
    fn set(&mut self, partition: TopicPartition, at: Instant) {
        if self.by_partition.get(&partition).is_none_or(|planned| at < *planned) {
            self.cancel(partition);
            self.by_partition.insert(partition, at);
            self.by_time.insert((at, partition));
        }
    }

    pub fn cancel(&mut self, partition: TopicPartition) {
        if let Some(at) = self.by_partition.remove(&partition) {
            self.by_time.remove(&(at, partition));
        }
    }

    pub fn first(&self) -> Option<(Instant, TopicPartition)> {
        self.by_time.first().copied()
    }
}

/// Grants a limited number of upload slots to partitions, in FIFO order.
#[derive(Default)]
pub(crate) struct UploadSlots {
    /// Each upload holds a clone, so that it cannot end without releasing its slot.
    slots: Arc<()>,
    queue: VecDeque<TopicPartition>,
    queued: BTreeSet<TopicPartition>,
    next_in_line: Option<TopicPartition>,
}

impl UploadSlots {
    pub fn acquire(&mut self, partition: TopicPartition) -> Option<Arc<()>> {
        let is_next =
            self.next_in_line.take_if(|next_in_line| *next_in_line == partition).is_some() || self.queue.is_empty();
        if is_next && self.has_free_slot() {
            return Some(self.slots.clone());
        }
        self.queue.extend(self.queued.insert(partition).then_some(partition));
        None
    }

    fn has_free_slot(&self) -> bool {
        Arc::strong_count(&self.slots) <= UPLOADS_MAX
    }

    pub fn can_dequeue(&self) -> bool {
        !self.queue.is_empty() && self.has_free_slot()
    }

    /// Dequeues the next waiting partition, if a slot is free.
    pub fn dequeue(&mut self) -> Option<TopicPartition> {
        self.next_in_line = if self.has_free_slot() { self.queue.pop_front() } else { None };
        self.queued.remove(self.next_in_line.as_ref()?);
        self.next_in_line
    }
}
