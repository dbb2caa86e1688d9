//! The drill for a cluster without settings: it must lose no record and expose nothing.
//!
//! Each scenario has its own machines, so that nodes and clients keep even their default ports. The scenarios run side by side,
//! and a failed check does not stop the others.

mod checks;
mod empty_disks;
mod exposure;
mod groups;
mod internal_topics;
mod queues;
mod readers;
mod replication;
mod retention;

use super::cluster::Deployment;
use super::network::Network;
use super::{Drill, Outcome, ensure, faketime};
use checks::{Checks, Promise};
use std::thread;
use std::time::Duration;

pub const DRILLS: &[Drill] = &[Drill { name: "defaults", covers: &[], is_quick: true, run }];

/// Where clients find the first node of their own machine.
const LOCAL: &str = "localhost:9092";
/// How long to wait for something that a faulty build never does.
const PATIENCE: Duration = Duration::from_secs(90);

/// Fails only if it cannot continue.
type Scenario = fn(&Network, &Checks) -> Outcome;

/// The longest come first.
const SCENARIOS: [(&str, Scenario); 7] = [
    ("retention", retention::run),
    ("queues", queues::run),
    ("three-nodes", replication::three_nodes),
    ("growing", replication::growing),
    ("empty-disks", empty_disks::run),
    ("groups", groups::run),
    ("exposure", exposure::run),
];

fn run(cluster: &mut Deployment) -> Outcome {
    cluster.has_nodes = false;
    faketime::library()?;
    let site = &cluster.site;
    let network = |(name, _): &(&str, _)| Network::new(site.directory.join(name), 2, &site.binary);
    let networks = SCENARIOS.iter().map(network).collect::<Outcome<Vec<_>>>()?;
    crate::foreign::install()?;
    let checks = &Checks::default();
    thread::scope(|scope| {
        for ((name, scenario), network) in SCENARIOS.iter().zip(networks) {
            scope.spawn(move || checks.end_scenario(name, scenario(&network, checks)));
        }
    });
    let failures = checks.failures();
    ensure(failures.is_empty(), format!("each scenario has a transcript of its own\n{}", failures.join("\n")))?;
    cluster.report(format!("{} checks of {} promises", checks.count(), Promise::ALL.len()));
    Ok(())
}
