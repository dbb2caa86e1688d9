//! Drills for adding and removing nodes and replicas.

use super::cluster::Deployment;
use super::manual::{port, swap_nodes};
use super::{Drill, Outcome, ensure, recovery};

const PAGE: &str = "scaling.md";

pub const DRILLS: &[Drill] = &[
    Drill { name: "grow", covers: &[(PAGE, "Grow a cluster"), recovery::REPAIR], is_quick: true, run: grow },
    Drill {
        name: "replication-factor",
        covers: &[(PAGE, "Change the replication factor")],
        is_quick: false,
        run: replication_factor,
    },
    Drill { name: "unreplicated", covers: &[(PAGE, "Replicate older topics")], is_quick: true, run: unreplicated },
    Drill {
        name: "move-brokers",
        covers: &[(PAGE, "Move replicas between brokers"), (PAGE, "Balance the cluster")],
        is_quick: false,
        run: reassign,
    },
    Drill { name: "shrink", covers: &[(PAGE, "Remove a node")], is_quick: true, run: shrink },
];

fn grow(cluster: &mut Deployment) -> Outcome {
    cluster.serve(1, &cluster.documented("data/1")?)?;
    cluster.wait_healthy()?;
    cluster.populate()?;
    cluster.admin("vltava topic create brooks --partitions 2")?;
    cluster.accept_changes(&["brooks"])?;
    recovery::repair_metadata_log(cluster)?;
    let raise = cluster.documented("set-replication-factor")?;
    // Mistake: more replicas than brokers.
    cluster.refuse(&raise, "broker")?;

    // Interruption: both nodes crash before the third has joined.
    cluster.serve(2, &cluster.documented("data/2")?)?;
    cluster.wait_healthy()?;
    cluster.kill(1)?;
    cluster.kill(2)?;
    cluster.start_all()?;

    cluster.serve(3, &cluster.documented("data/3")?)?;
    cluster.wait_healthy()?;
    for _ in 0..2 {
        for topic in ["rivers", "payments", "lakes"] {
            cluster.run(&raise.replace("rivers", topic))?;
            cluster.run(&format!("vltava config delete --topic {topic} min.insync.replicas"))?;
        }
        cluster.step("cluster balance")?;
    }
    wait_replicas(cluster, "brooks", 3)?;
    cluster.accept_changes(&["min.insync.replicas", "brooks"])?;
    wait_replicas(cluster, "__consumer_offsets", 3)?;
    wait_replicas(cluster, "__transaction_state", 3)?;
    cluster.wait_voters(&[1, 2, 3])?;
    cluster.step("cluster describe")?;
    cluster.wait("a clean report", |cluster| cluster.step("doctor")).map(drop)
}

fn replication_factor(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    let raise = cluster.documented("50MB/s")?;
    let set = |topic: &str, factor: usize| raise.replace("rivers 3", &format!("{topic} {factor}"));
    // Mistakes: more replicas than brokers, and a misspelled topic.
    cluster.refuse(&set("rivers", 4), "broker")?;
    cluster.refuse(&set("rivres", 3), "rivres")?;
    for topic in ["rivers", "__consumer_offsets", "lakes"] {
        cluster.run(&set(topic, 2))?;
        wait_replicas(cluster, topic, 2)?;
        cluster.progress()?;
        cluster.run(&format!("{} {}", set(topic, 3), cluster.documented("--dry-run")?))?;
        wait_replicas(cluster, topic, 2)?;
        if topic == "lakes" {
            interrupt_reassignment(cluster, &set(topic, 3))?;
        }
        cluster.run(&set(topic, 3))?;
        cluster.run(&set(topic, 3))?;
        wait_replicas(cluster, topic, 3)?;
    }
    Ok(())
}

fn unreplicated(cluster: &mut Deployment) -> Outcome {
    let settings = cluster.settings.clone();
    cluster.settings += "vltava.version.max=6\n";
    cluster.start_three()?;
    cluster.admin("vltava topic create brooks --partitions 2")?;
    cluster.admin("vltava topic create ponds")?;
    cluster.stop_all()?;
    cluster.settings = settings;
    cluster.start_all()?;
    cluster.wait("the finalization", |cluster| cluster.run("vltava cluster upgrade --finalize"))?;
    cluster.admin("vltava topic create scratch --replication-factor 1")?;
    let fix = cluster.documented("--unreplicated")?;
    cluster.wait_output("vltava doctor", &format!("brooks, ponds. To replicate them all, run `{fix}`"))?;
    for _ in 0..2 {
        cluster.run(&fix)?;
    }
    for (topic, replicas) in [("brooks", 3), ("ponds", 3), ("scratch", 1)] {
        wait_replicas(cluster, topic, replicas)?;
    }
    cluster.wait("the end of the warning", |cluster| {
        ensure(!cluster.run("vltava doctor")?.contains("--unreplicated"), "doctor still reports it")
    })?;
    cluster.admin("vltava topic delete scratch")?;
    cluster.accept_changes(&["brooks", "ponds"])
}

