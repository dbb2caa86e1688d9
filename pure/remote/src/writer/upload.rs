//! Decides when records are uploaded, and uploads them as one remote segment: a scan, then its parts and index in parallel.
//!
//! | What | When it is uploaded |
//! |---|---|
//! | A closed segment | Once it is synced and below the last stable offset |
//! | Records in the active segment | After `vltava.remote.upload.interval.ms`, and up to two seconds more |
//! | A group's first position in a partition | Within seconds |
//! | Whatever is pending at a clean shutdown | During the shutdown, for up to 4 s |
//!
//! An upload from the active segment takes two writes, a listing and a deletion, and a third write above 4 MiB or with
//! transaction markers. An idle partition sends no requests, apart from the sweep. An upload holds one object in
//! memory, so objects have 16 MiB from a budget of 768 MiB, 8 MiB at 512 MiB, and 4 MiB below 384 MiB.
//!
//! The bucket keeps the values that compaction removes until the log is uploaded again: when its copy has grown to
//! twice its size, after a purge, or when the topic stops being compacted. The replaced copy then stays for the grace
//! period, unless it is purged. A leader keeps tombstones until they are uploaded. A new leader that finds a gap in
//! inherited records that are not yet uploaded copies the whole log again, because the gap may have been a tombstone. A
//! partition with transactions or group offsets is compacted only after two upload intervals and two minutes, because a
//! restore may undo its newest records.

use super::{Leader, Outcome, Splice, Writer, start};
use crate::backoff::Backoff;
use crate::cache::Document;
use crate::context::{Context, ProblemKind};
use crate::job::JobClass;
use crate::manifest::covering;
use crate::reader::{Reader, Wait};
use crate::storage::is_purged_by_consumer;
use crate::{Bucket, Error, Extent, Index, Manifest, ObjectId, Result, trailer};
use bytes::Bytes;
use log::{ChunkSummary, DiskFile, DynFile, Exported, Log, Range};
use std::sync::Arc;
use types::{Instant, Offset};

/// The maximum number of concurrent requests per upload.
const IN_FLIGHT_MAX: usize = 4;
/// After this many failed requests in a row, an upload is abandoned, so that it cannot keep its slot from other partitions.
const FAILURES_MAX: u32 = 8;
/// How often an upload that a request waits for checks its sync.
const SYNC_POLL_MS: u64 = 10;
/// How long an overdue upload may take before it counts as lag, unless the upload interval is longer.
const LAG_MIN_MS: u64 = 30_000;

pub(super) struct Upload {
    id: ObjectId,
    base: Offset,
    /// A gap in its range may be a tombstone that the bucket's copy needs, whatever the cleanup policy is now.
    is_unprotected: bool,
    /// `None` during the scan.
    transfer: Option<Transfer>,
    _slot: Arc<()>,
}

struct Transfer {
    exported: Exported,
    index: Arc<Index>,
    segment: Extent,
    /// The index, if it follows the records in the only part.
    trailer: Option<Bytes>,
    /// The requests to start, from the end. The number after the last part stands for the index.
    waiting: Vec<u32>,
    failures: u32,
    in_flight: usize,
}

/// When records that wait in the active segment must be uploaded.
#[derive(Clone, Copy, Default)]
pub(super) struct Schedule {
    pending: Option<Pending>,
    /// The deadline that the previous leader had for the records below the offset. They may not be stable yet.
    inherited: Option<(Offset, Instant)>,
    /// The records below do not wait.
    expedited: Offset,
}

#[derive(Clone, Copy)]
struct Pending {
    /// The schedule starts again once everything below is uploaded.
    offset: Offset,
    due: Instant,
    is_due: bool,
}

impl Schedule {
    /// Frequent leader changes must not delay the recovery point. An earlier writer may have left the records below `left`. If
    /// it never uploaded, nothing tells how long they have waited, and they are due at once.
    pub fn after(context: &Context<'_>, manifest: &Manifest, left: Offset) -> Schedule {
        let age_ms =
            if manifest.end > Offset::ZERO { crate::age_ms(context.now.wall, manifest.uploaded_at) } else { u64::MAX };
        let due = context.now.at.plus_ms(context.tuning.upload_interval_ms.saturating_sub(age_ms));
        Schedule { expedited: Offset::ZERO, pending: None, inherited: Some((left, due)) }
    }

