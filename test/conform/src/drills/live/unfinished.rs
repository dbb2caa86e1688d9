//! A live migration that does not end, for the procedures that apply beside Kafka.

use super::NEW_BROKER;
use super::layout::{BROKERS, Layout, config_path};
use crate::drills::Outcome;
use crate::drills::cluster::Deployment;
use crate::mixed::Release;

/// Leaves three Vltava voters running in `data/N`. A fourth broker runs Kafka, and is cordoned so that it gets no replicas.
pub fn start_beside_kafka(cluster: &mut Deployment) -> Outcome {
    let layout = Layout { version: "4.3", group_types: &[], variants: &[] };
    let release = Release::install(layout.version)?;
    layout.install(cluster, &release)?;
    layout.configure(cluster, NEW_BROKER)?;
    cluster.run(&format!("echo 'cordoned.log.dirs=*' >> {}", config_path(NEW_BROKER)))?;
    release.format(&cluster.site.directory.join(config_path(NEW_BROKER)), &[])?;
    cluster.run("ln -s disk1 data")?;

    for id in [1, 2, NEW_BROKER] {
        cluster.define(id, &format!("bin/kafka-server-start.sh {}", config_path(id)));
    }
    cluster.start_all()?;
    // Node 3 comes first, and so registers with a Kafka controller.
    for id in BROKERS.into_iter().rev() {
        if cluster.running().contains(&id) {
            cluster.stop(&[id])?;
        }
        cluster.define(id, &format!("vltava serve --config {}", config_path(id)));
        cluster.start_all()?;
    }
    cluster.refuse("vltava broker maintenance start 1", "without Kafka nodes")
}
