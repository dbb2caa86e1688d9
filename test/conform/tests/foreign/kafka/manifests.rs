//! `vltava export`, `apply` and `diff` against Apache Kafka, whose brokers show a change long after its controller has accepted it.

use conform_suite::kafka::Kafka;
use std::process::Command;
use vltava_process::{DEADLINE, Process, poll, vltava};

const AUTHORIZER: [&str; 3] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "super.users=User:ANONYMOUS",
];
/// Kafka hides `super.users`, so the ACLs seem to lock the caller out.
const APPLY: &str = "apply cluster.yaml --allow lockout";
const DIFF: &str = "diff cluster.yaml --prune defaults --prune topics --prune config --prune users --prune quotas";

#[test]
#[ignore = "needs Kafka"]
fn an_export_recreates_a_cluster_with_an_authorizer() {
    check(&AUTHORIZER, &acls());
}

#[test]
#[ignore = "needs Kafka"]
fn an_export_recreates_a_cluster_without_an_authorizer() {
    check(&[], "");
}

fn check(settings: &[&str], acls: &str) {
    let source = Kafka::start(1, settings);
    write(&source, &format!("{}{acls}...\n", resources()));
    run(&source, APPLY);
    run(&source, DIFF);
    let export = run(&source, "export");
    assert_eq!(export.matches("partitions: 3").count(), 100, "{export}");
    assert_eq!(export.matches("producer_byte_rate").count(), 20, "{export}");
    assert_eq!(export.matches("principal").count(), acls.matches("principal").count(), "{export}");
    drop(source);

    let copy = Kafka::start(1, settings);
    write(&copy, &export);
    let mut interrupted =
        Process::spawn(&mut command(&copy, APPLY), copy.directory.join("apply.log")).expect("it starts");
    // The brokers have not yet caught up with the first changes.
    let has_begun = poll(DEADLINE, || run(&copy, "export --only defaults").contains("log.retention.ms").then_some(()));
    interrupted.kill();
    assert!(has_begun.is_some(), "{}", interrupted.output());
    run(&copy, APPLY);
    run(&copy, DIFF);
    assert_eq!(run(&copy, "export"), export);
}

fn resources() -> String {
    let topics = lines(100, |it| format!("  t{it}: {{partitions: 3, config: {{retention.ms: {}d}}}}\n", it + 1));
    let quotas = lines(20, |it| format!("  - {{user: u{it}, producer_byte_rate: {}MB}}\n", it + 1));
    format!(
        "defaults: {{log.retention.ms: 14d}}\nusers: {{alice: {{password: {{env: PASSWORD_ALICE}}}}}}\n\
         topics:\n{topics}quotas:\n{quotas}"
    )
}

fn acls() -> String {
    format!("acls:\n{}", lines(100, |it| format!("  - {{principal: u{it}, allow: read, topic: t{it}}}\n")))
}

fn lines(count: usize, line: fn(usize) -> String) -> String {
    (0..count).map(line).collect()
}

fn write(kafka: &Kafka, manifest: &str) {
    std::fs::write(kafka.directory.join("cluster.yaml"), manifest).expect("the directory is writable");
}

fn command(kafka: &Kafka, line: &str) -> Command {
    let mut command = vltava();
    command.args(line.split(' ')).args(["--bootstrap", &kafka.bootstrap]);
    command.env("PASSWORD_ALICE", "secret").current_dir(&kafka.directory);
    command
}

/// The standard output of a command that must succeed.
#[track_caller]
fn run(kafka: &Kafka, line: &str) -> String {
    let output = command(kafka, line).output().expect("the binary is built");
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{line}: {}\n{stdout}{stderr}", output.status);
    stdout.into_owned()
}
