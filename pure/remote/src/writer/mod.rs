//! The leader's side: claims the partition's objects, uploads segments, and commits manifests.
//!
//! A *manifest* lists the segments that the bucket holds for a partition, and replicas delete their local copies on its
//! word. But a deposed leader may still be uploading, and a bucket offers no lock. If its successor built on an older
//! manifest, records that are already deleted locally would be lost. So both sides write first and read second:
//!
//! 1. A new leader writes a *claim*, an empty object named by its `Term`. Then it reads the newest manifest, checks
//!    that against its log, and commits it again under its own term.
//! 2. After each manifest that it writes, a leader lists the claims. If its own is still the highest, the manifest is
//!    *confirmed*. Otherwise the leader is fenced, and stops.
//!
//! So either a deposed leader sees its successor, or the successor sees its manifest. Every later leader therefore
//! builds on a confirmed manifest, and only such a manifest allows anything to be deleted, locally or in the bucket.
//! Reading expected names would be cheaper than a listing, but would miss a claim that was copied into the bucket.
//!
//! Only synced records below the last stable offset are uploaded, so an uploaded record is final.
//!
//! # Example
//!
//! Leader A of epoch 4 has confirmed a manifest up to offset 100, and writes another up to 200. Meanwhile B is elected
//! in epoch 5.
//!
//! - If A's listing lacks B's claim, the new manifest was there before that claim. B will read it and continue at 200,
//!   so the local segments below 200 may go.
//! - If the listing has B's claim, A deletes nothing. B may have read either manifest. If it was the older one, B
//!   uploads from 100 again under its own names, and its sweep deletes what A has left.

mod commit;
mod failback;
mod garbage;
mod splice;
mod upload;

#[cfg(test)]
mod tests;

use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::{self, JobClass};
use crate::offline::Cut;
use crate::partition::{Agreement, compare_elected, compare_view};
use crate::progress::Samples;
use crate::reader::Reader;
use crate::view::Listing;
use crate::{Bucket, ErrorKind, Extent, Manifest, ObjectId, Progress, Result, Rewind, Term, Tuning, Uploaded, View};
use bytes::Bytes;
use commit::Commit;
use garbage::{Garbage, Swept};
use log::{Error, Exported, Log, Reason, Span};
use splice::Splice;
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Offset};
use upload::{Schedule, Upload};

/// A leader that has been replaced learns of it within this time. After that, the other writer is another cluster.
const DEPOSED_MS: u64 = 60_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Leader {
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Reads the manifest, and stays here while it has no reason or no right to write.
    Survey {
        is_passive: bool,
    },
    /// Records a conflict with this manifest in the bucket, where every later leader finds it.
    Dispute(ObjectId),
    Claim,
    /// Reads the manifest again, after the claim.
    Adopt,
    Write,
    Fenced {
        since: Instant,
        by: Option<Term>,
    },
}

pub(crate) enum Outcome {
    Disputed(Result<()>),
    Claimed(Result<()>),
    Cut(Result<Box<failback::Attempt>>),
    /// With the number of the segment.
    Scanned(u64, Result<Exported, Error>),
    /// With the numbers of the segment and the part.
    Uploaded(u64, u32, Result<()>),
    Written(Result<()>),
    Listed(Result<Listing>),
    Deleted(Result<()>),
    Swept(Result<Swept>),
}

