//! Nodes on empty disks, which may found a cluster only with evidence that there is none.

use super::{Quorum, RECORDS};
use std::fs;
use std::process::Command;
use std::time::Duration;

const GIVEN_ID: &str = "--set vltava.cluster.id=given";

fn cluster_id(cluster: &Quorum, node: usize) -> String {
    let properties = fs::read_to_string(cluster.root.join(format!("{node}/meta.properties"))).unwrap();
    properties.lines().find_map(|line| line.strip_prefix("cluster.id=")).unwrap().to_owned()
}

/// Nodes 1 and 2 report that they wait for node 3, and several elections later they still do.
#[track_caller]
fn await_waiting(cluster: &Quorum) {
    let waits = |node| (cluster.log(node) + &cluster.health(node)).contains("Waiting for voters: 3. ");
    cluster.until(|| (1..=2).all(waits));
    std::thread::sleep(Duration::from_secs(4));
    assert!((1..=2).all(|node| !cluster.log(node).contains("is ready")), "{}", cluster.log(1));
}

fn check_two_empty_disks(settings: &str) {
    let mut cluster = Quorum::new();
    let flags = format!("{} {settings}", cluster.voters());
    (1..=3).for_each(|node| cluster.start(node, &flags));
    cluster.await_health();
    cluster.ok(1, "topic create rivers --partitions 3 --replication-factor 3");
    cluster.produce();
    (1..=3).for_each(|node| cluster.kill(node));
    let rename =
        |cluster: &Quorum, from: String, to: String| fs::rename(cluster.root.join(from), cluster.root.join(to));
    for node in 1..=2 {
        rename(&cluster, node.to_string(), format!("unmounted-{node}")).unwrap();
        cluster.start(node, &flags);
    }
    await_waiting(&cluster);
    cluster.start(3, &flags);
    cluster.until(|| (1..=3).all(|node| cluster.health(node).contains("no_controller")));
    await_waiting(&cluster);
    for node in 1..=2 {
        cluster.wipe(node);
        rename(&cluster, format!("unmounted-{node}"), node.to_string()).unwrap();
        cluster.start(node, &flags);
    }
    cluster.await_health();
    cluster.await_records(3, RECORDS);
}

#[test]
fn two_empty_voters_wait_for_the_one_with_the_data() {
    check_two_empty_disks("");
}

#[test]
fn a_given_cluster_id_is_no_evidence_of_a_first_start() {
    check_two_empty_disks(GIVEN_ID);
}

#[test]
fn the_same_voters_found_another_cluster_with_another_id() {
    let mut cluster = Quorum::new();
    cluster.start_all();
    let first = cluster_id(&cluster, 1);
    (1..=3).for_each(|node| cluster.wipe(node));
    (1..=2).for_each(|node| cluster.start(node, &cluster.voters()));
    await_waiting(&cluster);
    assert!(!cluster.root.join("1/meta.properties").exists());
    // The founding is interrupted as soon as the id is chosen.
    cluster.start(3, &cluster.voters());
    cluster.until(|| cluster.root.join("1/meta.properties").exists());
    (1..=3).for_each(|node| cluster.kill(node));
    cluster.start_all();
    assert!((1..=3).all(|node| cluster_id(&cluster, node) == cluster_id(&cluster, 1)));
    assert_ne!(cluster_id(&cluster, 1), first);
}

#[test]
fn formatting_declares_a_first_start_unless_a_script_always_does_it() {
    let mut cluster = Quorum::new();
    for option in ["--ignore-formatted", ""] {
        for node in 1..=2 {
            let (voters, address) = (cluster.voters().replace("--voters ", ""), cluster.address(node));
            let settings = format!(
                "process.roles=broker,controller\nnode.id={node}\nlog.dirs={node}\ncontroller.quorum.voters={voters}\n\
                 listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER"
            );
            fs::write(cluster.root.join("settings"), settings).unwrap();
            cluster.run(node, &format!("kafka-storage format -c settings -t given {option}")).unwrap();
            cluster.start(node, &cluster.voters());
        }
        if !option.is_empty() {
            await_waiting(&cluster);
            (1..=2).for_each(|node| cluster.wipe(node));
        }
    }
    cluster.until(|| (1..=2).all(|node| cluster.log(node).contains("is ready")));
    assert!(!cluster.root.join("1/.vltava_formatted").exists());
}

#[test]
fn lost_voters_that_return_with_their_disks_follow_the_recovered_one() {
    let mut cluster = Quorum::filled();
    (1..=3).for_each(|node| cluster.kill(node));
    cluster.ok(1, "cluster recover --data-dir 1 --apply");
    cluster.start(1, &cluster.voters());
    cluster.await_records(1, RECORDS);
    cluster.ok(1, "topic create lakes --replication-factor 1");
    (2..=3).for_each(|node| cluster.start(node, &cluster.voters()));
    cluster.until(|| (2..=3).all(|node| cluster.log(node).contains("is ready")));
    for node in 2..=3 {
        assert!(!cluster.log(node).contains("this node is the active controller"), "{}", cluster.log(node));
        cluster.ok(node, "topic describe lakes");
    }
    cluster.until(|| cluster.run(1, "cluster describe").is_ok_and(|text| text.contains("all in sync")));
    cluster.await_records(2, RECORDS);
}

