//! The project's own commands: `cargo xtask COMMAND`. This file only finds the command; each has a module.

mod codegen;
mod dist;
mod test;
mod tidy;

use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask COMMAND [OPTIONS]

  tidy                     check rooms, arrows, generated code and house rules
  dist [--target TRIPLE]   a static program, a Debian package and what an image is built from, in target/dist-files
  codegen [--check]        write the messages' code from their schema, or check that it is fresh
  test [--no-foreign]      run every test and print how many passed
  roundtrip [--lines N]    a million lines through kcat and back by a group of three, byte-identical
  crash [--rounds N]       produce, kill -9, restart, verify: nothing lost, nothing twice
  chain [--minutes N]      transactions and copies of them under kill -9: amounts add up, each copy is exact
  chaos [--minutes N]      real nodes in network namespaces under random faults: nothing lost, nothing twice; needs root
  takeover [--kafka JARS]  a million records of Apache Kafka's there, 20 minutes of work, and back to it: all is equal
  ensemble --kafka JARS    a Kafka 3.9 with ZooKeeper, taken over; faults of both under load; then moved to the quorum
  drills [NAME...]         every procedure in the manual, on real processes under load: see test/conform/README.md
  bench [OPTIONS]          measure the release build: see test/bench/README.md
  compare [OPTIONS]        the same stories to Apache Kafka and to Vltava, answers side by side: see test/compare/README.md
  shared SUITE [OPTIONS]   a conformance suite outside of this repository, but for what is not built yet";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (command, options) = match arguments.split_first() {
        Some((command, options)) => (command.as_str(), options),
        None => ("", &[][..]),
    };
    let outcome = match command {
        "codegen" => codegen::run(options),
        "tidy" => tidy::run(options),
        "dist" => dist::run(options),
        "test" => test::run(options),
        "compare" => test::compare(options),
        "roundtrip" | "crash" | "chain" | "chaos" | "takeover" | "ensemble" | "drills" | "bench" | "shared" => {
            test::conform(command, options)
        }
        "" | "help" | "--help" => {
            println!("{USAGE}");
            Ok(())
        }
        unknown => Err(format!("unknown command {unknown:?}\n{USAGE}")),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

/// The root of the repository, whatever folder the command was started in.
fn root() -> std::path::PathBuf {
    let own = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().expect("xtask lies in the repository's root").to_path_buf()
}

/// Cargo as if somebody had typed it. What it tells the programs that it runs of themselves makes build scripts run again, and all that
/// stands on those is built anew.
fn cargo() -> std::process::Command {
    let mut cargo = std::process::Command::new(env!("CARGO"));
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            cargo.env_remove(name);
        }
    }
    cargo.current_dir(root());
    cargo
}
