//! Encodes `__consumer_offsets` records in the versions that Kafka writes, and decodes all that it reads.
//!
//! A committed offset's value has version 4 from `metadata.version` 4.1-IV0, and version 3 below that or on a broker
//! with `zookeeper.connect`. Version 4 has a field for the topic id, so that an offset does not apply to a recreated
//! topic. In version 3, the id's 16 bytes are appended, which Kafka and Burrow ignore.
//!
//! A [baseline](super::baselines) has a record type that Kafka lacks and skips. Its key has the group id and the topic name.
//! Its value has a version, the topic id, the number of partitions and an array of excluded partitions. Later versions may
//! only append fields.

use super::baselines::Baseline;
use super::command::Generation;
use super::modern::RecordType;
use super::state::{Committed, Group, Member};
use crate::generated::group_metadata_value::MemberMetadata;
use crate::generated::{
    GroupMetadataKey, GroupMetadataValue, LegacyOffsetCommitKey, OffsetCommitKey, OffsetCommitValue,
};
use crate::machine::{Corrupt, Decoder, Record, decode, encode};
use bytes::Bytes;
use types::codec::{DecodeError, Reader, Writer};
use types::{LeaderEpoch, Offset, PartitionIndex, Text, Timestamp, TopicId, TopicPartition};

/// The version of the group metadata value. Later versions add nothing that is needed.
const GROUP_VERSION: i16 = 3;
/// The only version with an expiry timestamp.
const EXPIRING_OFFSET_VERSION: i16 = 1;

const BASELINE_KEY: i16 = 10_000;
const BASELINE_VERSION: i16 = 0;

/// The version of an offset's value. Both keep the topic id, without which the offset would apply to a recreated topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetVersion {
    /// What Kafka writes before 4.1. Monitors of that time, such as Burrow, skip later versions. It has no field for the id,
    /// which therefore follows the last one, where they and Kafka stop reading.
    V3 = 3,
    V4 = 4,
}

impl OffsetVersion {
    pub fn of(value: &[u8]) -> OffsetVersion {
        if matches!(value, [0, 0..=3, ..]) { OffsetVersion::V3 } else { OffsetVersion::V4 }
    }
}

/// Whether the records fit into one batch, so that they are stored atomically.
pub(super) fn fit_one_batch(records: &[Record], message_bytes_max: usize) -> bool {
    records.iter().map(Record::size_bytes).sum::<usize>() + record::HEADER_BYTES <= message_bytes_max
}

pub(super) enum Key {
    Offset {
        group: Text,
        topic: Text,
        partition: PartitionIndex,
    },
    Group(Text),
    Baseline {
        group: Text,
        topic: Text,
    },
    Modern {
        group: Text,
        record_type: RecordType,
    },
    /// A record type that Kafka has retired or added later.
    Other,
}

fn offset_key(group: &Text, topic: &Text, partition: PartitionIndex) -> Bytes {
    let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition: partition.0 };
    encode!(OffsetCommitKey::KEY, key, 0)
}

fn group_key(group: &Text) -> Bytes {
    let key = GroupMetadataKey { group: group.clone() };
    encode!(GroupMetadataKey::KEY, key, 0)
}

pub(super) fn offset(
    group: &Text,
    (topic, partition): (&Text, PartitionIndex),
    committed: &Committed,
    version: OffsetVersion,
) -> Record {
    let version = if committed.expires_at.is_some() { EXPIRING_OFFSET_VERSION } else { version as i16 };
    let value = OffsetCommitValue {
        offset: committed.offset.0,
        leader_epoch: committed.leader_epoch.0,
        metadata: committed.metadata.clone(),
        commit_timestamp: committed.committed_at.0,
        expire_timestamp: committed.expires_at.unwrap_or(Timestamp::NONE).0,
        topic_id: committed.topic,
        ..OffsetCommitValue::default()
    };
    let mut value = encode!(version, value, version);
    if version == OffsetVersion::V3 as i16 && !committed.topic.is_zero() {
        value = [&value[..], &committed.topic.0].concat().into();
    }
    Record { key: offset_key(group, topic, partition), value: Some(value) }
}

