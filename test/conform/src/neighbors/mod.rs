//! Checks that brokers stay within their memory budget, serve legitimate heavy users, and protect a well-behaved client
//! from badly behaved ones.

mod brokers;
mod cgroup;
mod connection;
mod http;
mod memory;
mod neighbor;
mod offenders;
mod options;
mod report;
mod scenarios;
mod soak;
mod stability;
mod tls;
mod trial;
mod usage;

use crate::drills::{Outcome, ensure};
use brokers::Brokers;
use offenders::{Offender, Offense};
use options::{Options, USAGE};
use report::{HEADER, Report};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::Runtime;

pub fn run(arguments: &[String]) -> Result<(), String> {
    if arguments.iter().any(|argument| argument == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    let options = Options::parse(arguments)?;
    if options.list {
        offenders::ALL.iter().for_each(|offender| println!("{:20}{} {}", offender.name, offender.usual, offender.unit));
        scenarios::ALL.iter().for_each(|it| println!("{:20}{} {} ({})", it.name, it.size, it.unit, it.kind.label()));
        return Ok(());
    }
    let outcome = match options.soak {
        Some(duration) => soak::run(&options, duration),
        None => run_loads(&options),
    };
    outcome.map_err(|error| error.to_string())
}

fn run_loads(options: &Options) -> Outcome {
    let descriptors = raise_descriptor_limit();
    let singles = options.offenders.chunks(1).filter(|_| options.singly);
    let selections: Vec<&[&Offender]> = singles.chain(options.together.then_some(&options.offenders[..])).collect();
    let (mut runs, mut failed) = (0, 0);
    // Returns whether the run has passed.
    let mut print = |cluster: &mut Brokers, mut report: Report| {
        if runs == 0 {
            println!("{}\n\n{HEADER}", cluster.limit());
        }
        runs += 1;
        let has_passed = report.failures().is_empty();
        if !has_passed {
            failed += 1;
            report.seen.push(format!("logs in {}", cluster.keep_logs()));
        }
        println!("{report}");
        has_passed
    };
    for shards in options.shards.iter().copied() {
        for scenario in &options.scenarios {
            let mut cluster = Brokers::start_single(options, shards)?;
            let report = scenario.run(&mut cluster, shards)?;
            print(&mut cluster, report);
        }
        let mut reusable = None;
        for (selection, scale) in selections.iter().flat_map(|it| options.scales.iter().map(move |scale| (it, scale))) {
            let mut cluster = reusable.take().map_or_else(|| Brokers::start(options, shards, &[]), Ok)?;
            let mut offense = Offense::new(selection, *scale, descriptors, options.duration);
            let report = Report { name: offense.name(), size: offense.size(), shards, ..Report::default() };
            let report = trial::run(&mut cluster, &mut offense, report)?;
            if print(&mut cluster, report) && !offense.leaves_state() {
                reusable = Some(cluster);
            }
        }
    }
    ensure(failed == 0, format!("{failed} of {runs} runs failed"))
}

/// Returns the limit, which the brokers inherit.
fn raise_descriptor_limit() -> usize {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // If this is refused, the offenders are sized for the current limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

fn runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}
