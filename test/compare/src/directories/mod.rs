//! Kafka as the oracle for data directories: both brokers open copies of what either wrote, and clients must see the same.

/// A protocol message with the given fields, and defaults for the others.
macro_rules! message {
    ($name:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        $name { $($field $(: $value)?,)* ..Default::default() }
    };
}

mod admin;
mod background;
mod client;
mod files;
mod group;
mod launcher;
mod layout;
mod observe;
mod observe_log;
mod producer;
mod scenario;
mod topic;
mod view;
mod workload;

use crate::random::Dice;
use launcher::Programs;
use layout::Layout;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use vltava_process::{DEADLINE, PortRange};

type Result<T> = std::result::Result<T, String>;

const USAGE: &str = "usage: cargo xtask compare directories [OPTIONS]

  --minutes N   start new seeds for this long (default: run one seed)
  --seed N      the first seed (default: taken from the clock)
  --vltava BIN  the binary to test (default: the dev build)
  --kafka DIR   a directory with the jars of Kafka 4.4 (default: fetched with Maven)";

#[derive(Default)]
struct Options {
    minutes: u64,
    seed: Option<u64>,
    vltava: Option<PathBuf>,
    kafka: Option<PathBuf>,
}

impl Options {
    fn parse(arguments: &[String]) -> Result<Options> {
        let mut options = Options::default();
        for pair in arguments.chunks(2) {
            let [name, value] = pair else { return Err(USAGE.to_owned()) };
            let number = || value.parse().map_err(|_| format!("{name} takes a number, not {value:?}\n{USAGE}"));
            match name.as_str() {
                "--minutes" => options.minutes = number()?,
                "--seed" => options.seed = Some(number()?),
                "--vltava" => options.vltava = Some(value.into()),
                "--kafka" => options.kafka = Some(value.into()),
                _ => return Err(USAGE.to_owned()),
            }
        }
        Ok(options)
    }

    fn replay_command(&self, seed: u64) -> String {
        let paths = [("--vltava", &self.vltava), ("--kafka", &self.kafka)];
        let paths = paths.iter().filter_map(|(name, path)| Some(format!(" {name} {}", path.as_ref()?.display())));
        format!("cargo xtask compare directories --seed {seed}{}", paths.collect::<String>())
    }
}

/// Runs seeds until the time is up, also after a failure. Returns how many passed, if all did.
pub fn run(arguments: &[String]) -> Result<u64> {
    let options = Options::parse(arguments)?;
    let programs = Programs::find(options.vltava.as_deref(), options.kafka.as_deref())?;
    let first = options.seed.unwrap_or_else(|| crate::side::now_ms().unsigned_abs());
    let started = Instant::now();
    let (mut passed, mut failed) = (0, Vec::new());
    for seed in first..=u64::MAX {
        if run_seed(&programs, seed)? {
            passed += 1;
        } else {
            println!("  replay: {}", options.replay_command(seed));
            failed.push(seed);
        }
        if started.elapsed().as_secs() / 60 >= options.minutes {
            break;
        }
    }
    match failed.len() {
        0 => Ok(passed),
        count => Err(format!("failed seeds: {failed:?}\n{passed} passed, {count} failed")),
    }
}

/// Returns whether the seed passed.
fn run_seed(programs: &Programs, seed: u64) -> Result<bool> {
    let home = std::env::temp_dir().join(format!("vltava-directories-{seed}-{}", std::process::id()));
    std::fs::create_dir(&home).map_err(files::failed(&home))?;
    let range = PortRange::reserve();
    let mut dice = Dice::new(seed);
    let layout = Layout::new(&mut dice, home.join("data"), range.ports.start);
    println!("seed {seed}: {layout}");
    let started = Instant::now();
    let scenario::Outcome { report, values_compared, coverage } = scenario::run(programs, &layout, &home, dice)?;
    let verdict = if report.is_empty() { "ok" } else { "FAILED" };
    println!("  {verdict} after {} s: {values_compared} values compared, {coverage}", started.elapsed().as_secs());
    if report.is_empty() {
        std::fs::remove_dir_all(&home).map_err(files::failed(&home))?;
    } else {
        files::write(&home.join("report.txt"), report.join("\n") + "\n")?;
        println!("  {}\n  files: {}", report.join("\n  "), home.display());
    }
    Ok(report.is_empty())
}

/// Polls with backoff until `poll` returns a value or an error.
fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let started = Instant::now();
    loop {
        if let Some(value) = poll()? {
            return Ok(value);
        }
        if started.elapsed() > DEADLINE {
            return Err(format!("timed out after {DEADLINE:?} waiting for {what}"));
        }
        std::thread::sleep((started.elapsed() / 4).clamp(Duration::from_millis(5), Duration::from_millis(250)));
    }
}
