//! Drills for rolling upgrade and rollback with the previous release, and for the upgrade of a stopped cluster from each older one.

mod addresses;

use super::cluster::{Deployment, SETTINGS, voter_command};
use super::{Drill, Outcome, ensure, manual, releases, tiering};
use std::path::PathBuf;

const PAGE: &str = "restarts.md";
const UPGRADE: &[(&str, &str)] =
    &[(PAGE, "Rolling upgrade"), (PAGE, "Finalize"), (PAGE, "Rollback"), (PAGE, "Rolling restart without maintenance")];
/// The commands that check an upgrade are those of the rolling one.
const STOPPED: &[(&str, &str)] =
    &[(PAGE, "Rolling upgrade"), (PAGE, "Finalize"), (PAGE, "Upgrade from an older release")];
const PREVIOUS: &str = "29eeb388";

pub const DRILLS: &[Drill] = &[
    Drill { name: "upgrade-6bb0077", covers: STOPPED, is_quick: false, run: from_first_release },
    Drill { name: "upgrade-9a06232", covers: STOPPED, is_quick: false, run: |it| upgrade_stopped(it, "9a06232") },
    Drill { name: "upgrade-f2c0cdb", covers: STOPPED, is_quick: false, run: |it| upgrade_stopped(it, "f2c0cdb") },
    Drill { name: "upgrade-574ba19a", covers: STOPPED, is_quick: false, run: |it| upgrade_with_bucket(it, "574ba19a") },
    Drill { name: "upgrade-96c3b75c", covers: STOPPED, is_quick: true, run: |it| upgrade_with_bucket(it, "96c3b75c") },
    Drill { name: "upgrade-controller-first", covers: &[], is_quick: false, run: controller_first },
    Drill { name: "upgrade-29eeb388-unfinalized", covers: STOPPED, is_quick: false, run: from_unfinalized },
    Drill { name: "upgrade-29eeb388", covers: UPGRADE, is_quick: true, run: from_previous },
    Drill { name: "upgrade-29eeb388-addresses", covers: &[], is_quick: true, run: keep_addresses },
    Drill { name: "internal-topics", covers: &[(PAGE, "Repair an internal topic")], is_quick: false, run: repair },
];

/// A binary, and the flags that its nodes get.
struct Release {
    binary: PathBuf,
    flags: &'static str,
}

impl Release {
    fn install(&self, cluster: &mut Deployment, id: u16) -> Outcome {
        cluster.define(id, &(voter_command(id) + self.flags));
        cluster.node(id)?.binary.clone_from(&self.binary);
        Ok(())
    }
}

