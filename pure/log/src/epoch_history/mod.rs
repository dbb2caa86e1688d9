//! The epoch history: a checksummed copy of a replicated log's leader epochs, which is durable before the batches that it describes
//! are written.
//!
//! # Problem
//!
//! Replicas compare their logs by leader epochs, so a wrong one can win an election or hide a divergence. No checksum covers the epoch
//! in a batch, or `leader-epoch-checkpoint`, and a power loss can keep a batch but lose its entry in that file. A batch that has taken
//! on its neighbor's epoch then looks exactly like a producer's retry to the next leader.
//!
//! # Invariant
//!
//! Every batch in the log's files has the epoch that the newest history lists for its offset, whichever writes a crash has kept.
//! So recovery looks the epochs up, and a batch with another one is damaged. The history may list epochs beyond the end of the log.
//!
//! An append that the durable history does not describe first replaces it, which blocks. To avoid that, the log's owner calls
//! [`Log::prepare_append`] or [`Log::prepare_fetched`], and holds the append until a [`SyncHistories`] job has run. One job serves
//! all partitions of a failover.
//!
//! # Example
//!
//! | Step | Log end offset | Durable history |
//! |---|---|---|
//! | The log has records of epoch 1 | 20 | 1 from 0 |
//! | It leads in epoch 3, and a write is held | 20 | 1 from 0, 3 from 20 |
//! | It is deposed first. The next leader has more records of epoch 1, so they are held too | 20 | 1 from 0, 4 from 25 |
//! | They are appended | 30 | 1 from 0, 4 from 25 |

pub(crate) mod file;
mod job;

use crate::disk::{Disk, DiskResult};
use crate::epochs::Epochs;
use crate::error::Error;
use crate::log::Log;
use file::{Serial, Stored};
use record::Header;
use types::{LeaderEpoch, Offset};

pub use job::{SyncHistories, Unsynced};

/// Only a log that has history files has one.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// In order. The older ones are removed once the last is durable.
    files: Vec<Serial>,
    gap_end: Offset,
    newest: Newest,
}

/// How the newest file relates to the log's epochs.
#[derive(Debug, Default)]
enum Newest {
    /// It is durable, and lists no others.
    Current,
    /// It describes the batches, but may not be durable, or list epochs that the next batches would contradict.
    #[default]
    Outdated,
    /// It was written for the next append.
    Ahead(Epochs, Progress),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Written,
    Syncing,
    Durable,
    /// The append tries again, and reports the error.
    Failed,
}

/// What the history must say before some batches are appended.
pub(crate) struct Needed {
    epochs: Epochs,
    /// The offset after those batches.
    end: Offset,
    gap_end: Offset,
}

impl History {
    /// For a log that was recovered with `stored`, the last of `files`.
    pub(crate) fn recovered(files: Vec<Serial>, stored: &Stored, is_current: bool) -> History {
        History { files, gap_end: stored.gap_end, newest: if is_current { Newest::Current } else { Newest::Outdated } }
    }

    /// `None` unless the newest file was written for such an append.
    fn progress_of(&self, needed: &Needed) -> Option<Progress> {
        let Newest::Ahead(epochs, progress) = &self.newest else { return None };
        let begun = &epochs.entries()[..epochs.entries().partition_point(|(_, start)| *start < needed.end)];
        // Retention may have removed the first epochs since.
        (begun.ends_with(needed.epochs.entries()) && needed.gap_end <= self.gap_end).then_some(*progress)
    }
}

impl Log {
    /// Only a log that is compared with others needs a history. One that has it keeps it up to date.
    pub fn set_replicated(&mut self, is_replicated: bool) {
        self.gate.peers.is_replicated = is_replicated;
    }

    /// Whether the leader can append in `epoch` without blocking. If not, the log `awaits_history`.
    pub fn prepare_append(&mut self, epoch: LeaderEpoch) -> bool {
        self.needed_to_lead(epoch, self.end.next()).is_none_or(|needed| self.prepare_history(needed))
    }

    /// Whether a prepared append waits for a job.
    #[must_use]
    pub fn awaits_history(&self) -> bool {
        self.history
            .as_ref()
            .is_some_and(|it| matches!(it.newest, Newest::Ahead(_, Progress::Written | Progress::Syncing)))
    }

    /// For a [`SyncHistories`] job. Pass its result to `history_synced`.
    pub fn take_unsynced_history(&mut self) -> Option<Unsynced> {
        let History { files, newest: Newest::Ahead(_, progress @ Progress::Written), .. } =
            &mut **self.history.as_mut()?
        else {
            return None;
        };
        *progress = Progress::Syncing;
        let (folder, is_first) = (self.identity.folder.clone(), self.durability.is_directory_unsynced());
        Some(Unsynced { folder, serial: *files.last()?, is_first })
    }

    /// No effect if the log has written another history since.
    pub fn history_synced(&mut self, synced: &Unsynced, result: &DiskResult<()>) {
        let Some(History { files, newest: Newest::Ahead(_, progress @ Progress::Syncing), .. }) =
            self.history.as_deref_mut().filter(|it| it.files.last() == Some(&synced.serial))
        else {
            return;
        };
        *progress = if result.is_ok() { Progress::Durable } else { Progress::Failed };
        if result.is_ok() {
            files.retain(|it| *it == synced.serial || self.disk.remove(&it.path(&self.identity.folder)).is_err());
        }
    }

