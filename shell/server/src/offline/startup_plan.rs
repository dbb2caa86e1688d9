//! Describes what a start would do with the log directories, without starting or contacting other nodes.

use crate::config::Config;
use crate::runtime::clock::Clock;
use crate::runtime::startup::start_parameters;
use crate::security::downgrade::{DowngradeGuard, last_metadata};
use crate::storage::disk::{LocalDisk, Unclaimed};
use broker::log::{DynDisk, MemoryDisk};
use std::path::Path;

/// One line per directory, step and warning, or why the node would refuse to start. The ids of new directories are examples.
pub fn describe_startup(config: &Config) -> Result<Vec<String>, String> {
    crate::storage::mounts::refuse_unmounted(config)?;
    let disks = config.data_dirs.iter().map(|path| open(path)).collect::<Result<Vec<_>, _>>()?;
    let start = start_parameters(config, disks, &config.join, Clock::start().now());
    let present: Vec<DynDisk> = start.disks.iter().flatten().cloned().collect();
    if let Some(image) = last_metadata(&present) {
        DowngradeGuard::new(config).check(&image)?;
    }
    broker::describe_startup(&start).map_err(|error| error.0)
}

fn open(path: &Path) -> Result<Result<DynDisk, broker::Missing>, String> {
    let shown = path.display().to_string();
    if !path.exists() {
        // Locking would create it. A start would find it empty.
        return Ok(Ok(DynDisk::new(&MemoryDisk::new(0).named(shown.leak()))));
    }
    match LocalDisk::claim(path) {
        Ok(disk) => Ok(Ok(DynDisk::new(&disk))),
        Err(Unclaimed::Taken(reason)) => Err(format!("{reason}; stop it first")),
        Err(Unclaimed::Unusable(reason)) => Ok(Err(broker::Missing { path: shown.into(), reason })),
    }
}
