//! Reads a log directory's checkpoints and shutdown markers, which determine how much log recovery is needed.

pub(crate) use crate::interface::checkpoint::{
    CLEANED, HIGH_WATERMARKS, RECOVERY_POINTS, SMALL_FILE_BYTES_MAX, START_OFFSETS, TOPICS, encode_ids,
};
use crate::interface::operation::CheckpointRow;
use crate::replicas::kafka_detection;
use log::checkpoint::{Offsets, decode_offsets};
use log::kafka::TAKEOVER_MARKER;
use log::{Disk, DynDisk, Trust};
use metadata::names::CLUSTER_METADATA;
use std::collections::BTreeMap;
use types::{Offset, Text, TopicId, TopicPartition, Uuid};

/// Identifies the cluster and node that own a log directory.
pub(crate) const META_PROPERTIES: &str = "meta.properties";
/// Exists only after a clean shutdown.
pub(crate) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
/// The marker's content in earlier versions of Vltava.
const CLEAN: &[u8] = b"{\"version\":0}";
/// The prefix of the current marker. Kafka's has no space there, or is empty.
const CLEAN_SINCE: &[u8] = b"{\"version\":0, ";
/// Holds the kernel's boot id from when this directory was last used.
pub(crate) const LAST_BOOT: &str = ".vltava_boot";

/// What the last run left behind in one directory.
#[derive(Clone, Debug)]
pub(crate) struct LastRun {
    pub trust: Trust,
    /// From the clean shutdown marker, whether Kafka or Vltava wrote it.
    pub broker_epoch: Option<i64>,
    recovery_points: Offsets,
    start_offsets: Offsets,
    cleaned: Offsets,
    high_watermarks: Offsets,
    /// `None` if Kafka wrote the checkpoints.
    topics: Option<BTreeMap<Text, TopicId>>,
}

impl LastRun {
    /// For an unreadable directory.
    pub fn none() -> LastRun {
        let none = Offsets::new;
        let (recovery_points, start_offsets, cleaned, high_watermarks) = (none(), none(), none(), none());
        LastRun {
            trust: Trust::PowerLost,
            broker_epoch: None,
            recovery_points,
            start_offsets,
            cleaned,
            high_watermarks,
            topics: None,
        }
    }

    /// The checkpointed offsets of a partition in this directory.
    pub fn row(&self, directory: usize, topic: &Text, partition: TopicPartition) -> CheckpointRow {
        let key = (topic.clone(), partition.partition);
        let is_its = self.topics.as_ref().is_none_or(|topics| topics.get(topic) == Some(&partition.topic));
        let known = |offsets: &Offsets| offsets.get(&key).copied().filter(|_| is_its).unwrap_or(Offset::ZERO);
        CheckpointRow {
            directory,
            recovery_point: known(&self.recovery_points),
            log_start_offset: known(&self.start_offsets),
            high_watermark: known(&self.high_watermarks),
            cleaned_to: known(&self.cleaned),
            topic: topic.clone(),
            partition,
        }
    }
}

pub(crate) fn has_metadata_log(disk: &DynDisk) -> bool {
    disk.exists(&format!("{CLUSTER_METADATA}-0"))
}

