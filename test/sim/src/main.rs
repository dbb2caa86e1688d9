//! `vltava-sim`: replays a seed, or runs many.

use sim_suite::regressions::{self, Regression};
use sim_suite::reseed::Candidates;
use sim_suite::search::{Search, run_all};
use sim_suite::{Coverage, Kind, MirrorPaths, Run, Seed};
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};

const USAGE: &str = "usage: vltava-sim [--kind KIND,...|all] [--threads N] [--marks] MODE
  --seed N [--trace | --log]             one seed
  --seeds A..B                           a range of seeds
  --seconds N | --count N [--from N]     fresh seeds, for each kind
  --minutes N [--from N]                 fresh seeds of all kinds, which share the time
  --regressions                          the seeds in seeds.txt that have coverage marks
  --known | --newest N                   all lines of seeds.txt, or the last N
  --reseed [--minutes N] [--from N]      replace the seeds in seeds.txt that no longer reach their marks
test/sim/README.md lists the kinds.";

const RESEED_DEFAULT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Mode {
    One(u64),
    Range(u64, u64),
    Seconds(u64),
    Count(usize),
    Search(Duration),
    Regressions,
    /// At most this many of the last lines of `seeds.txt`.
    Known(usize),
    Reseed(Duration),
}

struct Arguments {
    mode: Mode,
    /// Empty without `--kind`.
    kinds: Vec<Kind>,
    trace: bool,
    prints_marks: bool,
    /// The first fresh seed.
    from: u64,
    threads: NonZeroUsize,
}

fn arguments() -> Option<Arguments> {
    let (mut mode, mut kinds, mut from, mut threads) = (None, Vec::new(), seed_from_clock(), NonZeroUsize::MIN);
    let (mut trace, mut prints_marks, mut reseeds) = (false, false, false);
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        match word.as_str() {
            "--trace" => trace = true,
            "--log" => {
                trace = true;
                sim_suite::omit_messages();
            }
            "--marks" => prints_marks = true,
            "--seed" => mode = Some(Mode::One(words.next()?.parse().ok()?)),
            "--from" => from = words.next()?.parse().ok()?,
            "--threads" => threads = words.next()?.parse().ok()?,
            "--seconds" => mode = Some(Mode::Seconds(words.next()?.parse().ok()?)),
            "--count" => mode = Some(Mode::Count(words.next()?.parse().ok()?)),
            "--minutes" => {
                let minutes: f64 = words.next()?.parse().ok().filter(|minutes| *minutes > 0.0)?;
                mode = Some(Mode::Search(Duration::try_from_secs_f64(minutes * 60.0).ok()?));
            }
            "--regressions" => mode = Some(Mode::Regressions),
            "--known" => mode = Some(Mode::Known(usize::MAX)),
            "--newest" => mode = Some(Mode::Known(words.next()?.parse().ok()?)),
            "--reseed" => reseeds = true,
            "--kind" => {
                kinds = match words.next()?.as_str() {
                    "all" => Kind::ALL.map(|(kind, _)| kind).to_vec(),
                    names => names.split(',').map(Kind::parse).collect::<Option<_>>()?,
                }
            }
            "--seeds" => {
                let range = words.next()?;
                let (first, end) = range.split_once("..")?;
                mode = Some(Mode::Range(first.parse().ok()?, end.parse().ok()?));
            }
            _ => return None,
        }
    }
    let mode = match (reseeds, mode) {
        (false, mode) => mode.unwrap_or(Mode::Seconds(10)),
        (true, None) => Mode::Reseed(RESEED_DEFAULT),
        (true, Some(Mode::Search(duration))) => Mode::Reseed(duration),
        (true, Some(_)) => return None,
    };
    Some(Arguments { mode, kinds, trace, prints_marks, from, threads })
}

/// A seed derived from the clock, so that each run covers new ones.
fn seed_from_clock() -> u64 {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since_1970.as_secs() * 1_000_000
}

impl Arguments {
    /// Without `--kind`, each seed selects one.
    fn each_kind(&self) -> Vec<Option<Kind>> {
        if self.kinds.is_empty() { vec![None] } else { self.kinds.iter().copied().map(Some).collect() }
    }

    fn selects(&self, kind: Option<Kind>) -> bool {
        self.kinds.is_empty() || kind.is_some_and(|kind| self.kinds.contains(&kind))
    }

    fn search(&self, duration: Duration) -> Search {
        Search { first: self.from, duration, threads: self.threads }
    }
}

#[derive(Default)]
struct Tally {
    prints_marks: bool,
    passed: u64,
    failed: u64,
    coverage: Coverage,
    mirror: MirrorPaths,
}

