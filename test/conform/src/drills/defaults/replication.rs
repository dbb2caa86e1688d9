//! Topics get as many replicas as the cluster can hold, up to three, and so survive a lost disk.

use super::checks::{Checks, Promise};
use super::readers::check_stored;
use super::{LOCAL, PATIENCE};
use crate::drills::network::clients::{CLIENTS, Client, Task};
use crate::drills::network::{Machine, Network};
use crate::drills::{DEADLINE, Outcome, ensure, manual};
use serde_json::Value;
use std::collections::BTreeMap;
use vltava_process::{Process, READY};

pub const ALL_NODES: &str = "localhost:9092,localhost:9192,localhost:9292";

pub fn three_nodes(network: &Network, checks: &Checks) -> Outcome {
    let machine = network.machine(1);
    let mut nodes = start_tutorial(machine)?;
    let mut topics = auto_create(machine)?;
    machine.run("vltava topic create asked-for-three -r 3 && vltava topic create asked-for-one -r 1")?;
    machine.run("vltava consume auto-cli --group billing --from-beginning --exit-at-end")?;
    for topic in &topics {
        checks.add(Promise::Replicas, "three nodes", check_replicas(machine, topic, 3));
    }
    for topic in [&topics[0], "asked-for-three", "__consumer_offsets"] {
        checks.add(Promise::Replicas, format!("min.insync.replicas of {topic}"), check_minimum(machine, topic));
    }

    machine.stop(nodes.remove(&3).ok_or("node 3 is running")?)?;
    topics.push("while-down".to_owned());
    machine.run("vltava topic create while-down && seq 100 | vltava produce while-down")?;
    nodes.insert(3, machine.serve(&tutorial_command(3)?)?);
    let grown = network.wait("its replicas", PATIENCE, || check_replicas(machine, "while-down", 3));
    checks.add(Promise::Replicas, "a topic created while a broker was down", grown);
    checks.add(Promise::Replicas, "a factor of 1 that was asked for", check_left_alone(machine, "asked-for-one"));
    checks.add(Promise::Replicas, "a lost disk", lose_disk(machine, nodes, &topics));
    Ok(())
}

pub fn growing(network: &Network, checks: &Checks) -> Outcome {
    let machine = network.machine(1);
    let mut nodes = BTreeMap::from([(1, machine.serve("vltava serve --data-dir data/1")?)]);
    let topics = auto_create(machine)?;
    machine.run("vltava topic create asked-for-one -r 1")?;
    for id in 2..=3 {
        let flags = format!("--data-dir data/{id} --node-id {id} --listen localhost:{}", manual::port(id));
        nodes.insert(id, machine.serve(&format!("vltava serve {flags} --join {LOCAL}"))?);
    }
    let grown =
        network.wait("their replicas", PATIENCE, || topics.iter().try_for_each(|it| check_replicas(machine, it, 3)));
    checks.add(Promise::Replicas, "one node that grows to three", grown);
    checks.add(Promise::Replicas, "min.insync.replicas after growing", check_minimum(machine, &topics[0]));
    checks.add(Promise::Replicas, "a factor of 1 after growing", check_left_alone(machine, "asked-for-one"));
    network.wait("three voters", DEADLINE, || {
        let voters =
            machine.run("vltava kafka-metadata-quorum --bootstrap-server localhost:9092 describe --replication")?;
        ensure(voters.matches("Follower").count() == 2, voters)
    })?;
    checks.add(Promise::Replicas, "a lost disk after growing", lose_disk(machine, nodes, &topics));
    Ok(())
}

/// The tutorial's command for a node.
pub fn tutorial_command(id: u16) -> Outcome<String> {
    let command = manual::Manual::open(&[("tutorial.md", "Start the cluster")])?.find(&format!("data/{id}"))?;
    ensure(!command.contains("--set") && !command.contains("--config"), format!("`{command}` has a setting"))?;
    Ok(command)
}

pub fn start_tutorial(machine: Machine) -> Outcome<BTreeMap<u16, Process>> {
    let start = |id| Ok((id, machine.spawn(&tutorial_command(id)?)?));
    let mut nodes = (1..=3).map(start).collect::<Outcome<BTreeMap<_, _>>>()?;
    nodes.values_mut().try_for_each(|node| node.wait_output(READY, DEADLINE))?;
    Ok(nodes)
}

/// Each client writes 100 records to a topic that does not exist.
fn auto_create(machine: Machine) -> Outcome<Vec<String>> {
    let create = |client: Client| {
        let topic = format!("auto-{client}");
        machine.run(&format!("seq 100 | {}", client.line(LOCAL, Task::Produce { topic: &topic })))?;
        Ok(topic)
    };
    CLIENTS.into_iter().map(create).collect()
}

/// The leader of the first topic dies with its disk.
fn lose_disk(machine: Machine, mut nodes: BTreeMap<u16, Process>, topics: &[String]) -> Outcome {
    let leader = u16::try_from(first_partition(machine, &topics[0])?["leader"].as_u64().ok_or("there is no leader")?)?;
    nodes.remove(&leader);
    machine.run(&format!("rm -r data/{leader}"))?;
    machine.network.wait("the records", PATIENCE / 2, || {
        topics.iter().try_for_each(|topic| check_stored(machine, ALL_NODES, topic, 100))?;
        machine.run(&format!("echo 1 | vltava produce written-after --create --bootstrap {ALL_NODES}"))
    })?;
    nodes.values().try_for_each(|node| Ok(crate::mixed::check_log(node.id(), &node.output())?))
}

fn first_partition(machine: Machine, topic: &str) -> Outcome<Value> {
    Ok(machine.json(&format!("vltava topic describe {topic}"))?["partitions"][0].take())
}

/// Requires this many replicas, all in sync.
fn check_replicas(machine: Machine, topic: &str, count: usize) -> Outcome {
    let partition = first_partition(machine, topic)?;
    let (replicas, isr) = (&partition["replicas"], &partition["isr"]);
    let is_complete = [replicas, isr].iter().all(|ids| ids.as_array().is_some_and(|ids| ids.len() == count));
    ensure(is_complete, format!("{topic} has the replicas {replicas}, with {isr} in sync"))
}

fn check_minimum(machine: Machine, topic: &str) -> Outcome {
    let line = machine.run(&format!("vltava topic describe {topic} --all-configs | grep min.insync.replicas"))?;
    ensure(line.contains("min.insync.replicas=2"), line.trim())
}

fn check_left_alone(machine: Machine, topic: &str) -> Outcome {
    check_replicas(machine, topic, 1)?;
    let health = machine.run("curl --silent localhost:{19092,19192,19292}/health")?;
    ensure(!health.contains("single_replica"), health)
}
