//! Lost segments and flipped bits, which the replicas repair from each other.

use super::batches::{Batch, Field};
use super::{check_healed, check_numbers, create, elect_preferred, leader, ponds, wait_reported};
use crate::drills::cluster::Deployment;
use crate::drills::{Outcome, disks, ensure};

const RECORDS: u32 = 3000;
const FETCHED: &str = "vltava_repair_fetched_bytes";

/// A stopped node loses a segment in the middle, then its first, then its last.
pub fn lost_segments(cluster: &mut Deployment) -> Outcome {
    create(cluster, "pools", RECORDS, "")?;
    for (index, is_killed) in [(1, false), (0, false), (-1, false), (1, true), (0, true)] {
        if is_killed { cluster.kill(3) } else { cluster.stop(&[3]) }?;
        cluster.run(&format!("segments=(data/3/pools-0/*.log) && rm \"${{segments[{index}]%log}}\"*"))?;
        cluster.start(3)?;
        check_healed(cluster, "pools")?;
    }
    Ok(())
}

/// Bits flip in the closed segments of running nodes.
pub fn bit_rot(cluster: &mut Deployment) -> Outcome {
    create(cluster, "ponds", RECORDS, "")?;
    let scrub = ponds(cluster, "broker scrub")?;
    cluster.wait_output(&scrub, "found no damage in 3 replicas")?;

    // Each replica is damaged, at another offset.
    let damage = [(1, 1400, Field::LeaderEpoch), (2, 700, Field::Length), (3, 400, Field::Records)];
    for (id, offset, field) in damage {
        Batch::containing(cluster, id, "ponds", offset)?.flip_bit(field)?;
    }
    let fetched_before = cluster.metric(FETCHED)?;
    let output = cluster.run(&scrub)?;
    ensure(output.matches("repaired").count() == 3, output)?;
    disks::verify(cluster)?;
    check_healed(cluster, "ponds")?;
    cluster.run("for id in 1 2 3; do ls data/$id/ponds-0/*.quarantined || exit; done")?;
    let fetched = cluster.metric(FETCHED)? - fetched_before;
    ensure(fetched < 256 << 10, format!("the repair of three batches fetched {fetched} bytes"))?;

    // Nobody scrubs: a follower that copies the leader's log finds the damage.
    for field in [Field::Records, Field::BaseOffset] {
        Batch::containing(cluster, 3, "ponds", 400)?.flip_bit(field)?;
        cluster.stop(&[1])?;
        cluster.run("rm -r data/1/ponds-0")?;
        cluster.start(1)?;
        check_healed(cluster, "ponds")?;
    }
    Ok(())
}

/// Nobody scrubs, and a consumer that checks no CRC reads from a damaged leader.
pub fn reads(cluster: &mut Deployment) -> Outcome {
    let flip = |cluster: &Deployment, topic, field| Batch::containing(cluster, 3, topic, 400)?.flip_bit(field);
    let consume = |cluster: &mut Deployment, topic| {
        let consume = format!("vltava consume {topic} --from-beginning --exit-at-end -X check.crcs=false");
        cluster.run(&format!("cmp <(seq -f %01000g {RECORDS}) <({consume})"))?;
        check_healed(cluster, topic)
    };
    create(cluster, "ponds", RECORDS, "")?;
    flip(cluster, "ponds", Field::Records)?;
    // This drops the files from the page cache.
    cluster.run("for it in data/3/ponds-0/*.log; do sync $it && dd if=$it iflag=nocache count=0 || exit; done")?;
    consume(cluster, "ponds")?;

    // The page cache keeps the damaged bytes across the restart.
    for field in [Field::Records, Field::BaseOffset, Field::Length, Field::LeaderEpoch] {
        cluster.stop(&[3])?;
        flip(cluster, "ponds", field)?;
        cluster.start(3)?;
        elect_preferred(cluster, "ponds")?;
        consume(cluster, "ponds")?;
    }
    Ok(())
}

