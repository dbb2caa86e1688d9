//! Runs the scenarios against both brokers, seed by seed, and reports the responses that differ.

use crate::differences::{Accepted, Difference, between};
use crate::peers::Peers;
use crate::random::Dice;
use crate::scenarios::{RELOADS, Scenario};
use crate::side::{Exchange, Side};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Restarting Kafka is slow, so only one of this many seeds runs the scenario that does it.
const SEEDS_BETWEEN_RESTARTS: u64 = 50;
/// How many exchanges before a difference its report shows.
const SHOWN_BEFORE: usize = 30;

pub struct Options {
    pub seconds: u64,
    pub from: u64,
    /// The maximum number of seeds.
    pub seeds: u64,
    /// The scenario to run; `None` runs all.
    pub scenario: Option<String>,
    /// Continues after a difference and counts each kind.
    pub keep_going: bool,
}

/// Runs scenarios until a limit is reached or, without `keep_going`, until responses differ. Returns how many passed.
pub fn run(
    command: &str,
    options: &Options,
    all: &[(&str, Scenario)],
    peers: &mut Peers,
    accepted: &[Accepted],
) -> Result<u64, String> {
    let scenarios: Vec<&(&str, Scenario)> =
        all.iter().filter(|(name, _)| options.scenario.as_ref().is_none_or(|wanted| wanted == name)).collect();
    if scenarios.is_empty() {
        let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
        return Err(format!("unknown scenario; choose from {}", names.join(", ")));
    }
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let mut passed = 0;
    let mut kinds: BTreeMap<String, (u64, String)> = BTreeMap::new();
    for seed in options.from..options.from.saturating_add(options.seeds) {
        for (name, scenario) in &scenarios {
            if Instant::now() > end {
                return summary(passed, &kinds);
            }
            let is_due = options.scenario.is_some() || seed % SEEDS_BETWEEN_RESTARTS == SEEDS_BETWEEN_RESTARTS - 1;
            if *name == RELOADS && !(is_due && peers.can_restart()) {
                continue;
            }
            match run_scenario(*scenario, name, seed, peers, accepted) {
                None => passed += 1,
                Some((kind, report)) => {
                    let report =
                        format!("{report}\nreplay: cargo xtask {command} --story {name} --from {seed} --seeds 1");
                    if !options.keep_going {
                        return Err(format!("{report}\n{passed} passed, 1 failed"));
                    }
                    let known = kinds.entry(kind).or_insert_with(|| {
                        println!("{report}\n");
                        (0, format!("--story {name} --from {seed}"))
                    });
                    known.0 += 1;
                }
            }
        }
    }
    summary(passed, &kinds)
}

fn summary(passed: u64, kinds: &BTreeMap<String, (u64, String)>) -> Result<u64, String> {
    if kinds.is_empty() {
        return Ok(passed);
    }
    let failed: u64 = kinds.values().map(|(count, _)| count).sum();
    let lines: Vec<String> =
        kinds.iter().map(|(kind, (count, replay))| format!("{count:6} {kind}   {replay}")).collect();
    Err(format!("{}\n{passed} passed, {failed} failed", lines.join("\n")))
}

/// Runs one scenario against both brokers concurrently. Returns the kind and the report of the first difference.
fn run_scenario(
    scenario: Scenario,
    name: &str,
    seed: u64,
    peers: &mut Peers,
    accepted: &[Accepted],
) -> Option<(String, String)> {
    // Keeps topic names unique, even if a seed runs twice against the same brokers.
    let salt = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |since| since.as_millis());
    let prefix = format!("{name}-{seed}-{:07}-", salt % 10_000_000);
    let run_on_side = |address: String, bucket, restarts| {
        let mut side = Side::new(&address, &prefix, restarts);
        side.bucket = bucket;
        scenario(&mut side, &mut Dice::new(seed));
        side.finish()
    };
    let [kafka, vltava] = std::thread::scope(|scope| {
        let (restarts, requested) = std::sync::mpsc::channel();
        let exchanges = [0, 1].map(|at| {
            let (address, restarts) = (peers.addresses[at].clone(), restarts.clone());
            let bucket = peers.buckets.as_ref().map(|buckets| buckets.directories()[at].clone());
            scope.spawn(move || run_on_side(address, bucket, restarts))
        });
        drop(restarts);
        // A side that waits keeps the channel open, so the second request has a deadline in case the other side failed.
        while let Ok((for_vltava, _first)) = requested.recv() {
            let _second = requested.recv_timeout(Duration::from_secs(300));
            peers.restart(for_vltava);
        }
        exchanges.map(|one| one.join().expect("a scenario does not panic"))
    });
    let at = kafka.iter().zip(&vltava).position(|(one, other)| {
        one.key != other.key || one.version != other.version || !between(one, other, accepted).is_empty()
    });
    if let Some(at) = at {
        let differences = between(&kafka[at], &vltava[at], accepted);
        return Some((kind(&kafka[at], &differences), report(name, seed, &kafka[..=at], &vltava[at], &differences)));
    }
    let (one, other) = (kafka.len(), vltava.len());
    (one != other).then(|| ("length".to_owned(), format!("{name} {seed}: {one} responses and {other}")))
}

/// Classifies a difference by its API key and its first field with both values.
fn kind(exchange: &Exchange, differences: &[Difference]) -> String {
    let Some(first) = differences.first() else { return format!("{} another request", exchange.key) };
    let short = |value: &str| value.chars().take(60).collect::<String>();
    format!("{} {} kafka {} vltava {}", exchange.key, first.path, short(&first.kafka), short(&first.vltava))
}

fn report(name: &str, seed: u64, exchanges: &[Exchange], ours: &Exchange, differences: &[Difference]) -> String {
    let (last, before) = exchanges.split_last().expect("a difference is in an exchange");
    let mut lines = vec![format!("scenario {name}, seed {seed}: after {} matching responses", before.len())];
    for exchange in &before[before.len().saturating_sub(SHOWN_BEFORE)..] {
        lines.push(format!("  {} v{} {}", exchange.key, exchange.version, clip(&exchange.request_text, 400)));
        lines.push(format!("    Vltava returned {}", clip(&format_response(exchange), 600)));
    }
    lines.push(format!("* {} v{} {}", last.key, last.version, clip(&last.request_text, 1500)));
    lines.push(format!("    Kafka returned {}", clip(&format_response(last), 4000)));
    for difference in differences.iter().take(12) {
        let Difference { place, kafka, vltava, .. } = difference;
        lines.push(format!("    {place}\n      kafka  {}\n      vltava {}", clip(kafka, 600), clip(vltava, 600)));
    }
    if differences.is_empty() {
        lines.push(format!("    the runs diverge: Vltava was sent {} v{}", ours.key, ours.version));
    }
    lines.join("\n")
}

fn format_response(exchange: &Exchange) -> String {
    let reply: Vec<String> = exchange.reply.iter().map(|fact| format!("{}={}", fact.place, fact.value)).collect();
    reply.join(" ")
}

fn clip(text: &str, length: usize) -> String {
    let text = text.replace(", unknown_tagged_fields: TaggedFields(None)", "");
    if text.chars().count() <= length { text } else { text.chars().take(length).chain("..".chars()).collect() }
}
