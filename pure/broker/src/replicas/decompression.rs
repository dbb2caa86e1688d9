//! Keeps the shards from decompressing several unusually large batches at once.

use crate::context::Context;
use record::Rejected;
use replica::Replica;
use types::ErrorCode;
use types::memory::{Lease, Pool};

/// Each shard may take this much without the pool. The default zstd level has a window of 2 MiB.
const UNCOUNTED_BYTES: usize = 4 << 20;

/// The memory for validating a produced batch. A shard cannot wait for another one, so the client retries instead.
pub(super) fn admit(context: &Context, replica: &mut Replica, records: &[u8]) -> Result<Option<Lease>, Rejected> {
    let (budget, bytes) = (&context.node.memory, record::decompression_bytes(records));
    if bytes <= UNCOUNTED_BYTES {
        return Ok(None);
    }
    budget.try_lease(Pool::Decompression, bytes).map(Some).ok_or_else(|| {
        replica.refuse_for_now(context.now, records);
        budget.count_refusal(Pool::Decompression);
        let message = format!(
            "decompressing the batch takes {} MiB, which others hold now; retry, or lower batch.size or the compression level",
            bytes >> 20
        );
        Rejected::new(ErrorCode::NOT_ENOUGH_REPLICAS, message)
    })
}
