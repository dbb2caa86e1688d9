//! One replica's part in remote storage, by its role.
//!
//! # Conflicts
//!
//! A leader whose log contradicts the bucket adopts nothing and uploads nothing. It records that in an empty
//! `.conflict` object, so that the conflict outlasts restarts, elections, retention and compaction. The conflict ends
//! when a replica with the last uploaded batch leads, or one whose records are all in the bucket, which then adopts the
//! bucket's.
//!
//! An elected replica recognizes a new conflict only if its last batch differs from an uploaded batch of the same
//! leader epoch. Without that evidence, it either does not lead, or adopts the bucket's records and quarantines its
//! own.
//!
//! A read-only cluster cannot record a conflict, so a later leader has to find it again. For that, replicas of an
//! uploaded compacted topic keep the batch headers on both sides of each leader change. That leader can still miss it:
//!
//! - If retention or compaction has removed all evidence, it replaces the bucket's copy, which stays for the grace
//!   period.
//! - If the bucket's records were all deleted, and its last batch has another leader epoch than the local one, it takes
//!   the bucket's log start offset and deletes the local records below it.
//!
//! After a lost bucket was replaced, a partition that has uploaded again ignores old objects that are copied back.

use crate::cache::Document;
use crate::context::{Context, ProblemKind};
use crate::coverage::{Coverage, Match};
use crate::job::Outcome;
use crate::offload::{self, Offload};
use crate::reader::{Lookup, Reader, Wait};
use crate::recall::Recalling;
use crate::writer::{Leader, Writer};
use crate::{Index, Manifest, ManifestId, PartitionKeys, Rewind, View, retention};
use log::{Error, Generation, Log, Reason, Resume, Span};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Offset};

/// The shortest pause between a follower's checks for uploads. Each takes up to three requests, however many segments it finds.
const POLL_MS: u64 = 1000;

/// The replica's current role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Follower {
        epoch: LeaderEpoch,
        is_in_sync: bool,
    },
    /// It may lack records that are in the bucket, and does not lead before it has them.
    Elected {
        epoch: LeaderEpoch,
        /// Its readers cannot wait for downloads.
        needs_local_records: bool,
    },
    Leader {
        epoch: LeaderEpoch,
        high_watermark: Offset,
        last_stable_offset: Offset,
    },
}

/// What the caller has to do for the replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Only durable records are uploaded.
    pub sync: bool,
    /// An elected replica may lead now.
    pub leadership: bool,
    /// The log was discarded, and restarts after the remote records.
    pub has_restarted: bool,
    /// The follower has committed records that differ from the remote ones, so it can never continue.
    pub has_diverged: bool,
}

/// A follower's log cannot continue, because the leader has the next records only in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Restart {
    pub epoch: LeaderEpoch,
    /// The follower's log end offset.
    pub position: Offset,
    pub leader_start: Offset,
    pub leader_local_start: Offset,
}

/// How a log relates to a manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    Agrees,
    /// It has a prefix of the uploaded records.
    Behind,
    /// It has other records at uploaded offsets.
    Diverged,
    /// A leader was in conflict with the manifest, and nothing shows that this log has another history than that leader's. Or an
    /// elected replica has other records than the bucket in the same leader epoch.
    Disputed,
    /// Some of its remote records are not in the manifest.
    Hole,
}

pub(crate) struct Partition {
    pub token: u64,
    pub keys: PartitionKeys,
    pub reader: Reader,
    pub writer: Option<Box<Writer>>,
    pub restart: Option<Restart>,
    /// The last failback.
    pub rewind: Option<Rewind>,
    /// It has not been promoted since.
    pub is_mirror: bool,
    /// The records below this offset are due at this time, whatever the upload interval.
    pub early_upload: Option<(Offset, Instant)>,
    offload: Offload,
    recalling: Recalling,
    /// The running recall has read from a manifest that was replaced, and must begin again.
    is_recall_outdated: bool,
    /// The epoch in which it has caught up as the elected replica.
    caught_up: Option<LeaderEpoch>,
    /// The manifest whose arrivals the log has adopted, and the log's generation then.
    arrivals_from: Option<(Option<ManifestId>, Generation)>,
}

impl Partition {
    pub fn new(token: u64, keys: PartitionKeys) -> Partition {
        Partition {
            token,
            keys,
            reader: Reader::default(),
            writer: None,
            restart: None,
            rewind: None,
            is_mirror: false,
            early_upload: None,
            offload: Offload::default(),
            recalling: Recalling::Idle,
            is_recall_outdated: false,
            caught_up: None,
            arrivals_from: None,
        }
    }

