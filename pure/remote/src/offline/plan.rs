//! What a restore makes of one partition: which segments it takes, what is damaged, and which transactions it aborts.
//!
//! A forced restore treats damage as follows. Whatever it leaves out stays in the bucket until the topic is deleted or
//! purged, and later commands name the skipped offsets.
//!
//! - A data object keeps its intact batches. An index or a page is rebuilt from the other objects.
//! - A manifest is rebuilt too. Records that were deleted since the last metadata backup return, and so can those that
//!   an unclean election has replaced since then.
//! - A segment that has lost both its index and its manifest or page is left out.
//! - A partition that is lost whole starts empty at its last known offset, or at 0 if it never uploaded.
//! - An old copy that outranks the one in use is restored, unless its manifest and claim are moved away first.
//! - If the newest metadata backup is damaged, an older one is used.

use super::builder::aborted_at;
use super::recovery::gap;
use super::rewrite::Rewriter;
use super::rollback::{Point, Rollback};
use super::segments::Item;
use super::{Damage, Depth, Objects, append_segment, commit, damaged};
use crate::audit::{Finding, or_damage};
use crate::manifest::{ALL, BYTES_MAX};
use crate::view::Listing;
use crate::{Extent, Manifest, ManifestId, ObjectId, Result, Retention, Term, Uploaded, document};
use bytes::Bytes;
use record::Header;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use types::{Offset, Timestamp};

/// A running cluster may replace a manifest or a page between its listing and its download.
const ATTEMPTS: usize = 20;

/// Which state of a partition is wanted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Target {
    /// What a metadata backup says that the bucket held.
    pub expected: Option<Uploaded>,
    /// Exactly that, instead of the newest records.
    pub is_exact: bool,
    /// The operator has named that backup, so its records and retention are wanted, and not the records of a later restore.
    pub is_chosen: bool,
    /// The records that a consumer has deleted since then return.
    pub rolls_back_after: Option<Timestamp>,
    /// So do those from this offset on.
    pub needed_from: Option<Offset>,
    /// Manifests with a lower metadata offset belong to a cluster that this one has replaced.
    pub restored_offset: u64,
    /// Objects with a metadata offset from here on belong to a cluster that has replaced this one, and count only if no other manifest is left.
    pub superseded_at: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The manifest that it is based on.
    pub source: Option<ManifestId>,
    pub newest_term: Option<Term>,
    /// It has no pages, and its last segment may reach beyond its end.
    pub manifest: Manifest,
    /// The retention after the chosen point, if the one at that point is unknown.
    pub later_retention: Option<Retention>,
    /// The damage of the manifest and its pages.
    outline: Vec<Damage>,
    /// By the base offset of the segment.
    findings: BTreeMap<Offset, Finding>,
    pub(super) rollback: Rollback,
    /// It may leave out the objects after this id, although they are older than `source`.
    complete_to: Option<ObjectId>,
}

impl Finding {
    pub(super) fn damage(&self, start: Offset) -> Damage {
        Damage { offsets: self.extent.base.max(start)..self.extent.end, reason: self.reason.clone() }
    }
}

impl Target {
    fn admits(&self, id: ObjectId) -> bool {
        self.superseded_at.is_none_or(|offset| id.term.metadata_offset < offset)
    }

    fn newest(&self, listing: &Listing) -> Option<ManifestId> {
        listing
            .manifests
            .iter()
            .copied()
            .filter(|id| id.term.metadata_offset >= self.restored_offset)
            .max_by_key(|id| (self.admits(*id), *id))
    }
}

impl Plan {
    /// Reads the manifest and its pages, or reconstructs them.
    pub fn read(objects: Objects<'_>, target: Target) -> Result<Plan> {
        let mut listing = Listing::read(objects.bucket, objects.keys)?;
        for _ in 0..ATTEMPTS {
            let plan = Plan { newest_term: listing.newest_term(), ..Plan::read_at(objects, target, &listing)? };
            if !plan.outline.is_empty() {
                listing = Listing::read(objects.bucket, objects.keys)?;
            }
            if target.newest(&listing) == plan.source {
                return Ok(plan);
            }
        }
        Plan::read_at(objects, target, &listing).map(|plan| Plan { newest_term: listing.newest_term(), ..plan })
    }

