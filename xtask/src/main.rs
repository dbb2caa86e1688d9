//! Dispatches the project's commands: `cargo xtask COMMAND`.

mod codegen;
mod planted;
mod suites;
mod test;
mod tidy;

use std::process::{Command, ExitCode};

const USAGE: &str = "usage: cargo xtask COMMAND [OPTIONS]

  test [FILTER|OPTIONS]   run some tests, or a tier; see test --help
  sim [OPTIONS]           run simulation seeds, such as fresh ones for
                          --minutes N; see test/sim/README.md
  planted [NAME...]       count the seeds that find each planted bug
  fuzz [OPTIONS]          run the fuzz targets: --seconds N, or --case N
  applications [OPTIONS]  run generated applications of the Rust client; see
                          test/applications/README.md
  tidy                    check dependency rules, generated code and style
  codegen [--check]       generate the protocol messages from their schemas
  dist [--target TRIPLE]  build a binary, its archive, a Debian package and an
                          image context in target/dist-files
  bench [OPTIONS]         run benchmarks; see test/bench/README.md
  compare [OPTIONS]       compare with Apache Kafka; see test/compare/README.md

End-to-end suites; see test/conform/README.md:
  drills [NAME...]        run the manual's procedures under load
  tiered [NAME...]        run the long drills of tiered storage on MinIO
  roundtrip [--lines N]   produce and consume generated data, and compare it
  crash [--rounds N]      kill and restart a broker under load
  chain [--minutes N]     test exactly-once processing through kills
  chaos [--minutes N]     inject process and network faults; needs root
  pauses [OPTIONS]        measure write pauses with one sick node; needs root
  power-cuts [OPTIONS]    cut the power of nodes on loop devices; needs root
  neighbors [OPTIONS]     run badly behaved clients against a memory budget
  takeover [OPTIONS]      migrate a Kafka cluster in place, then roll back
  ensemble [OPTIONS]      migrate Kafka 3.9, then inject ZooKeeper failures
  shared SUITE [OPTIONS]  run an external conformance suite";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (command, options) = match arguments.split_first() {
        Some((command, options)) => (command.as_str(), options),
        None => ("", &[][..]),
    };
    let outcome = match command {
        "codegen" => codegen::run(options),
        "tidy" => tidy::run(options),
        "dist" => execute("dist", crate::command(root().join("packaging/release")).arg("--local").args(options)),
        "test" => test::run(options),
        "sim" => suites::sim(options),
        "planted" => planted::run(options),
        "fuzz" => suites::fuzz(options),
        "applications" => suites::applications(options),
        "compare" => suites::compare(options),
        "bench" => suites::bench(options),
        "roundtrip" | "crash" | "chain" | "chaos" | "pauses" | "takeover" | "ensemble" | "drills" | "tiered"
        | "power-cuts" | "neighbors" | "shared" => suites::conform(command, options),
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

/// The root of the repository, whichever directory the command was started in.
fn root() -> std::path::PathBuf {
    let own = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().expect("xtask is in the repository's root").to_path_buf()
}

/// The directory of the dev profile's binaries, of which xtask is one.
fn binaries() -> Result<std::path::PathBuf, String> {
    let mut directory = std::env::current_exe().map_err(|error| format!("cannot locate xtask: {error}"))?;
    directory.pop();
    Ok(directory)
}

fn cargo() -> Command {
    command(env!("CARGO"))
}

/// A command that runs in the root, without the variables that cargo set for xtask: they would make build scripts rerun.
fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command.current_dir(root());
    command
}

fn execute(name: &str, command: &mut Command) -> Result<(), String> {
    let status =
        command.status().map_err(|error| format!("cannot start {}: {error}", command.get_program().display()))?;
    if status.success() { Ok(()) } else { Err(format!("`{name}` failed ({status})")) }
}