    /// Does whatever is due. `may_recall` is false while the partition's directory is being moved.
    pub fn drive(
        &mut self,
        context: &mut Context<'_>,
        log: &mut Log,
        role: Role,
        may_recall: bool,
    ) -> Result<Needs, Error> {
        self.take_role(context, role);
        if !matches!(role, Role::Leader { .. }) {
            self.forget_rewound_objects(context, log);
        }
        if let Some(view) = &self.reader.loader.view {
            types::mark!(
                "leader-start-below-manifest",
                !matches!(role, Role::Follower { .. })
                    && log.start_offset() < view.manifest.start.min(log.local_start_offset())
            );
            // A leader has deleted these, and the log start offset here is from an old checkpoint.
            log.discard(
                context.now,
                Span::Before(view.manifest.start.min(log.local_start_offset())),
                Reason::RemoteStart,
            )?;
            // Without them, a leader would reject every follower that restarts behind the remote records.
            if log.lacks_remote_epochs() && compare(log, &view.manifest)? == Agreement::Agrees {
                log.prepend_epochs(&view.manifest.epochs)?;
            }
        }
        let mut needs = Needs::default();
        let mut recalls = may_recall && !log.config().remote.is_tiered;
        match role {
            Role::Follower { epoch, .. } => {
                needs.has_restarted = self.follow(context, log, epoch)?;
                let is_conflict = context.problems.contains_key(&(ProblemKind::Conflict, context.partition));
                needs.has_diverged = self.restart.is_some() && is_conflict;
            }
            Role::Elected { epoch, needs_local_records } => {
                needs.has_restarted = self.catch_up(context, log, epoch)?;
                recalls &= self.caught_up == Some(epoch);
                let is_waiting = needs_local_records && (log.has_remote_records() || !self.recalling.is_idle());
                needs.leadership = self.caught_up == Some(epoch) && !is_waiting;
            }
            Role::Leader { high_watermark, last_stable_offset, .. } => {
                if log.config().remote.drops_remote_records {
                    log.discard(context.now, Span::Before(log.local_start_offset()), Reason::RemoteDisabled)?;
                }
                self.reader.loader.view.iter().try_for_each(|view| retention::expire(context, log, &view.manifest))?;
                let writer = self.writer.as_mut().expect("a leader has a writer");
                if let Some((end, _)) = self.early_upload.filter(|(_, at)| context.is_due(*at)) {
                    writer.expedite(end);
                }
                let leader = Leader { high_watermark, last_stable_offset };
                needs.sync = writer.drive(context, &mut self.reader, log, Some(leader))?;
            }
        }
        self.adopt_arrivals(log);
        let is_in_sync = !matches!(role, Role::Follower { is_in_sync: false, .. });
        self.offload.drive(context, &self.reader.loader, log, is_in_sync);
        log.keep_tombstones_from(self.writer.as_ref().and_then(|writer| writer.tombstones_needed_from(&self.reader)));
        let was_recalling = !self.recalling.is_idle();
        self.is_recall_outdated &= was_recalling;
        self.recalling.drive(context, &mut self.reader, log, recalls && !self.is_recall_outdated)?;
        if was_recalling && self.recalling.is_idle() {
            context.wake_at(context.now.at);
        }
        self.reader.prefetch(context, log);
        Ok(needs)
    }

    /// A log that has restarted behind the remote records did not get their arrivals from a leader.
    fn adopt_arrivals(&mut self, log: &mut Log) {
        let Some(view) = self.reader.loader.view.as_ref().filter(|_| log.has_remote_records()) else { return };
        let current = Some((view.id, log.generation()));
        if std::mem::replace(&mut self.arrivals_from, current) != current {
            log.adopt_arrivals(&view.manifest.arrivals);
        }
    }

    fn take_role(&mut self, context: &mut Context<'_>, role: Role) {
        let epoch = match role {
            Role::Follower { .. } => None,
            Role::Elected { epoch, .. } | Role::Leader { epoch, .. } => Some(epoch),
        };
        let is_read_only = context.tuning.is_read_only;
        if self.writer.as_ref().map(|writer| (writer.epoch, writer.is_read_only))
            != epoch.map(|epoch| (epoch, is_read_only))
        {
            self.writer = epoch.map(|epoch| Box::new(Writer::new(context.next_token(), epoch, is_read_only)));
            self.reader.loader.invalidate();
            self.reader.coverage.reset();
            for kind in ProblemKind::OF_WRITER {
                context.resolve(kind);
            }
        }
    }

    /// The indexes from before a failback can show a transaction as committed that it has reopened. An elected replica needs their
    /// manifest, but a follower waits for the next one.
    fn forget_rewound_objects(&mut self, context: &Context<'_>, log: &mut Log) {
        let view = self.reader.loader.view.as_ref().filter(|_| !context.tuning.is_read_only);
        if view.zip(self.rewind).is_some_and(|(view, rewind)| view.precedes(rewind)) {
            log.evict_all_chunks();
            self.reader.abandon_requests();
            if self.writer.is_none() {
                self.reader.loader.forget();
            }
        }
    }

