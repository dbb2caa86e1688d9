//! The part of recovery that finds a log's leader epochs.
//!
//! A replicated log looks them up in its [epoch history](crate::epoch_history). The others have only `leader-epoch-checkpoint`: an only
//! replica, the metadata log, and a log that Kafka or an earlier release wrote last, or whose history is damaged. That file has no
//! checksum, and a power loss can outdate it. So it is compared with the summary and with the batches at the starts of its epochs, and
//! rebuilt from the batches if it differs.

use crate::disk::{Disk, Open};
use crate::epoch_history::History;
use crate::epoch_history::file::{Serial, Stored};
use crate::epochs::{Epochs, unexpected_epoch};
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::recovery::audit::{self, Audit};
use crate::recovery::cases::Certainty;
use crate::recovery::summary::Summary;
use crate::recovery::{Recovery, Trust};
use crate::segment::leftovers::Contents;
use crate::segment::list::Digest;
use crate::segment::scan::Found;
use crate::segment::{PartitionDir, log_path};
use types::{LeaderEpoch, Offset};

/// A larger leader epoch checkpoint is invalid.
const EPOCHS_BYTES_MAX: usize = 16 << 20;

impl Recovery {
    /// The leader epoch checkpoint, if it exists and is valid.
    pub(crate) fn load_epochs(&self, contents: &Contents) -> Result<Option<Epochs>, Error> {
        if !contents.has_epochs {
            return Ok(None);
        }
        let path = format!("{}/{}", self.identity.folder, names::LEADER_EPOCH_CHECKPOINT);
        Ok(Epochs::decode(&self.disk.read_small(&path, EPOCHS_BYTES_MAX)?))
    }

    /// The history of a log that other replicas can repair, unless it is damaged or from another time than the summary.
    pub(crate) fn load_history(
        &self,
        contents: &Contents,
        audit: &Audit,
        checkpoint: Option<&Epochs>,
    ) -> Result<Option<(Serial, Stored)>, Error> {
        if !audit.is_repairable() || audit.evidence.is_only_replica {
            return Ok(None);
        }
        // Only a power loss tears a file, and no batch was written before that one was durable.
        let candidates = if self.trust == Trust::PowerLost { contents.histories.len() } else { 1 };
        for serial in contents.histories.iter().rev().take(candidates) {
            if let Some(stored) = Stored::read(self.partition_dir(), *serial)? {
                return Ok((!is_older_copy(&stored.epochs, audit, checkpoint)).then_some((*serial, stored)));
            }
            types::mark!("epoch-history-is-torn", self.trust == Trust::PowerLost);
        }
        Ok(None)
    }

    /// Gives the recovered log the history that it was loaded with, and removes the files that do not count.
    pub(super) fn adopt_history(
        &self,
        log: &mut Log,
        contents: &Contents,
        history: Option<&(Serial, Stored)>,
    ) -> Result<(), Error> {
        // A log that recovery has restarted has lost its epochs.
        let history = history.filter(|_| log.epochs.latest().is_some());
        let kept = history.map_or(0, |(newest, _)| contents.histories.partition_point(|it| it <= newest));
        let (files, others) = contents.histories.split_at(kept);
        others.iter().try_for_each(|serial| self.disk.remove(&serial.path(&self.identity.folder)))?;
        if !others.is_empty() {
            self.disk.sync_folder(&self.identity.folder)?;
        }
        log.history = history.map(|(_, stored)| {
            // After a crash, or while its predecessor remains, the file may be only in the page cache.
            let is_current = self.trust == Trust::Stopped && kept == 1 && stored.epochs.latest() == log.epochs.latest();
            Box::new(History::recovered(files.to_vec(), stored, is_current))
        });
        Ok(())
    }

