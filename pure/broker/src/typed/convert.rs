//! Conversions of the interface types between the caller's disk and `DynDisk`.

use crate::boot::Start;
use crate::interface::{Frame, Input, Job, JobDone, Message, Output, Part};
use log::{Disk, DiskFile, DynDisk, DynFile, FileRange};

const SAME_TYPE: &str = "a shard only has the disks that it was booted with";

/// From the caller's disk to `DynDisk`.
pub(super) trait Erase<T> {
    fn erase(self) -> T;
}

/// From `DynDisk` back to the caller's disk.
pub(super) trait Restore<T> {
    fn restore(self) -> T;
}

/// Matches a value of the enum `$name`, and builds the same variant with another type parameter. The variants in brackets
/// do not depend on the parameter.
macro_rules! convert {
    ($value:expr, $name:ident [$($variant:ident $({ $($named:ident),* })? $(($field:ident))?),* $(,)?] $($arms:tt)*) => {
        match $value {
            $($name::$variant $({ $($named),* })? $(($field))? => $name::$variant $({ $($named),* })? $(($field))?,)*
            $($arms)*
        }
    };
}

impl<D: Disk> Erase<Input> for Input<D> {
    fn erase(self) -> Input {
        convert!(self, Input [
            Started, Opened { connection, peer, local, entrance }, Received { connection, frame }, Closed { connection },
            Evicted { connection },
            LinkCredentials { link, credentials }, LinkOpened { link, local, is_open }, LinkReceived { link, frame },
            LinkClosed { link, reason }, ZooKeeper(input), Wake, Observe { ticket }, ObserveHealth { ticket },
            CheckStop { ticket }, Diagnosed { ticket, diagnostics }, MirrorReport { ticket, report }, Stop,
        ]
            Input::JobDone { ticket, done } => Input::JobDone { ticket, done: job_done(done) },
            Input::FromShard { from, message: sent } => Input::FromShard { from, message: message(sent) },
        )
    }
}

impl<D: Disk> Restore<Output<D>> for Output {
    fn restore(self) -> Output<D> {
        convert!(self, Output [
            Close { connection, reason }, Pause { connection }, Resume { connection }, Dial { link, host, port, side },
            SendLink { link, frame }, Hangup { link }, ZooKeeperSession { is_wanted }, ZooKeeper { token, operation },
            Log { level, text, about }, Audit(event), Observed { ticket, observation }, Configured { settings },
            Diagnose { ticket }, QueryMirror { ticket, query, may_alter }, Fatal { reason }, Stopped,
        ]
            Output::Send { connection, frame } => Output::Send { connection, frame: frame.restore() },
            Output::Job { ticket, job } => Output::Job { ticket, job: job.restore() },
            Output::ToShard { to, message: sent } => Output::ToShard { to, message: message(sent) },
        )
    }
}

impl<F: DiskFile> Restore<Frame<F>> for Frame {
    fn restore(self) -> Frame<F> {
        let part = |part| match part {
            Part::Bytes(bytes) => Part::Bytes(bytes),
            Part::File { file, position, length } => Part::File { file: file_of(file), position, length },
        };
        Frame { head: self.head, rest: self.rest.into_iter().map(part).collect() }
    }
}

impl<D: Disk> Erase<Job> for Job<D> {
    fn erase(self) -> Job {
        job(self, DynDisk::new, DynFile::new)
    }
}

impl<D: Disk> Restore<Job<D>> for Job {
    fn restore(self) -> Job<D> {
        job(self, |disk| disk_of::<D>(disk).clone(), file_of)
    }
}

impl<D: Disk> Restore<JobDone<D>> for JobDone {
    fn restore(self) -> JobDone<D> {
        job_done(self)
    }
}

impl<D: Disk> Erase<Start> for Start<D> {
    fn erase(self) -> Start {
        Start {
            disks: self.disks.into_iter().map(|disk| disk.map(|disk| DynDisk::new(&disk))).collect(),
            settings: self.settings,
            shards: self.shards,
            has_control_shard: self.has_control_shard,
            seed: self.seed,
            now: self.now,
            listeners: self.listeners,
            peer: self.peer,
            voters: self.voters,
            join: self.join,
            join_cluster_id: self.join_cluster_id,
            loggers: self.loggers,
            metadata_apart: self.metadata_apart,
            is_controller_alone: self.is_controller_alone,
            in_zookeeper: self.in_zookeeper,
            security: self.security,
        }
    }
}

fn job<A: Disk, B: Disk>(job: Job<A>, to_disk: fn(&A) -> B, to_file: fn(A::File) -> B::File) -> Job<B> {
    let range = |FileRange { file, position, length, first_length, ready_length, is_sealed, cached }| FileRange {
        file: to_file(file),
        position,
        length,
        first_length,
        ready_length,
        is_sealed,
        cached,
    };
    convert!(job, Job [
        Recover(job), Log(job), Compact(job), Swap(job), Checkpoint(job), Snapshot(job), Remote(job), Backup(job),
        Repair(job), Plan(job), LoadSnapshot(job), RefreshSchemas(job),
    ]
        Job::Warm(ranges) => Job::Warm(ranges.into_iter().map(range).collect()),
        Job::Read(ranges) => Job::Read(ranges.into_iter().map(range).collect()),
        Job::RemoveFolder { disk, path } => Job::RemoveFolder { disk: to_disk(&disk), path },
    )
}

fn job_done<A: Disk, B: Disk>(done: JobDone<A>) -> JobDone<B> {
    convert!(done, JobDone [
        Recovered(done), Log(done), Warmed(done), Read(done), Removed(done), Swapped(done), Checkpointed(done),
        Compacted(done), Snapshot(done), Remote(done), BackedUp(done), Repair(done), Planned(done),
        SnapshotLoaded(done), SchemasRefreshed(done),
    ])
}

fn message<A: Disk, B: Disk>(message: Message<A>) -> Message<B> {
    convert!(message, Message [
        Call { call, works }, Return { call, outcomes }, Cancel { call }, PartitionsChanged(changes), CloseFetchSession(session),
        Ping, Pong, Staleness(staleness), Findings(findings), CheckpointSoon, CheckpointOutdated, CheckpointPaced, CleanerTurn,
        ApplySlice, Recovered, Closed { rows, recovered }, Image { image, delta, shard_map, number }, ImageSeen { number },
        ActiveController(controller), DynamicQuorum, Suspect { broker, epoch }, Doubt { broker },
        DirectoryFailed { directory, reason }, Stop, Time(time), CompareClocks, WakeFetches, Fetcher(message),
        PreferDirectory { partition, directory },
    ])
}

pub(super) fn disk_of<D: Disk>(disk: &DynDisk) -> &D {
    disk.downcast_ref().expect(SAME_TYPE)
}

fn file_of<F: DiskFile>(file: DynFile) -> F {
    file.downcast_ref().cloned().expect(SAME_TYPE)
}