    /// The offset up to which an upload is due by time. `from` is the first offset that is not uploaded.
    fn due_offset(&mut self, context: &mut Context<'_>, from: Offset, stable: Offset) -> Option<Offset> {
        let interval_ms = context.tuning.upload_interval_ms;
        let inherited = self.inherited.filter(|(left, _)| from < *left).map(|(_, due)| due.max(context.now.at));
        let latest = context.now.at.plus_ms(if context.is_flushing || from < self.expedited { 0 } else { interval_ms });
        let latest = inherited.map_or(latest, |due| due.min(latest));
        let fresh = (from < stable).then_some(Pending { offset: stable, due: latest, is_due: false });
        self.pending = self.pending.filter(|pending| from < pending.offset).or(fresh);
        if self.pending.is_none_or(|pending| !pending.is_due) {
            context.resolve(ProblemKind::Lag);
        }
        let pending = self.pending.as_mut()?;
        pending.due = pending.due.min(latest);
        if !pending.is_due && context.is_due(pending.due) {
            (pending.offset, pending.is_due) = (stable, true);
        }
        if pending.is_due && context.is_due(pending.due.plus_ms(interval_ms.max(LAG_MIN_MS))) {
            let seconds = context.now.at.ms_since(pending.due) / 1000;
            context.report(
                ProblemKind::Lag,
                format!("{} records are not uploaded, the oldest {seconds} s overdue", stable.minus(from)),
            );
        }
        pending.is_due.then_some(pending.offset)
    }
}

impl Writer {
    /// Returns whether that is new.
    pub fn expedite(&mut self, end: Offset) -> bool {
        let before = self.schedule.expedited;
        self.schedule.expedited = before.max(end);
        before < end
    }

    /// Starts an upload if one is due and nothing else is running. Returns whether it waits for a sync.
    pub(super) fn plan_upload(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &mut Log,
        current: &Manifest,
        leader: Leader,
    ) -> Result<bool, log::Error> {
        let stable = if log.config().remote.uploads { leader.last_stable_offset } else { Offset::ZERO };
        if let Some((left, _)) = self.schedule.inherited.as_mut().filter(|_| log.config().remote.uploads)
            && let Some(goal) = self.samples.first_goal(context.now.at, stable..log.end_offset())
        {
            // The previous leader's samples are gone, and the restore point moves only when an upload covers one.
            *left = goal.max(*left);
        }
        types::mark!(
            "manifest-starts-beyond-its-end",
            current.start > current.end.max(log.start_offset()) && current.start < stable
        );
        let due = self.schedule.due_offset(context, current.next_offset().max(log.start_offset()), stable);
        if self.upload.is_some() || self.commit.is_some() {
            return Ok(false);
        }
        let upper = stable.min(log.synced_offset());
        if current.end <= upper {
            self.plan_repair(context, reader, log, current);
        }
        if let Some(left) = self.splice.as_ref().map(|splice| splice.left.clone()) {
            if left.start >= log.local_start_offset() && left.end <= upper {
                return self.begin_upload(context, reader, log, left, false).map(|()| false);
            }
            self.abandon_upload();
        }
        self.plan_rebuild(context, log, current, stable);
        let base = self.rebuild.as_ref().unwrap_or(current);
        let from = base.next_offset().max(log.start_offset());
        let due = self
            .rebuild
            .as_ref()
            .map_or(due, |_| Some(self.required_end(log, current, stable).max(from.next()).min(stable)));
        let is_ready = |end: Offset| from < end && end <= upper;
        if !log.sealed_end(from).is_some_and(is_ready) && !due.is_some_and(is_ready) {
            if from < self.schedule.expedited.min(stable) {
                context.wake_at(context.now.at.plus_ms(SYNC_POLL_MS));
            }
            let needed = due.or(self.damaged.first().map(|_| current.end.min(stable)));
            return Ok(needed.is_some_and(|due| log.synced_offset() < due));
        }
        if log.is_remote(from) {
            return Ok(false);
        }
        let is_unprotected = from < self.unprotected_end && self.rebuild.is_none() && may_rebuild(log, current, stable);
        if self.rebuild.is_none() && !is_unprotected && from == current.end {
            // A merge deletes its sources at once. An inherited log may lack their records, after compaction or an accepted loss.
            let first = log.local_start_offset().max(self.unprotected_end);
            self.splice = Splice::merge(context, log, current, first);
        }
        let from = self.splice.as_ref().map_or(from, |merge| merge.left.start);
        let begun = self.begin_upload(context, reader, log, from..upper, is_unprotected);
        self.splice.take_if(|_| self.upload.is_none());
        begun.map(|()| false)
    }

