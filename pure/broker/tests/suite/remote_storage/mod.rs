//! Tiered storage and restore, over a bucket in memory.

mod adoption;
pub mod bucket;
mod compaction;
mod conflicts;
pub mod fixture;
mod markers;
pub mod damage_matrix;
mod fixture;
mod reads;
mod restore;
mod restore_points;
mod rules;
mod undelete;
mod uploads;
