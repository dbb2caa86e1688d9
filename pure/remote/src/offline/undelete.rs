//! Copies a partition's records to a new topic, including those in their grace period, or ends that period.

use super::rewrite::Rewriter;
use super::rollback::Rollback;
use super::{Damage, Objects, Plan, commit};
use crate::bucket::DELETED_AT_ONCE_MAX;
use crate::manifest::ALL;
use crate::view::Listing;
use crate::{Bucket, Error, Extent, Manifest, ObjectId, Result, Term, Uploaded, View, keys};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::{LeaderEpoch, Offset, ProducerId, Text, Timestamp};

/// The metadata offset in the keys of a topic that does not exist yet. No controller takes it for a deleted one.
pub const STAGED: u64 = i64::MAX.unsigned_abs();
/// Set in the producer ids of a copy, and in none that a cluster hands out. A running producer starts at sequence 0 in a new topic,
/// so under its own id its records would be taken for duplicates.
const COPIED_PRODUCER_BIT: i64 = 1 << 62;

impl Plan {
    /// The retired segments that a purge has left, then the current ones. Each ends beyond the one before.
    pub fn with_removed(&self, objects: Objects<'_>) -> Result<Vec<Extent>> {
        let mut segments = Vec::new();
        let retired = &self.manifest.retired;
        let listing =
            if retired.is_empty() { Listing::default() } else { Listing::read(objects.bucket, objects.keys)? };
        for retired in retired.iter().filter(|it| !listing.is_purged(it)) {
            let (listed, lost) = objects.segments(&[retired.extent], &ALL)?;
            segments.extend(if lost.is_empty() { listed } else { objects.recover_page(&retired.extent)? });
        }
        segments.extend(&self.manifest.extents);
        segments.dedup_by(|later, earlier| later.end <= earlier.end);
        Ok(segments)
    }

    /// The size of the objects that stay only because a restore or an election could not account for them.
    pub fn kept_bytes(&self, objects: Objects<'_>) -> Result<u64> {
        if self.manifest.kept.is_empty() {
            return Ok(0);
        }
        let retired = self.manifest.retired_extents();
        let (listed, _) = objects.segments(&retired, &ALL)?;
        let known = BTreeSet::from_iter(self.manifest.extents.iter().chain(&retired).chain(&listed).map(|it| it.id));
        let is_kept =
            |key: &str| keys::parse(key).is_some_and(|(id, _)| self.manifest.keeps(id) && !known.contains(&id));
        Ok(objects.sizes()?.into_iter().filter(|(key, _)| is_kept(key.as_str())).map(|(_, size)| size).sum())
    }
}

/// Copies `segments` from `start` on to the partition `target` of a topic that is yet to be created. All batches get leader epoch 0.
/// Also returns the damage, whose offsets are left out.
pub fn copy(
    (source, segments): (Objects<'_>, &[Extent]),
    start: Offset,
    (target, topic): (Objects<'_>, &Text),
    now: Timestamp,
) -> Result<(Uploaded, Vec<Damage>)> {
    let term = Term { leader_epoch: LeaderEpoch(0), generation: 0, metadata_offset: STAGED };
    target.bucket.put(&target.keys.claim(term), bytes::Bytes::new())?;
    let mut manifest = Manifest { topic: topic.clone(), start, end: start, uploaded_at: now, ..Manifest::default() };
    let mut rewriter = Rewriter {
        source,
        target,
        manifest: &Manifest::default(),
        rollback: &Rollback::default(),
        producer_id: |id| ProducerId(id.0 | COPIED_PRODUCER_BIT),
        id: ObjectId { term, number: 0 },
        previous: Default::default(),
        now,
    };
    let mut later = segments.iter().skip(1);
    let findings = source.read(segments, &mut |opened| {
        let offsets = manifest.end..opened.segment.end;
        manifest.push(rewriter.rewrite(opened, offsets, later.next())?, &[(LeaderEpoch(0), start)]);
        Ok(())
    })?;
    let damage = findings.iter().map(|it| it.damage(start)).collect();
    manifest.copied = Some(Uploaded { manifest: rewriter.id.advance(), start, end: manifest.next_offset() });
    Ok((commit(target, manifest, rewriter.id)?, damage))
}

/// The objects of a partition that stay only for the grace period, or because a restore has replaced them or left them out.
#[derive(Clone, Debug)]
pub struct Purge {
    /// Without this object, the retired extents would count as damaged afterwards.
    marker: Option<String>,
    keys: Vec<String>,
}

impl Purge {
    pub fn apply(&self, bucket: &dyn Bucket) -> Result<()> {
        self.marker.iter().try_for_each(|key| bucket.put(key, bytes::Bytes::new()))?;
        self.keys.chunks(DELETED_AT_ONCE_MAX).try_for_each(|keys| bucket.delete(keys))
    }
}

/// `None` if there is nothing to purge. It changes nothing.
pub fn plan_purge(objects: Objects<'_>, restored_offset: u64) -> Result<Option<Purge>> {
    let Objects { bucket, keys, .. } = objects;
    let view = View::refresh(bucket, keys, &View::default(), restored_offset)?;
    let (manifest, retired) = (&view.manifest, view.manifest.retired_extents());
    if retired.is_empty() && manifest.kept.is_empty() {
        return Ok(None);
    }
    let (segments, lost) = objects.segments(&manifest.extents, &ALL)?;
    if let Some(lost) = lost.into_iter().next() {
        return Err(super::damaged(lost.reason));
    }
    if !view.is_confirmed() {
        return Err(Error::local(format_args!(
            "the leader of {} is changing; try again",
            bucket.describe(&keys.manifests())
        )));
    }
    let live = BTreeSet::from_iter(manifest.extents.iter().chain(&segments).map(|it| it.id));
    let removed = BTreeSet::from_iter(objects.segments(&retired, &ALL)?.0.iter().chain(&retired).map(|it| it.id));
    let restored_by = manifest.kept.last().map(|ids| *ids.end());
    let is_removed = |(id, suffix): (ObjectId, &str)| {
        ![keys::CLAIM, keys::PURGE].contains(&suffix)
            && !live.contains(&id)
            && (removed.contains(&id) || Some(id) < restored_by)
    };
    let mut purged = Vec::new();
    for directory in [keys.manifests(), keys.segments()] {
        bucket.list(&directory, &mut |key, _| {
            purged.extend(keys::parse(key).is_some_and(is_removed).then(|| key.to_owned()));
            ControlFlow::Continue(())
        })?;
    }
    let marker = view.id.filter(|_| !retired.is_empty()).map(|id| keys.purge(id));
    Ok((!purged.is_empty()).then_some(Purge { marker, keys: purged }))
}
