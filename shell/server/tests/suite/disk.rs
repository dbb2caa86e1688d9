//! Checks that `LocalDisk` meets the contract of `log::Disk` on a real file system.

use broker::log::{Disk, DiskFile, ErrorKind, Open};
use server::disk::LocalDisk;
use std::path::PathBuf;

struct TempDir(PathBuf);

impl TempDir {
    fn new(name: &str) -> TempDir {
        TempDir(std::env::temp_dir().join(format!("vltava-disk-{}-{name}", std::process::id())))
    }

    fn disk(&self) -> LocalDisk {
        LocalDisk::claim(&self.0).expect("no other process has locked it")
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[test]
fn vectored_writes_are_contiguous() {
    let directory = TempDir::new("pieces");
    let file = directory.disk().open("log", Open::Create).expect("made");
    for count in [0, 1, 2, 8, 9, 3000] {
        let pieces: Vec<Vec<u8>> = (0..count).map(|at: usize| vec![at.to_le_bytes()[0]; at % 7]).collect();
        let slices: Vec<&[u8]> = pieces.iter().map(Vec::as_slice).collect();
        file.truncate(0).expect("cut");
        file.write_at(5, &slices).expect("written");
        let mut read = vec![0; 20_000];
        let length = file.read_at(5, &mut read).expect("read");
        assert_eq!(read[..length], pieces.concat());
        assert!(file.is_cached(5, length as u64));
    }
}

#[test]
fn reserving_space_does_not_lengthen_a_file() {
    let directory = TempDir::new("reserve");
    let file = directory.disk().open("log", Open::Create).expect("made");
    file.preallocate(1 << 20).expect("reserved");
    file.write_at(0, &[b"abc"]).expect("written");
    assert_eq!(file.length(), Ok(3));
    file.warm(0, 3).expect("read");
    file.sync().expect("synced");
}

#[test]
fn files_are_listed_replaced_and_removed() {
    let directory = TempDir::new("names");
    let disk = directory.disk();
    disk.create_folder("b/c").expect("made");
    disk.write_small("a", b"one", false).expect("written");
    disk.write_small("a", b"two", true).expect("written");
    assert_eq!(disk.list(""), Ok(vec!["a".to_owned(), "b".to_owned()]));
    assert_eq!(disk.read_small("a", 3), Ok(b"two".to_vec()));
    assert!(disk.read_small("a", 2).is_err());
    disk.rename("a", "b/c/d").expect("renamed");
    disk.sync_folder("b").expect("synced");
    assert!(!disk.exists("a") && disk.exists("b/c/d"));
    disk.remove("a").expect("gone already");
    disk.remove_folder("b").expect("removed");
    disk.remove_folder("b").expect("gone already");
    let missing = disk.open("a", Open::Read).expect_err("it is gone");
    assert_eq!(missing.kind, ErrorKind::NotFound);
    assert!(missing.message.contains(&disk.describe("a")), "{missing}");
    assert!(disk.space().expect("told").total_bytes > 0);
}

#[test]
fn a_directory_is_locked_and_the_boot_id_is_stable() {
    let directory = TempDir::new("owner");
    let disk = directory.disk();
    let boot = disk.boot_id();
    assert!(LocalDisk::claim(&directory.0).is_err());
    drop(disk);
    assert_eq!(directory.disk().boot_id(), boot);
}

#[test]
fn a_vanished_directory_has_failed_and_nothing_is_created_in_its_place() {
    for is_replaced in [false, true] {
        let directory = TempDir::new("vanished");
        let disk = directory.disk();
        disk.write_small("a", b"one", false).expect("the disk works");
        std::fs::remove_dir_all(&directory.0).expect("the test owns it");
        if is_replaced {
            std::fs::create_dir(&directory.0).expect("the path is free");
        }
        let results = [
            disk.open("a", Open::Read).map(drop),
            disk.open("a", Open::Create).map(drop),
            disk.read_small("a", 9).map(drop),
            disk.write_small("a", b"two", true),
            disk.create_folder("b/c"),
            disk.list("").map(drop),
            disk.rename("a", "b"),
            disk.remove("a"),
            disk.remove_folder("b"),
            disk.sync_folder(""),
            disk.temporary_file("c").map(drop),
            disk.space().map(drop),
        ];
        assert_eq!(results.map(|result| result.map_err(|error| error.kind)), [Err(ErrorKind::Failed); 12]);
        assert_eq!(std::fs::read_dir(&directory.0).ok().map(Iterator::count), is_replaced.then_some(0));
    }
}
