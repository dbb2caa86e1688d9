//! Drills for lost, failed, damaged and full disks, and for moving replicas between disks.

use super::cluster::{Deployment, voter_command};
use super::live::start_beside_kafka;
use super::manual::swap_nodes;
use super::{Drill, Outcome, ensure};
use std::fs::File;
use std::os::unix::fs::FileExt;

const PAGE: &str = "disks.md";
pub const VERIFY: (&str, &str) = (PAGE, "Disks");
const REPLACE: (&str, &str) = (PAGE, "Replace a replica by hand");
const RECOVER: (&str, &str) = (PAGE, "Recover from an incomplete leader");

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "replace-disks",
        covers: &[VERIFY, (PAGE, "Replace a node or its first disk")],
        is_quick: true,
        run: replace,
    },
    Drill {
        name: "second-disk",
        covers: &[VERIFY, (PAGE, "Replace an additional disk")],
        is_quick: false,
        run: second_disk,
    },
    Drill {
        name: "unmounted-disk",
        covers: &[VERIFY, (PAGE, "Recover a missing replica")],
        is_quick: true,
        run: unmounted,
    },
    Drill { name: "damaged-replica", covers: &[REPLACE, (PAGE, "Accept a loss")], is_quick: false, run: damaged },
    Drill { name: "empty-leader-disk", covers: &[REPLACE, RECOVER], is_quick: true, run: empty_disk },
    Drill { name: "empty-leader-directory", covers: &[REPLACE, RECOVER], is_quick: false, run: missing_directory },
    Drill { name: "full-disk", covers: &[VERIFY, (PAGE, "Free a full disk")], is_quick: false, run: full },
    Drill { name: "move-disks", covers: &[(PAGE, "Move replicas between disks")], is_quick: false, run: move_replicas },
];

/// Replaces every disk in turn, so that no original copy of anything is left.
fn replace(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    for (round, id) in [3, 2, 1, 3].into_iter().enumerate() {
        let command = swap_nodes(&cluster.documented("vltava serve")?, [3, id]);
        cluster.kill(id)?;
        cluster.run(&format!("rm -r data/{id}"))?;
        cluster.progress()?;
        match round {
            // Interruption: the replacement crashes while it catches up.
            1 => {
                cluster.serve(id, &command)?;
                cluster.wait_path(&format!("data/{id}/lakes-0"))?;
                cluster.kill(id)?;
                cluster.start(id)?;
            }
            // Mistake: the service manager starts the node with its original --voters.
            2 => cluster.start(id)?,
            _ => cluster.serve(id, &command)?,
        }
        // The next disk fails as soon as the documented check passes.
        cluster.step("can-stop")?;
    }
    verify(cluster)?;
    cluster.wait_voters(&[1, 2, 3])
}

/// The verification that all procedures of the page share.
pub fn verify(cluster: &mut Deployment) -> Outcome {
    cluster.step("can-stop")?;
    cluster.wait_output(&cluster.documented("/health$")?, "healthy")
}

fn start_with_two_disks(cluster: &mut Deployment) -> Outcome {
    (1..=3).for_each(|id| cluster.define(id, &voter_command(id).replace("data/3", "data/3,disk2/3")));
    cluster.start_all()?;
    cluster.populate()
}

fn second_disk(cluster: &mut Deployment) -> Outcome {
    start_with_two_disks(cluster)?;
    let command = cluster.documented("vltava serve")?;
    for is_interrupted in [false, true] {
        cluster.admin("vltava broker move-replicas 3 rivers lakes:0 --to \"$PWD/disk2/3\"")?;
        cluster.wait_path("disk2/3/rivers-0")?;
        cluster.wait_path("disk2/3/lakes-0")?;
        // With a file in place of the mount point, every path on the disk fails, even for root.
        cluster.run("mv disk2 failed && touch disk2")?;
        cluster.wait_unhealthy(3, "failed_directory")?;
        cluster.progress()?;
        cluster.attempt(&cluster.documented("log-dirs")?)?;
        cluster.stop(&[3])?;

        // Mistake: the node is restarted before the disk is replaced.
        cluster.serve(3, &command)?;
        cluster.wait_unhealthy(3, "failed_directory")?;
        cluster.progress()?;
        cluster.stop(&[3])?;

        cluster.run("rm -r disk2 failed && mkdir -p disk2/3")?;
        cluster.start(3)?;
        if is_interrupted {
            cluster.wait_path("disk2/3/meta.properties")?;
            cluster.kill(3)?;
            cluster.start(3)?;
        }
        verify(cluster)?;
        cluster.wait_healthy()?;
        cluster.verify()?;
    }
    Ok(())
}