    /// `None` if the history already describes records of `epoch` up to `end`.
    pub(crate) fn needed_to_lead(&self, epoch: LeaderEpoch, end: Offset) -> Option<Needed> {
        (!self.is_history_ready(epoch)).then(|| {
            let mut epochs = self.epochs.clone();
            epochs.assign(epoch, self.end);
            Needed { epochs, end, gap_end: Offset::ZERO }
        })
    }

    /// `None` if the history already describes these batches.
    pub(crate) fn needed_to_copy<'a>(&self, headers: impl Iterator<Item = &'a Header> + Clone) -> Option<Needed> {
        if headers.clone().all(|header| self.is_history_ready(header.leader_epoch)) {
            return None;
        }
        let mut needed = Needed { epochs: self.epochs.clone(), end: self.end, gap_end: Offset::ZERO };
        for header in headers {
            if needed.epochs.observe(header.leader_epoch, needed.end, header.base_offset)
                && header.base_offset > needed.end
            {
                needed.gap_end = header.base_offset;
            }
            needed.end = header.next_offset();
        }
        Some(needed)
    }

    /// Makes the history durable, unless a job has done that. The batches must be written next, or `outdate_history` called.
    pub(crate) fn secure_history(&mut self, needed: Needed) -> Result<(), Error> {
        let latest = needed.epochs.latest();
        match self.history.as_ref().and_then(|history| history.progress_of(&needed)) {
            Some(Progress::Durable) => {}
            Some(Progress::Written | Progress::Syncing | Progress::Failed) | None => {
                types::mark!("append-syncs-epoch-history");
                self.write_history(needed)?;
                self.sync_history()?;
            }
        }
        if let Some(history) = &mut self.history
            && matches!(&history.newest, Newest::Ahead(epochs, _) if epochs.latest() == latest)
        {
            history.newest = Newest::Current;
        }
        Ok(())
    }

    /// Replaces an existing history after the log has learned of earlier epochs. Blocks.
    pub(crate) fn replace_history(&mut self) -> Result<(), Error> {
        if self.history.is_none() {
            return Ok(());
        }
        self.secure_history(Needed { epochs: self.epochs.clone(), end: Offset(i64::MAX), gap_end: Offset::ZERO })
    }

    /// Syncs a history that an append is waiting for. Blocks.
    pub(crate) fn sync_history(&mut self) -> Result<(), Error> {
        if let Some(Newest::Ahead(_, progress @ Progress::Syncing)) = self.history.as_mut().map(|it| &mut it.newest) {
            *progress = Progress::Written;
        }
        let Some(history) = self.take_unsynced_history() else { return Ok(()) };
        let job = SyncHistories { disk: self.disk.clone(), histories: vec![history.clone()] };
        let result = job.run().pop().expect("each history has a result");
        self.history_synced(&history, &result);
        Ok(result?)
    }

    /// The log has dropped its last epochs, which the history still lists.
    pub(crate) fn outdate_history(&mut self) {
        if let Some(history) = self.history.as_mut().filter(|it| matches!(it.newest, Newest::Current)) {
            history.newest = Newest::Outdated;
        }
    }

    /// The caller must sync the directory before the log gets other epochs.
    pub(crate) fn remove_history(&mut self) -> Result<(), Error> {
        // Oldest first, so that none of them is ever the newest again.
        for serial in self.history.iter().flat_map(|history| &history.files) {
            self.disk.remove(&serial.path(&self.identity.folder))?;
        }
        self.history = None;
        Ok(())
    }

    /// Whether batches of `epoch` need no new history.
    pub(crate) fn is_history_ready(&self, epoch: LeaderEpoch) -> bool {
        match &self.history {
            Some(history) => {
                matches!(history.newest, Newest::Current) && self.epochs.latest().unwrap_or(LeaderEpoch::NONE) >= epoch
            }
            None => !self.gate.peers.is_replicated,
        }
    }

    pub(crate) fn prepare_history(&mut self, needed: Needed) -> bool {
        match self.history.as_ref().and_then(|history| history.progress_of(&needed)) {
            Some(progress) => matches!(progress, Progress::Durable | Progress::Failed),
            // The append reports the error.
            None => self.write_history(needed).is_err(),
        }
    }

    fn write_history(&mut self, Needed { epochs, gap_end, .. }: Needed) -> Result<(), Error> {
        self.create_directory()?;
        let history = self.history.get_or_insert_default();
        let stored = Stored { epochs, own_epochs_from: self.own_epochs_from, gap_end: gap_end.max(history.gap_end) };
        let serial = Serial::after(&history.files);
        history.newest = Newest::Outdated;
        let path = serial.path(&self.identity.folder);
        let written = self.disk.preferred().write_small(&path, &stored.encode(), false);
        // A failed write may leave the file.
        history.files.extend((written.is_ok() || self.disk.exists(&path)).then_some(serial));
        written?;
        (history.gap_end, history.newest) = (stored.gap_end, Newest::Ahead(stored.epochs, Progress::Written));
        Ok(())
    }
}
