//! A node that returns from a snapshot is trusted neither as a voter nor as a replica.

use super::cluster::{Cluster, NODES};
use super::elections::depose_with_uncommitted_tail;
use crate::directories::{create, partitions};

#[test]
fn a_voter_from_a_snapshot_does_not_outvote_the_only_intact_one() {
    let mut cluster = Cluster::empty(true, &[]);
    let older = cluster.disk(3).deep_copy(1);
    cluster.start_all(&[3]);
    cluster.kill(2);
    cluster.sleep_ms(15_000);
    create(&mut cluster, "later", 1, 2);
    cluster.write(1);
    cluster.kill_all();
    cluster.disks[2][0] = older;
    cluster.start_all(&[2, 3]);
    cluster.start_all(&[1]);
    assert_eq!(NODES.map(|node| partitions(&mut cluster, node, "later").len()), [1; 3]);
    cluster.assert_whole();
}

#[test]
fn the_uncommitted_records_of_a_snapshot_do_not_replace_acknowledged_ones() {
    for has_elr in [true, false] {
        let mut cluster = Cluster::empty(has_elr, &[]);
        cluster.write(1);
        let (deposed, followers) = depose_with_uncommitted_tail(&mut cluster);
        let older = cluster.disk(deposed).deep_copy(1);
        cluster.start_all(&[deposed]);
        // No checkpoint shows that this record is committed, and the snapshot's node stays in the ISR to the end.
        cluster.hold_checkpoints();
        cluster.write(1);
        cluster.kill(followers[0]);
        cluster.sleep_ms(15_000);
        cluster.kill_all();
        cluster.release_jobs();
        cluster.disks[usize::try_from(deposed - 1).expect("a node id")][0] = older;
        cluster.remove_segment(followers[1], 0);
        cluster.start_all(&[followers[0], followers[1], deposed]);
        cluster.assert_whole();
    }
}
