//! Log directories and their files on a real file system.

pub mod disk;
pub(crate) mod disk_latency;
pub(crate) mod file;
pub(crate) mod mounts;
pub(crate) mod write_back;
