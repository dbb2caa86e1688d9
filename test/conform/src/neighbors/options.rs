//! The command line of `neighbors`.

use super::offenders::{self, Offender};
use super::scenarios::{self, Kind, Scenario};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

pub const USAGE: &str = "usage: cargo xtask neighbors [OPTIONS]

Runs legitimate heavy users and badly behaved clients beside a well-behaved one, against brokers with 512 MiB each.
--together, --scale and --seconds apply to the offenders that run against three brokers.

  --list            list the loads and their usual sizes
  --only NAME,...   run only these loads, singly unless --together is given
  --legitimate      run only the legitimate users
  --kafka           run the legitimate users against Apache Kafka with a heap of 512 MiB
  --together        run the offenders only all at once
  --shards N,...    the shard counts of the brokers (2,16)
  --scale N,...     multiples of the usual sizes (1,10)
  --seconds N       how long an offender runs (8); one with a fixed amount of work gets up to three times that
  --soak MINUTES    instead, run light load with churn, and require flat memory and descriptors
  --bin PATH        the binary to test
  --without-budget  omit vltava.memory.bytes and vltava.shards, for a release that lacks them
  --cgroup DIR      create the brokers' cgroups there instead of in this process's own
  --keep            keep the logs of brokers that pass too";

#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Options {
    pub list: bool,
    pub offenders: Vec<&'static Offender>,
    pub scenarios: Vec<&'static Scenario>,
    pub kafka: bool,
    pub singly: bool,
    pub together: bool,
    /// `None` omits the settings of the budget.
    pub shards: Vec<Option<usize>>,
    pub scales: Vec<usize>,
    pub duration: Duration,
    pub soak: Option<Duration>,
    pub binary: Option<PathBuf>,
    pub cgroup: Option<PathBuf>,
    pub keep: bool,
}

impl Options {
    pub fn parse(arguments: &[String]) -> Result<Options, String> {
        let mut options = Options {
            list: false,
            offenders: offenders::ALL.iter().collect(),
            scenarios: scenarios::ALL.iter().collect(),
            kafka: false,
            singly: true,
            together: true,
            shards: vec![Some(2), Some(16)],
            scales: vec![1, 10],
            duration: Duration::from_secs(8),
            soak: None,
            binary: None,
            cgroup: None,
            keep: false,
        };
        let has = |flag| arguments.iter().any(|argument| argument == flag);
        let existing = |path: &str| std::fs::canonicalize(path).map_err(|error| format!("{path}: {error}"));
        let (mut words, mut only, mut is_legitimate_only) = (arguments.iter(), None, false);
        while let Some(flag) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{flag} needs a value\n{USAGE}"));
            match flag.as_str() {
                "--list" => options.list = true,
                "--keep" => options.keep = true,
                "--together" => options.singly = false,
                "--without-budget" if has("--shards") => return Err("--without-budget excludes --shards".to_owned()),
                "--without-budget" => options.shards = vec![None],
                "--only" => only = Some(Vec::from_iter(value()?.split(','))),
                "--legitimate" => is_legitimate_only = true,
                "--kafka" => (options.kafka, options.shards, is_legitimate_only) = (true, vec![None], true),
                "--shards" => options.shards = numbers(flag, value()?)?.into_iter().map(Some).collect(),
                "--scale" => options.scales = numbers(flag, value()?)?,
                "--seconds" => options.duration = Duration::from_secs(number(flag, value()?)?),
                "--soak" => options.soak = Some(Duration::from_secs(number::<u64>(flag, value()?)? * 60)),
                "--bin" => options.binary = Some(existing(value()?)?),
                "--cgroup" => options.cgroup = Some(existing(value()?)?),
                _ => return Err(format!("unknown option {flag}\n{USAGE}")),
            }
        }
        options.select(only.as_deref(), is_legitimate_only)?;
        if options.kafka
            && let Some(flag) = ["--bin", "--shards", "--cgroup"].into_iter().find(|flag| has(*flag))
        {
            return Err(format!("--kafka excludes {flag}"));
        }
        match ["--together", "--scale", "--seconds", "--soak"].into_iter().find(|flag| has(*flag)) {
            Some(flag) if options.offenders.is_empty() => Err(format!("{flag} does not apply to loads on one broker")),
            Some(_) | None => Ok(options),
        }
    }

    fn select(&mut self, only: Option<&[&str]>, is_legitimate_only: bool) -> Result<(), String> {
        let is_named = |name| only.is_none_or(|names| names.contains(&name));
        self.offenders.retain(|it| is_named(it.name) && !is_legitimate_only);
        self.scenarios
            .retain(|it| is_named(it.name) && self.singly && (it.kind == Kind::Legitimate || !is_legitimate_only));
        self.together = !self.singly || only.is_none() && !is_legitimate_only;
        let selected =
            Vec::from_iter(self.offenders.iter().map(|it| it.name).chain(self.scenarios.iter().map(|it| it.name)));
        match only.into_iter().flatten().find(|name| !selected.contains(name)) {
            Some(name) => Err(format!("there is no load `{name}` that runs with these options; see --list")),
            None => Ok(()),
        }
    }
}

fn numbers(flag: &str, list: &str) -> Result<Vec<usize>, String> {
    list.split(',').map(|text| number(flag, text)).collect()
}

fn number<T: From<u16>>(flag: &str, text: &str) -> Result<T, String> {
    let number = u16::from_str(text).ok().filter(|number| *number > 0);
    number.map(T::from).ok_or_else(|| format!("{flag} takes numbers from 1 to 65535, not `{text}`"))
}
