//! Where a record and a registry keep the schema of a key or a value. Shared with Vltava's tools.

use crate::serial::Part;
use bytes::Bytes;
use client::{ConsumedRecord, ProducerRecord, Text};
use schema::frame::{self, KEY_HEADER, SchemaId, VALUE_HEADER};

#[doc(hidden)]
impl Part {
    /// The header that may have the schema id.
    #[must_use]
    pub fn header(self) -> &'static str {
        self.select(KEY_HEADER, VALUE_HEADER)
    }

    /// The subject under Confluent's default naming strategy.
    #[must_use]
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// The schema id that this part of a record appears to have. It makes no request.
    #[must_use]
    pub fn schema_id(self, record: &ConsumedRecord) -> Option<SchemaId> {
        let data = self.select(&record.key, &record.value).as_deref()?;
        frame::split(data, self.header_in(&record.headers)).ok().map(|(id, _)| id)
    }

    #[must_use]
    pub fn header_in(self, headers: &[(Text, Option<Bytes>)]) -> Option<&[u8]> {
        headers.iter().rfind(|(name, _)| *name == self.header())?.1.as_deref()
    }

    /// Sets this part, and removes an earlier schema id header, which readers would prefer to a prefix.
    pub fn set(self, record: &mut ProducerRecord, data: Bytes) {
        *self.select(&mut record.key, &mut record.value) = Some(data);
        record.headers.retain(|(name, _)| *name != self.header());
    }
}
