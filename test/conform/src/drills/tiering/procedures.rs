//! The manual's procedures for tiered storage, on the directory back end.

use super::{SETTINGS, add_compacted_topic, destroy_after_upload, tier_history, wait_first_segment, wait_uploaded};
use crate::drills::cluster::{Deployment, voter_command};
use crate::drills::{Drill, Outcome, ensure};

const PAGE: &str = "tiered-storage.md";
const URL_OPTION: &str = " --set vltava.remote.storage.url=file://bucket";

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "tiered-storage",
        covers: &[(PAGE, "Enable tiered storage"), (PAGE, "Bring records back to local disk")],
        is_quick: true,
        run: enable_and_recall,
    },
    Drill {
        name: "restore-from-bucket",
        covers: &[("disaster-recovery.md", "Restore from the bucket")],
        is_quick: true,
        run: restore,
    },
    Drill {
        name: "bucket-conflicts",
        covers: &[(PAGE, "Outages and warnings")],
        is_quick: true,
        run: resolve_conflicts,
    },
    Drill { name: "restore-static-voters", covers: &[], is_quick: true, run: restore_static_voters },
];

fn serve_command(cluster: &Deployment, id: u16) -> Outcome<String> {
    cluster.documented(&format!("serve --data-dir data/{id}"))
}

/// Starts the three nodes of the manual, with `option` in place of the bucket's URL.
fn serve_all(cluster: &mut Deployment, option: &str) -> Outcome {
    for id in 1..=3 {
        cluster.serve(id, &serve_command(cluster, id)?.replace(URL_OPTION, option))?;
    }
    cluster.wait_voters(&[1, 2, 3])?;
    cluster.wait_healthy()
}

fn enable_and_recall(cluster: &mut Deployment) -> Outcome {
    cluster.settings += SETTINGS;
    serve_all(cluster, "")?;
    cluster.populate()?;
    enable(cluster)?;
    recall(cluster)?;
    // Nothing depends on the bucket any more.
    cluster.stop_all()?;
    cluster.run("rm -r bucket")?;
    serve_all(cluster, " --set vltava.log.remote.backup.enable=false")
}

fn enable(cluster: &mut Deployment) -> Outcome {
    // The load already has a topic of the manual's name.
    let create = cluster.documented("topic create")?.replace("rivers", "streams");
    // Mistakes: a tiered topic without a bucket, and a path instead of a URL.
    cluster.refuse(&create, "vltava.remote.storage.url")?;
    cluster
        .refuse(&serve_command(cluster, 1)?.replace("file://", "").replace("data/1", "data/9"), "file://DIRECTORY")?;
    for id in 1..=3 {
        cluster.define(id, &serve_command(cluster, id)?);
        cluster.stop(&[id])?;
        cluster.start(id)?;
        cluster.wait_log(id, "vltava is ready")?;
        cluster.progress()?;
    }
    cluster.wait_healthy()?;
    cluster.run(&create)?;
    cluster.wait_healthy()?;
    cluster.admin("seq -f %01000g 5000 | vltava produce streams --partition 0")?;
    wait_first_segment(cluster, "streams-0", false)?;
    check_doctor(cluster)?;
    cluster.run("vltava consume streams --from-beginning --exit-at-end | cmp - <(seq -f %01000g 5000)")?;
    cluster.accept_changes(&["streams"])?;
    tier_history(cluster)?;

    // A replacement copies only the local records.
    cluster.stop(&[3])?;
    cluster.run("rm -r data/3")?;
    cluster.start_all()?;
    wait_first_segment(cluster, "streams-0", false)?;
    cluster.verify()
}

