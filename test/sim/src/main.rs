//! `vltava-sim`: replays a seed, or runs many.

use sim_suite::{Coverage, Failed, Kind, MirrorPaths, Outcome, attempt, known_seeds};
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant, SystemTime};

const USAGE: &str = "usage: vltava-sim [--kind KIND,...|all] \
    (--seed N [--trace | --log] | --seeds A..B | (--seconds N | --count N) [--from N] | --known | --newest N) [--threads N]
test/sim/README.md lists the kinds.";

#[derive(Clone, Copy)]
enum Mode {
    One(u64),
    Range(u64, u64),
    Seconds(u64),
    Count(usize),
    /// At most this many of the last seeds in `seeds.txt`.
    Known(usize),
}

struct Arguments {
    mode: Mode,
    /// With `None`, the seed selects a kind.
    kinds: Vec<Option<Kind>>,
    trace: bool,
    /// The first seed of `--seconds` or `--count`, instead of one derived from the clock.
    from: Option<u64>,
    threads: NonZeroUsize,
}

fn arguments() -> Option<Arguments> {
    let (mut mode, mut kinds, mut trace, mut from) = (Mode::Seconds(10), vec![None], false, None);
    let mut threads = NonZeroUsize::MIN;
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--trace" => trace = true,
            "--log" => {
                trace = true;
                sim_suite::omit_messages();
            }
            "--seed" => mode = Mode::One(words.next()?.parse().ok()?),
            "--from" => from = Some(words.next()?.parse().ok()?),
            "--threads" => threads = words.next()?.parse().ok()?,
            "--seconds" => mode = Mode::Seconds(words.next()?.parse().ok()?),
            "--count" => mode = Mode::Count(words.next()?.parse().ok()?),
            "--known" => mode = Mode::Known(usize::MAX),
            "--newest" => mode = Mode::Known(words.next()?.parse().ok()?),
            "--kind" => {
                kinds = match words.next()?.as_str() {
                    "all" => Kind::ALL.map(|(kind, _)| Some(kind)).to_vec(),
                    names => names.split(',').map(|name| Kind::parse(name).map(Some)).collect::<Option<_>>()?,
                }
            }
            "--seeds" => {
                let range = words.next()?;
                let (first, end) = range.split_once("..")?;
                mode = Mode::Range(first.parse().ok()?, end.parse().ok()?);
            }
            _ => return None,
        }
    }
    Some(Arguments { mode, kinds, trace, from, threads })
}

#[derive(Default)]
struct Tally {
    passed: u64,
    failed: u64,
    coverage: Coverage,
    mirror: MirrorPaths,
}

impl Tally {
    fn count(&mut self, result: &Result<Outcome, Failed>) {
        match result {
            Ok(outcome) => {
                self.passed += 1;
                self.coverage.add(outcome.overlaps);
                self.mirror.merge(&outcome.counts.mirror);
            }
            Err(failed) => {
                self.failed += 1;
                println!("{}", failed.line());
            }
        }
    }
}

fn main() -> ExitCode {
    let Some(arguments) = arguments() else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    let mut tally = Tally::default();
    arguments.kinds.iter().for_each(|kind| run_kind(&mut tally, &arguments, *kind));
    if matches!(arguments.kinds[..], [Some(kind)] if kind.is_combined()) && tally.passed > 1 {
        println!("{}", tally.coverage);
    }
    if arguments.kinds == [Some(Kind::Mirror)] && tally.passed > 1 {
        println!("seeds by path: {:?}", tally.mirror);
    }
    println!("{} passed, {} failed", tally.passed, tally.failed);
    if tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_kind(tally: &mut Tally, arguments: &Arguments, kind: Option<Kind>) {
    let fresh = (arguments.from.unwrap_or_else(seed_from_clock)..).map(|seed| (seed, kind));
    match arguments.mode {
        Mode::One(seed) => {
            let result = attempt(seed, kind, !arguments.trace, arguments.trace);
            if let Ok(outcome) = &result {
                println!("{outcome:?}");
            }
            tally.count(&result);
        }
        Mode::Range(first, end) => run_all(tally, arguments, (first..end).map(|seed| (seed, kind))),
        Mode::Seconds(seconds) => {
            let end = Instant::now() + Duration::from_secs(seconds);
            run_all(tally, arguments, fresh.take_while(|_| Instant::now() < end));
        }
        Mode::Count(count) => run_all(tally, arguments, fresh.take(count)),
        Mode::Known(count) => {
            let newest = known_seeds().into_iter().rev().filter(|it| kind.is_none() || it.1 == kind);
            run_all(tally, arguments, newest.take(count));
        }
    }
}

/// A seed derived from the clock, so that each run covers new ones.
fn seed_from_clock() -> u64 {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since_1970.as_secs() * 1_000_000
}

/// Every 16th seed runs twice, to check determinism.
fn run_all(tally: &mut Tally, arguments: &Arguments, seeds: impl Iterator<Item = (u64, Option<Kind>)> + Send) {
    let (seeds, (sender, results)) = (Mutex::new(seeds), mpsc::channel());
    let next = || seeds.lock().expect("drawing a seed does not panic").next();
    std::thread::scope(|scope| {
        for sender in std::iter::repeat_n(sender, arguments.threads.get()) {
            scope.spawn(move || {
                while let Some((seed, kind)) = next() {
                    let result = attempt(seed, kind, seed.is_multiple_of(16), false);
                    sender.send(result).expect("the results are read until every thread has ended");
                }
            });
        }
        results.iter().for_each(|result| tally.count(&result));
    });
}
