//! Three broker processes on loopback, each with a memory budget and, if the machine allows it, a cgroup of that size.

use super::cgroup::Cgroup;
use super::options::Options;
use super::usage::Usage;
use crate::drills::Outcome;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use types::NodeId;
use vltava_process::{HTTP_OFFSET, PortRange, Process, REGISTRY_OFFSET, without_settings};

pub const BUDGET_BYTES: u64 = 512 << 20;
const START_MAX: Duration = Duration::from_secs(60);
const SETTINGS: [&str; 7] = [
    "log.initial.task.delay.ms=0",
    "default.replication.factor=3",
    "log.cleaner.backoff.ms=1000",
    "log.retention.check.interval.ms=1000",
    "log.segment.delete.delay.ms=1000",
    "auto.create.topics.enable=false",
    // Kafka's default. With the kernel's 4 MiB, thousands of clients that do not read take all TCP memory of the machine.
    "socket.send.buffer.bytes=102400",
];

/// How to reach and observe a broker.
#[derive(Clone)]
pub struct Node {
    pub id: NodeId,
    pub kafka: SocketAddr,
    pub http: SocketAddr,
    pub registry: SocketAddr,
    pub data: PathBuf,
    pub usage: Usage,
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    processes: Vec<Process>,
    cgroups: Result<Vec<Cgroup>, String>,
    directory: PathBuf,
    keeps_logs: bool,
    _ports: PortRange,
}

impl Cluster {
    pub fn start(options: &Options, shards: Option<usize>, settings: &[&str]) -> Outcome<Cluster> {
        let ports = PortRange::reserve();
        let first = ports.ports.start;
        let started = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        let name = format!("vltava-neighbors-{}-{started}", std::process::id());
        let directory = std::env::temp_dir().join(&name);
        fs::create_dir_all(&directory)?;
        let cgroup = |id| Cgroup::create(options.cgroup.as_deref(), &format!("{name}-{id}"), BUDGET_BYTES);
        let mut cluster = Cluster {
            nodes: Vec::new(),
            processes: Vec::new(),
            cgroups: (1..=3).map(cgroup).collect(),
            directory,
            keeps_logs: true,
            _ports: ports,
        };
        let mut settings: Vec<_> = SETTINGS.iter().chain(settings).map(ToString::to_string).collect();
        if let Some(shards) = shards {
            settings.extend([format!("vltava.memory.bytes={BUDGET_BYTES}"), format!("vltava.shards={shards}")]);
        }
        let binary = options.binary.clone().unwrap_or_else(vltava_process::binary);
        let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let voters = Vec::from_iter((1..=3).map(|id| format!("{id}@{}", address(first + 3 + id)))).join(",");
        for id in 1..=3 {
            let cgroup = cluster.cgroups.iter().flatten().nth(cluster.nodes.len());
            let mut command = cgroup.map_or_else(|| Command::new(&binary), |cgroup| cgroup.command(&binary));
            let (port, data) = (first + id, cluster.directory.join(id.to_string()));
            without_settings(&mut command).args(["serve", "--node-id", &id.to_string(), "--voters", &voters]);
            command.args(["--listen", &address(port).to_string(), "--peer-listen", &address(port + 3).to_string()]);
            command.arg("--data-dir").arg(&data).args(settings.iter().flat_map(|setting| ["--set", setting]));
            let process = Process::spawn(&mut command, cluster.directory.join(format!("{id}.log")))?;
            let [kafka, http, registry] = [0, HTTP_OFFSET, REGISTRY_OFFSET].map(|offset| address(port + offset));
            cluster.nodes.push(Node { id: NodeId(id.into()), kafka, http, registry, data, usage: Usage(process.id()) });
            cluster.processes.push(process);
        }
        cluster.processes.iter_mut().try_for_each(|process| process.wait_ready(START_MAX).map(drop))?;
        cluster.keeps_logs = options.keep;
        Ok(cluster)
    }

    pub fn bootstrap(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(|node| node.kafka.to_string())).join(",")
    }

    /// A sentence on whether the kernel enforces the budget.
    pub fn limit(&self) -> String {
        match &self.cgroups {
            Ok(_) => format!("Each broker has a cgroup with a memory limit of {} MiB.", BUDGET_BYTES >> 20),
            Err(why) => format!("No memory limit is enforced, so only the peak RSS is checked: {why}"),
        }
    }

    pub fn oom_kills(&self) -> u64 {
        self.cgroups.iter().flatten().map(Cgroup::oom_kills).sum()
    }

    /// A line for each broker that has ended.
    pub fn deaths(&mut self) -> Vec<String> {
        let statuses = self.processes.iter_mut().map(|process| process.status().ok().flatten());
        statuses.zip(1..).filter_map(|(status, id)| Some(format!("broker {id} ended with {}", status?))).collect()
    }

    /// Returns the directory of the logs.
    pub fn keep_logs(&mut self) -> String {
        self.keeps_logs = true;
        self.directory.display().to_string()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes.clear();
        for node in &self.nodes {
            let _ = fs::remove_dir_all(&node.data);
        }
        if !self.keeps_logs {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}
