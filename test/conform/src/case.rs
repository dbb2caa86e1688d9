//! A case: one small program in `cases/CLIENT/`, run against a broker. It passes when it exits with 0.

use crate::broker::{Broker, given};
use crate::foreign;
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// Enough for a JVM on a busy machine; a case that takes longer is hanging.
const CASE_MAX: Duration = Duration::from_secs(180);

/// Runs a case against a fresh broker, or the one set in the environment.
#[track_caller]
pub fn check(case: &str, arguments: &[&str]) {
    check_program(case, command(case), arguments);
}

/// As `check`, for a case that needs its own command, such as a compiled program or another client version.
#[track_caller]
pub fn check_program(case: &str, mut program: Command, arguments: &[&str]) {
    program.args(arguments);
    if let Some(bootstrap) = given() {
        let directory = std::env::temp_dir().join(format!("vltava-case-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("the temporary directory is writable");
        return run(case, program, &bootstrap, &directory).unwrap_or_else(|output| panic!("{case} failed:\n{output}"));
    }
    run_on(&Broker::start(&[]), case, program);
}

/// Runs a case against this broker.
#[track_caller]
pub fn check_on(broker: &Broker, case: &str, arguments: &[&str]) {
    let mut program = command(case);
    program.args(arguments);
    run_on(broker, case, program);
}

#[track_caller]
fn run_on(broker: &Broker, case: &str, program: Command) {
    let arguments = format!("{:?}", Vec::from_iter(program.get_args()));
    if let Err(output) = run(case, program, &broker.bootstrap(), broker.directory()) {
        panic!("{case} {arguments} failed:\n{output}\n-- the broker's log ends with\n{}", broker.log_tail());
    }
}

/// Runs a program in `cases` that sets up a longer run.
pub fn prepare(case: &str, arguments: &[&str], bootstrap: &str) -> Result<(), String> {
    let output = command(case).args(arguments).env("BOOTSTRAP", bootstrap).output();
    let output = output.map_err(|error| format!("cannot start {case}: {error}"))?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// The command that runs a case, chosen by its file extension.
#[must_use]
pub fn command(case: &str) -> Command {
    let path = crate::home().join("cases").join(case);
    if let Some(class) = case.strip_prefix("java/").and_then(|name| name.strip_suffix(".java")) {
        return java(&foreign::classpath(), class);
    }
    let mut command = if case.ends_with(".py") { Command::new(foreign::python()) } else { Command::new("bash") };
    command.arg(path);
    command
}

/// The command that runs a class of `cases/java`.
#[must_use]
pub fn java(classpath: &str, class: &str) -> Command {
    let mut java = Command::new("java");
    // A short-lived process: the cheap compiler and collector start faster.
    java.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m", "-cp", classpath, class]);
    java
}

fn run(case: &str, mut command: Command, bootstrap: &str, directory: &Path) -> Result<(), String> {
    foreign::install()?;
    let output_path = directory.join(format!("{}.out", case.replace('/', "-")));
    let output = File::create(&output_path).map_err(|error| format!("{}: {error}", output_path.display()))?;
    let errors = output.try_clone().map_err(|error| format!("{}: {error}", output_path.display()))?;
    command.current_dir(directory).stdin(Stdio::null()).stdout(output).stderr(errors);
    command.env("BOOTSTRAP", bootstrap).env("PREFIX", prefix(case)).env("CLASSPATH", foreign::classpath());
    command.env("PYTHONDONTWRITEBYTECODE", "1").env("PYTHONUNBUFFERED", "1");
    let mut child = command.spawn().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    let start = Instant::now();
    let verdict = loop {
        match child.try_wait().map_err(|error| format!("cannot wait: {error}"))? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => break status.to_string(),
            None if start.elapsed() > CASE_MAX => {
                let _ = child.kill();
                let _ = child.wait();
                break format!("no end after {} s", CASE_MAX.as_secs());
            }
            None => thread::sleep(Duration::from_millis(5)),
        }
    };
    Err(format!("{}{verdict}", std::fs::read_to_string(&output_path).unwrap_or_default()))
}

/// A unique prefix for the names that a case creates, so that cases can share a broker.
fn prefix(case: &str) -> String {
    let name = case.rsplit('/').next().unwrap_or(case).replace('.', "-");
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |since| since.as_micros());
    format!("{name}-{now}-")
}
