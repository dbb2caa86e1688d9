//! Drills for rolling upgrade, rollback and finalization from each earlier release.

use super::cluster::{Cluster, SETTINGS, voter_command};
use super::{Drill, Outcome, ensure, releases, tiering};
use std::path::{Path, PathBuf};

const PAGE: &str = "upgrade.md";
const UPGRADE: &[(&str, &str)] = &[
    (PAGE, "Rolling upgrade"),
    (PAGE, "Finalize"),
    (PAGE, "Rollback"),
    ("restarts.md", "Rolling restart without maintenance"),
];

pub const DRILLS: &[Drill] = &[
    Drill { name: "upgrade-6bb0077", covers: UPGRADE, is_quick: false, run: from_level_1 },
    Drill { name: "upgrade-9a06232", covers: UPGRADE, is_quick: false, run: |cluster| upgrade(cluster, "9a06232") },
    Drill { name: "upgrade-f2c0cdb", covers: UPGRADE, is_quick: false, run: |cluster| upgrade(cluster, "f2c0cdb") },
    Drill { name: "upgrade-574ba19a", covers: UPGRADE, is_quick: false, run: from_level_4 },
    Drill { name: "upgrade-96c3b75c", covers: UPGRADE, is_quick: true, run: from_level_5 },
    Drill { name: "internal-topics", covers: &[(PAGE, "Repair an internal topic")], is_quick: false, run: repair },
];

fn from_level_1(cluster: &mut Cluster) -> Outcome {
    cluster.has_all_features = false;
    cluster.settings = "offsets.topic.num.partitions=3".to_owned();
    upgrade(cluster, "6bb0077")?;
    // Transactions, ACLs, users and quotas must work from here on.
    cluster.settings = SETTINGS.to_owned();
    (1..=3).try_for_each(|id| cluster.restart(id))?;
    cluster.has_all_features = true;
    cluster.change_metadata()?;
    cluster.verify()
}

fn from_level_4(cluster: &mut Cluster) -> Outcome {
    upgrade_with_bucket(cluster, "574ba19a", ("vltava broker maintenance start 1 --wait", "needs vltava.version 5"))
}

fn from_level_5(cluster: &mut Cluster) -> Outcome {
    let gated = "vltava topic create protected --config vltava.deletion.protection=true";
    upgrade_with_bucket(cluster, "96c3b75c", (gated, "6 is required"))
}

/// Until the upgrade is finalized, each release must read what the other has written, also in the bucket.
fn upgrade_with_bucket(cluster: &mut Cluster, commit: &str, (gated, refusal): (&str, &str)) -> Outcome {
    cluster.settings += &format!("vltava.remote.storage.url=file://bucket\n{}", tiering::SETTINGS);
    let (old, new) = start_release(cluster, commit)?;
    (1..=3).try_for_each(|id| switch(cluster, id, &new))?;
    let status = cluster.documented("cluster upgrade$")?;
    cluster.wait_output(&status, "\nready")?;
    cluster.refuse(gated, refusal)?;
    cluster.change_metadata()?;

    // Interruption: all nodes crash, and two come back rolled back.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    for id in 1..=2 {
        cluster.node(id)?.binary = old.clone();
    }
    cluster.start_all()?;
    cluster.wait("a clean report", |cluster| cluster.step("doctor"))?;
    for binary in [&old, &new] {
        cluster.wait_output(&format!("'{}' bucket verify --from file://bucket", binary.display()), "restorable")?;
    }

    (1..=2).try_for_each(|id| switch(cluster, id, &new))?;
    cluster.wait_output(&status, "\nready")?;
    cluster.step("--finalize")?;
    cluster.wait_output(&status, "\nfinalized")
}

/// Starts and populates three nodes of a release. Returns its binary and the current one.
fn start_release(cluster: &mut Cluster, commit: &str) -> Outcome<(PathBuf, PathBuf)> {
    let (old, new) = (releases::binary(commit, &cluster.site.options)?, cluster.site.binary.clone());
    for id in 1..=3 {
        cluster.define(id, &voter_command(id));
        cluster.node(id)?.binary = old.clone();
    }
    cluster.start_all()?;
    cluster.populate()?;
    Ok((old, new))
}

