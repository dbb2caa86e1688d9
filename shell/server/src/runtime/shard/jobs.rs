//! Runs a shard's jobs on blocking threads. Each log directory has its own limits, so that a slow disk cannot occupy the
//! threads of another, and compaction cannot occupy those of syncs and reads. Jobs that lease memory, and those with a low priority,
//! have the same threads for all shards.
//!
//! For each directory, a shard has up to four threads for syncs and cold reads, and two for compaction and other long
//! work. Checkpoints have a low priority, and one thread for each directory. Another writes its journal for all shards.
//!
//! A broker runs up to 32 downloads and 6 uploads, as far as their memory allows, also at a low priority.

use super::job_queue::JobQueue;
use crate::platform;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk::LocalDisk;
use crate::storage::file::LocalFile;
use crate::storage::write_back;
use broker::types::memory::Budget;
use broker::{Job, JobClass, JobTarget, Ticket, remote};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How long a thread of all shards waits for its next job before it exits.
const SHARED_THREAD_KEPT: Duration = Duration::from_secs(5);
/// A queue of all shards has this many times the threads of a shard's own.
const SHARED_THREADS_FACTOR: usize = 4;

type Queue = Arc<JobQueue<(Ticket, Job, Mailbox)>>;
/// By directory and class.
type Queues = BTreeMap<(usize, JobClass), Queue>;

pub(super) struct JobPools {
    own: Queues,
    shared: SharedPools,
}

/// The queues of all shards.
#[derive(Clone)]
pub struct SharedPools {
    budget: Arc<Budget>,
    queues: Arc<Mutex<Queues>>,
}

impl SharedPools {
    pub fn new(budget: Arc<Budget>) -> SharedPools {
        SharedPools { budget, queues: Arc::default() }
    }

    fn start(&self, key: (usize, JobClass), ticket: Ticket, job: Job, mailbox: &Mailbox) {
        let queue = queue_of(&mut self.queues.lock().unwrap_or_else(PoisonError::into_inner), key, &self.budget);
        let memory = job.memory();
        let threads_max = threads_max(key.1) * if is_shared(key.1) { 1 } else { SHARED_THREADS_FACTOR };
        if !queue.push((ticket, job, mailbox.clone()), memory, threads_max) {
            return;
        }
        // Not a thread of the runtime, because it outlasts its shard, and its priority cannot be raised again.
        let run = move || {
            if has_low_priority(key.1) {
                platform::lower_thread_priority();
            }
            if key.1 == JobClass::Commit { commit(&queue) } else { work(&queue, SHARED_THREAD_KEPT) }
        };
        let name = match key.1 {
            JobClass::Remote(_) => "bucket-job",
            JobClass::Commit => "journal",
            JobClass::Foreground | JobClass::Background | JobClass::Checkpoint | JobClass::Schemas => "storage-job",
        };
        if let Err(error) = std::thread::Builder::new().name(name.to_owned()).spawn(run) {
            tracing::error!("cannot start a {name} thread: {error}");
            let _ = mailbox.send(Mail::Fatal);
        }
    }
}

impl JobPools {
    pub fn new(shared: SharedPools) -> JobPools {
        JobPools { own: BTreeMap::new(), shared }
    }

    pub fn start(&mut self, ticket: Ticket, job: Job, mailbox: &Mailbox) {
        let directory = job.target().map_or(0, |target| match target {
            JobTarget::Disk(disk) => LocalDisk::of(disk).latency().number(),
            JobTarget::File(file) => LocalFile::of(file).latency().number(),
        });
        let class = job.class();
        if job.memory().is_some() || is_shared(class) {
            return self.shared.start((directory, class), ticket, job, mailbox);
        }
        let queue = queue_of(&mut self.own, (directory, class), &self.shared.budget);
        if queue.push((ticket, job, mailbox.clone()), None, threads_max(class)) {
            drop(tokio::task::spawn_blocking(move || work(&queue, Duration::ZERO)));
        }
    }
}

fn queue_of(queues: &mut Queues, key: (usize, JobClass), budget: &Arc<Budget>) -> Queue {
    Arc::clone(queues.entry(key).or_insert_with(|| JobQueue::new(budget)))
}

fn is_shared(class: JobClass) -> bool {
    has_low_priority(class) || class == JobClass::Commit
}

/// These compute for milliseconds at a time, which would delay a shard on the same core.
fn has_low_priority(class: JobClass) -> bool {
    matches!(class, JobClass::Remote(_) | JobClass::Checkpoint)
}

fn threads_max(class: JobClass) -> usize {
    match class {
        JobClass::Foreground => 4,
        JobClass::Background | JobClass::Remote(remote::JobClass::Sweep) => 2,
        JobClass::Commit | JobClass::Checkpoint | JobClass::Schemas | JobClass::Remote(remote::JobClass::Backup) => 1,
        JobClass::Remote(remote::JobClass::Upload) => 6,
        JobClass::Remote(remote::JobClass::Download | remote::JobClass::Control) => 32,
    }
}

fn work(queue: &Queue, wait: Duration) {
    write_back::allow_blocking();
    while let Some(((ticket, job, mailbox), memory)) = queue.next(wait) {
        // After the shard has stopped, the next start repeats what is left.
        if !mailbox.is_closed() {
            let done = catch_unwind(AssertUnwindSafe(|| job.run()));
            let _ = mailbox.send(done.map_or(Mail::Fatal, |done| Mail::JobDone { ticket, done, memory }));
        }
    }
}

/// Runs all waiting commits in one write, again and again. Each shard has at most one.
fn commit(queue: &Queue) {
    while let Some((first, _)) = queue.next(SHARED_THREAD_KEPT) {
        let all = std::iter::once(first).chain(queue.take_all());
        let (jobs, senders): (Vec<_>, Vec<_>) = all.map(|(ticket, job, mailbox)| (job, (ticket, mailbox))).unzip();
        let mut outcomes = catch_unwind(AssertUnwindSafe(|| Job::run_together(jobs.into_iter()))).into_iter().flatten();
        for (ticket, mailbox) in senders {
            let _ =
                mailbox.send(outcomes.next().map_or(Mail::Fatal, |done| Mail::JobDone { ticket, done, memory: None }));
        }
    }
}
