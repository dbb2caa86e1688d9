//! Eight days pass on one node: a backfill stays for its whole retention, an idle group keeps its place, and expired jobs are reported.

use super::checks::{Checks, Promise};
use super::queues::take_one;
use super::readers::{Readers, Role, check_stored};
use super::{LOCAL, PATIENCE};
use crate::drills::network::clients::{CLIENTS, Task};
use crate::drills::network::{Machine, Network};
use crate::drills::{DEADLINE, Outcome, ensure, faketime};
use std::time::{Duration, SystemTime};

const DAY: Duration = Duration::from_secs(86_400);

pub fn run(network: &Network, checks: &Checks) -> Outcome {
    let machine = network.machine(1);
    set_clock(machine, "+0")?;
    // The monotonic clock jumps too, so that every timer of those days fires.
    let node = machine.serve(&format!("env {} vltava serve", faketime::variables("clock", faketime::Clocks::All)?))?;

    let timestamp = (SystemTime::UNIX_EPOCH.elapsed()? - 8 * DAY).as_millis();
    for client in CLIENTS {
        let topic = &format!("backfill-{client}");
        machine.run(&format!("seq 100 | {}", client.line(LOCAL, Task::Backfill { topic, timestamp })))?;
    }
    machine.run("vltava topic create archive finished --config retention.ms=-1")?;
    Readers::establish(machine, "archive")?;
    machine.run("seq -f unread-%g 100 | vltava produce archive")?;
    // These show when retention and the expiry of offsets have run.
    machine.run("vltava topic create fleeting --config retention.ms=86400000")?;
    take_one(machine, "fleeting", "--share-group laggards")?;
    machine.run("seq 100 | vltava produce fleeting")?;
    machine.run("echo 1 | vltava produce finished")?;
    machine.run("vltava consume finished --group done --from-beginning --exit-at-end")?;

    set_clock(machine, "+6d")?;
    network.wait("retention", DEADLINE, || check_stored(machine, LOCAL, "fleeting", 0))?;
    for client in CLIENTS {
        let outcome = check_stored(machine, LOCAL, &format!("backfill-{client}"), 100);
        checks.add(Promise::Backfill, format!("six days after its arrival, {client}"), outcome);
    }
    take_one(machine, "fleeting", "--share-group laggards")?;
    let report = network.wait("the report", PATIENCE / 6, || {
        let health = machine.run("curl --silent localhost:19092/health")?;
        ensure(health.contains("share_records_lost") && health.contains("laggards"), health.trim())
    });
    checks.add(Promise::Queues, "jobs that retention has removed", report);

    machine.run("vltava topic delete finished")?;
    set_clock(machine, "+8d")?;
    let expiry = network.wait("the expiry of the backfill", PATIENCE, || {
        CLIENTS.iter().try_for_each(|client| check_stored(machine, LOCAL, &format!("backfill-{client}"), 0))
    });
    checks.add(Promise::Backfill, "eight days after its arrival", expiry);
    let expiry = network.wait("the expiry of offsets", PATIENCE, || {
        let groups = machine.run("vltava group list")?;
        ensure(!groups.contains("done"), groups)
    });
    checks.add(Promise::Groups, "a group whose topic is gone still expires", expiry);
    let mut readers = Readers::start(machine, "archive", Role::Consume)?;
    readers.reach_end(0)?;
    readers.check(checks, Promise::Groups, "after eight idle days", "unread-", 100);
    readers.stop()?;
    machine.stop(node)
}

fn set_clock(machine: Machine, offset: &str) -> Outcome {
    machine.run(&format!("echo {offset} > next-clock && mv next-clock clock")).map(drop)
}
