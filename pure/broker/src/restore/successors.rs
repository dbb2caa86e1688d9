//! What the backups after the restored one show of the recoveries and restores since then.

use super::read_intact;
use crate::recovery::SKIPPED_PRODUCER_IDS;
use crate::takeover::image_of;
use metadata::Image;
use metadata::backup_history::FORK_OFFSETS;
use remote::Bucket;
use types::ProducerId;

pub(super) struct Successors {
    /// The metadata offsets from here on belong to a later restore, or to a recovery without a readable backup. Any other recovery
    /// continues the manifests, so they can be rewound across it.
    pub superseded_at: i64,
    /// The offset of the newest readable backup.
    known_offset: i64,
    /// The highest of all readable backups.
    next_producer_id: ProducerId,
}

impl Successors {
    /// `later` has the offsets and keys of the backups after `image`, newest first. One per lineage is read.
    pub fn read(bucket: &dyn Bucket, image: &Image, later: &[(i64, String)]) -> Result<Successors, String> {
        let mut found = Successors {
            superseded_at: lineage_end(image.offset),
            known_offset: image.offset,
            next_producer_id: image.next_producer_id(),
        };
        let mut last_read = i64::MAX;
        for (offset, key) in later {
            if lineage_end(*offset) > last_read {
                continue;
            }
            let Some(backup) = read_intact(bucket, key)? else { continue };
            let Ok(successor) = image_of(backup.records) else { continue };
            last_read = *offset;
            found.known_offset = found.known_offset.max(*offset);
            found.next_producer_id = found.next_producer_id.max(successor.next_producer_id());
            if successor.restored_offset() == image.restored_offset() {
                found.superseded_at = found.superseded_at.max(lineage_end(*offset));
            }
        }
        Ok(found)
    }

    /// At least the first id of every cluster up to `newest_offset`. Each fork without a readable backup has skipped ahead too.
    pub fn next_producer_id(&self, newest_offset: i64) -> ProducerId {
        let unknown_forks = lineage_end(newest_offset.saturating_sub(self.known_offset)) / FORK_OFFSETS;
        ProducerId(self.next_producer_id.0.saturating_add(unknown_forks.saturating_mul(SKIPPED_PRODUCER_IDS)))
    }
}

/// The metadata offsets from here on belong to a later recovery or restore.
fn lineage_end(offset: i64) -> i64 {
    offset.saturating_add(FORK_OFFSETS / 2)
}
