//! Metadata snapshots in Kafka's format (KIP-630). Each `<end offset>-<epoch>.checkpoint` file has a header with the
//! voters, the controller's records, and a footer that marks it as complete.

use crate::control::{self, Control};
use crate::message::SnapshotId;
use crate::offline::Stored;
use crate::storage::PARTITION_DIRECTORY;
use crate::voters::VoterSet;
use bytes::Bytes;
use log::{Disk, DiskResult, DynDisk, ErrorKind};
use record::{Batches, Builder, ControlType, Header, Template};
use types::{LeaderEpoch, Offset, Text, Timestamp};

const SUFFIX: &str = ".checkpoint";
/// The size at which a snapshot's batch is closed.
const BATCH_BYTES: usize = 1 << 20;
/// The maximum size of a snapshot.
pub(crate) const BYTES_MAX: usize = 1 << 30;

/// Writes a snapshot on any thread. `Quorum::finish_snapshot` takes the result.
pub struct SnapshotWriter {
    pub(crate) disk: DynDisk,
    pub(crate) id: SnapshotId,
    /// Empty for a static quorum.
    pub(crate) voters: VoterSet,
    pub(crate) timestamp: Timestamp,
}

/// The result of a `SnapshotWriter`.
#[derive(Debug)]
pub struct WrittenSnapshot {
    pub(crate) id: SnapshotId,
    pub(crate) names_voters: bool,
    pub(crate) result: DiskResult<()>,
}

impl SnapshotWriter {
    #[must_use]
    pub fn disk(&self) -> &DynDisk {
        &self.disk
    }

    /// Blocks on the disk.
    pub fn write(self, records: impl IntoIterator<Item = Bytes>) -> WrittenSnapshot {
        let bytes = encode(self.id, &self.voters, self.timestamp, records);
        let result = self.disk.write_small(&path(self.id), &bytes, true);
        WrittenSnapshot { id: self.id, names_voters: !self.voters.is_empty(), result }
    }
}

pub(crate) fn path(id: SnapshotId) -> String {
    path_in(PARTITION_DIRECTORY, id)
}

pub(crate) fn path_in(directory: &str, id: SnapshotId) -> String {
    format!("{directory}/{:020}-{:010}{SUFFIX}", id.end_offset.0, id.epoch.0)
}

fn parse(name: &str) -> Option<SnapshotId> {
    let (offset, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let digits = |text: &str, count| text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit());
    if !digits(offset, 20) || !digits(epoch, 10) {
        return None;
    }
    Some(SnapshotId { end_offset: Offset(offset.parse().ok()?), epoch: LeaderEpoch(epoch.parse().ok()?) })
}

/// The stored snapshots, oldest first.
pub(crate) fn list(disk: &DynDisk) -> Result<Vec<SnapshotId>, String> {
    match disk.list(PARTITION_DIRECTORY) {
        Ok(names) => {
            let mut ids: Vec<SnapshotId> = names.iter().filter_map(|name| parse(name)).collect();
            ids.sort();
            Ok(ids)
        }
        Err(error) if error.kind == ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error.to_string()),
    }
}

pub(crate) fn encode(
    id: SnapshotId,
    voters: &VoterSet,
    last_timestamp: Timestamp,
    records: impl IntoIterator<Item = Bytes>,
) -> Vec<u8> {
    let mut out = Vec::new();
    let mut next = Offset::ZERO;
    let template = |base_offset| Template { base_offset, leader_epoch: id.epoch, ..Template::default() };
    let mut header = vec![Control::SnapshotHeader { last_timestamp }];
    if !voters.is_empty() {
        header.extend([Control::KRaftVersion, Control::Voters(voters.clone())]);
    }
    out.extend_from_slice(&control::batch(template(next), last_timestamp, &header));
    next = next.plus(i64::try_from(header.len()).expect("three at most"));
    let mut builder = Builder::new(template(next));
    for record in records {
        builder.append(last_timestamp, None, Some(&record), &[]);
        if builder.size_bytes() >= BATCH_BYTES {
            next = next.plus(i64::from(builder.count()));
            out.extend_from_slice(&std::mem::replace(&mut builder, Builder::new(template(next))).finish());
        }
    }
    if !builder.is_empty() {
        next = next.plus(i64::from(builder.count()));
        out.extend_from_slice(&builder.finish());
    }
    out.extend_from_slice(&control::batch(template(next), last_timestamp, &[Control::SnapshotFooter]));
    out
}

/// Whether every batch has its checksum, and the last one can be the footer.
pub(crate) fn is_intact(bytes: &[u8]) -> bool {
    let intact = |(header, batch)| record::crc_matches(batch).then_some(header);
    let headers: Option<Vec<Header>> = Batches::new(bytes).map(|batch| batch.ok().and_then(intact)).collect();
    matches!(headers.as_deref(), Some([_, .., last]) if last.attributes.is_control())
}

/// Decodes a snapshot. One without a footer is incomplete.
pub(crate) fn decode(id: SnapshotId, bytes: &[u8], listener: Option<&Text>) -> Result<Stored, String> {
    let mut content = Stored { end: id, ..Stored::EMPTY };
    let mut kinds = Vec::new();
    for batch in Batches::new(bytes) {
        let (header, batch) = batch.map_err(|error| error.to_string())?;
        if !record::crc_matches(batch) {
            return Err(format!("checksum mismatch in the batch at offset {}", header.base_offset));
        }
        kinds.extend(content.read_batch(&header, batch, listener)?);
    }
    if kinds.first() != Some(&ControlType::SnapshotHeader) || kinds.last() != Some(&ControlType::SnapshotFooter) {
        return Err("the snapshot header or footer is missing".to_owned());
    }
    Ok(content)
}

/// The controller's records in a file with the snapshot format, such as Kafka's `bootstrap.checkpoint`.
pub fn snapshot_records(bytes: &[u8]) -> Result<Vec<Bytes>, String> {
    Ok(decode(SnapshotId::START, bytes, None)?.records)
}

/// Reads and decodes a snapshot file.
pub(crate) fn load(disk: &DynDisk, id: SnapshotId, listener: Option<&Text>) -> Result<Stored, String> {
    let path = path(id);
    let bytes = disk.read_small(&path, BYTES_MAX).map_err(|error| error.to_string())?;
    decode(id, &bytes, listener).map_err(|why| format!("{} is corrupt: {why}", disk.describe(&path)))
}
