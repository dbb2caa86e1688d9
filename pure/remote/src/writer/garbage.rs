//! Deletes the objects that no confirmed manifest refers to.
//!
//! Known keys are deleted at once. A sweep finds the rest: what failed uploads, crashes and earlier leaders have left. It runs after
//! each claim, after a failure, and periodically for writes that arrived late.

use super::{Outcome, start};
use crate::backoff::Backoff;
use crate::bucket::delete_where;
use crate::context::Context;
use crate::job::JobClass;
use crate::manifest::read_segments;
use crate::view::Listing;
use crate::{Bucket, Manifest, ManifestId, ObjectId, PartitionKeys, Result, keys};
use log::Disk;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::Instant;

/// More keys than these are left to a sweep.
const KEYS_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Garbage {
    keys: Vec<String>,
    is_deleting: bool,
    is_sweeping: bool,
    wants_sweep: bool,
    swept_at: Instant,
    backoff: Backoff,
}

impl Garbage {
    pub fn add(&mut self, keys: impl Iterator<Item = String>) {
        self.keys.extend(keys);
        self.wants_sweep |= self.keys.len() > KEYS_MAX;
        self.keys.truncate(KEYS_MAX);
    }

    pub fn request_sweep(&mut self) {
        self.wants_sweep = true;
    }

    pub fn delete<D: Disk>(&mut self, context: &mut Context<'_, D>, token: u64) {
        if !self.keys.is_empty() && !std::mem::replace(&mut self.is_deleting, true) {
            let keys = std::mem::take(&mut self.keys);
            start(context, token, JobClass::Control, move |bucket| Outcome::Deleted(bucket.delete(&keys)));
        }
    }

    pub fn deleted(&mut self, has_succeeded: bool) {
        self.is_deleting = false;
        self.wants_sweep |= !has_succeeded;
    }

    /// `current` must refer to every object up to `last_id` that will ever be needed.
    pub fn sweep<D: Disk>(
        &mut self,
        context: &mut Context<'_, D>,
        token: u64,
        current: Option<(ManifestId, &Arc<Manifest>)>,
        last_id: ObjectId,
    ) {
        let periodic = self.swept_at.plus_ms(context.tuning.sweep_interval_ms);
        let due = if self.wants_sweep { self.backoff.until } else { periodic };
        let Some((id, manifest)) = current.filter(|_| !self.is_sweeping && context.is_due(due)) else { return };
        (self.is_sweeping, self.wants_sweep, self.swept_at) = (true, false, context.now.at);
        let (keys, manifest) = (context.keys.clone(), manifest.clone());
        start(context, token, JobClass::Sweep, move |bucket| {
            Outcome::Swept(sweep(bucket, &keys, (id, &manifest), last_id))
        });
    }

    pub fn swept<D: Disk>(&mut self, context: &Context<'_, D>, has_succeeded: bool) {
        self.is_sweeping = false;
        self.wants_sweep |= !has_succeeded;
        match has_succeeded {
            true => self.backoff = Backoff::default(),
            false => context.delay(&mut self.backoff),
        }
    }
}

/// Later leaders build on `manifest` or a later one of this term, so this is safe even after its leader was deposed.
fn sweep(
    bucket: &dyn Bucket,
    keys: &PartitionKeys,
    (id, manifest): (ManifestId, &Manifest),
    last_id: ObjectId,
) -> Result<()> {
    let mut live = BTreeSet::new();
    for extent in &manifest.extents {
        live.insert(extent.id);
        live.extend(read_segments(bucket, keys, extent)?.iter().map(|segment| segment.id));
    }
    delete_where(bucket, &keys.segments(), &|key| {
        keys::parse(key).is_some_and(|(id, _)| id <= last_id && !live.contains(&id))
    })?;
    let superseded = Listing::read(bucket, keys)?.older_than(id, keys);
    if superseded.is_empty() { Ok(()) } else { bucket.delete(&superseded) }
}
