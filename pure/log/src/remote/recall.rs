//! Turns remote records into local segments again.
//!
//! They are appended to a second log in a subdirectory, which builds the indexes and snapshots. Its segments then move
//! in front of the first local one, newest first, so the log is valid after every step. Those moves sync a directory on
//! the shard's thread, as does the first deletion of an uploaded segment.

use crate::discard::{Reason, Span};
use crate::disk::{Disk, DiskFile, ErrorKind, Open};
use crate::error::Error;
use crate::log::{Identity, Log};
use crate::names;
use crate::range::FileRange;
use crate::state::arrivals::Arrival;
use types::{Now, Offset};

/// Its methods block, and belong in a job.
pub struct Recall {
    log: Log,
    start: Offset,
    /// The base offset of the segment that its last one must precede.
    target: Offset,
    /// They decide where its segments end.
    arrivals: Vec<Arrival>,
    is_prepared: bool,
}

impl Recall {
    /// The next offset to append.
    #[must_use]
    pub fn position(&self) -> Offset {
        self.log.end.max(self.start)
    }

    pub fn append(&mut self, now: Now, piece: &FileRange) -> Result<(), Error> {
        self.prepare(now)?;
        let mut batches = vec![0; piece.length as usize];
        let read = piece.file.read_at(piece.position, &mut batches)?;
        self.log.append_as_is(now, &batches[..read], &self.arrivals)?;
        self.log.set_high_watermark(self.log.end);
        self.sync_sealed()
    }

    /// Makes everything durable, after the last append.
    pub fn seal(&mut self, now: Now) -> Result<(), Error> {
        self.prepare(now)?;
        if self.log.active_ref().bytes > 0 {
            self.log.roll(now.wall)?;
        } else if self.log.segments.len() == 1 {
            // Compaction has left no record. An empty segment keeps the log start offset, so that no consumer is out of range.
            self.log.create_directory()?;
            // Kafka logs an error for a segment without index files.
            for suffix in [names::INDEX, names::TIMEINDEX] {
                let path = names::path(&self.log.identity.folder, self.log.active_ref().base, suffix);
                self.log.disk.open(&path, Open::Create)?;
            }
            self.log.roll_across_gap(now.wall, self.target)?;
        }
        self.sync_sealed()
    }

    fn prepare(&mut self, now: Now) -> Result<(), Error> {
        if !std::mem::replace(&mut self.is_prepared, true) {
            self.log.disk.remove_folder(&self.log.identity.folder)?;
            self.log.discard(now, Span::All { restart_at: self.start }, Reason::Move)?;
        }
        Ok(())
    }

    fn sync_sealed(&mut self) -> Result<(), Error> {
        if !self.log.has_sealed_unsynced() {
            return Ok(());
        }
        let synced = self.log.start_sealed_sync().run();
        synced.error().map_or(Ok(()), |error| Err(Error::from(error.clone())))?;
        self.log.sync_done(synced)
    }
}

impl Log {
    pub fn begin_recall(&mut self, now: Now) -> Recall {
        self.remote_state().has_begun_recall = true;
        let directory = self.recall_directory().into();
        let log = Log::create(
            self.disk.clone(),
            Identity { folder: directory, topic: self.identity.topic },
            self.config.clone(),
            now,
        );
        let arrivals = self.arrivals().steps().to_vec();
        Recall { log, start: self.start, target: self.segments[0].base, arrivals, is_prepared: false }
    }

    /// Whether a recall can still restore all remote records of this log.
    #[must_use]
    pub fn fits(&self, recall: &Recall) -> bool {
        // A move to another directory reopens the log and leaves the recall's files behind.
        let is_own = self.remote.as_ref().is_some_and(|remote| remote.has_begun_recall);
        is_own && recall.target == self.segments[0].base && recall.start <= self.start
    }

