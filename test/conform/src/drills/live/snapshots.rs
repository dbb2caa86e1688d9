//! Forces a stopped node to fetch a metadata snapshot when it returns.

use super::layout::Layout;
use crate::drills::cluster::Deployment;
use crate::drills::{Outcome, ensure};
use crate::mixed::Implementation;
use std::path::Path;

/// Changes metadata until the active controller has deleted the part of its log that a node which has just stopped needs next.
/// Kafka deletes once a minute.
pub fn outrun_stopped_node(cluster: &mut Deployment, layout: &Layout) -> Outcome {
    let end = cluster
        .wait("the quorum", |cluster| cluster.query(async |client| Ok(client.quorum().await?.high_watermark.0)))?;
    let mut changes = 0;
    cluster.wait(&format!("the metadata log to start after offset {end}"), |cluster| {
        changes += 1;
        // A long value fills the log with few requests.
        let replicas = vec![format!("{changes}:9"); 200].join(",");
        cluster
            .admin(&format!("vltava config alter --topic lakes follower.replication.throttled.replicas={replicas}"))?;
        let controller = cluster.controller()?;
        let log = cluster.site.directory.join(layout.metadata_dir(controller)).join("__cluster_metadata-0");
        let start = match cluster.nodes[&controller].runs() {
            Implementation::Kafka => offsets(&log, ".log")?.into_iter().min(),
            // Vltava serves nothing below its latest snapshot, and keeps the segment.
            Implementation::Vltava => offsets(&log, ".checkpoint")?.into_iter().max(),
        };
        ensure(start > Some(end), format!("it starts at {start:?}"))
    })?;
    cluster.admin("vltava config delete --topic lakes follower.replication.throttled.replicas").map(drop)
}

/// The offsets in the names of the files with this suffix.
fn offsets(directory: &Path, suffix: &str) -> Outcome<Vec<i64>> {
    let entries = std::fs::read_dir(directory)?.collect::<Result<Vec<_>, _>>()?;
    let names = entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned());
    Ok(names.filter_map(|name| name.strip_suffix(suffix)?.split('-').next()?.parse().ok()).collect())
}
