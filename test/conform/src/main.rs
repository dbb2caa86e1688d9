//! The command line for installing the clients and running drills, soak tests and external suites.

use conform_suite::chaos::{pauses, power_cuts};
use conform_suite::history::History;
use conform_suite::{chain, chaos, crash, drills, ensemble, foreign, neighbors, nodes, roundtrip, shared, takeover};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str = "usage: vltava-conform COMMAND

  install
      Install the third-party clients into target/foreign
  drills [NAME...] [OPTIONS]
      Run the manual's procedures under load; see drills --help
  tiered [NAME...] [OPTIONS]
      Run the long drills of tiered storage on MinIO; see tiered --help
  roundtrip [--lines N] [--seed N]
      Produce and consume generated data, and compare it
  crash [--rounds N] [--seed N]
      Kill and restart a broker under load
  chain [--minutes N | --seconds N] [--seed N]
      Test exactly-once processing while brokers and clients are killed
  chaos [--minutes N | --seconds N] [--seed N] [--nodes N] [--bin PATH]
        [--kafka CLASSPATH] [--migrated N] [--rate N]
      Inject process and network faults into a cluster; needs root. With
      --migrated, N nodes of a Kafka cluster run Vltava
  pauses [--systems vltava,kafka] [--faults kill,hang,drop,freeze,full,slow]
         [--seconds N] [--bin PATH] [--kafka CLASSPATH]
      Measure how long writes pause while one of three nodes is sick,
      observing each fault for at most N seconds (50); needs root
  power-cuts [--modes single,all,one-of-three] [--rounds N] [--seed N]
             [--file-system ext4|xfs] [--bin PATH] [--set KEY=VALUE]...
      Cut the power of nodes on loop devices under load, N times (200) in
      each mode, and verify what was acknowledged; needs root
  neighbors [OPTIONS]
      Run badly behaved clients against brokers with a memory budget; see
      neighbors --help
  takeover [--minutes N | --seconds N] [--nodes N] [--records N]
           [--kafka CLASSPATH]
      Migrate a Kafka cluster in place, then roll back
  ensemble [--kafka CLASSPATH] [--records N] [--seconds N]
      Migrate a Kafka 3.9 cluster, then inject ZooKeeper failures
  judge DIRECTORY
      Check the client histories that a failed run kept
  shared SUITE [--zookeeper HOST:PORT | --mixed kafka|vltava] [OPTIONS]
      Run an external conformance suite with OPTIONS. With --mixed, on Kafka
      and Vltava nodes under an active controller of that kind
  ctl DIRECTORY kill|stop|start|pause|resume ID
      Control a node of the cluster that `shared` started";

/// The options of our own commands.
const OPTIONS: [&str; 16] = [
    "--lines",
    "--records",
    "--seed",
    "--rounds",
    "--minutes",
    "--seconds",
    "--nodes",
    "--bin",
    "--kafka",
    "--migrated",
    "--rate",
    "--systems",
    "--faults",
    "--modes",
    "--file-system",
    "--set",
];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[String]) -> Result<(), String> {
    let (command, options) = arguments.split_first().ok_or(USAGE)?;
    if !matches!(command.as_str(), "drills" | "tiered" | "neighbors" | "shared") {
        if options.iter().any(|word| word == "--help") {
            println!("{USAGE}");
            return Ok(());
        }
        let is_unknown = |word: &&String| word.starts_with("--") && !OPTIONS.contains(&word.as_str());
        if let Some(word) = options.iter().find(is_unknown) {
            return Err(format!("unknown option {word}\n{USAGE}"));
        }
    }
    match command.as_str() {
        "install" => foreign::install().and_then(|()| foreign::install_confluent_client().map(drop)),
        "roundtrip" => {
            foreign::install()?;
            roundtrip::run(usize::try_from(option(options, "--lines", 1_000_000)?).map_err(|_| USAGE)?, seed(options)?)
        }
        "crash" => {
            foreign::install()?;
            crash::run(option(options, "--rounds", 50)?, seed(options)?)
        }
        "chain" => {
            let minutes = option(options, "--minutes", 10)?;
            chain::run(option(options, "--seconds", minutes.saturating_mul(60))?, seed(options)?)
        }
        "chaos" => chaos::run(&chaos_options(options)?, options),
        // `chaos` runs this inside its own namespaces.
        "chaos-inside" => chaos::run_inside(&chaos_options(options)?),
        "pauses" => pauses::run(&pause_options(options)?, options),
        "pauses-inside" => pauses::run_inside(&pause_options(options)?),
        "power-cuts" => power_cuts::run(&power_cut_options(options)?, options),
        "power-cuts-inside" => power_cuts::run_inside(&power_cut_options(options)?),
        "takeover" => {
            let minutes = option(options, "--minutes", 20)?;
            takeover::migrate_and_roll_back(&takeover::Options {
                nodes: nodes(options, 1)?,
                records: option(options, "--records", 1_000_000)?,
                seconds: option(options, "--seconds", minutes.saturating_mul(60))?,
                kafka: word(options, "--kafka")?,
            });
            Ok(())
        }
        "ensemble" => ensemble::run(&ensemble::Options {
            records: option(options, "--records", 1_000_000)?,
            away: Duration::from_secs(option(options, "--seconds", 120)?),
            kafka: word(options, "--kafka")?.map_or_else(foreign::install_kafka3, Ok)?,
        }),
        "drills" => drills::run(options),
        "tiered" => drills::run_tiered(options),
        "neighbors" => neighbors::run(options),
        "judge" => judge(options.first().ok_or(USAGE)?),
        "ctl" => match options {
            [directory, verb, id] => nodes::ctl(Path::new(directory), verb, id.parse().map_err(|_| USAGE)?),
            _ => Err(USAGE.to_owned()),
        },
        "shared" => {
            let (suite, options) = options.split_first().ok_or(USAGE)?;
            shared::run(suite, options)
        }
        _ => Err(USAGE.to_owned()),
    }
}