fn upgrade(cluster: &mut Cluster, commit: &str) -> Outcome {
    let (old, new) = start_release(cluster, commit)?;
    // 6bb0077 checkpoints log start offsets only periodically, so killing it below would undo the history's DeleteRecords.
    cluster.restart(3)?;
    let (status, finalize) = (cluster.documented("cluster upgrade$")?, cluster.documented("--finalize")?);

    // Mistakes: finalizing early, and using a new feature, under an old and then under a new controller.
    switch(cluster, 1, &new)?;
    cluster.refuse(&finalize, "not upgraded")?;
    use_features(cluster)?;
    switch(cluster, 2, &new)?;
    cluster.wait("an upgraded controller", |cluster| {
        if cluster.controller()? == 3 {
            cluster.restart(3)?;
        }
        ensure(cluster.controller()? != 3, "node 3 was elected again")
    })?;
    cluster.refuse(&finalize, "broker 3 is not upgraded")?;
    use_features(cluster)?;
    cluster.wait_output(&status, "\nincomplete")?;

    // Interruption: all nodes crash while the versions are mixed, and one comes back rolled back.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    cluster.node(2)?.binary = old.clone();
    cluster.start_all()?;
    cluster.verify()?;

    (2..=3).try_for_each(|id| switch(cluster, id, &new))?;
    cluster.wait_output(&status, "\nready")?;
    use_features(cluster)?;
    (1..=3).try_for_each(|id| switch(cluster, id, &old))?;
    cluster.wait("a clean report", |cluster| cluster.step("doctor"))?;
    // f2c0cdb stores its level, so after the rollback there is nothing to finalize.
    if commit == "f2c0cdb" {
        cluster.wait_output(&finalize, "(vltava.version): 3")?;
    } else {
        cluster.refuse(&finalize, "not upgraded")?;
    }
    cluster.change_metadata()?;
    cluster.verify()?;

    (1..=3).try_for_each(|id| switch(cluster, id, &new))?;
    cluster.wait_output(&status, "\nready")?;
    cluster.run("! ls data/*/.vltava_state")?;
    cluster.run(&finalize)?;
    cluster.run(&finalize)?;
    cluster.wait_output(&status, "\nfinalized")?;

    cluster.wait("the state files", |cluster| {
        cluster.run("ls data/{1,2,3}/.vltava_state && ! ls data/*/.vltava_topics")
    })?;

    // Mistake: a rollback after finalizing.
    cluster.stop(&[3])?;
    cluster.progress()?;
    let mut outdated = cluster.spawn(&voter_command(3).replacen("vltava", &format!("exec '{}'", old.display()), 1))?;
    cluster.wait("the old binary to be refused", |_| {
        ensure(outdated.status()?.is_some() || outdated.output().contains("UNSUPPORTED_VERSION"), "it is running")
    })?;
    drop(outdated);
    cluster.start_all()
}

/// Restarts a node with another binary, and waits only for the documented check.
fn switch(cluster: &mut Cluster, id: u16, binary: &Path) -> Outcome {
    cluster.step("can-stop")?;
    cluster.stop(&[id])?;
    // Mistake: the next node would be stopped too early.
    cluster.refuse(&format!("vltava broker can-stop {}", id % 3 + 1), "do not stop")?;
    cluster.node(id)?.binary = binary.to_owned();
    cluster.start(id)?;
    cluster.step("can-stop")?;
    cluster.progress()
}

/// What the old release supports must work, and what it does not must be refused.
fn use_features(cluster: &mut Cluster) -> Outcome {
    if !cluster.has_all_features {
        cluster.refuse("vltava quota set --user alice --produce 1MB", "")?;
        cluster.refuse("echo secret | vltava user add alice --password-file -", "")?;
    }
    cluster.change_metadata()
}

fn repair(cluster: &mut Cluster) -> Outcome {
    const INTERNAL: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
    (1..=3).for_each(|id| cluster.define(id, &voter_command(id)));
    cluster.start_all()?;
    for topic in INTERNAL {
        let defaults =
            "--partitions 1 --replication-factor 1 --config cleanup.policy=delete --config min.insync.replicas=1";
        cluster.admin(&format!("vltava topic create {topic} {defaults}"))?;
    }
    cluster.populate()?;
    let doctor = cluster.documented("doctor")?;
    for topic in INTERNAL {
        ensure(cluster.attempt(&doctor)?.1.contains(topic), format!("doctor does not report {topic}"))?;
        // Interruption: the controller crashes between the commands, and the operator starts over.
        cluster.step(&format!("alter {topic}"))?;
        let controller = cluster.controller()?;
        cluster.kill(controller)?;
        cluster.start_all()?;
        ensure(cluster.attempt(&doctor)?.1.contains(topic), format!("doctor accepts one replica of {topic}"))?;
        for _ in 0..2 {
            cluster.step(&format!("alter {topic}"))?;
            cluster.step(&format!("set-replication-factor {topic}"))?;
        }
    }
    cluster.step("min.insync.replicas")?;
    cluster.wait("a clean report", |cluster| {
        let report = cluster.run(&doctor)?;
        ensure(!INTERNAL.iter().any(|topic| report.contains(topic)), report)
    })
}
