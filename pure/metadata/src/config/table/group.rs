//! Configurations of one group.

use super::super::definition::{Definition, NULL, UpdateMode, Valid, boolean, int, is_same, string};
use super::{STREAMS_ASSIGNOR, groups};

pub const TABLE: &[Definition] = &[
    like("group.consumer.assignment.interval.ms"),
    like("group.consumer.assignor.offload.enable"),
    like("group.consumer.heartbeat.interval.ms"),
    like("group.consumer.session.timeout.ms"),
    boolean("errors.deadletterqueue.copy.record.enable", "false").since_kafka_4_4().doc(
        "Copies the key, value and headers of a record into its dead letter, so that it can be sent back after \
         the original is gone. Aborted records are not copied. True by default for a default dead-letter topic.",
    ),
    string("errors.deadletterqueue.topic.name", "")
        .since_kafka_4_4()
        .doc("Topic that receives a share group's rejected and exhausted records. If unset, each source topic has its own, __dlq.TOPIC. Set it to the empty string for none."),
    like("group.share.assignment.interval.ms"),
    like("group.share.assignor.offload.enable"),
    string("share.auto.offset.reset", "earliest")
        .valid(Valid::OffsetReset)
        .doc("Where a share group starts in a partition: latest, earliest or by_duration:PnDTnHnMn.nS."),
    like("group.share.delivery.count.limit").at_least(2),
    like("group.share.heartbeat.interval.ms"),
    string("share.isolation.level", "read_committed")
        .valid(Valid::OneOf(&["read_committed", "read_uncommitted"]))
        .doc(
            "With read_committed, a share group receives only committed transactional records, and waits for open \
             transactions.",
        ),
    like("group.share.partition.max.record.locks").at_least(100),
    like("group.share.record.lock.duration.ms").at_least(1000),
    boolean("share.renew.acknowledge.enable", "true").doc("Allows consumers to renew the locks of their records."),
    like("group.share.session.timeout.ms"),
    like("group.streams.acceptable.recovery.lag").since_kafka_4_4(),
    like("group.streams.assignment.interval.ms"),
    string("streams.assignor.name", NULL).since_kafka_4_4().inactive(STREAMS_ASSIGNOR),
    like("group.streams.assignor.offload.enable"),
    like("group.streams.heartbeat.interval.ms"),
    like("group.streams.initial.rebalance.delay.ms"),
    like("group.streams.num.standby.replicas"),
    like("group.streams.num.warmup.replicas").since_kafka_4_4(),
    like("group.streams.rack.aware.assignment.tags").since_kafka_4_4(),
    like("group.streams.session.timeout.ms"),
    like("group.streams.task.offset.interval.ms").since_kafka_4_4(),
    int("vltava.share.delivery.delay.ms", "0")
        .between(0, 86_400_000)
        .doc("Time from the write of a record until its first delivery, at most one day. 0 disables it."),
    int("vltava.share.retry.backoff.max.ms", "60000")
        .at_least(0)
        .doc("Maximum delay before a record is delivered again."),
    int("vltava.share.retry.backoff.ms", "1000")
        .at_least(0)
        .doc("Delay before the second delivery of a record, which doubles with each further one. 0 disables it."),
];

/// The group config that overrides this broker setting. It has the same definition, and the name without `group.`.
const fn like(broker_setting: &'static str) -> Definition {
    let mut rest = groups::TABLE;
    while let [definition, others @ ..] = rest {
        if is_same(definition.name, broker_setting) {
            let mut config = *definition;
            config.name = broker_setting.split_at("group.".len()).1;
            config.mode = UpdateMode::ReadOnly;
            return config;
        }
        rest = others;
    }
    panic!("no setting in groups.rs has this name")
}
