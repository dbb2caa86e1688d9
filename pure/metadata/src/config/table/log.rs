//! Broker settings for logs. Most defaults of topic settings are derived in `topic.rs`.

use super::super::definition::{Definition, NULL, Valid, boolean, double, int, list, long};
use super::{CLEANER_IO, DIRECTORIES, DISK_THREADS};

pub const TABLE: &[Definition] = &[
    long("log.cleaner.backoff.ms", "15000")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum interval between checks for logs that need compaction."),
    long("log.cleaner.dedupe.buffer.size", "134217728")
        .cluster_wide()
        .doc("Maximum memory for all compactions together, in bytes. Their part of vltava.memory.bytes applies if it is lower."),
    boolean("log.cleaner.enable", "true").doc("Enables log compaction."),
    double("log.cleaner.io.buffer.load.factor", "0.9").cluster_wide().inactive(CLEANER_IO),
    int("log.cleaner.io.buffer.size", "524288").at_least(0).cluster_wide().inactive(CLEANER_IO),
    double("log.cleaner.io.max.bytes.per.second", "1.7976931348623157E308").cluster_wide().doc("Limit on the bytes that compaction reads and writes on a broker. While a limited compaction of a partition runs, \
         its retention waits. 0 counts as 1, and a negative value means no limit."),
    int("log.cleaner.threads", "1").at_least(1).cluster_wide().inactive(DISK_THREADS),
    list("log.dir", "/tmp/kafka-logs").needs_element().doc("Log directories, used if log.dirs is unset."),
    long("log.dir.failure.timeout.ms", "30000").at_least(1).inactive(DIRECTORIES),
    list("log.dirs", NULL).needs_element().doc(
        "Log directories. A new replica is placed in the one with the fewest replicas. A new node stores the \
         metadata log in the first.",
    ),
    long("log.flush.interval.ms", NULL)
        .cluster_wide()
        .doc("Maximum time that a record stays unflushed before an fsync starts."),
    int("log.flush.offset.checkpoint.interval.ms", "60000")
        .at_least(0)
        .doc("Interval at which the recovery point of each log is checkpointed."),
    long("log.flush.scheduler.interval.ms", "9223372036854775807").doc("The default of log.flush.interval.ms."),
    int("log.flush.start.offset.checkpoint.interval.ms", "60000")
        .at_least(0)
        .doc("Interval at which the start offset of each log is checkpointed."),
    long("log.initial.task.delay.ms", "30000")
        .at_least(0)
        .internal()
        .doc("Delay after a start before retention and compaction begin."),
    long("log.local.retention.bytes", "-2")
        .at_least(-2)
        .cluster_wide()
        .doc("Default of local.retention.bytes for tiered topics."),
    long("log.local.retention.ms", "-2")
        .at_least(-2)
        .cluster_wide()
        .doc("Default of local.retention.ms for tiered topics."),
    long("log.retention.check.interval.ms", "300000")
        .at_least(1)
        .doc("Maximum interval between checks for segments to delete. If the clock is set forward, retention and \
             compaction notice it within this time or log.cleaner.backoff.ms, whichever is smaller."),
    int("log.retention.hours", "168")
        .doc("Retention time in hours, used if log.retention.ms and log.retention.minutes are unset."),
    int("log.retention.minutes", NULL).doc("Retention time in minutes, used if log.retention.ms is unset."),
    long("log.retention.ms", NULL)
        .valid(Valid::NotZero)
        .cluster_wide()
        .doc("A segment is deleted once its newest record is older than this. -1 means no limit."),
    int("log.roll.hours", "168").at_least(1).doc("Maximum segment age in hours, used if log.roll.ms is unset."),
    int("log.roll.jitter.hours", "0")
        .at_least(0)
        .doc("Maximum roll jitter in hours, used if log.roll.jitter.ms is unset."),
    long("log.roll.jitter.ms", NULL)
        .at_least(0)
        .cluster_wide()
        .doc("Maximum jitter subtracted from log.roll.ms, so that segments do not all roll at once."),
    long("log.roll.ms", NULL)
        .at_least(1)
        .cluster_wide()
        .doc("Age at which a segment is rolled, even if it is not full."),
    int("log.segment.bytes", "1073741824").at_least(1_048_576).cluster_wide().doc("Size at which a segment is rolled."),
    int("num.recovery.threads.per.data.dir", "2").at_least(1).cluster_wide().inactive(DISK_THREADS),
    long("vltava.log.dirty.bytes.max", "0").at_least(0).doc(
        "The data per log directory that may await write-back before appends to it are delayed. 0 adapts it to \
         the speed of the disk. It then starts at 32 MiB, and follows what the disk writes in two seconds. All \
         directories together stay below the kernel's threshold, usually 10 % of the memory. Outside Linux, 0 \
         means no limit.",
    ),
    long("vltava.log.free.bytes.min", "0").at_least(0).cluster_wide().doc(
        "A log directory with less free space than this gives up its leaderships, and rejects produce requests for \
         those that no other replica takes, so that reads and deletions keep working. 0 disables the check.",
    ),
    boolean("vltava.log.retention.paused", "false").cluster_wide().doc(
        "Pauses retention, compaction and the expiry of group offsets, and keeps removed records in the bucket. \
         `vltava restore` sets it. A dynamic false does not override a static true.",
    ),
    long("vltava.log.scrub.bytes.per.second", "8388608").at_least(0).cluster_wide().doc(
        "The rate at which a broker reads its logs in the background to find damage. 0 disables background scrubbing.",
    ),
    long("vltava.log.scrub.interval.ms", "604800000").at_least(1).cluster_wide().doc(
        "The time between the starts of two background scrubs of a broker. The first begins ten minutes after the \
         broker's start, or after this time if it is shorter.",
    ),
];
