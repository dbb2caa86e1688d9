//! Runs a restore against the configured bucket and the directories of a new node.

use crate::config::{Address, Config, loopback};
use crate::network::discovery;
use crate::remote::{Location, ObjectBucket};
use crate::runtime::clock::Clock;
use crate::storage::disk::LocalDisk;
pub use broker::config::REMOTE_TOPIC_ID as TOPIC_ID;
use broker::log::DynDisk;
use broker::remote::Parallel;
pub use broker::remote::rehearsal::source as rehearsal_source;
pub use broker::restore::{
    Damage, Depth, GroupChanges, Mode, Options, PartitionReport, Remains, Restore, Selection, StoredPartition,
    StoredTopic, TopicState,
};
use broker::types::{NodeId, Rng, TopicId};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Per call, and for all nested calls together, because each thread may hold a connection and a chunk.
const THREADS_PER_CALL_MAX: usize = 32;
const THREADS_MAX: usize = 96;

/// The caller's thread takes part, so a nested call makes progress even if no other is free.
pub const THREADS: Parallel = Parallel(|count, task| {
    static RUNNING: AtomicUsize = AtomicUsize::new(0);
    let next = AtomicUsize::new(0);
    let work = || std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|at| *at < count).for_each(task);
    std::thread::scope(|scope| {
        for _ in (1..count.min(THREADS_PER_CALL_MAX)).take_while(|_| RUNNING.load(Relaxed) < THREADS_MAX) {
            RUNNING.fetch_add(1, Relaxed);
            scope.spawn(|| {
                work();
                RUNNING.fetch_sub(1, Relaxed);
            });
        }
        work();
    });
});

/// Reads the metadata backup.
pub fn open(config: &Config, selection: Selection, options: Options) -> Result<Restore, String> {
    let location = Location::of(&config.settings)?
        .ok_or("no bucket is named: use --from URL, or set vltava.remote.storage.url")?;
    let bucket = Arc::new(ObjectBucket::open(location.with_retries())?);
    Ok(Restore::plan(bucket, selection, Options { parallel: THREADS, ..options })?.with_paused_retention())
}

/// The plan, and the report of each of its partitions.
pub fn plan(config: &Config, selection: Selection) -> Result<(Restore, Vec<PartitionReport>), String> {
    let restore = open(config, selection, Options::default())?;
    let reports =
        THREADS.map(&restore.partitions(), |it| restore.inspect(*it)).into_iter().collect::<Result<_, _>>()?;
    Ok((restore, reports))
}

pub fn new_topic_id() -> Result<TopicId, String> {
    Ok(TopicId::random(&mut rng()?))
}

fn rng() -> Result<Rng, String> {
    getrandom::u64().map(Rng::new).map_err(|error| format!("cannot generate random bytes: {error}"))
}

/// The addresses of the source's brokers that still accept connections.
#[must_use]
pub fn running_brokers(restore: &Restore) -> Vec<Address> {
    discovery::listening(
        restore.source_addresses().map(|(host, port)| Address { host: host.to_string(), port }).collect(),
    )
}

/// Every data directory must be empty, because replicas from before would contradict the restored ones.
pub fn apply(
    config: &Config,
    node: NodeId,
    restore: &Restore,
    reports: &[PartitionReport],
    mode: Mode,
) -> Result<(), String> {
    let disks = config
        .data_dirs
        .iter()
        .map(|path| LocalDisk::claim(path).map(|disk| DynDisk::new(&disk)))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| error.to_string())?;
    disks.iter().try_for_each(broker::restore::check_empty)?;
    let (disk, rng) = (disks.first().ok_or("log.dirs is empty")?, &mut rng()?);
    restore.apply(disk, node, reports, mode, Clock::start().now(), rng)?;
    match mode {
        Mode::Replace => {}
        Mode::ReadOnly => broker::origin::begin_rehearsal(disk, &restore.cluster_id, rng)?,
    }
    loopback::mark_created(config, &disks)
}
