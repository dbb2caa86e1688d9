//! The topic `volume`: bulk data that librdkafka writes, and that librdkafka and the Java client compare byte for byte.

use crate::drills::cluster::Deployment;
use crate::drills::{DEADLINE, Outcome, ensure};
use crate::foreign;
use std::time::Duration;
use vltava_process::tail;

/// As in `cases/librdkafka/volume.py`.
pub const TOPIC: &str = "volume";
const PARTITIONS: u64 = 3;
const VALUE_BYTES: u64 = 10_000;
const MEGABYTE: u64 = 1_000_000;
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// A client that is slower than this has hung.
const BYTES_PER_SECOND_MIN: u64 = 2 * MEGABYTE;

pub struct Volume {
    /// The end offset of every partition.
    pub end: u64,
    /// The most that a broker may keep after the uploads: the local retention, and less than one more segment of each partition.
    local_bytes_max: u64,
}

impl Volume {
    /// Creates a tiered topic with a replica on every node, each of which retains `local_megabytes` of it.
    pub fn create(cluster: &mut Deployment, local_megabytes: u64) -> Outcome<Volume> {
        foreign::install()?;
        let retention = local_megabytes * MEGABYTE / PARTITIONS;
        let (segment, replicas) = ((retention / 8).max(SEGMENT_BYTES_MIN), cluster.nodes.len());
        cluster.run("head -c 16777216 /dev/urandom > pool")?;
        cluster.admin(&format!(
            "vltava topic create volume --partitions {PARTITIONS} --replication-factor {replicas} --config segment.bytes={segment} \
             --config remote.storage.enable=true --config local.retention.bytes={retention}"
        ))?;
        cluster.wait_healthy()?;
        Ok(Volume { end: 0, local_bytes_max: PARTITIONS * (retention + segment) })
    }

    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.end * PARTITIONS * VALUE_BYTES
    }

    pub fn write(&mut self, cluster: &Deployment, megabytes: u64) -> Outcome {
        let first = self.end;
        self.end += (megabytes * MEGABYTE).div_ceil(PARTITIONS * VALUE_BYTES);
        self.librdkafka(cluster, "write", first)
    }

    pub fn check_with_librdkafka(&self, cluster: &Deployment, first: u64) -> Outcome {
        self.librdkafka(cluster, "read", first)
    }

    pub fn check_with_java(&self, cluster: &Deployment) -> Outcome {
        self.run(cluster, &format!("java -XX:+UseSerialGC -Xmx256m -cp '{}' Volume {}", foreign::classpath(), self.end))
    }

    /// Waits until every broker is within its local retention. Returns the most bytes that one keeps.
    pub fn wait_tiered(&self, cluster: &mut Deployment) -> Outcome<u64> {
        cluster.wait("local retention", |cluster| {
            let bytes = Volume::local_bytes(cluster)?;
            ensure(bytes <= self.local_bytes_max, format!("a broker keeps {bytes} bytes")).map(|()| bytes)
        })
    }

    /// The size of the topic's segments on the broker that has the most.
    pub fn local_bytes(cluster: &Deployment) -> Outcome<u64> {
        let mut most = 0;
        for id in cluster.running() {
            let mut bytes = 0;
            for partition in 0..PARTITIONS {
                let files = std::fs::read_dir(cluster.site.directory.join(format!("data/{id}/volume-{partition}")))?;
                let segments = files.flatten().filter(|file| file.file_name().to_string_lossy().contains(".log"));
                bytes += segments.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>();
            }
            most = most.max(bytes);
        }
        Ok(most)
    }

    fn librdkafka(&self, cluster: &Deployment, mode: &str, first: u64) -> Outcome {
        let (python, script) = (foreign::python(), crate::home().join("cases/librdkafka/volume.py"));
        self.run(cluster, &format!("'{}' '{}' {mode} {first} {}", python.display(), script.display(), self.end))
    }

    fn run(&self, cluster: &Deployment, client: &str) -> Outcome {
        let mut process = cluster.spawn(&format!("BOOTSTRAP=$VLTAVA_BOOTSTRAP exec {client}"))?;
        let status = process.wait_for(DEADLINE + Duration::from_secs(self.bytes() / BYTES_PER_SECOND_MIN))?;
        ensure(status.success(), format!("`{client}` failed:\n{}", tail(&process.output())))
    }
}
