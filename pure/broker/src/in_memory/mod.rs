//! Runs the broker on in-memory disks, for this crate's tests, the embedded test broker and the simulator.
//!
//! [`Driver`] runs one broker in the caller's thread. The simulator schedules every shard, job and message by its seed,
//! so it uses only the functions of this module.

mod driver;

pub use driver::{Driver, Event, Hold};

use crate::{BootError, Booted, Frame, Input, Job, JobDone, Listener, Missing, Outbox, Settings, Shard, Start};
use bytes::Bytes;
use log::{MemoryDisk, MemoryFile};
use std::sync::Arc;
use types::{Instant, Now, Text};

/// Returns the parameters of a standalone broker with one shard, seed 0 and no security. Callers override the rest.
#[must_use]
pub fn standalone(
    disks: Vec<Result<MemoryDisk, Missing>>,
    settings: Settings,
    listeners: Vec<Listener>,
    now: Now,
) -> Start<MemoryDisk> {
    Start {
        disks,
        settings,
        shards: 1,
        has_control_shard: false,
        seed: 0,
        now,
        listeners,
        peer: None,
        voters: Vec::new(),
        is_formatted: false,
        join: Vec::new(),
        join_cluster_id: None,
        loggers: Arc::default(),
        metadata_apart: false,
        is_controller_alone: false,
        in_zookeeper: None,
        security: Default::default(),
    }
}

/// Returns a listener named `PLAINTEXT`.
#[must_use]
pub fn listener(host: &str, port: u16) -> Listener {
    let name = Text::from_static("PLAINTEXT");
    Listener { name, host: Text::from(host), port, socket: None, protocol: Default::default() }
}

/// Reads a response into one buffer. Fails if one of its files is unreadable or has been truncated.
pub fn read_frame(frame: &Frame<MemoryFile>) -> Result<Bytes, String> {
    let bytes = frame.read_whole().map_err(|error| error.to_string())?;
    if bytes.len() as u64 != frame.length() {
        return Err(format!("only {} of {} bytes could be read", bytes.len(), frame.length()));
    }
    Ok(bytes)
}

pub fn boot(start: Start<MemoryDisk>) -> Result<Booted<MemoryDisk>, BootError> {
    crate::typed::boot(start)
}

pub fn boot_with_bucket(
    start: Start<MemoryDisk>,
    storage: Option<Arc<remote::Storage>>,
) -> Result<Booted<MemoryDisk>, BootError> {
    crate::typed::boot_with_bucket(start, storage)
}

pub fn boot_with_budget(
    start: Start<MemoryDisk>,
    storage: Option<Arc<remote::Storage>>,
    memory: Arc<types::memory::Budget>,
) -> Result<Booted<MemoryDisk>, BootError> {
    crate::typed::boot_with_budget(start, storage, memory)
}

pub fn handle(shard: &mut Shard<MemoryDisk>, now: Now, input: Input<MemoryDisk>, out: &mut Outbox<MemoryDisk>) {
    shard.handle(now, input, out);
}

pub fn next_wake(shard: &Shard<MemoryDisk>) -> Option<Instant> {
    shard.next_wake()
}

pub fn run(job: Job<MemoryDisk>) -> JobDone<MemoryDisk> {
    job.run()
}
