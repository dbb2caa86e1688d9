//! Verifies objects just before local retention deletes the segments that may be their last intact copy.
//!
//! The leader reads them back. A follower only lists their sizes, because one intact copy is enough for a repair.

use crate::Result;
use crate::audit::{Depth, Finding, Objects};
use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::{JobClass, Outcome};
use crate::view::Loader;
use log::{Disk, Log};
use types::Offset;

/// The local bytes that one job verifies, unless a single segment is larger.
const BYTES_MAX: u64 = 1 << 30;

#[derive(Default)]
pub(crate) struct Offload {
    verified: Offset,
    is_running: bool,
    backoff: Backoff,
}

impl Offload {
    pub fn drive<D: Disk>(&mut self, context: &mut Context<'_, D>, loader: &Loader, log: &mut Log<D>) {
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
        let depth = if loader.is_own { Depth::Records } else { Depth::Listing };
        context.start(JobClass::Upload, move |bucket| {
            Outcome::Verified(offsets.end, Objects::serial(bucket, &keys).audit(&manifest.extents, &offsets, depth))
        });
    }

    /// Returns what has to be uploaded again.
    pub fn job_done<D: Disk>(
        &mut self,
        context: &mut Context<'_, D>,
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
