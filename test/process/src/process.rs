//! A child process that writes to a log file and does not outlive its test.

use crate::is_listening;
use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// The default limit of a wait. Long enough for a JVM on an overloaded machine.
pub const DEADLINE: Duration = Duration::from_secs(180);
/// The start of the line that a node prints on standard output when it serves clients.
pub const READY: &str = "vltava is ready";

/// Killed and reaped on drop.
pub struct Process {
    child: Child,
    stdout: Log,
    stderr: Log,
}

impl Process {
    /// Starts a command that appends its standard output and standard error to `log`.
    pub fn spawn(command: &mut Command, log: impl AsRef<Path>) -> Result<Process, Error> {
        Process::spawn_split(command, [log.as_ref(); 2])
    }

    /// Starts a command with one file for standard output and another for standard error.
    pub fn spawn_split(command: &mut Command, [stdout, stderr]: [&Path; 2]) -> Result<Process, Error> {
        let ((stdout, stdout_file), (stderr, stderr_file)) = (Log::open(stdout)?, Log::open(stderr)?);
        let child = command.stdin(Stdio::null()).stdout(stdout_file).stderr(stderr_file).spawn();
        Ok(Process {
            child: child.map_err(|error| Error(format!("failed to start {command:?}: {error}")))?,
            stdout,
            stderr,
        })
    }

    /// Takes over a child whose output the caller reads through pipes.
    #[must_use]
    pub fn adopt(child: Child) -> Process {
        Process { child, stdout: Log::default(), stderr: Log::default() }
    }

    /// Leaves the process running, and returns its id.
    #[must_use]
    pub fn detach(self) -> u32 {
        std::mem::ManuallyDrop::new(self).id()
    }

    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// What this process has written to standard error, and to standard output if that has no file of its own.
    #[must_use]
    pub fn output(&self) -> String {
        self.stderr.read()
    }

    /// What this process has written to the file of its standard output.
    #[must_use]
    pub fn stdout(&self) -> String {
        self.stdout.read()
    }

    pub fn status(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.child.try_wait().map_err(|error| self.failure(&format!("cannot be waited for: {error}")))
    }

    /// Fails if the process has exited.
    pub fn check_running(&mut self) -> Result<(), Error> {
        self.status()?.map_or(Ok(()), |status| Err(self.failure(&format!("exited unexpectedly with {status}"))))
    }

    /// Waits until a node is ready, and returns the address of its first listener.
    pub fn wait_ready(&mut self, limit: Duration) -> Result<String, Error> {
        let address = |process: &Process| {
            Some(process.stdout().split_once(READY)?.1.strip_prefix(": clients at ")?.split_once(',')?.0.to_owned())
        };
        let address = self.wait_until(limit, "readiness", address)?;
        self.check_running().map(|()| address)
    }

    pub fn wait_listening(&mut self, address: &str, limit: Duration) -> Result<(), Error> {
        self.wait_until(limit, &format!("a listener at {address}"), |_| is_listening(address).then_some(()))
    }

    /// Waits until the output contains `text`, which may be the last thing that the process wrote.
    pub fn wait_output(&mut self, text: &str, limit: Duration) -> Result<(), Error> {
        self.wait_until(limit, &format!("\"{text}\""), |process| process.output().contains(text).then_some(()))
    }

    /// Polls `probe` until it returns a value. Fails early if the process exits first.
    pub fn wait_until<T>(
        &mut self,
        limit: Duration,
        what: &str,
        probe: impl Fn(&Process) -> Option<T>,
    ) -> Result<T, Error> {
        let outcome = poll(limit, || {
            // Checked first, so that the probe sees all output of a process that has exited.
            let running = self.check_running();
            probe(self).map(Ok).or_else(|| running.err().map(Err))
        });
        let outcome = outcome.unwrap_or_else(|| Err(self.failure(&format!("is still running after {limit:?}"))));
        outcome.map_err(|error| Error(format!("while waiting for {what}: {error}")))
    }

    /// Waits for the exit, for at most [`DEADLINE`].
    pub fn wait(&mut self) -> Result<ExitStatus, Error> {
        self.wait_for(DEADLINE)
    }

