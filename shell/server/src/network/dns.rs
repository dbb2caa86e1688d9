//! Resolves host names on dedicated threads, so that an unresponsive DNS server blocks neither a shard nor its jobs,
//! for example during a network partition.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::thread;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

/// The maximum number of pending lookups in this process. The system's resolver times out each of them.
const LOOKUPS_MAX: usize = 16;

static LOOKUPS: Semaphore = Semaphore::const_new(LOOKUPS_MAX);

/// The addresses of a host, in the order in which they are to be tried.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let lookup = begin_lookup(&LOOKUPS)?;
    let (sender, found) = oneshot::channel();
    let host = host.to_owned();
    thread::Builder::new().name("resolver".to_owned()).spawn(move || {
        let _lookup = lookup;
        // The caller may have timed out.
        let _ = sender.send((host.as_str(), port).to_socket_addrs().map(Iterator::collect));
    })?;
    found.await.unwrap_or_else(|_| Err(io::Error::other("the DNS lookup was aborted")))
}

fn begin_lookup(slots: &Semaphore) -> io::Result<SemaphorePermit<'_>> {
    slots.try_acquire().map_err(|_| io::Error::other("too many pending DNS lookups"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_lookup_frees_no_slot() {
        let slots = Semaphore::new(LOOKUPS_MAX);
        for _ in 0..2 {
            let hanging: Vec<_> = (0..3 * LOOKUPS_MAX).filter_map(|_| begin_lookup(&slots).ok()).collect();
            assert_eq!(hanging.len(), LOOKUPS_MAX);
        }
        assert_eq!(slots.available_permits(), LOOKUPS_MAX);
    }
}
