//! `cargo xtask test`: the test tiers, or the tests that match a filter.

mod filter;
mod step;

use step::Tally;

const USAGE: &str = "usage: cargo xtask test [--foreign | --only-foreign | --nightly | --long] [--list]
       cargo xtask test FILTER [TEST OPTIONS]

  FILTER          only tests whose path contains FILTER; compiles nothing else.
                  Further options, such as --ignored, go to the test executables
  (no option)     the basic tier, which needs only Rust and a C compiler
  --foreign       the basic tier, then third-party clients, Kafka, ZooKeeper,
                  Kerberos, browser tests and some drills; with an optimized
                  broker, its exhaustive tests and the simulation's fixed seeds
  --only-foreign  the same without the basic tier
  --nightly       the quick drills, deployments, takeovers, the client against
                  Kafka, and the simulator's own tests
  --long          all drills, comparisons with Kafka and soak tests; takes hours
  --list          print the commands instead of running them

CONTRIBUTING.md says what each tier needs.";

/// Shell commands. A failure in `setup` ends the run; all other steps run regardless of failures.
struct Tier {
    setup: &'static [&'static str],
    foreground: &'static [&'static str],
    background: &'static [&'static str],
}

const BUILD: &str = "cargo build --workspace --bins --tests --examples";
const BUILD_BROKER: &str = "cargo build --workspace --bin vltava";
const INSTALL_CLIENTS: &str = r#""$BIN"/vltava-conform install"#;

/// A command with `$flag` before each of the broker's test modules that are too slow without optimization.
macro_rules! with_exhaustive {
    ($command:literal, $flag:literal) => {
        concat!(
            $command,
            $flag,
            " matrices::",
            $flag,
            " damage_matrix::",
            $flag,
            " repair::",
            $flag,
            " balancer::",
            $flag,
            " clocks::"
        )
    };
}

// The first two tiers have fixed seeds, so that a failure points at the change under test.
const BASIC: Tier = Tier {
    setup: &[BUILD],
    // The tests of real processes wait for most of their time, so several share a core.
    foreground: &[
        "cargo test --workspace --exclude vltava-broker --exclude vltava-sim --no-fail-fast -- --skip simulation:: --skip ten_thousand_partitions --skip requests_just_below_the_limits --test-threads ${RUST_TEST_THREADS:-6}",
        r#""$BIN"/vltava-applications"#,
    ],
    // Selecting `vltava` too keeps the features of the build above.
    background: &[
        with_exhaustive!("cargo test --quiet -p vltava -p vltava-broker --test suite --", " --skip"),
        "cargo test --quiet -p vltava -p vltava-broker -p vltava-sim --lib --no-fail-fast -- --skip cluster::",
        "cargo test --quiet --workspace --lib --test suite --no-fail-fast -- simulation::",
        r#""$BIN"/vltava-sim --kind calm,kill,power,full,bad,kafka,sasl,schemas,memory,local,exact,groups,tiered,liveness --seeds 1..2"#,
        r#""$BIN"/vltava-fuzz --seconds ${VLTAVA_FUZZ_SECONDS:-10} --from 1000000"#,
    ],
};

const FOREIGN: Tier = Tier {
    setup: &[BUILD, INSTALL_CLIENTS],
    foreground: &[
        r#""$BIN"/vltava-conform drills --quick --jobs 4 self-healing restore-from-bucket rolling-restart replace-disks mirror-standby-region secure-new damage-bit-rot tutorial"#,
        r#""$BIN"/vltava-conform drills defaults"#,
        "cargo test --workspace --test foreign -- --ignored --skip kafka:: --skip takeover:: --skip bucket:: --skip zookeeper::mistakes:: --skip sasl:: --skip oracle:: --skip registry_speed --skip the_rust_example --test-threads 2",
        r#""$BIN"/vltava-compare --seconds ${VLTAVA_COMPARE_SECONDS:-30}"#,
        "cargo test --quiet --workspace --lib -- --ignored key_stores kerberos",
        "cargo test --workspace --test foreign -- --ignored sasl:: --skip oracle",
        // In the quick build, these need the cores for themselves to stay within their time limits.
        "cargo test --workspace --test commands -- ten_thousand_partitions requests_just_below_the_limits --test-threads 1",
        r#"test/conform/mirror/run "$BIN"/vltava slow-remote-reads"#,
        r#"test/console/run "$BIN"/vltava"#,
    ],
    // Most faults are found by clusters, so their seeds get most of the time.
    background: &[
        with_exhaustive!("cargo test --quiet --profile sim -p vltava-broker -p vltava-sim --test suite --", ""),
        "cargo xtask sim --known --threads 2",
        "cargo xtask sim --kind calm,kill,power,full,bad,kafka,sasl,schemas,memory,local --seeds 0..8 --threads 2",
        "cargo xtask sim --kind tiered --seeds 0..60 --threads 2",
        "cargo xtask sim --kind liveness --seeds 0..30 --threads 2",
        "cargo xtask sim --kind mirror --seeds 0..12 --threads 2",
        "cargo xtask sim --kind combined --seeds 0..20 --threads 2",
    ],
};

