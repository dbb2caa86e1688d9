//! Tests of the partition log over an in-memory disk.

mod compaction;
mod fixtures;
mod follower_append;
mod idle;
mod kafka;
mod model;
