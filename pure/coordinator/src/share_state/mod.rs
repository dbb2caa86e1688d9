//! The share coordinator for one partition of `__share_group_state` (KIP-932).
//!
//! Stores the start offset and the delivery states of share partitions. The group coordinator initializes and deletes
//! them, and partition leaders read and write them. The topic is not compacted: a share partition's state is its last
//! snapshot plus the updates after it, and the log is pruned up to the oldest snapshot that is still needed.

mod batches;
mod command;
mod config;
mod entry;
mod extension;
mod maintenance;
mod records;
mod requests;
mod restore;
#[cfg(test)]
mod tests;

pub use command::{Command, Failure, Key, Op, Reply, State, StateBatch, UNINITIALIZED_OFFSET, UNKNOWN_COUNT};
pub use config::Config;
pub use extension::{Extension, Lineage};
pub use requests::{SHARE_PARTITIONS_MAX, STATE_BATCHES_MAX};
pub use restore::RestoredStates;

use crate::holdings::Holdings;
use crate::machine::{self, Corrupt, Machine, Token, as_coordinator_error};
use bytes::Bytes;
use entry::Entry;
use maintenance::Maintenance;
use records::{Change, Snapshot};
use std::collections::BTreeMap;
use std::convert::Infallible;
use types::{ErrorCode, Instant, LeaderEpoch, Now, Offset, ProducerId, Timestamp};

pub type Decision = machine::Decision<Coordinator>;

#[derive(Clone, Debug)]
pub struct Request {
    pub command: Command,
    /// Whether the metadata has the command's topic partition.
    pub partition_exists: bool,
}

/// The records before this offset are redundant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune {
    pub before: Offset,
}

/// An action for the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The coordinator serves requests now. Call [`Coordinator::remove_deleted_topics`].
    Loaded,
    /// Move the log start offset. The snapshots that replace the records are committed.
    Prune(Prune),
}

#[derive(Default)]
pub struct Coordinator {
    config: Config,
    entries: BTreeMap<Key, Entry>,
    holdings: Holdings,
    /// The offset of the batch that was replayed last.
    batch_offset: Offset,
    first_positions: u64,
    /// Present once the log is loaded.
    maintenance: Option<Maintenance>,
}

impl Coordinator {
    #[must_use]
    pub fn new(config: Config) -> Coordinator {
        Coordinator { config, ..Coordinator::default() }
    }

    /// A new interval applies after the current one.
    pub fn configure(&mut self, config: Config) {
        self.config = config;
    }

    #[must_use]
    pub fn is_loaded(&self) -> bool {
        self.maintenance.is_some()
    }

    /// Every share partition with its state.
    pub fn states(&self) -> impl Iterator<Item = (&Key, &State)> {
        self.entries.iter().map(|(key, entry)| (key, entry.state()))
    }

    fn bytes_of(&self, key: &Key) -> usize {
        let batches = self.entries.get(key).map(|entry| entry.state().batches.len() * size_of::<StateBatch>());
        batches.map_or(0, |bytes| 2 * size_of::<(Key, Entry)>() + key.group.len() + bytes)
    }

    fn insert(&mut self, key: &Key, snapshot: Snapshot) {
        let key = Key { group: key.group.detached(), partition: key.partition };
        self.entries.insert(key, Entry::new(snapshot, self.batch_offset));
    }
}

impl Machine for Coordinator {
    const KIND: &'static str = "share group";

    type Command = Request;
    type Reply = Reply;
    type Undo = Infallible;
    type Next = Prune;
    type Wish = Effect;

    fn first_positions(&self) -> u64 {
        self.first_positions
    }

    fn next_wake(&self) -> Option<Instant> {
        self.maintenance.as_ref().map(Maintenance::next_wake)
    }

    fn begin_batch(&mut self, base_offset: Offset) {
        self.batch_offset = base_offset;
    }

    fn replay(&mut self, _of: Option<ProducerId>, key: &Bytes, value: Option<&Bytes>) -> Result<(), Corrupt> {
        let Some((key, change)) = records::decode(key, value)? else { return Ok(()) };
        let bytes_before = self.bytes_of(&key);
        let entry = self.entries.get_mut(&key);
        self.first_positions +=
            u64::from(entry.as_ref().is_none_or(|it| it.state().start_offset == UNINITIALIZED_OFFSET));
        match (change, entry) {
            (Change::Update { delta, .. }, Some(entry)) => entry.update(&delta),
            // The snapshot was pruned, so a later snapshot or a tombstone follows, unless retention removed it.
            (Change::Update { snapshot_epoch, delta }, None) => {
                let never = Timestamp(0);
                self.insert(
                    &key,
                    Snapshot { epoch: snapshot_epoch, created_at: never, written_at: never, state: delta },
                );
            }
            (Change::Snapshot(snapshot), entry) => {
                match entry {
                    Some(entry) => entry.replace(snapshot, self.batch_offset),
                    None => self.insert(&key, snapshot),
                }
                self.maintenance.iter_mut().for_each(|maintenance| maintenance.snapshot_written(&key));
            }
            (Change::Tombstone, _) => {
                self.entries.remove(&key);
                self.maintenance.iter_mut().for_each(|maintenance| maintenance.tombstone_written(&key));
            }
        }
        let bytes = self.holdings.of(&key.group) + self.bytes_of(&key) - bytes_before;
        self.holdings.set(&key.group, Some(bytes).filter(|bytes| *bytes > 0));
        Ok(())
    }

    fn holdings(&self) -> Option<&Holdings> {
        Some(&self.holdings)
    }

    fn end_transaction(&mut self, _producer: ProducerId, _commit: bool) {}

    fn loaded(&mut self, now: Now, _epoch: LeaderEpoch) -> Decision {
        self.maintenance = Some(Maintenance::new(now.at, &self.config));
        Decision { wishes: vec![Effect::Loaded], ..Decision::default() }
    }

    fn unloaded(&mut self) -> Vec<(Token, Reply)> {
        Vec::new()
    }

    fn decide(&mut self, now: Now, token: Token, request: Request) -> Decision {
        // Errors wait for the commit too, since they reveal state.
        let (reply, records) = match self.execute(now.wall, request) {
            Ok((state, record)) => (Ok(state), record.into_iter().collect()),
            Err(failure) => (Err(failure), Vec::new()),
        };
        Decision { records, replies: vec![(token, reply)], ..Decision::default() }
    }

    fn tick(&mut self, now: Now) -> Decision {
        self.maintain(now)
    }

    fn go_on(&mut self, _now: Now, prune: Prune) -> Decision {
        Decision { wishes: vec![Effect::Prune(prune)], ..Decision::default() }
    }

    fn failed(&mut self, now: Now, decision: Decision, append: ErrorCode) -> Decision {
        self.maintenance.iter_mut().for_each(|maintenance| maintenance.back_off(now.at));
        let replies = decision.replies.into_iter().map(|(token, reply)| (token, Self::refused(reply, append)));
        Decision { now_replies: replies.collect(), ..Decision::default() }
    }

    fn refused(_reply: Reply, append: ErrorCode) -> Reply {
        Err(as_coordinator_error(append).into())
    }
}
