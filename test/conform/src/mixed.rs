//! What the tests of clusters with both Kafka and Vltava nodes have in common: Kafka's releases, their JVMs and their logs.

use crate::foreign;
use std::fmt;
use std::path::Path;
use std::process::Command;

pub const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

/// These JVMs restart often and are lightly loaded, so their startup is most of their cost.
const JVM_OPTIONS: [&str; 8] = [
    "-Xmx384m",
    "-XX:+UseSerialGC",
    "-XX:TieredStopAtLevel=1",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
    "-XX:-PrintWarnings",
    "-Dorg.slf4j.simpleLogger.showDateTime=true",
    "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
];

/// Settings without which a Kafka node needs a larger heap, or gives up on a busy machine.
pub const KAFKA_SETTINGS: &str = "log.cleaner.dedupe.buffer.size=8388608
initial.broker.registration.timeout.ms=180000
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Implementation {
    Kafka,
    Vltava,
}

impl fmt::Display for Implementation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// An installed release of Apache Kafka that logs to standard error.
#[derive(Clone, Debug)]
pub struct Release {
    classpath: String,
}

impl Release {
    /// `version` is 3.9, 4.0, 4.3 or 4.4.
    pub fn install(version: &str) -> Result<Release, String> {
        Release::from_jars(&match version {
            "3.9" => foreign::install_kafka3()?,
            "4.0" => foreign::install_kafka40()?,
            "4.3" => foreign::install_kafka().map(|()| foreign::classpath())?,
            "4.4" => foreign::install_kafka44()?,
            _ => return Err(format!("Kafka {version} is not one of 3.9, 4.0, 4.3 and 4.4")),
        })
    }

    pub fn from_jars(jars: &str) -> Result<Release, String> {
        // SLF4J uses the first binding on the classpath.
        Ok(Release { classpath: format!("{}:{jars}", foreign::install_logger()?) })
    }

    /// The arguments of `java` that run a class.
    #[must_use]
    pub fn arguments<'own>(&'own self, class: &'own str) -> Vec<&'own str> {
        JVM_OPTIONS.into_iter().chain(["-cp", &self.classpath, class]).collect()
    }

    /// The shell command that runs a class.
    #[must_use]
    pub fn command_line(&self, class: &str) -> String {
        format!("java '{}'", self.arguments(class).join("' '"))
    }

    /// Formats the log directories of a configuration file.
    pub fn format(&self, config: &Path, options: &[String]) -> Result<(), String> {
        let mut tool = Command::new("java");
        tool.args(self.arguments("kafka.tools.StorageTool")).args(["format", "--cluster-id", CLUSTER_ID]);
        foreign::run(tool.args(options).arg("--config").arg(config))
    }
}

/// Fails if the log of node `id` reports a bug.
pub fn check_log(id: impl fmt::Display, log: &str) -> Result<(), String> {
    logged_fault(log).map_or(Ok(()), |line| Err(format!("node {id} logged a fault: {line}")))
}

/// The first line of a node's log that reports a bug: a panic of Vltava, a call of one of Kafka's fault handlers, or a record that
/// one of Kafka's coordinators cannot replay. Kafka keeps running after some of those.
fn logged_fault(log: &str) -> Option<&str> {
    let is_fault = |line: &str| {
        let is_handled = line.contains("Encountered ") && line.contains(" fault: ");
        line.contains(" ERROR ") && (is_handled || line.contains("Replaying record "))
    };
    log.lines().find(|line| line.contains("panicked at") || is_fault(line))
}

#[cfg(test)]
mod tests {
    use super::logged_fault;

    #[test]
    fn faults_are_found_and_routine_errors_are_not() {
        let routine = "[main] ERROR kafka.server.ReplicaManager - Encountered an error\n";
        assert_eq!(logged_fault(routine), None);
        for line in [
            "[raft] ERROR ProcessTerminatingFaultHandler - Encountered fatal fault: Unexpected error in raft IO thread",
            "[loader] ERROR LoggingFaultHandler - Encountered metadata loading fault: Error loading metadata log record",
            "[scheduler] ERROR CoordinatorLoaderImpl - Replaying record R from __consumer_offsets-1 failed.",
            "thread 'shard-0' panicked at src/lib.rs:1:1:",
        ] {
            assert_eq!(logged_fault(&format!("{routine}{line}\n")), Some(line));
        }
    }
}