/// `start` prints whether the node became ready or was refused, and whether it listened for former peers.
const MOUNTS: &str = r#"
    start() {
        rm -f out; "$0" serve --data-dir disk/data --listen 127.0.0.1:0 --set vltava.http.listen=none >out 2>&1 &
        until grep -qs 'is ready' out || ! kill -0 $!; do sleep 0.1; done
        kill -9 $!; wait $!
        grep -E -m 1 -o 'is ready|no file system is mounted.*' out; grep -c 'no cluster expects this node' out
    }
    export XDG_STATE_HOME=$PWD/state
    mkdir disk
    mount -t tmpfs none disk; start
    umount disk; start; ls disk
    mount -t tmpfs none disk; start
    rm disk/data/.vltava_loopback; start >/dev/null
    umount disk; mount -t tmpfs none disk; start >/dev/null
    ls -A disk/data | grep -c loopback; grep -c '^open ' state/vltava/mounts/*
    umount disk; rm state/vltava/mounts/*; start
    rm -r disk/data; start
    [ -e /etc/fstab ] || exit 0
    rm -r disk/data; echo "/dev/sdb $(pwd -P)/disk ext4 nofail" >fstab; mount --bind fstab /etc/fstab; start
"#;

#[test]
fn a_single_node_does_not_start_over_on_an_unmounted_disk() {
    let cluster = Quorum::new();
    let unshare = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "timeout", "120", "bash", "-c", script]);
        vltava_process::without_settings(&mut command)
            .arg(vltava_process::binary())
            .current_dir(&*cluster.root)
            .output()
    };
    if !unshare("mount -t tmpfs none .").is_ok_and(|output| output.status.success()) {
        return eprintln!("skipped: this user cannot mount a file system in a namespace");
    }
    let output = String::from_utf8(unshare(MOUNTS).unwrap().stdout).unwrap();
    let expected = [
        ["is ready", "0"],
        ["a node has had its data on one", "0"],
        // A replaced disk: the node checks that it was not part of a larger cluster.
        ["is ready", "1"],
        // The replacement of an earlier release's disk gets no loopback marker, and is recorded as open.
        ["0", "1"],
        ["is ready", "0"],
        ["is ready", "0"],
        ["/etc/fstab lists one", "0"],
    ];
    let expected = expected[..6 + usize::from(fs::exists("/etc/fstab").unwrap())].as_flattened();
    assert_eq!(output.lines().count(), expected.len(), "{output}");
    assert!(output.lines().zip(expected).all(|(line, expected)| line.contains(expected)), "{output}");
}

#[test]
fn voters_with_tls_scram_and_acls_found_a_cluster_one_by_one() {
    let mut cluster = Quorum::new();
    let voters = cluster.voters().replace("--voters ", "");
    for node in [3, 1, 2] {
        let settings = format!(
            "node.id={node}\nlog.dirs={node}\ncontroller.quorum.voters={voters}\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://{},CONTROLLER://{}\nvltava.http.listen=none",
            vltava_process::free_address(),
            cluster.address(node)
        );
        fs::write(cluster.root.join("plain"), settings).unwrap();
        let like = if node == 3 { "" } else { "--like secure-3" };
        cluster.run(node, &format!("secure --config plain --host 127.0.0.1 --to secure-{node} {like}")).unwrap();
        cluster.spawn(node, &format!("--config secure-{node}/server.properties"));
        cluster.until(|| node == 2 || cluster.log(node).contains("Waiting for voters"));
    }
    cluster.until(|| (1..=3).all(|node| cluster.log(node).contains("is ready")));
}

#[test]
fn empty_voters_wait_for_the_restore_of_their_backup() {
    let mut cluster = Quorum::new();
    let bucket = format!("file://{}", cluster.root.join("bucket").display());
    let flags = format!("{} --set vltava.remote.storage.url={bucket}", cluster.voters());
    (1..=3).for_each(|node| cluster.start(node, &flags));
    cluster.await_health();
    cluster.until(|| cluster.run(1, &format!("restore --from {bucket}")).is_ok());
    let id = cluster_id(&cluster, 1);
    (1..=3).for_each(|node| cluster.wipe(node));
    (1..=3).for_each(|node| cluster.start(node, &flags));
    cluster.until(|| (1..=3).all(|node| cluster.log(node).contains("waits until `vltava restore`")));
    std::thread::sleep(Duration::from_secs(4));
    assert!((1..=3).all(|node| !cluster.log(node).contains("is ready") && cluster_id(&cluster, node) == id));
}
