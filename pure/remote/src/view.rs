//! Finds a partition's current manifest, and keeps a replica's view of it up to date.
//!
//! The manifest with the highest id is current. A restore gives every partition a new one, and those from before it
//! never count again.

use crate::audit::or_damage;
use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::{JobClass, Outcome};
use crate::keys::{self, CLAIM, CONFLICT, MANIFEST, PURGE, REBUILD};
use crate::{
    Bucket, Error, ErrorKind, Manifest, ManifestId, PartitionKeys, Result, Retired, Rewind, Term, document, manifest,
};
use std::ops::ControlFlow;
use std::sync::Arc;
use types::Instant;

/// A manifest may be replaced and deleted between its listing and its download.
const LOAD_ATTEMPTS: usize = 8;
/// A listing is not a snapshot, and may miss both a manifest and its replacement.
const LISTING_ATTEMPTS: usize = 3;
/// A new cluster's first backup takes a moment, so its absence is reported only after this many loads.
const FIRST_BACKUP_ATTEMPTS: u32 = 5;

/// What a partition's manifest directory holds.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub manifests: Vec<ManifestId>,
    claims: Vec<Term>,
    /// The manifests whose retired extents were purged.
    purges: Vec<ManifestId>,
    /// The manifests with which a leader was in conflict.
    conflicts: Vec<ManifestId>,
    /// The manifests in which a purge has found superseded values.
    rebuilds: Vec<ManifestId>,
}

impl Listing {
    pub fn read(bucket: &dyn Bucket, keys: &PartitionKeys) -> Result<Listing> {
        let mut listing = Listing::default();
        bucket.list(&keys.manifests(), &mut |key, _| {
            match keys::parse(key) {
                Some((id, MANIFEST)) => listing.manifests.push(id),
                Some((id, CLAIM)) => listing.claims.push(id.term),
                Some((id, PURGE)) => listing.purges.push(id),
                Some((id, CONFLICT)) => listing.conflicts.push(id),
                Some((id, REBUILD)) => listing.rebuilds.push(id),
                Some(_) | None => {}
            }
            ControlFlow::Continue(())
        })?;
        Ok(listing)
    }

    pub fn newest_term(&self) -> Option<Term> {
        self.manifests.iter().map(|id| id.term).chain(self.claims.iter().copied()).max()
    }

    pub fn is_purged(&self, retired: &Retired) -> bool {
        self.purges.iter().any(|id| retired.manifest < *id)
    }

    /// Whether a purge waits for a new copy of this compacted log.
    pub fn wants_rebuild(&self, manifest: &Manifest) -> bool {
        // A page is newer than its segments, and so is a merge.
        manifest.is_compacted && manifest.extents.iter().any(|it| self.rebuilds.iter().any(|id| it.id < *id))
    }

    /// Why a partition without a current manifest has segments. A restore claims every partition that it knows.
    pub fn explain_segments(&self, bucket: &dyn Bucket, keys: &PartitionKeys, restored_offset: u64) -> Error {
        let mut terms = self.manifests.iter().map(|id| id.term).chain(self.claims.iter().copied());
        if self.manifests.is_empty() || terms.any(|term| term.metadata_offset >= restored_offset) {
            return Error::corrupt(bucket, &keys.manifests(), "it has no manifest, but the partition has segments");
        }
        let message = format!(
            "{} has only records from before the last restore: the partition was added again after it, or the restore's objects \
             are missing. Save the records with `vltava bucket undelete`, then give up this copy of the partition",
            bucket.describe(&keys.manifests())
        );
        Error { kind: ErrorKind::Conflict, message }
    }

    /// Fails if `current` outranks a manifest of another history that has later uploads. A rollback of the disks lowers
    /// the leader epochs, so a copy that was given up and then put back can have the higher ids.
    ///
    /// A manifest is of another history if it has another `origin`. One that `manifest` lists as kept does not count.
    pub fn check_history(
        &self,
        bucket: &dyn Bucket,
        keys: &PartitionKeys,
        current: ManifestId,
        manifest: &Manifest,
        restored_offset: u64,
    ) -> Result<()> {
        let is_superseded = |id: &&ManifestId| {
            id.term < current.term && id.term.metadata_offset >= restored_offset && !manifest.keeps(**id)
        };
        for key in self.manifests.iter().filter(is_superseded).map(|id| keys.manifest(*id)) {
            let other = or_damage(document::read(bucket, &key, manifest::BYTES_MAX, Manifest::decode))?;
            if other.is_ok_and(|it| it.origin != manifest.origin && it.uploaded_at > manifest.uploaded_at) {
                let message = format!(
                    "{} outranks {}, which is from another copy of the partition and has later uploads; move the manifest \
                     and claim of the unwanted copy out of the prefix",
                    bucket.describe(&keys.manifest(current)),
                    bucket.describe(&key)
                );
                return Err(Error { kind: ErrorKind::Corrupt, message });
            }
        }
        Ok(())
    }

