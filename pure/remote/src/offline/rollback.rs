//! Finds the transactions that were committed after a time, and may therefore be incomplete in other partitions.
//!
//! All markers of a transaction have the time of its decision, so each partition comes to the same result by itself.
//!
//! A transaction that has read the output of an aborted one was decided later, so it is aborted too, as far as the
//! brokers' clocks agree. Only a step of its coordinator's clock can split a transaction.

use super::Objects;
use super::builder::aborted_at;
use super::segments::Item;
use crate::audit::Finding;
use crate::{Extent, Result};
use log::{AbortedRange, ProducerReplay};
use std::collections::BTreeMap;
use types::{Offset, ProducerId, Timestamp};

#[derive(Clone, Debug, Default)]
pub(super) struct Rollback {
    /// The last offset of each transaction to abort, by its producer and first offset.
    aborted: BTreeMap<(ProducerId, Offset), Offset>,
    /// A marker that is newer than the backup has a time before its restore point, so the coordinator's clock was set back.
    pub has_backdated_commit: bool,
}

/// A restore point in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Point {
    pub time: Timestamp,
    /// The markers of all transactions until then are below this offset, if it is known.
    pub markers_end: Option<Offset>,
}

impl Rollback {
    pub fn find(
        objects: Objects<'_>,
        segments: &[Extent],
        end: Offset,
        point: Point,
    ) -> Result<(Rollback, Vec<Finding>)> {
        let (earlier, later) = segments.split_at(first_affected(objects, segments, end, point)?);
        let index = earlier.last().map(|segment| objects.index(segment)).transpose()?.flatten().unwrap_or_default();
        let (mut producers, mut aborted, mut rollback) =
            (ProducerReplay::new(&index.producers), index.aborted, Rollback::default());
        let findings = objects.read(later, &mut |opened| {
            aborted = opened.index.as_ref().map(|index| index.aborted.clone()).unwrap_or_default();
            opened.items(objects, end, &mut |item| {
                if let Item::Batch(header, batch) = item
                    && let Some((marker, range)) = producers.apply(header, batch)
                    && marker.commit
                {
                    if header.max_timestamp > point.time {
                        rollback.aborted.insert((range.producer_id, range.first_offset), range.last_offset);
                    } else if point.markers_end.is_some_and(|end| header.base_offset >= end) {
                        // A repeated marker ends no records.
                        rollback.has_backdated_commit |= range.first_offset < header.base_offset;
                    }
                }
                Ok(())
            })
        })?;
        // Any transaction up to that time has its marker in the bucket.
        let open = producers.open().filter(|(id, first, _)| aborted_at(&aborted, *id, *first).is_none());
        rollback.aborted.extend(Rollback::of_open(open.map(|(id, first, _)| (id, first))).aborted);
        Ok((rollback, findings))
    }

    /// Aborts transactions without a marker, given by their producers and first offsets.
    pub fn of_open(open: impl Iterator<Item = (ProducerId, Offset)>) -> Rollback {
        Rollback { aborted: open.map(|it| (it, Offset(i64::MAX))).collect(), has_backdated_commit: false }
    }

    pub fn len(&self) -> usize {
        self.aborted.len()
    }

    pub fn first_offset(&self) -> Option<Offset> {
        self.aborted.keys().map(|(_, first)| *first).min()
    }

    /// The transaction that a producer's batch at `offset` belongs to.
    pub fn at(&self, producer: ProducerId, offset: Offset) -> Option<AbortedRange> {
        let (&(producer_id, first_offset), &last_offset) = self.aborted.range(..=(producer, offset)).next_back()?;
        (producer_id == producer && offset <= last_offset).then_some(AbortedRange {
            producer_id,
            first_offset,
            last_offset,
        })
    }
}

/// The first segment that may have a later marker or is cut off, such that the index before it is intact.
fn first_affected(objects: Objects<'_>, segments: &[Extent], end: Offset, point: Point) -> Result<usize> {
    let mut first = segments.partition_point(|segment| segment.end <= end);
    let after =
        |it: &Extent| if point.markers_end.is_some_and(|end| it.end > end) { Timestamp::NONE } else { point.time };
    for (at, segment) in segments[..first].iter().enumerate().filter(|(_, it)| it.max_timestamp > after(it)) {
        if objects.index(segment)?.and_then(|index| index.newest_marker).is_none_or(|newest| newest > after(segment)) {
            first = at;
            break;
        }
    }
    while first > 0 && objects.index(&segments[first - 1])?.is_none() {
        first -= 1;
    }
    Ok(first)
}