impl Tally {
    fn count(&mut self, run: &Run) {
        if self.prints_marks {
            let marks = Vec::from_iter(run.marks.iter().copied()).join(",");
            println!("{} [{marks}] {:.2} s", run.seed, run.elapsed.as_secs_f64());
        }
        match &run.result {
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
    let mut tally = Tally { prints_marks: arguments.prints_marks, ..Tally::default() };
    let result = run(&mut tally, &arguments);
    if matches!(arguments.kinds[..], [kind] if kind.is_combined()) && tally.passed > 1 {
        println!("{}", tally.coverage);
    }
    if arguments.kinds == [Kind::Mirror] && tally.passed > 1 {
        println!("seeds by path: {:?}", tally.mirror);
    }
    println!("{} passed, {} failed", tally.passed, tally.failed);
    if let Err(error) = &result {
        eprintln!("{error}");
    }
    if result.is_ok() && tally.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(tally: &mut Tally, arguments: &Arguments) -> Result<(), String> {
    let from = arguments.from;
    match arguments.mode {
        Mode::One(number) => {
            arguments.each_kind().into_iter().for_each(|kind| replay(tally, Seed { number, kind }, arguments.trace));
        }
        Mode::Range(first, end) => run_kinds(tally, arguments, || first..end),
        Mode::Seconds(seconds) => run_kinds(tally, arguments, || {
            let end = Instant::now() + Duration::from_secs(seconds);
            (from..).take_while(move |_| Instant::now() < end)
        }),
        Mode::Count(count) => run_kinds(tally, arguments, || (from..).take(count)),
        Mode::Search(duration) => search(tally, arguments, duration),
        Mode::Regressions => run_regressions(tally, arguments, &marked(&regressions::load()?, arguments)),
        Mode::Known(count) => {
            let newest = regressions::load()?.into_iter().rev().filter(|line| arguments.selects(line.seed.kind));
            run_regressions(tally, arguments, &Vec::from_iter(newest.take(count)));
        }
        Mode::Reseed(duration) => reseed(tally, arguments, duration)?,
    }
    Ok(())
}

fn replay(tally: &mut Tally, seed: Seed, trace: bool) {
    let run = seed.run(!trace, trace);
    if let Ok(outcome) = &run.result {
        println!("{outcome:?}");
    }
    tally.count(&run);
}

fn run_kinds<I: Iterator<Item = u64> + Send>(tally: &mut Tally, arguments: &Arguments, numbers: impl Fn() -> I) {
    for kind in arguments.each_kind() {
        run_all(arguments.threads, numbers().map(|number| Seed { number, kind }), |run| tally.count(&run));
    }
}

fn search(tally: &mut Tally, arguments: &Arguments, duration: Duration) {
    let kinds = Vec::from_iter(Kind::ALL.map(|(kind, _)| Some(kind)).into_iter().filter(|it| arguments.selects(*it)));
    let mut counts: BTreeMap<Option<Kind>, (u64, u64, Duration)> = BTreeMap::new();
    arguments.search(duration).run(&kinds, |run| {
        let (passed, failed, elapsed) = counts.entry(run.seed.kind).or_default();
        *(if run.result.is_ok() { passed } else { failed }) += 1;
        *elapsed += run.elapsed;
        tally.count(&run);
        true
    });
    println!("{:<10} {:>7} {:>7} {:>8}   from seed {}", "kind", "passed", "failed", "seconds", arguments.from);
    for kind in kinds.into_iter().flatten() {
        let (passed, failed, elapsed) = counts.get(&Some(kind)).copied().unwrap_or_default();
        println!("{:<10} {passed:>7} {failed:>7} {:>8.1}", kind.name(), elapsed.as_secs_f64());
    }
}

fn marked(all: &[Regression], arguments: &Arguments) -> Vec<Regression> {
    all.iter().filter(|line| line.is_marked() && arguments.selects(line.seed.kind)).cloned().collect()
}

fn run_regressions(tally: &mut Tally, arguments: &Arguments, lines: &[Regression]) {
    run_all(arguments.threads, regressions::seeds(lines).into_iter(), |mut run| {
        regressions::judge(lines, &mut run);
        tally.count(&run);
    });
}

fn reseed(tally: &mut Tally, arguments: &Arguments, duration: Duration) -> Result<(), String> {
    let (before, mut candidates) = (regressions::load()?, Candidates::default());
    run_all(arguments.threads, regressions::seeds(&marked(&before, arguments)).into_iter(), |run| {
        tally.count(&run);
        candidates.add(&run);
    });
    arguments.search(duration).run(&Vec::from_iter(candidates.lacking_kinds(&before)), |run| {
        tally.count(&run);
        candidates.add(&run);
        candidates.lacking(&before).any(|line| line.seed.kind == run.seed.kind)
    });
    let mut after = before.clone();
    candidates.assign(&mut after);
    regressions::store(&after)?;
    after.iter().zip(&before).filter(|(new, old)| new != old).for_each(|(new, _)| println!("new seed: {new}"));
    let lacking = Vec::from_iter(candidates.lacking(&after).map(Regression::to_string));
    if lacking.is_empty() {
        return Ok(());
    }
    Err(format!(
        "no seed has reached the marks of these lines. Search longer with --kind and --minutes, and check that the \
         simulation can still cause their situations:\n{}",
        lacking.join("\n")
    ))
}
