//! The chaos test: runs nodes and clients in network namespaces under random faults, then checks the clients'
//! histories.
//!
//! The test re-executes itself in private network, mount and PID namespaces, so it leaves nothing behind however it
//! exits. The outer process only holds a pipe; when that closes, for example on Ctrl-C, the inner process exits too.

mod disk;
mod fault;
pub(crate) mod load;
mod net;
mod nodes;
pub mod pauses;
pub mod power_cuts;
pub(crate) mod replicas;
pub(crate) mod timing;

use crate::foreign;
use crate::history::{Counts, History};
use crate::mixed::Release;
use crate::registrations::Registrations;
use fault::Fault;
pub use load::DEFAULT_RATE;
use load::{Load, PARTITIONS, TOPIC};
use net::{End, Net};
use nodes::{NamespacedNodes, Product};
use std::fs;
use std::io::{Read, stdin};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use timing::{Timing, Window};
use types::Rng;

/// The time limit for recovery after the last fault.
const CAUGHT_UP_MAX: Duration = Duration::from_secs(10);
/// How long the load continues after the last fault.
const AFTER: Duration = Duration::from_secs(12);
/// How long groups may take to catch up after the producers stop.
const REST: Duration = Duration::from_secs(5);
const REGISTRATION_PAUSE: Duration = Duration::from_millis(50);
/// A fault that follows another sooner than this overlaps its recovery, so availability is not required.
const APART_US: u64 = 5_000_000;

#[derive(Clone, Debug)]
pub struct Options {
    pub seconds: u64,
    pub seed: u64,
    pub nodes: usize,
    pub binary: Option<PathBuf>,
    /// The jars of an Apache Kafka release to test instead of Vltava.
    pub kafka: Option<String>,
    /// How many nodes of a Kafka cluster are migrated to Vltava before the faults start.
    pub migrated: Option<usize>,
    /// Records per second of each producer.
    pub rate: u64,
}

impl Options {
    fn vltava(&self) -> Product {
        Product::Vltava { binary: self.binary.clone().unwrap_or_else(vltava_process::binary) }
    }

    /// What creates the cluster. Installs it if necessary.
    fn product(&self) -> Result<Product, String> {
        Ok(match (&self.kafka, self.migrated) {
            (Some(jars), _) => Product::Kafka(Release::from_jars(jars)?),
            (None, Some(_)) => Product::Kafka(Release::install("4.3")?),
            (None, None) => self.vltava(),
        })
    }
}

/// The outer process: re-executes this binary in private namespaces.
pub fn run(options: &Options, arguments: &[String]) -> Result<(), String> {
    require_tools(&[])?;
    // The namespaces have no route to a package registry.
    foreign::install_python_clients()?;
    options.product()?;
    let arguments = [arguments, &["--seed".to_owned(), options.seed.to_string()]].concat();
    if isolate("chaos-inside", &arguments)? { Ok(()) } else { Err(format!("chaos failed (seed {})", options.seed)) }
}

/// Requires root, the tools for the network, and these further programs, each with its Debian package.
fn require_tools(further: &[(&str, &str)]) -> Result<(), String> {
    if !is_root() {
        return Err("this test creates network namespaces; run it as root".to_owned());
    }
    let network = [("ip", "iproute2"), ("tc", "iproute2"), ("nft", "nftables"), ("unshare", "util-linux")];
    require_programs(&[&network, further].concat())
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}

/// Each program comes with its Debian package.
fn require_programs(programs: &[(&str, &str)]) -> Result<(), String> {
    for (program, package) in programs {
        let found = Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
        found.map_err(|_| format!("{program} is not installed: apt-get install {package}"))?;
    }
    Ok(())
}

/// Parses an option's comma-separated names. The default is all of them.
fn select<T: Copy>(flag: &str, names: Option<&str>, all: &[(&str, T)]) -> Result<Vec<T>, String> {
    let known = Vec::from_iter(all.iter().map(|(name, _)| *name)).join(",");
    let find = |name| all.iter().find(|it| it.0 == name).map(|it| it.1).ok_or(format!("{flag} takes some of {known}"));
    names.unwrap_or(&known).split(',').map(find).collect()
}

