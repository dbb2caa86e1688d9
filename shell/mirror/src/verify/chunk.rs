//! Reduces the records of a fetch to digests, which stay the same when compaction rewrites a batch.

use super::SIDES;
use crate::{Error, Result};
use record::{Batches, Crc32, Crc32c, EndTransaction, Header, Invalid, Record};
use types::{ErrorCode, Timestamp};

const DIGESTS_MAX: usize = 32_768;
/// Bounds the time for which decompression keeps the worker from copying.
const PLAIN_BYTES_MAX: usize = 16 << 20;
const BATCH_PLAIN_BYTES_MAX: usize = 256 << 20;

/// All records of one side from the fetch offset to `end`.
pub(super) struct Chunk {
    pub digests: Vec<Digest>,
    pub end: i64,
}

pub(super) struct Digest {
    pub offset: i64,
    pub timestamp: Timestamp,
    pub key: Option<u64>,
    pub value: Option<u64>,
    headers: u64,
    /// The producer id in the mirror, if it is transactional.
    pub producer: Option<i64>,
    /// For a transaction marker, whether it commits.
    pub marker: Option<bool>,
}

impl Chunk {
    /// No bytes mean that the log has no further record.
    pub fn read(bytes: &[u8], from: i64, side: usize) -> Result<Chunk> {
        let mut chunk = Chunk { digests: Vec::new(), end: if bytes.is_empty() { i64::MAX } else { from } };
        let why = match chunk.fill(bytes) {
            // The next fetch begins at the batch that is cut off or invalid.
            _ if chunk.end > from => return Ok(chunk),
            Ok(()) => "the response has no later batch".to_owned(),
            Err(why) => why,
        };
        Err(Error::new(ErrorCode::CORRUPT_MESSAGE, format!("cannot read offset {from} of {}: {why}", SIDES[side])))
    }

    fn fill(&mut self, bytes: &[u8]) -> std::result::Result<(), String> {
        let (text, mut plain_bytes) = (|invalid: Invalid| invalid.to_string(), 0);
        for batch in Batches::new(bytes) {
            let (header, batch) = batch.map_err(text)?;
            if !record::crc_matches(batch) {
                return Err("checksum mismatch".to_owned());
            }
            if header.record_count > 0 {
                let mut records = record::records(batch, BATCH_PLAIN_BYTES_MAX).map_err(text)?;
                while let Some(record) = records.next_record().map_err(text)? {
                    if self.digests.len() >= DIGESTS_MAX || plain_bytes >= PLAIN_BYTES_MAX {
                        return Ok(());
                    }
                    if record.offset.0 >= self.end {
                        plain_bytes += [record.key, record.value].iter().flatten().map(|it| it.len()).sum::<usize>();
                        self.digests.push(Digest::of(&header, &record));
                        self.end = record.offset.0.saturating_add(1);
                    }
                }
            }
            self.end = self.end.max(header.next_offset().0);
        }
        Ok(())
    }
}

impl Digest {
    fn of(header: &Header, record: &Record<'_>) -> Digest {
        let is_control = header.attributes.is_control();
        Digest {
            offset: record.offset.0,
            timestamp: record.timestamp,
            key: record.key.map(|key| hash([Some(key)])),
            value: record.value.map(|value| hash([Some(value)])),
            headers: hash(record.headers.flat_map(|(name, value)| [Some(name), value])),
            producer: header.attributes.is_transactional().then(|| record::copied_producer(header.producer_id).0),
            marker: is_control.then(|| EndTransaction::of(record).is_some_and(|it| it.commit)),
        }
    }

    /// The first part in which two records at one offset differ.
    pub fn difference(&self, other: &Digest) -> Option<&'static str> {
        let parts = [
            ("transaction marker", self.marker == other.marker),
            ("key", self.key == other.key),
            ("value", self.value == other.value),
            ("headers", self.headers == other.headers),
            ("timestamp", self.timestamp == other.timestamp),
            ("transactional producer", self.producer == other.producer),
        ];
        parts.into_iter().find(|(_, is_equal)| !is_equal).map(|(part, _)| part)
    }
}

/// Two checksums with different polynomials. Every broker must compute the same value.
fn hash<'a>(parts: impl IntoIterator<Item = Option<&'a [u8]>>) -> u64 {
    let (mut high, mut low) = (Crc32::default(), Crc32c::default());
    for part in parts {
        let length = part.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes();
        for piece in [&length[..], part.unwrap_or_default()] {
            high.update(piece);
            low.update(piece);
        }
    }
    u64::from(high.finish()) << 32 | u64::from(low.finish())
}
