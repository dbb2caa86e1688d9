//! Finds the browser's address behind trusted reverse proxies.

use axum::http::{HeaderMap, HeaderValue};
use operations::acl::Cidr;
use std::net::IpAddr;

/// A reverse proxy hides the browser's address, but usually adds one of these.
const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-real-ip"];

#[derive(Clone, Debug, Default)]
pub struct Proxies(pub Vec<Cidr>);

impl Proxies {
    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.contains(address))
    }

    pub(crate) fn is_direct(&self, peer: IpAddr, headers: &HeaderMap) -> bool {
        !self.contains(peer) && !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
    }

    /// The last address in `X-Forwarded-For` that a trusted proxy has added. The browser may have sent the earlier ones.
    pub(crate) fn forwarded_for(&self, peer: IpAddr, headers: &HeaderMap) -> Option<IpAddr> {
        let lines = headers.get_all("x-forwarded-for").iter().rev();
        let mut entries = lines.flat_map(|line| line.to_str().unwrap_or_default().rsplit(','));
        let mut address = None;
        while self.contains(address.unwrap_or(peer)) {
            let Some(entry) = entries.next() else { break };
            address = Some(entry.trim().parse::<IpAddr>().ok()?.to_canonical());
        }
        // A proxy that sets only this header passes the browser's own `X-Forwarded-For` on.
        let agrees = |line: &HeaderValue| {
            let real = line.to_str().ok().and_then(|text| text.trim().parse::<IpAddr>().ok());
            real.map(|it| it.to_canonical()).is_some_and(|real| Some(real) == address || self.contains(real))
        };
        address.filter(|_| headers.get_all("x-real-ip").iter().all(agrees))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_the_browser_sends_changes_its_address() {
        let proxies = Proxies(Cidr::parse("10.0.0.0/8").into_iter().collect());
        let find = |peer: &str, lines: &[&str]| {
            let lines = lines
                .iter()
                .map(|line| ("x-forwarded-for".parse().expect("it is valid"), line.parse().expect("it is valid")));
            proxies.forwarded_for(peer.parse().expect("it is valid"), &lines.collect()).map(|it| it.to_string())
        };
        for forged in ["", "127.0.0.1", "10.0.0.9", "x, ::1", ",,"] {
            let joined = format!("{forged}, 192.0.2.7");
            for lines in [&[&*joined][..], &[forged, "::ffff:192.0.2.7"], &[&joined, "10.0.0.2"]] {
                assert_eq!(find("10.0.0.1", lines).as_deref(), Some("192.0.2.7"));
                assert_eq!(find("192.0.2.8", lines), None);
            }
        }
        assert_eq!((find("10.0.0.1", &[]), find("10.0.0.1", &["192.0.2.7, unknown"])), (None, None));
    }
}