pub(super) fn offset_tombstone(group: &Text, topic: &Text, partition: PartitionIndex) -> Record {
    Record { key: offset_key(group, topic, partition), value: None }
}

pub(super) fn group_tombstone(group: &Text) -> Record {
    Record { key: group_key(group), value: None }
}

/// The record of a group's current state and members.
pub(super) fn group_metadata(group: &Group) -> Record {
    let member = |(id, member): (&Text, &Member)| MemberMetadata {
        member_id: id.clone(),
        group_instance_id: member.instance.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout: member.rebalance_timeout_ms,
        session_timeout: member.session_timeout_ms,
        subscription: group.protocol.as_ref().and_then(|name| member.metadata(name)).cloned().unwrap_or_default(),
        assignment: member.assignment.clone(),
        ..MemberMetadata::default()
    };
    let value = GroupMetadataValue {
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        generation: group.generation.0,
        protocol: group.protocol.clone(),
        leader: group.leader.clone(),
        current_state_timestamp: group.since.unwrap_or(Timestamp::NONE).0,
        members: group.members().iter().map(member).collect(),
        ..GroupMetadataValue::default()
    };
    Record { key: group_key(&group.id), value: Some(encode!(GROUP_VERSION, value, GROUP_VERSION)) }
}

/// The record of a group that its first JoinGroup has just created, before any generation.
pub(super) fn new_group(group: &Text, now: Timestamp) -> Record {
    let value = GroupMetadataValue {
        protocol: None,
        leader: None,
        current_state_timestamp: now.0,
        ..GroupMetadataValue::default()
    };
    Record { key: group_key(group), value: Some(encode!(GROUP_VERSION, value, GROUP_VERSION)) }
}

/// The record of a baseline, or without one its tombstone.
pub(super) fn baseline(group: &Text, topic: &Text, baseline: Option<&Baseline>) -> Record {
    let value = baseline.map(|baseline| {
        let mut value = Writer::with_capacity(26 + size_of_val(baseline.excluded.as_slice()));
        value.i16(BASELINE_VERSION);
        value.uuid(baseline.topic);
        value.i32(baseline.partitions);
        value.length(false, Some(baseline.excluded.len()));
        baseline.excluded.iter().for_each(|partition| value.i32(partition.0));
        value.buffer.freeze()
    });
    modern(BASELINE_KEY, group, Some(topic), value)
}

pub(super) fn read_baseline(value: &Bytes) -> Result<Baseline, Corrupt> {
    let mut reader = Reader::new(value.clone());
    let (_version, topic, partitions) = (reader.i16()?, reader.uuid()?, reader.i32()?);
    let excluded = reader.list(false, |reader| reader.i32().map(PartitionIndex))?;
    if partitions < 0 || !excluded.is_sorted() {
        return Err(Corrupt("a baseline has a negative partition count or unsorted partitions".to_owned()));
    }
    Ok(Baseline { topic, partitions, excluded })
}

/// A record of a modern group, or without a value its tombstone. Every key is the record type, the group id, and for some
/// types a member id or pattern.
pub(super) fn modern(record_type: i16, group: &Text, name: Option<&Text>, value: Option<Bytes>) -> Record {
    let mut key = Writer::with_capacity(6 + group.len() + name.map_or(0, |name| name.len()));
    key.i16(record_type);
    std::iter::once(group).chain(name).for_each(|text| key.text(false, text));
    Record { key: key.buffer.freeze(), value }
}

/// Decodes a copy, so that the strings in the result do not keep a whole batch alive. `None` is a tombstone.
pub(super) fn decode_copy<T>(value: Option<&Bytes>, decoder: Decoder<T>) -> Result<Option<T>, DecodeError> {
    value.map(|value| decode(&Bytes::copy_from_slice(value), decoder)).transpose()
}

/// The partitions in one topic's entry of a record or request.
pub(super) fn partitions(topic: TopicId, indexes: &[i32]) -> impl Iterator<Item = TopicPartition> {
    indexes.iter().map(move |index| TopicPartition { topic, partition: PartitionIndex(*index) })
}

