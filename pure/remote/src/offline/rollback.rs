//! Finds the transactions that were committed after a time, and may therefore be incomplete in other partitions.
//!
//! All markers of a transaction have the time of its decision, so each partition comes to the same result by itself.

use super::Objects;
use super::builder::aborted_at;
use super::segments::Item;
use crate::audit::Finding;
use crate::{Extent, Result};
use log::{AbortedRange, ProducerReplay};
use std::collections::BTreeMap;
use types::{Offset, ProducerId, Timestamp};

/// The last offset of each transaction to abort, by its producer and first offset.
#[derive(Clone, Debug, Default)]
pub(super) struct Rollback(BTreeMap<(ProducerId, Offset), Offset>);

impl Rollback {
    pub fn find(
        objects: Objects<'_>,
        segments: &[Extent],
        end: Offset,
        after: Timestamp,
    ) -> Result<(Rollback, Vec<Finding>)> {
        let (earlier, later) = segments.split_at(first_affected(objects, segments, end, after)?);
        let index = earlier.last().map(|segment| objects.index(segment)).transpose()?.flatten().unwrap_or_default();
        let (mut producers, mut aborted, mut rollback) =
            (ProducerReplay::new(&index.producers), index.aborted, Rollback::default());
        let findings = objects.read(later, &mut |opened| {
            aborted = opened.index.as_ref().map(|index| index.aborted.clone()).unwrap_or_default();
            opened.items(objects, end, &mut |item| {
                if let Item::Batch(header, batch) = item
                    && let Some((marker, range)) = producers.apply(header, batch)
                    && marker.commit
                    && header.max_timestamp > after
                {
                    rollback.0.insert((range.producer_id, range.first_offset), range.last_offset);
                }
                Ok(())
            })
        })?;
        // Any transaction up to that time has its marker in the bucket.
        let open = producers.open().filter(|(id, first, _)| aborted_at(&aborted, *id, *first).is_none());
        rollback.0.extend(open.map(|(id, first, _)| ((id, first), Offset(i64::MAX))));
        Ok((rollback, findings))
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn first_offset(&self) -> Option<Offset> {
        self.0.keys().map(|(_, first)| *first).min()
    }

    /// The transaction that a producer's batch at `offset` belongs to.
    pub fn at(&self, producer: ProducerId, offset: Offset) -> Option<AbortedRange> {
        let (&(producer_id, first_offset), &last_offset) = self.0.range(..=(producer, offset)).next_back()?;
        (producer_id == producer && offset <= last_offset).then_some(AbortedRange {
            producer_id,
            first_offset,
            last_offset,
        })
    }
}

/// The first segment that may have a later marker or is cut off, such that the index before it is intact.
fn first_affected(objects: Objects<'_>, segments: &[Extent], end: Offset, after: Timestamp) -> Result<usize> {
    let mut first = segments.partition_point(|segment| segment.end <= end);
    for (at, segment) in segments[..first].iter().enumerate().filter(|(_, it)| it.max_timestamp > after) {
        if objects.index(segment)?.and_then(|index| index.newest_marker).is_none_or(|newest| newest > after) {
            first = at;
            break;
        }
    }
    while first > 0 && objects.index(&segments[first - 1])?.is_none() {
        first -= 1;
    }
    Ok(first)
}
