//! Host names and addresses, as settings and metadata spell them.

use std::net::IpAddr;

/// Whether `host` is `localhost` or a loopback address without brackets. Security checks rely on this, so it resolves
/// no name and accepts no other spelling.
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether `host` stands for all interfaces: it is empty, or an unspecified address without brackets.
#[must_use]
pub fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

/// `host:port`, with an IPv6 address in brackets.
#[must_use]
pub fn host_and_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_loopback_addresses_are_loopback() {
        for host in ["localhost", "127.0.0.1", "127.0.0.6", "::1"] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["", "0.0.0.0", "::", "[::1]", "::ffff:127.0.0.1", "LOCALHOST", "localhost.example", "192.0.2.1"] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
