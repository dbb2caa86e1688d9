//! Estimates the memory of a compaction, and fits it into a limit.

use crate::cleaner::{CleanJob, key_map};

/// A batch of the default maximum size and its rewritten copy, the output buffer, and the state of a codec.
const BUFFER_BYTES: usize = 4 << 20;
/// Longer keys, or ones that compress better, may need another pass.
const EXPECTED_KEY_BYTES_MAX: usize = 256;
const EXPECTED_COMPRESSION_MAX: usize = 4;
/// Up to this size, all of the dirty bytes are taken for keys.
const SMALL_LOG_BYTES: usize = 1 << 20;

/// The memory of one compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanMemory {
    pub(super) map_bytes: usize,
}

impl CleanMemory {
    #[must_use]
    pub fn bytes(self) -> usize {
        BUFFER_BYTES.saturating_add(self.map_bytes)
    }

    /// Shrinks the key map to fit. It keeps a quarter of a limit that the buffers would fill, so that passes stay few.
    /// A compaction can therefore exceed a limit below about 5.3 MiB.
    #[must_use]
    pub fn within(self, bytes_max: usize) -> CleanMemory {
        let left = bytes_max.saturating_sub(BUFFER_BYTES).max(bytes_max / 4);
        CleanMemory { map_bytes: self.map_bytes.min(left) }
    }
}

impl CleanJob {
    /// What it needs to finish in one pass, if every dirty record has another key.
    #[must_use]
    pub fn memory(&self) -> CleanMemory {
        let records = usize::try_from(self.end.minus(self.first_dirty).max(0)).unwrap_or(usize::MAX);
        let dirty = self.sources[self.first_dirty_source()..].iter();
        let dirty_bytes = dirty.fold(0, |sum: usize, source| sum.saturating_add(source.bytes as usize));
        let key_bytes = (dirty_bytes.saturating_mul(EXPECTED_COMPRESSION_MAX))
            .min(records.saturating_mul(EXPECTED_KEY_BYTES_MAX))
            .max(dirty_bytes.min(SMALL_LOG_BYTES));
        CleanMemory { map_bytes: records.saturating_mul(key_map::OVERHEAD_BYTES).saturating_add(key_bytes) }
    }
}