fn reassign(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    let documented = cluster.documented("set-replicas")?;
    // Mistake: a broker has not joined yet.
    cluster.refuse(&documented, "broker 4 does not exist")?;
    join(cluster, 4)?;
    for (replicas, from, to) in [("1,2,4", 3, 4), ("1,2,3", 4, 3)] {
        let command = documented.replace("1,2,4", replicas);
        if from == 4 {
            // Interruption: the source is down, and the command and the target crash as the move starts.
            cluster.kill(from)?;
            cluster.progress()?;
            let mut process = cluster.spawn(&format!("exec {command}"))?;
            cluster.wait("a reassignment", |cluster| {
                let has_started = !cluster.query(async |client| Ok(client.reassignments().await?))?.is_empty();
                ensure(has_started || process.status()?.is_some(), process.output())
            })?;
            drop(process);
            cluster.kill(to)?;
            cluster.start(to)?;
        }
        cluster.wait_output(&command, "")?;
        cluster.wait_output(&command, "nothing to move")?;
        if from == 4 {
            cluster.start(from)?;
            cluster.wait_unhealthy(from, "stray_replicas")?;
            cluster.run("rm -rf data/4/rivers-0*-stray")?;
        }
        cluster.wait_healthy()?;
        let moved = format!("test -d data/{to}/rivers-0 && test ! -e data/{from}/rivers-0");
        cluster.wait("the old replica to be removed", |cluster| cluster.run(&moved))?;
    }
    cluster.step("cluster balance").map(drop)
}

/// Removes two voters from a cluster of five nodes.
fn shrink(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    let decommission = cluster.documented("decommission 3$")?;
    // Mistake: no broker is left to take the replicas.
    cluster.refuse(&decommission, "--allow-fewer-replicas")?;
    for (id, successor, voters) in [(3, 4, [1, 2, 4]), (2, 5, [1, 4, 5])] {
        join(cluster, successor)?;
        let decommission = swap_nodes(&decommission, [3, id]);
        let unregister = format!("vltava broker unregister {id}");
        // Mistakes: unregistering a broker that is running, or that still has replicas.
        cluster.refuse(&unregister, "stop it first")?;
        if id == 2 {
            cluster.stop(&[id])?;
            cluster.wait("the refusal", |cluster| cluster.refuse(&unregister, "still has"))?;
            cluster.start_all()?;
            cluster.admin("vltava config alter --broker default vltava.balancing.bytes.per.second=50000")?;
            interrupt_reassignment(cluster, &decommission)?;
            cluster.run(&swap_nodes(&cluster.documented("--cancel")?, [3, id]))?;
            cluster.admin("vltava config delete --broker default vltava.balancing.bytes.per.second")?;
        }
        cluster.run(&decommission)?;
        cluster.run(&decommission)?;
        cluster.stop(&[id])?;
        cluster.nodes.remove(&id);
        cluster.wait_voters(&voters)?;
        cluster.wait_healthy()?;
        cluster.progress()?;
    }
    Ok(())
}

fn join(cluster: &mut Deployment, id: u16) -> Outcome {
    let listen = port(id);
    cluster.serve(
        id,
        &format!("vltava serve --data-dir data/{id} --node-id {id} --listen :{listen} --join localhost:9092"),
    )?;
    cluster.wait_healthy()
}

/// Runs a command with a low throttle, then kills it and the controller while replicas are being copied.
fn interrupt_reassignment(cluster: &mut Deployment, command: &str) -> Outcome {
    let process = cluster.spawn(&format!("exec {}", command.replace("50MB/s", "50KB/s")))?;
    cluster.wait("a reassignment", |cluster| {
        ensure(!cluster.query(async |client| Ok(client.reassignments().await?))?.is_empty(), process.output())
    })?;
    drop(process);
    let controller = cluster.controller()?;
    cluster.kill(controller)?;
    cluster.start(controller)?;
    cluster.wait_log(controller, "vltava is ready")?;
    cluster.progress()
}

fn wait_replicas(cluster: &mut Deployment, topic: &str, count: usize) -> Outcome {
    cluster.wait(&format!("{count} replicas of {topic}"), |cluster| {
        let partitions = cluster.query(async |client| Ok(client.topic(topic).await?.partitions))?;
        let other =
            partitions.iter().find(|partition| (partition.replicas.len(), partition.isr.len()) != (count, count));
        ensure(other.is_none(), format!("{other:?}"))
    })
}
