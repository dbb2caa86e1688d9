//! Edits the disks of a stopped node, and parses the paths of Kafka's on-disk format.

use log::{Disk, DiskFile, MemoryDisk, Open};
use std::collections::BTreeMap;

pub type Files = BTreeMap<String, Vec<u8>>;

pub const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

pub fn files(disk: &MemoryDisk) -> Files {
    disk.files().into_iter().collect()
}

pub fn write(disk: &MemoryDisk, path: &str, bytes: &[u8]) {
    disk.write_small(path, bytes, true).expect("the disk works");
}

/// Removes a file, or a directory with its contents.
pub fn remove(disk: &MemoryDisk, path: &str) {
    disk.remove_folder(path).expect("the disk works");
}

/// As `sync(1)`.
pub fn sync(disk: &MemoryDisk) {
    for (path, _) in disk.files() {
        disk.open(&path, Open::Write).and_then(|file| file.sync()).expect("the disk works");
    }
    for directory in disk.list("").expect("the disk works").iter().map(String::as_str).chain([""]) {
        disk.sync_folder(directory).expect("the disk works");
    }
}

/// The directory, which is empty for the root, and the file name.
pub fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

/// The offset that a file is named after, and its extension.
pub fn offset_and_extension(path: &str) -> Option<(i64, &str)> {
    let (_, name) = split(path);
    Some((name.get(..20)?.parse().ok()?, name.split_once('.')?.1))
}

/// The paths of a partition's segments without their extension, in order.
pub fn segments(files: &Files, directory: &str) -> Vec<String> {
    let inside = files.keys().filter(|path| split(path).0 == directory);
    inside.filter_map(|path| path.strip_suffix(".log")).map(str::to_owned).collect()
}
