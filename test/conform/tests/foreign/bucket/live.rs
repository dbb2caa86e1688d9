//! Every bucket command, behind a proxy that throttles, while topics are written, merged, compacted, expired and deleted.

use super::proxy::{self, Action};
use crate::tiered::{SERVE, check};
use conform_suite::drills::cluster::Deployment;
use conform_suite::drills::{Outcome, ensure};
use conform_suite::minio::Minio;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

const SETTINGS: &str = "vltava.remote.upload.interval.ms=700
vltava.remote.deletion.grace.ms=0
log.initial.task.delay.ms=0
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
";
/// In each of these, a record's value is its offset. A compaction that overtakes the uploads would be a true finding.
const TOPICS: [(&str, &str); 3] = [
    ("merged", ""),
    ("compacted", "--config cleanup.policy=compact --config segment.ms=4000 --config min.compaction.lag.ms=8000"),
    ("expired", "--config retention.ms=5000 --config segment.ms=4000 --config remote.storage.enable=true"),
];
const FIRST_OUTAGE: Duration = Duration::from_millis(2500);

#[test]
#[ignore = "installs MinIO"]
fn every_command_works_beside_a_live_cluster_behind_a_throttling_proxy() {
    check("minio-live", |cluster, minio| {
        cluster.settings += SETTINGS;
        cluster.serve(1, &format!("{SERVE} {}", throttle(minio, 20)?))?;
        cluster.wait_healthy()?;
        cluster.populate()?;
        let mut load = Vec::new();
        for (topic, configs) in TOPICS {
            cluster.admin(&format!("vltava topic create {topic} --partitions 1 {configs}"))?;
            let numbers = "for number in $(seq 0 30000); do echo $number || exit; sleep 0.1; done";
            load.push(cluster.spawn(&format!("exec vltava produce {topic} --key k < <({numbers})"))?);
        }
        cluster.wait_output(
            &format!("vltava bucket verify --topic expired {}", minio.options()),
            "intact and restorable",
        )?;
        let before = wait_for_objects(cluster, minio, "uploads", |_, _| true)?;
        // Without a grace period, objects vanish under the commands.
        run_commands(cluster, minio, "first")?;
        wait_for_objects(cluster, minio, "merges, compaction and expiry", |id, keys| {
            before.iter().any(|key| key.contains(id) && !keys.contains(key))
        })?;
        cluster.admin("vltava config alter --broker default vltava.remote.deletion.grace.ms=3600000")?;
        cluster.wait_output(&format!("vltava bucket deleted {}", minio.options()), "expired")?;
        run_commands(cluster, minio, "second")?;
        undelete_and_purge(cluster, minio)?;
        check_rehearsal(cluster, minio)
    });
}

/// A proxy that refuses every request at first, and then one in `period`.
fn throttle(minio: &Minio, period: u64) -> Outcome<String> {
    let (first, count) = (OnceLock::new(), AtomicU64::new(0));
    proxy::start(minio, move |_| {
        let is_refused = first.get_or_init(Instant::now).elapsed() < FIRST_OUTAGE
            || count.fetch_add(1, Relaxed).is_multiple_of(period);
        if is_refused { Action::Refuse(503, "SlowDown") } else { Action::Forward }
    })
}

/// All at once, and each must succeed at its first attempt.
fn run_commands(cluster: &mut Deployment, minio: &Minio, round: &str) -> Outcome {
    cluster.admin(&format!("vltava topic create doomed-{round} --partitions 1"))?;
    cluster.admin(&format!("seq 10 | vltava produce doomed-{round}"))?;
    let reports = ["restore", "restore --list", "bucket verify", "bucket verify --read", "bucket deleted"];
    let purges = ["bucket purge expired", "bucket purge compacted"];
    let copies = TOPICS.map(|(topic, _)| format!("bucket undelete {topic} --as {topic}-{round}"));
    let rehearsal = format!("restore --read-only --data-dir {round} --node-id 1");
    let mut running = Vec::new();
    for command in reports.into_iter().chain(purges).chain(copies.iter().chain([&rehearsal]).map(String::as_str)) {
        running.push((command, cluster.spawn(&format!("exec vltava {command} {}", throttle(minio, 3)?))?));
    }
    std::thread::sleep(FIRST_OUTAGE + Duration::from_millis(500));
    cluster.admin(&format!("vltava topic delete doomed-{round}"))?;
    for (command, mut process) in running {
        let (status, output) = (process.wait()?, process.output());
        cluster.site.note(&format!("{command}: {output}"));
        ensure(
            status.success() || output.contains("exists and has no removed segments"),
            format!("{command}: {output}"),
        )?;
    }
    cluster.wait_healthy()?;
    TOPICS.iter().try_for_each(|(topic, _)| check_records(cluster, &format!("{topic}-{round}")))
}

