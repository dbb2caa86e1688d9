//! Tests of the partition log over an in-memory disk.

#![expect(deprecated, reason = "the released methods remove records without a reason, as many tests need")]

mod arrivals;
mod compaction;
mod damage;
mod discard;
mod fixtures;
mod follower_append;
mod idle;
mod kafka;
mod many_producers;
mod model;
