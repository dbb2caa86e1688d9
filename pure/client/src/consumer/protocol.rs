//! Encodes the subscriptions and assignments of classic groups, which the coordinator relays between members.

use super::TopicPartition;
use super::assignor::Member;
use crate::admin::{indexes_by_topic, topic_partitions};
use bytes::Bytes;
use std::collections::BTreeSet;
use types::Text;
use types::codec::{Reader, Writer};
use wire::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};

/// Versions only append fields, and readers ignore those that they do not know.
const SUBSCRIPTION_VERSION: i16 = 3;
const ASSIGNMENT_VERSION: i16 = 0;

pub fn encode_subscription(member: &Member) -> Bytes {
    use wire::consumer_protocol_subscription::TopicPartition;
    let owned = indexes_by_topic(&member.owned);
    let subscription = ConsumerProtocolSubscription {
        topics: member.topics.iter().cloned().collect(),
        user_data: member.user_data.clone(),
        owned_partitions: owned.map(|(topic, partitions)| TopicPartition { topic, partitions }).collect(),
        generation_id: member.generation,
        rack_id: member.rack.clone(),
    };
    let mut writer = Writer::with_capacity(2 + subscription.size(SUBSCRIPTION_VERSION));
    writer.i16(SUBSCRIPTION_VERSION);
    subscription.encode(&mut writer, SUBSCRIPTION_VERSION);
    writer.buffer.freeze()
}

pub fn decode_subscription(bytes: &Bytes, instance_id: Option<&Text>) -> Option<Member> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().ok()?.min(ConsumerProtocolSubscription::MAX);
    let subscription = ConsumerProtocolSubscription::decode(&mut reader, version).ok()?;
    let owned = subscription.owned_partitions.iter().map(|topic| (&topic.topic, &topic.partitions));
    Some(Member {
        instance_id: instance_id.map(Text::detached),
        topics: subscription.topics.iter().map(Text::detached).collect(),
        owned: topic_partitions(owned).collect(),
        generation: subscription.generation_id,
        rack: subscription.rack_id.as_ref().map(Text::detached),
        user_data: subscription.user_data.as_deref().map(Bytes::copy_from_slice),
    })
}

/// The user data of an assignment that needs a second rebalance. Other clients' cooperative assignors ignore it.
const REJOIN: &[u8] = b"rejoin";

pub fn encode_assignment(partitions: &[TopicPartition], must_rejoin: bool) -> Bytes {
    use wire::consumer_protocol_assignment::TopicPartition;
    let topics = indexes_by_topic(partitions);
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.map(|(topic, partitions)| TopicPartition { topic, partitions }).collect(),
        user_data: must_rejoin.then(|| Bytes::from_static(REJOIN)),
    };
    let mut writer = Writer::with_capacity(2 + assignment.size(ASSIGNMENT_VERSION));
    writer.i16(ASSIGNMENT_VERSION);
    assignment.encode(&mut writer, ASSIGNMENT_VERSION);
    writer.buffer.freeze()
}

fn read_assignment(bytes: &Bytes) -> Option<ConsumerProtocolAssignment> {
    let mut reader = Reader::new(bytes.clone());
    let version = reader.i16().ok()?.min(ConsumerProtocolAssignment::MAX);
    ConsumerProtocolAssignment::decode(&mut reader, version).ok()
}

pub fn must_rejoin(assignment: &Bytes) -> bool {
    read_assignment(assignment).is_some_and(|assignment| assignment.user_data.as_deref() == Some(REJOIN))
}

pub fn decode_assignment(bytes: &Bytes) -> Option<BTreeSet<TopicPartition>> {
    let assignment = read_assignment(bytes)?;
    let topics = assignment.assigned_partitions.iter().map(|topic| (&topic.topic, &topic.partitions));
    Some(topic_partitions(topics).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::PartitionIndex;

    #[test]
    fn the_partitions_of_a_decoded_assignment_share_their_topic_name() {
        let topic = Text::from("t".repeat(30_000));
        let encoded = encode_assignment(&[0, 1].map(|it| (topic.clone(), PartitionIndex(it))), false);
        let decoded = Vec::from_iter(decode_assignment(&encoded).expect("it is valid"));
        let [(first, _), (second, _)] = &decoded[..] else { panic!("it has two partitions") };
        assert_eq!((first, first.as_ptr()), (&topic, second.as_ptr()));
    }
}
