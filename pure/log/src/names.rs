//! Kafka's file names in a partition directory: a 20-digit base offset and a suffix.

use types::Offset;

pub(crate) const LOG: &str = "log";
pub(crate) const INDEX: &str = "index";
pub(crate) const TIMEINDEX: &str = "timeindex";
pub(crate) const TXNINDEX: &str = "txnindex";
pub(crate) const SNAPSHOT: &str = "snapshot";
/// The digests of the segment's blocks.
pub(crate) const BLOCKS: &str = "vltava_blocks";
/// Those that a scrub is collecting.
pub(crate) const STAGED_BLOCKS: &str = "vltava_blocks.tmp";
/// A marker file: the offsets from the one that it holds up to this segment were compacted away, not lost.
pub(crate) const GAP: &str = "vltava_gap";
/// An empty marker file: the log may start at this offset, below its first segment, because those records are remote.
pub(crate) const REMOTE: &str = "vltava_remote";
/// An empty marker file: Kafka wrote this partition last, and it is not recovered yet.
pub(crate) const INHERITED: &str = "vltava_inherited";
/// When the records with old timestamps arrived.
pub(crate) const ARRIVALS: &str = "vltava_arrivals";
/// An empty marker file: a write of the arrivals has failed, so they may lack records below the recovery point.
pub(crate) const UNWRITTEN_ARRIVALS: &str = "vltava_unwritten_arrivals";
/// The subdirectory in which remote records are assembled before they become local segments again.
pub(crate) const RECALL: &str = "vltava_recall";
/// An empty file that the operator creates: the next recovery accepts the loss of missing and damaged records, and removes it.
pub(crate) const ACCEPT_LOSS: &str = "vltava_accept_loss";
/// A backup of the segment, which the operator has put beside it.
pub(crate) const RESTORE: &str = "vltava_restore";
/// The segment list may predate a rewrite of the segment.
pub(crate) const REWRITTEN: &str = "vltava_rewritten";
/// Batches that were taken out of the log and kept for the operator.
pub(crate) const QUARANTINED: &str = ".quarantined";
/// Waits for `file.delete.delay.ms` to be removed.
pub(crate) const DELETED: &str = ".deleted";
/// The suffix of a deleted partition's directory.
pub const DELETED_DIRECTORY_SUFFIX: &str = "-delete";
/// A segment that compaction is still writing.
pub(crate) const CLEANED: &str = ".cleaned";
/// A cleaned segment that is ready to replace its sources.
pub(crate) const SWAP: &str = ".swap";
pub(crate) const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";

/// The files of one segment. The segment exists if the first of them does.
pub(crate) const SEGMENT_SUFFIXES: [&str; 7] = [LOG, INDEX, TIMEINDEX, TXNINDEX, SNAPSHOT, GAP, BLOCKS];

pub(crate) fn path(directory: &str, base: Offset, suffix: &str) -> String {
    format!("{directory}/{:020}.{suffix}", base.0)
}

/// The offset and the suffix of `00000000000000000042.log`; the suffix keeps an ending such as `.deleted`.
pub(crate) fn parse(name: &str) -> Option<(Offset, &str)> {
    let (digits, suffix) = name.split_once('.')?;
    if digits.len() != 20 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some((Offset(digits.parse().ok()?), suffix))
}
