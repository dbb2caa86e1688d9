//! The job that writes Kafka's checkpoint files of one log directory.

use crate::interface::operation::CheckpointRow;
use log::checkpoint::{Offsets, encode_offsets};
use log::{Disk, DiskError, DynDisk, ErrorKind};
use std::collections::BTreeMap;
use types::{Offset, Text, Uuid};

pub(crate) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(crate) const START_OFFSETS: &str = "log-start-offset-checkpoint";
pub(crate) const CLEANED: &str = "cleaner-offset-checkpoint";
pub(crate) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
/// The ids of the topics in the checkpoints, which hold only names. A deleted topic's name may have been reused.
pub(crate) const TOPICS: &str = ".vltava_topics";
/// A checkpoint of a million partitions with the longest names fits.
pub(crate) const SMALL_FILE_BYTES_MAX: usize = 512 << 20;

pub struct Checkpoint {
    pub(crate) disk: DynDisk,
    /// None if nothing has changed.
    pub(crate) rows: Option<Vec<CheckpointRow>>,
}

impl Checkpoint {
    /// Continues after any error but a disk failure: smaller files may still fit on a full disk.
    pub(crate) fn run(self) -> Vec<DiskError> {
        let Some(rows) = &self.rows else { return Vec::from_iter(self.probe().err()) };
        let above = |floor: Offset, of: fn(&CheckpointRow) -> Offset| {
            let rows = rows.iter().filter(|row| of(row) > floor);
            let offsets: Offsets = rows.map(|row| ((row.topic.clone(), row.partition.partition), of(row))).collect();
            encode_offsets(&offsets)
        };
        let all = Offset(i64::MIN);
        // The ids come last. With older ones, the offsets of a new topic are ignored, which is safe.
        let files: [(&str, &dyn Fn() -> Vec<u8>); 5] = [
            (RECOVERY_POINTS, &|| above(all, |row| row.recovery_point)),
            (START_OFFSETS, &|| above(Offset::ZERO, |row| row.log_start_offset)),
            (CLEANED, &|| above(Offset::ZERO, |row| row.cleaned_to)),
            (HIGH_WATERMARKS, &|| above(all, |row| row.high_watermark)),
            (TOPICS, &|| encode_ids(&rows.iter().map(|row| (row.topic.clone(), row.partition.topic)).collect())),
        ];
        let mut errors = Vec::new();
        for (name, encode) in files {
            errors.extend(self.disk.write_small(name, &encode(), false).err());
            if errors.last().is_some_and(|error| error.kind == ErrorKind::Failed) {
                break;
            }
        }
        errors
    }

    /// Rewrites one file, so that the failure of an idle disk is noticed.
    fn probe(&self) -> Result<(), DiskError> {
        self.disk.write_small(CLEANED, &self.disk.read_small(CLEANED, SMALL_FILE_BYTES_MAX)?, false)
    }
}

pub(crate) fn encode_ids(ids: &BTreeMap<Text, Uuid>) -> Vec<u8> {
    ids.iter().map(|(name, id)| format!("{id} {name}\n")).collect::<String>().into_bytes()
}
