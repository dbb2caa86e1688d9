//! Broker configurations of tiered storage.

use super::super::definition::{Definition, NULL, Valid, boolean, double, int, long, password, string};
use super::{TIERING_INTERNALS, TIERING_PLUGIN, TIERING_PLUGIN_OPTION};

pub const TABLE: &[Definition] = &[
    boolean("follower.fetch.last.tiered.offset.enable", "false").cluster_wide().doc("An empty follower of a tiered partition skips all uploaded records, instead of copying the leader's local ones."),
    int("remote.fetch.max.wait.ms", "500").at_least(1).cluster_wide().doc("How long a fetch waits for a download before it returns without that partition's records."),
    long("remote.list.offsets.request.timeout.ms", "30000").at_least(1).cluster_wide().doc("How long a lookup by timestamp waits for remote storage."),
    long("remote.log.index.file.cache.total.size.bytes", "1073741824").at_least(1).cluster_wide().inactive(TIERING_INTERNALS),
    long("remote.log.index.file.cache.ttl.ms", "900000").at_least(-1).inactive(TIERING_INTERNALS).internal(),
    int("remote.log.manager.copier.thread.pool.size", "10").at_least(1).cluster_wide().inactive(TIERING_INTERNALS),
    long("remote.log.manager.copy.max.bytes.per.second", "9223372036854775807")
        .at_least(1)
        .cluster_wide().doc("Maximum upload rate of the broker."),
    int("remote.log.manager.copy.quota.window.num", "11").at_least(1).inactive(TIERING_INTERNALS),
    int("remote.log.manager.copy.quota.window.size.seconds", "1").at_least(1).inactive(TIERING_INTERNALS),
    int("remote.log.manager.expiration.thread.pool.size", "10").at_least(1).cluster_wide().inactive(TIERING_INTERNALS),
    long("remote.log.manager.fetch.max.bytes.per.second", "9223372036854775807")
        .at_least(1)
        .cluster_wide().doc("Maximum download rate of the broker."),
    int("remote.log.manager.fetch.quota.window.num", "11").at_least(1).inactive(TIERING_INTERNALS),
    int("remote.log.manager.fetch.quota.window.size.seconds", "1").at_least(1).inactive(TIERING_INTERNALS),
    int("remote.log.manager.follower.thread.pool.size", "2").at_least(1).cluster_wide().inactive(TIERING_INTERNALS),
    long("remote.log.manager.task.interval.ms", "30000").at_least(1).doc("Longest pause between retries of a remote request, between a follower's checks for uploads, and between \
         backups of changed metadata. Retention of remote records begins this long after a start."),
    long("remote.log.manager.task.retry.backoff.max.ms", "30000").at_least(1).inactive(TIERING_INTERNALS).internal(),
    long("remote.log.manager.task.retry.backoff.ms", "500").at_least(1).inactive(TIERING_INTERNALS).internal(),
    double("remote.log.manager.task.retry.jitter", "0.2").valid(Valid::Fraction(0.0, 0.5)).inactive(TIERING_INTERNALS).internal(),
    int("remote.log.manager.thread.pool.size", "2").at_least(1).inactive(TIERING_INTERNALS),
    int("remote.log.metadata.custom.metadata.max.bytes", "128").at_least(0).inactive(TIERING_PLUGIN_OPTION),
    string(
        "remote.log.metadata.manager.class.name",
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager",
    )
    .valid(Valid::NotEmpty)
    .inactive(TIERING_PLUGIN),
    string("remote.log.metadata.manager.class.path", NULL).inactive(TIERING_PLUGIN_OPTION),
    string("remote.log.metadata.manager.impl.prefix", "rlmm.config.").valid(Valid::NotEmpty).inactive(TIERING_PLUGIN_OPTION),
    string("remote.log.metadata.manager.listener.name", NULL).valid(Valid::NotEmpty).inactive(TIERING_PLUGIN_OPTION),
    int("remote.log.reader.max.pending.tasks", "100").at_least(1).inactive(TIERING_INTERNALS),
    int("remote.log.reader.threads", "10").at_least(1).cluster_wide().inactive(TIERING_INTERNALS),
    string("remote.log.storage.manager.class.name", NULL).valid(Valid::NotEmpty).inactive(TIERING_PLUGIN),
    string("remote.log.storage.manager.class.path", NULL).inactive(TIERING_PLUGIN_OPTION),
    string("remote.log.storage.manager.impl.prefix", "rsm.config.").valid(Valid::NotEmpty).inactive(TIERING_PLUGIN_OPTION),
    boolean("remote.log.storage.system.enable", "false").inactive(TIERING_PLUGIN),
    boolean("vltava.log.remote.backup.enable", "true").cluster_wide().doc(
        "Uploads topics that are not tiered, so that `vltava restore` can rebuild them. A topic overrides it with \
         vltava.remote.backup.enable.",
    ),
    long("vltava.remote.cache.bytes", "536870912")
        .at_least(0)
        .cluster_wide()
        .doc(
            "Disk space of the broker for downloaded records. They are unnamed files in the log directories, which df \
             counts and du does not. Each core may use one chunk of 4 MiB beyond this.",
        ),
    long("vltava.remote.deletion.grace.ms", "-1").at_least(-1).cluster_wide().doc(
        "How long objects stay after their records or their topic were deleted, so that `vltava bucket undelete` can bring them \
         back. -1 is 24 hours, or 0 in a cluster that first used its bucket with release 0.3.",
    ),
    boolean("vltava.remote.read.only", "false").cluster_wide().doc(
        "Reads remote storage, but uploads and deletes nothing. A cluster that starts at new addresses sets it, because \
         it may be a copy.",
    ),
    string("vltava.remote.storage.access.key.id", NULL).doc(
        "The S3 access key, or the Azure storage account. Unset: from the AWS_, GOOGLE_ or AZURE_ variables, and \
         then the instance's role; ~/.aws is not read. A setting always wins, so temporary credentials must come \
         wholly from the environment.",
    ),
    string("vltava.remote.storage.endpoint", NULL).doc(
        "The URL of an S3-compatible server, or of an Azure endpoint. http:// is not encrypted. The variable \
         SSL_CERT_FILE names a private CA.",
    ),
    string("vltava.remote.storage.region", NULL).doc("The region of the S3 bucket."),
    password("vltava.remote.storage.secret.access.key", NULL).doc("The S3 secret key, or the Azure account key."),
    string("vltava.remote.storage.url", NULL).doc(
        "The bucket for tiered storage and backups: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX \
         or file://DIRECTORY. It must be the same on every node. A relative directory is resolved against the \
         working directory, even in a configuration file.",
    ),
    long("vltava.remote.sweep.interval.ms", "86400000")
        .at_least(1)
        .cluster_wide()
        .doc("How often the bucket is searched for missing objects, and for those that interrupted uploads have left."),
    long("vltava.remote.upload.interval.ms", "300000")
        .at_least(1)
        .cluster_wide()
        .doc("The recovery point of a restore: how long a record may wait before its active segment is uploaded in part."),
];
