//! Measures how long writes pause when one of three nodes is sick, for Vltava and Apache Kafka with their default timeouts.
//!
//! Each node leads one partition and follows the other two, so one trial measures a sick leader and a sick follower.

mod table;
mod trial;
mod writers;

use super::disk::{self, Disk, FileSystem};
use super::net::Net;
use super::nodes::{NamespacedNodes, Product};
use super::{isolate, now, require_tools, select, watch_outer};
use crate::drills::Outcome;
use crate::foreign;
use crate::mixed::{Implementation, Release};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use table::Table;
use trial::{Sickness, Testbed};

const NODES: usize = 3;
const DISK_BYTES: u64 = 1 << 30;
const TOPIC: &str = "pauses";

#[derive(Clone, Debug)]
pub struct Options {
    systems: Vec<Implementation>,
    faults: Vec<Sickness>,
    /// The longest observation of one fault.
    pub limit: Duration,
    pub binary: Option<PathBuf>,
    /// The jars of another Kafka release than 4.3.
    pub kafka: Option<String>,
}

impl Options {
    /// `systems` and `faults` are comma-separated names. The default is all of them.
    pub fn select(systems: Option<&str>, faults: Option<&str>) -> Result<Options, String> {
        let all_systems = [("vltava", Implementation::Vltava), ("kafka", Implementation::Kafka)];
        Ok(Options {
            systems: select("--systems", systems, &all_systems)?,
            faults: select("--faults", faults, &Sickness::ALL.map(|fault| (fault.name(), fault)))?,
            limit: Duration::from_secs(50),
            binary: None,
            kafka: None,
        })
    }

    /// Installs it if necessary.
    fn product(&self, system: Implementation) -> Result<Product, String> {
        Ok(match (system, &self.kafka) {
            (Implementation::Kafka, Some(jars)) => Product::Kafka(Release::from_jars(jars)?),
            (Implementation::Kafka, None) => Product::Kafka(Release::install("4.3")?),
            (Implementation::Vltava, _) => {
                Product::Vltava { binary: self.binary.clone().unwrap_or_else(vltava_process::binary) }
            }
        })
    }
}

/// The outer process: re-executes this binary in private namespaces.
pub fn run(options: &Options, arguments: &[String]) -> Result<(), String> {
    require_tools(&[("mkfs.ext4", "e2fsprogs"), ("fsfreeze", "util-linux"), ("fallocate", "util-linux")])?;
    // The namespaces have no route to a package registry.
    foreign::install_kafka()?;
    options.systems.iter().try_for_each(|system| options.product(*system).map(drop))?;
    if isolate("pauses-inside", arguments)? { Ok(()) } else { Err("the measurement failed".to_owned()) }
}

/// The inner process, which measures.
pub fn run_inside(options: &Options) -> Result<(), String> {
    let directory = std::env::temp_dir().join(format!("vltava-pauses-{}", now()));
    watch_outer(&directory, disk::release_all);
    let (net, mut table) = (Net::new(NODES)?, Table::default());
    let outcome = options
        .systems
        .iter()
        .try_for_each(|system| measure(options, *system, net.clone(), &directory.join(system.to_string()), &mut table));
    println!("\n{table}");
    outcome.map_err(|error| format!("{error}\nthe nodes' logs and disk images are kept in {}", directory.display()))?;
    fs::remove_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))
}

fn measure(options: &Options, system: Implementation, net: Net, directory: &Path, table: &mut Table) -> Outcome {
    // Declared first, so that they are unmounted after the nodes have ended.
    let disks =
        (1..=NODES).map(|number| Disk::mount(&directory.join(format!("n{number}")), FileSystem::Ext4, DISK_BYTES));
    let disks = disks.collect::<Outcome<Vec<_>>>()?;
    let cluster = NamespacedNodes::start(net, NODES, &options.product(system)?, directory)?;
    let mut testbed = Testbed::start(system, cluster, &disks)?;
    for fault in options.faults.iter().copied() {
        for is_controller in [false, true] {
            let trial = testbed.run(fault, is_controller, options.limit)?;
            println!("{system}, {}: {trial}", fault.name());
            table.add(system, fault, &trial);
        }
    }
    println!("{system}: {}", testbed.finish()?);
    Ok(())
}
