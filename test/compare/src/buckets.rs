//! Remote storage in local directories: Kafka's LocalTieredStorage, and Vltava's `file://` back end.

use conform::foreign::KAFKA44_VERSION;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const SHARED_SETTINGS: &str = "remote.log.manager.task.interval.ms=100 log.retention.check.interval.ms=100 \
    log.initial.task.delay.ms=100 remote.fetch.max.wait.ms=5000";
const PLUGIN_SETTINGS: &str = "remote.log.storage.system.enable=true \
    remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage \
    remote.log.metadata.manager.listener.name=PLAINTEXT rlmm.config.remote.log.metadata.topic.replication.factor=1 \
    rlmm.config.remote.log.metadata.topic.min.isr=1 rlmm.config.remote.log.metadata.topic.num.partitions=1";

pub struct Buckets {
    root: PathBuf,
    plugin: PathBuf,
}

impl Buckets {
    pub fn create() -> Result<Buckets, String> {
        let root = std::env::temp_dir().join(format!("vltava-compare-buckets-{}", std::process::id()));
        let buckets = Buckets { root, plugin: install_plugin()? };
        for directory in buckets.directories() {
            fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        }
        Ok(buckets)
    }

    /// Kafka's, then Vltava's.
    #[must_use]
    pub fn directories(&self) -> [PathBuf; 2] {
        ["kafka", "vltava"].map(|name| self.root.join(name))
    }

    /// Kafka's, then Vltava's.
    #[must_use]
    pub fn settings(&self) -> [Vec<String>; 2] {
        let [kafka, vltava] = self.directories();
        let mut for_kafka = Vec::from_iter(PLUGIN_SETTINGS.split(' ').map(str::to_owned));
        for_kafka.push(format!("remote.log.storage.manager.class.path={}", self.plugin.display()));
        for_kafka.push(format!("rsm.config.dir={}", kafka.display()));
        // Kafka has no grace period.
        let for_vltava = vec![
            format!("vltava.remote.storage.url=file://{}", vltava.display()),
            "vltava.remote.deletion.grace.ms=0".to_owned(),
        ];
        [for_kafka, for_vltava].map(|own| SHARED_SETTINGS.split(' ').map(str::to_owned).chain(own).collect())
    }
}

impl Drop for Buckets {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.root);
    }
}

/// Whether a directory has a segment's records below a path that contains `topic_id`. Both layouts call such files `*.log`.
#[must_use]
pub fn has_records(directory: &Path, topic_id: &str) -> bool {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).any(|path| {
        let is_segment = path.extension().is_some_and(|extension| extension == "log");
        is_segment && path.to_string_lossy().contains(topic_id) || has_records(&path, topic_id)
    })
}

/// Installs the jar with LocalTieredStorage into `target/foreign`, outside Kafka's classpath.
fn install_plugin() -> Result<PathBuf, String> {
    conform::foreign::install_kafka44()?;
    let program = std::env::current_exe().map_err(|error| format!("cannot locate this executable: {error}"))?;
    let cache = program.parent().expect("the executable is in a build directory").with_file_name("foreign");
    let jar = cache.join(format!("kafka-storage-{KAFKA44_VERSION}-test-fixtures.jar"));
    if jar.exists() {
        return Ok(jar);
    }
    let mut maven = Command::new("mvn");
    maven.args(["--quiet", "--batch-mode", "dependency:copy"]).current_dir(&cache);
    maven.arg(format!("-Dartifact=org.apache.kafka:kafka-storage:{KAFKA44_VERSION}:jar:test-fixtures"));
    match maven.arg(format!("-DoutputDirectory={}", cache.display())).status() {
        Ok(status) if status.success() => Ok(jar),
        Ok(status) => Err(format!("{maven:?} exited with {status}")),
        Err(error) => Err(format!("cannot start {maven:?}: {error}")),
    }
}
