//! The process harness of the end-to-end tests: the `vltava` binary, ports, and child processes with their logs.
//!
//! A suite builds the command of a node with [`Serve`], and keeps its files in a [`Scratch`] directory. A single node or
//! command is a [`Process`], and several nodes are a [`Cluster`].

mod binary;
mod cluster;
mod ports;
mod process;
mod scratch;
mod serve;

pub use binary::{binary, build_directory, vltava, without_settings};
pub use cluster::Cluster;
pub use ports::{HTTP_OFFSET, PortRange, REGISTRY_OFFSET, free_address, free_port, is_listening};
pub use process::{DEADLINE, Error, Process, READY, poll, signal, stop_all, tail};
pub use scratch::Scratch;
pub use serve::{Serve, voter_list};

/// Makes `cargo xtask test` count the current test as skipped, because this machine cannot run all of it.
pub fn skip(reason: &str) {
    use std::io::Write;
    // The test harness would capture the output of `println!`.
    let line = format!("\nSKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or("a test"));
    std::io::stdout().write_all(line.as_bytes()).expect("standard output is open");
}
