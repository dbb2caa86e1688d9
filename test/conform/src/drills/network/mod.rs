//! Machines on a private network, for drills whose nodes must keep their default addresses.
//!
//! Each machine is a network namespace with a home directory, and runs its commands as an ordinary user. Nothing connects the
//! network to this host's, and it disappears with its last process.

pub mod clients;
mod machine;

pub use machine::{AS_USER, Machine};

use super::{Outcome, Skipped, ensure};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use vltava_process::{DEADLINE, Process, tail};

const GATEWAY: &str = "10.78.0.254";
/// Keeps a namespace alive, and ends even if the drill is killed.
const HOLDER: &str = "sh -c 'echo holding && exec sleep 3600'";

pub struct Network {
    directory: PathBuf,
    /// The first holds the bridge, and the others a machine each.
    namespaces: Vec<Process>,
    transcript: File,
    commands: AtomicU32,
    start: Instant,
}

impl Network {
    /// Creates `directory`, and machines from 1 on, on which `vltava` is `binary`.
    pub fn new(directory: PathBuf, machines: usize, binary: &Path) -> Outcome<Network> {
        fs::create_dir_all(directory.join("output"))?;
        let transcript = File::create(directory.join("transcript.log"))?;
        let (commands, start) = (AtomicU32::new(0), Instant::now());
        let mut network = Network { directory, namespaces: Vec::new(), transcript, commands, start };
        let probe = "unshare --map-root-user --net ip link add name bridge0 type bridge";
        if let Err(error) = network.set_up(probe) {
            return Err(Skipped(format!("it needs iproute2, and user and network namespaces: {error}")).into());
        }
        network.hold("unshare --map-root-user --net")?;
        let hub = network.enter(0);
        network.set_up(&format!("{hub} ip link add name bridge0 up type bridge"))?;
        for number in 1..=machines {
            network.hold(&format!("{hub} unshare --net"))?;
            let (holder, ip) = (network.namespaces[number].id(), format!("{} ip", network.enter(number)));
            network.set_up(&format!(
                "{hub} ip link add name port{number} master bridge0 up type veth peer name eth0 netns {holder} && \
                 {ip} link set lo up && {ip} link set eth0 up && {ip} address add {}/24 dev eth0 && \
                 {ip} route add default via {GATEWAY}",
                network.machine(number).address()
            ))?;
            network.machine(number).install(binary)?;
        }
        Ok(network)
    }

    #[must_use]
    pub fn machine(&self, number: usize) -> Machine<'_> {
        Machine::new(self, number)
    }

    fn hold(&mut self, unshare: &str) -> Outcome {
        let mut holder = self.spawn(&mut shell(&format!("exec {unshare} {HOLDER}")))?;
        holder.wait_output("holding", DEADLINE)?;
        self.namespaces.push(holder);
        Ok(())
    }

    /// The prefix of a command that runs as root of a namespace.
    fn enter(&self, index: usize) -> String {
        format!("nsenter --target {} --user --net --preserve-credentials", self.namespaces[index].id())
    }

    fn set_up(&self, line: &str) -> Outcome {
        let mut process = self.spawn(&mut shell(line))?;
        ensure(process.wait()?.success(), format!("`{line}` failed:\n{}", tail(&process.output())))
    }

    fn spawn(&self, command: &mut Command) -> Outcome<Process> {
        let number = self.commands.fetch_add(1, Ordering::Relaxed);
        Ok(Process::spawn(command, self.directory.join(format!("output/{number}")))?)
    }

    /// Retries `check` until it succeeds, and otherwise returns its last error.
    pub fn wait<T>(&self, what: &str, limit: Duration, mut check: impl FnMut() -> Outcome<T>) -> Outcome<T> {
        self.note(&format!("waiting for {what}"));
        let start = Instant::now();
        loop {
            match check() {
                Ok(value) => return Ok(value),
                Err(error) if start.elapsed() > limit => {
                    return Err(format!("timed out waiting for {what}: {error}").into());
                }
                Err(_) => std::thread::sleep(Duration::from_millis(200).max(start.elapsed() / 16)),
            }
        }
    }

    /// Appends to the transcript.
    pub fn note(&self, text: &str) {
        for line in text.lines() {
            let line = format!("[{:5.1} s] {line:.400}\n", self.start.elapsed().as_secs_f64());
            let _ = (&self.transcript).write_all(line.as_bytes());
        }
    }
}

fn shell(line: &str) -> Command {
    let mut shell = Command::new("sh");
    // Debian has `ip` there, but not in an ordinary user's path.
    shell.args(["-c", &format!("PATH=$PATH:/usr/sbin; {line}")]);
    shell
}