    /// A claim is deleted only after a higher one is written, so a manifest without any has lost its neighbours.
    pub fn is_claimed(&self, manifest: ManifestId) -> bool {
        self.claims.iter().any(|term| *term >= manifest.term)
    }

    /// The keys that a confirmed manifest supersedes, of those with a metadata offset from `first` on.
    pub fn older_than(
        &self,
        current: ManifestId,
        manifest: &Manifest,
        keys: &PartitionKeys,
        first: u64,
    ) -> Vec<String> {
        let is_superseded =
            |id: &&ManifestId| **id < current && id.term.metadata_offset >= first && !manifest.keeps(**id);
        let claims = self
            .claims
            .iter()
            .filter(|term| term.metadata_offset >= first && **term < current.term)
            .map(|term| keys.claim(*term));
        let is_obsolete = |id: &&ManifestId| {
            **id < current && id.term.metadata_offset >= first && manifest.retired.iter().all(|it| it.manifest >= **id)
        };
        let purges = self.purges.iter().filter(is_obsolete).map(|id| keys.purge(*id));
        let conflicts = self.conflicts.iter().filter(is_superseded).map(|id| keys.conflict(*id));
        let manifests = self.manifests.iter().filter(is_superseded).map(|id| keys.manifest(*id));
        let rebuilds = self.rebuilds.iter().filter(|id| **id < current && !self.wants_rebuild(manifest));
        manifests.chain(claims).chain(purges).chain(conflicts).chain(rebuilds.map(|id| keys.rebuild(*id))).collect()
    }
}

#[derive(Clone, Debug, Default)]
pub struct View {
    /// `None` if the partition has no manifest.
    pub id: Option<ManifestId>,
    pub manifest: Arc<Manifest>,
    /// The highest term that was claimed after the manifest had been written.
    pub newest_term: Option<Term>,
    /// The claim of the manifest's term, or a higher one, exists.
    pub is_claimed: bool,
    /// A leader has recorded a conflict with the manifest.
    pub is_disputed: bool,
}

impl View {
    /// Whether every later leader builds on this manifest: none had claimed the partition when it was already there.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        self.id.map(|id| id.term) == self.newest_term && (self.is_claimed || self.id.is_none())
    }

    /// Whether a failback has yet to change this manifest.
    pub(crate) fn precedes(&self, rewind: Rewind) -> bool {
        let is_older = self.id.is_some_and(|id| id.term.leader_epoch < rewind.epoch);
        self.manifest.end > if is_older { rewind.end } else { rewind.cut }
            && self.manifest.epochs.last().is_some_and(|(epoch, _)| *epoch < rewind.epoch)
    }

    /// Whether the oldest records may have been uploaded again since `older`. A new first page looks the same.
    pub(crate) fn may_replace(&self, older: &View) -> bool {
        let first = self.manifest.extents.first();
        first.is_some_and(|first| Some(first.id) > older.id && first.base < older.manifest.end)
    }

    pub fn read(bucket: &dyn Bucket, keys: &PartitionKeys) -> Result<View> {
        View::refresh(bucket, keys, &View::default(), 0)
    }

    /// A manifest from before `restored_offset` may have records that the restore has left out.
    pub(crate) fn refresh(
        bucket: &dyn Bucket,
        keys: &PartitionKeys,
        known: &View,
        restored_offset: u64,
    ) -> Result<View> {
        let mut attempts = 0;
        loop {
            let listing = Listing::read(bucket, keys)?;
            let id = listing.manifests.iter().filter(|id| id.term.metadata_offset >= restored_offset).max().copied();
            attempts += 1;
            let Some(newest) = id else {
                // A leader commits a manifest before its first segment.
                match crate::cluster::has_object(bucket, &keys.segments(), &|_, _| true)? {
                    false => return Ok(View { newest_term: listing.newest_term(), ..View::default() }),
                    true if attempts < LISTING_ATTEMPTS => continue,
                    true => return Err(listing.explain_segments(bucket, keys, restored_offset)),
                }
            };
            let view = |manifest, listing: &Listing| View {
                id,
                manifest,
                newest_term: listing.newest_term(),
                is_claimed: listing.is_claimed(newest),
                is_disputed: listing.conflicts.contains(&newest),
            };
            if id == known.id {
                return Ok(view(known.manifest.clone(), &listing));
            }
            match document::read(bucket, &keys.manifest(newest), manifest::BYTES_MAX, Manifest::decode) {
                Err(error) if error.kind == ErrorKind::NotFound && attempts < LOAD_ATTEMPTS => {}
                read => {
                    // One listing is not a snapshot, so it cannot show that the manifest preceded every claim.
                    let (manifest, listing) = (read?, Listing::read(bucket, keys)?);
                    listing.check_history(bucket, keys, newest, &manifest, restored_offset)?;
                    return Ok(view(Arc::new(manifest), &listing));
                }
            }
        }
    }
}

