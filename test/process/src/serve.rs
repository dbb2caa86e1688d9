//! Builds and starts `vltava serve`.

use crate::{DEADLINE, Error, Process, Scratch, binary, without_settings};
use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const REFUSAL_MAX: Duration = Duration::from_secs(60);

/// The command line of a node. It can be started again, to restart the node on its data.
#[must_use]
pub struct Serve(Command);

impl Serve {
    /// The binary under test.
    #[expect(clippy::new_without_default, reason = "it panics if the binary is missing")]
    pub fn new() -> Serve {
        Serve::through(Command::new(binary()))
    }

    /// `launcher` is a binary of Vltava, or a wrapper that `exec`s one with the arguments that follow.
    pub fn through(mut launcher: Command) -> Serve {
        without_settings(&mut launcher).arg("serve");
        Serve(launcher)
    }

    pub fn config(self, file: impl AsRef<OsStr>) -> Serve {
        self.args(["--config".as_ref(), file.as_ref()])
    }

    /// Configures a node without a file.
    pub fn at(self, listen: &str, data_dir: impl AsRef<OsStr>) -> Serve {
        self.args(["--listen", listen, "--data-dir"]).args([data_dir])
    }

    /// Makes the node one of the voters 1, 2 and so on, which reach each other at `peers`.
    pub fn voter(self, id: usize, peers: &[String]) -> Serve {
        self.args(["--node-id", &id.to_string(), "--peer-listen", &peers[id - 1], "--voters", &voter_list(peers)])
    }

    /// Each setting is `NAME=VALUE`.
    pub fn set(self, settings: impl IntoIterator<Item: AsRef<str>>) -> Serve {
        settings.into_iter().fold(self, |serve, setting| serve.args(["--set", setting.as_ref()]))
    }

    pub fn args(mut self, words: impl IntoIterator<Item: AsRef<OsStr>>) -> Serve {
        self.0.args(words);
        self
    }

    /// Does not wait, because a voter is not ready before a majority runs.
    pub fn spawn(&mut self, log: impl AsRef<Path>) -> Result<Process, Error> {
        Process::spawn(&mut self.0, log)
    }

    /// Waits until the node is ready.
    pub fn start(&mut self, log: impl AsRef<Path>) -> Result<Process, Error> {
        let mut process = self.spawn(log)?;
        process.wait_ready(DEADLINE)?;
        Ok(process)
    }

    /// The standard error of a node that must refuse to start.
    #[must_use]
    #[track_caller]
    pub fn refusal(&mut self) -> String {
        let scratch = Scratch::new(std::env::temp_dir(), "vltava-refusal");
        let [stdout, stderr] = ["out", "log"].map(|name| scratch.join(name));
        let mut process = Process::spawn_split(&mut self.0, [&stdout, &stderr]).expect("the binary starts");
        assert!(!process.wait_for(REFUSAL_MAX).expect("it refuses to start").success(), "it exited successfully");
        assert_eq!(process.stdout(), "", "it started");
        process.output()
    }

    /// For a [`Cluster`](crate::Cluster), or a suite that needs more control over the process.
    #[must_use]
    pub fn into_command(self) -> Command {
        self.0
    }
}

/// `1@HOST:PORT,2@HOST:PORT` and so on, for `--voters` and `controller.quorum.voters`.
#[must_use]
pub fn voter_list(peers: &[String]) -> String {
    Vec::from_iter((1..).zip(peers).map(|(id, peer)| format!("{id}@{peer}"))).join(",")
}
