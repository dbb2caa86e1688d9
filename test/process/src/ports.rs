//! Reserves loopback ports, across threads and test processes.
//!
//! The ports are below the kernel's ephemeral range. Otherwise an outgoing connection could take the port of a stopped
//! node, and a client that retries could connect to itself.

use std::net::{Ipv4Addr, TcpListener, TcpStream, ToSocketAddrs};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The distance from a node's first listener to its default HTTP port.
pub const HTTP_OFFSET: u16 = 10_000;
/// The distance from a node's first listener to its default schema registry port.
pub const REGISTRY_OFFSET: u16 = 8989;
/// No port here is the registry port of another. A node with default settings has its registry on 18081 and its HTTP port on
/// 19092, which would be the registry port of 10103.
const PORTS: Range<u16> = 10_104..18_000;
const PORTS_PER_RANGE: u16 = 40;
/// The distance between ranges, which puts their registry ports in the gaps between their HTTP ports.
const RANGE_STEP: u16 = 88;
const _: () = {
    let shift = (HTTP_OFFSET - REGISTRY_OFFSET) % RANGE_STEP;
    assert!(shift >= PORTS_PER_RANGE && shift + PORTS_PER_RANGE <= RANGE_STEP);
};

/// Consecutive free ports whose HTTP and registry ports are free too. They are reserved until this is dropped.
pub struct PortRange {
    pub ports: Range<u16>,
    /// Listens on the port before the range, which keeps other tests out while nodes are down.
    _reservation: TcpListener,
}

impl PortRange {
    #[must_use]
    pub fn reserve() -> PortRange {
        let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok();
        let is_free = |port: u16| [0, HTTP_OFFSET, REGISTRY_OFFSET].iter().all(|offset| bind(port + offset).is_some());
        let reserve = |first: u16| {
            let range = PortRange { ports: first + 1..first + PORTS_PER_RANGE, _reservation: bind(first)? };
            range.ports.clone().all(is_free).then_some(range)
        };
        // Processes start at different ranges, so that a released range is not reused at once.
        let firsts = PORTS.step_by(RANGE_STEP.into());
        let (count, own) = (firsts.len(), std::process::id() as usize);
        let reserved = firsts.cycle().skip(own % count).take(count).find_map(reserve);
        reserved.unwrap_or_else(|| panic!("no {PORTS_PER_RANGE} consecutive ports in {PORTS:?} are free"))
    }
}

/// A port that stays reserved until this process exits.
#[must_use]
pub fn free_port() -> u16 {
    static RANGES: Mutex<Vec<PortRange>> = Mutex::new(Vec::new());
    let mut ranges = RANGES.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match ranges.last_mut().and_then(|range| range.ports.next()) {
            Some(port) => return port,
            None => ranges.push(PortRange::reserve()),
        }
    }
}

/// `127.0.0.1:PORT`, with a [`free_port`].
#[must_use]
pub fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Whether `HOST:PORT` accepts a connection.
#[must_use]
pub fn is_listening(address: &str) -> bool {
    let mut addresses = address.to_socket_addrs().into_iter().flatten();
    addresses.any(|address| TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok())
}
