//! One consumer or worker of each client on a topic, each in a group of its own.

use super::checks::{Checks, Promise};
use super::{LOCAL, PATIENCE};
use crate::drills::network::Machine;
use crate::drills::network::clients::{CLIENTS, Client, Task};
use crate::drills::{DEADLINE, Outcome, ensure};
use std::collections::BTreeSet;
use vltava_process::{Process, stop_all};

#[derive(Clone, Copy)]
pub enum Role {
    Consume,
    Accept,
    Release,
}

pub struct Readers<'a> {
    machine: Machine<'a>,
    topic: &'a str,
    processes: Vec<Process>,
}

#[must_use]
pub fn group(topic: &str, client: Client) -> String {
    format!("{topic}-{client}")
}

impl<'a> Readers<'a> {
    pub fn start(machine: Machine<'a>, topic: &'a str, role: Role) -> Outcome<Readers<'a>> {
        let start = |client: &Client| {
            let group = &group(topic, *client);
            let task = match role {
                Role::Consume => Task::Consume { topic, group },
                Role::Accept => Task::Accept { topic, group },
                Role::Release => Task::Release { topic, group },
            };
            machine.spawn(&client.line(LOCAL, task))
        };
        Ok(Readers { machine, topic, processes: CLIENTS.iter().map(start).collect::<Outcome<_>>()? })
    }

    /// Leaves groups that have read all of partition 0, and have no members.
    pub fn establish(machine: Machine<'a>, topic: &'a str) -> Outcome {
        let mut readers = Readers::start(machine, topic, Role::Consume)?;
        readers.reach_end(0)?;
        readers.stop()
    }

    /// Waits until all have read to the end of a partition, wherever they started. What they lack then, they have skipped.
    pub fn reach_end(&mut self, partition: usize) -> Outcome {
        // Unique, because a group may also receive the markers of earlier readers.
        let marker = format!("marker-{}", self.processes[0].id());
        let (machine, produce) = (self.machine, format!("vltava produce {} --partition {partition}", self.topic));
        machine.network.wait("every client to join", DEADLINE, || {
            self.have_received(&marker)
                .or_else(|error| machine.run(&format!("echo {marker} | {produce}")).and(Err(error)))
        })?;
        machine.run(&format!("echo last-{marker} | {produce}"))?;
        self.wait_for(&format!("last-{marker}"))
    }

    /// Waits until each has received a value with this prefix.
    pub fn wait_for(&mut self, prefix: &str) -> Outcome {
        self.machine.network.wait(&format!("{prefix} in {}", self.topic), DEADLINE, || self.have_received(prefix))
    }

    /// Waits until each has received this many different values with the prefix, but does not fail.
    pub fn allow_time_for(&self, prefix: &str, count: usize) {
        let _ = self.machine.network.wait(&format!("{count} records of {}", self.topic), PATIENCE, || {
            ensure(self.processes.iter().all(|process| received(process, prefix) >= count), "some are missing")
        });
    }

    /// Checks that each has received exactly this many different values with the prefix.
    pub fn check(&self, checks: &Checks, promise: Promise, what: &str, prefix: &str, count: usize) {
        for (client, process) in CLIENTS.iter().zip(&self.processes) {
            let actual = received(process, prefix);
            let outcome = ensure(actual == count, format!("received {actual} records instead of {count}"));
            checks.add(promise, format!("{what}, {client}"), outcome);
        }
    }

    /// Each commits what it has read, and leaves its group.
    pub fn stop(self) -> Outcome {
        Ok(stop_all(self.processes)?)
    }

    fn have_received(&mut self, prefix: &str) -> Outcome {
        CLIENTS.iter().zip(&mut self.processes).try_for_each(|(client, process)| {
            process.check_running()?;
            ensure(received(process, prefix) > 0, format!("{client} has not received it"))
        })
    }
}

fn received(process: &Process, prefix: &str) -> usize {
    BTreeSet::from_iter(process.output().lines().filter(|line| line.starts_with(prefix))).len()
}

/// The records that a topic still has.
fn stored(machine: Machine, bootstrap: &str, topic: &str) -> Outcome<usize> {
    let consume = format!("vltava consume {topic} --from-beginning --exit-at-end --timeout 20 --bootstrap {bootstrap}");
    Ok(machine.run(&format!("{consume} --format record"))?.lines().filter(|line| *line == "record").count())
}

pub fn check_stored(machine: Machine, bootstrap: &str, topic: &str, count: usize) -> Outcome {
    let actual = stored(machine, bootstrap, topic)?;
    ensure(actual == count, format!("{topic} has {actual} records instead of {count}"))
}
