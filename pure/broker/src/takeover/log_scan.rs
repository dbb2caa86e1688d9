//! Scans a stopped node's segments for unsupported message formats, and for consumer, share and streams groups.

use bytes::Bytes;
use log::{Disk, DiskFile, DynDisk, Open};
use metadata::names::CLUSTER_METADATA;
use record::Batches;
use std::collections::{BTreeMap, BTreeSet};
use types::Text;
use types::codec::Reader;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;

/// The maximum segment size of Kafka's internal topics.
const SEGMENT_BYTES_MAX: usize = 1 << 30;
/// The record type that holds the epoch of each kind of group, and the name of its protocol.
const NEWER_GROUPS: [(i16, &str); 3] = [(3, "consumer"), (11, "share"), (17, "streams")];

/// Topics with records that this broker cannot read, in directories that it has not served from yet.
pub(crate) fn old_formats(disk: &DynDisk) -> Result<BTreeSet<String>, String> {
    let mut old = BTreeSet::new();
    for (topic, dir) in partitions(disk)? {
        if segments(disk, &dir)?.iter().any(|segment| segment.is_old) {
            old.insert(topic);
        }
    }
    Ok(old)
}

/// The topic and directory name of each partition in a log directory, except those that are being deleted or moved.
pub(super) fn partitions(disk: &DynDisk) -> Result<Vec<(String, String)>, String> {
    let dirs = disk.list("").map_err(|error| error.to_string())?;
    let partition = |dir: String| {
        let (topic, index) = dir.rsplit_once('-')?;
        let is_partition = index.parse::<u32>().is_ok() && topic != CLUSTER_METADATA;
        is_partition.then(|| (topic.to_owned(), dir.clone()))
    };
    Ok(dirs.into_iter().filter_map(partition).collect())
}

pub(super) struct Segment {
    path: String,
    pub bytes: u64,
    pub is_old: bool,
}

pub(super) fn segments(disk: &DynDisk, dir: &str) -> Result<Vec<Segment>, String> {
    let mut names = disk.list(dir).map_err(|error| error.to_string())?;
    names.sort();
    let mut segments = Vec::new();
    for name in names.iter().filter(|name| name.ends_with(".log")) {
        let path = format!("{dir}/{name}");
        let file = disk.open(&path, Open::Read).map_err(|error| error.to_string())?;
        let bytes = file.length().map_err(|error| error.to_string())?;
        let is_old = log::has_legacy_messages(&file, 0).map_err(|error| error.to_string())?;
        segments.push(Segment { path, bytes, is_old });
    }
    Ok(segments)
}

/// Collects the consumer, share and streams groups that have not been deleted.
pub(super) fn note_groups(
    disk: &DynDisk,
    segments: &[Segment],
    groups: &mut BTreeMap<&'static str, BTreeSet<Text>>,
) -> Result<(), String> {
    for_each_record(disk, segments, &mut |key, value| {
        let mut key = Reader::new(Bytes::copy_from_slice(key));
        let (Ok(kind), Ok(group)) = (key.i16(), key.text(false)) else { return };
        let Some((_, name)) = NEWER_GROUPS.iter().find(|(known, _)| *known == kind) else { return };
        let known = groups.entry(name).or_default();
        if value.is_some() {
            known.insert(group.detached());
        } else {
            known.remove(&group);
        }
    })?;
    groups.retain(|_, known| !known.is_empty());
    Ok(())
}

/// Takes the key and the value of a record.
type Visitor<'a> = &'a mut dyn FnMut(&[u8], Option<&[u8]>);

/// Visits the data records of an internal topic's partition, in offset order.
pub(super) fn for_each_record(disk: &DynDisk, segments: &[Segment], visit: Visitor<'_>) -> Result<(), String> {
    for segment in segments {
        let bytes = disk.read_small(&segment.path, SEGMENT_BYTES_MAX).map_err(|error| error.to_string())?;
        let data = Batches::new(&bytes).map_while(Result::ok).filter(|(header, _)| !header.attributes.is_control());
        for (_, batch) in data {
            // The coordinator reports a batch that cannot be read.
            let Ok(mut records) = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX) else { continue };
            while let Ok(Some(record)) = records.next_record() {
                visit(record.key.unwrap_or_default(), record.value);
            }
        }
    }
    Ok(())
}
