//! Broker processes on loopback, each with a memory budget and, if the machine allows it, a cgroup of that size.

use super::cgroup::Cgroup;
use super::options::Options;
use super::tls;
use super::usage::Usage;
use crate::drills::Outcome;
use crate::{foreign, kafka};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use types::NodeId;
use vltava_process::{Cluster, DEADLINE, HTTP_OFFSET, PortRange, REGISTRY_OFFSET, Serve};

/// Equal to Kafka's heap, so that the two can be compared.
pub const BUDGET_BYTES: u64 = kafka::HEAP_BYTES;
const START_MAX: Duration = Duration::from_secs(60);
const REPLICATED_SETTINGS: [&str; 7] = [
    "log.initial.task.delay.ms=0",
    "default.replication.factor=3",
    "log.cleaner.backoff.ms=1000",
    "log.retention.check.interval.ms=1000",
    "log.segment.delete.delay.ms=1000",
    "auto.create.topics.enable=false",
    // Kafka's default. With the kernel's 4 MiB, thousands of clients that do not read take all TCP memory of the machine.
    "socket.send.buffer.bytes=102400",
];
/// For Vltava and Kafka alike. Every limit and buffer size keeps its default.
const SINGLE_SETTINGS: [&str; 10] = [
    "process.roles=broker,controller",
    "node.id=1",
    "controller.listener.names=CONTROLLER",
    "ssl.keystore.type=PEM",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "group.initial.rebalance.delay.ms=0",
    "log.initial.task.delay.ms=0",
    "log.cleaner.backoff.ms=1000",
];

/// How to reach and observe a broker.
#[derive(Clone)]
pub struct Node {
    pub id: NodeId,
    pub kafka: SocketAddr,
    pub http: SocketAddr,
    pub registry: SocketAddr,
    pub tls: Option<tls::Listener>,
    /// `None` for Apache Kafka, which has no HTTP listeners either.
    pub binary: Option<PathBuf>,
    pub data: PathBuf,
    pub usage: Usage,
}

pub struct Brokers {
    pub nodes: Vec<Node>,
    processes: Cluster<u16>,
    binary: Option<PathBuf>,
    cgroups: Result<Vec<Cgroup>, String>,
    directory: PathBuf,
    keeps_logs: bool,
    ports: PortRange,
}

impl Brokers {
    /// Starts three brokers.
    pub fn start(options: &Options, shards: Option<usize>, settings: &[&str]) -> Outcome<Brokers> {
        let mut brokers = Brokers::create(options, 3)?;
        let settings = REPLICATED_SETTINGS.iter().chain(settings).map(ToString::to_string);
        let settings = Vec::from_iter(settings.chain(budget_settings(shards)));
        let peers = [4, 5, 6].map(|offset| brokers.address(offset).to_string());
        for id in 1..=3 {
            let serve = brokers.serve().ok_or("Kafka runs only as a single broker")?;
            let serve =
                serve.at(&brokers.address(id).to_string(), brokers.data(id)).voter(id.into(), &peers).set(&settings);
            brokers.spawn(id, serve.into_command(), None)?;
        }
        brokers.wait_ready(options)
    }

    /// Starts one broker, which also has a TLS listener.
    pub fn start_single(options: &Options, shards: Option<usize>) -> Outcome<Brokers> {
        let mut brokers = Brokers::create(options, 1)?;
        let [plaintext, encrypted, controller] = [1, 2, 3].map(|offset| brokers.address(offset));
        let [file, key_store] = ["server.properties", "broker.pem"].map(|name| brokers.directory.join(name));
        let tls = tls::Listener::create(encrypted, &key_store)?;
        let mut settings = vec![
            format!("listeners=PLAINTEXT://{plaintext},SSL://{encrypted},CONTROLLER://{controller}"),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT".to_owned(),
            format!("controller.quorum.voters=1@{controller}"),
            format!("log.dirs={}", brokers.data(1).display()),
            format!("ssl.keystore.location={}", key_store.display()),
        ];
        settings.extend(SINGLE_SETTINGS.map(String::from).into_iter().chain(budget_settings(shards)));
        fs::write(&file, settings.join("\n"))?;
        let mut command = if let Some(serve) = brokers.serve() {
            serve.into_command()
        } else {
            foreign::install_kafka()?;
            kafka::format_storage(&foreign::classpath(), &file, &[]);
            kafka::java(&foreign::classpath(), "kafka.Kafka")
        };
        command.arg(file);
        brokers.spawn(1, command, Some(tls))?;
        brokers.wait_ready(options)
    }