fn recall(cluster: &mut Deployment) -> Outcome {
    let recall = cluster.documented("topic recall")?;
    // Mistakes: a rollback to Kafka before the recall, and a recall while a broker is down, which also interrupts it.
    let (_, status) = cluster.attempt("vltava migrate status")?;
    ensure(status.contains("topic recall"), status)?;
    cluster.stop(&[3])?;
    cluster.site.write("3.properties", "node.id=3\nlog.dirs=data/3\nlisteners=PLAINTEXT://localhost:9292\n")?;
    cluster.refuse("vltava takeover --back 3.properties", "topic recall")?;
    cluster.refuse(&recall, "broker 3")?;
    cluster.start(3)?;
    cluster.wait_log(3, "vltava is ready")?;
    cluster.wait_healthy()?;

    for _ in 0..2 {
        cluster.run(&recall)?;
        // The command waits, so the records must be there at once.
        for (topic, start) in [("streams", 0), ("lakes", 100), ("payments", 0)] {
            (1..=3).try_for_each(|id| check_local(cluster, &format!("data/{id}/{topic}-0"), start))?;
        }
    }
    for topic in ["streams", "lakes"] {
        let description = cluster.run(&cluster.documented("topic describe")?.replace("rivers", topic))?;
        ensure(!description.contains("remote.storage.enable"), description)?;
    }
    let (_, status) = cluster.attempt("vltava migrate status")?;
    ensure(!status.contains("topic recall"), status)?;
    cluster.accept_changes(&["remote.storage.enable"])
}

/// A recalled log begins with the batch that holds its log start offset, so its first file depends on the producer's batching.
fn check_local(cluster: &mut Deployment, directory: &str, start_offset: u64) -> Outcome {
    let names = cluster.run(&format!("ls {directory}"))?;
    let first = names.lines().filter_map(|name| name.strip_suffix(".log")?.parse::<u64>().ok()).min();
    let is_local = first.is_some_and(|first| first <= start_offset) && !names.contains("vltava_remote");
    ensure(is_local, format!("{directory} lacks offset {start_offset}: {names}"))
}

fn restore(cluster: &mut Deployment) -> Outcome {
    cluster.settings += SETTINGS;
    serve_all(cluster, URL_OPTION)?;
    cluster.populate()?;
    tier_history(cluster)?;
    add_compacted_topic(cluster)?;
    let (dry_run, replace) = (cluster.documented("restore --from file://bucket$")?, cluster.documented("--replace")?);
    // Mistake: the original still runs.
    cluster.refuse(&replace.replace("data/1", "early"), "seems to be running")?;

    // The second restore uses a bucket that a restored cluster has written to.
    for is_interrupted in [false, true] {
        destroy_after_upload(cluster, &dry_run)?;
        cluster.run("cp -a bucket before")?;
        let report = cluster.run(&dry_run)?;
        ensure(["rivers", "payments", "lakes", "profiles"].iter().all(|topic| report.contains(topic)), report)?;
        cluster.run("diff -r before bucket && rm -r before && ! test -e data")?;
        cluster.run(&replace)?;
        // Mistake: a directory that is not empty.
        cluster.refuse(&replace, "empty")?;
        if is_interrupted {
            // The restored node crashes before the others have joined.
            cluster.start(1)?;
            cluster.wait_log(1, "vltava is ready")?;
            cluster.kill(1)?;
        }
        serve_all(cluster, URL_OPTION)?;
        check_doctor(cluster)?;
        cluster.wait_unhealthy(1, "retention_paused")?;
        cluster.step("config delete")?;
        cluster.wait("the end of the pause", |cluster| {
            let health = cluster.health(1)?;
            ensure(!health.contains("retention_paused"), health)
        })?;
        wait_first_segment(cluster, "lakes-0", false)?;
        cluster.verify()?;
    }
    Ok(())
}

