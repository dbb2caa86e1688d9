//! The cluster that a seed runs on: nodes, log directories, quorum type, and the `server.properties` of both brokers.

use crate::random::Dice;
use std::fmt;
use std::path::{Path, PathBuf};

/// Background work runs often, so that a history of seconds is compacted and checkpointed. Sessions, transactions and
/// producer ids outlast a seed, so that nothing expires between two observations. The compaction lag of a year
/// pauses the cleaner. It is static because Kafka starts cleaning before it applies dynamic configuration.
const COMMON_SETTINGS: &str = "process.roles=broker,controller
inter.broker.listener.name=PLAINTEXT
auto.create.topics.enable=false
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
offsets.topic.num.partitions=2
transaction.state.log.num.partitions=2
transaction.state.log.min.isr=1
group.initial.rebalance.delay.ms=0
group.max.session.timeout.ms=86400000
transaction.max.timeout.ms=86400000
producer.id.expiration.ms=2000000000
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=6000
initial.broker.registration.timeout.ms=300000
log.initial.task.delay.ms=0
log.retention.check.interval.ms=300
log.cleaner.backoff.ms=300
log.cleaner.min.cleanable.ratio=0.01
log.cleaner.min.compaction.lag.ms=31536000000
log.cleaner.dedupe.buffer.size=2097152
log.index.size.max.bytes=262144
log.flush.start.offset.checkpoint.interval.ms=500
replica.high.watermark.checkpoint.interval.ms=500
replica.fetch.backoff.ms=100
replica.fetch.wait.max.ms=200";

/// Session and transaction timeout of the workload's clients.
pub const CLIENT_TIMEOUT_MS: i32 = 86_400_000;

#[derive(Clone, Debug)]
pub struct Layout {
    pub node_count: u16,
    pub log_dir_count: usize,
    /// Whether the workload creates compacted topics.
    pub compacts: bool,
    controller_listener: &'static str,
    pub has_dynamic_quorum: bool,
    /// The release whose `metadata.version` the cluster is formatted with.
    release: &'static str,
    has_metadata_dir: bool,
    tuning: Vec<&'static str>,
    /// Holds one directory per node.
    pub data: PathBuf,
    base_port: u16,
}

impl Layout {
    pub fn new(dice: &mut Dice, data: PathBuf, base_port: u16) -> Layout {
        let node_count = if dice.one_in(4) { 2 } else { 1 };
        let log_dir_count = dice.pick(&[1, 1, 2, 3]);
        let compacts = !dice.one_in(6);
        let controller_listener = dice.pick(&["CONTROLLER", "CONTROLPLANE", "KRAFT_9090"]);
        let has_dynamic_quorum = dice.one_in(2);
        let release = dice.pick(&["4.4", "4.3", "4.3", "4.0", if has_dynamic_quorum { "3.9" } else { "3.7" }]);
        let has_metadata_dir = dice.one_in(5);
        let tuning = [
            "metadata.log.max.record.bytes.between.snapshots=8192",
            "metadata.log.segment.ms=3000",
            "log.flush.offset.checkpoint.interval.ms=1000",
            "log.segment.delete.delay.ms=500",
        ];
        let tuning = tuning.into_iter().filter(|_| dice.one_in(2)).collect();
        Layout {
            node_count,
            log_dir_count,
            compacts,
            controller_listener,
            has_dynamic_quorum,
            release,
            has_metadata_dir,
            tuning,
            data,
            base_port,
        }
    }

    pub fn nodes(&self) -> impl Iterator<Item = i32> + use<> {
        1..=i32::from(self.node_count)
    }

    /// Whether the cluster has `transaction.version` 2 (KIP-890).
    pub fn has_transactions_v2(&self) -> bool {
        self.release.starts_with('4')
    }

    /// Whether histories include reassignments or moves between log directories.
    pub fn copies_replicas(&self) -> bool {
        self.node_count > 1 || self.log_dir_count > 1
    }

    pub fn address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", i32::from(self.base_port) + 2 * node)
    }

    fn controller_address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", i32::from(self.base_port) + 2 * node + 1)
    }

    pub fn log_dirs(&self, node: i32) -> Vec<PathBuf> {
        (0..self.log_dir_count).map(|index| self.data.join(format!("node-{node}/logs-{index}"))).collect()
    }

    pub fn metadata_dir(&self, node: i32) -> Option<PathBuf> {
        self.has_metadata_dir.then(|| self.data.join(format!("node-{node}/metadata")))
    }

    fn list(&self, entry: impl Fn(i32) -> String) -> String {
        self.nodes().map(entry).collect::<Vec<_>>().join(",")
    }

    pub fn properties(&self, node: i32) -> String {
        let name = self.controller_listener;
        let listeners = format!("PLAINTEXT://{},{name}://{}", self.address(node), self.controller_address(node));
        let log_dirs: Vec<String> = self.log_dirs(node).iter().map(|dir| dir.display().to_string()).collect();
        let quorum = match self.has_dynamic_quorum {
            true => format!("bootstrap.servers={}", self.list(|node| self.controller_address(node))),
            false => format!("voters={}", self.list(|node| format!("{node}@{}", self.controller_address(node)))),
        };
        let mut lines = vec![
            format!("node.id={node}"),
            format!("listeners={listeners}"),
            format!("advertised.listeners=PLAINTEXT://{}", self.address(node)),
            format!("controller.listener.names={name}"),
            format!("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,{name}:PLAINTEXT"),
            format!("controller.quorum.{quorum}"),
            format!("log.dirs={}", log_dirs.join(",")),
            format!("offsets.topic.replication.factor={}", self.node_count),
            format!("transaction.state.log.replication.factor={}", self.node_count),
            // The second of two Kafka voters would wait for minutes for a controller to approve its shutdown.
            format!("controlled.shutdown.enable={}", self.node_count == 1),
        ];
        lines.extend(self.metadata_dir(node).map(|dir| format!("metadata.log.dir={}", dir.display())));
        format!("{}\n{COMMON_SETTINGS}\n{}\n", lines.join("\n"), self.tuning.join("\n"))
    }

    /// Arguments of `kafka-storage`.
    pub fn format_arguments(&self, properties: &Path) -> Vec<String> {
        let mut arguments = vec![
            "format".to_owned(),
            "--cluster-id=4L6g3nShT-eMCtK--X86sw".to_owned(),
            format!("--release-version={}", self.release),
            format!("--config={}", properties.display()),
        ];
        if self.has_dynamic_quorum {
            let voter = |node| format!("{node}@{}:JEXY6aqzQY-32P5TStz{node}Fg", self.controller_address(node));
            arguments.push(format!("--initial-controllers={}", self.list(voter)));
        }
        arguments
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Layout { node_count, log_dir_count, controller_listener, release, .. } = self;
        let quorum = if self.has_dynamic_quorum { "dynamic" } else { "static" };
        write!(f, "nodes={node_count} log.dirs={log_dir_count} quorum={quorum} ")?;
        write!(f, "listener={controller_listener} metadata.version={release}")
    }
}