types::with_defaults! {
    pub(crate) struct Writer {
        pub token: u64 = 0,
        pub epoch: LeaderEpoch = LeaderEpoch::NONE,
        pub is_read_only: bool = false,
        /// The log may have another history than the bucket, so it must take nothing from there.
        pub is_disputed: bool = false,
        pub rewind: Option<Rewind> = None,
        cut: Option<Box<failback::Attempt>> = None,
        /// The records that the log has left to the bucket, while its manifest lacks them.
        required: Option<Uploaded> = None,
        phase: Phase = Phase::Survey { is_passive: false },
        /// The last id that was assigned.
        last_id: ObjectId = ObjectId::default(),
        /// A `step` is running.
        is_busy: bool = false,
        backoff: Backoff = Backoff::default(),
        /// The manifest that the next commit replaces.
        previous: View = View::default(),
        commit: Option<Commit> = None,
        splice: Option<Splice> = None,
        /// The segments and pages to upload again.
        damaged: Vec<Extent> = Vec::new(),
        /// The last segment whose index an upload could not build on.
        unreadable: Option<ObjectId> = None,
        pub samples: Samples = Samples::default(),
        upload: Option<Upload> = None,
        schedule: Schedule = Schedule::default(),
        /// The copy of a compacted log that replaces the manifest once it is complete.
        rebuild: Option<Manifest> = None,
        /// Compaction keeps the tombstones that are not uploaded.
        keeps_tombstones: bool = false,
        /// The log end offset at that time, if there was a copy. Compaction may have removed any tombstone below it:
        /// the cleaner's offset does not survive a crash, and a replica that copied a compacted log has none.
        unprotected_end: Offset = Offset::ZERO,
        /// The log end offset when it began to write. Another replica may have compacted up to there.
        inherited_end: Offset = Offset::ZERO,
        /// The highest offset that DeleteRecords has asked for, or may have asked an earlier leader for.
        pub deletion: Offset = Offset::ZERO,
        garbage: Garbage = Garbage::default(),
    }
}

impl Writer {
    pub fn new(token: u64, epoch: LeaderEpoch, is_read_only: bool) -> Writer {
        Writer { token, epoch, is_read_only, ..Writer::default() }
    }

    /// Whether no earlier leader can add to the manifest any more, or this one will not write at all.
    pub fn is_settled(&self) -> bool {
        self.phase == Phase::Write && self.commit.is_none() || self.phase == Phase::Survey { is_passive: true }
    }

    pub fn grace_ms(&self, tuning: &Tuning, log: &Log) -> u64 {
        tuning.grace_ms_of(log, &self.previous.manifest)
    }

    pub fn progress(&mut self, now: Instant, log: &Log, stable: Offset) -> Progress {
        self.samples.add(now, stable..log.end_offset());
        let is_confirmed = |it: &Uploaded| self.phase == Phase::Write && it.manifest.term == self.last_id.term;
        let uploaded = Uploaded::of(&self.previous).filter(is_confirmed);
        let complete_at = self.samples.complete_at(uploaded.map_or(Offset::ZERO, |it| it.end));
        Progress { uploaded: uploaded.or(self.required), age_ms: complete_at.map(|at| now.ms_since(at)) }
    }

    /// `leader` is `None` for an elected replica that does not lead yet. Returns whether the log needs a sync.
    pub fn drive(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &mut Log,
        leader: Option<Leader>,
    ) -> Result<bool, Error> {
        if matches!(self.phase, Phase::Survey { .. } | Phase::Adopt)
            && let Some(view) = reader.loader.fresh(context)
        {
            self.examine(context, reader, log, leader, &view)?;
        }
        if self.phase != Phase::Write {
            // The objects may be gone, and the local segments the last copy.
            log.set_uploaded_offset(Offset::ZERO);
            self.keeps_tombstones = false;
        }
        match self.phase {
            Phase::Survey { .. } | Phase::Adopt => {}
            Phase::Dispute(manifest) => {
                let key = context.keys.conflict(manifest);
                self.step(context, move |bucket| Outcome::Disputed(bucket.put(&key, Bytes::new())));
            }
            Phase::Claim => {
                let (keys, term, storage, tuning) =
                    (context.keys.clone(), self.last_id.term, context.storage.clone(), context.tuning);
                // Without an earlier claim, only a backup tells a lost object from an unmounted or replaced bucket.
                let is_doubtful =
                    tuning.expects_backup && reader.loader.view.as_ref().is_none_or(|view| !view.is_claimed);
                self.step(context, move |bucket| {
                    let checked = if is_doubtful {
                        storage.check_backup(&keys.cluster_id(), tuning.backup_offset)
                    } else {
                        Ok(())
                    };
                    Outcome::Claimed(checked.and_then(|()| bucket.put(&keys.claim(term), Bytes::new())))
                });
            }
            Phase::Write => return self.write(context, reader, log, leader),
            Phase::Fenced { since, by } if context.is_due(since.plus_ms(DEPOSED_MS)) => {
                let epoch = by.map_or(LeaderEpoch::NONE, |term| term.leader_epoch);
                let directory = context.storage.bucket.describe(&context.keys.manifests());
                let message = format!(
                    "another leader has claimed {directory} in epoch {epoch}, and this one has epoch {}; a restored or copied \
                     cluster uses the same bucket, or the partition was added again after a recovery or restore",
                    self.epoch
                );
                context.report(ProblemKind::Conflict, message);
            }
            Phase::Fenced { .. } => {}
        }
        Ok(false)
    }

