//! Keeps web pages out. The registry has no pages of its own, so no request from a page is legitimate.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use std::net::IpAddr;

/// `host_name` is the only name that the Host header may have besides `localhost`, or `None` if any will do.
pub fn check(headers: &HeaderMap, host_name: Option<&str>) -> Result<(), &'static str> {
    // Browsers send Origin with every request that could change something, and `none` for an address that the user typed.
    if headers.contains_key(header::ORIGIN) || headers.get("sec-fetch-site").is_some_and(|site| site != "none") {
        return Err("The schema registry does not answer requests from web pages");
    }
    // After DNS rebinding, a page's GET request has neither header, but it names the page's host.
    let Some((own, given)) = host_name.zip(headers.get(header::HOST)) else { return Ok(()) };
    let is_own = |host: &str| {
        let is_address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>().is_ok();
        is_address || host.eq_ignore_ascii_case("localhost") || host.eq_ignore_ascii_case(own)
    };
    match Authority::try_from(given.as_bytes()).is_ok_and(|given| is_own(given.host())) {
        true => Ok(()),
        false => Err("The schema registry listens on loopback: use localhost or an IP address as the host name"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_served(header: &'static str, host_name: Option<&str>) -> bool {
        let (name, value) = header.split_once(": ").expect("a header");
        check(&HeaderMap::from_iter([(name.parse().expect("a name"), value.parse().expect("a value"))]), host_name)
            .is_ok()
    }

    #[test]
    fn a_page_is_refused_on_any_address() {
        for header in
            ["origin: http://localhost", "origin: null", "sec-fetch-site: cross-site", "sec-fetch-site: same-origin"]
        {
            assert!(!is_served(header, None), "{header}");
        }
        // Node.js sends the second.
        assert!(is_served("sec-fetch-site: none", None) && is_served("sec-fetch-mode: cors", None));
    }

    #[test]
    fn loopback_is_not_served_under_a_foreign_name() {
        for header in ["host: LocalHost:1", "host: 127.0.0.1", "host: [::1]:1", "host: own:1"] {
            assert!(is_served(header, Some("own")), "{header}");
        }
        for header in ["host: a.example", "host: localhost.a.example", "host: 127.0.0.1.a.example:1", "host: a b"] {
            assert!(!is_served(header, Some("own")) && is_served(header, None), "{header}");
        }
    }
}
