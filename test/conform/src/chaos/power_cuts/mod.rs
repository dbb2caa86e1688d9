//! Cuts the power of nodes under load, and verifies everything that they had acknowledged.
//!
//! A cut kills a node and shuts its file system down without a flush, so that only what had reached the loop device
//! remains. As in the chaos test, private namespaces take all mounts, devices and processes with them when the test exits.

mod audit;
mod load;
mod machines;
mod round;

pub use super::disk::FileSystem;

use super::{disk, is_root, isolate, now, require_programs, select, watch_outer};
use crate::drills::Outcome;
use crate::foreign;
use audit::Audit;
use load::Load;
use machines::Machines;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};
use types::Rng;
use vltava_process::Scratch;

#[derive(Clone, Debug)]
pub struct Options {
    pub modes: Vec<Mode>,
    /// For each mode.
    pub rounds: u64,
    pub seed: u64,
    pub file_system: FileSystem,
    pub binary: Option<PathBuf>,
    /// The nodes' settings, as `KEY=VALUE`.
    pub settings: Vec<String>,
}

/// Which nodes lose power.
#[derive(Clone, Copy, Debug)]
pub enum Mode {
    Single,
    All,
    OneOfThree,
}

impl Mode {
    pub fn select(names: Option<&str>) -> Result<Vec<Mode>, String> {
        select("--modes", names, &[Mode::Single, Mode::All, Mode::OneOfThree].map(|mode| (mode.name(), mode)))
    }

    fn name(self) -> &'static str {
        match self {
            Mode::Single => "single",
            Mode::All => "all",
            Mode::OneOfThree => "one-of-three",
        }
    }

    fn nodes(self) -> usize {
        match self {
            Mode::Single => 1,
            Mode::All | Mode::OneOfThree => 3,
        }
    }
}

/// The random choices of a round. They depend only on the seed.
#[derive(Debug)]
struct Plan {
    nodes: Vec<usize>,
    /// How long the load continues once each client has had an acknowledgement.
    load: Duration,
    has_large_batches: bool,
    creates_topic: bool,
    /// Whether some of the modified files reach the disk before the cut.
    writes_back: bool,
    /// When the power fails again after the restart, which is often during the recovery.
    second_cut: Option<Duration>,
}

impl Plan {
    fn next(rng: &mut Rng, mode: Mode) -> Plan {
        // Some rounds last longer than the interval of background flushes.
        let load_ms_max = if rng.one_in(10) { 1500 } else { 150 };
        Plan {
            nodes: match mode {
                Mode::Single | Mode::All => (1..=mode.nodes()).collect(),
                Mode::OneOfThree => vec![1 + usize::try_from(rng.below(3)).expect("below 3")],
            },
            load: Duration::from_millis(rng.below(load_ms_max)),
            has_large_batches: rng.one_in(4),
            creates_topic: rng.one_in(5),
            writes_back: rng.one_in(2),
            second_cut: rng.one_in(8).then(|| Duration::from_millis(rng.below(200))),
        }
    }
}

/// The outer process: re-executes this binary in private namespaces.
pub fn run(options: &Options, arguments: &[String]) -> Result<(), String> {
    check_machine(options.file_system)?;
    let arguments = [arguments, &["--seed".to_owned(), options.seed.to_string()]].concat();
    let has_passed = isolate("power-cuts-inside", &arguments)?;
    if has_passed { Ok(()) } else { Err(format!("power-cuts failed (seed {})", options.seed)) }
}

/// Fails with the reason if this machine cannot run the test.
pub fn check_machine(file_system: FileSystem) -> Result<(), String> {
    if !is_root() {
        return Err("this test mounts loop devices; run it as root".to_owned());
    }
    let mkfs = match file_system {
        FileSystem::Ext4 => ("mkfs.ext4", "e2fsprogs"),
        FileSystem::Xfs => ("mkfs.xfs", "xfsprogs"),
    };
    require_programs(&[mkfs, ("xfs_io", "xfsprogs"), ("ip", "iproute2"), ("unshare", "util-linux")])?;
    // Root in a container may have neither namespaces nor loop devices.
    let scratch = Scratch::new(std::env::temp_dir(), "vltava-loop-probe");
    let script = format!("truncate -s 300M image && {} -q image && mkdir disk && mount -o loop image disk", mkfs.0);
    let mut probe = Command::new("unshare");
    probe.args(["--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-c", &script]).current_dir(&*scratch);
    foreign::run(&mut probe).map_err(|error| format!("cannot mount a loop device: {}", error.replace('\n', " ")))
}

/// The inner process, which runs the test.
pub fn run_inside(options: &Options) -> Result<(), String> {
    let directory = std::env::temp_dir().join(format!("vltava-power-cuts-{}-{}", options.seed, now()));
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    watch_outer(&directory, disk::release_all);
    foreign::run(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|it| it.to_string())?;
    for mode in options.modes.iter().copied() {
        let (name, home) = (mode.name(), directory.join(mode.name()));
        let outcome = runtime.block_on(test(options, mode, &home));
        outcome.map_err(|error| format!("{name}: {error}\nthe logs and disk images are kept in {}", home.display()))?;
    }
    fs::remove_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))
}

async fn test(options: &Options, mode: Mode, directory: &Path) -> Outcome {
    let (start, mut rng) = (Instant::now(), Rng::new(options.seed));
    let mut machines = Machines::start(options, mode.nodes(), directory)?;
    let mut audit = Audit::new(machines.bootstrap(), mode.nodes());
    machines.watch(audit.create_topics()).await?;
    for number in 1..=options.rounds {
        let (start, plan, mut rng) = (Instant::now(), Plan::next(&mut rng, mode), Rng::new(rng.next_u64()));
        let outcome = run_round(&plan, &mut machines, &mut audit, &mut rng).await;
        let summary = outcome.map_err(|error| format!("round {number}: {error}\n{plan:?}"))?;
        println!("{} round {number}: {summary} in {:.1?}", mode.name(), start.elapsed());
    }
    let summary = machines.watch(audit.verify_all()).await.map_err(|error| format!("final check: {error}"))?;
    machines.finish()?;
    let (name, rounds, seed) = (mode.name(), options.rounds, options.seed);
    println!("{name}: {rounds} rounds in {:.0?} kept all {summary} (seed {seed})", start.elapsed());
    Ok(())
}

async fn run_round(plan: &Plan, machines: &mut Machines, audit: &mut Audit, rng: &mut Rng) -> Outcome<String> {
    let modified_since = plan.writes_back.then(SystemTime::now);
    let mut load = Load::start(&machines.bootstrap(), audit.next_round(), plan.has_large_batches, rng).await?;
    let until_cut = async {
        load.wait_for_progress().await?;
        tokio::time::sleep(plan.load).await;
        if plan.creates_topic { load.write_to_new_topic().await } else { Ok(()) }
    };
    machines.cut_after(until_cut, &plan.nodes, modified_since, rng).await?;
    load.interrupt().await?;
    machines.boot(&plan.nodes)?;
    if let Some(delay) = plan.second_cut {
        let until_cut = async {
            tokio::time::sleep(delay).await;
            Ok(())
        };
        machines.cut_after(until_cut, &plan.nodes, modified_since, rng).await?;
        machines.boot(&plan.nodes)?;
    }
    machines.watch(audit.wait_in_sync()).await?;
    // Lost data also makes clients fail, and is the more useful report.
    let finished = machines.watch(load.finish()).await;
    let summary = machines.watch(audit.verify_recent()).await?;
    finished.map(|()| summary)
}