    /// Decides from a fresh view whether to claim the partition or, after the claim, to write.
    fn examine(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &mut Log,
        leader: Option<Leader>,
        stored: &View,
    ) -> Result<(), Error> {
        let (view, removed) = match self.rewind.filter(|_| leader.is_none() && !self.is_read_only) {
            Some(rewind) => match self.rewound(context, log, stored, rewind)? {
                Some(Cut { manifest, removed }) => (View { manifest, ..stored.clone() }, removed),
                None => return Ok(()),
            },
            None => (stored.clone(), Vec::new()),
        };
        let view = &view;
        let has_uploads = log.config().remote.uploads && (leader.is_none() || log.end_offset() > Offset::ZERO);
        let is_needless = !has_uploads && view.newest_term.is_none() && !log.has_remote_records();
        types::mark!(
            "empty-partition-has-claim",
            !has_uploads && log.end_offset() == Offset::ZERO && view.newest_term.is_some()
        );
        let agreement = match leader {
            _ if self.is_read_only || is_needless => None,
            Some(_) => Some(compare_view(log, view)?),
            None => match compare_elected(context, &mut reader.coverage, log, view)? {
                None => return Ok(()),
                compared => compared,
            },
        };
        self.is_disputed = agreement == Some(Agreement::Disputed);
        self.required = (agreement == Some(Agreement::Hole)).then(|| Uploaded {
            manifest: view.id.unwrap_or_default().advance(),
            start: log.start_offset(),
            end: log.local_start_offset(),
        });
        let next = Term::after(view.newest_term, self.epoch, context.metadata_offset);
        let is_fenced =
            if self.phase == Phase::Adopt { view.newest_term > Some(self.last_id.term) } else { next.is_none() };
        if agreement.is_some() && is_fenced {
            self.phase = Phase::Fenced { since: context.now.at, by: view.newest_term };
            return Ok(());
        }
        let base = match (agreement, leader) {
            (None, _) => None,
            (Some(_), None)
                if view.id.is_none() && context.tuning.unconfirmed_offset() > 0 && log.end_offset() == Offset::ZERO =>
            {
                let directory = context.storage.bucket.describe(&context.keys.manifests());
                context.report(
                    ProblemKind::Missing,
                    format!(
                        "{directory} has no manifest; put it back, or resume retention to start the partition empty"
                    ),
                );
                self.phase = Phase::Survey { is_passive: false };
                reader.loader.request(context);
                return Ok(());
            }
            // The records up to the manifest's start were deleted before their upload, and then lost. New ones get their offsets.
            (Some(Agreement::Agrees), Some(_)) if log.end_offset() < view.manifest.start => Some(Manifest::default()),
            (Some(Agreement::Agrees), _) | (Some(Agreement::Behind | Agreement::Diverged), None) => {
                Some(Manifest::clone(&view.manifest))
            }
            (Some(Agreement::Behind | Agreement::Diverged | Agreement::Disputed), Some(_)) if is_discarded(log) => {
                Some(Manifest::default())
            }
            (Some(conflict), _) => {
                context.report(ProblemKind::Conflict, describe_conflict(context, log, &view.manifest, conflict));
                if let Some(manifest) = view.id.filter(|_| conflict != Agreement::Hole && !view.is_disputed) {
                    self.phase = Phase::Dispute(manifest);
                    return Ok(());
                }
                reader.loader.request(context);
                None
            }
        };
        if base.is_some() {
            context.resolve(ProblemKind::Conflict);
        }
        match (base, next) {
            (Some(base), _) if self.phase == Phase::Adopt => {
                (self.phase, reader.loader.is_own) = (Phase::Write, true);
                if agreement == Some(Agreement::Agrees) && !base.extents.is_empty() {
                    // This replica may have missed a DeleteRecords. An empty manifest does not prove that it had the same records.
                    log.discard(context.now, Span::Before(base.start), Reason::RemoteStart)?;
                }
                (self.previous, self.inherited_end) = (stored.clone(), log.end_offset());
                if view.id.is_none() {
                    Arc::make_mut(&mut self.previous.manifest).origin = Some(self.last_id);
                }
                let has_gap = view.id.is_some() && has_uploads && view.manifest.next_offset() < log.start_offset();
                if has_gap || leader.is_none() && self.epoch > LeaderEpoch(0) {
                    // An earlier leader's newer objects may only be late, and be the last copy of records that this log lacks.
                    let first = view.id.unwrap_or_default().advance();
                    Arc::make_mut(&mut self.previous.manifest)
                        .kept
                        .push(first..=ObjectId { number: 0, ..self.last_id });
                }
                self.deletion = log.start_offset();
                let is_successor =
                    view.id.is_some() || log.epoch_at(log.start_offset()).is_some_and(|it| it < self.epoch);
                self.schedule =
                    if is_successor { Schedule::after(context, &base, log.end_offset()) } else { Schedule::default() };
                let removed = if base.extents.is_empty() { stored.manifest.extents.clone() } else { removed };
                self.commit_without(context, log, base, removed, leader);
                self.garbage.request_sweep();
            }
            (Some(_), Some(term)) => (self.phase, self.last_id) = (Phase::Claim, ObjectId { term, number: 0 }),
            (None, _) | (_, None) => self.phase = Phase::Survey { is_passive: true },
        }
        Ok(())
    }