    fn read_at(objects: Objects<'_>, target: Target, listing: &Listing) -> Result<Plan> {
        let (Objects { bucket, keys, .. }, source) = (objects, target.newest(listing));
        let read = source
            .map(|id| or_damage(document::read(bucket, &keys.manifest(id), BYTES_MAX, Manifest::decode)))
            .transpose()?;
        let (mut manifest, mut reason) = match read {
            Some(Ok(manifest)) => (manifest, None),
            Some(Err(reason)) => (Manifest::default(), Some(reason)),
            None => (Manifest::default(), None),
        };
        if reason.is_some() && target.newest(&Listing::read(bucket, keys)?) != source {
            return Ok(Plan { source, outline: reason.into_iter().map(lost_manifest).collect(), ..Plan::default() });
        }
        if let Some(id) = source.filter(|_| reason.is_none())
            && let Err(outranked) =
                or_damage(listing.check_history(bucket, keys, id, &manifest, target.restored_offset))?
        {
            // A reconstruction would mix the two histories.
            let mut plan = Plan { source, ..Plan::of(objects, manifest)? };
            plan.outline.push(lost_manifest(outranked));
            return Ok(plan);
        }
        let target = Target { expected: target.expected.or(manifest.copied.filter(|_| target.is_exact)), ..target };
        if manifest.kept.last().is_some_and(|ids| !target.admits(*ids.end())) {
            let later =
                format!("{} has only the manifests of a later restore or recovery", bucket.describe(&keys.manifests()));
            if !target.is_chosen && !manifest.extents.is_empty() {
                let mut plan = Plan { source, ..Plan::of(objects, manifest)? };
                plan.outline.push(lost_manifest(later));
                return Ok(plan);
            }
            manifest = reconstruct(objects, target, &Manifest { start: Offset::ZERO, ..manifest })?;
            // A partition gets its manifest with its first record.
            let had_records = !manifest.extents.is_empty() || target.expected.is_some_and(|it| it.start < it.end);
            reason = had_records.then(|| later + "; that of this point is lost, or confirming that restore gave it up");
        }
        let lacks = |it: &Uploaded| {
            manifest.next_offset() < it.end && source.is_none_or(|id| !may_succeed(id, &manifest, it.manifest))
        };
        reason = reason.or(target.expected.filter(lacks).map(|it| {
            let (directory, key) = (bucket.describe(&keys.manifests()), bucket.describe(&keys.manifest(it.manifest)));
            let why = if source < Some(it.manifest) { "does not exist" } else { "is outranked by another copy's" };
            format!("{directory} has no manifest of the records up to offset {}: {key} {why}", it.end)
        }));
        // A leader commits a manifest before its first segment.
        if source.is_none() && reason.is_none() && crate::cluster::has_object(bucket, &keys.segments(), &|_, _| true)? {
            reason = Some(Listing::read(bucket, keys)?.explain_segments(bucket, keys, target.restored_offset).message);
        }
        if reason.is_some() {
            manifest = reconstruct(objects, target, &manifest)?;
        }
        let (current_start, retired_count) = (manifest.start, manifest.retired.len());
        let point = target.expected.map(|it| it.manifest);
        let later_retention =
            if target.is_chosen && source > point { rewind_retention(&mut manifest, point) } else { None };
        let wanted = target.expected.filter(|it| (target.is_exact || target.is_chosen) && it.start < it.end);
        // A partition whose backup was disabled after the point has no newer records to keep.
        let rewinds = target.is_exact || reason.is_none() && wanted.is_some_and(|it| manifest.next_offset() < it.end);
        let gaps = match wanted {
            _ if rewinds => rewind(&mut manifest, target.expected),
            Some(it) if it.start < manifest.start => lower_start(&mut manifest, it.start),
            Some(_) | None => Vec::new(),
        };
        let purged = target
            .rolls_back_after
            .map(|after| undo_purges(&mut manifest, after, target.needed_from))
            .unwrap_or_default();
        let mut plan = Plan { source, later_retention, ..Plan::of(objects, manifest)? };
        if reason.is_some() || plan.manifest.start < current_start || plan.manifest.retired.len() < retired_count {
            plan.manifest.epochs = objects.find_epochs(&plan.manifest.extents)?;
        }
        let found = reason.is_some().then(|| plan.manifest.extents.iter().map(|it| it.id).max().unwrap_or_default());
        let point = rewinds.then(|| point.unwrap_or_default());
        let abandoned = source.filter(|id| !target.admits(*id) && plan.manifest.extents.is_empty());
        plan.complete_to = found.into_iter().chain(point).chain(abandoned.map(|_| ObjectId::default())).min();
        plan.manifest.epochs.retain(|(_, first)| *first < plan.manifest.end);
        purged.into_iter().for_each(|offsets| plan.note_purged(objects, offsets));
        let rebuilt = target.expected.filter(|_| reason.is_some() && wanted.is_none());
        plan.outline.extend(reason.map(lost_manifest));
        rebuilt.into_iter().for_each(|known| plan.note_lost_head(objects, known));
        if let Some(point) = wanted {
            plan.note_missing(objects, point, gaps);
        }
        Ok(plan)
    }