/// An orchestrator has restarted two nodes on empty disks before the restore.
fn restore_static_voters(cluster: &mut Deployment) -> Outcome {
    cluster.settings += SETTINGS;
    (1..=3).for_each(|id| cluster.define(id, &(voter_command(id) + URL_OPTION)));
    cluster.start_all()?;
    cluster.populate()?;
    destroy_after_upload(cluster, "vltava restore --from file://bucket")?;
    for id in [2, 3] {
        cluster.start(id)?;
        cluster.wait_log(id, "waits until `vltava restore`")?;
    }
    let (has_succeeded, output) =
        cluster.attempt("vltava topic create early --bootstrap localhost:9192 --timeout 5")?;
    ensure(!has_succeeded, output)?;
    [2, 3].into_iter().try_for_each(|id| cluster.kill(id))?;
    cluster.run("vltava restore --from file://bucket --data-dir data/1 --replace")?;
    [2, 3, 1].into_iter().try_for_each(|id| cluster.start(id))?;
    cluster.wait_voters(&[1, 2, 3])?;
    cluster.wait_healthy()?;

    // The loss of one disk needs no restore.
    cluster.stop(&[3])?;
    cluster.run("rm -r data/3")?;
    cluster.serve(3, &format!("{}{URL_OPTION} --join localhost:9092", voter_command(3)))?;
    cluster.wait_log(3, "vltava is ready")?;
    let log = cluster.process(3)?.output();
    ensure(!log.contains("`vltava restore`"), log)?;
    cluster.wait_voters(&[1, 2, 3])?;
    cluster.wait_healthy()?;
    cluster.verify()
}

fn resolve_conflicts(cluster: &mut Deployment) -> Outcome {
    cluster.settings += SETTINGS;
    (1..=3).for_each(|id| cluster.define(id, &(voter_command(id) + URL_OPTION)));
    cluster.start_all()?;
    cluster.populate()?;
    give_up_partition(cluster)?;
    resume_after_foreign_backup(cluster)
}

fn give_up_partition(cluster: &mut Deployment) -> Outcome {
    let configs = "--config remote.storage.enable=true --config local.retention.bytes=1 --config segment.bytes=1048576";
    cluster.admin(&format!("vltava topic create streams --partitions 1 --replication-factor 3 {configs}"))?;
    cluster.admin("seq -f %01000g 5000 | vltava produce streams")?;
    wait_first_segment(cluster, "streams-0", false)?;
    wait_uploaded(cluster, Some("streams"))?;
    cluster.stop_all()?;
    cluster.run("mv $(grep -rlx 'topic streams' bucket | head -1 | sed 's,/manifests/.*,,') given-up")?;
    (1..=3).try_for_each(|id| cluster.start(id))?;
    cluster.wait("the deletion of the missing offsets", |cluster| {
        let (_, report) = cluster.attempt(&cluster.documented("vltava doctor")?)?;
        let offset = report.split_once("before offset ").and_then(|(_, rest)| rest.split(' ').next());
        let command = cluster.documented("topic delete-records")?;
        cluster.admin(&format!("{command} streams --before {}", offset.ok_or(report.as_str())?)).map(drop)
    })?;
    cluster.admin("echo later | vltava produce streams")?;
    cluster.wait("the new upload", |cluster| {
        let report = cluster.run("vltava restore --from file://bucket --topic streams --json")?;
        ensure(report.contains("\"end\":5001"), report)
    })?;
    check_doctor(cluster)?;
    cluster.accept_changes(&["streams"])
}

fn resume_after_foreign_backup(cluster: &mut Deployment) -> Outcome {
    cluster.run(&format!("cd bucket/*/metadata && touch {:020}-1-1.metadata", 1_000_000))?;
    cluster.change_metadata()?;
    cluster.wait("the read-only warning", |cluster| {
        let (_, report) = cluster.attempt("vltava doctor")?;
        ensure(report.contains("has not written"), report)
    })?;
    cluster.run("mv bucket/*/metadata foreign")?;
    cluster.step("config delete")?;
    cluster.wait("a new backup", |cluster| cluster.run("vltava restore --from file://bucket").map(drop))?;
    check_doctor(cluster)
}

/// Other warnings depend on the machine.
fn check_doctor(cluster: &mut Deployment) -> Outcome {
    cluster.wait("a report without problems", |cluster| {
        let report = cluster.step("vltava doctor")?;
        ensure(!report.contains("remote_") && !report.contains("upload"), report)
    })
}