    /// One change at a time: a commit, or the upload that leads to one.
    fn write(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &mut Log,
        leader: Option<Leader>,
    ) -> Result<bool, Error> {
        let view = reader.loader.view.clone().filter(|view| view.id.is_some_and(|id| id.term == self.last_id.term));
        let mut needs_sync = false;
        if let Some((View { id: Some(id), manifest, .. }, leader)) = view.zip(leader) {
            log.set_uploaded_offset(manifest.tiered_end());
            self.continue_upload(context, log, &manifest, leader);
            if self.commit.is_none() && self.upload.is_none() && self.splice.is_none() {
                let may_sweep = self.rebuild.is_none().then_some((id, &manifest));
                self.garbage.sweep(context, self.token, may_sweep, self.last_id);
                self.tidy(context, reader, log, &manifest, leader);
            }
            needs_sync = self.plan_upload(context, reader, log, &manifest, leader)?;
            self.garbage.delete(context, self.token);
        }
        self.continue_commit(context);
        Ok(needs_sync)
    }

    /// Starts the next step of a dispute, the claim or a commit, unless one is running or has just failed.
    fn step(&mut self, context: &mut Context<'_>, work: impl FnOnce(&dyn Bucket) -> Outcome + Send + 'static) {
        if !self.is_busy && context.is_due(self.backoff.until) {
            self.is_busy = true;
            start(context, self.token, JobClass::Control, work);
        }
    }