pub(super) fn read_key(key: &Bytes) -> Result<Key, Corrupt> {
    let mut reader = Reader::new(key.clone());
    let key = match reader.i16()? {
        LegacyOffsetCommitKey::KEY | OffsetCommitKey::KEY => {
            let key = OffsetCommitKey::decode(&mut reader, 0)?;
            let partition = PartitionIndex(key.partition);
            Key::Offset { group: key.group.detached(), topic: key.topic.detached(), partition }
        }
        GroupMetadataKey::KEY => Key::Group(GroupMetadataKey::decode(&mut reader, 0)?.group.detached()),
        BASELINE_KEY => Key::Baseline { group: reader.text(false)?.detached(), topic: reader.text(false)?.detached() },
        number => {
            let Some(record_type) = RecordType::of(number) else { return Ok(Key::Other) };
            // Every key starts with the group id. The group's protocol decodes the rest.
            return Ok(Key::Modern { group: reader.text(false)?.detached(), record_type });
        }
    };
    reader.finish()?;
    Ok(key)
}

pub(super) fn read_offset(value: &Bytes) -> Result<Committed, Corrupt> {
    let mut reader = Reader::new(value.clone());
    let version = reader.i16()?;
    let value = OffsetCommitValue::decode(&mut reader, version)?;
    let has_trailing_id = version == OffsetVersion::V3 as i16 && reader.remaining() == size_of::<TopicId>();
    Ok(Committed {
        offset: Offset(value.offset),
        leader_epoch: LeaderEpoch(value.leader_epoch),
        metadata: value.metadata.detached(),
        committed_at: Timestamp(value.commit_timestamp),
        expires_at: Some(Timestamp(value.expire_timestamp)).filter(|at| *at != Timestamp::NONE),
        topic: if has_trailing_id { reader.uuid()? } else { value.topic_id },
    })
}

pub(super) fn read_group(id: &Text, value: &Bytes) -> Result<Group, Corrupt> {
    let value = decode(value, GroupMetadataValue::decode)?;
    let protocol = value.protocol.as_ref().map(Text::detached);
    let mut group = Group::new(id);
    for member in value.members {
        let name = member.member_id.detached();
        let Some(protocol) = protocol.clone() else { return Err(Corrupt(format!("group {id} has no protocol"))) };
        if !group.restore(name.clone(), read_member(&member, protocol)) {
            return Err(Corrupt(format!("group {id} has a duplicate member id or instance id: {name}")));
        }
    }
    group.since = Some(Timestamp(value.current_state_timestamp)).filter(|at| *at != Timestamp::NONE);
    group.generation = Generation(value.generation);
    group.protocol_type = Some(value.protocol_type.detached()).filter(|name| !name.is_empty());
    group.protocol = protocol;
    if let Some(leader) = value.leader.filter(|leader| group.member(leader).is_some()) {
        group.leader = Some(leader.detached());
    }
    group.find_subscribed();
    Ok(group)
}

