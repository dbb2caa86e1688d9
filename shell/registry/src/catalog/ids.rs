//! Chooses the next id. Ids are unique across contexts, so a client that omits its context never gets a wrong schema.

use super::Catalog;
use crate::History;
use crate::records::Checkpoint;

/// A restore, or the deletion of the topic, can lose the last registrations while records with their ids survive in other topics.
const SKIPPED_IDS: i32 = 1_000_000;
/// The start of 2026.
const EPOCH_MS: i64 = 1_767_225_600_000;

impl Catalog {
    /// The state of the ids once the cluster's history is taken into account.
    pub(crate) fn checkpoint(&self, history: &History) -> Checkpoint {
        let restore = history.restored_at_ms.filter(|at_ms| Some(*at_ms) != self.ids.restored_at);
        let skipped = restore
            .map_or(0, |at_ms| self.skipped_for_restore(at_ms))
            .saturating_add(self.skipped_for_replacements(history));
        Checkpoint {
            last_id: self.ids.last_id.saturating_add(skipped).max(self.inherited_id),
            restored_at: restore.or(self.ids.restored_at),
            replacements: Some(history.replacements),
            topic_id: history.topic_id.clone(),
            nonce: 0,
        }
    }

    /// Each topic that existed in between has had a range of its own.
    fn skipped_for_replacements(&self, history: &History) -> i32 {
        let is_copy = self.ids.topic_id.as_ref().zip(history.topic_id.as_ref()).is_some_and(|(was, is)| was != is);
        let count = history.replacements.saturating_sub(self.ids.replacements.unwrap_or(0)).max(is_copy.into());
        i32::try_from(count).unwrap_or(i32::MAX).saturating_mul(SKIPPED_IDS)
    }

    fn skipped_for_restore(&self, at_ms: i64) -> i32 {
        // A second restore from the same backup must also skip what the first one went on to issue: an id per second.
        let written_ms = self.all_versions().map(|(_, version)| version.timestamp_ms).fold(EPOCH_MS, i64::max);
        let seconds = i32::try_from(at_ms.saturating_sub(written_ms) / 1000).unwrap_or(0);
        SKIPPED_IDS.saturating_add(seconds.max(0))
    }

    pub(super) fn put_checkpoint(&mut self, checkpoint: Checkpoint) {
        self.ids = Checkpoint {
            last_id: self.ids.last_id.max(checkpoint.last_id),
            replacements: checkpoint.replacements.or(self.ids.replacements),
            topic_id: checkpoint.topic_id.or(self.ids.topic_id.take()),
            ..checkpoint
        };
    }

    /// Continues the ids of a catalog that this one replaces, because records may still use them.
    pub(crate) fn continue_ids(&mut self, previous: &Catalog) {
        self.inherited_id = previous.ids.last_id.max(previous.inherited_id);
    }
}
