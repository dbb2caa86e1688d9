//! Kafka's own tools, run in one long-lived JVM.

use super::comparison::Outcome;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// The main class of each tool, relative to `org.apache.kafka.tools` if it starts with a dot.
pub const CLASSES: [(&str, &str); 23] = [
    ("kafka-acls", ".AclCommand"),
    ("kafka-broker-api-versions", ".BrokerApiVersionsCommand"),
    ("kafka-cluster", ".ClusterTool"),
    ("kafka-configs", "kafka.admin.ConfigCommand"),
    ("kafka-console-consumer", ".consumer.ConsoleConsumer"),
    ("kafka-console-producer", ".ConsoleProducer"),
    ("kafka-console-share-consumer", ".consumer.ConsoleShareConsumer"),
    ("kafka-consumer-groups", ".consumer.group.ConsumerGroupCommand"),
    ("kafka-consumer-perf-test", ".ConsumerPerformance"),
    ("kafka-delete-records", ".DeleteRecordsCommand"),
    ("kafka-features", ".FeatureCommand"),
    ("kafka-get-offsets", ".GetOffsetShell"),
    ("kafka-groups", ".GroupsCommand"),
    ("kafka-leader-election", ".LeaderElectionCommand"),
    ("kafka-log-dirs", ".LogDirsCommand"),
    ("kafka-metadata-quorum", ".MetadataQuorumCommand"),
    ("kafka-producer-perf-test", ".ProducerPerformance"),
    ("kafka-reassign-partitions", ".reassign.ReassignPartitionsCommand"),
    ("kafka-share-groups", ".consumer.group.ShareGroupCommand"),
    ("kafka-storage", "kafka.tools.StorageTool"),
    ("kafka-streams-groups", ".streams.StreamsGroupCommand"),
    ("kafka-topics", ".TopicCommand"),
    ("kafka-transactions", ".TransactionsCommand"),
];

pub struct Jvm {
    directory: PathBuf,
    classpath: String,
    process: Option<Child>,
}

impl Jvm {
    pub fn new() -> Jvm {
        let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let jars = std::env::var_os("KAFKA_JARS").map_or(temporary.join("../foreign/java/jars"), PathBuf::from);
        assert!(jars.is_dir(), "run `cargo xtask test --foreign` once to install Kafka's jars, or set KAFKA_JARS");
        let directory = temporary.join(format!("kafka-tools-{}", std::process::id()));
        let classpath = format!("{}:{}/*", directory.display(), jars.display());
        let mut javac = Command::new("javac");
        javac.args(["-Xlint:all,-path", "-Werror", "-proc:none", "-cp", &classpath, "-d"]).arg(&directory);
        let compiled = javac.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/commands/kafka/ToolRunner.java")).status();
        assert!(compiled.expect("a JDK is installed").success());
        Jvm { directory, classpath, process: None }
    }

    pub fn run(&mut self, words: &[String], input: &str) -> Outcome {
        let (_, class) = CLASSES.iter().find(|(tool, _)| *tool == words[0]).expect("the tool is known");
        let package = if class.starts_with('.') { "org.apache.kafka.tools" } else { "" };
        // The cases give a broker's address, from which only Vltava's tools bootstrap with this option.
        let arguments =
            words[1..].join("\0").replace("--bootstrap-controller", "--bootstrap-server").replace("\0-C\0", "\0-b\0");
        for (name, content) in [("arguments", arguments.as_str()), ("stdin", input)] {
            std::fs::write(self.directory.join(name), content).expect("the directory is writable");
        }
        let process = self.process.get_or_insert_with(|| {
            let mut java = Command::new("java");
            java.args([
                "-XX:TieredStopAtLevel=1",
                "-XX:+UseSerialGC",
                "-Xmx512m",
                "-Duser.timezone=UTC",
                "-Duser.language=en",
            ]);
            java.args(["-cp", &self.classpath, "ToolRunner"]).arg(&self.directory);
            java.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a JDK is installed")
        });
        writeln!(process.stdin.as_mut().expect("it is a pipe"), "{package}{class}").expect("the JVM is running");
        let succeeded = match BufReader::new(process.stdout.as_mut().expect("it is a pipe")).lines().next() {
            Some(code) => code.expect("it is text") == "0",
            // The argument parser of kafka-cluster ends the JVM.
            None => self.process.take().is_some_and(|mut process| process.wait().is_ok_and(|status| status.success())),
        };
        let read = |name| std::fs::read(self.directory.join(name)).expect("the runner wrote it");
        Outcome::new(succeeded, &read("stdout"), &read("stderr"))
    }
}

impl Drop for Jvm {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
        let _ = std::fs::remove_dir_all(&self.directory);
    }
}
