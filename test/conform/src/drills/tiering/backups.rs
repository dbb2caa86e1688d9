//! The manual's procedures for the bucket as a backup: verifying and repairing it, and undoing mistakes.

use super::{SETTINGS, destroy_after_upload, start_minio, wait_uploaded};
use crate::drills::cluster::{Deployment, voter_command};
use crate::drills::{Drill, Outcome, ensure};
use serde_json::Value;

const PAGE: &str = "tiered-storage.md";
const FROM: &str = "--from file://bucket";

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "undelete",
        covers: &[(PAGE, "Undo a deletion"), (PAGE, "Make a deletion final")],
        is_quick: true,
        run: undelete,
    },
    Drill {
        name: "damaged-bucket",
        covers: &[
            (PAGE, "Verify the bucket"),
            (PAGE, "Replace a lost bucket"),
            ("disaster-recovery.md", "Choose a restore point"),
        ],
        is_quick: true,
        run: damaged_bucket,
    },
];

/// The load already has a topic of the manual's name, so the drills use `streams`.
fn create(cluster: &mut Deployment) -> Outcome {
    cluster
        .admin("vltava topic create streams --partitions 2 --replication-factor 3 --config segment.bytes=1048576")?;
    cluster.admin("seq -f %01000g 0 2999 | vltava produce streams --partition 0")?;
    cluster.wait_healthy()?;
    wait_uploaded(cluster, Some("streams"))?;
    cluster.accept_changes(&["streams"])
}

/// Each value is its offset.
fn check_records(cluster: &mut Deployment, topic: &str, first: u32) -> Outcome {
    let consume = format!("vltava consume {topic} --from-beginning --exit-at-end --format '%o %v'");
    cluster.wait_healthy()?;
    cluster
        .run(&format!("{consume} | cmp - <(paste -d' ' <(seq {first} 2999) <(seq -f %01000g {first} 2999))"))
        .map(drop)
}

/// On MinIO.
fn undelete(cluster: &mut Deployment) -> Outcome {
    let minio = start_minio(cluster)?;
    cluster.start_three()?;
    create(cluster)?;
    let command =
        |name| cluster.documented(name).map(|it| it.replace(FROM, &minio.options()).replace("rivers", "streams"));
    let (list, undelete, purge) =
        (command("bucket deleted")? + " --json", command("bucket undelete")?, command("bucket purge")?);
    cluster.admin("vltava topic delete-records streams:0 --before 2500")?;
    cluster.wait_output(&list, "\"removed_offsets\":2500")?;
    // Mistake: the name is in use.
    cluster.refuse(&undelete, "--as")?;
    cluster.run(&format!("{undelete} --as streams-recovered"))?;
    check_records(cluster, "streams-recovered", 0)?;

    cluster.admin("vltava topic delete streams")?;
    cluster.wait_output(&list, "\"state\":\"deleted\"")?;
    cluster.run(&undelete)?;
    cluster.wait("the purge", |cluster| cluster.run(&purge))?;
    let left = cluster.run(&list)?;
    ensure(!left.contains("\"state\":\"deleted\""), left)?;
    cluster.restart(1)?;
    check_records(cluster, "streams", 2500)?;
    cluster.admin("echo later | vltava produce streams --partition 1")?;
    cluster.services.extend(minio.into_process());
    cluster.accept_changes(&["streams"])
}

fn damaged_bucket(cluster: &mut Deployment) -> Outcome {
    cluster.settings += &format!("{SETTINGS}vltava.remote.storage.url=file://bucket\n");
    (1..=3).for_each(|id| cluster.define(id, &voter_command(id)));
    cluster.start_all()?;
    cluster.populate()?;
    create(cluster)?;
    let verify = cluster.documented("bucket verify")?;
    cluster.wait_output(&verify, "intact and restorable")?;
    let object = first_object(cluster)?;
    cluster.run(&format!("printf x | dd of={object} bs=1 seek=500 conv=notrunc"))?;
    cluster.refuse(&format!("{verify} --read"), &object)?;
    cluster.run(&format!("mv {object} corrupt"))?;
    cluster.refuse(&verify, &object)?;
    cluster.admin("vltava config alter --broker default vltava.remote.sweep.interval.ms=2000")?;
    cluster.wait_output(&format!("{verify} --read"), "intact and restorable")?;
    cluster.admin("vltava config delete --broker default vltava.remote.sweep.interval.ms")?;

    cluster.stop_all()?;
    cluster.run("rm -r bucket/*")?;
    (1..=3).try_for_each(|id| cluster.start(id))?;
    cluster.wait_unhealthy(1, "remote_backup_failing")?;
    cluster.admin(&cluster.documented("config alter")?)?;
    cluster.admin(&cluster.documented("config delete")?)?;
    cluster.wait_output(&format!("{verify} --read"), "intact and restorable")?;
    restore_twice(cluster)
}

/// The first restore is forced while an object is missing. It is repeated when the object has arrived.
fn restore_twice(cluster: &mut Deployment) -> Outcome {
    let restore = format!("vltava restore {FROM} --data-dir data/1");
    // Mistake: `--force` is expected to override the check for a running original.
    cluster.refuse(&format!("vltava restore {FROM} --data-dir early --replace --force"), "--original-stopped")?;
    destroy_after_upload(cluster, &restore)?;
    let (points, object): (Value, _) =
        (serde_json::from_str(&cluster.run(&(cluster.documented("--list")? + " --json"))?)?, first_object(cluster)?);
    cluster.run(&format!("mv {object} late"))?;
    cluster.refuse(&format!("{restore} --replace"), &object)?;
    cluster.run(&format!("{restore} --replace --force && rm -r data && mv late {object}"))?;
    cluster.run(&format!("{restore} --replace --point {}", points[0]["point"]))?;
    cluster.start_all()?;
    cluster.wait_voters(&[1, 2, 3])?;
    check_records(cluster, "streams", 0)?;
    cluster.verify()
}

fn first_object(cluster: &Deployment) -> Outcome<String> {
    let directory = "$(grep -slx 'topic streams' bucket/*/topics/*/0/manifests/* | head -1 | sed 's,/manifests/.*,,')";
    Ok(cluster.run(&format!("ls {directory}/segments/*.log | sed -n 1p"))?.trim().to_owned())
}
