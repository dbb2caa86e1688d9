//! Runs the broker on in-memory disks, for this crate's tests, the embedded test broker and the simulator.
//!
//! [`Driver`] runs one broker in the caller's thread. The simulator schedules every shard, job and message by its seed,
//! so it uses only the functions of this module.

mod driver;

pub use driver::{Driver, Event, Hold};

use crate::{Frame, Listener, Missing, Settings, Start};
use bytes::Bytes;
use log::{DynDisk, MemoryDisk};
use std::sync::Arc;
use types::{Now, Text};

/// Returns the parameters of a standalone broker with one shard, seed 0 and no security. Callers override the rest.
#[must_use]
pub fn standalone(
    disks: Vec<Result<MemoryDisk, Missing>>,
    settings: Settings,
    listeners: Vec<Listener>,
    now: Now,
) -> Start {
    Start {
        disks: disks.into_iter().map(|disk| disk.map(|disk| DynDisk::new(&disk))).collect(),
        settings,
        shards: 1,
        has_control_shard: false,
        seed: 0,
        now,
        listeners,
        peer: None,
        voters: Vec::new(),
        is_formatted: false,
        join: Vec::new(),
        join_cluster_id: None,
        loggers: Arc::default(),
        metadata_apart: false,
        is_controller_alone: false,
        in_zookeeper: None,
        security: Default::default(),
    }
}

/// Returns a listener named `PLAINTEXT`.
#[must_use]
pub fn listener(host: &str, port: u16) -> Listener {
    let name = Text::from_static("PLAINTEXT");
    Listener { name, host: Text::from(host), port, socket: None, protocol: Default::default() }
}

/// Reads a response into one buffer. Fails if one of its files is unreadable or has been truncated.
pub fn read_frame(frame: &Frame) -> Result<Bytes, String> {
    let bytes = frame.read_whole().map_err(|error| error.to_string())?;
    if bytes.len() as u64 != frame.length() {
        return Err(format!("only {} of {} bytes could be read", bytes.len(), frame.length()));
    }
    Ok(bytes)
}
