//! Third-party clients produce, evolve a schema and consume, each step through another node's schema registry.

mod runner;
mod serializers;

use conform_suite::{case, foreign, home};
use runner::CaseRunner;
use std::process::Command;
use std::time::Instant;

const GUIDE: &str = include_str!("../../../../../docs/schemas.md");

#[test]
#[ignore = "needs third-party clients"]
fn clients_evolve_their_schemas() {
    let cases = cases().expect("the clients can be installed");
    let (runner, mut problems) = (CaseRunner::start("clients"), Vec::new());
    for (topic, case) in cases {
        let start = Instant::now();
        problems.extend(runner.run(topic, case).err());
        println!("{topic}: {:.1?}", start.elapsed());
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

/// Each case with its topic. Node.js also reads Python's topics, so the order matters.
fn cases() -> Result<Vec<(&'static str, Command)>, String> {
    foreign::install()?;
    let python = |name: &str, arguments: &[&str]| {
        let mut command = case::command(&format!("registry/{name}"));
        command.args(arguments);
        command
    };
    let classpath = format!("{}:{}", foreign::install_confluent_client()?, foreign::classpath());
    let source = home().join("cases/registry/FlinkClient.java");
    let mut cases = vec![
        ("python-avro", python("with_avro.py", &["prefix"])),
        ("python-header", python("with_avro.py", &["header"])),
        ("python-latest", python("with_avro.py", &["latest"])),
        ("python-json", python("with_json.py", &[])),
        ("python-protobuf", python("with_protobuf.py", &["descriptor"])),
        ("python-protobuf-text", python("with_protobuf.py", &["text"])),
        ("protoc", python("with_protoc.py", &[])),
        ("java", case::java(&classpath, &source.to_string_lossy())),
    ];
    match foreign::install_node_registry()? {
        Some(modules) => {
            let mut node = Command::new("node");
            node.arg(home().join("cases/registry/serializers.js")).env("NODE_PATH", modules);
            cases.push(("node", node));
        }
        None => vltava_process::skip("npm is not installed"),
    }
    match foreign::install_franz_registry()? {
        Some(program) => cases.push(("go", Command::new(program))),
        None => vltava_process::skip("Go is not installed"),
    }
    Ok(cases)
}

#[test]
#[ignore = "builds third-party crates"]
fn the_rust_example_evolves_its_schema() {
    let program = foreign::build_registry_example().expect("the example builds");
    let runner = CaseRunner::start("rust");
    runner.run("rust", Command::new(program)).unwrap_or_else(|output| panic!("{output}"));
}

#[test]
fn the_guide_shows_code_that_the_cases_run() {
    for (language, source) in [
        ("Python", include_str!("../../../cases/registry/fixture.py")),
        ("Java", include_str!("../../../cases/registry/FlinkClient.java")),
        ("Node.js", include_str!("../../../cases/registry/serializers.js")),
        ("Go", include_str!("../../../clients/go/registry/main.go")),
        ("Rust", include_str!("../../../clients/rust/src/main.rs")),
    ] {
        let row = GUIDE.lines().find(|line| line.starts_with(&format!("| {language} |"))).expect("it has a row");
        let call = row.rsplit('`').nth(1).expect("the row ends with code");
        assert!(source.contains(call), "the {language} case does not call {call}");
    }
}
