//! An empty disk does not found a cluster in place of one that exists, but a developer can start over.

use super::PATIENCE;
use super::checks::{Checks, Promise};
use super::readers::check_stored;
use super::replication::{ALL_NODES, start_tutorial, tutorial_command};
use crate::drills::network::{AS_USER, Machine, Network};
use crate::drills::{Outcome, ensure};
use std::time::Duration;
use vltava_process::{Process, READY, poll};

/// Several times what empty nodes would need to elect a leader.
const EXPOSURE: Duration = Duration::from_secs(20);

pub fn run(network: &Network, checks: &Checks) -> Outcome {
    checks.add(Promise::EmptyDisks, "two of three voters", two_voters(network.machine(1)));
    checks.add(Promise::EmptyDisks, "a disk that is not mounted", unmounted(network.machine(2)));
    checks.add(Promise::EmptyDisks, "starting over", start_over(network.machine(2)));
    Ok(())
}

/// Two voters lose their disks while the third is down.
fn two_voters(machine: Machine) -> Outcome {
    let nodes = start_tutorial(machine)?;
    machine.run("vltava topic create orders -r 3 && seq 100 | vltava produce orders")?;
    drop(nodes);
    machine.run("mkdir lost && mv data/1 data/2 lost")?;
    let mut nodes = vec![machine.spawn(&tutorial_command(1)?)?, machine.spawn(&tutorial_command(2)?)?];
    check_no_writes(machine, &mut nodes)?;

    // The node that has the data must stay, and the cluster must return with its disks.
    let mut survivor = machine.spawn(&tutorial_command(3)?)?;
    let exit = poll(EXPOSURE / 2, || survivor.check_running().err());
    exit.map_or(Ok(()), Err)?;
    drop(nodes);
    machine.run("rm -rf data/1 data/2 && mv lost/* data")?;
    let _nodes = [machine.spawn(&tutorial_command(1)?)?, machine.spawn(&tutorial_command(2)?)?];
    machine.network.wait("the records", PATIENCE, || check_stored(machine, ALL_NODES, "orders", 100))
}

/// The node finds an empty mount point, and then a replacement for its disk.
fn unmounted(machine: Machine) -> Outcome {
    // The disk is a tmpfs in a mount namespace of the node alone.
    let serve = "vltava serve --data-dir mnt/data";
    let mounted = format!("unshare --map-root-user --mount sh -c 'mount -t tmpfs disk mnt && exec {AS_USER} {serve}'");
    machine.run("mkdir mnt")?;
    let node = machine.serve(&mounted)?;
    machine.run("seq 100 | vltava produce orders --create")?;
    machine.stop(node)?;
    check_no_writes(machine, &mut [machine.spawn(serve)?])?;
    machine.stop(machine.serve(&mounted)?)
}

fn start_over(machine: Machine) -> Outcome {
    for (serve, directory) in [("vltava serve", ".local/share/vltava"), ("vltava serve --data-dir data", "data")] {
        for _ in 0..2 {
            let mut node = machine.spawn(serve)?;
            node.wait_output(READY, PATIENCE)?;
            machine.run("vltava topic create greetings && echo ahoj | vltava produce greetings")?;
            machine.stop(node)?;
            machine.run(&format!("rm -r {directory}"))?;
        }
    }
    Ok(())
}

/// The nodes may exit or wait, but must not acknowledge a record.
fn check_no_writes(machine: Machine, nodes: &mut [Process]) -> Outcome {
    poll(EXPOSURE, || {
        let has_settled = |node: &mut Process| node.output().contains(READY) || node.check_running().is_err();
        nodes.iter_mut().all(has_settled).then_some(())
    });
    let (is_acknowledged, _) = machine.attempt("echo lost | vltava produce orders --create --timeout 10")?;
    ensure(!is_acknowledged, "a new cluster has acknowledged a record")
}
