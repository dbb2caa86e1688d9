//! Chooses the size of the process's memory budget.

use crate::platform::{self, MemoryLimit};
use broker::Settings;
use broker::types::memory::{BUDGET_BYTES_MIN, Budget, EMBEDDED_BUDGET_BYTES, SETTING};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A batch is held whole by a request, by the response from each leader and by compaction, whatever their pools allow.
const BATCHES_PER_BUDGET: usize = 16;
/// Linux usually grows a receive buffer to at most 6 MiB.
const BUDGET_PER_TUNED_SOCKET: usize = 32 << 20;

pub(super) fn create(settings: &Settings) -> Result<Arc<Budget>, String> {
    let (bytes, source) = choose(broker::configured_budget_bytes(settings), platform::memory_limit())?;
    tracing::info!("the memory budget is {} MiB, {source}", bytes >> 20);
    let batch_bytes = usize::try_from(settings.get(setting!("message.max.bytes"))).unwrap_or(0);
    if batch_bytes > bytes / BATCHES_PER_BUDGET {
        tracing::warn!(
            "batches as large as message.max.bytes ({batch_bytes}) can take this node beyond its memory budget; give it at least \
             {} MiB",
            batch_bytes.saturating_mul(BATCHES_PER_BUDGET) >> 20
        );
    }
    Ok(Budget::new(bytes))
}

/// How many connections may keep the receive buffer that their listener gives them: all, if its size is configured.
pub(super) fn tuned_sockets(budget: &Budget, configured_bytes: Option<u32>) -> Arc<Semaphore> {
    let automatic = budget.bytes() / BUDGET_PER_TUNED_SOCKET;
    Arc::new(Semaphore::new(configured_bytes.map_or(automatic, |_| Semaphore::MAX_PERMITS)))
}

/// The size, and where it comes from.
fn choose(configured: Option<usize>, limit: Option<MemoryLimit>) -> Result<(usize, &'static str), String> {
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    match (configured, limit) {
        (Some(bytes), _) if bytes < BUDGET_BYTES_MIN => Err(format!(
            "{SETTING} ({bytes}) must be at least {BUDGET_BYTES_MIN} (128 MiB), or 0 to choose it automatically"
        )),
        (Some(bytes), Some(MemoryLimit { machine, max: limit, .. }))
            if limit < machine && bytes > size(limit).max(BUDGET_BYTES_MIN) =>
        {
            Err(format!(
                "{SETTING} ({bytes}) is more than the memory limit of this container or cgroup ({limit}), so the kernel could \
             kill the process; lower it or remove it"
            ))
        }
        (Some(bytes), _) => Ok((bytes, "from vltava.memory.bytes")),
        (None, Some(limit)) if size(limit.high) < BUDGET_BYTES_MIN => {
            Ok((BUDGET_BYTES_MIN, "the minimum, although the memory limit is lower"))
        }
        (None, Some(limit)) if limit.high < limit.machine => Ok((size(limit.high), "the cgroup's memory limit")),
        // The other half is for the page cache, from which consumers and followers are served.
        (None, Some(limit)) => Ok((size(limit.machine / 2).max(BUDGET_BYTES_MIN), "half of the machine's memory")),
        (None, None) => Ok((EMBEDDED_BUDGET_BYTES, "because the machine's memory is unknown")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_is_the_setting_or_the_cgroups_limit_or_half_of_the_machine() {
        let mib = |configured: Option<usize>, limit| choose(configured.map(|it| it << 20), limit).map(|it| it.0 >> 20);
        let limit = |max: u64, high: u64| Some(MemoryLimit { machine: 2 << 30, max: max << 20, high: high << 20 });
        assert_eq!([None, Some(600)].map(|given| mib(given, limit(1024, 400))), [Ok(400), Ok(600)]);
        assert_eq!(mib(None, limit(512, 512)), Ok(512));
        assert_eq!(mib(None, limit(64, 64)), Ok(128));
        assert_eq!(mib(None, limit(2048, 2048)), Ok(1024));
        assert_eq!(mib(Some(300), limit(512, 512)), Ok(300));
        assert!(mib(Some(600), limit(512, 512)).is_err_and(|why| why.contains("could kill")));
        assert!(mib(Some(1), None).is_err_and(|why| why.contains("at least")));
    }
}
