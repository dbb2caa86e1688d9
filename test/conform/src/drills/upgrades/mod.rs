//! Drills for rolling upgrade and rollback with the last two releases, and for the upgrade of a stopped cluster from each older one.

mod addresses;

use super::cluster::{Cluster, SETTINGS, voter_command};
use super::{Drill, Outcome, ensure, releases, tiering};
use std::path::PathBuf;

const PAGE: &str = "restarts.md";
const UPGRADE: &[(&str, &str)] =
    &[(PAGE, "Rolling upgrade"), (PAGE, "Finalize"), (PAGE, "Rollback"), (PAGE, "Rolling restart without maintenance")];
/// The commands that check an upgrade are those of the rolling one.
const STOPPED: &[(&str, &str)] =
    &[(PAGE, "Rolling upgrade"), (PAGE, "Finalize"), (PAGE, "Upgrade from an older release")];
const RELEASE_0_5: &str = "96c3b75c";
const PREVIOUS: &str = "29eeb388";

pub const DRILLS: &[Drill] = &[
    Drill { name: "upgrade-6bb0077", covers: STOPPED, is_quick: false, run: from_level_1 },
    Drill { name: "upgrade-9a06232", covers: STOPPED, is_quick: false, run: |it| upgrade_stopped(it, "9a06232") },
    Drill { name: "upgrade-f2c0cdb", covers: STOPPED, is_quick: false, run: |it| upgrade_stopped(it, "f2c0cdb") },
    Drill { name: "upgrade-574ba19a", covers: STOPPED, is_quick: false, run: from_level_4 },
    Drill { name: "upgrade-96c3b75c", covers: UPGRADE, is_quick: true, run: from_level_5 },
    Drill { name: "upgrade-96c3b75c-at-level-3", covers: UPGRADE, is_quick: false, run: rolling_from_level_3 },
    Drill { name: "upgrade-29eeb388", covers: UPGRADE, is_quick: true, run: from_level_6 },
    Drill { name: "upgrade-29eeb388-addresses", covers: &[], is_quick: true, run: keep_addresses },
    Drill { name: "internal-topics", covers: &[(PAGE, "Repair an internal topic")], is_quick: false, run: repair },
];

/// A binary, and the flags that its nodes get.
struct Release {
    binary: PathBuf,
    flags: &'static str,
}

impl Release {
    fn install(&self, cluster: &mut Cluster, id: u16) -> Outcome {
        cluster.define(id, &(voter_command(id) + self.flags));
        cluster.node(id)?.binary.clone_from(&self.binary);
        Ok(())
    }
}

fn from_level_1(cluster: &mut Cluster) -> Outcome {
    cluster.has_all_features = false;
    cluster.settings = "offsets.topic.num.partitions=3".to_owned();
    upgrade_stopped(cluster, "6bb0077")?;
    // Transactions, ACLs, users and quotas must work from here on.
    cluster.settings = SETTINGS.to_owned();
    (1..=3).try_for_each(|id| cluster.restart(id))?;
    cluster.has_all_features = true;
    cluster.change_metadata()?;
    cluster.verify()
}

fn from_level_4(cluster: &mut Cluster) -> Outcome {
    add_bucket(cluster);
    upgrade_stopped(cluster, "574ba19a")?;
    cluster.wait_output("vltava bucket verify --from file://bucket", "restorable")
}

fn add_bucket(cluster: &mut Cluster) {
    cluster.settings += &format!("vltava.remote.storage.url=file://bucket\n{}", tiering::SETTINGS);
}