    pub(super) fn of(objects: Objects<'_>, mut manifest: Manifest) -> Result<Plan> {
        let (mut segments, lost_pages) = objects.segments(&manifest.extents, &(manifest.start..manifest.end))?;
        for lost in &lost_pages {
            segments.extend(objects.recover_page(&lost.extent)?);
        }
        segments.retain(|segment| segment.end > manifest.start && segment.base < manifest.end);
        segments.sort_by_key(|segment| segment.base);
        manifest.extents = segments;
        Ok(Plan {
            outline: lost_pages.iter().map(|lost| lost.damage(manifest.start)).collect(),
            manifest,
            ..Plan::default()
        })
    }

    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        self.outline.iter().cloned().chain(self.findings.values().map(|it| it.damage(self.manifest.start))).collect()
    }

    pub(super) fn note(&mut self, findings: Vec<Finding>) {
        for finding in findings {
            self.findings.entry(finding.extent.base).or_insert(finding);
        }
    }

    /// Reports the offsets of a restore point that are before, among and after the planned segments.
    fn note_missing(&mut self, Objects { bucket, keys, .. }: Objects<'_>, point: Uploaded, gaps: Vec<Range<Offset>>) {
        let reason = format!("{} no longer has all records of this restore point", bucket.describe(&keys.segments()));
        let ends =
            [point.start..point.end.min(self.manifest.start), self.manifest.next_offset().max(point.start)..point.end];
        let ends = ends.into_iter().filter(|offsets| !offsets.is_empty());
        self.outline.extend(ends.map(|offsets| Damage { offsets, reason: reason.clone() }));
        self.note(gaps.into_iter().map(|offsets| Finding { extent: gap(offsets), reason: reason.clone() }).collect());
    }

    /// Reports the known offsets before the first segment of a reconstructed manifest.
    fn note_lost_head(&mut self, Objects { bucket, keys, .. }: Objects<'_>, known: Uploaded) {
        let offsets = known.start..known.end.min(self.manifest.start);
        if !offsets.is_empty() {
            let directory = bucket.describe(&keys.segments());
            let reason = format!("{directory} has no index of these records, which the metadata backup lists");
            self.manifest.skipped.push(offsets.clone());
            self.outline.push(Damage { offsets, reason });
        }
    }

    fn note_purged(&mut self, Objects { bucket, keys, .. }: Objects<'_>, offsets: Range<Offset>) {
        let reason = format!(
            "{} lacks records that were deleted after the restore point, and that their consumers must read again",
            bucket.describe(&keys.segments())
        );
        match offsets.start < self.manifest.start {
            true => self.outline.push(Damage { offsets, reason }),
            false => self.note(vec![Finding { extent: gap(offsets), reason }]),
        }
    }

    pub fn check(&mut self, objects: Objects<'_>, depth: Depth) -> Result<()> {
        objects.audit(&self.manifest.extents, &ALL, depth).map(|findings| self.note(findings))
    }

    /// Forgets the damage of the segments that a running cluster has deleted meanwhile.
    pub fn excuse_deleted(&mut self, objects: Objects<'_>, target: Target) -> Result<()> {
        if !self.findings.is_empty() && !self.is_current(objects, target)? {
            let live = BTreeSet::from_iter(Plan::read(objects, target)?.manifest.extents.iter().map(|it| it.id));
            self.findings.retain(|_, finding| live.contains(&finding.extent.id));
        }
        Ok(())
    }

    pub fn is_current(&self, objects: Objects<'_>, target: Target) -> Result<bool> {
        Ok(target.newest(&Listing::read(objects.bucket, objects.keys)?) == self.source)
    }

    /// Aborts the transactions that were committed after a time that the inventory calls complete.
    pub fn roll_back(&mut self, objects: Objects<'_>, point: Point) -> Result<()> {
        let findings;
        (self.rollback, findings) = Rollback::find(objects, &self.manifest.extents, self.manifest.end, point)?;
        self.note(findings);
        Ok(())
    }

    /// Whether `roll_back` has kept a transaction whose time cannot be right.
    #[must_use]
    pub fn has_backdated_commit(&self) -> bool {
        self.rollback.has_backdated_commit
    }

    /// The number of those transactions, and the first offset of any.
    #[must_use]
    pub fn rolled_back(&self) -> Option<(usize, Offset)> {
        Some((self.rollback.len(), self.rollback.first_offset()?))
    }

    /// Visits the batches that a `read_committed` consumer will see, in order.
    pub fn read_committed(&mut self, objects: Objects<'_>, visit: &mut dyn FnMut(&Header, &[u8])) -> Result<()> {
        let mut rest = &self.manifest.extents[..];
        let findings = objects.read(&self.manifest.extents, &mut |opened| {
            rest = &rest[1..];
            let aborted = objects.aborted_in(opened, rest)?;
            opened.items(objects, self.manifest.end, &mut |item| {
                let Item::Batch(header @ &Header { producer_id, base_offset, attributes, .. }, batch) = item else {
                    return Ok(());
                };
                let is_aborted = attributes.is_transactional()
                    && aborted_at(&aborted, producer_id, base_offset)
                        .or(self.rollback.at(producer_id, base_offset))
                        .is_some();
                if !is_aborted && !attributes.is_control() && header.next_offset() > self.manifest.start {
                    visit(header, batch);
                }
                Ok(())
            })
        })?;
        self.note(findings);
        Ok(())
    }

    /// Whether a manifest was lost, now or before an earlier restore, and with it the list of retired extents.
    pub(super) fn has_lost_manifest(&self) -> bool {
        self.outline.iter().any(|damage| damage.offsets.is_empty())
            || self.manifest.kept.iter().any(|ids| *ids.start() == ObjectId::default())
    }

    /// The ids up to `last` of the objects that it leaves out, or that may still arrive.
    fn left_out(&self, last: ObjectId) -> Vec<RangeInclusive<ObjectId>> {
        let (mut newest, extents) = (self.complete_to.or(self.source).unwrap_or_default(), &self.manifest.extents);
        let mut ids = Vec::from_iter(self.findings.values().map(|it| it.extent.id..=it.extent.id));
        // The neighbours bound the ids of the segments that a lost manifest or page has listed.
        let id_at = |at: Option<usize>, default| at.and_then(|at| extents.get(at)).map_or(default, |it| it.id);
        for at in (0..extents.len()).filter(|at| extents[*at].id == ObjectId::default()) {
            ids.push(id_at(at.checked_sub(1), ObjectId::default()).advance()..=id_at(Some(at + 1), last));
        }
        // A lost manifest may have kept any object.
        if self.outline.iter().any(|damage| damage.offsets.is_empty()) {
            ids.push(ObjectId::default()..=last);
        }
        ids.push(newest.advance()..=last);
        ids
    }

    /// Commits the planned state and `batches` to a partition that was claimed for `term`. It deletes nothing.
    pub fn publish(&self, objects: Objects<'_>, term: Term, batches: &[Bytes], now: Timestamp) -> Result<Uploaded> {
        let first_id = ObjectId { term, number: 0 };
        let (mut manifest, mut last_id) = self.rewrite(objects, first_id, now)?;
        manifest.skipped.extend(self.findings.values().map(|it| it.damage(self.manifest.start).offsets));
        manifest.kept.extend(self.left_out(first_id));
        if !batches.is_empty() {
            append_segment(objects, &mut manifest, last_id.advance(), batches, now)?;
        }
        manifest.high_watermark = manifest.next_offset();
        commit(objects, manifest, last_id)
    }

    /// Writes the segments that the plan changes, under the ids after `first_id`. Returns the manifest and the last id.
    pub(super) fn rewrite(
        &self,
        objects: Objects<'_>,
        first_id: ObjectId,
        now: Timestamp,
    ) -> Result<(Manifest, ObjectId)> {
        let mut manifest = self.manifest.clone();
        let mut rewriter = Rewriter {
            source: objects,
            target: objects,
            manifest: &self.manifest,
            rollback: &self.rollback,
            producer_id: |id| id,
            id: first_id,
            previous: Default::default(),
            now,
        };
        let changed_from = self.rollback.first_offset().unwrap_or(manifest.end);
        let is_changed = |(_, it): &(usize, &Extent)| it.end > changed_from || self.findings.contains_key(&it.base);
        for (at, segment) in self.manifest.extents.iter().enumerate().filter(is_changed) {
            let previous = at.checked_sub(1).map(|before| objects.index(&manifest.extents[before]));
            rewriter.previous = previous.transpose()?.flatten().unwrap_or_default();
            let found = objects.read(&[*segment], &mut |opened| {
                manifest.extents[at] = rewriter.rewrite(
                    opened,
                    segment.base..segment.end.min(manifest.end),
                    &self.manifest.extents[at + 1..],
                )?;
                Ok(())
            })?;
            if let Some(new) = found.into_iter().find(|it| !self.findings.contains_key(&it.extent.base)) {
                return Err(damaged(new.reason));
            }
            manifest.fingerprint.take_if(|_| segment.end >= manifest.end);
        }
        Ok((manifest, rewriter.id))
    }
}

