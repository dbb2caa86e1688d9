//! Runs a [`Job`]. This is the entry point of the job threads, as `Shard::handle` is that of a shard's thread.
//!
//! A job owns all that it needs, and never touches a shard's state. The longer ones are implemented in the modules that
//! start them.

use crate::interface::job::{Job, JobDone, Recover};
use crate::interface::repair::{RepairDone, RepairJob};
use crate::replicas::read_ranges;
use log::journal::Commit;
use log::{Disk, FileRange, Log, Report};

impl Job {
    /// Does the work, which may block on the disk or the network.
    #[must_use]
    pub fn run(self) -> JobDone {
        let done = self.execute();
        // A shard has several job threads, and the memory budget does not cover buffers that they keep between jobs.
        record::release_buffers();
        done
    }

    /// Runs jobs of `JobClass::Commit` and of one log directory in a single write.
    pub fn run_together(jobs: impl Iterator<Item = Job>) -> impl Iterator<Item = JobDone> {
        let commit = |job| if let Job::Commit(commit) = job { commit } else { unreachable!("{job:?} is no commit") };
        Commit::run_together(&Vec::from_iter(jobs.map(commit))).into_iter().map(JobDone::Committed)
    }

    fn execute(self) -> JobDone {
        match self {
            Job::Recover(job) => JobDone::Recovered(job.run().map(Box::new)),
            Job::Log(job) => JobDone::Log(job.run()),
            Job::Commit(job) => JobDone::Committed(job.run()),
            Job::Retire(job) => JobDone::Retired(job.run()),
            Job::SyncHistories(job) => JobDone::HistoriesSynced(job.run()),
            Job::Compact(step) => JobDone::Compacted(step.compaction.step(step.bytes_max)),
            Job::Warm(ranges) => JobDone::Warmed(ranges.into_iter().map(FileRange::load).collect()),
            Job::Read(ranges) => JobDone::Read(read_ranges(&ranges)),
            Job::RemoveFolder { disk, path } => JobDone::Removed(disk.remove_folder(&path)),
            Job::Swap(swap) => JobDone::Swapped(swap.run()),
            Job::Checkpoint(checkpoint) => JobDone::Checkpointed(checkpoint.run()),
            Job::Remote(job) => JobDone::Remote(Box::new(job.run())),
            Job::Backup(backup) => JobDone::BackedUp(backup.run()),
            Job::Repair(job) => JobDone::Repair(Box::new(job.run())),
            Job::Plan(situation) => JobDone::Planned(Box::new(situation.plan())),
            Job::RefreshSchemas(refresh) => JobDone::SchemasRefreshed(refresh()),
            Job::LoadSnapshot(load) => JobDone::SnapshotLoaded(load.run().map(Box::new)),
            Job::Snapshot(snapshot) => {
                let (writer, image) = *snapshot;
                JobDone::Snapshot(writer.write(image.encoded_snapshot()))
            }
        }
    }
}

impl Recover {
    fn run(self) -> Result<(Log, Report), log::Error> {
        self.journal.iter().try_for_each(|journal| journal.complete_replay(&self.identity.folder))?;
        match self.serves_damaged {
            true => self.recovery.run_despite_damage(self.evidence, &self.segments),
            false => self.recovery.run(self.evidence, &self.segments, self.leader_epoch),
        }
    }
}

impl RepairJob {
    fn run(self) -> RepairDone {
        match self {
            RepairJob::Scrub(job) => RepairDone::Scrubbed(job.run()),
            RepairJob::ScrubMetadata(job) => RepairDone::MetadataScrubbed(job.run()),
            RepairJob::Step(job, epoch) => RepairDone::Stepped(job.run(Some(epoch))),
            RepairJob::Salvage(job) => RepairDone::Salvaged(job.run()),
            RepairJob::Download(job) => RepairDone::Downloaded(job.run()),
            RepairJob::ReadEnd(job) => RepairDone::EndRead(job.run()),
        }
    }
}
