//! Runs command lines on one machine of a network, exactly as they are written.

use super::Network;
use crate::drills::{DEADLINE, Outcome, ensure};
use crate::mixed::check_log;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use vltava_process::{Process, READY, tail, without_settings};

/// As root, `vltava serve` would use this host's `/var/lib/vltava`.
pub const AS_USER: &str = "unshare --map-user=1000 --map-group=1000";

#[derive(Clone, Copy)]
pub struct Machine<'a> {
    pub network: &'a Network,
    number: usize,
}

impl<'a> Machine<'a> {
    pub(super) fn new(network: &'a Network, number: usize) -> Machine<'a> {
        Machine { network, number }
    }

    #[must_use]
    pub fn address(self) -> String {
        format!("10.78.0.{}", self.number)
    }

    /// Also the working directory.
    #[must_use]
    pub fn home(self) -> PathBuf {
        self.network.directory.join(format!("machine-{}", self.number))
    }

    /// Makes `binary` this machine's `vltava`.
    pub fn install(self, binary: &Path) -> Outcome {
        let bin = self.home().join("bin");
        fs::create_dir_all(&bin)?;
        std::os::unix::fs::symlink(binary, bin.join("new"))?;
        Ok(fs::rename(bin.join("new"), bin.join("vltava"))?)
    }

    /// Starts a node, and waits until it is ready.
    pub fn serve(self, line: &str) -> Outcome<Process> {
        let mut node = self.spawn(line)?;
        node.wait_output(READY, DEADLINE)?;
        Ok(node)
    }

    /// Stops a node with SIGTERM, and fails if it has logged a fault.
    pub fn stop(self, mut node: Process) -> Outcome {
        self.network.note(&format!("stop process {}", node.id()));
        node.stop(DEADLINE)?;
        Ok(check_log(node.id(), &node.output())?)
    }

    /// Starts one command in the background. Dropping the result kills it.
    pub fn spawn(self, line: &str) -> Outcome<Process> {
        self.start("", &format!("exec {line}"))
    }

    /// Runs a line that must succeed, and returns its output.
    pub fn run(self, line: &str) -> Outcome<String> {
        let (succeeded, output) = self.attempt(line)?;
        ensure(succeeded, format!("`{line}` failed:\n{}", tail(&output)))?;
        Ok(output)
    }

    /// Runs a line, and returns whether it succeeded and its output.
    pub fn attempt(self, line: &str) -> Outcome<(bool, String)> {
        // Unlike the end of a wait, this also kills the commands of a pipeline.
        let mut process = self.start(&format!("timeout --signal KILL {}", DEADLINE.as_secs() - 5), line)?;
        let succeeded = process.wait().map_err(|error| format!("`{line}`: {error}"))?.success();
        self.network.note(&tail(&process.output()));
        Ok((succeeded, process.output()))
    }

    /// Runs a `vltava` command with `--json`.
    pub fn json(self, line: &str) -> Outcome<serde_json::Value> {
        Ok(serde_json::from_str(&self.run(&format!("{line} --json 2> /dev/null"))?)?)
    }

    fn start(self, wrapper: &str, line: &str) -> Outcome<Process> {
        self.network.note(&format!("{}$ {line}", self.number));
        let mut shell = Command::new("env");
        without_settings(&mut shell).args(self.network.enter(self.number).split(' ')).args(AS_USER.split(' '));
        shell.args(wrapper.split_whitespace());
        shell.args(["bash", "-o", "pipefail", "-c", &format!("umask 022; {line}")]).current_dir(self.home());
        shell.env("PATH", format!("{}:{}", self.home().join("bin").display(), std::env::var("PATH")?));
        shell.env("HOME", self.home()).env("no_proxy", "*").env_remove("XDG_DATA_HOME").env_remove("XDG_STATE_HOME");
        self.network.spawn(&mut shell)
    }
}