    fn create(options: &Options, count: u16) -> Outcome<Brokers> {
        let started = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        let name = format!("vltava-neighbors-{}-{started}", std::process::id());
        let directory = std::env::temp_dir().join(&name);
        fs::create_dir_all(&directory)?;
        let cgroup = |id| Cgroup::create(options.cgroup.as_deref(), &format!("{name}-{id}"), BUDGET_BYTES);
        Ok(Brokers {
            nodes: Vec::new(),
            processes: Cluster::default(),
            binary: (!options.kafka).then(|| options.binary.clone().unwrap_or_else(vltava_process::binary)),
            cgroups: if options.kafka { Ok(Vec::new()) } else { (1..=count).map(cgroup).collect() },
            directory,
            keeps_logs: true,
            ports: PortRange::reserve(),
        })
    }

    /// `vltava serve` in the cgroup of the next broker, or `None` for Kafka.
    fn serve(&self) -> Option<Serve> {
        let (binary, cgroup) = (self.binary.as_ref()?, self.cgroups.iter().flatten().nth(self.nodes.len()));
        Some(Serve::through(cgroup.map_or_else(|| Command::new(binary), |cgroup| cgroup.command(binary))))
    }

    fn spawn(&mut self, id: u16, command: Command, tls: Option<tls::Listener>) -> Outcome {
        let (data, binary) = (self.data(id), self.binary.clone());
        let [kafka, http, registry] = [0, HTTP_OFFSET, REGISTRY_OFFSET].map(|offset| self.address(id + offset));
        self.processes.spawn(id, kafka, command, data.with_extension("log"))?;
        let usage = Usage(self.processes.process(id)?.id());
        self.nodes.push(Node { id: NodeId(id.into()), kafka, http, registry, tls, binary, data, usage });
        Ok(())
    }

    fn wait_ready(mut self, options: &Options) -> Outcome<Brokers> {
        if options.kafka { self.processes.wait_listening(DEADLINE) } else { self.processes.wait_ready(START_MAX) }?;
        self.keeps_logs = options.keep;
        Ok(self)
    }

    /// Kills the brokers and starts them on their data. It does not wait, so that the caller can measure the startup.
    pub fn restart(&mut self) -> Outcome {
        self.processes.respawn_all()?;
        for (id, node) in (1..).zip(&mut self.nodes) {
            node.usage = Usage(self.processes.process(id)?.id());
        }
        Ok(())
    }

    fn address(&self, offset: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.ports.start + offset).into()
    }

    fn data(&self, id: u16) -> PathBuf {
        self.directory.join(id.to_string())
    }

    pub fn is_kafka(&self) -> bool {
        self.binary.is_none()
    }

    pub fn bootstrap(&self) -> String {
        self.processes.bootstrap()
    }

    /// A sentence on whether the kernel enforces the budget.
    pub fn limit(&self) -> String {
        match &self.cgroups {
            Ok(_) if self.is_kafka() => format!("Kafka has a heap of {} MiB, and no other limit.", BUDGET_BYTES >> 20),
            Ok(_) => format!("Each broker has a cgroup with a memory limit of {} MiB.", BUDGET_BYTES >> 20),
            Err(why) => format!("No memory limit is enforced, so only the peak is checked: {why}"),
        }
    }

    pub fn oom_kills(&self) -> u64 {
        self.cgroups.iter().flatten().map(Cgroup::oom_kills).sum()
    }

    /// A line for each broker that has ended.
    pub fn deaths(&mut self) -> Vec<String> {
        let ids = self.processes.ids();
        let death = |id| Some(format!("broker {id} ended with {}", self.processes.process(id).ok()?.status().ok()??));
        ids.into_iter().filter_map(death).collect()
    }

    /// Returns the directory of the logs.
    pub fn keep_logs(&mut self) -> String {
        self.keeps_logs = true;
        self.directory.display().to_string()
    }
}

fn budget_settings(shards: Option<usize>) -> impl Iterator<Item = String> {
    shards
        .into_iter()
        .flat_map(|shards| [format!("vltava.memory.bytes={BUDGET_BYTES}"), format!("vltava.shards={shards}")])
}

impl Drop for Brokers {
    fn drop(&mut self) {
        self.processes = Cluster::default();
        for node in &self.nodes {
            let _ = fs::remove_dir_all(&node.data);
        }
        if !self.keeps_logs {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}
