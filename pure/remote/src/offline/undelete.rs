//! Copies a partition's records to a new topic, including those in their grace period, or ends that period.

use super::rewrite::Rewriter;
use super::rollback::Rollback;
use super::{Damage, Objects, Plan, commit};
use crate::bucket::delete_where;
use crate::manifest::ALL;
use crate::{Error, Extent, Manifest, ObjectId, Result, Term, Uploaded, View, keys};
use std::collections::BTreeSet;
use types::{LeaderEpoch, Offset, Text, Timestamp};

/// The metadata offset in the keys of a topic that does not exist yet. No controller takes it for a deleted one.
pub const STAGED: u64 = i64::MAX.unsigned_abs();

impl Plan {
    /// The retired segments that a purge has left, then the current ones. Each ends beyond the one before.
    pub fn with_removed(&self, objects: Objects<'_>) -> Result<Vec<Extent>> {
        let mut segments = Vec::new();
        for retired in &self.manifest.retired {
            let (listed, lost) = objects.segments(&[retired.extent], &ALL)?;
            segments.extend(if lost.is_empty() { listed } else { objects.recover_page(&retired.extent)? });
        }
        if !segments.is_empty() {
            let sizes = objects.sizes()?;
            let is_purged = |segment: &&Extent| !objects.keys.all(segment).iter().any(|key| sizes.contains_key(key));
            segments.drain(..segments.iter().take_while(is_purged).count());
        }
        segments.extend(&self.manifest.extents);
        segments.dedup_by(|later, earlier| later.end <= earlier.end);
        Ok(segments)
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
    Ok((commit(target, manifest, rewriter.id)?, damage))
}

/// Deletes the objects of a partition that stay only for the grace period, or because a restore has replaced them or left them out.
/// Returns whether there were any.
pub fn purge(objects: Objects<'_>, restored_offset: u64) -> Result<bool> {
    let Objects { bucket, keys, .. } = objects;
    let view = View::refresh(bucket, keys, &View::default(), restored_offset)?;
    let (manifest, retired) = (&view.manifest, view.manifest.retired_extents());
    if retired.is_empty() && manifest.kept.is_empty() {
        return Ok(false);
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
    let (restored_by, has_purged) = (manifest.kept.last().map(|ids| *ids.end()), std::cell::Cell::new(false));
    let is_removed = |(id, suffix): &(ObjectId, &str)| {
        *suffix != keys::CLAIM && !live.contains(id) && (removed.contains(id) || Some(*id) < restored_by)
    };
    let is_purged = |key: &str| keys::parse(key).filter(is_removed).inspect(|_| has_purged.set(true)).is_some();
    [keys.manifests(), keys.segments()].iter().try_for_each(|directory| delete_where(bucket, directory, &is_purged))?;
    Ok(has_purged.get())
}
