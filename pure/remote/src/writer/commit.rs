//! Commits a manifest: writes it, then lists the claims to confirm it.

use super::{Leader, Outcome, Phase, Writer, is_discarded};
use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::reader::Reader;
use crate::storage::is_purged_by_consumer;
use crate::view::Listing;
use crate::{Extent, Manifest, ManifestId, Retention, Retired, View};
use bytes::Bytes;
use log::Log;
use std::sync::Arc;

pub(super) struct Commit {
    id: ManifestId,
    manifest: Arc<Manifest>,
    /// In order, the manifest last. Empty once they are written.
    objects: Vec<(String, Bytes)>,
    /// The keys that the previous manifest refers to and this one does not.
    pub garbage: Vec<String>,
    /// The segments that they list are garbage too.
    expired_pages: Vec<Extent>,
    /// There is more garbage than the known keys.
    pub needs_sweep: bool,
}

impl Commit {
    pub fn written(&mut self) {
        self.objects.clear();
    }
}

impl Writer {
    /// Commits a manifest without new records if the log start or the retention has changed, a grace period has ended, or its
    /// pages need work.
    pub(super) fn tidy(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &Log,
        current: &Manifest,
        leader: Leader,
    ) {
        // The commits of an active partition come first.
        let grace_ms = if current.retired.is_empty() { 0 } else { context.tuning.grace_ms_of(log, current) };
        let overdue_ms = grace_ms.saturating_add(grace_ms.min(context.tuning.upload_interval_ms));
        let oldest = current.retired.iter().map(|retired| retired.at).min();
        if self.garbage.take_needs_commit() || oldest.is_some_and(|at| context.has_elapsed(at, overdue_ms)) {
            self.begin_commit(context, log, current.clone(), Some(leader));
            return;
        }
        if is_discarded(log) {
            self.rebuild = None;
            if !current.extents.is_empty() {
                self.replace(context, log, Manifest::default(), leader);
            }
            return;
        }
        if let Some(first) = current.extents.first()
            && first.is_page()
            && first.end > log.start_offset()
            && let Ok(segments) = reader.page(context, first)
        {
            // Retention proceeds segment by segment.
            let mut manifest = current.clone();
            manifest.extents.splice(..1, segments.iter().copied());
            let page = context.keys.document(first);
            self.begin_commit(context, log, manifest, Some(leader)).garbage.push(page);
        } else if log.start_offset() > current.start
            || (current.retention, current.is_compacted)
                != (Some(Retention::of(log.config())), is_compacted(log, current))
            || current.next_page(context.storage.layout.page_segments).is_some()
        {
            self.begin_commit(context, log, current.clone(), Some(leader));
        }
    }

    /// Commits a manifest that shares nothing with the current one.
    pub(super) fn replace(&mut self, context: &mut Context<'_>, log: &Log, manifest: Manifest, leader: Leader) {
        let removed = self.previous.manifest.extents.clone();
        self.commit_without(context, log, manifest, removed, Some(leader)).needs_sweep = true;
    }

    pub(super) fn begin_commit(
        &mut self,
        context: &mut Context<'_>,
        log: &Log,
        manifest: Manifest,
        leader: Option<Leader>,
    ) -> &mut Commit {
        self.commit_without(context, log, manifest, Vec::new(), leader)
    }

