//! The definitions of all settings, each with a description or the reason why it has no effect. Vltava's own settings
//! start with `vltava.` and belong in the file for their subject.

mod balancer;
mod client_metrics;
mod cluster;
mod group;
mod groups;
mod log;
mod non_broker;
mod security;
mod server;
mod tiering;
mod topic;

use super::definition::Definition;
pub use non_broker::NON_BROKER;

/// Configurations of the broker, by subject.
pub const BROKER: &[&[Definition]] =
    &[server::TABLE, log::TABLE, groups::TABLE, cluster::TABLE, balancer::TABLE, security::TABLE, tiering::TABLE];
pub const TOPIC: &[&[Definition]] = &[topic::TABLE];
pub const GROUP: &[&[Definition]] = &[group::TABLE];
pub const CLIENT_METRICS: &[&[Definition]] = &[client_metrics::TABLE];

const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const POLICIES: &[&str] = &["compact", "delete"];
const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];

// Reasons why a setting has no effect. The CLI, including older releases, matches the prefix.
const THREADS: &str = "Not active: Vltava uses one thread per core instead of this thread pool.";
const DISK_THREADS: &str = "Not active: each shard has its own threads for blocking disk I/O.";
const JVM: &str = "Not active: it is specific to the Java broker, its plugins or its metrics.";
const OAUTH_CLIENT: &str = "Not active: brokers do not obtain OAuth tokens, because nodes authenticate to each other with \
    SCRAM, PLAIN, GSSAPI or mTLS.";
const OAUTH_VALIDATOR: &str = "Not active: Vltava's OAuth token validation does not use this setting.";
const SECURITY_PLUGIN: &str = "Not active: Java plugins are not supported, and a listener rejects a custom one.";
const TWO_PHASES: &str = "Not active: two-phase commit (KIP-939) is not supported.";
const TIERING_PLUGIN: &str = "Not active: tiered storage is built in, and vltava.remote.storage.url enables it.";
const TIERING_INTERNALS: &str =
    "Not active: tiered storage sizes its own thread pools, queues, back-off and index cache.";
const COPY_LAG: &str = "Not active: a segment is uploaded as soon as it is closed and stable.";
const ASSIGNOR_THREADS: &str = "Not active: assignments are computed on the coordinator's shard.";
const STREAMS_ASSIGNOR: &str = "Not active: streams groups always use the sticky assignor, without rack awareness.";
const WARMUP: &str = "Not active: streams groups do not assign warm-up tasks.";
const RECORD_SIZE: &str = "Not active: produced batches are validated as a stream, with no limit per record.";
const CLEANER_RATE: &str = "Not active: compaction is not throttled.";
const PURGATORY: &str = "Not active: delayed requests are tracked per partition, so there is no purgatory to purge.";
const COORDINATOR_BATCHES: &str = "Not active: coordinators append without lingering and use built-in buffer limits.";
const CLEANER_IO: &str = "Not active: compaction uses fixed-size I/O buffers.";
const QUORUM: &str = "Not active: Vltava's metadata quorum does not use this setting.";
const REPLICATION: &str = "Not active: Vltava's replication does not use this setting.";
const DIRECTORIES: &str = "Not active: a failed log directory is reported as soon as a controller is available.";
const QUEUE: &str = "Not active: requests are queued per connection and limited by queued.max.request.bytes.";
