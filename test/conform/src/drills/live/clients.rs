//! Runs the Java clients of a live migration (`LiveLoad.java`), and checks their history.

use super::layout::{BROKERS, Layout, Variant};
use super::progress::Progress;
use super::security;
use crate::chaos::now;
use crate::drills::cluster::Deployment;
use crate::drills::manual::port;
use crate::drills::{Outcome, ensure};
use crate::foreign;
use crate::history::History;
use crate::mixed::Release;
use std::path::PathBuf;
use vltava_process::{Process, tail};

/// The prefix of these clients' topics, groups and transactional ids.
pub const PREFIX: &str = "live-";
pub const EVENTS: &str = "live-events";
pub const ORDERS: &str = "live-orders";

pub struct Clients {
    process: Process,
    directory: PathBuf,
    /// The types of the groups in which a member is replaced in each round.
    groups: Vec<&'static str>,
}

impl Clients {
    pub fn start(cluster: &mut Deployment, layout: &Layout) -> Outcome<Clients> {
        let create = "vltava topic create --partitions 3 --replication-factor 3 --config min.insync.replicas=2";
        cluster.admin(&format!("{create} {EVENTS} {ORDERS} live-counts"))?;
        let compacted = [
            "cleanup.policy=compact",
            "segment.ms=2000",
            "min.cleanable.dirty.ratio=0.01",
            "delete.retention.ms=60000",
        ];
        cluster.admin(&format!("{create} live-table --config {}", compacted.join(" --config ")))?;
        if layout.group_types.contains(&"share") {
            cluster.admin("vltava config alter --group live-share share.auto.offset.reset=earliest")?;
        }
        let mut config =
            format!("bootstrap.servers={}\n", BROKERS.map(|id| format!("localhost:{}", port(id))).join(","));
        if layout.has(Variant::Secured) {
            security::create_acls(cluster)?;
            config += &security::client_settings(cluster, "app");
        }
        cluster.wait_healthy()?;
        cluster.site.write("clients/client.properties", &config)?;
        cluster.site.write("clients/round", "0")?;

        // Older brokers get the clients of 4.3, which use the newest versions that each node offers.
        let jars = if layout.version == "4.4" {
            foreign::classpath_with(&foreign::install_kafka44()?)
        } else {
            foreign::classpath()
        };
        let java = Release::from_jars(&jars)?.command_line("LiveLoad");
        // The interval is also the resolution of the pauses.
        let interval_ms = if cluster.site.options.baseline { 100 } else { 500 };
        let line = format!(
            "cd clients && JDK_JAVA_OPTIONS=-Dinterval.ms={interval_ms} exec {java} {}",
            layout.group_types.join(" ")
        );
        let directory = cluster.site.directory.join("clients");
        let process = Process::spawn(&mut cluster.site.shell(&line, &cluster.site.binary)?, directory.join("log"))?;
        let groups = layout.group_types.iter().copied().filter(|kind| *kind != "streams").collect();
        Ok(Clients { process, directory, groups })
    }

    /// The clients whose pauses are measured.
    pub fn names(&self) -> Vec<&'static str> {
        ["producer", "transactions", "streams"].into_iter().chain(self.groups.iter().copied()).collect()
    }

    pub fn progress(&self) -> Outcome<Progress> {
        Progress::parse(&std::fs::read_to_string(self.directory.join("progress"))?)
    }

    /// Waits until every client has made progress in every partition.
    pub fn wait_progress(&mut self, cluster: &mut Deployment) -> Outcome {
        let names = self.names().into_iter().map(str::to_owned);
        self.wait_for(cluster, &names.collect::<Vec<_>>())
    }

    /// Replaces a member of each group, and waits until the new ones receive records and the compacted topic has been compared.
    pub fn start_round(&mut self, cluster: &mut Deployment, round: u32) -> Outcome {
        // The clients must not read a partial file.
        std::fs::write(self.directory.join("next-round"), round.to_string())?;
        std::fs::rename(self.directory.join("next-round"), self.directory.join("round"))?;
        let joined = self.groups.iter().map(|kind| format!("{kind}-joined-{round}"));
        self.wait_for(cluster, &joined.chain(["compaction".to_owned()]).collect::<Vec<_>>())
    }

    fn wait_for(&mut self, cluster: &mut Deployment, names: &[String]) -> Outcome {
        let since = now();
        let exit = cluster.wait("the Java clients", |_| {
            if let Some(status) = self.process.status()? {
                return Ok(Some(status));
            }
            let progress = self.progress()?;
            let stalled: Vec<_> = names.iter().filter(|name| !progress.has_advanced(name, since)).collect();
            ensure(stalled.is_empty(), format!("no progress of {stalled:?}")).map(|()| None)
        })?;
        exit.map_or(Ok(()), |status| Err(self.failure(&status.to_string()).into()))
    }

    /// Stops the producers, lets the readers catch up, and checks the history. Returns the number of acknowledged records.
    pub fn finish(&mut self) -> Outcome<u64> {
        std::fs::write(self.directory.join("stop"), "")?;
        let status = self.process.wait()?;
        ensure(status.success(), self.failure(&status.to_string()))?;
        let mut history = History::default();
        history.read_directory(&self.directory, |_| {})?;
        let counts = history.counts;
        let findings = history.judge();
        ensure(findings.is_empty(), findings.to_string())?;
        ensure(counts.acked == counts.sent && counts.committed > 0, format!("the history is incomplete: {counts:?}"))?;
        Ok(counts.acked)
    }

    fn failure(&self, status: &str) -> String {
        format!("the Java clients exited with {status}:\n{}", tail(&self.process.output()))
    }
}
