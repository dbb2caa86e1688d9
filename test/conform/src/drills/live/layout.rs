//! The Kafka cluster that a live migration starts from: its nodes, their configuration files and their storage.

use super::security;
use crate::drills::Outcome;
use crate::drills::cluster::{Deployment, SETTINGS};
use crate::drills::manual::port;
use crate::mixed::{KAFKA_SETTINGS, Release};

pub const BROKERS: [u16; 3] = [1, 2, 3];
const DEDICATED_CONTROLLERS: [u16; 3] = [5, 6, 7];

/// Shortens the waits for compaction and rebalances, and replicates the internal topics.
const TUNING: &str = "log.cleaner.backoff.ms=2000
group.initial.rebalance.delay.ms=0
group.consumer.min.heartbeat.interval.ms=1000
group.consumer.heartbeat.interval.ms=1000
default.replication.factor=3
";
const SHARE_TUNING: &str = "share.coordinator.state.topic.num.partitions=3
group.share.min.heartbeat.interval.ms=1000
group.share.heartbeat.interval.ms=1000
";
/// Makes both implementations snapshot the metadata log and delete its beginning as soon as they can.
const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=4096
metadata.log.segment.ms=2000
metadata.max.retention.bytes=1024
";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Variant {
    /// SASL_SSL on all listeners, and ACLs.
    Secured,
    DedicatedControllers,
    DynamicQuorum,
    /// Two log directories on each broker, and a third for the metadata log.
    SeveralLogDirs,
    /// The first node of each roll stays down until it needs a metadata snapshot from the other implementation.
    SnapshotTransfer,
    /// An empty Vltava broker joins while all other nodes run Kafka.
    NewBroker,
}

pub struct Layout {
    pub version: &'static str,
    pub group_types: &'static [&'static str],
    pub variants: &'static [Variant],
}

impl Layout {
    pub fn has(&self, variant: Variant) -> bool {
        self.variants.contains(&variant)
    }

    pub fn controllers(&self) -> [u16; 3] {
        if self.has(Variant::DedicatedControllers) { DEDICATED_CONTROLLERS } else { BROKERS }
    }

    /// Dedicated controllers come after the first broker, so that each kind of broker runs under each kind of controller.
    pub fn roll_order(&self) -> Vec<u16> {
        let controllers = DEDICATED_CONTROLLERS.into_iter().filter(|_| self.has(Variant::DedicatedControllers));
        [1].into_iter().chain(controllers).chain([2, 3]).collect()
    }

    /// Writes Kafka's start script and the configuration files, and formats the nodes.
    pub fn install(&self, cluster: &mut Deployment, release: &Release) -> Outcome {
        cluster.site.write("start", &format!("#!/bin/sh\nexec {} \"$@\"\n", release.command_line("kafka.Kafka")))?;
        cluster.run("install -D start bin/kafka-server-start.sh")?;
        let mut options = Vec::new();
        if self.has(Variant::Secured) {
            security::install(cluster)?;
            options.extend(security::format_options());
        }
        if self.has(Variant::DynamicQuorum) {
            let voters = self.voters(|id, address| format!("{id}@{address}:directory{id}AAAAAAAAAAAA"));
            options.push(format!("--initial-controllers={}", cluster.site.localize(&voters)));
        }
        for id in self.roll_order() {
            self.configure(cluster, id)?;
            release.format(&cluster.site.directory.join(config_path(id)), &options)?;
        }
        Ok(())
    }

    /// Writes the configuration file of a node, which both implementations use unchanged.
    pub fn configure(&self, cluster: &Deployment, id: u16) -> Outcome {
        let directories = |names: &[String]| {
            let paths = names.iter().map(|name| cluster.site.directory.join(name).display().to_string());
            paths.collect::<Vec<_>>().join(",")
        };
        let mut config = format!(
            "node.id={id}\nlog.dirs={}\nmetadata.log.dir={}\n{}{}{SETTINGS}{KAFKA_SETTINGS}{TUNING}",
            directories(&self.log_dirs(id)),
            directories(&[self.metadata_dir(id)]),
            self.listeners(id),
            self.quorum(),
        );
        if self.group_types.contains(&"share") {
            config += SHARE_TUNING;
        }
        if self.has(Variant::SnapshotTransfer) {
            config += SNAPSHOTS;
        }
        if self.has(Variant::Secured) {
            config = config.replace("super.users=User:ANONYMOUS\n", &security::node_settings(cluster));
        }
        cluster.site.write(&config_path(id), &config)
    }

    pub fn log_dirs(&self, id: u16) -> Vec<String> {
        let disks = if self.has(Variant::SeveralLogDirs) { 2 } else { 1 };
        (1..=disks).map(|disk| format!("disk{disk}/{id}")).collect()
    }

    pub fn metadata_dir(&self, id: u16) -> String {
        format!("{}/{id}", if self.has(Variant::SeveralLogDirs) { "metadata" } else { "disk1" })
    }

    pub fn is_broker(id: u16) -> bool {
        !DEDICATED_CONTROLLERS.contains(&id)
    }

    fn listeners(&self, id: u16) -> String {
        let client = format!("CLIENT://localhost:{}", port(id));
        let controller = format!("CONTROLLER://{}", controller_address(id));
        let (roles, listeners) = match (Layout::is_broker(id), self.controllers().contains(&id)) {
            (true, true) => ("broker,controller", format!("{client},{controller}")),
            (true, false) => ("broker", client),
            (false, _) => ("controller", controller),
        };
        let protocol = if self.has(Variant::Secured) { "SASL_SSL" } else { "PLAINTEXT" };
        format!(
            "process.roles={roles}\nlisteners={listeners}\nadvertised.listeners={listeners}\n\
             controller.listener.names=CONTROLLER\ninter.broker.listener.name=CLIENT\n\
             listener.security.protocol.map=CLIENT:{protocol},CONTROLLER:{protocol}\n"
        )
    }

    fn quorum(&self) -> String {
        if self.has(Variant::DynamicQuorum) {
            format!("controller.quorum.bootstrap.servers={}\n", self.voters(|_, address| address))
        } else {
            format!("controller.quorum.voters={}\n", self.voters(|id, address| format!("{id}@{address}")))
        }
    }

    fn voters(&self, entry: impl Fn(u16, String) -> String) -> String {
        self.controllers().map(|id| entry(id, controller_address(id))).join(",")
    }
}

fn controller_address(id: u16) -> String {
    format!("localhost:{}", if Layout::is_broker(id) { port(id) + 1 } else { port(id) })
}

pub fn config_path(id: u16) -> String {
    format!("config/{}{id}.properties", if Layout::is_broker(id) { "broker" } else { "controller" })
}
