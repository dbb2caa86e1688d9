//! The commands of `vltava` that do work for every record. They are a crate of their own so that the other commands need not be
//! optimized.

pub mod consume;
pub mod kafka;
mod latency;
pub mod perf;
pub mod produce;
mod template;
pub mod verify_replica;
