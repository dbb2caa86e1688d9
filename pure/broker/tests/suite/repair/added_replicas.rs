//! The replicas that a reassignment adds to an only replica take part in elections and repairs.

use super::cluster::Cluster;
use crate::storage::reassign;
use log::Disk;

/// Broker 3 had the only replica. Broker 1 is added and in sync, and broker 2 is added and stopped.
fn start(settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::start(true, settings);
    reassign(&mut cluster, "t", &[3]);
    cluster.sleep_ms(15_000);
    cluster.stop(2);
    cluster.sleep_ms(15_000);
    reassign(&mut cluster, "t", &[3, 2, 1]);
    cluster.sleep_ms(15_000);
    cluster
}

#[test]
fn an_unclean_election_takes_the_best_added_replica() {
    for is_automatic in ["false", "true"] {
        let mut cluster = start(&[("unclean.leader.election.enable", is_automatic)]);
        cluster.kill(1);
        cluster.kill(3);
        cluster.start_all(&[2, 1]);
        if is_automatic == "false" {
            assert_eq!(cluster.leader(), -1);
            assert_eq!(cluster.plan(1), (1, vec![], vec![3]));
            cluster.elect_unclean(1);
        }
        assert_eq!(cluster.leader(), 1);
        cluster.start_all(&[3]);
        cluster.assert_whole();
    }
}

#[test]
fn an_added_replica_and_the_original_repair_each_other() {
    let mut cluster = start(&[]);
    cluster.flip(3, 4, 1000);
    cluster.flip(1, 15, 1000);
    cluster.scrub(1);
    cluster.scrub(3);
    cluster.sleep_ms(15_000);
    cluster.start_all(&[2]);
    cluster.assert_whole();
}

#[test]
fn an_original_that_lost_its_directory_copies_the_added_replica() {
    let mut cluster = start(&[]);
    cluster.kill(1);
    cluster.kill(3);
    cluster.disk(3).remove_folder("t-0").expect("the disk works");
    cluster.start_all(&[3, 2, 1]);
    cluster.assert_whole();
}

#[test]
fn an_unfinished_copy_does_not_succeed_an_emptied_original_by_itself() {
    let mut cluster = start(&[]);
    cluster.stop(1);
    cluster.kill(3);
    for node in [1, 3] {
        cluster.disk(node).remove_folder("t-0").expect("the disk works");
    }
    cluster.start_all(&[3, 2, 1]);
    assert_eq!(cluster.leader(), -1);
}
