//! Topic settings. An unset one falls back to a broker setting, its synonym. `broker_default` derives that from the topic
//! setting, and `SYNONYMS` lists those that have a definition of their own.

use super::super::definition::{Definition, NULL, Valid, boolean, double, int, list, long, string};
use super::super::topic::{BrokerSynonym, hours, milliseconds, minutes, same};
use super::{CODECS, COPY_LAG, POLICIES, TIMESTAMP_TYPES};
use crate::schema_validation;

pub const TABLE: &[Definition] = &[
    list("cleanup.policy", "delete").valid(Valid::ListOf(POLICIES)).broker_default("log.cleanup.policy").doc(
        "`delete` removes old segments, and `compact` retains the latest record of each key. They can be \
         combined.",
    ),
    int("compression.gzip.level", "-1").valid(Valid::GzipLevel).broker_default("compression.gzip.level").doc(
        "Compression level if compression.type is gzip.",
    ),
    int("compression.lz4.level", "9").between(1, 17).broker_default("compression.lz4.level").doc(
        "Compression level if compression.type is lz4.",
    ),
    string("compression.type", "producer")
        .valid(Valid::OneOf(CODECS))
        .broker_default("compression.type")
        .doc("Compression codec of stored batches. `producer` keeps the producer's codec."),
    int("compression.zstd.level", "3").between(-131_072, 22).broker_default("compression.zstd.level").doc(
        "Compression level if compression.type is zstd.",
    ),
    long("delete.retention.ms", "86400000")
        .at_least(0)
        .broker_default("log.cleaner.delete.retention.ms")
        .doc("Time that tombstones are retained after their first compaction."),
    boolean("errors.deadletterqueue.group.enable", "false")
        .since_kafka_4_4()
        .doc("Allows share groups to write dead letters to this topic."),
    long("file.delete.delay.ms", "60000")
        .at_least(0)
        .broker_default("log.segment.delete.delay.ms")
        .doc("Delay before the files of a deleted segment are removed, so that reads in progress can finish."),
    long("flush.messages", "9223372036854775807").at_least(1).broker_default("log.flush.interval.messages").doc(
        "Number of records after which each replica is flushed with fsync. With 1, a write is acknowledged \
         only after that. Any other value, even the default, ends the wait for one copy on disk that applies while it is not set.",
    ),
    long("flush.ms", "9223372036854775807")
        .at_least(0)
        .doc("Maximum time that a record stays unflushed before an fsync starts."),
    list("follower.replication.throttled.replicas", "").valid(Valid::ThrottledReplicas).doc(
        "Replicas limited by the broker's follower.replication.throttled.rate, as partition:broker pairs \
         or `*`.",
    ),
    int("index.interval.bytes", "4096").at_least(0).broker_default("log.index.interval.bytes").doc(
        "Bytes appended between two entries of the offset index.",
    ),
    int("internal.segment.bytes", NULL).doc("Overrides segment.bytes and has no minimum. For tests.").internal(),
    list("leader.replication.throttled.replicas", "").valid(Valid::ThrottledReplicas).doc(
        "Replicas limited by the broker's leader.replication.throttled.rate when they serve out-of-sync \
         followers, as partition:broker pairs or `*`.",
    ),
    long("local.retention.bytes", "-2").at_least(-2).doc("Local size of a tiered partition above which uploaded segments are deleted from disk. -2 uses retention.bytes."),
    long("local.retention.ms", "-2").at_least(-2).doc("Age at which the uploaded segments of a tiered topic are deleted from disk. -2 uses retention.ms."),
    long("max.compaction.lag.ms", "9223372036854775807")
        .at_least(1)
        .broker_default("log.cleaner.max.compaction.lag.ms")
        .doc("Maximum time before a record becomes eligible for compaction, regardless of the dirty ratio."),
    int("max.decompressed.message.bytes", "2147483639").between(1, 2_147_483_639).broker_default("max.decompressed.message.bytes").since_kafka_4_4().doc("Largest record that is accepted in a compressed batch, in bytes after decompression. Stored records are not \
         affected."),
    int("max.message.bytes", "1048588").at_least(0).doc("Largest batch that is accepted, in bytes after compression."),
    long("message.timestamp.after.max.ms", "3600000")
        .at_least(0)
        .broker_default("log.message.timestamp.after.max.ms")
        .doc("Maximum time that a record's CreateTime may be ahead of the broker's clock."),
    long("message.timestamp.before.max.ms", "9223372036854775807")
        .at_least(0)
        .broker_default("log.message.timestamp.before.max.ms")
        .doc("Maximum time that a record's CreateTime may be behind the broker's clock."),
    string("message.timestamp.type", "CreateTime")
        .valid(Valid::OneOf(TIMESTAMP_TYPES))
        .broker_default("log.message.timestamp.type")
        .doc("CreateTime keeps the producer's timestamps; LogAppendTime replaces them with the broker's time."),
    double("min.cleanable.dirty.ratio", "0.5")
        .valid(Valid::Fraction(0.0, 1.0))
        .broker_default("log.cleaner.min.cleanable.ratio")
        .doc("Fraction of a log that must be uncompacted (dirty) before it is compacted."),
    long("min.compaction.lag.ms", "0").at_least(0).broker_default("log.cleaner.min.compaction.lag.ms").doc(
        "Minimum age of a record before it can be compacted.",
    ),
    int("min.insync.replicas", "1").at_least(1).broker_default("min.insync.replicas").doc(
        "Minimum ISR size for writes with acks=all. With fewer in-sync replicas, they fail with \
         NOT_ENOUGH_REPLICAS. Unless it is set for the topic or the cluster, a topic with three or more replicas has 2.",
    ),
    boolean("preallocate", "false").broker_default("log.preallocate").doc(
        "Preallocates the disk space of each new segment.",
    ),
    long("remote.copy.lag.bytes", "-1").at_least(-1).broker_default("log.remote.copy.lag.bytes").since_kafka_4_4().inactive(COPY_LAG),
    long("remote.copy.lag.ms", "0").at_least(-1).broker_default("log.remote.copy.lag.ms").since_kafka_4_4().inactive(COPY_LAG),
    boolean("remote.log.copy.disable", "false").doc(
        "Stops the uploads of a tiered topic. Its remote records stay readable. Its local retention must then \
         equal its total retention.",
    ),
    boolean("remote.log.delete.on.disable", "false").doc("Allows disabling remote.storage.enable, which then deletes the records that are only remote."),
    boolean("remote.storage.enable", "false").doc("Tiers the topic: records beyond local retention are served from remote storage."),
    long("retention.bytes", "-1")
        .broker_default("log.retention.bytes")
        .doc("Partition size above which the oldest segments are deleted, or -1 for no limit."),
    long("retention.ms", "604800000")
        .at_least(-1)
        .doc("A segment is deleted once its newest timestamp and its last arrival are older than this. -1 means no limit."),
    int("segment.bytes", "1073741824").at_least(1_048_576).doc(
        "Size at which a segment is rolled. A compacted segment can exceed it by up to half, because empty batches \
         are merged into the next segment that has records.",
    ),
    int("segment.index.bytes", "10485760")
        .at_least(4)
        .broker_default("log.index.size.max.bytes")
        .doc("Maximum size of an index file. A segment is rolled when its index is full."),
    long("segment.jitter.ms", "0")
        .at_least(0)
        .doc("Maximum jitter subtracted from segment.ms, so that segments do not all roll at once."),
    long("segment.ms", "604800000").at_least(1).doc("Age at which a segment is rolled, even if it is not full."),
    boolean("unclean.leader.election.enable", "false")
        .broker_default("unclean.leader.election.enable")
        .doc("Allows an out-of-sync replica to become leader as a last resort, which can lose committed records."),
    // Internal, so that a topic is described as Kafka describes it.
    boolean(crate::balancer::TOPIC_SETTING, "true")
        .doc("Allows balancing to move the topic's replicas. While balancing is on, a manual assignment sets it to false.")
        .internal(),
    boolean(crate::deletion_protection::TOPIC_SETTING, "false")
        .doc("Refuses the deletion of the topic. An AlterConfigs request that omits it does not turn it off.")
        .internal(),
    string(crate::racks::LEADER_RACK, "")
        .doc(
            "The broker.rack whose replicas are the preferred leaders. Others lead while those are out of sync, \
             degraded or in maintenance. Leadership returns at the next preferred leader election. New partitions get \
             a replica there, unless they are assigned by hand. Tools that take the first replica for the preferred \
             leader may report the topic as imbalanced.",
        )
        .internal(),
    boolean("vltava.remote.backup.enable", "true")
        .doc("Uploads the topic although it is not tiered. Setting it to false also deletes the backup.")
        .internal(),
    boolean("vltava.remote.recall.on.disable", "false")
        .doc(
            "Allows disabling remote.storage.enable, which then downloads the records that are only remote. It keeps \
             the topic's objects, even if its backup is disabled. `vltava topic recall` sets it while it runs.",
        )
        .internal(),
    boolean(schema_validation::KEY, "false")
        .doc("Rejects a record unless its key is null or has the id of a schema of its subject.")
        .internal(),
    string(schema_validation::KEY_STRATEGY, schema_validation::TOPIC_NAME)
        .valid(Valid::OneOf(schema_validation::STRATEGIES))
        .doc("The subject of validated keys: TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy, in the same package.")
        .internal(),
    boolean(schema_validation::KEY_PAYLOAD, "false")
        .doc("As confluent.key.schema.validation, and the key must also decode with its schema.")
        .internal(),
    boolean(schema_validation::VALUE, "false")
        .doc("Rejects a record unless its value is null or has the id of a schema of its subject.")
        .internal(),
    string(schema_validation::VALUE_STRATEGY, schema_validation::TOPIC_NAME)
        .valid(Valid::OneOf(schema_validation::STRATEGIES))
        .doc("The subject of validated values: TopicNameStrategy, RecordNameStrategy or TopicRecordNameStrategy, in the same package.")
        .internal(),
    boolean(schema_validation::VALUE_PAYLOAD, "false")
        .doc("As confluent.value.schema.validation, and the value must also decode with its schema.")
        .internal(),
];

