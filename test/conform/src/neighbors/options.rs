//! The command line of `neighbors`.

use super::offenders::{self, Offender};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

pub const USAGE: &str = "usage: cargo xtask neighbors [OPTIONS]

Runs badly behaved clients beside a well-behaved one, against three brokers with 512 MiB each.

  --list            list the offenders and their usual sizes
  --only NAME,...   run only these offenders, singly unless --together is given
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
        let mut words = arguments.iter();
        while let Some(flag) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{flag} needs a value\n{USAGE}"));
            match flag.as_str() {
                "--list" => options.list = true,
                "--keep" => options.keep = true,
                "--together" => options.singly = false,
                "--without-budget" if has("--shards") => return Err("--without-budget excludes --shards".to_owned()),
                "--without-budget" => options.shards = vec![None],
                "--only" => {
                    options.offenders = value()?.split(',').map(offenders::find).collect::<Result<_, _>>()?;
                    options.together = has("--together");
                }
                "--shards" => options.shards = numbers(flag, value()?)?.into_iter().map(Some).collect(),
                "--scale" => options.scales = numbers(flag, value()?)?,
                "--seconds" => options.duration = Duration::from_secs(number(flag, value()?)?),
                "--soak" => options.soak = Some(Duration::from_secs(number::<u64>(flag, value()?)? * 60)),
                "--bin" => options.binary = Some(existing(value()?)?),
                "--cgroup" => options.cgroup = Some(existing(value()?)?),
                _ => return Err(format!("unknown option {flag}\n{USAGE}")),
            }
        }
        Ok(options)
    }
}

fn numbers(flag: &str, list: &str) -> Result<Vec<usize>, String> {
    list.split(',').map(|text| number(flag, text)).collect()
}

fn number<T: From<u16>>(flag: &str, text: &str) -> Result<T, String> {
    let number = u16::from_str(text).ok().filter(|number| *number > 0);
    number.map(T::from).ok_or_else(|| format!("{flag} takes numbers from 1 to 65535, not `{text}`"))
}