/// Whether a manifest can be `earlier` or build on it. A higher id does not prove that if a copy was given up or put back.
fn may_succeed(id: ManifestId, manifest: &Manifest, earlier: ManifestId) -> bool {
    let offset = earlier.term.metadata_offset;
    let is_older = id.term.metadata_offset < offset && offset != super::STAGED;
    earlier <= id && manifest.origin <= Some(earlier) && !is_older
}

fn lost_manifest(reason: String) -> Damage {
    Damage { offsets: Offset::ZERO..Offset::ZERO, reason }
}

/// A manifest of the segments that are left. Without any, the log continues where it is known to have ended.
fn reconstruct(objects: Objects<'_>, target: Target, older: &Manifest) -> Result<Manifest> {
    // A cluster that this one has replaced may have had other records beyond the known end, and so may an earlier leader.
    let is_ours = |it: &Extent| {
        let is_current = target.expected.is_none_or(|known| it.id.term >= known.manifest.term);
        is_current && it.id.term.metadata_offset >= target.restored_offset
            || target.expected.is_some_and(|known| it.end <= known.end)
    };
    let mut extents = objects.find_segments(&ALL, &|it| {
        is_ours(it) && (target.admits(it.id) || it.id.term.metadata_offset == super::STAGED)
    })?;
    let (known_start, known_end) = target.expected.map_or((older.start, older.start), |it| (it.start, it.end));
    let start = extents.first().map_or(known_end, |first| first.base.max(known_start));
    // Offsets that are lost at the end must not be used again.
    extents.extend(extents.last().filter(|last| last.end < known_end).map(|last| gap(last.end..known_end)));
    let end = extents.last().map_or(start, |last| last.end);
    let (topic, retention, kept) = (older.topic.clone(), older.retention, older.kept.clone());
    let (retention_history, origin) = (older.retention_history.clone(), older.origin);
    let manifest = Manifest { topic, start, end, retention, retention_history, kept, origin, ..Manifest::default() };
    Ok(Manifest { extents, arrivals: older.arrivals.clone(), ..manifest })
}

