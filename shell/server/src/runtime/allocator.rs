//! Returns freed memory to the system, and compares the process's resident memory with its budget.
//!
//! The broker uses the system's allocator, because mimalloc took more CPU and more memory than glibc's. glibc keeps
//! freed memory in the arena of its thread until `malloc_trim` is called. That cannot shrink the end of a thread's
//! arena, so large blocks are mapped separately.

use crate::platform;
use broker::HealthIssue;
use broker::types::memory::{Budget, Pool, SETTING};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);
/// The interval above half of the budget. The allocator keeps freed memory for each thread, so without this, the process would
/// grow to the sum of the threads' peaks.
const URGENT_INTERVAL: Duration = Duration::from_millis(250);
/// A smaller process has nothing worth returning.
const IGNORED_BYTES: usize = 32 << 20;
/// From which size a block is mapped separately, and so returned when it is freed. Mapping costs page faults, so a default
/// producer's request is always smaller, and with a large budget so is a follower's response.
const MAPPED_BYTES: std::ops::Range<usize> = 1280 << 10..12 << 20;
const REPORTED_PERCENT: usize = 90;

/// Runs for as long as the process does.
pub async fn return_freed_memory(budget_bytes: usize) {
    platform::map_blocks_from((budget_bytes / 512).clamp(MAPPED_BYTES.start, MAPPED_BYTES.end));
    let mut since_trim = Duration::ZERO;
    loop {
        let Some(resident) = platform::resident_bytes() else { return };
        if resident > budget_bytes / 2 || resident > IGNORED_BYTES && since_trim >= INTERVAL {
            since_trim = Duration::ZERO;
            // It takes the lock of each arena in turn, and a blocked thread may hold one.
            let _ = tokio::task::spawn_blocking(platform::trim_heap).await;
        }
        // A burst can fill a small budget within seconds.
        let pause = if resident > budget_bytes / 4 { URGENT_INTERVAL } else { 4 * URGENT_INTERVAL };
        tokio::time::sleep(pause).await;
        since_trim += pause;
    }
}

pub fn health_issue(budget: &Budget) -> Option<HealthIssue> {
    let resident = platform::resident_bytes().filter(|bytes| *bytes > budget.bytes() / 100 * REPORTED_PERCENT)?;
    let pooled = budget.used_by(&Pool::ALL);
    let text = format!(
        "the process uses {} MiB of its memory budget of {} MiB: {} MiB in the pools (see vltava_memory_used_bytes), and the \
         rest mostly for segments and threads. Raise the container's memory limit or {SETTING}, or add brokers",
        resident >> 20,
        budget.bytes() >> 20,
        pooled >> 20
    );
    Some(HealthIssue::note("memory_pressure", text))
}