/// The same batch is damaged on every replica, and the operator gives up exactly that batch.
pub fn all_copies(cluster: &mut Deployment) -> Outcome {
    create(cluster, "ponds", RECORDS, "")?;
    let (first, last) = Batch::containing(cluster, 3, "ponds", 400)?.offsets.into_inner();
    (1..=3).try_for_each(|id| Batch::containing(cluster, id, "ponds", first)?.flip_bit(Field::Records))?;
    cluster.refuse("vltava broker scrub ponds", "3 replicas offline")?;
    wait_reported(cluster, &["damaged_replicas", &format!("{first} to {last}")])?;
    // Mistake: a restart is expected to fix it.
    cluster.stop(&[3])?;
    cluster.start(3)?;
    cluster.wait_unhealthy(3, "damaged_replicas")?;
    cluster.progress()?;

    let plan = format!("log end offset {RECORDS}, loses offsets {first} to {last}\n");
    cluster.wait_output(&ponds(cluster, "--dry-run")?, &plan)?;
    ensure(leader(cluster, "ponds")?.is_none(), "the partition should still have no leader")?;
    let output = cluster.run(&ponds(cluster, "--unclean$")?)?;
    ensure(!output.contains("no leader"), output)?;
    cluster.wait_healthy()?;
    check_numbers(cluster, "ponds", &format!("seq -f %01000g {RECORDS} | sed {},{}d", first + 1, last + 1))?;
    check_healed(cluster, "ponds")?;
    cluster.wait_output("vltava broker scrub ponds", "found no damage")
}

/// An only replica loses its first segment, which is restored. Then two bits flip, and the operator gives those batches up.
pub fn only_replica(cluster: &mut Deployment) -> Outcome {
    cluster.admin("vltava topic create ponds --replica-assignment 3 --config segment.bytes=1048576")?;
    cluster.admin(&format!("seq -f %01000g {} | vltava produce ponds -X batch.size=16384", RECORDS - 1))?;
    cluster.run("mkdir backup && mv data/3/ponds-0/00000000000000000000.* backup")?;
    let scrub = cluster.documented("broker scrub")?;
    cluster.refuse(&scrub, "is damaged at offsets 0 to")?;
    cluster.admin(&format!("printf '%01000d\\n' {RECORDS} | vltava produce ponds"))?;
    cluster.stop(&[3])?;
    cluster.refuse(
        "echo log.dirs=data/3 >back.properties && vltava takeover --back back.properties",
        "elect-leaders ponds:0 --unclean",
    )?;
    cluster.step("cp backup")?;
    cluster.start(3)?;
    check_numbers(cluster, "ponds", &format!("seq -f %01000g {RECORDS}"))?;

    let batch = Batch::containing(cluster, 3, "ponds", 400)?;
    batch.flip_bit(Field::Records)?;
    let ((first, last), give_up) = (batch.offsets.into_inner(), cluster.documented("--unclean$")?);
    cluster.refuse(&scrub, &give_up)?;
    cluster.refuse("vltava consume ponds --from-beginning --exit-at-end >/dev/null", &first.to_string())?;
    let dry_run = cluster.documented("--dry-run")?;
    cluster.wait_output(&dry_run, &format!("loses offsets {first} to {last}\n"))?;
    // Damage that the dry run has not shown is not given up.
    let later = Batch::containing(cluster, 3, "ponds", 1400)?;
    later.flip_bit(Field::Records)?;
    let (from, to) = later.offsets.into_inner();
    cluster.refuse(&give_up, "nothing was given up")?;
    cluster.wait_output(&dry_run, &format!("loses offsets {first} to {last}, {from} to {to}\n"))?;
    cluster.run(&give_up)?;
    cluster.wait_healthy()?;
    let lost = format!("{},{}d;{},{}d", first + 1, last + 1, from + 1, to + 1);
    check_numbers(cluster, "ponds", &format!("seq -f %01000g {RECORDS} | sed '{lost}'"))?;
    cluster.wait_output(&scrub, "found no damage")?;
    // The final checks stop a node, and expect every topic to stay available.
    cluster.admin("vltava topic delete ponds")?;
    cluster.accept_changes(&["ponds"])
}

/// Each node in turn has flipped bits in the metadata log and in the coordinators' logs.
pub fn internal_logs(cluster: &mut Deployment) -> Outcome {
    for id in [3, 2, 1] {
        cluster.stop(&[id])?;
        let mut damaged = 0;
        for topic in ["__cluster_metadata", "__consumer_offsets", "__transaction_state"] {
            // The load writes to only some partitions of the coordinators' topics.
            for partition in cluster.run(&format!("ls -d data/{id}/{topic}-?"))?.lines() {
                let batches = Batch::in_directory(cluster, partition)?;
                if let Some(batch) = batches.get(batches.len() / 2) {
                    batch.flip_bit(Field::Records)?;
                    damaged += 1;
                }
            }
        }
        ensure(damaged >= 3, format!("only {damaged} logs have records"))?;
        cluster.start_all()?;
        cluster.wait_voters(&[1, 2, 3])?;
        cluster.run(&format!("ls -d data/{id}/__cluster_metadata-0/before-repair-*"))?;
        cluster.admin("vltava broker scrub")?;
        cluster.wait_healthy()?;
        cluster.change_metadata()?;
        cluster.verify()?;
    }
    cluster.wait_output("vltava broker scrub", "found no damage")
}
