//! Establishes that compaction has removed a log's last batches.
//!
//! Elsewhere, the next batch shows where a gap ends. Older Kafka releases may leave none below the high watermark, and a
//! fetch then returns no records and no error. But it also does so if other partitions have used up the response, even with
//! remote reads that then time out, and if the partition's own remote read is slow or throttled. However long that lasts, it
//! proves nothing. A broker does owe a batch to the first partition of a fetch (KIP-74), if it has one on its own disk.

use super::{Peer, Route, records_of};
use crate::{Name, Result};
use std::ops::Range;
use types::{ErrorCode, Offset, Timestamp};

/// The special timestamp of ListOffsets for the first offset that needs no remote read.
const EARLIEST_LOCAL: i64 = -4;

impl Peer {
    /// The offsets from `offset` to the high watermark, if the broker shows that they have no batch. A record that is newer
    /// than `newest_known` and among them refutes that.
    pub async fn cleaned_tail(
        &self,
        (name, route): (&Name, Route),
        offset: Offset,
        newest_known: Option<Timestamp>,
    ) -> Result<Option<Range<Offset>>> {
        let data = self.fetch((name, route), offset, 1).await?;
        let tail = offset..Offset(data.high_watermark);
        if !records_of(&data).is_empty() || tail.is_empty() {
            return Ok(None);
        }
        // After the fetch, because the local log's start only rises.
        let partition = [(name.clone(), route)];
        match self.list_offsets(&partition, EARLIEST_LOCAL, false).await.remove(0) {
            Ok(local_start) if local_start > offset => return Ok(None),
            // Kafka has had this lookup for longer than tiered storage.
            Err(error) if error.code != ErrorCode::UNSUPPORTED_VERSION => return Err(error),
            Ok(_) | Err(_) => {}
        }
        // Other brokers tier compacted logs without that lookup.
        let newer = newest_known.map_or(0, |it| it.0.saturating_add(1).max(0));
        let found = self.list_offsets(&partition, newer, false).await.remove(0)?;
        Ok((!tail.contains(&found)).then_some(tail))
    }
}
