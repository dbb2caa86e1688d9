//! The metadata log in ZooKeeper: controller election, writing and reading.
//!
//! `ZooKeeperLog` is the state machine of one broker: `handle` takes events and `take_outputs` returns actions. As in
//! Kafka 3, the broker that creates `/controller` is the controller. Each of its writes checks `/controller_epoch`,
//! which fences a deposed controller. This crate does not interpret metadata records.
//!
//! Each batch is the znode `/vltava/log/OFFSET`, so a broker knows which path to read or watch next. Batches covered by
//! a snapshot are deleted one snapshot later. After a migration to KRaft, an end marker takes the place of the next
//! batch.
//!
//! Imports and calls only go down this list:
//!
//! 1. `machine` dispatches events.
//! 2. `migration`, `writer`, `continuity`, `election`, `reader`, `mirror` and `registration` handle them.
//! 3. `requests` builds and tracks ZooKeeper requests.
//! 4. `state` holds the state, including `write_queue` and `mirror_queue`.
//! 5. `interface`, `purpose`, `position`, `operation` and `znodes` define types and formats.

mod continuity;
mod election;
mod interface;
mod local_copy;
mod machine;
mod migration;
mod mirror;
mod mirror_queue;
mod offline;
mod operation;
mod position;
mod purpose;
mod reader;
mod registration;
pub mod repair;
mod requests;
mod state;
#[cfg(test)]
mod tests;
mod write_queue;
mod writer;
mod znodes;

pub use interface::{Config, Input, Output, session_of};
pub use local_copy::LocalCopy;
pub use mirror_queue::MirrorChange;
pub use offline::{Tree, differences, is_overtaken, last_epoch, read_at_rest};
pub use operation::{Change, Failure, Node, Operation, Response};
pub use position::Position;
pub use state::ZooKeeperLog;
pub use znodes::{
    EPOCH, LOG, MARK, NODE_BYTES_MAX, REQUIRED_ZNODES, SNAPSHOTS, ZNODE_BYTES_MAX, begin_after, begin_with,
};
