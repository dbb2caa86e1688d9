//! Drills for replicas that lose or damage records which another replica still has.
//!
//! Node 3 suffers the damage, and is the preferred leader of the topics that these drills create.

pub(super) mod batches;
mod elections;
mod expiry;
mod repairs;

use super::cluster::Deployment;
use super::disks::VERIFY;
use super::{Drill, Outcome, ensure, zookeeper};

const REPAIR: (&str, &str) = ("disks.md", "Repair a damaged replica");
const ONLY: (&str, &str) = ("disks.md", "Recover an only replica");
const RECOVER: (&str, &str) = ("disks.md", "Recover a partition without a leader");

pub const DRILLS: &[Drill] = &[
    Drill { name: "damage-last-batch", covers: &[], is_quick: false, run: |it| on_three(it, elections::last_batch) },
    Drill { name: "damage-empty-replica", covers: &[], is_quick: false, run: |it| on_three(it, elections::emptied) },
    Drill { name: "damage-no-leader", covers: &[RECOVER], is_quick: false, run: |it| on_three(it, elections::waiting) },
    Drill { name: "damage-power-loss", covers: &[], is_quick: false, run: |it| on_three(it, elections::power_loss) },
    Drill { name: "damage-lost-segment", covers: &[], is_quick: false, run: |it| on_three(it, repairs::lost_segments) },
    Drill {
        name: "damage-bit-rot",
        covers: &[VERIFY, REPAIR],
        is_quick: true,
        run: |it| on_three(it, repairs::bit_rot),
    },
    Drill { name: "damage-reads", covers: &[], is_quick: false, run: |it| on_three(it, repairs::reads) },
    Drill {
        name: "damage-all-copies",
        covers: &[RECOVER],
        is_quick: false,
        run: |it| on_three(it, repairs::all_copies),
    },
    Drill {
        name: "damage-internal-logs",
        covers: &[],
        is_quick: false,
        run: |it| on_three(it, repairs::internal_logs),
    },
    Drill {
        name: "damage-only-replica",
        covers: &[ONLY],
        is_quick: true,
        run: |it| on_three(it, repairs::only_replica),
    },
    Drill { name: "damage-wrong-clock", covers: &[], is_quick: true, run: expiry::wrong_clock },
    Drill { name: "damage-stale-follower", covers: &[], is_quick: false, run: expiry::stale_follower },
    Drill {
        name: "damage-zookeeper",
        covers: &[zookeeper::START, VERIFY, REPAIR],
        is_quick: false,
        run: with_zookeeper,
    },
];

fn on_three(cluster: &mut Deployment, scenario: fn(&mut Deployment) -> Outcome) -> Outcome {
    cluster.start_three()?;
    scenario(cluster)
}

fn with_zookeeper(cluster: &mut Deployment) -> Outcome {
    zookeeper::define_brokers(cluster)?;
    cluster.start_all()?;
    cluster.populate()?;
    elections::last_batch(cluster)?;
    repairs::lost_segments(cluster)?;
    repairs::bit_rot(cluster)
}

/// Creates a partition whose records must survive from now on. They are the numbers from 1, about 16 per batch and 1,000 per segment.
fn create(cluster: &mut Deployment, topic: &str, records: u32, options: &str) -> Outcome {
    let configs = "--config min.insync.replicas=2 --config segment.bytes=1048576";
    cluster.admin(&format!("vltava topic create {topic} --replica-assignment 3:1:2 {configs} {options}"))?;
    cluster.wait_healthy()?;
    cluster.admin(&format!("seq -f %01000g {records} | vltava produce {topic} -X batch.size=16384"))?;
    cluster.accept_changes(&[topic])
}

/// Requires that the cluster heals by itself, that the replicas are identical, and that node 3 serves every record.
fn check_healed(cluster: &mut Deployment, topic: &str) -> Outcome {
    cluster.wait_healthy()?;
    let log = |id| format!("<(cat data/{id}/{topic}-0/*.log)");
    let compare = format!("cmp {} {} && cmp {} {}", log(1), log(2), log(1), log(3));
    cluster.wait("identical replicas", |cluster| cluster.run(&compare))?;
    elect_preferred(cluster, topic)?;
    cluster.verify()
}

/// Requires that the topic has lost all but the records that `expected` prints, and accepts that.
fn check_numbers(cluster: &mut Deployment, topic: &str, expected: &str) -> Outcome {
    let compare = format!("cmp <({expected}) <(vltava consume {topic} --from-beginning --exit-at-end)");
    cluster.wait("the remaining records", |cluster| cluster.run(&compare))?;
    cluster.accept_changes(&[topic])
}

/// The documented command, for `ponds` instead of `lakes`.
fn ponds(cluster: &Deployment, fragment: &str) -> Outcome<String> {
    Ok(cluster.documented(fragment)?.replace("lakes", "ponds"))
}

fn elect_preferred(cluster: &mut Deployment, topic: &str) -> Outcome {
    cluster.wait("node 3 to lead", |cluster| {
        cluster.admin(&format!("vltava cluster elect-leaders {topic}"))?;
        ensure(leader(cluster, topic)? == Some(3), "it does not")
    })
}

fn leader(cluster: &Deployment, topic: &str) -> Outcome<Option<i32>> {
    let partitions = cluster.query(async |client| Ok(client.topic(topic).await?.partitions))?;
    Ok(partitions.first().ok_or("the topic has no partition")?.leader.map(|leader| leader.0))
}

/// Waits until some running node's `/health` contains all of `texts`.
fn wait_reported(cluster: &mut Deployment, texts: &[&str]) -> Outcome {
    let health = cluster.wait(&format!("{texts:?} in /health"), |cluster| {
        let health = cluster.running().into_iter().map(|id| cluster.health(id)).collect::<Outcome<String>>()?;
        let is_reported = health.lines().any(|line| texts.iter().all(|text| line.contains(text)));
        ensure(is_reported, &health).map(|()| health)
    })?;
    cluster.site.note(&health);
    Ok(())
}
