//! Drills for clusters that keep their metadata in ZooKeeper.

mod takeover;

use super::cluster::Deployment;
use super::manual::swap_nodes;
use super::{Drill, Outcome, ensure, releases};
use crate::foreign;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

const PAGE: &str = "zookeeper.md";
pub const START: (&str, &str) = (PAGE, "Start a cluster");
const JAVA: &str = "java -Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC";
const SESSION_TIMEOUT: &str = "zookeeper.session.timeout.ms=6000\n";

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "zookeeper-restore",
        covers: &[START, (PAGE, "Restore ZooKeeper from a backup")],
        is_quick: false,
        run: restore,
    },
    Drill {
        name: "zookeeper-gap",
        covers: &[(PAGE, "Repair a gap in the metadata log"), START],
        is_quick: false,
        run: gap,
    },
    Drill {
        name: "zookeeper-duplicate-id",
        covers: &[START, (PAGE, "Recover from a duplicate node id")],
        is_quick: false,
        run: duplicate_id,
    },
    Drill {
        name: "zookeeper-move",
        covers: &[START, (PAGE, "Move the metadata to a quorum")],
        is_quick: false,
        run: move_to_quorum,
    },
    Drill {
        name: "takeover-zookeeper-import",
        covers: &[("from-kafka.md", "Import into a quorum")],
        is_quick: false,
        run: takeover::import,
    },
    Drill {
        name: "takeover-zookeeper-keep",
        covers: &[
            ("from-kafka.md", "Keep the metadata in ZooKeeper"),
            ("from-kafka.md", "Back to Kafka with ZooKeeper"),
        ],
        is_quick: false,
        run: takeover::keep,
    },
];

fn restore(cluster: &mut Deployment) -> Outcome {
    define_brokers(cluster)?;
    cluster.start_all()?;
    cluster.populate()?;
    let apply = cluster.documented("repair-zookeeper")?;
    let dry_run = apply.replace(" --apply", "");
    // Mistake: nothing was restored.
    cluster.wait_output(&apply, "nothing to repair")?;
    cluster.run("cp -r zookeeper backup")?;
    create_topic(cluster, "springs", "1:2:3")?;
    cluster.restart(2)?;
    restore_backup(cluster)?;
    (1..=3).try_for_each(|id| cluster.wait_unhealthy(id, "zookeeper_behind"))?;
    cluster.progress()?;
    // Mistake: the operator carries on without the repair.
    cluster.refuse("vltava topic create early --timeout 2", "")?;
    cluster.wait_output(&dry_run, "topics restored: springs")?;
    repair(cluster, &apply)?;
    cluster.wait_output(&apply, "nothing to repair")?;
    cluster.step("cluster describe")?;

    // Again, with all brokers killed. Mistakes: the repair runs on a broker that lags, and before the others have reported.
    cluster.stop(&[1])?;
    cluster.change_metadata()?;
    [2, 3].into_iter().try_for_each(|id| cluster.kill(id))?;
    restore_backup(cluster)?;
    cluster.wait("a refusal", |cluster| cluster.refuse(&apply, "have not reported"))?;
    (1..=3).try_for_each(|id| cluster.start(id))?;
    (1..=3).try_for_each(|id| cluster.wait_unhealthy(id, "zookeeper_behind"))?;
    cluster.refuse(&apply, "has newer metadata")?;
    // Interruption: the command is killed, at a later point each time.
    for delay in ["0.02", "0.05", "0.1"] {
        cluster.attempt(&format!("timeout -s KILL {delay} {}", swap_nodes(&apply, [1, 2])))?;
    }
    repair(cluster, &apply)?;

    // There is no backup.
    cluster.run("rm -r backup && mkdir backup")?;
    restore_backup(cluster)?;
    (1..=3).try_for_each(|id| cluster.wait_unhealthy(id, "zookeeper_behind"))?;
    repair(cluster, &apply)
}

/// Only a broker with the newest copy accepts the command.
fn repair(cluster: &mut Deployment, apply: &str) -> Outcome {
    cluster.wait("the repair", |cluster| {
        ensure((1..=3).any(|id| cluster.run(&swap_nodes(apply, [1, id])).is_ok()), "every broker refuses")
    })?;
    cluster.wait_healthy()?;
    cluster.verify()
}

fn gap(cluster: &mut Deployment) -> Outcome {
    define_brokers(cluster)?;
    let old = releases::binary("9a06232", &cluster.site.options)?;
    cluster.nodes.values_mut().for_each(|node| node.binary.clone_from(&old));
    cluster.start_all()?;
    cluster.populate()?;
    cluster.run("cp -r zookeeper backup")?;
    create_topic(cluster, "springs", "1:2:3")?;
    cluster.change_metadata()?;
    restore_backup(cluster)?;
    // This is how the old release logs a new ZooKeeper session.
    (1..=3).try_for_each(|id| cluster.wait_log(id, "a new one begins"))?;
    create_topic(cluster, "wells", "2:3:1")?;

    // Mistakes: the brokers are still running; this release is started without the repair; the risk is not accepted.
    let apply = cluster.documented("repair-zookeeper")?;
    cluster.refuse(&apply, "still run")?;
    cluster.stop_all()?;
    cluster.nodes.values_mut().for_each(|node| node.binary.clone_from(&cluster.site.binary));
    cluster.start(1)?;
    cluster.wait_unhealthy(1, "zookeeper_behind")?;
    cluster.stop_all()?;
    cluster.wait("a refusal", |cluster| cluster.refuse(&apply.replace(" --force", ""), "RISK"))?;

    cluster.wait_output(&apply, "is repaired")?;
    cluster.wait_output(&apply, "nothing to repair")?;
    cluster.start_all()?;
    cluster.wait_output(&cluster.documented("topic list")?, "wells")
}