fn upgrade_stopped(cluster: &mut Cluster, commit: &str) -> Outcome {
    let (old, new) = start_release(cluster, commit, "")?;
    // 6bb0077 checkpoints log start offsets only periodically, so killing it below would undo the history's DeleteRecords.
    cluster.restart(3)?;

    // Mistake: a rolling upgrade. The node is refused, and continues on its old release.
    cluster.stop(&[1])?;
    cluster.refuse(&voter_command(1), "runs Vltava 0.4 or older")?;
    cluster.start_all()?;
    cluster.verify()?;

    // Interruption: one node crashes instead of stopping.
    cluster.stop(&[1, 2])?;
    cluster.kill(3)?;
    (1..=3).try_for_each(|id| new.install(cluster, id))?;
    cluster.start_all()?;
    cluster.verify()?;
    use_features(cluster)?;
    finalize(cluster, &old)
}

fn from_level_5(cluster: &mut Cluster) -> Outcome {
    add_bucket(cluster);
    let (old, new) = start_release(cluster, RELEASE_0_5, "")?;
    roll_forward(cluster, &new)?;
    cluster.refuse("vltava topic create protected --config vltava.deletion.protection=true", "6 is required")?;
    roll_back_two(cluster, &old, &new)?;

    (1..=2).try_for_each(|id| switch(cluster, id, &new))?;
    let status = cluster.documented("cluster upgrade$")?;
    cluster.wait_output(&status, "\nready")?;
    cluster.step("--finalize")?;
    cluster.wait_output(&status, "\nfinalized")
}

fn from_level_6(cluster: &mut Cluster) -> Outcome {
    add_bucket(cluster);
    let (old, new) = start_release(cluster, PREVIOUS, "")?;
    roll_forward(cluster, &new)?;
    cluster.wait_output(&cluster.documented("cluster upgrade$")?, "(vltava.version): 6")?;
    use_defaults(cluster, "ponds")?;
    roll_back_two(cluster, &old, &new)?;
    // The last node follows under load, so that the old release alone serves everything.
    switch(cluster, 3, &old)?;
    cluster.verify()?;

    roll_forward(cluster, &new)?;
    cluster.verify()?;
    finalize(cluster, &old)?;
    cluster.wait_output(&cluster.documented("cluster upgrade$")?, "(vltava.version): 7")?;
    use_defaults(cluster, "pools")
}

