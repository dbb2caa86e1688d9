//! A topic whose records are all deleted between leader changes, so that followers fetch with epochs that their leader has deleted.

use crate::drills::Outcome;
use crate::drills::cluster::Deployment;

const TOPIC: &str = "live-emptied";
const PARTITIONS: u16 = 3;

pub fn create(cluster: &mut Deployment) -> Outcome {
    let options = format!("--partitions {PARTITIONS} --replication-factor 3 --config min.insync.replicas=2");
    cluster.admin(&format!("vltava topic create {TOPIC} {options}"))?;
    write_and_delete(cluster)
}

/// The ISRs are full, so each write waits for every follower.
pub fn write_and_delete(cluster: &mut Deployment) -> Outcome {
    cluster.wait_healthy()?;
    for partition in 0..PARTITIONS {
        cluster.admin(&format!("echo record | vltava produce {TOPIC} --partition {partition}"))?;
    }
    cluster.admin(&format!("vltava topic delete-records {TOPIC} --all")).map(drop)
}
