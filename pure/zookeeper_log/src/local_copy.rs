//! The format of a broker's local copy of the log: checksummed frames, of which the first holds a snapshot and each
//! later one the records committed since. Performs no I/O.
//!
//! The copy is `.vltava_zookeeper_metadata` in the first log directory. A rollback to Kafka renames it to `.old`, and
//! `move-metadata --final` removes it. Appends are not synced: if all brokers lose power when ZooKeeper loses its data,
//! the last changes can be missing.

use crate::position::{Position, checksum};
use crate::znodes::{after, read_records, write_records};
use bytes::Bytes;
use types::codec::{DecodeError, Reader, Writer};
use types::{LeaderEpoch, Offset};

const FORMAT: i8 = 0;
/// The same contents, in a frame that cannot be the first.
const CONTINUATION: i8 = 1;

/// Records, and the position that applying them leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalCopy {
    pub position: Position,
    pub records: Vec<Bytes>,
}

impl LocalCopy {
    /// One frame.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_as(FORMAT)
    }

    /// A later frame, which never passes for the snapshot if that is lost.
    #[must_use]
    pub fn encode_continuation(&self) -> Bytes {
        self.encode_as(CONTINUATION)
    }

    fn encode_as(&self, format: i8) -> Bytes {
        let mut body = Writer::default();
        body.i8(format);
        body.i64(self.position.end_offset.0);
        body.i32(self.position.epoch.0);
        body.text(true, &self.position.path);
        body.i64(self.position.checksum.cast_signed());
        write_records(&mut body, &self.records);
        let mut frame = Writer::default();
        frame.i64(checksum(&body.buffer).cast_signed());
        frame.bytes(false, &body.buffer);
        frame.buffer.freeze()
    }

    /// Joins all frames before the first damaged one; None if there are none.
    #[must_use]
    pub fn decode(file: Bytes) -> Option<LocalCopy> {
        let mut reader = Reader::new(file);
        let mut copy = frame(&mut reader, &[FORMAT]).ok()??;
        while let Ok(Some(next)) = frame(&mut reader, &[FORMAT, CONTINUATION])
            && next.position.end_offset == after(copy.position.end_offset, next.records.len())
        {
            copy.position = next.position;
            copy.records.extend(next.records);
        }
        Some(copy)
    }
}

fn frame(file: &mut Reader, formats: &[i8]) -> Result<Option<LocalCopy>, DecodeError> {
    let (expected, body) = (file.i64()?.cast_unsigned(), file.bytes(false)?);
    let mut reader = Reader::new(body.clone());
    if checksum(&body) != expected || !formats.contains(&reader.i8()?) {
        return Ok(None);
    }
    let position = Position {
        end_offset: Offset(reader.i64()?),
        epoch: LeaderEpoch(reader.i32()?),
        path: reader.text(true)?.to_string(),
        checksum: reader.i64()?.cast_unsigned(),
    };
    Ok(Some(LocalCopy { position, records: read_records(&mut reader)? }))
}
