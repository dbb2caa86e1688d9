//! How far each node has synced the committed metadata log. Any lower offset is true too, so the file is not synced, and a damaged
//! one counts as empty.

use crate::message::ReplicaKey;
use crate::storage::PARTITION_DIRECTORY;
use bytes::{Buf, BufMut};
use log::{Disk, DiskFile, DynDisk, Open};
use std::collections::BTreeMap;
use types::{NodeId, Offset, Uuid};

/// Beyond it, the node that is furthest behind is forgotten.
const NODES_MAX: usize = 1024;
const FILE_BYTES_MAX: usize = 32 * NODES_MAX;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acknowledged(BTreeMap<NodeId, (Uuid, Offset)>);

impl Acknowledged {
    pub fn of(&self, key: ReplicaKey) -> Offset {
        self.0.get(&key.id).filter(|(directory, _)| *directory == key.directory).map_or(Offset::ZERO, |(_, end)| *end)
    }

    /// Of a node's directories, the one that got furthest is kept.
    pub fn raise(&mut self, ReplicaKey { id, directory }: ReplicaKey, end: Offset) {
        if !directory.is_zero() && self.0.get(&id).is_none_or(|(_, known)| *known < end) {
            self.0.insert(id, (directory, end));
        }
        if self.0.len() > NODES_MAX
            && let Some((&last, _)) = self.0.iter().min_by_key(|(_, (_, end))| *end)
        {
            self.0.remove(&last);
        }
    }

    pub fn merge(&mut self, other: &Acknowledged) {
        other.0.iter().for_each(|(&id, &(directory, end))| self.raise(ReplicaKey { id, directory }, end));
    }

    /// What a leader lacks is lost for good, as after a restore, and must not count against any node.
    pub fn limit_to(&mut self, leader_end: Offset) {
        self.0.values_mut().for_each(|(_, end)| *end = leader_end.min(*end));
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        out.put_u16(u16::try_from(self.0.len()).expect("it is at most NODES_MAX"));
        self.0.iter().for_each(|(&id, &(directory, end))| encode_entry(out, ReplicaKey { id, directory }, end));
    }

    pub fn decode(bytes: &mut &[u8]) -> Option<Acknowledged> {
        let count = bytes.try_get_u16().ok().filter(|count| usize::from(*count) <= NODES_MAX)?;
        let entries = (0..count).map(|_| decode_entry(bytes).map(|(key, end)| (key.id, (key.directory, end))));
        entries.collect::<Option<_>>().map(Acknowledged)
    }

    pub fn load(disk: &DynDisk) -> Acknowledged {
        let bytes = disk.read_small(&path(), FILE_BYTES_MAX).unwrap_or_default();
        Acknowledged::decode(&mut &bytes[..]).filter(|it| bytes.starts_with(&it.with_checksum())).unwrap_or_default()
    }

    /// Overwrites the file in place. Replacing it would wait for a busy disk, on the thread that runs elections.
    pub fn store(&self, disk: &DynDisk) -> log::DiskResult<()> {
        disk.open(&path(), Open::Create)?.write_at(0, &[&self.with_checksum()])
    }

    fn with_checksum(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.encode(&mut bytes);
        bytes.put_u32(record::crc32c(&bytes));
        bytes
    }
}

fn path() -> String {
    format!("{PARTITION_DIRECTORY}/.vltava_acknowledged")
}

pub(crate) fn encode_entry(out: &mut Vec<u8>, key: ReplicaKey, end: Offset) {
    out.put_i32(key.id.0);
    out.put_slice(&key.directory.0);
    out.put_i64(end.0);
}

pub(crate) fn decode_entry(bytes: &mut &[u8]) -> Option<(ReplicaKey, Offset)> {
    let (id, directory) = (NodeId(bytes.try_get_i32().ok()?), Uuid(bytes.try_get_u128().ok()?.to_be_bytes()));
    Some((ReplicaKey { id, directory }, Offset(bytes.try_get_i64().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_file_counts_against_no_node() {
        let (disk, mut stored) = (log::MemoryDisk::new(1), Acknowledged::default());
        stored.raise(ReplicaKey { id: NodeId(1), directory: Uuid([1; 16]) }, Offset(7));
        disk.create_folder(PARTITION_DIRECTORY).expect("the disk works");
        for position in 0..stored.with_checksum().len() as u64 {
            stored.store(&DynDisk::new(&disk)).expect("the disk works");
            assert_eq!(Acknowledged::load(&DynDisk::new(&disk)), stored);
            disk.rot(&path(), position, 1);
            assert_eq!(Acknowledged::load(&DynDisk::new(&disk)), Acknowledged::default());
        }
    }
}
