//! Broker settings for connections, requests and topics.

use super::super::definition::{Definition, NULL, Valid, boolean, class, int, list, long, password, string};
use super::{
    EARLY_LISTENERS, JVM, NODE_TIMEOUTS, POLICY, PURGATORY, QUEUE, QUOTA_CALLBACK, REPORTERS, STARTUP, THREADS,
    UNSTABLE,
};

pub const TABLE: &[Definition] = &[
    list("advertised.listeners", NULL).needs_element().doc(
        "Addresses that clients are told to connect to, as NAME://host:port. If unset, the address that the \
         client already connected to.",
    ),
    class("alter.config.policy.class.name", NULL).inactive(POLICY),
    boolean("auto.create.topics.enable", "true")
        .doc("Creates a topic with the default settings when a client requests one that does not exist."),
    int("background.threads", "10").at_least(1).cluster_wide().inactive(THREADS),
    int("broker.id", "-1").doc("Synonym of node.id."),
    string("broker.rack", NULL).doc(
        "Rack or availability zone of this broker. Used for rack-aware replica placement and reported to \
         clients.",
    ),
    class("client.quota.callback.class", NULL).inactive(QUOTA_CALLBACK),
    list("config.providers", "").cluster_wide().doc(
        "Names of the env, file and directory providers that resolve placeholders. Only those declared at startup are \
         used, so that a client cannot add one to read files or variables.",
    ),
    long("connections.max.idle.ms", "600000").doc("Time without a request after which a connection is closed."),
    class("create.topic.policy.class.name", NULL).inactive(POLICY),
    int("default.replication.factor", "1").doc(
        "Replication factor of topics that are created without one. Unless it is set, a topic gets at most one replica on \
         each broker, and gains the others as the cluster grows.",
    ),
    int("delete.records.purgatory.purge.interval.requests", "1").inactive(PURGATORY),
    boolean("delete.topic.enable", "true").doc("Allows topics to be deleted."),
    list("early.start.listeners", NULL).inactive(EARLY_LISTENERS),
    int("fetch.max.bytes", "57671680")
        .at_least(1024)
        .doc("Maximum bytes in a fetch response, even if the client requests more."),
    int("fetch.purgatory.purge.interval.requests", "1000").inactive(PURGATORY),
    int("kafka.metrics.polling.interval.secs", "10").at_least(1).inactive(JVM),
    list("kafka.metrics.reporters", "").inactive(REPORTERS),
    list("listeners", "PLAINTEXT://:9092").needs_element().doc(
        "Addresses to listen on, as NAME://host:port. An empty host means all interfaces. Unlike in Kafka, a new node \
             defaults to loopback until another setting names an address.",
    ),
    int("max.connection.creation.rate", "2147483647")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum new connections per second on this broker. Further connections are delayed."),
    int("max.connections", "2147483647")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum number of connections to this broker."),
    int("max.connections.per.ip", "2147483647")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum number of connections from one IP address."),
    string("max.connections.per.ip.overrides", "")
        .valid(Valid::Counts)
        .cluster_wide()
        .doc("Overrides of max.connections.per.ip, as comma-separated address:count pairs."),
    int("max.incremental.fetch.session.cache.slots", "1000")
        .at_least(0)
        .doc("Maximum number of incremental fetch sessions of consumers. Followers have as many on each shard."),
    int("max.request.partition.size.limit", "2000")
        .at_least(1)
        .doc("Maximum number of partitions in a DescribeTopicPartitions response."),
    int("message.max.bytes", "1048588")
        .at_least(0)
        .cluster_wide()
        .doc("Maximum size of a record batch after compression. The default for a topic's max.message.bytes."),
    list("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter").cluster_wide().inactive(REPORTERS),
    int("metrics.num.samples", "2").at_least(1).inactive(JVM),
    string("metrics.recording.level", "INFO").inactive(JVM),
    long("metrics.sample.window.ms", "30000").at_least(1).inactive(JVM),
    int("node.id", NULL).at_least(0).doc("Id of this node, unique in its cluster."),
    int("num.io.threads", "8").at_least(1).cluster_wide().inactive(THREADS),
    int("num.network.threads", "3").at_least(1).cluster_wide().inactive(THREADS),
    int("num.partitions", "1").at_least(1).doc("Default number of partitions of new topics."),
    int("producer.id.expiration.check.interval.ms", "600000")
        .at_least(1)
        .doc("Interval at which expired producer ids are removed.")
        .internal(),
    int("producer.id.expiration.ms", "86400000")
        .at_least(1)
        .cluster_wide()
        .doc("Time without a write after which a partition discards the state of an idempotent producer."),
    int("producer.purgatory.purge.interval.requests", "1000").inactive(PURGATORY),
    long("queued.max.request.bytes", "-1").doc(
        "Maximum bytes of requests in memory before the broker stops reading from sockets, or -1 for no limit. It \
         also caps the memory for unread responses.",
    ),
    int("queued.max.requests", "500").at_least(1).inactive(QUEUE),
    int("quota.window.num", "11").at_least(1).doc("Number of samples for client quotas."),
    int("quota.window.size.seconds", "1").at_least(1).doc("Duration of each sample for client quotas."),
    int("request.timeout.ms", "30000").inactive(NODE_TIMEOUTS),
    long("server.max.startup.time.ms", "9223372036854775807").at_least(0).inactive(STARTUP).internal(),
    long("socket.connection.setup.timeout.max.ms", "30000").inactive(NODE_TIMEOUTS),
    long("socket.connection.setup.timeout.ms", "10000").inactive(NODE_TIMEOUTS),
    int("socket.listen.backlog.size", "50").at_least(1).doc("Maximum number of connections waiting to be accepted."),
    int("socket.receive.buffer.bytes", "102400").doc(
        "Socket receive buffer size (SO_RCVBUF), or -1 for the operating system's default. If unset, the kernel \
             tunes one busy connection for each 32 MiB of the memory budget, and the others get 100 KiB.",
    ),
    int("socket.request.max.bytes", "104857600")
        .at_least(1)
        .doc("Maximum size of a request. A larger one closes the connection before memory is allocated for it."),
    int("socket.send.buffer.bytes", "102400")
        .doc("Socket send buffer size (SO_SNDBUF), or -1 for the operating system's default."),
    int("telemetry.max.bytes", "1048576")
        .at_least(1)
        .doc("Maximum size of the metrics that a client may push in one request."),
    boolean("unstable.api.versions.enable", "false").inactive(UNSTABLE).internal(),
    boolean("unstable.feature.versions.enable", "false").inactive(UNSTABLE).internal(),
    string("vltava.cluster.id", NULL).doc(
        "Id of a new cluster, as with `kafka-storage format --cluster-id`. A node refuses to start in a \
         cluster with a different id.",
    ),
    boolean("vltava.console.allow.insecure", "false").doc(
        "Serve the web console to other hosts even without sign-in or without HTTPS. Otherwise it then answers \
         only on loopback.",
    ),
    list("vltava.console.hosts", "").doc(
        "Host names under which browsers reach the web console and the schema registry, besides localhost, IP \
         addresses and the hosts of this node's listeners.",
    ),
    string(crate::mirror::SOURCES_DIR, "/etc/vltava/sources")
        .doc("Directory with a client properties file, NAME.properties, for each source of a mirror link."),
    list(crate::racks::NETWORKS, "").valid(Valid::Networks).cluster_wide().doc(
        "The racks of client addresses as CIDR:RACK pairs, for counting the traffic between racks. The first match \
         applies. Produce and ShareFetch requests carry no rack, even with client.rack, so without a match their \
         traffic counts as unknown.",
    ),
    list("vltava.console.proxies", "").doc(
        "Addresses or CIDR ranges of the reverse proxies whose X-Forwarded-For header the web console trusts. \
             Their requests never count as local.",
    ),
    string("vltava.console.listener.name", NULL).doc(
        "Listener through which the web console connects to the cluster. If unset, a SASL listener if there is \
         one, and otherwise the inter-broker listener.",
    ),
    string("vltava.console.mode", "read-write")
        .valid(Valid::OneOf(&["read-write", "read-only", "off"]))
        .doc("What the web console on the HTTP port may do."),
    long("vltava.console.session.ms", "28800000")
        .between(1000, 2_592_000_000)
        .doc("Time after which a sign-in to the web console expires."),
    string("vltava.http.listen", NULL).doc(
        "Address of the web console, /metrics and /health: host:port, `https://host:port` (with the broker's \
         key store), or `none`. If unset, the first listener's host and its port plus 10000.",
    ),
    password("vltava.http.password", NULL).doc(
        "Password required for every request to the HTTP port, sent with HTTP basic authentication (any user \
         name) or as a bearer token.",
    ),
    list("vltava.initial.features", "").valid(Valid::ListOf(INITIAL_FEATURES)).doc(
        "Feature levels that a new cluster starts with instead of Kafka 4.3's, as `kafka-storage format \
         --release-version` stores them. Set it on every controller. It does not change an existing cluster.",
    ),
    password("vltava.initial.scram.users", NULL).doc(
        "SCRAM users that a new cluster starts with, separated by semicolons: \
         `SCRAM-SHA-512=[name=alice,password=secret]`. Set it on every controller. It does not change an \
         existing cluster.",
    ),
    boolean(crate::deletion_protection::BROKER_SETTING, "true").cluster_wide().doc(
        "Refuses to delete `__consumer_offsets`, `__transaction_state`, `__share_group_state` and the schema registry's \
         topic, to add partitions to them, or to put them under retention. It cannot be set dynamically while a node runs Kafka.",
    ),
    string("vltava.log.format", "text")
        .valid(Valid::OneOf(&["text", "json"]))
        .doc("Format of the broker log: text or json."),
    long("vltava.memory.bytes", "0").at_least(0).doc(
        "The memory budget of the process, at least 128 MiB. With 0, it is the memory limit of the container or \
         cgroup, or else half of the machine's memory. A cgroup's limit is the lowest of its own and its \
         parents', including memory.high. The node refuses a budget above the limit at which the kernel would \
         kill it.",
    ),
    int("vltava.shards", "0").between(0, 255).doc(
        "Number of threads that serve partitions and clients. With 0, there is one for each available core, but \
             beyond two at most one for each 128 MiB of vltava.memory.bytes. It can change at any restart, and does \
             not affect the memory budget.",
    ),
    password("vltava.zookeeper.sasl.jaas.config", NULL)
        .doc("JAAS entry for SASL authentication to ZooKeeper, as in the Client section of Kafka's JAAS file."),
];

/// A new cluster has `kraft.version` 1, which needs `metadata.version` 21.
const INITIAL_FEATURES: &[&str] = &[
    "metadata.version=21",
    "metadata.version=22",
    "metadata.version=23",
    "metadata.version=24",
    "metadata.version=25",
    "metadata.version=26",
    "metadata.version=27",
    "metadata.version=28",
    "metadata.version=29",
    "metadata.version=30",
    "metadata.version=31",
    "metadata.version=32",
    "metadata.version=33",
    "group.version=0",
    "group.version=1",
    "share.version=0",
    "share.version=1",
    "share.version=2",
    "streams.version=0",
    "streams.version=1",
    "transaction.version=0",
    "transaction.version=1",
    "transaction.version=2",
    "eligible.leader.replicas.version=0",
    "eligible.leader.replicas.version=1",
];
