//! The clients of a chaos test. Each is a process that records its own history and may be killed and restarted.

use crate::foreign;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use types::Rng;

pub const TOPIC: &str = "chaos";
pub const PARTITIONS: i32 = 6;
pub const DEFAULT_RATE: u64 = 300;
const PRODUCERS: usize = 3;
/// The groups and their assignment strategies: one eager, one cooperative.
const GROUPS: [(&str, &str); 2] = [("eager", "range"), ("steps", "cooperative-sticky")];
const MEMBERS: usize = 2;
const END_MAX: Duration = Duration::from_secs(75);

/// A client, across all its restarts.
struct Client {
    name: String,
    arguments: Vec<String>,
    restarts: usize,
    child: Option<Child>,
}

impl Client {
    fn new(name: String, arguments: &[&str]) -> Client {
        Client { name, arguments: arguments.iter().map(|word| (*word).to_owned()).collect(), restarts: 0, child: None }
    }

    fn is_producer(&self) -> bool {
        self.arguments[0] == "produce"
    }

    fn client_id(&self) -> String {
        format!("{}.{}", self.name, self.restarts)
    }
}

pub struct Load {
    /// Builds a command that runs in the clients' network namespace.
    command: fn(&str) -> Command,
    directory: PathBuf,
    bootstrap: String,
    clients: Vec<Client>,
    /// How many clients were stopped or killed during the run.
    pub lives_ended: u64,
}

impl Load {
    /// Creates the topic and starts all clients. Each producer sends `rate` records per second.
    pub fn start(
        bootstrap: String,
        nodes: usize,
        rate: u64,
        directory: &Path,
        command: fn(&str) -> Command,
    ) -> Result<Load, String> {
        let directory = directory.join("clients");
        fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        let producers = (1..=PRODUCERS).map(|index| Client::new(format!("p{index}"), &["produce", &rate.to_string()]));
        let members = GROUPS.iter().flat_map(|(group, strategy)| {
            (1..=MEMBERS).map(move |index| Client::new(format!("{group}{index}"), &["consume", group, strategy]))
        });
        let clients = producers.chain(members).collect();
        let mut load = Load { command, directory, bootstrap, clients, lives_ended: 0 };
        let (replicas, min_insync) = if nodes < 3 { (nodes, 1) } else { (3, 2) };
        load.once("topic", &["topic", &replicas.to_string(), &min_insync.to_string()])?;
        for index in 0..load.clients.len() {
            load.start_client(index)?;
        }
        Ok(load)
    }

    /// Starts or restarts a client.
    fn start_client(&mut self, index: usize) -> Result<(), String> {
        let (client_id, arguments) = (self.clients[index].client_id(), self.clients[index].arguments.clone());
        self.clients[index].child = Some(self.spawn(&client_id, &arguments)?);
        Ok(())
    }

    fn spawn(&self, client_id: &str, arguments: &[String]) -> Result<Child, String> {
        let errors = File::create(self.directory.join(format!("{client_id}.err")))
            .map_err(|error| format!("{client_id}: {error}"))?;
        let mut command = (self.command)(&foreign::python().display().to_string());
        command.arg(crate::home().join("cases/librdkafka/chaos.py")).args(arguments);
        command.env("BOOTSTRAP", &self.bootstrap).env("TOPIC", TOPIC).env("PARTITIONS", PARTITIONS.to_string());
        command.env("WHO", client_id).env("HISTORY", self.directory.join(format!("{client_id}.jsonl")));
        command.env("PYTHONDONTWRITEBYTECODE", "1");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors);
        command.spawn().map_err(|error| format!("cannot start {command:?}: {error}"))
    }

    /// Runs a client to completion.
    fn once(&self, client_id: &str, arguments: &[&str]) -> Result<(), String> {
        let arguments: Vec<String> = arguments.iter().map(|word| (*word).to_owned()).collect();
        let status = self.spawn(client_id, &arguments)?.wait().map_err(|error| format!("{client_id}: {error}"))?;
        if status.success() {
            Ok(())
        } else {
            Err(format!("{client_id} exited with {status}:\n{}", self.stderr_tail(client_id)))
        }
    }

    /// Fails if a client has exited unexpectedly.
    pub fn check(&mut self) -> Result<(), String> {
        for index in 0..self.clients.len() {
            let client = &mut self.clients[index];
            let ended = client.child.as_mut().and_then(|child| child.try_wait().transpose());
            if let Some(status) = ended {
                client.child = None;
                let client_id = client.client_id();
                return Err(format!(
                    "{client_id} exited unexpectedly with {status:?}:\n{}",
                    self.stderr_tail(&client_id)
                ));
            }
        }
        Ok(())
    }

    /// Stops or kills one client and restarts it. Leaving a group waits for the coordinator, so `may_leave` must be
    /// false while none can be elected.
    pub fn churn(&mut self, rng: &mut Rng, may_leave: bool) -> Result<(), String> {
        let index = usize::try_from(rng.below(self.clients.len() as u64)).expect("few");
        let gently = rng.one_in(2) && may_leave && !self.clients[index].is_producer();
        self.lives_ended += 1;
        if gently {
            self.end(index)?;
        } else if let Some(mut child) = self.clients[index].child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        self.clients[index].restarts += 1;
        self.start_client(index)
    }

    /// Sends SIGTERM to a client and waits for it.
    fn end(&mut self, index: usize) -> Result<(), String> {
        let client_id = self.clients[index].client_id();
        let Some(mut child) = self.clients[index].child.take() else { return Ok(()) };
        let _ = Command::new("kill").args(["-TERM", &child.id().to_string()]).status();
        let start = Instant::now();
        loop {
            match child.try_wait().map_err(|error| format!("{client_id}: {error}"))? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => {
                    return Err(format!("{client_id} exited with {status}:\n{}", self.stderr_tail(&client_id)));
                }
                None if start.elapsed() > END_MAX => {
                    let _ = child.kill();
                    let _ = child.wait();
                    return Err(format!("{client_id} does not end within {} s", END_MAX.as_secs()));
                }
                None => thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Stops the producers, reads everything once more, and gives the groups time to catch up. One client's failure
    /// does not keep the others from completing their histories.
    pub fn finish(&mut self, groups_read_for: Duration) -> Vec<String> {
        let mut findings = Vec::new();
        for index in (0..self.clients.len()).filter(|index| self.clients[*index].is_producer()).collect::<Vec<_>>() {
            findings.extend(self.end(index).err());
        }
        findings.extend(self.once("audit", &["audit"]).err());
        thread::sleep(groups_read_for);
        for index in 0..self.clients.len() {
            findings.extend(self.end(index).err());
        }
        findings
    }

    /// The directory of the histories.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The last lines that a client wrote to its standard error.
    fn stderr_tail(&self, client_id: &str) -> String {
        let text = fs::read_to_string(self.directory.join(format!("{client_id}.err"))).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(10)..].join("\n")
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        for child in self.clients.iter_mut().filter_map(|client| client.child.as_mut()) {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