/// Returns the retention to that of the manifest `point`. If that is unknown, it removes and returns the current one.
fn rewind_retention(manifest: &mut Manifest, point: Option<ManifestId>) -> Option<Retention> {
    manifest.retention_history.retain(|(first, _)| Some(*first) <= point);
    let earlier = manifest.retention_history.last().map(|(_, retention)| *retention);
    std::mem::replace(&mut manifest.retention, earlier).filter(|_| earlier.is_none())
}

/// Returns a manifest to an earlier one, as far as the grace period has kept its extents. Returns the gaps between them.
fn rewind(manifest: &mut Manifest, earlier: Option<Uploaded>) -> Vec<Range<Offset>> {
    let Some(Uploaded { manifest: id, start, end }) = earlier else {
        *manifest = Manifest { topic: manifest.topic.clone(), ..Manifest::default() };
        return Vec::new();
    };
    let current_start = manifest.start;
    let retired = manifest.retired.extract_if(.., |retired| retired.manifest >= id).map(|retired| retired.extent);
    let (mut extents, mut gaps): (Vec<Extent>, _) = (Vec::new(), Vec::new());
    for extent in retired.chain(manifest.extents.drain(..)).filter(|it| it.end > start && it.base < end && start < end)
    {
        let position = extents.last().map_or(extent.base, |last| last.end);
        if position < extent.base {
            gaps.push(position..extent.base);
            extents.push(gap(position..extent.base));
        }
        // Any other is a later copy of the same records.
        extents.extend((position <= extent.base).then_some(extent));
    }
    rewind_cleaned_offset(manifest, id, extents.first());
    manifest.start = extents.first().map_or(end, |first| first.base.max(start));
    manifest.end = extents.last().map_or(end, |last| last.end.min(end));
    // The records of a later DeleteRecords have returned.
    manifest.deleted_at.take_if(|_| current_start > start);
    (manifest.extents, manifest.fingerprint) = (extents, None);
    gaps
}

