//! Adds records to a log, as a leader, a follower or the target of a move, and syncs them.

pub(crate) mod append;
mod follower_append;
mod future_log;
pub(crate) mod journaling;
pub(crate) mod sync;
