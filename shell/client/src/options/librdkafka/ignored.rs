//! The options that are accepted without changing a setting: librdkafka ignores them too, or nothing could tell the difference.

use crate::options::{ADMIN, CONSUMER, PRODUCER, SHARE_CONSUMER};

#[rustfmt::skip]
const OF_CONSUMERS: &[&str] = &[
    "auto.commit.enable", "auto.commit.interval.ms", "auto.offset.reset", "check.crcs", "consume.callback.max.messages",
    "coordinator.query.interval.ms", "enable.auto.commit", "enable.auto.offset.store", "enable.partition.eof",
    "fetch.error.backoff.ms", "fetch.max.bytes", "fetch.message.max.bytes", "fetch.min.bytes", "fetch.queue.backoff.ms",
    "fetch.wait.max.ms", "group.id", "group.instance.id", "group.protocol", "group.protocol.type", "group.remote.assignor",
    "heartbeat.interval.ms", "isolation.level", "max.partition.fetch.bytes", "max.poll.interval.ms", "max.poll.records",
    "offset.store.method", "offset.store.path", "offset.store.sync.interval.ms", "partition.assignment.strategy",
    "queued.max.messages.kbytes", "queued.min.messages", "session.timeout.ms", "share.acknowledgement.mode",
];

#[rustfmt::skip]
const OF_PRODUCERS: &[&str] = &[
    "acks", "batch.num.messages", "batch.size", "compression.codec", "compression.level", "compression.type",
    "delivery.report.only.error", "delivery.timeout.ms", "enable.gapless.guarantee", "enable.idempotence", "linger.ms",
    "message.timeout.ms", "partitioner", "produce.offset.report", "queue.buffering.backpressure.threshold",
    "queue.buffering.max.kbytes", "queue.buffering.max.messages", "queue.buffering.max.ms", "queuing.strategy",
    "request.required.acks", "sticky.partitioning.linger.ms", "transaction.timeout.ms", "transactional.id",
];

/// librdkafka's admin client is a producer or a consumer.
const OF_PRODUCERS_AND_ADMINS: &[&str] = &["message.send.max.retries", "request.timeout.ms", "retries"];

/// Whether the option is for another kind of client, as in a map that several clients share.
pub(super) fn is_for_others(clients: u8, name: &str) -> bool {
    [(OF_CONSUMERS, CONSUMER | SHARE_CONSUMER), (OF_PRODUCERS, PRODUCER), (OF_PRODUCERS_AND_ADMINS, PRODUCER | ADMIN)]
        .iter()
        .any(|(names, users)| users & clients == 0 && names.contains(&name))
}

pub(super) fn has_no_effect(clients: u8, name: &str, value: &str) -> bool {
    match name {
        // librdkafka no longer reads them.
        "socket.blocking.max.ms" | "topic.metadata.refresh.fast.cnt" | "reconnect.backoff.jitter.ms" => true,
        "produce.offset.report" => true,
        // They are for brokers before Kafka 0.10, and for librdkafka's legacy consumer.
        "broker.version.fallback" | "api.version.fallback.ms" => true,
        "auto.commit.enable" | "consume.callback.max.messages" => clients == CONSUMER,
        // They tune librdkafka's own memory, threads and signals.
        "message.copy.max.bytes" | "enable.random.seed" | "internal.termination.signal" => true,
        "log.queue" | "log.thread.name" => true,
        // All events and statistics are always available. As in rust-rdkafka, the application's logger selects the events.
        "debug" | "log_level" | "statistics.interval.ms" => true,
        // They bound delays that this client does not have: it caches no address, finds a coordinator as soon as it
        // needs one, and fetches as soon as there is space.
        "broker.address.ttl" | "coordinator.query.interval.ms" => true,
        "fetch.queue.backoff.ms" => clients == CONSUMER,
        // It is a target for prefetching, and the limits in bytes take precedence in librdkafka too.
        "queued.min.messages" => clients == CONSUMER,
        // Only a producer sends large requests, or many at once. A consumer gets a batch of any size.
        "message.max.bytes" | "max.in.flight" | "max.in.flight.requests.per.connection" => clients != PRODUCER,
        // This client already takes larger responses than librdkafka's default.
        "receive.message.max.bytes" => value.parse().is_ok_and(|bytes: i32| bytes >= 100_000_000),
        "client.rack" | "allow.auto.create.topics" | "topic.metadata.propagation.max.ms" => clients == ADMIN,
        _ => false,
    }
}
