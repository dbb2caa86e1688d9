//! A voter fetches a damaged metadata log again, and does not vote before it has.

use super::cluster::{Cluster, NODES};
use crate::brokers::Brokers;
use crate::directories::{create, partitions};
use log::{Disk, DiskFile, MemoryDisk, Open};

const DIRECTORY: &str = "__cluster_metadata-0";
const SEGMENT: &str = "__cluster_metadata-0/00000000000000000000.log";
const SNAPSHOTS_OFTEN: (&str, &str) = ("metadata.log.max.record.bytes.between.snapshots", "1000");

fn newest(disk: &MemoryDisk, suffix: &str) -> (String, u64) {
    let is_wanted =
        |path: &String| path.rsplit_once('/').is_some_and(|(parent, _)| parent == DIRECTORY) && path.ends_with(suffix);
    let (path, bytes) = disk.files().into_iter().rfind(|(path, _)| is_wanted(path)).expect("there is one");
    (path, bytes.len() as u64)
}

fn truncate(disk: &MemoryDisk, path: &str, length: u64) {
    disk.open(path, Open::Write).and_then(|file| file.truncate(length)).expect("the disk works");
}

/// The repaired voter is needed for a majority.
#[track_caller]
fn assert_votes(cluster: &mut Cluster, node: i32) {
    cluster.assert_whole();
    cluster.kill(node % 3 + 1);
    cluster.sleep_ms(15_000);
    assert_eq!(cluster.issue(node, "no_controller"), "");
}

#[test]
fn any_damage_to_one_voter_heals() {
    let damages: [fn(&MemoryDisk); 9] = [
        // The first leader epoch in the checkpoint rises from 1 to 5.
        |disk| disk.rot("__cluster_metadata-0/leader-epoch-checkpoint", 4, 4),
        |disk| truncate(disk, "__cluster_metadata-0/quorum-state", 20),
        // The leader epoch of the last batch rises.
        |disk| {
            let bytes = disk.read_small(SEGMENT, usize::MAX).expect("it exists");
            let (_, last) = record::Batches::new(&bytes).flatten().last().expect("it has batches");
            disk.rot(SEGMENT, (bytes.len() - last.len() + 15) as u64, 64);
        },
        |disk| disk.rot(SEGMENT, 100, 1),
        |disk| disk.rot(SEGMENT, 7, 1),
        |disk| disk.rot(SEGMENT, newest(disk, ".log").1 / 2, 1),
        |disk| disk.rot(SEGMENT, newest(disk, ".log").1 - 2, 1),
        |disk| truncate(disk, SEGMENT, newest(disk, ".log").1 / 2),
        |disk| truncate(disk, SEGMENT, 0),
    ];
    for (number, damage) in (0..).zip(damages) {
        for is_clean in [true, false] {
            let (mut cluster, victim) = (Cluster::start(true, &[]), number % 3 + 1);
            if is_clean {
                cluster.stop_all(NODES)
            } else {
                cluster.kill_all()
            }
            damage(cluster.disk(victim));
            cluster.start_all(&NODES);
            assert!(cluster.lines.iter().any(|line| line.contains("the metadata log is repaired")), "{number}");
            assert!(cluster.disk(victim).files().iter().any(|(path, _)| path.contains("/before-repair-")));
            assert_votes(&mut cluster, victim);
        }
    }
}

#[test]
fn a_damaged_or_missing_snapshot_is_fetched_again() {
    for is_missing in [true, false] {
        let mut cluster = Cluster::start(true, &[SNAPSHOTS_OFTEN]);
        cluster.stop_all(NODES);
        let (path, length) = newest(cluster.disk(2), ".checkpoint");
        if is_missing {
            cluster.disk(2).remove(&path).expect("the disk works");
        } else {
            cluster.disk(2).rot(&path, length / 2, 1);
        }
        cluster.start_all(&NODES);
        assert_votes(&mut cluster, 2);
    }
}

