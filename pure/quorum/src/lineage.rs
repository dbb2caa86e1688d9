//! Checks that the leader's log continues this node's own.
//!
//! Raft compares logs by offset and epoch. That is not enough when a majority of the voters has started a new cluster on empty
//! disks that were formatted with the same id: it reuses both. The survivor holds the only real metadata and must stop instead of following.

use crate::message::{Fetch, FetchResponse};
use crate::quorum::Quorum;
use crate::storage::StorageError;
use crate::voters::VoterSet;
use record::Batches;
use types::{LeaderEpoch, Offset, Timestamp};

pub(crate) const ADVICE: &str =
    "The other voters have lost metadata that this node holds: stop them and run `vltava cluster recover` here";

/// Identifies a batch. Its checksum would not do, because `rename_listener` changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchId {
    offset: Offset,
    epoch: LeaderEpoch,
    timestamp: Timestamp,
}

impl BatchId {
    pub fn of_first(bytes: &[u8]) -> Option<BatchId> {
        let (header, _) = Batches::new(bytes).next()?.ok()?;
        Some(BatchId { offset: header.base_offset, epoch: header.leader_epoch, timestamp: header.max_timestamp })
    }
}

impl Quorum {
    /// The first fetch after a start requests the last committed batch again.
    pub(crate) fn verifying_fetch(&self) -> Option<Fetch> {
        let own = self.unverified?;
        Some(Fetch { offset: own.offset, last_epoch: own.epoch, max_wait_ms: 0, ..self.next_fetch() })
    }

    pub(crate) fn verify(&mut self, own: BatchId, fetched: &FetchResponse) {
        if fetched.snapshot.is_none() && BatchId::of_first(&fetched.records) != Some(own) {
            self.fatal(format!(
                "the leader's metadata log differs from this one at the committed offset {}. {ADVICE}",
                own.offset
            ));
        }
    }

    /// Refuses a snapshot with the same voters as this voter knows, of which all others have new disks.
    pub(crate) fn check_snapshot(&self, theirs: Option<&VoterSet>) -> Result<(), StorageError> {
        let own = self.storage.voters();
        let Some(theirs) = theirs.filter(|theirs| theirs.len() == own.len() && theirs.contains(self.key())) else {
            return Ok(());
        };
        let are_replaced = self.other_voters().all(|old| {
            !old.directory.is_zero() && theirs.get(old.id).is_some_and(|new| new.directory != old.directory)
        });
        match are_replaced && own.len() > 2 && self.is_voter() {
            true => Err(StorageError::Fatal(format!(
                "the leader's snapshot comes from voters that all have new disks. {ADVICE}"
            ))),
            false => Ok(()),
        }
    }
}