    /// Checks the epochs of a log without a history, and rebuilds them if the `checkpoint` is missing or wrong. Fails if a batch may
    /// be what is damaged. `current` is the partition's leader epoch.
    pub(super) fn check_epochs(
        &self,
        log: &mut Log,
        audit: &Audit,
        checkpoint: Option<&Epochs>,
        current: Option<LeaderEpoch>,
    ) -> Result<(), Error> {
        log.epochs.drop_unconfirmed();
        if checkpoint.is_none() {
            log.epochs.clear();
        }
        if checkpoint.is_none() || audit.summary().map_or(Ok(false), |summary| log.has_wrong_epochs(&summary))? {
            self.take_epochs_from_batches(log, audit, checkpoint.is_some())?;
        }
        let is_wrong = |(epoch, start): &(LeaderEpoch, Offset)| {
            let is_unlisted = checkpoint.is_some_and(|it| Some(*epoch) > it.latest());
            if audit.is_repairable() {
                // The checkpoint is written before the batches.
                return is_unlisted && self.trust != Trust::PowerLost || current.is_some_and(|it| it < *epoch);
            }
            // Only what is certain counts, because no repair follows.
            let summary = audit.summary().filter(|summary| checkpoint.is_some_and(|it| summary.confirms(it)));
            is_unlisted && summary.is_some_and(|it| *start < it.end.min(audit.required_end))
        };
        let wrong = log.epochs.without(checkpoint.unwrap_or(&Epochs::default())).find(is_wrong);
        wrong.map_or(Ok(()), |(epoch, start)| {
            let base = log.segments[log.segment_of(start)].base;
            Err(audit::loss(self.partition_dir(), base, 0, &unexpected_epoch(start, epoch)))
        })
    }

    /// Fails if the batches, which replace the checkpoint, contradict the summary. That is a witness only if no truncation has followed
    /// it. If the checkpoint is gone without a power loss, it has to do even if it may be outdated.
    fn take_epochs_from_batches(&self, log: &mut Log, audit: &Audit, had_checkpoint: bool) -> Result<(), Error> {
        // The digests are current after a clean shutdown. A repair ignores the segments below the log start offset.
        let digest_of = audit.digests(self, &Epochs::default());
        let is_checked = |base| {
            let is_retained = audit.list.get(base).is_some_and(|listed| listed.end > self.start_offset);
            audit.is_repairable() && audit.certainty == Certainty::Exact && is_retained
        };
        let expected = |base| if is_checked(base) { digest_of(base) } else { Digest::default() };
        let has_gaps = log.rebuild_epochs(expected, audit.is_repairable())?;
        let Some((summary, first)) = audit.summary().zip(log.segments.first()) else { return Ok(()) };
        let has_known_starts = !has_gaps && summary.own_epochs_from <= summary.first && !log.config.cleanup.compact;
        let is_comparable = first.base == summary.first && log.end >= summary.end;
        let is_witness = summary.end <= audit.required_end || self.trust != Trust::PowerLost && !had_checkpoint;
        if audit.is_repairable() && has_known_starts && is_comparable && is_witness && !summary.confirms(&log.epochs) {
            let what = "the leader epochs of this or a later segment differ from the last checkpoint";
            return Err(audit::loss(self.partition_dir(), first.base, 0, what));
        }
        Ok(())
    }
}

/// Whether the summary contradicts a history, and no truncation explains that. The epochs that follow one are the latest.
fn is_older_copy(history: &Epochs, audit: &Audit, checkpoint: Option<&Epochs>) -> bool {
    // Retention may have removed the summary's first epochs.
    let contradicting = audit.summary().filter(|it| history.at(it.first).is_some() && !it.confirms(history));
    contradicting.is_some_and(|summary| {
        summary.end <= audit.required_end
            || checkpoint.is_some_and(|it| summary.confirms(it) && history.latest() <= it.latest())
    })
}