/// The only replica of `ponds` is on node 3's second disk, which is not mounted at two starts.
fn unmounted(cluster: &mut Deployment) -> Outcome {
    start_with_two_disks(cluster)?;
    cluster.admin("vltava cluster features --downgrade eligible.leader.replicas.version=0")?;
    cluster.run("vltava kafka-topics --create --topic ponds --replica-assignment 3 --config min.insync.replicas=1")?;
    cluster.wait_healthy()?;
    cluster.admin("seq 40 | vltava produce ponds")?;
    cluster.admin("vltava broker move-replicas 3 ponds --to \"$PWD/disk2/3\"")?;
    cluster.wait_path("disk2/3/ponds-0")?;
    cluster.accept_changes(&["ponds"])?;
    for is_given_up in [false, true] {
        cluster.stop(&[3])?;
        cluster.run("mv disk2 unmounted && mkdir -p disk2/3")?;
        let plan = cluster.step("--dry-run")?;
        ensure(plan.contains("is empty now"), plan)?;
        cluster.run("test ! -e disk2/3/meta.properties")?;
        cluster.start(3)?;
        cluster.wait_unhealthy(3, "offline replicas: ponds-0")?;
        cluster.progress()?;
        if is_given_up {
            cluster.wait_output(&cluster.documented("--unclean")?, "ponds-0")?;
        } else {
            cluster.stop(&[3])?;
            cluster.run("rm -r disk2 && mv unmounted disk2")?;
            cluster.start(3)?;
        }
        // A replica that was fetched again to the other disk leaves its old copy as a stray.
        let health = format!("rm -rf disk2/3/*-stray data/3/*-stray && {}", cluster.documented("/health")?);
        cluster.wait_output(&health, "healthy")?;
        cluster.wait_healthy()?;
        let records = cluster.admin("vltava consume ponds --from-beginning --exit-at-end")?;
        ensure(records.lines().count() == if is_given_up { 0 } else { 40 }, records)?;
    }
    // The final checks stop a node, and expect every topic to stay available.
    cluster.admin("vltava topic delete ponds")?;
    verify(cluster)?;
    cluster.accept_changes(&["ponds"])
}

fn damaged(cluster: &mut Deployment) -> Outcome {
    start_beside_kafka(cluster)?;
    cluster.populate()?;
    for is_interrupted in [false, true] {
        cluster.stop(&[3])?;
        // A bad block takes the first batch header and the index of a closed segment.
        let segment = cluster.run("ls data/3/lakes-0/*.log")?;
        let segment = cluster.site.directory.join(segment.lines().next().ok_or("the replica has no segment")?);
        File::options().write(true).open(&segment)?.write_all_at(&[0xff; 512], 0)?;
        std::fs::remove_file(segment.with_extension("index"))?;
        // Mistake: the second start is an attempt to fix it by restarting.
        for _ in 0..2 {
            cluster.start(3)?;
            cluster.wait_unhealthy(3, "offline_replicas")?;
            cluster.progress()?;
            cluster.stop(&[3])?;
        }
        cluster.step("--to damaged")?;
        cluster.start(3)?;
        if is_interrupted {
            cluster.wait_path("data/3/lakes-0")?;
            cluster.kill(3)?;
            cluster.start(3)?;
        }
        cluster.step("can-stop")?;
        // The copy begins with the batch that holds the log start offset. Older replicas still have deleted batches.
        cluster.run(
            "start=$(awk '$1 == \"lakes\" && $2 == 0 { print $3 }' data/1/log-start-offset-checkpoint) && \
             segments=(data/3/lakes-0/*.log) && test \"$(basename \"${segments[0]}\" .log)\" -le \"$start\"",
        )?;
        let size = "$(cat data/3/lakes-0/*.log | wc -c)";
        cluster.run(&format!("cmp <(cat data/3/lakes-0/*.log) <(cat data/1/lakes-0/*.log | tail -c {size})"))?;
        cluster.step("verify-replica damaged")?;
        cluster.run("rm -r damaged-lakes-0")?;
    }
    leader_with_gap(cluster)?;
    // Mistake: the directory of a healthy replica under load is removed, and the other nodes restart soon after.
    cluster.stop(&[3])?;
    cluster.run("rm -r data/3/rivers-0")?;
    cluster.start_all()
}

