//! Runs a shard's jobs on blocking threads. Each log directory has its own limits, so that a slow disk cannot occupy the
//! threads of another, and compaction cannot occupy those of syncs and reads. The limits of the bucket are for all shards together.

use crate::platform;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk::LocalDisk;
use crate::storage::write_back;
use broker::{Job, JobClass, JobTarget, Ticket, remote};
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

/// How long a thread for the bucket waits for its next job before it exits.
const REMOTE_THREAD_KEPT: Duration = Duration::from_secs(5);

/// By directory and class.
pub(super) struct JobPools {
    local: BTreeMap<(usize, JobClass), Arc<Pool>>,
    remote: RemotePools,
}

/// One for each `remote::JobClass`.
#[derive(Clone, Debug, Default)]
pub struct RemotePools([Arc<Pool>; 5]);

#[derive(Debug, Default)]
struct Pool {
    queue: Mutex<Queue>,
    has_work: Condvar,
}

/// Needs no limit of its own: each job belongs to a partition or a pending request.
#[derive(Debug, Default)]
struct Queue {
    threads: usize,
    idle: usize,
    waiting: VecDeque<(Ticket, Job<LocalDisk>, Mailbox)>,
}

impl JobPools {
    pub fn new(remote: RemotePools) -> JobPools {
        JobPools { local: BTreeMap::new(), remote }
    }

    pub fn start(&mut self, ticket: Ticket, job: Job<LocalDisk>, mailbox: &Mailbox) {
        let directory = job.target().map_or(0, |target| match target {
            JobTarget::Disk(disk) => disk.latency().number(),
            JobTarget::File(file) => file.latency().number(),
        });
        let class = job.class();
        let pool = Arc::clone(match class {
            JobClass::Remote(class) => &self.remote.0[class as usize],
            JobClass::Foreground | JobClass::Background | JobClass::Checkpoint | JobClass::Schemas => {
                self.local.entry((directory, class)).or_default()
            }
        });
        if !pool.push((ticket, job, mailbox.clone()), threads_max(class)) {
            return;
        }
        if !matches!(class, JobClass::Remote(_)) {
            return drop(tokio::task::spawn_blocking(move || pool.work(Duration::ZERO)));
        }
        // Not a thread of the runtime, because its priority cannot be raised again.
        let work = move || {
            platform::lower_thread_priority();
            pool.work(REMOTE_THREAD_KEPT);
        };
        if let Err(error) = std::thread::Builder::new().name("bucket-job".to_owned()).spawn(work) {
            tracing::error!("cannot start a thread for remote storage: {error}");
            let _ = mailbox.send(Mail::JobPanicked);
        }
    }
}

fn threads_max(class: JobClass) -> usize {
    match class {
        JobClass::Foreground => 4,
        JobClass::Background | JobClass::Remote(remote::JobClass::Sweep) => 2,
        JobClass::Checkpoint | JobClass::Schemas | JobClass::Remote(remote::JobClass::Backup) => 1,
        // Each holds 8 MiB.
        JobClass::Remote(remote::JobClass::Upload) => 6,
        JobClass::Remote(remote::JobClass::Download | remote::JobClass::Control) => 32,
    }
}

impl Pool {
    /// Returns whether the caller must start a thread.
    fn push(&self, job: (Ticket, Job<LocalDisk>, Mailbox), threads_max: usize) -> bool {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        queue.waiting.push_back(job);
        if queue.idle > 0 {
            self.has_work.notify_one();
        }
        let needs_thread = queue.waiting.len() > queue.idle && queue.threads < threads_max;
        queue.threads += usize::from(needs_thread);
        needs_thread
    }

    fn next(&self, wait: Duration) -> Option<(Ticket, Job<LocalDisk>, Mailbox)> {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        if !wait.is_zero() {
            queue.idle += 1;
            queue = self
                .has_work
                .wait_timeout_while(queue, wait, |queue| queue.waiting.is_empty())
                .unwrap_or_else(PoisonError::into_inner)
                .0;
            queue.idle -= 1;
        }
        let next = queue.waiting.pop_front();
        queue.threads -= usize::from(next.is_none());
        next
    }

    fn work(&self, wait: Duration) {
        write_back::allow_blocking();
        while let Some((ticket, job, mailbox)) = self.next(wait) {
            // After the shard has stopped, the next start repeats what is left.
            if !mailbox.is_closed() {
                let done = catch_unwind(AssertUnwindSafe(|| job.run()));
                let _ = mailbox.send(done.map_or(Mail::JobPanicked, |done| Mail::JobDone { ticket, done }));
            }
        }
    }
}