    /// Updates the offset below which local segments may be deleted. Returns whether the log was restarted.
    fn follow(&mut self, context: &mut Context<'_>, log: &mut Log, epoch: LeaderEpoch) -> Result<bool, Error> {
        self.restart.take_if(|restart| (restart.epoch, restart.position) != (epoch, log.end_offset()));
        if let Some(restart) = self.restart {
            return self.restart_follower(context, log, restart);
        }
        self.reader.coverage.reset();
        // The bucket may have lost the objects since, and the local segments be the last copy.
        let trusted_until = self.reader.loader.loaded_at.plus_ms(context.tuning.task_interval_ms.saturating_mul(2));
        let is_trusted = context.now.at < trusted_until;
        if log.uploaded_offset() > Offset::ZERO && context.is_due(trusted_until) {
            log.set_uploaded_offset(Offset::ZERO);
        }
        if context.tuning.is_read_only || !log.awaits_upload(context.now.wall) {
            return Ok(false);
        }
        if let Some(view) = self.reader.loader.view.as_ref().filter(|view| is_trusted && view.is_confirmed())
            && compare_view(log, view)? == Agreement::Agrees
        {
            log.set_uploaded_offset(view.manifest.tiered_end());
            context.wake_at(trusted_until);
        }
        let next_poll = self.reader.loader.loaded_at.plus_ms(POLL_MS.min(context.tuning.task_interval_ms));
        if log.awaits_upload(context.now.wall) && context.is_due(next_poll) {
            self.reader.loader.request(context);
        }
        Ok(false)
    }

    fn restart_follower(&mut self, context: &mut Context<'_>, log: &mut Log, restart: Restart) -> Result<bool, Error> {
        let Some(view) = self.reader.loader.fresh(context) else { return Ok(false) };
        let is_empty = log.local_start_offset() == log.end_offset();
        let skips = context.tuning.skips_uploaded && is_empty && view.is_confirmed() && !context.tuning.is_read_only;
        let first_needed =
            if skips { view.manifest.tiered_end().max(restart.leader_local_start) } else { restart.leader_local_start };
        let Ok((end, index)) = self.state_at(context, first_needed) else { return Ok(false) };
        let start = restart.leader_start.max(view.manifest.start);
        let resume = Resume { start, end, producers: &index.producers, epochs: &view.manifest.epochs };
        let has_restarted = restart_behind(context, &mut self.reader.coverage, u64::MAX, log, &view, &resume)?;
        self.restart.take_if(|_| has_restarted);
        Ok(has_restarted)
    }

    /// The first end of a remote segment at or after `offset`, with that segment's index.
    fn state_at(&mut self, context: &mut Context<'_>, offset: Offset) -> Lookup<(Offset, Arc<Index>)> {
        let segment = self.reader.segment_at(context, offset.plus(-1))?;
        Ok((segment.end, self.reader.index(context, &segment)?))
    }

    /// Fences earlier leaders, then adopts what they have uploaded. Returns whether the log was restarted.
    fn catch_up(&mut self, context: &mut Context<'_>, log: &mut Log, epoch: LeaderEpoch) -> Result<bool, Error> {
        let writer = self.writer.as_mut().expect("an elected replica has a writer");
        writer.rewind = self.rewind.filter(|_| self.is_mirror);
        writer.drive(context, &mut self.reader, log, None)?;
        // A writer that was passive may claim the partition after all, while this replica waits for its downloads.
        self.caught_up.take_if(|_| !writer.is_settled());
        let view = self.reader.loader.view.clone().filter(|_| writer.is_settled() && self.caught_up != Some(epoch));
        let Some(view) = view else { return Ok(false) };
        let manifest = view.manifest.clone();
        let is_lacking = log.end_offset() < manifest.next_offset() || compare(log, &manifest)? == Agreement::Diverged;
        // The source of a read-only cluster may have continued with other records than this one has.
        let may_change = !writer.is_disputed && (!writer.is_read_only || log.end_offset() == Offset::ZERO);
        let has_open = log.oldest_transaction().is_some_and(|(first, _)| first < manifest.end);
        if may_change && (is_lacking || has_open) {
            let index = match manifest.extents.is_empty() {
                true => Arc::default(),
                false => match self.state_at(context, manifest.end) {
                    Ok((_, index)) => index,
                    // The damage is reported to consumers, and producers are learned from their next batches.
                    Err(Wait::Failed(_)) if is_lacking => Arc::default(),
                    Err(Wait::Failed(_) | Wait::Pending) => return Ok(false),
                },
            };
            if is_lacking {
                let (start, end) = (manifest.start, manifest.next_offset());
                let resume = Resume { start, end, producers: &index.producers, epochs: &manifest.epochs };
                // The partition has no leader meanwhile, so a large log is not read back.
                if !restart_behind(context, &mut self.reader.coverage, offload::BYTES_MAX, log, &view, &resume)? {
                    return Ok(false);
                }
            }
            // A mirror gets the markers from its source, at their offsets.
            if !manifest.extents.is_empty() && !self.is_mirror {
                log.end_uploaded_transactions(context.now, epoch, manifest.end, &index.aborted)?;
            }
        }
        if may_change {
            // The manifest cannot show whether the records below its start are the ones that were deleted, or others.
            log.discard(context.now, Span::Before(manifest.start), Reason::RemoteStart)?;
        }
        self.caught_up = Some(epoch);
        Ok(may_change && is_lacking)
    }

