//! Drills for quorum recovery, backup and restore.

use super::cluster::{Checkpoint, Deployment, voter_command};
use super::manual::swap_nodes;
use super::{Drill, Outcome, ensure};
use std::rc::Rc;

const PAGE: &str = "disaster-recovery.md";
const BACKUP: (&str, &str) = (PAGE, "Back up a cluster");
pub const REPAIR: (&str, &str) = (PAGE, "Repair the metadata log");

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "recover-quorum",
        covers: &[(PAGE, "Recover the quorum from a survivor")],
        is_quick: true,
        run: quorum,
    },
    Drill { name: "restore-in-place", covers: &[BACKUP, (PAGE, "Restore a backup")], is_quick: true, run: in_place },
    Drill { name: "restore-elsewhere", covers: &[BACKUP, (PAGE, "At new addresses")], is_quick: true, run: elsewhere },
];

/// The second survivor is one of the first recovery's replacements.
fn quorum(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    for (survivor, lost) in [(1, [2, 3]), (2, [1, 3])] {
        let site = Rc::clone(&cluster.site);
        let documented = |fragment: &str| site.manual.find(fragment).map(|command| swap_nodes(&command, [1, survivor]));
        let (dry_run, apply) = (documented("recover --data-dir data/1$")?, documented("--apply")?);
        let replacements = [documented("serve --data-dir data/2")?, documented("serve --data-dir data/3")?];

        // Mistakes: recovering a running node, and recovering while the other voters are alive.
        cluster.refuse(&apply, "uses the data directory")?;
        cluster.stop(&[survivor])?;
        cluster.refuse(&apply, "still running")?;
        cluster.start_all()?;
        cluster.progress()?;

        lost.into_iter().try_for_each(|id| cluster.kill(id))?;
        cluster.run(&format!("rm -r data/{} data/{}", lost[0], lost[1]))?;
        if survivor == 2 {
            // Mistakes: the operator first restarts the survivor and starts a replacement.
            cluster.kill(survivor)?;
            cluster.start(survivor)?;
            cluster.serve(lost[1], &replacements[1])?;
            cluster.wait_unhealthy(survivor, "no_controller")?;
            ensure(!cluster.process(survivor)?.output().contains("vltava is ready"), "ready without a quorum")?;
            cluster.kill(lost[1])?;
        }
        cluster.stop_all()?;
        cluster.run(&format!("cp -a data/{survivor} before"))?;
        cluster.run(&dry_run)?;
        cluster.run(&format!("diff -r -x .lock before data/{survivor} && rm -r before"))?;
        cluster.run(&apply)?;
        cluster.run(&apply)?;

        if survivor == 1 {
            cluster.serve(survivor, &documented("serve --data-dir data/1")?)?;
        } else {
            // Interruption: the survivor crashes before the replacements join. Its usual command names a lost node.
            cluster.start(survivor)?;
            cluster.wait_log(survivor, "vltava is ready")?;
            cluster.kill(survivor)?;
            cluster.start(survivor)?;
        }
        lost.into_iter().zip(&replacements).try_for_each(|(id, command)| cluster.serve(id, command))?;
        cluster.wait_log(survivor, "vltava is ready")?;
        cluster.step("can-stop")?;
        cluster.wait_voters(&[1, 2, 3])?;
        cluster.wait_healthy()?;
        cluster.progress()?;
        cluster.change_metadata()?;
        cluster.verify()?;
    }
    Ok(())
}

/// Flips one bit in the metadata log of a single node, and repairs it.
pub fn repair_metadata_log(cluster: &mut Deployment) -> Outcome {
    cluster.stop_all()?;
    cluster.run("LC_ALL=C sed -i 0,/lakes/s//lakeS/ data/1/__cluster_metadata-0/00000000000000000000.log")?;
    let serve = cluster.node(1)?.command.clone();
    for flag in ["", "--apply"] {
        cluster.refuse(&serve, "cluster recover")?;
        cluster.run(&format!("vltava cluster recover --data-dir data/1 {flag}"))?;
    }
    cluster.start_all()?;
    cluster.progress()?;
    cluster.verify()
}

/// Takes a backup, then lets the cluster move past it.
fn back_up(cluster: &mut Deployment) -> Outcome<Checkpoint> {
    cluster.stop_all()?;
    cluster.stop_load();
    let checkpoint = cluster.checkpoint();
    cluster.step("data backup")?;
    cluster.start_all()?;
    cluster.progress()?;
    cluster.change_metadata()?;
    Ok(checkpoint)
}

fn in_place(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    for is_interrupted in [false, true] {
        let backup = back_up(cluster)?;
        // The mistake that the backup is for.
        cluster.admin("vltava topic delete lakes")?;
        cluster.stop_all()?;
        cluster.rewind(&backup);
        cluster.step("mv ")?;
        cluster.step("backup data")?;
        let pause = cluster.documented("--set vltava.log.retention.paused")?;
        (1..=3).for_each(|id| cluster.define(id, &format!("{} {pause}", voter_command(id))));
        if is_interrupted {
            // Two nodes start and crash before the third has started.
            (1..=2).try_for_each(|id| cluster.start(id))?;
            cluster.wait_log(1, "vltava is ready")?;
            (1..=2).try_for_each(|id| cluster.kill(id))?;
        }
        cluster.start_all()?;
        cluster.step("cluster describe")?;
        cluster.verify()?;
        for id in 1..=3 {
            cluster.wait_unhealthy(id, "retention_paused")?;
            cluster.define(id, &voter_command(id));
            cluster.restart(id)?;
            ensure(!cluster.health(id)?.contains("retention_paused"), "retention is still paused")?;
        }
        cluster.run("rm -r backup data.old")?;
    }
    Ok(())
}

/// The original and the copy run side by side, each under its own load.
fn elsewhere(original: &mut Deployment) -> Outcome {
    original.start_three()?;
    let backup = back_up(original)?;
    for has_mistakes in [false, true] {
        let mut copy = Deployment::new(Rc::clone(&original.site));
        copy.rewind(&backup);
        copy.step("backup restored")?;
        for id in 1..=3 {
            copy.define(id, &copy.documented(&format!("restored/{id}"))?);
        }
        if has_mistakes {
            // A node is started without the new addresses.
            let command = copy.documented("restored/2")?;
            copy.refuse(command.split_once(" --voters").ok_or("the command has no --voters")?.0, "--voters")?;
            // Interruption: a node crashes before the others have started.
            copy.start(1)?;
            copy.wait_unhealthy(1, "no_controller")?;
            copy.kill(1)?;
        }
        copy.start_all()?;
        copy.step("cluster describe")?;
        copy.verify()?;
        original.wait_healthy()?;
        original.verify()?;
        if has_mistakes {
            copy.finish()?;
        }
        drop(copy);
        original.run("rm -r restored")?;
    }
    Ok(())
}
