//! Formats a layout's directories, and runs Kafka or Vltava on them in turn.

use super::layout::Layout;
use super::{Result, files, wait_for};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use vltava_process::{Cluster, Process, Serve, binary, is_listening, tail, without_settings};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broker {
    Kafka,
    Vltava,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// SIGTERM.
    Clean,
    /// SIGKILL.
    Kill,
}

pub struct Programs {
    vltava: PathBuf,
    classpath: String,
    /// The JVM's class-data archive. The first Kafka that stops cleanly writes it.
    archive: PathBuf,
}

impl Programs {
    pub fn find(vltava: Option<&Path>, kafka_jars: Option<&Path>) -> Result<Programs> {
        let own = std::env::current_exe().map_err(|error| format!("cannot locate this executable: {error}"))?;
        let vltava = vltava.map_or_else(binary, Path::to_path_buf);
        let vltava = vltava.canonicalize().map_err(files::failed(&vltava))?;
        let classpath = match kafka_jars {
            Some(jars) => format!("{}/*", jars.canonicalize().map_err(files::failed(jars))?.display()),
            None => conform::foreign::install_kafka44()?,
        };
        let mut hasher = DefaultHasher::new();
        let installed = std::fs::metadata(classpath.trim_end_matches('*')).and_then(|jars| jars.modified());
        (&classpath, installed.ok()).hash(&mut hasher);
        let archive = own.with_file_name(format!("kafka-{:016x}.jsa", hasher.finish()));
        Ok(Programs { vltava, classpath, archive })
    }

    fn vltava(&self) -> Command {
        let mut vltava = Command::new(&self.vltava);
        without_settings(&mut vltava);
        vltava
    }

    fn java(&self) -> Command {
        let mut java = Command::new("java");
        java.args(["-Xms256m", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"]);
        java.args(["-Xlog:disable", "-Dlog4j2.level=INFO", "-cp", &self.classpath]);
        if self.archive.exists() {
            java.arg(format!("-XX:SharedArchiveFile={}", self.archive.display()));
        }
        java
    }

    fn partial_archive(&self) -> PathBuf {
        self.archive.with_extension(format!("{}.tmp", std::process::id()))
    }
}

/// Waits for a tool to succeed.
fn finish(mut tool: Process) -> Result<()> {
    if tool.wait()?.success() { Ok(()) } else { Ok(tool.check_running()?) }
}

pub struct Launcher<'a> {
    programs: &'a Programs,
    layout: &'a Layout,
    /// Holds the configuration files and the processes' logs.
    home: &'a Path,
    nodes: Cluster<i32>,
    /// What the nodes run, or ran last.
    broker: Broker,
    /// Numbers the log files.
    pub starts: usize,
}

impl<'a> Launcher<'a> {
    pub fn new(programs: &'a Programs, layout: &'a Layout, home: &'a Path) -> Launcher<'a> {
        Launcher { programs, layout, home, nodes: Cluster::default(), broker: Broker::Kafka, starts: 0 }
    }

    fn properties(&self, node: i32) -> PathBuf {
        self.home.join(format!("node-{node}.properties"))
    }

    fn log(&self, what: &str, node: i32) -> PathBuf {
        self.home.join(format!("{:02}-{}-{node}.log", self.starts, what.to_lowercase()))
    }

    pub fn format(&self) -> Result<()> {
        let mut tools = Vec::new();
        for node in self.layout.nodes() {
            let properties = self.properties(node);
            files::write(&properties, self.layout.properties(node))?;
            let mut java = self.programs.java();
            java.arg("kafka.tools.StorageTool").args(self.layout.format_arguments(&properties));
            tools.push(Process::spawn(&mut java, self.log("format", node))?);
        }
        tools.into_iter().try_for_each(finish)
    }

    /// Runs the command that the manual prescribes before `next` starts on the other broker's directories.
    pub fn hand_over(&self, next: Broker) -> Result<()> {
        self.layout.nodes().try_for_each(|node| {
            let mut command = self.programs.vltava();
            command.arg("takeover").args((next == Broker::Kafka).then_some("--back")).arg(self.properties(node));
            finish(Process::spawn(&mut command, self.log("takeover", node))?)
        })
    }

    /// Starts every node and waits until each accepts connections.
    pub fn start(&mut self, broker: Broker) -> Result<()> {
        self.starts += 1;
        self.broker = broker;
        for node in self.layout.nodes() {
            let (command, log) = (self.serve(broker, node), self.log(&format!("{broker:?}"), node));
            self.nodes.spawn(node, self.layout.address(node), command, log)?;
        }
        wait_for("every node to listen", || {
            if self.crash().is_some() {
                return Err("a node failed to start".to_owned());
            }
            Ok(self.layout.nodes().all(|node| is_listening(&self.layout.address(node))).then_some(()))
        })
    }

    fn serve(&self, broker: Broker, node: i32) -> Command {
        match broker {
            Broker::Kafka => {
                let mut java = self.programs.java();
                if node == 1 && !self.programs.archive.exists() {
                    java.arg(format!("-XX:ArchiveClassesAtExit={}", self.programs.partial_archive().display()));
                }
                java.arg("kafka.Kafka").arg(self.properties(node));
                java
            }
            Broker::Vltava => Serve::through(self.programs.vltava()).config(self.properties(node)).into_command(),
        }
    }

    /// Describes a node that has exited by itself.
    pub fn crash(&mut self) -> Option<String> {
        self.nodes.check_running().err().map(String::from)
    }

    pub fn stop(&mut self, stop: Stop) -> Result<()> {
        /// The exit code of a JVM that handled SIGTERM.
        const JVM_TERMINATED: i32 = 143;
        if self.crash().is_some() {
            return Err("a node crashed".to_owned());
        }
        if stop == Stop::Kill {
            // No node may outlive another long enough to react to its death.
            self.nodes.signal_all("KILL")?;
            self.nodes.kill_all();
            return Ok(());
        }
        let is_kafka = self.broker == Broker::Kafka;
        for (node, status) in self.nodes.stop_all()? {
            if !(status.success() || is_kafka && status.code() == Some(JVM_TERMINATED)) {
                return Err(format!("node {node} stopped with {status}:\n{}", tail(&self.nodes.output(node))));
            }
        }
        if is_kafka {
            // Exists only after the run that dumped it.
            let _ = std::fs::rename(self.programs.partial_archive(), &self.programs.archive);
        }
        Ok(())
    }
}
