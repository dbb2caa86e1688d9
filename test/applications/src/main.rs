//! Generates applications of the Rust client from seeds, runs them against a broker, and judges their histories.

mod application;
mod cluster;
mod director;
mod history;
mod options;
mod oracle;
mod peers;
mod plan;
mod rate;
mod records;

use cluster::Cluster;
use director::Site;
use options::{Options, USAGE};
use oracle::Violations;
use peers::Peer;
use plan::Plan;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::{fs, thread};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let result = match arguments.split_first() {
        Some((first, rest)) if first == "member" => application::run(rest).map(|()| true),
        _ => Options::parse(&arguments).ok_or(USAGE.into()).and_then(|options| run(&options)),
    };
    let has_passed = result.inspect_err(|error| eprintln!("{error}")).unwrap_or(false);
    if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(options: &Options) -> Result<bool> {
    if options.plans.is_empty() {
        return Err("no seed matches; --list shows the choices".into());
    }
    if options.is_list {
        options.plans.iter().for_each(|plan| println!("{}{plan}", plan.seed));
        return Ok(true);
    }
    let prefix = format!("vltava-applications-{}-{}", std::process::id(), now_ms() % 1_000_000);
    let directory = std::env::temp_dir().join(&prefix);
    fs::create_dir(&directory)?;
    let peers = Vec::new();
    #[cfg(feature = "kafka")]
    let peers = if options.compares { Peer::install(&directory)? } else { peers };
    let (cluster, bootstrap) = Cluster::start(options, &directory)?;
    let site = Site {
        bootstrap,
        prefix,
        peers,
        limit: options.limit,
        kills_broker: options.kill_interval.is_some(),
        next_start: std::time::Instant::now().into(),
    };
    let result = match options.is_rate {
        true => runtime().block_on(rate::run(&site)).map(|()| drop(cluster)).map(|()| true),
        false => run_seeds(options, &site, cluster, &directory),
    };
    let _ = fs::remove_dir_all(if matches!(result, Ok(true)) { directory } else { directory.join("data") });
    result
}

fn run_seeds(options: &Options, site: &Site, mut cluster: Cluster, directory: &Path) -> Result<bool> {
    let [next, passed, overloaded] = [0; 3].map(AtomicUsize::new);
    let job = || {
        while let Some(plan) = options.plans.get(next.fetch_add(1, Relaxed)) {
            match run_seed(site, plan, &directory.join(plan.seed.to_string())) {
                Ok(history) => {
                    passed.fetch_add(1, Relaxed);
                    overloaded.fetch_add(history.contains(director::OVERLOADED).into(), Relaxed);
                }
                Err(why) => println!("FAILED: {}\n   {plan}\n    {why}", options.repeat(plan.seed)),
            }
        }
    };
    println!("{} seeds from {}", options.plans.len(), options.plans[0].seed);
    thread::scope(|scope| -> Result {
        let jobs = Vec::from_iter((0..options.jobs).map(|_| scope.spawn(job)));
        let finished = || jobs.iter().all(|job| job.is_finished()).then_some(());
        while options.kill_interval.is_some_and(|interval| vltava_process::poll(interval, finished).is_none()) {
            cluster.kill_and_restart()?;
            println!("killed and restarted the broker");
        }
        Ok(())
    })?;
    let (passed, overloaded) = (passed.into_inner(), overloaded.into_inner());
    if overloaded > 0 {
        println!("{overloaded} seeds were allowed to repeat records, because the machine stalled; lower --jobs");
    }
    println!("{passed} passed, {} failed", options.plans.len() - passed);
    Ok(passed == options.plans.len())
}

/// Returns the history of a seed that passes.
fn run_seed(site: &Site, plan: &Plan, path: &Path) -> Result<String> {
    let history = runtime().block_on(director::run(site, plan, None, path))?;
    let violations = oracle::judge(plan, &history);
    if !site.peers.is_empty() {
        let theirs = site.peers.iter().map(|peer| run_peer(site, plan, peer, &path.with_extension(peer.name)));
        let theirs = theirs.collect::<Result<String>>()?;
        let scenario = ["fault", "api", "group.protocol"].map(|name| plan.get(name)).join(" ");
        println!("{} {}: ours {}{theirs}", plan.seed, scenario.trim_end(), summary(&violations));
    }
    conclude(&violations, path).map(|()| history)
}

/// Another client's violations are results. Only a worker that does not finish fails the seed.
fn run_peer(site: &Site, plan: &Plan, peer: &Peer, path: &Path) -> Result<String> {
    let mut violations = oracle::judge(plan, &runtime().block_on(director::run(site, plan, Some(peer), path))?);
    let result = format!("; {} {}", peer.name, summary(&violations));
    violations.retain(|class, _| ["error", "hang"].contains(class));
    conclude(&violations, path).map(|()| result)
}

fn summary(violations: &Violations) -> String {
    let classes = Vec::from_iter(violations.iter().map(|(class, (count, _))| format!("{class} ({count})")));
    if classes.is_empty() { "safe".to_owned() } else { classes.join(", ") }
}

/// Keeps only a history with violations.
fn conclude(violations: &Violations, path: &Path) -> Result {
    if violations.is_empty() {
        return Ok(fs::remove_file(path)?);
    }
    let lines = violations.iter().map(|(class, (count, first))| format!("{class} ({count}): {first}\n    "));
    Err(format!("{}history: {}", String::from_iter(lines), path.display()).into())
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("descriptors are available")
}

fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs() * 1000 + u64::from(time.subsec_millis()))
}
