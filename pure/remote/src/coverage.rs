//! Checks that the bucket has a log's records, before the log restarts behind the remote ones.
//!
//! Leader epochs do not show that: after a rollback of the disks an epoch is used twice, and an object may have been damaged.
//!
//! A replica that is too far behind first reads back the objects of its own records. If one is damaged, or the bucket
//! cannot confirm its last batch, it quarantines its segments. An elected replica with more than 1 GiB quarantines them
//! without reading. Those files can be deleted once `vltava bucket verify --read` passes.

use crate::audit::{Depth, Objects, Sizes, or_damage};
use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::{JobClass, Outcome};
use crate::manifest::covering;
use crate::offload::BYTES_MAX;
use crate::salvage::read_chunk;
use crate::{Manifest, Result, View};
use log::Log;
use record::{Batches, Header};
use std::ops::Range;
use types::Offset;

/// How a local batch compares with the bucket's at its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Match {
    Same,
    /// It has the same leader epoch and other records, so the log and the bucket have separate histories.
    Different,
    /// One of them is missing, damaged or compacted, or their epochs differ.
    Unknown,
}

/// The result of a job.
pub(crate) enum Checked {
    Compared(Header, Match),
    IntactTo(Offset),
    /// Names the object.
    Damaged(String),
}

#[derive(Default)]
pub(crate) struct Coverage {
    compared: Option<(Header, Match)>,
    intact_to: Offset,
    is_damaged: bool,
    is_running: bool,
    backoff: Backoff,
}

impl Coverage {
    /// Forgets the results, which hold only for one restart.
    pub fn reset(&mut self) {
        *self = Coverage { is_running: self.is_running, ..Coverage::default() };
    }

    /// Compares the local batch before `end`. `None` while the bucket's is being read.
    pub fn compare(
        &mut self,
        context: &mut Context<'_>,
        log: &mut Log,
        view: &View,
        end: Offset,
    ) -> Result<Option<Match>, log::Error> {
        let last = end.plus(-1);
        let own = if last < log.local_start_offset() { None } else { log.header_at(last)? };
        let Some(own) = own.filter(|header| header.base_offset <= last) else { return Ok(Some(Match::Unknown)) };
        if let Some((_, found)) = self.compared.filter(|(header, _)| *header == own) {
            return Ok(Some(found));
        }
        self.start(context, view, move |objects, manifest| {
            Ok(Checked::Compared(own, compare_batch(objects, manifest, &own, last)?))
        });
        Ok(None)
    }

    /// Whether the objects of `offsets` are intact. `None` while they are being read.
    pub fn is_intact(&mut self, context: &mut Context<'_>, view: &View, offsets: Range<Offset>) -> Option<bool> {
        let left = offsets.start.max(self.intact_to)..offsets.end;
        if self.is_damaged || left.is_empty() {
            return Some(!self.is_damaged);
        }
        self.start(context, view, move |objects, manifest| read_back(objects, manifest, left));
        None
    }

    /// Each job reads the current manifest, because a leader may have replaced objects since `known`.
    fn start(
        &mut self,
        context: &mut Context<'_>,
        known: &View,
        check: impl FnOnce(Objects<'_>, &Manifest) -> Result<Checked> + Send + 'static,
    ) {
        if self.is_running || !context.is_due(self.backoff.until) {
            return;
        }
        self.is_running = true;
        let (keys, known, restored_offset) = (context.keys.clone(), known.clone(), context.tuning.restored_offset);
        context.start(JobClass::Upload, move |bucket| {
            let view = View::refresh(bucket, &keys, &known, restored_offset);
            Outcome::Covered(view.and_then(|view| check(Objects::serial(bucket, &keys), &view.manifest)))
        });
    }

    pub fn job_done(&mut self, context: &mut Context<'_>, result: Result<Checked>) {
        self.is_running = false;
        match result {
            Ok(Checked::Compared(header, found)) => self.compared = Some((header, found)),
            Ok(Checked::IntactTo(offset)) => self.intact_to = offset,
            Ok(Checked::Damaged(reason)) => {
                self.is_damaged = true;
                context.report(ProblemKind::Damage, format!("{reason}; this replica quarantines its segments"));
            }
            Err(error) => {
                context.report(ProblemKind::Manifest, error.message);
                return context.delay(&mut self.backoff);
            }
        }
        context.resolve(ProblemKind::Manifest);
        self.backoff = Backoff::default();
    }
}

/// `own` is the local batch at `offset`. The bucket's may be in its grace period.
fn compare_batch(objects: Objects<'_>, manifest: &Manifest, own: &Header, offset: Offset) -> Result<Match> {
    let retired = manifest.retired_extents().into_iter().rfind(|it| (it.base..it.end).contains(&offset));
    let Some(extent) = covering(&manifest.extents, offset).or(retired) else { return Ok(Match::Unknown) };
    let chunk = or_damage(read_chunk(objects.bucket, objects.keys, &extent, offset))?.unwrap_or_default();
    let mut headers = Batches::new(&chunk).map_while(std::result::Result::ok).map(|(header, _)| header);
    let stored = headers.find(|it| it.next_offset() > offset);
    let stored = stored.filter(|it| it.base_offset <= offset && it.leader_epoch == own.leader_epoch);
    Ok(match stored.and_then(|it| log::fingerprint(&it)).zip(log::fingerprint(own)) {
        Some((stored, own)) if stored == own => Match::Same,
        Some(_) => Match::Different,
        None => Match::Unknown,
    })
}

/// Stops after `BYTES_MAX`, or at a failed request, so that the next job does not repeat what is done.
fn read_back(objects: Objects<'_>, manifest: &Manifest, offsets: Range<Offset>) -> Result<Checked> {
    if manifest.next_offset() < offsets.end {
        let directory = objects.bucket.describe(&objects.keys.manifests());
        let reason = format!("{directory} has no manifest of the records up to offset {}", offsets.end);
        return Ok(Checked::Damaged(reason));
    }
    let (segments, lost_pages) = objects.segments(&manifest.extents, &offsets)?;
    if let Some(lost) = lost_pages.into_iter().next() {
        return Ok(Checked::Damaged(lost.reason));
    }
    let mut bytes = 0u64;
    for segment in &segments {
        match or_damage(objects.check_segment(segment, &Sizes::new(), Depth::Records)) {
            Ok(Ok(())) => bytes = bytes.saturating_add(segment.bytes),
            Ok(Err(reason)) => return Ok(Checked::Damaged(reason)),
            Err(_) if bytes > 0 => return Ok(Checked::IntactTo(segment.base)),
            Err(error) => return Err(error),
        }
        if bytes >= BYTES_MAX {
            return Ok(Checked::IntactTo(segment.end));
        }
    }
    Ok(Checked::IntactTo(offsets.end))
}
