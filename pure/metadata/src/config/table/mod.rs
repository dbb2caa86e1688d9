//! The definitions of all settings, each with a description or the reason why it has no effect. Vltava's own settings
//! start with `vltava.` and belong in the file for their subject.

mod balancer;
mod client_metrics;
mod cluster;
mod conditions;
mod group;
mod groups;
mod log;
mod non_broker;
mod schema_registry;
mod security;
mod server;
mod tiering;
mod topic;

use super::ResourceKind;
use super::definition::{Definition, Impact, Reason, long};
pub use non_broker::NON_BROKER;
pub use topic::{DERIVED_SYNONYMS, SYNONYMS};

/// Configurations of the broker, by subject.
pub const BROKER: &[&[Definition]] = &[
    server::TABLE,
    log::TABLE,
    topic::DERIVED,
    groups::TABLE,
    cluster::TABLE,
    balancer::TABLE,
    conditions::TABLE,
    security::TABLE,
    tiering::TABLE,
    schema_registry::TABLE,
];

pub const fn of(resource: ResourceKind) -> &'static [&'static [Definition]] {
    match resource {
        ResourceKind::Broker => BROKER,
        ResourceKind::Topic => &[topic::TABLE],
        ResourceKind::Group => &[group::TABLE],
        ResourceKind::ClientMetrics => &[client_metrics::TABLE],
        ResourceKind::BrokerLogger => &[],
    }
}

/// Settings of Kafka 3.9 that 4.0 removed. They are not accepted, but a migration must report them.
pub const REMOVED: &[(ResourceKind, Definition)] = &[
    (
        ResourceKind::Broker,
        long("log.message.timestamp.difference.max.ms", "9223372036854775807").inactive(TIMESTAMP_DIFFERENCE),
    ),
    (
        ResourceKind::Topic,
        long("message.timestamp.difference.max.ms", "9223372036854775807").inactive(TIMESTAMP_DIFFERENCE),
    ),
];

const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
const POLICIES: &[&str] = &["compact", "delete"];
const TIMESTAMP_TYPES: &[&str] = &["CreateTime", "LogAppendTime"];

const fn harmless(why: &'static str) -> Reason {
    Reason { why, impact: Impact::None }
}

const fn differs(why: &'static str) -> Reason {
    Reason { why, impact: Impact::ChangesBehavior }
}

// Reasons why a setting has no effect. The CLI, including older releases, matches the prefix.
const THREADS: Reason = harmless("Not active: Vltava uses one thread per core instead of this thread pool.");
const DISK_THREADS: Reason = harmless("Not active: each shard has its own threads for blocking disk I/O.");
const JVM: Reason = harmless("Not active: it is specific to the Java broker, its plugins or its metrics.");
const OAUTH_CLIENT: Reason = harmless(
    "Not active: brokers do not obtain OAuth tokens, because nodes authenticate to each other with \
    SCRAM, PLAIN, GSSAPI or mTLS.",
);
const OAUTH_VALIDATOR: Reason = harmless("Not active: Vltava's OAuth token validation does not use this setting.");
const SECURITY_PLUGIN: Reason =
    harmless("Not active: Java plugins are not supported, and a listener rejects a custom one.");
const KINIT: Reason = harmless("Not active: tickets are renewed through the Kerberos library, and no command is run.");
const TIERING_PLUGIN_OPTION: Reason = harmless("Not active: it only configures Kafka's tiered storage plugins.");
const TIERING_INTERNALS: Reason =
    harmless("Not active: tiered storage sizes its own thread pools, queues, back-off and index cache.");
const ASSIGNOR_THREADS: Reason = harmless("Not active: assignments are computed on the coordinator's shard.");
const WARMUP: Reason = harmless("Not active: streams groups do not assign warm-up tasks, nor does Kafka 4.4.");
const PURGATORY: Reason =
    harmless("Not active: delayed requests are tracked per partition, so there is no purgatory to purge.");
const COORDINATOR_BATCHES: Reason =
    harmless("Not active: coordinators append without lingering and use built-in buffer limits.");
const CLEANER_IO: Reason = harmless("Not active: compaction uses fixed-size I/O buffers.");
const QUORUM: Reason = harmless("Not active: Vltava's metadata quorum does not use this setting.");
const REPLICATION: Reason = harmless("Not active: Vltava's replication does not use this setting.");
const QUEUE: Reason =
    harmless("Not active: requests are queued per connection and limited by queued.max.request.bytes.");

const PLUGIN: Reason = differs("Not active: Java plugins are not loaded.");
const POLICY: Reason =
    differs("Not active: Java policies are not loaded, so every valid and authorized request is accepted.");
const QUOTA_CALLBACK: Reason =
    differs("Not active: Java plugins are not loaded, so only the quotas stored in the cluster apply.");
const REPORTERS: Reason = differs("Not active: Java reporters are not loaded, and metrics are served at /metrics.");
const TLS_PROVIDER: Reason =
    differs("Not active: TLS always uses the built-in cryptography and certificate validation, not a Java provider's.");
const TLS_PROTOCOL: Reason = differs("Not active: ssl.enabled.protocols alone selects the TLS versions.");
const OAUTH_UNVERIFIED: Reason = differs(
    "Not active: a token's audience and issuer are always checked, so sasl.oauthbearer.expected.audience and \
    sasl.oauthbearer.expected.issuer are required.",
);
const TWO_PHASES: Reason = differs("Not active: two-phase commit (KIP-939) is not supported.");
const UNSTABLE: Reason = differs("Not active: unstable API versions and feature levels are not supported.");
const TIERING_PLUGIN: Reason =
    differs("Not active: tiered storage is built in, and vltava.remote.storage.url enables it.");
const COPY_LAG: Reason = differs("Not active: a segment is uploaded as soon as it is closed and stable.");
const SHARE_ASSIGNOR: Reason = differs("Not active: share groups always use the simple assignor.");
const STREAMS_ASSIGNOR: Reason = differs("Not active: streams groups always use the sticky assignor.");
const METADATA_RETENTION: Reason = differs(
    "Not active: the metadata log is snapshotted and trimmed by size, following \
    metadata.log.max.record.bytes.between.snapshots.",
);
const NODE_TIMEOUTS: Reason = differs("Not active: connections and requests between nodes have built-in timeouts.");
const STARTUP: Reason = differs("Not active: a starting node waits for the controller without a time limit.");
const EARLY_LISTENERS: Reason =
    differs("Not active: until the metadata is loaded, every listener serves only authentication and other nodes.");
const UNCLEAN_INTERVAL: Reason =
    differs("Not active: an unclean election is held as soon as it is enabled and needed.");
const DIRECTORIES: Reason = differs(
    "Not active: a failed log directory is reported as soon as a controller is available, and this timeout never stops the broker.",
);
const TIMESTAMP_DIFFERENCE: Reason = differs(
    "Not active: only the settings ending in message.timestamp.before.max.ms and message.timestamp.after.max.ms limit timestamps.",
);
