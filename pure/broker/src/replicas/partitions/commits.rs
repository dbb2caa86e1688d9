//! Group commit: makes the appends of this shard's replicas durable through the [journals](log::journal) of their directories.
//!
//! A shard has one commit at a time in each directory. The replicas that need one meanwhile wait for the next, so a commit grows with
//! the load and with the disk's latency. The shell merges the commits of all shards in the same way.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::replicas::Replicas;
use log::Receipt;
use log::journal::{Committed, Refusal};
use types::TopicPartition;

/// By the index of the log directory.
#[derive(Default)]
pub(super) struct Commits(Vec<Queue>);

#[derive(Default)]
struct Queue {
    /// Each replica at most once; see `Replica::queue_for_journal`.
    waiting: Vec<TopicPartition>,
    /// Those of the running commit.
    receipts: Vec<(TopicPartition, Receipt)>,
    /// The last failure was logged, and no commit has succeeded since.
    is_failing: bool,
}

impl Commits {
    pub fn queue(&mut self, directory: usize, partition: TopicPartition) {
        if self.0.len() <= directory {
            self.0.resize_with(directory + 1, Queue::default);
        }
        self.0[directory].waiting.push(partition);
    }
}

impl Replicas {
    /// Starts a commit in each directory that needs one and has none.
    pub(crate) fn start_commits(&mut self, context: &mut Context) {
        for directory in 0..self.work.commits.0.len() {
            let Queue { waiting, receipts, .. } = &self.work.commits.0[directory];
            if receipts.is_empty() && !waiting.is_empty() {
                self.start_commit(context, directory);
            }
        }
    }

    fn start_commit(&mut self, context: &mut Context, directory: usize) {
        let Queue { waiting, receipts, .. } = &mut self.work.commits.0[directory];
        let mut entries = Vec::with_capacity(waiting.len());
        for partition in waiting.drain(..) {
            // One that has moved is queued for its new directory.
            let replica = self.table.replica_with_directory(partition).filter(|(_, at)| *at == directory);
            match replica.and_then(|(replica, _)| replica.take_journal_entry()) {
                Some((entry, receipt)) => {
                    entries.push(entry);
                    receipts.push((partition, receipt));
                }
                None => self.work.touched.push(partition),
            }
        }
        if !entries.is_empty() {
            let journal = self.directories[directory].journal.as_ref().expect("a directory with replicas has one");
            context.start_job(JobFor::Journal { directory }, Job::Commit(journal.commit(entries)));
        }
    }

    pub(crate) fn committed(
        &mut self,
        context: &mut Context,
        directory: usize,
        Committed { result, retire }: Committed,
    ) {
        let Queue { receipts, is_failing, .. } = &mut self.work.commits.0[directory];
        for (partition, receipt) in receipts.drain(..) {
            if let Some((replica, _)) = self.table.replica_with_directory(partition).filter(|(_, at)| *at == directory)
            {
                replica.journal_done(result.is_ok().then_some(receipt));
                self.work.touched.push(partition);
            }
        }
        match result {
            Ok(()) => *is_failing = false,
            // The syncs that follow show whether the disk has failed.
            Err(Refusal::Failed(error)) if !std::mem::replace(is_failing, true) => {
                types::mark!("journal-write-fails");
                context.log(
                    Level::Warn,
                    format!("syncing each partition separately, because the journal failed: {error}"),
                );
            }
            Err(Refusal::Failed(_) | Refusal::Unavailable) => {}
        }
        retire.into_iter().for_each(|job| context.start_job(JobFor::Journal { directory }, Job::Retire(job)));
    }
}