/// The synonyms that differ from their topic setting in more than the name. The first that has a value wins.
pub const SYNONYMS: &[(&str, &[BrokerSynonym])] = &[
    ("flush.ms", &[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")]),
    ("local.retention.bytes", &[same("log.local.retention.bytes")]),
    ("local.retention.ms", &[same("log.local.retention.ms")]),
    ("max.message.bytes", &[same("message.max.bytes")]),
    (
        "retention.ms",
        &[milliseconds("log.retention.ms"), minutes("log.retention.minutes"), hours("log.retention.hours")],
    ),
    ("segment.bytes", &[same("log.segment.bytes")]),
    ("segment.jitter.ms", &[same("log.roll.jitter.ms"), hours("log.roll.jitter.hours")]),
    ("segment.ms", &[same("log.roll.ms"), hours("log.roll.hours")]),
    ("vltava.remote.backup.enable", &[same("vltava.log.remote.backup.enable")]),
];

/// The broker settings that `broker_default` defines.
pub const DERIVED: &[Definition] = &{
    let (mut derived, mut count, mut at) = ([TABLE[0]; derived_count()], 0, 0);
    while at < TABLE.len() {
        if let Some(name) = TABLE[at].broker_default {
            let mut broker = TABLE[at].cluster_wide();
            broker.name = name;
            broker.internal = false;
            broker.broker_default = None;
            derived[count] = broker;
            count += 1;
        }
        at += 1;
    }
    derived
};

const fn derived_count() -> usize {
    let (mut count, mut at) = (0, 0);
    while at < TABLE.len() {
        count += TABLE[at].broker_default.is_some() as usize;
        at += 1;
    }
    count
}

/// The derived synonym of each topic setting, in the order of `TABLE`.
pub const DERIVED_SYNONYMS: &[Option<BrokerSynonym>] = &{
    let (mut synonyms, mut at) = ([None; TABLE.len()], 0);
    while at < TABLE.len() {
        if let Some(name) = TABLE[at].broker_default {
            synonyms[at] = Some(same(name));
        }
        at += 1;
    }
    synonyms
};
