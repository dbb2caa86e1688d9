//! The first node of a cluster whose nodes all have `--join` with its address, on an empty disk.

use super::{Quorum, RECORDS};
use std::fs;

const SASL: &str = "security.inter.broker.protocol=SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
username=\"root\" password=\"root\" user_root=\"root\";";
const TLS: &str = "security.inter.broker.protocol=SSL
ssl.client.auth=required
ssl.keystore.type=PEM
ssl.keystore.location=secure/broker.pem
ssl.truststore.type=PEM
ssl.truststore.location=secure/authority.pem";

fn join(cluster: &Quorum) -> String {
    format!("--join {}", cluster.address(1))
}

fn start_three() -> Quorum {
    let mut cluster = Quorum::new();
    (1..=3).for_each(|node| cluster.start(node, &join(&cluster)));
    cluster.until(|| (2..=3).all(|node| cluster.log(node).contains("votes in the metadata quorum")));
    cluster.await_health();
    cluster
}

#[test]
fn it_joins_its_cluster_again_as_a_former_leader_or_follower() {
    let mut cluster = start_three();
    cluster.ok(1, "topic create rivers --partitions 3 --replication-factor 3");
    cluster.produce();
    for _ in 0..2 {
        cluster.wipe(1);
        cluster.start(1, &join(&cluster));
        cluster.until(|| cluster.log(1).contains("votes in the metadata quorum"));
        cluster.await_health();
        cluster.await_records(1, RECORDS);
    }
    cluster.kill(1);
    cluster.start(1, &join(&cluster));
    cluster.await_health();
    cluster.await_records(1, RECORDS);
}

/// Node 1 is the only voter, so its peer never has a leader to name.
fn check_refusal(protocol: &str, security: &str, reason: &str) {
    let mut cluster = Quorum::new();
    if security == TLS {
        fs::write(cluster.root.join("plain"), format!("listeners=PLAINTEXT://{}\nlog.dirs=1", cluster.address(1)))
            .unwrap();
        cluster.run(1, "secure --config plain --host 127.0.0.1").unwrap();
    }
    let start = |cluster: &mut Quorum, node: usize| {
        let settings = format!(
            "node.id={node}\nlog.dirs={node}\nlisteners={protocol}://{}\nvltava.http.listen=none\n\
             controller.quorum.fetch.timeout.ms=1000\n{security}",
            cluster.address(node)
        );
        fs::write(cluster.root.join(format!("{node}.properties")), settings).unwrap();
        cluster.spawn(node, &format!("--config {node}.properties {}", join(cluster)));
    };
    (1..=2).for_each(|node| start(&mut cluster, node));
    cluster.until(|| (1..=2).all(|node| cluster.log(node).contains("is ready")));
    cluster.wipe(1);
    start(&mut cluster, 1);
    cluster.await_refusal(1, "refusing to create a new cluster");
    assert!(cluster.log(1).contains(reason), "{}", cluster.log(1));
    assert!(!cluster.root.join("1/meta.properties").exists());
}

#[test]
fn it_exits_if_its_cluster_has_no_leader() {
    check_refusal("PLAINTEXT", "", "named no leader");
}

#[test]
fn it_exits_if_its_peers_use_sasl() {
    check_refusal("SASL_PLAINTEXT", SASL, "add another node");
}

#[test]
fn it_exits_if_its_peers_use_tls() {
    check_refusal("SSL", TLS, "add another node");
}

#[test]
fn a_second_cluster_is_reported_once_the_peers_return() {
    let mut cluster = start_three();
    (2..=3).for_each(|node| cluster.kill(node));
    cluster.wipe(1);
    cluster.start(1, &join(&cluster));
    cluster.until(|| cluster.log(1).contains("is ready"));
    (2..=3).for_each(|node| cluster.start(node, &join(&cluster)));
    cluster.until(|| cluster.health(1).contains("not ready:\nforeign_cluster"));
    let doctor = |bootstrap: String| {
        let output = cluster.command(&format!("doctor --bootstrap {bootstrap}")).output().unwrap();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(doctor(cluster.address(1)).contains("expect it in their quorum"));
    cluster.until(|| cluster.log(2).contains("is ready"));
    assert!(doctor(format!("{},{}", cluster.address(1), cluster.address(2))).contains("PROBLEM  bootstrap addresses"));

    cluster.wipe(1);
    cluster.start(1, &join(&cluster));
    cluster.until(|| cluster.log(1).contains("votes in the metadata quorum"));
    cluster.await_health();
}
