//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup.
//!
//! The bytes come from a client, so each length is checked against the remaining input.

use bytes::Bytes;
use types::Text;
use types::codec::{DecodeError, Reader, Writer};

pub(super) const PROTOCOL_TYPE: &str = "consumer";
/// The latest known version. Later ones only append fields.
const VERSION_MAX: i16 = 3;

pub(super) type NamedPartitions = Vec<(Text, Vec<i32>)>;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Subscription {
    pub topics: Vec<Text>,
    pub owned: NamedPartitions,
    pub rack: Option<Text>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Assignment {
    pub topics: NamedPartitions,
    pub has_user_data: bool,
}

/// The subscribed topics, in buffers of their own. The rest of the subscription is not checked.
pub(super) fn topics(subscription: &Bytes) -> Result<Vec<Text>, DecodeError> {
    read_topics(&mut open(subscription)?.1)
}

pub(super) fn read(subscription: &Bytes) -> Result<Subscription, DecodeError> {
    let (version, mut reader) = open(subscription)?;
    let topics = read_topics(&mut reader)?;
    let _user_data = reader.nullable_bytes(false)?;
    let owned = if version >= 1 { read_partitions(&mut reader)? } else { Vec::new() };
    let _generation = if version >= 2 { reader.i32()? } else { -1 };
    let rack = if version >= 3 { reader.nullable_text(false)? } else { None };
    Ok(Subscription { topics, owned, rack: rack.filter(|rack| !rack.is_empty()).map(|rack| rack.detached()) })
}

/// A member that has no assignment yet has no bytes.
pub(super) fn read_assignment(assignment: &Bytes) -> Result<Assignment, DecodeError> {
    if assignment.is_empty() {
        return Ok(Assignment::default());
    }
    let (_, mut reader) = open(assignment)?;
    let topics = read_partitions(&mut reader)?;
    Ok(Assignment { topics, has_user_data: reader.nullable_bytes(false)?.is_some_and(|data| !data.is_empty()) })
}

/// Uses the version of the member's subscription.
pub(super) fn write_assignment(subscription: &Bytes, topics: &NamedPartitions) -> Bytes {
    let mut writer = Writer::with_capacity(64);
    writer.i16(open(subscription).map_or(0, |(version, _)| version.min(VERSION_MAX)));
    writer.length(false, Some(topics.len()));
    for (name, partitions) in topics {
        writer.text(false, name);
        writer.length(false, Some(partitions.len()));
        partitions.iter().for_each(|partition| writer.i32(*partition));
    }
    writer.nullable_bytes(false, None);
    writer.buffer.freeze()
}

fn open(message: &Bytes) -> Result<(i16, Reader), DecodeError> {
    let mut reader = Reader::new(message.clone());
    match reader.i16()? {
        version if version < 0 => Err(DecodeError::UnknownVersion { version }),
        version => Ok((version, reader)),
    }
}

fn read_topics(reader: &mut Reader) -> Result<Vec<Text>, DecodeError> {
    (0..reader.array(false)?).map(|_| Ok(reader.text(false)?.detached())).collect()
}

fn read_partitions(reader: &mut Reader) -> Result<NamedPartitions, DecodeError> {
    reader.list(false, |reader| Ok((reader.text(false)?, reader.list(false, Reader::i32)?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_topics_of_any_version_and_refuses_garbage() {
        let any_version = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff later fields";
        assert_eq!(topics(&Bytes::from_static(any_version)), Ok(vec!["a".into(), "bc".into()]));
        assert!(topics(&Bytes::from_static(b"\0\0\x7f\xff\xff\xff")).is_err());
        assert!(topics(&Bytes::from_static(b"\xff\xff\0\0\0\0")).is_err());
        assert!(topics(&Bytes::new()).is_err());
    }

    #[test]
    fn reads_owned_partitions_and_rack() {
        let v3 = b"\0\x03\0\0\0\x01\0\x01a\xff\xff\xff\xff\0\0\0\x01\0\x01a\0\0\0\x01\0\0\0\x07\0\0\0\x05\0\x01r";
        let owned = vec![("a".into(), vec![7])];
        let expected = Subscription { topics: vec!["a".into()], owned, rack: Some("r".into()) };
        assert_eq!(read(&Bytes::from_static(v3)), Ok(expected));
        assert!((0..v3.len()).all(|end| read(&Bytes::from_static(&v3[..end])).is_err()));
    }

    #[test]
    fn seeded_assignments_round_trip_and_damage_does_not_panic() {
        let mut rng = types::Rng::new(5);
        for _ in 0..2_000 {
            let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
            let topic = |index| (Text::from(format!("t{index}")), (0..).take(index * 2).collect());
            let topics: NamedPartitions = (0..below(4)).map(topic).collect();
            let bytes = write_assignment(&Bytes::from_static(b"\0\x09"), &topics);
            assert_eq!(bytes[..2], [0, 3]);
            assert_eq!(read_assignment(&bytes), Ok(Assignment { topics, has_user_data: false }));
            let mut damaged = bytes.to_vec();
            damaged[below(bytes.len())] = u8::try_from(below(256)).unwrap();
            let damaged = Bytes::from(damaged);
            assert!(read_assignment(&damaged).is_ok_and(|it| it.topics.len() < 4) || damaged != bytes);
            assert!(read(&damaged).is_err() || self::topics(&damaged).is_ok());
        }
    }
}
