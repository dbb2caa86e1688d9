//! Runs a shard's jobs on blocking threads. Each log directory has its own limits, so that a slow disk cannot occupy the
//! threads of another, and compaction cannot occupy those of syncs and reads.

use crate::runtime::mailbox::{Mail, Mailbox};
use crate::storage::disk::LocalDisk;
use crate::storage::write_back;
use broker::{Job, JobClass, JobTarget, Ticket};
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

/// By directory and class.
#[derive(Default)]
pub(super) struct JobPools(BTreeMap<(usize, JobClass), Arc<Mutex<Pool>>>);

/// Needs no limit of its own: each job belongs to a partition or a pending request.
#[derive(Default)]
struct Pool {
    threads: usize,
    waiting: VecDeque<(Ticket, Job<LocalDisk>)>,
}

impl JobPools {
    pub fn start(&mut self, ticket: Ticket, job: Job<LocalDisk>, mailbox: &Mailbox) {
        let directory = job.target().map_or(0, |target| match target {
            JobTarget::Disk(disk) => disk.latency().number(),
            JobTarget::File(file) => file.latency().number(),
        });
        let threads_max = match job.class() {
            JobClass::Foreground => 4,
            JobClass::Background => 2,
            JobClass::Checkpoint => 1,
        };
        let shared = self.0.entry((directory, job.class())).or_default();
        let mut pool = shared.lock().unwrap_or_else(PoisonError::into_inner);
        pool.waiting.push_back((ticket, job));
        if pool.threads < threads_max {
            pool.threads += 1;
            drop(pool);
            let (shared, mailbox) = (Arc::clone(shared), mailbox.clone());
            tokio::task::spawn_blocking(move || work(&shared, &mailbox));
        }
    }
}

fn work(pool: &Mutex<Pool>, mailbox: &Mailbox) {
    write_back::allow_blocking();
    let next = || {
        let mut pool = pool.lock().unwrap_or_else(PoisonError::into_inner);
        let next = pool.waiting.pop_front();
        pool.threads -= usize::from(next.is_none());
        next
    };
    // After the shard has stopped, the next start repeats what is left.
    while !mailbox.is_closed()
        && let Some((ticket, job)) = next()
    {
        let done = catch_unwind(AssertUnwindSafe(|| job.run()));
        let _ = mailbox.send(done.map_or(Mail::JobPanicked, |done| Mail::JobDone { ticket, done }));
    }
}
