//! The settings that give a node its identity, role, addresses and directories.

use super::Quorum;

#[test]
fn configuration_files_alone_form_a_cluster() {
    let mut cluster = Quorum::new();
    let [one, two, three] = [1, 2, 3].map(|node| cluster.address(node));
    let files = [
        format!(
            "node.id=11 process.roles=controller listeners=RAFT://{one} controller.quorum.voters=11@{one} log.dir=a"
        ),
        format!(
            "broker.id=12 process.roles=broker listeners=PLAINTEXT://{two} controller.quorum.voters=11@{one} log.dirs=b,c"
        ),
        format!(
            "node.id=13 process.roles=broker listeners=PLAINTEXT://{three} controller.quorum.bootstrap.servers={one} \
             log.dir=d metadata.log.dir=e vltava.log.format=json"
        ),
    ];
    for (node, file) in (1..).zip(files) {
        let file =
            format!("{file} controller.listener.names=RAFT vltava.http.listen=127.0.0.1:{}", cluster.ports[node + 2]);
        std::fs::write(cluster.root.join(format!("{node}.properties")), file.replace(' ', "\n")).unwrap();
        cluster.spawn(node, &format!("--config {node}.properties"));
    }
    cluster.await_health();
    assert!(cluster.run(2, "topic create lakes --replica-assignment 11").is_err(), "a controller has no replicas");
    cluster.ok(3, "topic create rivers --replica-assignment 12:13,13:12");
    std::fs::write(cluster.root.join("input"), "record\n").unwrap();
    (0..2).for_each(|partition| _ = cluster.ok(2, &format!("produce rivers --file input --partition {partition}")));

    let count = |prefix: &str| {
        ["a", "b", "c", "d", "e"].map(|directory| {
            let entries = std::fs::read_dir(cluster.root.join(directory)).unwrap();
            entries.filter(|entry| entry.as_ref().unwrap().file_name().to_string_lossy().starts_with(prefix)).count()
        })
    };
    assert_eq!(count("rivers-"), [0, 1, 1, 2, 0]);
    assert_eq!(count("__cluster_metadata-"), [1, 1, 0, 0, 1]);
    assert_eq!([2, 3].map(|node| cluster.log(node).lines().any(|line| line.starts_with('{'))), [false, true]);
}

#[test]
fn replicated_appends_wait_for_write_back_above_the_dirty_limit() {
    let mut cluster = Quorum::new();
    let flags = format!("{} --set vltava.log.dirty.bytes.max=1", cluster.voters());
    (1..=3).for_each(|node| cluster.start(node, &flags));
    cluster.await_health();
    cluster.ok(1, "topic create rivers --partitions 3 --replication-factor 3");
    let written = std::cell::Cell::new(0);
    cluster.until(|| {
        cluster.ok(1, "perf produce rivers --num-records 2000 --record-size 1000");
        written.set(written.get() + 2000);
        (1..=3).any(|node| cluster.health(node).contains("congested_disk"))
    });
    cluster.await_records(1, written.get());
}
