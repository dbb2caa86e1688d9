//! Drills for restarting nodes.

use super::cluster::Deployment;
use super::manual::swap_nodes;
use super::{Drill, Outcome};

pub const DRILLS: &[Drill] = &[
    Drill { name: "restart-node", covers: &[("restarts.md", "Restart a failed node")], is_quick: false, run: node },
    Drill {
        name: "rolling-restart",
        covers: &[
            ("restarts.md", "Maintenance"),
            ("restarts.md", "Rolling restart"),
            ("restarts.md", "Check whether a node may stop"),
        ],
        is_quick: true,
        run: rolling,
    },
];

fn node(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    for is_interrupted in [false, true] {
        let id = cluster.controller()?;
        let usual = cluster.node(id)?.command.clone();
        cluster.kill(id)?;
        cluster.progress()?;
        cluster.change_metadata()?;
        cluster.wait_output(&cluster.documented("broker list")?, "fenced")?;

        // Mistakes: the wrong node id, and the directory of a node that is running.
        cluster.refuse(&usual.replace(&format!("--node-id {id}"), "--node-id 7"), "node")?;
        cluster.refuse(&usual.replace(&format!("data/{id}"), &format!("data/{}", id % 3 + 1)), "data/")?;

        cluster.start(id)?;
        if is_interrupted {
            cluster.wait("the node to listen", |cluster| cluster.health(id))?;
            cluster.kill(id)?;
            cluster.start(id)?;
        }
        cluster.step("can-stop")?;
        cluster.wait_healthy()?;
    }
    Ok(())
}

fn rolling(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    let (start, end) = (cluster.documented("start 2 --wait")?, cluster.documented("maintenance end 2")?);
    // The operator changes their mind.
    cluster.run(&start)?;
    cluster.run(&end)?;
    for id in [1, 2, 3, 3, 2, 1] {
        let other = id % 3 + 1;
        cluster.run(&swap_nodes(&start, [2, id]))?;
        // Mistake: a second operator starts on another node.
        cluster.refuse(&format!("vltava broker maintenance start {other}"), "maintenance")?;
        cluster.wait_output(&swap_nodes(&cluster.documented("/health/can-stop")?, [1, id]), "yes")?;
        cluster.stop(&[id])?;
        cluster.refuse(&swap_nodes(&cluster.documented("can-stop 2")?, [2, other]), "do not stop")?;
        if id == 2 {
            cluster.wait("a longer maintenance", |cluster| cluster.step("--extend"))?;
            cluster.wait("a report without problems", |cluster| cluster.run("vltava doctor"))?;
        }
        cluster.start(id)?;
    }
    cluster.step("can-stop --wait")?;
    cluster.progress()?;
    cluster.step("elect-leaders")?;
    cluster.check_no_client_errors()?;

    // Interruption: a node is killed during its controlled shutdown.
    cluster.process(1)?.signal("TERM")?;
    cluster.kill(1)?;
    // Mistake: the operator does not wait between nodes.
    cluster.start(1)?;
    for id in [2, 3] {
        cluster.stop(&[id])?;
        cluster.start(id)?;
    }
    Ok(())
}
