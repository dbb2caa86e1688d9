//! A child process that writes to a log file and does not outlive its drill.

use super::{DEADLINE, Outcome, ensure};
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

pub struct Process {
    child: Child,
    log: PathBuf,
    /// Where this process's output starts; a node's runs share one file.
    log_start: usize,
}

impl Process {
    pub fn spawn(command: &mut Command, log: PathBuf) -> Outcome<Process> {
        let file = File::options().create(true).append(true).open(&log)?;
        let log_start = usize::try_from(file.metadata()?.len())?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let child = command.spawn().map_err(|error| format!("failed to start {command:?}: {error}"))?;
        Ok(Process { child, log, log_start })
    }

    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal such as `TERM`, unless the process has exited.
    pub fn signal(&mut self, name: &str) -> Outcome {
        if self.status()?.is_some() {
            return Ok(());
        }
        let status = Command::new("kill").args([format!("-{name}"), self.id().to_string()]).status()?;
        ensure(status.success(), format!("failed to send SIG{name}"))
    }

    pub fn status(&mut self) -> Outcome<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    pub fn wait(&mut self) -> Outcome<ExitStatus> {
        self.wait_for(DEADLINE)
    }

    pub fn wait_for(&mut self, limit: Duration) -> Outcome<ExitStatus> {
        let start = Instant::now();
        while start.elapsed() < limit {
            if let Some(status) = self.status()? {
                return Ok(status);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Err(format!("the process did not exit:\n{}", tail(&self.output())).into())
    }

    /// Standard output and standard error so far.
    #[must_use]
    pub fn output(&self) -> String {
        let log = std::fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The last lines of a log, indented for a failure report.
#[must_use]
pub fn tail(text: &str) -> String {
    let lines = text.lines().skip(text.lines().count().saturating_sub(10));
    lines.map(|line| format!("    {line:.400}")).collect::<Vec<_>>().join("\n")
}
