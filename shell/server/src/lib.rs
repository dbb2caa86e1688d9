//! The world of one broker: threads, sockets, the disk, time, configuration, metrics over HTTP.
//!
//! Everything that Kafka means is in `broker`; here is what the operating system means. Nothing here may look into a
//! request or a segment.

pub mod config;
pub mod disk;
pub mod inspect;
pub mod logging;

mod audit;
mod buffers;
mod clock;
mod connection;
mod descriptors;
mod file;
mod handshake;
mod http;
mod http_port;
mod join;
mod keeper;
mod limits;
mod link;
mod listen;
#[cfg(test)]
#[cfg(target_os = "linux")]
mod listen_tests;
mod metrics;
mod notices;
mod outgoing;
mod pace;
mod platform;
mod reading;
mod recovery;
mod resolve;
mod server;
mod session;
mod shard;
mod tls;
mod tokens;
mod watch;
mod zookeeper;

pub use broker::{Found, LastUser, PartitionFate, Recovery, acl, between_brokers};
pub use inspect::{bring_metadata, give_back, inspect};
pub use recovery::plan_recovery;
pub use server::Server;
pub use tls::try_certificate;