    pub fn job_done(&mut self, context: &mut Context<'_>, log: &mut Log, outcome: Outcome) -> Result<(), Error> {
        match outcome {
            Outcome::Loaded(loaded) => {
                if self.reader.loader.loaded(context, loaded) && log.config().cleanup.compact {
                    // A value from the old copy would outlive a tombstone that the new copy no longer has.
                    log.evict_all_chunks();
                    self.reader.abandon_requests();
                    self.is_recall_outdated = true;
                }
            }
            Outcome::Verified(end, result) => {
                let findings = self.offload.job_done(context, &mut self.reader.loader, end, result);
                self.writer.iter_mut().for_each(|writer| writer.repair(&findings));
            }
            Outcome::Covered(result) => self.reader.coverage.job_done(context, result),
            Outcome::Fetched(request, result) => {
                if let Some((id, document)) = self.reader.finish::<Document>(context, request, result) {
                    context.shared.documents.insert(context.partition, id, document);
                }
            }
            Outcome::Downloaded(request, result) => {
                if let Some((_, chunk)) = self.reader.finish(context, request, result) {
                    let (key, shared) = ((context.partition, chunk.offsets().start), &mut *context.shared);
                    shared.chunks.insert(&shared.storage, shared.now.at, key, chunk.size_bytes());
                    log.cache_chunk(chunk);
                }
            }
            Outcome::Written(token, outcome) => {
                types::mark!(
                    "scan-ends-after-leadership",
                    matches!(outcome, crate::writer::Outcome::Scanned(..))
                        && self.writer.as_ref().is_none_or(|writer| writer.token != token)
                );
                if let Some(writer) = self.writer.as_mut().filter(|writer| writer.token == token) {
                    writer.job_done(context, &mut self.reader, outcome)?;
                }
            }
            Outcome::Recalled(recall, result) => self.recalling.job_done(context, recall, result),
            Outcome::Cleared => self.recalling = Recalling::Idle,
            Outcome::Nothing => {}
        }
        Ok(())
    }
}

/// Replaces the log with the state after the remote records. Local records that differ from them are truncated first, as by a
/// leader. The others are deleted only if their objects are read back, up to `read_bytes_max`, and are quarantined otherwise.
///
/// Returns false, and changes nothing, while it reads, or if it would truncate committed records.
fn restart_behind(
    context: &mut Context<'_>,
    coverage: &mut Coverage,
    read_bytes_max: u64,
    log: &mut Log,
    view: &View,
    resume: &Resume<'_>,
) -> Result<bool, Error> {
    let (local_start, committed) = (log.local_start_offset(), log.committed_offset());
    let end = match compare(log, &view.manifest)? {
        Agreement::Diverged if has_diverged_before(log, &view.manifest, committed)? => local_start,
        Agreement::Diverged => committed,
        Agreement::Agrees | Agreement::Behind | Agreement::Disputed | Agreement::Hole => log.end_offset(),
    };
    let Some(found) = coverage.compare(context, log, view, end)? else { return Ok(false) };
    let shared = local_start..if found == Match::Different { local_start } else { end };
    let diverged = Span::From(shared.end);
    if shared.end < log.end_offset() {
        if !log.may_discard(context.now, diverged, Reason::Diverged)? {
            let message = format!(
                "{} has committed records before offset {committed} that differ from those in {}, and no unclean election \
                 has given them up; keep this directory, and see \"Recover from an incomplete leader\" in docs/disks.md",
                log.describe(),
                context.storage.bucket.describe(&context.keys.manifests())
            );
            context.report(ProblemKind::Conflict, message);
            return Ok(false);
        }
        context.resolve(ProblemKind::Conflict);
    }
    let is_covered = match found == Match::Same && log.size_bytes() <= read_bytes_max {
        true => coverage.is_intact(context, view, shared),
        false => Some(shared.is_empty()),
    };
    let Some(is_covered) = is_covered else { return Ok(false) };
    if !is_covered {
        // In one removal, because a second one could evict the first from the quarantine.
        return log.discard_and_resume(context.now, resume, Reason::Unverified).map(|()| true);
    }
    log.discard(context.now, diverged, Reason::Diverged)?;
    log.discard_and_resume(context.now, resume, Reason::Uploaded).map(|()| true)
}

