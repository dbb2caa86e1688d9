//! Judges the Host header. A web page can have its own name resolve to this server (DNS rebinding), and the browser then treats
//! the server as the page's origin. Such a request still has the page's name in its Host header.

use std::net::{IpAddr, Ipv6Addr};

/// The host of a Host header, in lower case and without brackets.
pub fn host_name(header: &str) -> Option<String> {
    let (host, port) = match header.strip_prefix('[') {
        Some(rest) => rest.split_once(']').filter(|(address, _)| address.parse::<Ipv6Addr>().is_ok())?,
        None => {
            let (host, port) = header.split_at(header.find(':').unwrap_or(header.len()));
            let is_name = (1..=253).contains(&host.len())
                && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
            is_name.then_some((host, port))?
        }
    };
    let is_port = |digits: &str| !digits.starts_with('+') && digits.parse::<u16>().is_ok();
    (port.is_empty() || port.strip_prefix(':').is_some_and(is_port)).then(|| host.to_ascii_lowercase())
}

/// Whether a [`host_name`] is `localhost`, one of `names`, or an IP address, which cannot be rebound.
pub fn is_own(host: &str, names: &[String]) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok() || names.iter().any(|name| name.eq_ignore_ascii_case(host))
}
