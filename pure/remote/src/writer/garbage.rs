//! Deletes the objects that no confirmed manifest refers to, and finds those that are missing.
//!
//! Known keys are deleted at once. A sweep finds the rest: what failed uploads, crashes and earlier leaders have left. It runs after
//! each claim, after a failure, and periodically.

use super::{Outcome, start};
use crate::audit::{Depth, Finding, Objects, or_damage};
use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::JobClass;
use crate::manifest::{ALL, BYTES_MAX};
use crate::view::Listing;
use crate::{Extent, Manifest, ManifestId, ObjectId, Result, Tuning, document, keys};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::Instant;

/// More keys than these are left to a sweep.
const KEYS_MAX: usize = 10_000;

/// While an object is missing, the sweep repeats after at most this many task intervals.
const RECHECK_INTERVALS: u64 = 10;

pub(crate) struct Swept {
    manifest: ManifestId,
    /// The manifest or its claim is lost, or a purge waits for what the next commit starts.
    needs_commit: bool,
    findings: Vec<Finding>,
    deletion: Result<()>,
    /// How many of the expired pages it was given.
    pages: usize,
}

#[derive(Default)]
pub(super) struct Garbage {
    keys: Vec<String>,
    /// Their grace period has ended. The next sweep deletes them with their segments, even those that the manifest `keeps`.
    expired_pages: Vec<Extent>,
    is_deleting: bool,
    is_sweeping: bool,
    wants_sweep: bool,
    /// The last sweep, and whether it was allowed to delete.
    last: (Instant, bool),
    /// The first damaged extent of the last sweep.
    suspect: Option<ObjectId>,
    needs_commit: bool,
    backoff: Backoff,
}

impl Garbage {
    pub fn add(&mut self, keys: impl Iterator<Item = String>) {
        self.keys.extend(keys);
        self.wants_sweep |= self.keys.len() > KEYS_MAX;
        self.keys.truncate(KEYS_MAX);
    }

    pub fn add_pages(&mut self, pages: impl Iterator<Item = Extent>) {
        for page in pages {
            self.expired_pages.push(page);
            self.wants_sweep = true;
        }
        self.expired_pages.truncate(KEYS_MAX);
    }

    pub fn request_sweep(&mut self) {
        self.wants_sweep = true;
    }

    pub fn delete(&mut self, context: &mut Context<'_>, token: u64) {
        if !self.keys.is_empty() && !std::mem::replace(&mut self.is_deleting, true) {
            let keys = std::mem::take(&mut self.keys);
            start(context, token, JobClass::Control, move |bucket| Outcome::Deleted(bucket.delete(&keys)));
        }
    }

    pub fn deleted(&mut self, context: &mut Context<'_>, result: Result<()>) {
        self.is_deleting = false;
        if let Err(error) = result {
            self.wants_sweep = true;
            context.report(ProblemKind::Deletion, error.message);
        }
    }

    /// Whether the manifest has to be written again.
    pub fn take_needs_commit(&mut self) -> bool {
        std::mem::take(&mut self.needs_commit)
    }

    /// `current` must refer to every object up to `last_id` that will ever be needed.
    pub fn sweep(
        &mut self,
        context: &mut Context<'_>,
        token: u64,
        current: Option<(ManifestId, &Arc<Manifest>)>,
        last_id: ObjectId,
    ) {
        let ((swept_at, has_deleted), may_delete) = (self.last, context.tuning.may_delete());
        let periodic = swept_at.plus_ms(context.tuning.sweep_interval_ms);
        let due =
            if self.wants_sweep || may_delete && !has_deleted { self.backoff.until.min(periodic) } else { periodic };
        let Some((id, manifest)) = current.filter(|_| !self.is_sweeping && context.is_due(due)) else { return };
        (self.is_sweeping, self.wants_sweep, self.last) = (true, false, (context.now.at, may_delete));
        let (keys, manifest, tuning) = (context.keys.clone(), manifest.clone(), context.tuning);
        let pages = self.expired_pages.clone();
        start(context, token, JobClass::Sweep, move |bucket| {
            Outcome::Swept(sweep(Objects::serial(bucket, &keys), id, &manifest, last_id, &pages, &tuning))
        });
    }