// The gate has two cores, which the tiers above keep busy: whatever is added to them must replace something.
const NIGHTLY: Tier = Tier {
    setup: &[BUILD, INSTALL_CLIENTS],
    foreground: &[
        r#""$BIN"/vltava-conform drills --quick --jobs 4"#,
        "cargo test --workspace --test foreign -- --ignored bucket:: zookeeper::mistakes:: --test-threads 2",
        // The tests that start Kafka run apart, so that its JVMs do not make the others miss deadlines.
        "cargo test --workspace --test foreign -- --ignored kafka:: takeover:: --test-threads 2",
        r#""$BIN"/vltava-applications --kafka --jobs 20"#,
        r#""$BIN"/vltava-compare tiered --seeds 1"#,
        "test/deploy/run",
    ],
    background: &["cargo test --quiet --profile sim -p vltava-sim --lib --test seeds"],
};

const LONG: Tier = Tier {
    setup: &[BUILD, INSTALL_CLIENTS, "cargo build --release", "cargo build --release --package vltava-sim"],
    foreground: &[
        "cargo xtask drills --baseline",
        "cargo xtask tiered --bin target/release/vltava",
        "cargo test --workspace --test commands -- --ignored kafka::",
        "cargo test --workspace --test foreign -- --ignored sasl::oracle:: monitoring::oracle:: --test-threads 1",
        "cargo test --workspace --test foreign -- --ignored the_rust_example",
        "shell/server/tests/suite/tls/stores/oracle.sh target/foreign/java/jars",
        "cargo xtask compare --seconds 1800",
        "cargo xtask compare tiered --seconds 600",
        "cargo xtask compare directories --minutes 60",
        "cargo xtask compare legacy --seeds 20",
        "test/conform/old_clients/run target/release/vltava",
        "test/conform/mirror/run target/release/vltava",
        "test/deploy/systemd/run target/release/vltava",
        "cargo xtask takeover",
        "cargo xtask ensemble",
        "cargo xtask applications --bin target/release/vltava --count 2000",
        "cargo xtask applications --bin target/release/vltava --count 200 --only api=process --kill-broker 10",
        "cargo xtask applications --kafka --count 200 --only api=process --kill-broker 20",
        "cargo xtask applications rate --bin target/release/vltava",
        "cargo xtask roundtrip",
        "cargo xtask crash",
        "cargo xtask power-cuts --bin target/release/vltava",
        "cargo xtask power-cuts --bin target/release/vltava --file-system xfs --rounds 50",
        "cargo xtask chain",
        "cargo xtask pauses --bin target/release/vltava",
        "cargo xtask neighbors --bin target/release/vltava",
        "cargo xtask neighbors --bin target/release/vltava --soak 60",
        "cargo xtask neighbors --kafka",
        "cargo xtask chaos",
        "cargo xtask chaos --migrated 1 --minutes 30 --rate 60",
        "cargo xtask chaos --migrated 2 --minutes 30 --rate 60",
        r#"cargo xtask shared "${SHARED_CONFORMANCE:-../shared/conformance/run}" --mixed kafka"#,
        r#"cargo xtask shared "${SHARED_CONFORMANCE:-../shared/conformance/run}" --mixed vltava"#,
        "cargo xtask bench --rounds 1 --size 0.01 --warm-up 0",
        "cargo xtask bench --only tiered --rounds 1 --size 0.2",
        "test/console/install && node test/console/bench.js target/release/vltava",
    ],
    background: &[
        "cargo test --quiet --workspace --lib -- --ignored simulation::",
        "VLTAVA_FUZZ_CASES=100000 cargo test --workspace --bin vltava kafka::tests",
        r#""$BIN"/vltava-fuzz --seconds 600"#,
        "cargo xtask sim --known",
        r#""$BIN"/../release/vltava-sim --seeds 0..1000"#,
        r#""$BIN"/../release/vltava-sim --kind calm,kill,power,full,bad,cluster,exact,zookeeper,rights,kafka,sasl,schemas,memory,local,groups,tiered,combined,balancer,liveness --seconds 400"#,
        r#""$BIN"/../release/vltava-sim --kind combined --count 2000"#,
        r#""$BIN"/../release/vltava-sim --kind damage --count 1000"#,
        r#""$BIN"/../release/vltava-sim --kind headers --count 1000"#,
        r#""$BIN"/../release/vltava-sim --kind liveness --count 2000"#,
        r#""$BIN"/../release/vltava-sim --kind mirror --count 2000"#,
        "cargo xtask planted",
    ],
};

