//! Restarts a log behind records that are in remote storage, without downloading them.

use crate::config::Origin;
use crate::discard::{Reason, Span};
use crate::disk::Disk;
use crate::epochs::Epochs;
use crate::error::Error;
use crate::log::Log;
use crate::names;
use crate::producers::producer_snapshot;
use crate::segment::Segment;
use crate::segment::txn_index::AbortedRange;
use record::{EndTransaction, Rules, Template};
use types::{ErrorCode, LeaderEpoch, Now, Offset};

/// The state of a log at `end`, whose records from `start` on are remote.
#[derive(Clone, Copy, Debug)]
pub struct Resume<'a> {
    pub start: Offset,
    pub end: Offset,
    /// A producer snapshot, or empty.
    pub producers: &'a [u8],
    /// Those from `end` on are ignored.
    pub epochs: &'a [(LeaderEpoch, Offset)],
}

impl Log {
    /// Discards all local records. A failure or crash leaves an empty log at `start`, never one that starts at `end`.
    pub fn discard_and_resume(&mut self, now: Now, resume: &Resume<'_>, reason: Reason) -> Result<(), Error> {
        let permit = self.authorize(now, Span::All { restart_at: resume.end.max(resume.start) }, reason)?;
        let Resume { start, end, .. } = *resume;
        self.evict_all_chunks();
        self.truncate_fully(now, start, &permit)?;
        if end <= start {
            return Ok(());
        }
        self.create_directory()?;
        self.durability.start_changed();
        self.persist_start()?;
        self.mark_remote_start(Some(start))?;
        let producers = producer_snapshot::decode(resume.producers.to_vec()).unwrap_or_default();
        let epochs = Epochs::from_entries(resume.epochs.iter().copied().filter(|(_, first)| *first < end));
        let directory = self.identity.folder.clone();
        self.durability.invalidate_epochs();
        self.disk.write_small(
            &names::path(&directory, end, names::SNAPSHOT),
            &producer_snapshot::encode(&producers),
            true,
        )?;
        self.disk.write_small(&format!("{directory}/{}", names::LEADER_EPOCH_CHECKPOINT), &epochs.encode(), true)?;
        self.disk.rename(&names::path(&directory, start, names::LOG), &names::path(&directory, end, names::LOG))?;
        self.segments = vec![Segment::new(end, now.wall)];
        (self.end, self.high_watermark, self.producers, self.epochs) = (end, end, producers, epochs);
        self.durability.reset(end);
        self.durability.epochs_written();
        self.producer_schedule.snapshot_taken(end);
        Ok(self.disk.sync_folder(&directory)?)
    }

    /// Writes the markers of the transactions that began below `uploaded` and are still open here. Only decided records are
    /// uploaded, so those markers existed and were lost. `aborted` are the transactions of the last remote segment.
    pub fn end_uploaded_transactions(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        uploaded: Offset,
        aborted: &[AbortedRange],
    ) -> Result<(), Error> {
        let open = self.producers.iter().filter(|(_, it)| it.transaction_start.is_some_and(|first| first < uploaded));
        let open: Vec<_> = open.map(|(id, producer)| (id, producer.epoch, producer.coordinator_epoch)).collect();
        for (producer_id, producer_epoch, coordinator_epoch) in open {
            let commit = !aborted.iter().any(|it| it.producer_id == producer_id && it.last_offset >= uploaded);
            let template = Template { producer_id, producer_epoch, ..Template::default() };
            let marker = EndTransaction { commit, coordinator_epoch }.batch(template, now.wall);
            let mut batches = record::validate(marker, &Rules { now: now.wall, ..Rules::default() })
                .map_err(|rejected| Error::refused(ErrorCode::UNKNOWN_SERVER_ERROR, rejected.message))?;
            self.append(now, &mut batches, epoch, Origin::Coordinator)?;
        }
        Ok(())
    }
}
