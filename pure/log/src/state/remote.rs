//! What a log knows of its records in remote storage.

use crate::chunk::Chunk;
use std::collections::BTreeMap;
use types::Offset;

pub(crate) struct RemoteState {
    /// The offset in the name of the marker file. Without one, recovery starts the log at its first segment.
    pub marker: Option<Offset>,
    /// Everything below is durably recorded in remote storage.
    pub uploaded: Offset,
    /// Local retention keeps the segments from here on, although they are uploaded.
    pub unverified_from: Option<Offset>,
    /// The least compaction lag of a log with transactional producers or group offsets.
    pub restore_lag_ms: u64,
    /// Compaction keeps the tombstones and transaction markers from here on.
    pub tombstones_from: Option<Offset>,
    pub has_begun_recall: bool,
    /// By base offset.
    pub chunks: BTreeMap<Offset, Chunk>,
}
