//! The group, share and transaction coordinators, as state machines over the records of an internal topic. Commands
//! produce records and replies, and only replayed records change durable state.
//!
//! Independent of connections, API versions and storage: the broker appends the records and sends the replies.

pub mod generated;
pub mod group;
pub mod holdings;
pub mod machine;
pub mod restore;
pub mod share_state;
pub mod transaction;

pub use machine::Machine;
