//! A damaged log's leader epoch checkpoint, and how far a repair can trust it.
//!
//! No checksum covers `leader-epoch-checkpoint`, or the epoch in a batch. Where the two differ, either may be the damaged one. The
//! summary has a digest of the epochs below its end offset, so it decides:
//!
//! | Offsets | The checkpoint | A batch with another epoch |
//! |---|---|---|
//! | The summary confirms them, and this log is replicated and has written them | is `known` | is damaged |
//! | The summary confirms them, but they are an only replica's or Kafka's | `is_undamaged` | is judged by its neighbors |
//! | The summary contradicts the checkpoint | vouches for nothing | is judged by its neighbors |
//! | They are newer than the summary | `has` a batch, which needs a second witness | is judged by its neighbors |

use crate::epochs::{Epochs, KnownEpochs};
use crate::recovery::Trust;
use crate::recovery::audit::Audit;
use crate::recovery::summary::Summary;
use crate::segment::fingerprints::Anchor;
use record::Header;
use std::ops::Range;
use types::Offset;

#[derive(Clone, Debug, Default)]
pub(super) struct StoredEpochs {
    /// From the checkpoint and the segment list.
    pub known: KnownEpochs,
    undamaged: Range<Offset>,
    doubted_end: Offset,
}

impl StoredEpochs {
    /// `checkpoint` is the content of the file. The log must reach `required_end`.
    pub fn new(checkpoint: Epochs, audit: &Audit, trust: Trust, required_end: Offset) -> StoredEpochs {
        let unknown = |all| KnownEpochs { all, offsets: Range::default() };
        let Some(((all, end), summary)) = audit.confirmed_epochs(trust, &checkpoint).zip(audit.summary()) else {
            let doubted_end = audit.summary().map_or(Offset::ZERO, |it| it.end);
            return StoredEpochs { known: unknown(checkpoint), undamaged: Range::default(), doubted_end };
        };
        // A truncation may have replaced the uncommitted batches, and a power loss may have undone the entry of their epoch. If the
        // segment still has its listed size, a batch with an unexpected epoch counts as damaged. A false positive loses only
        // unsynced batches of a log that is damaged anyway (F1).
        let Summary { first, own_epochs_from, active, active_bytes, .. } = summary;
        let end = end.min(if audit.size(active) == Some(active_bytes.into()) { summary.end } else { required_end });
        let known = match audit.evidence.is_only_replica {
            true => unknown(checkpoint),
            false => KnownEpochs { all, offsets: first.max(own_epochs_from)..end },
        };
        StoredEpochs { known, undamaged: first..end, doubted_end: Offset::ZERO }
    }

    /// Whether it has the batch's epoch at its offset, and is not in doubt there.
    pub fn has(&self, batch: Anchor) -> bool {
        batch.offset >= self.doubted_end && self.known.all.at(batch.offset) == Some(batch.epoch)
    }

    pub fn is_undamaged(&self, offset: Offset) -> bool {
        self.undamaged.contains(&offset)
    }

    /// Takes in a verified batch that fills a hole. Returns whether the checkpoint must be written again.
    pub fn correct(&mut self, header: &Header) -> bool {
        let KnownEpochs { all, offsets } = &mut self.known;
        // Where the epochs are known, only compaction explains a difference, and it never starts an epoch too late.
        (!offsets.contains(&header.base_offset) || all.at(header.base_offset) > Some(header.leader_epoch))
            && all.correct(header)
    }
}