    pub fn wait_for(&mut self, limit: Duration) -> Result<ExitStatus, Error> {
        let status = poll(limit, || self.status().transpose());
        status.unwrap_or_else(|| Err(self.failure(&format!("did not exit within {limit:?}"))))
    }

    /// Sends a signal such as `TERM`, unless the process has exited.
    pub fn signal(&mut self, name: &str) -> Result<(), Error> {
        if self.status()?.is_some() { Ok(()) } else { signal(self.id(), name) }
    }

    /// Sends SIGTERM and requires a successful exit.
    pub fn stop(&mut self, limit: Duration) -> Result<(), Error> {
        self.signal("TERM")?;
        let status = self.wait_for(limit)?;
        if status.success() { Ok(()) } else { Err(self.failure(&format!("stopped with {status}"))) }
    }

    /// Sends SIGKILL and reaps the process. Its output stays readable.
    pub fn kill(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }

    fn failure(&self, what: &str) -> Error {
        let (id, log) = (self.id(), self.stderr.path.display());
        Error(format!("process {id} {what}; {log} ends with:\n{}", tail(&self.output())))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            eprintln!("{}", self.failure("belongs to the failed test"));
        }
    }
}

/// The part of a file that one process writes. The runs of a node can share a file.
#[derive(Default)]
struct Log {
    path: PathBuf,
    start: usize,
}

impl Log {
    fn open(path: &Path) -> Result<(Log, File), Error> {
        let failed = |error| Error(format!("failed to open {}: {error}", path.display()));
        let file = File::options().create(true).append(true).open(path).map_err(failed)?;
        let start = usize::try_from(file.metadata().map_err(failed)?.len()).expect("a log fits in memory");
        Ok((Log { path: path.to_owned(), start }, file))
    }

    fn read(&self) -> String {
        let bytes = fs::read(&self.path).unwrap_or_default();
        String::from_utf8_lossy(bytes.get(self.start..).unwrap_or_default()).into_owned()
    }
}

/// Sends SIGTERM to all processes at once, and waits for them. Accepts any exit status, because a JVM reports the signal.
pub fn stop_all(mut processes: Vec<Process>) -> Result<(), Error> {
    processes.iter_mut().try_for_each(|process| process.signal("TERM"))?;
    processes.iter_mut().try_for_each(|process| process.wait().map(drop))
}

/// Sends a signal such as `TERM`. Uses the shell's built-in command, because a base system may lack the `kill` binary.
pub fn signal(id: u32, name: &str) -> Result<(), Error> {
    let status = Command::new("sh").args(["-c", &format!("kill -{name} {id}")]).status();
    let is_sent = status.is_ok_and(|status| status.success());
    if !is_sent {
        return Err(Error(format!("failed to send SIG{name} to process {id}")));
    }
    // The other threads keep running until the one that received SIGSTOP is scheduled.
    poll(DEADLINE, || (name != "STOP" || !has_active_thread(id)).then_some(()))
        .ok_or_else(|| Error(format!("process {id} did not stop")))
}

fn has_active_thread(id: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten();
    let mut stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    stats.any(|stat| stat.rsplit_once(") ").is_some_and(|(_, state)| state.starts_with(['R', 'S'])))
}

/// Calls `probe` with backoff until it returns a value or `limit` has passed.
pub fn poll<T>(limit: Duration, mut probe: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        let value = probe();
        if value.is_some() || start.elapsed() > limit {
            return value;
        }
        thread::sleep((start.elapsed() / 16).clamp(Duration::from_millis(2), Duration::from_millis(50)));
    }
}

/// The last lines of a log, indented for a failure report.
#[must_use]
pub fn tail(text: &str) -> String {
    let lines = text.lines().skip(text.lines().count().saturating_sub(20));
    lines.map(|line| format!("    {line:.400}")).collect::<Vec<_>>().join("\n")
}

/// A message, usually with the end of a log. `Debug` does not escape it, so that `expect` prints readable lines.
pub struct Error(pub(crate) String);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Error {}

impl From<Error> for String {
    fn from(error: Error) -> String {
        error.0
    }
}
