//! The state of a log directory: its durability, and the migration of the marker files of format 3.

use crate::brokers::Brokers;
use crate::directories::{create, delete_records, fetch_from, produce};
use log::{Disk, MemoryDisk};
use types::ErrorCode;

const STATE: &str = ".vltava_state";
const START_OFFSETS: &str = "log-start-offset-checkpoint";

/// Replaces a stopped node's state file with the marker files that format 3 had instead.
pub fn leave_markers(disk: &MemoryDisk) {
    let state = String::from_utf8(disk.read_small(STATE, 1 << 20).expect("it exists")).expect("text");
    let (mut topics, mut directories) = (String::new(), String::new());
    let write = |name, text: &str| disk.write_small(name, text.as_bytes(), true).expect("the disk works");
    for line in state.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["recovery", boot_id] => write(".vltava_boot", boot_id),
            ["replica", topic, _, id, ..] => topics += &format!("{id} {topic}\n"),
            ["directory", id, path] => directories += &format!("{id} {}\n", path.trim_matches('"')),
            _ => {}
        }
    }
    write(".vltava_topics", &topics);
    if !directories.is_empty() {
        write(".vltava_directories", &directories);
    }
    disk.remove(STATE).and_then(|()| disk.sync_folder("")).expect("the disk works");
}

/// A broker whose topic `t` holds the offsets 10 and 11 of twelve.
fn running() -> (Brokers, MemoryDisk) {
    let mut brokers = Brokers::start(1, 1, 2, &[]);
    create(&mut brokers, "t", 1, 1);
    (0..12).for_each(|_| assert_eq!(produce(&mut brokers, 1, "t", 0, "a"), ErrorCode::NONE));
    delete_records(&mut brokers, "t", 10);
    let disk = brokers.disks[0][0].clone();
    (brokers, disk)
}

#[track_caller]
fn assert_restarts_unchanged(brokers: &mut Brokers) {
    brokers.restart(1, &[0]);
    brokers.sleep_ms(2000);
    assert_eq!(fetch_from(brokers, 1, "t", 0, 9), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(fetch_from(brokers, 1, "t", 0, 10).map(|values| values.len()), Ok(2));
}

fn private_files(disk: &MemoryDisk) -> Vec<String> {
    let is_state = |name: &String| name.starts_with(".vltava_") && name != ".vltava_reserve";
    disk.list("").expect("the disk works").into_iter().filter(is_state).collect()
}

#[test]
fn a_power_loss_after_a_clean_shutdown_loses_nothing() {
    let (mut brokers, disk) = running();
    for _ in 0..5 {
        brokers.stop(1);
        brokers.kill(1);
        disk.lose_power();
        assert!(disk.exists(".kafka_cleanshutdown"));
        assert_restarts_unchanged(&mut brokers);
    }
}

#[test]
fn the_first_start_replaces_the_markers_with_the_state_file() {
    let (mut brokers, disk) = running();
    brokers.stop(1);
    leave_markers(&disk);
    assert_eq!(private_files(&disk), [".vltava_boot", ".vltava_topics"]);
    for _ in 0..2 {
        assert_restarts_unchanged(&mut brokers);
        assert_eq!(private_files(&disk), [STATE]);
    }
}

#[test]
fn a_damaged_start_offset_checkpoint_is_repaired_from_the_state_file_or_stops_the_node() {
    for damaged in ["", "0\n", "0\n1\nt 0 1"] {
        for has_markers in [true, false] {
            let (mut brokers, disk) = running();
            brokers.stop(1);
            disk.write_small(START_OFFSETS, damaged.as_bytes(), true).unwrap();
            if has_markers {
                leave_markers(&disk);
                assert!(brokers.boot_error(1).contains(START_OFFSETS), "{damaged:?}");
            } else {
                assert_restarts_unchanged(&mut brokers);
                assert_eq!(disk.read_small(START_OFFSETS, 100).unwrap(), b"0\n1\nt 0 10\n");
            }
        }
    }
}

#[test]
fn the_remedies_that_startup_errors_name_work() {
    type Damage = fn(&MemoryDisk);
    let cases: [(Damage, &str, Damage); 2] = [
        (
            |disk| disk.rot(START_OFFSETS, 9, 1),
            "otherwise delete the first",
            |disk| disk.remove(START_OFFSETS).unwrap(),
        ),
        (
            |disk| [STATE, START_OFFSETS].into_iter().for_each(|name| disk.remove(name).unwrap()),
            "Restore the file",
            |disk| disk.write_small(START_OFFSETS, b"0\n1\nt 0 10\n", true).unwrap(),
        ),
    ];
    for (damage, advice, remedy) in cases {
        let (mut brokers, disk) = running();
        brokers.stop(1);
        damage(&disk);
        let before = disk.files();
        let error = brokers.boot_error(1);
        assert!(error.contains(advice) && disk.files() == before, "{error}");
        remedy(&disk);
        assert_restarts_unchanged(&mut brokers);
    }
}

#[test]
fn a_directory_with_logs_is_not_formatted_again() {
    let (mut brokers, disk) = running();
    brokers.stop(1);
    ["meta.properties", STATE].into_iter().for_each(|name| disk.remove(name).unwrap());
    assert!(brokers.boot_error(1).contains("meta.properties is missing"));
}

#[test]
fn a_damaged_state_file_is_rebuilt_from_the_checkpoints() {
    let (mut brokers, disk) = running();
    brokers.stop(1);
    disk.rot(STATE, 40, 1);
    assert_restarts_unchanged(&mut brokers);
    assert!(brokers.lines.iter().any(|line| line.contains(".vltava_state is damaged; rebuilding it")));
}

#[test]
fn damaged_ids_are_restored_from_the_state_file_but_changed_ones_are_not() {
    let (mut brokers, disk) = running();
    let original = disk.read_small("meta.properties", 1000).unwrap();
    let ids = |bytes: &[u8]| {
        let properties = broker::MetaProperties::parse(bytes);
        (properties.cluster_id().map(str::to_owned), properties.node_id(), properties.directory_id())
    };
    for position in 0..=original.len() {
        brokers.stop(1);
        disk.write_small("meta.properties", &original, true).unwrap();
        if position == original.len() {
            disk.remove("meta.properties").unwrap();
        }
        disk.rot("meta.properties", position as u64, 1 << (position % 8));
        assert_restarts_unchanged(&mut brokers);
        assert_eq!(ids(&disk.read_small("meta.properties", 1000).unwrap()), ids(&original), "{position}");
    }
    brokers.stop(1);
    let changed = [&original[..], b"directory.id=AAAAAAAAAAAAAAAAAAAAAQ\n"].concat();
    disk.write_small("meta.properties", &changed, true).unwrap();
    assert!(brokers.boot_error(1).contains("if you changed the ids on purpose"));
}
