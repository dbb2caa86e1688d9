//! Starts and stops Kafka or Vltava on a layout's directories. Knows processes, never the protocol.

use super::layout::Layout;
use super::{Result, files, wait_for};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use vltava_process::{Process, Serve, binary, is_listening, without_settings};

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

/// Waits for an exit with success or with `expected_code`.
fn finish(mut process: Process, expected_code: i32) -> Result<()> {
    let status = process.wait()?;
    if status.success() || status.code() == Some(expected_code) { Ok(()) } else { Ok(process.check_running()?) }
}

pub struct Cluster<'a> {
    programs: &'a Programs,
    layout: &'a Layout,
    /// Holds the configuration files and the processes' logs.
    home: &'a Path,
    running: Vec<(Broker, Process)>,
    /// Numbers the log files.
    pub starts: usize,
}

impl<'a> Cluster<'a> {
    pub fn new(programs: &'a Programs, layout: &'a Layout, home: &'a Path) -> Cluster<'a> {
        Cluster { programs, layout, home, running: Vec::new(), starts: 0 }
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
        tools.into_iter().try_for_each(|tool| finish(tool, 0))
    }

    /// Runs the command that the manual prescribes before `next` starts on the other broker's directories.
    pub fn hand_over(&self, next: Broker) -> Result<()> {
        self.layout.nodes().try_for_each(|node| {
            let mut command = self.programs.vltava();
            command.arg("takeover").args((next == Broker::Kafka).then_some("--back")).arg(self.properties(node));
            finish(Process::spawn(&mut command, self.log("takeover", node))?, 0)
        })
    }

    /// Starts every node and waits until each accepts connections.
    pub fn start(&mut self, broker: Broker) -> Result<()> {
        self.starts += 1;
        for node in self.layout.nodes() {
            let mut command = self.serve(broker, node);
            let process = Process::spawn(&mut command, self.log(&format!("{broker:?}"), node))?;
            self.running.push((broker, process));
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
        self.running.iter_mut().find_map(|(_, process)| Some(process.check_running().err()?.to_string()))
    }

    pub fn stop(&mut self, stop: Stop) -> Result<()> {
        /// The exit code of a JVM that handled SIGTERM.
        const JVM_TERMINATED: i32 = 143;
        if self.crash().is_some() {
            return Err("a node crashed".to_owned());
        }
        let mut running = std::mem::take(&mut self.running);
        let signal = if stop == Stop::Clean { "TERM" } else { "KILL" };
        running.iter_mut().try_for_each(|(_, process)| process.signal(signal))?;
        if stop == Stop::Kill {
            return Ok(());
        }
        for (broker, process) in running {
            finish(process, if broker == Broker::Kafka { JVM_TERMINATED } else { 0 })?;
            if broker == Broker::Kafka {
                // Exists only after the run that dumped it.
                let _ = std::fs::rename(self.programs.partial_archive(), &self.programs.archive);
            }
        }
        Ok(())
    }
}
