//! The broker under test: a `vltava serve` process in a temporary directory, which can be killed and restarted.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;
use vltava_process::{Process, free_port, tail, vltava};

const START_MAX: Duration = Duration::from_secs(20);
const STOP_MAX: Duration = Duration::from_secs(10);

/// Names an external broker to test, such as Apache Kafka.
const GIVEN: &str = "VLTAVA_CONFORM_BOOTSTRAP";

pub struct Broker {
    process: Option<Process>,
    directory: PathBuf,
    port: u16,
    settings: Vec<String>,
}

impl Broker {
    /// Starts a broker in an empty directory. `settings` are `key=value`.
    #[must_use]
    pub fn start(settings: &[&str]) -> Broker {
        let port = free_port();
        let directory = std::env::temp_dir().join(format!("vltava-conform-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("the temporary directory is writable");
        let settings = settings.iter().map(|setting| (*setting).to_owned()).collect();
        let mut broker = Broker { process: None, directory, port, settings };
        broker.again();
        broker
    }

    /// Restarts the broker on its data, and waits until it accepts connections.
    pub fn again(&mut self) {
        self.again_with(&[]);
    }

    /// As `again`, with settings that apply only to this run.
    pub fn again_with(&mut self, overrides: &[&str]) {
        assert!(self.process.is_none(), "the broker runs already");
        let mut command = vltava();
        command.args(["serve", "--listen", &self.bootstrap(), "--data-dir"]).arg(self.data());
        for setting in self.settings.iter().map(String::as_str).chain(overrides.iter().copied()) {
            command.args(["--set", setting]);
        }
        let mut process = Process::spawn(&mut command, self.log()).expect("the binary starts");
        process.wait_listening(&self.bootstrap(), START_MAX).expect("the broker starts");
        self.process = Some(process);
    }

    /// `kill -9`.
    pub fn kill(&mut self) {
        self.process.take().expect("the broker runs").kill();
    }

    /// Sends SIGTERM, and requires a clean exit within a time limit.
    pub fn stop(&mut self) {
        self.process.take().expect("the broker runs").stop(STOP_MAX).expect("the broker stops cleanly");
    }

    #[must_use]
    pub fn bootstrap(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// A scratch directory for a case's files.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.directory.join("broker.log")
    }

    /// The last lines that the broker logged, for the report of a failure.
    #[must_use]
    pub fn log_tail(&self) -> String {
        tail(&std::fs::read_to_string(self.log()).unwrap_or_default())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        self.process = None;
        if thread::panicking() {
            eprintln!("the broker's directory is kept: {}", self.directory.display());
        } else {
            let _ = std::fs::remove_dir_all(&self.directory);
        }
    }
}

/// The address of the external broker, if one is set.
#[must_use]
pub fn given() -> Option<String> {
    std::env::var(GIVEN).ok()
}