/// Two logs with the same leader epoch at an offset are equal up to there, so one batch decides. After a rollback of the disks
/// an epoch is used twice, and only the batch's checksum shows it.
pub(crate) fn compare(log: &mut Log, manifest: &Manifest) -> Result<Agreement, Error> {
    if log.has_remote_records() && manifest.next_offset() < log.local_start_offset() {
        return Ok(Agreement::Hole);
    }
    if has_diverged_before(log, manifest, log.end_offset())? {
        return Ok(Agreement::Diverged);
    }
    Ok(if log.end_offset() < manifest.end { Agreement::Behind } else { Agreement::Agrees })
}

/// As `compare`. Appends, compaction and retention remove the evidence of a conflict, so after one a log must prove that it agrees.
pub(crate) fn compare_view(log: &mut Log, view: &View) -> Result<Agreement, Error> {
    let agreement = compare(log, &view.manifest)?;
    let is_disputed = agreement == Agreement::Agrees && view.is_disputed && !continues(log, &view.manifest)?;
    Ok(if is_disputed { Agreement::Disputed } else { agreement })
}

/// As `compare_view`, for an elected replica. One that would give up its log first compares a batch, because neither the epochs nor
/// an unclean election, which can be automatic, rule out a rollback of the disks. `None` while that batch is being read.
pub(crate) fn compare_elected(
    context: &mut Context<'_>,
    coverage: &mut Coverage,
    log: &mut Log,
    view: &View,
) -> Result<Option<Agreement>, Error> {
    let (agreement, end) = (compare_view(log, view)?, log.end_offset());
    if end >= view.manifest.next_offset() && agreement != Agreement::Diverged {
        return Ok(Some(agreement));
    }
    let Some(found) = coverage.compare(context, log, view, end.min(view.manifest.end))? else { return Ok(None) };
    let is_empty = log.local_start_offset() == end && (end == Offset::ZERO || log.has_remote_records());
    let is_prefix = is_empty || found == Match::Same && end <= view.manifest.end;
    let is_disputed = found == Match::Different || view.is_disputed && !is_prefix;
    Ok(Some(if is_disputed { Agreement::Disputed } else { agreement }))
}

/// Whether the log has the last uploaded batch, or has left all uploaded records to the bucket.
fn continues(log: &mut Log, manifest: &Manifest) -> Result<bool, Error> {
    let Some(last) = last_shared(log, manifest, manifest.end) else { return Ok(log.has_remote_records()) };
    let own = log.header_at(last)?.filter(|header| header.base_offset <= last);
    Ok(own.and_then(|header| log::fingerprint(&header)).is_some_and(|own| Some(own) == manifest.fingerprint))
}

/// The highest offset below `end` that is both local and uploaded.
fn last_shared(log: &Log, manifest: &Manifest, end: Offset) -> Option<Offset> {
    Some(manifest.end.min(end).plus(-1)).filter(|last| *last >= log.local_start_offset().max(manifest.start))
}

/// Whether the local records below `end` differ from the uploaded ones.
fn has_diverged_before(log: &mut Log, manifest: &Manifest, end: Offset) -> Result<bool, Error> {
    let Some(last) = last_shared(log, manifest, end) else { return contradicts_deleted_batch(log, manifest, end) };
    let Some((header, epoch)) = log.header_at(last)?.zip(manifest.epoch_at(last)) else { return Ok(false) };
    if header.base_offset > last {
        return Ok(header.leader_epoch < epoch || has_later_epoch(log, epoch, last)?);
    }
    let fingerprints = log::fingerprint(&header).zip(manifest.fingerprint).filter(|_| last.next() == manifest.end);
    Ok(header.leader_epoch != epoch || fingerprints.is_some_and(|(own, uploaded)| own != uploaded))
}

/// A manifest whose records are all deleted still has the checksum of the last batch. Another epoch there proves nothing, because an
/// unclean election may have replaced deleted records.
fn contradicts_deleted_batch(log: &mut Log, manifest: &Manifest, end: Offset) -> Result<bool, Error> {
    let last = manifest.end.plus(-1);
    if !(log.local_start_offset()..end).contains(&last) {
        return Ok(false);
    }
    let own =
        log.header_at(last)?.filter(|it| it.base_offset <= last && Some(it.leader_epoch) == manifest.epoch_at(last));
    let fingerprints = own.and_then(|header| log::fingerprint(&header)).zip(manifest.fingerprint);
    Ok(fingerprints.is_some_and(|(own, uploaded)| own != uploaded))
}

