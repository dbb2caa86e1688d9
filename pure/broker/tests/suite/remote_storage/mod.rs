//! Tiered storage and restore, over a bucket in memory.

mod adoption;
pub mod bucket;
mod compaction;
mod conflicts;
mod damage_matrix;
pub mod fixture;
mod markers;
mod races;
mod reads;
mod replacement;
pub mod restore;
mod restore_points;
mod restored_groups;
mod rules;
mod undelete;
mod uploads;