fn from_first_release(cluster: &mut Deployment) -> Outcome {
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

fn upgrade_with_bucket(cluster: &mut Deployment, commit: &str) -> Outcome {
    add_bucket(cluster);
    upgrade_stopped(cluster, commit)?;
    cluster.wait_output("vltava bucket verify --from file://bucket", "restorable")
}

fn add_bucket(cluster: &mut Deployment) {
    cluster.settings += &format!("vltava.remote.storage.url=file://bucket\n{}", tiering::SETTINGS);
}

fn upgrade_stopped(cluster: &mut Deployment, commit: &str) -> Outcome {
    let (old, new) = start_release(cluster, commit, "")?;
    replace_stopped(cluster, &old, &new, "runs Vltava 0.5 or older")
}

/// At format 3, the log directories have marker files instead of a state file. A live migration left clusters there.
fn from_unfinalized(cluster: &mut Deployment) -> Outcome {
    let (old, new) = start_release(cluster, PREVIOUS, " --set vltava.version.max=3")?;
    cluster.run("! ls data/*/.vltava_state")?;
    // Its nodes support format 6, as after an upgrade that was never finalized.
    let old = Release { flags: "", ..old };
    (1..=3).try_for_each(|id| old.install(cluster, id).and_then(|()| cluster.restart(id)))?;
    replace_stopped(cluster, &old, &new, "runs Vltava 29eeb388 at vltava.version 3")
}

/// The only voter is a dedicated controller, so it has no other voter that could reveal the old release.
fn controller_first(cluster: &mut Deployment) -> Outcome {
    const CONTROLLER: u16 = 4;
    let command = |id: u16| {
        let (role, flag) = if id == CONTROLLER {
            ("controller", "--set listeners=CONTROLLER://localhost")
        } else {
            ("broker", "--listen ")
        };
        let own = format!("--data-dir data/{id} --node-id {id} {flag}:{}", manual::port(id));
        format!("vltava serve {own} --voters {CONTROLLER}@localhost:9392 --set process.roles={role}")
    };
    let install = |cluster: &mut Deployment, binary: &PathBuf| {
        (1..=CONTROLLER).try_for_each(|id| {
            cluster.define(id, &command(id));
            let node = cluster.node(id)?;
            (node.binary, node.is_broker) = (binary.clone(), id != CONTROLLER);
            Outcome::Ok(())
        })
    };
    let (old, new) = (releases::binary("96c3b75c", &cluster.site.options)?, cluster.site.binary.clone());
    install(cluster, &old)?;
    cluster.start_all()?;
    cluster.populate()?;

    // Mistake: a rolling upgrade. The controller is refused, and continues on its old release.
    cluster.stop(&[CONTROLLER])?;
    cluster.refuse(&command(CONTROLLER), "runs Vltava 0.5 or older")?;
    cluster.start_all()?;
    cluster.restart(1)?;
    cluster.verify()?;

    cluster.stop(&[1, 2, 3])?;
    cluster.stop(&[CONTROLLER])?;
    install(cluster, &new)?;
    cluster.start_all()?;
    cluster.verify()?;
    cluster.wait_output("vltava cluster upgrade --finalize", "\nfinalized")?;
    // The final check would kill the only voter.
    cluster.has_nodes = false;
    cluster.stop_load();
    cluster.report("the controller was refused, and the stopped cluster was upgraded".to_owned());
    Ok(())
}

fn replace_stopped(cluster: &mut Deployment, old: &Release, new: &Release, refusal: &str) -> Outcome {
    // 6bb0077 checkpoints log start offsets only periodically, so killing it below would undo the history's DeleteRecords.
    cluster.restart(3)?;

    // Mistake: a rolling upgrade. The node is refused, and continues on its old release.
    cluster.stop(&[1])?;
    cluster.refuse(&voter_command(1), refusal)?;
    cluster.start_all()?;
    cluster.verify()?;

    // Interruption: one node crashes instead of stopping.
    cluster.stop(&[1, 2])?;
    cluster.kill(3)?;
    (1..=3).try_for_each(|id| new.install(cluster, id))?;
    cluster.start_all()?;
    cluster.verify()?;
    cluster.change_metadata()?;
    finalize(cluster, old)
}

fn from_previous(cluster: &mut Deployment) -> Outcome {
    add_bucket(cluster);
    let (old, new) = start_release(cluster, PREVIOUS, "")?;
    roll_forward(cluster, &new)?;
    cluster.wait_output(&cluster.documented("cluster upgrade$")?, "(vltava.version): 6")?;
    use_defaults(cluster, "ponds")?;
    roll_back_two(cluster, &old, &new)?;
    // Mistake: finalizing while nodes run the old release.
    cluster.refuse(&cluster.documented("--finalize")?, "not upgraded")?;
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
fn use_defaults(cluster: &mut Deployment, topic: &str) -> Outcome {
    cluster.admin(&format!("vltava topic create {topic} --replication-factor 3 --config retention.ms=-1"))?;
    cluster.admin(&format!(r#"echo '{{"value":"old","timestamp":1000}}' | vltava produce {topic} --from-json"#))?;
    cluster.admin(&format!("vltava consume {topic} --group {topic} --from-beginning --exit-at-end"))?;
    cluster.admin(&format!("vltava topic alter {topic} --partitions 2"))?;
    cluster.wait_healthy()?;
    cluster.accept_changes(&[topic])
}

fn keep_addresses(cluster: &mut Deployment) -> Outcome {
    cluster.has_nodes = false;
    let (site, old) = (&cluster.site, releases::binary(PREVIOUS, &cluster.site.options)?);
    let summary = addresses::run(site.directory.join("network"), [&old, &site.binary])?;
    cluster.report(summary);
    Ok(())
}

fn roll_forward(cluster: &mut Deployment, new: &Release) -> Outcome {
    (1..=3).try_for_each(|id| switch(cluster, id, new))?;
    cluster.wait_output(&cluster.documented("cluster upgrade$")?, "\nready")
}

/// Until the upgrade is finalized, each release must read what the other has written, also in the bucket.
fn roll_back_two(cluster: &mut Deployment, old: &Release, new: &Release) -> Outcome {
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
fn start_release(cluster: &mut Deployment, commit: &str, flags: &'static str) -> Outcome<(Release, Release)> {
    let old = Release { binary: releases::binary(commit, &cluster.site.options)?, flags };
    (1..=3).try_for_each(|id| old.install(cluster, id))?;
    cluster.start_all()?;
    cluster.populate()?;
    Ok((old, Release { binary: cluster.site.binary.clone(), flags: "" }))
}

fn finalize(cluster: &mut Deployment, old: &Release) -> Outcome {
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
fn switch(cluster: &mut Deployment, id: u16, release: &Release) -> Outcome {
    cluster.step("can-stop")?;
    cluster.stop(&[id])?;
    // Mistake: the next node would be stopped too early.
    cluster.refuse(&format!("vltava broker can-stop {}", id % 3 + 1), "do not stop")?;
    release.install(cluster, id)?;
    cluster.start(id)?;
    cluster.step("can-stop")?;
    cluster.progress()
}

fn repair(cluster: &mut Deployment) -> Outcome {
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