/// Node 3 loses a closed segment's records and leads again, while its followers stay in sync.
fn leader_with_gap(cluster: &mut Deployment) -> Outcome {
    let layout = "--replica-assignment 3:1:2 --config segment.bytes=1048576";
    cluster.run(&format!("vltava kafka-topics --create --topic ponds {layout}"))?;
    cluster.wait_healthy()?;
    cluster.admin("seq -f %01000g 3000 | vltava produce ponds")?;
    cluster.accept_changes(&["ponds"])?;
    cluster.stop(&[3])?;
    // Beside Kafka, only the segment's indexes tell this loss from compaction.
    cluster.run("segments=(data/3/ponds-0/*.log) && truncate -s 0 \"${segments[1]}\"")?;
    cluster.start(3)?;
    cluster.wait_unhealthy(3, "offline_replicas")?;
    // Mistake: the loss is accepted although other replicas have the records.
    cluster.stop(&[3])?;
    cluster.step("touch data/3")?;
    cluster.start_all()?;
    cluster.admin("vltava cluster elect-leaders ponds")?;

    let set_aside = for_topic(cluster, "--to damaged", "ponds")?;
    // Mistakes: the node is still running, and a follower is replaced instead of the leader.
    cluster.refuse(&set_aside, "stop it first")?;
    cluster.stop(&[1])?;
    cluster.refuse(&swap_nodes(&set_aside, [3, 1]), "missing on the leader")?;
    cluster.start_all()?;
    cluster.stop(&[3])?;
    cluster.run(&set_aside)?;
    cluster.start_all()?;
    cluster.run(&for_topic(cluster, "verify-replica damaged", "ponds")?)?;
    cluster.run("cmp <(cat data/3/ponds-0/*.log) <(cat data/1/ponds-0/*.log)").map(drop)
}

/// The documented command, for another topic than `lakes`.
fn for_topic(cluster: &Deployment, fragment: &str, topic: &str) -> Outcome<String> {
    Ok(cluster.documented(fragment)?.replace("lakes", topic))
}

/// Without eligible leader replicas, the last in-sync replica leads even with a new disk.
fn empty_disk(cluster: &mut Deployment) -> Outcome {
    start_beside_kafka(cluster)?;
    cluster.admin("vltava cluster features --downgrade eligible.leader.replicas.version=0")?;
    elect_empty_leader(cluster, "rm -r data/3")?;
    recover_from_empty_leader(cluster)
}

/// With them, the controller notices a new disk, but not a missing directory.
fn missing_directory(cluster: &mut Deployment) -> Outcome {
    start_beside_kafka(cluster)?;
    elect_empty_leader(cluster, "rm -r data/3/ponds-0 data/3/pools-0")?;
    recover_from_empty_leader(cluster)
}

/// Leaves node 3 as the empty leader of `ponds` and `pools`, whose other replicas hold 99 records.
fn elect_empty_leader(cluster: &mut Deployment, damage: &str) -> Outcome {
    for (topic, replicas) in [("ponds", "1:2:3"), ("pools", "2:3")] {
        let layout = format!("--replica-assignment {replicas} --config min.insync.replicas=1");
        cluster.run(&format!("vltava kafka-topics --create --topic {topic} {layout}"))?;
        cluster.wait_healthy()?;
        cluster.admin(&format!("seq 99 | vltava produce {topic}"))?;
    }
    // A follower protects only the records that it knows to be committed.
    cluster.wait("the high watermark on all five replicas", |cluster| {
        let sum = cluster.metric("vltava_high_watermark{")?;
        ensure(sum == 5 * 99, format!("their sum is {sum}"))
    })?;
    (1..=3).try_for_each(|id| cluster.stop(&[id]))?;
    cluster.run(damage)?;
    (1..=3).try_for_each(|id| cluster.start(id))?;
    cluster.wait_unhealthy(1, "offline replicas: ponds-0")?;
    cluster.wait_log(2, "ponds-0 is offline")?;
    cluster.wait_log(2, "pools-0 is offline")?;
    cluster.wait_output("curl -s localhost:19292/health", "under_replicated")?;
    cluster.wait_voters(&[1, 2, 3])
}

fn recover_from_empty_leader(cluster: &mut Deployment) -> Outcome {
    let ponds = |cluster: &Deployment, fragment| for_topic(cluster, fragment, "ponds");
    // The repair stops at its first step, also once the leader's log is the longer one.
    cluster.stop(&[1])?;
    let set_aside = swap_nodes(&ponds(cluster, "--to damaged")?, [3, 1]);
    cluster.refuse(&set_aside, "99 records from offset 0 to 98 are missing")?;
    cluster.admin("seq 1001 1120 | vltava produce ponds")?;
    cluster.refuse(&set_aside, "99 records from offset 0 to 98 are different")?;

    cluster.run(&ponds(cluster, "--to backup-1")?)?;
    cluster.stop(&[3])?;
    cluster.run(&ponds(cluster, "--to incomplete")?)?;
    cluster.start(1)?;
    cluster.wait_output(&ponds(cluster, "--unclean")?, "ponds-0")?;
    cluster.wait_output(&ponds(cluster, "verify-replica backup-1")?, "99 matching")?;
    cluster.start(3)?;
    cluster.wait_output("vltava topic describe ponds", "1,3")?;
    cluster.stop(&[2])?;
    cluster.run(&ponds(cluster, "--to backup-2")?)?;
    cluster.run(&ponds(cluster, "verify-replica backup-2")?)?;

    // The loss of `pools` is accepted. The second comparison must then report that the copy is needed.
    let pools = |cluster: &Deployment, fragment| for_topic(cluster, fragment, "pools");
    cluster.run(&(swap_nodes(&pools(cluster, "--to damaged")?, [3, 2]) + " --force"))?;
    cluster.start_all()?;
    cluster.step("can-stop")?;
    cluster.refuse(&pools(cluster, "verify-replica damaged")?, "99 records from offset 0 to 98 are missing")?;
    cluster.run("test -s damaged-pools-0/pools-0/00000000000000000000.log")?;

    cluster.run("cmp <(seq 99) <(vltava consume ponds --from-beginning --exit-at-end)")?;
    cluster.run("for id in 1 2 3; do cmp backup-1-ponds-0/ponds-0/*.log data/$id/ponds-0/*.log || exit; done")?;
    cluster.populate()
}

