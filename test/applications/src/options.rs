//! The command line.

use crate::peers::Peer;
use crate::plan::{Plan, ROUND};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

/// The seeds of the basic test tier. Together they draw every value of every choice.
pub const GATE: Range<u64> = 0..ROUND;
/// How many seeds in a row may miss `--only` before the search ends.
const MISSES_MAX: usize = 20_000;

pub const USAGE: &str = "usage: vltava-applications [rate] [OPTIONS]

  rate                    compare concurrent processing with a serial loop
  --seed N | --seeds A..B these seeds; by default, those of the basic tier
  --count N [--from N]    fresh seeds
  --only NAME=VALUE       only seeds with this choice, such as api=process; repeatable
  --list                  print the seeds' choices instead of running them
  --jobs N                the most seeds at a time (40); fewer while the broker is slow
  --limit SECONDS         the time without progress that counts as a hang (180)
  --bin PATH              the vltava binary to start
  --kafka                 start Apache Kafka instead
  --compare               run only handovers, and each with Java's client and librdkafka too
  --bootstrap HOST:PORT   use a running cluster instead
  --kill-broker SECONDS   kill and restart the broker whenever it has run this long";

#[derive(Default)]
pub struct Options {
    pub plans: Vec<Plan>,
    pub is_rate: bool,
    pub is_list: bool,
    pub is_kafka: bool,
    pub compares: bool,
    pub jobs: usize,
    pub limit: Duration,
    pub binary: Option<PathBuf>,
    pub bootstrap: Option<String>,
    pub kill_interval: Option<Duration>,
}

impl Options {
    pub fn parse(arguments: &[String]) -> Option<Options> {
        let mut options = Options { jobs: 40, limit: Duration::from_secs(180), ..Options::default() };
        let (mut seeds, mut count, mut from, mut only) = (GATE, None, None, Vec::new());
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            match word.as_str() {
                "rate" => options.is_rate = true,
                "--kafka" if cfg!(feature = "kafka") => options.is_kafka = true,
                "--compare" if cfg!(feature = "kafka") => options.compares = true,
                "--list" => options.is_list = true,
                "--seed" => seeds = words.next()?.parse().ok().and_then(|it: u64| Some(it..it.checked_add(1)?))?,
                "--seeds" => {
                    seeds = words.next()?.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?))?
                }
                "--count" => count = Some(words.next()?.parse().ok()?),
                "--from" => from = Some(words.next()?.parse().ok()?),
                "--only" => only.push(words.next()?.split_once('=')?),
                "--jobs" => options.jobs = words.next()?.parse().ok().filter(|jobs| *jobs > 0)?,
                "--limit" => options.limit = Duration::from_secs(words.next()?.parse().ok()?),
                "--bin" => options.binary = Some(words.next()?.into()),
                "--bootstrap" => options.bootstrap = Some(words.next()?.clone()),
                "--kill-broker" => options.kill_interval = Some(Duration::from_secs(words.next()?.parse().ok()?)),
                _ => return None,
            }
        }
        if from.is_some() && count.is_none() || options.bootstrap.is_some() && options.kill_interval.is_some() {
            return None;
        }
        let mut plans = count.map_or(seeds, |_| from.unwrap_or_else(crate::now_ms)..u64::MAX).map(Plan::new);
        let is_wanted = |plan: &Plan| {
            only.iter().all(|(name, value)| plan.is(name, value)) && (!options.compares || Peer::can_run(plan))
        };
        let wanted = std::iter::from_fn(|| plans.by_ref().take(MISSES_MAX).find(is_wanted));
        Some(Options { plans: wanted.take(count.unwrap_or(usize::MAX)).collect(), ..options })
    }

    /// The command that repeats a seed on the same kind of cluster.
    pub fn repeat(&self, seed: u64) -> String {
        let mut line = format!("cargo xtask applications --seed {seed}");
        line.extend(self.is_kafka.then_some(" --kafka"));
        line.extend(self.compares.then_some(" --compare"));
        line.extend(self.binary.as_ref().map(|path| format!(" --bin {}", path.display())));
        line.extend(self.bootstrap.as_ref().map(|servers| format!(" --bootstrap {servers}")));
        line.extend(self.kill_interval.map(|interval| format!(" --kill-broker {}", interval.as_secs())));
        line
    }
}
