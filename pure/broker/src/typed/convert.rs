//! Conversions of the interface types between disks: `erase` goes from the caller's to `DynDisk`, and `restore` back.

use crate::boot::Start;
use crate::interface::{Frame, Input, Job, JobDone, Message, Output, Part};
use log::{Disk, DiskFile, DynDisk, DynFile, FileRange};

const SAME_TYPE: &str = "a shard only has the disks that it was booted with";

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

pub(super) fn erase_input<D: Disk>(input: Input<D>) -> Input {
    convert!(input, Input [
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

pub(super) fn restore_output<D: Disk>(output: Output) -> Output<D> {
    convert!(output, Output [
        Close { connection, reason }, Pause { connection }, Resume { connection }, Dial { link, host, port, side },
        SendLink { link, frame }, Hangup { link }, ZooKeeperSession { is_wanted }, ZooKeeper { token, operation },
        Log { level, text, about }, Audit(event), Observed { ticket, observation }, Configured { settings },
        Diagnose { ticket }, QueryMirror { ticket, query, may_alter }, Fatal { reason }, Stopped,
    ]
        Output::Send { connection, frame } => Output::Send { connection, frame: restore_frame(frame) },
        Output::Job { ticket, job } => Output::Job { ticket, job: restore_job(job) },
        Output::ToShard { to, message: sent } => Output::ToShard { to, message: message(sent) },
    )
}

fn restore_frame<F: DiskFile>(frame: Frame) -> Frame<F> {
    let part = |part| match part {
        Part::Bytes(bytes) => Part::Bytes(bytes),
        Part::File { file, position, length } => Part::File { file: file_of(file), position, length },
    };
    Frame { head: frame.head, rest: frame.rest.into_iter().map(part).collect() }
}

fn restore_job<D: Disk>(erased: Job) -> Job<D> {
    job(erased, |disk| disk_of::<D>(disk).clone(), file_of)
}

pub(super) fn erase_start<D: Disk>(start: Start<D>) -> Start {
    Start {
        disks: start.disks.into_iter().map(|disk| disk.map(|disk| DynDisk::new(&disk))).collect(),
        settings: start.settings,
        shards: start.shards,
        has_control_shard: start.has_control_shard,
        seed: start.seed,
        now: start.now,
        listeners: start.listeners,
        peer: start.peer,
        voters: start.voters,
        is_formatted: start.is_formatted,
        join: start.join,
        join_cluster_id: start.join_cluster_id,
        loggers: start.loggers,
        metadata_apart: start.metadata_apart,
        is_controller_alone: start.is_controller_alone,
        in_zookeeper: start.in_zookeeper,
        security: start.security,
    }
}

pub(super) fn job<A: Disk, B: Disk>(job: Job<A>, to_disk: fn(&A) -> B, to_file: fn(A::File) -> B::File) -> Job<B> {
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

pub(super) fn job_done<A: Disk, B: Disk>(done: JobDone<A>) -> JobDone<B> {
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