pub(crate) fn read_properties(disk: &DynDisk) -> Result<String, log::DiskError> {
    let bytes = disk.read_small(META_PROPERTIES, SMALL_FILE_BYTES_MAX)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Kafka treats a marker without the broker epoch as an unclean shutdown.
pub(crate) fn clean_shutdown_marker(broker_epoch: i64) -> Vec<u8> {
    [CLEAN_SINCE, format!("\"brokerEpoch\":{broker_epoch}}}").as_bytes()].concat()
}

fn marked_epoch(marker: &[u8]) -> Option<i64> {
    let (_, rest) = std::str::from_utf8(marker).ok()?.split_once("\"brokerEpoch\":")?;
    rest.split([',', '}']).next()?.trim().parse().ok().filter(|epoch| *epoch >= 0)
}

/// Whether Kafka shut down cleanly here and no broker has started since.
pub(crate) fn was_kafka(disk: &DynDisk) -> Result<bool, log::DiskError> {
    if !disk.exists(CLEAN_SHUTDOWN) {
        return Ok(false);
    }
    let marker = disk.read_small(CLEAN_SHUTDOWN, SMALL_FILE_BYTES_MAX)?;
    Ok(marker != CLEAN && !marker.starts_with(CLEAN_SINCE))
}

pub(crate) fn last_run(disk: &DynDisk) -> Result<LastRun, log::DiskError> {
    let read = |name: &str| match disk.exists(name) {
        true => disk.read_small(name, SMALL_FILE_BYTES_MAX),
        false => Ok(Vec::new()),
    };
    let topics = kafka_detection::refresh(disk)?;
    let boot = read(LAST_BOOT)?;
    let trust = if was_kafka(disk)? {
        // Kafka syncs everything before it writes the marker.
        Trust::Stopped
    } else if boot != disk.boot_id().to_string().as_bytes() {
        Trust::PowerLost
    } else if disk.exists(CLEAN_SHUTDOWN) {
        Trust::Stopped
    } else {
        Trust::Killed
    };
    // A malformed checkpoint counts as missing, so recovery scans more.
    let recovery_points = decode_offsets(&read(RECOVERY_POINTS)?).unwrap_or_default();
    let start_offsets = decode_offsets(&read(START_OFFSETS)?).unwrap_or_default();
    let cleaned = decode_offsets(&read(CLEANED)?).unwrap_or_default();
    let high_watermarks = decode_offsets(&read(HIGH_WATERMARKS)?).unwrap_or_default();
    let broker_epoch = marked_epoch(&read(CLEAN_SHUTDOWN)?);
    Ok(LastRun { trust, broker_epoch, recovery_points, start_offsets, cleaned, high_watermarks, topics })
}

/// Removes the clean shutdown marker. Must precede any write, so that a crash is detected.
pub(crate) fn mark_running(disk: &DynDisk) -> Result<(), log::DiskError> {
    // Kafka's marker is trusted even after a reboot, so a power loss must not bring it back.
    let must_sync = was_kafka(disk)?;
    disk.remove(CLEAN_SHUTDOWN)?;
    if must_sync { disk.sync_folder("") } else { Ok(()) }
}

/// Records that recovery is complete and durable, so that the next start may trust the page cache. Until then it must
/// assume a power loss too. Synced only after a takeover: otherwise losing the file only makes the next start recover
/// more.
pub(crate) fn mark_recovered(disk: &DynDisk) -> Result<(), log::DiskError> {
    let ends_takeover = disk.exists(TAKEOVER_MARKER);
    let boot = disk.boot_id().to_string();
    if ends_takeover {
        disk.remove(TAKEOVER_MARKER)?;
    } else if disk.read_small(LAST_BOOT, SMALL_FILE_BYTES_MAX).is_ok_and(|known| known == boot.as_bytes()) {
        return Ok(());
    }
    disk.write_small(LAST_BOOT, boot.as_bytes(), ends_takeover)
}

/// Parses a file of `ID NAME` lines. `None` if it is missing or unreadable.
pub(crate) fn read_ids(disk: &DynDisk, name: &str) -> Option<BTreeMap<Text, Uuid>> {
    let bytes = disk.read_small(name, SMALL_FILE_BYTES_MAX).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let pairs = text.lines().filter_map(|line| {
        let (id, name) = line.split_once(' ')?;
        Some((Text::from(name), Uuid::parse(id)?))
    });
    Some(pairs.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_broker_epoch_is_read_from_either_marker() {
        assert_eq!(marked_epoch(br#"{"version":0,"brokerEpoch":1207}"#), Some(1207));
        assert_eq!(marked_epoch(&clean_shutdown_marker(9)), Some(9));
        assert_eq!([&clean_shutdown_marker(-1)[..], CLEAN, b"", b"\"brokerEpoch\":"].map(marked_epoch), [None; 4]);
    }

    #[test]
    fn a_power_loss_does_not_bring_back_kafkas_clean_shutdown_marker() {
        for seed in 0..20 {
            let memory = log::MemoryDisk::new(seed);
            let disk = DynDisk::new(&memory);
            disk.write_small(CLEAN_SHUTDOWN, br#"{"version":0,"brokerEpoch":1}"#, true).unwrap();
            assert_eq!(last_run(&disk).unwrap().trust, Trust::Stopped);
            mark_running(&disk).unwrap();
            memory.lose_power();
            assert_eq!(last_run(&disk).unwrap().trust, Trust::PowerLost, "seed {seed}");
        }
    }
}
