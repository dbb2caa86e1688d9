//! The command line of `cargo xtask compare`.

use compare_suite::peers::Peers;
use compare_suite::run::{self, Options};
use compare_suite::{differences, directories, scenarios};
use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask compare [OPTIONS]
       cargo xtask compare tiered [OPTIONS]        (tiered storage; always starts both brokers)
       cargo xtask compare legacy [OPTIONS]        (the versions that Kafka 4 removed, against Kafka 3.9)
       cargo xtask compare directories [OPTIONS]   (see `directories --help`)

  --seconds N       how long to run (default: 60)
  --from N          the first seed (default: 0)
  --seeds N         run this many seeds, without a time limit
  --story NAME      run only this scenario
  --go-on           continue after a difference, and count each kind
  --kafka ADDRESS   use a running Apache Kafka instead of starting one
  --vltava ADDRESS  use a running Vltava instead of starting one";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let result = match arguments.split_first() {
        Some((command, options)) if command == "directories" => directories::run(options),
        Some((command, options)) if command == "tiered" => run_tiered(options),
        Some((command, options)) if command == "legacy" => run_legacy(options),
        _ => run_scenarios(&arguments),
    };
    match result {
        Ok(passed) => {
            println!("{passed} passed, 0 failed");
            ExitCode::SUCCESS
        }
        Err(message) => {
            println!("{message}");
            ExitCode::FAILURE
        }
    }
}

fn run_scenarios(arguments: &[String]) -> Result<u64, String> {
    let (options, kafka, vltava) = parse(arguments)?;
    let accepted = differences::accepted()?;
    run::run("compare", &options, &scenarios::SCENARIOS, &mut Peers::start(kafka, vltava), &accepted)
}

fn run_legacy(arguments: &[String]) -> Result<u64, String> {
    let (options, kafka, vltava) = parse(arguments)?;
    let accepted = differences::accepted()?;
    run::run(
        "compare legacy",
        &options,
        &scenarios::legacy::SCENARIOS,
        &mut Peers::start_legacy(kafka, vltava),
        &accepted,
    )
}

fn run_tiered(arguments: &[String]) -> Result<u64, String> {
    let (options, None, None) = parse(arguments)? else { return Err(USAGE.to_owned()) };
    let accepted = differences::accepted()?;
    run::run("compare tiered", &options, &scenarios::tiered::SCENARIOS, &mut Peers::start_tiered()?, &accepted)
}

type Parsed = (Options, Option<String>, Option<String>);

fn parse(arguments: &[String]) -> Result<Parsed, String> {
    let mut options = Options { seconds: 60, from: 0, seeds: u64::MAX, scenario: None, keep_going: false };
    let (mut kafka, mut vltava) = (None, None);
    let mut words = arguments.iter();
    while let Some(word) = words.next() {
        if word == "--go-on" {
            options.keep_going = true;
            continue;
        }
        let value = words.next().ok_or(USAGE)?;
        let number = || value.parse::<u64>().map_err(|_| format!("{word} takes a number, not {value:?}\n{USAGE}"));
        match word.as_str() {
            "--seconds" => options.seconds = number()?,
            "--from" => options.from = number()?,
            "--seeds" => (options.seeds, options.seconds) = (number()?, u64::from(u32::MAX)),
            "--story" => options.scenario = Some(value.clone()),
            "--kafka" => kafka = Some(value.clone()),
            "--vltava" => vltava = Some(value.clone()),
            _ => return Err(USAGE.to_owned()),
        }
    }
    Ok((options, kafka, vltava))
}