/// Loads views one at a time, and less often while they do not change.
#[derive(Default)]
pub(crate) struct Loader {
    pub view: Option<View>,
    /// This replica's writer maintains the view.
    pub is_own: bool,
    pub loaded_at: Instant,
    /// Why the last load failed, if the manifest is missing or corrupt.
    pub damage: Option<String>,
    is_loading: bool,
    /// The running load began before the last `invalidate`.
    is_outdated: bool,
    is_fresh: bool,
    /// The next view is likely the same again.
    has_forgotten: bool,
    backoff: Backoff,
}

impl Loader {
    /// Makes `fresh` wait for a load that begins after this call.
    pub fn invalidate(&mut self) {
        (self.is_fresh, self.is_outdated, self.is_own, self.backoff) =
            (false, self.is_loading, false, Backoff::default());
    }

    /// The next lookup loads the view again.
    pub fn forget(&mut self) {
        (self.view, self.is_fresh, self.has_forgotten) = (None, false, true);
    }

    pub fn fresh(&mut self, context: &mut Context<'_>) -> Option<View> {
        if !self.is_fresh {
            self.request(context);
        }
        self.view.clone().filter(|_| self.is_fresh)
    }

    /// As `request`, without regard to the back-off.
    pub fn reload(&mut self, context: &mut Context<'_>) {
        self.backoff = Backoff::default();
        self.request(context);
    }

    pub fn request(&mut self, context: &mut Context<'_>) {
        if self.is_own || self.is_loading || !context.is_due(self.backoff.until) {
            return;
        }
        self.is_loading = true;
        let (keys, known) = (context.keys.clone(), self.view.clone().unwrap_or_default());
        let (storage, tuning) = (context.storage.clone(), context.tuning);
        context.start(JobClass::Control, move |bucket| {
            let load = || {
                if tuning.expects_backup && !storage.has_seen_backup() {
                    storage.check_backup(&keys.cluster_id(), tuning.backup_offset)?;
                }
                View::refresh(bucket, &keys, &known, tuning.restored_offset)
            };
            Outcome::Loaded(load())
        });
    }

    /// Returns whether the objects of the previous view may have been replaced.
    pub fn loaded(&mut self, context: &mut Context<'_>, loaded: Result<View>) -> bool {
        self.is_loading = false;
        if std::mem::take(&mut self.is_outdated) || self.is_own {
            return false;
        }
        let is_replaced = loaded.as_ref().ok().zip(self.view.as_ref()).is_some_and(|(new, old)| new.may_replace(old));
        match loaded {
            Ok(view) => {
                context.resolve(ProblemKind::Manifest);
                if self.view.as_ref().map_or(!self.has_forgotten, |known| known.id != view.id) {
                    self.backoff = Backoff::default();
                }
                if self.damage.take().is_some() {
                    context.resolve(ProblemKind::Damage);
                }
                (self.view, self.is_fresh, self.loaded_at) = (Some(view), true, context.now.at);
            }
            Err(error) if error.kind == ErrorKind::Corrupt => {
                self.damage = Some(error.message.clone());
                context.report(ProblemKind::Damage, error.message);
            }
            Err(error) if error.kind == ErrorKind::Conflict => {
                self.damage = Some(error.message.clone());
                context.report(ProblemKind::Conflict, error.message);
            }
            Err(error) if error.kind == ErrorKind::NotFound && self.backoff.attempts < FIRST_BACKUP_ATTEMPTS => {}
            Err(error) => context.report(ProblemKind::Manifest, error.message),
        }
        context.delay(&mut self.backoff);
        is_replaced
    }
}