impl Log {
    /// Whether the leader epochs differ from the summary or, where that says nothing, from the batches around their starts.
    pub(super) fn has_wrong_epochs(&mut self, summary: &Summary) -> Result<bool, Error> {
        let Some(first) = self.segments.first().map(|segment| segment.base) else { return Ok(false) };
        let is_comparable = first == summary.first && self.end >= summary.end;
        if is_comparable && !summary.confirms(&self.epochs) {
            return Ok(true);
        }
        let unchecked = if is_comparable { summary.end } else { first }..self.end;
        let starts = self.epochs.entries().iter().map(|(_, start)| *start).chain([self.end]);
        let probes = starts.flat_map(|start| [start.plus(-1), start]).filter(|offset| unchecked.contains(offset));
        for offset in probes.collect::<Vec<_>>() {
            let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
            let at = self.segment_of(offset);
            let found = self.segments[at].find(dir, offset);
            self.segments[at].file = None;
            let is_wrong = match found {
                Ok(found) => found.is_some_and(|Found { header, .. }| {
                    self.epochs.at(header.base_offset).unwrap_or(LeaderEpoch::NONE) != header.leader_epoch
                }),
                // The rebuild needs no index, and fails if the segment is the damaged file.
                Err(Error::Corrupt { .. }) => true,
                Err(error) => return Err(error),
            };
            if is_wrong {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Rebuilds the leader epochs from the batches. Of the present ones, only those that the batches confirm remain. Returns whether
    /// the offsets have gaps, in which an epoch may have begun.
    ///
    /// No checksum covers the epoch of a batch, so this fails if a segment's headers do not have the digest that is `expected`.
    /// A log that `is_repairable` also fails at an impossible epoch. Skipping that batch could start its epoch too late, and the
    /// intact batch would then seem wrong to the repair.
    fn rebuild_epochs(&mut self, expected: impl Fn(Offset) -> Digest, is_repairable: bool) -> Result<bool, Error> {
        let dir = PartitionDir { disk: &self.disk, path: &self.identity.folder };
        self.epochs.mark_unconfirmed(Offset(i64::MIN));
        let (mut after, mut has_gaps) = (self.segments.first().map_or(self.start, |segment| segment.base), false);
        for segment in self.segments.iter().filter(|segment| segment.bytes > 0) {
            let file = dir.open(segment.base, names::LOG, Open::Read)?;
            let (mut scan, mut digest, expected) = (segment.scan(&file, 0), Digest::default(), expected(segment.base));
            while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, segment.base)))? {
                let header = &found.header;
                let checked = digest.extend_to(expected, found.position, header);
                checked.map_err(|why| audit::loss(dir, segment.base, 0, &why))?;
                if is_repairable && header.leader_epoch < LeaderEpoch::NONE && header.next_offset() > self.start {
                    let why = unexpected_epoch(header.base_offset, header.leader_epoch);
                    return Err(audit::loss(dir, segment.base, found.position, &why));
                }
                self.epochs.observe(header.leader_epoch, after, header.base_offset);
                has_gaps |= header.base_offset != after;
                after = header.next_offset();
            }
        }
        self.epochs.drop_unconfirmed();
        Ok(has_gaps)
    }

    /// Raises the high watermark over the last gap in which an epoch starts, if compaction has left it. `gap_end` is the history's,
    /// which shows that for a topic that is no longer compacted.
    ///
    /// Compaction removes only committed records, but a crash can lose the checkpoint that says so. The epoch may start too early in
    /// such a gap, and an election would then take this log for one that has diverged from a shorter one.
    pub(super) fn commit_compacted_offsets(&mut self, audit: &Audit, gap_end: Offset) -> Result<(), Error> {
        let (committed, last_end) = (audit.required_end, if audit.is_compacted { self.end } else { gap_end });
        if committed >= last_end.min(self.end) {
            return Ok(());
        }
        let (epochs, within) = (self.epochs.entries(), self.local_start_offset()..last_end.min(self.end));
        let from = epochs.partition_point(|(_, start)| *start <= committed).saturating_sub(1);
        let starts = Vec::from_iter(epochs[from..].iter().map(|(_, start)| *start).filter(|it| within.contains(it)));
        for start in starts.into_iter().rev() {
            match self.seek_in_order(start) {
                Ok(Some((_, first))) if first.header.base_offset > start => {
                    self.high_watermark = first.header.base_offset.min(last_end);
                    break;
                }
                Ok(_) => {}
                // It may be only an index that is damaged. Failing would get the whole log copied, whereas a read rebuilds the index.
                Err(Error::Corrupt { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