/// Node 3 runs on a small tmpfs in a mount namespace of its own.
fn full(cluster: &mut Deployment) -> Outcome {
    let namespace = "unshare --map-root-user --mount";
    cluster.run(&format!("mkdir -p data/3 && {namespace} true"))?;
    let mount = "mount -t tmpfs -o size=96m tmpfs data/3 && touch mounted && exec sleep 3600";
    let holder = cluster.spawn(&format!("exec {namespace} sh -c '{mount}'"))?;
    let enter = format!("nsenter --target {} --user --mount --preserve-credentials --wd", holder.id());
    cluster.services.push(holder);
    cluster.wait_path("mounted")?;
    cluster.settings += "log.segment.delete.delay.ms=1000\nlog.retention.check.interval.ms=1000\n";
    (1..=2).for_each(|id| cluster.define(id, &voter_command(id)));
    cluster.define(3, &format!("{enter} {}", voter_command(3)));
    cluster.start_all()?;
    cluster.populate()?;

    for restarts in [false, true] {
        cluster.admin("vltava topic create events --replication-factor 3 --config segment.bytes=1048576")?;
        cluster.wait_healthy()?;
        cluster.admin("seq -f %020000g 1010 | vltava produce events")?;
        cluster.refuse(&format!("LC_ALL=C {enter} dd if=/dev/zero of=data/3/filler bs=1M count=96"), "No space")?;
        cluster.wait_unhealthy(3, "refused_writes")?;
        cluster.progress()?;
        if restarts {
            // Mistake and interruption: the node is killed and restarted while its disk is still full.
            cluster.kill(3)?;
            cluster.start(3)?;
            cluster.wait("the node to listen", |cluster| cluster.health(3))?;
            cluster.progress()?;
        }
        cluster.wait_output(&cluster.documented("log-dirs")?, "events")?;
        cluster.step("delete-records")?;
        cluster.step("retention.ms")?;
        verify(cluster)?;
        cluster.wait_healthy()?;
        let left = cluster.admin("vltava consume events --from-beginning --exit-at-end --format %o")?;
        ensure(left.lines().count() == 10, "the records from offset 1000 on should be left")?;
        cluster.run(&format!("{enter} rm data/3/filler"))?;
        cluster.admin("vltava topic delete events")?;
        cluster.verify()?;
    }
    Ok(())
}

fn move_replicas(cluster: &mut Deployment) -> Outcome {
    start_with_two_disks(cluster)?;
    let command = cluster.documented("move-replicas")?;
    // Mistake: the target is not a log directory of the broker.
    cluster.refuse(&command.replace("disk2", "disk7"), "disk7")?;
    for (from, to, is_interrupted) in [("data", "disk2", false), ("disk2", "data", true), ("data", "disk2", true)] {
        let command = command.replace("disk2", to);
        if is_interrupted {
            // The throttle keeps the copy in progress until the node is killed.
            let throttle = "replica.alter.log.dirs.io.max.bytes.per.second";
            cluster.admin(&format!("vltava config alter --broker 3 {throttle}=1"))?;
            let mut waiting = cluster.spawn(&format!("exec {command}"))?;
            cluster.wait_output(&format!("ls {to}/3"), "-future")?;
            ensure(waiting.status()?.is_none(), waiting.output())?;
            cluster.kill(3)?;
            ensure(!waiting.wait()?.success(), "the command reports a move that was interrupted")?;
            cluster.start_all()?;
            cluster.admin(&format!("vltava config delete --broker 3 {throttle}"))?;
        }
        cluster.run(&command)?;
        cluster.run(&format!("ls -d {to}/3/rivers-{{0,1,2}} && ! ls -d {from}/3/rivers-? && ! ls -d */3/*-future"))?;
        cluster.run(&command)?;
        cluster.progress()?;
    }
    Ok(())
}
