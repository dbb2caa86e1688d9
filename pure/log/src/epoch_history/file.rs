//! The files of an epoch history. Each is written once, under the next serial number, and the newest counts.
//!
//! The name is `SERIAL.vltava_epochs.deleted`. Kafka and earlier releases remove every file with that last suffix when they open a
//! log, so a history never outlasts appends that it has not seen. Integers are big-endian.
//!
//! ```text
//! file    "VLE1"  crc: u32  own epochs from: i64  gap end: i64  entries      the CRC-32C covers all that follows it
//! entry   epoch: i32  start offset: i64
//! ```

use crate::disk::Disk;
use crate::epochs::{Epochs, KnownEpochs};
use crate::error::Error;
use crate::names;
use crate::segment::PartitionDir;
use types::{LeaderEpoch, Offset};

const SUFFIX: &str = "vltava_epochs.deleted";
const MAGIC: &[u8; 4] = b"VLE1";
const ENTRY_BYTES: usize = 12;
const FILE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Serial(i64);

impl Serial {
    pub(crate) fn parse(name: &str) -> Option<Serial> {
        names::parse(name).filter(|(_, suffix)| *suffix == SUFFIX).map(|(number, _)| Serial(number.0))
    }

    /// The one that follows these, which are in order.
    pub(crate) fn after(files: &[Serial]) -> Serial {
        Serial(files.last().map_or(0, |last| last.0.saturating_add(1)))
    }

    pub(crate) fn path(self, folder: &str) -> String {
        names::path(folder, Offset(self.0), SUFFIX)
    }
}

/// What a file says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    /// The last ones may begin at or beyond the log end offset.
    pub epochs: Epochs,
    /// See `Log::own_epochs_from`.
    pub own_epochs_from: Offset,
    /// The end of the last gap in which a copied epoch begins. Compaction has left that gap, so its offsets are committed.
    pub gap_end: Offset,
}

impl Stored {
    /// `None` if the file is torn or damaged.
    pub(crate) fn read(dir: PartitionDir<'_>, serial: Serial) -> Result<Option<Stored>, Error> {
        Ok(Stored::decode(&dir.disk.read_small(&serial.path(dir.path), FILE_BYTES_MAX)?))
    }

    pub(crate) fn known(&self) -> KnownEpochs {
        KnownEpochs { all: self.epochs.clone(), offsets: self.own_epochs_from..Offset(i64::MAX) }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = [self.own_epochs_from, self.gap_end].map(|it| it.0.to_be_bytes()).concat();
        for (epoch, start) in self.epochs.entries() {
            body.extend(epoch.0.to_be_bytes().into_iter().chain(start.0.to_be_bytes()));
        }
        [&MAGIC[..], &record::crc32c(&body).to_be_bytes(), &body].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Stored> {
        let (crc, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (own_epochs_from, rest) = body.split_first_chunk()?;
        let (gap_end, rest) = rest.split_first_chunk()?;
        let (entries, []) = rest.as_chunks::<ENTRY_BYTES>() else { return None };
        let offset = |bytes: &[u8; 8]| Offset(i64::from_be_bytes(*bytes));
        let entry = |&[a, b, c, d, ref start @ ..]: &[u8; ENTRY_BYTES]| {
            (LeaderEpoch(i32::from_be_bytes([a, b, c, d])), offset(start))
        };
        (u32::from_be_bytes(*crc) == record::crc32c(body)).then(|| Stored {
            epochs: Epochs::from_entries(entries.iter().map(entry)),
            own_epochs_from: offset(own_epochs_from),
            gap_end: offset(gap_end),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    #[test]
    fn a_file_is_read_back_unless_it_is_cut_or_a_bit_flips() {
        let rng = &mut Rng::new(1);
        for _ in 0..1000 {
            let count = rng.below(6);
            let mut offset = || Offset(rng.below(1 << 40).cast_signed());
            let epochs = Epochs::from_entries((0..count).map(|it| (LeaderEpoch(it.try_into().unwrap()), offset())));
            let stored = Stored { epochs, own_epochs_from: offset(), gap_end: offset() };
            let mut bytes = stored.encode();
            assert_eq!(Stored::decode(&bytes), Some(stored));
            let at = usize::try_from(rng.below(bytes.len() as u64)).unwrap();
            assert_eq!(Stored::decode(&bytes[..at]), None);
            bytes[at] ^= 1 << rng.below(8);
            assert_eq!(Stored::decode(&bytes), None);
        }
    }
}