fn read_member(member: &MemberMetadata, protocol: Text) -> Member {
    let has_rebalance_timeout = member.rebalance_timeout != -1;
    Member {
        instance: member.group_instance_id.as_ref().map(Text::detached),
        client_id: member.client_id.detached(),
        client_host: member.client_host.detached(),
        session_timeout_ms: member.session_timeout,
        rebalance_timeout_ms: if has_rebalance_timeout { member.rebalance_timeout } else { member.session_timeout },
        protocols: vec![(protocol, Bytes::copy_from_slice(&member.subscription))],
        assignment: Bytes::copy_from_slice(&member.assignment),
        knows_generation: true,
        ..Member::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Uuid;

    const GROUP: &str = "00030008636f6e73756d657200000005000572616e676500016d00000000000003e80000000100016d00016900016300022f68\
                         0000ea60000027100000000d000000000001000174ffffffff0000000178";

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn bytes(hex: &str) -> Bytes {
        let digits: Vec<u8> = hex.chars().map(|c| u8::try_from(c.to_digit(16).unwrap()).unwrap()).collect();
        digits.chunks(2).map(|pair| pair[0] << 4 | pair[1]).collect()
    }

    /// The expected bytes are the output of Kafka 4.3.1.
    #[test]
    fn records_are_kafkas_byte_for_byte() {
        let (group, topic, at) = ("g".into(), "t".into(), PartitionIndex(3));
        let mut committed = Committed {
            offset: Offset(42),
            leader_epoch: LeaderEpoch(7),
            metadata: "note".into(),
            committed_at: Timestamp(1_000),
            expires_at: None,
            topic: Uuid([1; 16]),
        };
        let check = |record: Record, key: &str, value: Option<&str>| {
            assert_eq!((hex(&record.key).as_str(), record.value.map(|value| hex(&value)).as_deref()), (key, value));
        };
        let key = "000100016700017400000003";
        let value = "0004000000000000002a00000007056e6f746500000000000003e80100100101010101010101\
                     0101010101010101";
        check(offset(&group, (&topic, at), &committed, OffsetVersion::V4), key, Some(value));
        committed.expires_at = Some(Timestamp(2_000));
        let value = "0001000000000000002a00046e6f746500000000000003e800000000000007d0";
        check(offset(&group, (&topic, at), &committed, OffsetVersion::V4), key, Some(value));
        check(offset_tombstone(&group, &topic, at), key, None);
        let key = "0002000167";
        check(group_tombstone(&group), key, None);
        check(new_group(&group, Timestamp(1_000)), key, Some("0003000000000000ffffffff00000000000003e800000000"));
        let read = read_group(&group, &bytes(GROUP)).unwrap();
        check(group_metadata(&read), key, Some(GROUP));
        assert!(read.is_subscribed(&"t".into()) && !read.is_subscribed(&"u".into()));
    }

    #[test]
    fn damaged_records_are_refused() {
        let group = "g".into();
        for end in 0..bytes(GROUP).len() {
            assert!(read_group(&group, &bytes(GROUP).slice(..end)).is_err());
        }
        let member = &GROUP[2 * 38..];
        let twice = format!("{}00000002{member}{member}", &GROUP[..2 * 34]);
        assert_eq!(
            read_group(&group, &bytes(&twice)).unwrap_err().to_string(),
            "group g has a duplicate member id or instance id: m"
        );
        assert!(read_key(&bytes("00010001670001740000000300")).is_err());
        assert!(matches!(read_key(&bytes("0003000167")), Ok(Key::Modern { .. })));
        assert!(matches!(read_key(&bytes("0063000167")), Ok(Key::Other)));
    }

    #[test]
    fn a_baseline_has_a_fixed_layout_that_may_grow() {
        let stored = Baseline { topic: Uuid([1; 16]), partitions: 3, excluded: vec![PartitionIndex(4)] };
        let record = baseline(&"g".into(), &"t".into(), Some(&stored));
        let value = "000001010101010101010101010101010101000000030000000100000004";
        assert_eq!((hex(&record.key).as_str(), hex(&record.value.unwrap()).as_str()), ("2710000167000174", value));
        assert_eq!(read_baseline(&bytes(&format!("0001{}ff", &value[4..]))), Ok(stored));
        assert!((0..value.len() / 2).all(|end| read_baseline(&bytes(value).slice(..end)).is_err()));
    }

    #[test]
    fn both_versions_of_an_offset_keep_the_topic_id() {
        let of_kafka = bytes("00030000000000000007ffffffff00000000000000000063");
        let committed = read_offset(&of_kafka).unwrap();
        assert!(committed.topic.is_zero());
        let committed = Committed { topic: types::Uuid([7; 16]), ..committed };
        for version in [OffsetVersion::V3, OffsetVersion::V4] {
            let value = offset(&"g".into(), (&"t".into(), PartitionIndex(0)), &committed, version).value.unwrap();
            assert_eq!((OffsetVersion::of(&value), read_offset(&value).unwrap().topic), (version, committed.topic));
            assert_eq!(value.starts_with(&of_kafka), version == OffsetVersion::V3);
        }
    }
}
