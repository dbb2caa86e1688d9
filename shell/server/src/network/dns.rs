//! Resolves host names on dedicated threads, so that an unresponsive DNS server blocks neither a shard nor its jobs,
//! for example during a network partition.

use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use tokio::sync::oneshot;

/// The maximum number of pending lookups in this process. The system's resolver times out each of them.
const LOOKUPS_MAX: usize = 16;

static LOOKUPS: AtomicUsize = AtomicUsize::new(0);

/// The addresses of a host, in the order in which they are to be tried.
pub async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let lookup = Lookup::begin(&LOOKUPS).ok_or_else(|| io::Error::other("too many pending DNS lookups"))?;
    let (sender, found) = oneshot::channel();
    let host = host.to_owned();
    thread::Builder::new().name("resolver".to_owned()).spawn(move || {
        let _lookup = lookup;
        // The caller may have timed out.
        let _ = sender.send((host.as_str(), port).to_socket_addrs().map(Iterator::collect));
    })?;
    found.await.unwrap_or_else(|_| Err(io::Error::other("the DNS lookup was aborted")))
}

/// The slot of one pending lookup, released on drop.
struct Lookup(&'static AtomicUsize);

impl Lookup {
    fn begin(pending: &'static AtomicUsize) -> Option<Lookup> {
        let more = |count| (count < LOOKUPS_MAX).then_some(count + 1);
        // Dropping a `Lookup` frees a slot, so none may be built unless one was taken.
        pending.fetch_update(Ordering::Relaxed, Ordering::Relaxed, more).ok()?;
        Some(Lookup(pending))
    }
}

impl Drop for Lookup {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_lookup_frees_no_slot() {
        static PENDING: AtomicUsize = AtomicUsize::new(0);
        for _ in 0..2 {
            let hanging: Vec<Lookup> = (0..3 * LOOKUPS_MAX).filter_map(|_| Lookup::begin(&PENDING)).collect();
            assert_eq!(hanging.len(), LOOKUPS_MAX);
        }
        assert_eq!(PENDING.load(Ordering::Relaxed), 0);
    }
}