    /// Moves one segment of a sealed recall in front of the first local one.
    pub fn adopt_segment(&mut self, recall: &mut Recall) -> Result<(), Error> {
        assert!(self.fits(recall), "a recall is discarded when its log changes");
        let at = recall
            .log
            .segments
            .len()
            .checked_sub(2)
            .expect("the first segment is at the log start, and ends the recall");
        let (from, to) = (recall.log.identity.folder.clone(), self.identity.folder.clone());
        let base = recall.log.segments[at].base;
        if recall.log.end < recall.target || recall.log.segments[at].bytes == 0 {
            self.disk.open(&names::path(&to, recall.target, names::GAP), Open::Create)?;
        }
        self.prepend_epochs(recall.log.epochs.entries())?;
        // The segment exists once its `.log` file does, so that comes last.
        for suffix in names::SEGMENT_SUFFIXES.into_iter().rev() {
            if suffix == names::LOG {
                self.disk.sync_folder(&to)?;
            }
            match self.disk.rename(&names::path(&from, base, suffix), &names::path(&to, base, suffix)) {
                Err(error) if error.kind == ErrorKind::NotFound && suffix != names::LOG => {}
                renamed => renamed?,
            }
        }
        let mut segment = recall.log.segments.remove(at);
        segment.file = None;
        self.segments.insert(0, segment);
        self.cleaning.reset(self.start);
        recall.target = base;
        self.disk.sync_folder(&to)?;
        // A rollback to Kafka may follow at once, and the marker would block it.
        if self.has_obsolete_remote_marker() { self.mark_remote_start(None) } else { Ok(()) }
    }

    /// The path of a recall's files, to be removed once it has ended.
    #[must_use]
    pub fn recall_directory(&self) -> String {
        format!("{}/{}", self.identity.folder, names::RECALL)
    }
}

#[cfg(test)]
mod tests {
    use crate::{Disk, DynDisk, Identity, Log, MemoryDisk, Reason, Recovery, Resume, Trust, names};
    use std::sync::Arc;
    use types::{Now, Offset, Uuid};

    #[test]
    fn a_recall_without_records_keeps_the_log_start_offset() {
        [0, 3].into_iter().for_each(check_empty_recall);
    }

    #[test]
    fn the_marker_outlasts_a_recall_until_the_log_start_offset_is_checkpointed() {
        let (disk, now) = (MemoryDisk::new(1), Now::default());
        let identity = Identity { folder: "t-0".into(), topic: Uuid([7; 16]) };
        let mut log = Log::create(DynDisk::new(&disk), identity, Arc::default(), now);
        log.set_checkpointed_start(Offset::ZERO);
        let resume = Resume { start: Offset(3), end: Offset(47), producers: &[], epochs: &[] };
        log.discard_and_resume(now, &resume, Reason::Uploaded).unwrap();
        let mut recall = log.begin_recall(now);
        recall.seal(now).unwrap();
        log.adopt_segment(&mut recall).unwrap();
        let has_marker = [0, 3].map(|checkpointed| {
            log.set_checkpointed_start(Offset(checkpointed));
            log.tick(now, &mut Vec::new()).unwrap();
            disk.exists(&names::path("t-0", Offset(3), names::REMOTE))
        });
        assert_eq!(has_marker, [true, false]);
    }

    fn check_empty_recall(start: i64) {
        let (disk, now) = (MemoryDisk::new(1), Now::default());
        let identity = Identity { folder: "t-0".into(), topic: Uuid([7; 16]) };
        let mut log = Log::create(DynDisk::new(&disk), identity.clone(), Arc::default(), now);
        let resume = Resume { start: Offset(start), end: Offset(47), producers: &[], epochs: &[] };
        log.discard_and_resume(now, &resume, Reason::Uploaded).unwrap();
        let mut recall = log.begin_recall(now);
        recall.seal(now).unwrap();
        log.adopt_segment(&mut recall).unwrap();
        let state = |log: &Log| (log.start_offset().0, log.end_offset().0, log.has_remote_records());
        assert_eq!(state(&log), (start, 47, false));
        assert!(disk.exists(&names::path("t-0", Offset(start), names::INDEX)));

        drop((log, recall));
        disk.lose_power();
        let (config, trust, zero) = (Arc::default(), Trust::PowerLost, Offset::ZERO);
        let recovery = Recovery {
            disk: DynDisk::new(&disk),
            identity,
            config,
            now,
            trust,
            recovery_point: zero,
            start_offset: zero,
            cleaned_to: zero,
        };
        assert_eq!(
            state(&recovery.run(crate::Evidence::default(), &crate::SegmentList::default(), None).unwrap().0),
            (start, 47, false)
        );
    }
}
