//! The manifest that an elected replica continues after a mirror's failback.
//!
//! The objects of a tiered topic are cut exactly (`offline::cut`). Otherwise the manifest gives up whole extents, whose other
//! records are uploaded again. That is also done if the cut fails on a damaged object, or the log has lost its end.

use super::{Outcome, Phase, Writer};
use crate::context::{Context, ProblemKind};
use crate::job::JobClass;
use crate::offline::{self, Cut, Objects};
use crate::{ManifestId, Rewind, View};
use log::{Error, Log, Reason, Span};
use std::sync::Arc;

/// Each attempt has its own object ids, because the requests of a failed one may still arrive.
const IDS_PER_ATTEMPT: u64 = 1 << 20;
/// A cut holds a chunk of the old segment and one of the new.
const MEMORY_BYTES: u64 = 16 << 20;

/// The result of cutting a manifest. The error names a damaged object.
pub(super) type Attempt = (Option<ManifestId>, Result<Cut, String>);

impl Writer {
    /// `None` while the objects are being cut.
    pub(super) fn rewound(
        &mut self,
        context: &mut Context<'_>,
        log: &mut Log,
        stored: &View,
        rewind: Rewind,
    ) -> Result<Option<Cut>, Error> {
        let unchanged = || Cut { manifest: stored.manifest.clone(), removed: Vec::new() };
        if log.latest_epoch() >= Some(rewind.epoch) || stored.id.is_none() {
            return Ok(Some(unchanged()));
        }
        let is_pending = stored.precedes(rewind);
        let knows_open_transactions = rewind.cut <= stored.manifest.end || log.end_offset() == rewind.cut;
        let keeps_records = stored.manifest.start < rewind.cut.min(stored.manifest.end);
        if is_pending && log.config().remote.is_tiered && knows_open_transactions && keeps_records {
            match self.cut.as_deref().filter(|(source, _)| *source == stored.id) {
                _ if self.phase != Phase::Adopt => return Ok(Some(unchanged())),
                Some((_, Ok(cut))) => return Ok(Some(cut.clone())),
                Some((_, Err(why))) => {
                    let what =
                        format!("the failback gives up the segments around offsets {} to {}", rewind.end, rewind.cut);
                    context
                        .report(ProblemKind::Upload, format!("{what}, and the mirror link copies them again: {why}"));
                }
                None => {
                    self.start_cut(context, log, stored, rewind);
                    return Ok(None);
                }
            }
        }
        let manifest = if is_pending { Arc::new(stored.manifest.rewound(rewind)) } else { stored.manifest.clone() };
        if log.has_remote_records() && manifest.next_offset() < log.local_start_offset() {
            // The log restarts at the end of the remaining extents, and the mirror link copies the rest again.
            log.discard(context.now, Span::All { restart_at: log.start_offset() }, Reason::Unverified)?;
        }
        Ok(Some(Cut { removed: stored.manifest.extents[manifest.extents.len()..].to_vec(), manifest }))
    }

    fn start_cut(&mut self, context: &mut Context<'_>, log: &Log, stored: &View, rewind: Rewind) {
        if self.is_busy || !context.is_due(self.backoff.until) {
            return;
        }
        types::mark!("failback-cuts-objects");
        let open = Vec::from_iter(log.producers().filter_map(|(id, it)| Some((id, it.transaction_start?))));
        let (keys, stored, id, now) = (context.keys.clone(), stored.clone(), self.last_id, context.now.wall);
        (self.is_busy, self.last_id.number) = (true, id.number + IDS_PER_ATTEMPT);
        super::start(context, self.token, JobClass::Upload, move |bucket| {
            let cut = offline::cut(Objects::serial(bucket, &keys), &stored.manifest, rewind, &open, id, now);
            Outcome::Cut(crate::audit::or_damage(cut).map(|cut| Box::new((stored.id, cut))))
        });
        context.set_job_memory(MEMORY_BYTES);
    }
}
