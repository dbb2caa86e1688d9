//! Iterates over the record batches in a byte slice.

use crate::{Header, Invalid};

/// Iterates over the batches of a slice, yielding each header with the batch's bytes. Ends after the last complete
/// batch, or with an error at the first invalid one ([`Invalid::Truncated`] for a partial batch). Checksums are not
/// verified.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    bytes: &'a [u8],
    position: usize,
    failed: bool,
}

impl<'a> Batches<'a> {
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Batches<'a> {
        Batches { bytes, position: 0, failed: false }
    }

    /// The position of the next batch or, after an error, of the invalid bytes.
    #[must_use]
    pub fn position(&self) -> usize {
        self.position
    }

    fn read(&self) -> Result<(Header, &'a [u8]), Invalid> {
        let rest = &self.bytes[self.position..];
        let header = Header::parse(rest)?;
        let needed = header.size_bytes();
        let batch = rest.get(..needed).ok_or(Invalid::Truncated { needed, found: rest.len() })?;
        Ok((header, batch))
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<(Header, &'a [u8]), Invalid>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.position == self.bytes.len() {
            return None;
        }
        let read = self.read();
        match &read {
            Ok((_, batch)) => self.position += batch.len(),
            Err(_) => self.failed = true,
        }
        Some(read)
    }
}