pub fn run(options: &[String]) -> Result<(), String> {
    match options.first() {
        Some(filter) if !filter.starts_with('-') => run_matching(filter, options),
        _ => run_tiers(options),
    }
}

fn run_matching(filter: &str, arguments: &[String]) -> Result<(), String> {
    // The executables are chosen by one filter, and each must report what it ran.
    let is_second_filter = arguments.get(1).is_some_and(|argument| !argument.starts_with('-'));
    if is_second_filter || arguments.iter().any(|argument| argument == "--" || argument == "--list") {
        return Err(USAGE.to_owned());
    }
    let mut sum = Tally::default();
    for line in filter::commands(&crate::tidy::source::load(&crate::root())?, filter) {
        // These tests start the broker's binary, which is not among their dependencies.
        if line.contains("vltava-conform") || line.contains("vltava-compare") {
            crate::execute(BUILD_BROKER, &mut step::shell(BUILD_BROKER, "0")?)?;
        }
        println!("== {line} -- {}", arguments.join(" "));
        let mut command = step::shell(&format!(r#"{line} --no-fail-fast -- "$@""#), "0")?;
        command.arg("sh").args(arguments);
        let tally = step::run(command, &mut |line| println!("{line}"))?;
        sum.failed_steps.extend((tally.failed > 0).then_some(line));
        sum.add(tally);
    }
    if sum.passed + sum.failed + sum.skipped == 0 {
        return Err(format!("no test matches {filter:?}; tests that need third-party software run with --ignored"));
    }
    report(&sum)
}

fn run_tiers(options: &[String]) -> Result<(), String> {
    let (list, options): (Vec<_>, Vec<_>) = options.iter().map(String::as_str).partition(|option| *option == "--list");
    let tiers: &[Tier] = match options[..] {
        [] | ["--no-foreign"] => &[BASIC],
        ["--foreign"] => &[BASIC, FOREIGN],
        ["--only-foreign"] => &[FOREIGN],
        ["--nightly"] => &[NIGHTLY],
        ["--long"] => &[LONG],
        _ => return Err(USAGE.to_owned()),
    };
    if !list.is_empty() {
        let steps = tiers.iter().flat_map(|tier| [tier.setup, tier.foreground, tier.background]).flatten();
        steps.for_each(|line| println!("{line}"));
        return Ok(());
    }
    let mut sum = Tally::default();
    for tier in tiers {
        for line in tier.setup {
            println!("== {line}");
            let started = std::time::Instant::now();
            crate::execute(line, &mut step::shell(line, "0")?)?;
            println!("== took {} s: {line}", started.elapsed().as_secs());
        }
        sum.add(step::run_both(tier.foreground, tier.background)?);
    }
    report(&sum)
}

fn report(sum: &Tally) -> Result<(), String> {
    sum.excerpts.iter().for_each(|line| println!("== failed: {line}"));
    println!("{} passed, {} failed, {} skipped", sum.passed, sum.failed, sum.skipped);
    if sum.failed == 0 { Ok(()) } else { Err(format!("these steps failed:\n{}", sum.failed_steps.join("\n"))) }
}
