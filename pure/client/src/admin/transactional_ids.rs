//! Requests that find and delete transactional ids. Only Vltava serves them.

use super::request::{AdminRequest, ApiError};
use std::collections::BTreeMap;
use types::{ErrorCode, PartitionIndex, Text};
use wire::{DeleteTransactionalIdsRequest, FindTransactionalIdsRequest, Request, Response};

/// Finds the transactional ids with this prefix that the receiving broker coordinates.
#[derive(Clone, Debug)]
pub struct FindTransactionalIds(pub Text);

/// The result of a search for transactional ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundTransactionalIds {
    /// The number of partitions of `__transaction_state`, or 0 if it does not exist.
    pub partition_count: i32,
    /// The matches in each partition that was searched.
    pub by_partition: BTreeMap<PartitionIndex, Vec<Text>>,
}

impl AdminRequest for FindTransactionalIds {
    type Answer = FoundTransactionalIds;

    fn request(&self) -> Request {
        FindTransactionalIdsRequest { prefix: self.0.clone(), ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::FindTransactionalIds(response) = response else { return Err(ApiError::foreign()) };
        let searched = response.partitions.into_iter();
        let by_partition = searched.map(|it| (PartitionIndex(it.partition_index), it.transactional_ids)).collect();
        Ok(FoundTransactionalIds { partition_count: response.partition_count, by_partition })
    }
}

/// Deletes up to 1,000 distinct transactional ids of one partition of `__transaction_state`. Sent to their coordinator.
#[derive(Clone, Debug)]
pub struct DeleteTransactionalIds {
    /// The transactional ids.
    pub ids: Vec<Text>,
    /// An id that was used more recently is kept.
    pub idle_ms: i64,
    /// Returns the results without deleting anything.
    pub validate_only: bool,
}

/// The result of deleting one transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IdDeletion {
    /// Its tombstone is committed, unless the request only validates.
    Deleted,
    /// The coordinator does not know it.
    NotFound,
    /// It has an open or unfinished transaction.
    Open,
    /// It has not been idle for long enough.
    Recent,
    /// The principal lacks Write on it.
    Denied,
}

impl AdminRequest for DeleteTransactionalIds {
    type Answer = Vec<(Text, IdDeletion)>;

    fn request(&self) -> Request {
        let DeleteTransactionalIds { ids: transactional_ids, idle_ms, validate_only } = self.clone();
        DeleteTransactionalIdsRequest { transactional_ids, idle_ms, validate_only, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Self::Answer, ApiError> {
        let Response::DeleteTransactionalIds(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        if response.results.len() != self.ids.len() {
            return Err(ApiError::foreign());
        }
        let deletion = |code| match code {
            ErrorCode::NONE => Ok(IdDeletion::Deleted),
            ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => Ok(IdDeletion::NotFound),
            ErrorCode::INVALID_TXN_STATE => Ok(IdDeletion::Open),
            ErrorCode::POLICY_VIOLATION => Ok(IdDeletion::Recent),
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => Ok(IdDeletion::Denied),
            code => Err(ApiError { code, message: None }),
        };
        response.results.into_iter().map(|it| Ok((it.transactional_id, deletion(it.error_code)?))).collect()
    }
}
