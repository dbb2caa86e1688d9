//! Runs one of the long suites, against the release build unless the options name another binary.

use crate::{cargo, command, execute};

pub fn compare(options: &[String]) -> Result<(), String> {
    if !options.iter().any(|option| option == "--vltava") {
        build_release()?;
    }
    execute("compare", cargo().args(["run", "--quiet", "--release", "--package", "vltava-compare", "--"]).args(options))
}

pub fn conform(name: &str, options: &[String]) -> Result<(), String> {
    let has = |flag: &str| options.iter().any(|option| option == flag);
    // Only chaos can run Kafka instead of Vltava. The other commands run both.
    let is_kafka_alone = name == "chaos" && has("--kafka") && !has("--migrated");
    if !has("--bin") && !is_kafka_alone {
        build_release()?;
    }
    execute(
        name,
        cargo().args(["run", "--quiet", "--release", "--package", "vltava-conform", "--", name]).args(options),
    )
}

pub fn bench(options: &[String]) -> Result<(), String> {
    execute("bench", command("python3").arg("test/bench/main.py").args(options))
}

fn build_release() -> Result<(), String> {
    execute("cargo build --release", cargo().args(["build", "--release", "--package", "vltava"]))
}
