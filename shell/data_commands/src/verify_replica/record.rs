//! A decoded record, for comparing batches whose bytes differ, as they do after compaction.

use super::inconclusive;
use server::limits::DECOMPRESSED_BATCH_BYTES_MAX;
use terminal::error::CliError;
use vltava_client::batches::{EndTransaction, Header, Invalid, records};
use vltava_client::{Offset, Timestamp};

#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The producer id, if the record is transactional.
    pub transaction: Option<i64>,
    pub marker: Option<EndTransaction>,
}

pub fn decode(header: &Header, batch: &[u8]) -> Result<Vec<Record>, CliError> {
    let failed = |why| inconclusive(format!("failed to decode the batch at offset {}: {why}", header.base_offset));
    try_decode(header, batch).map_err(failed)
}

fn try_decode(header: &Header, batch: &[u8]) -> Result<Vec<Record>, Invalid> {
    let (mut reader, mut decoded) = (records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?, Vec::new());
    while let Some(record) = reader.next_record()? {
        decoded.push(Record {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers: record.headers.map(|(name, value)| (name.to_vec(), value.map(Vec::from))).collect(),
            transaction: header.attributes.is_transactional().then_some(header.producer_id.0),
            marker: EndTransaction::of(&record).filter(|_| header.attributes.is_control()),
        });
    }
    Ok(decoded)
}
