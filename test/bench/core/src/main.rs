//! Counts the instructions, allocations, messages and fetches of the core's produce, replication and fetch paths.
//!
//! The brokers run in one thread on a simulated clock, so the counts do not depend on other load.

mod callgrind;
mod cluster;
mod shapes;
mod workload;

use std::path::Path;
use std::process::ExitCode;
use workload::{Consumers, Workload};

const USAGE: &str = "usage: cargo xtask bench instructions [PATH[:SHARDS]]...
PATH is produce, replication, fetch or fetch-sessionless";
const DEFAULT_CASES: [&str; 7] =
    ["produce", "replication", "fetch", "fetch-sessionless", "fetch:2", "fetch:8", "fetch:32"];
const REQUESTS: u64 = 2_000;
const PROFILES: &str = "target/bench/callgrind";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match Vec::from_iter(arguments.iter().map(String::as_str)).as_slice() {
        ["--run", case] => run(case),
        ["--run-shape", case] => shapes::run(case),
        ["shapes", cases @ ..] => shapes::report(cases, Path::new(PROFILES)),
        ["instructions"] => report(&DEFAULT_CASES),
        ["instructions", cases @ ..] => report(cases),
        _ => Err(USAGE.to_owned()),
    };
    result.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Returns the number of data shards, the replication factor and the consumers.
fn parse(case: &str) -> Result<(u16, u16, Consumers), String> {
    let (path, shards) = case.split_once(':').unwrap_or((case, "1"));
    let shards = shards.parse().ok().filter(|shards| (1..=64).contains(shards)).ok_or(USAGE)?;
    match path {
        "produce" => Ok((shards, 1, Consumers::None)),
        "replication" => Ok((shards, 3, Consumers::None)),
        "fetch" => Ok((shards, 3, Consumers::WithSessions)),
        "fetch-sessionless" => Ok((shards, 3, Consumers::WithoutSessions)),
        _ => Err(USAGE.to_owned()),
    }
}

fn report(cases: &[&str]) -> Result<(), String> {
    cases.iter().try_for_each(|case| parse(case).map(drop))?;
    println!(
        "| Per record | Instructions | Allocations | Messages between shards | Follower fetches | Consumer fetches |"
    );
    println!("|---|---|---|---|---|---|");
    for case in cases {
        let (output, profile) = callgrind::run(&["--run", case], &Path::new(PROFILES).join(case))?;
        let counts = output.split_whitespace().map(str::parse).collect::<Result<Vec<f64>, _>>();
        let Ok(&[records, messages, follower, consumer]) = counts.as_deref() else {
            return Err(format!("unexpected output: {output}"));
        };
        let [instructions, allocations, messages, follower, consumer] =
            [profile.instructions as f64, profile.allocations as f64, messages, follower, consumer]
                .map(|it| it / records);
        println!("| `{case}` | {instructions:.0} | {allocations:.1} | {messages:.2} | {follower:.2} | {consumer:.2} |");
    }
    Ok(())
}

fn run(case: &str) -> Result<(), String> {
    let (shards, replicas, consumers) = parse(case)?;
    let [records, messages, follower, consumer] = measure(&mut Workload::start(shards, replicas, consumers), REQUESTS);
    println!("{records} {messages} {follower} {consumer}");
    Ok(())
}

/// Returns the records, the messages between shards, and the fetches of followers and of consumers.
fn measure(workload: &mut Workload, requests: u64) -> [u64; 4] {
    let counts = |it: &Workload| {
        [it.acknowledged, it.cluster.counts.shard_messages, it.cluster.counts.follower_fetches, it.consumer_fetches]
    };
    let before = counts(workload);
    callgrind::start();
    workload.run(requests);
    let after = counts(workload);
    std::array::from_fn(|index| after[index] - before[index])
}
