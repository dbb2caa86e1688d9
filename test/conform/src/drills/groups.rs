//! The drill for consumer lag, resetting offsets and deleting a group.

use super::cluster::Deployment;
use super::{Drill, Outcome, ensure};

const PAGE: &str = "consumer.md";

pub const DRILLS: &[Drill] = &[Drill {
    name: "consumer-groups",
    covers: &[
        (PAGE, "Consumer lag"),
        (PAGE, "Reset offsets"),
        (PAGE, "Delete a group"),
        ("monitoring.md", "Client metrics"),
    ],
    is_quick: false,
    run,
}];

/// The records that [`Deployment::populate`] leaves in `lakes`.
const RECORDS: u64 = 1500;

fn run(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    cluster.step("--client-metrics")?;
    cluster.wait_output("vltava config describe --client-metrics producers", "org.apache.kafka.producer.")?;
    let consume = "vltava consume lakes --group billing --from-beginning --format %o";
    let mut member = cluster.spawn(&format!("exec {consume}"))?;
    cluster.wait("the records", |_| ensure(u64::try_from(member.output().lines().count())? >= RECORDS, "too few"))?;
    // Mistake: the group still has a member.
    cluster.refuse(&cluster.documented("--backup")?, "member")?;
    cluster.refuse(&cluster.documented("group delete")?, "NON_EMPTY_GROUP")?;
    member.signal("INT")?;
    member.wait()?;

    ensure(cluster.step("group list")?.contains("billing"), "the group is not listed")?;
    for (step, lag) in [("--to-earliest$", 0), ("--backup", RECORDS), ("--from-file", 0)] {
        cluster.step(step)?;
        let group = cluster.run(&format!("{} --json", cluster.documented("group describe")?))?;
        let group: serde_json::Value = serde_json::from_str(&group)?;
        ensure(group["lag"] == lag, format!("expected a lag of {lag} after {step}: {group}"))?;
    }
    cluster.step("group delete")?;
    ensure(!cluster.step("group list")?.contains("billing"), "the group is still listed")
}
