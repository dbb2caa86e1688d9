//! Where one drill runs: its directory, ports and transcript, and the translation of the manual's addresses to them.

use super::manual::{self, Manual};
use super::options::Options;
use super::{Drill, Outcome};
use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use vltava_process::{HTTP_OFFSET, PortRange, Process, tail, without_settings};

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
    range: PortRange,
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
        Ok(Site {
            manual,
            options: options.clone(),
            binary: options.binary.clone().unwrap_or_else(vltava_process::binary),
            ports: RefCell::default(),
            range: PortRange::reserve(),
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
        let mut assigned = self.range.ports.clone().zip(ports.iter());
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
        without_settings(&mut shell);
        shell.args(["-o", "pipefail", "-c", &line]).current_dir(&self.directory);
        shell.env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH")?)).env("no_proxy", "127.0.0.1");
        Ok(shell)
    }

    /// Starts a command with an output file of its own.
    pub fn spawn(&self, command: &mut Command) -> Outcome<Process> {
        let number = self.commands.replace(self.commands.get() + 1);
        Ok(Process::spawn(command, self.directory.join(format!("output/{number}")))?)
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
