//! Sockets: listeners, client connections, connections to other nodes, and their buffers and limits.

pub(crate) mod buffers;
pub(crate) mod connection;
pub(crate) mod connection_limits;
pub(crate) mod discovery;
pub(crate) mod dns;
mod early_connections;
pub(crate) mod former_cluster;
pub(crate) mod founding;
pub(crate) mod frame_reader;
pub(crate) mod listener;
pub(crate) mod memory;
pub(crate) mod peers;
mod recent_reads;
pub(crate) mod relief;
mod send_queue;
pub mod service;
mod waker;
