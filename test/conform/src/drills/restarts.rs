//! Drills for restarting nodes.

use super::cluster::Cluster;
use super::manual::swap_nodes;
use super::{Drill, Outcome};

pub const DRILLS: &[Drill] = &[
    Drill { name: "restart-node", covers: &[("restarts.md", "Restart a failed node")], is_quick: false, run: node },
    Drill {
        name: "rolling-restart",
        covers: &[("restarts.md", "Rolling restart"), ("restarts.md", "Check whether a node may stop")],
        is_quick: true,
        run: rolling,
    },
];

fn node(cluster: &mut Cluster) -> Outcome {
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

fn rolling(cluster: &mut Cluster) -> Outcome {
    cluster.start_three()?;
    for id in [1, 2, 3, 3, 2, 1] {
        cluster.step("can-stop --wait")?;
        cluster.wait_output(&swap_nodes(&cluster.documented("/health/can-stop")?, [1, id]), "yes")?;
        cluster.stop(&[id])?;
        cluster.refuse(&swap_nodes(&cluster.documented("can-stop 2")?, [2, id % 3 + 1]), "do not stop")?;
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
