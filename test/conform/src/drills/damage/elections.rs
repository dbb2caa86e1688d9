//! Restarts of the whole cluster, after which the last leader has the worst log.

use super::batches::{Batch, Field};
use super::{check_healed, check_numbers, create, leader, ponds, wait_reported};
use crate::drills::cluster::{Deployment, voter_command};
use crate::drills::{Outcome, ensure};

/// A flipped bit in the last batch looks like a torn write, although the batch was fsynced and acknowledged.
pub fn last_batch(cluster: &mut Deployment) -> Outcome {
    create(cluster, "wells", 900, "--config flush.messages=1")?;
    for order in [[1, 2, 3], [3, 1, 2]] {
        kill_all(cluster)?;
        Batch::containing(cluster, 3, "wells", 899)?.flip_bit(Field::Records)?;
        start_in_order(cluster, order)?;
        check_healed(cluster, "wells")?;
    }
    Ok(())
}

/// The last in-sync replica returns without its directory or its disk, with and without eligible leader replicas.
pub fn emptied(cluster: &mut Deployment) -> Outcome {
    create(cluster, "ponds", 99, "")?;
    for has_elr in [true, false] {
        if !has_elr {
            cluster.admin("vltava cluster features --downgrade eligible.leader.replicas.version=0")?;
        }
        for lost in ["data/3/ponds-0", "data/3"] {
            stop_in_order(cluster)?;
            cluster.run(&format!("rm -r {lost}"))?;
            cluster.start_all()?;
            check_healed(cluster, "ponds")?;
            cluster.wait_voters(&[1, 2, 3])?;
        }
    }
    Ok(())
}

/// Node 3 is empty, and node 2 may have records that node 1 lacks. Node 2 returns in time only in the first round.
pub fn waiting(cluster: &mut Deployment) -> Outcome {
    create(cluster, "ponds", 99, "")?;
    let (dry_run, elect) = (ponds(cluster, "--dry-run")?, ponds(cluster, "--unclean$")?);
    for is_given_up in [false, true] {
        stop_in_order(cluster)?;
        cluster.run("rm -r data/3/ponds-0")?;
        [3, 1].into_iter().try_for_each(|id| cluster.start(id))?;
        wait_reported(cluster, &["election_waiting", "ponds-0", "broker 2"])?;
        cluster.wait_output(&dry_run, "ponds-0: broker 1, log end offset 99")?;
        ensure(leader(cluster, "ponds")?.is_none(), "the partition should still have no leader")?;
        if is_given_up {
            cluster.run(&elect)?;
            cluster.wait("node 1 to lead", |cluster| ensure(leader(cluster, "ponds")? == Some(1), "it does not"))?;
            // Mistake: the election is repeated.
            cluster.run(&elect)?;
        }
        cluster.start_all()?;
        check_healed(cluster, "ponds")?;
    }
    Ok(())
}

/// Each node loses another part of what it had not fsynced. Only node 1 keeps all of `ponds`, and none all of `pools`.
pub fn power_loss(cluster: &mut Deployment) -> Outcome {
    let namespace = "unshare --map-root-user --mount";
    cluster.run(&format!("{namespace} true"))?;
    create(cluster, "ponds", 900, "")?;
    create(cluster, "pools", 900, "")?;
    kill_all(cluster)?;
    let longest = Batch::containing(cluster, 2, "pools", 750)?;
    longest.truncate()?;
    for (id, topic, offset) in [(2, "ponds", 750), (3, "ponds", 600), (1, "pools", 600), (3, "pools", 450)] {
        Batch::containing(cluster, id, topic, offset)?.truncate()?;
    }
    // A node detects a reboot by the kernel's boot id, which its own mount namespace replaces.
    cluster.run("cat /proc/sys/kernel/random/uuid > boot_id")?;
    let mount = "mount --bind boot_id /proc/sys/kernel/random/boot_id";
    (1..=3).for_each(|id| cluster.define(id, &format!("{namespace} sh -c '{mount} && exec {}'", voter_command(id))));

    [1, 2].into_iter().try_for_each(|id| cluster.start(id))?;
    wait_reported(cluster, &["election_waiting", "broker 3"])?;
    cluster.start_all()?;
    check_numbers(cluster, "pools", &format!("seq -f %01000g {}", longest.offsets.start()))?;
    check_healed(cluster, "ponds")?;
    check_healed(cluster, "pools")
}

/// Pauses the nodes first, so that none of them sees another fail.
fn kill_all(cluster: &mut Deployment) -> Outcome {
    for id in 1..=3 {
        cluster.process(id)?.signal("STOP")?;
    }
    (1..=3).try_for_each(|id| cluster.kill(id))
}

/// Leaves node 3 as the last in-sync replica.
fn stop_in_order(cluster: &mut Deployment) -> Outcome {
    (1..=3).try_for_each(|id| cluster.stop(&[id]))
}

/// The last node starts once the others serve clients.
fn start_in_order(cluster: &mut Deployment, [first, second, last]: [u16; 3]) -> Outcome {
    [first, second].into_iter().try_for_each(|id| cluster.start(id))?;
    [first, second].into_iter().try_for_each(|id| cluster.wait_log(id, "is ready"))?;
    cluster.start(last)
}