/// Runs a command of this binary in private namespaces, and returns whether it succeeded.
fn isolate(command: &str, arguments: &[String]) -> Result<bool, String> {
    let own = std::env::current_exe().map_err(|error| format!("cannot locate this executable: {error}"))?;
    let mut inner = Command::new("unshare");
    inner.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]).arg(own);
    inner.arg(command).args(arguments).stdin(Stdio::piped());
    let mut inner = inner.spawn().map_err(|error| format!("cannot start unshare: {error}"))?;
    // Held until the inner process exits. Closing it signals that this process has exited.
    let pipe = inner.stdin.take();
    let status = inner.wait().map_err(|error| format!("cannot wait for the run: {error}"))?;
    drop(pipe);
    Ok(status.success())
}

/// The inner process, which runs the test.
pub fn run_inside(options: &Options) -> Result<(), String> {
    let directory = std::env::temp_dir().join(format!("vltava-chaos-{}-{}", options.seed, now()));
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    watch_outer(&directory, || {});
    println!(
        "seed {}, {} nodes, {} s of faults, in {}",
        options.seed,
        options.nodes,
        options.seconds,
        directory.display()
    );
    let mut findings = Vec::new();
    let outcome = go(options, &directory, &mut findings);
    findings.extend(outcome.err());
    if findings.is_empty() {
        let _ = fs::remove_dir_all(&directory);
        return Ok(());
    }
    Err(format!("{}\nthe histories and the nodes' logs are kept in {}", findings.join("\n"), directory.display()))
}

/// Ends the run when the outer process exits. This is the namespace's init, so all other processes end with it.
fn watch_outer(directory: &Path, clean_up: fn()) {
    let directory = directory.to_path_buf();
    thread::spawn(move || {
        let _ = stdin().read_to_end(&mut Vec::new());
        clean_up();
        eprintln!("interrupted");
        // A process that is still writing may recreate a file once.
        while fs::remove_dir_all(&directory).is_err() && directory.exists() {}
        std::process::exit(130);
    });
}

fn go(options: &Options, directory: &Path, findings: &mut Vec<String>) -> Result<(), String> {
    let product = options.product()?;
    let mut cluster = NamespacedNodes::start(Net::new(options.nodes)?, options.nodes, &product, directory)?;
    if let Some(count) = options.migrated {
        cluster.replace(count, &options.vltava())?;
        println!("{count} of the {} Kafka nodes now run Vltava", options.nodes);
    }
    let mut load = Load::start(cluster.processes.bootstrap(), options.nodes, options.rate, directory, |program| {
        End::Clients.command(program)
    })?;
    // No fault cuts this process off, so it also reaches a node that the others have lost.
    let has_registries = options.kafka.is_none() && options.migrated.is_none();
    let registrations = has_registries
        .then(|| Registrations::start(&cluster.registries(), options.seed, REGISTRATION_PAUSE))
        .transpose()?;
    let (windows, struck) = faults(options, &mut cluster, &mut load);
    // A failure must not hide the anomalies in the histories.
    findings.extend(struck.err());
    let healed = now();
    println!("all is healed");
    thread::sleep(AFTER);
    findings.extend(load.check().err());
    findings.extend(cluster.check().err());
    findings.extend(load.finish(REST));
    findings.extend(registrations.and_then(|load| load.finish().map(|summary| println!("{summary}")).err()));
    findings.extend(cluster.stop().err());
    findings.extend(compare(&cluster));
    let mut timing = Timing::new(healed);
    let counts = judge(&load, &mut timing, findings)?;
    report(&windows, &mut timing, findings);
    let verdict = if findings.is_empty() { "no records lost, duplicated or reordered" } else { "FAILED" };
    println!(
        "{} faults, {} clients ended on the way: {} records sent, {} acknowledged, {} polled, {} commits, {} assignments: \
         {verdict} (seed {})",
        windows.len(),
        load.lives_ended,
        counts.sent,
        counts.acked,
        counts.polled,
        counts.committed,
        counts.assigned,
        options.seed
    );
    Ok(())
}

