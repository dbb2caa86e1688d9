//! Instantiates the broker over an in-memory disk once, for the simulator, this crate's tests and embedded test
//! brokers.
//!
//! Nothing needs to call it: at the optimization level of tests, the compiler reuses generic instances from upstream
//! crates.

use crate::{BootError, Booted, Input, Job, JobDone, Outbox, Shard, Start};
use log::MemoryDisk;
use std::sync::Arc;
use types::{Instant, Now};

pub fn boot(start: Start<MemoryDisk>) -> Result<Booted<MemoryDisk>, BootError> {
    crate::boot(start)
}

pub fn boot_with_bucket(
    start: Start<MemoryDisk>,
    storage: Option<Arc<remote::Storage>>,
) -> Result<Booted<MemoryDisk>, BootError> {
    crate::boot_with_bucket(start, storage)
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
