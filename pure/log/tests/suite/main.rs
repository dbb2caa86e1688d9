//! Tests of the partition log over an in-memory disk.
//!
//! A test that needs an arbitrary truncation passes `Reason::Move`, which permits any removal and quarantines nothing.

mod arrivals;
mod compaction;
mod damage;
mod discard;
mod fixtures;
mod follower_append;
mod idle;
mod journal;
mod kafka;
mod many_producers;
mod model;

fn memory_disk(log: &log::Log) -> &log::MemoryDisk {
    log.disk().downcast_ref().expect("every log of these tests is in memory")
}
