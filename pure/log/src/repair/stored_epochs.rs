//! A damaged log's leader epochs, and how far a repair can trust them.
//!
//! Those of an [epoch history](crate::epoch_history) are all `known`. Without one, either `leader-epoch-checkpoint` or a batch may be
//! what is damaged. The summary has a digest of the epochs below its end offset, so it decides:
//!
//! | Offsets | The checkpoint | A batch with another epoch |
//! |---|---|---|
//! | The summary confirms them, and this log is replicated and has written them | is `known` | is damaged |
//! | The summary confirms them, but they are an only replica's or Kafka's | `is_undamaged` | is judged by its neighbors |
//! | The summary contradicts the checkpoint | vouches for nothing | is judged by its neighbors |
//! | They are newer than the summary | `has` a batch, which needs a second witness | is judged by its neighbors |

use crate::disk::Disk;
use crate::epoch_history::file::{Serial, Stored};
use crate::epochs::{Epochs, KnownEpochs};
use crate::error::Error;
use crate::names;
use crate::recovery::audit::Audit;
use crate::recovery::summary::Summary;
use crate::segment::PartitionDir;
use crate::segment::fingerprints::Anchor;
use crate::segment::leftovers::Contents;
use record::Header;
use std::ops::Range;
use types::Offset;

#[derive(Clone, Debug, Default)]
pub(super) struct StoredEpochs {
    pub known: KnownEpochs,
    undamaged: Range<Offset>,
    doubted_end: Offset,
    /// That of the history, if they are from one.
    gap_end: Option<Offset>,
}

impl StoredEpochs {
    pub fn of_history(history: &Stored) -> StoredEpochs {
        let (known, gap_end) = (history.known(), Some(history.gap_end));
        StoredEpochs { undamaged: Offset::ZERO..known.offsets.end, known, doubted_end: Offset::ZERO, gap_end }
    }

    /// The log must reach `required_end`.
    pub fn of_checkpoint(checkpoint: Epochs, audit: &Audit, required_end: Offset) -> StoredEpochs {
        let confirming = audit.summary().filter(|it| it.confirms(&checkpoint));
        let mut stored = StoredEpochs::default();
        stored.known.all = checkpoint;
        let Some(Summary { first, end, own_epochs_from, active, active_bytes, .. }) = confirming else {
            return StoredEpochs { doubted_end: audit.summary().map_or(Offset::ZERO, |it| it.end), ..stored };
        };
        // A truncation may have replaced the uncommitted batches, and a power loss may have undone the entry of their epoch. If the
        // segment still has its listed size, a batch with an unexpected epoch counts as damaged. A false positive loses only
        // unsynced batches of a log that is damaged anyway (F1).
        let end = if audit.size(active) == Some(active_bytes.into()) { end } else { end.min(required_end) };
        if !audit.evidence.is_only_replica {
            stored.known.offsets = first.max(own_epochs_from)..end;
        }
        StoredEpochs { undamaged: first..end, ..stored }
    }

    /// Whether it has the batch's epoch at its offset, and is not in doubt there.
    pub fn has(&self, batch: Anchor) -> bool {
        batch.offset >= self.doubted_end && self.known.all.at(batch.offset) == Some(batch.epoch)
    }

    pub fn is_undamaged(&self, offset: Offset) -> bool {
        self.undamaged.contains(&offset)
    }

    /// Takes in a verified batch that fills a hole. Returns whether the epochs must be written again.
    pub fn correct(&mut self, header: &Header) -> bool {
        let KnownEpochs { all, offsets } = &mut self.known;
        // Where the epochs are known, only compaction explains a difference, and it never starts an epoch too late.
        (!offsets.contains(&header.base_offset) || all.at(header.base_offset) > Some(header.leader_epoch))
            && all.correct(header)
    }

    /// Durably replaces the files that they are from.
    pub fn write(&self, dir: PartitionDir<'_>, contents: &Contents) -> Result<(), Error> {
        let KnownEpochs { all, offsets } = &self.known;
        if let Some(gap_end) = self.gap_end {
            let history = Stored { epochs: all.clone(), own_epochs_from: offsets.start, gap_end };
            dir.disk.write_small(&Serial::after(&contents.histories).path(dir.path), &history.encode(), true)?;
        }
        Ok(dir.disk.write_small(&format!("{}/{}", dir.path, names::LEADER_EPOCH_CHECKPOINT), &all.encode(), true)?)
    }
}
