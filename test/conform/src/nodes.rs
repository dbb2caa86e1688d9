//! A three-node cluster whose nodes an external suite can kill, stop, pause and restart. Its state is in files, so that
//! `ctl` can run as a separate process. A `vltava_process::Cluster` can only control children of its own process.

use crate::drills::Outcome;
use crate::mixed::{Implementation, KAFKA_SETTINGS, Release, check_log};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use vltava_client::Client;
use vltava_process::{Process, Serve, free_port, is_listening, poll, signal, voter_list};

const COUNT: u16 = 3;
const OPEN_MAX: Duration = Duration::from_secs(30);
/// Enough for a JVM on a busy machine.
const MIXED_MAX: Duration = Duration::from_secs(180);
const KAFKA_VERSION: &str = "4.3";
const STOP_MAX: Duration = Duration::from_secs(30);

/// A directory with the nodes' data, logs, ports and process ids.
pub struct Nodes {
    directory: PathBuf,
    is_kept: bool,
}

impl Nodes {
    /// Starts three nodes in an empty directory. `settings` are `key=value`.
    pub fn start(settings: &[&str]) -> Result<Nodes, String> {
        let nodes = Nodes::create(settings)?;
        (1..=COUNT).try_for_each(|id| ctl(&nodes.directory, "start", id))?;
        Ok(nodes)
    }

    /// Starts three Kafka nodes and migrates some of them, so that two run `majority`.
    pub fn start_mixed(settings: &[&str], majority: Implementation) -> Result<Nodes, String> {
        let nodes = Nodes::create(settings)?;
        let (directory, release) = (&nodes.directory, Release::install(KAFKA_VERSION)?);
        for id in 1..=COUNT {
            let (client, controller) = (address(directory, id), address(directory, COUNT + id));
            let text = format!(
                "process.roles=broker,controller\nnode.id={id}\nlog.dirs={}\ncontroller.quorum.voters={}\n\
                 listeners=PLAINTEXT://{client},CONTROLLER://{controller}\n\
                 controller.listener.names=CONTROLLER\n{KAFKA_SETTINGS}{}\n",
                directory.join(id.to_string()).display(),
                voter_list(&peers(directory)),
                settings.join("\n")
            );
            fs::write(config(directory, id), text).map_err(|error| error.to_string())?;
            fs::write(kafka_marker(directory, id), "").map_err(|error| error.to_string())?;
            release.format(&config(directory, id), &[])?;
        }
        (1..=COUNT).try_for_each(|id| spawn(directory, id))?;
        (1..=COUNT).try_for_each(|id| wait_until_open(directory, id))?;
        for id in 1..=if majority == Implementation::Vltava { 2 } else { 1 } {
            ctl(directory, "stop", id)?;
            fs::remove_file(kafka_marker(directory, id)).map_err(|error| error.to_string())?;
            ctl(directory, "start", id)?;
        }
        Ok(nodes)
    }

    /// Restarts the active controller until it is of this kind. Returns its epoch.
    pub fn elect(&self, wanted: Implementation) -> Result<i32, String> {
        // In a mixed cluster the first restart suffices, unless that node returns before the others have elected a leader.
        for _ in 0..3 {
            let (id, epoch) = self.wait_in_sync()?;
            if kafka_marker(&self.directory, id).exists() == (wanted == Implementation::Kafka) {
                return Ok(epoch);
            }
            ctl(&self.directory, "stop", id)?;
            ctl(&self.directory, "start", id)?;
        }
        Err(format!("no {wanted} node becomes the active controller"))
    }

    /// Waits until all brokers are unfenced and in sync. Returns the active controller and its epoch.
    pub fn wait_in_sync(&self) -> Result<(u16, i32), String> {
        let inspect = async || -> Outcome<(u16, i32)> {
            let client = Client::connect(&self.bootstrap()).await?;
            let (overview, quorum) = (client.overview().await?, client.quorum().await?);
            let mut partitions = overview.topics.iter().flat_map(|topic| &topic.partitions);
            if overview.brokers.len() < COUNT.into()
                || partitions.any(|partition| partition.isr.len() < partition.replicas.len())
            {
                return Err("a broker is fenced or out of sync".into());
            }
            Ok((quorum.leader.ok_or("the quorum has no leader")?.0.try_into()?, quorum.epoch.0))
        };
        let start = Instant::now();
        loop {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            match runtime.map_err(|error| error.to_string())?.block_on(inspect()) {
                Ok(controller) => return Ok(controller),
                Err(error) if start.elapsed() > MIXED_MAX => return Err(format!("the cluster is not ready: {error}")),
                Err(_) => thread::sleep(Duration::from_millis(500)),
            }
        }
    }

    /// Fails if a node has logged a panic or a fault.
    pub fn check_logs(&self) -> Result<(), String> {
        (1..=COUNT).try_for_each(|id| {
            let log = fs::read(self.directory.join(format!("{id}.log"))).map_err(|error| error.to_string())?;
            check_log(id, &String::from_utf8_lossy(&log))
        })
    }

