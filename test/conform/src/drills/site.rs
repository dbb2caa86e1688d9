//! Where one drill runs: its directory, ports and transcript, and the translation of the manual's addresses to them.

use super::manual::{self, Manual};
use super::options::Options;
use super::process::{Process, tail};
use super::{Drill, Outcome};
use crate::broker;
use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const PORTS_PER_SITE: u16 = 40;
/// The distance from a node's first listener to its HTTP port.
pub const HTTP_OFFSET: u16 = 10_000;
/// The limit of one attempt to query the cluster.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

pub struct Site {
    /// The working directory of every command.
    pub directory: PathBuf,
    pub manual: Manual,
    pub options: Options,
    /// The binary under test.
    pub binary: PathBuf,
    /// The ports of the manual, in the order in which they were assigned local ones.
    ports: RefCell<Vec<u16>>,
    first_port: u16,
    /// Keeps other drills out of the port range while nodes are down.
    _reservation: TcpListener,
    transcript: File,
    commands: Cell<u32>,
    start: Instant,
}

impl Site {
    pub fn new(drill: &Drill, options: &Options) -> Outcome<Site> {
        let manual = Manual::open(drill.covers)?;
        let directory = std::env::temp_dir().join(format!("vltava-drill-{}-{}", drill.name, std::process::id()));
        fs::create_dir(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        fs::create_dir(directory.join("output"))?;
        let reservation = reserve_ports()?;
        Ok(Site {
            manual,
            options: options.clone(),
            binary: options.binary.clone().unwrap_or_else(broker::binary),
            ports: RefCell::default(),
            first_port: reservation.local_addr()?.port() + 1,
            _reservation: reservation,
            transcript: File::create(directory.join("transcript.log"))?,
            commands: Cell::new(0),
            start: Instant::now(),
            directory,
        })
    }

    /// The local port that stands for a port of the manual.
    pub fn port(&self, documented: u16) -> u16 {
        if documented > HTTP_OFFSET {
            return self.port(documented - HTTP_OFFSET) + HTTP_OFFSET;
        }
        let mut ports = self.ports.borrow_mut();
        if !ports.contains(&documented) {
            ports.push(documented);
        }
        let mut assigned = (self.first_port..self.first_port + PORTS_PER_SITE - 1).zip(ports.iter());
        assigned.find(|(_, port)| **port == documented).expect("a drill stays within its port range").0
    }

    /// Replaces `localhost:PORT`, ` :PORT` and `hostN:9092` with addresses of this site.
    pub fn localize(&self, text: &str) -> String {
        let mut text = text.replace("--listen :", "--listen localhost:");
        for node in 1..=9 {
            for offset in [0, HTTP_OFFSET] {
                let local = format!("localhost:{}", manual::port(node) + offset);
                text = text.replace(&format!("host{node}:{}", 9092 + offset), &local);
            }
        }
        let text = manual::map_numbers(&text, |before, port| before.ends_with("localhost:").then(|| self.port(port)));
        text.replace("localhost:", "127.0.0.1:")
    }

    /// Writes a file, such as a configuration, with its addresses localized.
    pub fn write(&self, path: &str, text: &str) -> Outcome {
        let path = self.directory.join(path);
        fs::create_dir_all(path.parent().ok_or("a file has a parent")?)?;
        Ok(fs::write(path, self.localize(text))?)
    }

    /// A shell that runs the localized `line`, in which `vltava` is `binary`.
    pub fn shell(&self, line: &str, binary: &Path) -> Outcome<Command> {
        let line = self.localize(line);
        self.note(&format!("$ {line}"));
        let bin = self.directory.join("path").join(binary.to_string_lossy().replace(['/', ':'], "_"));
        if !bin.exists() {
            fs::create_dir_all(&bin)?;
            std::os::unix::fs::symlink(binary, bin.join("vltava"))?;
        }
        let mut shell = Command::new("bash");
        broker::without_settings(&mut shell);
        shell.args(["-o", "pipefail", "-c", &line]).current_dir(&self.directory);
        shell.env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH")?)).env("no_proxy", "127.0.0.1");
        Ok(shell)
    }

    /// Starts a command with an output file of its own.
    pub fn spawn(&self, command: &mut Command) -> Outcome<Process> {
        let number = self.commands.replace(self.commands.get() + 1);
        Process::spawn(command, self.directory.join(format!("output/{number}")))
    }

    /// Runs requests on a runtime that ends with them, so that no client outlives the call.
    pub fn block_on<T>(&self, request: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { tokio::time::timeout(REQUEST_TIMEOUT, request).await })?
    }

    /// Appends to the transcript.
    pub fn note(&self, text: &str) {
        for line in text.lines() {
            let _ = writeln!(&self.transcript, "[{:5.1} s] {line}", self.start.elapsed().as_secs_f64());
        }
    }

    pub fn transcript_tail(&self) -> String {
        tail(&fs::read_to_string(self.directory.join("transcript.log")).unwrap_or_default())
    }
}

/// Binds the first port of a free range. The ranges lie below the kernel's ephemeral ports.
fn reserve_ports() -> Outcome<TcpListener> {
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
    let is_free = |port: u16| bind(port).is_some() && bind(port + HTTP_OFFSET).is_some();
    let mut ranges = (15_000..16_000).step_by(PORTS_PER_SITE.into());
    let reserved = ranges.find_map(|first| bind(first).filter(|_| (first + 1..first + PORTS_PER_SITE).all(is_free)));
    Ok(reserved.ok_or("no range of ports between 15000 and 16000 is free")?)
}