/// Returns the cleaned offset to that of the manifest `point`. If `first` is from a later copy, it may have had any value since.
fn rewind_cleaned_offset(manifest: &mut Manifest, point: ManifestId, first: Option<&Extent>) {
    let later = manifest.cleaned_history.extract_if(.., |(last, _)| *last >= point).map(|(_, offset)| offset);
    let since = Vec::from_iter(later.chain([manifest.cleaned_offset]));
    let is_original = first.is_none_or(|first| first.id < point);
    manifest.cleaned_offset = if is_original { since[0] } else { since.into_iter().fold(Offset::ZERO, Ord::max) };
}

/// Lowers the log start offset to what it was at a time, or to `needed_from`. Returns the offsets that cannot return.
fn undo_purges(manifest: &mut Manifest, after: Timestamp, needed_from: Option<Offset>) -> Vec<Range<Offset>> {
    let undone = manifest.purges.extract_if(.., |(at, _)| *at > after);
    let Some(wanted) = undone.map(|(_, start)| start.max(Offset::ZERO)).chain(needed_from).min() else {
        return Vec::new();
    };
    let mut lost = lower_start(manifest, wanted);
    lost.extend(Some(wanted..manifest.start).filter(|head| !head.is_empty()));
    lost
}

/// Lowers the log start offset to `wanted`, as far as the grace period has kept the extents. Returns the gaps between them.
fn lower_start(manifest: &mut Manifest, wanted: Offset) -> Vec<Range<Offset>> {
    let mut base = manifest.extents.first().map_or(manifest.next_offset(), |first| first.base);
    manifest.end = manifest.next_offset();
    let mut lost = Vec::new();
    while base > wanted {
        let precedes =
            |it: &Extent| it.base < base && it.end > wanted && (it.end <= base || manifest.extents.is_empty());
        let earlier = manifest.retired.iter().enumerate().filter(|(_, it)| precedes(&it.extent));
        let Some((at, _)) = earlier.max_by_key(|(_, it)| it.extent.end.min(base)) else { break };
        let extent = manifest.retired.remove(at).extent;
        if extent.end < base {
            // They were deleted before their upload.
            lost.push(extent.end..base);
            manifest.extents.insert(0, gap(extent.end..base));
        }
        manifest.extents.insert(0, extent);
        base = extent.base;
    }
    manifest.start = manifest.start.min(base.max(wanted));
    lost
}