fn judge(directory: &str) -> Result<(), String> {
    let mut history = History::default();
    history.read_directory(Path::new(directory), |_| {})?;
    println!("{:?}", history.counts);
    let findings = history.judge();
    if findings.is_empty() { Ok(()) } else { Err(findings.to_string()) }
}

fn chaos_options(options: &[String]) -> Result<chaos::Options, String> {
    let minutes = option(options, "--minutes", 10)?;
    let nodes = nodes(options, 3)?;
    let migrated = word(options, "--migrated")?.map(|count| {
        let count = count.parse().ok().filter(|count| (1..nodes).contains(count));
        count.ok_or("--migrated takes at least 1 and fewer than --nodes")
    });
    let rate = Some(option(options, "--rate", chaos::DEFAULT_RATE)?).filter(|rate| *rate > 0);
    Ok(chaos::Options {
        migrated: migrated.transpose()?,
        rate: rate.ok_or("--rate takes at least 1")?,
        seconds: option(options, "--seconds", minutes.saturating_mul(60))?,
        seed: seed(options)?,
        nodes,
        binary: word(options, "--bin")?.map(PathBuf::from),
        kafka: word(options, "--kafka")?,
    })
}

fn pause_options(options: &[String]) -> Result<pauses::Options, String> {
    let (systems, faults) = (word(options, "--systems")?, word(options, "--faults")?);
    let mut selected = pauses::Options::select(systems.as_deref(), faults.as_deref())?;
    selected.limit = Duration::from_secs(option(options, "--seconds", selected.limit.as_secs())?);
    selected.binary = word(options, "--bin")?.map(PathBuf::from);
    selected.kafka = word(options, "--kafka")?;
    Ok(selected)
}

fn power_cut_options(options: &[String]) -> Result<power_cuts::Options, String> {
    let settings = (0..options.len()).filter(|at| options[*at] == "--set");
    Ok(power_cuts::Options {
        modes: power_cuts::Mode::select(word(options, "--modes")?.as_deref())?,
        rounds: option(options, "--rounds", 200)?,
        seed: seed(options)?,
        file_system: match word(options, "--file-system")?.as_deref() {
            None | Some("ext4") => power_cuts::FileSystem::Ext4,
            Some("xfs") => power_cuts::FileSystem::Xfs,
            Some(_) => return Err("--file-system takes ext4 or xfs".to_owned()),
        },
        binary: word(options, "--bin")?.map(PathBuf::from),
        settings: settings.map(|at| options.get(at + 1).cloned().ok_or(USAGE)).collect::<Result<_, _>>()?,
    })
}

fn nodes(options: &[String], default: u64) -> Result<usize, String> {
    let nodes = usize::try_from(option(options, "--nodes", default)?).unwrap_or(usize::MAX);
    if (1..=50).contains(&nodes) { Ok(nodes) } else { Err("--nodes takes 1 to 50".to_owned()) }
}

/// The word after `name`, if it is given.
fn word(options: &[String], name: &str) -> Result<Option<String>, String> {
    match options.iter().position(|option| option == name) {
        None => Ok(None),
        Some(at) => options.get(at + 1).cloned().map(Some).ok_or_else(|| USAGE.to_owned()),
    }
}

/// The number after `name`, or the default.
fn option(options: &[String], name: &str, default: u64) -> Result<u64, String> {
    match options.iter().position(|option| option == name) {
        None => Ok(default),
        Some(at) => options.get(at + 1).and_then(|value| value.parse().ok()).ok_or_else(|| USAGE.to_owned()),
    }
}

/// A fresh seed unless one is given; every report names it.
fn seed(options: &[String]) -> Result<u64, String> {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |since| since.as_millis());
    option(options, "--seed", u64::try_from(now % 1_000_000).expect("below a million"))
}
