//! Ends a partition's objects at a failback's cut, and keeps every record below it.
//!
//! Replicas may have left those records to the bucket, so it must not give up whole segments. The mirror link could copy them
//! again, but they would be lost if its source failed first. They can also include the marker of a transaction that an earlier
//! segment shows as committed, which a failover would then abort.
//!
//! The transactions that are open at the cut count as aborted, because the source has aborted them when it took over.
//!
//! # Example
//!
//! The bucket has the segments 0..20, 20..31, 31..37 and 37..50, and the cut is at 36. A transaction began at 25 and was committed
//! at 38. So 20..31 and 31..36 are written again, with indexes that list it as aborted, and the last three segments are retired.

use super::rollback::{Point, Rollback};
use super::{Objects, Plan, damaged};
use crate::{Extent, Manifest, ObjectId, Result, Rewind};
use std::sync::Arc;
use types::{Offset, ProducerId, Timestamp};

/// A manifest that is not committed yet.
#[derive(Clone)]
pub(crate) struct Cut {
    pub manifest: Arc<Manifest>,
    /// The extents that it no longer needs.
    pub removed: Vec<Extent>,
}

/// Writes the new segments under the ids after `id`. If the manifest ends before the cut, `open` has the producer and the first
/// offset of each transaction that is open there. Fails if an object that it needs is damaged.
pub(crate) fn cut(
    objects: Objects<'_>,
    (manifest, rewind): (&Manifest, Rewind),
    open: &[(ProducerId, Offset)],
    id: ObjectId,
    now: Timestamp,
) -> Result<Cut> {
    let end = rewind.cut.min(manifest.end);
    // The last unchanged segment has the producer snapshot from which the others continue.
    let (head, rest) =
        manifest.extents.split_at(manifest.extents.partition_point(|it| it.end <= rewind.end).saturating_sub(1));
    let (affected, diverged) = rest.split_at(rest.partition_point(|it| it.base < end));
    let mut plan = Plan::of(objects, Manifest { extents: affected.to_vec(), start: Offset::ZERO, ..manifest.clone() })?;
    let segments = plan.manifest.extents.clone();
    plan.manifest.extents.retain(|segment| segment.base < end);
    plan.manifest.end = end;
    match end == rewind.cut {
        true => plan.roll_back(objects, Point { time: Timestamp(i64::MAX), markers_end: None })?,
        false => plan.rollback = Rollback::of_open(open.iter().copied().filter(|(_, first)| *first < end)),
    }
    if let Some(damage) = plan.damage().into_iter().next() {
        return Err(damaged(damage.reason));
    }
    let (mut kept, _) = plan.rewrite(objects, id, now)?;
    let replaced = segments.into_iter().filter(|segment| !kept.extents.contains(segment));
    let removed = replaced.chain(diverged.iter().copied()).collect();
    kept.extents.splice(..0, head.iter().copied());
    kept.epochs.retain(|(_, first)| *first < end);
    kept.fingerprint.take_if(|_| end < manifest.end);
    Ok(Cut { manifest: Arc::new(Manifest { start: manifest.start, high_watermark: end, ..kept }), removed })
}
