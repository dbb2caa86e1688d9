//! Log directories that are removed or unmounted under a running node.

use super::Quorum;
use std::fs;
use std::time::{Duration, Instant};

/// One node with the metadata log in `1`, and records in `1` and `extra`.
fn start() -> Quorum {
    start_with("")
}

fn start_with(flags: &str) -> Quorum {
    let mut cluster = Quorum::new();
    let (address, http) = (cluster.address(1), cluster.ports[3]);
    let listen = format!("--listen {address} --set vltava.http.listen=127.0.0.1:{http}");
    cluster.spawn(1, &format!("--data-dir 1,extra {listen} {flags}"));
    cluster.until(|| cluster.log(1).contains("is ready"));
    cluster.ok(1, "topic create rivers --partitions 8");
    fs::write(cluster.root.join("input"), "record\n").unwrap();
    (0..8).for_each(|partition| _ = cluster.ok(1, &format!("produce rivers --file input --partition {partition}")));
    cluster
}

/// Leaves an empty directory, like the mount point of an unmounted disk.
fn unmount(cluster: &Quorum, directory: &str) {
    fs::rename(cluster.root.join(directory), cluster.root.join("unmounted")).unwrap();
    fs::create_dir(cluster.root.join(directory)).unwrap();
}

fn errors(cluster: &Quorum) -> Vec<bool> {
    let listed = cluster.ok(1, "broker log-dirs");
    listed.lines().skip(1).map(|line| line.contains("KAFKA_STORAGE_ERROR")).collect()
}

#[test]
fn a_removed_directory_is_reported_at_once_and_not_created_again() {
    let cluster = start();
    assert_eq!(errors(&cluster), [false, false]);
    cluster.until(|| fs::remove_dir_all(cluster.root.join("extra")).is_ok());
    assert_eq!(errors(&cluster), [false, true]);
    cluster.until(|| cluster.health(1).contains("failed_directory"));
    cluster.ok(1, "topic create lakes --partitions 4");
    (0..4).for_each(|partition| _ = cluster.ok(1, &format!("produce lakes --file input --partition {partition}")));
    assert!(!cluster.root.join("extra").exists());
}

#[test]
fn an_unmounted_directory_goes_offline_without_a_request() {
    let mut cluster = start();
    unmount(&cluster, "extra");
    let unmounted = Instant::now();
    cluster.until(|| cluster.health(1).contains("failed_directory"));
    assert!(unmounted.elapsed() < Duration::from_secs(30), "only the next checkpoint noticed it");
    assert!(cluster.log(1).contains("was removed, unmounted or replaced"));
    assert_eq!(errors(&cluster), [false, true]);
    cluster.processes.process(1).unwrap().stop(vltava_process::DEADLINE).unwrap();
    assert_eq!(fs::read_dir(cluster.root.join("extra")).unwrap().count(), 0);
}

#[test]
fn offline_partitions_halt_a_rolling_restart_but_not_the_repair_of_their_node() {
    let cluster = start();
    let gate = "broker can-stop --wait --allow-downtime";
    cluster.ok(1, gate);
    unmount(&cluster, "extra");
    cluster.until(|| cluster.run(1, gate).is_err_and(|error| error.contains("partitions are already offline")));
    cluster.ok(1, "broker can-stop 1 --wait --allow-downtime");
}

#[test]
fn offline_partitions_halt_a_rolling_restart_even_if_the_caller_may_not_describe_them() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let cluster = start_with(&format!("--set authorizer.class.name={class} --set allow.everyone.if.no.acl.found=true"));
    let acl = "--add --allow-principal User:alice --operation Read --topic rivers";
    cluster.run(1, &format!("kafka-acls --bootstrap-server {} {acl}", cluster.address(1))).unwrap();
    cluster.until(|| cluster.run(1, "topic describe rivers").is_err());
    let gate = "broker can-stop --wait --allow-downtime";
    cluster.ok(1, gate);
    unmount(&cluster, "extra");
    cluster.until(|| cluster.run(1, gate).is_err_and(|error| error.contains("partitions are already offline")));
}

#[test]
fn a_node_stops_when_its_metadata_directory_vanishes() {
    let mut cluster = start();
    unmount(&cluster, "1");
    assert!(!cluster.processes.wait_exit(1, vltava_process::DEADLINE).unwrap().success());
    assert!(cluster.log(1).contains("was removed, unmounted or replaced"), "{}", cluster.log(1));
    assert_eq!(fs::read_dir(cluster.root.join("1")).unwrap().count(), 0);
}
