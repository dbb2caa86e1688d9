//! Reads the marker files in which formats 1 to 3 held a directory's state. The first state file replaces them.

use super::scan::ReplicaDir;
use super::{Header, Joining, Recovery};
use log::{Disk, DiskResult, DynDisk};
use std::collections::{BTreeMap, BTreeSet};
use types::{Text, TopicId, Uuid};

/// The ids of the topics in Kafka's checkpoints. While it exists, the markers are current even beside a state file.
pub(super) const TOPICS: &str = ".vltava_topics";
const BOOT: &str = ".vltava_boot";
const TAKEOVER: &str = ".vltava_takeover";
const DIRECTORIES: &str = ".vltava_directories";
const NEWCOMER: &str = ".vltava_newcomer";
const REPLACING: &str = ".vltava_replacing_voter";

#[derive(Debug)]
pub(super) struct Markers {
    /// Without the ids from `meta.properties`.
    pub header: Header,
    pub topics: Option<BTreeMap<Text, TopicId>>,
    /// Vltava has finished recovery here at least once.
    pub has_run: bool,
}

impl Markers {
    pub fn read(disk: &DynDisk) -> DiskResult<Markers> {
        let boot = super::read(disk, BOOT)?;
        let boot_id = boot.as_deref().and_then(|bytes| Uuid::parse(std::str::from_utf8(bytes).ok()?));
        let unrecovered = if disk.exists(TAKEOVER) { Recovery::Takeover } else { Recovery::Pending };
        let joining = [(REPLACING, Joining::Replacing), (NEWCOMER, Joining::Newcomer)];
        let header = Header {
            recovery: boot_id.map_or(unrecovered, Recovery::Done),
            joining: joining.into_iter().find(|(name, _)| disk.exists(name)).map_or(Joining::Settled, |(_, it)| it),
            directories: read_ids(disk, DIRECTORIES)?.unwrap_or_default(),
            ..Header::default()
        };
        Ok(Markers { header, topics: read_ids(disk, TOPICS)?, has_run: boot.is_some() })
    }

    /// The ids of the topics that the checkpoints describe. Kafka may have created some and died during its shutdown, after it had
    /// trimmed the indexes that would reveal its run.
    pub fn topic_ids(&self, replicas: &[ReplicaDir]) -> Option<BTreeMap<Text, TopicId>> {
        let mut known = self.topics.clone()?;
        let present: BTreeSet<TopicId> = replicas.iter().filter_map(|dir| dir.topic_id).collect();
        for dir in replicas.iter().filter(|dir| dir.is_created_by_kafka) {
            if known.get(&dir.topic).is_none_or(|id| !present.contains(id)) {
                known.extend(dir.topic_id.map(|id| (dir.topic.clone(), id)));
            }
        }
        Some(known)
    }
}

pub(super) fn remove(disk: &DynDisk) -> DiskResult<()> {
    [TOPICS, BOOT, TAKEOVER, DIRECTORIES, NEWCOMER, REPLACING]
        .into_iter()
        .try_for_each(|name| super::remove(disk, name))
}

/// Removes what a run of Kafka has outdated.
pub(super) fn forget_replicas(disk: &DynDisk) -> DiskResult<()> {
    super::remove(disk, BOOT).and_then(|()| super::remove(disk, TOPICS))
}

fn read_ids(disk: &DynDisk, name: &str) -> DiskResult<Option<BTreeMap<Text, Uuid>>> {
    Ok(super::read(disk, name)?.as_deref().map(decode_ids))
}

/// Parses `ID NAME` lines.
pub(super) fn decode_ids(bytes: &[u8]) -> BTreeMap<Text, Uuid> {
    let pair = |line: &str| line.split_once(' ').and_then(|(id, name)| Some((Text::from(name), Uuid::parse(id)?)));
    String::from_utf8_lossy(bytes).lines().filter_map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_files_hold_an_open_takeover_and_the_progress_in_joining() {
        for (name, recovery, joining) in [
            (TAKEOVER, Recovery::Takeover, Joining::Settled),
            (NEWCOMER, Recovery::Pending, Joining::Newcomer),
            (REPLACING, Recovery::Pending, Joining::Replacing),
        ] {
            let disk = DynDisk::new(&log::MemoryDisk::new(1));
            disk.write_small(name, &[], true).unwrap();
            assert_eq!(Markers::read(&disk).unwrap().header, Header { recovery, joining, ..Header::default() });
            remove(&disk).unwrap();
            assert!(!disk.exists(name));
        }
    }
}
