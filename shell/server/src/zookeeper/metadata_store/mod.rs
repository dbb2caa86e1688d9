//! The I/O for cluster metadata that is stored in ZooKeeper. `zookeeper_log` defines the content of the znodes.

mod chroot;
mod driver;
mod setup;
mod writes;

pub use driver::{Request, SessionMetrics, SharedMetrics, run};
pub use setup::{begin, prepare, read_metadata};
pub use writes::{change, rewrite};
