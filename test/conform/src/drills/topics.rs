//! The drill for topic administration, retention and compaction.

use super::cluster::Deployment;
use super::{Drill, Outcome, ensure};

const PAGE: &str = "topics.md";

pub const DRILLS: &[Drill] = &[Drill {
    name: "topics",
    covers: &[
        (PAGE, "Create a topic"),
        (PAGE, "Add partitions"),
        (PAGE, "Retention"),
        (PAGE, "Log compaction"),
        (PAGE, "Large messages"),
        (PAGE, "Delete a topic"),
        (PAGE, "Deletion protection"),
    ],
    is_quick: false,
    run,
}];

fn run(cluster: &mut Deployment) -> Outcome {
    cluster.settings += "log.cleaner.backoff.ms=500\n";
    cluster.start_three()?;
    cluster.step("create events")?;
    cluster.step("--partitions 6")?;
    cluster.wait_healthy()?;
    // Mistake: fewer partitions.
    cluster.refuse(&cluster.documented("--partitions 6")?.replace('6', "2"), "INVALID_PARTITIONS")?;
    retention(cluster)?;
    compaction(cluster)?;

    let large = "head -c 5000000 /dev/zero | vltava produce events --whole -X max.request.size=10485760";
    cluster.refuse(large, "MESSAGE_TOO_LARGE")?;
    cluster.step("max.message.bytes=")?;
    cluster.wait("a large record to be accepted", |cluster| cluster.run(large))?;

    protection(cluster)?;
    cluster.step("delete events")?;
    cluster.wait("the deletion", |cluster| {
        ensure(!cluster.run("vltava topic list")?.contains("events"), "it is listed")
    })?;
    cluster.accept_changes(&["profiles"])
}

fn protection(cluster: &mut Deployment) -> Outcome {
    cluster.step("vltava.deletion.protection=true")?;
    cluster.refuse("vltava topic alter __consumer_offsets --partitions 99", "POLICY_VIOLATION")?;
    let lifts = [
        ("events", "vltava topic alter events --config vltava.deletion.protection=false"),
        ("__consumer_offsets", "vltava config alter --broker default vltava.internal.topics.deletion.protection=false"),
    ];
    for (topic, lift) in lifts {
        cluster.refuse(&format!("vltava topic delete {topic}"), lift)?;
        cluster.run(lift)?;
    }
    cluster.run("vltava config delete --broker default vltava.internal.topics.deletion.protection").map(drop)
}

fn retention(cluster: &mut Deployment) -> Outcome {
    let old = r#"date -d '2 days ago' '+{"value":"old","partition":0,"timestamp":%s000}'"#;
    cluster.run(&format!("{old} | vltava produce events --from-json"))?;
    cluster.run("echo new | vltava produce events --partition 5")?;
    wait_values(cluster, "events", "new\nold\n")?;
    // The retention of a day counts from the arrival.
    cluster.step("retention.ms=")?;
    cluster.progress()?;
    wait_values(cluster, "events", "new\nold\n")?;
    cluster.run("vltava topic alter events --config retention.ms=1000")?;
    wait_values(cluster, "events", "")?;
    cluster.step("retention.ms=").map(drop)
}

fn compaction(cluster: &mut Deployment) -> Outcome {
    cluster.step("create profiles")?;
    cluster.step("produce profiles")?;
    // Mistake: a record without a key.
    cluster.refuse("echo value | vltava produce profiles", "INVALID_RECORD")?;
    // The next record rolls the active segment.
    cluster.run("vltava topic alter profiles --config max.compaction.lag.ms=1")?;
    cluster.wait_healthy()?;
    cluster.run("echo last | vltava produce profiles --key c")?;
    wait_values(cluster, "profiles", "last\nnew\ntombstone\n")
}

fn wait_values(cluster: &mut Deployment, topic: &str, sorted: &str) -> Outcome {
    let consume = format!("vltava consume {topic} --from-beginning --exit-at-end --null-marker tombstone | sort");
    cluster.wait(&format!("{sorted:?} in {topic}"), |cluster| {
        let values = cluster.run(&consume)?;
        ensure(values == sorted, values)
    })
}
