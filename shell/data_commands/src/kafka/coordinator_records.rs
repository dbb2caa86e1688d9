//! Records of `__consumer_offsets` and `__transaction_state` as the JSON that Kafka's formatters print.

use base64ct::{Base64, Encoding};
use std::ops::RangeInclusive;
use vltava_client::Uuid;

pub struct RecordType {
    id: i16,
    key: &'static [Field],
    value: &'static [Field],
    /// The latest version, which is the only flexible one.
    latest: i16,
}

/// A name, a type, and the versions that have it.
struct Field(&'static str, Type, RangeInclusive<i16>);

enum Type {
    /// With its size in bytes.
    Int(usize),
    Text,
    Bytes,
    Id,
    List(&'static Type),
    Struct(&'static [Field]),
    Tagged(usize, &'static Type),
}

use Type::{Bytes, Id, Int, List, Struct, Tagged, Text};

const ALL: RangeInclusive<i16> = 0..=i16::MAX;
const OFFSET_COMMIT: RecordType = RecordType {
    id: 1,
    key: &[Field("group", Text, ALL), Field("topic", Text, ALL), Field("partition", Int(4), ALL)],
    value: &[
        Field("offset", Int(8), ALL),
        Field("leaderEpoch", Int(4), 3..=4),
        Field("metadata", Text, ALL),
        Field("commitTimestamp", Int(8), ALL),
        Field("expireTimestamp", Int(8), 1..=1),
        Field("topicId", Tagged(0, &Id), ALL),
    ],
    latest: 4,
};
pub const OFFSETS: &[RecordType] = &[RecordType { id: 0, ..OFFSET_COMMIT }, OFFSET_COMMIT];

const MEMBER: Type = Struct(&[
    Field("memberId", Text, ALL),
    Field("groupInstanceId", Text, 3..=4),
    Field("clientId", Text, ALL),
    Field("clientHost", Text, ALL),
    Field("rebalanceTimeout", Int(4), 1..=4),
    Field("sessionTimeout", Int(4), ALL),
    Field("subscription", Bytes, ALL),
    Field("assignment", Bytes, ALL),
]);
pub const GROUPS: &[RecordType] = &[RecordType {
    id: 2,
    key: &[Field("group", Text, ALL)],
    value: &[
        Field("protocolType", Text, ALL),
        Field("generation", Int(4), ALL),
        Field("protocol", Text, ALL),
        Field("leader", Text, ALL),
        Field("currentStateTimestamp", Int(8), 2..=4),
        Field("members", List(&MEMBER), ALL),
    ],
    latest: 4,
}];

const PARTITIONS: Type = Struct(&[Field("topic", Text, ALL), Field("partitionIds", List(&Int(4)), ALL)]);
pub const TRANSACTIONS: &[RecordType] = &[RecordType {
    id: 0,
    key: &[Field("transactionalId", Text, ALL)],
    value: &[
        Field("producerId", Int(8), ALL),
        Field("previousProducerId", Tagged(0, &Int(8)), ALL),
        Field("nextProducerId", Tagged(1, &Int(8)), ALL),
        Field("producerEpoch", Int(2), ALL),
        Field("nextProducerEpoch", Tagged(3, &Int(2)), ALL),
        Field("transactionTimeoutMs", Int(4), ALL),
        Field("transactionStatus", Int(1), ALL),
        Field("transactionPartitions", List(&PARTITIONS), ALL),
        Field("transactionLastUpdateTimestampMs", Int(8), ALL),
        Field("transactionStartTimestampMs", Int(8), ALL),
        Field("clientTransactionVersion", Tagged(2, &Int(2)), ALL),
    ],
    latest: 1,
}];

/// The record as JSON: empty if it is of another type, `None` if it is malformed.
pub fn to_json(types: &[RecordType], key: &[u8], value: Option<&[u8]>) -> Option<String> {
    let (id, rest) = key.split_first_chunk()?;
    let Some(known) = types.iter().find(|known| known.id == i16::from_be_bytes(*id)) else {
        return Some(String::new());
    };
    let key = Decoder { rest, version: 0, is_flexible: false }.object(known.key)?;
    let value = match value {
        None => "null".to_owned(),
        Some(value) => {
            let (version, rest) = value.split_first_chunk()?;
            let version = Some(i16::from_be_bytes(*version)).filter(|version| (0..=known.latest).contains(version))?;
            let data = Decoder { rest, version, is_flexible: version == known.latest }.object(known.value)?;
            format!(r#"{{"version":{version},"data":{data}}}"#)
        }
    };
    Some(format!(r#"{{"key":{{"type":{},"data":{key}}},"value":{value}}}"#, known.id))
}

struct Decoder<'a> {
    rest: &'a [u8],
    version: i16,
    is_flexible: bool,
}

impl<'a> Decoder<'a> {
    fn object(&mut self, fields: &[Field]) -> Option<String> {
        let mut values = Vec::new();
        for Field(_, kind, versions) in fields {
            let is_inline = versions.contains(&self.version) && !matches!(kind, Tagged(..));
            values.push(if is_inline { Some(self.value(kind)?) } else { None });
        }
        let tagged = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..tagged {
            let (tag, size) = (self.varint()?, self.varint()?);
            let mut content = Decoder { rest: self.take(size)?, ..*self };
            if let Some(at) = fields.iter().position(|field| matches!(field.1, Tagged(known, _) if known == tag)) {
                values[at] = Some(content.value(&fields[at].1)?);
            }
        }
        let members =
            fields.iter().zip(values).filter_map(|(field, value)| Some(format!("\"{}\":{}", field.0, value?)));
        Some(format!("{{{}}}", members.collect::<Vec<_>>().join(",")))
    }

    fn value(&mut self, kind: &Type) -> Option<String> {
        match kind {
            Int(size) => Some(self.int(*size)?.to_string()),
            Id => Some(format!("\"{}\"", Uuid(self.take(16)?.try_into().ok()?))),
            Struct(fields) => self.object(fields),
            Tagged(_, kind) => self.value(kind),
            Text => self.sized(2, |this, size| serde_json::to_string(&String::from_utf8_lossy(this.take(size)?)).ok()),
            Bytes => self.sized(4, |this, size| Some(format!("\"{}\"", Base64::encode_string(this.take(size)?)))),
            List(item) => self.sized(4, |this, count| {
                let items: Option<Vec<String>> = (0..count).map(|_| this.value(item)).collect();
                Some(format!("[{}]", items?.join(",")))
            }),
        }
    }

    /// Reads a nullable length, and then what it counts.
    fn sized(&mut self, prefix: usize, read: impl FnOnce(&mut Self, usize) -> Option<String>) -> Option<String> {
        let length =
            if self.is_flexible { self.varint()?.checked_sub(1) } else { usize::try_from(self.int(prefix)?).ok() };
        match length {
            None => Some("null".to_owned()),
            Some(length) if length > self.rest.len() => None,
            Some(length) => read(self, length),
        }
    }

    fn take(&mut self, size: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..size)
    }

    fn int(&mut self, size: usize) -> Option<i64> {
        let (first, rest) = self.take(size)?.split_first()?;
        Some(rest.iter().fold(i64::from(first.cast_signed()), |number, byte| (number << 8) | i64::from(*byte)))
    }

    fn varint(&mut self) -> Option<usize> {
        let size = self.rest.iter().take(5).position(|byte| *byte < 0x80)? + 1;
        Some(self.take(size)?.iter().rfold(0, |number, byte| (number << 7) | usize::from(byte & 0x7f)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bytes_are_rejected_or_decode_to_valid_json() {
        let (mut state, mut decoded) = (1_u64, 0);
        // Mostly small numbers, so that lengths often fit.
        let mut byte = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let [kind, any, ..] = state.to_be_bytes();
            [0, 0, 0, 0, 0, 1, 2, any][usize::from(kind % 8)]
        };
        for round in 0..5000 {
            for (types, id) in [(TRANSACTIONS, 0), (OFFSETS, 1), (GROUPS, 2)] {
                let value: Vec<u8> =
                    [0, [0, 1, 2, 3, 4][round % 5]].into_iter().chain((0..round % 97).map(|_| byte())).collect();
                if let Some(json) = to_json(types, &[0, id, 0, 1, byte(), 0, 0, 0, 0, 0, 0], Some(&value)) {
                    assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok(), "round {round}: {json}");
                    decoded += 1;
                }
            }
        }
        assert!((1000..14_000).contains(&decoded), "{decoded}");
    }
}
