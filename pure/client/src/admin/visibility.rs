//! A Fetch request that tells which batches a `read_committed` consumer would skip.

use super::FetchBatches;
use super::fetch::only_partition;
use super::request::{AdminRequest, ApiError};
use record::{Batches, Header};
use types::Offset;
use wire::fetch_response::AbortedTransaction;
use wire::{Records, Request, Response};

const FETCH_BYTES_MAX: i32 = 64 << 10;

/// The outcome of a batch's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// Also a batch that is not transactional.
    Committed,
    Aborted,
    /// It is beyond the last stable offset: its own or an earlier transaction is open.
    Pending,
}

#[derive(Clone, Debug)]
pub struct FetchVisibility {
    pub fetch: FetchBatches,
    /// Only such a fetch lists the aborted transactions, and only the other kind passes the last stable offset.
    pub read_committed: bool,
}

impl AdminRequest for FetchVisibility {
    /// The end offset of each batch, and its outcome if this kind of fetch shows it.
    type Answer = Vec<(Offset, Option<Visibility>)>;

    fn request(&self) -> Request {
        let mut request = self.fetch.request();
        if let Request::Fetch(fetch) = &mut request {
            (fetch.isolation_level, fetch.max_bytes) = (self.read_committed.into(), FETCH_BYTES_MAX);
        }
        request
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let partition = only_partition(response)?;
        let Some(Records::Bytes(bytes)) = &partition.records else { return Ok(Vec::new()) };
        let mut aborted = partition.aborted_transactions.unwrap_or_default();
        let mut classify = |header: Header| {
            let has_begun = |it: &AbortedTransaction| {
                it.producer_id == header.producer_id.0 && it.first_offset <= header.last_offset().0
            };
            aborted.retain(|it| !(header.attributes.is_control() && has_begun(it)));
            match header.attributes.is_transactional() {
                false => Some(Visibility::Committed),
                true if header.base_offset.0 >= partition.last_stable_offset => Some(Visibility::Pending),
                true if aborted.iter().any(has_begun) => Some(Visibility::Aborted),
                true => self.read_committed.then_some(Visibility::Committed),
            }
        };
        Ok(Batches::new(bytes)
            .map_while(Result::ok)
            .map(|(header, _)| (header.next_offset(), classify(header)))
            .collect())
    }
}
