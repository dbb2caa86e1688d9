//! The cluster of a run: one node of Vltava or Kafka that can be killed, or a given one.

use crate::Result;
use crate::options::Options;
use std::path::{Path, PathBuf};
use std::process::Command;
use vltava_process::{Process, Serve, binary, free_address};

/// These only shorten the waits for rebalances and for killed members.
const SETTINGS: [&str; 9] = [
    "group.initial.rebalance.delay.ms=0",
    "group.consumer.assignment.interval.ms=0",
    "group.consumer.min.heartbeat.interval.ms=500",
    "group.consumer.heartbeat.interval.ms=500",
    "group.consumer.min.session.timeout.ms=6000",
    "group.consumer.session.timeout.ms=6000",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
    "transaction.state.log.num.partitions=5",
    "offsets.topic.num.partitions=5",
];

pub enum Cluster {
    Given,
    Vltava {
        process: Process,
        serve: Box<Serve>,
        log: PathBuf,
    },
    #[cfg(feature = "kafka")]
    Kafka(conform_suite::kafka::Kafka),
}

impl Cluster {
    /// Also returns the bootstrap servers.
    pub fn start(options: &Options, directory: &Path) -> Result<(Cluster, String)> {
        if let Some(bootstrap) = &options.bootstrap {
            return Ok((Cluster::Given, bootstrap.clone()));
        }
        #[cfg(feature = "kafka")]
        if options.is_kafka {
            let kafka = conform_suite::kafka::Kafka::start(1, &SETTINGS);
            let bootstrap = kafka.bootstrap.clone();
            return Ok((Cluster::Kafka(kafka), bootstrap));
        }
        let (bootstrap, log) = (free_address(), directory.join("broker.log"));
        let serve = Serve::through(Command::new(options.binary.clone().unwrap_or_else(binary)));
        let mut serve = Box::new(serve.at(&bootstrap, directory.join("data")).set(SETTINGS));
        Ok((Cluster::Vltava { process: serve.start(&log)?, serve, log }, bootstrap))
    }

    pub fn kill_and_restart(&mut self) -> Result {
        match self {
            Cluster::Given => return Err("a given cluster cannot be killed".into()),
            Cluster::Vltava { process, serve, log } => {
                process.kill();
                *process = serve.start(log)?;
            }
            #[cfg(feature = "kafka")]
            Cluster::Kafka(kafka) => {
                kafka.kill_last();
                kafka.again();
            }
        }
        Ok(())
    }
}
