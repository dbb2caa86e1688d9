//! Drills for tiered storage and restore, and the steps that they share with the tests on MinIO.

mod backups;
mod long;
mod procedures;
pub mod volume;

pub(super) use backups::DRILLS as BACKUP_DRILLS;
pub(super) use long::DRILLS as LONG_DRILLS;
pub(super) use procedures::DRILLS;

use super::cluster::Deployment;
use super::{Outcome, ensure};
use crate::minio::{BucketKind, Minio};
use serde_json::Value;

/// Shortens every period that a drill waits for.
pub const SETTINGS: &str = "vltava.remote.upload.interval.ms=2000
remote.log.manager.task.interval.ms=500
log.retention.check.interval.ms=500
log.segment.delete.delay.ms=100
log.cleaner.backoff.ms=500
";

/// Starts MinIO, and configures the nodes that start from now on to use it.
pub fn start_minio(cluster: &mut Deployment) -> Outcome<Minio> {
    start_minio_with(cluster, BucketKind::Plain)
}

pub fn start_minio_with(cluster: &mut Deployment, kind: BucketKind) -> Outcome<Minio> {
    let minio = Minio::start(&cluster.site.directory, cluster.site.port(9000), kind)?;
    cluster.settings += &(minio.settings() + SETTINGS);
    Ok(minio)
}

/// Waits until the leaders have uploaded every record of a topic, or of all topics.
pub fn wait_uploaded(cluster: &mut Deployment, topic: Option<&str>) -> Outcome {
    let labels = topic.map(|topic| format!("topic=\"{topic}\"")).unwrap_or_default();
    cluster.wait("the uploads", |cluster| {
        let lag = cluster.metric(&format!("vltava_remote_upload_lag_records{{{labels}"))?;
        ensure(lag == 0, format!("{lag} records are not uploaded"))
    })
}

/// Waits until no running node has the first segment of a partition, such as `lakes-0`, or until all have.
pub fn wait_first_segment(cluster: &mut Deployment, partition: &str, is_local: bool) -> Outcome {
    cluster.wait(&format!("the first segment of {partition} to move"), |cluster| {
        cluster.running().into_iter().try_for_each(|id| {
            let directory = cluster.site.directory.join(format!("data/{id}/{partition}"));
            let has_moved = directory.exists() && directory.join(format!("{:020}.log", 0)).exists() == is_local;
            ensure(has_moved, format!("it has not moved on node {id}"))
        })
    })
}

/// Tiers `lakes` and `payments`, so that old records and aborted transactions are only in the bucket.
fn tier_history(cluster: &mut Deployment) -> Outcome {
    let configs = "--config remote.storage.enable=true --config local.retention.ms=1000 --config segment.ms=2000";
    for topic in ["lakes", "payments"] {
        cluster.admin(&format!("vltava topic alter {topic} {configs}"))?;
    }
    wait_first_segment(cluster, "lakes-0", false)?;
    wait_first_segment(cluster, "payments-0", false)?;
    cluster.accept_changes(&["remote.storage.enable", "local.retention.ms", "segment.ms"])
}

/// Adds a topic in which compaction has left gaps, and a key has been deleted.
fn add_compacted_topic(cluster: &mut Deployment) -> Outcome {
    let configs = "--config cleanup.policy=compact --config max.compaction.lag.ms=1000";
    cluster.admin(&format!("vltava topic create profiles --partitions 1 --replication-factor 3 {configs}"))?;
    let records = r#"{ seq 300 | sed 's/.*\(.\)$/{"key":"\1","value":"&"}/'; echo '{"key":"7","value":null}'; }"#;
    cluster.admin(&format!("{records} | vltava produce profiles --from-json"))?;
    cluster.wait("compaction", |cluster| {
        // Only a new record rolls the active segment.
        cluster.admin("echo last | vltava produce profiles --key roll")?;
        let count = cluster.run("vltava consume profiles --from-beginning --exit-at-end | wc -l")?;
        ensure(count.trim().parse::<u32>()? < 300, count)
    })?;
    cluster.accept_changes(&["profiles"])
}

/// Stops the load, waits until the bucket has everything that was acknowledged, and destroys all nodes and their disks.
fn destroy_after_upload(cluster: &mut Deployment, dry_run: &str) -> Outcome {
    // Its quota is the last change, so a backup that has it has all the others.
    cluster.change_metadata()?;
    cluster.prepare_restore()?;
    let quotas = cluster.query(async |client| Ok(client.quotas().await?.len()))?;
    cluster.wait("the metadata backup", |cluster| {
        let report: Value = serde_json::from_str(&cluster.run(&format!("{dry_run} --quick --json"))?)?;
        ensure(report["quotas"] == quotas, format!("it has {} of {quotas} quotas", report["quotas"]))
    })?;
    wait_uploaded(cluster, None)?;
    cluster.wait("a restore point after the last transaction and offset commit", |cluster| {
        let report: Value = serde_json::from_str(&cluster.run(&format!("{dry_run} --quick --json"))?)?;
        ensure(aborted_transactions(&report) == 0, "a restore would abort transactions")?;
        let is_empty = |groups: &str| report[groups].as_array().is_some_and(Vec::is_empty);
        ensure(is_empty("rewound_groups") && is_empty("restarted_groups"), "a restore would rewind groups")
    })?;
    cluster.running().into_iter().try_for_each(|id| cluster.kill(id))?;
    cluster.run("rm -r data").map(drop)
}

/// From the report of `vltava restore`.
#[must_use]
pub fn aborted_transactions(report: &Value) -> u64 {
    report["partitions"].as_array().into_iter().flatten().filter_map(|it| it["aborted_transactions"].as_u64()).sum()
}
