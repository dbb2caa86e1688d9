//! Tiered storage and restore, over a bucket in memory.

mod adoption;
pub mod bucket;
mod compaction;
mod conflicts;
pub mod fixture;
mod markers;
mod reads;
mod restore;
mod rules;
