//! The broker under test: a `vltava serve` process in a temporary directory, which can be killed and restarted.

use std::path::{Path, PathBuf};
use std::time::Duration;
use vltava_process::{Process, Scratch, Serve, free_port, tail};

const START_MAX: Duration = Duration::from_secs(20);
const STOP_MAX: Duration = Duration::from_secs(10);

/// Names an external broker to test, such as Apache Kafka.
const GIVEN: &str = "VLTAVA_CONFORM_BOOTSTRAP";

pub struct Broker {
    process: Option<Process>,
    directory: Scratch,
    port: u16,
    settings: Vec<String>,
}

impl Broker {
    /// Starts a broker in an empty directory. `settings` are `key=value`.
    #[must_use]
    pub fn start(settings: &[&str]) -> Broker {
        let port = free_port();
        let directory = Scratch::new(std::env::temp_dir(), "vltava-conform");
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
        let mut serve = Serve::new().at(&self.bootstrap(), self.data()).set(&self.settings).set(overrides);
        let mut process = serve.spawn(self.log()).expect("the binary starts");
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

/// The address of the external broker, if one is set.
#[must_use]
pub fn given() -> Option<String> {
    std::env::var(GIVEN).ok()
}
