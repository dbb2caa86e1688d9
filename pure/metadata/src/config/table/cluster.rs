//! Broker settings for the quorum, replication and transactions.

use super::super::definition::{Definition, NULL, Valid, boolean, int, list, long, short, string};
use super::{
    COORDINATOR_BATCHES, METADATA_RETENTION, NODE_TIMEOUTS, QUORUM, REPLICATION, STARTUP, THREADS, TWO_PHASES,
    UNCLEAN_INTERVAL,
};
use types::limits::RATE_SAMPLES_MAX;

pub const TABLE: &[Definition] = &[
    int("add.partitions.to.txn.retry.backoff.max.ms", "100").at_least(0).doc(
        "Maximum time that a leader retries adding a partition to a transaction while the coordinator \
         completes the previous one.",
    ),
    int("add.partitions.to.txn.retry.backoff.ms", "20")
        .at_least(1)
        .doc("Backoff between a leader's attempts to add a partition to a transaction."),
    int("alter.log.dirs.replication.quota.window.num", "11")
        .between(1, RATE_SAMPLES_MAX)
        .doc("Number of samples used to throttle replica moves between log directories."),
    int("alter.log.dirs.replication.quota.window.size.seconds", "1")
        .at_least(1)
        .doc("Duration of each sample used to throttle replica moves between log directories."),
    boolean("auto.leader.rebalance.enable", "true")
        .doc("Periodically moves partition leadership back to the preferred replicas."),
    int("broker.heartbeat.interval.ms", "2000").doc("Interval between a broker's heartbeats to the controller."),
    int("broker.session.timeout.ms", "9000")
        .doc("Time without a heartbeat after which the controller fences a broker."),
    boolean("controlled.shutdown.enable", "true")
        .doc("Moves partition leadership to other brokers before this broker shuts down."),
    list("controller.listener.names", NULL)
        .needs_element()
        .doc("Names of the listeners for controller and quorum traffic."),
    long("controller.performance.always.log.threshold.ms", "2000").at_least(0).inactive(QUORUM).internal(),
    long("controller.performance.sample.period.ms", "60000").at_least(100).inactive(QUORUM).internal(),
    int("controller.quorum.append.linger.ms", "25").at_least(0).inactive(QUORUM),
    boolean("controller.quorum.auto.join.enable", "false").doc(
        "Whether a joining node adds itself to the quorum's voters. If unset, a node with both roles does so \
         until there are three voters.",
    ),
    list("controller.quorum.bootstrap.servers", "")
        .doc("Addresses used to discover and join an existing quorum, as host:port."),
    int("controller.quorum.election.backoff.max.ms", "1000")
        .at_least(0)
        .doc("Maximum backoff before a failed election is retried."),
    int("controller.quorum.election.timeout.ms", "1000")
        .at_least(0)
        .doc("Time that a voter waits for votes or for a leader before it starts a new election."),
    int("controller.quorum.fetch.max.bytes", "1048576")
        .at_least(1)
        .doc("Maximum bytes in one fetch of the metadata log."),
    int("controller.quorum.fetch.snapshot.max.bytes", "1048576").at_least(1).inactive(QUORUM),
    int("controller.quorum.fetch.timeout.ms", "2000")
        .at_least(0)
        .doc("Time without a fetch response from the quorum leader after which a voter starts an election."),
    int("controller.quorum.request.timeout.ms", "2000").at_least(0).doc("Timeout of requests between quorum nodes."),
    int("controller.quorum.retry.backoff.ms", "20")
        .at_least(0)
        .doc("Backoff before a failed quorum request is retried."),
    list("controller.quorum.voters", "")
        .doc("Initial voters of the metadata quorum, as id@host:port. Also lists the voters of a static quorum."),
    int("controller.quota.window.num", "11")
        .at_least(1)
        .doc("Number of samples for controller mutation quotas, which determines the allowed burst."),
    int("controller.quota.window.size.seconds", "1")
        .at_least(1)
        .doc("Duration of each sample for controller mutation quotas."),
    int("controller.socket.timeout.ms", "30000").inactive(NODE_TIMEOUTS),
    list("cordoned.log.dirs", "").per_broker().doc(
        "Log directories that get no new replicas, or * for all of them. Below metadata.version 4.3-IV0, only a \
         dynamic * keeps new topics away, and only with a Vltava controller.",
    ),
    long("follower.replication.throttled.rate", "9223372036854775807")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum bytes per second that this broker fetches for follower.replication.throttled.replicas."),
    int("initial.broker.registration.timeout.ms", "60000").inactive(STARTUP),
    string("inter.broker.listener.name", NULL).doc(
        "Listener for traffic between brokers. If unset, the one named by security.inter.broker.protocol, or \
         else the first.",
    ),
    long("internal.metadata.delete.delay.millis", "60000").inactive(QUORUM).internal(),
    int("internal.metadata.log.segment.bytes", NULL).inactive(QUORUM).internal(),
    int("internal.metadata.max.batch.size.in.bytes", "8388608").inactive(QUORUM).internal(),
    long("leader.imbalance.check.interval.seconds", "300")
        .at_least(1)
        .doc("Interval at which the controller checks for partitions that are not led by their preferred replica."),
    long("leader.replication.throttled.rate", "9223372036854775807")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum bytes per second that this broker sends for leader.replication.throttled.replicas."),
    string("metadata.log.dir", NULL)
        .doc("Directory of the metadata log. If unset, a new node uses the first of log.dirs."),
    long("metadata.log.max.record.bytes.between.snapshots", "20971520")
        .at_least(1)
        .doc("Bytes appended to the metadata log before a new snapshot is written."),
    long("metadata.log.max.snapshot.interval.ms", "3600000").at_least(0).inactive(METADATA_RETENTION),
    int("metadata.log.segment.bytes", "1073741824").at_least(8_388_608).doc("Maximum size of a metadata log segment."),
    long("metadata.log.segment.ms", "604800000").inactive(METADATA_RETENTION),
    int("metadata.max.idle.interval.ms", "500").at_least(0).inactive(QUORUM),
    long("metadata.max.retention.bytes", "104857600").inactive(METADATA_RETENTION),
    long("metadata.max.retention.ms", "604800000").inactive(METADATA_RETENTION),
    int("num.replica.alter.log.dirs.threads", NULL).inactive(THREADS),
    int("num.replica.fetchers", "1").at_least(1).cluster_wide().inactive(REPLICATION),
    list("process.roles", NULL)
        .needs_element()
        .valid(Valid::ListOf(&["broker", "controller"]))
        .doc("Roles of this node: broker, controller, or both."),
    long("replica.alter.log.dirs.io.max.bytes.per.second", "9223372036854775807").at_least(0).cluster_wide().doc(
        "Maximum bytes per second for replica moves between log directories, divided among the shards. It applies \
         until a copy first catches up.",
    ),
    int("replica.fetch.backoff.ms", "1000")
        .at_least(0)
        .doc("Backoff before a follower retries a failed fetch. Capped at 200 ms."),
    int("replica.fetch.max.bytes", "1048576").at_least(0).doc("Maximum bytes per partition in a follower's fetch."),
    int("replica.fetch.min.bytes", "1").doc("Minimum bytes that a follower's fetch waits for."),
    int("replica.fetch.response.max.bytes", "10485760").at_least(0).doc("Maximum total bytes in a follower's fetch."),
    int("replica.fetch.wait.max.ms", "500").doc("Maximum time that a follower's fetch waits for records."),
    long("replica.high.watermark.checkpoint.interval.ms", "5000").inactive(REPLICATION),
    long("replica.lag.time.max.ms", "30000")
        .doc("A follower that has not caught up for this long is removed from the ISR."),
    string("replica.selector.class", NULL).doc(
        "Set to org.apache.kafka.common.replica.RackAwareReplicaSelector to let consumers fetch from a follower \
         in their client.rack. Any other value turns that off. Unset: on in a cluster that was created with \
         racks. Only if it is set do clients of Fetch version 11, such as librdkafka 2.0, use followers; they can \
         stall on one whose replica has moved or left the ISR.",
    ),
    int("replica.socket.receive.buffer.bytes", "65536").inactive(REPLICATION),
    int("replica.socket.timeout.ms", "30000").inactive(NODE_TIMEOUTS),
    int("replication.quota.window.num", "11")
        .between(1, RATE_SAMPLES_MAX)
        .doc("Number of samples used to throttle replication."),
    int("replication.quota.window.size.seconds", "1")
        .at_least(1)
        .doc("Duration of each sample used to throttle replication."),
    int("transaction.abort.timed.out.transaction.cleanup.interval.ms", "10000")
        .at_least(1)
        .doc("Interval at which the coordinator aborts transactions that have timed out."),
    int("transaction.max.timeout.ms", "900000")
        .at_least(1)
        .doc("Maximum transaction.timeout.ms that a producer may request."),
    boolean("transaction.partition.verification.enable", "true").cluster_wide().doc(
        "Whether a leader verifies with the coordinator that a partition is part of a transaction before its \
         first append.",
    ),
    int("transaction.remove.expired.transaction.cleanup.interval.ms", "3600000")
        .at_least(1)
        .doc("Interval at which the coordinator removes expired transactional ids."),
    int("transaction.state.log.load.buffer.size", "5242880").at_least(1).inactive(COORDINATOR_BATCHES),
    int("transaction.state.log.min.isr", "2")
        .at_least(1)
        .doc("The min.insync.replicas that __transaction_state is created with."),
    int("transaction.state.log.num.partitions", "50")
        .at_least(1)
        .doc("Number of partitions of __transaction_state. Do not change it once the topic exists."),
    short("transaction.state.log.replication.factor", "3").at_least(1).doc(
        "Replication factor of __transaction_state. A smaller cluster creates it with fewer replicas and \
         adds more as it grows.",
    ),
    int("transaction.state.log.segment.bytes", "104857600").at_least(1).doc("Segment size of __transaction_state."),
    boolean("transaction.two.phase.commit.enable", "false").inactive(TWO_PHASES),
    int("transactional.id.expiration.ms", "604800000")
        .at_least(1)
        .doc("Time without activity after which a transactional id expires."),
    long("unclean.leader.election.interval.ms", "300000").at_least(1).inactive(UNCLEAN_INTERVAL).internal(),
    string("vltava.metadata.home", NULL)
        .valid(Valid::OneOf(&["zookeeper", "quorum", "quorum-only"]))
        .cluster_wide()
        .doc(
            "Metadata store of a cluster that started in ZooKeeper. Change it online with `vltava cluster \
             move-metadata`; it cannot be set for a single broker, or while a node runs Kafka.",
        ),
    short(crate::upgrade::FORMAT_MAX, NULL).valid(Valid::Between(crate::upgrade::PREVIOUS as i64, crate::upgrade::LATEST as i64)).doc(
        "The highest `vltava.version` that this node supports. Set it to 6 for a new cluster that must be able to return to \
         the previous release. Unset: the format of this release.",
    ),
];
