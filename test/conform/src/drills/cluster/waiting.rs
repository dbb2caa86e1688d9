//! The conditions that drills wait for.

use super::Deployment;
use crate::drills::{DEADLINE, Outcome, ensure};
use crate::mixed::Implementation;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};
use vltava_process::HTTP_OFFSET;

/// Health warnings that the test machine, the load, a restore or the drills' settings cause.
const TOLERATED: [&str; 8] = [
    "overridden_setting:",
    "unused_setting:",
    "readable_secret:",
    "unauthenticated_listener:",
    "slow_disk:",
    "congested_disk:",
    "stranger:",
    "retention_paused:",
];

impl Deployment {
    /// Retries `check` until it succeeds. Fails at the deadline, or as soon as a node exits.
    pub fn wait<T>(&mut self, what: &str, mut check: impl FnMut(&mut Deployment) -> Outcome<T>) -> Outcome<T> {
        self.site.note(&format!("waiting for {what}"));
        let (start, mut reported) = (Instant::now(), String::new());
        loop {
            self.processes.check_running()?;
            let error = match check(self) {
                Ok(value) => return Ok(value),
                Err(error) => error.to_string(),
            };
            ensure(start.elapsed() < DEADLINE, format!("timed out waiting for {what}: {error}"))?;
            if error != reported && start.elapsed() > Duration::from_secs(5) {
                self.site.note(&format!("  still waiting: {error}"));
                reported = error;
            }
            std::thread::sleep((start.elapsed() / 8).clamp(Duration::from_millis(50), Duration::from_secs(2)));
        }
    }

    /// Waits until every running node is healthy and listed, and all replicas are in sync.
    pub fn wait_healthy(&mut self) -> Outcome {
        self.wait("a healthy cluster", |cluster| {
            let running = cluster.running();
            for id in running.iter().filter(|id| cluster.nodes[id].runs() == Implementation::Vltava) {
                let health = cluster.health(*id)?;
                ensure(is_healthy(&health), format!("node {id} reports {health}"))?;
            }
            let overview = cluster.query(async |client| Ok(client.overview().await?))?;
            let mut listed: Vec<_> = overview.brokers.iter().map(|broker| (broker.node.0, broker.port)).collect();
            listed.sort_unstable();
            let brokers = running.iter().filter(|id| cluster.nodes[id].is_broker);
            let expected = brokers.map(|id| (i32::from(*id), cluster.site.port(cluster.nodes[id].port)));
            ensure(expected.eq(listed.iter().copied()), format!("the brokers are {listed:?}"))?;
            for topic in &overview.topics {
                for partition in &topic.partitions {
                    let is_in_sync = partition.leader.is_some() && partition.isr.len() == partition.replicas.len();
                    ensure(is_in_sync, format!("{} is not in sync: {partition:?}", topic.name))?;
                }
            }
            Ok(())
        })
    }

    /// Repeats a command, such as a verification step, until it succeeds and prints `text`.
    pub fn wait_output(&mut self, line: &str, text: &str) -> Outcome {
        self.wait(&format!("\"{text}\" from `{line}`"), |cluster| {
            let output = cluster.run(line)?;
            ensure(output.contains(text) || (text == "healthy" && is_healthy(&output)), output)
        })
    }

    /// Waits until a node's `/health` reports a problem of this kind.
    pub fn wait_unhealthy(&mut self, id: u16, kind: &str) -> Outcome {
        self.wait(&format!("{kind} on node {id}"), |cluster| {
            let health = cluster.health(id)?;
            ensure(health.contains(kind), health)
        })
    }

    /// Waits until the current run of a node has logged `text`.
    pub fn wait_log(&mut self, id: u16, text: &str) -> Outcome {
        self.wait(&format!("\"{text}\" in the log of node {id}"), |cluster| {
            ensure(cluster.process(id)?.output().contains(text), "it is not there")
        })
    }

    pub fn wait_path(&mut self, path: &str) -> Outcome {
        self.wait(path, |cluster| ensure(cluster.site.directory.join(path).exists(), "it does not exist"))
    }

    /// Waits until exactly these nodes vote and have caught up.
    pub fn wait_voters(&mut self, ids: &[i32]) -> Outcome {
        self.wait(&format!("voters {ids:?}"), |cluster| {
            let quorum = cluster.query(async |client| Ok(client.quorum().await?))?;
            let mut voters: Vec<i32> = quorum.voters.iter().map(|voter| voter.node.0).collect();
            voters.sort_unstable();
            ensure(voters == ids, format!("the voters are {voters:?}"))?;
            ensure(quorum.voters.iter().all(|voter| voter.end >= Some(quorum.high_watermark)), "a voter is behind")
        })
    }

    /// The active controller.
    pub fn controller(&mut self) -> Outcome<u16> {
        self.wait("a controller", |cluster| {
            let controller = cluster.query(async |client| match client.quorum().await {
                Ok(quorum) => Ok(quorum.leader),
                // A cluster in ZooKeeper has no quorum.
                Err(_) => Ok(client.overview().await?.controller),
            })?;
            let id = u16::try_from(controller.ok_or("there is none")?.0)?;
            cluster.process(id).map(|_| id)
        })
    }

    /// The body of a node's `/health`.
    pub fn health(&self, id: u16) -> Outcome<String> {
        self.http_get(id, "/health")
    }

    /// The sum over all running Vltava nodes of the samples that start with `prefix`. Fails if there is none.
    pub fn metric(&self, prefix: &str) -> Outcome<u64> {
        let mut sum = None;
        for id in self.running().into_iter().filter(|id| self.nodes[id].runs() == Implementation::Vltava) {
            for sample in self.http_get(id, "/metrics")?.lines().filter(|line| line.starts_with(prefix)) {
                let value = sample.rsplit(' ').next().unwrap_or_default().trim_end_matches(".0");
                *sum.get_or_insert(0) += value.parse::<u64>().map_err(|error| format!("{sample}: {error}"))?;
            }
        }
        Ok(sum.ok_or_else(|| format!("no node reports {prefix}"))?)
    }

    pub fn http_get(&self, id: u16, path: &str) -> Outcome<String> {
        let port = self.site.port(self.nodes[&id].port + HTTP_OFFSET);
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(Duration::from_secs(20)))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response.split_once("\r\n\r\n").ok_or("the response has no body")?.1.to_owned())
    }
}

fn is_healthy(health: &str) -> bool {
    let is_fine = |line: &str| {
        line == "healthy" || line.starts_with("ready") || TOLERATED.iter().any(|kind| line.starts_with(kind))
    };
    !health.is_empty() && health.lines().all(is_fine)
}