/// Whether an epoch after `epoch` has begun by `offset`, whose batch compaction has removed. A replica that copies a compacted log
/// assigns each gap to the next epoch, so a start counts only if a batch up to `offset` confirms it. Compaction keeps
/// that batch in a log that is uploaded.
fn has_later_epoch(log: &mut Log, epoch: LeaderEpoch, offset: Offset) -> Result<bool, Error> {
    let start = log.epochs().iter().find(|(own, _)| *own > epoch).map(|(_, start)| *start);
    let Some(start) = start.filter(|start| *start <= offset) else { return Ok(false) };
    let first = log.header_at(start.max(log.local_start_offset()))?;
    Ok(first.is_some_and(|header| header.base_offset <= offset && header.leader_epoch > epoch))
}

#[cfg(test)]
mod tests {
    use crate::{
        Layout, Manager, MemoryBucket, PartitionKeys, ProblemKind, Rewind, Role, Storage, Tuning, View, offline,
    };
    use log::{Config, DynDisk, Identity, Log, MemoryDisk, Origin, Reason, RemoteConfig, Span};
    use record::{EndTransaction, Template};
    use std::sync::Arc;
    use types::{Instant, LeaderEpoch, Now, Offset, PartitionIndex, ShardId, Timestamp, TopicId, TopicPartition};

    struct Node {
        manager: Manager,
        log: Log,
        now: Now,
    }

    impl Node {
        /// It has one record of each of `epochs`, all committed.
        fn new(bucket: &Arc<MemoryBucket>, epochs: &[i32]) -> Node {
            Node::with_value(bucket, epochs, b"value")
        }

        fn with_value(bucket: &Arc<MemoryBucket>, epochs: &[i32], value: &[u8]) -> Node {
            let now = Now { at: Instant(0), wall: Timestamp(1) };
            let remote = RemoteConfig { uploads: true, is_tiered: true, ..RemoteConfig::default() };
            let config = Config { remote, segment_bytes: 100, retention_ms: Some(1), ..Config::default() };
            let identity = Identity { folder: "t-0".into(), topic: TopicId::ZERO };
            let mut log = Log::create(DynDisk::new(&MemoryDisk::new(1)), identity, Arc::new(config), now);
            for epoch in epochs {
                let mut builder = record::Builder::new(Default::default());
                builder.append(now.wall, None, Some(value), &[]);
                let mut batches = record::validate(builder.finish(), &Default::default()).unwrap();
                log.append(now, &mut batches, LeaderEpoch(*epoch), Origin::Client).unwrap();
            }
            log.set_high_watermark(log.end_offset());
            let job = log.start_sync();
            log.sync_done(job.run()).unwrap();
            let storage = Storage::new(bucket.clone(), Layout::default());
            let mut manager = Manager::new(storage, "cluster".into(), ShardId(0), now);
            let (upload_interval_ms, task_interval_ms, sweep_interval_ms) = (1000, 1000, 1_000_000);
            let tuning = Tuning { upload_interval_ms, task_interval_ms, sweep_interval_ms, ..Tuning::default() };
            manager.configure(Tuning { upload_bytes_per_second: u64::MAX, ..tuning }, 0);
            Node { manager, log, now }
        }

        /// A bucket with a record of epoch 0 and two of epoch 2.
        fn bucket() -> Arc<MemoryBucket> {
            let bucket = Arc::default();
            let (epoch, end) = (LeaderEpoch(2), Offset(3));
            Node::new(&bucket, &[0, 2, 2]).run(Role::Leader { epoch, high_watermark: end, last_stable_offset: end });
            bucket
        }

        fn files(&self) -> Vec<(String, Vec<u8>)> {
            self.log.disk().downcast_ref::<MemoryDisk>().expect("it is in memory").files()
        }

