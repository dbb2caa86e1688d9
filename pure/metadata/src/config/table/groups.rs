//! Broker settings for the group and share coordinators, committed offsets and dead-letter queues.

use super::super::definition::{Definition, NULL, Valid, boolean, class, int, list, long, short, string};
use super::{
    ASSIGNOR_THREADS, COORDINATOR_BATCHES, PLUGIN, PURGATORY, SHARE_ASSIGNOR, STREAMS_ASSIGNOR, THREADS, WARMUP,
};

pub const TABLE: &[Definition] = &[
    boolean("errors.deadletterqueue.auto.create.topics.enable", "false")
        .cluster_wide()
        .since_kafka_4_4()
        .doc("Creates the dead-letter topic of a share group if it does not exist."),
    string("errors.deadletterqueue.topic.name.prefix", "dlq.")
        .cluster_wide()
        .since_kafka_4_4()
        .doc("Prefix that the names of dead-letter topics must have. Empty allows any name."),
    int("group.consumer.assignment.interval.ms", "1000")
        .at_least(0)
        .cluster_wide()
        .doc("Minimum time between two target assignments of a consumer group."),
    boolean("group.consumer.assignor.offload.enable", "true")
        .cluster_wide()
        .since_kafka_4_4()
        .inactive(ASSIGNOR_THREADS)
        .internal(),
    list("group.consumer.assignors", "uniform,range")
        .needs_element()
        .doc("Assignors that consumer groups may use: uniform and range. The first is the default."),
    int("group.consumer.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Heartbeat interval of the members of a stable consumer group."),
    int("group.consumer.max.assignment.interval.ms", "15000")
        .at_least(0)
        .doc("Maximum of the group config consumer.assignment.interval.ms."),
    int("group.consumer.max.heartbeat.interval.ms", "15000")
        .at_least(1)
        .doc("Maximum of the group config consumer.heartbeat.interval.ms."),
    int("group.consumer.max.session.timeout.ms", "60000")
        .at_least(1)
        .doc("Maximum of the group config consumer.session.timeout.ms."),
    int("group.consumer.max.size", "2147483647").at_least(1).doc("Maximum number of members in a consumer group."),
    string("group.consumer.migration.policy", "bidirectional")
        .valid(Valid::OneOfIgnoringCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]))
        .doc("Directions in which a live group may convert between the classic and the consumer protocol."),
    int("group.consumer.min.assignment.interval.ms", "0")
        .at_least(0)
        .doc("Minimum of the group config consumer.assignment.interval.ms."),
    int("group.consumer.min.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Minimum of the group config consumer.heartbeat.interval.ms."),
    int("group.consumer.min.session.timeout.ms", "45000")
        .at_least(1)
        .doc("Minimum of the group config consumer.session.timeout.ms."),
    int("group.consumer.regex.refresh.interval.ms", "600000")
        .at_least(10_000)
        .doc("Interval at which subscription patterns are resolved again.")
        .internal(),
    int("group.consumer.session.timeout.ms", "45000")
        .at_least(1)
        .doc("A member of a consumer group is removed after this time without a heartbeat."),
    int("group.coordinator.append.linger.ms", "-1").at_least(-1).inactive(COORDINATOR_BATCHES),
    int("group.coordinator.background.threads", "2").at_least(1).inactive(THREADS),
    int("group.coordinator.cached.buffer.max.bytes", "1048588")
        .at_least(524_288)
        .cluster_wide()
        .inactive(COORDINATOR_BATCHES),
    list("group.coordinator.rebalance.protocols", "classic,consumer,streams")
        .needs_element()
        .valid(Valid::ListOf(&["consumer", "classic", "share", "streams"]))
        .doc("Enabled group protocols. Share groups depend only on the feature share.version."),
    int("group.coordinator.threads", "4").at_least(1).inactive(THREADS),
    int("group.initial.rebalance.delay.ms", "3000")
        .doc("Time that an empty group waits for more members before its first rebalance."),
    int("group.max.session.timeout.ms", "1800000").doc("Maximum session.timeout.ms that a group member may request."),
    int("group.max.size", "2147483647").at_least(1).doc("Maximum number of members in a group."),
    int("group.min.session.timeout.ms", "6000").doc("Minimum session.timeout.ms that a group member may request."),
    int("group.share.assignment.interval.ms", "1000")
        .at_least(0)
        .cluster_wide()
        .doc("Minimum time between two target assignments of a share group."),
    boolean("group.share.assignor.offload.enable", "true")
        .cluster_wide()
        .since_kafka_4_4()
        .inactive(ASSIGNOR_THREADS)
        .internal(),
    list("group.share.assignors", "simple").needs_element().inactive(SHARE_ASSIGNOR),
    int("group.share.delivery.count.limit", "5")
        .between(2, 10)
        .doc("Number of delivery attempts after which a record is archived."),
    string("group.share.dlq.manager.class.name", "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager")
        .inactive(PLUGIN)
        .internal(),
    int("group.share.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Heartbeat interval of the members of a stable share group."),
    int("group.share.initialize.retry.interval.ms", "30000")
        .at_least(1)
        .doc("Time after which an unfinished initialization of share state is retried.")
        .internal(),
    int("group.share.max.assignment.interval.ms", "15000")
        .at_least(0)
        .doc("Maximum of the group config share.assignment.interval.ms."),
    int("group.share.max.delivery.count.limit", "10")
        .between(5, 25)
        .doc("Maximum of the group config share.delivery.count.limit."),
    int("group.share.max.heartbeat.interval.ms", "15000")
        .at_least(1)
        .doc("Maximum of the group config share.heartbeat.interval.ms."),
    int("group.share.max.partition.max.record.locks", "4000")
        .between(2000, 10_000)
        .doc("Maximum of the group config share.partition.max.record.locks."),
    int("group.share.max.record.lock.duration.ms", "60000")
        .between(30_000, 3_600_000)
        .doc("Maximum of the group config share.record.lock.duration.ms."),
    int("group.share.max.session.timeout.ms", "60000")
        .at_least(1)
        .doc("Maximum of the group config share.session.timeout.ms."),
    int("group.share.max.share.sessions", "2000").at_least(1).doc("Maximum number of share sessions on a broker."),
    int("group.share.max.size", "200").between(1, 1000).doc("Maximum number of members in a share group."),
    int("group.share.min.assignment.interval.ms", "0")
        .at_least(0)
        .doc("Minimum of the group config share.assignment.interval.ms."),
    int("group.share.min.delivery.count.limit", "2")
        .between(2, 5)
        .doc("Minimum of the group config share.delivery.count.limit."),
    int("group.share.min.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Minimum of the group config share.heartbeat.interval.ms."),
    int("group.share.min.partition.max.record.locks", "100")
        .between(100, 2000)
        .doc("Minimum of the group config share.partition.max.record.locks."),
    int("group.share.min.record.lock.duration.ms", "15000")
        .between(1000, 30_000)
        .doc("Minimum of the group config share.record.lock.duration.ms."),
    int("group.share.min.session.timeout.ms", "45000")
        .at_least(1)
        .doc("Minimum of the group config share.session.timeout.ms."),
    int("group.share.partition.max.record.locks", "2000")
        .between(100, 10_000)
        .doc("Maximum number of records in flight per partition of a share group."),
    string("group.share.persister.class.name", "org.apache.kafka.server.share.persister.DefaultStatePersister")
        .inactive(PLUGIN)
        .internal(),
    int("group.share.record.lock.duration.ms", "30000")
        .between(1000, 3_600_000)
        .doc("Time for which a delivered record stays locked for its consumer."),
    int("group.share.session.timeout.ms", "45000")
        .at_least(1)
        .doc("A member of a share group is removed after this time without a heartbeat."),
    long("group.streams.acceptable.recovery.lag", "10000")
        .at_least(0)
        .doc("Lag up to which a streams client considers a task caught up.")
        .internal(),
    int("group.streams.assignment.interval.ms", "1000")
        .at_least(0)
        .cluster_wide()
        .doc("Minimum time between two target assignments of a streams group."),
    boolean("group.streams.assignor.offload.enable", "true")
        .cluster_wide()
        .since_kafka_4_4()
        .inactive(ASSIGNOR_THREADS)
        .internal(),
    list("group.streams.assignors", "sticky").needs_element().inactive(STREAMS_ASSIGNOR),
    int("group.streams.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Heartbeat interval of the members of a stable streams group."),
    int("group.streams.initial.rebalance.delay.ms", "3000")
        .at_least(0)
        .doc("Time that an empty streams group waits for more members before its first assignment."),
    int("group.streams.max.assignment.interval.ms", "15000")
        .at_least(0)
        .doc("Maximum of the group config streams.assignment.interval.ms."),
    int("group.streams.max.heartbeat.interval.ms", "15000")
        .at_least(1)
        .doc("Maximum of the group config streams.heartbeat.interval.ms."),
    int("group.streams.max.session.timeout.ms", "60000")
        .at_least(1)
        .doc("Maximum of the group config streams.session.timeout.ms."),
    int("group.streams.max.size", "2147483647").at_least(1).doc("Maximum number of members in a streams group."),
    int("group.streams.max.standby.replicas", "2")
        .at_least(0)
        .doc("Maximum of the group config streams.num.standby.replicas."),
    int("group.streams.max.warmup.replicas", "20").at_least(0).inactive(WARMUP).internal(),
    int("group.streams.min.assignment.interval.ms", "0")
        .at_least(0)
        .doc("Minimum of the group config streams.assignment.interval.ms."),
    int("group.streams.min.heartbeat.interval.ms", "5000")
        .at_least(1)
        .doc("Minimum of the group config streams.heartbeat.interval.ms."),
    int("group.streams.min.session.timeout.ms", "45000")
        .at_least(1)
        .doc("Minimum of the group config streams.session.timeout.ms."),
    int("group.streams.min.task.offset.interval.ms", "15000")
        .at_least(1)
        .doc("Minimum of a group's streams.task.offset.interval.ms.")
        .internal(),
    int("group.streams.num.standby.replicas", "0").at_least(0).doc("Number of standby replicas of each stateful task."),
    int("group.streams.num.warmup.replicas", "2").at_least(0).inactive(WARMUP).internal(),
    list("group.streams.rack.aware.assignment.tags", "")
        .doc("Keys of the client tags, such as a zone, in which the copies of a stateful task should differ."),
    int("group.streams.session.timeout.ms", "45000")
        .at_least(1)
        .doc("A member of a streams group is removed after this time without a heartbeat."),
    int("group.streams.task.offset.interval.ms", "60000")
        .at_least(1)
        .doc("Interval at which the members of a streams group report their task offsets.")
        .internal(),
    class("group.streams.topology.description.plugin.class", NULL).inactive(PLUGIN),
    int("offset.metadata.max.bytes", "4096").doc("Maximum size of the metadata in an offset commit."),
    int("offsets.commit.timeout.ms", "5000")
        .at_least(1)
        .doc("An offset commit fails if it is not replicated within this time."),
    int("offsets.load.buffer.size", "5242880").at_least(1).inactive(COORDINATOR_BATCHES),
    long("offsets.retention.check.interval.ms", "600000")
        .at_least(1)
        .doc("Interval at which expired offsets are deleted."),
    int("offsets.retention.minutes", "10080").at_least(1).doc(
        "Time that committed offsets are retained after their group becomes empty. For standalone consumers \
         and unsubscribed topics, it counts from the last commit. Unless it is set, offsets stay longer \
         while memory allows.",
    ),
    int("offsets.topic.compression.codec", "0")
        .between(0, 4)
        .doc("Compression codec of __consumer_offsets: 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)."),
    int("offsets.topic.num.partitions", "50")
        .at_least(1)
        .doc("Number of partitions of __consumer_offsets. Do not change it once the topic exists."),
    short("offsets.topic.replication.factor", "3").at_least(1).doc(
        "Replication factor of __consumer_offsets. A smaller cluster creates it with fewer replicas and adds \
         more as it grows.",
    ),
    int("offsets.topic.segment.bytes", "104857600").at_least(1).doc("Segment size of __consumer_offsets."),
    int("share.coordinator.append.linger.ms", "-1").at_least(-1).inactive(COORDINATOR_BATCHES),
    int("share.coordinator.cached.buffer.max.bytes", "1048588")
        .at_least(524_288)
        .cluster_wide()
        .inactive(COORDINATOR_BATCHES),
    int("share.coordinator.cold.partition.snapshot.interval.ms", "300000")
        .at_least(1)
        .doc("Interval at which idle share partitions get a new snapshot, so that older records can be pruned.")
        .internal(),
    int("share.coordinator.load.buffer.size", "5242880").at_least(1).inactive(COORDINATOR_BATCHES),
    int("share.coordinator.snapshot.update.records.per.snapshot", "500")
        .between(0, 500)
        .doc("Number of update records between two snapshots of a share partition."),
    int("share.coordinator.state.topic.compression.codec", "0")
        .between(0, 4)
        .doc("Compression codec of __share_group_state: 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)."),
    short("share.coordinator.state.topic.min.isr", "2").at_least(1).doc("min.insync.replicas of __share_group_state."),
    int("share.coordinator.state.topic.num.partitions", "50")
        .at_least(1)
        .doc("Number of partitions of __share_group_state. Do not change it once the topic exists."),
    int("share.coordinator.state.topic.prune.interval.ms", "300000")
        .at_least(1)
        .doc("Interval at which superseded records of __share_group_state are deleted.")
        .internal(),
    short("share.coordinator.state.topic.replication.factor", "3").at_least(1).doc(
        "Replication factor of __share_group_state. A smaller cluster creates it with fewer replicas and \
         adds more as it grows.",
    ),
    int("share.coordinator.state.topic.segment.bytes", "104857600")
        .at_least(1)
        .doc("Segment size of __share_group_state."),
    int("share.coordinator.threads", "1").at_least(1).inactive(THREADS),
    int("share.coordinator.write.timeout.ms", "5000")
        .at_least(1)
        .doc("A write of share state fails if it is not replicated within this time."),
    int("share.fetch.purgatory.purge.interval.requests", "1000").inactive(PURGATORY),
    boolean("vltava.group.fast.rebalance.enable", "true").doc(
        "Tells members of consumer, share and streams groups of a new assignment at once. false gives Kafka's timing.",
    ),
];
