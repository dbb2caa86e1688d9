//! Tiered storage and restore, over a bucket in memory.

pub mod bucket;
mod conflicts;
pub mod fixture;
mod reads;
mod restore;
mod rules;
