//! Nodes that were started without an address stay reachable from other machines through an upgrade and a rollback.

use crate::drills::network::clients::{CLIENTS, Client, Task};
use crate::drills::network::{Machine, Network};
use crate::drills::{DEADLINE, Outcome, ensure};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use vltava_process::Process;

const TOPIC: &str = "rivers";
/// Each machine runs one node, and the last the clients.
const MACHINES: usize = 4;

/// Upgrades a node that has always been alone, and then a cluster that has grown from one.
pub fn run(directory: PathBuf, [old, new]: [&Path; 2]) -> Outcome<String> {
    let network = &Network::new(directory, MACHINES, old)?;
    crate::foreign::install()?;
    let clients = network.machine(MACHINES);
    clients.install(new)?;
    upgrade(clients, &[network.machine(1)], [old, new])?;
    network.machine(1).run("rm -r .local")?;
    let records = upgrade(clients, &[1, 2, 3].map(|number| network.machine(number)), [old, new])?;
    Ok(format!("{records} records from another machine reached nodes that have no named address"))
}

fn upgrade(clients: Machine, machines: &[Machine], [old, new]: [&Path; 2]) -> Outcome<usize> {
    let bootstrap = Vec::from_iter(machines.iter().map(|machine| format!("{}:9092", machine.address()))).join(",");
    let vltava = |arguments: &str| clients.run(&format!("vltava {arguments} --bootstrap {bootstrap} --timeout 120"));
    let start = |index: usize, binary: &Path| {
        let join = format!(" --node-id {} --join {}:9092", index + 1, machines[0].address());
        machines[index].install(binary)?;
        machines[index].serve(&format!("vltava serve{}", if index == 0 { "" } else { &join }))
    };
    let mut nodes = (0..machines.len()).map(|index| start(index, old)).collect::<Outcome<Vec<_>>>()?;
    vltava(&format!("topic create {TOPIC} --replication-factor {}", machines.len()))?;
    vltava("topic create single-copy")?;
    let mut load = Load::start(clients, &bootstrap)?;

    // A rollback, and a restart after finalizing, must keep the addresses too.
    for (binary, finalizes) in [(new, false), (old, false), (new, true), (new, false)] {
        for (index, machine) in machines.iter().enumerate() {
            if machines.len() > 1 {
                clients
                    .network
                    .wait("three voters in sync", DEADLINE, || vltava("broker can-stop --allow-downtime"))?;
            }
            machine.stop(nodes.remove(index))?;
            nodes.insert(index, start(index, binary)?);
            clients.run(&format!("curl --silent --show-error {}:19092/metrics > /dev/null", machine.address()))?;
            load.progress()?;
        }
        if finalizes {
            clients.network.wait("the new level", DEADLINE, || vltava("cluster upgrade --finalize"))?;
        }
    }
    if machines.len() > 1 {
        replicate_older_topic(clients, machines, &bootstrap)?;
    }
    load.finish()
}

/// The old release gave `single-copy` one replica. Health must name it, with a command that fixes it.
fn replicate_older_topic(clients: Machine, machines: &[Machine], bootstrap: &str) -> Outcome {
    let urls = Vec::from_iter(machines.iter().map(|machine| format!("{}:19092/health", machine.address()))).join(" ");
    let warning = || -> Outcome<Option<String>> {
        let health = clients.run(&format!("curl --silent --show-error {urls}"))?;
        Ok(health.lines().find(|line| line.starts_with("single_replica:")).map(str::to_owned))
    };
    let message = clients.network.wait("single_replica", DEADLINE, || Ok(warning()?.ok_or("no node reports it")?))?;
    let command =
        message.split('`').find(|part| part.starts_with("vltava ")).filter(|_| message.contains("single-copy"));
    let command = command.ok_or_else(|| format!("the topic or the command is missing from: {message}"))?;
    clients.run(&format!("{command} --bootstrap {bootstrap}"))?;
    let replicas =
        clients.json(&format!("vltava topic describe single-copy --bootstrap {bootstrap}"))?["replication_factor"]
            .take();
    ensure(replicas == 3, format!("`{command}` has left {replicas} replicas"))?;
    clients.network.wait("the end of single_replica", DEADLINE, || warning()?.map_or(Ok(()), |it| Err(it.into())))
}

/// A producer and a consumer of each client, none of which is ever restarted.
struct Load<'a> {
    machine: Machine<'a>,
    bootstrap: &'a str,
    producers: Vec<Process>,
    consumers: Vec<Process>,
    /// Each round is one line of a file, which all producers follow.
    rounds: usize,
}

impl<'a> Load<'a> {
    fn start(machine: Machine<'a>, bootstrap: &'a str) -> Outcome<Load<'a>> {
        machine.run(": > rounds")?;
        let producer = |client: &Client| {
            let lines = format!("tail -n +1 -f rounds --pid $$ | sed -u '/^end$/Q; s/^/{client}-/'");
            machine.spawn(&format!("{} < <({lines})", client.line(bootstrap, Task::Produce { topic: TOPIC })))
        };
        let consumer = |client: &Client| {
            let group = &client.to_string();
            machine.run(&format!(
                "vltava group reset-offsets {group} --to {TOPIC}:0=0 --execute -b {bootstrap} --timeout 120"
            ))?;
            machine.spawn(&client.line(bootstrap, Task::Consume { topic: TOPIC, group }))
        };
        let producers = CLIENTS.iter().map(producer).collect::<Outcome<_>>()?;
        let consumers = CLIENTS.iter().map(consumer).collect::<Outcome<_>>()?;
        let mut load = Load { machine, bootstrap, producers, consumers, rounds: 0 };
        load.progress()?;
        Ok(load)
    }

    /// Each producer sends a record, and each consumer must have received all so far.
    fn progress(&mut self) -> Outcome {
        self.rounds += 1;
        self.machine.run(&format!("echo {} >> rounds", self.rounds))?;
        let sent =
            Vec::from_iter((1..=self.rounds).flat_map(|round| CLIENTS.map(|client| format!("{client}-{round}"))));
        self.machine.network.wait(&format!("records through {}", self.bootstrap), DEADLINE, || {
            self.producers.iter_mut().chain(&mut self.consumers).try_for_each(Process::check_running)?;
            CLIENTS.iter().zip(&self.consumers).try_for_each(|(client, consumer)| {
                let output = consumer.output();
                let received = BTreeSet::from_iter(output.lines());
                let missing = Vec::from_iter(sent.iter().filter(|value| !received.contains(value.as_str())));
                ensure(missing.is_empty(), format!("{client} lacks {missing:?}"))
            })
        })
    }

    /// Requires that no producer has seen an error. Returns the number of records.
    fn finish(mut self) -> Outcome<usize> {
        self.machine.run("echo end >> rounds")?;
        for producer in &mut self.producers {
            ensure(producer.wait()?.success(), format!("a producer failed: {}", producer.output()))?;
        }
        Ok(self.rounds * CLIENTS.len())
    }
}
