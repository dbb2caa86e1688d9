//! Chooses the next id. Ids are unique across contexts, so a client that omits its context never gets a wrong schema.

use super::Catalog;
use crate::records::Checkpoint;

/// A restore can lose the last registrations while records with their ids survive in other topics.
const SKIPPED_IDS: i32 = 1_000_000;
/// The start of 2026.
const EPOCH_MS: i64 = 1_767_225_600_000;

impl Catalog {
    /// The state of the ids once the cluster's last restore is taken into account.
    pub(crate) fn checkpoint(&self, restored_at_ms: Option<i64>) -> Checkpoint {
        let Some(at_ms) = restored_at_ms.filter(|_| restored_at_ms != self.restored_at) else {
            return Checkpoint { last_id: self.last_id, restored_at: self.restored_at, nonce: 0 };
        };
        // A second restore from the same backup must also skip what the first one went on to issue: an id per second.
        let written_ms = self.all_versions().map(|(_, version)| version.timestamp_ms).fold(EPOCH_MS, i64::max);
        let seconds = i32::try_from(at_ms.saturating_sub(written_ms) / 1000).unwrap_or(0);
        let last_id = self.last_id.saturating_add(SKIPPED_IDS).saturating_add(seconds.max(0));
        Checkpoint { last_id, restored_at: restored_at_ms, nonce: 0 }
    }

    /// Continues the ids of a catalog that this one replaces, because records may still use them.
    pub(crate) fn continue_ids(&mut self, previous: &Catalog) {
        self.last_id = self.last_id.max(previous.last_id);
    }
}
