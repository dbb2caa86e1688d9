//! Live groups of every protocol continue after their coordinators reload a compacted `__consumer_offsets`.

use super::{BROKER, TOPIC, configure, consumer, share, streams};
use crate::random::Dice;
use crate::scenarios::{wait_for_coordinator, wait_for_topic};
use crate::side::Side;
use types::Text;

const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// Groups of each protocol.
const GROUPS: usize = 4;
/// `offsets.topic.num.partitions` of both brokers.
const PARTITIONS: i32 = 5;
const CLEANER: [(&str, &str); 1] = [("log.cleaner.backoff.ms", "100")];
const COMPACT_SOON: [(&str, &str); 3] =
    [("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "1")];

pub fn run(side: &mut Side, dice: &mut Dice) {
    let mut groups = Vec::new();
    for at in 0..GROUPS {
        let mut consumer = consumer::Group::start(side, dice, &format!("consumer{at}"));
        let mut share = share::Group::start(side, dice, &format!("share{at}"));
        let mut streams = streams::Group::start(side, dice, &format!("streams{at}"));
        consumer.run(side, dice);
        share.run(side, dice);
        streams.run(side, dice);
        groups.push((consumer, share, streams));
    }
    compact(side);
    for (mut consumer, mut share, mut streams) in groups {
        consumer.run(side, dice);
        consumer.finish(side, dice);
        share.open(side, dice);
        share.describe_offsets(side);
        share.run(side, dice);
        share.finish(side, dice);
        streams.run(side, dice);
        streams.finish(side, dice);
    }
}

/// The other scenarios need an idle cleaner, so it runs only between two restarts.
fn compact(side: &mut Side) {
    let topic = Text::from(CONSUMER_OFFSETS);
    let configure_both = |side: &mut Side, is_set: bool| {
        let value = |(name, value)| (name, is_set.then_some(value));
        configure(side, BROKER, &Text::default(), &CLEANER.map(value));
        configure(side, TOPIC, &topic, &COMPACT_SOON.map(value));
    };
    let before = size_bytes(side);
    configure_both(side, true);
    // In Vltava, this delay holds back compaction too.
    restart(side, &["log.initial.task.delay.ms=0"]);
    // A record in each partition rolls its active segment. Consecutive names hash to consecutive partitions.
    for at in 0..PARTITIONS {
        let request = message!(ShareGroupHeartbeatRequest {
            group_id: side.name(&format!("roll{at}")),
            member_id: Text::from("member"),
            subscribed_topic_names: Some(vec![side.name("no topic")]),
        });
        side.call_unrecorded(1, &request);
    }
    let shrank = (0..300).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        size_bytes(side).iter().zip(&before).all(|(now, before)| now < before || *before < 4096)
    });
    assert!(shrank, "{CONSUMER_OFFSETS} was not compacted within 30 s");
    configure_both(side, false);
    restart(side, &[]);
}

fn restart(side: &mut Side, for_vltava: &'static [&'static str]) {
    side.restart_broker(for_vltava);
    wait_for_topic(side, &Text::from(CONSUMER_OFFSETS), PARTITIONS);
    (0..PARTITIONS).for_each(|at| wait_for_coordinator(side, &side.name(&format!("roll{at}"))));
}

/// The size of each partition of `__consumer_offsets`.
fn size_bytes(side: &mut Side) -> Vec<i64> {
    let (topic, partitions) = (Text::from(CONSUMER_OFFSETS), (0..PARTITIONS).collect());
    let topics = Some(vec![message!(describe_log_dirs_request::DescribableLogDirTopic { topic, partitions })]);
    let response = side.call_unrecorded(4, &message!(DescribeLogDirsRequest { topics })).unwrap_or_default();
    let topics = response.results.into_iter().flat_map(|directory| directory.topics);
    let mut partitions: Vec<_> = topics.flat_map(|topic| topic.partitions).collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    partitions.iter().map(|partition| partition.partition_size).collect()
}
