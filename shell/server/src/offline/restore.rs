//! Runs a restore against the configured bucket and the directories of a new node.

use crate::config::{Address, Config};
use crate::network::discovery;
use crate::remote::{Location, ObjectBucket};
use crate::runtime::clock::Clock;
use crate::storage::disk::LocalDisk;
pub use broker::restore::{Mode, PartitionReport, Restore, Selection};
use broker::types::{NodeId, Rng};
use std::sync::Arc;

/// The partitions that are inspected at once.
const THREADS: usize = 32;

/// The plan, and the report of each of its partitions.
pub fn plan(config: &Config, selection: Selection) -> Result<(Restore, Vec<PartitionReport>), String> {
    let location = Location::of(&config.settings)?
        .ok_or("no bucket is named: use --from URL, or set vltava.remote.storage.url")?;
    let restore = Restore::plan(Arc::new(ObjectBucket::open(location)?), selection)?.with_paused_retention();
    let partitions = restore.partitions();
    let reports = std::thread::scope(|scope| {
        let inspect =
            |share: &[_]| share.iter().map(|partition| restore.inspect(*partition)).collect::<Result<Vec<_>, _>>();
        let shares = partitions.chunks(partitions.len().div_ceil(THREADS).max(1));
        let threads: Vec<_> = shares.map(|share| scope.spawn(move || inspect(share))).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("an inspection does not panic"))
            .collect::<Result<Vec<_>, _>>()
    })?;
    Ok((restore, reports.concat()))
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
    (restore, reports): (&Restore, &[PartitionReport]),
    mode: Mode,
) -> Result<(), String> {
    let disks = config
        .data_dirs
        .iter()
        .map(|path| LocalDisk::claim(path))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| error.to_string())?;
    disks.iter().try_for_each(broker::restore::check_empty)?;
    let mut rng = Rng::new(getrandom::u64().map_err(|error| format!("cannot generate random bytes: {error}"))?);
    restore.apply((disks.first().ok_or("log.dirs is empty")?, node), reports, mode, Clock::start().now(), &mut rng)
}