    /// Retires `removed` and what the log start has passed. The log of a replica that does not lead yet says nothing about the manifest.
    pub(super) fn commit_without(
        &mut self,
        context: &mut Context<'_>,
        log: &Log,
        mut manifest: Manifest,
        mut removed: Vec<Extent>,
        leader: Option<Leader>,
    ) -> &mut Commit {
        let directory = &log.identity().folder;
        manifest.topic = directory.rsplit_once('-').map_or("", |(topic, _)| topic).into();
        if let Some(leader) = leader {
            manifest.high_watermark = leader.high_watermark;
            removed.extend(manifest.trim(log.start_offset()));
            (manifest.retention, manifest.is_compacted) =
                (Some(Retention::of(log.config())), is_compacted(log, &manifest));
        }
        let (now, previous, grace_ms) = (context.now.wall, &self.previous, self.grace_ms(&context.tuning, log));
        let retire = |extent| Retired { at: now, manifest: previous.id.unwrap_or_default(), extent };
        let expired: Vec<Retired>;
        (expired, manifest.retired) = previous
            .manifest
            .retired
            .iter()
            .copied()
            .chain(removed.into_iter().map(retire))
            .partition(|it| crate::age_ms(now, it.at) >= grace_ms);
        let has_deleted = previous.manifest.start < manifest.start.min(self.deletion)
            && !is_purged_by_consumer(log, &previous.manifest);
        manifest.inherit(&previous.manifest);
        manifest.note_arrivals([&previous.manifest.arrivals].into_iter().chain(leader.map(|_| log.arrivals())));
        if has_deleted {
            manifest.note_deletion(now, previous.manifest.start);
        }
        if manifest.start > previous.manifest.start
            && previous.id.is_some()
            && is_purged_by_consumer(log, &previous.manifest)
        {
            manifest.note_purge(now, previous.manifest.start);
        }
        manifest.note_cleaned(previous.id.unwrap_or_default(), previous.manifest.cleaned_offset);
        let mut objects = Vec::new();
        if let Some(segments) = manifest.next_page(context.storage.layout.page_segments) {
            let (page, bytes) = manifest.make_page(segments, self.last_id.advance());
            objects.push((context.keys.document(&page), bytes));
        }
        let id = self.last_id.advance();
        manifest.note_retention(id);
        objects.push((context.keys.manifest(id), manifest.encode()));
        let (expired_pages, segments): (Vec<_>, Vec<_>) = expired.iter().map(|it| it.extent).partition(Extent::is_page);
        let garbage = segments.iter().flat_map(|it| context.keys.all(it)).collect();
        self.commit.insert(Commit {
            id,
            manifest: Arc::new(manifest),
            objects,
            garbage,
            expired_pages,
            needs_sweep: false,
        })
    }

    pub(super) fn continue_commit(&mut self, context: &mut Context<'_>) {
        let Some(commit) = self.commit.as_ref().filter(|_| !self.is_busy) else { return };
        let (objects, keys) = (commit.objects.clone(), context.keys.clone());
        self.step(context, move |bucket| match objects.is_empty() {
            false => Outcome::Written(objects.into_iter().try_for_each(|(key, bytes)| bucket.put(&key, bytes))),
            true => Outcome::Listed(Listing::read(bucket, &keys)),
        });
    }

    pub(super) fn confirm(&mut self, context: &mut Context<'_>, reader: &mut Reader, listing: &Listing) {
        let Commit { id, manifest, garbage, expired_pages, needs_sweep, .. } =
            self.commit.take().expect("only a commit lists the claims");
        let newest_term = listing.newest_term();
        context.resolve(ProblemKind::Upload);
        if newest_term != Some(id.term) {
            self.phase = Phase::Fenced { since: context.now.at, by: newest_term };
            return reader.loader.invalidate();
        }
        if !listing.is_claimed(id) {
            // The manifest is not confirmed without its claim.
            (self.phase, self.rebuild) = (Phase::Survey { is_passive: false }, None);
            return reader.loader.invalidate();
        }
        self.backoff = Backoff::default();
        if self.damaged.is_empty() && listing.wants_rebuild(&manifest) {
            // The repair of a compacted log is a whole new copy.
            self.damaged.extend(manifest.extents.first());
        }
        let may_delete = context.tuning.may_delete();
        let superseded = listing.older_than(id, &manifest, &context.keys, context.tuning.unconfirmed_offset());
        self.garbage.add(garbage.into_iter().filter(|_| may_delete).chain(superseded));
        self.garbage.add_pages(expired_pages.into_iter().filter(|_| may_delete));
        self.previous = View { id: Some(id), manifest, newest_term, is_claimed: true, is_disputed: false };
        reader.loader.view = Some(self.previous.clone());
        if needs_sweep {
            self.garbage.request_sweep();
        }
    }
}

/// It stays set after the policy has changed, until the log is uploaded again. A log with remote records is as the bucket has it.
fn is_compacted(log: &Log, manifest: &Manifest) -> bool {
    !manifest.extents.is_empty() && (log.config().cleanup.compact || manifest.is_compacted && !log.has_remote_records())
}
