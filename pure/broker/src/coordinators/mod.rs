//! The group, transaction and share coordinators of a shard.

mod groups;
mod host;
pub(crate) mod share_state;
mod transactions;
mod txn_markers;

pub(crate) use groups::Groups;
pub(crate) use transactions::{Event, Transactions, by_topic, find};
