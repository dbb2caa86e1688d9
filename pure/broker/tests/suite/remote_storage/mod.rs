//! Tiered storage and restore, over a bucket in memory.

pub mod bucket;
pub mod fixture;
mod reads;
mod restore;
mod rules;
