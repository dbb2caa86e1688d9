//! Builds and runs the correctness suites. All share the quick build, except for the simulator.

use crate::{binaries, cargo, command, execute};

pub const BUILD_SIM: &str = "cargo build --profile sim --package vltava-sim";

pub fn applications(options: &[String]) -> Result<(), String> {
    let needs_broker = !["--bin", "--bootstrap", "--kafka", "--list"].iter().any(|flag| has(options, flag));
    run("vltava-applications", needs_broker, &[], options)
}

pub fn compare(options: &[String]) -> Result<(), String> {
    run("vltava-compare", !has(options, "--vltava"), &[], options)
}

pub fn conform(name: &str, options: &[String]) -> Result<(), String> {
    // Only chaos can run Kafka instead of Vltava. The other commands run both.
    let is_kafka_alone = name == "chaos" && has(options, "--kafka") && !has(options, "--migrated");
    run("vltava-conform", !has(options, "--bin") && !is_kafka_alone, &[name], options)
}

pub fn sim(options: &[String]) -> Result<(), String> {
    execute(BUILD_SIM, cargo().args(BUILD_SIM.split(' ').skip(1)))?;
    execute("vltava-sim", command(binaries()?.with_file_name("sim").join("vltava-sim")).args(options))
}

pub fn fuzz(options: &[String]) -> Result<(), String> {
    run("vltava-fuzz", false, &[], options)
}

pub fn bench(options: &[String]) -> Result<(), String> {
    if options.first().is_some_and(|first| first == "instructions" || first == "shapes") {
        // Selecting `vltava` too gives the dependencies the features of a release build, which they then share.
        let packages = ["--package", "vltava", "--package", "vltava-bench-core"];
        let mut run = cargo();
        run.args(["build", "--release", "--bin", "vltava-bench-core"]).args(packages);
        execute("cargo build", &mut run)?;
        return execute(
            "bench",
            command(binaries()?.with_file_name("release").join("vltava-bench-core")).args(options),
        );
    }
    execute("bench", command("python3").arg("test/bench/main.py").args(options))
}

fn has(options: &[String], flag: &str) -> bool {
    options.iter().any(|option| option == flag)
}

fn run(suite: &str, needs_broker: bool, subcommand: &[&str], options: &[String]) -> Result<(), String> {
    // `--workspace` resolves the same features as the tests do; `--package` would compile everything again.
    let mut build = cargo();
    build.args(["build", "--workspace", "--bin", suite]);
    if needs_broker {
        build.args(["--bin", "vltava"]);
    }
    execute("cargo build", &mut build)?;
    execute(suite, command(binaries()?.join(suite)).args(subcommand).args(options))
}