/// `source` is a topic, with options.
fn check_records(cluster: &Deployment, source: &str) -> Outcome {
    let output =
        cluster.run(&format!("vltava consume {source} --from-beginning --exit-at-end --format '%o %v' 2>/dev/null"))?;
    let is_intact = |(count, line): (usize, &str)| {
        line.split_once(' ').is_some_and(|(offset, value)| {
            offset == value && (!source.starts_with("merged") || offset == count.to_string())
        })
    };
    let may_be_empty = source.starts_with("expired");
    ensure(
        output.lines().enumerate().all(is_intact) && (may_be_empty || !output.is_empty()),
        format!("{source}: {output}"),
    )
}

/// Waits until each of `TOPICS` has data objects, and `holds` for its id and all their keys. Returns those.
fn wait_for_objects(
    cluster: &mut Deployment,
    minio: &Minio,
    what: &str,
    holds: impl Fn(&str, &[String]) -> bool,
) -> Outcome<Vec<String>> {
    let overview = cluster.query(async |client| Ok(client.overview().await?))?;
    let (cluster_id, mut topics) = (overview.cluster_id.unwrap_or_default(), overview.topics);
    topics.retain(|it| TOPICS.iter().any(|(name, _)| it.name == *name));
    cluster.wait(what, |_| {
        let mut keys = Vec::new();
        for topic in &topics {
            let mut own = minio.keys_below(&format!("cluster/{cluster_id}/topics/{}", topic.id))?;
            own.retain(|key| key.ends_with(".log"));
            ensure(!own.is_empty() && holds(&topic.id.to_string(), &own), format!("{} has {own:?}", topic.name))?;
            keys.extend(own);
        }
        Ok(keys)
    })
}

/// Only its deletion uploads this topic.
fn undelete_and_purge(cluster: &mut Deployment, minio: &Minio) -> Outcome {
    let options = throttle(minio, 3)?;
    cluster.admin("vltava config alter --broker default vltava.remote.upload.interval.ms=300000")?;
    cluster.admin("vltava topic create brief --partitions 2")?;
    cluster.admin("seq 1000 | vltava produce brief")?;
    cluster.admin("vltava topic delete brief")?;
    cluster.admin("vltava config delete --broker default vltava.remote.upload.interval.ms")?;
    cluster.run(&format!("vltava bucket undelete brief --as returned {options}"))?;
    cluster.run("vltava consume returned --from-beginning --exit-at-end | sort -n | cmp - <(seq 1000)")?;
    cluster.wait_output(&format!("vltava bucket deleted {} | grep brief", minio.options()), "deleted")?;
    let output = cluster.run(&format!("vltava bucket purge brief {options}"))?;
    ensure(output.contains("purged topic brief") && !output.contains("remains"), output)
}

/// The objects that the first read-only restore has seen were merged long ago.
fn check_rehearsal(cluster: &mut Deployment, minio: &Minio) -> Outcome {
    let _node = cluster
        .spawn(&format!("exec vltava serve --data-dir first --node-id 1 --listen :9392 {}", throttle(minio, 20)?))?;
    ["merged", "compacted"].iter().try_for_each(|topic| {
        cluster.wait("the rehearsal", |cluster| check_records(cluster, &format!("{topic} --bootstrap localhost:9392")))
    })
}