    /// Starts the scan of the next segment within `offsets`, unless it has to wait.
    fn begin_upload(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &mut Log,
        offsets: std::ops::Range<Offset>,
        is_unprotected: bool,
    ) -> Result<(), log::Error> {
        let (from, upper, layout) = (offsets.start, offsets.end, context.storage.layout);
        if !context.is_due(self.backoff.until) {
            return Ok(());
        }
        let spliced = self.splice.as_ref().and_then(|splice| splice.before.last().copied());
        let previous = spliced
            .or_else(|| covering(&self.rebuild.as_ref().unwrap_or(&self.previous.manifest).extents, from.plus(-1)));
        let retired = self
            .previous
            .manifest
            .retired
            .last()
            .map(|it| it.extent)
            .filter(|it| !it.is_page() && is_purged_by_consumer(log, &self.previous.manifest));
        let previous = previous
            .or(retired)
            .filter(|previous| previous.end == from)
            .map(|previous| if previous.is_page() { reader.segment_at(context, from.plus(-1)) } else { Ok(previous) });
        let producers = match previous.clone().map(|segment| reader.index(context, &segment?)) {
            Some(Ok(index)) => index.producers.clone(),
            Some(Err(Wait::Pending)) => return Ok(()),
            // A restore needs the open transactions of each snapshot, so the damaged one is repaired first.
            Some(Err(Wait::Failed(_)))
                if let Some(Ok(segment)) = previous
                    && self.unreadable.replace(segment.id) != Some(segment.id) =>
            {
                self.abandon_upload();
                self.damaged.push(segment);
                context.wake_at(context.now.at);
                return Ok(());
            }
            // Without the old snapshot, producers are learned from their next batches. That is better than no upload.
            Some(Err(Wait::Failed(_))) | None => Bytes::new(),
        };
        let Some(slot) = context.shared.uploads.acquire(context.partition) else { return Ok(()) };
        let range = Range { from, upper, max_bytes: layout.segment_bytes, min_one_batch: true };
        let Some(export) = log.export(context.now.wall, &range)? else {
            // Compaction has left nothing there, so only a whole new copy can replace a damaged segment.
            self.schedule.pending = None;
            self.splice.take().into_iter().for_each(|_| self.rebuild = Some(Manifest::default()));
            return Ok(());
        };
        // The log start offset may be within a batch, which is uploaded whole.
        let first = if from == log.start_offset() { log.header_at(from)? } else { None };
        let (id, base) = (self.last_id.advance(), first.map_or(from, |header| header.base_offset.min(from)));
        self.upload = Some(Upload { id, base, is_unprotected, transfer: None, _slot: slot });
        start(context, self.token, JobClass::Upload, move |_| {
            Outcome::Scanned(id.number, export.run(&producers, layout.chunk_bytes))
        });
        Ok(())
    }

    /// The bucket's copy of a compacted log is never compacted. It is uploaded again when it has grown too large, when
    /// compaction may have removed tombstones before they were uploaded, or when the topic is no longer compacted.
    fn plan_rebuild(&mut self, context: &Context<'_>, log: &mut Log, current: &Manifest, stable: Offset) {
        let (compacts, uploads) = (log.config().cleanup.compact, log.config().remote.uploads);
        let has_kept_tombstones = std::mem::replace(&mut self.keeps_tombstones, uploads);
        if !has_kept_tombstones {
            self.unprotected_end = if current.extents.is_empty() { Offset::ZERO } else { log.end_offset() };
        }
        if !may_rebuild(log, current, stable) {
            self.rebuild.take().into_iter().for_each(|_| self.garbage.request_sweep());
        } else if self.rebuild.is_none() && (compacts || current.is_compacted) {
            let is_stale = !has_kept_tombstones && log.cleaned_offset() > current.end;
            let is_bloated = current.bytes() / 2 > log.size_bytes() + u64::from(context.storage.layout.chunk_bytes);
            self.rebuild = (is_stale || is_bloated || !compacts).then(Manifest::default);
        }
    }