        /// Returns whether it may lead.
        fn run(&mut self, role: Role) -> bool {
            let partition = TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) };
            let mut may_lead = false;
            for _ in 0..40 {
                self.now = Now { at: self.now.at.plus_ms(1000), wall: Timestamp(self.now.wall.0 + 1000) };
                may_lead = self.manager.drive(self.now, partition, &mut self.log, role, false).unwrap().leadership;
                for job in self.manager.take_jobs() {
                    self.manager.job_done(self.now, job.run(), Some(&mut self.log)).unwrap();
                }
            }
            may_lead
        }

        fn elect(&mut self) -> bool {
            self.run(Role::Elected { epoch: LeaderEpoch(3), needs_local_records: false })
        }

        fn has_problem(&mut self, wanted: ProblemKind) -> bool {
            self.manager.problems(self.now.at).any(|((kind, _), _)| *kind == wanted)
        }

        fn quarantined(&self) -> usize {
            self.files().iter().filter(|(path, _)| path.ends_with(".quarantined")).count()
        }
    }

    #[test]
    fn committed_records_that_differ_from_the_bucket_need_an_unclean_election() {
        let mut node = Node::new(&Node::bucket(), &[0, 1]);
        let files = node.files();
        assert!(!node.elect());
        assert_eq!(node.files(), files);
        assert!(node.manager.problems(node.now.at).any(|((kind, _), _)| *kind == ProblemKind::Conflict));
        node.log.set_unclean_epoch(LeaderEpoch(3));
        assert!(node.elect());
        assert_eq!((node.log.end_offset(), node.quarantined()), (Offset(3), 2));
        assert_eq!(node.manager.problems(node.now.at).count(), 0);
    }

    #[test]
    fn only_records_that_differ_from_the_bucket_are_quarantined() {
        for (epochs, quarantined) in [([0, 1], 1), ([0, 2], 0)] {
            let mut node = Node::new(&Node::bucket(), &epochs);
            node.log.set_high_watermark(Offset(1));
            assert!(node.elect());
            assert_eq!((node.log.end_offset(), node.quarantined()), (Offset(3), quarantined));
        }
    }

    #[test]
    fn only_a_log_with_the_last_uploaded_batch_ends_a_recorded_conflict() {
        let bucket = Node::bucket();
        let cases = [([0, 1, 1], 0, true), ([0, 1, 1], 3, true), ([0, 2, 2], 0, false)];
        for (epoch, (epochs, start, is_conflict)) in (3..).map(LeaderEpoch).zip(cases) {
            let (mut node, end) = (Node::new(&bucket, &epochs), Offset(3));
            node.log.discard(node.now, Span::Before(Offset(start)), Reason::DeleteRecords).unwrap();
            node.run(Role::Leader { epoch, high_watermark: end, last_stable_offset: end });
            let is_reported = node.manager.problems(node.now.at).any(|((kind, _), _)| *kind == ProblemKind::Conflict);
            let is_recorded = bucket.objects().keys().any(|key| key.ends_with(".conflict"));
            assert_eq!((is_reported, is_recorded), (is_conflict, is_conflict), "epoch {epoch}");
        }
    }

    #[test]
    fn an_elected_replica_keeps_other_records_of_the_same_epoch() {
        for (epochs, is_unclean) in [(&[0, 2][..], false), (&[0, 2], true), (&[0, 2, 2, 2], true)] {
            let bucket = Node::bucket();
            let mut node = Node::with_value(&bucket, epochs, b"other");
            node.log.set_high_watermark(Offset::ZERO);
            node.log.set_unclean_epoch(if is_unclean { LeaderEpoch(3) } else { LeaderEpoch::NONE });
            let files = node.files();
            assert!(node.elect() && node.has_problem(ProblemKind::Conflict), "{epochs:?}");
            assert_eq!(node.files(), files);
            assert!(bucket.objects().keys().any(|key| key.ends_with(".conflict")));
        }
    }

    #[test]
    fn after_a_recorded_conflict_only_a_prefix_adopts_the_uploaded_records() {
        for (epochs, end) in [(&[0, 1][..], 2), (&[0, 2], 3), (&[], 3)] {
            let (bucket, epoch, two) = (Node::bucket(), LeaderEpoch(3), Offset(2));
            Node::new(&bucket, &[0, 1]).run(Role::Leader { epoch, high_watermark: two, last_stable_offset: two });
            let mut node = Node::new(&bucket, epochs);
            node.log.set_unclean_epoch(epoch);
            assert!(node.elect());
            assert_eq!((node.log.end_offset(), node.quarantined()), (Offset(end), 0), "{epochs:?}");
        }
    }

    #[test]
    fn a_restart_quarantines_the_records_whose_objects_are_damaged() {
        let epoch = LeaderEpoch(3);
        let roles = [Role::Follower { epoch, is_in_sync: false }, Role::Elected { epoch, needs_local_records: false }];
        for (role, base) in roles.into_iter().flat_map(|role| [(role, 0), (role, 1)]) {
            let bucket = Node::bucket();
            bucket.objects().retain(|key, _| !key.contains(&format!("/segments/{base:020}-")));
            let mut node = Node::new(&bucket, &[0, 2]);
            let partition = TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) };
            node.manager.restart_follower(node.now, partition, &node.log, epoch, Offset(0)..Offset(3));
            node.run(role);
            assert_eq!((node.log.end_offset(), node.quarantined()), (Offset(3), 2), "{role:?} {base}");
        }
    }

    /// A leader with three batches in each segment, which has uploaded those below `end`. Producer 1 commits offset 1 at 3, and
    /// producer 2 commits offset 2 at 6.
    fn with_transactions(bucket: &Arc<MemoryBucket>, end: i64) -> Node {
        let mut node = Node::new(bucket, &[]);
        node.log.set_config(Arc::new(Config {
            segment_bytes: 250,
            retention_ms: None,
            ..Config::clone(node.log.config())
        }));
        for (offset, producer) in [-1, 1, 2, 1, -1, -1, 2, -1].into_iter().enumerate() {
            let (producer_id, producer_epoch) = (types::ProducerId(producer), types::ProducerEpoch(0));
            let own = Template { producer_id, producer_epoch, transactional: true, ..Template::default() };
            let mut builder = record::Builder::new(if producer < 0 { Template::default() } else { own });
            builder.append(node.now.wall, None, Some(b"value"), &[]);
            let marker = EndTransaction { commit: true, coordinator_epoch: 0 }.batch(own, node.now.wall);
            let batch = if [3, 6].contains(&offset) { marker } else { builder.finish() };
            let mut batches = record::validate(batch, &Default::default()).unwrap();
            node.log.append(node.now, &mut batches, LeaderEpoch(0), Origin::Coordinator).unwrap();
        }
        node.log.set_high_watermark(Offset(8));
        let job = node.log.start_sync();
        node.log.sync_done(job.run()).unwrap();
        node.run(Role::Leader { epoch: LeaderEpoch(0), high_watermark: Offset(8), last_stable_offset: Offset(end) });
        node
    }

    /// Cuts at offset 5. Returns the ends of the log and the manifest, and the committed offsets in the bucket.
    fn fail_back(bucket: &MemoryBucket, mut node: Node) -> (i64, i64, Vec<i64>) {
        let partition = TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) };
        let rewind = Rewind { epoch: LeaderEpoch(3), end: Offset(2), cut: Offset(5) };
        node.log.set_unclean_epoch(rewind.epoch);
        node.log.discard(node.now, Span::From(rewind.cut), Reason::Diverged).unwrap();
        node.manager.set_rewind(node.now, partition, Some(rewind), true);
        assert!(node.elect());
        let (keys, mut committed) = (PartitionKeys::new("cluster", partition), Vec::new());
        let manifest = View::read(bucket, &keys).unwrap().manifest;
        offline::read_committed(bucket, &keys, &manifest, &mut |header, _| committed.push(header.base_offset.0))
            .unwrap();
        (node.log.end_offset().0, manifest.end.0, committed)
    }

    #[test]
    fn a_failback_keeps_the_uploaded_records_below_its_cut_and_aborts_the_reopened_ones() {
        for (uploaded, expected) in [(8, (5, 5, vec![0, 1, 4])), (4, (5, 4, vec![0, 1]))] {
            let bucket = Arc::default();
            assert_eq!(fail_back(&bucket, with_transactions(&bucket, uploaded)), expected);
        }
        // A replica without local records continues at the cut too, and so does its successor.
        let bucket = Arc::default();
        with_transactions(&bucket, 8);
        for _ in 0..2 {
            assert_eq!(fail_back(&bucket, Node::new(&bucket, &[])), (5, 5, vec![0, 1, 4]));
        }
    }

    #[test]
    fn a_follower_reads_no_object_until_the_failback_has_replaced_the_manifest() {
        let (bucket, epoch) = (Arc::default(), LeaderEpoch(3));
        let (leader, mut follower) = (with_transactions(&bucket, 8), Node::new(&bucket, &[]));
        let partition = TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) };
        let role = Role::Follower { epoch, is_in_sync: true };
        follower.manager.restart_follower(follower.now, partition, &follower.log, epoch, Offset(0)..Offset(3));
        let mut can_read = |rewind: Option<Rewind>| {
            rewind.into_iter().for_each(|it| follower.manager.set_rewind(follower.now, partition, Some(it), true));
            (0..5).any(|_| {
                follower.run(role);
                follower.manager.read(follower.now, partition, &follower.log, Offset(2)).is_ok()
            })
        };
        assert!(can_read(None));
        assert!(!can_read(Some(Rewind { epoch, end: Offset(2), cut: Offset(5) })));
        fail_back(&bucket, leader);
        assert!(can_read(None));
    }

    #[test]
    fn a_failback_gives_up_whole_segments_if_one_of_them_is_damaged() {
        let bucket = Arc::default();
        let node = with_transactions(&bucket, 8);
        bucket.objects().retain(|key, _| !key.contains(&format!("/segments/{:020}-", 3)));
        assert_eq!(fail_back(&bucket, node), (5, 0, Vec::new()));
    }

    #[test]
    fn a_pause_holds_back_the_retention_of_remote_records() {
        let mut node = Node::new(&Node::bucket(), &[]);
        assert!(node.elect());
        let (epoch, end) = (LeaderEpoch(3), Offset(3));
        for (until, start) in [(u64::MAX, 0), (0, 3)] {
            node.log.pause_retention_until(Instant(until));
            node.run(Role::Leader { epoch, high_watermark: end, last_stable_offset: end });
            assert_eq!(node.log.start_offset(), Offset(start));
        }
    }
}
