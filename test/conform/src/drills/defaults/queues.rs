//! A share group starts with the waiting jobs, keeps them through an outage of its workers, and sets aside what it gives up.

use super::checks::{Checks, Promise};
use super::readers::{Readers, Role};
use super::{LOCAL, PATIENCE};
use crate::drills::network::{Machine, Network, clients};
use crate::drills::{Outcome, ensure};
use std::time::Duration;

const OUTAGE: Duration = Duration::from_secs(5);

pub fn run(network: &Network, checks: &Checks) -> Outcome {
    let machine = network.machine(1);
    let node = machine.serve("vltava serve")?;
    machine.run("vltava topic create jobs")?;
    machine.run("seq -f waiting-%g 100 | vltava produce jobs")?;
    // Aborted jobs both before and after the groups exist.
    let abort = format!("seq -f aborted-%g 10 | {}", clients::abort(LOCAL, "jobs"));
    machine.run(&abort)?;
    let mut workers = Readers::start(machine, "jobs", Role::Accept)?;
    workers.reach_end(0)?;
    workers.check(checks, Promise::Queues, "the jobs that wait for a new queue", "waiting-", 100);
    machine.run(&format!("{abort} && echo committed | vltava produce jobs"))?;
    workers.wait_for("committed")?;
    workers.check(checks, Promise::Queues, "aborted jobs", "aborted-", 0);
    workers.stop()?;

    // The outage begins once all workers run, however long that takes.
    let mut failing = Readers::start(machine, "jobs", Role::Release)?;
    failing.reach_end(0)?;
    machine.run("seq -f job-%g 1000 | vltava produce jobs")?;
    std::thread::sleep(OUTAGE);
    failing.wait_for("job-")?;
    failing.stop()?;
    let workers = Readers::start(machine, "jobs", Role::Accept)?;
    checks.add(Promise::Queues, "a rejected job", dead_letter(machine));
    workers.allow_time_for("job-", 1000);
    workers.check(checks, Promise::Queues, "the jobs of a short outage", "job-", 1000);
    workers.stop()?;
    machine.stop(node)
}

fn dead_letter(machine: Machine) -> Outcome {
    machine.run("vltava topic create mails")?;
    take_one(machine, "mails", "--share-group senders --reject")?;
    machine.network.wait("the dead letter", PATIENCE / 2, || {
        let letters = machine.run("vltava group dead-letters senders --json")?;
        ensure(letters.contains("mails"), format!("the letters are {letters:?}"))
    })
}

/// Sends jobs until a worker with these options has taken one.
pub fn take_one(machine: Machine, topic: &str, options: &str) -> Outcome {
    let mut worker = machine.spawn(&format!("vltava consume {topic} {options} --max-messages 1"))?;
    machine.network.wait(&format!("a job of {topic}"), PATIENCE, || {
        machine.run(&format!("echo job | vltava produce {topic}"))?;
        ensure(worker.status()?.is_some_and(|status| status.success()), worker.output())
    })
}