    /// The offset from which compaction must keep tombstones, because the values that they delete may be uploaded already.
    pub(crate) fn tombstones_needed_from(&self, reader: &Reader) -> Option<Offset> {
        let current = reader.loader.view.as_ref().filter(|_| self.keeps_tombstones)?;
        Some(self.rebuild.as_ref().map_or(current.manifest.end, |rebuild| rebuild.end.min(current.manifest.end)))
    }

    pub(super) fn scanned(
        &mut self,
        context: &mut Context<'_>,
        number: u64,
        scanned: Result<Exported, log::Error>,
    ) -> Result<(), log::Error> {
        let Some(upload) = self.upload.as_mut().filter(|upload| upload.id.number == number) else { return Ok(()) };
        match scanned {
            Ok(exported) if exported.has_gaps && upload.is_unprotected => {
                (self.upload, self.rebuild) = (None, Some(Manifest::default()));
                Ok(())
            }
            Ok(exported) => {
                let index = Arc::new(Index::of(&exported, context.storage.layout.part_chunks));
                let segment = index.extent(upload.id, upload.base, context.now.wall);
                let is_small = segment.bytes <= u64::from(context.storage.layout.chunk_bytes);
                // A separate index preserves the outcomes of transactions if their markers are lost.
                let has_markers = exported.newest_marker != types::Timestamp::NONE;
                let trailer = if is_small && !has_markers { trailer::encode(&segment, &index) } else { None };
                upload.transfer = Some(Transfer {
                    exported,
                    index,
                    segment,
                    waiting: (0..segment.parts + u32::from(trailer.is_none())).rev().collect(),
                    trailer,
                    failures: 0,
                    in_flight: 0,
                });
                Ok(())
            }
            Err(error) => {
                self.abandon_upload();
                self.failed(context, error.to_string());
                Err(error)
            }
        }
    }

    pub(super) fn uploaded(&mut self, context: &mut Context<'_>, number: u64, part: u32, result: Result<()>) {
        let upload = self.upload.as_mut().filter(|upload| upload.id.number == number);
        let Some(transfer) = upload.and_then(|upload| upload.transfer.as_mut()) else {
            return self.garbage.request_sweep();
        };
        transfer.in_flight -= 1;
        let Err(error) = result else {
            (transfer.failures, self.backoff) = (0, Backoff::default());
            return;
        };
        transfer.waiting.push(part);
        transfer.failures += 1;
        if transfer.failures >= FAILURES_MAX {
            self.abandon_upload();
        }
        self.failed(context, error.message);
    }

    fn abandon_upload(&mut self) {
        (self.upload, self.splice) = (None, None);
        self.garbage.request_sweep();
    }

    /// Starts the next requests of the upload, or the commit once all have succeeded.
    pub(super) fn continue_upload(&mut self, context: &mut Context<'_>, log: &Log, current: &Manifest, leader: Leader) {
        let Some(transfer) = self.upload.as_mut().and_then(|upload| upload.transfer.as_mut()) else { return };
        while transfer.in_flight < IN_FLIGHT_MAX
            && let Some(&part) = transfer.waiting.last()
        {
            if !context.is_due(self.backoff.until) {
                return;
            }
            if let Err(at) = transfer.start_part(context, self.token, part) {
                return context.wake_at(at);
            }
        }
        if transfer.in_flight > 0 {
            return;
        }
        let Transfer { exported, index, segment, .. } =
            self.upload.take().and_then(|upload| upload.transfer).expect("it was just used");
        context.shared.documents.insert(context.partition, segment.id, Document::Index(index));
        if self.splice.is_some() {
            return self.continue_splice(context, log, segment, &exported, leader);
        }
        let is_rebuild = self.rebuild.is_some();
        let mut manifest = self.rebuild.take().unwrap_or_else(|| current.clone());
        if manifest.extents.last().is_none_or(|last| last.end != segment.base) {
            // The log start has passed everything before it.
            manifest = Manifest { start: segment.base, ..Manifest::default() };
        }
        let is_replacement = is_rebuild || manifest.extents.is_empty() && !current.extents.is_empty();
        manifest.push(segment, &exported.epochs);
        (manifest.uploaded_at, manifest.fingerprint) = (context.now.wall, exported.fingerprint);
        if exported.has_gaps && (log.config().cleanup.compact || current.is_compacted) {
            types::mark!(
                "inherited-gaps-uploaded",
                self.inherited_end > manifest.cleaned_offset.max(log.cleaned_offset())
            );
            manifest.cleaned_offset = manifest.cleaned_offset.max(log.cleaned_offset()).max(self.inherited_end);
        }
        if is_rebuild && manifest.end < self.required_end(log, current, leader.last_stable_offset) {
            self.rebuild = Some(manifest);
        } else if is_replacement {
            self.replace(context, log, manifest, leader);
        } else {
            self.begin_commit(context, log, manifest, Some(leader));
        }
    }