/// Injects faults one at a time until the time is up, then heals them if possible.
fn faults(options: &Options, cluster: &mut NamespacedNodes, load: &mut Load) -> (Vec<Window>, Result<(), String>) {
    let mut rng = Rng::new(options.seed);
    let start = Instant::now();
    let mut windows: Vec<Window> = Vec::new();
    thread::sleep(Duration::from_secs(5));
    while start.elapsed() < Duration::from_secs(options.seconds) {
        let fault = Fault::next(&mut rng, options.nodes);
        println!("{:6.1} s  {fault}", start.elapsed().as_secs_f64());
        let from = now();
        let outcome = strike(&fault, cluster, load, &mut rng);
        let healed = now();
        let is_apart = windows.last().is_none_or(|last| last.healed + APART_US < from);
        let is_owed = is_apart && !fault.takes_majority(options.nodes);
        windows.push(Window { name: fault.how.name(), from, healed, is_owed });
        if outcome.is_err() {
            return (windows, outcome);
        }
        thread::sleep(fault.calm);
    }
    (windows, Ok(()))
}

fn strike(fault: &Fault, cluster: &mut NamespacedNodes, load: &mut Load, rng: &mut Rng) -> Result<(), String> {
    let start = Instant::now();
    let struck = cluster.strike(fault);
    // A client joins and leaves during the fault.
    let churned = if rng.one_in(3) { load.churn(rng, !fault.takes_majority(cluster.count)) } else { Ok(()) };
    thread::sleep(fault.lasts.saturating_sub(start.elapsed()));
    cluster.heal(fault)?;
    struck.and(churned).and_then(|()| cluster.check()).and_then(|()| load.check())
}

/// Checks that all replicas are identical.
fn compare(cluster: &NamespacedNodes) -> Vec<String> {
    let mut bytes = 0;
    let mut differences = Vec::new();
    for partition in 0..PARTITIONS {
        match replicas::compare(&cluster.data(), &format!("{TOPIC}-{partition}")) {
            Ok(same) => bytes += same,
            Err(difference) => differences.push(difference),
        }
    }
    if differences.is_empty() && cluster.data().len() > 1 {
        println!("all replicas hold the same {bytes} bytes");
    }
    differences
}

pub(crate) fn judge(load: &Load, timing: &mut Timing, findings: &mut Vec<String>) -> Result<Counts, String> {
    let mut history = History::default();
    history.read_directory(load.directory(), |event| timing.add(event))?;
    let counts = history.counts;
    let judged = history.judge();
    if !judged.is_empty() {
        findings.push(judged.to_string());
    }
    if counts.failed > 0 {
        findings.push(format!("{} records were refused to producers that never give up", counts.failed));
    }
    if counts.acked == 0 {
        findings.push("nothing was acknowledged".to_owned());
    }
    Ok(counts)
}

/// Prints the duration of outages and of the recovery.
pub(crate) fn report(windows: &[Window], timing: &mut Timing, findings: &mut Vec<String>) {
    println!("longest time between two acknowledgements of a partition, while it should be available:");
    println!("  {:14} {:>6} {:>9} {:>9}", "fault", "times", "median s", "longest s");
    for (name, gaps) in timing.stood_still(windows) {
        let (median, longest) = (gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
        let (median, longest) = (median.as_secs_f64(), longest.as_secs_f64());
        println!("  {name:14} {:>6} {median:>9.2} {longest:>9.2}", gaps.len());
    }
    println!("after the last fault: all responded after {:.1} s", timing.responsive_after().as_secs_f64());
    for (group, after) in timing.caught_up_after() {
        match after {
            Some(after) => println!("after the last fault: group {group} caught up after {:.1} s", after.as_secs_f64()),
            None => println!("after the last fault: group {group} never caught up"),
        }
        if after.is_none_or(|after| after > CAUGHT_UP_MAX) {
            findings.push(format!("group {group} did not catch up within {} s", CAUGHT_UP_MAX.as_secs()));
        }
    }
}

/// Microseconds of the clock that the histories use.
pub(crate) fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros());
    u64::try_from(since).expect("microseconds of some centuries")
}