#[test]
fn a_voter_that_lost_committed_records_does_not_elect_one_that_lacks_them() {
    let damages: [fn(&MemoryDisk); 2] =
        [|disk| truncate(disk, SEGMENT, 500), |disk| disk.remove_folder(DIRECTORY).expect("the disk works")];
    for damage in damages {
        let mut cluster = Cluster::start(true, &[]);
        cluster.kill(3);
        cluster.sleep_ms(15_000);
        create(&mut cluster, "later", 1, 2);
        cluster.sleep_ms(2_000);
        cluster.kill_all();
        damage(cluster.disk(2));
        cluster.start_all(&[2, 3]);
        cluster.start_all(&[2]);
        assert_ne!(cluster.issue(3, "no_controller"), "");
        assert!(cluster.issue(2, "quorum_degraded").contains("metadata log was damaged or lost"));
        cluster.start_all(&[1]);
        assert_eq!(partitions(&mut cluster, 3, "later").len(), 1);
        assert_votes(&mut cluster, 2);
    }
}

#[test]
fn a_leader_replaces_a_damaged_file_with_a_snapshot() {
    for (settings, suffix) in [(&[][..], ".log"), (&[SNAPSHOTS_OFTEN], ".checkpoint")] {
        let mut cluster = Cluster::start(true, settings);
        for node in NODES {
            let (path, length) = newest(cluster.disk(node), suffix);
            cluster.disk(node).rot(&path, length / 2, 1);
        }
        cluster.add(1);
        create(&mut cluster, "later", 1, 1);
        cluster.sleep_ms(10_000);
        assert_eq!(partitions(&mut cluster, 4, "t").len(), 1, "{:#?}", cluster.lines);
        assert!(cluster.lines.iter().any(|line| line.contains("replacing it with a new snapshot")));
    }
}

#[test]
fn scrubs_repair_all_voters_before_a_restart_needs_their_files() {
    let mut cluster = Cluster::start(true, &[("vltava.log.scrub.interval.ms", "5000")]);
    // Nothing is committed in between, so the second repair replaces the snapshot of the first.
    for suffix in [".log", ".checkpoint"] {
        for node in NODES {
            let (path, length) = newest(cluster.disk(node), suffix);
            cluster.disk(node).rot(&path, length / 2, 1);
        }
        cluster.sleep_ms(15_000);
    }
    assert_eq!(NODES.map(|node| cluster.repairs(node).findings), [2; 3]);
    cluster.kill_all();
    cluster.start_all(&NODES);
    assert_votes(&mut cluster, 2);
}

#[test]
fn a_single_node_scrubs_its_metadata_log() {
    let mut brokers = Brokers::start(1, 1, 1, &[]);
    create(&mut brokers, "t", 1, 1);
    brokers.disks[0][0].rot(SEGMENT, 500, 1);
    brokers.sleep_ms(700_000);
    brokers.restart(1, &[0]);
    brokers.sleep_ms(1000);
    assert_eq!(partitions(&mut brokers, 1, "t").len(), 1);
}

#[test]
fn a_damaged_checkpoint_does_not_condemn_an_intact_log() {
    let mut cluster = Cluster::start(true, &[]);
    cluster.kill_all();
    [(1, 5), (2, 25)]
        .into_iter()
        .for_each(|(node, at)| cluster.disk(node).rot("__cluster_metadata-0/.vltava_committed", at, 1));
    cluster.start_all(&NODES);
    assert_votes(&mut cluster, 2);
}

#[test]
fn a_wrong_leader_in_the_stored_vote_is_corrected() {
    const PATH: &str = "__cluster_metadata-0/quorum-state";
    for wrong in 1..=3 {
        let mut cluster = Cluster::start(true, &[]);
        let state =
            |cluster: &Cluster, node| String::from_utf8(cluster.disk(node).read_small(PATH, 1000).unwrap()).unwrap();
        let field = |leader| format!("\"leaderId\":{leader}");
        let leader =
            NODES.into_iter().find(|node| state(&cluster, 1).contains(&field(*node))).expect("there is a leader");
        let victim = leader % 3 + 1;
        cluster.kill(victim);
        let damaged = state(&cluster, victim).replace(&field(leader), &field(wrong));
        cluster.disk(victim).write_small(PATH, damaged.as_bytes(), true).expect("the disk works");
        cluster.start_all(&[victim]);
        cluster.assert_whole();
    }
}

#[test]
fn a_node_without_a_controller_mentions_super_users_only_if_acls_apply() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    for settings in [&[][..], &[authorizer, ("allow.everyone.if.no.acl.found", "true")]] {
        let mut cluster = Cluster::empty(true, settings);
        cluster.kill_all();
        cluster.start_all(&[1]);
        assert_eq!(cluster.issue(1, "no_controller").contains("super.users"), !settings.is_empty());
    }
}
