//! The record batches in a message, as opaque bytes. The `record` crate parses them.

use bytes::Bytes;
use types::codec::{Writer, size};

/// The record batches of a message, inline or external.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Records {
    Bytes(Bytes),
    /// `length` bytes that are sent from the caller's source `slot` (a range of a segment file) and never copied here.
    External {
        length: u32,
        slot: u32,
    },
}

impl Default for Records {
    fn default() -> Records {
        Records::Bytes(Bytes::new())
    }
}

impl Records {
    /// How many bytes a reader of the message will see.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Records::Bytes(bytes) => bytes.len(),
            Records::External { length, .. } => *length as usize,
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of bytes that `encode` writes into the buffer: the length prefix, and the batches if they are inline.
    pub(crate) fn size(records: Option<&Records>, compact: bool) -> usize {
        let inline_bytes = match records {
            Some(Records::Bytes(bytes)) => bytes.len(),
            Some(Records::External { .. }) | None => 0,
        };
        size::length(compact, records.map(Records::len)) + inline_bytes
    }

    pub(crate) fn encode(records: Option<&Records>, w: &mut Writer, compact: bool) {
        w.length(compact, records.map(Records::len));
        match records {
            Some(Records::Bytes(bytes)) => w.slice(bytes),
            Some(Records::External { length, slot }) => w.splice(*length as usize, *slot),
            None => {}
        }
    }
}