/// Writes what the new defaults may store differently: a record with an old timestamp, and a group's start in a new partition.
fn use_defaults(cluster: &mut Cluster, topic: &str) -> Outcome {
    cluster.admin(&format!("vltava topic create {topic} --replication-factor 3 --config retention.ms=-1"))?;
    cluster.admin(&format!(r#"echo '{{"value":"old","timestamp":1000}}' | vltava produce {topic} --from-json"#))?;
    cluster.admin(&format!("vltava consume {topic} --group {topic} --from-beginning --exit-at-end"))?;
    cluster.admin(&format!("vltava topic alter {topic} --partitions 2"))?;
    cluster.wait_healthy()?;
    cluster.accept_changes(&[topic])
}

fn keep_addresses(cluster: &mut Cluster) -> Outcome {
    cluster.has_nodes = false;
    let (site, old) = (&cluster.site, releases::binary(PREVIOUS, &cluster.site.options)?);
    let summary = addresses::run(site.directory.join("network"), [&old, &site.binary])?;
    cluster.report(summary);
    Ok(())
}

fn roll_forward(cluster: &mut Cluster, new: &Release) -> Outcome {
    (1..=3).try_for_each(|id| switch(cluster, id, new))?;
    cluster.wait_output(&cluster.documented("cluster upgrade$")?, "\nready")
}

/// Until the upgrade is finalized, each release must read what the other has written, also in the bucket.
fn roll_back_two(cluster: &mut Cluster, old: &Release, new: &Release) -> Outcome {
    cluster.change_metadata()?;

    // Interruption: all nodes crash, and two come back rolled back.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    (1..=2).try_for_each(|id| old.install(cluster, id))?;
    cluster.start_all()?;
    cluster.wait("a clean report", |cluster| cluster.step("doctor"))?;
    for binary in [&old.binary, &new.binary] {
        cluster.wait_output(&format!("'{}' bucket verify --from file://bucket", binary.display()), "restorable")?;
    }
    Ok(())
}

/// Starts and populates three nodes of a release. Returns it and the current one.
fn start_release(cluster: &mut Cluster, commit: &str, flags: &'static str) -> Outcome<(Release, Release)> {
    let old = Release { binary: releases::binary(commit, &cluster.site.options)?, flags };
    (1..=3).try_for_each(|id| old.install(cluster, id))?;
    cluster.start_all()?;
    cluster.populate()?;
    Ok((old, Release { binary: cluster.site.binary.clone(), flags: "" }))
}

/// Below level 4, the log directories have marker files instead of a state file.
fn rolling_from_level_3(cluster: &mut Cluster) -> Outcome {
    let (old, new) = start_release(cluster, RELEASE_0_5, " --set vltava.version.max=3")?;
    let (status, command) = (cluster.documented("cluster upgrade$")?, cluster.documented("--finalize")?);

    // Mistakes: finalizing early, and using a new feature, under an old and then under a new controller.
    switch(cluster, 1, &new)?;
    cluster.refuse(&command, "not upgraded")?;
    use_features(cluster)?;
    switch(cluster, 2, &new)?;
    cluster.wait("an upgraded controller", |cluster| {
        if cluster.controller()? == 3 {
            cluster.restart(3)?;
        }
        ensure(cluster.controller()? != 3, "node 3 was elected again")
    })?;
    cluster.refuse(&command, "broker 3 is not upgraded")?;
    use_features(cluster)?;
    cluster.wait_output(&status, "\nincomplete")?;

    // Interruption: all nodes crash while the versions are mixed, and one comes back rolled back.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    old.install(cluster, 2)?;
    cluster.start_all()?;
    cluster.verify()?;

    (2..=3).try_for_each(|id| switch(cluster, id, &new))?;
    cluster.wait_output(&status, "\nready")?;
    use_features(cluster)?;
    (1..=3).try_for_each(|id| switch(cluster, id, &old))?;
    cluster.wait("a clean report", |cluster| cluster.step("doctor"))?;
    // After the rollback there is nothing to finalize.
    cluster.wait_output(&command, "(vltava.version): 3")?;
    cluster.change_metadata()?;
    cluster.verify()?;

    (1..=3).try_for_each(|id| switch(cluster, id, &new))?;
    cluster.run("! ls data/*/.vltava_state")?;
    finalize(cluster, &old)
}

fn finalize(cluster: &mut Cluster, old: &Release) -> Outcome {
    let (status, command) = (cluster.documented("cluster upgrade$")?, cluster.documented("--finalize")?);
    cluster.wait_output(&status, "\nready")?;
    cluster.run(&command)?;
    cluster.run(&command)?;
    cluster.wait_output(&status, "\nfinalized")?;

    cluster.wait("the state files", |cluster| {
        cluster.run("ls data/{1,2,3}/.vltava_state && ! ls data/*/.vltava_topics")
    })?;

    // Mistake: a rollback after finalizing.
    cluster.stop(&[3])?;
    cluster.progress()?;
    let mut outdated =
        cluster.spawn(&voter_command(3).replacen("vltava", &format!("exec '{}'", old.binary.display()), 1))?;
    cluster.wait("the old binary to be refused", |_| {
        ensure(outdated.status()?.is_some() || outdated.output().contains("UNSUPPORTED_VERSION"), "it is running")
    })?;
    drop(outdated);
    cluster.start_all()
}

/// Restarts a node with another binary, and waits only for the documented check.
fn switch(cluster: &mut Cluster, id: u16, release: &Release) -> Outcome {
    cluster.step("can-stop")?;
    cluster.stop(&[id])?;
    // Mistake: the next node would be stopped too early.
    cluster.refuse(&format!("vltava broker can-stop {}", id % 3 + 1), "do not stop")?;
    release.install(cluster, id)?;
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
