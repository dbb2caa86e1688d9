//! Bounds the memory of consumers' fetches that are in progress, most of which wait for records.
//!
//! An incremental fetch is covered by its session. Any other one holds state for each of its partitions, which its implicit session may keep.

use crate::api::{Request, Shard, Step};
use types::memory::{Lease, Pool};
use wire::FetchResponse;

/// A partition's request, its entry in the session and its subscription.
const PARTITION_BYTES: usize = 512;
/// A fetch of so few partitions is never throttled.
const FREE_PARTITIONS: usize = 16;
/// Fetches of more partitions leave an eighth of the pool to the others.
const MODEST_PARTITIONS: usize = 128;
/// While the pool is full, a fetch of more than `FREE_PARTITIONS` gets no records and is throttled for this long.
const THROTTLE_MS: u16 = 100;

/// The memory of a fetch that lists all its partitions. Without it, the consumer gets the response of an exceeded quota.
pub(super) fn admit(shard: &mut Shard, request: &Request, partitions: usize) -> Result<Option<Lease>, Step> {
    if partitions <= FREE_PARTITIONS {
        return Ok(None);
    }
    let budget = &shard.context.node.memory;
    let max = budget.max(Pool::Sessions);
    // Even the widest fetch must fit beside the sessions.
    let bytes = (partitions * PARTITION_BYTES).min(max / 4);
    let limit = if partitions <= MODEST_PARTITIONS { max } else { max / 8 * 7 };
    if budget.used(Pool::Sessions) + bytes <= limit + shard.fetch_sessions.implicit_bytes(request.slot.connection) {
        return Ok(Some(budget.charge(Pool::Sessions, bytes)));
    }
    budget.count_refusal(Pool::Sessions);
    shard.connections.mute(&mut shard.context, request.slot.connection, u64::from(THROTTLE_MS) * 1000, false);
    Err(request.reply(&FetchResponse { throttle_time_ms: THROTTLE_MS.into(), ..Default::default() }))
}
