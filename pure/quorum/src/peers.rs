//! The endpoints of the other voters, apart from the log. A node whose log is damaged learns from them that it is not the only
//! voter, and where to fetch the log. Without the file, a former leader would not look for damage, so it is synced.

use crate::message::Endpoint;
use crate::storage::PARTITION_DIRECTORY;
use log::{Disk, DiskResult, DynDisk};

const BYTES_MAX: usize = 64 << 10;

fn path() -> String {
    format!("{PARTITION_DIRECTORY}/.vltava_peers")
}

pub(crate) fn load(disk: &DynDisk) -> Vec<Endpoint> {
    let endpoint = |line: &str| {
        let (host, port) = line.split_once(' ')?;
        Some(Endpoint { host: host.into(), port: port.parse().ok()? })
    };
    let bytes = disk.read_small(&path(), BYTES_MAX).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().filter_map(endpoint).collect()
}

pub(crate) fn store(disk: &DynDisk, peers: &[Endpoint]) -> DiskResult<()> {
    let lines: String = peers.iter().map(|peer| format!("{} {}\n", peer.host, peer.port)).collect();
    disk.write_small(&path(), lines.as_bytes(), true)
}