fn duplicate_id(cluster: &mut Deployment) -> Outcome {
    define_brokers(cluster)?;
    cluster.start_all()?;
    cluster.populate()?;
    let id = cluster.controller()?;
    create_topic(cluster, "springs", &id.to_string())?;
    let fourth = swap_nodes(&cluster.documented("vltava serve")?, [1, 4]);
    let (original, duplicate) = (cluster.node(id)?.command.clone(), fourth.replace("-id 4", &format!("-id {id}")));
    cluster.refuse(&duplicate, "in use by another broker")?;
    cluster.verify()?;

    for _ in 0..2 {
        cluster.stop(&[id])?;
        cluster.serve(id, &duplicate)?;
        cluster.wait_log(id, "is ready")?;
        cluster.progress()?;
        cluster.stop(&[id])?;
        cluster.serve(id, &original)?;
        cluster.wait_log(id, "is ready")?;
        let output = cluster.step("elect-leaders")?;
        ensure(!output.contains("no leader"), output)?;
        cluster.wait_healthy()?;
        cluster.verify()?;
    }
    // The final check loses a broker, which a topic with one replica does not survive.
    cluster.admin("vltava topic delete springs")?;
    cluster.accept_changes(&["springs"])
}

fn move_to_quorum(cluster: &mut Deployment) -> Outcome {
    define_brokers(cluster)?;
    cluster.start_all()?;
    cluster.populate()?;
    // Mistake: the last step comes first.
    cluster.refuse(&cluster.documented("--final")?, "ZooKeeper")?;
    cluster.step("move-metadata$")?;
    cluster.change_metadata()?;
    // Interruption: a broker misses the rollback.
    cluster.kill(3)?;
    cluster.wait_output(&cluster.documented("--back")?, "ZooKeeper")?;
    cluster.start_all()?;
    cluster.restart(1)?;
    cluster.verify()?;

    cluster.step("move-metadata$")?;
    cluster.step("move-metadata$")?;
    cluster.wait_voters(&[1, 2, 3])?;
    cluster.step("--final")?;
    cluster.refuse(&cluster.documented("--back")?, "")?;
    cluster.services.clear();
    for id in 1..=3 {
        let command = &mut cluster.node(id)?.command;
        command.truncate(command.find(" --set").ok_or("the command sets no zookeeper.connect")?);
        cluster.restart(id)?;
    }
    Ok(())
}

/// Starts ZooKeeper, and defines three brokers that use it.
pub fn define_brokers(cluster: &mut Deployment) -> Outcome {
    cluster.settings += SESSION_TIMEOUT;
    let command = cluster.documented("vltava serve")?;
    (1..=3).for_each(|id| cluster.define(id, &swap_nodes(&command, [1, id])));
    start_zookeeper(cluster)
}

fn start_zookeeper(cluster: &mut Deployment) -> Outcome {
    let classpath = match &cluster.site.options.kafka3 {
        Some(classpath) => classpath.clone(),
        None => foreign::install_kafka().map(|()| foreign::classpath())?,
    };
    let port = cluster.site.port(2181);
    let config = format!(
        "tickTime=1000\ndataDir=./zookeeper\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"
    );
    cluster.site.write("zoo.cfg", &config)?;
    let server = cluster
        .spawn(&format!("exec {JAVA} -cp '{classpath}' org.apache.zookeeper.server.ZooKeeperServerMain ./zoo.cfg"))?;
    cluster.services.push(server);
    // It accepts connections before it serves.
    cluster.wait("ZooKeeper", |_| {
        let (mut stream, mut status) = (TcpStream::connect((Ipv4Addr::LOCALHOST, port))?, String::new());
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        stream.write_all(b"srvr")?;
        stream.read_to_string(&mut status)?;
        ensure(status.contains("Mode: standalone"), status)
    })
}

fn restore_backup(cluster: &mut Deployment) -> Outcome {
    cluster.services.clear();
    cluster.run("rm -r zookeeper && cp -r backup zookeeper")?;
    start_zookeeper(cluster)
}

/// Creates a topic with records that must survive from now on.
fn create_topic(cluster: &mut Deployment, name: &str, replicas: &str) -> Outcome {
    let create = format!("vltava topic create {name} --replica-assignment {replicas} --if-not-exists");
    cluster.wait("a new topic", |cluster| cluster.admin(&create))?;
    // Kafka acknowledges the creation before all of its brokers know the topic.
    cluster.wait("the topic's records", |cluster| cluster.admin(&format!("seq 100 | vltava produce {name}")))?;
    cluster.accept_changes(&[name])
}