    pub fn job_done(&mut self, context: &mut Context<'_>, reader: &mut Reader, outcome: Outcome) -> Result<(), Error> {
        self.is_busy &= !matches!(
            outcome,
            Outcome::Disputed(_) | Outcome::Claimed(_) | Outcome::Cut(_) | Outcome::Written(_) | Outcome::Listed(_)
        );
        match outcome {
            Outcome::Disputed(Ok(())) => {
                context.resolve(ProblemKind::Upload);
                (self.phase, self.backoff) = (Phase::Survey { is_passive: false }, Backoff::default());
                reader.loader.invalidate();
            }
            Outcome::Claimed(Ok(())) => {
                (self.phase, self.backoff, self.cut) = (Phase::Adopt, Backoff::default(), None);
                reader.loader.invalidate();
            }
            Outcome::Claimed(Err(error)) if error.kind == ErrorKind::NotFound => {
                context.report(ProblemKind::Conflict, describe_lost_claim(context));
                context.delay(&mut self.backoff);
            }
            Outcome::Cut(Ok(attempt)) => self.cut = Some(attempt),
            Outcome::Written(Ok(())) => self.commit.iter_mut().for_each(Commit::written),
            Outcome::Listed(Ok(listing)) => self.confirm(context, reader, &listing),
            Outcome::Disputed(Err(error))
            | Outcome::Claimed(Err(error))
            | Outcome::Cut(Err(error))
            | Outcome::Written(Err(error))
            | Outcome::Listed(Err(error)) => self.failed(context, error.message),
            Outcome::Scanned(number, scanned) => return self.scanned(context, number, scanned),
            Outcome::Uploaded(number, part, result) => self.uploaded(context, number, part, result),
            Outcome::Deleted(result) => self.garbage.deleted(context, result),
            Outcome::Swept(result) => {
                let findings = self.garbage.swept(context, result, self.previous.id);
                self.repair(&findings);
            }
        }
        Ok(())
    }

    fn failed(&mut self, context: &mut Context<'_>, message: String) {
        context.report(ProblemKind::Upload, message);
        context.delay(&mut self.backoff);
    }
}

fn start(
    context: &mut Context<'_>,
    token: u64,
    class: JobClass,
    work: impl FnOnce(&dyn Bucket) -> Outcome + Send + 'static,
) {
    context.start(class, move |bucket| job::Outcome::Written(token, work(bucket)));
}

/// Whether the topic neither uploads to the bucket nor needs anything from it.
fn is_discarded(log: &Log) -> bool {
    let remote = log.config().remote;
    !remote.uploads && !remote.is_tiered && !log.has_remote_records()
}

fn describe_lost_claim(context: &Context<'_>) -> String {
    let directory = context.storage.bucket.describe(&context.keys.manifests());
    format!(
        "{directory} has no claim, and the metadata backups have disappeared; the bucket was emptied, replaced or unmounted"
    )
}

fn describe_conflict(context: &Context<'_>, log: &Log, manifest: &Manifest, conflict: Agreement) -> String {
    let directory = context.storage.bucket.describe(&context.keys.manifests());
    let (local_start, end) = (log.local_start_offset(), manifest.end);
    match conflict {
        Agreement::Hole => format!(
            "offsets {} to {} are neither on disk nor in a manifest in {directory}; check vltava.remote.storage.url, restore the \
             objects, or delete the records before offset {local_start} to accept the loss",
            manifest.next_offset().max(log.start_offset()),
            local_start.plus(-1)
        ),
        Agreement::Disputed => format!(
            "{directory} records that a leader lacked uploaded records before offset {end}, and this leader cannot show that it \
             has them; see \"Outages and warnings\" in docs/tiered-storage.md"
        ),
        Agreement::Agrees | Agreement::Behind | Agreement::Diverged => format!(
            "the manifest in {directory} has records before offset {end} that this leader lacks; these disks are an older copy, \
             another cluster has the same id, or the partition was added again after a recovery or restore"
        ),
    }
}