    fn create(settings: &[&str]) -> Result<Nodes, String> {
        let ports: Vec<String> = (0..2 * COUNT).map(|_| free_port().to_string()).collect();
        // The port distinguishes the clusters of tests that share a process.
        let directory = std::env::temp_dir().join(format!("vltava-nodes-{}-{}", std::process::id(), ports[0]));
        fs::create_dir_all(&directory).map_err(|error| error.to_string())?;
        fs::write(directory.join("ports"), ports.join("\n")).map_err(|error| error.to_string())?;
        fs::write(directory.join("settings"), settings.join("\n")).map_err(|error| error.to_string())?;
        Ok(Nodes { directory, is_kept: false })
    }

    #[must_use]
    pub fn bootstrap(&self) -> String {
        Vec::from_iter((1..=COUNT).map(|id| address(&self.directory, id))).join(",")
    }

    /// `ID@HOST:PORT` of each.
    #[must_use]
    pub fn names(&self) -> String {
        voter_list(&Vec::from_iter((1..=COUNT).map(|id| address(&self.directory, id))))
    }

    /// Keeps the directory for debugging.
    pub fn keep(&mut self) {
        self.is_kept = true;
    }

    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for id in 1..=COUNT {
            let _ = ctl(&self.directory, "kill", id);
        }
        if !self.is_kept && !thread::panicking() {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

/// Applies `kill`, `stop`, `start`, `pause` or `resume` to a node. Each is idempotent.
pub fn ctl(directory: &Path, verb: &str, id: u16) -> Result<(), String> {
    let pid = running(directory, id);
    match (verb, pid) {
        ("start", None) => spawn(directory, id).and_then(|()| wait_until_open(directory, id)),
        ("start", Some(_)) | ("kill" | "stop" | "pause" | "resume", None) => Ok(()),
        ("kill", Some(pid)) => end(directory, id, pid, "KILL"),
        ("stop", Some(pid)) => end(directory, id, pid, "TERM"),
        ("pause", Some(pid)) => Ok(signal(pid, "STOP")?),
        ("resume", Some(pid)) => Ok(signal(pid, "CONT")?),
        (other, _) => Err(format!("`{other}` is not kill, stop, start, pause or resume")),
    }
}

/// The client listener of a node, or the controller listener of node `number - COUNT`.
fn address(directory: &Path, number: u16) -> String {
    let ports = fs::read_to_string(directory.join("ports")).unwrap_or_default();
    format!("127.0.0.1:{}", ports.lines().nth(usize::from(number) - 1).unwrap_or_default())
}

/// The process of a node, if it is running. A zombie does not count.
fn running(directory: &Path, id: u16) -> Option<u32> {
    let pid = fs::read_to_string(directory.join(format!("{id}.pid"))).ok()?.trim().parse().ok()?;
    let state = Command::new("ps").args(["-o", "stat=", "-p", &format!("{pid}")]).output().ok()?;
    let state = String::from_utf8_lossy(&state.stdout).trim().to_owned();
    (!state.is_empty() && !state.starts_with('Z')).then_some(pid)
}

fn end(directory: &Path, id: u16, pid: u32, signal_name: &str) -> Result<(), String> {
    signal(pid, signal_name)?;
    poll(STOP_MAX, || running(directory, id).is_none().then_some(())).ok_or_else(|| format!("node {id} does not end"))
}

/// The configuration file of a node in a mixed cluster.
fn config(directory: &Path, id: u16) -> PathBuf {
    directory.join(format!("{id}.properties"))
}

/// A file that exists while the node runs Kafka.
fn kafka_marker(directory: &Path, id: u16) -> PathBuf {
    directory.join(format!("{id}.kafka"))
}

/// The addresses of the controller listeners.
fn peers(directory: &Path) -> Vec<String> {
    (1..=COUNT).map(|id| address(directory, COUNT + id)).collect()
}

fn command(directory: &Path, id: u16) -> Result<Command, String> {
    if kafka_marker(directory, id).exists() {
        let mut java = Command::new("java");
        java.args(Release::install(KAFKA_VERSION)?.arguments("kafka.Kafka")).arg(config(directory, id));
        return Ok(java);
    }
    if config(directory, id).exists() {
        return Ok(Serve::new().config(config(directory, id)).into_command());
    }
    let serve =
        Serve::new().at(&address(directory, id), directory.join(id.to_string())).voter(id.into(), &peers(directory));
    Ok(serve.set(fs::read_to_string(directory.join("settings")).unwrap_or_default().lines()).into_command())
}

fn spawn(directory: &Path, id: u16) -> Result<(), String> {
    // A suite kills each case's process group, and a node that a case has started must survive that.
    let process = Process::spawn(command(directory, id)?.process_group(0), directory.join(format!("{id}.log")))?;
    fs::write(directory.join(format!("{id}.pid")), process.detach().to_string()).map_err(|error| error.to_string())
}

fn wait_until_open(directory: &Path, id: u16) -> Result<(), String> {
    let limit = if config(directory, id).exists() { MIXED_MAX } else { OPEN_MAX };
    let address = address(directory, id);
    poll(limit, || is_listening(&address).then_some(())).ok_or_else(|| format!("node {id} does not open its port"))
}
