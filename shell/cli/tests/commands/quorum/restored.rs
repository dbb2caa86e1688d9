//! Clusters that are restored from a bucket at new addresses, with settings that still describe the original.

use super::{Quorum, RECORDS};
use std::fs;
use std::net::TcpListener;

/// A cluster whose records are uploaded, and the flags that all of its nodes share, apart from the voters.
fn original() -> (Quorum, String) {
    let mut cluster = Quorum::new();
    let file = cluster.root.join("shared");
    let settings = format!(
        "vltava.remote.storage.url=file://{}/bucket\nvltava.remote.upload.interval.ms=200\n\
         remote.log.manager.task.interval.ms=200\nvltava.cluster.id=production",
        cluster.root.display()
    );
    fs::write(&file, settings).unwrap();
    let shared = format!("--config {}", file.display());
    (1..=3).for_each(|node| cluster.start(node, &format!("{shared} {}", cluster.voters())));
    cluster.await_health();
    cluster.ok(1, "topic create rivers --partitions 1 --replication-factor 3");
    cluster.produce();
    let dry_run = format!("restore {shared} --data-dir unused --json");
    cluster.until(|| cluster.run(1, &dry_run).is_ok_and(|report| report.contains(&format!("\"end\":{RECORDS}"))));
    (cluster, shared)
}

fn restore(shared: &str, mode: &str) -> Quorum {
    let copy = Quorum::new();
    copy.run(1, &format!("restore {shared} --data-dir 1 {mode}")).unwrap();
    copy
}

/// Node 2 starts before the node that it joins.
fn form(copy: &mut Quorum, flags: &str) {
    let joining = format!("{flags} --join {}", copy.address(1));
    copy.start(2, &joining);
    copy.until(|| copy.log(2).contains("waiting for a bootstrap server"));
    copy.start(1, flags);
    copy.start(3, &joining);
    copy.until(|| (2..=3).all(|node| copy.log(node).contains("votes in the metadata quorum")));
    copy.await_records(2, RECORDS);
}

fn restart(copy: &mut Quorum, flags: &str) {
    (1..=3).for_each(|node| copy.kill(node));
    (1..=3).for_each(|node| copy.start(node, flags));
    copy.until(|| (1..=3).all(|node| copy.log(node).contains("is ready")));
    copy.await_records(3, RECORDS);
}

fn bootstrap_servers(cluster: &Quorum) -> String {
    format!("--set controller.quorum.bootstrap.servers={},{}", cluster.address(1), cluster.address(3))
}

#[test]
fn a_replacement_forms_with_the_original_voters() {
    let (mut original, shared) = original();
    (1..=3).for_each(|node| original.kill(node));
    let mut copy = restore(&shared, "--replace");
    // One machine has kept its address.
    copy.ports[2] = original.ports[2];
    let flags = format!("{shared} {}", original.voters());
    form(&mut copy, &flags);
    let others = format!("{} --set zookeeper.connect={}", bootstrap_servers(&original), original.address(1));
    restart(&mut copy, &format!("{flags} {others}"));
    assert!(copy.ok(1, "cluster describe --json").contains(r#""cluster":"production""#));
}

#[test]
fn a_rehearsal_never_connects_to_the_original() {
    let (mut original, shared) = original();
    let mut copy = restore(&shared, "--read-only");
    (1..=3).for_each(|node| original.kill(node));
    let listeners = [1, 2, 3].map(|node| TcpListener::bind(original.address(node)).unwrap());
    let (voters, servers) = (original.voters(), bootstrap_servers(&original));
    let flags = format!("{shared} {voters} {servers} --set zookeeper.connect={}", original.address(2));
    copy.start(1, &format!("{flags} --set advertised.listeners=PLAINTEXT://{}", original.address(1)));
    copy.await_refusal(1, "would connect to the original");
    form(&mut copy, &flags);
    // Like a node that was killed before its first fetch.
    copy.kill(3);
    fs::remove_dir_all(copy.root.join("3/__cluster_metadata-0")).unwrap();
    restart(&mut copy, &flags);
    for listener in listeners {
        listener.set_nonblocking(true).unwrap();
        assert!(listener.accept().is_err(), "a node has connected to {listener:?}");
    }
}

#[test]
fn a_rehearsal_takes_no_place_in_the_running_original() {
    let (mut original, shared) = original();
    let mut copy = restore(&shared, "--read-only");
    let flags = format!("{shared} {}", original.voters());
    for without_join in [flags.clone(), format!("{shared} {}", bootstrap_servers(&original))] {
        copy.start(2, &without_join);
        copy.await_refusal(2, "node 2 of cluster production is already running");
    }
    form(&mut copy, &flags);
    original.kill(2);
    restart(&mut copy, &format!("{flags} --join {}", original.address(1)));
    original.start(2, &flags);
    original.await_health();
    for (one, other) in [(&original, &copy), (&copy, &original)] {
        let described = one.ok(2, "cluster describe");
        assert!((1..=3).all(|node| !described.contains(&other.address(node))), "{described}");
    }
    assert!(copy.ok(2, "cluster describe").contains("production-rehearsal-"));
}

#[test]
fn a_broker_with_zookeeper_joins_no_other_quorum() {
    let mut cluster = Quorum::new();
    cluster.start(1, "");
    for join in [format!("--join {}", cluster.address(1)), bootstrap_servers(&cluster)] {
        cluster.start(2, &format!("{join} --set zookeeper.connect={}", cluster.address(3)));
        cluster.await_refusal(2, "this node has zookeeper.connect");
    }
}
