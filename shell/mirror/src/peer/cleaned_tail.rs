//! Establishes that compaction has removed a log's last batches.
//!
//! Elsewhere, the next batch shows where a gap ends. Older Kafka releases may leave none below the high watermark, and a
//! fetch then returns no records and no error. But it also does so if other partitions have used up the response, even with
//! remote reads that then time out, and if the partition's own remote read is slow or throttled. However long that lasts, it
//! proves nothing. A broker does owe a batch to a fetch (KIP-74), if any of its partitions has one and all are on its own disk.
//!
//! After 5 s of empty responses, the link skips to the high watermark of a compacted topic if the source shows all of
//! this:
//!
//! - An unthrottled fetch of only such partitions returns no batch.
//! - The offsets are not in tiered storage. A source older than Kafka 3.5 cannot be asked, and is taken to have none
//!   for compacted topics.
//! - A lookup of the first record that is newer than the last copied batch does not find one among them.

use super::{Peer, Route, records_of};
use crate::{Name, Result};
use futures_util::future::join_all;
use std::ops::Range;
use types::{ErrorCode, Offset, Timestamp};

/// The special timestamp of ListOffsets for the first offset that needs no remote read.
const EARLIEST_LOCAL: i64 = -4;

/// A partition that returns nothing at an offset.
pub(crate) struct Probe {
    pub name: Name,
    pub route: Route,
    pub offset: Offset,
    /// A newer record from the offset on shows that the tail is not empty.
    pub newest_known: Option<Timestamp>,
}

impl Peer {
    /// For partitions of one leader, the offsets up to each high watermark, if the broker shows that none has a batch there.
    /// One that may have a batch can hide those of the others.
    pub async fn cleaned_tails(&self, probes: &[Probe]) -> Result<Option<Vec<Range<Offset>>>> {
        let fetched =
            self.fetch_all(&Vec::from_iter(probes.iter().map(|it| (&it.name, it.route, it.offset))), 1).await?;
        let tails =
            Vec::from_iter(probes.iter().zip(&fetched).map(|(it, data)| it.offset..Offset(data.high_watermark)));
        if fetched.iter().any(|data| !records_of(data).is_empty()) || tails.iter().any(Range::is_empty) {
            return Ok(None);
        }
        // After the fetch, because the local log's start only rises.
        let all = Vec::from_iter(probes.iter().map(|it| (it.name.clone(), it.route)));
        for (probe, local_start) in probes.iter().zip(self.list_offsets(&all, EARLIEST_LOCAL, false).await) {
            match local_start {
                Ok(local_start) if local_start > probe.offset => return Ok(None),
                // Kafka has had this lookup for longer than tiered storage.
                Err(error) if error.code != ErrorCode::UNSUPPORTED_VERSION => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        // Other brokers tier compacted logs without that lookup.
        let newer = |probe: &Probe| probe.newest_known.map_or(0, |it| it.0.saturating_add(1).max(0));
        let lookups = probes.iter().zip(all.chunks(1)).map(|(probe, one)| self.list_offsets(one, newer(probe), false));
        let found = join_all(lookups).await.into_iter().flatten().collect::<Result<Vec<Offset>>>()?;
        Ok(tails.iter().zip(found).all(|(tail, found)| !tail.contains(&found)).then_some(tails))
    }
}