    /// Returns what has to be uploaded again.
    pub fn swept(
        &mut self,
        context: &mut Context<'_>,
        result: Result<Swept>,
        current: Option<ManifestId>,
    ) -> Vec<Finding> {
        self.is_sweeping = false;
        let Ok(Swept { manifest, needs_commit, findings, deletion, pages }) = result else {
            self.wants_sweep = true;
            context.delay(&mut self.backoff);
            return Vec::new();
        };
        self.needs_commit = needs_commit && current == Some(manifest);
        let suspect = std::mem::replace(&mut self.suspect, findings.first().map(|first| first.extent.id));
        // A later commit may have deleted the object during the sweep, but not during two.
        match findings.first().filter(|_| current == Some(manifest) || suspect == self.suspect) {
            Some(first) => context.report(ProblemKind::Missing, first.reason.clone()),
            None => context.resolve(ProblemKind::Missing),
        }
        self.wants_sweep |= deletion.is_err() || !findings.is_empty();
        if let Err(error) = deletion {
            context.report(ProblemKind::Deletion, error.message);
            context.delay(&mut self.backoff);
            return findings;
        }
        context.resolve(ProblemKind::Deletion);
        self.expired_pages.drain(..pages);
        match findings.is_empty() {
            true => self.backoff = Backoff::default(),
            false => {
                self.backoff.delay(context.now.at, context.tuning.task_interval_ms.saturating_mul(RECHECK_INTERVALS))
            }
        }
        findings
    }
}

/// Deletes up to `last_id`. Later leaders build on `manifest` or a later one of this term, so this is safe even after its leader was deposed.
fn sweep(
    objects: Objects<'_>,
    id: ManifestId,
    manifest: &Manifest,
    last_id: ObjectId,
    expired_pages: &[Extent],
    tuning: &Tuning,
) -> Result<Swept> {
    let (Objects { bucket, keys, .. }, retired) = (objects, manifest.retired_extents());
    let (segments, mut findings) = objects.segments(&manifest.extents, &ALL)?;
    let (retired_segments, retired_pages) = objects.segments(&retired, &ALL)?;
    let (sizes, listing) = (objects.sizes()?, Listing::read(bucket, keys)?);
    findings.extend(objects.check(
        &segments[segments.partition_point(|it| it.end <= manifest.start)..],
        &sizes,
        Depth::Listing,
    )?);
    let stored = or_damage(document::read(bucket, &keys.manifest(id), BYTES_MAX, Manifest::decode))?;
    let is_manifest_intact = stored.is_ok() && listing.is_claimed(id);

    let live = BTreeSet::from_iter(
        [&manifest.extents, &segments, &retired, &retired_segments].into_iter().flatten().map(|it| it.id),
    );
    // An object among damaged offsets may be listed in a lost page, or be another copy of their records.
    let damaged =
        Vec::from_iter(findings.iter().chain(&retired_pages).map(|it| keys.at(it.extent.base)..keys.at(it.extent.end)));
    let expired =
        BTreeSet::from_iter(objects.segments(expired_pages, &ALL)?.0.iter().chain(expired_pages).map(|it| it.id));
    let is_kept = |id| manifest.keeps(id) && !expired.contains(&id);
    // A higher term is a successor's, which sweeps itself, or that of another copy, whose objects may have any id.
    let may_delete = tuning.may_delete() && listing.newest_term() <= Some(id.term);
    let is_garbage = |key: &String| {
        keys::parse(key).is_some_and(|(id, _)| may_delete && id <= last_id && !live.contains(&id) && !is_kept(id))
            && !damaged.iter().any(|keys| keys.contains(key))
    };
    let superseded =
        listing.older_than(id, manifest, keys, tuning.unconfirmed_offset()).into_iter().filter(|_| is_manifest_intact);
    let garbage = Vec::from_iter(sizes.into_keys().filter(is_garbage).chain(superseded));
    let deletion = garbage.chunks(KEYS_MAX).try_for_each(|keys| bucket.delete(keys));
    let needs_commit = !is_manifest_intact || listing.wants_rebuild(manifest);
    Ok(Swept { manifest: id, needs_commit, findings, deletion, pages: expired_pages.len() })
}
