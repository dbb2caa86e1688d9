//! Verifies objects just before local retention deletes the segments that may be their last intact copy.
//!
//! The leader reads them back. A follower that deletes its segments at about the same time only lists their sizes, because one intact
//! copy is enough for a repair. One that has been away reads them back too, because the leader's copy may be long gone.
//! These reads do not count against the broker's download rate.

use crate::Result;
use crate::audit::{Depth, Finding, Objects};
use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::{JobClass, Outcome};
use crate::view::Loader;
use log::Log;
use types::{Instant, Offset};

/// The local bytes that one job verifies, unless a single segment is larger.
pub(crate) const BYTES_MAX: u64 = 1 << 30;

#[derive(Default)]
pub(crate) struct Offload {
    verified: Offset,
    /// The end of the uploads when a follower started or returned. `None` until its next check.
    missed_end: Option<Offset>,
    driven_at: Instant,
    is_running: bool,
    backoff: Backoff,
}

impl Offload {
    pub fn drive(&mut self, context: &mut Context<'_>, loader: &Loader, log: &mut Log, is_in_sync: bool) {
        self.note_absence(context, loader, log, is_in_sync);
        if log.uploaded_offset() == Offset::ZERO {
            self.verified = Offset::ZERO;
            return;
        }
        log.set_verified_offset(self.verified);
        let due = log.offsets_to_offload(context.now, BYTES_MAX);
        let offsets = due.start.max(self.verified)..due.end;
        if offsets.is_empty() {
            self.backoff = Backoff::default();
            return context.resolve(ProblemKind::Unverified);
        }
        let Some(view) = loader.view.as_ref().filter(|view| view.manifest.end >= offsets.end) else { return };
        if self.is_running || !context.is_due(self.backoff.until) {
            return;
        }
        self.is_running = true;
        let (keys, manifest) = (context.keys.clone(), view.manifest.clone());
        let reads = loader.is_own || offsets.start < *self.missed_end.get_or_insert(manifest.end);
        let depth = if reads { Depth::Records } else { Depth::Listing };
        context.start(JobClass::Upload, move |bucket| {
            Outcome::Verified(offsets.end, Objects::serial(bucket, &keys).audit(&manifest.extents, &offsets, depth))
        });
    }

    /// Notes whatever keeps a follower from deleting its segments when its leader does.
    fn note_absence(&mut self, context: &mut Context<'_>, loader: &Loader, log: &Log, is_in_sync: bool) {
        let (now, interval_ms) = (context.now.at, context.tuning.task_interval_ms);
        let has_stalled = now.ms_since(std::mem::replace(&mut self.driven_at, now)) > interval_ms.saturating_mul(2);
        let is_behind = !is_in_sync || loader.view.as_ref().is_some_and(|view| view.manifest.end > log.end_offset());
        let is_failing = [ProblemKind::Manifest, ProblemKind::Unverified]
            .iter()
            .any(|kind| context.problems.contains_key(&(*kind, context.partition)));
        if has_stalled || is_behind || is_failing || now < log.retention_paused_until() {
            self.missed_end = None;
        }
        if self.missed_end.is_some() {
            // Otherwise an idle partition would look like a stalled process.
            context.wake_at(now.plus_ms(interval_ms));
        }
    }

    /// Returns what has to be uploaded again.
    pub fn job_done(
        &mut self,
        context: &mut Context<'_>,
        loader: &mut Loader,
        end: Offset,
        result: Result<Vec<Finding>>,
    ) -> Vec<Finding> {
        self.is_running = false;
        let reason = match &result {
            Ok(findings) => {
                self.verified = findings.iter().map(|it| it.extent.base).fold(end, Offset::min);
                findings.first().map(|first| first.reason.clone())
            }
            Err(error) => Some(error.message.clone()),
        };
        if let Some(reason) = reason {
            // The first time, the leader may just have replaced the object.
            if self.backoff.attempts > 0 {
                context.report(ProblemKind::Unverified, reason);
            }
            context.delay(&mut self.backoff);
            loader.reload(context);
        }
        result.unwrap_or_default()
    }
}
