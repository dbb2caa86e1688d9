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
    manifest: &Manifest,
    rewind: Rewind,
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

#[cfg(test)]
mod tests {
    use super::super::builder::Builder;
    use super::*;
    use crate::{MemoryBucket, Parallel, PartitionKeys};
    use log::AbortedRange;
    use record::{EndTransaction, Header, Template};
    use types::{LeaderEpoch, PartitionIndex, ProducerEpoch, Sequence, TopicId, TopicPartition};

    /// A transactional record, or with `commit` a marker.
    fn batch(base_offset: Offset, producer: i64, commit: Option<bool>) -> bytes::Bytes {
        let (producer_id, producer_epoch) = (ProducerId(producer), ProducerEpoch(0));
        let template = Template { base_offset, producer_id, producer_epoch, ..Template::default() };
        if let Some(commit) = commit {
            return EndTransaction { commit, coordinator_epoch: 0 }.batch(template, Timestamp(1));
        }
        let mut batch = record::Builder::new(Template { base_sequence: Sequence(0), transactional: true, ..template });
        batch.append(Timestamp(1), None, Some(b"v"), &[]);
        batch.finish()
    }

    #[test]
    fn an_abort_without_a_known_end_does_not_include_the_producers_next_transaction() {
        let bucket = MemoryBucket::default();
        let keys = PartitionKeys::new("cluster", TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) });
        let objects = Objects { bucket: &bucket, keys: &keys, parallel: Parallel::SERIAL };
        let endless =
            AbortedRange { producer_id: ProducerId(7), first_offset: Offset(0), last_offset: Offset(i64::MAX) };
        // Producer 7 aborts at offset 1 and commits at 4. The transaction of producer 8 is open at the cut.
        let segments = [
            (vec![(7, None)], vec![endless]),
            (vec![(7, Some(false)), (7, None), (8, None)], Vec::new()),
            (vec![(7, Some(true)), (8, Some(true))], Vec::new()),
        ];
        let (mut manifest, mut id, mut producers) = (Manifest::default(), ObjectId::default(), bytes::Bytes::new());
        for (batches, aborted) in segments {
            let mut builder = Builder::new(objects, id.advance(), manifest.end, &producers);
            for (producer, commit) in batches {
                let batch = batch(builder.end(), producer, commit);
                let header = Header { leader_epoch: LeaderEpoch(0), ..Header::parse(&batch).unwrap() };
                builder.push(&header, &batch).unwrap();
            }
            let (extent, index) = builder.finish(&aborted, Timestamp(1)).unwrap();
            manifest.push(extent, &[(LeaderEpoch(0), Offset::ZERO)]);
            producers = index.producers;
        }
        let rewind = Rewind { epoch: LeaderEpoch(1), end: Offset(3), cut: Offset(5) };
        let kept = cut(objects, &manifest, rewind, &[], id, Timestamp(2)).unwrap().manifest;
        assert_eq!(Vec::from_iter(kept.extents.iter().map(|it| it.end.0)), [1, 4, 5]);
        let aborted = objects.index(&kept.extents[1]).unwrap().unwrap().aborted;
        assert_eq!(Vec::from_iter(aborted.iter().map(|it| (it.producer_id.0, it.first_offset.0))), [(7, 0), (8, 3)]);
    }
}