    /// A copy of a compacted log has every key only if it reaches past all that compaction may have seen.
    fn required_end(&self, log: &Log, current: &Manifest, stable: Offset) -> Offset {
        current.end.max(log.cleaned_offset()).max(self.unprotected_end.min(stable))
    }
}

fn may_rebuild(log: &Log, current: &Manifest, stable: Offset) -> bool {
    !current.extents.is_empty() && !log.has_remote_records() && stable > log.start_offset()
}

impl Transfer {
    /// The error is the time at which the rate limit allows it.
    fn start_part(&mut self, context: &mut Context<'_>, token: u64, part: u32) -> Result<(), Instant> {
        let number = self.segment.id.number;
        if part == self.segment.parts {
            let (key, index) = (context.keys.document(&self.segment), self.index.clone());
            start(context, token, JobClass::Control, move |bucket| {
                Outcome::Uploaded(number, part, bucket.put(&key, index.encode()))
            });
        } else {
            let of = |wanted: &dyn Fn(u32) -> bool| -> Vec<ChunkSummary> {
                self.index.chunks.iter().filter(|chunk| wanted(chunk.part)).map(|chunk| chunk.summary).collect()
            };
            let (chunks, position) = (of(&|it| it == part), self.exported.position + size(&of(&|it| it < part)));
            let bytes = size(&chunks);
            context.storage.uploads.admit(context.now.at, bytes, context.tuning.upload_bytes_per_second)?;
            let (key, file) = (context.keys.part(&self.segment, part), self.exported.file.clone());
            let trailer = self.trailer.clone().unwrap_or_default();
            let memory_bytes = bytes + trailer.len() as u64;
            start(context, token, JobClass::Upload, move |bucket| {
                Outcome::Uploaded(number, part, put_part(bucket, &key, &file, position, &chunks, &trailer))
            });
            context.set_job_memory(memory_bytes);
        }
        self.waiting.pop();
        self.in_flight += 1;
        Ok(())
    }
}

fn size(chunks: &[ChunkSummary]) -> u64 {
    chunks.iter().map(|chunk| u64::from(chunk.bytes)).sum()
}

/// The bytes are read a second time, so they are checked against the index again.
fn put_part(
    bucket: &dyn Bucket,
    key: &str,
    file: &DynFile,
    position: u64,
    chunks: &[ChunkSummary],
    trailer: &[u8],
) -> Result<()> {
    let length: usize = chunks.iter().map(|chunk| chunk.bytes as usize).sum();
    let mut bytes = part_buffer(length + trailer.len());
    file.read_at(position, &mut bytes[..length]).map_err(Error::local)?;
    bytes[length..].copy_from_slice(trailer);
    let mut rest = bytes.as_slice();
    for chunk in chunks {
        let (own, later) = rest.split_at(chunk.bytes as usize);
        if record::crc32c(own) != chunk.crc {
            return Err(Error::local(format_args!(
                "the local segment changed during the upload of {}",
                bucket.describe(key)
            )));
        }
        rest = later;
    }
    bucket.put(key, bytes.into())
}

/// glibc keeps freed blocks of up to 32 MiB in the arena of each thread that has used one, and returns larger ones to
/// the kernel. The capacity beyond `length` is never touched, so it takes no memory.
fn part_buffer(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; if length < 1 << 20 { length } else { length.max(33 << 20) }];
    bytes.truncate(length);
    bytes
}
