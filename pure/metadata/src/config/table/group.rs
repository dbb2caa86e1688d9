//! Configurations of one group.

use super::super::definition::{Definition, NULL, Valid, boolean, int, list, long, string};
use super::{ASSIGNOR_THREADS, STREAMS_ASSIGNOR, WARMUP};

pub const TABLE: &[Definition] = &[
    int("consumer.assignment.interval.ms", "1000")
        .at_least(0)
        .doc("Minimum time between two target assignments of a consumer group."),
    boolean("consumer.assignor.offload.enable", "true").inactive(ASSIGNOR_THREADS).internal(),
    int("consumer.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Heartbeat interval of the members of a stable consumer group."),
    int("consumer.session.timeout.ms", "45000")
        .at_least(1)
        .doc("A member of a consumer group is removed after this time without a heartbeat."),
    boolean("errors.deadletterqueue.copy.record.enable", "false")
        .doc("Copies the key, value and headers of a record into its dead letter."),
    string("errors.deadletterqueue.topic.name", "")
        .doc("Topic that receives a share group's rejected and exhausted records. Empty for none."),
    int("share.assignment.interval.ms", "1000")
        .at_least(0)
        .doc("Minimum time between two target assignments of a share group."),
    boolean("share.assignor.offload.enable", "true").inactive(ASSIGNOR_THREADS).internal(),
    string("share.auto.offset.reset", "latest")
        .valid(Valid::OffsetReset)
        .doc("Where a share group starts in a partition: latest, earliest or by_duration:PnDTnHnMn.nS."),
    int("share.delivery.count.limit", "5")
        .at_least(2)
        .doc("Number of delivery attempts after which a record is archived."),
    int("share.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Heartbeat interval of the members of a stable share group."),
    string("share.isolation.level", "read_uncommitted")
        .valid(Valid::OneOf(&["read_committed", "read_uncommitted"]))
        .doc("With read_committed, a share group receives only committed transactional records."),
    int("share.partition.max.record.locks", "2000")
        .at_least(100)
        .doc("Maximum number of records in flight per partition of a share group."),
    int("share.record.lock.duration.ms", "30000")
        .at_least(1000)
        .doc("Time for which a delivered record stays locked for its consumer."),
    boolean("share.renew.acknowledge.enable", "true").doc("Allows consumers to renew the locks of their records."),
    int("share.session.timeout.ms", "45000")
        .at_least(1)
        .doc("A member of a share group is removed after this time without a heartbeat."),
    long("streams.acceptable.recovery.lag", "10000")
        .at_least(0)
        .doc("Lag up to which a streams client considers a task caught up.")
        .internal(),
    int("streams.assignment.interval.ms", "1000")
        .at_least(0)
        .doc("Minimum time between two target assignments of a streams group."),
    string("streams.assignor.name", NULL).inactive(STREAMS_ASSIGNOR),
    boolean("streams.assignor.offload.enable", "true").inactive(ASSIGNOR_THREADS).internal(),
    int("streams.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Heartbeat interval of the members of a stable streams group."),
    int("streams.initial.rebalance.delay.ms", "3000")
        .at_least(0)
        .doc("Time that an empty streams group waits for more members before its first assignment."),
    int("streams.num.standby.replicas", "0").at_least(0).doc("Number of standby replicas of each stateful task."),
    int("streams.num.warmup.replicas", "2").at_least(0).inactive(WARMUP).internal(),
    list("streams.rack.aware.assignment.tags", "")
        .doc("Keys of the client tags, such as a zone, in which the copies of a stateful task should differ."),
    int("streams.session.timeout.ms", "45000")
        .at_least(1)
        .doc("A member of a streams group is removed after this time without a heartbeat."),
    int("streams.task.offset.interval.ms", "60000")
        .at_least(1)
        .doc("Interval at which the members of a streams group report their task offsets.")
        .internal(),
    int("vltava.share.delivery.delay.ms", "0")
        .between(0, 86_400_000)
        .doc("Time from the write of a record until its first delivery, at most one day. 0 disables it."),
    int("vltava.share.retry.backoff.max.ms", "60000")
        .at_least(0)
        .doc("Maximum delay before a record is delivered again."),
    int("vltava.share.retry.backoff.ms", "0")
        .at_least(0)
        .doc("Delay before the second delivery of a record, which doubles with each further one. 0 disables it."),
];
