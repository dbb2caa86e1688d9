//! The command line of the drills.

use super::Drill;
use std::collections::BTreeMap;
use std::path::PathBuf;

pub const USAGE: &str = "usage: cargo xtask drills [NAME...] [OPTIONS]
       cargo xtask tiered [NAME...] [OPTIONS]

  NAME                   run only the drills whose names start with this
  --list                 list the drills and the sections of the manual that they cover
  --quick                run only the selection of `cargo xtask test --nightly`
  --keep                 keep the transcripts, logs and data of drills that pass
  --baseline             in the live drills, first measure the client pauses of a rolling restart of Kafka alone
  --jobs N               drills to run at a time (2)
  --bin PATH             the binary to test
  --release COMMIT=PATH  the binary of an earlier release, instead of building it from git history; may be repeated
  --kafka CLASSPATH      the jars of Kafka 4, instead of those in target/foreign
  --kafka3 CLASSPATH     the jars of Kafka 3.9 and its ZooKeeper
  --megabytes N          the history of `tiered volume`, of which a tenth stays local (10000)
  --outage-seconds N     the length of the outage in `tiered outage` (300)";

#[derive(Clone, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Options {
    pub names: Vec<String>,
    pub list: bool,
    pub quick: bool,
    pub keep: bool,
    pub baseline: bool,
    pub jobs: usize,
    pub megabytes: u64,
    pub outage_seconds: u64,
    pub binary: Option<PathBuf>,
    pub releases: BTreeMap<String, PathBuf>,
    pub kafka: Option<String>,
    pub kafka3: Option<String>,
}

impl Options {
    pub fn parse(arguments: &[String]) -> Result<Options, String> {
        let mut options = Options { jobs: 2, megabytes: 10_000, outage_seconds: 300, ..Options::default() };
        let existing = |path: &str| std::fs::canonicalize(path).map_err(|error| format!("{path}: {error}"));
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{argument} needs a value\n{USAGE}"));
            match argument.as_str() {
                "--list" => options.list = true,
                "--keep" => options.keep = true,
                "--baseline" => options.baseline = true,
                "--quick" => options.quick = true,
                "--jobs" => {
                    let jobs = value()?.parse().ok().filter(|jobs| (1..=16).contains(jobs));
                    options.jobs = jobs.ok_or("--jobs takes 1 to 16")?;
                }
                "--megabytes" => {
                    let megabytes = value()?.parse().ok().filter(|megabytes| (100..=1_000_000).contains(megabytes));
                    options.megabytes = megabytes.ok_or("--megabytes takes 100 to 1000000")?;
                }
                "--outage-seconds" => {
                    let seconds = value()?.parse().ok().filter(|seconds| (1..=86_400).contains(seconds));
                    options.outage_seconds = seconds.ok_or("--outage-seconds takes 1 to 86400")?;
                }
                "--bin" => options.binary = Some(existing(value()?)?),
                "--release" => {
                    let (commit, path) = value()?.split_once('=').ok_or("--release takes COMMIT=PATH")?;
                    options.releases.insert(commit.to_owned(), existing(path)?);
                }
                "--kafka" => options.kafka = Some(value()?.clone()),
                "--kafka3" => options.kafka3 = Some(value()?.clone()),
                unknown if unknown.starts_with('-') => return Err(format!("unknown option {unknown}\n{USAGE}")),
                name => options.names.push(name.to_owned()),
            }
        }
        Ok(options)
    }

    #[must_use]
    pub fn selects(&self, drill: &Drill) -> bool {
        let is_named = self.names.is_empty() || self.names.iter().any(|name| drill.name.starts_with(name));
        is_named && (drill.is_quick || !self.quick)
    }
}
