//! The records of a seed. Each follows from its id, so any reader can verify it.

use crate::plan::Plan;
use vltava_client::{Bytes, ConsumedRecord, Offset, ProducerRecord};

/// Each input partition begins with records that are two hours old, and that only `earliest` may return.
pub const START: Offset = Offset(2);

#[derive(Clone, Copy)]
pub struct Records {
    pub count: i64,
    keys: i64,
    is_bulk: bool,
}

impl Records {
    pub fn of(plan: &Plan) -> Records {
        let is_bulk = plan.is("load", "bulk");
        Records { count: if is_bulk { 768 } else { 120 }, keys: plan.number("keys"), is_bulk }
    }

    pub fn key(self, id: i64) -> Option<i64> {
        id.checked_rem_euclid(self.keys)
    }

    /// In a handover with slow keys, each partition has one. Its first record is still quick.
    pub fn is_slow(self, id: i64) -> bool {
        id >= self.keys && self.key(id) < Some(4)
    }

    pub fn value(self, id: i64) -> Bytes {
        let words = if self.is_bulk && id >= 0 { 4096 } else { 1 + (id * 37).rem_euclid(61) };
        id.to_be_bytes().repeat(usize::try_from(words).expect("it is positive")).into()
    }

    pub fn build(self, topic: &str, id: i64) -> ProducerRecord {
        let key = self.key(id).map(|key| Bytes::copy_from_slice(&key.to_be_bytes()));
        ProducerRecord { key, ..ProducerRecord::new(topic, self.value(id)).header("source", "test") }
    }

    /// The id of an intact record.
    pub fn verify(self, record: &ConsumedRecord) -> Option<i64> {
        let id = id_of(record.value.as_ref())?;
        let built = self.build("", id);
        (record.key == built.key && record.value == built.value && record.headers == built.headers).then_some(id)
    }
}

pub fn id_of(value: Option<&Bytes>) -> Option<i64> {
    Some(i64::from_be_bytes(*value?.first_chunk()?))
}
